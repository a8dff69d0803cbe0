//! The runs of jobs, and the invariants about them. Wall times are in milliseconds.
//!
//! A job may run twice if it ends while its node is cut off. So an end counts only once its home has heard of it.

use std::collections::BTreeSet;

use codeco_placement::lead::LeadRecord;
use codeco_placement::ledger::LedgerInput;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::messages::RunPhase;
use codeco_protocol::schedule::Schedule;
use codeco_protocol::token::{MandateId, Token};
use codeco_protocol::units::WallTime;
use codeco_protocol::workload::{RestartPolicy, Workload, WorkloadSpec};

use super::Weather;
use super::history::History;
use super::setting::CLOCK_ERROR_MAX_MS;
use crate::engine::invariant::{Invariant, Violation, check};
use crate::engine::runtime::Exit;
use crate::generator::{Dice, Sight, is_broken};
use crate::places::{PastRun, Place, Room, Scene};
use crate::schedules::world::World;

/// The most by which a lead's time differs from its wall clock, because its boot clock drifts between readings.
const DRIFT_MS: u64 = 200;
/// The time within which a lead hears of the end of a run, or gives its node up.
const HEARD_WITHIN_MS: u64 = 3_500;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Knowledge {
    Unreported,
    Reported,
    /// The fleet may rightly have forgotten the run.
    Forgotten,
}

/// A run that has ended by itself.
#[derive(Debug)]
pub(super) struct EndedRun {
    pub(super) place: Place,
    pub(super) generation: u64,
    schedule: Option<Schedule>,
    name_ms: u64,
    ended_at: WallTime,
    exit: Exit,
    knowledge: Knowledge,
}

impl EndedRun {
    pub(super) fn as_past(&self, index: u32) -> PastRun<'_> {
        PastRun {
            place: &self.place,
            index,
            generation: self.generation,
            has_failed: self.exit != Exit::Success,
        }
    }

    pub(super) fn forget(&mut self) {
        self.knowledge = Knowledge::Forgotten;
    }
}

/// The next scheduled time of a replica that a cluster has accepted.
#[derive(Debug)]
pub(super) struct OwedRun {
    pub(super) schedule: Schedule,
    pub(super) due: WallTime,
}

impl World {
    /// Ends a job's process, unless it is being stopped. With `OnFailure` and no limit, it is retried until it succeeds.
    pub(crate) fn process_ends(&mut self, node: usize, id: u64) -> Result<(), Violation> {
        let process = self.nodes[node].runtime.by_id(id);
        let Some(process) = process.filter(|process| process.runs() && !process.stopping) else {
            return Ok(());
        };
        let spec = &process.workload.spec;
        let fails = spec.restart_policy_after(u32::MAX) == RestartPolicy::Never
            && (is_broken(spec) || self.rng.chance(25));
        let exit = if fails { Exit::Failure } else { Exit::Success };
        process.exit = Some(exit);
        let workload = process.workload.clone();
        self.drawn.count_sight(if fails { Sight::RunFailed } else { Sight::RunCompleted });
        let run = EndedRun {
            place: self.place_of(node, &workload),
            generation: workload.spec.generation,
            schedule: workload.spec.schedule(),
            name_ms: workload.spec.run().name_ms,
            ended_at: self.true_wall(),
            exit,
            knowledge: Knowledge::Unreported,
        };
        let Workload { replica, token, .. } = workload;
        self.log.line(
            self.now,
            format_args!("{:?} ends {replica} {token}: {exit:?}", self.nodes[node].config.id),
        );
        self.history.ended.insert((replica.clone(), token), run);
        // Runs never overlap, so one that lasts until a scheduled time stands for it.
        if self.history.owed.get(&replica).is_some_and(|owed| owed.due.0 <= self.true_wall().0 + DRIFT_MS) {
            self.history.owed.remove(&replica);
        }
        self.feed_ledger(node, LedgerInput::Runtime { replica, token, fact: exit.fact() })
    }

