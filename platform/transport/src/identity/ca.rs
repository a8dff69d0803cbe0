//! The certificate authority of a trust domain, the SPIFFE name of one fleet. It certifies members, and
//! cluster issuers: intermediate authorities that may certify the nodes of one cluster.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use codeco_protocol::ids::{ClusterName, Identity, MemberId};
use codeco_protocol::units::WallTime;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, PKCS_ED25519, PublicKey,
    PublicKeyData as _, SanType, SerialNumber, SigningKey,
};
use rustls::pki_types::{CertificateDer, CertificateSigningRequestDer, pem::PemObject};
use sha2::{Digest, Sha256};
use time::OffsetDateTime;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::files::{self, FileError};
use super::key::{PEM_LEN_MAX, parse_pair};
use super::spiffe::{IssuerId, SpiffeError, SpiffeId, TrustDomain};

/// Default lifetime of a member's certificate.
pub const CERTIFICATE_LIFETIME: Duration = Duration::from_secs(24 * 3600);

/// Certificates are backdated by this much to tolerate clock skew between edge nodes.
const BACKDATED_BY: Duration = Duration::from_secs(5 * 60);

/// Lifetime of the authority's own certificate: ten years.
const CA_LIFETIME: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

/// Maximum size of a signing request, in bytes. A normal Ed25519 request has about 150.
const SIGNING_REQUEST_LEN_MAX: usize = 4096;

/// Identifies a key by the SHA-256 of its SubjectPublicKeyInfo. Join tokens pin the authority with it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, bincode::Encode, bincode::Decode)]
pub struct KeyHash(pub [u8; 32]);

impl KeyHash {
    /// Returns the hash of the key in a certificate.
    ///
    /// # Errors
    /// [`SpiffeError::Certificate`] if the certificate cannot be parsed.
    pub fn of_certificate(certificate: &[u8]) -> Result<Self, SpiffeError> {
        let (_, parsed) = X509Certificate::from_der(certificate)
            .map_err(|e| SpiffeError::Certificate { detail: e.to_string() })?;
        Ok(Self(Sha256::digest(parsed.public_key().raw).into()))
    }

    fn of_key(key: &PublicKey) -> Self {
        Self(Sha256::digest(key.subject_public_key_info()).into())
    }
}

impl fmt::Display for KeyHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("sha256:")?;
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for KeyHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The validity period of a certificate, in whole seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Validity {
    /// Start of the period.
    pub not_before: WallTime,
    /// End of the period.
    pub not_after: WallTime,
}

impl Validity {
    /// Returns a period that ends `lifetime` from now. Its start is backdated by five minutes, but by at most
    /// an eighth of `lifetime`.
    #[must_use]
    pub fn starting(now: WallTime, lifetime: Duration) -> Self {
        let millis = |d: Duration| u64::try_from(d.as_millis()).unwrap_or(u64::MAX);
        Self {
            not_before: WallTime(now.0.saturating_sub(millis(BACKDATED_BY.min(lifetime / 8)))),
            not_after: WallTime(now.0.saturating_add(millis(lifetime))),
        }
    }
}

/// Error from creating, saving or loading the authority.
#[derive(Debug, thiserror::Error)]
pub enum CaError {
    /// Reading or writing the file failed.
    #[error(transparent)]
    File(#[from] FileError),
    /// The file is not in the format that [`Ca::save`] writes.
    #[error("{path} does not hold a certificate authority (private key and certificate, PEM): {detail}", path = path.display())]
    NotACa {
        /// The file.
        path: PathBuf,
        /// Description of the problem.
        detail: String,
    },
    /// The cryptographic library failed.
    #[error("cannot make a certificate authority: {detail}")]
    Crypto {
        /// The library's error message.
        detail: String,
    },
}

/// Error from issuing a certificate. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum IssueError {
    /// The request is not a signed PKCS#10 request for an Ed25519 key.
    #[error("the signing request is refused: {detail}")]
    BadRequest {
        /// Description of the problem.
        detail: String,
    },
    /// The requested validity period is empty or out of range.
    #[error("a certificate cannot be valid from {} to {} ms since 1970", validity.not_before.0, validity.not_after.0)]
    BadValidity {
        /// The requested period.
        validity: Validity,
    },
    /// The cryptographic library failed.
    #[error("the certificate could not be signed: {detail}")]
    Crypto {
        /// The library's error message.
        detail: String,
    },
}

/// A certificate just issued.
#[derive(Debug, Clone)]
pub struct IssuedCertificate {
    /// The certificate, DER.
    pub der: Vec<u8>,
    /// The certificate's subject.
    pub identity: Identity,
    /// The validity period.
    pub validity: Validity,
}

