//! Tracks the state reported to the agent for each replica, and computes the events that it has missed.

use std::collections::{BTreeMap, BTreeSet};

use crate::replica::copies::{self, CopyId};
use crate::replica::{ReplicaPhase, RunningReplica, RuntimeEvent, RuntimeEventKind};

/// The phase of each copy, as last reported to the agent.
#[derive(Debug, Default)]
pub(super) struct ReportedPhases(BTreeMap<CopyId, ReplicaPhase>);

impl ReportedPhases {
    /// Sets the initial state from a listing, the guard's list of all replicas. It needs no events, because
    /// the agent fetches that listing itself.
    pub(super) fn begin_with(&mut self, listed: &[RunningReplica]) {
        let entry = |r: &RunningReplica| (copies::id_of(&r.workload), r.phase.clone());
        self.0 = listed.iter().map(entry).collect();
    }

    /// Records an event that was delivered to the agent.
    pub(super) fn record(&mut self, event: &RuntimeEvent) {
        let copy = (event.replica.clone(), event.token);
        let phase = match &event.kind {
            RuntimeEventKind::Started { .. } if self.0.contains_key(&copy) => return,
            RuntimeEventKind::Started { .. } => ReplicaPhase::Starting,
            RuntimeEventKind::Ready => ReplicaPhase::Running,
            RuntimeEventKind::Finished => ReplicaPhase::Finished,
            RuntimeEventKind::Failed { message } => ReplicaPhase::Failed { message: message.clone() },
            RuntimeEventKind::LeaseExpired => ReplicaPhase::LeaseExpired,
            RuntimeEventKind::Restarting { .. } | RuntimeEventKind::Unready { .. } => ReplicaPhase::Starting,
            RuntimeEventKind::Exited { .. }
            | RuntimeEventKind::Killed { .. }
            | RuntimeEventKind::Leaving { .. } => return,
            RuntimeEventKind::Stopped | RuntimeEventKind::Lost { .. } | RuntimeEventKind::Rejected { .. } => {
                self.0.remove(&copy);
                return;
            }
        };
        self.0.insert(copy, phase);
    }

    /// Returns the events that the agent has missed, given the current listing. `same_guard` is true if the
    /// guard that started the replicas is still the current one.
    pub(super) fn missing(&self, listed: &[RunningReplica], same_guard: bool) -> Vec<RuntimeEvent> {
        let runs: BTreeSet<CopyId> = listed.iter().map(|listed| copies::id_of(&listed.workload)).collect();
        // Replicas that were last reported as live, and are no longer listed. They were stopped, or lost with
        // their guard.
        let lost = self.0.iter().filter_map(|(copy @ (replica, token), phase)| {
            let is_listed = runs.contains(copy);
            let kind = match (is_listed || phase.is_ended(), same_guard) {
                (true, _) => return None,
                (false, true) => RuntimeEventKind::Stopped,
                (false, false) => RuntimeEventKind::Lost {
                    message: "the node's guard died and took its processes with it; it is started again"
                        .into(),
                },
            };
            Some(RuntimeEvent { replica: replica.clone(), token: *token, kind })
        });
        // Listed replicas whose phase differs from the reported one.
        let changed = listed.iter().filter_map(|listed| {
            let (replica, token) = (&listed.workload.replica, listed.workload.token);
            let reported = self.0.get(&(replica.clone(), token));
            let kind = match &listed.phase {
                phase if reported == Some(phase) => return None,
                ReplicaPhase::Finished => RuntimeEventKind::Finished,
                ReplicaPhase::Failed { message } => RuntimeEventKind::Failed { message: message.clone() },
                ReplicaPhase::LeaseExpired => RuntimeEventKind::LeaseExpired,
                ReplicaPhase::Running if matches!(reported, None | Some(ReplicaPhase::Starting)) => {
                    RuntimeEventKind::Ready
                }
                ReplicaPhase::Starting | ReplicaPhase::BackingOff
                    if reported == Some(&ReplicaPhase::Running) =>
                {
                    RuntimeEventKind::Unready { message: "it is not ready any more".into() }
                }
                _ => return None,
            };
            Some(RuntimeEvent { replica: replica.clone(), token, kind })
        });
        lost.chain(changed).collect()
    }
}
