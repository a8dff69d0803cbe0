//! The runs of jobs: each happens once, when it is due, alone, and to its end. Wall times are in milliseconds.
//!
//! A job may run twice if it ends while its node is cut off. So an end counts only once its home has heard of it.

use std::collections::{BTreeMap, BTreeSet};

use codeco_placement::extensions::ExtensionChange;
use codeco_placement::home::{App, HomeRecord, ServiceSpec};
use codeco_placement::lead::{LeadNote, LeadRecord};
use codeco_protocol::ids::{AppUid, ReplicaId};
use codeco_protocol::messages::RunPhase;
use codeco_protocol::schedule::Schedule;
use codeco_protocol::token::Token;
use codeco_protocol::units::WallTime;
use codeco_protocol::workload::{Workload, WorkloadSpec};

use crate::engine::exemption::Exemption;
use crate::engine::invariant::{Invariant, Violation, check, check_unless};
use crate::engine::runtime::Exit;
use crate::operations::{CLOCK_ERROR_MAX_MS, Weather};
use crate::oracles::{Evidence, Fate, Observation, StopCause};
use crate::places::{Place, Scene, assignment_of};

/// The time within which a leader hears of the end of a run, or gives its node up.
const HEARD_WITHIN_MS: u64 = 3_500;
/// The longest period of a schedule that makes up within a simulation for a time that a wrong clock has skipped.
const SHORT_PERIOD_MS: u64 = 10_000;
const SEEMS_STUCK_AFTER: u64 = 10_000_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Knowledge {
    Unreported,
    Reported,
    /// The fleet may rightly have forgotten the run.
    Forgotten,
}

/// A run that has ended by itself.
#[derive(Debug)]
pub(crate) struct EndedRun {
    pub(crate) replica: ReplicaId,
    pub(crate) token: Token,
    pub(crate) place: Place,
    pub(crate) generation: u64,
    schedule: Option<Schedule>,
    name_ms: u64,
    ended_at: WallTime,
    exit: Exit,
    knowledge: Knowledge,
}

#[derive(Debug, Default)]
pub(crate) struct Runs {
    ended: Vec<EndedRun>,
    /// The next scheduled time of each replica that a cluster has accepted.
    owed: BTreeMap<ReplicaId, (Schedule, WallTime)>,
    /// The name of the scheduled run that the present leader of each cluster has begun.
    begun: BTreeMap<(usize, ReplicaId), u64>,
    created: BTreeMap<AppUid, WallTime>,
    /// The number of `codeco run` and `codeco restart` commands for each application.
    orders: BTreeMap<AppUid, usize>,
    /// The scheduled replicas that have yet to begin a run for `codeco run`, with the generation of that request.
    unserved: BTreeMap<ReplicaId, u64>,
    /// The generation that each application had when it was last restarted.
    restarted_in: BTreeMap<AppUid, u64>,
    /// The replicas for which a leader has found no node since their last start.
    unplaced: BTreeSet<ReplicaId>,
    has_clock_jumped: bool,
}

impl Runs {
    pub(super) fn observe(
        &mut self,
        evidence: &Evidence<'_, impl Scene>,
        seen: Observation<'_>,
    ) -> Result<(), Violation> {
        let scene = evidence.scene;
        match seen {
            Observation::HomeRecord { record, .. } => self.note_home_record(scene, record),
            Observation::LeadRecord { host, record } => {
                self.check_lead_record(scene.cluster_of(host), record)?;
            }
            Observation::LeadNote { note: LeadNote::Unplaceable(replica, _), .. } => {
                self.unplaced.insert(replica.clone());
            }
            Observation::Started { host, copy } if copy.spec.is_job() => {
                self.unplaced.remove(&copy.replica);
                self.unserved
                    .retain(|it, order| *it != copy.replica || copy.spec.run_ordered_in() < Some(*order));
                check_overlap(evidence, host, copy)?;
                self.check_repetition(evidence, host, copy)?;
            }
            Observation::Ended { host, copy, exit } => self.note_end(scene, host, copy, exit),
            Observation::Stopping { host, process } if process.runs() && process.workload.spec.is_job() => {
                self.check_stop(evidence, host, &process.workload)?;
            }
            Observation::Poll => self.note_reports(evidence),
            _ => {}
        }
        Ok(())
    }

