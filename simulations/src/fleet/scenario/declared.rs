//! The options that a cluster's agents declare, and the cluster's location.

use std::collections::BTreeMap;

use codeco_protocol::api::Quantity;
use codeco_protocol::demands::{Level, NodeTraits};
use codeco_protocol::units::{BitsPerSecond, Bytes};
use serde::{Deserialize, Serialize};

/// The options that a cluster's agents declare, and its location. In a label, `{cluster}` is replaced by the
/// cluster's number and `{node}` by the node's number within it, both from 1.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ClusterShape {
    /// The cluster's location: the label of a node in the network's topology. Random if not given.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub town: Option<String>,
    /// One-way delay of the cluster's access network in milliseconds, added to all traffic into or out of it.
    pub access_ms: f64,
    /// Labels of the cluster.
    pub labels: BTreeMap<String, String>,
    /// Labels of each of its nodes.
    pub node_labels: BTreeMap<String, String>,
    /// Capacity of the cluster's uplink. If not given, it is unknown and carries no channel with guaranteed
    /// bandwidth.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uplink: Option<String>,
    /// Capacity of each node's link. If not given, it is unknown and carries no channel with guaranteed
    /// bandwidth.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub link: Option<String>,
    /// Memory of each node.
    pub memory: String,
    /// Security level of the nodes.
    pub security: String,
    /// Compliance level of the nodes.
    pub compliance: String,
    /// Idle and full-load power of a node in watts, if different from the fleet's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub power_w: Option<(u64, u64)>,
}

impl Default for ClusterShape {
    fn default() -> Self {
        Self {
            town: None,
            access_ms: 0.0,
            labels: BTreeMap::new(),
            node_labels: BTreeMap::new(),
            uplink: None,
            link: None,
            memory: "4Gi".into(),
            security: Level::None.to_string(),
            compliance: Level::None.to_string(),
            power_w: None,
        }
    }
}

/// The declared options of one node, parsed into typed units.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct DeclaredNodeOptions {
    pub(crate) cluster_labels: Vec<(String, String)>,
    pub(crate) labels: Vec<(String, String)>,
    pub(crate) uplink: Option<BitsPerSecond>,
    pub(crate) memory: Bytes,
    pub(crate) traits: NodeTraits,
}

impl ClusterShape {
    /// Returns the declared options of one node. Both numbers start at 1.
    ///
    /// # Errors
    /// Names the invalid field, its value and the expected value.
    pub(crate) fn node_options(&self, cluster: usize, node: usize) -> Result<DeclaredNodeOptions, String> {
        let expand_labels = |labels: &BTreeMap<String, String>| {
            let expand = |text: &String| {
                text.replace("{cluster}", &cluster.to_string()).replace("{node}", &node.to_string())
            };
            labels.iter().map(|(key, value)| (key.clone(), expand(value))).collect()
        };
        let parse_rate = |field: &str, text: &Option<String>| {
            let parsed = text.as_deref().map(BitsPerSecond::parse_quantity).transpose();
            parsed.map_err(|error| format!("clusters.{field}: {error}"))
        };
        let parse_level = |field: &str, text: &str| {
            let names: Vec<&str> = Level::ALL.iter().map(|level| level.as_str()).collect();
            let error =
                |()| format!("clusters.{field}: found {text:?}, expected one of {}", names.join(", "));
            text.parse::<Level>().map(Some).map_err(error)
        };
        if !(0.0..=10_000.0).contains(&self.access_ms) {
            return Err(format!("clusters.access_ms: found {}, expected 0 to 10,000", self.access_ms));
        }
        Ok(DeclaredNodeOptions {
            cluster_labels: expand_labels(&self.labels),
            labels: expand_labels(&self.node_labels),
            uplink: parse_rate("uplink", &self.uplink)?,
            memory: Bytes::parse_quantity(&self.memory).map_err(|e| format!("clusters.memory: {e}"))?,
            traits: NodeTraits {
                security: parse_level("security", &self.security)?,
                compliance: parse_level("compliance", &self.compliance)?,
                link: parse_rate("link", &self.link)?,
                ..NodeTraits::default()
            },
        })
    }
}
