//! API views of sources: the devices and streams that nodes can reach.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ids::{AppName, ClusterName, Namespace, NodeName, ServiceName};
use crate::sources::SourceState;
use crate::units::WallTime;

/// State of a source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
pub enum SourceStatus {
    /// It is present, or its data arrive.
    Fresh,
    /// It has been silent for longer than its class allows.
    Stale,
    /// It was unplugged, or has declared its end.
    Gone,
    /// Its watcher cannot tell, or is not heard.
    Unknown,
}

impl From<SourceState> for SourceStatus {
    fn from(state: SourceState) -> Self {
        match state {
            SourceState::Fresh => Self::Fresh,
            SourceState::Stale => Self::Stale,
            SourceState::Gone => Self::Gone,
            SourceState::Unknown => Self::Unknown,
        }
    }
}

/// A device of one node, or a stream as one cluster sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SourceView {
    /// Name of its class.
    pub class: String,
    /// Id within its class.
    pub id: String,
    /// Cluster.
    pub cluster: ClusterName,
    /// The node that has it. Absent for a stream that the nodes of a cluster share.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeName>,
    /// The nodes that can use it.
    #[serde(default)]
    pub nodes: Vec<NodeName>,
    /// Current state.
    pub state: SourceStatus,
    /// The reason why the state is `Unknown`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// The last state that was reported, if its watcher is no longer heard.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_state: Option<SourceStatus>,
    /// Time of the last change of state, on the watcher's clock; of the last data, if it is stale.
    pub since: WallTime,
    /// Age of the last data of a stale source. That of a fresh one is not reported, and is below `staleAfterMs`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_data_age_ms: Option<u64>,
    /// The silence after which it is stale.
    pub stale_after_ms: u64,
    /// The address at which a copy reaches it over the network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// Its device file on the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device: Option<String>,
    /// Its properties, such as `vendor`.
    #[serde(default)]
    pub attributes: BTreeMap<String, String>,
    /// True if it serves one copy at a time.
    pub exclusive: bool,
    /// The regions that its data must not leave; empty means any. Absent if the member lacks the class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub residency: Option<Vec<String>>,
    /// The copies that are bound to it. A confined token gets those of its namespaces.
    #[serde(default)]
    pub used_by: Vec<SourceUser>,
    /// Age of this view.
    pub age_ms: u64,
}

impl SourceView {
    /// Returns `CLASS/ID`.
    #[must_use]
    pub fn name(&self) -> String {
        format!("{}/{}", self.class, self.id)
    }
}

/// A copy that is bound to a source.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct SourceUser {
    /// Namespace of its application.
    pub namespace: Namespace,
    /// Its application.
    pub app: AppName,
    /// Its service.
    pub service: ServiceName,
    /// Index of its replica.
    pub index: u32,
    /// The node that runs it.
    pub node: NodeName,
}