    pub(crate) fn note_order(&mut self, app: AppUid) {
        *self.orders.entry(app).or_default() += 1;
    }

    pub(crate) fn expect_ordered_runs(&mut self, app: &App, generation: u64) {
        for service in app.spec.services.iter().filter(|service| service.spec.schedule().is_some()) {
            let replica =
                |index| ReplicaId { app: app.spec.context.uid, service: service.name.clone(), index };
            self.unserved.extend(app.wanted(service).map(|index| (replica(index), generation)));
        }
    }

    pub(crate) fn has_orders(&self, app: AppUid) -> bool {
        self.orders.contains_key(&app)
    }

    pub(crate) fn owes_ordered_run(&self, replica: &ReplicaId) -> bool {
        self.unserved.contains_key(replica)
    }

    pub(crate) fn lacks_node(&self, replica: &ReplicaId) -> bool {
        self.unplaced.contains(replica)
    }

    pub(crate) fn note_restart(&mut self, app: AppUid, generation: u64) {
        self.note_order(app);
        let last = self.restarted_in.entry(app).or_default();
        *last = generation.max(*last);
    }

    pub(crate) fn note_clock_jump(&mut self) {
        self.has_clock_jumped = true;
        self.owed.clear();
    }

    pub(crate) fn ended(&self) -> impl Iterator<Item = &EndedRun> {
        self.ended.iter()
    }

    /// Returns `true` if a run of the service's newest version has failed. That may be a bad version, so the change
    /// stops there.
    pub(crate) fn has_failed(&self, app: AppUid, service: &ServiceSpec) -> bool {
        self.ended().any(|run| {
            (run.place.app, &run.place.service) == (app, &service.name)
                && run.generation >= service.spec.generation
                && run.exit == Exit::Failure
        })
    }

    pub(crate) fn owed_at(&self, replica: &ReplicaId) -> Option<WallTime> {
        self.owed.get(replica).map(|(_, due)| *due)
    }

    fn forget(&mut self, is_meant: impl Fn(&EndedRun) -> bool) {
        for run in self.ended.iter_mut().filter(|run| is_meant(run)) {
            run.knowledge = Knowledge::Forgotten;
        }
    }

    fn note_home_record(&mut self, scene: &impl Scene, record: &HomeRecord) {
        self.owed.retain(|replica, (schedule, _)| keeps_scheduled(record, replica, |it| it == *schedule));
        self.unserved.retain(|replica, _| keeps_scheduled(record, replica, |_| true));
        match record {
            HomeRecord::Applied { app, spec, created, .. } => {
                // A site whose clocks are all unset, including its home's, keeps to the schedule by those clocks.
                self.created.entry(*app).or_insert(scene.wall().min(*created));
                self.forget(|run| !run.place.outlasts(spec));
            }
            // Only the success of a job without a schedule outlives its cluster.
            HomeRecord::Lost { replica, mandate, .. } => {
                self.owed.remove(replica);
                self.forget(|run| {
                    run.replica == *replica
                        && run.token.mandate <= *mandate
                        && (run.schedule.is_some() || run.exit == Exit::Failure)
                });
            }
            // The former home may have had the run made elsewhere since its last backup.
            HomeRecord::Adopted { app, .. } => {
                self.owed.retain(|replica, _| replica.app != *app || scene.assignment(replica).is_some());
            }
            // The cluster that stays does not know the other's scheduled runs.
            HomeRecord::Reconciled { replica, keep } => {
                self.owed.remove(replica);
                self.forget(|run| {
                    run.replica == *replica && run.token.mandate != *keep && run.schedule.is_some()
                });
            }
            _ => {}
        }
    }

