//! The one assessment of an application's health. `get`, `status`, `describe`, `doctor`, `top`, the console, the
//! metrics and the `CodecoApp` conditions all print its result.
//!
//! It reads only typed values, never a message. Every start lacks replicas for a while, so most reasons become a
//! problem only after a grace period.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use codeco_protocol::api::{
    AppHealth, AppPhase, AppView, Condition, ConditionStatus, Partition, Problem, ReplicaPhase, ReplicaView,
    RolledBack, RolloutPhase, SCALING_ACTIVE, SOURCES_AVAILABLE, StatusReason,
};
use codeco_protocol::ids::{ClusterName, ServiceName};
use codeco_protocol::services::{OBJECTS_SYNCED, PORTS_OPEN, SERVICES_REACHABLE};
use codeco_protocol::units::{Micros, WallTime};

use super::lineage::Lineage;
use super::problems::{self, Problems};
use super::states::{AppKey, AppState, Dated, Rollback};

/// Grace period of a replica that has been refused: a cluster that returns one is followed by the next at once.
pub(in crate::acm) const REFUSED: Micros = Micros::from_secs(2);
/// Grace period of a report that is missing, as during an election.
const UNREPORTED: Micros = Micros::from_secs(10);
/// Grace period of a round of bids or a reservation, and of a copy whose node reports an obstacle.
const PLACING: Micros = Micros::from_secs(30);
/// Grace period of a copy that starts or stops without any obstacle, which may include pulling an image.
const STARTING: Micros = Micros::from_secs(180);
/// Time for which a replica must stay ready to end a crash loop, and the number of restarts that make one.
const RECOVERED: Micros = Micros::from_secs(30);
const LOOP_RESTARTS: u32 = 2;
/// Pause between two questions to another home whose rollout is in its last soak.
const SOAK_POLL: Micros = Micros::from_secs(10);

/// This member's contact with a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::acm) enum Hearing {
    /// Its lead is heard.
    Led,
    /// Only other nodes are, which is also the first moment of a cut.
    Leaderless,
    Silent,
}

/// The origin of this member's knowledge of an application.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::acm) enum Origin {
    OwnHome,
    /// Another home's answer, which lacks the reasons why replacements wait.
    OtherHome,
    /// A backup, because its home is unreachable.
    Backup,
}

/// All that the health depends on besides the views.
pub(in crate::acm) struct Circumstances<'a> {
    pub(in crate::acm) now: WallTime,
    pub(in crate::acm) lineage: &'a Lineage,
    pub(in crate::acm) origin: Origin,
    pub(in crate::acm) hearing: &'a dyn Fn(&ClusterName) -> Hearing,
    /// Tells whether a copy's node or cluster is being drained.
    pub(in crate::acm) is_draining: &'a dyn Fn(&ReplicaView) -> bool,
    /// The time for which the application has made no progress.
    pub(in crate::acm) waited: Micros,
    pub(in crate::acm) before: Option<&'a AppState>,
}

