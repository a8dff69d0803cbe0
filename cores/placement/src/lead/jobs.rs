//! Jobs: the beginning and the end of their runs.
//!
//! The lead journals that a run has ended, so this survives the loss of the node and does not depend on the
//! home. The job then gets no new copy until its specification changes or its next scheduled time comes.
//!
//! A scheduled run is named by the time for which it was due. The name is journalled in the mandate's
//! specification, and so reaches each copy. The next run is scheduled from the end of the last one, and never
//! from a time before that one's name. Runs therefore never overlap, all runs missed in an outage are made up by
//! a single one, and a clock that is behind repeats none.

use codeco_protocol::extension::Extensions;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::messages::{DrainOutlook, RunPhase};
use codeco_protocol::run::{AfterRun, FinalPhases, Run};
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Micros, WallTime};
use codeco_protocol::workload::WorkloadSpec;

use super::replace::HomeReport;
use super::run_progress::{CLOCK_ERROR_MAX_MS, not_before_creation};
use super::{Cause, Lead, LeadNote, LeadOutput, LeadRecord, Mandate};
use crate::ranking::carbon::cleaner_start;
use crate::rules::Rule;
use crate::rules::attempt::Stage;

/// A job's copy that is not ready for this long, beyond its `minReady`, is taken to do no work: its image may be
/// missing, or it fails again and again. Such a copy may never end, so nothing waits for it.
const STUCK_AFTER: Micros = Micros::from_secs(10);

/// Returns the time for which a job's copy may be unready and still count as at work.
pub(crate) fn stuck_after(spec: &WorkloadSpec) -> Micros {
    Micros(STUCK_AFTER.0.saturating_add(spec.settings.min_ready.map_or(0, |it| it.0)))
}

/// The run that a job's copy was started for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct PlacedRun {
    name_ms: u64,
    final_phases: FinalPhases,
    unready_since: Option<BootTime>,
    /// False from an adoption or a gap in its node's reports until it is seen at work. It may have ended at any time.
    is_witnessed: bool,
}

impl PlacedRun {
    /// Returns the run of a copy with this specification; `None` for a server.
    pub(super) fn of(spec: &WorkloadSpec) -> Option<Self> {
        spec.is_job().then(|| Self {
            name_ms: spec.run().name_ms,
            final_phases: spec.final_phases(),
            unready_since: None,
            is_witnessed: true,
        })
    }

    /// Like [`Self::of`], for a copy that this lead has not placed.
    pub(super) fn adopted(spec: &WorkloadSpec) -> Option<Self> {
        Self::of(spec).map(|run| Self { is_witnessed: false, ..run })
    }
}

/// The next step of a scheduled job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ScheduleStep {
    /// Journal that the schedule counts from this time.
    WaitFrom(WallTime),
    /// Tell operators that the clock is behind this time, from which the schedule counts.
    ReportClock(WallTime),
    /// Begin this run.
    Begin(Run),
    /// Close the copy of an earlier run, to make way for the run that is due.
    CloseEarlierCopy,
}

impl Mandate {
    /// Returns the record that this job has been finished since `since`.
    pub(super) fn finished_record(&self, replica: &ReplicaId, since: WallTime) -> LeadRecord {
        LeadRecord::JobFinished {
            replica: replica.clone(),
            epoch: self.epoch,
            mandate: self.mandate,
            generation: self.spec.generation,
            since,
        }
    }

    /// Returns `true` if the job needs no copy: it has finished or failed, or waits for its schedule.
    pub(super) fn has_ended(&self) -> bool {
        self.holds.finished.is_some() || self.has_failed()
    }

    /// Returns `true` if the job waits for its next scheduled time, and its last run has not failed.
    #[must_use]
    pub fn awaits_schedule(&self) -> bool {
        let report = self.reporting.last_report.as_ref();
        self.spec.schedule().is_some()
            && !self.recalled
            && report.is_some_and(|report| report.run == RunPhase::Finished)
    }

