//! API views of a rollout's waves and of the clusters that it has not finished with.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ids::{ClusterName, ServiceName};
use crate::units::WallTime;

/// Phase of a rollout.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub enum RolloutPhase {
    /// Clusters are being updated.
    Updating,
    /// The wave is healthy, and the rollout goes on or completes after the soak time.
    Soaking,
    /// No cluster can be updated for now.
    #[default]
    Waiting,
    /// The version has failed, and no further cluster gets it.
    Stopped,
    /// Every cluster has the version.
    Complete,
}

/// The state of one cluster in a rollout. The most urgent sorts first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub enum SiteState {
    /// A new copy has failed, or the cluster has made no progress within the deadline.
    Failed,
    /// A new copy is not ready, and may have failed.
    Unready,
    /// It is being updated.
    Updating,
    /// It has not reported its copies yet.
    Unknown,
    /// Its window cannot be read, and counts as closed.
    WrongWindow,
    /// Its window is closed.
    Closed,
    /// It cannot be reached, or none of its nodes with a replica can.
    Off,
    /// It waits for its wave.
    Due,
    /// It has the version.
    Updated,
}

/// A cluster that does not run the newest version of a service, or is not known to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SiteView {
    /// Name.
    pub cluster: ClusterName,
    /// State.
    pub state: SiteState,
    /// Time at which its closed window opens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub opens_at: Option<WallTime>,
    /// Details about the state.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
}

/// The rollout of one service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RolloutView {
    /// The service.
    pub service: ServiceName,
    /// Generation that is being rolled out.
    pub generation: u64,
    /// Current phase.
    pub phase: RolloutPhase,
    /// Current wave, from 1; 0 without waves.
    pub wave: usize,
    /// Number of waves.
    pub waves: usize,
    /// Clusters that have a replica of the service.
    pub clusters: usize,
    /// Clusters that have this generation.
    pub clusters_updated: usize,
    /// Human-readable explanation of the phase.
    pub message: String,
    /// The reason for ignoring windows, while it applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub emergency: Option<String>,
    /// The generation that the application goes back to by itself if this rollout fails.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub falls_back_to: Option<u64>,
    /// The other clusters, the most urgent first.
    #[serde(default)]
    pub sites: Vec<SiteView>,
}
