//! The field of [`Accepted`](super::ControlMessage::Accepted) that says what a replica waits for.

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