    /// Returns `true` if a job without a schedule has failed and is not repeated.
    pub(super) fn has_failed(&self) -> bool {
        self.holds.finished.is_none() && self.spec.run().has_failed && self.spec.schedule().is_none()
    }

    /// Returns `true` if the current copy is a job that has finished, whatever the next one is to be.
    pub(super) fn has_finished_copy(&self) -> bool {
        (self.spec.is_job() || self.placed.job.is_some()) && self.placed.run == RunPhase::Finished
    }

    /// Returns `true` if the current copy uses nothing of its node, because its run is over. The next one may be due.
    pub(super) fn has_spent_copy(&self) -> bool {
        self.placed.job.is_some_and(|run| run.final_phases.contains(self.placed.run))
    }

    /// Returns `true` if a copy has ended the job's run and this is not journalled yet.
    pub(super) fn has_just_finished(&self) -> bool {
        let has_ended = match self.placed.run {
            RunPhase::Finished => self.spec.is_job(),
            RunPhase::Failed if self.spec.schedule().is_some() => true,
            RunPhase::Failed => {
                self.spec.ends_run_on_failure() && !self.has_failed() && Rule::FailedRunIsKept.is_enabled()
            }
            _ => false,
        };
        // A run may end just before the order that a recall has sent to stop it.
        let is_held = matches!(self.stage, Stage::Held(_))
            || (self.recalled && matches!(self.stage, Stage::Closing(_)));
        has_ended && is_held && self.holds.finished.is_none() && self.is_copy_of_this_run()
    }

    /// Returns `true` if the current copy can complete the mandate's run. A scheduled run outlasts a change.
    fn is_copy_of_this_run(&self) -> bool {
        if self.spec.schedule().is_none() {
            return !self.is_outdated();
        }
        let has_name = |run: PlacedRun| {
            run.name_ms >= self.spec.run().name_ms || !Rule::OnlyItsCopyEndsARun.is_enabled()
        };
        self.placed.job.is_some_and(has_name) && !self.is_run_cancelled()
    }

    /// Returns `true` if the job was restarted after its current copy was placed.
    pub(super) fn is_run_cancelled(&self) -> bool {
        self.placed.job.is_some() && self.placed.generation < self.spec.run_orders().stops_before
    }

    /// Returns `true` if the current copy is a job at work, which a change or a drain leaves to end by itself.
    pub(super) fn lets_run_end(&self, now: BootTime) -> bool {
        let Some(run) = self.placed.job else { return false };
        let patience = stuck_after(&self.spec);
        let is_at_work = match self.placed.run {
            RunPhase::Ready => true,
            RunPhase::Waiting | RunPhase::Starting => {
                run.unready_since.is_none_or(|since| now.since(since) < patience)
            }
            RunPhase::Finished | RunPhase::Failed | RunPhase::Leaving => false,
        };
        is_at_work
            && matches!(self.stage, Stage::Held(_) | Stage::Committing(_))
            && self.spec.is_job()
            && self.change.preempt_until.is_none()
            && !self.is_run_cancelled()
            && Rule::RunEndsByItself.is_enabled()
    }

    /// Returns `true` if the Commit of a job's copy is unanswered. It is repeated with the mandate's specification,
    /// so after a change the lead would not know which version runs, and might run the new one twice.
    pub(super) fn is_committing_a_run(&self) -> bool {
        self.placed.job.is_some() && matches!(self.stage, Stage::Committing(_))
    }

    /// Returns `true` if the current or the next copy is a job, whose work would begin anew on another node.
    pub(super) fn is_bound_to_its_run(&self) -> bool {
        (self.spec.is_job() || self.placed.job.is_some()) && Rule::JobsNeverMove.is_enabled()
    }