/// Returns an application's state, and the time after which the next grace period ends.
pub(in crate::acm) fn assess_app(
    view: &AppView,
    rows: &[ReplicaView],
    circumstances: &Circumstances<'_>,
) -> (AppState, Option<Micros>) {
    let now = circumstances.now;
    let is_deleting = view.phase == AppPhase::Deleting;
    let deferred = rows.iter().filter(|row| row.reason == Some(StatusReason::Deferred)).count();
    let idle = view.replicas_finished.saturating_add(u32::try_from(deferred).unwrap_or(u32::MAX));
    let wanted = if is_deleting { 0 } else { view.replicas_wanted.saturating_sub(idle) };
    let mut assessment = Assessment::new(view, rows, circumstances);
    if !is_deleting {
        assessment.check_rollouts();
        assessment.check_jobs();
        assessment.check_replicas(view.replicas_ready < wanted);
        assessment.check_scaled_to_zero();
        assessment.check_relapses();
        assessment.check_replacements();
        assessment.check_conditions();
    }
    assessment.check_ownership();
    let is_progressing = view.progressing().is_some() || assessment.is_rolling();
    let is_changing =
        is_deleting || is_progressing || view.replicas_ready < wanted || assessment.grace.is_some();
    let grace = assessment.grace;
    let problems = assessment.into_problems();
    let worst = problems.iter().find_map(|problem| problem.reason.health());
    let health = worst.unwrap_or(if is_changing { AppHealth::Changing } else { AppHealth::Well });
    let holds = |kind| Dated(condition(view, kind, ConditionStatus::True).is_some(), now);
    let mut state = AppState {
        health,
        since: now,
        is_found: false,
        generation: view.generation,
        declared: view.replicas_wanted,
        wanted,
        ready: view.replicas_ready.min(wanted),
        is_deleting,
        keeps_workloads: circumstances.lineage.keeps_workloads,
        is_outcome_awaited: health == AppHealth::Changing,
        all_ready: holds("Ready"),
        all_placed: holds("Placed"),
        progressing: holds("Progressing"),
        problems,
        rollback: rollback_of(view, circumstances).map(Arc::new),
        home: None,
    };
    // A backup tells less than the home has told, so an old problem may look like a new one.
    if circumstances.origin == Origin::Backup
        && circumstances.before.is_none_or(|before| before.health != AppHealth::Well)
    {
        state.mark_found();
    }
    (state, grace)
}

fn condition<'a>(view: &'a AppView, kind: &str, status: ConditionStatus) -> Option<&'a Condition> {
    view.conditions.iter().find(|condition| condition.kind == kind && condition.status == status)
}

fn rollback_of(view: &AppView, circumstances: &Circumstances<'_>) -> Option<Rollback> {
    let at = Some(circumstances.now);
    let automatic = view.rolled_back.as_ref().map(|rollback| Rollback {
        restored: rollback.restored_generation,
        failure: problems::evidence(&rollback.reason),
        at,
    });
    automatic.or_else(|| Some(Rollback { restored: circumstances.lineage.restored?, failure: None, at }))
}

/// Returns the failure that a copy shows, as opposed to being slow.
fn failure_of(row: &ReplicaView) -> Option<StatusReason> {
    match (row.phase, row.reason) {
        // `CannotStart` would promise a retry.
        (ReplicaPhase::Failed, Some(StatusReason::CannotStart)) => Some(StatusReason::ReplicaFailed),
        (_, Some(StatusReason::ImageUnavailable | StatusReason::CannotStart))
        | (ReplicaPhase::Running, Some(StatusReason::CrashLoop)) => row.reason,
        (ReplicaPhase::Failed, _) => Some(StatusReason::ReplicaFailed),
        (ReplicaPhase::Starting, _) if row.restarts > 0 => Some(StatusReason::CrashLoop),
        _ => None,
    }
}

/// The problems that have been found so far.
struct Assessment<'a> {
    view: &'a AppView,
    rows: &'a [ReplicaView],
    circumstances: &'a Circumstances<'a>,
    key: AppKey,
    problems: Vec<Problem>,
    /// The affected replicas by reason and service. Each group becomes one problem.
    replicas: BTreeMap<(StatusReason, &'a ServiceName), Vec<&'a ReplicaView>>,
    /// The rest of the shortest grace period that is running.
    grace: Option<Micros>,
}

impl<'a> Assessment<'a> {
    fn new(view: &'a AppView, rows: &'a [ReplicaView], circumstances: &'a Circumstances<'a>) -> Self {
        let key = AppKey { namespace: view.namespace.clone(), name: view.name.clone() };
        Self { view, rows, circumstances, key, problems: Vec::new(), replicas: BTreeMap::new(), grace: None }
    }