    /// Notes the ends that the homes have heard of, and the next times of the jobs that clusters have accepted.
    pub(super) fn note_reported_runs(&mut self) {
        let soon = WallTime(self.true_wall().0 + DRIFT_MS);
        let mut reported = Vec::new();
        let mut owed = Vec::new();
        for (_, uid, app) in self.apps() {
            for ((name, index), entry) in &app.replicas {
                let Some(held) = &entry.mandate else { continue };
                let Some((generation, _, token)) = &held.accepted else { continue };
                let replica = ReplicaId { app: uid, service: name.clone(), index: *index };
                if matches!(held.phase, Some(RunPhase::Finished | RunPhase::Failed)) {
                    reported.push((replica.clone(), *token));
                }
                let spec = self.service_of(&replica).map(|service| &service.spec);
                let schedule =
                    spec.filter(|spec| spec.generation == *generation).and_then(WorkloadSpec::schedule);
                // The lead's clock decides, so with clocks that jump no time is surely owed.
                if let Some(schedule) = schedule.filter(|_| !held.recalling && !self.setting.do_clocks_jump) {
                    owed.extend(schedule.next_after(soon).map(|due| (replica, OwedRun { schedule, due })));
                }
            }
        }
        for copy in reported {
            if let Some(run) =
                self.history.ended.get_mut(&copy).filter(|run| run.knowledge == Knowledge::Unreported)
            {
                run.knowledge = Knowledge::Reported;
            }
        }
        for (replica, run) in owed {
            self.history.owed.entry(replica).or_insert(run);
        }
    }

    /// Notes that a lead has heard at `since` of the end of a run. For all it knows, the run has lasted until then.
    fn note_heard_end(&mut self, replica: &ReplicaId, since: WallTime) {
        let History { owed, ended, .. } = &mut self.history;
        let is_just_over = |((id, _), run): (&(ReplicaId, Token), &EndedRun)| {
            id == replica && run.schedule.is_some() && since.0 <= run.ended_at.0 + HEARD_WITHIN_MS
        };
        if owed.get(replica).is_some_and(|owed| owed.due <= since) && ended.iter().any(is_just_over) {
            owed.remove(replica);
        }
    }

