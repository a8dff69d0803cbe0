//! Google's machine reassignment problem of the ROADEF/EURO challenge 2012, solved by the search that places workloads.
//!
//! Instances have no network and no energy, so they are a part of what a fleet asks for; but they are large, public, and
//! the best heuristics have been tried on them.

mod files;
mod solve;

pub use files::{FileError, read_assignment, read_model, write_assignment};
pub use solve::{Answer, Limits, solve};
