//! Judges a change over time: done, under way, stalled, or unknown.
//!
//! [`AppView::readiness`] says whether it is done. This adds patience, because a delivery tool takes `Stalled` as
//! final: Helm ends its wait at once (`statusObserver` in pkg/kube/statuswait.go), and may roll the release back.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::api::{
    AppView, EventView, JobKind, PROGRESS_DEADLINE_DEFAULT, Problem, Readiness, ReplicaPhase, ReplicaView,
    RolloutPhase, StatusReason,
};
use codeco_protocol::ids::ClusterName;
use codeco_protocol::units::{BootTime, Micros};

use super::signs::{RESTARTS_FAILING, is_failing, is_starting, is_unheard, replica_of};
use crate::ocm::Delivery;

/// Default time for which a failure must last to stall a change. The kubelet tries a pull three times within it, and
/// Helm waits five minutes.
const FAILURE_GRACE: Micros = Micros::from_secs(60);
/// Time without a sign of a failure after which it has passed. It bridges the moments of a new try.
const CALM: Micros = Micros::from_secs(20);
/// Maximum number of remembered rejections.
const REJECTIONS_MAX: usize = 64;
/// Maximum number of copies whose restarts are remembered.
const RESTARTED_MAX: usize = 64;

/// The fate of the object's spec.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Acceptance {
    Taken,
    Refused,
    /// The application's home cannot be asked.
    Delayed,
}

/// The state of a change, as delivery tools tell them apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    Ready,
    Reconciling,
    /// It needs a person, unless the cause goes away.
    Stalled,
    Unknown,
}

/// The reason of the conditions. Its name is published.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reason {
    AllReplicasReady,
    ReplicasNotReady,
    ReplicasFailing,
    ReplicasNotHeard,
    ProgressDeadlineExceeded,
    JobRunning,
    JobFailed,
    Refused,
    RolledBack,
    Bypassed,
    HomeUnavailable,
    HubNotHeard,
    ObjectsChanged,
    ObjectNotSynced,
    Deleting,
}

/// The source of all conditions of an object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Judgement {
    pub(super) acceptance: Acceptance,
    pub(super) stage: Stage,
    pub(super) reason: Reason,
    pub(super) message: String,
    /// True if the application has jobs without a schedule, and all have succeeded.
    pub(super) is_complete: bool,
}

impl Judgement {
    fn new(stage: Stage, reason: Reason, message: String) -> Self {
        Self { acceptance: Acceptance::Taken, stage, reason, message, is_complete: false }
    }

    pub(super) fn reconciling(reason: Reason, message: String) -> Self {
        Self::new(Stage::Reconciling, reason, message)
    }

    pub(super) fn stalled(reason: Reason, message: String) -> Self {
        Self::new(Stage::Stalled, reason, message)
    }

    /// Returns the judgement of a spec that the fleet has taken, and cannot report on.
    pub(super) fn unknown(message: String) -> Self {
        Self::new(Stage::Unknown, Reason::HomeUnavailable, message)
    }

    pub(super) fn delayed(reason: Reason, message: String) -> Self {
        Self { acceptance: Acceptance::Delayed, ..Self::new(Stage::Unknown, reason, message) }
    }

    pub(super) fn refused(stage: Stage, message: String) -> Self {
        Self { acceptance: Acceptance::Refused, ..Self::new(stage, Reason::Refused, message) }
    }
}

/// The parts of a spec that set the patience with it.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Terms {
    pub(super) progress_deadline: Option<Micros>,
    /// True if a job may wait for cleaner electricity.
    pub(super) may_start_late: bool,
    /// True if a service may travel as a `ManifestWork`.
    pub(super) may_be_delivered: bool,
}

impl Terms {
    fn grace(self) -> Micros {
        self.progress_deadline.unwrap_or(FAILURE_GRACE)
    }
}

/// One look at an application.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sight<'a> {
    pub(super) app: &'a AppView,
    pub(super) replicas: &'a [ReplicaView],
    pub(super) deliveries: &'a [Delivery],
    /// True if the deliveries are those of an earlier spec.
    pub(super) are_deliveries_stale: bool,
    pub(super) unheard: &'a BTreeSet<ClusterName>,
    /// The fleet's generation of the object's spec, or 0 if it is not known.
    pub(super) generation: u64,
    pub(super) terms: Terms,
}

/// Returns the numbers of ready and wanted replicas, such as `2/3`.
pub(super) fn ready_of_wanted(app: &AppView, deliveries: &[Delivery]) -> String {
    let ready =
        app.replicas_ready + app.replicas_finished + deliveries.iter().map(|it| it.ready).sum::<u32>();
    let wanted = app.replicas_wanted + deliveries.iter().map(|it| it.wanted).sum::<u32>();
    format!("{ready}/{wanted}")
}

