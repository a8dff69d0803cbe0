//! The invariants, one per file. An oracle is a checker that observes events as they happen and keeps the
//! state it needs to check the next step.

mod brakes;
mod closed;
mod i1_promises;
mod i4_reservations;
mod i5_unknown;
mod i7_links;
mod i8_converges;
mod queues;
mod views;

use crate::engine::placements::LastPlacements;

pub(crate) use brakes::{BrakeOracle, NodeReportSummary};
pub(crate) use i1_promises::check_promises;
pub(crate) use i4_reservations::check_reservations;
pub(crate) use i7_links::check_links;

/// The oracles that only fleets have.
#[derive(Debug, Default)]
pub(crate) struct FleetOracles {
    pub(crate) reported: i5_unknown::ReportedNodes,
    pub(crate) closed: closed::ClosedOracle,
    pub(crate) places: LastPlacements,
    pub(crate) brakes: brakes::BrakeOracle,
}
