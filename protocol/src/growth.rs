//! The fields by which a home asks one cluster to add a node for replicas that fit nowhere.

use crate::extension::{Content, numbers};
use crate::ids::ReplicaId;

/// Maximum number of replicas for which a cluster asks for nodes at a time.
pub const PLACEHOLDERS_MAX: usize = 32;

/// Field of a bid that refuses a replica: the lead can ask an autoscaler for nodes.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MayGrow {}

impl Content for MayGrow {
    const NUMBER: u16 = numbers::MAY_GROW;
}

/// Field of a bid request: the replicas for which this cluster, and no other, is to grow.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GrowFor {
    /// At most [`PLACEHOLDERS_MAX`] replicas of the request's application.
    #[prost(message, repeated, tag = "1")]
    pub replicas: Vec<WaitingReplica>,
    /// Time in microseconds within which the home asks again, unless it has found a place.
    #[prost(uint64, tag = "2")]
    pub valid_for_us: u64,
}

/// A replica within its application.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct WaitingReplica {
    /// Its service.
    #[prost(string, tag = "1")]
    pub service: String,
    /// Its index.
    #[prost(uint32, tag = "2")]
    pub index: u32,
}

impl Content for GrowFor {
    const NUMBER: u16 = numbers::GROW_FOR;
}

impl GrowFor {
    /// Returns `true` if the cluster is to grow for `replica`.
    #[must_use]
    pub fn names(&self, replica: &ReplicaId) -> bool {
        let mut named = self.replicas.iter().take(PLACEHOLDERS_MAX);
        named.any(|it| it.index == replica.index && it.service == replica.service.as_str())
    }
}
