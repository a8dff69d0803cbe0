//! A cluster's issuer: an intermediate authority that renews the cluster's node certificates while no hub is
//! reachable.

use std::fmt;

use codeco_protocol::ids::{ClusterName, Identity, MemberId, Role};
use rustls::pki_types::CertificateDer;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::ca::{IssueError, IssuedCertificate, Validity, sign_member};
use super::credentials::validity_of;
use super::key::MemberKey;
use super::spiffe::{IssuerId, SpiffeError, SpiffeId};

/// Error from assembling an issuer from a key and a certificate.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum IssuerError {
    /// The certificate is not a cluster issuer's.
    #[error("not the certificate of a cluster's issuer: {0}")]
    Name(#[from] SpiffeError),
    /// The certificate cannot issue with this key.
    #[error("the certificate of the issuer of cluster {cluster} cannot be used: {detail}")]
    Unusable {
        /// The cluster.
        cluster: ClusterName,
        /// Description of the problem.
        detail: String,
    },
}

/// The key and certificate of a cluster's issuer. The authority issues the certificate
/// ([`Ca::issue_for_cluster`](super::Ca::issue_for_cluster)); the key never leaves the member that generated
/// it.
pub struct ClusterIssuer {
    id: IssuerId,
    key: MemberKey,
    certificate: CertificateDer<'static>,
    validity: Validity,
}

impl ClusterIssuer {
    /// Assembles an issuer from a key and a DER certificate. The authority's signature is not verified here.
    /// It is verified when a node assembles its credentials, and by every peer.
    ///
    /// # Errors
    /// [`IssuerError`].
    pub fn new(key: MemberKey, certificate: &[u8]) -> Result<Self, IssuerError> {
        let id = IssuerId::of_certificate(certificate)?;
        let unusable =
            |detail: &str| IssuerError::Unusable { cluster: id.cluster.clone(), detail: detail.to_owned() };
        let (_, parsed) = X509Certificate::from_der(certificate).map_err(|e| unusable(&e.to_string()))?;
        if parsed.public_key().subject_public_key.data.as_ref() != key.public_key() {
            return Err(unusable("it belongs to another key"));
        }
        if !parsed.is_ca() {
            return Err(unusable("it does not allow to issue"));
        }
        let validity = validity_of(certificate)?;
        Ok(Self { key, certificate: CertificateDer::from(certificate).into_owned(), validity, id })
    }

    /// Certifies node `member` of this cluster as the holder of the key in `request` (PKCS#10, DER). The
    /// certificate expires no later than the issuer's own, because its chain would be invalid from then on.
    ///
    /// # Errors
    /// [`IssueError`]; [`IssueError::BadValidity`] also if the issuer expires before the requested start.
    pub fn issue(
        &self,
        request: &[u8],
        member: MemberId,
        validity: Validity,
    ) -> Result<IssuedCertificate, IssueError> {
        let identity = Identity { role: Role::Node(self.id.cluster.clone()), id: member };
        let id = SpiffeId { trust_domain: self.id.trust_domain.clone(), identity };
        let validity = Validity { not_after: validity.not_after.min(self.validity.not_after), ..validity };
        sign_member(&self.certificate, self.key.pair(), request, &id, validity)
    }

    pub(super) fn key(&self) -> &MemberKey {
        &self.key
    }

    /// The cluster whose nodes it certifies.
    #[must_use]
    pub fn cluster(&self) -> &ClusterName {
        &self.id.cluster
    }

    /// The issuer's DER certificate, which its nodes present with their own.
    #[must_use]
    pub fn certificate(&self) -> &CertificateDer<'static> {
        &self.certificate
    }

    /// The period in which it may issue.
    #[must_use]
    pub fn validity(&self) -> Validity {
        self.validity
    }
}

impl fmt::Debug for ClusterIssuer {
    /// Never shows the private key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ClusterIssuer({})", self.id)
    }
}

#[cfg(test)]
mod tests {
    use super::super::{CERTIFICATE_LIFETIME, Ca, Credentials, TrustDomain};
    use super::*;
    use crate::identity::chain::check_issuers;
    use codeco_protocol::units::WallTime;

    const NOW: WallTime = WallTime(1_800_000_000_000);

    const HOLDER: MemberId = MemberId(0x77);

    fn cluster(name: &str) -> ClusterName {
        ClusterName::new(name).unwrap()
    }

    fn default_validity() -> Validity {
        Validity::starting(NOW, CERTIFICATE_LIFETIME)
    }

