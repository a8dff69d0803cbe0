//! A home's inputs, derived from gossip: clusters as their leads report them, possible keepers, and other
//! homes.

use std::collections::{BTreeMap, BTreeSet};

use codeco_membership::{Liveness, View, Views};
use codeco_protocol::coordinate::Coordinate;
use codeco_protocol::ids::{ClusterName, Identity, MemberId};
use codeco_protocol::units::{BootTime, Micros};

use crate::home::{Claim, ClusterFacts, PeerOverview};

/// A member's knowledge of its connections to other members.
pub trait PeerConnectivity {
    /// Returns `true` if control messages can be sent to `other` now.
    fn has_session(&self, other: &Identity) -> bool;
    /// Returns the assumed liveness of a member.
    fn liveness(&self, other: MemberId) -> Option<Liveness>;
    /// Returns the round-trip time to a member, if it is connected.
    fn round_trip(&self, other: MemberId) -> Option<Micros>;
    /// Returns the network coordinate that a member has published.
    fn point(&self, other: MemberId) -> Option<Coordinate>;
}

/// Returns the clusters sorted by name, each as described by its lead with the highest term. A description is
/// valid only from a member of that cluster, and only under that member's own term.
#[must_use]
pub fn clusters_of(
    views: &Views,
    own: &View,
    reach: &impl PeerConnectivity,
    now: BootTime,
) -> Vec<ClusterFacts> {
    let mut clusters: BTreeMap<ClusterName, ClusterFacts> = BTreeMap::new();
    for view in views.cluster_publishers().chain(std::iter::once(own)) {
        let Some(fact) = view.cluster() else { continue };
        let lead = view.identity.id;
        if view.identity.cluster() != Some(&fact.cluster) || fact.term.owner != lead {
            continue;
        }
        if clusters.get(&fact.cluster).is_some_and(|known| known.term >= fact.term) {
            continue;
        }
        let here = view.identity == own.identity;
        let alive = matches!(reach.liveness(lead), Some(Liveness::Alive | Liveness::Suspect));
        clusters.insert(
            fact.cluster.clone(),
            ClusterFacts {
                name: fact.cluster.clone(),
                lead,
                term: fact.term,
                capacity: fact.capacity.clone(),
                free: fact.free.clone(),
                labels: fact.labels.iter().cloned().collect(),
                round_trip: if here { Some(Micros(0)) } else { reach.round_trip(lead) },
                coordinate: reach.point(lead),
                age: view.age(now),
                traits: fact.traits.clone(),
                reachable: here || (alive && reach.has_session(&view.identity)),
            },
        );
    }
    clusters.into_values().collect()
}

/// Returns the members connected to `own` that could store backups.
#[must_use]
pub fn keepers_of<'a>(
    own: &Identity,
    reached: impl Iterator<Item = &'a Identity>,
    reach: &impl PeerConnectivity,
) -> Vec<MemberId> {
    let mut found: Vec<(bool, MemberId)> = reached
        .filter(|identity| reach.has_session(identity))
        .map(|identity| (identity.cluster().is_some() && identity.cluster() == own.cluster(), identity.id))
        .collect();
    found.sort_unstable();
    found.into_iter().map(|(_, id)| id).collect()
}

/// Like `others`, but computed from the given views of `own`.
#[must_use]
pub fn others_of(
    own: &Identity,
    views: &Views,
    forgotten: BTreeSet<MemberId>,
    reach: &impl PeerConnectivity,
) -> PeerOverview {
    let mut others = PeerOverview { forgotten, ..PeerOverview::default() };
    for view in views.iter() {
        let id = view.identity.id;
        if !matches!(reach.liveness(id), Some(Liveness::Alive | Liveness::Suspect)) {
            continue;
        }
        others.alive.insert(id);
        others.hubs.extend(view.identity.is_hub().then_some(id));
        for app in view.apps() {
            others.holders.entry(app.uid).or_default().push((id, app.epoch));
            if app.epoch.owner == id {
                let (namespace, name) = (app.namespace.clone(), app.name.clone());
                others.claims.push(Claim {
                    namespace,
                    name,
                    uid: app.uid,
                    epoch: app.epoch,
                    deleting: app.deleting,
                });
            }
        }
    }
    others.alive.insert(own.id);
    others
}
