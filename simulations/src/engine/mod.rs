//! The parts that all simulations share: event queue, clocks, event log, container runtime, and invariant
//! checks.

pub(crate) mod alarm;
pub(crate) mod clock;
pub(crate) mod counts;
pub(crate) mod exemption;
pub(crate) mod invariant;
pub(crate) mod log;
pub(crate) mod memory;
pub(crate) mod placements;
pub(crate) mod ports;
pub(crate) mod probes;
pub(crate) mod queue;
pub(crate) mod replay;
pub(crate) mod runtime;
pub(crate) mod seeds;
pub(crate) mod tally;
