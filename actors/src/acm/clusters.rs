//! The home's inputs about clusters, nodes and other members, derived from gossip views.

use std::sync::atomic::Ordering;

use codeco_membership::{Liveness, View};
use codeco_placement::clusters::{PeerConnectivity, clusters_of, keepers_of, others_of};
use codeco_placement::home::{ClusterFacts, HomeInput, PeerOverview, ReportedNode};
use codeco_protocol::coordinate::Coordinate;
use codeco_protocol::ids::{Identity, MemberId};
use codeco_protocol::units::{BootTime, Micros};

use super::home::HomeRef;
use crate::clock::{boot_now, wall_now};
use crate::fabric::SharedState;
use crate::swm::actor::CoreMessage;

impl PeerConnectivity for SharedState {
    fn has_session(&self, other: &Identity) -> bool {
        // The connection of a revoked member stays open for up to a second. A revoked lead must not count as
        // reachable meanwhile: right after `cluster lost`, the home would record again that the cluster has
        // an electorate.
        self.sessions.is_up(other) && !self.transport.trust().is_member_revoked(other.id)
    }

    fn liveness(&self, other: MemberId) -> Option<Liveness> {
        SharedState::liveness(self, other)
    }

    fn round_trip(&self, other: MemberId) -> Option<Micros> {
        self.link(other).map(|link| link.rtt().into())
    }

    fn coordinate(&self, other: MemberId) -> Option<Coordinate> {
        SharedState::point(self, other)
    }
}

/// Sends the home the current clusters, keepers and other members. A restarting home gets them on the next
/// call.
pub fn update_home(shared_state: &SharedState, home: &HomeRef) {
    let inputs = [
        HomeInput::Wall(wall_now()),
        HomeInput::Clusters(cluster_facts(shared_state, boot_now())),
        HomeInput::Keepers(keepers(shared_state)),
        HomeInput::Peers(others(shared_state)),
    ];
    // The list of all nodes is built only if the home has asked for it.
    let nodes =
        shared_state.home_wants_nodes.load(Ordering::Relaxed).then(|| HomeInput::Nodes(nodes(shared_state)));
    for input in inputs.into_iter().chain(nodes) {
        let _ = home.try_send(CoreMessage::Input(input));
    }
}

/// Returns the nodes that are alive, with the facts that they report.
pub(super) fn nodes(shared_state: &SharedState) -> Vec<ReportedNode> {
    let own_view = shared_state.own_view(boot_now());
    let reported_node = |view: &View| {
        let (cluster, facts) = (view.identity.cluster()?.clone(), view.member()?.node.as_ref()?);
        Some(ReportedNode { cluster, id: view.identity.id, facts: facts.clone() })
    };
    let is_alive = |view: &&View| {
        matches!(shared_state.liveness(view.identity.id), Some(Liveness::Alive | Liveness::Suspect))
    };
    shared_state.with_views(|views| {
        views.iter().filter(is_alive).chain([&own_view]).filter_map(reported_node).collect()
    })
}

/// Returns the clusters known to this process, sorted by name.
#[must_use]
pub fn cluster_facts(shared_state: &SharedState, now: BootTime) -> Vec<ClusterFacts> {
    let own_view = shared_state.own_view(now);
    shared_state.with_views(|views| clusters_of(views, &own_view, shared_state, now))
}

/// Returns the members that could store backups now. Members outside this member's cluster come first.
#[must_use]
pub fn keepers(shared_state: &SharedState) -> Vec<MemberId> {
    let links = shared_state.links();
    let connected = links.values().map(|linked| linked.connection.identity());
    keepers_of(&shared_state.own, connected, shared_state)
}

/// Returns an overview of the other members and their applications, and of members that an operator has
/// removed ("forgotten").
#[must_use]
pub fn others(shared_state: &SharedState) -> PeerOverview {
    let forgotten = shared_state.forgotten();
    shared_state.with_views(|views| others_of(&shared_state.own, views, forgotten, shared_state))
}