    /// Checks that the lead on `node` counts a scheduled run as done only if a copy of that run has ended.
    pub(crate) fn check_lead_record(&mut self, node: usize, record: &LeadRecord) -> Result<(), Violation> {
        if let LeadRecord::JobFinished { replica, since, .. } = record {
            self.note_heard_end(replica, *since);
        }
        let begun = &mut self.history.begun;
        match record {
            LeadRecord::Mandated { replica, spec, .. } => {
                let key = (self.nodes[node].cluster, replica.clone());
                begun.remove(&key);
                let run =
                    Some(spec.run()).filter(|run| spec.schedule().is_some() && run.waits_since_ms.is_none());
                begun.extend(run.map(|run| (key, run.name_ms)));
            }
            // The last lead's records may have been lost with it.
            LeadRecord::Term(_) => begun.retain(|(cluster, _), _| *cluster != self.nodes[node].cluster),
            LeadRecord::JobFinished { replica, .. } => {
                let Some(name_ms) = begun.remove(&(self.nodes[node].cluster, replica.clone())) else {
                    return Ok(());
                };
                let has_run =
                    self.history.ended.iter().any(|((id, _), run)| id == replica && run.name_ms >= name_ms);
                check(has_run, Invariant::Owed, || format!("{replica} counts the run {name_ms} as done"))?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Notes that a cluster was lost with a replica. Only the success of a job without a schedule outlives that.
    pub(super) fn note_lost_runs(&mut self, replica: &ReplicaId, mandate: MandateId) {
        self.history.owed.remove(replica);
        self.history.lost_mandates.insert((replica.clone(), mandate));
        for ((id, token), run) in &mut self.history.ended {
            if id == replica
                && token.mandate <= mandate
                && (run.schedule.is_some() || run.exit == Exit::Failure)
            {
                run.forget();
            }
        }
    }

    /// Notes that of two clusters with a replica only `kept` stays. It does not know the other's scheduled runs.
    pub(super) fn note_dropped_runs(&mut self, replica: &ReplicaId, kept: MandateId) {
        let key = (replica.service.clone(), replica.index);
        let entry = self.app(replica.app).and_then(|app| app.replicas.get(&key));
        let dropped = entry.into_iter().flat_map(|entry| &entry.lost).map(|held| (replica.clone(), held.id));
        self.history.lost_mandates.extend(dropped.collect::<Vec<_>>());
        self.history.owed.remove(replica);
        for ((id, token), run) in &mut self.history.ended {
            if id == replica && token.mandate != kept && run.schedule.is_some() {
                run.forget();
            }
        }
    }

    /// Checks that a run that has just started overlaps no other, and repeats none.
    pub(super) fn check_run_starts(
        &mut self,
        node: usize,
        place: &Place,
        workload: &Workload,
    ) -> Result<(), Violation> {
        let Workload { replica, token, spec } = workload;
        if spec.schedule().is_some() {
            self.drawn.count_sight(Sight::ScheduledRunStarted);
        }
        let is_stray = self.may_be_given_up(node, replica);
        for (other_node, other) in self.copies_at(place).filter(|(_, other)| other.workload.token != *token) {
            // An `autonomous` copy that is cut off keeps running beside its replacement.
            let may_overlap = is_stray || self.may_be_given_up(other_node, &other.workload.replica);
            check(!other.runs() || !other.workload.spec.is_job() || may_overlap, Invariant::Overlap, || {
                format!("{replica} {token} starts beside {} on node {other_node}", other.workload.token)
            })?;
        }
        let reported = self
            .history
            .ended
            .iter()
            .filter(|(_, run)| run.place == *place && run.knowledge == Knowledge::Reported);
        let earlier: Vec<(Token, &EndedRun)> = reported.map(|((_, token), run)| (*token, run)).collect();
        let is_mandate_lost = self.history.lost_mandates.contains(&(replica.clone(), token.mandate));
        let is_resumed = self.history.run_lists.has_started_again(replica, *token);
        let is_late = |other: &Token| {
            (is_stray && (other > token || (is_resumed && other != token)))
                || (is_mandate_lost && other.mandate != token.mandate)
        };
        if earlier.iter().any(|(other, _)| is_late(other)) {
            // A node or a cluster that was given up has obeyed a late order, or resumed a run after a reboot.
            return Ok(());
        }
        let repeated = earlier.iter().find(|(other, run)| {
            other == token || (spec.schedule().is_none() && run.generation >= spec.generation)
        });
        check(repeated.is_none(), Invariant::Once, || {
            format!("{replica} {token} starts after {repeated:?}")
        })?;
        let Some(schedule) = spec.schedule() else { return Ok(()) };
        // A run that was repeated after the loss of its node has ended twice.
        let names =
            earlier.iter().filter(|(_, run)| run.schedule == Some(schedule)).map(|(_, run)| run.name_ms);
        let completed = names.collect::<BTreeSet<_>>().len();
        let allowed = self.times_due(replica, schedule)
            + self.history.runs_ordered.get(&replica.app).unwrap_or(&0)
            + self.history.run_lists.orders.get(&replica.app).unwrap_or(&0);
        let schedules = self.history.schedules.get(&(replica.app, replica.service.clone()));
        let allowed = allowed + schedules.map_or(0, |all| all.len().saturating_sub(1));
        check(completed < allowed, Invariant::Times, || {
            format!("{replica} {token} starts after {completed} runs, and {allowed} were due or ordered")
        })
    }

    /// Counts the scheduled times since an application was created, by any clock that is about right.
    fn times_due(&self, replica: &ReplicaId, schedule: Schedule) -> usize {
        let error =
            DRIFT_MS + if self.setting.do_clocks_jump { CLOCK_ERROR_MAX_MS.unsigned_abs() } else { 0 };
        let created = self.history.created.get(&replica.app).map_or(0, |created| created.0 - error);
        let times =
            std::iter::successors(schedule.next_after(WallTime(created)), |time| schedule.next_after(*time));
        times.take_while(|time| time.0 <= self.true_wall().0 + error).count()
    }

    /// Checks that a run is cut off only by a restart, a preemption or a loss, or if its replica is taken away
    /// or becomes a server.
    pub(super) fn check_run_stops(&self, node: usize, workload: &Workload) -> Result<(), Violation> {
        let Workload { replica, token, spec } = workload;
        let service = (replica.app, replica.service.clone());
        let host = &self.nodes[node];
        // A drain does not wait for a copy that has long seemed unready, as it may amid faults.
        let is_drained = host.drained || self.history.ever_drained.contains(&host.cluster);
        // Nor does a move to another source.
        let has_left_source = self.oracle.left_sources.contains(&(replica.clone(), *token));
        let is_excused = self.oracle.is_unwanted(replica, token.mandate)
            || self.history.runs_ordered.contains_key(&replica.app)
            || (is_drained && self.setting.weather != Weather::Calm)
            || self.history.server_generations.get(&service).is_some_and(|it| *it > spec.generation)
            || self.oracle.preempted.contains(&(replica.clone(), *token))
            || (has_left_source && self.setting.weather != Weather::Calm)
            || self.oracle.suspended.contains(replica)
            || self.may_be_given_up(node, replica);
        check(is_excused, Invariant::RunsToItsEnd, || format!("{replica} {token} is stopped on node {node}"))
    }
}
