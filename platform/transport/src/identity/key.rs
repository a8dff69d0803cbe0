//! A member's private key, which is generated locally and never sent anywhere.

use std::fmt;
use std::path::{Path, PathBuf};

use rcgen::{CertificateParams, DistinguishedName, KeyPair, PKCS_ED25519, SigningKey};
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use sha2::{Digest, Sha256};

use super::files::{self, FileError};

/// Longest key or certificate file read, in bytes.
pub(super) const PEM_LEN_MAX: u64 = 64 << 10;

/// Error from generating, saving, loading or using a key.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// Reading or writing the file failed.
    #[error(transparent)]
    File(#[from] FileError),
    /// The file does not contain an Ed25519 private key.
    #[error("{path} holds no Ed25519 private key in PEM: {detail}", path = path.display())]
    NotAKey {
        /// The file.
        path: PathBuf,
        /// The parser's error message.
        detail: String,
    },
    /// The cryptographic library failed.
    #[error("cannot make a key or a signing request: {detail}")]
    Crypto {
        /// The library's error message.
        detail: String,
    },
}

/// An Ed25519 key pair of a member.
pub struct MemberKey {
    pair: KeyPair,
}

impl MemberKey {
    /// A new key.
    ///
    /// # Errors
    /// [`KeyError::Crypto`] if the system has no randomness.
    pub fn generate() -> Result<Self, KeyError> {
        let pair =
            KeyPair::generate_for(&PKCS_ED25519).map_err(|e| KeyError::Crypto { detail: e.to_string() })?;
        Ok(Self { pair })
    }

    /// Writes the key as PEM into a file that only its owner may read; atomic and durable.
    ///
    /// # Errors
    /// [`KeyError::File`].
    pub fn save(&self, path: &Path) -> Result<(), KeyError> {
        Ok(files::write_private(path, self.pair.serialize_pem().as_bytes())?)
    }

    /// Reads a key written by [`MemberKey::save`].
    ///
    /// # Errors
    /// [`KeyError::File`], also if other users can read the file, or [`KeyError::NotAKey`].
    pub fn load(path: &Path) -> Result<Self, KeyError> {
        let content = files::read_private(path, PEM_LEN_MAX)?;
        let pair =
            parse_pair(&content).map_err(|detail| KeyError::NotAKey { path: path.to_owned(), detail })?;
        Ok(Self { pair })
    }

    pub(super) fn of_pem(pem: &[u8]) -> Result<Self, String> {
        Ok(Self { pair: parse_pair(pem)? })
    }

    /// Signs `document` (Ed25519).
    ///
    /// # Errors
    /// [`KeyError::Crypto`].
    pub fn sign(&self, document: &[u8]) -> Result<Vec<u8>, KeyError> {
        SigningKey::sign(&self.pair, document).map_err(|e| KeyError::Crypto { detail: e.to_string() })
    }

    /// Returns a signing request (PKCS#10, DER). It carries the public key and proves possession. It requests
    /// no names, because the issuer chooses them.
    ///
    /// # Errors
    /// [`KeyError::Crypto`].
    pub fn signing_request(&self) -> Result<Vec<u8>, KeyError> {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        let request =
            params.serialize_request(&self.pair).map_err(|e| KeyError::Crypto { detail: e.to_string() })?;
        Ok(request.der().to_vec())
    }

    /// The raw public key, 32 bytes.
    #[must_use]
    pub fn public_key(&self) -> &[u8] {
        self.pair.public_key_raw()
    }

    /// Derives a secret for `purpose` that reveals nothing about the key.
    pub(super) fn derive(&self, purpose: &[u8]) -> [u8; 32] {
        let mut hash = Sha256::new();
        hash.update(self.pair.serialized_der());
        hash.update(purpose);
        hash.finalize().into()
    }

    pub(super) fn pair(&self) -> &KeyPair {
        &self.pair
    }

    pub(super) fn private_der(&self) -> PrivateKeyDer<'static> {
        PrivatePkcs8KeyDer::from(self.pair.serialize_der()).into()
    }
}

impl fmt::Debug for MemberKey {
    /// Never shows the private part.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MemberKey")
    }
}

/// Reads the first private key of a PEM text.
pub(super) fn parse_pair(pem: &[u8]) -> Result<KeyPair, String> {
    use rustls::pki_types::pem::PemObject;
    let der = PrivatePkcs8KeyDer::from_pem_slice(pem).map_err(|e| e.to_string())?;
    KeyPair::from_pkcs8_der_and_sign_algo(&der, &PKCS_ED25519).map_err(|e| e.to_string())
}

/// Returns `true` if `signature` is the Ed25519 signature of `text` by the holder of `public_key`.
#[must_use]
pub fn is_signed_by(public_key: &[u8], text: &[u8], signature: &[u8]) -> bool {
    use aws_lc_rs::signature::{ED25519, UnparsedPublicKey};
    UnparsedPublicKey::new(&ED25519, public_key).verify(text, signature).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_saved_and_loaded_is_the_same_key() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("member.key");
        let key = MemberKey::generate().unwrap();
        key.save(&path).unwrap();
        assert_eq!(MemberKey::load(&path).unwrap().public_key(), key.public_key());
        assert_eq!(format!("{key:?}"), "MemberKey");
    }

    #[test]
    fn invalid_key_file_error_names_the_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("member.key");
        files::write_private(&path, b"not a key").unwrap();
        let error = MemberKey::load(&path).unwrap_err();
        assert!(matches!(error, KeyError::NotAKey { .. }), "{error}");
        assert!(error.to_string().contains("member.key"), "{error}");
    }
}