    /// Returns the report to the home for a job that has ended and has no copy.
    pub(super) fn finished_job_report(&self) -> Option<HomeReport> {
        if self.stage != Stage::Idle || !self.has_ended() {
            return None;
        }
        // A job that this lead has never reported has no known copy, so use placeholders.
        let without_report = || {
            (Token { epoch: self.epoch, mandate: self.mandate, ..Token::default() }, super::unknown_node())
        };
        let (token, node) = self
            .reporting
            .last_report
            .as_ref()
            .map_or_else(without_report, |report| (report.token, report.node.clone()));
        Some(HomeReport {
            token,
            node,
            generation: self.spec.generation,
            run: if self.has_failed() { RunPhase::Failed } else { RunPhase::Finished },
            leaving: DrainOutlook::NotDraining,
        })
    }

    /// Returns the time from which the schedule counts if the run ends at `wall`.
    fn end_of_run(&self, wall: WallTime) -> WallTime {
        if !Rule::ScheduleNeverGoesBack.is_enabled() {
            return wall;
        }
        let run = self.spec.run();
        let copy_name_ms = self.placed.job.map_or(0, |copy| copy.name_ms);
        let reached_ms = run.name_ms.max(copy_name_ms).max(run.waits_since_ms.unwrap_or(0));
        // A run whose end nobody has seen stands for no later time.
        if self.spec.schedule().is_some() && self.placed.job.is_some_and(|copy| !copy.is_witnessed) {
            return WallTime(reached_ms);
        }
        WallTime(not_before_creation(wall, self.epoch).0.max(reached_ms))
    }

    /// Returns `true` if a recall with these `fields` must wait for the run that is under way.
    pub(super) fn defers_recall(&self, now: BootTime, fields: &Extensions) -> bool {
        let Ok(Some(AfterRun { stops_before })) = fields.get() else { return false };
        !self.recalled && self.lets_run_end(now) && self.placed.generation >= stops_before
    }

    /// Closes the copy of the last run, which was kept for its log, so that the next one is placed.
    fn make_way_for_run(&mut self, now: BootTime) {
        self.search.cause = Cause::Scheduled;
        self.search.next_try = now;
        self.search.idle_since = None;
        if self.stage.close() {
            self.placed.next_send = now;
        }
    }
}

impl Lead {
    /// Sets the wall clock. A member that does not lead needs it too, for the moment at which it is elected.
    pub(crate) fn set_clock(&mut self, now: BootTime, wall: WallTime) {
        self.config.set_clock(now, wall);
    }

    /// Converts boot time (microseconds) to wall-clock time (milliseconds).
    pub(super) fn wall(&self, now: BootTime) -> WallTime {
        WallTime(self.config.booted.0.saturating_add(now.0 / 1_000))
    }

    /// Makes a newly specified scheduled job that owes no run wait for its time, by journalling it as finished.
    pub(super) fn wait_for_first_run(&mut self, replica: &ReplicaId, out: &mut Vec<LeadOutput>) {
        let Some(m) = self.mandates.get(replica) else { return };
        if let Some(since_ms) = m.spec.run().waits_since_ms {
            self.record(m.finished_record(replica, WallTime(since_ms)), out);
        }
    }

    /// Journals the runs that have ended, and notes since when the copies of the others are not ready.
    pub(super) fn note_ended_runs(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        let mut ended = Vec::new();
        self.mandates.for_each_awake(|replica, m| {
            if let Some(run) = &mut m.placed.job {
                let since = run.unready_since.unwrap_or(now);
                run.unready_since = (m.placed.run != RunPhase::Ready).then_some(since);
                let node = m.stage.placement().and_then(|copy| self.members.get(&copy.node));
                let is_reporting = node.is_some_and(|node| !node.lost && node.reported.is_some());
                run.is_witnessed = is_reporting && (run.is_witnessed || m.placed.run == RunPhase::Ready);
            }
            if m.has_just_finished() {
                ended.push(replica.clone());
            }
        });
        for replica in ended {
            let Some(m) = self.mandates.get(&replica) else { continue };
            // `JobFinished` would tell a lead of 0.2.0 that such a job has succeeded.
            if m.placed.run == RunPhase::Failed && m.spec.schedule().is_none() {
                self.record_run(&replica, Run { has_failed: true, ..m.spec.run() }, out);
            } else {
                self.record(m.finished_record(&replica, m.end_of_run(self.wall(now))), out);
            }
        }
    }

