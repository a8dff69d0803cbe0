//! The fields that were added to the fact about a member.

use crate::extension::{Content, numbers};

/// Maximum number of conditions that are read of a member.
const CONDITIONS_MAX: usize = 16;

/// Further fields of [`super::MemberFact`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MemberDetails {
    /// True if the member listens on all addresses, so the published one is only that on its own network.
    #[prost(bool, tag = "1")]
    pub listens_on_all: bool,
    /// The problems that it runs with.
    #[prost(message, repeated, tag = "2")]
    pub conditions: Vec<MemberCondition>,
}

impl Content for MemberDetails {
    const NUMBER: u16 = numbers::MEMBER_DETAILS;
}

impl MemberDetails {
    /// Returns the conditions, up to their limit.
    pub fn into_conditions(self) -> impl Iterator<Item = MemberCondition> {
        self.conditions.into_iter().take(CONDITIONS_MAX)
    }
}

/// A problem that does not stop a member, but needs an operator.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MemberCondition {
    /// The condition's type, such as `DiskPressure`. It is text, so that a hub shows those of later releases.
    #[prost(string, tag = "1")]
    pub kind: String,
    /// A description of the problem.
    #[prost(string, tag = "2")]
    pub message: String,
    /// The remedy.
    #[prost(string, tag = "3")]
    pub next: String,
    /// The time at which it began, in milliseconds since 1970.
    #[prost(uint64, tag = "4")]
    pub since_ms: u64,
}
