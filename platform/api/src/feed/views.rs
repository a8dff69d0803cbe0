//! The answers of the routes that sum up a fleet and tell its changes.

use std::collections::BTreeMap;

use codeco_protocol::api::{ApiRole, AppHealth, EventType, NodeStatus, Problem, ReplicaPhase, StatusReason};
use codeco_protocol::ids::{AppName, ClusterName, Namespace, NodeName, ServiceName};
use codeco_protocol::units::WallTime;
use serde::{Deserialize, Serialize};

/// The caller's token, and the member that answers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct WhoAmIView {
    /// Name of the token.
    pub name: String,
    /// Its role.
    pub role: ApiRole,
    /// The namespaces to which it is confined; empty for the whole fleet.
    pub namespaces: Vec<Namespace>,
    /// The time at which it stops working.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<WallTime>,
    /// The member that answers: `CLUSTER/NODE`, or the name of a hub.
    pub member: String,
    /// True if that member is a hub.
    pub is_hub: bool,
    /// True if it takes faults.
    pub faults: bool,
    /// Version of its program.
    pub version: String,
}

/// A fleet at a glance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct SummaryView {
    /// The time that it describes.
    pub at: WallTime,
    /// The member that answers.
    pub member: String,
    /// True if that member is a hub.
    pub is_hub: bool,
    /// The position from which a stream continues this summary; empty for a past time.
    pub cursor: String,
    /// The earliest time of which the member knows the clusters and nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history_since: Option<WallTime>,
    /// Set if `at` lies in a gap of the log. The state is then that of the gap's beginning.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gap: Option<Gap>,
    /// The numbers of clusters, nodes, applications and replicas.
    pub counts: FleetCounts,
    /// The clusters, by name.
    pub clusters: Vec<ClusterCell>,
    /// The troubles, by cause, the most urgent first.
    pub attention: Vec<Attention>,
    /// The latest 20 changes that are not of replicas, newest first.
    pub changes: Vec<ChangeView>,
    /// Reasons why the summary is incomplete.
    pub warnings: Vec<String>,
}

/// A time in which a member kept no log, as while it was stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Gap {
    /// The last time at which it is known to have kept one.
    pub from: WallTime,
    /// The time at which it began again.
    pub to: WallTime,
}

/// The numbers of a fleet's parts, by their health.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct FleetCounts {
    /// All clusters.
    pub clusters: u32,
    /// Clusters that are `Well`.
    pub clusters_well: u32,
    /// Clusters that are `Degraded`.
    pub clusters_degraded: u32,
    /// Clusters that are `Silent`.
    pub clusters_silent: u32,
    /// Clusters that are `Unknown`.
    pub clusters_unknown: u32,
    /// All nodes.
    pub nodes: u32,
    /// Nodes that are known to be ready.
    pub nodes_ready: u32,
    /// All applications.
    pub apps: u32,
    /// Applications that are `Well`.
    pub apps_well: u32,
    /// Applications that are `Changing`.
    pub apps_changing: u32,
    /// Applications that are `Short`.
    pub apps_short: u32,
    /// Applications that are `Failed`.
    #[serde(default)]
    pub apps_failed: u32,
    /// Applications that are `Unknown`.
    pub apps_unknown: u32,
    /// Replicas that should run now. Jobs that have finished, or wait for their time, do not count.
    pub replicas_wanted: u32,
    /// Those of them that are known to be ready.
    pub replicas_ready: u32,
}

/// The health of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum ClusterHealth {
    /// It has a lead, and every node is ready.
    Well,
    /// It is heard, but has no lead, an engaged brake, or a node that is not ready.
    Degraded,
    /// It was heard, and is not now. It may run on by itself.
    Silent,
    /// The member that answers cannot know.
    Unknown,
}

/// One cluster of a summary. The figures of a silent cluster are the last that were heard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ClusterCell {
    /// Name.
    pub name: ClusterName,
    /// Health.
    pub health: ClusterHealth,
    /// The time since which it has this health for this reason. A silent cluster was last heard then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<WallTime>,
    /// The reason why it is not well.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// Its nodes.
    pub nodes: u32,
    /// Those that are ready.
    pub nodes_ready: u32,
    /// Those that are cordoned or being drained, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nodes_cordoned: Option<u32>,
    /// Its replicas, of all namespaces.
    pub replicas: u32,
    /// True while it is drained.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub draining: Option<bool>,
    /// The reserved share of its CPU or memory, whichever is higher, in percent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load: Option<u8>,
    /// Version of its lead's agent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Carbon intensity of its electricity, in g/kWh.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub carbon: Option<u16>,
    /// Labels. A past summary has none, and neither load nor carbon intensity.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
}

/// The kind of a [`Subject`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum SubjectKind {
    /// A cluster.
    Cluster,
    /// A node.
    Node,
    /// An application.
    App,
    /// A replica.
    Replica,
    /// A hub.
    Hub,
}

/// The object of a change or of a trouble.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Subject {
    /// Its kind.
    pub kind: SubjectKind,
    /// The cluster, or that of a node or replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterName>,
    /// The node, or that of a replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeName>,
    /// The namespace of an application or replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<Namespace>,
    /// The application, or that of a replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app: Option<AppName>,
    /// The service of a replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<ServiceName>,
    /// The index of a replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u32>,
    /// The name of a hub.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hub: Option<String>,
}

