//! `codeco exec`: runs a command in a replica.

use clap::Args;
use codeco_protocol::api::{ExecStep, codes};

use super::replica::ReplicaArg;
use crate::failure::{ExitClass, Failure};
use crate::session::Session;

/// Arguments of `exec`.
#[derive(Debug, Args)]
pub(crate) struct ExecArgs {
    #[command(flatten)]
    replica: ReplicaArg,
    /// Command and its arguments. It runs in the replica's first container, without standard input or a
    /// terminal. `codeco` exits with the command's exit code.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<String>,
}

impl ExecArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let client = session.client()?;
        let replica = self.replica.find(&client)?;
        // The first request starts the command and returns the id of its exec session. The following ones
        // poll that id for output.
        let poll = ExecStep::Session(client.exec(&replica, &ExecStep::Command(self.command))?.session);
        loop {
            let chunk = client.exec(&replica, &poll)?;
            let (stderr, stdout) =
                (session.workload_output(&chunk.stderr), session.workload_output(&chunk.stdout));
            session.stderr.write_all(&stderr)?;
            session.stdout.write_all(&stdout)?;
            session.stdout.flush()?;
            if let Some(code) = chunk.exit_code {
                // `ExitClass::Status` passes the command's exit code on, even if it is 0.
                return Err(Failure::new(ExitClass::Status(code), codes::CLOSED, "the command has ended"));
            }
        }
    }
}