fn name_of(replica: &ReplicaView) -> String {
    format!("{}-{}", replica.service, replica.index)
}

impl Sight<'_> {
    fn newest_generation(&self) -> u64 {
        self.generation.max(self.app.generation)
    }

    fn readiness(&self) -> Readiness {
        if self.replicas.is_empty() && self.app.replicas_wanted > 0 {
            return Readiness::Changing("its replicas are not listed yet".to_owned());
        }
        let of_fleet = self.app.readiness(self.replicas, self.newest_generation(), &[JobKind::Once]);
        let waiting = self.deliveries.iter().find(|delivery| !delivery.message.is_empty());
        match (of_fleet, waiting) {
            (Readiness::Done, _) if self.are_deliveries_stale => {
                Readiness::Changing("its ManifestWorks are not up to date yet".to_owned())
            }
            (Readiness::Done | Readiness::Changing(_), Some(it)) => {
                Readiness::Changing(format!("{} in {}: {}", it.service, it.cluster, it.message))
            }
            (readiness, _) => readiness,
        }
    }

    fn is_complete(&self) -> bool {
        let is_job = |replica: &&ReplicaView| self.app.job_kind(&replica.service) == Some(JobKind::Once);
        let mut jobs = self.replicas.iter().filter(is_job).filter(|it| !it.is_further_copy()).peekable();
        self.app.observed_generation >= self.newest_generation()
            && jobs.peek().is_some()
            && jobs.all(|job| job.phase == ReplicaPhase::Finished)
    }

    /// Returns a replica that is not heard, if no other one is lacking.
    fn only_unheard(&self) -> Option<&ReplicaView> {
        let own = || self.replicas.iter().filter(|replica| !replica.is_further_copy());
        let is_lacking = |replica: &ReplicaView| {
            !replica.ready
                && !replica.scaling_up
                && !matches!(replica.phase, ReplicaPhase::Finished | ReplicaPhase::Failed)
        };
        let lacks_another = own().any(|replica| is_lacking(replica) && !is_unheard(replica, self.unheard));
        own().find(|replica| is_unheard(replica, self.unheard)).filter(|_| !lacks_another)
    }

    /// Returns the problem of a service that has no replica to be unreachable in its cluster's place.
    fn unreachable_at_zero(&self) -> Option<&Problem> {
        let is_at_zero = |it: &&Problem| it.reason == StatusReason::ClusterUnreachable && it.index.is_none();
        self.app.problems.iter().find(is_at_zero)
    }

    /// Returns `true` if a replica is not heard although its cluster is.
    pub(super) fn has_silent_node(&self) -> bool {
        self.replicas.iter().any(|replica| {
            is_unheard(replica, self.unheard)
                && replica.cluster.as_ref().is_some_and(|it| !self.unheard.contains(it))
        })
    }

    /// Returns `true` while the change waits as its spec asks: for a soak, a window or a job.
    fn waits_by_design(&self) -> bool {
        let is_paced = |phase| matches!(phase, RolloutPhase::Soaking | RolloutPhase::Waiting);
        let is_busy_job = |replica: &ReplicaView| {
            self.app.job_kind(&replica.service).is_some()
                && (replica.ready || (self.terms.may_start_late && replica.phase == ReplicaPhase::Pending))
        };
        self.app.rollouts.iter().any(|rollout| is_paced(rollout.phase))
            || self.replicas.iter().any(is_busy_job)
    }

    /// Returns the message of the conditions: the numbers, and each detail that says something new.
    fn message<'a>(&self, details: impl IntoIterator<Item = &'a str>) -> String {
        let mut message = format!("{} replicas are ready", ready_of_wanted(self.app, self.deliveries));
        for detail in details {
            if !message.contains(detail) {
                message = format!("{message}; {detail}");
            }
        }
        message
    }
}

/// A failure that may still pass.
#[derive(Debug, Clone)]
struct Trouble {
    since: BootTime,
    seen_at: BootTime,
    cause: String,
    /// The replica that keeps ending, if that is the cause.
    crashing: Option<String>,
}

/// The memory of one wait for readiness.
#[derive(Debug, Clone)]
pub(super) struct Judge {
    /// The start of the wait, or the last time that a replica became ready.
    progress_at: BootTime,
    /// The newest generation in which each replica has served; `None` before the first look.
    served: Option<BTreeMap<String, Option<u64>>>,
    /// The replicas that have become ready during this wait.
    advanced: BTreeSet<String>,
    /// The last reason for which a node has refused each replica. Such a copy is gone at once, so no row has it.
    rejections: BTreeMap<String, String>,
    /// The lead's last word on each replica that waits for a node, which names the way out.
    awaited: BTreeMap<String, String>,
    /// The restarts of unready copies, by replica, generation and token. A copy on another node counts from zero.
    restarts: BTreeMap<(String, Option<u64>, Option<String>), u32>,
    trouble: Option<Trouble>,
}

