//! The fields of [`Accepted`](super::ControlMessage::Accepted) that say why a replica does not start or change.

use crate::extension::{Content, Extensions, numbers};

/// Maximum number of characters that a receiver keeps of a reason.
const REASON_CHARS_MAX: usize = 512;

/// A lead's reason for neither starting nor replacing a replica's copy.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct WaitsFor {
    /// A sentence that is only shown to users.
    #[prost(string, tag = "1")]
    pub reason: String,
    /// True if the replica has no copy, because it cannot start where its data is.
    #[prost(bool, tag = "2")]
    pub awaits_data: bool,
    /// True if the next copy can start only once this one has stopped.
    #[prost(bool, tag = "3")]
    pub must_stop_first: bool,
    /// True if the copy has to leave its node, whatever becomes of its update.
    #[prost(bool, tag = "4")]
    pub must_leave_node: bool,
}

impl Content for WaitsFor {
    const NUMBER: u16 = numbers::WAITS_FOR;
}

impl WaitsFor {
    /// Returns the reason in the fields of a message, if they have one that can be decoded.
    #[must_use]
    pub fn find(fields: &Extensions) -> Option<Self> {
        let wait: Self = fields.get().ok()??;
        Some(Self { reason: wait.reason.chars().take(REASON_CHARS_MAX).collect(), ..wait })
    }
}

/// A node's last rejection of a replica that has not been ready since. A rejected copy is gone at once, so nothing
/// else shows why the replica keeps starting.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct LastRejection {
    /// A sentence with the node and its reason, which is only shown to users.
    #[prost(string, tag = "1")]
    pub reason: String,
    /// The generation of the rejected copy.
    #[prost(uint64, tag = "2")]
    pub generation: u64,
}

impl Content for LastRejection {
    const NUMBER: u16 = numbers::LAST_REJECTION;
}

impl LastRejection {
    /// Returns a rejection whose reason is cut to the maximum length.
    #[must_use]
    pub fn new(reason: &str, generation: u64) -> Self {
        Self { reason: reason.chars().take(REASON_CHARS_MAX).collect(), generation }
    }

    /// Returns the rejection in the fields of a message, if they have one that can be decoded.
    #[must_use]
    pub fn find(fields: &Extensions) -> Option<Self> {
        let rejection: Self = fields.get().ok()??;
        Some(Self::new(&rejection.reason, rejection.generation))
    }
}
