//! Judges whether a change of an application is done. `codeco apply --wait` and the status of a `CodecoApp` object
//! both follow this judgement.

use super::{
    AppView, Condition, ConditionStatus, JobKind, Problem, ReplicaPhase, ReplicaView, RolloutPhase,
    StatusReason,
};
use crate::services::OBJECTS_SYNCED;

/// The state of a change. Each text names what it waits for, or what has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Readiness {
    /// Every replica has the change and is ready, and the awaited jobs have finished.
    Done,
    /// Replicas are being placed, started or replaced.
    Changing(String),
    /// Only the end of this replica of a job is awaited.
    JobRuns(String),
    /// A rollout in waves has stopped.
    Stopped(String),
    /// A copy of the newest generation has failed.
    CopyFailed(String),
    /// The run of an awaited job has failed.
    JobFailed(String),
}

impl ReplicaView {
    /// Returns `true` for a copy beside the one that the replica's mandate stands for.
    #[must_use]
    pub fn is_further_copy(&self) -> bool {
        self.mandate.is_none() && self.token.is_some()
    }

    /// Returns the replica's name, state and message as a clause.
    #[must_use]
    pub fn clause(&self) -> String {
        let why = if self.message.is_empty() { String::new() } else { format!(": {}", self.message) };
        // The reason of a ready copy is that of the next one beside it.
        let state = match self.reason.filter(|_| !self.ready && self.phase != ReplicaPhase::Failed) {
            Some(StatusReason::CrashLoop) => "is crash-looping".to_owned(),
            Some(StatusReason::CannotStart) => "cannot start".to_owned(),
            Some(StatusReason::ImageUnavailable) => "cannot pull its image".to_owned(),
            _ => format!("is {:?}", self.phase),
        };
        format!("{}-{} {state}{why}", self.service, self.index)
    }
}

impl AppView {
    /// Returns the condition `Progressing`, if it holds.
    #[must_use]
    pub fn progressing(&self) -> Option<&Condition> {
        self.conditions.iter().find(|it| it.kind == "Progressing" && it.status == ConditionStatus::True)
    }

    /// Returns the reason why one of its Kubernetes objects differs from the manifest, if one does.
    #[must_use]
    pub fn unsynced_object(&self) -> Option<&str> {
        let is_failing = |it: &&Condition| it.kind == OBJECTS_SYNCED && it.status == ConditionStatus::False;
        self.conditions.iter().find(is_failing).map(|condition| condition.message.as_str())
    }

    /// Returns the problem of a job without a schedule whose run has failed.
    #[must_use]
    pub fn failed_job(&self) -> Option<&Problem> {
        self.problems.iter().find(|problem| {
            let kind = problem.service.as_ref().and_then(|service| self.job_kind(service));
            problem.reason == StatusReason::JobFailed && kind == Some(JobKind::Once)
        })
    }

    /// Decides whether the application is ready in `generation`, the version number of its specification, or in a
    /// later one. Jobs of the `awaited` kinds must have finished. `replicas` must not be older than this view.
    #[must_use]
    pub fn readiness(&self, replicas: &[ReplicaView], generation: u64, awaited: &[JobKind]) -> Readiness {
        // A copy that has the change and cannot leave its cluster holds up the drain, not the change.
        let is_changing = self.progressing().is_some_and(|condition| condition.reason != "MoveBlocked");
        let is_current = self.observed_generation >= generation;
        // A scheduled job stays failed until its next time, which says nothing about a change.
        let has_ended = |replica: &ReplicaView| match replica.phase {
            ReplicaPhase::Finished => true,
            ReplicaPhase::Failed => self.job_kind(&replica.service).is_some_and(|it| !awaited.contains(&it)),
            _ => false,
        };
        let unready = || replicas.iter().filter(|it| !it.ready && !it.scaling_up && !has_ended(it));
        if let Some(rollout) = self.rollouts.iter().find(|rollout| rollout.phase == RolloutPhase::Stopped) {
            let (wave, waves) = (rollout.wave, rollout.waves);
            return Readiness::Stopped(format!("has stopped in wave {wave} of {waves}: {}", rollout.message));
        }
        // A failed copy is final only in the current generation. One of an earlier generation is about to be
        // replaced. A node may report the failure before the home has rolled it back.
        let may_be_rolled_back = |replica: &ReplicaView| {
            self.rollouts.iter().any(|it| it.service == replica.service && it.falls_back_to.is_some())
        };
        if let Some(failed) = unready()
            .find(|it| it.phase == ReplicaPhase::Failed && !may_be_rolled_back(it))
            .filter(|_| is_current)
        {
            return match self.job_kind(&failed.service) {
                Some(_) => Readiness::JobFailed(failed.clause()),
                None => Readiness::CopyFailed(failed.clause()),
            };
        }
        // An unready copy is tolerated only if it is a surplus one, as on an unresponsive node.
        if is_current && !is_changing && unready().all(ReplicaView::is_further_copy) {
            if let Some(why) = self.unsynced_object() {
                return Readiness::Changing(why.to_owned());
            }
            let is_awaited = |replica: &ReplicaView| {
                self.job_kind(&replica.service).is_some_and(|it| awaited.contains(&it))
            };
            let running = replicas.iter().find(|replica| replica.ready && is_awaited(replica));
            return running
                .map_or(Readiness::Done, |job| Readiness::JobRuns(format!("{}-{}", job.service, job.index)));
        }
        // Report the most informative replica: preferably one that is not stopping, then one that has a message.
        let first = unready()
            .min_by_key(|replica| (replica.phase == ReplicaPhase::Stopping, replica.message.is_empty()));
        let rollout = self.rollouts.iter().find(|rollout| rollout.phase != RolloutPhase::Complete);
        // A copy that must stop first stays ready while its successor's image is pulled, or cannot be.
        let without_image = replicas.iter().find(|it| it.reason == Some(StatusReason::ImageUnavailable));
        let first = first.or_else(|| replicas.iter().find(|it| !it.message.is_empty()));
        let why = without_image
            .map(ReplicaView::clause)
            .or_else(|| rollout.map(|rollout| rollout.message.clone()))
            .or_else(|| first.map(ReplicaView::clause));
        Readiness::Changing(why.unwrap_or_else(|| "copies are being replaced".to_owned()))
    }
}
