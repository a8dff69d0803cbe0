//! Fleet-wide names. A node uses short names for itself and its cluster's nodes, but users read the answers
//! of many clusters side by side.

use codeco_membership::View;
use codeco_protocol::api::{
    ActorView, DecisionLevel, DecisionView, EventView, LinkView, RunView, ServiceEndpointView, TrafficView,
};
use codeco_protocol::ids::ClusterName;

/// Returns the display name of a member: `CLUSTER/NODE`, or the name of a hub.
pub(in crate::acm) fn display_name(view: &View) -> String {
    let name = view.member().map_or("", |member| &member.name);
    view.identity.cluster().map_or_else(|| name.to_owned(), |cluster| format!("{cluster}/{name}"))
}

/// An item in a node's answer whose short names can be made fleet-wide.
pub(super) trait QualifyNames {
    /// Qualifies the names in this item, which `node` of `cluster` reported.
    fn qualify_names(&mut self, cluster: &ClusterName, node: &str);
}

impl QualifyNames for ActorView {
    fn qualify_names(&mut self, cluster: &ClusterName, node: &str) {
        self.member = format!("{cluster}/{node}");
    }
}

impl QualifyNames for LinkView {
    fn qualify_names(&mut self, cluster: &ClusterName, node: &str) {
        self.from = format!("{cluster}/{node}");
    }
}

impl QualifyNames for TrafficView {
    fn qualify_names(&mut self, cluster: &ClusterName, node: &str) {
        self.node = format!("{cluster}/{node}");
    }
}

impl QualifyNames for ServiceEndpointView {
    fn qualify_names(&mut self, cluster: &ClusterName, node: &str) {
        self.node = format!("{cluster}/{node}");
    }
}

impl QualifyNames for RunView {
    fn qualify_names(&mut self, cluster: &ClusterName, node: &str) {
        self.node = format!("{cluster}/{node}");
    }
}

impl QualifyNames for EventView {
    fn qualify_names(&mut self, cluster: &ClusterName, _: &str) {
        // The event may be one that the node keeps for its lead.
        self.member = format!("{cluster}/{}", self.member);
        if self.object.kind == "Node" {
            qualify(&mut self.object.name, cluster);
        }
    }
}

impl QualifyNames for DecisionView {
    fn qualify_names(&mut self, cluster: &ClusterName, node: &str) {
        self.member.get_or_insert_with(|| format!("{cluster}/{node}"));
        // Only a decision among nodes contains node names.
        if self.level != DecisionLevel::Node {
            return;
        }
        let filtered_names = self.filters.iter_mut().flat_map(|filter| &mut filter.candidates);
        let candidate_names = self.candidates.iter_mut().map(|candidate| &mut candidate.name);
        let names = candidate_names.chain(filtered_names).chain(&mut self.chosen).chain(&mut self.runner_up);
        names.for_each(|name| qualify(name, cluster));
    }
}

/// Rewrites a node name as `CLUSTER/NODE`. A short node name contains no slash.
fn qualify(name: &mut String, cluster: &ClusterName) {
    if !name.contains('/') {
        *name = format!("{cluster}/{name}");
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::{EventObject, EventType};
    use codeco_protocol::units::WallTime;

    use super::*;

    fn event(kind: &str, name: &str) -> EventView {
        EventView {
            at: WallTime(0),
            kind: EventType::Normal,
            reason: "NodeJoined".into(),
            object: EventObject { kind: kind.into(), name: name.into(), namespace: None },
            member: "node-1".into(),
            message: String::new(),
            count: 1,
            first_at: WallTime(0),
        }
    }

    #[test]
    fn events_qualify_only_short_node_names() {
        let cluster = ClusterName::new("edge-1").unwrap();
        // The object's kind, its name as reported, and its name afterwards.
        for (kind, name, expected) in [
            ("Node", "node-2", "edge-1/node-2"),
            ("Node", "edge-1/node-2", "edge-1/node-2"),
            ("Replica", "web/origin-0", "web/origin-0"),
            ("Cluster", "edge-1", "edge-1"),
        ] {
            let mut qualified = event(kind, name);
            qualified.qualify_names(&cluster, "node-1");
            assert_eq!(
                (qualified.object.name.as_str(), qualified.member.as_str()),
                (expected, "edge-1/node-1")
            );
        }
    }
}
