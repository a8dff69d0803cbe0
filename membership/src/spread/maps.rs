//! Compares versions of fact maps, to find the maps of a cluster's members that a peer lacks. A map holds all
//! facts of one member, its owner; a delta holds its changes between two versions.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::gossip::{Delta, FactScope, LIST_MAX, MapVersion, SealedDelta};
use codeco_protocol::ids::{ClusterName, MemberId};

use crate::{View, Views};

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
        peer_versions: &BTreeMap<MemberId, MapVersion>,
    ) -> Vec<(MemberId, MapVersion)> {
        let lacks = |(owner, local): &(MemberId, MapVersion)| {
            *owner != peer && is_behind(peer_versions.get(owner).copied().unwrap_or_default(), *local)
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
    peer_versions: &BTreeMap<MemberId, MapVersion>,
) -> Vec<SealedDelta> {
    let wanted = wants.iter().filter_map(|owner| views.get(*owner));
    let ours = wanted.filter(|view| view.identity.cluster() == cluster);
    ours.filter_map(|view| {
        let (local, at_peer) =
            (view.map_version(), peer_versions.get(&view.identity.id).copied().unwrap_or_default());
        let from = if at_peer.life == local.life { at_peer.version } else { 0 };
        // Only signed facts are forwarded: `sealed` is `None` if the owner sent them unsigned.
        let sealed = is_behind(at_peer, local).then(|| view.sealed(from)).flatten();
        sealed.filter(|sealed| !sealed.delta.facts.is_empty())
    })
    .collect()
}

/// Returns `true` if a delta may change facts of fleet-wide scope.
#[must_use]
pub fn concerns_all(delta: &Delta) -> bool {
    // The first delta of a life replaces all earlier facts.
    delta.from == 0 || delta.facts.iter().any(|(key, ..)| FactScope::of(key) == FactScope::Fleet)
}
