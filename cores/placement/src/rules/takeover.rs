//! A new lead's takeover: before the lead decides, every enrolled member must have reported in its term or
//! been waited out.

use std::collections::BTreeSet;

use codeco_protocol::ids::NodeId;

/// Progress of a takeover.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Takeover {
    silent: BTreeSet<NodeId>,
    waited_out: BTreeSet<NodeId>,
}

impl Takeover {
    /// Starts a takeover in which none of `enrolled` has reported yet.
    #[must_use]
    pub fn of(enrolled: impl IntoIterator<Item = NodeId>) -> Self {
        Self { silent: enrolled.into_iter().collect(), waited_out: BTreeSet::new() }
    }

    /// Records that `node` has reported its copies in the new term.
    pub fn on_reported(&mut self, node: NodeId) {
        self.silent.remove(&node);
        self.waited_out.remove(&node);
    }

    /// Records that all leases of `node` have expired before it reported.
    pub fn on_waited_out(&mut self, node: NodeId) {
        if self.silent.remove(&node) {
            self.waited_out.insert(node);
        }
    }

    /// Returns the members that have neither reported nor been waited out.
    pub fn silent(&self) -> impl Iterator<Item = NodeId> {
        self.silent.iter().copied()
    }

    /// Returns `true` if `node` has reported in this term.
    #[must_use]
    pub fn has_reported(&self, node: NodeId) -> bool {
        !self.silent.contains(&node) && !self.waited_out.contains(&node)
    }

    /// Returns `true` if the lead may decide. Until then no unseen replica counts as lost and no offer is
    /// answered.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.silent.is_empty()
    }

    /// Returns `true` if all members have reported, so no node holds an unseen copy.
    #[must_use]
    pub fn all_reported(&self) -> bool {
        self.silent.is_empty() && self.waited_out.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::MemberId;

    use super::*;

    #[test]
    fn node_that_is_waited_out_completes_the_takeover_but_has_not_reported() {
        let node = MemberId(1);
        let progress = |it: &Takeover| (it.is_complete(), it.has_reported(node), it.all_reported());
        let mut takeover = Takeover::of([node]);
        assert_eq!(progress(&takeover), (false, false, false));
        takeover.on_waited_out(node);
        assert_eq!(progress(&takeover), (true, false, false));
        takeover.on_reported(node);
        assert_eq!(progress(&takeover), (true, true, true));
    }
}
