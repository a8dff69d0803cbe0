//! Links between members.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Status of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
pub enum LinkStatus {
    /// The remote member answers.
    Up,
    /// An answer is overdue.
    Silent,
    /// The remote member is considered dead.
    Down,
    /// The connection is no longer kept open; the measurements are old.
    Idle,
    /// There never was a connection.
    Unmeasured,
}

/// Source of a link's figures.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
pub enum LinkSource {
    /// Measured by the member at the near end.
    Measured,
    /// The round-trip time is estimated from the network coordinates of both ends.
    Estimated,
    /// No figures are available.
    Unknown,
}

/// A link, as the member at its near end sees it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LinkView {
    /// Near end: `CLUSTER/NODE`, or a hub.
    pub from: String,
    /// Far end.
    pub to: String,
    /// Current status.
    pub status: LinkStatus,
    /// Source of the figures.
    pub source: LinkSource,
    /// Member that relays the encrypted packets if neither end can dial the other. Absent for a direct link.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub via: Option<String>,
    /// Smoothed round-trip time in microseconds. Absent if unknown, never zero.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rtt_us: Option<u64>,
    /// Minimum round-trip time of the last minute, in microseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rtt_min_us: Option<u64>,
    /// Mean difference of consecutive round trips, in microseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub jitter_us: Option<u64>,
    /// Recent packet loss, from 0 to 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss: Option<f64>,
    /// Relative error of an estimated round-trip time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<f64>,
    /// Largest UDP payload that the path carries, in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mtu: Option<u16>,
    /// Age of the last measurement, or of the older of the two coordinates. Absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub age_ms: Option<u64>,
}
