//! The events of one class. Each is a write to the disk, so a flapping source gets few.

use codeco_fabric::evidence::NewEvent;
use codeco_protocol::api::EventType;
use codeco_protocol::sources::{ClassReport, Source, SourceState, WatchState};
use codeco_protocol::token_bucket::{Rate, TokenBucket};
use codeco_protocol::units::{BootTime, Micros};

/// The rate of events about the sources, and that of events about the connector.
const RATE: Rate = Rate::every(Micros::from_secs(60), 10);
/// Maximum number of events that wait for the shell.
const WAITING_MAX: usize = 32;

#[derive(Debug, Default)]
struct Allowance {
    bucket: TokenBucket,
    /// Number of events that were dropped since the last one.
    skipped: u64,
}

#[derive(Debug, Clone, Copy)]
enum Subject<'a> {
    Connector,
    Source(&'a str),
}

#[derive(Debug, Default)]
pub(super) struct Notes {
    class: String,
    of_connector: Allowance,
    of_sources: Allowance,
    /// The connector's last problem, until it is mended.
    problem: String,
    waiting: Vec<NewEvent>,
}

impl Notes {
    pub(super) fn new(class: &str) -> Self {
        Self { class: class.to_owned(), ..Self::default() }
    }

    pub(super) fn take(&mut self) -> Vec<NewEvent> {
        std::mem::take(&mut self.waiting)
    }

    /// Notes a new problem, and the end of one.
    pub(super) fn observe_connector(&mut self, now: BootTime, head: &ClassReport) {
        let is_blind = head.watch() == WatchState::Blind;
        let problem = &head.problem;
        // A connector that is starting has mended nothing yet.
        if *problem == self.problem || (is_blind && problem.is_empty()) {
            return;
        }
        self.problem.clone_from(problem);
        let (kind, reason, message) = if is_blind {
            (EventType::Warning, "ConnectorFailed", format!("its sources are unknown: {problem}"))
        } else if problem.is_empty() {
            (EventType::Normal, "ConnectorRecovered", "its connector works again".to_owned())
        } else {
            (EventType::Warning, "ConnectorProblem", problem.clone())
        };
        self.add(now, Subject::Connector, kind, reason, message);
    }

    pub(super) fn add_first_result(&mut self, now: BootTime, count: usize) {
        if count > 0 {
            let message = format!("the node has {count} of its sources");
            self.add(now, Subject::Connector, EventType::Normal, "SourcesFound", message);
        }
    }

    pub(super) fn add_change(&mut self, now: BootTime, source: &Source) {
        let (kind, reason, message) = match source.state() {
            SourceState::Fresh => (EventType::Normal, "SourceAppeared", "is fresh"),
            SourceState::Stale => (
                EventType::Warning,
                "SourceStale",
                "has sent no data for longer than its class allows; check its sender",
            ),
            SourceState::Gone => (
                EventType::Warning,
                "SourceGone",
                "is gone; check that the device is plugged in, or that the stream is up",
            ),
            SourceState::Unknown => return,
        };
        self.add(now, Subject::Source(&source.id), kind, reason, message.to_owned());
    }

    fn add(
        &mut self,
        now: BootTime,
        subject: Subject<'_>,
        kind: EventType,
        reason: &'static str,
        message: String,
    ) {
        let (allowance, object_kind, object) = match subject {
            Subject::Connector => (&mut self.of_connector, "SourceClass", self.class.clone()),
            Subject::Source(id) => (&mut self.of_sources, "Source", format!("{}/{id}", self.class)),
        };
        if self.waiting.len() == WAITING_MAX || !allowance.bucket.try_take(now, RATE, 1) {
            allowance.skipped += 1;
            return;
        }
        let message = match std::mem::take(&mut allowance.skipped) {
            0 => message,
            skipped => format!("{message}; {skipped} earlier events of this class were left out"),
        };
        self.waiting.push(NewEvent { kind, reason, object_kind, object, message });
    }
}
