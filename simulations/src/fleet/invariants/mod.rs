//! The invariants of whole fleets, one per file. An oracle is a checker that observes events as they happen and keeps the
//! state it needs to check the next step.

mod brakes;
mod closed;
mod i5_unknown;
mod i8_converges;
mod queues;
mod views;

use crate::engine::placements::LastPlacements;

pub(crate) use brakes::{BrakeOracle, NodeReportSummary};

/// The oracles that only fleets have.
#[derive(Debug, Default)]
pub(crate) struct FleetOracles {
    pub(crate) reported: i5_unknown::ReportedNodes,
    pub(crate) closed: closed::ClosedOracle,
    pub(crate) places: LastPlacements,
    pub(crate) brakes: brakes::BrakeOracle,
}
