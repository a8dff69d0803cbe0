//! API views of what replicas use, of what is learned about services, and of the requests that would suit them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ids::{AppName, ClusterName, Namespace, NodeName, ServiceName};
use crate::units::{Bytes, MilliCpu};
use crate::usage::Use;

/// The live use of one copy or of several together, beside the amounts that bound it. CPU is in millicores, memory
/// in bytes. An absent measurement is unknown, not zero.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct UsageFigures {
    /// CPU between the last two readings, and the working set at the last. A sum has only the measured copies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub used: Option<Use>,
    /// The amounts that the node has set aside. They are below `requested` only with `admitBy: use`.
    pub promised: Use,
    /// The amounts that the manifest asks for.
    pub requested: Use,
    /// The limit of CPU. Absent if some container has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu_limit: Option<MilliCpu>,
    /// The limit of memory. Absent if some container has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_limit: Option<Bytes>,
    /// The highest working set that the node's agent has seen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_peak: Option<Bytes>,
    /// The share of its present demand for CPU that a limit denies the copy. A sum has the highest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub throttled_share: Option<f64>,
    /// Number of kills for lack of memory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_kills: Option<u64>,
}

/// The live use of one copy of a replica.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ReplicaUsageView {
    /// Namespace.
    pub namespace: Namespace,
    /// Application.
    pub app: AppName,
    /// Service.
    pub service: ServiceName,
    /// Replica index.
    pub index: u32,
    /// Cluster of the node.
    pub cluster: ClusterName,
    /// The node that runs the copy.
    pub node: NodeName,
    /// The amounts.
    #[serde(flatten)]
    pub figures: UsageFigures,
}

/// The live use of all copies of a service on the nodes that have answered.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ServiceUsageView {
    /// Namespace.
    pub namespace: Namespace,
    /// Application.
    pub app: AppName,
    /// Service.
    pub service: ServiceName,
    /// Number of copies.
    pub copies: u32,
    /// Number of those that are measured.
    pub copies_measured: u32,
    /// The sums.
    #[serde(flatten)]
    pub figures: UsageFigures,
}

/// The live use of all copies on a node. Other programs on its machine are not included.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NodeUsageView {
    /// Cluster.
    pub cluster: ClusterName,
    /// Node.
    pub node: NodeName,
    /// The amounts that it offers.
    pub capacity: Use,
    /// Number of copies.
    pub copies: u32,
    /// Number of those that are measured.
    pub copies_measured: u32,
    /// The sums.
    #[serde(flatten)]
    pub figures: UsageFigures,
}

/// The week that the profile of a service predicts for one copy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct WeekView {
    /// Number of the 168 hours that were measured. The others repeat the highest comparable one.
    pub hours_measured: usize,
    /// Further hours that must be measured before it counts as a whole week; zero if it does.
    pub hours_missing: usize,
    /// The highest use.
    pub peak: Use,
    /// The hour with the highest use of CPU, counted from Monday 00:00 UTC.
    pub peak_hour: usize,
    /// The 95th percentile of the hourly peaks.
    pub p95: Use,
    /// The mean of the hourly peaks.
    pub mean: Use,
    /// True if it was mostly learned from another image or command than the present one.
    pub in_doubt: bool,
    /// The peak of CPU in each hour from Monday 00:00 UTC, in millicores.
    pub hourly_cpu: Vec<u32>,
    /// The peak of memory in each hour, in mebibytes.
    pub hourly_memory_mib: Vec<u32>,
}

/// The requests of one container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ContainerRequests {
    /// Name of the container.
    pub name: String,
    /// The present requests.
    pub requested: Use,
    /// The requests that it should have.
    pub recommended: Use,
}

/// The requests that would suit a service, with the evidence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RecommendationView {
    /// Namespace.
    pub namespace: Namespace,
    /// Application.
    pub app: AppName,
    /// Service.
    pub service: ServiceName,
    /// Replicas wanted.
    pub replicas: u32,
    /// The present requests of one replica.
    pub requested: Use,
    /// The requests that one replica should have. Absent without a whole week.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recommended: Option<Use>,
    /// The same for each container.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub containers: Vec<ContainerRequests>,
    /// The amounts by which the requests of all replicas would fall.
    pub frees: Use,
    /// The amounts by which they would rise.
    pub adds: Use,
    /// The learned week. Absent if nothing was measured within the last one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub week: Option<WeekView>,
    /// Private clusters that run the service. Their measurements are not in the week.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub private_in: Vec<crate::ids::ClusterName>,
    /// Sentences that qualify the advice, or say why there is none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}
