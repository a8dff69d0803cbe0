//! The field of [`Accepted`](crate::messages::ControlMessage::Accepted) that says why a copy stays without its source.

use crate::extension::{Content, Extensions, numbers};

/// Maximum number of characters that a receiver keeps of each text.
const TEXT_CHARS_MAX: usize = 512;

/// The reason why a copy stays at a source that is gone or stale.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
pub enum SourceHold {
    /// A reason of a later version.
    Other = 0,
    /// No node of its cluster has both a fresh source for it and room. Only another cluster can help.
    NoPlace = 1,
    /// Its cluster has a place, whose source has not been fresh for long enough.
    Settling = 2,
    /// Most sources of the class were lost at once.
    Brake = 3,
    /// The replica has moved a short while ago.
    BackOff = 4,
    /// Its data keep it where it is.
    Data = 5,
    /// It is a job whose run is under way.
    Run = 6,
}

/// A copy's source has been gone or stale for longer than it may, and its lead does not move the copy now. A report
/// without this field says that the source is fresh, unknown, or not lost for that long.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct WithoutSource {
    /// Name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// Id of the source.
    #[prost(string, tag = "2")]
    pub id: String,
    /// The [`SourceHold`].
    #[prost(enumeration = "SourceHold", tag = "3")]
    pub hold: i32,
    /// A sentence about the source and the hold, as of the time at which the hold began. It is only shown to users.
    #[prost(string, tag = "4")]
    pub reason: String,
}

impl Content for WithoutSource {
    const NUMBER: u16 = numbers::WITHOUT_SOURCE;
}

impl WithoutSource {
    /// Returns the one in the fields of a message, if they have one that can be decoded.
    #[must_use]
    pub fn find(fields: &Extensions) -> Option<Self> {
        let Self { class, id, hold, reason } = fields.get().ok()??;
        let cut = |text: &str| text.chars().take(TEXT_CHARS_MAX).collect();
        Some(Self { class: cut(&class), id: cut(&id), hold, reason: cut(&reason) })
    }
}