    /// Begins the runs whose scheduled time has come.
    pub(super) fn advance_schedules(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        let awake = self.mandates.awake();
        let steps: Vec<_> =
            awake.filter_map(|(replica, m)| Some((self.schedule_step(now, m)?, replica.clone()))).collect();
        for (step, replica) in steps {
            if let ScheduleStep::Begin(run) = step {
                self.record_run(&replica, run, out);
                self.record(LeadRecord::JobDue { replica: replica.clone() }, out);
            }
            let Some(m) = self.mandates.get_mut(&replica) else { continue };
            match step {
                ScheduleStep::WaitFrom(since) => {
                    let record = m.finished_record(&replica, since);
                    self.record(record, out);
                }
                ScheduleStep::ReportClock(since) => {
                    m.holds.clock_reported_for = Some(since);
                    out.push(LeadOutput::Note(LeadNote::SchedulePaused(replica, since)));
                }
                ScheduleStep::Begin(_) | ScheduleStep::CloseEarlierCopy => m.make_way_for_run(now),
            }
        }
    }

    fn schedule_step(&self, now: BootTime, m: &Mandate) -> Option<ScheduleStep> {
        let schedule = m.spec.schedule().filter(|_| !m.recalled && !m.lets_run_end(now))?;
        let Some(since) = m.holds.finished else {
            // An earlier lead has journalled the specification, and has stopped before `wait_for_first_run`.
            if let Some(since_ms) = m.spec.run().waits_since_ms {
                return Some(ScheduleStep::WaitFrom(WallTime(since_ms)));
            }
            // A node that returns may bring such a copy with it.
            let has_earlier_copy = matches!(m.stage, Stage::Held(_)) && !m.is_copy_of_this_run();
            return has_earlier_copy.then_some(ScheduleStep::CloseEarlierCopy);
        };
        if let Some(run) = m.ordered_run(since) {
            return Some(ScheduleStep::Begin(run));
        }
        let wall = self.wall(now);
        if since.0.saturating_sub(wall.0) > CLOCK_ERROR_MAX_MS {
            if !Rule::ScheduleNeverGoesBack.is_enabled() {
                return Some(ScheduleStep::WaitFrom(wall));
            }
            return (m.holds.clock_reported_for != Some(since)).then_some(ScheduleStep::ReportClock(since));
        }
        let due = schedule.next_after(since)?;
        let run = Run { name_ms: due.0, served_order: m.spec.run().served_order, ..Run::default() };
        (due <= wall && !self.is_deferred(m, due, wall)).then_some(ScheduleStep::Begin(run))
    }

    /// Returns `true` if a run that was due at `due` should still wait for cleaner electricity.
    fn is_deferred(&self, m: &Mandate, due: WallTime, wall: WallTime) -> bool {
        let known = self.carbon.as_ref().zip(m.spec.start_within());
        known.is_some_and(|(forecast, within)| {
            cleaner_start(&[forecast], |_| true, wall, (due, within)).is_some()
        })
    }

    /// Journals the mandate again with `run` in its specification, which voters of 0.2.0 can store.
    fn record_run(&mut self, replica: &ReplicaId, run: Run, out: &mut Vec<LeadOutput>) {
        let Some(mut changed) = self.mandates.get(replica).cloned() else { return };
        changed.spec.set_run(run);
        if changed.spec.run() == run {
            self.record(changed.record(replica), out);
            // The record has replaced the whole mandate, so restore the state that is not journalled.
            self.mandates.insert(replica, changed);
        }
    }
}
