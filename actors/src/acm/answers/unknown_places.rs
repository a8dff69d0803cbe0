//! Warnings about the clusters, nodes and groups that a manifest names and the fleet lacks. They may come later.

use std::collections::BTreeSet;

use codeco_fabric::clock::boot_now;
use codeco_protocol::api::{CodecoApp, GROUP_LABEL, Placement, Wave, cluster_label_slip};

use super::fleet::MemberFleet;
use super::rules::cut;
use super::unmatched::suggestion;
use crate::acm::clusters::{cluster_facts, nodes};

/// Maximum number of unknown keys that are looked up in one `values`. Each is compared with all known names, and
/// `cut` tells that there are more.
const KEYS_NAMED_MAX: usize = 128;

/// The names that this member knows.
#[derive(Debug, Default)]
struct Places {
    clusters: BTreeSet<String>,
    /// The nodes that are alive, as `CLUSTER/NODE`.
    nodes: BTreeSet<String>,
    groups: BTreeSet<String>,
}

impl Places {
    /// Returns the reason why a key of `values` is no place.
    fn absence_of(&self, key: &str) -> Option<String> {
        let cluster = key.split_once('/').map_or(key, |(cluster, _)| cluster);
        if !self.clusters.contains(cluster) {
            let meant = suggestion(cluster, self.clusters.iter().map(String::as_str));
            return Some(format!("no cluster is known here by the name {cluster}{meant}"));
        }
        let node = key.strip_prefix(cluster)?.strip_prefix('/').filter(|_| !self.nodes.contains(key))?;
        let neighbours = self.nodes.iter().filter_map(|known| known.strip_prefix(cluster)?.strip_prefix('/'));
        Some(format!("no node {node} of {cluster} is known here{}", suggestion(node, neighbours)))
    }

    fn warnings(&self, placement: &Placement) -> Vec<String> {
        let own =
            placement.services.iter().map(|(name, rules)| (format!("placement.services.{name}"), rules));
        let mut warnings = Vec::new();
        for (path, rules) in std::iter::once(("placement".to_owned(), &placement.all)).chain(own) {
            let keys = rules.values.iter().flatten().map(|(key, _)| key);
            let unknown =
                keys.filter_map(|key| Some(format!("{path}.values.{key}: {}", self.absence_of(key)?)));
            warnings.extend(unknown.take(KEYS_NAMED_MAX));
        }
        for (index, wave) in placement.rollout.iter().flat_map(|rollout| &rollout.waves).enumerate() {
            if let Wave::Group(group) = wave
                && !self.groups.contains(group)
            {
                let meant = suggestion(group, self.groups.iter().map(String::as_str));
                warnings.push(format!(
                    "placement.rollout.waves[{index}]: no known cluster has the label {GROUP_LABEL}={group}{meant}"
                ));
            }
        }
        warnings
    }
}

impl MemberFleet {
    /// Returns warnings about unknown places in a manifest. One with a rollout section also gets those about clusters
    /// whose window or group is misspelt.
    pub(super) fn place_warnings(&self, app: &CodecoApp) -> Vec<String> {
        let Some(placement) = &app.spec.placement else { return Vec::new() };
        let has_values =
            placement.services.values().chain([&placement.all]).any(|rules| rules.values.is_some());
        // The lists of all clusters and nodes are long, and few manifests need them.
        if !has_values && placement.rollout.is_none() {
            return Vec::new();
        }
        let shared_state = &self.member.shared_state;
        let mut places = Places::default();
        let mut warnings = Vec::new();
        for cluster in cluster_facts(shared_state, boot_now()) {
            if placement.rollout.is_some() {
                let slips = cluster.labels.iter().filter_map(|(key, value)| cluster_label_slip(key, value));
                warnings.extend(slips.map(|slip| format!("cluster {}: {slip}", cluster.name)));
            }
            places.groups.extend(cluster.labels.get(GROUP_LABEL).cloned());
            places.clusters.insert(cluster.name.to_string());
        }
        if has_values {
            let names =
                nodes(shared_state).into_iter().map(|node| format!("{}/{}", node.cluster, node.facts.name));
            places.nodes = names.collect();
        }
        cut([places.warnings(placement), warnings].concat())
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::{API_VERSION, load_manifests};

    use super::*;

    fn warnings(placement: &str) -> Vec<String> {
        let text = format!(
            "{{apiVersion: {API_VERSION}, kind: CodecoApp, metadata: {{name: a}}, spec: {{placement: {{each: node, \
             {placement}}}, codecoapp-msspec: [{{serviceName: s, podspec: {{containers: [{{name: c, image: i}}]}}}}]}}}}"
        );
        let places = Places {
            clusters: ["edge-1".to_owned()].into(),
            nodes: ["edge-1/node-1".to_owned()].into(),
            groups: ["canary".to_owned()].into(),
        };
        places.warnings(&load_manifests("a.yaml", &text).unwrap().remove(0).spec.placement.unwrap())
    }

    #[test]
    fn values_for_an_unknown_cluster_or_node_are_warned_of() {
        assert_eq!(warnings("values: {edge-1: {A: b}, edge-1/node-1: {A: c}}"), [""; 0]);
        assert_eq!(
            warnings(
                "values: {edge1: {A: b}}, services: {s: {values: {edge-1/node1: {A: b}, hall/node-1: {A: b}}}}"
            ),
            [
                r#"placement.values.edge1: no cluster is known here by the name edge1; did you mean "edge-1"?"#,
                r#"placement.services.s.values.edge-1/node1: no node node1 of edge-1 is known here; did you mean "node-1"?"#,
                "placement.services.s.values.hall/node-1: no cluster is known here by the name hall",
            ]
        );
    }

    #[test]
    fn wave_of_an_unknown_group_is_warned_of() {
        let warnings = warnings("rollout: {waves: [{group: canary}, {group: canray}, 50%]}");
        let expected = format!(
            r#"placement.rollout.waves[1]: no known cluster has the label {GROUP_LABEL}=canray; did you mean "canary"?"#
        );
        assert_eq!(warnings, [expected]);
    }
}
