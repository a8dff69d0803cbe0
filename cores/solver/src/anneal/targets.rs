//! The nodes that each replica could ever fit on: its *targets*.
//!
//! A replica that moves away keeps its transient resources, such as disk space, on its *origin*, its node
//! before the search. That leaves little room for incoming ones. A large replica may then fit on only one or
//! two nodes in a hundred, and a random step would almost never find them.

use super::super::state::State;

/// Maximum length of a replica's list. A replica with more targets finds them by chance.
const TARGETS_MAX: usize = 64;

/// For each replica, the nodes that would have room for it if all their replicas left.
pub(super) struct Targets {
    /// Start and end of each replica's list in `nodes`. The list is empty if there are too many targets to
    /// list.
    ranges: Vec<(u32, u32)>,
    nodes: Vec<u32>,
}

impl Targets {
    pub(super) fn new<const W: usize>(state: &State<W>) -> Self {
        let mut targets = Self { ranges: Vec::with_capacity(state.replicas()), nodes: Vec::new() };
        let rooms = state.max_free();
        for replica in 0..state.replicas() {
            let begin = targets.nodes.len();
            let listed_max = TARGETS_MAX.min(state.nodes() / 2);
            let fitting = (0..state.nodes()).filter(|node| state.could_have(replica, *node, &rooms[*node]));
            targets.nodes.extend(fitting.take(listed_max + 1).map(|node| node as u32));
            match targets.nodes.len() - begin {
                // A replica that fits nowhere else has its origin as its only target.
                0 => targets.nodes.push(state.origin(replica) as u32),
                // There are too many to list.
                count if count > listed_max => targets.nodes.truncate(begin),
                _ => {}
            }
            targets.ranges.push((begin as u32, targets.nodes.len() as u32));
        }
        targets
    }

    /// Returns the replica's possible targets if they are few; otherwise an empty slice.
    #[inline(always)]
    pub(super) fn of(&self, replica: usize) -> &[u32] {
        let (begin, end) = self.ranges[replica];
        &self.nodes[begin as usize..end as usize]
    }
}
