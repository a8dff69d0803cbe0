//! The field by which a home tells a lead of a rollback, and the lead confirms it.

use crate::extension::{Content, numbers};

/// A rollback that leaves a copy alone: generation `newest` has the same workload as `restored`, which the
/// copy runs, and all generations between them are withdrawn.
///
/// On an `Offer` it asks the lead to go back to `restored`. A lead that does not know the field replaces the
/// copy, if the offer permits that. On an `Accepted` it says that the lead has gone back.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Rollback {
    /// The generation of the copy.
    #[prost(uint64, tag = "1")]
    pub restored: u64,
    /// The generation that the rollback has made.
    #[prost(uint64, tag = "2")]
    pub newest: u64,
}

impl Content for Rollback {
    const NUMBER: u16 = numbers::ROLLBACK;
}
