//! Proof of an API token that only one member accepts, so that the member cannot use it anywhere else.
//!
//! The token seeds an Ed25519 key. Its hub publishes the public key, and a client signs the id of the member
//! that it talks to.

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use codeco_protocol::ids::MemberId;
use sha2::{Digest as _, Sha256};

use super::is_signed_by;

const PREFIX: &str = "codeco-proof.";

/// The key of an API token.
pub struct TokenKey(Ed25519KeyPair);

fn signed_text(member: MemberId) -> Vec<u8> {
    [PREFIX.as_bytes(), &member.0.to_be_bytes()].concat()
}

impl TokenKey {
    /// Derives the key. The prefix keeps its seed apart from the token's hash, which every member knows.
    #[must_use]
    pub fn of(token: &str) -> Option<Self> {
        let seed = Sha256::new().chain_update(PREFIX).chain_update(token).finalize();
        Ed25519KeyPair::from_seed_unchecked(&seed).ok().map(Self)
    }

    /// Returns the public key.
    #[must_use]
    pub fn public(&self) -> Option<[u8; 32]> {
        self.0.public_key().as_ref().try_into().ok()
    }

    /// Returns the text to send to `member` in place of the token.
    #[must_use]
    pub fn proof_for(&self, member: MemberId) -> String {
        let signature = self.0.sign(&signed_text(member));
        format!(
            "{PREFIX}{}",
            URL_SAFE_NO_PAD.encode([self.0.public_key().as_ref(), signature.as_ref()].concat())
        )
    }

    /// Returns the public key of a proof, if it was made for `member`.
    #[must_use]
    pub fn verify(proof: &str, member: MemberId) -> Option<[u8; 32]> {
        let bytes = URL_SAFE_NO_PAD.decode(proof.strip_prefix(PREFIX)?).ok()?;
        let (key, signature) = bytes.split_first_chunk()?;
        is_signed_by(key, &signed_text(member), signature).then_some(*key)
    }
}
