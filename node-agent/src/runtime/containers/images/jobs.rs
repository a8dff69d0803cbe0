//! The actor `pulls`. A job tries to get one image for one version of a service, until it has it or nobody asks any
//! more.

use std::sync::Arc;
use std::time::{Duration, Instant};

use codeco_fabric::evidence::NewEvent;
use codeco_fabric::process::Member;
use codeco_protocol::api::EventType;
use codeco_protocol::backoff::{Backoff, Retries};
use codeco_protocol::ids::Namespace;
use codeco_protocol::image_pulls::ImageFailure;
use codeco_protocol::images::Reference;
use codeco_protocol::units::Micros;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;

use super::failure::{Failure, shortened};
use super::pull::Outcome;
use super::{Counts, Images, Order};

/// The pauses between the tries of a job.
const BACKOFF: Backoff = Backoff { first: Micros::from_secs(2), max: Micros::from_secs(120) };
/// The pause of a job that waits for a Secret.
const SECRET_PAUSE: Duration = Duration::from_secs(1);
/// Time after which a job ends that nobody has asked about. It outlasts the election of a lead.
const ABANDONED_AFTER: Duration = Duration::from_secs(30);
/// Time for which a success also serves further copies whose policy is `Always`.
const SUCCESS_HOLDS: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Stage {
    /// The actor has not seen the job.
    New,
    /// It has nothing to show but its last failure.
    Trying,
    /// It is held up or under way, as this clause says.
    Shows(String),
    Done,
}

#[derive(Debug, Clone)]
pub(super) struct Job {
    pub(super) reference: Reference,
    /// The index of the replica that has asked first. Events are about that one.
    pub(super) index: u32,
    pub(super) began: Instant,
    pub(super) asked_at: Instant,
    pub(super) stage: Stage,
    /// The failure of its last try.
    pub(super) failure: Option<Failure>,
}

impl Images {
    /// Runs the jobs.
    pub(super) async fn serve(self: Arc<Self>, member: Arc<Member>) {
        // The jobs of an earlier life have ended with it. Those who wait ask again.
        self.jobs.lock().retain(|_, job| job.stage == Stage::New);
        let mut under_way = FuturesUnordered::new();
        loop {
            for (order, job) in self.take_new_jobs() {
                under_way.push(self.run_job(&member, order, job));
            }
            tokio::select! {
                () = self.job_added.notified() => {}
                Some(()) = under_way.next() => {}
            }
        }
    }

    fn take_new_jobs(&self) -> Vec<(Order, Job)> {
        let mut taken = Vec::new();
        for (order, job) in self.jobs.lock().iter_mut().filter(|(_, job)| job.stage == Stage::New) {
            job.stage = Stage::Trying;
            taken.push((order.clone(), job.clone()));
        }
        taken
    }

    async fn run_job(&self, member: &Arc<Member>, order: Order, job: Job) {
        tokio::select! {
            () = self.try_until_done(member, &order, &job) => tokio::time::sleep(SUCCESS_HOLDS).await,
            () = self.abandoned(&order) => {}
        }
        let mut jobs = self.jobs.lock();
        jobs.remove(&order);
        self.turns.lock().retain(|name, _| jobs.keys().any(|other| other.name == *name));
    }

    async fn abandoned(&self, order: &Order) {
        let end = || self.jobs.lock().get(order).map(|job| job.asked_at + ABANDONED_AFTER);
        while let Some(end) = end().filter(|end| *end > Instant::now()) {
            tokio::time::sleep_until(end.into()).await;
        }
    }

    async fn try_until_done(&self, member: &Arc<Member>, order: &Order, job: &Job) {
        let counts = member.components.get::<Counts>();
        let turn = Arc::clone(self.turns.lock().entry(order.name.clone()).or_default());
        let mut retries = Retries::new(BACKOFF);
        let mut reported = None;
        let outcome = loop {
            let result = {
                let _turn = turn.lock().await;
                self.obtain(member, order, &job.reference).await
            };
            let pause = match result {
                Ok(Outcome::Waits(clause)) => {
                    self.update(order, |job| job.stage = Stage::Shows(clause));
                    SECRET_PAUSE
                }
                Ok(outcome) => break outcome,
                Err(failure) => {
                    counts.note_failure(failure.reason);
                    if reported.replace(failure.reason) != Some(failure.reason) {
                        let mut message = failure.clause(&order.image);
                        if self.does_without(order, &failure) {
                            message += "; the node uses the image that it has";
                        }
                        record(member, order, job, (EventType::Warning, failure.reason.name()), message);
                    }
                    if failure.reason == ImageFailure::DiskFull {
                        self.disk_was_full.notify_one();
                    }
                    self.update(order, |job| job.failure = Some(failure));
                    self.end_progress(&order.name);
                    retries.next_wait()
                }
            };
            tokio::time::sleep(pause).await;
        };
        self.update(order, |job| job.stage = Stage::Done);
        self.end_progress(&order.name);
        if outcome == Outcome::Pulled {
            counts.note_pull();
            let message =
                format!("pulled {} in {} s", shortened(&order.image), job.began.elapsed().as_secs());
            record(member, order, job, (EventType::Normal, "Pulled"), message);
        }
        self.catalog_changed.notify_one();
    }

    fn update(&self, order: &Order, change: impl FnOnce(&mut Job)) {
        if let Some(job) = self.jobs.lock().get_mut(order) {
            change(job);
        }
        self.changes.send_replace(());
    }

    /// Shows the progress of a pull in all jobs that wait for the image `name`.
    pub(super) fn show_progress(&self, name: &str, clause: &str) {
        self.set_stages(name, &Stage::Shows(clause.to_owned()));
    }

    fn end_progress(&self, name: &str) {
        self.set_stages(name, &Stage::Trying);
    }

    fn set_stages(&self, name: &str, stage: &Stage) {
        for (order, job) in self.jobs.lock().iter_mut() {
            if order.name == name && matches!(job.stage, Stage::Trying | Stage::Shows(_)) {
                job.stage = stage.clone();
            }
        }
        self.changes.send_replace(());
    }
}

fn record(
    member: &Member,
    order: &Order,
    job: &Job,
    (kind, reason): (EventType, &'static str),
    message: String,
) {
    let message = if order.is_spare { format!("{message} (a spare image, for a failover)") } else { message };
    let object = format!("{}/{}-{}", order.app, order.service, job.index);
    let event = NewEvent { kind, reason, object_kind: "Replica", object, message };
    member.events.record_in(Namespace::new(order.namespace.as_str()).ok(), event);
}
