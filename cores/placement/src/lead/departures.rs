//! Nodes that are about to leave the cluster, or have left it: cordoned, deleted in Kubernetes, or forgotten.
//!
//! A deleted Node proves nothing about its pods, whose kubelet may only be cut off. So the node is forgotten only
//! after its lease has been waited out, and not while that would loosen a replica from its data or from a copy
//! that needs no lease. Like any forgotten node it joins again by asking for a lease.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::gossip::FORGOTTEN_NODES_MAX;
use codeco_protocol::ids::{NodeId, ReplicaId};
use codeco_protocol::taints::DELETED;
use codeco_protocol::units::{BootTime, Micros};

use super::{Lead, LeadNote, LeadOutput, Mandate};

/// The prospect that a node stays in its cluster, from the best to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    /// Nothing says that it will leave.
    Staying,
    /// It is cordoned or draining.
    Leaving,
    /// It was forgotten, or its Node is deleted.
    Gone,
}

/// The lead's knowledge of nodes that have left.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Departures {
    /// The latest nodes that were forgotten and have not joined again, oldest first. They follow from the records.
    forgotten: Vec<NodeId>,
    /// The lost members whose Nodes are deleted, each with `true` once an event has said why it is kept.
    deleted: BTreeMap<NodeId, bool>,
}

impl Departures {
    pub(super) fn on_forgotten(&mut self, node: NodeId) {
        self.on_joined(node);
        if self.forgotten.len() == FORGOTTEN_NODES_MAX {
            self.forgotten.remove(0);
        }
        self.forgotten.push(node);
    }

    /// Notes that a node has joined, or answers again.
    pub(super) fn on_joined(&mut self, node: NodeId) {
        self.forgotten.retain(|other| *other != node);
        self.deleted.remove(&node);
    }

    pub(super) fn on_new_term(&mut self) {
        self.deleted.clear();
    }
}

impl Lead {
    /// Returns the latest nodes that were forgotten and have not joined again, oldest first.
    pub fn forgotten_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.departures.forgotten.iter().copied()
    }

    /// Returns the prospect that `node` stays.
    #[must_use]
    pub fn standing(&self, node: NodeId) -> Standing {
        let facts = self.members.get(&node).and_then(|member| member.facts.as_ref());
        let is_gone = self.departures.forgotten.contains(&node)
            || self.departures.deleted.contains_key(&node)
            || facts.is_some_and(|facts| facts.taints.iter().any(|taint| taint.key == DELETED));
        match facts {
            _ if is_gone => Standing::Gone,
            Some(facts) if facts.is_leaving() => Standing::Leaving,
            _ => Standing::Staying,
        }
    }

    /// Returns `true` once the living nodes have had time to report in this term.
    pub(crate) fn has_heard_nodes(&self, now: BootTime) -> bool {
        self.ready || now >= self.leading_since + Micros(self.config.pace().duration.0 / 2)
    }

    /// Replaces the list of deleted Nodes. Only lost members count: a living one reports the deletion itself.
    pub(super) fn set_deleted_nodes(&mut self, nodes: BTreeSet<NodeId>) {
        let known = std::mem::take(&mut self.departures.deleted);
        let lost = nodes.into_iter().filter(|node| self.members.get(node).is_some_and(|member| member.lost));
        self.departures.deleted = lost.map(|node| (node, known.get(&node) == Some(&true))).collect();
    }

    /// Forgets the members whose Nodes are deleted, as far as that is safe.
    pub(super) fn forget_deleted_nodes(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        for node in self.departures.deleted.keys().copied().collect::<Vec<_>>() {
            let Some(member) = self.members.get(&node).filter(|member| member.is_waited_out()) else {
                continue;
            };
            let name = member.name.clone();
            let waiting = self.mandates.iter().find(|(replica, m)| self.depends_on(replica, m, node));
            if let Some(replica) = waiting.map(|(replica, _)| replica.clone()) {
                if self.departures.deleted.insert(node, true) == Some(false) {
                    out.push(LeadOutput::Note(LeadNote::DeletedNodeKept(name, replica)));
                }
            } else {
                self.remove_member(now, node, out);
                out.push(LeadOutput::Note(LeadNote::NodeDeleted(name)));
            }
        }
    }

    /// Returns `true` if only an operator's word may end the replica's wait for `node`.
    fn depends_on(&self, replica: &ReplicaId, m: &Mandate, node: NodeId) -> bool {
        let has_its_data = m.data_node().is_some_and(|data| data.id == node) && self.tie(m).is_some();
        (has_its_data && !m.recalled)
            || (m.holds.unleased && self.nodes_with_possible_copy(replica).contains(&node))
    }
}
