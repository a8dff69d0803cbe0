//! Changes to a member's map of facts, and their signatures.

use std::sync::Arc;

use bincode::{Decode, Encode};

use super::Fact;
use crate::ids::Identity;

/// What has changed in a member's map between two versions.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub struct Delta {
    /// Life of the map: a restarted member begins a new one.
    pub incarnation: u64,
    /// The version the receiver must have; 0 replaces everything.
    pub from: u64,
    /// The version it has afterwards.
    pub to: u64,
    /// Facts set, or removed (`None`), with the version in which that was.
    pub facts: Vec<(String, u64, Option<Arc<Fact>>)>,
}

/// How far somebody knows a member's map.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Encode, Decode)]
pub struct Mark {
    /// Life of the map.
    pub incarnation: u64,
    /// Version of it.
    pub version: u64,
}

/// The owner's signature of one change.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub struct Seal {
    /// Sum over what the map holds after the change.
    pub sum: u64,
    /// Ed25519; empty where it was not signed yet.
    pub signature: Vec<u8>,
}

/// Facts of `owner`, from itself or passed on.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub struct SealedDelta {
    /// Whose.
    pub owner: Identity,
    /// Its certificates, DER, where the receiver may not know its key: with the beginning of a map.
    pub chain: Vec<Vec<u8>>,
    /// What has changed.
    pub delta: Delta,
    /// A seal for each fact, in the same order.
    pub seals: Vec<Seal>,
}
