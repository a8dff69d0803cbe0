//! `codeco logs`: prints or follows the log of a replica.

use std::time::Duration;

use clap::Args;
use codeco_api::{LogFraming, LogTail};
use codeco_hub::fleet::{Filter, LogQuery};
use codeco_node_agent::runtime::LOG_TAIL_BYTES_MAX;
use codeco_protocol::api::{AppView, JobKind, ReplicaPhase, ReplicaView, codes};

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
    /// Number of lines to show from the end of the log [default: those in its last 64 KiB].
    #[arg(long, value_name = "COUNT", conflicts_with = "tail")]
    lines: Option<u32>,
    /// Maximum number of bytes to show from the end of the log. For lines, use --lines.
    #[arg(long, value_name = "BYTES")]
    tail: Option<u32>,
    /// Stream the log, even when the replica moves, until Ctrl-C, the end of a job without a schedule, or the deletion of the application.
    #[arg(short, long)]
    follow: bool,
}

impl LogsArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let client = session.client()?;
        let (namespace, app, service, index) = self.replica.find(&client)?;
        let tail = match (self.lines, self.tail) {
            (Some(lines), _) => LogTail::Lines(lines),
            (None, Some(bytes)) => {
                writeln!(
                    session.stderr,
                    "note: --tail counts bytes; --lines {bytes} shows the last {bytes} lines"
                )?;
                LogTail::Bytes(bytes)
            }
            (None, None) => LogTail::Default,
        };
        let tail_bytes = tail.first_request_bytes();
        let query = LogQuery { namespace, app, service, index, container: self.container, tail_bytes };
        if self.follow {
            return follow(&client, &query, tail, session);
        }
        let log = client.log_tail(&query, tail, LogFraming::Plain)?;
        if log.len() >= LOG_TAIL_BYTES_MAX {
            writeln!(
                session.stderr,
                "note: a node gives only the last {} KiB of a log",
                LOG_TAIL_BYTES_MAX >> 10
            )?;
        }
        let log = session.workload_output(&log);
        session.stdout.write_all(&log)?;
        Ok(session.stdout.flush()?)
    }
}

/// Polls the log and prints new output, until a job has ended for good or the application is deleted.
fn follow(
    client: &Client,
    query: &LogQuery,
    tail: LogTail,
    session: &mut Session<'_>,
) -> Result<(), Failure> {
    // The cursor is the server's mark of how far the log has been read.
    let (mut cursor, mut has_warned) = (String::new(), false);
    let runs_once =
        app_of(client, query).is_some_and(|app| app.job_kind(&query.service) == Some(JobKind::Once));
    loop {
        // The end is looked for before the log is read, so that the last lines are not missed.
        let has_ended = runs_once && has_ended(client, query);
        match client.follow_log(query, tail, &cursor) {
            Ok(answer) => {
                // The first line of the response is the cursor for the next request. The rest is log output.
                let mut parts = answer.splitn(2, |byte| *byte == b'\n');
                (cursor, has_warned) =
                    (String::from_utf8_lossy(parts.next().unwrap_or_default()).into_owned(), false);
                let log = session.workload_output(parts.next().unwrap_or_default());
                if has_ended && log.is_empty() {
                    return Ok(());
                }
                session.stdout.write_all(&log)?;
                session.stdout.flush()?;
            }
            // An empty cursor means that no request has succeeded yet, so even a transient failure is final.
            Err(failure) if cursor.is_empty() || !is_transient(&failure) => return Err(failure),
            Err(_) if has_ended || is_deleted(client, query) => return Ok(()),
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
    let apps = client.list::<AppView>("apps", &filter_of(query));
    apps.is_ok_and(|apps| apps.items.is_empty() && apps.warnings.is_empty())
}

/// Returns `true` if the replica has surely finished or failed, and no change is about to run it again.
fn has_ended(client: &Client, query: &LogQuery) -> bool {
    let is_current = app_of(client, query).is_some_and(|app| app.observed_generation >= app.generation);
    let Ok(replicas) = client.list::<ReplicaView>("replicas", &filter_of(query)) else { return false };
    // A replica's first row shows its current copy.
    let row = replicas.items.iter().find(|row| row.service == query.service && row.index == query.index);
    is_current && row.is_some_and(|row| matches!(row.phase, ReplicaPhase::Finished | ReplicaPhase::Failed))
}

fn app_of(client: &Client, query: &LogQuery) -> Option<AppView> {
    client.list::<AppView>("apps", &filter_of(query)).ok()?.items.into_iter().next()
}

fn filter_of(query: &LogQuery) -> Filter {
    Filter { namespace: Some(query.namespace.clone()), app: Some(query.app.clone()), ..Filter::default() }
}
