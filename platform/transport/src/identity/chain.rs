//! Certificate chains: scope checks for intermediate issuers, and a summary of a chain's contents. A cluster
//! issuer is an intermediate authority whose scope is the nodes of one cluster.

use codeco_protocol::ids::MemberId;
use codeco_protocol::serial::Serial;
use codeco_protocol::units::WallTime;
use rustls::pki_types::CertificateDer;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::ca::Validity;
use super::credentials::validity_of;
use super::serial::{serial_of, serial_of_parsed};
use super::spiffe::{IssuerId, SpiffeError, SpiffeId, TrustDomain};

/// The reason why a correctly signed chain is not valid for its subject.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum ChainError {
    /// A certificate cannot be parsed, or an intermediate is not a cluster issuer.
    #[error(transparent)]
    Name(#[from] SpiffeError),
    /// A cluster issuer signed a subject that is not a node of its cluster.
    #[error("{issuer} cannot issue for {id}: it may certify the nodes of its own cluster only")]
    Scope {
        /// The issuer.
        issuer: String,
        /// The name it signed.
        id: String,
    },
}

/// Checks that every intermediate in a chain may certify the chain's subject.
///
/// `presented` holds the certificates that the peer sent besides its own. It is unknown here which of them
/// the signature check used, so every one that is not in `roots` must be in scope. An honest peer sends no
/// others.
pub(super) fn check_issuers(
    certificate: &CertificateDer<'_>,
    presented: &[CertificateDer<'_>],
    roots: &[CertificateDer<'_>],
) -> Result<(), ChainError> {
    let id = SpiffeId::of_certificate(certificate)?;
    let is_root =
        |candidate: &CertificateDer<'_>| roots.iter().any(|root| root.as_ref() == candidate.as_ref());
    for intermediate in presented.iter().filter(|intermediate| !is_root(intermediate)) {
        let issuer = IssuerId::of_certificate(intermediate)?;
        if !issuer.may_certify(&id) {
            return Err(ChainError::Scope { issuer: issuer.to_string(), id: id.to_string() });
        }
    }
    Ok(())
}

/// An issuer between the authority and a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IssuedBy {
    /// Serial number of its certificate.
    pub serial: Serial,
    /// The member that holds its key.
    pub holder: MemberId,
}

/// The contents of a member's certificate chain. Signatures are not verified here.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChainSummary {
    /// The subject.
    pub id: SpiffeId,
    /// Serial number of the member's certificate.
    pub serial: Serial,
    /// The cluster's issuer, if one signed it.
    pub issuer: Option<IssuedBy>,
    /// The period in which all certificates of the chain are valid.
    pub validity: Validity,
}

impl ChainSummary {
    /// Summarises a chain in TLS order: the member's certificate, its cluster issuer's if there is one, then
    /// the authorities'.
    ///
    /// # Errors
    /// [`SpiffeError`] if a certificate cannot be parsed.
    pub fn of(chain: &[CertificateDer<'_>]) -> Result<Self, SpiffeError> {
        let empty = || SpiffeError::Certificate { detail: "the chain is empty".to_owned() };
        let (leaf, issuers) = chain.split_first().ok_or_else(empty)?;
        let (_, parsed) = X509Certificate::from_der(leaf)
            .map_err(|e| SpiffeError::Certificate { detail: e.to_string() })?;
        let serial = serial_of_parsed(&parsed)?;
        let id = SpiffeId::of_certificate(leaf)?;
        let (mut validity, mut issuer) = (validity_of(leaf)?, None);
        // Skip the authorities' own certificates; any other must be a cluster issuer's.
        for intermediate in issuers.iter().filter(|above| TrustDomain::of_authority(above).is_err()) {
            let issuer_id = IssuerId::of_certificate(intermediate)?;
            let issuer_validity = validity_of(intermediate)?;
            validity.not_before = validity.not_before.max(issuer_validity.not_before);
            validity.not_after = validity.not_after.min(issuer_validity.not_after);
            issuer = Some(IssuedBy { serial: serial_of(intermediate)?, holder: issuer_id.holder });
        }
        Ok(Self { id, serial, issuer, validity })
    }

    /// Returns `true` if all certificates are valid at `time`.
    #[must_use]
    pub fn is_valid_at(&self, time: WallTime) -> bool {
        self.validity.not_before <= time && time <= self.validity.not_after
    }
}
