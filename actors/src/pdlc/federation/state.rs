//! The state that the actors of federation share with each other, with the answers and with the metrics.

use std::collections::BTreeMap;
use std::sync::Arc;

use codeco_fabric::evidence::NewEvent;
use codeco_fabric::process::{Member, Metric, MetricSpec, catalog};
use codeco_federation::{Site, SiteConfig};
use codeco_protocol::api::EventType;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The learner of a cluster, while this node leads it.
#[derive(Debug)]
pub(super) struct Seat {
    pub(super) site: Site,
    pub(super) config: SiteConfig,
}

/// The counters, each by the value of its one label.
#[derive(Debug, Default)]
pub(super) struct Counters {
    pub(super) rounds: BTreeMap<&'static str, u64>,
    pub(super) trainings: BTreeMap<&'static str, u64>,
    pub(super) bytes: BTreeMap<&'static str, u64>,
}

#[derive(Debug, Default)]
pub(super) struct Federation {
    /// Judging a model takes milliseconds, so only blocking threads lock it: see [`Self::with_seat`].
    seat: Mutex<Option<Box<Seat>>>,
    /// Tells the trainer that the site may have a job.
    pub(super) may_have_job: Notify,
    /// The reason why the last job has failed.
    pub(super) trainer_fault: Mutex<Option<String>>,
    /// The end of the last round that this lead has summed, while there is no hub.
    pub(super) last_round: Mutex<Option<String>>,
    pub(super) counters: Mutex<Counters>,
}

impl Federation {
    pub(super) fn of(member: &Member) -> Arc<Self> {
        member.components.get()
    }

    /// Runs `work` on a blocking thread. A panic in it is the caller's, so that its supervisor sees it.
    pub(super) async fn blocking<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&mut Option<Box<Seat>>) -> T + Send + 'static,
    ) -> Option<T> {
        let this = Arc::clone(self);
        match tokio::task::spawn_blocking(move || work(&mut this.seat.lock())).await {
            Ok(value) => Some(value),
            Err(error) => std::panic::resume_unwind(error.try_into_panic().ok()?),
        }
    }

    /// Like [`Self::blocking`], for work on the learner. Returns `None` if this member has none.
    pub(super) async fn with_seat<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&mut Seat) -> T + Send + 'static,
    ) -> Option<T> {
        self.blocking(|seat| seat.as_deref_mut().map(work)).await?
    }

    pub(super) fn count_bytes(&self, sent: usize, received: usize) {
        let bytes = &mut self.counters.lock().bytes;
        *bytes.entry("sent").or_default() += sent as u64;
        *bytes.entry("received").or_default() += received as u64;
    }
}

pub(super) fn record_event(member: &Member, kind: EventType, reason: &'static str, message: String) {
    member.events.record(NewEvent {
        kind,
        reason,
        object_kind: "Model",
        object: "load-forecast".into(),
        message,
    });
}

/// Returns the metrics of federation. A member that has had no part in it has no samples.
#[must_use]
#[allow(clippy::cast_precision_loss)]
pub fn federation_metrics(member: &Member) -> [Metric; 3] {
    let metric = |spec: MetricSpec, label: &'static str, counts: &BTreeMap<&'static str, u64>| {
        spec.with(
            counts.iter().map(|(value, count)| (vec![(label, (*value).to_owned())], *count as f64)).collect(),
        )
    };
    let federation = Federation::of(member);
    let counters = federation.counters.lock();
    [
        metric(catalog::FEDERATION_ROUNDS, "result", &counters.rounds),
        metric(catalog::FEDERATION_TRAININGS, "result", &counters.trainings),
        metric(catalog::FEDERATION_BYTES, "direction", &counters.bytes),
    ]
}
