//! `placement.autoscale`: a number of replicas that follows the load.

use schemars::JsonSchema;
use serde::Serialize;

use super::classes::{ScalingMode, SignalKind};
use super::quantity::{Quantity as _, QuantityError};
use crate::units::{BitsPerSecond, MilliCpu};

/// Default of `min`.
pub const AUTOSCALE_MIN_DEFAULT: u32 = 1;
/// Default of `target`, as for Kubernetes' autoscaler.
pub const TARGET_PERCENT_DEFAULT: u32 = 80;
/// Lowest `target`.
pub const TARGET_PERCENT_MIN: u32 = 10;
/// Default path of a metric.
pub const METRIC_PATH_DEFAULT: &str = "/metrics";
/// Maximum length of a query, in bytes.
pub const QUERY_LEN_MAX: usize = 2_048;
/// Maximum length of a metric's name and of its path, in bytes.
pub const METRIC_TEXT_LEN_MAX: usize = 256;

/// A number of replicas that follows the load. With `each: cluster` the limits hold for each cluster, and otherwise
/// for the fleet.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Autoscale {
    /// Minimum number of replicas. Defaults to 1. Zero requires a signal that can be read without a replica:
    /// `connections`, `traffic` or `prometheus`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min: Option<u32>,
    /// Maximum number of replicas, 1 to 256. Quotas count this number.
    pub max: u32,
    /// The measure of load: `cpu` in cores, `memory` in bytes, open `connections` or `traffic` in bit/s on
    /// incoming channels, a `prometheus` query, or a `metric` that the replicas serve. Defaults to
    /// `prometheus` with a `query`, to `metric` with a `metric`, and otherwise to `cpu`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signal: Option<SignalKind>,
    /// A Prometheus query that returns the total load. `$cluster` stands for the name of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub query: Option<String>,
    /// A metric that each replica serves in the Prometheus text format.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metric: Option<ServedMetric>,
    /// The load that one replica can serve, in the unit of the signal. Defaults to the request for `cpu` and `memory`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub per_replica: Option<String>,
    /// The share of `perReplica` to aim for, in per cent, 10 to 100. Defaults to 80.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<u32>,
    /// The default, `ahead`, uses the scaling rule with the best record for this service, and may add
    /// replicas before the load rises. `reactive` uses only the rule of the Kubernetes autoscaler.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<ScalingMode>,
}

/// A metric that each copy serves over HTTP. The load is the sum over its series and over the copies; of a counter it
/// is the rise in a second.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ServedMetric {
    /// Name, such as `http_requests_total`.
    pub name: String,
    /// Port on which the replica serves the metric.
    pub port: u16,
    /// Path. Defaults to `/metrics`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
}

impl Autoscale {
    /// Returns the signal, with its default filled in.
    #[must_use]
    pub fn signal_kind(&self) -> SignalKind {
        self.signal.unwrap_or(match (&self.query, &self.metric) {
            (Some(_), _) => SignalKind::Prometheus,
            (None, Some(_)) => SignalKind::Metric,
            (None, None) => SignalKind::Cpu,
        })
    }
}

impl SignalKind {
    /// Returns `true` if the load can be read while the service has no copy.
    #[must_use]
    pub fn is_readable_without_copy(self) -> bool {
        matches!(self, Self::Connections | Self::Traffic | Self::Prometheus)
    }

    /// Reads an amount of load, in thousandths of this signal's unit.
    pub(crate) fn parse_thousandths(self, text: &str) -> Result<u64, QuantityError> {
        match self {
            Self::Traffic => BitsPerSecond::parse_quantity(text).map(|rate| rate.0.saturating_mul(1_000)),
            // Cores are read to the thousandth, with all suffixes of Kubernetes.
            _ => MilliCpu::parse_quantity(text).map(|amount| amount.0),
        }
    }
}