/// The authority of a trust domain: its key and its certificate.
pub struct Ca {
    trust_domain: TrustDomain,
    key_pair: KeyPair,
    certificate: CertificateDer<'static>,
    key_hash: KeyHash,
}

impl Ca {
    /// A new authority for `trust_domain`, valid for ten years from `now`.
    ///
    /// # Errors
    /// [`CaError::Crypto`].
    pub fn create(trust_domain: &TrustDomain, now: WallTime) -> Result<Self, CaError> {
        let failed = |e: rcgen::Error| CaError::Crypto { detail: e.to_string() };
        let pair = KeyPair::generate_for(&PKCS_ED25519).map_err(failed)?;
        let mut params = params_of(&trust_domain.uri(), &format!("CODECO authority of {trust_domain}"), {
            Validity::starting(now, CA_LIFETIME)
        })
        .map_err(|detail| CaError::Crypto { detail })?;
        // Allow one intermediate: a cluster's issuer.
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(1));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate = params.self_signed(&pair).map_err(failed)?.der().clone();
        Self::of_parts(pair, certificate).map_err(|detail| CaError::Crypto { detail })
    }

    fn of_parts(pair: KeyPair, certificate: CertificateDer<'static>) -> Result<Self, String> {
        let trust_domain = TrustDomain::of_authority(&certificate).map_err(|e| e.to_string())?;
        let key_hash = KeyHash::of_certificate(&certificate).map_err(|e| e.to_string())?;
        let (_, parsed) = X509Certificate::from_der(&certificate).map_err(|e| e.to_string())?;
        if parsed.public_key().subject_public_key.data.as_ref() != pair.public_key_raw() {
            return Err("the certificate belongs to another key".to_owned());
        }
        if !parsed.is_ca() {
            return Err("the certificate is not an authority's".to_owned());
        }
        Ok(Self { trust_domain, key_pair: pair, certificate, key_hash })
    }

    /// Writes key and certificate into one file that only its owner may read; atomic and durable.
    ///
    /// # Errors
    /// [`CaError::File`].
    pub fn save(&self, path: &Path) -> Result<(), CaError> {
        let text = format!("{}{}", self.key_pair.serialize_pem(), certificate_pem(&self.certificate));
        Ok(files::write_private(path, text.as_bytes())?)
    }

    /// Reads a file written by [`Ca::save`].
    ///
    /// # Errors
    /// [`CaError::File`], also if other users can read the file, or [`CaError::NotACa`].
    pub fn load(path: &Path) -> Result<Self, CaError> {
        let content = files::read_private(path, PEM_LEN_MAX)?;
        let parse = || {
            let certificate = CertificateDer::from_pem_slice(&content).map_err(|e| e.to_string())?;
            Self::of_parts(parse_pair(&content)?, certificate)
        };
        parse().map_err(|detail| CaError::NotACa { path: path.to_owned(), detail })
    }

    /// Issues a certificate for `identity` to the holder of the key in `request` (PKCS#10, DER).
    ///
    /// Only the public key is taken from the request, after its signature is verified. Requested names, roles
    /// and extensions are ignored: the issuer decides `identity`.
    ///
    /// # Errors
    /// [`IssueError`].
    pub fn issue(
        &self,
        request: &[u8],
        identity: &Identity,
        validity: Validity,
    ) -> Result<IssuedCertificate, IssueError> {
        let id = SpiffeId { trust_domain: self.trust_domain.clone(), identity: identity.clone() };
        sign_member(&self.certificate, &self.key_pair, request, &id, validity)
    }

    /// Makes `holder`, the owner of the key in `request`, an issuer for `cluster`. It may certify that
    /// cluster's nodes, but not hubs, nodes of other clusters or further issuers. Returns the DER
    /// certificate.
    ///
    /// The cluster is part of the issuer's URI, and the chain check enforces that scope. X.509 name
    /// constraints cannot do this: URI constraints only match the host (RFC 5280 §4.2.1.10), and webpki
    /// rejects every chain that has one.
    ///
    /// # Errors
    /// [`IssueError`].
    pub fn issue_for_cluster(
        &self,
        request: &[u8],
        cluster: &ClusterName,
        holder: MemberId,
        validity: Validity,
    ) -> Result<Vec<u8>, IssueError> {
        let id = IssuerId { trust_domain: self.trust_domain.clone(), cluster: cluster.clone(), holder };
        let name = format!("CODECO issuer {holder}");
        sign(&self.certificate, &self.key_pair, request, (&id.to_string(), &name), validity, |params| {
            params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
            params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        })
    }

    /// Returns the hash of the key in `request` if [`Ca::issue`] would accept the request. Cheap and free of
    /// side effects.
    ///
    /// # Errors
    /// [`IssueError::BadRequest`].
    pub fn check_request(request: &[u8]) -> Result<KeyHash, IssueError> {
        key_of_request(request).map(|key| KeyHash::of_key(&key))
    }

    /// Signs a document of the trust domain (Ed25519).
    pub(super) fn sign(&self, document: &[u8]) -> Result<Vec<u8>, IssueError> {
        SigningKey::sign(&self.key_pair, document).map_err(|e| IssueError::Crypto { detail: e.to_string() })
    }

    /// The trust domain.
    #[must_use]
    pub fn trust_domain(&self) -> &TrustDomain {
        &self.trust_domain
    }

    /// The authority's certificate, DER.
    #[must_use]
    pub fn certificate(&self) -> &CertificateDer<'static> {
        &self.certificate
    }

    /// Hash of the authority's public key, which join tokens pin.
    #[must_use]
    pub fn key_hash(&self) -> KeyHash {
        self.key_hash
    }
}

