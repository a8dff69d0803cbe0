//! The last placement of each replica, from which moves are counted.

use std::collections::BTreeMap;

use codeco_protocol::ids::{NodeName, ReplicaId};
use codeco_protocol::token::MandateId;

#[derive(Debug, Default)]
pub(crate) struct LastPlacements(BTreeMap<ReplicaId, (usize, NodeName, MandateId)>);

impl LastPlacements {
    /// Returns the last placement of a replica.
    pub(crate) fn last(&self, replica: &ReplicaId) -> Option<&(usize, NodeName, MandateId)> {
        self.0.get(replica)
    }

    /// Records a placement. Returns two flags: the node changed, and the cluster changed.
    pub(crate) fn placed(
        &mut self,
        replica: &ReplicaId,
        cluster: usize,
        node: &NodeName,
        mandate: MandateId,
    ) -> (bool, bool) {
        let last = self.0.insert(replica.clone(), (cluster, node.clone(), mandate));
        last.map_or((false, false), |last| (last.1 != *node, last.0 != cluster))
    }
}