impl Judge {
    pub(super) fn new(now: BootTime) -> Self {
        Self {
            progress_at: now,
            served: None,
            advanced: BTreeSet::new(),
            rejections: BTreeMap::new(),
            awaited: BTreeMap::new(),
            restarts: BTreeMap::new(),
            trouble: None,
        }
    }

    /// Takes the fleet's warnings since the start of the wait, oldest first.
    pub(super) fn handle_warnings(&mut self, warnings: &[EventView]) {
        let awaits = |it: &&EventView| matches!(it.reason.as_str(), "AwaitsData" | "AwaitsDeletedNode");
        self.awaited = warnings
            .iter()
            .filter(awaits)
            .map(|it| (replica_of(it).to_owned(), it.message.clone()))
            .collect();
        self.rejections.clear();
        for warning in
            warnings.iter().rev().filter(|warning| warning.reason == "Rejected").take(REJECTIONS_MAX)
        {
            self.rejections.entry(replica_of(warning).to_owned()).or_insert_with(|| warning.message.clone());
        }
    }

    /// Judges a refusal that may pass, such as that of a name whose last application is still being deleted.
    pub(super) fn judge_passing_refusal(&self, now: BootTime, terms: Terms, message: String) -> Judgement {
        let has_lasted = now.since(self.progress_at) >= terms.grace();
        Judgement::refused(if has_lasted { Stage::Stalled } else { Stage::Reconciling }, message)
    }

    /// Judges an application that the fleet has taken.
    pub(super) fn judge(&mut self, now: BootTime, sight: &Sight<'_>) -> Judgement {
        let judgement = self.judge_replicas(now, sight);
        Judgement { is_complete: sight.is_complete(), ..judgement }
    }

    fn judge_replicas(&mut self, now: BootTime, sight: &Sight<'_>) -> Judgement {
        let readiness = sight.readiness();
        let unheard = sight.only_unheard();
        let why = match &readiness {
            Readiness::Done if unheard.is_none() => {
                *self = Self::new(now);
                if let Some(problem) = sight.unreachable_at_zero() {
                    let message = sight.message([problem.message.as_str()]);
                    return Judgement::new(Stage::Unknown, Reason::ReplicasNotHeard, message);
                }
                let mut message = sight.message([]);
                if sight.app.replicas_scheduled > 0 {
                    message += &format!(", counting {} between scheduled runs", sight.app.replicas_scheduled);
                }
                return Judgement::new(Stage::Ready, Reason::AllReplicasReady, message);
            }
            Readiness::JobFailed(why) => {
                return Judgement::stalled(Reason::JobFailed, sight.message([why.as_str()]));
            }
            Readiness::Done => String::new(),
            Readiness::JobRuns(job) => format!("the job {job} has not ended"),
            Readiness::Stopped(why) => format!("the rollout {why}"),
            Readiness::Changing(why) | Readiness::CopyFailed(why) => why.clone(),
        };
        self.note_restarts(sight);
        self.note_progress(now, sight);
        let has_failed = matches!(readiness, Readiness::Stopped(_) | Readiness::CopyFailed(_));
        let failing = sight.replicas.iter().find(|it| is_failing(sight.app, it, self.restarts_of(it)));
        let crashing = failing.filter(|it| self.restarts_of(it) >= RESTARTS_FAILING).map(name_of);
        let cause = failing.map(ReplicaView::clause).or_else(|| self.lasting_rejection(sight));
        let cause = cause.or_else(|| has_failed.then(|| why.clone()));
        let unsynced = sight.app.unsynced_object();
        let reason = if cause.is_none() && unsynced.is_some() {
            Reason::ObjectNotSynced
        } else {
            Reason::ReplicasFailing
        };
        self.note_trouble(now, cause.or_else(|| unsynced.map(str::to_owned)), crashing);
        if let Some(trouble) = &self.trouble {
            // A stopped rollout has used up the deadline already.
            let grace = if has_failed { sight.terms.grace().min(FAILURE_GRACE) } else { sight.terms.grace() };
            let has_lasted = trouble.seen_at.since(trouble.since) >= grace;
            let stage = if has_lasted { Stage::Stalled } else { Stage::Reconciling };
            let details = has_failed.then_some(why.as_str()).into_iter().chain([trouble.cause.as_str()]);
            return Judgement::new(stage, reason, sight.message(details));
        }
        if unheard.is_some() || sight.waits_by_design() {
            self.progress_at = now;
        }
        if let Some(replica) = unheard {
            let place = replica.cluster.as_ref().map_or("its cluster", ClusterName::as_str);
            let detail = format!("{} in {place} is unreachable, and may still be running", name_of(replica));
            let way_out = self.awaited.get(&name_of(replica)).map(String::as_str);
            let message = sight.message([detail.as_str()].into_iter().chain(way_out));
            return Judgement::new(Stage::Unknown, Reason::ReplicasNotHeard, message);
        }
        let explained = sight.replicas.iter().find(|it| is_starting(it) && !it.message.is_empty());
        let explained = explained.map(ReplicaView::clause);
        // Only the progress names what a change waits for while all copies are ready.
        let progress = sight.app.progressing().filter(|_| explained.is_none()).map(|it| it.message.as_str());
        let why = Some(why.as_str()).filter(|why| progress.is_none_or(|progress| !progress.contains(why)));
        let message = sight.message(why.into_iter().chain(explained.as_deref()).chain(progress));
        if now.since(self.progress_at) >= sight.terms.progress_deadline.unwrap_or(PROGRESS_DEADLINE_DEFAULT) {
            return Judgement::stalled(Reason::ProgressDeadlineExceeded, message);
        }
        let is_job = matches!(readiness, Readiness::JobRuns(_));
        Judgement::new(
            Stage::Reconciling,
            if is_job { Reason::JobRunning } else { Reason::ReplicasNotReady },
            message,
        )
    }