impl fmt::Debug for Ca {
    /// Never shows the private key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Ca({}, {})", self.trust_domain, self.key_hash)
    }
}

/// A certificate as PEM text (RFC 7468).
#[must_use]
pub fn certificate_pem(der: &[u8]) -> String {
    use base64::Engine;
    let body = base64::engine::general_purpose::STANDARD.encode(der);
    let lines: Vec<&str> =
        body.as_bytes().chunks(64).map(|line| std::str::from_utf8(line).unwrap_or_default()).collect();
    format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", lines.join("\n"))
}

/// Signs a member's certificate, with the authority or a cluster issuer as `issuer`.
pub(super) fn sign_member(
    issuer: &CertificateDer<'_>,
    pair: &KeyPair,
    request: &[u8],
    id: &SpiffeId,
    validity: Validity,
) -> Result<IssuedCertificate, IssueError> {
    let names = (&*id.to_string(), &*id.identity.id.to_string());
    let der = sign(issuer, pair, request, names, validity, |params| {
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    })?;
    Ok(IssuedCertificate { der, identity: id.identity.clone(), validity })
}

/// Signs a certificate for the key in `request`, with the given URI and common name. `set_usage` sets its
/// constraints and key usages.
fn sign(
    issuer: &CertificateDer<'_>,
    pair: &KeyPair,
    request: &[u8],
    (uri, common_name): (&str, &str),
    validity: Validity,
    set_usage: impl FnOnce(&mut CertificateParams),
) -> Result<Vec<u8>, IssueError> {
    let crypto = |detail: String| IssueError::Crypto { detail };
    let key = key_of_request(request)?;
    // Certificates store whole seconds, so a shorter period would be empty.
    if validity.not_before.0 / 1000 >= validity.not_after.0 / 1000 {
        return Err(IssueError::BadValidity { validity });
    }
    let mut params =
        params_of(uri, common_name, validity).map_err(|_| IssueError::BadValidity { validity })?;
    set_usage(&mut params);
    params.use_authority_key_identifier_extension = true;
    params.serial_number = Some(random_serial().map_err(|e| crypto(e.to_string()))?);
    let issuer = Issuer::from_ca_cert_der(issuer, pair).map_err(|e| crypto(e.to_string()))?;
    let certificate = params.signed_by(&key, &issuer).map_err(|e| crypto(e.to_string()))?;
    Ok(certificate.der().to_vec())
}

fn params_of(uri: &str, common_name: &str, validity: Validity) -> Result<CertificateParams, String> {
    let date = |time: WallTime| {
        let secs = i64::try_from(time.0 / 1000).map_err(|e| e.to_string())?;
        OffsetDateTime::from_unix_timestamp(secs).map_err(|e| e.to_string())
    };
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.subject_alt_names = vec![SanType::URI(uri.try_into().map_err(|e: rcgen::Error| e.to_string())?)];
    params.not_before = date(validity.not_before)?;
    params.not_after = date(validity.not_after)?;
    Ok(params)
}

fn key_of_request(request: &[u8]) -> Result<PublicKey, IssueError> {
    let bad = |detail: String| IssueError::BadRequest { detail };
    if request.len() > SIGNING_REQUEST_LEN_MAX {
        return Err(bad(format!("{} bytes, at most {SIGNING_REQUEST_LEN_MAX} allowed", request.len())));
    }
    let parsed = CertificateSigningRequestParams::from_der(&CertificateSigningRequestDer::from(request))
        .map_err(|e| bad(e.to_string()))?;
    if *parsed.public_key.algorithm() != PKCS_ED25519 {
        return Err(bad("its key is not Ed25519".to_owned()));
    }
    Ok(parsed.public_key)
}

