//! Jobs at their home. A finished job gets no further mandate, even if its cluster is lost, and a job at work is
//! not recalled for another cluster until its run has ended.
//!
//! The home passes the progress of a job's runs from one mandate to the next. It journals only a failure and the
//! time that the schedule has reached, because no record that 0.2.0 can read has room for more.
//!
//! A run may begin after the leader's last report, so a recall that only moves a job carries `AfterRun`. The
//! leader ignores it during a run, and the home repeats it.

use codeco_protocol::extension::Extensions;
use codeco_protocol::ids::{AppUid, ClusterName, ReplicaId, ServiceName};
use codeco_protocol::messages::{ControlMessage, RunPhase};
use codeco_protocol::run::{AfterRun, RunOrders, RunProgress};
use codeco_protocol::token::MandateId;
use codeco_protocol::units::{BootTime, WallTime};
use codeco_protocol::workload::{RestartPolicy, WorkloadSpec};

use super::{
    App, Home, HomeMandate, HomeNote, HomeOutput, HomeRecord, HomeReplica, Mark, SchedulePoint, ServiceSpec,
};
use crate::lead::stuck_after;
use crate::rules::Rule;

/// The first and the latest of the consecutive reports that a copy is waiting, or that it is starting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct UnreadySpell {
    phase: RunPhase,
    first: BootTime,
    last: BootTime,
}

impl HomeMandate {
    /// Notes the phase that the lead reports.
    pub(super) fn set_phase(&mut self, now: BootTime, phase: RunPhase) {
        let first = self.unready.filter(|spell| spell.phase == phase).map_or(now, |spell| spell.first);
        let is_unready = matches!(phase, RunPhase::Waiting | RunPhase::Starting);
        self.unready = is_unready.then_some(UnreadySpell { phase, first, last: now });
        let first_report = self.phase.is_none().then_some(now);
        self.unstarted_since = first_report.or(self.unstarted_since).filter(|_| phase == RunPhase::Waiting);
        self.phase = Some(phase);
    }

    /// Returns `true` if the copy has been starting for so long that it may never get further.
    pub(super) fn is_stuck(&self, spec: &WorkloadSpec) -> bool {
        self.is_stuck_in(RunPhase::Starting, spec)
    }

    pub(super) fn is_stuck_in(&self, phase: RunPhase, spec: &WorkloadSpec) -> bool {
        self.unready.is_some_and(|it| it.phase == phase && it.last.since(it.first) >= stuck_after(spec))
    }

    /// Returns `true` if a replica waits for its data, or has been without a copy for longer than a move takes.
    pub(super) fn lacks_node(&self, spec: &WorkloadSpec) -> bool {
        self.waits_for.as_ref().is_some_and(|wait| wait.awaits_data)
            || self.is_stuck_in(RunPhase::Waiting, spec)
    }

    /// Returns `true` if the copy has failed or is stuck.
    pub(super) fn is_broken(&self, spec: &WorkloadSpec) -> bool {
        self.phase == Some(RunPhase::Failed) || self.is_stuck(spec)
    }
}

impl ServiceSpec {
    /// Carries the orders about a job's runs over from its specification before `generation`. No manifest has them.
    pub(super) fn inherit_run_orders(&mut self, before: &WorkloadSpec, generation: u64) {
        if !self.spec.is_job() {
            return;
        }
        // A server never ends by itself.
        let after_server = RunOrders { stops_before: generation, ..RunOrders::default() };
        self.spec.set_run_orders(if before.is_job() { before.run_orders() } else { after_server });
    }

    /// Has every copy replaced under `generation`. A job stops a run under way, and runs at once.
    pub(super) fn restart(&mut self, generation: u64, wall: WallTime) {
        self.spec.generation = generation;
        if self.spec.is_job() && Rule::RestartRunsNow.is_enabled() {
            let orders = RunOrders {
                stops_before: generation,
                restarted_in: generation,
                restarted_at_ms: wall.0,
                ..RunOrders::default()
            };
            self.spec.set_run_orders(orders);
        }
    }

