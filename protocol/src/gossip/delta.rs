//! Changes to a member's map of facts, and their signatures.

use std::sync::Arc;

use bincode::{Decode, Encode};

use super::Fact;
use crate::ids::Identity;

/// The changes to a member's map between two versions.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub struct Delta {
    /// Incarnation of the map; a restarted member begins a new one.
    pub incarnation: u64,
    /// The version the receiver must have; 0 replaces everything.
    pub from: u64,
    /// The receiver's version after applying the delta.
    pub to: u64,
    /// Facts that were set, or removed (`None`), each with the version of the change.
    pub facts: Vec<(String, u64, Option<Arc<Fact>>)>,
}

/// The version of a map that a member holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Encode, Decode)]
pub struct MapVersion {
    /// Incarnation of the map.
    pub incarnation: u64,
    /// Version within that incarnation.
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
