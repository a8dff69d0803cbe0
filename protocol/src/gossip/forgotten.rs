//! The nodes that a cluster has removed, as its lead publishes them for members that were away at the time.

use crate::extension::{Content, numbers};
use crate::ids::NodeId;

/// Maximum number of removed nodes that a cluster remembers. The latest are kept.
pub const FORGOTTEN_NODES_MAX: usize = 64;

/// The nodes that were removed from the publisher's cluster and have not joined it again.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ForgottenNodes {
    /// The ids, 16 bytes each.
    #[prost(bytes = "vec", tag = "1")]
    ids: Vec<u8>,
}

impl Content for ForgottenNodes {
    const NUMBER: u16 = numbers::FORGOTTEN_NODES;
}

impl ForgottenNodes {
    /// Lists `nodes`.
    #[must_use]
    pub fn of(nodes: impl Iterator<Item = NodeId>) -> Self {
        Self { ids: nodes.flat_map(|node| node.0.to_be_bytes()).collect() }
    }

    /// Returns the nodes, [`FORGOTTEN_NODES_MAX`] at most.
    #[must_use]
    pub fn read(&self) -> Vec<NodeId> {
        let (ids, _) = self.ids.as_chunks::<16>();
        ids.iter()
            .take(FORGOTTEN_NODES_MAX)
            .map(|id| crate::ids::MemberId(u128::from_be_bytes(*id)))
            .collect()
    }
}
