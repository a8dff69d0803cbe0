//! Translates runtime events into ledger inputs and user-visible events. A copy is reported as ready only
//! after its probation, a time for which it must stay ready.

use std::sync::Arc;
use std::time::Duration;

use codeco_fabric::clock::{boot_now, wall_now};
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::supervision::{ChildSpec, loop_child};
use codeco_placement::ledger::RuntimeFact;
use codeco_protocol::api::EventType;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::Token;
use tokio::sync::{Mutex, mpsc};

use super::Workloads;
use crate::replica::{KillCause, RuntimeEvent, RuntimeEventKind};

/// Message of the event `LeaseExpired`.
pub(super) const LEASE_EXPIRED: &str = "stopped: this node's lease was not renewed in time";

fn killed_message(container: &str, cause: KillCause) -> String {
    match cause {
        KillCause::GraceOver(grace) => format!(
            "container {container} was killed, because it had not stopped after {grace}; \
             check its lifecycle.stopSignal, or raise terminationGracePeriodSeconds"
        ),
        KillCause::LeaseEnded => format!(
            "container {container} was killed, because it had not stopped when this node's lease ended; \
             a longer --lease-ms gives it more time"
        ),
        KillCause::GuardLeft => format!(
            "the guard ended pod {container} before its lease, because it was told to stop and no other guard \
             took over; check the DaemonSet codeco-guard"
        ),
        KillCause::UnknownToGuard => format!(
            "pod {container} was ended, because the node's guard was replaced and the new one has no lease for it; \
             the guard's log says why"
        ),
    }
}

impl Workloads {
    /// Returns the actor `events`. An event that it has taken is lost when it fails, so the ledger must restart
    /// with it and list the copies anew.
    pub(in crate::agent) fn events_child(
        self: &Arc<Self>,
        reports: mpsc::Receiver<RuntimeEvent>,
    ) -> ChildSpec {
        let workloads = Arc::clone(self);
        let reports = Arc::new(Mutex::new(reports));
        loop_child("events", move || Arc::clone(&workloads).forward_events(Arc::clone(&reports)))
    }

    async fn forward_events(self: Arc<Self>, reports: Arc<Mutex<mpsc::Receiver<RuntimeEvent>>>) {
        let mut reports = reports.lock().await;
        loop {
            let next_probation_end = self.runs().next_probation_end();
            let wait =
                next_probation_end.map_or(Duration::MAX, |until| until.since(boot_now()).to_duration());
            tokio::select! {
                // Handle a reported exit before the end of that copy's probation.
                biased;
                event = reports.recv() => match event {
                    Some(event) => self.handle_event(event).await,
                    // The guard is gone or serves another agent. The failures then make this one not ready.
                    None => return,
                },
                // A new probation only makes the loop compute `wait` again.
                () = self.probation_started.notified() => {}
                () = tokio::time::sleep(wait), if next_probation_end.is_some() => self.finish_probations().await,
            }
        }
    }

    /// Reports the copies that have passed their probation to the ledger as ready.
    async fn finish_probations(&self) {
        let passed = self.runs().finish_probations(boot_now());
        for (replica, token) in passed {
            self.report_to_ledger(&replica, token, RuntimeFact::Ready).await;
        }
    }

    /// Returns the main process of a container that still runs after another has exited. Only the runtime knows
    /// them all, since they may have started under an earlier agent.
    async fn pid_after_exit(&self, replica: &ReplicaId, token: Token) -> Option<u32> {
        self.run_of(replica, token).filter(|run| run.pid.is_some() && run.container_count > 1)?;
        let copies = self.runtime.list().await;
        let copies = copies
            .inspect_err(|error| tracing::warn!(%replica, %error, "the copy's process is unknown"))
            .ok()?;
        copies.iter().find(|copy| copy.workload.replica == *replica && copy.workload.token == token)?.pid
    }

    pub(super) async fn handle_event(&self, event: RuntimeEvent) {
        // An eviction reports its copy by itself. Any other report would have the ledger start the copy again.
        let is_evicted = self.evictions.reason_of(&event.replica, event.token).is_some();
        if !is_evicted || matches!(event.kind, RuntimeEventKind::Killed { .. }) {
            self.report_event(event).await;
        }
    }

    fn note_stint(&self, copy: &(ReplicaId, Token), kind: &RuntimeEventKind) {
        use RuntimeEventKind as E;
        match kind {
            E::Started { .. } => self.stints.lock().note_start(boot_now(), copy),
            E::Finished | E::Failed { .. } => self.stints.lock().note_end(boot_now(), copy),
            E::LeaseExpired | E::Lost { .. } => self.stints.lock().note_removal(boot_now(), copy),
            _ => {}
        }
    }

