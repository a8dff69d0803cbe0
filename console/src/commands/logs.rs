//! `codeco logs`: prints or follows the log of a replica.

use std::time::Duration;

use clap::Args;
use codeco_hub::fleet::LogQuery;
use codeco_protocol::api::{AppView, codes};

use super::replica::ReplicaArg;
use crate::client::Client;
use crate::failure::{ExitClass, Failure};
use crate::session::Session;

/// Poll interval of `--follow`.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Arguments of `logs`.
#[derive(Debug, Args)]
pub(crate) struct LogsArgs {
    #[command(flatten)]
    replica: ReplicaArg,
    /// Name of the container [default: the first container].
    #[arg(short, long)]
    container: Option<String>,
    /// Maximum number of bytes to show from the end of the log.
    #[arg(long, value_name = "BYTES", default_value_t = 64 << 10)]
    tail: u32,
    /// Stream the log, even when the replica moves, until Ctrl-C or until the application is deleted.
    #[arg(short, long)]
    follow: bool,
}

impl LogsArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let client = session.client()?;
        let (namespace, app, service, index) = self.replica.find(&client)?;
        let query =
            LogQuery { namespace, app, service, index, container: self.container, tail_bytes: self.tail };
        if self.follow {
            return follow(&client, &query, session);
        }
        let log = session.workload_output(&client.logs(&query, None)?);
        session.stdout.write_all(&log)?;
        Ok(session.stdout.flush()?)
    }
}

/// Polls the log and prints new output, until the application is deleted.
fn follow(client: &Client, query: &LogQuery, session: &mut Session<'_>) -> Result<(), Failure> {
    // The cursor is the server's mark of how far the log has been read.
    let (mut cursor, mut has_warned) = (String::new(), false);
    loop {
        match client.logs(query, Some(cursor.clone())) {
            Ok(answer) => {
                // The first line of the response is the cursor for the next request. The rest is log output.
                let mut parts = answer.splitn(2, |byte| *byte == b'\n');
                (cursor, has_warned) =
                    (String::from_utf8_lossy(parts.next().unwrap_or_default()).into_owned(), false);
                let log = session.workload_output(parts.next().unwrap_or_default());
                session.stdout.write_all(&log)?;
                session.stdout.flush()?;
            }
            // An empty cursor means that no request has succeeded yet, so even a transient failure is final.
            Err(failure) if cursor.is_empty() || !is_transient(&failure) => return Err(failure),
            Err(_) if is_deleted(client, query) => return Ok(()),
            // Warns once per outage: `replace` sets `has_warned` and returns its old value.
            Err(failure) if !std::mem::replace(&mut has_warned, true) => {
                session.warn(&[format!("{}; waiting for it", failure.body.message)])?;
            }
            Err(_) => {}
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Returns `true` for a temporary failure: the replica is moving between nodes, or a member does not respond.
fn is_transient(failure: &Failure) -> bool {
    matches!(failure.class, ExitClass::NotFound | ExitClass::Unreachable | ExitClass::Timeout)
        || failure.body.code == codes::NODE_UNREACHABLE.as_str()
}

/// Returns `true` if the application is surely gone. A list with warnings may be incomplete.
fn is_deleted(client: &Client, query: &LogQuery) -> bool {
    let (namespace, app) = (Some(query.namespace.clone()), Some(query.app.clone()));
    let apps =
        client.list::<AppView>("apps", &codeco_hub::fleet::Filter { namespace, app, ..Default::default() });
    apps.is_ok_and(|apps| apps.items.is_empty() && apps.warnings.is_empty())
}
