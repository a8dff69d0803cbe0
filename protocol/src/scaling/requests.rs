//! The requests that scalers make within their cluster.

use bincode::{Decode, Encode};

use crate::channels::ServiceKey;
use crate::ids::{AppUid, ReplicaId, ServiceName};
use crate::token::Token;

/// Maximum number of probes in one request, so that those with the longest names fit.
pub const PROBES_MAX: usize = 16;

/// A request between a lead and a node of its cluster. New variants must be appended.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum ScalingRequest {
    /// The lead asks for one sample of each probe. The answer is JSON.
    Sample(Vec<Probe>),
    /// The lead asks a voter to fetch a history from it, and to keep that.
    Keep(HistoryName),
    /// Asks for a history. The answer is empty if the receiver has none.
    History(HistoryName),
}

/// A measurement that a node takes.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Probe {
    /// The CPU time of a copy.
    Cpu(ReplicaId, Token),
    /// The working set of a copy.
    Memory(ReplicaId, Token),
    /// The time for which connections of channels have been open to the node's copies of a service.
    Connections(ServiceKey),
    /// The bits that those connections have carried.
    Traffic(ServiceKey),
    /// A metric that a copy serves.
    Metric {
        /// The replica.
        replica: ReplicaId,
        /// The token of its copy.
        token: Token,
        /// The metric's name.
        name: String,
        /// The copy's port.
        port: u16,
        /// The path of the request.
        path: String,
    },
}

/// The name of the history of one service's load.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct HistoryName {
    /// The application.
    pub app: AppUid,
    /// The service.
    pub service: ServiceName,
    /// A hash of the signal and of the length of a step. Loads of another signal say nothing about this one.
    pub signal: u64,
}
