//! Encryption of parcels at rest, with AES-256-GCM under a key that never leaves its member.

use std::path::Path;
use std::{fs, io};

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use codeco_protocol::atomic_file::{self, Durability};
use codeco_protocol::objects::Digest;

/// The first byte of a sealed file. The nonce follows, and then the cipher text with its tag.
const FORMAT: u8 = 1;
const KEY_LEN: usize = 32;

/// A member's key for its parcels.
pub(super) struct SealKey(LessSafeKey);

impl SealKey {
    /// Reads the key. Returns `None` if there is none, or if the file is no key.
    pub(super) fn read(path: &Path) -> io::Result<Option<Self>> {
        match fs::read(path) {
            Ok(bytes) => Ok(Self::of(&bytes)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Makes a new key and saves it.
    pub(super) fn create(path: &Path) -> io::Result<Self> {
        let bytes = random::<KEY_LEN>()?;
        atomic_file::replace(path, &bytes, atomic_file::PRIVATE, Durability::Synced)?;
        Self::of(&bytes).ok_or_else(|| io::Error::other("the cipher refuses its key"))
    }

    fn of(bytes: &[u8]) -> Option<Self> {
        UnboundKey::new(&AES_256_GCM, bytes).ok().map(LessSafeKey::new).map(Self)
    }

    /// Returns the content of a parcel's file. The digest is authenticated, so no file passes for another.
    pub(super) fn seal(&self, digest: Digest, plain: &[u8]) -> io::Result<Vec<u8>> {
        // Random nonces are safe for 2^32 uses of one key (NIST SP 800-38D, section 8.3).
        let nonce = random::<NONCE_LEN>()?;
        let mut text = plain.to_vec();
        self.0
            .seal_in_place_append_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::from(digest.to_string()),
                &mut text,
            )
            .map_err(|_| io::Error::other("the object payload cannot be decrypted"))?;
        Ok([&[FORMAT][..], &nonce[..], &text[..]].concat())
    }

    /// Returns the bytes of a parcel, or `None` if its file is damaged or was sealed under another key.
    pub(super) fn open(&self, digest: Digest, sealed: &[u8]) -> Option<Vec<u8>> {
        let (nonce, text) = sealed.strip_prefix(&[FORMAT])?.split_first_chunk::<NONCE_LEN>()?;
        let mut text = text.to_vec();
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let len = self.0.open_in_place(nonce, Aad::from(digest.to_string()), &mut text).ok()?.len();
        text.truncate(len);
        Some(text)
    }
}

fn random<const LEN: usize>() -> io::Result<[u8; LEN]> {
    let mut bytes = [0; LEN];
    aws_lc_rs::rand::fill(&mut bytes).map_err(|_| io::Error::other("the system gives no random bytes"))?;
    Ok(bytes)
}
