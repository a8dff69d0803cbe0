//! Runs that an operator orders with `codeco run`.
//!
//! The order is a new generation of the same workload, so a job without a schedule runs again as after a change.
//! A scheduled job keeps the latest order that it has served with its run, and begins another run once it has none
//! under way. All orders that wait meanwhile are served by that one.

use codeco_protocol::messages::RunPhase;
use codeco_protocol::run::Run;
use codeco_protocol::units::WallTime;
use codeco_protocol::workload::WorkloadSpec;

use super::Mandate;
use crate::rules::Rule;

impl Mandate {
    /// Returns the run that a scheduled job owes to an order, if its schedule counts from `since`.
    pub(super) fn ordered_run(&self, since: WallTime) -> Option<Run> {
        let run = self.spec.run();
        let served_order = self.spec.run_orders().ordered_in.max(run.served_order);
        // An earlier lead has journalled the run, and has stopped before it was due.
        let is_half_begun = run.is_ordered && run.name_ms > since.0;
        let is_owed = served_order > run.served_order || is_half_begun;
        // The name only has to exceed those of earlier copies, so no clock is asked.
        let name_ms = since.0.saturating_add(1);
        (is_owed && Rule::OrderedRunIsOwed.is_enabled()).then(|| Run {
            name_ms,
            served_order,
            is_ordered: true,
            ..Run::default()
        })
    }

    /// Returns `true` if a run is under way, and its copy is outdated by orders alone. Unlike a change, those mend
    /// nothing, so they are no reason to give up on a copy that is being retried.
    pub(super) fn is_run_before_an_order(&self) -> bool {
        self.placed.job.is_some()
            && only_orders_runs(&self.spec, self.placed.generation)
            && matches!(self.placed.run, RunPhase::Waiting | RunPhase::Starting | RunPhase::Ready)
            && !self.has_ended()
            && Rule::OrderStopsNoRun.is_enabled()
    }
}

/// Returns `true` if `spec` differs from the earlier `generation` in orders for runs alone. A lead takes such a
/// specification without the home's permission, because it stops nothing. So all replicas run at once, and one that
/// fails holds up no other.
pub(super) fn only_orders_runs(spec: &WorkloadSpec, generation: u64) -> bool {
    let orders = spec.run_orders();
    spec.generation == orders.ordered_in && (orders.unchanged_since..orders.ordered_in).contains(&generation)
}