/// Returns a 128-bit serial: the bits `01`, then 126 random ones. It is unique without a stored counter, of
/// constant length, and positive as RFC 5280 §4.1.2.2 requires.
fn random_serial() -> Result<SerialNumber, getrandom::Error> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes)?;
    bytes[0] = bytes[0] & 0x7f | 0x40;
    Ok(SerialNumber::from_slice(&bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::MemberKey;
    use codeco_protocol::ids::{ClusterName, MemberId, Role};

    const NOW: WallTime = WallTime(1_800_000_000_000);

    fn ca() -> Ca {
        Ca::create(&TrustDomain::new("fleet.example").unwrap(), NOW).unwrap()
    }

    fn node() -> Identity {
        Identity { role: Role::Node(ClusterName::new("north").unwrap()), id: MemberId(0x17) }
    }

    #[test]
    fn ca_saved_and_loaded_is_the_same_authority() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("ca.pem");
        let ca = ca();
        ca.save(&path).unwrap();
        let loaded = Ca::load(&path).unwrap();
        assert_eq!(loaded.key_hash(), ca.key_hash());
        assert_eq!(loaded.certificate(), ca.certificate());
        assert_eq!(loaded.trust_domain().as_str(), "fleet.example");
    }

    #[test]
    fn ca_file_whose_certificate_belongs_to_another_key_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("ca.pem");
        let mixed = format!("{}{}", ca().key_pair.serialize_pem(), certificate_pem(ca().certificate()));
        files::write_private(&path, mixed.as_bytes()).unwrap();
        let error = Ca::load(&path).unwrap_err();
        assert!(error.to_string().contains("another key"), "{error}");
    }

    #[test]
    fn issued_certificate_has_the_identity_and_the_requested_key() {
        let (ca, key) = (ca(), MemberKey::generate().unwrap());
        let validity = Validity::starting(NOW, CERTIFICATE_LIFETIME);
        let issued = ca.issue(&key.signing_request().unwrap(), &node(), validity).unwrap();
        let id = SpiffeId::of_certificate(&issued.der).unwrap();
        assert_eq!(id.to_string(), format!("spiffe://fleet.example{}", node()));
        let (_, parsed) = X509Certificate::from_der(&issued.der).unwrap();
        assert_eq!(parsed.public_key().subject_public_key.data.as_ref(), key.public_key());
        // The start is backdated by 300 s.
        assert_eq!(parsed.validity().not_before.timestamp(), 1_800_000_000 - 300);
        assert_eq!(parsed.validity().not_after.timestamp(), 1_800_000_000 + 24 * 3600);
        assert!(!parsed.is_ca());
    }

    #[test]
    fn signing_request_cannot_choose_its_role() {
        let ca = ca();
        let pair = KeyPair::generate_for(&PKCS_ED25519).unwrap();
        let hub = Identity { role: Role::Hub, id: MemberId(1) };
        let mut requested = CertificateParams::default();
        requested.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        requested.subject_alt_names =
            vec![SanType::URI(format!("spiffe://fleet.example{hub}").as_str().try_into().unwrap())];
        let request = requested.serialize_request(&pair).unwrap();
        let issued = ca.issue(request.der(), &node(), Validity::starting(NOW, CERTIFICATE_LIFETIME)).unwrap();
        assert_eq!(SpiffeId::of_certificate(&issued.der).unwrap().identity, node());
        let (_, parsed) = X509Certificate::from_der(&issued.der).unwrap();
        assert!(!parsed.is_ca());
    }

    #[test]
    fn invalid_signing_requests_are_refused() {
        let ca = ca();
        let validity = Validity::starting(NOW, CERTIFICATE_LIFETIME);
        let good = MemberKey::generate().unwrap().signing_request().unwrap();
        let mut forged = good.clone();
        *forged.last_mut().unwrap() ^= 1;
        let ecdsa = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let other = CertificateParams::default().serialize_request(&ecdsa).unwrap().der().to_vec();
        for bad in [forged, other, b"garbage".to_vec(), vec![], vec![0x30; 5_000]] {
            let result = ca.issue(&bad, &node(), validity);
            assert!(matches!(result, Err(IssueError::BadRequest { .. })), "{result:?}");
        }
        for cut in 0..good.len() {
            assert!(ca.issue(&good[..cut], &node(), validity).is_err(), "cut at {cut}");
        }
    }

    #[test]
    fn validity_within_one_second_is_refused() {
        let request = MemberKey::generate().unwrap().signing_request().unwrap();
        let validity = Validity { not_before: WallTime(9_000), not_after: WallTime(9_500) };
        assert!(matches!(ca().issue(&request, &node(), validity), Err(IssueError::BadValidity { .. })));
    }
}