    /// Returns `true` if this is a job without a schedule whose copy has failed and is not repeated.
    #[must_use]
    pub fn has_failed(&self, held: &HomeMandate) -> bool {
        held.phase == Some(RunPhase::Failed)
            && self.spec.ends_run_on_failure()
            && self.spec.schedule().is_none()
            && Rule::FailedRunIsKept.is_enabled()
    }

    /// Returns `true` if this is a job whose copy may be at work, and is left to end by itself.
    pub(super) fn lets_run_end(&self, held: &HomeMandate) -> bool {
        let generation = held.accepted.as_ref().map_or(self.spec.generation, |(generation, ..)| *generation);
        let may_be_at_work = match held.phase {
            None | Some(RunPhase::Ready) => true,
            // A copy that is retried, or that a change is meant to mend, may never get further.
            Some(RunPhase::Starting) => {
                !held.is_stuck(&self.spec)
                    || (self.spec.restart == RestartPolicy::Never && generation == self.spec.generation)
            }
            Some(_) => false,
        };
        self.spec.is_job()
            && may_be_at_work
            && generation >= self.spec.run_orders().stops_before
            && Rule::RunEndsByItself.is_enabled()
    }
}

impl HomeReplica {
    /// Makes the next assignment serve the job's restart and order, unless a leader has said how far it got.
    fn owe_orders(&mut self) {
        // A leader whose clock is behind would otherwise repeat the times before this one.
        let waits_since_ms = self.schedule_reached.map(|(_, point)| match point {
            SchedulePoint::WaitsSince(time) | SchedulePoint::Owes(time) | SchedulePoint::OwesOrder(time) => {
                time.0
            }
        });
        self.run_progress
            .get_or_insert_with(|| Box::new(RunProgress { waits_since_ms, ..RunProgress::default() }));
    }

    /// Returns the progress to offer with `mandate`. A home that has restarted knows only what it has journalled.
    pub(super) fn progress_for(&self, mandate: MandateId, spec: &WorkloadSpec) -> Option<RunProgress> {
        let orders = spec.run_orders();
        let common = RunProgress {
            generation: spec.generation,
            restarted_in: orders.restarted_in,
            served_order: orders.ordered_in,
            ..RunProgress::default()
        };
        if self.failed == Some(spec.generation) {
            return Some(RunProgress { has_failed: true, ..common });
        }
        if let Some(progress) = &self.run_progress {
            return Some(RunProgress::clone(progress));
        }
        // A mandate in between may have gone on from that time.
        let (_, point) = self.schedule_reached.filter(|(returned, _)| returned.0 + 1 == mandate.0)?;
        let common = RunProgress { schedule: spec.schedule_text()?, ..common };
        Some(match point {
            SchedulePoint::WaitsSince(since) => RunProgress { waits_since_ms: Some(since.0), ..common },
            SchedulePoint::Owes(name) => RunProgress { owed_ms: Some(name.0), ..common },
            SchedulePoint::OwesOrder(name) => {
                RunProgress { owed_ms: Some(name.0), is_ordered: true, ..common }
            }
        })
    }
}

impl App {
    /// Returns `true` if the replica has finished under the current specification.
    #[must_use]
    pub fn has_finished(&self, service: &ServiceName, index: u32) -> bool {
        let finished = self.replica(service, index).and_then(|replica| replica.finished);
        finished.is_some() && finished >= self.generation_of(service)
    }

    /// Returns the fields of a recall. A job that only changes or loses its place may first end its run.
    pub(super) fn recall_fields(&self, replica: &ReplicaId, mandate: MandateId) -> Extensions {
        let entry = self.replica(&replica.service, replica.index);
        let is_current =
            entry.and_then(|entry| entry.mandate.as_ref()).is_some_and(|held| held.id == mandate);
        let job = self.service(&replica.service).map(|service| &service.spec).filter(|spec| {
            spec.is_job() && (spec.each().is_some() || self.wants(&replica.service, replica.index))
        });
        let job = job.filter(|_| is_current && !self.deleting);
        job.map_or(Extensions::NONE, |job| {
            Extensions::of(&AfterRun { stops_before: job.run_orders().stops_before })
        })
    }

