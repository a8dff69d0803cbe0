//! A member's actors as operators see them: views, metrics, events, and restarts by order.

use codeco_protocol::api::{ActorView, EventType};
use codeco_protocol::compat::sentences::{ACTOR_FAILED, actor_failure_in};
use codeco_protocol::units::Micros;

use super::Member;
use super::catalog;
use super::metrics::Metric;
use crate::evidence::NewEvent;
use crate::mailbox::{ActorReport, PastFailure};
use crate::supervision::{Event, EventKind};

/// The reason of the event of a failure.
const FAILED: &str = "ActorFailed";

impl Member {
    /// Returns the API views of this member's actors.
    #[must_use]
    pub fn actor_views(&self) -> Vec<ActorView> {
        self.actors.list().into_iter().map(|report| report.into_view(self.name.clone())).collect()
    }

    /// Has an actor restarted for an operator, which is no failure. Returns at once.
    ///
    /// # Errors
    /// The reason why it is not restarted, for the user.
    pub fn restart_actor(&self, wanted: &str) -> Result<(), String> {
        let entry = self.actors.find(wanted)?;
        entry.order_restart().map_err(|why| format!("actor {} {why}", entry.name()))?;
        let message = "an operator restarts it".to_owned();
        self.events.record(actor_event(entry.name(), EventType::Normal, "ActorRestartOrdered", message));
        Ok(())
    }

    /// Gives the actors their failures in earlier processes, as far as the log of events has them. An event that
    /// has repeated gives its first time and the last that was written.
    pub(super) fn recall_actor_failures(&self) {
        let mut failures = Vec::new();
        for event in self.events.list().into_iter().filter(|event| event.reason == FAILED) {
            let cause = actor_failure_in(&event.message);
            let times = std::iter::once(event.first_at).chain((event.count > 1).then_some(event.at));
            failures.extend(
                times.map(|at| (event.object.name.clone(), PastFailure { at, cause: cause.to_owned() })),
            );
        }
        failures.sort_by_key(|(_, failure)| failure.at);
        for (path, failure) in failures {
            self.actors.recall_failure(&path, failure);
        }
    }

    #[allow(clippy::cast_precision_loss)]
    pub(super) fn actor_metrics(&self) -> Vec<Metric> {
        let actors = self.actors.list();
        let per_actor = |read: fn(&ActorReport) -> f64| {
            actors.iter().map(|actor| (vec![("actor", actor.name.clone())], read(actor))).collect()
        };
        vec![
            catalog::ACTOR_MAILBOX_MESSAGES.with(per_actor(|actor| actor.counters.depth as f64)),
            catalog::ACTOR_MESSAGES_HANDLED.with(per_actor(|actor| actor.counters.handled as f64)),
            catalog::ACTOR_MESSAGES_SHED.with(per_actor(|actor| actor.counters.shed as f64)),
            catalog::ACTOR_BUSY_SECONDS.with(per_actor(|actor| seconds(actor.busy))),
            catalog::ACTOR_FAILURES.with(per_actor(|actor| actor.counters.failures as f64)),
            catalog::ACTOR_RESTARTS.with(per_actor(|actor| actor.counters.restarts as f64)),
        ]
    }

    /// Turns a change in the state of an actor into an event, and into the member's readiness.
    pub(super) fn report_supervision(&self, Event { child, kind }: Event) {
        let record = |kind, reason, message| self.events.record(actor_event(&child, kind, reason, message));
        match kind {
            EventKind::Started | EventKind::Stopped => tracing::debug!(%child, ?kind, "actor"),
            EventKind::Failed { reason } => {
                record(EventType::Warning, FAILED, format!("{ACTOR_FAILED}{reason}"));
            }
            EventKind::Restarting { .. } => {
                record(EventType::Normal, "ActorRestarting", "is started again by its supervisor".into());
            }
            EventKind::GivenUp { reason, retry_after } => {
                let message = format!(
                    "is given up on: {reason}; the process is not ready until it runs; it is retried every {retry_after:?}"
                );
                record(EventType::Warning, "ActorGivenUp", message);
            }
        }
        self.publish_readiness();
    }
}

fn seconds(time: Micros) -> f64 {
    time.as_f64() / 1e6
}

fn actor_event(path: &str, kind: EventType, reason: &'static str, message: String) -> NewEvent {
    NewEvent { kind, reason, object_kind: "Actor", object: path.to_owned(), message }
}
