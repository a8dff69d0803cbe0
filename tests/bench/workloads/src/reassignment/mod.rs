//! Google's machine reassignment problem of the ROADEF/EURO challenge 2012, solved by the search that places
//! workloads.
//!
//! The instances have no network and no energy, so they cover only part of a fleet's objective. But they are
//! large and public, and the best heuristics have been tried on them.

mod files;
mod solve;

pub use files::{FileError, read_assignment, read_model, write_assignment};
pub use solve::{Answer, Limits, solve};
