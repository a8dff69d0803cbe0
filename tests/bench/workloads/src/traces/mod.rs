//! Replays the pods and nodes of a real GPU cluster against placement policies.
//!
//! The files come from Alibaba's `cluster-trace-gpu-v2023` (1,523 nodes with 6,212 GPUs, and about 8,000
//! pods, most of which share a GPU). They are read from a folder and not stored in the repository.

mod read;
mod run;
#[cfg(test)]
mod tests;

pub use read::{Fault, Trace, TraceError, parse_nodes, parse_pods, read};
pub use run::{TraceStats, arrivals, run_trace};
