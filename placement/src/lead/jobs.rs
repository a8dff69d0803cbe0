//! Jobs: a replica that has finished gets no new copy until its specification changes or its next scheduled
//! time comes.
//!
//! The lead journals that a job has finished, so this survives the loss of the node and does not depend on
//! the home. The next run is scheduled from the end of the last one. Runs therefore never overlap, and all
//! runs missed in an outage are made up by a single one.

use codeco_protocol::ids::ReplicaId;
use codeco_protocol::messages::{DrainOutlook, RunPhase};
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, WallTime};

use super::replace::HomeReport;
use super::{Cause, Lead, LeadOutput, LeadRecord, Mandate};
use crate::ranking::carbon::cleaner_start;
use crate::rules::attempt::Stage;

/// A finish time further in the future than this means that the clock has been set back since.
const SKEW_MAX_MS: u64 = 600_000;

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

    /// Returns `true` if the job's copy has ended and this is not journalled yet. A failed scheduled run
    /// counts as ended too.
    pub(super) fn has_just_finished(&self) -> bool {
        let has_ended = match self.placed.run {
            RunPhase::Finished => self.spec.is_job(),
            RunPhase::Failed => self.spec.schedule().is_some(),
            _ => false,
        };
        has_ended
            && self.holds.finished.is_none()
            && matches!(self.stage, Stage::Held(_))
            && !self.is_outdated()
    }

    /// Returns the report to the home for a finished job that has no copy.
    pub(super) fn finished_job_report(&self) -> Option<HomeReport> {
        self.holds.finished.filter(|_| self.stage == Stage::Idle)?;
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
            run: RunPhase::Finished,
            leaving: DrainOutlook::NotDraining,
        })
    }
}

impl Lead {
    /// Converts boot time (microseconds) to wall-clock time (milliseconds).
    fn wall(&self, now: BootTime) -> WallTime {
        WallTime(self.config.booted.0.saturating_add(now.0 / 1_000))
    }

    /// Makes a newly specified scheduled job wait for its first scheduled time, by journalling it as finished
    /// now.
    pub(super) fn wait_for_first_run(
        &mut self,
        now: BootTime,
        replica: &ReplicaId,
        out: &mut Vec<LeadOutput>,
    ) {
        if let Some(m) = self.mandates.get(replica).filter(|m| m.spec.schedule().is_some()) {
            self.record(m.finished_record(replica, self.wall(now)), out);
        }
    }

    /// Returns `true` if a run that was due at `due` should still wait for cleaner electricity.
    fn is_deferred(&self, m: &Mandate, due: WallTime, wall: WallTime) -> bool {
        let known = self.carbon.as_ref().zip(m.spec.start_within());
        known.is_some_and(|(forecast, within)| {
            cleaner_start(&[forecast], |_| true, wall, (due, within)).is_some()
        })
    }

    /// Journals the jobs that have ended, and restarts those whose scheduled time has come.
    pub(super) fn update_jobs(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        let wall = self.wall(now);
        // Returns the replica with the new value of `holds.finished`, if that changes. It becomes
        // `Some(wall)` when a run has just ended or the clock was set back, and `None` when the next run is
        // due.
        let change_of = |(replica, m): (&ReplicaId, &Mandate)| {
            let Some(since) = m.holds.finished else {
                return m.has_just_finished().then(|| (replica.clone(), Some(wall)));
            };
            let next_run = m.spec.schedule().filter(|_| self.ready && !m.recalled)?.next_after(since)?;
            match since.0.saturating_sub(wall.0) {
                ahead if ahead > SKEW_MAX_MS => Some((replica.clone(), Some(wall))),
                _ => (next_run <= wall && !self.is_deferred(m, next_run, wall))
                    .then(|| (replica.clone(), None)),
            }
        };
        let changes: Vec<_> = self.mandates.awake().filter_map(change_of).collect();
        for (replica, finished) in changes {
            let Some(m) = self.mandates.get(&replica) else { continue };
            let record = match finished {
                Some(since) => m.finished_record(&replica, since),
                None => LeadRecord::JobDue { replica: replica.clone() },
            };
            self.record(record, out);
            if let Some(m) = self.mandates.get_mut(&replica).filter(|_| finished.is_none()) {
                (m.search.cause, m.search.next_try, m.search.idle_since) = (Cause::Scheduled, now, None);
                // The previous run's copy was kept until now, for its log.
                if m.stage.close() {
                    m.placed.next_send = now;
                }
            }
        }
    }
}
