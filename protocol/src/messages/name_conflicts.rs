//! The exchange by which an application that was created at an unknown time leaves its name to another.

use crate::extension::{Content, numbers};
use crate::ids::AppUid;

/// Two applications with one name. Each uid is in big-endian bytes.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Namesakes {
    #[prost(bytes = "vec", tag = "1")]
    yielding: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    keeping: Vec<u8>,
}

fn uid_in(bytes: &[u8]) -> Option<AppUid> {
    Some(AppUid(u128::from_be_bytes(bytes.try_into().ok()?)))
}

impl Namesakes {
    /// Names the application that gives way, and the one that stays.
    #[must_use]
    pub fn new(yielding: AppUid, keeping: AppUid) -> Self {
        Self { yielding: yielding.0.to_be_bytes().into(), keeping: keeping.0.to_be_bytes().into() }
    }

    /// Returns the application that gives way; `None` if the message is damaged.
    #[must_use]
    pub fn yielding(&self) -> Option<AppUid> {
        uid_in(&self.yielding)
    }

    /// Returns the application that stays; `None` if the message is damaged.
    #[must_use]
    pub fn keeping(&self) -> Option<AppUid> {
        uid_in(&self.keeping)
    }
}

/// A home's offer to delete its application, although that has the lower epoch. It binds to nothing.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NameOffered {
    /// The two applications.
    #[prost(message, required, tag = "1")]
    pub apps: Namesakes,
}

impl Content for NameOffered {
    const NUMBER: u16 = numbers::NAME_OFFERED;
}

/// The answer to [`NameOffered`]: the sender has journalled that its application never gives way to the other.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NameKept {
    /// The two applications.
    #[prost(message, required, tag = "1")]
    pub apps: Namesakes,
}

impl Content for NameKept {
    const NUMBER: u16 = numbers::NAME_KEPT;
}
