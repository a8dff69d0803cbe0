//! The invariants, one per file. An oracle is a checker that observes events as they happen and keeps the
//! state it needs to check the next step.

mod brakes;
mod closed;
mod i1_promises;
mod i2_single;
mod i3_replay;
mod i4_reservations;
mod i5_unknown;
mod i6_stops;
mod i7_links;
mod i8_converges;
mod queues;
mod tombstones;
mod views;

use std::collections::BTreeSet;

use codeco_protocol::ids::AppUid;

pub(crate) use brakes::{BrakeOracle, NodeReportSummary};
pub(crate) use i1_promises::check_promises;
pub(crate) use i4_reservations::check_reservations;
pub(crate) use i7_links::check_links;

/// The invariant checkers of one run.
#[derive(Debug, Default)]
pub(crate) struct Oracles {
    pub(crate) single: i2_single::SingleCopyOracle,
    pub(crate) reported: i5_unknown::ReportedNodes,
    pub(crate) stops: i6_stops::StopOracle,
    pub(crate) deleted: tombstones::TombstoneOracle,
    pub(crate) closed: closed::ClosedOracle,
    pub(crate) places: i6_stops::LastPlacements,
    pub(crate) brakes: brakes::BrakeOracle,
    /// Drawn applications whose copies may rightly run twice or be stopped, because they have had two homes at once
    /// or start without asking theirs. They must only converge.
    pub(crate) excused: BTreeSet<AppUid>,
}