    /// Returns an authority and an issuer of cluster `north` that is valid for `days` days.
    fn ca_and_issuer(days: u32) -> (Ca, ClusterIssuer) {
        let ca = Ca::create(&TrustDomain::new("fleet.example").unwrap(), NOW).unwrap();
        let key = MemberKey::generate().unwrap();
        let validity = Validity::starting(NOW, CERTIFICATE_LIFETIME * days);
        let der = ca
            .issue_for_cluster(&key.signing_request().unwrap(), &cluster("north"), HOLDER, validity)
            .unwrap();
        (ca, ClusterIssuer::new(key, &der).unwrap())
    }

    /// Signs a certificate as a thief of the issuer's key could, bypassing the issuer's own checks.
    fn forge(issuer: &ClusterIssuer, role: Role) -> (MemberKey, Vec<u8>) {
        let key = MemberKey::generate().unwrap();
        let id = SpiffeId {
            trust_domain: issuer.id.trust_domain.clone(),
            identity: Identity { role, id: MemberId(9) },
        };
        let request = key.signing_request().unwrap();
        let der = sign_member(issuer.certificate(), issuer.key.pair(), &request, &id, default_validity())
            .unwrap()
            .der;
        (key, der)
    }

    #[test]
    fn credentials_from_a_cluster_issuer_survive_a_restart() {
        let (ca, issuer) = ca_and_issuer(30);
        let key = MemberKey::generate().unwrap();
        let issued = issuer.issue(&key.signing_request().unwrap(), MemberId(7), default_validity()).unwrap();
        let credentials =
            Credentials::with_issuer(&key, &issued.der, Some(issuer.certificate()), ca.certificate())
                .unwrap();
        let folder = tempfile::tempdir().unwrap();
        let (key_file, chain) = (folder.path().join("key.pem"), folder.path().join("chain.pem"));
        key.save(&key_file).unwrap();
        credentials.save_certificates(&chain).unwrap();
        let loaded = Credentials::load(&key_file, &chain).unwrap();
        assert_eq!(loaded.identity(), &Identity { role: Role::Node(cluster("north")), id: MemberId(7) });
        assert_eq!(loaded.validity().not_after, WallTime(NOW.0 + 24 * 3_600_000));
    }

    #[test]
    fn certificate_expires_no_later_than_its_issuer() {
        let (_, issuer) = ca_and_issuer(1);
        let requested = Validity::starting(NOW, CERTIFICATE_LIFETIME * 2);
        let request = MemberKey::generate().unwrap().signing_request().unwrap();
        let issued = issuer.issue(&request, MemberId(7), requested).unwrap();
        assert_eq!(issued.validity.not_after, issuer.validity().not_after);
        let after = Validity::starting(WallTime(NOW.0 + 48 * 3_600_000), CERTIFICATE_LIFETIME);
        let expired = issuer.issue(&request, MemberId(7), after);
        assert!(matches!(expired, Err(IssueError::BadValidity { .. })), "{expired:?}");
    }

    #[test]
    fn issuer_cannot_certify_hubs_or_other_clusters() {
        let (ca, issuer) = ca_and_issuer(30);
        let credentials_for = |role| {
            let (key, der) = forge(&issuer, role);
            Credentials::with_issuer(&key, &der, Some(issuer.certificate()), ca.certificate())
        };
        assert!(credentials_for(Role::Node(cluster("north"))).is_ok(), "the forger's tools work");
        for role in [Role::Hub, Role::Node(cluster("south")), Role::Node(cluster("north-1"))] {
            let error = credentials_for(role.clone()).unwrap_err().to_string();
            assert!(error.contains("its own cluster only"), "{role:?}: {error}");
        }
    }

    #[test]
    fn chain_with_a_foreign_intermediate_is_refused() {
        let (ca, issuer) = ca_and_issuer(30);
        let (_, der) = forge(&issuer, Role::Node(cluster("north")));
        let other = Ca::create(&TrustDomain::new("fleet.example").unwrap(), NOW).unwrap();
        let chain = [issuer.certificate().clone(), other.certificate().clone()];
        let error =
            check_issuers(&CertificateDer::from(der), &chain, &[ca.certificate().clone()]).unwrap_err();
        assert!(error.to_string().contains("names no issuer"), "{error}");
    }

    #[test]
    fn issuer_needs_an_issuer_certificate_for_its_own_key() {
        let (ca, issuer) = ca_and_issuer(30);
        let key = MemberKey::generate().unwrap();
        let other = ClusterIssuer::new(key, issuer.certificate()).unwrap_err();
        assert!(other.to_string().contains("another key"), "{other}");
        let key = MemberKey::generate().unwrap();
        let node = Identity { role: Role::Node(cluster("north")), id: MemberId(1) };
        let der = ca.issue(&key.signing_request().unwrap(), &node, default_validity()).unwrap().der;
        assert!(matches!(ClusterIssuer::new(key, &der), Err(IssuerError::Name(_))));
    }
}
