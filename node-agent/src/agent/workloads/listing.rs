//! The ledger's startup inputs: the running copies, and those that ended while no agent was running.
//! Probation is the time (`span`) for which a copy must stay ready before it is reported as ready.

use std::sync::Arc;

use codeco_fabric::clock::{boot_now, wall_now};
use codeco_placement::ledger::{Entry, Ledger, LedgerInput, RuntimeFact};
use codeco_protocol::api::EventType;
use codeco_protocol::checkpoint::Reference;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::messages::{HeldPhase, RunPhase};
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Micros, WallTime};
use codeco_protocol::workload::{PartitionPolicy, Workload, WorkloadSpec};

use super::Workloads;
use super::events::LEASE_EXPIRED;
use crate::guard::image;
use crate::replica::{ReplicaPhase, RunningReplica};

impl Workloads {
    /// Returns the ledger's startup inputs: the runtime's copies and their states.
    pub(in crate::agent) async fn startup_inputs(
        self: &Arc<Self>,
        ledger: &Ledger,
    ) -> Result<Vec<LedgerInput>, String> {
        let running = self.runtime.list().await.map_err(|e| e.to_string())?;
        self.run_log.note_listing(&running, &self.wanted.copies());
        let unexpired: Vec<&RunningReplica> =
            running.iter().filter(|r| r.phase != ReplicaPhase::LeaseExpired).collect();
        let mut inputs = vec![LedgerInput::Listed(unexpired.iter().map(|r| r.workload.clone()).collect())];
        for replica in unexpired {
            let (id, token) = (replica.workload.replica.clone(), replica.workload.token);
            self.prepare(&replica.workload).await;
            self.follow(&replica.workload);
            self.report_other_runtime(replica);
            // The runtime may know only the promise with which the copy has started.
            if let Some(spec) = committed_spec(ledger, &id, token) {
                self.promises.set(&id, token, spec);
                self.resize(&id, token, spec);
            }
            let mut is_on_probation = false;
            let since =
                beginning(self.runtime.created_at(&id), boot_now().since(replica.started_at), wall_now());
            self.update_run(&id, token, |run| {
                run.since = run.since.min(since);
                if replica.phase == ReplicaPhase::Running && run.probation.until.is_none() {
                    run.probation.until =
                        probation_end(replica, run.probation.span, self.runtime.default_min_ready());
                }
                is_on_probation = run.probation.until.is_some();
                run.pid = replica.pid;
                run.restarts = replica.restarts;
                if let ReplicaPhase::Failed { message } = &replica.phase {
                    run.message = Some(message.clone());
                }
            });
            let fact = match replica.phase {
                ReplicaPhase::Running if !is_on_probation => RuntimeFact::Ready,
                ReplicaPhase::Finished => RuntimeFact::Finished,
                ReplicaPhase::Failed { .. } => RuntimeFact::Failed,
                _ => RuntimeFact::Starting,
            };
            inputs.push(LedgerInput::Runtime { replica: id, token, fact });
        }
        self.probation_started.notify_one();
        // `Fenced` reports a copy that was stopped because the lease had expired.
        for ended in running.iter().filter(|r| r.phase == ReplicaPhase::LeaseExpired) {
            let (replica, token) = (ended.workload.replica.clone(), ended.workload.token);
            let message = LEASE_EXPIRED.to_owned();
            self.record_workload_event(
                &replica,
                &ended.workload,
                EventType::Warning,
                "LeaseExpired",
                message,
            );
            if committed_spec(ledger, &replica, token).is_some() {
                self.update_run(&replica, token, |run| run.lease_stops.note_listed());
            }
            inputs.push(LedgerInput::Runtime { replica, token, fact: RuntimeFact::Fenced });
        }
        // A `fence` copy that the runtime no longer lists may have stopped gracefully and left a checkpoint.
        let is_listed = |replica: &ReplicaId| running.iter().any(|run| run.workload.replica == *replica);
        let mut unlisted = waiting_fenced_copies(ledger);
        unlisted.retain(|(replica, _)| !is_listed(replica));
        for (replica, token) in unlisted {
            if let Some(checkpoint) = self.orphan_checkpoint(&replica, token).await {
                inputs.push(LedgerInput::Runtime {
                    replica,
                    token,
                    fact: RuntimeFact::Checkpointed(checkpoint),
                });
            }
        }
        Ok(inputs)
    }

