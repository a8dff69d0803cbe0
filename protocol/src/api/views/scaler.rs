//! API views of scalers. A *scaler* sets the number of replicas of one service in one cluster.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ids::{AppName, ClusterName, Namespace, ServiceName};
use crate::units::WallTime;

/// The type of the condition that says whether the scaled services of an application follow their load.
pub const SCALING_ACTIVE: &str = "ScalingActive";

/// The limits of a scaled service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ScalingLimits {
    /// Fewest replicas.
    pub min: u32,
    /// Most replicas.
    pub max: u32,
}

/// The scaler of one service in one cluster.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ScalerView {
    /// Namespace.
    pub namespace: Namespace,
    /// Application.
    pub app: AppName,
    /// Service.
    pub service: ServiceName,
    /// The cluster whose lead runs the scaler.
    pub cluster: ClusterName,
    /// The measure of load, as the manifest names it.
    pub signal: String,
    /// `ahead` or `reactive`.
    pub mode: String,
    /// The cluster's part of the limits.
    pub limits: ScalingLimits,
    /// Replicas that run or start.
    pub replicas: u32,
    /// Those that are ready.
    pub ready: u32,
    /// True if the cluster is private, and keeps load, reason, rule and plot to itself.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub private: bool,
    /// The latest load in the unit of the signal: cores, bytes, connections, bits per second, or that of the metric.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load: Option<f64>,
    /// The load that one replica can serve.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub per_replica: Option<f64>,
    /// The share of that load to aim for, in per cent.
    pub target_percent: u32,
    /// The reason for the number of replicas, as a clause.
    pub reason: String,
    /// The problem that keeps it from following the load, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<ScalingProblem>,
    /// The usual time from the order for a replica until it is ready, once that is measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_ms: Option<u64>,
    /// The rule that has the best record on this service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rule: Option<String>,
    /// The past and the forecast. Only the route of one service has them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plot: Option<ScalerPlot>,
}

/// Load, forecast and number of replicas over time.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ScalerPlot {
    /// The end of the past, and the start of the forecast.
    pub now: WallTime,
    /// The time that each value covers.
    pub span_ms: f64,
    /// The highest load of each span, oldest first; `null` if it is unknown.
    pub load: Vec<Option<f64>>,
    /// The most replicas in each of those spans; `null` if that is unknown.
    pub replicas: Vec<Option<u32>>,
    /// The highest load that is expected in each coming span.
    pub forecast: Vec<Option<f64>>,
}

/// A problem of a scaler.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ScalingProblem {
    /// Its kind.
    pub reason: ScalingFault,
    /// The cause, and the remedy if there is one.
    pub message: String,
}

/// The kind of a scaler's problem, and the reason of the condition `ScalingActive`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema, prost::Enumeration)]
#[repr(i32)]
pub enum ScalingFault {
    /// The load cannot be read.
    SignalMissing = 1,
    /// The load of some copies cannot be read.
    SignalPartial = 2,
    /// The load has not been measured anew.
    SignalStale = 3,
    /// The load is no number, is negative, or is beyond belief.
    SignalAbsurd = 4,
    /// Callers can reach the service without an agent, which would count them.
    CallersUnseen = 5,
    /// No node has room for a replica that the load needs.
    NoRoom = 6,
    /// A replica that the load needs does not get ready.
    ReplicaNotReady = 7,
    /// The cluster's lead is of a release that does not scale.
    LeadTooOld = 8,
    /// A kind of a later version.
    #[serde(other)]
    Other = 0,
}

impl ScalingFault {
    /// Returns a problem of this kind.
    pub fn because(self, message: impl Into<String>) -> ScalingProblem {
        ScalingProblem { reason: self, message: message.into() }
    }
}

impl ScalerView {
    /// Returns the number of replicas with its reason: `9 replicas: load rises at this time on weekdays`.
    #[must_use]
    pub fn sentence(&self) -> String {
        let noun = if self.replicas == 1 { "replica" } else { "replicas" };
        format!("{} {noun}: {}", self.replicas, self.reason)
    }
}
