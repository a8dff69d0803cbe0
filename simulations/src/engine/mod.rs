//! The parts that every level of the simulator shares: event queue, clocks, event log, runtime, and invariant
//! checks.

pub(crate) mod clock;
pub(crate) mod invariant;
pub(crate) mod log;
pub(crate) mod memory;
pub(crate) mod queue;
pub(crate) mod replay;
pub(crate) mod runtime;
pub(crate) mod seeds;
