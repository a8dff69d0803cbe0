//! The graph as the API returns it.

use codeco_protocol::api::SourceStatus;
use codeco_protocol::ids::{AppName, ClusterName, Namespace, NodeName};
use serde::{Deserialize, Serialize};

/// Sources, the services that read them, the channels between services, and the nodes on which they run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct GraphView {
    /// The vertices, by ascending id.
    pub vertices: Vec<Vertex>,
    /// The edges. Both ends of each are among the vertices.
    pub edges: Vec<Edge>,
    /// Reasons why the graph is incomplete.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The kind of thing that a vertex stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum VertexKind {
    /// A source that a copy is bound to.
    Source,
    /// All other sources of a class.
    Class,
    /// A service.
    Service,
    /// A node that runs a copy.
    Place,
}

/// A source, a class, a service or a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Vertex {
    /// Id within the graph.
    pub id: String,
    /// The kind of thing that it stands for.
    pub kind: VertexKind,
    /// `CLASS/ID`, `CLASS`, `APP/SERVICE` or `CLUSTER/NODE`.
    pub name: String,
    /// Its state in a few words.
    pub summary: String,
    /// State of a source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<SourceStatus>,
    /// Number of a service's replicas that are neither ready nor finished. Absent if its application is not listed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas_missing: Option<u32>,
    /// The regions that its data must not leave; of a place, the region of its cluster.
    #[serde(default)]
    pub regions: Vec<String>,
    /// Namespace of a service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<Namespace>,
    /// Application of a service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app: Option<AppName>,
    /// Cluster of a source or a place.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterName>,
    /// Node of a device or a place.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeName>,
}

/// The relation that an edge states.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum EdgeKind {
    /// A copy of the service is bound to the source.
    Feeds,
    /// The service needs the class, and none of its copies has such a source.
    NeededBy,
    /// A channel leads from one service to the other. It binds both to the same regions.
    Channel,
    /// As `Channel`, but an admin has released it, so it may lead out of those regions.
    ReleasedChannel,
    /// The service has a copy on the node.
    RunsOn,
}

/// A relation between two vertices.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Edge {
    /// Id of the vertex at which it begins.
    pub from: String,
    /// Id of the vertex at which it ends.
    pub to: String,
    /// The relation.
    pub kind: EdgeKind,
    /// Of a channel: the reason why residency lets a sender reach no receiver, as that sender's agent gives it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forbidden: Option<String>,
}
