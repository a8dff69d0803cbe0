//! `codeco logs`: prints or follows the log of a replica, or those of all.

mod follow;
mod reader;

use std::collections::BTreeSet;

use clap::Args;
use codeco_api::LogTail;
use codeco_hub::fleet::{Filter, ReplicaName};
use codeco_protocol::api::{LogSelection, ReplicaView, codes};
use codeco_protocol::ids::ServiceName;

use super::replica::ReplicaArg;
use crate::client::Client;
use crate::failure::{ExitClass, Failure};
use crate::render::numbers::seconds;
use crate::session::Session;
use reader::{Reader, Wish};

/// Number of bytes in a tail of which no size is named.
const TAIL_BYTES_DEFAULT: u32 = 64 << 10;
/// Length at which a line without an end is printed among those of other replicas.
const LINE_LEN_MAX: usize = 1 << 20;

/// Arguments of `logs`.
#[derive(Debug, Args)]
pub(crate) struct LogsArgs {
    #[command(flatten)]
    replica: ReplicaArg,
    /// Name of the container [default: the first container].
    #[arg(short, long)]
    container: Option<String>,
    /// Show the logs of all replicas of the application, or of the service that is named. Each line begins with its replica.
    #[arg(long)]
    all: bool,
    /// Number of lines to show from the end of the log [default: those in its last 64 KiB].
    #[arg(long, value_name = "COUNT", conflicts_with = "tail")]
    lines: Option<u32>,
    /// Maximum number of bytes to show from the end of the log. For lines, use --lines.
    #[arg(long, value_name = "BYTES")]
    tail: Option<u32>,
    /// Show the whole log that the node keeps.
    #[arg(long, conflicts_with_all = ["lines", "tail", "since"])]
    whole: bool,
    /// Show all output newer than this, such as 30s, 10m or 2h.
    #[arg(long, value_parser = seconds, value_name = "DURATION")]
    since: Option<u64>,
    /// Show the run before the last restart, or the last run of the copy that was replaced.
    #[arg(short, long, conflicts_with = "follow")]
    previous: bool,
    /// Ask this node, on which the replica has run earlier.
    #[arg(long, value_name = "CLUSTER/NODE", conflicts_with_all = ["all", "follow"])]
    node: Option<String>,
    /// Begin each line with its timestamp.
    #[arg(long)]
    timestamps: bool,
    /// Stream the log, even when the replica moves, until Ctrl-C, the end of a job without a schedule, or the deletion of the application.
    #[arg(short, long)]
    follow: bool,
}

impl LogsArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let client = session.client()?;
        if let Some(bytes) = self.tail {
            writeln!(
                session.stderr,
                "note: --tail counts bytes; --lines {bytes} shows the last {bytes} lines"
            )?;
        }
        let wish = self.wish();
        if !self.all {
            let replica = self.replica.find(&client)?;
            if self.follow {
                return follow::one(&client, Log::new(replica, wish), session);
            }
            return match Log::new(replica.clone(), wish.clone()).print(&client, session) {
                Err(failure) if failure.body.code == codes::REPLICA_NOT_FOUND.as_str() && !self.previous => {
                    print_last_run(&client, replica, wish, session).map_err(|_| failure)
                }
                printed => printed,
            };
        }
        let (filter, service) = self.replica.find_all(&client)?;
        let replicas = Replicas { filter, service };
        if self.follow {
            return follow::all(&client, &replicas, &wish, session);
        }
        let listed = replicas.list(&client, session)?;
        if listed.is_empty() {
            writeln!(
                session.stderr,
                "No replica is running. Without --all, the log of the last run is shown."
            )?;
        }
        let mut failures: Vec<Failure> = Vec::new();
        for replica in &listed {
            match Log::prefixed(replica.clone(), wish.clone()).print(&client, session) {
                Err(failure) if failure.class == ExitClass::Done => return Err(failure),
                printed => failures.extend(printed.err()),
            }
        }
        // A replica without a log is no failure while another has one. A node that does not answer is.
        let is_failure = |it: &Failure| it.class != ExitClass::NotFound || failures.len() == listed.len();
        let failure = failures.iter().position(is_failure).map(|index| failures.remove(index));
        session.warn(&failures.into_iter().map(|it| it.body.message).collect::<Vec<_>>())?;
        failure.map_or(Ok(()), Err)
    }

    fn wish(&self) -> Wish {
        let has_beginning = self.whole || self.previous || self.since.is_some();
        let tail =
            self.lines.map(LogTail::Lines).or(self.tail.map(LogTail::Bytes)).unwrap_or(LogTail::Default);
        let is_default = tail == LogTail::Default && !has_beginning;
        let selection = LogSelection {
            container: self.container.clone(),
            node: self.node.clone(),
            previous: self.previous,
            since_seconds: self.since,
            tail_lines: self.lines,
            tail_bytes: if is_default { Some(TAIL_BYTES_DEFAULT) } else { self.tail },
            whole_lines: is_default,
            timestamps: self.timestamps,
            ..LogSelection::default()
        };
        let needs_pages = self.previous || self.since.is_some() || self.timestamps || self.node.is_some();
        let tail = if self.whole { LogTail::Bytes(u32::MAX) } else { tail };
        Wish { selection, tail: (!needs_pages).then_some(tail), follows: self.follow }
    }
}

