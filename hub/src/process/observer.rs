//! The hub's observer of fleet membership: turns changes of liveness into events.

use std::net::SocketAddr;
use std::sync::Arc;

use codeco_fabric::peers::LinksObserver;
use codeco_fabric::process::Member;
use codeco_membership::Liveness;
use codeco_placement::facts::gossiped_leader;
use codeco_protocol::ids::{Identity, MemberId};

pub(super) struct HubObserver {
    pub(super) member: Arc<Member>,
}

impl LinksObserver for HubObserver {
    /// A hub belongs to no cluster, so it has no lead.
    fn lead(&self) -> Option<MemberId> {
        None
    }

    fn on_liveness_change(&self, member: &Identity, liveness: Liveness) {
        self.member.report_liveness(member.id, liveness);
    }

    fn on_cut_off(&self, _: bool) {}

    fn on_superseded(&self) {
        self.member.report_superseded("Member", "members refuse it");
    }

    fn on_peer_addresses(&self, _: Vec<SocketAddr>) {}
}
/// Returns `true` if the hub's views show a member as the leader of its cluster.
pub(super) fn leads_its_cluster(shared_state: &codeco_fabric::peers::SharedState, member: &Identity) -> bool {
    let Some(cluster) = member.cluster() else { return false };
    let leader = shared_state.with_views(|views| gossiped_leader(views, cluster));
    leader.is_some_and(|rank| rank.term.owner == member.id)
}
