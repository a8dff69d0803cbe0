//! The home's inputs about clusters, nodes and other members, derived from gossip views.

use std::sync::atomic::Ordering;

use codeco_membership::{Liveness, View};
use codeco_placement::clusters::{PeerConnectivity, clusters_of, keepers_of, others_of};
use codeco_placement::home::{ClusterFacts, HomeInput, PeerOverview, ReportedNode};
use codeco_protocol::coordinate::Coordinate;
use codeco_protocol::ids::{Identity, MemberId};
use codeco_protocol::units::{BootTime, Micros};

use super::home::HomeRef;
use crate::clock::boot_now;
use crate::fabric::SharedState;
use crate::swm::actor::CoreMessage;

impl PeerConnectivity for SharedState {
    fn has_session(&self, other: &Identity) -> bool {
        // The connection of a revoked member stays open for up to a second. If a revoked lead counted as
        // reachable until then, its cluster would be recorded as founded again right after `cluster lost`.
        self.sessions.is_up(other) && !self.transport.trust().is_member_revoked(other.id)
    }

    fn liveness(&self, other: MemberId) -> Option<Liveness> {
        SharedState::liveness(self, other)
    }

    fn round_trip(&self, other: MemberId) -> Option<Micros> {
        self.link(other).map(|link| link.rtt().into())
    }

    fn point(&self, other: MemberId) -> Option<Coordinate> {
        SharedState::point(self, other)
    }
}

/// Sends the home the current clusters, keepers and other members. A restarting home gets them on the next
/// call.
pub fn update_home(commons: &SharedState, home: &HomeRef) {
    let known = [
        HomeInput::Clusters(cluster_facts(commons, boot_now())),
        HomeInput::Keepers(keepers(commons)),
        HomeInput::Peers(others(commons)),
    ];
    let nodes = commons.home_wants_nodes.load(Ordering::Relaxed).then(|| HomeInput::Nodes(nodes(commons)));
    for input in known.into_iter().chain(nodes) {
        let _ = home.try_send(CoreMessage::Input(input));
    }
}

/// Returns the nodes that are alive, with the facts that they report.
pub(super) fn nodes(commons: &SharedState) -> Vec<ReportedNode> {
    let own = commons.own_view(boot_now());
    let seen = |view: &View| {
        let (cluster, facts) = (view.identity.cluster()?.clone(), view.member()?.node.as_ref()?);
        Some(ReportedNode { cluster, id: view.identity.id, facts: facts.clone() })
    };
    let is_alive = |view: &&View| {
        matches!(commons.liveness(view.identity.id), Some(Liveness::Alive | Liveness::Suspect))
    };
    commons.with_views(|views| views.iter().filter(is_alive).chain([&own]).filter_map(seen).collect())
}

/// Returns the clusters known to this process, sorted by name.
#[must_use]
pub fn cluster_facts(commons: &SharedState, now: BootTime) -> Vec<ClusterFacts> {
    let own = commons.own_view(now);
    commons.with_views(|views| clusters_of(views, &own, commons, now))
}

/// Returns the members that could store backups now. Members outside this member's cluster come first.
#[must_use]
pub fn keepers(commons: &SharedState) -> Vec<MemberId> {
    let links = commons.links();
    let reached = links.values().map(|linked| linked.connection.identity());
    keepers_of(&commons.own, reached, commons)
}

/// The other members, and their applications.
#[must_use]
pub fn others(commons: &SharedState) -> PeerOverview {
    let forgotten = commons.forgotten();
    commons.with_views(|views| others_of(&commons.own, views, forgotten, commons))
}
