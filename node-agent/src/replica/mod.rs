//! The life cycle of replicas on a node: states, errors and the state machine that guard and runtimes share.

pub(crate) mod containers;
pub(crate) mod copies;
mod error;
mod lease;
pub(crate) mod supervisor;
mod types;

pub(crate) use codeco_protocol::compat::sentences::DEADLINE_EXCEEDED;
pub use error::{LogsError, ResizeError, StartError, StopError, Unavailable};
pub(crate) use lease::Lease;
pub use types::{Exit, KillCause, ReplicaPhase, RunningReplica, RuntimeEvent, RuntimeEventKind};

/// Maximum number of replicas in a runtime, including ended ones.
pub const REPLICA_COUNT_MAX: usize = 1_024;
