//! The deterministic simulator: CODECO's cores in one thread, in virtual time, from one seed.
//!
//! One engine runs three kinds of simulation, called levels. Each leaves out parts of the product to search
//! the rest more deeply:
//!
//! | level | runs | searches |
//! |---|---|---|
//! | [`fleet`] | placement and membership, with simulated connections and disks | scenarios of whole fleets |
//! | [`schedules`] | placement only | crashes between any two outputs; lost, repeated and late messages |
//! | [`membership`] | membership only | failure detection and gossip among thousands of members |
//!
//! No run depends on a clock, a thread id or a hash map's order: the same seed gives the same event log to
//! the byte.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod engine;
pub mod fleet;
mod generator;
pub mod membership;
mod operations;
mod oracles;
mod places;
mod ranges;
pub mod schedules;
mod sources;
mod usage;

pub use engine::invariant::{Invariant, Violation};
pub use engine::memory::peak_megabytes;
pub use engine::tally::Tally;
pub use generator::{Drawn, Focus, Generator, Order};
pub use oracles::{Acknowledged, Answer, Request};
