//! Certificate renewal, by a hub or by the cluster's issuer: an intermediate authority for the nodes of one
//! cluster.

use std::fmt;

use async_trait::async_trait;
use bincode::{Decode, Encode};
use codeco_protocol::ids::Identity;
use codeco_protocol::wire::{WireMessage, kinds};

use super::chain::ChainSummary;
use super::credentials::{Credentials, CredentialsError};
use super::key::MemberKey;
use super::trust::SignedTrust;

/// A request for a new certificate. The TLS client certificate, which may have expired, identifies the
/// member.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RenewRequest {
    /// PKCS#10 request, DER. Only its public key is used.
    pub signing_request: Vec<u8>,
    /// A second PKCS#10 request, if the member also wants to become an issuer for its cluster.
    pub issuer_request: Option<Vec<u8>>,
}

impl WireMessage for RenewRequest {
    const KIND: u16 = kinds::RENEW_REQUEST;
    const MAX_LEN: usize = 4096;
    codeco_protocol::codec!();
}

/// The result of a successful renewal.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RenewGrant {
    /// The new certificate, DER.
    pub certificate: Vec<u8>,
    /// The certificate of the cluster's issuer, if that signed it, DER.
    pub issuer: Option<Vec<u8>>,
    /// The authority's certificate, DER.
    pub ca: Vec<u8>,
    /// An issuer certificate for the member, DER. Present only if it asked for one and is entitled to it.
    pub granted_issuer: Option<Vec<u8>>,
    /// Lifetime of certificates in this fleet, in milliseconds.
    pub lifetime_ms: u64,
    /// The signed list of authorities and revocations, if one has ever been published.
    pub trust: Option<SignedTrust>,
}

impl RenewGrant {
    /// Combines this grant with `key` into credentials.
    ///
    /// # Errors
    /// [`CredentialsError`].
    pub fn credentials(&self, key: &MemberKey) -> Result<Credentials, CredentialsError> {
        Credentials::with_issuer(key, &self.certificate, self.issuer.as_deref(), &self.ca)
    }
}

/// Answer to a [`RenewRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum RenewReply {
    /// The renewal is granted.
    Granted(Box<RenewGrant>),
    /// The renewal is refused, with a human-readable reason.
    Refused(String),
}

impl WireMessage for RenewReply {
    const KIND: u16 = kinds::RENEW_REPLY;
    const MAX_LEN: usize = 224 << 10;
    codeco_protocol::codec!();
}

/// The authenticated member that requests a renewal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RenewRequester {
    /// The member's chain, verified and not revoked.
    pub chain: ChainSummary,
    /// True if its certificate has expired.
    pub expired: bool,
}

impl RenewRequester {
    /// Role, cluster and uuid.
    #[must_use]
    pub fn identity(&self) -> &Identity {
        &self.chain.id.identity
    }
}

/// Handles renewal requests.
#[async_trait]
pub trait RenewHandler: Send + Sync + fmt::Debug + 'static {
    /// Answers `request`. An error is a human-readable reason. The future may be dropped at the transport's
    /// deadline.
    async fn renew(&self, asker: RenewRequester, request: RenewRequest) -> Result<RenewGrant, String>;
}

#[cfg(test)]
mod tests {
    use super::*;
    use codeco_protocol::wire;

    #[test]
    fn renewal_messages_have_golden_bytes() {
        let request = RenewRequest { signing_request: vec![0xaa], issuer_request: Some(vec![0xbb]) };
        // Each frame starts with eight bytes: kind (2), flags (2) and length (4). In the rest, a list or text
        // starts with its length, an `Option` with 0 or 1, and a reply with its variant's number.
        assert_eq!(wire::encode(&request).unwrap(), [6, 0, 0, 0, 5, 0, 0, 0, 1, 0xaa, 1, 1, 0xbb]);
        let refused = RenewReply::Refused("no".to_owned());
        assert_eq!(wire::encode(&refused).unwrap(), [7, 0, 0, 0, 4, 0, 0, 0, 1, 2, b'n', b'o']);
        let grant = RenewGrant {
            certificate: vec![1],
            issuer: Some(vec![2]),
            ca: vec![3],
            granted_issuer: None,
            lifetime_ms: 60,
            trust: None,
        };
        let bytes = wire::encode(&RenewReply::Granted(Box::new(grant))).unwrap();
        assert_eq!(bytes, [7, 0, 0, 0, 11, 0, 0, 0, 0, 1, 1, 1, 1, 2, 1, 3, 0, 60, 0]);
    }
}
