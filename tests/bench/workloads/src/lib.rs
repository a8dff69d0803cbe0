//! Workloads of the benchmarks, and the policies of other schedulers that ours is compared with. No product
//! code uses them.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod churn;
pub mod energy;
pub mod mixed;
pub mod packing;
pub mod policies;
pub mod reassignment;
pub mod rebalance;
pub mod traces;
