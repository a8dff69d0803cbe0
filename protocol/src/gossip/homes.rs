//! Facts about homes of applications, and about who may use the API.

use bincode::{Decode, Encode};

use crate::ids::{AppName, AppUid, Namespace};
use crate::token::Epoch;

/// An application, in the words of a member that speaks for it or keeps a copy of it.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct AppFact {
    /// Uid.
    pub uid: AppUid,
    /// Namespace.
    pub namespace: Namespace,
    /// Name.
    pub name: AppName,
    /// The right to speak for it; its owner is the home.
    pub epoch: Epoch,
    /// Number of the specification.
    pub generation: u64,
    /// Whether it is being deleted.
    pub deleting: bool,
}

/// An API token, in the words of the hub that gave it out. From its hash nothing can be guessed.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ApiTokenFact {
    /// Whose it is.
    pub name: String,
    /// What it may do: `viewer`, `operator`, `admin`.
    pub role: String,
    /// SHA-256 of its text.
    pub sha256: [u8; 32],
}
