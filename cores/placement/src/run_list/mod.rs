//! A node's record of the runs of jobs, which `codeco get runs` collects.
//!
//! Only the node sees a run's tries and exit status, and it needs neither a lead nor a home to keep them. No decision
//! of those depends on this record.
//!
//! Contract for the shell: call [`RunList::announce`] before a copy is started, and pass on the runtime's reports in
//! their order. Store the entry of each [`Change`], and give them all to [`RunList::recover`] after a restart.

use std::collections::BTreeMap;

use codeco_protocol::api::{RunResult, RunView, StopCause};
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::Token;
use codeco_protocol::units::WallTime;
use codeco_protocol::workload::Workload;

/// Maximum number of runs of one replica. Its last success and its last failure are always among them.
pub const RUNS_PER_REPLICA_MAX: usize = 10;
/// Maximum number of runs of one node.
pub const RUNS_MAX: usize = 2_000;
/// Maximum number of characters that are kept of a runtime's message.
const MESSAGE_CHARS_MAX: usize = 200;

/// A runtime's report about the copy of a job.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RunEvent {
    /// The runtime has accepted the copy, or shows that it runs.
    Started,
    /// A container has failed with this status.
    Exited(i32),
    /// A container is started again.
    Retried,
    /// A listing counts this many retries, some of which may have had no report.
    RetriesListed(u32),
    /// The run has succeeded.
    Succeeded,
    /// The run has failed for good, for the given reason.
    Failed(String),
    /// The run has reached its deadline, and has ended.
    DeadlineExceeded,
    /// The copy was cut off.
    Stopped(StopCause),
}

/// The time of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Seen {
    /// It has happened at this time.
    At(WallTime),
    /// It has happened while the agent was not running.
    Afterwards,
}

/// A run, and its position in the order of starts. No clock gives that order, because clocks are set back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The position.
    pub number: u64,
    /// The run.
    pub run: RunView,
    /// True between the failure of a try and the start of the next, which is counted already.
    awaits_retry: bool,
}

/// The recent runs of a node.
#[derive(Debug, Clone, Default)]
pub struct RunList {
    /// The runs of each replica, oldest first.
    runs: BTreeMap<ReplicaId, Vec<Entry>>,
    /// The copies that are about to start. One that the runtime refuses is never listed.
    announced: BTreeMap<ReplicaId, RunView>,
    next_number: u64,
}

fn replica_of(run: &RunView) -> ReplicaId {
    ReplicaId { app: run.uid, service: run.service.clone(), index: run.index }
}

impl RunList {
    /// Restores the list from the stored numbers and runs, in the order of storing.
    #[must_use]
    pub fn recover(stored: impl IntoIterator<Item = (u64, RunView)>) -> Self {
        let latest: BTreeMap<u64, RunView> = stored.into_iter().collect();
        let mut list = Self::default();
        for (number, run) in latest {
            list.next_number = number;
            list.add(run);
        }
        list
    }