    fn note_end(&mut self, scene: &impl Scene, host: usize, copy: &Workload, exit: Exit) {
        self.ended.retain(|run| (&run.replica, run.token) != (&copy.replica, copy.token));
        self.ended.push(EndedRun {
            replica: copy.replica.clone(),
            token: copy.token,
            place: scene.place_of(host, copy),
            generation: copy.spec.generation,
            schedule: copy.spec.schedule(),
            name_ms: copy.spec.run().name_ms,
            ended_at: scene.wall(),
            exit,
            knowledge: Knowledge::Unreported,
        });
        // Runs never overlap, so one that lasts until a scheduled time stands for it.
        if self.owed_at(&copy.replica).is_some_and(|due| due.0 <= scene.wall().0 + scene.clock_drift_ms()) {
            self.owed.remove(&copy.replica);
        }
    }

    /// Notes the ends that the homes have heard of, and the next times of the jobs that clusters have accepted.
    fn note_reports(&mut self, evidence: &Evidence<'_, impl Scene>) {
        let Evidence { scene, ownership, .. } = *evidence;
        for run in self.ended.iter_mut().filter(|run| run.knowledge == Knowledge::Unreported) {
            if let Some(held) = scene.assignment(&run.replica)
                && matches!(held.phase, Some(RunPhase::Finished | RunPhase::Failed))
                && held.accepted.as_ref().is_some_and(|(.., token)| *token == run.token)
            {
                run.knowledge = Knowledge::Reported;
            }
        }
        for (_, uid, app) in scene.owned_apps() {
            for service in &app.spec.services {
                let Some(next) = service.spec.schedule().and_then(|it| self.next_owed(scene, it)) else {
                    continue;
                };
                for index in app.wanted(service) {
                    let replica = ReplicaId { app: uid, service: service.name.clone(), index };
                    let held = assignment_of(app, &replica).filter(|held| !held.recalling);
                    if held
                        .and_then(|held| held.accepted.as_ref())
                        .is_some_and(|it| it.0 == service.spec.generation)
                    {
                        self.owed.entry(replica).or_insert(next);
                    }
                }
            }
        }
        // The home that stays may know nothing of these.
        self.forget(|run| ownership.exemption(&run.replica).is_some());
        self.owed.retain(|replica, _| ownership.exemption(replica).is_none());
    }

    /// Returns the next time of a schedule, if a run must follow it. The leader's clock decides, so after a jump that
    /// holds only for a schedule that is soon due again.
    fn next_owed(&self, scene: &impl Scene, schedule: Schedule) -> Option<(Schedule, WallTime)> {
        let due = schedule.next_after(WallTime(scene.wall().0 + scene.clock_drift_ms()))?;
        let repeats_soon = || schedule.next_after(due).is_some_and(|next| next.0 - due.0 <= SHORT_PERIOD_MS);
        (!self.has_clock_jumped || repeats_soon()).then_some((schedule, due))
    }

