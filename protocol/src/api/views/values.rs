//! API views of the three values that CODECO computes from metadata: freshness, compliance and portability.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::SourceStatus;
use crate::ids::{ClusterName, ServiceName};

/// The three values of one service.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ValuesView {
    /// The service.
    pub service: ServiceName,
    /// Absent if the service needs no source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub freshness: Option<Freshness>,
    /// The levels of its nodes against the one that it demands.
    pub compliance: ServiceCompliance,
    /// Absent if it has no replica, or was not judged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub portability: Option<Portability>,
}

/// The state of the sources that a service's copies are bound to.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Freshness {
    /// Number of sources; one that several copies share counts for each.
    pub sources: u32,
    /// Number of those that are fresh.
    pub fresh: u32,
    /// The first of the others: those that are gone, the stale ones from the oldest on, the unknown ones.
    #[serde(default)]
    pub others: Vec<SourceFreshness>,
}

/// A source that is not fresh.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SourceFreshness {
    /// `CLASS/ID`.
    pub source: String,
    /// The node of the copy, as `CLUSTER/NODE`.
    pub node: String,
    /// Its state there.
    pub state: SourceStatus,
    /// Age of its last data, if it is stale.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_data_age_ms: Option<u64>,
    /// The period of its class, if the member has the class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub period_ms: Option<u64>,
    /// The age divided by the period.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub age_in_periods: Option<f64>,
}

/// The compliance of the nodes that run a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ServiceCompliance {
    /// The application's `complianceClass`.
    pub demanded: String,
    /// The lowest level of those nodes; `None` for one that declares none. Absent if no copy is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub level: Option<String>,
    /// False if one of them is below the demanded level.
    pub met: bool,
    /// The rules that any of them fails.
    #[serde(default)]
    pub failed_rules: Vec<String>,
}

/// The clusters that could run a service now.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Portability {
    /// Number of clusters that the member knows.
    pub clusters: u32,
    /// Number of those that run it, or have a node that could.
    pub able: u32,
    /// Number of those whose leads were not asked, or could not tell.
    pub unknown: u32,
    /// The reasons that bar the others, the most frequent first.
    #[serde(default)]
    pub bars: Vec<Bar>,
}

/// A reason that keeps a service out of some clusters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Bar {
    /// The filter that the cluster fails, or the one of its nodes that comes nearest to fitting.
    pub reason: String,
    /// The clusters.
    pub clusters: Vec<ClusterName>,
}

/// A node, as the fleet's rules of compliance judge it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ComplianceView {
    /// The level that the node declares.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub declared: Option<String>,
    /// The level that placement uses. Absent if the node declares none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub level: Option<String>,
    /// Names of the rules that it meets.
    #[serde(default)]
    pub passed: Vec<String>,
    /// The rules that it fails.
    #[serde(default)]
    pub failed: Vec<FailedRule>,
}

/// A rule of compliance that a node fails.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FailedRule {
    /// Its name.
    pub name: String,
    /// Its selector.
    pub require: String,
    /// The highest level that it leaves the node.
    pub level: String,
}