    fn into_problems(mut self) -> Problems {
        let lineage = self.circumstances.lineage;
        for ((reason, _), rows) in &self.replicas {
            let Some(mut problem) = problems::of_replicas(&self.key, *reason, rows) else { continue };
            if *reason == StatusReason::NotReady && rows.iter().all(|row| self.lacks_lease(row)) {
                problem.cause = Some(StatusReason::NoLeader);
            }
            let must_stop =
                |row: &&ReplicaView| lineage.must_stop_first.contains(&(row.service.clone(), row.index));
            if *reason == StatusReason::ReplacementBlocked && !rows.iter().any(must_stop) {
                problem.cause = Some(StatusReason::Unschedulable);
            }
            self.problems.push(problem);
        }
        for problem in self.problems.iter_mut().filter(|problem| problem.reason != StatusReason::JobFailed) {
            problem.since = Some(self.circumstances.now);
        }
        Problems::new(self.problems)
    }

    fn add(&mut self, reason: StatusReason, row: &'a ReplicaView) {
        self.replicas.entry((reason, &row.service)).or_default().push(row);
    }

    fn has(&self, reason: StatusReason, service: &ServiceName) -> bool {
        self.problems.iter().any(|it| it.reason == reason && it.service.as_ref() == Some(service))
    }

    /// Returns `true` if the application had such a problem before, in any generation.
    fn had(&self, reason: StatusReason) -> bool {
        self.circumstances.before.is_some_and(|before| before.problems.iter().any(|it| it.reason == reason))
    }

    /// Returns the problems that the application had before, in the same generation.
    fn earlier_problems(&self) -> impl Iterator<Item = &'a Problem> + use<'a> {
        let before = self.circumstances.before.filter(|before| before.generation == self.view.generation);
        before.into_iter().flat_map(|before| before.problems.iter())
    }

    /// Returns `true` if a reason has outlasted its grace period, and otherwise notes the end of that period.
    fn has_lasted(&mut self, reason: StatusReason, service: Option<&ServiceName>, grace: Micros) -> bool {
        // A degraded service stays so while it recovers, or each retry would be two changes.
        let is_degraded = |reason: StatusReason| reason.health() == Some(AppHealth::Short);
        let goes_on = |earlier: &Problem| {
            earlier.service.as_ref() == service
                && (earlier.reason == reason || (is_degraded(earlier.reason) && is_degraded(reason)))
        };
        let rest = grace.saturating_sub(self.circumstances.waited);
        if rest == Micros::ZERO || self.earlier_problems().any(goes_on) {
            return true;
        }
        self.look_again_after(rest);
        false
    }

    /// Counts the application as progressing, and has it assessed again after `time`.
    fn look_again_after(&mut self, time: Micros) {
        self.grace = Some(self.grace.map_or(time, |shortest| shortest.min(time)));
    }

    /// Returns `true` if outdated copies of another home serve. Only they tell of its rollout.
    fn is_rolling(&self) -> bool {
        self.circumstances.origin != Origin::OwnHome
            && self.rows.iter().any(|row| row.ready && self.circumstances.lineage.is_outdated(row))
    }

    /// Returns `true` for a new copy that is not ready, or for the old copy that reports one on its node.
    fn shows_unready_new_copy(&self, row: &ReplicaView) -> bool {
        let has_next = row.reason == Some(StatusReason::NextCopyStarting) || failure_of(row).is_some();
        self.is_unready_new_copy(row) || (row.ready && has_next)
    }

    fn is_unready_new_copy(&self, row: &ReplicaView) -> bool {
        !row.ready
            && row.generation.is_some()
            && matches!(row.phase, ReplicaPhase::Starting | ReplicaPhase::Failed)
            && !self.circumstances.lineage.is_outdated(row)
    }

