//! The progress of a job's runs, which outlasts a change of its specification and travels with its mandate.
//!
//! A run that is owed stays owed, a schedule goes on from the time that it has reached, and a job that has
//! failed stays failed until it is changed. Without word of its progress a scheduled job waits for its next
//! time, because a run that is left out does less harm than one that is repeated.

use codeco_protocol::run::{Run, RunOrders, RunProgress};
use codeco_protocol::token::{Epoch, ORIGIN};
use codeco_protocol::units::WallTime;
use codeco_protocol::workload::WorkloadSpec;

use super::Mandate;
use crate::rules::Rule;

/// Two clocks that differ by no more than this are both taken to be right.
pub(super) const CLOCK_ERROR_MAX_MS: u64 = 60_000;

impl Mandate {
    /// Returns the progress of a job that has a schedule or has ended.
    pub(super) fn run_progress(&self) -> Option<RunProgress> {
        let common = RunProgress {
            generation: self.spec.generation,
            restarted_in: self.spec.run_orders().restarted_in,
            served_order: self.spec.run_orders().ordered_in,
            ..RunProgress::default()
        };
        let Some(schedule) = self.spec.schedule_text() else {
            let has_succeeded = self.holds.finished.is_some();
            return self.has_ended().then(|| RunProgress {
                has_succeeded,
                has_failed: self.has_failed(),
                ..common
            });
        };
        let run = self.spec.run();
        let waits_since_ms = self.holds.finished.map(|since| since.0).or(run.waits_since_ms);
        let owed_ms = waits_since_ms.is_none().then_some(run.name_ms);
        let Run { served_order, is_ordered, .. } = run;
        Some(RunProgress { schedule, owed_ms, waits_since_ms, served_order, is_ordered, ..common })
    }

    /// Gives the mandate's next specification the run that follows from the present one.
    pub(super) fn continue_run_in(&self, next: &mut WorkloadSpec, wall: WallTime) {
        // The home's word is about an earlier mandate.
        next.take_run_progress();
        let own = self.run_progress().filter(|_| Rule::RunEndsByItself.is_enabled());
        let RunOrders { restarted_in, ordered_in: served_order, .. } = self.spec.run_orders();
        let progress =
            own.unwrap_or_else(|| RunProgress { restarted_in, served_order, ..RunProgress::default() });
        next.set_run(run_after(Some(&progress), next, self.epoch, wall));
    }
}

/// Gives the specification of a new mandate the run that follows from the progress in its offer.
pub(super) fn continue_offered_run(spec: &mut WorkloadSpec, epoch: Epoch, wall: WallTime) {
    let progress = spec.take_run_progress().filter(|_| Rule::RunTravelsWithMandate.is_enabled());
    spec.set_run(run_after(progress.as_ref(), spec, epoch, wall));
}

/// Returns `wall`, or the time of the application's creation if the clock is far behind that. A schedule that
/// counted from such a clock would make up a run that was never due, as soon as the clock is set.
pub(super) fn not_before_creation(wall: WallTime, epoch: Epoch) -> WallTime {
    // Epochs count milliseconds from `ORIGIN`; see `Epoch::first`.
    let created_ms = ORIGIN.0.saturating_add(epoch.number);
    let is_behind = epoch.is_clock_based() && created_ms.saturating_sub(wall.0) > CLOCK_ERROR_MAX_MS;
    if is_behind { WallTime(created_ms) } else { wall }
}

fn run_after(progress: Option<&RunProgress>, spec: &WorkloadSpec, epoch: Epoch, wall: WallTime) -> Run {
    let Some(schedule) = spec.schedule_text() else {
        let has_failed = progress.is_some_and(|it| it.has_failed && it.generation == spec.generation);
        return Run { has_failed, ..Run::default() };
    };
    let orders = spec.run_orders();
    let served_order = progress.map_or(orders.ordered_in, |progress| progress.served_order);
    let waiting = |since_ms| Run { waits_since_ms: Some(since_ms), served_order, ..Run::default() };
    let start = not_before_creation(wall, epoch);
    let Some(progress) = progress else { return waiting(start.0) };
    let reached_ms = progress.owed_ms.or(progress.waits_since_ms).unwrap_or(0);
    if orders.restarted_in > progress.restarted_in {
        let name_ms = name_of_restart(reached_ms, orders, start);
        let served_order = orders.restarted_in.max(orders.ordered_in);
        Run { name_ms, served_order, is_ordered: true, ..Run::default() }
    } else if progress.owed_ms.is_some() {
        Run { name_ms: reached_ms, served_order, is_ordered: progress.is_ordered, ..Run::default() }
    } else if progress.schedule == schedule {
        waiting(reached_ms)
    } else {
        waiting(reached_ms.max(start.0))
    }
}

/// Returns the name of the run that a restart asks for: the present time, or one just after the time that the
/// schedule has reached. Only if the clocks of both home and lead are far behind that time does the name fall.
/// A clock that was ahead has then led the schedule astray, and this is the operator's way to bring it back.
fn name_of_restart(reached_ms: u64, orders: RunOrders, wall: WallTime) -> u64 {
    let later_clock_ms = wall.0.max(orders.restarted_at_ms);
    if reached_ms.saturating_sub(later_clock_ms) > CLOCK_ERROR_MAX_MS {
        later_clock_ms
    } else {
        wall.0.max(reached_ms.saturating_add(1))
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::MemberId;

    use super::*;

    #[test]
    fn schedule_counts_from_the_creation_only_if_the_clock_is_far_behind_it() {
        let created = WallTime(ORIGIN.0 + 1_000_000_000);
        let start = |wall_ms| not_before_creation(WallTime(wall_ms), Epoch::first(created, MemberId(1))).0;
        assert_eq!(start(0), created.0);
        assert_eq!(start(created.0 - 1_000), created.0 - 1_000);
        assert_eq!(start(created.0 + 1_000), created.0 + 1_000);
    }
}
