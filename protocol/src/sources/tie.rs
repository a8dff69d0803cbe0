//! The record by which a home remembers the source of a replica of a service with `each: source`.

use crate::extension::{Content, numbers};

/// Maximum number of replicas of a service with `each: source`. One round of bids can name them all.
pub const SOURCE_REPLICAS_MAX: usize = 1_000;

/// The source that owns a replica's index. Its key in the journal is `SERVICE/INDEX`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SourceTie {
    /// Name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// Id of the source.
    #[prost(string, tag = "2")]
    pub id: String,
    /// True if the source has lost its replica, and only keeps the index.
    #[prost(bool, tag = "3")]
    pub is_idle: bool,
}

impl Content for SourceTie {
    const NUMBER: u16 = numbers::SOURCE_TIE;
}

impl SourceTie {
    /// Returns `CLASS/ID`.
    #[must_use]
    pub fn name(&self) -> String {
        format!("{}/{}", self.class, self.id)
    }
}

/// The field of `Accepted` with the source that the copy of a service with `each: source` has. A home whose journal was
/// behind may have given the index to another.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ServedSource {
    /// Id of the source.
    #[prost(string, tag = "1")]
    pub id: String,
}

impl Content for ServedSource {
    const NUMBER: u16 = numbers::SERVED_SOURCE;
}
