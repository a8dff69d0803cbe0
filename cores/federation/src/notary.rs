//! The identities of the fleet, as far as a round needs them.

use aws_lc_rs::signature::{ED25519, UnparsedPublicKey};
use codeco_protocol::ids::ClusterName;

/// A member's own key, and its trust in the certificates of others.
pub trait Notary {
    /// Returns the member's certificates.
    fn chain(&self) -> Vec<Vec<u8>>;

    /// Signs with the Ed25519 key of those certificates.
    fn sign(&self, text: &[u8]) -> Option<Vec<u8>>;

    /// Returns the cluster and the public key that `chain` certifies. MUST return `None` unless the chain is
    /// trusted and belongs to a node.
    fn key_of(&self, chain: &[Vec<u8>]) -> Option<(ClusterName, Vec<u8>)>;
}

pub(crate) fn is_signed_by(key: &[u8], text: &[u8], signature: &[u8]) -> bool {
    UnparsedPublicKey::new(&ED25519, key).verify(text, signature).is_ok()
}
