//! The documents of a fleet as the authority signs them, so that any member can pass them on.

use bincode::{Decode, Encode};
use codeco_protocol::wire::{WireMessage, kinds};
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::{Ca, IssueError, Trust, is_signed_by};

/// The meaning of a document. It is not sent: a reader checks the signature for the kind that it expects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DocumentKind {
    /// The fleet's rules.
    Rules,
    /// The classes of sources.
    Classes,
}

impl DocumentKind {
    /// Domain separation prefix, so that no other signature of the authority is valid for this kind.
    fn context(self) -> &'static [u8] {
        match self {
            Self::Rules => b"codeco fleet rules 1",
            Self::Classes => b"codeco source classes 1",
        }
    }
}

/// One version of a document.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SignedDocument {
    /// A later version has a higher number.
    pub version: u64,
    /// The document as JSON; empty once the rules are removed.
    pub text: String,
    signature: Vec<u8>,
}

impl WireMessage for SignedDocument {
    const KIND: u16 = kinds::SIGNED_DOCUMENT;
    const MAX_LEN: usize = 128 << 10;
    codeco_protocol::codec!();
}

fn signed_text(kind: DocumentKind, version: u64, text: &str) -> Vec<u8> {
    [kind.context(), &version.to_be_bytes(), text.as_bytes()].concat()
}

impl SignedDocument {
    /// Signs a version.
    ///
    /// # Errors
    /// [`IssueError::Crypto`].
    pub fn sign(kind: DocumentKind, version: u64, text: String, ca: &Ca) -> Result<Self, IssueError> {
        Ok(Self { signature: ca.sign(&signed_text(kind, version, &text))?, version, text })
    }

    /// Returns `true` if the authority with this certificate has signed it as a document of this kind.
    #[must_use]
    pub fn is_signed_by(&self, kind: DocumentKind, root: &[u8]) -> bool {
        X509Certificate::from_der(root).is_ok_and(|(_, parsed)| {
            let key = parsed.public_key().subject_public_key.data.as_ref();
            is_signed_by(key, &signed_text(kind, self.version, &self.text), &self.signature)
        })
    }

    /// Returns `true` if a trusted authority has signed it as a document of this kind.
    #[must_use]
    pub fn is_trusted(&self, kind: DocumentKind, trust: &Trust) -> bool {
        trust.roots().iter().any(|root| self.is_signed_by(kind, root))
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::units::WallTime;

    use super::*;
    use crate::identity::TrustDomain;

    #[test]
    fn signature_of_one_kind_does_not_pass_for_the_other() {
        let ca =
            Ca::create(&TrustDomain::new("fleet.example").unwrap(), WallTime(1_800_000_000_000)).unwrap();
        let kinds = [DocumentKind::Rules, DocumentKind::Classes];
        for signed_as in kinds {
            let signed = SignedDocument::sign(signed_as, 7, "{}".to_owned(), &ca).unwrap();
            for read_as in kinds {
                assert_eq!(signed.is_signed_by(read_as, ca.certificate()), read_as == signed_as);
            }
        }
    }
}