    /// Iterates over all runs; those of one replica oldest first.
    pub fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.runs.values().flatten()
    }

    /// Returns the run of a copy.
    #[must_use]
    pub fn run_of(&self, replica: &ReplicaId, token: Token) -> Option<&RunView> {
        let entries = self.runs.get(replica)?;
        let token = token.to_string();
        entries.iter().map(|entry| &entry.run).rfind(|run| run.token == token)
    }

    /// Prepares the run of a copy that starts at `wall`, if it is a job and not listed yet.
    pub fn announce(&mut self, wall: WallTime, workload: &Workload) {
        let Workload { replica, token, spec } = workload;
        if !spec.is_job() || self.run_of(replica, *token).is_some() || self.announced.len() >= RUNS_MAX {
            return;
        }
        let run = RunView {
            name: spec.run_label(),
            namespace: spec.namespace.clone(),
            app: spec.app.clone(),
            uid: replica.app,
            service: replica.service.clone(),
            index: replica.index,
            trigger: spec.run_trigger(),
            scheduled_at: spec.run_scheduled_at(),
            ordered_in: spec.run_ordered_in(),
            generation: spec.generation,
            node: String::new(),
            token: token.to_string(),
            started_at: wall,
            ended_at: None,
            tries: 1,
            tries_max: spec.backoff_limit().map(|limit| limit.saturating_add(1)),
            result: RunResult::Running,
            exit_code: None,
            stop_cause: None,
            message: String::new(),
        };
        self.announced.insert(replica.clone(), run);
    }

    /// Handles a report about any copy. Returns the entry if it is new or has changed.
    pub fn handle(
        &mut self,
        seen: Seen,
        replica: &ReplicaId,
        token: Token,
        event: RunEvent,
    ) -> Option<Change> {
        // Most reports are about servers.
        if !self.announced.contains_key(replica) && !self.runs.contains_key(replica) {
            return None;
        }
        let token = token.to_string();
        let is_new = self.announced.get(replica).is_some_and(|run| run.token == token);
        if is_new {
            let run = self.announced.remove(replica)?;
            if matches!(event, RunEvent::Stopped(_)) {
                return None;
            }
            self.add(run);
        }
        let entry = self.runs.get_mut(replica)?.iter_mut().rfind(|entry| entry.run.token == token)?;
        let before = entry.run.clone();
        entry.handle(seen, event);
        let has_ended = entry.run.result != before.result && entry.run.result != RunResult::Running;
        (is_new || entry.run != before).then(|| Change { entry: entry.clone(), has_ended })
    }

    /// Ends the runs whose copies a runtime no longer has, as after a reboot. `exists` gets a token as text.
    pub fn end_missing(&mut self, exists: impl Fn(&ReplicaId, &str) -> bool) -> Vec<Change> {
        let mut changes = Vec::new();
        for (replica, entries) in &mut self.runs {
            for entry in entries.iter_mut().filter(|entry| entry.run.result == RunResult::Running) {
                if !exists(replica, &entry.run.token) {
                    entry.stop(Seen::Afterwards, StopCause::Lost);
                    changes.push(Change { entry: entry.clone(), has_ended: true });
                }
            }
        }
        changes
    }

    fn add(&mut self, run: RunView) {
        let entries = self.runs.entry(replica_of(&run)).or_default();
        entries.push(Entry { number: self.next_number, run, awaits_retry: false });
        self.next_number = self.next_number.saturating_add(1);
        if entries.len() > RUNS_PER_REPLICA_MAX {
            let last_success = entries.iter().rposition(|entry| entry.run.result == RunResult::Succeeded);
            let last_failure = entries.iter().rposition(|entry| entry.run.result.is_failure());
            let oldest = (0..).find(|index| ![last_success, last_failure].contains(&Some(*index)));
            entries.remove(oldest.unwrap_or(0));
        }
        if self.runs.values().map(Vec::len).sum::<usize>() > RUNS_MAX {
            // A run under way goes last.
            let age = |entry: &Entry| (entry.run.result == RunResult::Running, entry.number);
            if let Some(entries) = self.runs.values_mut().min_by_key(|entries| entries.first().map(age)) {
                entries.remove(0);
            }
            self.runs.retain(|_, entries| !entries.is_empty());
        }
    }
}

/// A run that is new or has changed, and is to be stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// The run as it is now.
    pub entry: Entry,
    /// True if it has just got its result.
    pub has_ended: bool,
}

impl Entry {
    fn handle(&mut self, seen: Seen, event: RunEvent) {
        match (event, self.run.result) {
            (RunEvent::Started, RunResult::Stopped) => self.resume(),
            // Even a start that was given up may have led to a run.
            (RunEvent::Succeeded, result) if result != RunResult::Succeeded => {
                self.run.exit_code = None;
                self.run.message.clear();
                self.end(seen, RunResult::Succeeded);
            }
            (RunEvent::Failed(message), RunResult::Running | RunResult::Stopped) => {
                let has_used_retries = self.run.tries_max.is_some_and(|max| max > 1 && self.run.tries >= max);
                self.run.message = message.chars().take(MESSAGE_CHARS_MAX).collect();
                self.end(
                    seen,
                    if has_used_retries { RunResult::BackoffLimitExceeded } else { RunResult::Failed },
                );
            }
            (RunEvent::DeadlineExceeded, RunResult::Running | RunResult::Stopped) => {
                self.end(seen, RunResult::DeadlineExceeded);
            }
            (RunEvent::Started, RunResult::Running) => self.awaits_retry = false,
            (RunEvent::Exited(code), RunResult::Running) => self.run.exit_code = Some(code),
            (RunEvent::Retried, RunResult::Running) => {
                self.run.tries = self.run.tries.saturating_add(1);
                self.awaits_retry = true;
            }
            (RunEvent::RetriesListed(retries), RunResult::Running) => {
                self.run.tries = self.run.tries.max(retries.saturating_add(1));
            }
            // A pod is retried by replacing it.
            (RunEvent::Stopped(StopCause::Lost), RunResult::Running) if self.awaits_retry => {}
            (RunEvent::Stopped(cause), RunResult::Running) => self.stop(seen, cause),
            _ => {}
        }
    }

    /// Takes up a run whose copy is started again under the same token.
    fn resume(&mut self) {
        self.run.tries = self.run.tries.saturating_add(u32::from(!self.awaits_retry));
        self.run.result = RunResult::Running;
        self.run.ended_at = None;
        self.run.stop_cause = None;
        self.awaits_retry = false;
    }

    fn stop(&mut self, seen: Seen, cause: StopCause) {
        self.end(seen, RunResult::Stopped);
        self.run.stop_cause = Some(cause);
    }

    fn end(&mut self, seen: Seen, result: RunResult) {
        self.run.result = result;
        self.run.stop_cause = None;
        self.run.ended_at = match seen {
            Seen::At(wall) => Some(wall),
            Seen::Afterwards => None,
        };
    }
}

#[cfg(test)]
mod tests;
