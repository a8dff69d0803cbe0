//! The hub's observer of fleet membership: turns changes of liveness into events.

use std::net::SocketAddr;
use std::sync::Arc;

use codeco_fabric::evidence::NewEvent;
use codeco_fabric::peers::LinksObserver;
use codeco_fabric::process::Member;
use codeco_membership::Liveness;
use codeco_protocol::api::EventType;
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
        let kind = match liveness {
            Liveness::Alive | Liveness::Left => EventType::Normal,
            Liveness::Suspect | Liveness::Dead => EventType::Warning,
        };
        let name =
            self.member.shared_state.view(member.id).and_then(|view| view.member().map(|f| f.name.clone()));
        // Name a node as `cluster/name`, a hub by its name, and a member of unknown name by its identity.
        let object = match (member.cluster(), name) {
            (Some(cluster), Some(name)) => format!("{cluster}/{name}"),
            (None, Some(name)) => name,
            (_, None) => member.to_string().trim_start_matches('/').to_owned(),
        };
        let message = format!("is {liveness:?} as seen from {}", self.member.name).to_lowercase();
        self.member.events.record(NewEvent {
            kind,
            reason: "MemberChanged",
            object_kind: "Member",
            object,
            message,
        });
    }

    fn on_cut_off(&self, _: bool) {}

    fn on_superseded(&self) {
        self.member.report_superseded("Member", "members refuse it");
    }

    fn on_peer_addresses(&self, _: Vec<SocketAddr>) {}
}
/// Returns `true` if the hub's views show a member as the lead of its cluster: it publishes the cluster's
/// summary under its own term, and no other member does so under a higher one.
pub(super) fn leads_its_cluster(shared_state: &codeco_fabric::peers::SharedState, member: &Identity) -> bool {
    let Some(cluster) = member.cluster() else { return false };
    shared_state.with_views(|views| {
        // Collect the term and id of each member that publishes this cluster's summary under its own term.
        let claimants =
            views.iter().filter(|view| view.identity.cluster() == Some(cluster)).filter_map(|view| {
                let fact = view.cluster()?;
                (fact.cluster == *cluster && fact.term.owner == view.identity.id)
                    .then_some((fact.term, view.identity.id))
            });
        claimants.max().is_some_and(|(_, lead)| lead == member.id)
    })
}
