//! Facts about application homes and API tokens.

use bincode::{Decode, Encode};

use crate::ids::{AppName, AppUid, Namespace};
use crate::token::Epoch;

/// An application, as published by its home or a keeper.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct AppFact {
    /// Uid.
    pub uid: AppUid,
    /// Namespace.
    pub namespace: Namespace,
    /// Name.
    pub name: AppName,
    /// Ownership epoch; the epoch's owner is the home.
    pub epoch: Epoch,
    /// Generation of the specification.
    pub generation: u64,
    /// True if the application is being deleted.
    pub deleting: bool,
}

/// An API token, as published by the hub that issued it. Only its hash is included, which does not reveal the
/// token.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ApiTokenFact {
    /// Name of the token's holder.
    pub name: String,
    /// Role: `viewer`, `operator` or `admin`.
    pub role: String,
    /// SHA-256 of the token.
    pub sha256: [u8; 32],
}
