//! The traffic of channels, and the measured bandwidth between nodes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ChannelLossView;
use crate::ids::{AppName, Namespace, ServiceName};
use crate::units::{BitsPerSecond, Bytes};

/// The state of the way to a channel's receivers, the best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub enum TrafficStatus {
    /// A receiver's node answers.
    Up,
    /// A receiver is known, and no connection has needed it lately.
    Idle,
    /// No receiver's node answers.
    Down,
    /// No copy of the receiver is known.
    NoReceiver,
}

/// A node with copies of a channel's receiver.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ReceiverView {
    /// The node, as `CLUSTER/NODE`.
    pub node: String,
    /// The state of the way there.
    pub status: TrafficStatus,
    /// The member that relays the encrypted packets. Absent for a direct path.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub via: Option<String>,
    /// The round trip in microseconds. Absent if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rtt_us: Option<u64>,
}

/// A channel, as the agent of one of its senders carries it. Counts begin when the agent starts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TrafficView {
    /// Namespace of the application.
    pub namespace: Namespace,
    /// The sender's application.
    pub app: AppName,
    /// The channel.
    pub name: String,
    /// The sender.
    pub from: ServiceName,
    /// The sender's node, as `CLUSTER/NODE`.
    pub node: String,
    /// The receiver, as `APP/SERVICE:PORT`.
    pub to: String,
    /// The reserved bandwidth in bit/s. Absent for best effort.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assured: Option<BitsPerSecond>,
    /// The best state among the receivers.
    pub status: TrafficStatus,
    /// The nearest receivers.
    pub receivers: Vec<ReceiverView>,
    /// True if the sender's cluster is private. The counts are then unknown, and `Idle` also stands for `Up`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub private: bool,
    /// Open connections and UDP flows.
    pub connections: u64,
    /// Connections and UDP flows that were refused, reached no receiver or were broken off.
    pub failed: u64,
    /// Connections that residency has refused or ended.
    #[serde(default)]
    pub refused: u64,
    /// Datagrams that were dropped.
    #[serde(default)]
    pub dropped: u64,
    /// The failed connections and the dropped datagrams, by reason.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub losses: Vec<ChannelLossView>,
    /// Bytes towards the receivers.
    pub sent: Bytes,
    /// Bytes back from them.
    pub received: Bytes,
    /// The reason for the latest loss, unless a connection has been opened since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// The reason why residency forbids every receiver, if it does. The status is then `Down`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forbidden: Option<String>,
}

impl TrafficView {
    /// Returns the view with all its counters at zero.
    #[must_use]
    pub fn without_counts(self) -> Self {
        Self {
            failed: 0,
            refused: 0,
            dropped: 0,
            losses: Vec::new(),
            sent: Bytes(0),
            received: Bytes(0),
            ..self
        }
    }
}

/// A measurement of the path that channels take between two nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BandwidthView {
    /// The node that measured, as `CLUSTER/NODE`.
    pub from: String,
    /// The other node.
    pub to: ReceiverView,
    /// Bit/s towards the other node. Absent if no train arrived.
    pub forward: Option<BitsPerSecond>,
    /// Bit/s back.
    pub backward: Option<BitsPerSecond>,
    /// Bytes that the measurement has sent in both directions.
    pub spent: Bytes,
}
