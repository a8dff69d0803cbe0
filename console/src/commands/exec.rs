//! `codeco exec`.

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
    /// Program and arguments. It runs beside the first container's program, without input or terminal; its exit code is passed on.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<String>,
}

impl ExecArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let client = session.client()?;
        let replica = self.replica.find(&client)?;
        let step = ExecStep::Session(client.exec(&replica, &ExecStep::Command(self.command))?.session);
        loop {
            let piece = client.exec(&replica, &step)?;
            session.stderr.write_all(&piece.stderr)?;
            session.stdout.write_all(&piece.stdout)?;
            session.stdout.flush()?;
            if let Some(code) = piece.exit_code {
                return Err(Failure::new(ExitClass::Status(code), codes::CLOSED, "the command has ended"));
            }
        }
    }
}
