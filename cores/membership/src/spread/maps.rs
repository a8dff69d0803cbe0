//! Compares versions of fact maps, to find the maps of a cluster's members that a peer lacks. A map holds all
//! facts of one member, its owner; a delta holds its changes between two versions.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::gossip::{Delta, FactScope, LIST_MAX, MapVersion, SealedDelta};
use codeco_protocol::ids::{ClusterName, MemberId};

use crate::{View, Views};

/// Number of entries by which [`PeerVersions`] grows.
const GROWTH: usize = 8;

/// The version of each map that one peer has. A lead holds one for every node, each with an entry for every
/// node, so it is a sorted list: a tree takes almost twice the memory.
#[derive(Debug, Default)]
pub struct PeerVersions(Vec<(MemberId, MapVersion)>);

impl PeerVersions {
    /// Returns the version of the map of `owner`; the lowest if the peer has none.
    #[must_use]
    pub fn of(&self, owner: MemberId) -> MapVersion {
        self.position(owner).map_or_default(|index| self.0[index].1)
    }

    /// Returns the number of maps.
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Records a version. New owners beyond [`LIST_MAX`] are ignored.
    pub fn record(&mut self, owner: MemberId, version: MapVersion) {
        match self.position(owner) {
            Ok(index) => self.0[index].1 = version,
            Err(_) if self.0.len() >= LIST_MAX => {}
            Err(index) => {
                if self.0.len() == self.0.capacity() {
                    self.0.reserve_exact(GROWTH.max(self.0.len() / 8));
                }
                self.0.insert(index, (owner, version));
            }
        }
    }

    fn position(&self, owner: MemberId) -> Result<usize, usize> {
        self.0.binary_search_by_key(&owner, |(known, _)| *known)
    }
}

/// Returns `true` if a map at version `theirs` is older than one at version `ours`.
#[must_use]
pub fn is_behind(theirs: MapVersion, ours: MapVersion) -> bool {
    theirs.life < ours.life || (theirs.life == ours.life && theirs.version < ours.version)
}

fn of_cluster<'a>(views: &'a Views, cluster: Option<&'a ClusterName>) -> impl Iterator<Item = &'a View> {
    views.iter().filter(move |view| view.identity.cluster() == cluster)
}

/// Returns the locally known version of each map of a cluster, including this member's own.
#[must_use]
pub fn versions(
    own: (MemberId, MapVersion),
    cluster: Option<&ClusterName>,
    views: &Views,
) -> Vec<(MemberId, MapVersion)> {
    let others = of_cluster(views, cluster).map(|view| (view.identity.id, view.map_version()));
    std::iter::once(own).chain(others).take(LIST_MAX).collect()
}

/// The latest version of each member's map, ordered by time of change, so that a reader visits only the maps
/// that changed since its last visit. Each member appears once.
#[derive(Debug, Default)]
pub struct MapChangeLog {
    last: u64,
    by_number: BTreeMap<u64, (MemberId, MapVersion)>,
    number_of: BTreeMap<MemberId, u64>,
}

impl MapChangeLog {
    /// Records that a member's map has reached `version`. Returns the sequence number of this change.
    pub fn record(&mut self, member: MemberId, version: MapVersion) -> u64 {
        self.last += 1;
        if let Some(before) = self.number_of.insert(member, self.last) {
            self.by_number.remove(&before);
        }
        self.by_number.insert(self.last, (member, version));
        self.last
    }

    /// Forgets a member.
    pub fn forget(&mut self, member: MemberId) {
        if let Some(number) = self.number_of.remove(&member) {
            self.by_number.remove(&number);
        }
    }

    /// Returns the number of the last change.
    #[must_use]
    pub fn last(&self) -> u64 {
        self.last
    }

    /// Returns the maps that changed after change `since` and are newer than in `peer_versions`.
    #[must_use]
    pub fn newer_than_peer(
        &self,
        since: u64,
        peer: MemberId,
        peer_versions: &PeerVersions,
    ) -> Vec<(MemberId, MapVersion)> {
        let lacks = |(owner, local): &(MemberId, MapVersion)| {
            *owner != peer && is_behind(peer_versions.of(*owner), *local)
        };
        let changed = self.by_number.range(since.saturating_add(1)..).map(|(_, changed)| *changed);
        changed.filter(lacks).take(LIST_MAX).collect()
    }
}

/// Returns one delta for each map in `wants` that is newer than in `peer_versions`.
#[must_use]
pub fn requested_deltas(
    cluster: Option<&ClusterName>,
    views: &Views,
    wants: &BTreeSet<MemberId>,
    peer_versions: &PeerVersions,
) -> Vec<SealedDelta> {
    let wanted = wants.iter().filter_map(|owner| views.get(*owner));
    let ours = wanted.filter(|view| view.identity.cluster() == cluster);
    ours.filter_map(|view| {
        let (local, at_peer) = (view.map_version(), peer_versions.of(view.identity.id));
        let from = if at_peer.life == local.life { at_peer.version } else { 0 };
        // Only signed facts are forwarded: `sealed` is `None` if the owner sent them unsigned.
        let sealed = is_behind(at_peer, local).then(|| view.sealed(from)).flatten();
        // The map of an owner that does not renew its old facts may begin again before the peer's version.
        sealed.filter(|sealed| !sealed.delta.facts.is_empty() && sealed.delta.to > from)
    })
    .collect()
}

/// Returns `true` if a delta may change facts of fleet-wide scope.
#[must_use]
pub fn concerns_all(delta: &Delta) -> bool {
    // The first delta of a life replaces all earlier facts.
    delta.from == 0 || delta.facts.iter().any(|(key, ..)| FactScope::of(key) == FactScope::Fleet)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_versions_keep_the_last_version_of_a_bounded_number_of_owners() {
        let version = |version| MapVersion { life: 1, version };
        let mut versions = PeerVersions::default();
        for owner in (1..=LIST_MAX as u128).rev() {
            versions.record(MemberId(owner), version(1));
        }
        versions.record(MemberId(0), version(1));
        versions.record(MemberId(7), version(2));
        assert_eq!(versions.count(), LIST_MAX);
        let found = [0, 6, 7].map(|owner| versions.of(MemberId(owner)));
        assert_eq!(found, [MapVersion::default(), version(1), version(2)]);
    }
}
