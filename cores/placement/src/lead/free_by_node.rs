//! A cache of each node's free resources, computed once when many replicas are placed in the same step.

use std::collections::BTreeMap;

use codeco_protocol::ids::NodeId;
use codeco_protocol::resources::Resources;

use super::constraints::{NodeRequest, Occupant, copies_of};
use super::node_loads::NodeLoads;
use super::{Lead, Member};

/// The free resources of each node, and its expected load if profiles are in use.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct FreeByNode {
    free: BTreeMap<NodeId, Resources>,
    loads: Option<NodeLoads>,
}

impl FreeByNode {
    pub(super) fn loads(&self) -> Option<&NodeLoads> {
        self.loads.as_ref()
    }

    /// Returns the free resources of a node after subtracting `uncached`, copies that the cache does not
    /// include. `as_replica_of` gives what one replica takes from a node of that capacity.
    pub(super) fn left_on<'a>(
        &self,
        node: NodeId,
        member: &Member,
        uncached: impl Iterator<Item = &'a Occupant<'a>>,
    ) -> Resources {
        let (Some(free), Some(facts)) = (self.free.get(&node), &member.facts) else {
            return Resources::default();
        };
        free.minus(&Resources::of_replicas(uncached.map(|other| other.resources), &facts.capacity))
    }
}

impl Lead {
    /// Counts a replica that has just been given a promise on `node`.
    pub(super) fn count_in(
        &self,
        cache: &mut FreeByNode,
        request: &NodeRequest<'_>,
        node: NodeId,
        promise: &Resources,
    ) {
        let facts = self.members.get(&node).and_then(|member| member.facts.as_ref());
        if let Some((free, facts)) = cache.free.get_mut(&node).zip(facts) {
            *free = free.minus(&promise.as_replica_of(&facts.capacity));
        }
        if let Some(load) = cache.loads.as_mut().and_then(|loads| loads.get_mut(&node)) {
            let expected = self.expected(request.replica, request.context, request.resources);
            load.add(&expected, request.resources, promise);
        }
    }

    /// Computes the free resources of every node. Only the copies of awake mandates (those that may need
    /// work) are subtracted; the others are already in their nodes' reports.
    pub(super) fn free_by_node(&self) -> FreeByNode {
        let mut copies_by_node: BTreeMap<NodeId, Vec<Occupant<'_>>> = BTreeMap::new();
        for copy in copies_of(self.mandates.awake()) {
            copies_by_node.entry(copy.node).or_default().push(copy);
        }
        let copies_on = |node| copies_by_node.get(node).into_iter().flatten();
        let free = self.members.iter().map(|(node, member)| (*node, self.free_of(member, copies_on(node))));
        FreeByNode { free: free.collect(), loads: self.node_loads(None) }
    }
}
