//! A numbered log of changes to the members that a process knows of. A change means that a member's address
//! must be announced again, so gossip sends each peer only the members that changed since it last sent.

use std::collections::BTreeMap;

use codeco_protocol::ids::{ClusterName, Identity, MemberId};

/// A log of changes to members, which keeps the latest change of each.
#[derive(Debug, Default)]
pub(crate) struct Roster {
    // Number of the last change.
    last: u64,
    // The number of each member's latest change.
    by_member: BTreeMap<MemberId, u64>,
    // The members of each cluster, keyed by the number of their latest change.
    by_cluster: BTreeMap<ClusterName, BTreeMap<u64, MemberId>>,
}

impl Roster {
    /// Records a change to a member.
    pub(crate) fn record_change(&mut self, member: &Identity) {
        self.last += 1;
        let before = self.by_member.insert(member.id, self.last);
        let Some(cluster) = member.cluster() else { return };
        if !self.by_cluster.contains_key(cluster) {
            self.by_cluster.insert(cluster.clone(), BTreeMap::new());
        }
        if let Some(members) = self.by_cluster.get_mut(cluster) {
            before.and_then(|before| members.remove(&before));
            members.insert(self.last, member.id);
        }
    }

    /// Returns the number of the last change.
    pub(crate) fn last(&self) -> u64 {
        self.last
    }

    /// Returns `true` if the member changed after the change numbered `since`.
    pub(crate) fn has_changed_since(&self, since: u64, member: MemberId) -> bool {
        self.by_member.get(&member).is_some_and(|number| *number > since)
    }

    /// Returns the members of a cluster that changed after the change numbered `since`.
    pub(crate) fn changed_since(&self, since: u64, cluster: &ClusterName) -> impl Iterator<Item = MemberId> {
        let members = self.by_cluster.get(cluster).into_iter();
        members.flat_map(move |members| members.range(since.saturating_add(1)..)).map(|(_, member)| *member)
    }
}
