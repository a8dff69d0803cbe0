//! The fleet's rules as the authority signs them, so that any member can pass them on.

use bincode::{Decode, Encode};
use codeco_protocol::wire::{WireMessage, kinds};
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::{Ca, IssueError, Trust, is_signed_by};

/// Domain separation prefix, so that no other signature of the authority is valid for rules.
const CONTEXT: &[u8] = b"codeco fleet rules 1";

/// One version of the rules.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SignedRules {
    /// A later version has a higher number.
    pub version: u64,
    /// The rules as JSON; empty once they are removed.
    pub text: String,
    signature: Vec<u8>,
}

impl WireMessage for SignedRules {
    const KIND: u16 = kinds::SIGNED_RULES;
    const MAX_LEN: usize = 128 << 10;
    codeco_protocol::codec!();
}

fn signed_text(version: u64, text: &str) -> Vec<u8> {
    [CONTEXT, &version.to_be_bytes(), text.as_bytes()].concat()
}

impl SignedRules {
    /// Signs a version.
    ///
    /// # Errors
    /// [`IssueError::Crypto`].
    pub fn sign(version: u64, text: String, ca: &Ca) -> Result<Self, IssueError> {
        Ok(Self { signature: ca.sign(&signed_text(version, &text))?, version, text })
    }

    /// Returns `true` if the authority with this certificate has signed them.
    #[must_use]
    pub fn is_signed_by(&self, root: &[u8]) -> bool {
        X509Certificate::from_der(root).is_ok_and(|(_, parsed)| {
            let key = parsed.public_key().subject_public_key.data.as_ref();
            is_signed_by(key, &signed_text(self.version, &self.text), &self.signature)
        })
    }

    /// Returns `true` if a trusted authority has signed them.
    #[must_use]
    pub fn is_trusted(&self, trust: &Trust) -> bool {
        trust.roots().iter().any(|root| self.is_signed_by(root))
    }
}
