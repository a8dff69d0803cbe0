//! Dry-run results: the changes that applying a manifest would make.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::decision::Candidate;
use crate::ids::{AppName, ClusterName, Namespace, NodeName, ServiceName};

/// Planned action for a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
pub enum PlannedAction {
    /// The replica is new.
    Create,
    /// The service has changed, so a new copy replaces the current one.
    Change,
    /// The replica is unchanged.
    Keep,
    /// The replica is removed.
    Remove,
    /// No node can run the replica now; it would wait.
    Wait,
}

/// One replica of a plan.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PlannedReplica {
    /// Service.
    pub service: ServiceName,
    /// Replica index.
    pub index: u32,
    /// Planned action.
    pub action: PlannedAction,
    /// Planned cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterName>,
    /// Planned node, according to that cluster's current bid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeName>,
    /// Current cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from_cluster: Option<ClusterName>,
    /// Current node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from_node: Option<NodeName>,
    /// Reason for the action. For a replica that would wait: the filter reasons, and changes that would make
    /// it fit.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// For a replica that would wait: the kind of obstacle.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<super::StatusReason>,
    /// The clusters considered, with the parts of their scores; best first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub candidates: Vec<Candidate>,
    /// Effects of the application's intents on the choice.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub intents: Vec<String>,
}

/// The plan for applying one document. Nothing is changed or reserved, so the plan may be out of date by the
/// time it is applied.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PlanView {
    /// Namespace of the application.
    pub namespace: Namespace,
    /// Name of the application.
    pub app: AppName,
    /// Generation that applying would make.
    pub generation: u64,
    /// True if applying would change anything.
    pub changes: bool,
    /// Fields that differ from the current manifest.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub differences: Vec<super::Difference>,
    /// All desired and existing replicas.
    pub replicas: Vec<PlannedReplica>,
    /// The learned weeks that the bids have counted, by service.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub weeks: BTreeMap<ServiceName, super::WeekView>,
    /// Other applications that keep their own content of a ConfigMap or Secret in the request.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shared_objects: Vec<crate::api::SharedObject>,
    /// Omissions from the plan, and intents that have no effect.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}
