//! Shadow mode: compares CODECO's placement decisions with those of a cluster's own scheduler.

use bincode::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::authority::Authority;
use crate::ids::ClusterName;

/// Comparison of another scheduler's decisions with CODECO's for the same pods.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ShadowReport {
    /// Pods for which CODECO chose the same node.
    pub same_node: u64,
    /// Pods on a node that CODECO considers feasible, although it chose another.
    pub other_node: u64,
    /// Pods on a node that CODECO rejected.
    pub refused_by_us: u64,
    /// Unscheduled pods for which CODECO found a node.
    pub refused_by_them: u64,
    /// Pods for which neither scheduler found a node.
    pub refused_by_both: u64,
    /// Pods in `refusedByBoth` for which the schedulers give different reasons.
    pub other_reasons: u64,
    /// Nodes of the cluster.
    pub nodes: u64,
    /// Nodes that run pods which could run elsewhere.
    pub nodes_in_use: u64,
    /// Nodes that would be in use with CODECO's tightly packed placement. All others could be switched off.
    pub nodes_in_use_by_ours: u64,
    /// The most recent disagreements about feasibility, with reasons.
    pub dissents: Vec<Dissent>,
}

/// A pod about which two schedulers disagree.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Dissent {
    /// Namespace and name.
    pub pod: String,
    /// The other scheduler's node, or its reason for choosing none.
    pub theirs: String,
    /// CODECO's node, or its reason for choosing none.
    pub ours: String,
}

/// The shadow report of one cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ShadowView {
    /// The cluster.
    pub cluster: ClusterName,
    /// The fleet's authority in the cluster.
    pub authority: Authority,
    /// The comparison of the two schedulers.
    pub report: ShadowReport,
}
