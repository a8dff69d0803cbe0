//! The `EdgeCluster` custom resource, stored in the cluster that it describes. Operators use it to set the
//! fleet's authority and to read the cluster's status, even while no hub is reachable.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ShadowReport;
use crate::authority::Authority;

/// Settings made by the cluster's operators.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct EdgeClusterSpec {
    /// Authority of the fleet over pods that it does not manage: `observe` (none; `status.shadow` reports the
    /// placements it would have made), `place` (schedule pods that name it in their schedulerName), or `move`
    /// (also preempt pods for more important ones).
    #[serde(default)]
    pub authority: Authority,
}

/// Cluster status, as reported by its lead.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct EdgeClusterStatus {
    /// Most recent generation of the object that the lead has read.
    pub observed_generation: i64,
    /// Authority currently in effect.
    pub authority: Authority,
    /// Node whose agent is the lead.
    pub lead: String,
    /// Ready nodes out of all nodes with an agent, such as `3/4`.
    pub nodes: String,
    /// Free CPU out of the total that the agents offer.
    pub cpu: String,
    /// Free memory out of the total that the agents offer.
    pub memory: String,
    /// Number of the fleet's replicas in this cluster.
    pub replicas: u32,
    /// Standard Kubernetes conditions.
    pub conditions: Vec<StatusCondition>,
    /// Expected outcome if the fleet had placed the pods that it does not manage.
    pub shadow: ShadowReport,
}

/// A status condition of a Kubernetes object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct StatusCondition {
    /// Condition type, such as `Ready`.
    #[serde(rename = "type")]
    pub kind: String,
    /// `True`, `False` or `Unknown`.
    pub status: String,
    /// Machine-readable reason, in one word.
    pub reason: String,
    /// Human-readable explanation.
    pub message: String,
    /// Time of the last status change.
    pub last_transition_time: String,
    /// Generation of the object that the condition refers to.
    pub observed_generation: i64,
}
