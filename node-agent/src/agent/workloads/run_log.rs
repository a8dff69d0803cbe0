//! Keeps the node's [`RunList`] on disk, feeds it the runtime's reports, and exports its metrics.

use std::collections::BTreeMap;
use std::path::Path;

use codeco_fabric::clock::{boot_now, wall_now};
use codeco_fabric::evidence::RingFile;
use codeco_fabric::process::{Metric, catalog};
use codeco_placement::run_list::{Change, Entry, RUNS_MAX, RunEvent, RunList, Seen};
use codeco_protocol::api::{JsonLine, RunResult, RunView, StopCause};
use codeco_protocol::ids::{AppName, Namespace, ReplicaId, ServiceName};
use codeco_protocol::token::Token;
use codeco_protocol::units::{Micros, WallTime};
use codeco_protocol::workload::Workload;
use parking_lot::Mutex;

use crate::replica::{DEADLINE_EXCEEDED, Exit, ReplicaPhase, RunningReplica, RuntimeEventKind};

/// Bytes of one segment on disk: room for twice [`RUNS_MAX`] lines.
const SEGMENT_BYTES: u64 = 4 << 20;
/// Shells and Kubernetes report a signal as its number above this.
const SIGNAL_BASE: i32 = 128;

type Service = (Namespace, AppName, ServiceName);

fn service_of(run: &RunView) -> Service {
    (run.namespace.clone(), run.app.clone(), run.service.clone())
}

/// A run as a line of the file: its number, then its view.
struct Line<'a>(&'a Entry);

impl JsonLine for Line<'_> {
    fn to_line(&self) -> Option<Vec<u8>> {
        let mut line = serde_json::to_vec(&(self.0.number, &self.0.run)).ok()?;
        line.push(b'\n');
        Some(line)
    }
}

/// The runs of this node.
pub(in crate::agent) struct RunLog(Mutex<State>);

struct State {
    list: RunList,
    file: RingFile,
    /// Number of changes until the whole list is written again. The ring would otherwise drop the runs of a rare
    /// job for those of a frequent one.
    changes_left: usize,
    /// The runs that have ended in this life of the process.
    ended: BTreeMap<(Service, RunResult), u32>,
}

impl RunLog {
    pub(super) fn open(path: &Path) -> Self {
        let (file, stored) = RingFile::open::<(u64, RunView)>(path, SEGMENT_BYTES);
        Self(Mutex::new(State {
            list: RunList::recover(stored),
            file,
            changes_left: 0,
            ended: BTreeMap::new(),
        }))
    }

    /// Prepares the run of a copy that is about to start. Returns the retries that it has had on this node,
    /// unless this is its first start.
    pub(super) fn announce(&self, workload: &Workload) -> Option<u32> {
        let list = &mut self.0.lock().list;
        list.announce(wall_now(), workload);
        list.run_of(&workload.replica, workload.token)?.tries.checked_sub(1)
    }

    /// Returns the time since a copy's run began on this node; zero if it is not listed.
    pub(super) fn age_of(&self, wall: WallTime, replica: &ReplicaId, token: Token) -> Micros {
        let began = self.0.lock().list.run_of(replica, token).map_or(wall, |run| run.started_at);
        Micros(wall.0.saturating_sub(began.0).saturating_mul(1_000))
    }

    pub(super) fn note(&self, replica: &ReplicaId, token: Token, event: RunEvent) {
        self.0.lock().handle(Seen::At(wall_now()), replica, token, event);
    }

    pub(super) fn note_runtime_event(&self, replica: &ReplicaId, token: Token, kind: &RuntimeEventKind) {
        use RuntimeEventKind as E;
        let event = match kind {
            E::Started { .. } | E::Ready => RunEvent::Started,
            E::Exited { exit: Exit::Code(0), .. }
            | E::Unready { .. }
            | E::Killed { .. }
            | E::Leaving { .. } => return,
            E::Exited { exit: Exit::Code(code), .. } => RunEvent::Exited(*code),
            E::Exited { exit: Exit::Signal(signal), .. } => {
                RunEvent::Exited(signal.saturating_add(SIGNAL_BASE))
            }
            E::Restarting { .. } => RunEvent::Retried,
            E::Finished => RunEvent::Succeeded,
            E::Failed { message } => failure(message),
            E::LeaseExpired => RunEvent::Stopped(StopCause::LeaseExpired),
            E::Lost { .. } => RunEvent::Stopped(StopCause::Lost),
            E::Rejected { .. } => RunEvent::Stopped(StopCause::Evicted),
            // The agent also stops an expired copy to start it again. An ordered stop is noted by its task.
            E::Stopped => return,
        };
        self.note(replica, token, event);
    }