    fn check_rollouts(&mut self) {
        let view = self.view;
        let in_waves = || view.rollouts.iter().filter(|rollout| rollout.phase == RolloutPhase::Stopped);
        let failed = self.circumstances.lineage.failed_versions.iter();
        let services: BTreeSet<_> = in_waves().map(|rollout| &rollout.service).chain(failed).collect();
        for service in services {
            let waves = in_waves().find(|rollout| rollout.service == *service);
            let own = self.rows.iter().filter(|row| row.service == *service);
            let copy = own
                .filter(|row| self.shows_unready_new_copy(row))
                .max_by_key(|row| failure_of(row).is_some());
            // The home counts a version as stalled after seconds, but a slow start is no failure yet.
            let is_slow = waves.is_none() && copy.is_some_and(|row| failure_of(row).is_none());
            let grace = if is_slow { STARTING } else { Micros::ZERO };
            if self.has_lasted(StatusReason::RolloutStopped, Some(service), grace) {
                let copy = match copy {
                    Some(row) => Some((row, failure_of(row).unwrap_or(StatusReason::NotReady))),
                    None => self.find_unplaceable(service).map(|row| (row, StatusReason::Unschedulable)),
                };
                let is_down = !self.rows.iter().any(|row| row.service == *service && self.may_serve(row));
                let mut problem = problems::stopped_rollout(&self.key, service, waves, copy, is_down);
                // The broken copy may be gone, as after a drain, and its evidence with it.
                if copy.is_none()
                    && let Some(earlier) = self
                        .earlier_problems()
                        .find(|it| (it.reason, &it.service) == (problem.reason, &problem.service))
                    && earlier.cause.is_some_and(|cause| cause != StatusReason::Unschedulable)
                {
                    (problem.cause, problem.detail) = (earlier.cause, earlier.detail.clone());
                }
                self.problems.push(problem);
            }
        }
        if self.circumstances.origin == Origin::Backup && self.is_rolling() && self.problems.is_empty() {
            self.problems.push(problems::unreachable_home(&self.key, view.home.as_deref()));
        }
        // No copy changes at the end of the last soak, so another home must be asked again.
        let Circumstances { origin, lineage, .. } = *self.circumstances;
        let is_soaking = lineage.has_unfinished_waves && !self.is_rolling() && self.problems.is_empty();
        if origin == Origin::OtherHome && is_soaking {
            self.look_again_after(SOAK_POLL);
        }
    }

