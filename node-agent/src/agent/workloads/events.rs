//! Translates runtime events into ledger inputs and user-visible events.

use std::sync::Arc;
use std::time::Duration;

use codeco_actors::clock::boot_now;
use codeco_placement::ledger::RuntimeFact;
use codeco_protocol::api::EventType;
use tokio::sync::mpsc;

use super::Workloads;
use crate::runtime::{RuntimeEvent, RuntimeEventKind};

impl Workloads {
    /// Forwards runtime events until the channel closes.
    pub(in crate::agent) async fn pump(self: Arc<Self>, mut reports: mpsc::Receiver<RuntimeEvent>) {
        loop {
            let next = self.runs().values().filter_map(|run| run.trial.until).min();
            let wait = next.map_or(Duration::MAX, |until| until.since(boot_now()).to_duration());
            tokio::select! {
                // Handle a reported exit before the end of that copy's probation.
                biased;
                event = reports.recv() => match event {
                    Some(event) => self.pass_on(event).await,
                    None => return,
                },
                () = self.on_trial.notified() => {}
                () = tokio::time::sleep(wait), if next.is_some() => self.end_trials().await,
            }
        }
    }

    /// Reports the copies that have passed their probation to the ledger as ready.
    async fn end_trials(&self) {
        let (now, mut passed) = (boot_now(), Vec::new());
        for (replica, run) in self.runs().iter_mut() {
            if run.trial.passes(now) {
                run.message = None;
                passed.push((replica.clone(), run.token));
            }
        }
        for (replica, token) in passed {
            self.tell_ledger(&replica, token, RuntimeFact::Ready).await;
        }
    }

    async fn pass_on(&self, RuntimeEvent { replica, token, kind }: RuntimeEvent) {
        if let Some(run) = self.runs().get_mut(&replica).filter(|run| run.token == token) {
            run.trial.hear(boot_now(), &kind);
        }
        let fact = match kind {
            RuntimeEventKind::Started { pid, .. } => {
                self.note(&replica, token, |run| run.pid = run.pid.or(pid));
                RuntimeFact::Starting
            }
            RuntimeEventKind::Ready => return self.end_trials().await,
            RuntimeEventKind::Exited { container, exit } => {
                self.note(&replica, token, |run| {
                    run.pid = None;
                    run.message = Some(format!("container {container} ended with {exit}"));
                });
                return;
            }
            RuntimeEventKind::Restarting { container, delay } => {
                self.note(&replica, token, |run| run.restarts += 1);
                let when = if delay.0 == 0 { String::new() } else { format!(" in {delay}") };
                self.tell_of(
                    &replica,
                    EventType::Warning,
                    "BackOff",
                    format!("container {container} is started again{when}"),
                );
                RuntimeFact::Starting
            }
            RuntimeEventKind::Unready { message } => {
                self.tell_of(&replica, EventType::Warning, "Unhealthy", message.clone());
                self.note(&replica, token, |run| run.message = Some(message));
                RuntimeFact::Starting
            }
            RuntimeEventKind::Finished => RuntimeFact::Finished,
            RuntimeEventKind::Failed { message } => {
                self.tell_of(&replica, EventType::Warning, "Failed", message.clone());
                self.note(&replica, token, |run| run.message = Some(message));
                RuntimeFact::Failed
            }
            RuntimeEventKind::LeaseExpired => {
                self.tell_of(
                    &replica,
                    EventType::Warning,
                    "LeaseExpired",
                    "stopped: this node's lease has ended and no lead has answered".into(),
                );
                RuntimeFact::Fenced
            }
            // The copy is confirmed not to run. The ledger restarts it if it is still wanted.
            RuntimeEventKind::Lost { message } => {
                self.tell_of(&replica, EventType::Warning, "Lost", message);
                self.note(&replica, token, |run| run.pid = None);
                RuntimeFact::Stopped
            }
            RuntimeEventKind::Leaving { message } => {
                self.tell_of(&replica, EventType::Normal, "Leaving", message.clone());
                self.note(&replica, token, |run| run.message = Some(message));
                RuntimeFact::Leaving
            }
            RuntimeEventKind::Rejected { message } => {
                self.tell_of(&replica, EventType::Warning, "Rejected", message.clone());
                self.forget(&replica, token);
                self.wanted.remove(&replica, token);
                let left = self.left(&replica, token).await;
                left.map_or(RuntimeFact::Rejected(message), RuntimeFact::Left)
            }
            // The task that requested the stop reports it, together with the checkpoint.
            RuntimeEventKind::Stopped if self.is_stopping(&replica, token) => return,
            // An earlier agent requested the stop. As after lease expiry, the copy restarts if it is still
            // wanted.
            RuntimeEventKind::Stopped => {
                self.left_behind(&replica, token).await.map_or(RuntimeFact::Fenced, RuntimeFact::Left)
            }
        };
        self.tell_ledger(&replica, token, fact).await;
    }
}