    /// Warns of a copy that has run as a process since before the node's runtime became `containers`.
    fn report_other_runtime(&self, copy: &RunningReplica) {
        let Workload { replica, spec, .. } = &copy.workload;
        if self.runtime.runs_images() && copy.pid.is_some() && !image::has_marked_commands(spec) {
            let message = format!(
                "it still runs as a process, and cannot send on channels; `codeco restart app/{}` replaces it",
                spec.app
            );
            self.record_workload_event(
                replica,
                &copy.workload,
                EventType::Warning,
                "RuntimeChanged",
                message,
            );
        }
    }

    /// Returns the checkpoint of an orphan: a copy that stopped gracefully and was started by an earlier life
    /// of the agent. A plain restart would not receive that checkpoint. Returns `None` for a copy that this
    /// life starts, because it may be running again.
    pub(super) async fn orphan_checkpoint(&self, replica: &ReplicaId, token: Token) -> Option<Reference> {
        // A copy has a gate, its start lock, only if this life was ordered to start it.
        if self.wanted.gate_of(replica, token).is_some() {
            None
        } else {
            self.checkpoint(replica, token).await
        }
    }
}

/// Returns the time at which a copy began that an earlier agent has started. Another machine's clock may be ahead.
fn beginning(created_at: Option<WallTime>, listed_for: Micros, now: WallTime) -> WallTime {
    let listed_at = WallTime(now.0.saturating_sub(listed_for.0 / 1_000));
    created_at.map_or(listed_at, |created_at| created_at.min(listed_at))
}

/// Returns the end of probation for a copy that an earlier agent started, or `None` if it has none left. A
/// copy with restarts may be between two crashes, so it gets a short new probation. Any other process
/// finishes its original probation. A pod has no `pid` and an unknown age, so it gets none.
fn probation_end(replica: &RunningReplica, span: Micros, default_span: Micros) -> Option<BootTime> {
    let now = boot_now();
    let until = if replica.restarts > 0 {
        Some(now + span.min(default_span))
    } else {
        replica.pid.map(|_| replica.started_at + span)
    };
    until.filter(|until| *until > now)
}

fn committed_spec<'a>(ledger: &'a Ledger, replica: &ReplicaId, token: Token) -> Option<&'a WorkloadSpec> {
    let (_, entry) = ledger.entries().find(|(known, entry)| *known == replica && entry.holds(token))?;
    entry.spec.as_ref().filter(|_| entry.slot.held == Some((token, HeldPhase::Committed)))
}

/// Returns the committed `fence` copies that would start with the next lease.
fn waiting_fenced_copies(ledger: &Ledger) -> Vec<(ReplicaId, Token)> {
    let is_waiting = |entry: &Entry| {
        let spec = entry.spec.as_ref().filter(|_| entry.run == RunPhase::Waiting);
        spec.is_some_and(|spec| spec.partition == PartitionPolicy::Fence)
    };
    let waiting = ledger.entries().filter(|(_, entry)| is_waiting(entry));
    let held = waiting.filter_map(|(replica, entry)| Some((replica, entry.slot.held?)));
    let committed = held.filter(|(_, (_, phase))| *phase == HeldPhase::Committed);
    committed.map(|(replica, (token, _))| (replica.clone(), token)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copy_keeps_its_age_through_a_restart_of_the_agent() {
        let now = WallTime(500_000);
        assert_eq!(beginning(None, Micros::from_secs(120), now), WallTime(380_000));
        assert_eq!(beginning(Some(WallTime(380_000)), Micros::ZERO, now), WallTime(380_000));
        assert_eq!(beginning(Some(WallTime(900_000)), Micros::ZERO, now), now);
    }
}
