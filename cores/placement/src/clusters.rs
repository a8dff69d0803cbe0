//! A home's inputs, derived from gossip: clusters as their leads report them, possible keepers, and other
//! homes.

use std::collections::BTreeSet;

use codeco_membership::sites::{NEIGHBOURS_DEFAULT, position};
use codeco_membership::{Liveness, View, Views};
use codeco_protocol::coordinate::Coordinate;
use codeco_protocol::demands::CLUSTER_LABEL;
use codeco_protocol::gossip::ClusterFact;
use codeco_protocol::ids::{Identity, MemberId};
use codeco_protocol::units::{BootTime, Micros};

use crate::facts::leaders;
use crate::home::{AppsVersion, ClusterFacts, Home, PeerChanges, PeerOverview};

/// A member's knowledge of its connections to other members.
pub trait PeerConnectivity {
    /// Returns `true` if control messages can be sent to `other` now.
    fn has_session(&self, other: &Identity) -> bool;
    /// Returns the assumed liveness of a member.
    fn liveness(&self, other: MemberId) -> Option<Liveness>;
    /// Returns the round-trip time to a member, if it is connected.
    fn round_trip(&self, other: MemberId) -> Option<Micros>;
    /// Returns the network coordinate that a member has published.
    fn coordinate(&self, other: MemberId) -> Option<Coordinate>;
}

/// Returns the clusters sorted by name, each as its leader describes it.
#[must_use]
pub fn clusters_of(
    views: &Views,
    own: &View,
    connectivity: &impl PeerConnectivity,
    now: BootTime,
) -> Vec<ClusterFacts> {
    let describe = |(view, fact): (&View, &ClusterFact)| {
        let lead = view.identity.id;
        let is_own_view = view.identity == own.identity;
        let is_alive = matches!(connectivity.liveness(lead), Some(Liveness::Alive | Liveness::Suspect));
        let name_label = (CLUSTER_LABEL.to_owned(), fact.cluster.to_string());
        ClusterFacts {
            name: fact.cluster.clone(),
            lead,
            term: fact.term,
            capacity: fact.capacity.clone(),
            free: fact.free.clone(),
            labels: fact.labels.iter().cloned().chain([name_label]).collect(),
            round_trip: if is_own_view { Some(Micros(0)) } else { connectivity.round_trip(lead) },
            coordinate: connectivity.coordinate(lead),
            age: view.age(now),
            traits: fact.traits.clone(),
            carbon: view.carbon().cloned().map(std::sync::Arc::new),
            taint: None,
            reachable: is_own_view || (is_alive && connectivity.has_session(&view.identity)),
        }
    };
    leaders(views.cluster_publishers().chain([own])).into_values().map(describe).collect()
}

/// Returns the members connected to `own` that could store backups. Members of its own cluster come last.
#[must_use]
pub fn keepers_of<'a>(
    own: &Identity,
    peers: impl Iterator<Item = &'a Identity>,
    connectivity: &impl PeerConnectivity,
) -> Vec<MemberId> {
    let mut candidates: Vec<&Identity> =
        peers.filter(|identity| connectivity.has_session(identity)).collect();
    // Many are in the order of the ring of sites, so that consecutive ones are connected to each other.
    let are_many = candidates.len() > NEIGHBOURS_DEFAULT;
    candidates.sort_by_cached_key(|identity| {
        let is_in_own_cluster = identity.cluster().is_some() && identity.cluster() == own.cluster();
        (is_in_own_cluster, identity.cluster().filter(|_| are_many).map(position), identity.id)
    });
    candidates.into_iter().map(|identity| identity.id).collect()
}

/// Collects from the gossip views of `own` which other members are alive, and which applications they store
/// or claim as home. A suspected member counts as alive. `forgotten` is passed through unchanged.
#[must_use]
pub fn others_of(
    own: &Identity,
    views: &Views,
    forgotten: BTreeSet<MemberId>,
    connectivity: &impl PeerConnectivity,
) -> PeerOverview {
    let mut others = members_of(own, views, forgotten, connectivity);
    for view in views.iter() {
        if others.alive.contains(&view.identity.id) {
            view.apps().for_each(|app| others.add_app(view.identity.id, app));
        }
    }
    others
}

/// Like [`others_of`], but reads the applications only of members for which `home` has another version.
#[must_use]
pub fn peer_changes_of(
    home: &Home,
    own: &Identity,
    views: &Views,
    forgotten: BTreeSet<MemberId>,
    connectivity: &impl PeerConnectivity,
) -> PeerChanges {
    let members = members_of(own, views, forgotten, connectivity);
    let changed = views.iter().filter(|view| {
        members.alive.contains(&view.identity.id)
            && home.apps_version_of(view.identity.id) != Some(apps_version(view))
    });
    let apps =
        changed.map(|view| (view.identity.id, apps_version(view), view.apps().cloned().collect())).collect();
    PeerChanges { members, apps }
}

/// Returns a value that changes whenever the applications in a view do.
#[must_use]
pub fn apps_version(view: &View) -> AppsVersion {
    (view.map_version().life, view.changes())
}

/// Like [`others_of`], but without applications.
#[must_use]
pub fn members_of(
    own: &Identity,
    views: &Views,
    forgotten: BTreeSet<MemberId>,
    connectivity: &impl PeerConnectivity,
) -> PeerOverview {
    let is_alive = |member: &&Identity| {
        matches!(connectivity.liveness(member.id), Some(Liveness::Alive | Liveness::Suspect))
    };
    let alive: Vec<&Identity> = views.iter().map(|view| &view.identity).filter(is_alive).collect();
    let is_outside = |member: &Identity| member.cluster().is_none() || member.cluster() != own.cluster();
    PeerOverview {
        alive: alive.iter().map(|member| member.id).chain([own.id]).collect(),
        hubs: alive.iter().filter(|member| member.is_hub()).map(|member| member.id).collect(),
        outside: alive.iter().filter(|member| is_outside(member)).map(|member| member.id).collect(),
        forgotten,
        ..PeerOverview::default()
    }
}

#[cfg(test)]
pub(crate) mod tests;