    fn note_restarts(&mut self, sight: &Sight<'_>) {
        for replica in sight.replicas.iter().filter(|it| is_starting(it) && it.restarts > 0) {
            let copy = (name_of(replica), replica.generation, replica.token.clone());
            if self.restarts.len() < RESTARTED_MAX || self.restarts.contains_key(&copy) {
                self.restarts.insert(copy, replica.restarts);
            }
        }
    }

    /// Returns the restarts of a copy, with those of the replica's other copies in its generation.
    fn restarts_of(&self, replica: &ReplicaView) -> u32 {
        let own = name_of(replica);
        let others = self.restarts.iter().filter(|((name, generation, token), _)| {
            *name == own && *generation == replica.generation && *token != replica.token
        });
        others.fold(replica.restarts, |sum, (_, restarts)| sum.saturating_add(*restarts))
    }

    /// Restarts the clocks if a replica serves for the first time, or in a newer generation. A copy that is ready
    /// between its crashes does so only once.
    fn note_progress(&mut self, now: BootTime, sight: &Sight<'_>) {
        let is_first_look = self.served.is_none();
        let served = self.served.get_or_insert_default();
        let serving = sight.replicas.iter().filter(|it| it.ready || it.phase == ReplicaPhase::Finished);
        for replica in serving {
            let name = name_of(replica);
            if served.get(&name).is_some_and(|generation| *generation >= replica.generation) {
                continue;
            }
            served.insert(name.clone(), replica.generation);
            if !is_first_look {
                // A replica that keeps ending may be ready for a moment, so its trouble ends only by calm.
                self.trouble = self.trouble.take().filter(|it| it.crashing.as_ref() == Some(&name));
                self.advanced.insert(name);
                self.progress_at = now;
            }
        }
    }

    /// Returns a refusal of a copy that no other node has made up for, in the words of its node.
    fn lasting_rejection(&self, sight: &Sight<'_>) -> Option<String> {
        let is_overcome = |name: &String| {
            let has_copy = |replica: &ReplicaView| {
                is_starting(replica) || (replica.ready && replica.generation >= Some(sight.app.generation))
            };
            self.advanced.contains(name)
                || sight.replicas.iter().any(|it| has_copy(it) && name_of(it) == *name)
        };
        let rejection = self.rejections.iter().find(|(name, _)| !is_overcome(name));
        rejection.map(|(name, why)| format!("{name} is rejected: {why}"))
    }

    fn note_trouble(&mut self, now: BootTime, cause: Option<String>, crashing: Option<String>) {
        let lasting = self.trouble.take().filter(|trouble| {
            let has_served = trouble.crashing.as_ref().is_some_and(|name| self.advanced.contains(name));
            if cause.is_some() {
                // The failure of another replica has its own time, once the first has become ready.
                return !has_served || trouble.crashing == crashing;
            }
            // A replica shows no sign of its failure while it moves to another node.
            let calm = if trouble.crashing.is_some() && !has_served { FAILURE_GRACE } else { CALM };
            now.since(trouble.seen_at) < calm
        });
        self.trouble = match cause {
            Some(cause) => {
                Some(Trouble { since: lasting.map_or(now, |it| it.since), seen_at: now, cause, crashing })
            }
            None => lasting,
        };
    }
}
