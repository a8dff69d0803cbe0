//! The warnings about nodes that are missing from an answer.

use std::collections::BTreeMap;

use codeco_api::fleet::Filter;
use codeco_fabric::peers::InspectError;
use codeco_protocol::api::{NodeStatus, NodeView};
use codeco_protocol::ids::ClusterName;

use super::fleet::MemberFleet;
use super::survey::clusters_are;

/// Returns the warning about a node whose request has failed.
pub(super) fn failure_warning(node: &NodeView, error: &InspectError) -> String {
    let name = format!("{}/{}", node.cluster, node.name);
    match error {
        InspectError::Refused(why) => format!("node {name} is not included: {why}"),
        InspectError::Unreachable(why) => {
            tracing::debug!(node = name, why, "no answer");
            format!("node {name} does not answer")
        }
    }
}

impl MemberFleet {
    /// Drops the nodes that are not heard, so that no request waits for them. Returns one warning for all clusters
    /// that are silent as a whole, and one for each other such node.
    pub(super) async fn drop_silent(&self, filter: &Filter, nodes: &mut Vec<NodeView>) -> Vec<String> {
        let survey = self.survey_of(filter.cluster.as_ref()).await;
        let mut by_cluster: BTreeMap<ClusterName, Vec<NodeView>> = BTreeMap::new();
        for node in nodes.extract_if(.., |node| node.status == NodeStatus::Unknown) {
            by_cluster.entry(node.cluster.clone()).or_default().push(node);
        }
        // The survey has its own warning about these.
        by_cluster.retain(|cluster, _| !survey.unknown.contains_key(cluster));
        let mut whole = Vec::new();
        let mut warnings = Vec::new();
        for (cluster, silent) in &by_cluster {
            let is_heard = self.member.shared_state.own.cluster() == Some(cluster)
                || nodes.iter().any(|node| node.cluster == *cluster);
            if is_heard || filter.node.is_some() {
                warnings
                    .extend(silent.iter().map(|node| format!("node {cluster}/{} is unreachable", node.name)));
            } else {
                whole.push(cluster.as_str());
            }
        }
        if !whole.is_empty() {
            warnings.insert(0, format!("{} unreachable", clusters_are(&whole)));
        }
        warnings
    }
}