/// Prints the log that a node has kept of a replica that no longer runs, as after scaling to zero.
fn print_last_run(
    client: &Client,
    replica: ReplicaName,
    mut wish: Wish,
    session: &mut Session<'_>,
) -> Result<(), Failure> {
    wish.selection.previous = true;
    wish.tail = None;
    Log::new(replica, wish).print(client, session)?;
    Ok(writeln!(session.stderr, "note: the replica is not running; this is the log of its last run")?)
}

/// The replicas of an application, or of one of its services.
struct Replicas {
    filter: Filter,
    service: Option<ServiceName>,
}

impl Replicas {
    /// Returns them with the list's warnings.
    fn fetch(&self, client: &Client) -> Result<(BTreeSet<ReplicaName>, Vec<String>), Failure> {
        let list = client.list::<ReplicaView>("replicas", &self.filter)?;
        let rows =
            list.items.into_iter().filter(|row| self.service.as_ref().is_none_or(|it| *it == row.service));
        Ok((rows.map(|row| (row.namespace, row.app, row.service, row.index)).collect(), list.warnings))
    }

    fn list(&self, client: &Client, session: &mut Session<'_>) -> Result<BTreeSet<ReplicaName>, Failure> {
        let (replicas, warnings) = self.fetch(client)?;
        session.warn(&warnings)?;
        Ok(replicas)
    }
}

/// The outcome of one request for a log.
struct Progress {
    is_empty: bool,
    more: bool,
}

/// One replica's log, on its way to the output.
struct Log {
    reader: Reader,
    /// The beginning of each line, among the lines of other replicas.
    prefix: Option<String>,
    /// With a prefix: the line whose end has yet to come.
    line: Vec<u8>,
    /// The notes of the last piece. Those that go on holding are printed once.
    notes: Vec<String>,
    has_warned: bool,
}

impl Log {
    fn new(replica: ReplicaName, wish: Wish) -> Self {
        let reader = Reader::new(replica, wish);
        Self { reader, prefix: None, line: Vec::new(), notes: Vec::new(), has_warned: false }
    }

    fn prefixed(replica: ReplicaName, wish: Wish) -> Self {
        let (_, _, service, index) = &replica;
        Self { prefix: Some(format!("[{service}-{index}] ")), ..Self::new(replica, wish) }
    }

    /// Prints all that is there.
    fn print(mut self, client: &Client, session: &mut Session<'_>) -> Result<(), Failure> {
        while self.print_next(client, session)?.more {}
        self.finish(session)
    }

    fn print_next(&mut self, client: &Client, session: &mut Session<'_>) -> Result<Progress, Failure> {
        let piece = self.reader.next(client)?;
        self.has_warned = false;
        for note in piece.notes.iter().filter(|note| !self.notes.contains(note)) {
            let prefix = self.prefix.as_deref().unwrap_or_default();
            writeln!(session.stderr, "note: {prefix}{}", crate::render::clean(note))?;
        }
        if !piece.text.is_empty() {
            self.notes = piece.notes;
        }
        self.write(&piece.text, session)?;
        Ok(Progress { is_empty: piece.text.is_empty(), more: piece.more })
    }

    fn write(&mut self, text: &[u8], session: &mut Session<'_>) -> Result<(), Failure> {
        let mut lines = Vec::new();
        if let Some(prefix) = &self.prefix {
            for part in text.split_inclusive(|byte| *byte == b'\n') {
                let whole = part.strip_suffix(b"\n");
                self.line.extend_from_slice(whole.unwrap_or(part));
                if whole.is_some() || self.line.len() >= LINE_LEN_MAX {
                    lines.extend_from_slice(prefix.as_bytes());
                    lines.append(&mut self.line);
                    lines.push(b'\n');
                }
            }
        }
        let shown = session.workload_output(if self.prefix.is_some() { &lines } else { text });
        session.stdout.write_all(&shown)?;
        Ok(session.stdout.flush()?)
    }

    /// Prints a last line that has no end.
    fn finish(mut self, session: &mut Session<'_>) -> Result<(), Failure> {
        if self.line.is_empty() { Ok(()) } else { self.write(b"\n", session) }
    }

    /// Warns once for each outage.
    fn warn_once(&mut self, failure: &Failure, session: &mut Session<'_>) -> Result<(), Failure> {
        if std::mem::replace(&mut self.has_warned, true) {
            return Ok(());
        }
        session.warn(&[format!("{}; waiting for it", failure.body.message)])
    }
}