impl Subject {
    /// Returns a subject without names.
    #[must_use]
    pub fn of(kind: SubjectKind) -> Self {
        Self {
            kind,
            cluster: None,
            node: None,
            namespace: None,
            app: None,
            service: None,
            index: None,
            hub: None,
        }
    }
}

/// The cause of a trouble.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum AttentionCause {
    /// A new version has failed, and its rollout does not go on.
    RolloutStopped,
    /// The last run of a job has failed.
    RunFailed,
    /// A home has taken a failed version back.
    RolledBack,
    /// Replicas have failed, or were lost with their nodes.
    AppsShort,
    /// Replicas find no place.
    AppsWaiting,
    /// Replicas wait for the nodes that have their data.
    AppsAwaitData,
    /// Scaled services cannot follow their load.
    ScalingImpaired,
    /// Replicas fail to reach Services, or nodes cannot open their node ports.
    ServicesUnreachable,
    /// Residency forbids channels. Only `codeco status` adds this cause, from the list of channels.
    ChannelsForbidden,
    /// Clusters are not heard.
    ClustersSilent,
    /// Clusters have no lead.
    NoLead,
    /// Leads have suspended failover.
    Braked,
    /// Nodes of clusters that are heard do not answer.
    NodesDown,
    /// Nodes answer, but take no work or report a problem of their machine.
    NodesNotReady,
    /// Certificates should have been renewed by now.
    CertificatesExpiring,
    /// A hub is not heard.
    HubSilent,
}

/// A trouble that needs an operator.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Attention {
    /// Its cause.
    pub cause: AttentionCause,
    /// For applications: the exact reason, as in their `problems`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<StatusReason>,
    /// The trouble, in words.
    pub message: String,
    /// The time at which it began for the first subject, if that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<WallTime>,
    /// The number of its subjects.
    pub count: u32,
    /// The first eight of them.
    pub subjects: Vec<Subject>,
    /// The next step, in words.
    pub next: String,
    /// The command with which that step begins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
}

/// A change of state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ChangeView {
    /// The time at which the member learned of it.
    pub at: WallTime,
    /// The object that has changed.
    pub subject: Subject,
    /// Severity.
    #[serde(rename = "type")]
    pub kind: EventType,
    /// The state before, in a word; absent for a new object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The state after, in a word.
    pub to: String,
    /// The change, in words that name its subject.
    pub message: String,
    /// The name of the token that has ordered it, or `Kubernetes`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
}

/// A part of a member's log of changes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ChangesView {
    /// The changes, newest first.
    pub items: Vec<ChangeView>,
    /// The gaps of the log in the time that was asked for, oldest first.
    pub gaps: Vec<Gap>,
    /// The earliest time of which the member knows the clusters and nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history_since: Option<WallTime>,
    /// Reasons why the list is incomplete.
    pub warnings: Vec<String>,
}

/// An application in one line.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct AppRow {
    /// Namespace.
    pub namespace: Namespace,
    /// Name.
    pub name: AppName,
    /// Health.
    pub health: AppHealth,
    /// Generation of its specification.
    pub generation: u64,
    /// Replicas that should run now. Jobs that have finished, or wait for their time, do not count.
    pub replicas_wanted: u32,
    /// Those of them that are ready.
    pub replicas_ready: u32,
    /// The time since which it has this health for this reason, if that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<WallTime>,
    /// The reason why it is not well.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// Its problems, the most serious first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<Problem>,
}

/// A node in one line.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NodeRow {
    /// Its cluster.
    pub cluster: ClusterName,
    /// Name.
    pub name: NodeName,
    /// Status.
    pub status: NodeStatus,
    /// True if it leads its cluster, and is heard.
    pub lead: bool,
    /// The time since which it has this status. A node that is `Unknown` was last heard then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<WallTime>,
}

/// A copy of a replica in one line.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ReplicaRow {
    /// Namespace.
    pub namespace: Namespace,
    /// Application.
    pub app: AppName,
    /// Service.
    pub service: ServiceName,
    /// Index, from 0.
    pub index: u32,
    /// Its cluster, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterName>,
    /// Its node, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeName>,
    /// Phase.
    pub phase: ReplicaPhase,
    /// True if it is `Starting` after a crash.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restarting: bool,
    /// The time since which it has this phase.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<WallTime>,
}

/// One message of a stream. A summary and the updates from its cursor add up to a fresh summary.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct UpdateView {
    /// The cursor that it continues; absent with `summary`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The position after it. It means the same to all readers of one member.
    pub cursor: String,
    /// The time at which it was made.
    pub at: WallTime,
    /// The whole summary, if there was no cursor, or it cannot be continued.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub summary: Option<SummaryView>,
    /// The clusters that are new or have changed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clusters: Vec<ClusterCell>,
    /// The clusters that are gone.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clusters_gone: Vec<ClusterName>,
    /// The counts, if they may have changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub counts: Option<FleetCounts>,
    /// The whole list of troubles, if it may have changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attention: Option<Vec<Attention>>,
    /// The whole list of warnings, if it may have changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warnings: Option<Vec<String>>,
    /// The beginning of the member's log, if it may have changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history_since: Option<WallTime>,
    /// Every new change, also of replicas, newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<ChangeView>,
}
