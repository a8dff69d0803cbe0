//! The nodes that this member knows from gossip, and their names.

use std::collections::{BTreeMap, BTreeSet};

use codeco_api::fleet::{ApiError, Filter};
use codeco_fabric::clock::boot_now;
use codeco_protocol::api::{NodeView, codes};
use codeco_protocol::ids::{ClusterName, Identity};

use super::fleet::{MemberFleet, error};
use super::node_views::node_view;
use crate::acm::directory::own_node_view;

impl MemberFleet {
    pub(super) fn nodes_now(&self, filter: &Filter) -> Vec<NodeView> {
        self.nodes_among(filter, None)
    }

    /// Returns the matching nodes of the given clusters, or of all.
    pub(super) fn nodes_among(
        &self,
        filter: &Filter,
        clusters: Option<&BTreeSet<ClusterName>>,
    ) -> Vec<NodeView> {
        let (shared_state, now) = (&self.member.shared_state, boot_now());
        let own = own_node_view(shared_state, now);
        let is_selected = |cluster: &ClusterName| {
            filter.cluster.as_ref().is_none_or(|wanted| wanted == cluster)
                && clusters.is_none_or(|clusters| clusters.contains(cluster))
        };
        let mut nodes: Vec<NodeView> = shared_state.with_views(|views| {
            let all =
                views.iter().chain([&own]).filter(|view| view.identity.cluster().is_some_and(is_selected));
            all.filter_map(|view| node_view(shared_state, view, now)).collect()
        });
        nodes.retain(|node| filter.node.as_ref().is_none_or(|name| node.name == *name));
        nodes.sort_by(|a, b| (&a.cluster, &a.name).cmp(&(&b.cluster, &b.name)));
        nodes
    }

    /// Maps certificate identities to display names. Other members know a newly joined member only by its
    /// identity.
    pub(super) fn member_names(&self) -> BTreeMap<String, String> {
        let text_of = |identity_text: &Identity| identity_text.to_string().trim_start_matches('/').to_owned();
        let own = [(text_of(&self.member.shared_state.own), self.member.name.clone())];
        let names = self.member.shared_state.with_views(|views| {
            let named = views.iter().filter_map(|view| {
                let name = &view.member()?.name;
                let full = view.identity.cluster().map_or(name.clone(), |c| format!("{c}/{name}"));
                Some((text_of(&view.identity), full))
            });
            named.collect::<Vec<_>>()
        });
        own.into_iter().chain(names).collect()
    }
}

/// Finds a node by name. A reinstalled machine is a new member with the same name, so the match with the
/// smallest `key` is chosen.
pub(super) fn pick_node<'a, K: Ord>(
    nodes: &'a [NodeView],
    member: &str,
    key: fn(&NodeView) -> K,
) -> Result<&'a NodeView, ApiError> {
    let mut found: Vec<&NodeView> = nodes
        .iter()
        .filter(|node| format!("{}/{}", node.cluster, node.name) == member || node.name.as_str() == member)
        .collect();
    // Keep the best match of each cluster; matches in several clusters are ambiguous.
    found.sort_by_key(|node| (&node.cluster, key(node)));
    found.dedup_by_key(|node| &node.cluster);
    match found.as_slice() {
        [node] => Ok(node),
        [] => Err(error(
            404,
            codes::MEMBER_NOT_FOUND,
            Some(member.into()),
            format!("member {member} is not known here"),
            "`codeco get nodes` lists the members; write a node as CLUSTER/NAME",
        )),
        _ => Err(error(
            422,
            codes::MEMBER_AMBIGUOUS,
            Some(member.into()),
            format!("{} clusters have a node called {member}", found.len()),
            "write it as CLUSTER/NAME",
        )),
    }
}
