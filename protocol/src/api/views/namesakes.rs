//! Nodes with one name. A machine that is installed anew is a new member under its old name, and its predecessor
//! stays listed until it is forgotten.

use std::collections::BTreeMap;

use super::{NodeStatus, NodeView};

impl NodeView {
    /// Returns a key that sorts the members of one name: those that live come first, then the one heard last.
    #[must_use]
    pub fn absence(&self) -> (bool, u64) {
        (self.status == NodeStatus::Unknown, self.age_ms)
    }

    /// Keeps of each name in each cluster the member that the name means, which is the one that lives.
    pub fn drop_predecessors(nodes: &mut Vec<Self>) {
        let mut meant = BTreeMap::new();
        for (position, node) in nodes.iter().enumerate() {
            let candidate = (node.absence(), position);
            let best = meant.entry((&node.cluster, &node.name)).or_insert(candidate);
            *best = candidate.min(*best);
        }
        let mut is_meant = vec![false; nodes.len()];
        for (_, position) in meant.into_values() {
            is_meant[position] = true;
        }
        let mut is_meant = is_meant.into_iter();
        nodes.retain(|_| is_meant.next() == Some(true));
    }
}
