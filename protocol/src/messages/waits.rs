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
}

impl Content for WaitsFor {
    const NUMBER: u16 = numbers::WAITS_FOR;
}

impl WaitsFor {
    /// Returns the reason in the fields of a message, if they have one that can be decoded.
    #[must_use]
    pub fn reason_in(fields: &Extensions) -> Option<String> {
        let Self { reason } = fields.get().ok()??;
        Some(reason.chars().take(REASON_CHARS_MAX).collect())
    }
}
