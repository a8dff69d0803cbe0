//! API views of nodes, clusters, events and the actors inside a process.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Condition;
use crate::ids::{ClusterName, Incarnation, MemberId, Namespace, NodeName};
use crate::resources::Resources;
use crate::units::WallTime;

/// Status of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
pub enum NodeStatus {
    /// Accepts work.
    Ready,
    /// Reachable, but does not accept work.
    NotReady,
    /// Has not finished joining.
    Joining,
    /// Cannot reach any other member.
    CutOff,
    /// Not reachable.
    Unknown,
}

/// A node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NodeView {
    /// Name.
    pub name: NodeName,
    /// Cluster.
    pub cluster: ClusterName,
    /// Identity.
    pub id: MemberId,
    /// True if the node accepts work.
    pub ready: bool,
    /// Current status.
    pub status: NodeStatus,
    /// True if the node is its cluster's lead.
    pub lead: bool,
    /// Total resources available for workloads.
    pub capacity: Resources,
    /// Resources reserved or in use.
    pub used: Resources,
    /// Resources not reserved or in use.
    pub free: Resources,
    /// Number of replicas on the node.
    pub replicas: u32,
    /// Version of the agent.
    pub version: String,
    /// Id of the node's journal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incarnation: Option<Incarnation>,
    /// Expiry time of the node's certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_expires: Option<WallTime>,
    /// Address that the node's messages come from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// Age of this view.
    pub age_ms: u64,
    /// Conditions.
    #[serde(default)]
    pub conditions: Vec<Condition>,
    /// Labels.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// Facts about the host.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub facts: Vec<FactView>,
    /// The claims that the node has a folder for, each as `NAMESPACE/NAME`. A confined token gets those of its
    /// namespaces. Absent if the node does not report its claims, as on Kubernetes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub claims: Option<Vec<String>>,
    /// Its compliance. Absent if the fleet's rules have none of compliance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compliance: Option<super::ComplianceView>,
}

/// Origin of a fact.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
pub enum FactSource {
    /// Discovered by the node.
    Discovered,
    /// Declared by an operator.
    Declared,
}

/// A fact about a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FactView {
    /// Name.
    pub name: String,
    /// Value.
    pub value: String,
    /// Origin of the fact.
    pub source: FactSource,
    /// Upper bound on the time since the fact was last confirmed.
    pub age_ms: u64,
}

/// Status of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
pub enum ClusterStatus {
    /// The lead is reachable and every node is ready.
    Ready,
    /// The lead is reachable and some node is not ready.
    Degraded,
    /// The cluster has no lead.
    NoLead,
    /// No member of the cluster is reachable.
    Unknown,
}

/// A voter of a cluster's electorate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct VoterView {
    /// Name of the node; its id where the name is not known.
    pub node: String,
    /// Id of the journal with which the node votes.
    pub incarnation: Incarnation,
    /// True if the voter only votes and never leads.
    pub witness: bool,
    /// True if the voter has answered the lead within one lease.
    pub answers: bool,
    /// True if its node is cordoned. It keeps its vote only until a node that is not can take it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cordoned: bool,
}

/// The voters that elect a cluster's lead.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ElectorateView {
    /// Grows with every change. `electorate replace` raises it to the next million.
    pub version: u64,
    /// The voters.
    pub voters: Vec<VoterView>,
}

/// A cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClusterView {
    /// Name.
    pub name: ClusterName,
    /// Node that is the cluster's lead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lead: Option<NodeName>,
    /// Term of the lead.
    pub term: u64,
    /// The electorate, as reported by the current lead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub electorate: Option<ElectorateView>,
    /// Nodes ready.
    pub nodes_ready: u32,
    /// Nodes known.
    pub nodes: u32,
    /// Sum of the nodes' capacity.
    pub capacity: Resources,
    /// Sum of the free resources of ready nodes.
    pub free: Resources,
    /// Number of replicas in the cluster.
    pub replicas: u32,
    /// Current status.
    pub status: ClusterStatus,
    /// Additional conditions, such as `Braked`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
    /// Labels, as its lead publishes them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Energy and carbon, if any of its nodes knows them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub energy: Option<ClusterEnergy>,
    /// Carbon intensity of its electricity in g/kWh, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub carbon_intensity: Option<u16>,
    /// The way in which the lead reads that intensity, if its source is a table or is in trouble.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub carbon_reading: Option<crate::carbon::CarbonReading>,
    /// Age of this view.
    pub age_ms: u64,
}

/// Energy and carbon of a cluster's present nodes, since each began metering.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClusterEnergy {
    /// The sum over the nodes.
    pub total: crate::carbon::Consumption,
    /// The part of the applications.
    pub applications: crate::carbon::Consumption,
    /// The rest: idle power, and work that is not CODECO's.
    pub idle: crate::carbon::Consumption,
    /// Number of nodes whose energy is estimated from their load.
    pub nodes_estimated: u32,
    /// Number of nodes whose energy is unknown. If there are any, the sums are lower bounds.
    pub nodes_unknown: u32,
}

/// Severity of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
pub enum EventType {
    /// Informational.
    Normal,
    /// Needs attention.
    Warning,
}

/// The object that an event refers to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
pub struct EventObject {
    /// Kind, such as `App`, `Node`, `Replica`, `Actor`.
    pub kind: String,
    /// Name.
    pub name: String,
    /// Namespace of an application or a replica. Absent for other kinds, and in the events of earlier versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<Namespace>,
}

impl EventObject {
    /// Returns the name of the application, if the object is one or a replica of one.
    #[must_use]
    pub fn app(&self) -> Option<&str> {
        // A replica is named `APP/SERVICE-INDEX`.
        self.name.split('/').next().filter(|_| matches!(self.kind.as_str(), "App" | "Replica"))
    }
}

impl std::fmt::Display for EventObject {
    /// `kind/name`, the kind in lower case.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(&format!("{}/{}", self.kind.to_lowercase(), self.name))
    }
}

/// An event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct EventView {
    /// Time of the latest occurrence.
    pub at: WallTime,
    /// Severity.
    #[serde(rename = "type")]
    pub kind: EventType,
    /// Machine-readable reason, in one word.
    pub reason: String,
    /// The object that the event refers to.
    pub object: EventObject,
    /// Member that reported the event.
    pub member: String,
    /// Human-readable description.
    pub message: String,
    /// Number of occurrences.
    pub count: u64,
    /// Time of the first occurrence.
    pub first_at: WallTime,
}

impl EventView {
    /// Reasons that tell a reader nothing beyond `Elected` and `Placed`. Scripts rely on them, so the API serves them,
    /// but default views hide them. `console/web/src/screens/Changes.tsx` has the same list.
    pub const ROUTINE_REASONS: [&str; 3] = ["TookOffice", "LeadReady", "Accepted"];

    /// Returns `true` if the reason is one of [`Self::ROUTINE_REASONS`].
    #[must_use]
    pub fn is_routine(&self) -> bool {
        Self::ROUTINE_REASONS.contains(&self.reason.as_str())
    }
}
