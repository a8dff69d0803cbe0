//! Changes to a member's facts, and their signatures. The facts form a map, whose version rises with each
//! change; the member is its owner.

use std::sync::Arc;

use bincode::{Decode, Encode};

use super::Fact;
use crate::ids::Identity;

/// The changes to a member's map between two versions.
#[derive(Debug, Clone, PartialEq, Encode)]
pub struct Delta {
    /// The owner's life. A restarted member begins a new map, with a higher life.
    pub life: u64,
    /// The version the receiver must have; 0 replaces everything.
    pub from: u64,
    /// The receiver's version after applying the delta.
    pub to: u64,
    /// The changes, as (key, version of the change, fact). The fact is `None` if it was removed.
    pub facts: Vec<(String, u64, Option<Arc<Fact>>)>,
}

/// The version of a map that a member holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Encode, Decode)]
pub struct MapVersion {
    /// The owner's life.
    pub life: u64,
    /// Version within that life.
    pub version: u64,
}

/// The owner's signature of one change.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub struct Seal {
    /// Checksum of the map after the change.
    pub sum: u64,
    /// Ed25519 signature; empty if not signed yet.
    pub signature: Vec<u8>,
}

/// Signed facts of `owner`, sent by the owner or forwarded.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub struct SealedDelta {
    /// The member that owns the facts.
    pub owner: Identity,
    /// The owner's DER certificate chain. Included if the receiver may not know the key, as at the start of a
    /// map.
    pub chain: Vec<Vec<u8>>,
    /// The changes.
    pub delta: Delta,
    /// A seal for each fact, in the same order.
    pub seals: Vec<Seal>,
}

/// Changes to the facts that an owner sends to one peer only. They are never forwarded, so the connection
/// authenticates them and they need no seals.
#[derive(Debug, Clone, PartialEq, Encode)]
pub struct DirectDelta {
    /// The owner's life.
    pub life: u64,
    /// True if all direct facts that were sent before are withdrawn.
    pub replaces: bool,
    /// The changes, as (key, fact). The fact is `None` if it was removed.
    pub facts: Vec<(String, Option<Arc<Fact>>)>,
}