    /// Catches up with the runtime's listing. `starting` are the copies that it may not show yet.
    pub(super) fn note_listing(&self, listed: &[RunningReplica], starting: &[(ReplicaId, Token)]) {
        let mut state = self.0.lock();
        for RunningReplica { workload, phase, started_at, restarts, .. } in listed {
            // A copy that has ended before this list began has no known times.
            if !phase.is_ended() {
                let age_ms = boot_now().since(*started_at).0 / 1_000;
                state.list.announce(WallTime(wall_now().0.saturating_sub(age_ms)), workload);
            }
            let now = match phase {
                ReplicaPhase::Finished => RunEvent::Succeeded,
                ReplicaPhase::Failed { message } => failure(message),
                ReplicaPhase::LeaseExpired => RunEvent::Stopped(StopCause::LeaseExpired),
                ReplicaPhase::Starting | ReplicaPhase::Running => RunEvent::Started,
                ReplicaPhase::BackingOff | ReplicaPhase::Stopping => RunEvent::RetriesListed(*restarts),
            };
            for event in [RunEvent::RetriesListed(*restarts), now] {
                state.handle(Seen::Afterwards, &workload.replica, workload.token, event);
            }
        }
        let listed = listed.iter().map(|copy| (&copy.workload.replica, copy.workload.token));
        let copies = listed.chain(starting.iter().map(|(replica, token)| (replica, *token)));
        let exists = |id: &ReplicaId, text: &str| {
            copies.clone().any(|(replica, token)| replica == id && token.to_string() == text)
        };
        for change in state.list.end_missing(exists) {
            state.store(&change);
        }
    }

    /// Returns the runs of a namespace and an application, or of all; the oldest first.
    pub(in crate::agent) fn list(
        &self,
        namespace: Option<&Namespace>,
        app: Option<&AppName>,
    ) -> Vec<RunView> {
        let state = self.0.lock();
        let is_wanted = |Entry { run, .. }: &&Entry| {
            namespace.is_none_or(|it| *it == run.namespace) && app.is_none_or(|it| *it == run.app)
        };
        let mut entries: Vec<&Entry> = state.list.entries().filter(is_wanted).collect();
        entries.sort_by_key(|entry| entry.number);
        entries.into_iter().map(|entry| entry.run.clone()).collect()
    }

    /// Returns the metrics of the services that have a run in the list.
    pub(in crate::agent) fn metrics(&self) -> Vec<Metric> {
        let state = self.0.lock();
        let mut by_service: BTreeMap<Service, Vec<&RunView>> = BTreeMap::new();
        for Entry { run, .. } in state.list.entries() {
            by_service.entry(service_of(run)).or_default().push(run);
        }
        let mut counts = Vec::new();
        let mut successes = Vec::new();
        let mut failures = Vec::new();
        for (service @ (namespace, app, name), runs) in &by_service {
            let labels = vec![
                ("app_namespace", namespace.to_string()),
                ("app", app.to_string()),
                ("app_service", name.to_string()),
            ];
            for result in RunResult::ENDS {
                let count = state.ended.get(&(service.clone(), result)).copied().unwrap_or(0);
                counts.push(([&labels[..], &[("result", format!("{result:?}"))]].concat(), f64::from(count)));
            }
            let last = |is_meant: fn(RunResult) -> bool| {
                let meant = runs.iter().filter(|run| is_meant(run.result));
                let time = meant.map(|run| run.ended_at.unwrap_or(run.started_at)).max()?;
                Some((labels.clone(), std::time::Duration::from_millis(time.0).as_secs_f64()))
            };
            successes.extend(last(|result| result == RunResult::Succeeded));
            failures.extend(last(RunResult::is_failure));
        }
        vec![
            catalog::APP_RUNS.with(counts),
            catalog::APP_LAST_SUCCESS_TIMESTAMP_SECONDS.with(successes),
            catalog::APP_LAST_FAILURE_TIMESTAMP_SECONDS.with(failures),
        ]
    }
}

fn failure(message: &str) -> RunEvent {
    if message == DEADLINE_EXCEEDED {
        RunEvent::DeadlineExceeded
    } else {
        RunEvent::Failed(message.to_owned())
    }
}

impl State {
    fn handle(&mut self, seen: Seen, replica: &ReplicaId, token: Token, event: RunEvent) {
        if let Some(change) = self.list.handle(seen, replica, token, event) {
            self.store(&change);
        }
    }

    fn store(&mut self, Change { entry, has_ended }: &Change) {
        if *has_ended {
            let count = self.ended.entry((service_of(&entry.run), entry.run.result)).or_default();
            *count = count.saturating_add(1);
        }
        if self.changes_left > 0 {
            self.changes_left -= 1;
            return self.file.push(&Line(entry));
        }
        self.changes_left = RUNS_MAX;
        self.list.entries().for_each(|entry| self.file.push(&Line(entry)));
        let services: Vec<Service> = self.list.entries().map(|entry| service_of(&entry.run)).collect();
        self.ended.retain(|(service, _), _| services.contains(service));
    }
}
