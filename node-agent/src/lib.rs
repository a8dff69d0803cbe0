//! The node agent of CODECO: the DaemonSet's process, its node sources and its runtimes.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod agent;
pub mod give;
mod grpc;
pub mod guard;
mod kubernetes;
pub mod once;
pub mod program;
pub mod replica;
pub mod runtime;
pub mod scheduler;