    /// Counts the desired replicas that have no copy at work and miss none: jobs that have finished, or that wait
    /// for their schedule or for cleaner electricity.
    #[must_use]
    pub fn count_idle_jobs(&self) -> u32 {
        let idle = self.replicas.iter().filter(|((service, index), entry)| {
            let is_reported_finished =
                entry.mandate.as_ref().is_some_and(|held| held.phase == Some(RunPhase::Finished));
            self.wants(service, *index)
                && self.service(service).is_some_and(|service| service.spec.is_job())
                && (is_reported_finished
                    || self.has_finished(service, *index)
                    || entry.waits_for_cleaner_electricity())
        });
        u32::try_from(idle.count()).unwrap_or(u32::MAX)
    }
}

impl Home {
    /// Records a lead's report that a copy of `generation` has finished. A job that repeats on a schedule
    /// never counts as finished.
    pub(super) fn note_finished(&mut self, replica: &ReplicaId, generation: u64, out: &mut Vec<HomeOutput>) {
        let Some(app) = self.apps.get(&replica.app) else { return };
        let Some(spec) = app.service(&replica.service).map(|service| &service.spec) else { return };
        let is_new = generation == spec.generation && !app.has_finished(&replica.service, replica.index);
        if is_new && spec.is_job() && spec.schedule().is_none() {
            self.record(HomeRecord::Finished { replica: replica.clone(), generation }, out);
            out.push(HomeOutput::Note(HomeNote::Finished(replica.clone())));
        }
    }

    /// Returns `true` if a job with `each` has lost its place, as by a drain, while its copy is at work there.
    pub(super) fn lets_run_end_in_place(
        &self,
        app: &App,
        key: &(ServiceName, u32),
        held: &HomeMandate,
    ) -> bool {
        let service = app.service(&key.0).filter(|service| service.spec.each().is_some());
        !app.deleting
            // A mandate that no lead has reported is not offered again, because its copy would only begin.
            && held.phase.is_some()
            && self.is_reachable(&held.cluster)
            && service.is_some_and(|service| service.lets_run_end(held))
    }

    /// Drops the progress that was offered, since the lead that reports `mandate` has gone on from it.
    pub(super) fn note_reported_run(
        &mut self,
        replica: &ReplicaId,
        mandate: MandateId,
        generation: u64,
        out: &mut Vec<HomeOutput>,
    ) {
        let Some(app) = self.apps.get(&replica.app) else { return };
        let entry = app.replica(&replica.service, replica.index);
        let held = entry.and_then(|it| it.mandate.iter().chain(&it.lost).find(|held| held.id == mandate));
        if app.service(&replica.service).zip(held).is_some_and(|(service, held)| service.has_failed(held)) {
            self.note_failed(replica, generation, out);
        }
        let is_current =
            |entry: &&mut HomeReplica| entry.mandate.as_ref().is_some_and(|held| held.id == mandate);
        if let Some(entry) = self.replica_mut(replica).filter(is_current) {
            entry.run_progress = None;
        }
    }

    /// Journals that a job has failed under `generation`. That is final, so every later mandate carries it.
    fn note_failed(&mut self, replica: &ReplicaId, generation: u64, out: &mut Vec<HomeOutput>) {
        if self.replica_mut(replica).is_some_and(|entry| entry.failed < Some(generation)) {
            let mark = Mark::Failed { service: replica.service.clone(), index: replica.index, generation };
            self.record(HomeRecord::Marked { app: replica.app, mark }, out);
        }
    }