    /// Checks that a leader counts a scheduled run as done only if a copy of that run has ended.
    fn check_lead_record(&mut self, cluster: usize, record: &LeadRecord) -> Result<(), Violation> {
        match record {
            LeadRecord::Mandated { replica, spec, .. } => {
                if spec.schedule().is_some() && spec.run().waits_since_ms.is_none() {
                    self.begun.insert((cluster, replica.clone()), spec.run().name_ms);
                } else {
                    self.begun.remove(&(cluster, replica.clone()));
                }
            }
            // The last leader's records may have been lost with it.
            LeadRecord::Term(_) => self.begun.retain(|(other, _), _| *other != cluster),
            LeadRecord::JobFinished { replica, since, .. } => {
                let runs = || self.ended.iter().filter(|run| run.replica == *replica);
                // For all the leader knows, the run has lasted until it heard of its end.
                let is_just_over =
                    runs().any(|it| it.schedule.is_some() && since.0 <= it.ended_at.0 + HEARD_WITHIN_MS);
                if is_just_over && self.owed_at(replica).is_some_and(|due| due <= *since) {
                    self.owed.remove(replica);
                }
                if let Some(name_ms) = self.begun.remove(&(cluster, replica.clone())) {
                    check(runs().any(|run| run.name_ms >= name_ms), Invariant::Owed, || {
                        format!("{replica} counts the run {name_ms} as done")
                    })?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn check_repetition(
        &self,
        evidence: &Evidence<'_, impl Scene>,
        host: usize,
        copy: &Workload,
    ) -> Result<(), Violation> {
        let Evidence { scene, history, ownership } = *evidence;
        let Workload { replica, token, spec } = copy;
        let place = scene.place_of(host, copy);
        let earlier: Vec<_> =
            self.ended().filter(|run| run.place == place && run.knowledge == Knowledge::Reported).collect();
        // A node or a cluster that was given up obeys a late order, or resumes a run after a reboot.
        let is_resumed = history.has_started_again(replica, *token);
        let is_cluster_lost =
            [Fate::Lost, Fate::Dropped].into_iter().any(|it| history.is(it, replica, token.mandate));
        let is_late = earlier.iter().any(|run| {
            (history.is_given_up(host, copy) && (run.token > *token || (is_resumed && run.token != *token)))
                || (is_cluster_lost && run.token.mandate != token.mandate)
        });
        let exemption = Exemption::GivenUp.when(is_late).or(ownership.exemption(replica));
        let repeated = earlier.iter().find(|run| {
            run.token == *token || (spec.schedule().is_none() && run.generation >= spec.generation)
        });
        check_unless(exemption, repeated.is_none(), Invariant::Once, || {
            format!("{replica} {token} starts after {repeated:?}")
        })?;

        let Some(schedule) = spec.schedule() else { return Ok(()) };
        let name_ms = spec.run().name_ms;
        // A schedule that is removed and added again starts over.
        let unscheduled = history.versions(replica).filter(|it| it.schedule().is_none());
        let removed_in = unscheduled.map(|it| it.generation).filter(|it| *it < spec.generation).max();
        let is_counted =
            |run: &&&EndedRun| run.schedule == Some(schedule) && Some(run.generation) > removed_in;
        let completed: BTreeSet<_> = earlier.iter().filter(is_counted).map(|run| run.name_ms).collect();
        // Each change of the schedule may carry over a run that was owed.
        let mut schedules: Vec<_> =
            history.versions(replica).map(WorkloadSpec::schedule).skip_while(Option::is_none).collect();
        schedules.dedup();
        let orders = self.orders.get(&replica.app).copied().unwrap_or(0);
        let (first, last) = self.lifetime(scene, replica.app);
        let times = std::iter::successors(schedule.next_after(first), |time| schedule.next_after(*time));
        let allowed =
            times.take_while(|time| *time <= last).count() + orders + schedules.len().saturating_sub(1);
        let is_time_of =
            |it: &Schedule| it.next_after(WallTime(name_ms.saturating_sub(1))) == Some(WallTime(name_ms));
        let was_due = name_ms <= last.0 && schedules.iter().flatten().any(is_time_of);
        let is_ordered =
            (spec.run().is_ordered && orders > 0) || self.restarted_in.contains_key(&replica.app);
        let is_right = (was_due || is_ordered) && !completed.contains(&name_ms) && completed.len() < allowed;
        check_unless(exemption, is_right, Invariant::Times, || {
            format!(
                "{replica} {token} starts for {name_ms} after {completed:?}; {allowed} were due or ordered by {last:?}"
            )
        })
    }

    /// Returns the time since an application was created, by any clock that is about right.
    fn lifetime(&self, scene: &impl Scene, app: AppUid) -> (WallTime, WallTime) {
        let error = scene.clock_drift_ms()
            + if self.has_clock_jumped { CLOCK_ERROR_MAX_MS.unsigned_abs() } else { 0 };
        let created = self.created.get(&app).copied().unwrap_or(scene.wall());
        (WallTime(created.0 - error), WallTime(scene.wall().0 + error))
    }

    /// Checks that a run is cut off only by a restart, a preemption or a loss, or if its replica is taken away or becomes
    /// a server.
    fn check_stop(
        &self,
        evidence: &Evidence<'_, impl Scene>,
        host: usize,
        copy: &Workload,
    ) -> Result<(), Violation> {
        let Evidence { scene, history, ownership } = *evidence;
        let Workload { replica, token, spec } = copy;
        let has_reason = history.is(Fate::Unwanted, replica, token.mandate)
            || self.restarted_in.get(&replica.app) >= Some(&spec.generation)
            || history.versions(replica).any(|it| !it.is_job() && it.generation > spec.generation)
            || history.has_cause(replica, *token, StopCause::Preempted)
            || history.has_cause(replica, *token, StopCause::HomeUnreachable)
            || history.is_given_up(host, copy);
        let must_leave = history.was_drained(scene, host, copy)
            || history.has_cause(replica, *token, StopCause::SourceLost);
        let is_resumed_late = history.has_started_again(replica, *token)
            && history.versions(replica).any(|it| it.generation > spec.generation);
        let is_old = history.was_placed_by(copy, scene.now().checked_sub(SEEMS_STUCK_AFTER));
        let exemption = Exemption::SeemedUnready
            .when((must_leave || is_resumed_late) && is_old && scene.setup().weather != Weather::Calm)
            .or(ownership.exemption(replica));
        check_unless(exemption, has_reason, Invariant::RunsToItsEnd, || {
            format!("{replica} {token} is stopped on node {host}")
        })
    }
}

fn check_overlap(evidence: &Evidence<'_, impl Scene>, host: usize, copy: &Workload) -> Result<(), Violation> {
    let Evidence { scene, history, ownership } = *evidence;
    let exemption_of = |host, copy: &Workload| {
        Exemption::GivenUp.when(history.is_given_up(host, copy)).or(ownership.exemption(&copy.replica))
    };
    let place = scene.place_of(host, copy);
    let others = scene
        .copies_at(&place)
        .filter(|(_, it)| it.workload.token != copy.token && it.runs() && it.workload.spec.is_job());
    let rival = others.map(|(host, it)| (exemption_of(host, &it.workload), host)).min();
    let exemption = exemption_of(host, copy).or(rival.and_then(|(exemption, _)| exemption));
    check_unless(exemption, rival.is_none(), Invariant::Overlap, || {
        format!(
            "{} {} starts beside a run on node {:?}",
            copy.replica,
            copy.token,
            rival.map(|(_, host)| host)
        )
    })
}

/// Returns `false` if a home's decision takes a scheduled replica away, or leaves it no schedule that `suits`.
fn keeps_scheduled(record: &HomeRecord, replica: &ReplicaId, suits: impl Fn(Schedule) -> bool) -> bool {
    match record {
        HomeRecord::Applied { app, spec, .. } if *app == replica.app => spec.services.iter().any(|service| {
            service.name == replica.service
                && service.spec.schedule().is_some_and(&suits)
                && (replica.index < service.replicas || service.spec.each().is_some())
        }),
        HomeRecord::Pinned { replica: other, .. } => other != replica,
        // A source has got or lost the replica with this key.
        HomeRecord::Extended { app: Some(app), change: ExtensionChange::Set { key, .. } } => {
            *app != replica.app || *key != format!("{}/{}", replica.service, replica.index)
        }
        _ => true,
    }
}
