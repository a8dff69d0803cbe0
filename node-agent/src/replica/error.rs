//! The errors of runtime operations. A run is one copy of a replica under one fencing token, and an order is
//! a request to start or stop it.

use bincode::{Decode, Encode};
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::messages::Rejection;
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Micros};

/// The runtime could not be reached.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode, thiserror::Error)]
#[error("the runtime of this node does not answer: {reason}; the state of its replicas is unknown, retry")]
pub struct Unavailable {
    /// Description of the failure.
    pub reason: String,
}

impl Unavailable {
    pub(crate) fn new(reason: impl Into<String>) -> Self {
        Self { reason: reason.into() }
    }
}

/// The reason why a replica was not started.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode, thiserror::Error)]
pub enum StartError {
    /// An older run of the replica is not confirmed to have stopped.
    #[error("{replica} still runs under token {running}; stop it first, then start it under the new token")]
    StillRunning {
        /// The replica.
        replica: ReplicaId,
        /// Token of the older run.
        running: Box<Token>,
    },
    /// The order's token is older than one that this node has already acted on.
    #[error("{replica} was not started: its token is older than {known}, which this node has obeyed")]
    Stale {
        /// The replica.
        replica: ReplicaId,
        /// The newer token.
        known: Box<Token>,
    },
    /// A `fence` replica needs a lease.
    #[error(
        "{replica} was not started: it has the `fence` policy and this node holds no lease; extend the lease first"
    )]
    NoLease {
        /// The replica.
        replica: ReplicaId,
        /// End of the last lease, zero if there was none.
        lease_until: BootTime,
    },
    /// The runtime is full.
    #[error(
        "{replica} was not started: the runtime holds {count} replicas already, its limit; stop some first"
    )]
    TooMany {
        /// The replica.
        replica: ReplicaId,
        /// Number of replicas in the runtime, including ended ones.
        count: u32,
    },
    /// The specification is outside the runtime's limits, such as its size or number of containers.
    #[error("{replica} was not started: {reason}")]
    InvalidSpec {
        /// The replica.
        replica: ReplicaId,
        /// The limit and the value found.
        reason: String,
    },
    /// This node's container runtime rejects the replica. Another node may accept it.
    #[error("{replica} was not started here: {reason}")]
    Rejected {
        /// The replica.
        replica: ReplicaId,
        /// The reason for the rejection.
        reason: Rejection,
    },
    /// The runtime could not be reached, and the replica may or may not have started. Retry: `start` is
    /// idempotent.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// The reason why a replica is not confirmed to have stopped.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode, thiserror::Error)]
pub enum StopError {
    /// The order is older than the run. Nothing was changed.
    #[error("{replica} was not stopped: it runs under {running}, which is newer than the order's token")]
    Stale {
        /// The replica.
        replica: ReplicaId,
        /// Token of the run.
        running: Box<Token>,
    },
    /// A process of the replica was still present after the grace period and SIGKILL. The runtime keeps
    /// trying.
    #[error(
        "{replica} is not proven to be stopped after {waited}: a process of it survives SIGKILL (most likely it \
         hangs in the kernel); its resources stay reserved, retry"
    )]
    NotProven {
        /// The replica.
        replica: ReplicaId,
        /// Time for which the caller waited.
        waited: Micros,
    },
    /// The runtime could not be reached, and may or may not be stopping the replica. Retry: `stop` is
    /// idempotent.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// The reason why a changed promise has not taken effect.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ResizeError {
    /// The copy runs on as it was. Retrying does not help.
    #[error("{0}")]
    Refused(String),
    /// The copy may or may not have been resized. Retry: `resize` is idempotent.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// The reason why a log is unavailable.
#[derive(Debug, thiserror::Error)]
pub enum LogsError {
    /// Nothing was ever written under this name, or it was removed since.
    #[error("no log of container {container:?} of {replica} on this node")]
    NotFound {
        /// The replica.
        replica: ReplicaId,
        /// The requested container.
        container: String,
    },
    /// The container has yet to start.
    #[error("{reason}")]
    NotStarted {
        /// The kubelet's words, which name the container.
        reason: String,
    },
    /// The log cannot be read.
    #[error("the log of container {container:?} of {replica} cannot be read: {source}")]
    Read {
        /// The replica.
        replica: ReplicaId,
        /// The container.
        container: String,
        /// The underlying I/O error.
        source: std::io::Error,
    },
}
