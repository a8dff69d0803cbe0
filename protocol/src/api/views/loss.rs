//! The reasons for which a channel refuses or drops traffic, and their counts.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::units::WallTime;

/// The reason why a channel has refused or ended a connection, or dropped a datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub enum LossReason {
    /// The agent cannot listen at the channel's address.
    NoEntrance,
    /// The caller is no copy of the sender.
    Stranger,
    /// The caller could not be checked, usually because it had closed its socket.
    Unchecked,
    /// The sender's agent carries as many connections as it can.
    TooManyFlows,
    /// No copy of the receiver was known and ready in time.
    NoReceiver,
    /// No node of the receiver answers.
    Unreachable,
    /// The receiver's node has refused, for example because nothing listens on the port.
    Refused,
    /// Residency forbids it.
    Forbidden,
    /// The connection between the agents broke while it was in use.
    Broken,
    /// The socket that a datagram was meant for had been closed.
    SocketClosed,
    /// The socket that a datagram was meant for had no room for it.
    SocketFull,
    /// Datagrams came faster than the channel carries them.
    Overload,
    /// A datagram is too long for the address family at the other end.
    TooLong,
    /// A UDP flow made room for a new one while it may have been waiting for an answer.
    Displaced,
    /// A reason of a later version.
    #[serde(other)]
    Other,
}

impl LossReason {
    /// Returns its name in tables, events and the labels of metrics.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::NoEntrance => "no_entrance",
            Self::Stranger => "stranger",
            Self::Unchecked => "unchecked",
            Self::TooManyFlows => "too_many_flows",
            Self::NoReceiver => "no_receiver",
            Self::Unreachable => "unreachable",
            Self::Refused => "refused",
            Self::Forbidden => "forbidden",
            Self::Broken => "broken",
            Self::SocketClosed => "socket_closed",
            Self::SocketFull => "socket_full",
            Self::Overload => "overload",
            Self::TooLong => "too_long",
            Self::Displaced => "displaced",
            Self::Other => "other",
        }
    }
}

/// All that a channel has lost for one reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ChannelLossView {
    /// The reason.
    pub reason: LossReason,
    /// Connections and UDP flows that were refused or ended.
    pub connections: u64,
    /// Datagrams that were dropped, in either direction.
    pub datagrams: u64,
    /// The latest case in words.
    pub detail: String,
    /// The time of the latest case.
    pub at: WallTime,
    /// The time since which it has kept happening. Absent if it was brief, or is over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lasting_since: Option<WallTime>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reason_of_a_later_version_is_read() {
        assert_eq!(serde_json::from_str::<LossReason>("\"Eclipse\"").unwrap(), LossReason::Other);
    }
}
