//! The runs of jobs, and the invariants about them. A `host` is the index of a machine.
//!
//! A job may run twice if it ends while its node is cut off. So an end counts only once its home has heard of it.

use codeco_placement::ledger::LedgerInput;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::messages::RunPhase;
use codeco_protocol::schedule::Schedule;
use codeco_protocol::token::{MandateId, Token};
use codeco_protocol::units::WallTime;
use codeco_protocol::workload::{RestartPolicy, Workload};

use super::super::world::World;
use crate::engine::invariant::{Invariant, Violation, check};
use crate::engine::runtime::Exit;
use crate::generator::{Dice, is_broken};
use crate::places::{PastRun, Place, Scene};
use crate::schedules::manifests::CLOCK_ERROR_MAX_MS;

/// The most by which a lead's time differs from its wall clock: its agent tells it only of larger changes.
const DRIFT_MS: u64 = 1_200;
/// The longest period of a schedule that makes up within a run for a time that a wrong clock has skipped.
const SHORT_PERIOD_MS: u64 = 10_000;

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
    /// Its schedule, and the time for which it was due.
    due: Option<(Schedule, WallTime)>,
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
    pub(crate) fn process_ends(&mut self, host: usize, id: u64) -> Result<(), Violation> {
        let process = self.machines[host].node.as_mut().and_then(|node| node.runtime.by_id(id));
        let Some(process) = process.filter(|process| process.runs() && !process.stopping) else {
            return Ok(());
        };
        let spec = &process.workload.spec;
        let fails = spec.restart_policy_after(u32::MAX) == RestartPolicy::Never
            && (is_broken(spec) || self.rng.chance(25));
        let exit = if fails { Exit::Failure } else { Exit::Success };
        process.exit = Some(exit);
        let workload = process.workload.clone();
        self.counts.runs_failed += u64::from(fails);
        self.counts.runs_completed += u64::from(!fails);
        let run = EndedRun {
            place: self.place_of(host, &workload),
            generation: workload.spec.generation,
            due: workload.spec.schedule().zip(workload.spec.run_name()),
            exit,
            knowledge: Knowledge::Unreported,
        };
        let Workload { replica, token, .. } = workload;
        self.note(host, format_args!("ends {replica} {token}: {exit:?}"));
        self.oracles.single.stopped(host, &replica, token);
        self.history.ended.insert((replica.clone(), token), run);
        // Runs never overlap, so one that lasts until a scheduled time stands for it.
        if self.history.owed.get(&replica).is_some_and(|owed| owed.due.0 <= self.wall().0 + DRIFT_MS) {
            self.history.owed.remove(&replica);
        }
        self.feed_ledger(host, LedgerInput::Runtime { replica, token, fact: exit.fact() })
    }

    /// Notes the ends that the homes have heard of, and the next times of the jobs that clusters have accepted.
    pub(super) fn note_reported_runs(&mut self) {
        let mut reported = Vec::new();
        let mut owed = Vec::new();
        for (uid, (_, app)) in self.apps() {
            for ((name, index), entry) in &app.replicas {
                let Some(held) = &entry.mandate else { continue };
                let Some((generation, _, token)) = &held.accepted else { continue };
                let replica = ReplicaId { app: uid, service: name.clone(), index: *index };
                if matches!(held.phase, Some(RunPhase::Finished | RunPhase::Failed)) {
                    reported.push((replica.clone(), *token));
                }
                let service = app.spec.services.iter().find(|service| service.name == *name);
                let current =
                    service.filter(|service| service.spec.generation == *generation && !held.recalling);
                let run = current.and_then(|service| self.next_owed_run(service.spec.schedule()?));
                owed.extend(run.map(|run| (replica, run)));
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

    /// Returns the next time of a schedule, if a run must follow it. The lead's clock decides, so after a jump that
    /// holds only for a schedule that is soon due again.
    fn next_owed_run(&self, schedule: Schedule) -> Option<OwedRun> {
        let due = schedule.next_after(WallTime(self.wall().0 + DRIFT_MS))?;
        let repeats_soon = || schedule.next_after(due).is_some_and(|next| next.0 - due.0 <= SHORT_PERIOD_MS);
        (self.counts.clock_jumps == 0 || repeats_soon()).then_some(OwedRun { schedule, due })
    }

    /// Notes that a cluster was lost with a replica. Only the success of a job without a schedule outlives that.
    pub(super) fn note_lost_runs(&mut self, replica: &ReplicaId, mandate: MandateId) {
        self.history.owed.remove(replica);
        for ((id, token), run) in &mut self.history.ended {
            if id == replica && token.mandate <= mandate && (run.due.is_some() || run.exit == Exit::Failure) {
                run.forget();
            }
        }
    }

    /// Checks that a run that has just started overlaps no other, and repeats none.
    pub(super) fn check_run_starts(
        &mut self,
        host: usize,
        place: &Place,
        workload: &Workload,
    ) -> Result<(), Violation> {
        let Workload { replica, token, spec } = workload;
        self.counts.scheduled_runs += u64::from(spec.schedule().is_some());
        let is_stray = self.may_be_given_up(host, replica);
        for (other_host, other) in self.copies_at(place).filter(|(_, other)| other.workload.token != *token) {
            // An `autonomous` copy that is cut off keeps running beside its replacement.
            let may_overlap = is_stray || self.may_be_given_up(other_host, &other.workload.replica);
            check(!other.runs() || !other.workload.spec.is_job() || may_overlap, Invariant::Overlap, || {
                format!("{replica} {token} starts beside {} on n{other_host}", other.workload.token)
            })?;
        }
        let ended = self.history.ended.iter().map(|((_, token), run)| (token, run));
        let earlier: Vec<_> =
            ended.filter(|(_, run)| run.place == *place && run.knowledge == Knowledge::Reported).collect();
        if is_stray && earlier.iter().any(|(other, _)| *other > token) {
            // A node that was given up has obeyed a late order.
            return Ok(());
        }
        let repeated = earlier.iter().find(|(other, run)| {
            *other == token || (spec.schedule().is_none() && run.generation >= spec.generation)
        });
        check(repeated.is_none(), Invariant::Once, || {
            format!("{replica} {token} starts after {repeated:?}")
        })?;
        let Some(schedule) = spec.schedule() else { return Ok(()) };
        let due = spec.run_name().unwrap_or_default();
        let repeated = earlier.iter().find(|(_, run)| run.due == Some((schedule, due)));
        check(repeated.is_none(), Invariant::Times, || {
            format!("{replica} {token} starts after {repeated:?}")
        })?;
        let is_asked_for = spec.run().is_ordered && self.history.asked_to_run.contains(&replica.app);
        let schedules = self.history.schedules.get(&(replica.app, replica.service.clone()));
        let was_due = schedules.into_iter().flatten().any(|schedule| self.was_due(*schedule, due));
        check(
            was_due || is_asked_for || self.history.restarted.contains(&replica.app),
            Invariant::Times,
            || format!("{replica} {token} starts at {:?} for {due:?}, which was not due", self.wall()),
        )
    }

    /// Returns `true` if `time` is one of the schedule, and has come by some clock.
    fn was_due(&self, schedule: Schedule, time: WallTime) -> bool {
        let error = if self.counts.clock_jumps > 0 { CLOCK_ERROR_MAX_MS.unsigned_abs() } else { 0 };
        schedule.next_after(WallTime(time.0.saturating_sub(1))) == Some(time)
            && time.0 <= self.wall().0 + DRIFT_MS + error
    }

    /// Checks that a run is cut off only by a restart, a preemption or a loss, or if its replica is taken away
    /// or becomes a server.
    pub(crate) fn check_run_stops(
        &self,
        host: usize,
        replica: &ReplicaId,
        token: Token,
    ) -> Result<(), Violation> {
        let server_since = self.history.server_generations.get(&(replica.app, replica.service.clone()));
        let is_cut_off = self.copies().any(|(other, process)| {
            let copy = &process.workload;
            let is_meant = other == host && copy.replica == *replica && copy.token == token;
            let becomes_server = server_since.is_some_and(|since| *since > copy.spec.generation);
            is_meant && copy.spec.is_job() && process.runs() && !process.stopping && !becomes_server
        });
        if !is_cut_off {
            return Ok(());
        }
        let apps = self.apps();
        let is_wanted =
            apps.get(&replica.app).is_some_and(|(_, app)| app.wants(&replica.service, replica.index));
        // A drain does not wait for a copy that has long seemed unready, as it may amid faults.
        let is_excused = !is_wanted
            || self.history.unwanted.contains(&(replica.clone(), token.mandate))
            || self.history.restarted.contains(&replica.app)
            || self.was_drained(host)
            || self.may_stop_unasked(replica, token)
            || self.may_be_given_up(host, replica);
        check(is_excused, Invariant::RunsToItsEnd, || format!("{replica} {token} is stopped on n{host}"))
    }
}
