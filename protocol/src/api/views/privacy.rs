//! The answer of `codeco privacy`, and the condition of private nodes and clusters.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{ClusterView, NodeView};
use crate::ids::{ClusterName, NodeName};
use crate::privacy::{Fate, Topic};

/// Type of the condition of a node or cluster whose measurements stay in the cluster.
pub const PRIVATE: &str = "Private";

/// The private clusters of a fleet, and what leaves them.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PrivacyView {
    /// The known clusters.
    pub clusters: Vec<ClusterPrivacy>,
    /// All that an agent can send, with what becomes of it in a private cluster.
    pub topics: Vec<TopicView>,
    /// Clusters that could not be asked.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The privacy of one cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClusterPrivacy {
    /// The cluster.
    pub cluster: ClusterName,
    /// True if the fleet's rules make it private.
    pub by_rules: bool,
    /// True if its own agents do.
    pub by_site: bool,
    /// The nodes of a private cluster that do not say that they are private, as those of an earlier version.
    pub open_nodes: Vec<NodeName>,
}

/// One kind of information.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TopicView {
    /// Name.
    pub name: String,
    /// Its treatment at the border of a private cluster.
    pub fate: Fate,
    /// Description of what it holds.
    pub content: String,
}

impl From<Topic> for TopicView {
    fn from(topic: Topic) -> Self {
        Self { name: topic.name().to_owned(), fate: topic.fate(), content: topic.content().to_owned() }
    }
}

impl NodeView {
    /// Returns `true` if the node's measurements stay in its cluster.
    #[must_use]
    pub fn is_private(&self) -> bool {
        self.conditions.iter().any(|condition| condition.kind == PRIVATE)
    }
}

impl ClusterView {
    /// Returns `true` if the cluster's measurements stay in it.
    #[must_use]
    pub fn is_private(&self) -> bool {
        self.conditions.iter().any(|condition| condition.kind == PRIVATE)
    }
}
