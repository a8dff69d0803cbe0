//! The cryptography of a round, all from aws-lc: SHA-256, HMAC, X25519, and AES-256 in the modes CTR and GCM.

use std::fmt;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::agreement::{PrivateKey, UnparsedPublicKey, X25519, agree};
use aws_lc_rs::cipher::{AES_256, EncryptingKey, EncryptionContext, UnboundCipherKey};
use aws_lc_rs::{digest, hmac};

/// A key, a seed, a share or a digest.
pub(crate) type Secret = [u8; 32];

pub(crate) fn hash(parts: &[&[u8]]) -> Secret {
    let mut context = digest::Context::new(&digest::SHA256);
    parts.iter().for_each(|part| context.update(part));
    let digest = context.finish();
    std::array::from_fn(|index| digest.as_ref()[index])
}

/// The extraction of HKDF (RFC 5869, section 2.2), with `purpose` as its salt.
fn derive(purpose: &[u8], material: &[u8]) -> Secret {
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, purpose), material);
    std::array::from_fn(|index| tag.as_ref()[index])
}

/// A source of secrets. Its state moves on with each, so it does not tell earlier ones.
pub(crate) struct Entropy(Secret);

impl Entropy {
    pub(crate) fn new(seed: Secret) -> Self {
        Self(seed)
    }

    pub(crate) fn secret(&mut self) -> Secret {
        let secret = derive(b"secret", &self.0);
        self.0 = derive(b"state", &self.0);
        secret
    }

    pub(crate) fn number(&mut self) -> u64 {
        let secret = self.secret();
        u64::from_le_bytes(std::array::from_fn(|index| secret[index]))
    }
}

impl fmt::Debug for Entropy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Entropy")
    }
}

pub(super) fn public_key(private: &Secret) -> Option<[u8; 32]> {
    PrivateKey::from_private_key(&X25519, private).ok()?.compute_public_key().ok()?.as_ref().try_into().ok()
}

/// Returns the key that the holders of two key pairs share for one purpose.
pub(super) fn shared_key(private: &Secret, public: &[u8; 32], purpose: &[u8]) -> Option<Secret> {
    let private = PrivateKey::from_private_key(&X25519, private).ok()?;
    agree(&private, UnparsedPublicKey::new(&X25519, public), (), |material| Ok(derive(purpose, material)))
        .ok()
}

/// Expands a seed into `len` uniform numbers.
pub(super) fn mask(seed: &Secret, len: usize) -> Option<Vec<u32>> {
    let key = EncryptingKey::ctr(UnboundCipherKey::new(&AES_256, seed).ok()?).ok()?;
    let mut bytes = vec![0; len * 4];
    key.less_safe_encrypt(&mut bytes, EncryptionContext::Iv128([0; 16].into())).ok()?;
    Some(bytes.as_chunks().0.iter().copied().map(u32::from_le_bytes).collect())
}

fn sealer(key: &Secret) -> Option<LessSafeKey> {
    UnboundKey::new(&AES_256_GCM, key).ok().map(LessSafeKey::new)
}

/// Encrypts and authenticates. The nonce is fixed, so a key MUST seal only one text.
pub(super) fn seal(key: &Secret, mut text: Vec<u8>) -> Option<Vec<u8>> {
    sealer(key)?
        .seal_in_place_append_tag(Nonce::assume_unique_for_key([0; 12]), Aad::empty(), &mut text)
        .ok()?;
    Some(text)
}

pub(super) fn open(key: &Secret, mut sealed: Vec<u8>) -> Option<Vec<u8>> {
    let text = sealer(key)?.open_in_place(Nonce::assume_unique_for_key([0; 12]), Aad::empty(), &mut sealed);
    Some(text.ok()?.to_vec())
}
