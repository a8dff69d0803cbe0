//! The hubs whose actors a member can ask for. Hubs have no connection to each other, but share their nodes.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use codeco_fabric::clock::boot_now;
use codeco_fabric::peers::{ActorRequest, InspectRequest, inspect};
use codeco_fabric::process::Member;
use codeco_membership::Liveness;
use codeco_protocol::ids::MemberId;
use futures::future::join_all;
use serde::{Deserialize, Serialize};

/// Maximum number of nodes that a hub asks for the other hubs. Nodes usually dial all of them.
const NODES_ASKED_MAX: usize = 8;
/// Maximum number of hubs that count of one node's answer.
const HUBS_MAX: usize = 16;

/// A hub, as another member sees it.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct KnownHub {
    name: String,
    id: MemberId,
    is_connected: bool,
}

/// Returns the hubs that gossip has told this member of, the last heard last.
pub(super) fn known(member: &Member) -> Vec<KnownHub> {
    let shared_state = &member.shared_state;
    let now = boot_now();
    let mut hubs: Vec<_> = shared_state.with_views(|views| {
        let hubs = views.iter().filter(|view| view.identity.is_hub());
        hubs.filter_map(|view| Some((view.age(now), view.member()?.name.clone(), view.identity.id))).collect()
    });
    hubs.sort_by_key(|(age, ..)| Reverse(*age));
    let known = |(_, name, id)| KnownHub { name, id, is_connected: shared_state.link(id).is_some() };
    hubs.into_iter().map(known).collect()
}

/// Returns the name of each other hub, and the route that ends at it. Of several with one name, as after a
/// reinstallation, a connected one counts.
pub(in crate::acm) async fn routes_to_hubs(member: &Member) -> BTreeMap<String, Vec<MemberId>> {
    let mut hubs: Vec<(Option<MemberId>, KnownHub)> =
        known(member).into_iter().map(|hub| (None, hub)).collect();
    if member.shared_state.own.is_hub() {
        hubs.extend(known_to_nodes(member).await);
    }
    hubs.retain(|(_, hub)| hub.id != member.shared_state.own.id);
    hubs.sort_by_key(|(_, hub)| hub.is_connected);
    hubs.into_iter().map(|(node, hub)| (hub.name, node.into_iter().chain([hub.id]).collect())).collect()
}

/// Asks a few nodes for their hubs, and returns each with the node that has named it.
async fn known_to_nodes(member: &Member) -> Vec<(Option<MemberId>, KnownHub)> {
    let shared_state = &member.shared_state;
    let mut nodes = Vec::new();
    for (id, link) in shared_state.links().iter() {
        let can_answer = shared_state.liveness(*id) == Some(Liveness::Alive);
        if can_answer && nodes.len() < NODES_ASKED_MAX {
            nodes.push(std::sync::Arc::clone(&link.connection));
        }
    }
    let request = InspectRequest::Actor(ActorRequest::Hubs);
    let answers = join_all(nodes.iter().map(|node| inspect(node, &request))).await;
    let mut hubs = Vec::new();
    // A node that does not answer is named when it is asked for its own actors.
    for (node, answer) in nodes.iter().zip(answers) {
        let named: Option<Vec<KnownHub>> = answer.ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        hubs.extend(named.into_iter().flatten().take(HUBS_MAX).map(|hub| (Some(node.identity().id), hub)));
    }
    hubs
}
