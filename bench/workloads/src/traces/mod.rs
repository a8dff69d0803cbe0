//! Pods and nodes of a real GPU cluster, and what policies make of them.
//!
//! The files are those of Alibaba's `cluster-trace-gpu-v2023` (1,523 nodes with 6,212 GPUs, some 8,000 pods of which
//! most share a GPU). They are read from a folder and never kept here.

mod play;
mod read;
#[cfg(test)]
mod tests;

pub use play::{Figures, arrivals, play};
pub use read::{Fault, Trace, TraceError, parse_nodes, parse_pods, read};