    /// Keeps the progress among the `fields` of a message by which `cluster` hands the current mandate back.
    pub(super) fn note_returned_run(
        &mut self,
        cluster: &ClusterName,
        message: &ControlMessage,
        fields: &Extensions,
        out: &mut Vec<HomeOutput>,
    ) {
        use ControlMessage as M;
        let (M::Declined { mandate, replica, .. }
        | M::Returned { mandate, replica, .. }
        | M::HandedBack { mandate, replica, .. }) = message
        else {
            return;
        };
        let Some(entry) = self.replica_mut(replica) else { return };
        let Some(held) =
            entry.mandate.as_ref().filter(|held| held.id == *mandate && held.cluster == *cluster)
        else {
            return;
        };
        let Ok(Some(progress)) = fields.get::<RunProgress>() else {
            // A leader that returns no progress has never taken the job, so the schedule stands where it was.
            let before =
                entry.schedule_reached.filter(|(it, _)| it.0 + 1 == mandate.0 && held.accepted.is_none());
            if let Some((_, point)) = before {
                self.note_schedule_point(replica, *mandate, point, out);
            }
            return;
        };
        let succeeded = progress.has_succeeded.then_some(progress.generation);
        let failed = progress.has_failed.then_some(progress.generation);
        let owes = if progress.is_ordered { SchedulePoint::OwesOrder } else { SchedulePoint::Owes };
        let owed = progress.owed_ms.map(WallTime).map(owes);
        let point = owed.or(progress.waits_since_ms.map(WallTime).map(SchedulePoint::WaitsSince));
        // After a reconnect the returned assignment need not be the latest one that was given.
        let latest = MandateId(entry.next_mandate.saturating_sub(1)).max(*mandate);
        let reached = point.map(|point| (latest, point));
        let is_news = entry.schedule_reached != reached;
        entry.run_progress = Some(Box::new(progress));
        if let Some((mandate, point)) = reached.filter(|_| is_news) {
            self.note_schedule_point(replica, mandate, point, out);
        }
        if let Some(generation) = failed {
            self.note_failed(replica, generation, out);
        }
        if let Some(generation) = succeeded {
            self.note_finished(replica, generation, out);
        }
    }

    fn note_schedule_point(
        &mut self,
        replica: &ReplicaId,
        mandate: MandateId,
        point: SchedulePoint,
        out: &mut Vec<HomeOutput>,
    ) {
        let mark =
            Mark::ScheduleReached { service: replica.service.clone(), index: replica.index, mandate, point };
        self.record(HomeRecord::Marked { app: replica.app, mark }, out);
    }

    /// Lets the next mandate serve a restart or an order that the current one, which is being handed back, has not got.
    pub(super) fn owe_missed_orders(&mut self, replica: &ReplicaId, mandate: MandateId) {
        let service = self.apps.get(&replica.app).and_then(|app| app.service(&replica.service));
        let scheduled = service.filter(|service| service.spec.schedule().is_some());
        let Some(orders) = scheduled.map(|service| service.spec.run_orders()) else { return };
        let Some(entry) = self.replica_mut(replica) else { return };
        let held = entry.mandate.as_ref().filter(|held| held.id == mandate);
        let running = held.and_then(HomeMandate::reported_generation);
        if running.is_some_and(|running| running < orders.ordered_in.max(orders.restarted_in)) {
            entry.owe_orders();
        }
    }

    /// Makes a restart or an order reach the scheduled jobs that no lead has reported. A lead takes the restart in a first offer
    /// for an old one, unless a progress shows that it is still to be done.
    pub(super) fn owe_restarts(&mut self, uid: AppUid, restarted: &[ServiceName]) {
        let Some(app) = self.apps.get_mut(&uid) else { return };
        let scheduled = app.spec.services.iter().filter(|service| service.spec.schedule().is_some());
        for service in scheduled.filter(|service| restarted.contains(&service.name)) {
            let entries = app.replicas.iter_mut().filter(|((name, _), _)| *name == service.name);
            for (_, entry) in entries {
                if entry.mandate.as_ref().is_none_or(|held| held.accepted.is_none()) {
                    entry.owe_orders();
                }
            }
        }
    }
}