    pub(super) async fn report_event(&self, RuntimeEvent { replica, token, kind }: RuntimeEvent) {
        self.runs().update(&replica, token, |run| run.probation.on_event(boot_now(), &kind));
        self.run_log.note_runtime_event(&replica, token, &kind);
        self.note_stint(&(replica.clone(), token), &kind);
        let fact = match kind {
            RuntimeEventKind::Started { container, pid } => {
                self.update_run(&replica, token, |run| {
                    run.pid = run.pid.or(pid);
                    if run.message.is_none() && run.init_containers.contains(&container) {
                        run.message = Some(format!("its init container {container} runs"));
                    }
                });
                RuntimeFact::Starting
            }
            // The ledger learns of readiness only once the probation is over, which may be at once.
            RuntimeEventKind::Ready => return self.finish_probations().await,
            RuntimeEventKind::Exited { container, exit } => {
                let pid = self.pid_after_exit(&replica, token).await;
                self.update_run(&replica, token, |run| {
                    run.pid = pid;
                    let is_init = run.init_containers.contains(&container);
                    let kind = if is_init { "init container" } else { "container" };
                    let has_passed = exit.success() && is_init;
                    run.message = (!has_passed).then(|| format!("{kind} {container} ended with {exit}"));
                });
                return;
            }
            RuntimeEventKind::Killed { app, container, cause } => {
                // The guard names the application, because the ledger may have ended the copy before a restart.
                let event = NewEvent {
                    kind: EventType::Warning,
                    reason: "Killed",
                    object_kind: "Replica",
                    object: format!("{app}/{}-{}", replica.service, replica.index),
                    message: killed_message(&container, cause),
                };
                self.member.events.record_in(self.member.namespace_of(replica.app), event);
                return;
            }
            RuntimeEventKind::Restarting { container, delay } => {
                self.update_run(&replica, token, |run| run.restarts += 1);
                let when = if delay.0 == 0 { String::new() } else { format!(" in {delay}") };
                self.record_event(
                    &replica,
                    EventType::Warning,
                    "BackOff",
                    format!("container {container} has failed and restarts{when}; read its output with `codeco logs`"),
                );
                RuntimeFact::Starting
            }
            RuntimeEventKind::Unready { message } => {
                self.record_event(&replica, EventType::Warning, "Unhealthy", message.clone());
                self.update_run(&replica, token, |run| run.message = Some(message));
                RuntimeFact::Starting
            }
            RuntimeEventKind::Finished => RuntimeFact::Finished,
            RuntimeEventKind::Failed { message } => {
                self.record_event(&replica, EventType::Warning, "Failed", message.clone());
                self.update_run(&replica, token, |run| run.message = Some(message));
                RuntimeFact::Failed
            }
            RuntimeEventKind::LeaseExpired => {
                self.record_event(&replica, EventType::Warning, "LeaseExpired", LEASE_EXPIRED.into());
                self.runs().update(&replica, token, |run| run.lease_stops.note(wall_now()));
                RuntimeFact::Fenced
            }
            // The copy is confirmed not to run. The ledger restarts it if it is still wanted.
            RuntimeEventKind::Lost { message } => {
                self.record_event(&replica, EventType::Warning, "Lost", message);
                self.update_run(&replica, token, |run| run.pid = None);
                RuntimeFact::Stopped
            }
            RuntimeEventKind::Leaving { message } => {
                self.record_event(&replica, EventType::Normal, "Leaving", message.clone());
                self.update_run(&replica, token, |run| run.message = Some(message));
                RuntimeFact::Leaving
            }
            RuntimeEventKind::Rejected { message } => {
                self.record_event(&replica, EventType::Warning, "Rejected", message.clone());
                self.forget(&replica, token);
                self.wanted.remove(&replica, token);
                self.runtime.release_rejected(&replica, token).await;
                let checkpoint = self.checkpoint(&replica, token).await;
                checkpoint.map_or(RuntimeFact::Rejected(message.into()), RuntimeFact::Checkpointed)
            }
            // The task that requested the stop reports it, together with the checkpoint.
            RuntimeEventKind::Stopped if self.is_stopping(&replica, token) => return,
            RuntimeEventKind::Stopped if self.followed.was_restarted(&replica, token) => return,
            // An earlier life of the agent requested the stop. Without a checkpoint, the copy is reported as
            // `Fenced`, as after lease expiry, and restarts if it is still wanted.
            RuntimeEventKind::Stopped => self
                .orphan_checkpoint(&replica, token)
                .await
                .map_or(RuntimeFact::Fenced, RuntimeFact::Checkpointed),
        };
        self.report_to_ledger(&replica, token, fact).await;
    }
}