    /// Returns an outdated copy whose successor fits on no node.
    fn find_unplaceable(&self, service: &ServiceName) -> Option<&'a ReplicaView> {
        let lineage = self.circumstances.lineage;
        let mut outdated = self.rows.iter().filter(|row| row.service == *service && lineage.is_outdated(row));
        outdated.find(|row| lineage.unplaceable.contains(&(service.clone(), row.index)))
    }

    /// Finds each job's last failed run. It stands until that replica has a run that succeeds, or the application
    /// changes, although the rows forget it at the next run.
    fn check_jobs(&mut self) {
        let lineage = self.circumstances.lineage;
        for job in &lineage.jobs {
            let own = || self.rows.iter().filter(|row| row.service == *job);
            let failed =
                || own().filter(|row| row.phase == ReplicaPhase::Failed && !lineage.is_outdated(row));
            let stands = |earlier: &&Problem| {
                let replica = || own().filter(|row| Some(row.index) == earlier.index);
                // A scheduled job counts as finished before its first run in a cluster too, but has no node then.
                let has_succeeded = |row: &ReplicaView| {
                    row.phase == ReplicaPhase::Finished
                        && row.node.is_some()
                        && Some(row.since) != earlier.since
                };
                (earlier.reason, earlier.service.as_ref()) == (StatusReason::JobFailed, Some(job))
                    && replica().next().is_some()
                    && !replica().any(has_succeeded)
            };
            // A row without a report of its node has the time of the application's creation.
            let reported =
                failed().filter(|row| row.since != self.view.created_at).max_by_key(|row| row.since);
            let problem = match reported {
                Some(row) => Some(Problem { since: Some(row.since), ..problems::failed_run(&self.key, row) }),
                None => self.earlier_problems().find(stands).cloned(),
            };
            let unreported = || failed().next().map(|row| problems::failed_run(&self.key, row));
            self.problems.extend(problem.or_else(unreported));
        }
    }

    fn check_replicas(&mut self, lacks_replicas: bool) {
        let is_served =
            |row: &&ReplicaView| row.ready || row.scaling_up || row.phase == ReplicaPhase::Finished;
        let mut seen: BTreeSet<_> =
            self.rows.iter().filter(is_served).map(|row| (&row.service, row.index)).collect();
        let is_rolling = self.is_rolling();
        for row in self.rows {
            if row.without_source.is_some() && row.phase != ReplicaPhase::Pending {
                self.add(StatusReason::SourceLost, row);
            }
            let reason = if row.ready {
                self.doubt_about(row)
            } else if self.is_explained(row) {
                seen.insert((&row.service, row.index));
                None
            } else if lacks_replicas && seen.insert((&row.service, row.index)) {
                self.diagnose(row)
            } else if self.awaits_its_cluster(row) && seen.insert((&row.service, row.index)) {
                Some(StatusReason::ClusterUnreachable)
            } else if is_rolling && self.is_unready_new_copy(row) {
                // Its home may have died before it noticed the stall.
                failure_of(row)
            } else {
                None
            };
            if let Some(reason) = reason {
                self.add(reason, row);
            }
        }
    }

    /// Finds a service that had no replica when its cluster became unreachable. It may have started one since.
    fn check_scaled_to_zero(&mut self) {
        let Circumstances { lineage, hearing, .. } = *self.circumstances;
        let mut places = lineage.scaled_to_zero.iter();
        if let Some((service, cluster)) = places.find(|(_, cluster)| hearing(cluster) == Hearing::Silent) {
            self.problems.push(problems::unreachable_at_zero(&self.key, service, cluster));
        }
    }

    /// Keeps the crash loop of a replica that is ready between its crashes, until it has stayed ready for a while.
    fn check_relapses(&mut self) {
        let rest = RECOVERED.saturating_sub(self.circumstances.waited);
        for earlier in self.earlier_problems().filter(|it| it.reason == StatusReason::CrashLoop) {
            let is_between_crashes = |row: &&ReplicaView| {
                (Some(&row.service), Some(row.index)) == (earlier.service.as_ref(), earlier.index)
                    && row.ready
                    && row.restarts >= LOOP_RESTARTS
            };
            let Some(row) = self.rows.iter().find(is_between_crashes) else { continue };
            if rest > Micros::ZERO && !self.replicas.contains_key(&(StatusReason::CrashLoop, &row.service)) {
                self.problems.push(earlier.clone());
                self.look_again_after(rest);
            }
        }
    }

    /// Returns `true` if a failed run or a stopped rollout already stands for a copy that is not ready.
    fn is_explained(&self, row: &ReplicaView) -> bool {
        self.has(StatusReason::JobFailed, &row.service)
            || (self.has(StatusReason::RolloutStopped, &row.service) && self.is_unready_new_copy(row))
    }

    fn hearing_of(&self, row: &ReplicaView) -> Hearing {
        row.cluster.as_ref().map_or(Hearing::Led, self.circumstances.hearing)
    }

    /// Returns `true` for a replica with `each` whose drain has ended while its cluster is unreachable. The home wants it
    /// again only when the cluster is back, so the counts lack it.
    fn awaits_its_cluster(&self, row: &ReplicaView) -> bool {
        self.circumstances.lineage.displaced.contains(&(row.service.clone(), row.index))
            && (self.hearing_of(row) == Hearing::Silent
                || row.reason == Some(StatusReason::ClusterUnreachable))
            && !(self.circumstances.is_draining)(row)
    }

    /// Returns `true` for a `fence` copy that no leader can permit to run.
    fn lacks_lease(&self, row: &ReplicaView) -> bool {
        let service = self.view.services.iter().find(|service| service.name == row.service);
        service.is_some_and(|it| it.partition_policy == Partition::Fence)
            && self.hearing_of(row) == Hearing::Leaderless
    }

    fn may_serve(&self, row: &ReplicaView) -> bool {
        row.ready
            || row.reason == Some(StatusReason::ClusterUnreachable)
            || self.hearing_of(row) != Hearing::Led
    }

    /// Returns the input that is missing to call a ready replica healthy.
    fn doubt_about(&self, row: &ReplicaView) -> Option<StatusReason> {
        match row.reason? {
            StatusReason::SourceUnknown => Some(StatusReason::SourceUnknown),
            StatusReason::ReportedByLeader if self.hearing_of(row) == Hearing::Silent => {
                Some(StatusReason::ClusterUnreachable)
            }
            _ => None,
        }
    }

    /// Returns the problem of a replica that has no ready copy, unless it waits on purpose or within a grace period.
    fn diagnose(&mut self, row: &ReplicaView) -> Option<StatusReason> {
        use {ReplicaPhase as P, StatusReason as R};
        let Circumstances { lineage, origin, .. } = *self.circumstances;
        let hearing = self.hearing_of(row);
        let (reason, grace) = match (row.phase, row.reason) {
            (_, reason) if hearing == Hearing::Silent || reason == Some(R::ClusterUnreachable) => {
                return Some(R::ClusterUnreachable);
            }
            // Only a home chooses a cluster, and a copy that it has set aside may still run.
            (P::Pending, _) if row.cluster.is_none() && origin == Origin::Backup => {
                return Some(R::HomeUnreachable);
            }
            // A backup cannot tell why no node has the replica, nor whether a job waits for its time.
            (P::Reserving, _)
                if origin == Origin::Backup
                    && (row.node.is_none() || self.view.job_kind(&row.service).is_some()) =>
            {
                return Some(R::HomeUnreachable);
            }
            (P::Lost | P::Unknown, _) if hearing == Hearing::Leaderless => {
                let is_lost = Micros::from_millis(row.age_ms) >= UNREPORTED
                    || self.has_lasted(R::NodeUnreachable, Some(&row.service), UNREPORTED);
                return Some(if is_lost { R::NodeUnreachable } else { R::NoLeader });
            }
            (P::Lost, _) => return Some(R::NodeUnreachable),
            // The change of a job has ended the failure of its earlier version.
            (P::Failed, _) if lineage.jobs.contains(&row.service) => return None,
            (P::Failed, _) => return failure_of(row),
            (P::Starting, _) if row.restarts > 0 => return failure_of(row),
            (P::Pending, Some(R::Deferred | R::WaitingForWave)) => return None,
            // A home of 0.3.0 does not tell why its replica waits.
            (P::Pending, Some(R::Scheduling))
                if origin != Origin::OwnHome && lineage.may_wait.contains(&row.service) =>
            {
                return None;
            }
            (P::Reserving | P::Unknown, Some(R::CannotStart)) => (R::CannotStart, PLACING),
            (P::Pending, Some(R::Scheduling)) | (P::Reserving, _) => (R::Unschedulable, PLACING),
            (P::Pending, reason) => (reason.unwrap_or(R::Unschedulable), REFUSED),
            (P::Unknown, _) => (R::NotReported, UNREPORTED),
            (P::Starting, Some(R::ReportedByLeader)) => (R::NotReported, PLACING),
            (P::Stopping, _) => (R::StillStopping, STARTING),
            (P::Starting | P::Running | P::Finished, _) => {
                (failure_of(row).unwrap_or(R::NotReady), starting_grace(row))
            }
        };
        // Another member may look only once, so it would never see a longer grace period end.
        let is_start_failure = matches!(reason, R::CannotStart | R::ImageUnavailable);
        let grace = if is_start_failure && origin != Origin::OwnHome { REFUSED } else { grace };
        self.has_lasted(reason, Some(&row.service), grace).then_some(reason)
    }

    /// Finds the serving copies that should be replaced, for a drain or an update, and are not.
    fn check_replacements(&mut self) {
        let Circumstances { lineage, origin, is_draining, .. } = *self.circumstances;
        // A leader begins a move at once if it can, and another home does not tell why it waits.
        let is_stuck_elsewhere = origin != Origin::OwnHome
            && self.rows.iter().all(|row| {
                !matches!(
                    row.phase,
                    ReplicaPhase::Reserving | ReplicaPhase::Starting | ReplicaPhase::Stopping
                )
            });
        for row in self.rows.iter().filter(|row| row.ready) {
            // A job finishes its run on purpose.
            if self.view.job_kind(&row.service).is_some()
                || self.has(StatusReason::RolloutStopped, &row.service)
            {
                continue;
            }
            let is_slow_successor = |other: &ReplicaView| {
                (&other.service, other.index) == (&row.service, row.index)
                    && self.shows_unready_new_copy(other)
                    && failure_of(other).is_none()
            };
            let is_blocked = lineage.blocked.contains(&(row.service.clone(), row.index))
                && !self.rows.iter().any(is_slow_successor);
            let (reason, grace) = if is_draining(row) {
                (
                    StatusReason::DrainBlocked,
                    if is_blocked || is_stuck_elsewhere { REFUSED } else { STARTING },
                )
            } else if row.reason == Some(StatusReason::ImageUnavailable) {
                (StatusReason::ImageUnavailable, PLACING)
            } else if is_blocked {
                (StatusReason::ReplacementBlocked, UNREPORTED)
            } else {
                continue;
            };
            if self.has_lasted(reason, Some(&row.service), grace) {
                self.add(reason, row);
            }
        }
    }

    /// Finds a second home. After a partition the two usually meet within the grace period.
    fn check_ownership(&mut self) {
        if let Some((cluster, home)) = &self.circumstances.lineage.other_home
            && (self.had(StatusReason::TwoHomes) || self.has_lasted(StatusReason::TwoHomes, None, UNREPORTED))
        {
            self.problems.push(problems::other_home(&self.key, cluster, home.as_deref()));
        }
    }

    /// Finds the problems that no replica shows.
    fn check_conditions(&mut self) {
        let view = self.view;
        // A new service with `each: source` needs a moment to find its first source.
        if let Some(sources) = condition(view, SOURCES_AVAILABLE, ConditionStatus::False)
            && self.rows.iter().all(|row| row.without_source.is_none())
            && self.has_lasted(StatusReason::SourceUnavailable, None, UNREPORTED)
        {
            self.problems.push(problems::of_app(
                &self.key,
                StatusReason::SourceUnavailable,
                &sources.message,
            ));
        }
        for (kind, reason) in [
            (SERVICES_REACHABLE, StatusReason::ServiceUnreachable),
            (PORTS_OPEN, StatusReason::PortNotOpened),
            (OBJECTS_SYNCED, StatusReason::ObjectNotSynced),
            (SCALING_ACTIVE, StatusReason::ScalingImpaired),
        ] {
            if let Some(failing) = condition(view, kind, ConditionStatus::False) {
                self.problems.push(problems::of_app(&self.key, reason, &failing.message));
            }
        }
        if let Some(rollback) = &view.rolled_back {
            let detail = self.cause_of_rollback(rollback).unwrap_or_else(|| rollback.reason.clone());
            self.problems.push(problems::of_app(&self.key, StatusReason::RolledBack, &detail));
        }
    }

    /// Returns the evidence against the version that was rolled back. Its copies are gone, so only earlier states have it.
    fn cause_of_rollback(&self, rollback: &RolledBack) -> Option<String> {
        if let Some(known) = self.earlier_problems().find(|it| it.reason == StatusReason::RolledBack) {
            return known.detail.clone();
        }
        let before = self.circumstances.before.filter(|it| it.generation == rollback.failed_generation)?;
        Some(format!("{}: {}", rollback.reason, before.problems.first()?.detail.as_ref()?))
    }
}

/// Returns the grace period of a copy that is starting. It has a reason only if something holds it up.
fn starting_grace(row: &ReplicaView) -> Micros {
    if row.reason.is_none() { STARTING } else { PLACING }
}
