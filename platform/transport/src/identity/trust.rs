//! Trusted authorities and revocations.
//!
//! The authority publishes both in one signed document, the [`TrustList`]. Its version only increases, and
//! every member keeps and forwards the newest list it has seen. A list is accepted only if an *already
//! trusted* authority has signed it. Without a list, a member trusts the authority it joined under, and
//! nothing is revoked.
//!
//! A *root* is an authority's certificate. An *issuer* is an intermediate authority for one cluster's nodes.

use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;
use std::sync::Arc;

use aws_lc_rs::signature::{ED25519, UnparsedPublicKey};
use bincode::{Decode, Encode};
use codeco_protocol::ids::MemberId;
use codeco_protocol::serial::Serial;
use codeco_protocol::units::WallTime;
use codeco_protocol::wire;
use codeco_protocol::wire::{WireMessage, kinds};
use parking_lot::RwLock;
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::ca::{Ca, IssueError, KeyHash};
use super::chain::{ChainSummary, check_issuers};
use super::credentials::Credentials;
use super::files::{self, FileError};
use super::spiffe::{SpiffeError, TrustDomain};
use super::tls::{TlsError, provider, verify_chain};

/// Maximum number of authorities trusted at once: an old one and its successor.
const ROOTS_MAX: usize = 2;
/// Maximum number of revocations in a list. Replacing the authority clears them, because the successor issues
/// no certificates to revoked members.
pub const REVOCATIONS_MAX: usize = 4_096;
/// Domain separation prefix, so that no other signature of the authority is valid for a list.
const CONTEXT: &[u8] = b"codeco trust list 1";

/// The subject of a revocation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub enum RevocationTarget {
    /// Every certificate of a member, and every certificate it has signed as an issuer.
    Member(MemberId),
    /// One certificate, and every certificate signed with it.
    Certificate(Serial),
}

impl fmt::Display for RevocationTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Member(id) => write!(f, "member {id}"),
            Self::Certificate(serial) => write!(f, "certificate {serial}"),
        }
    }
}

/// A revocation and its time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Revocation {
    /// The revoked member or certificate.
    pub target: RevocationTarget,
    /// Time of the revocation.
    pub at: WallTime,
}

/// The trusted authorities and revocations of a trust domain.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct TrustList {
    /// Name of the trust domain.
    pub trust_domain: String,
    /// Incremented on each change.
    pub version: u64,
    /// Certificates of the authorities, DER.
    pub roots: Vec<Vec<u8>>,
    /// The issuing authority. Members with a certificate from another one get a new certificate.
    pub active: KeyHash,
    /// The revocations.
    pub revoked: Vec<Revocation>,
}

impl WireMessage for TrustList {
    const KIND: u16 = kinds::TRUST_LIST;
    const MAX_LEN: usize = 192 << 10;
    codeco_protocol::codec!();
}

/// A list with the signatures of authorities.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SignedTrust {
    /// The list, encoded.
    list: Vec<u8>,
    /// Signatures, each by one authority.
    signatures: Vec<Vec<u8>>,
}

impl WireMessage for SignedTrust {
    const KIND: u16 = kinds::SIGNED_TRUST;
    const MAX_LEN: usize = 200 << 10;
    codeco_protocol::codec!();
}

impl SignedTrust {
    /// Signs `list` with each of `authorities`.
    ///
    /// # Errors
    /// [`IssueError::Crypto`].
    pub fn sign(list: &TrustList, authorities: &[&Ca]) -> Result<Self, IssueError> {
        let list = wire::encode(list).map_err(|e| IssueError::Crypto { detail: e.to_string() })?;
        let text = signed_text(&list);
        let signatures = authorities.iter().map(|ca| ca.sign(&text)).collect::<Result<_, _>>()?;
        Ok(Self { list, signatures })
    }

    /// Decodes the list without verifying its signatures.
    ///
    /// # Errors
    /// [`TrustError::Malformed`].
    pub fn decode_unverified(&self) -> Result<TrustList, TrustError> {
        wire::decode(&self.list).map_err(|e| TrustError::Malformed { detail: e.to_string() })
    }

    fn is_signed_by(&self, root: &CertificateDer<'_>) -> bool {
        let Ok((_, parsed)) = X509Certificate::from_der(root) else { return false };
        let key =
            UnparsedPublicKey::new(&ED25519, parsed.public_key().subject_public_key.data.as_ref().to_vec());
        let text = signed_text(&self.list);
        self.signatures.iter().take(ROOTS_MAX).any(|signature| key.verify(&text, signature).is_ok())
    }
}

fn signed_text(list: &[u8]) -> Vec<u8> {
    [CONTEXT, list].concat()
}

/// The reason why a trust list was rejected. The current trust is unchanged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TrustError {
    /// The list cannot be decoded or is inconsistent.
    #[error("the list of authorities and revocations is malformed: {detail}")]
    Malformed {
        /// Description of the problem.
        detail: String,
    },
    /// The list belongs to another trust domain.
    #[error("the list of authorities and revocations is for trust domain {found:?}, not for {expected}")]
    OtherTrustDomain {
        /// The list's trust domain, truncated to 80 characters.
        found: String,
        /// Our trust domain.
        expected: TrustDomain,
    },
    /// No authority trusted here has signed it.
    #[error(
        "no authority trusted here has signed the list of authorities and revocations, version {version}"
    )]
    NotSigned {
        /// The list's claimed version.
        version: u64,
    },
}

struct TrustState {
    list: TrustList,
    signed: Option<SignedTrust>,
    roots: Vec<CertificateDer<'static>>,
    store: Arc<RootCertStore>,
    client_verifier: Arc<dyn ClientCertVerifier>,
    revoked: BTreeSet<RevocationTarget>,
}

impl TrustState {
    fn of(list: TrustList, signed: Option<SignedTrust>) -> Result<Self, String> {
        let roots: Vec<CertificateDer<'static>> =
            list.roots.iter().map(|der| CertificateDer::from(der.clone())).collect();
        let mut store = RootCertStore::empty();
        for root in &roots {
            store.add(root.clone()).map_err(|e| e.to_string())?;
        }
        let store = Arc::new(store);
        let clients = WebPkiClientVerifier::builder_with_provider(store.clone(), provider())
            .build()
            .map_err(|e| e.to_string())?;
        let revoked = list.revoked.iter().map(|revocation| revocation.target).collect();
        Ok(Self { list, signed, roots, store, client_verifier: clients, revoked })
    }
}

/// The authorities and revocations that this process currently uses. Cheap to clone; clones share their
/// state.
#[derive(Clone)]
pub struct Trust {
    domain: TrustDomain,
    state: Arc<RwLock<Arc<TrustState>>>,
}

impl Trust {
    /// Trusts only the authority of `credentials`, with no revocations.
    ///
    /// # Errors
    /// [`TlsError`]: the authority's certificate cannot be used.
    pub fn of(credentials: &Credentials) -> Result<Self, TlsError> {
        Self::with_authority(credentials.trust_domain(), credentials.ca(), credentials.ca_key_hash())
    }

    /// Trusts only the given authority, with no revocations.
    ///
    /// # Errors
    /// [`TlsError`]: its certificate cannot be used.
    pub fn with_authority(
        domain: &TrustDomain,
        root: &CertificateDer<'_>,
        active: KeyHash,
    ) -> Result<Self, TlsError> {
        let list = TrustList {
            trust_domain: domain.to_string(),
            version: 0,
            roots: vec![root.to_vec()],
            active,
            revoked: Vec::new(),
        };
        let state = TrustState::of(list, None).map_err(|detail| TlsError { detail })?;
        Ok(Self { domain: domain.clone(), state: Arc::new(RwLock::new(Arc::new(state))) })
    }

    fn state(&self) -> Arc<TrustState> {
        Arc::clone(&self.state.read())
    }

    /// Adopts a list if it is newer than the current one. Returns `true` if it was adopted.
    ///
    /// # Errors
    /// [`TrustError`].
    pub fn adopt(&self, signed: &SignedTrust) -> Result<bool, TrustError> {
        let malformed = |detail: &str| TrustError::Malformed { detail: detail.to_owned() };
        let list = signed.decode_unverified()?;
        if list.trust_domain != self.domain.as_str() {
            let found = list.trust_domain.chars().take(80).collect();
            return Err(TrustError::OtherTrustDomain { found, expected: self.domain.clone() });
        }
        let mut current = self.state.write();
        if !current.roots.iter().any(|root| signed.is_signed_by(root)) {
            return Err(TrustError::NotSigned { version: list.version });
        }
        if list.version <= current.list.version {
            return Ok(false);
        }
        if !(1..=ROOTS_MAX).contains(&list.roots.len()) || list.revoked.len() > REVOCATIONS_MAX {
            return Err(malformed("it has too many or too few authorities, or too many revocations"));
        }
        let mut keys = Vec::new();
        for root in &list.roots {
            let unreadable = |e: SpiffeError| TrustError::Malformed { detail: e.to_string() };
            if TrustDomain::of_authority(root).map_err(unreadable)? != self.domain {
                return Err(malformed("it names an authority of another trust domain"));
            }
            keys.push(KeyHash::of_certificate(root).map_err(unreadable)?);
        }
        if !keys.contains(&list.active) {
            return Err(malformed("the issuing authority is not among the trusted ones"));
        }
        let state =
            TrustState::of(list, Some(signed.clone())).map_err(|detail| TrustError::Malformed { detail })?;
        *current = Arc::new(state);
        Ok(true)
    }

    /// Adopts the list stored at `path`, if there is one.
    ///
    /// # Errors
    /// [`TrustStoreError`].
    pub fn load(&self, path: &Path) -> Result<(), TrustStoreError> {
        // The 64 bytes leave room for the frame's envelope.
        match files::read_private(path, SignedTrust::MAX_LEN as u64 + 64) {
            Ok(content) => {
                let signed: SignedTrust =
                    wire::decode(&content).map_err(|e| TrustError::Malformed { detail: e.to_string() })?;
                self.adopt(&signed)?;
                Ok(())
            }
            Err(error) if error.is_not_found() => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Writes the signed list to `path`, atomically and durably. Does nothing if there is no signed list.
    ///
    /// # Errors
    /// [`TrustStoreError`].
    pub fn save(&self, path: &Path) -> Result<(), TrustStoreError> {
        let Some(signed) = self.signed() else { return Ok(()) };
        let content = wire::encode(&signed).map_err(|e| TrustError::Malformed { detail: e.to_string() })?;
        Ok(files::write_private(path, &content)?)
    }

    /// Returns the current list. Its version is 0 if the authority has never published one.
    #[must_use]
    pub fn list(&self) -> TrustList {
        self.state().list.clone()
    }

    /// Returns the signed list, for forwarding.
    #[must_use]
    pub fn signed(&self) -> Option<SignedTrust> {
        self.state().signed.clone()
    }

    /// Version of the list.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.state().list.version
    }

    /// Returns the key hash of the issuing authority.
    #[must_use]
    pub fn active(&self) -> KeyHash {
        self.state().list.active
    }

    /// The trust domain.
    #[must_use]
    pub fn domain(&self) -> &TrustDomain {
        &self.domain
    }

    /// Returns the revocation that affects `chain`, if any.
    #[must_use]
    pub fn revoked(&self, chain: &ChainSummary) -> Option<RevocationTarget> {
        let state = self.state();
        let mut targets =
            vec![RevocationTarget::Member(chain.id.identity.id), RevocationTarget::Certificate(chain.serial)];
        if let Some(issuer) = &chain.issuer {
            targets.extend([
                RevocationTarget::Member(issuer.holder),
                RevocationTarget::Certificate(issuer.serial),
            ]);
        }
        targets.into_iter().find(|target| state.revoked.contains(target))
    }

    /// Returns `true` if the member itself, not just one of its certificates, was revoked.
    #[must_use]
    pub fn is_member_revoked(&self, member: MemberId) -> bool {
        self.state().revoked.contains(&RevocationTarget::Member(member))
    }

    /// Returns `true` if any member or certificate was revoked.
    #[must_use]
    pub fn has_revocations(&self) -> bool {
        !self.state().revoked.is_empty()
    }

    pub(super) fn roots(&self) -> Vec<CertificateDer<'static>> {
        self.state().roots.clone()
    }

    pub(super) fn store(&self) -> Arc<RootCertStore> {
        self.state().store.clone()
    }

    pub(super) fn client_verifier(&self) -> Arc<dyn ClientCertVerifier> {
        self.state().client_verifier.clone()
    }

    /// Verifies `chain` and returns its member's public key, for checking signatures outside a connection.
    /// Expiry is ignored: a signature made while the chain was valid stays valid.
    ///
    /// # Errors
    /// Returns a human-readable reason if the chain is not trusted.
    pub fn key_of(&self, chain: &[Vec<u8>]) -> Result<(ChainSummary, Vec<u8>), String> {
        // The cap bounds the work on hostile input; an honest chain has at most three certificates.
        let chain: Vec<CertificateDer<'_>> =
            chain.iter().take(4).map(|der| CertificateDer::from(der.as_slice())).collect();
        let summary = ChainSummary::of(&chain).map_err(|e| e.to_string())?;
        let Some((leaf, issuers)) = chain.split_first() else { return Err("it is empty".to_owned()) };
        verify_chain(leaf, &self.store(), issuers, summary.validity.not_after).map_err(|e| e.to_string())?;
        summary.id.clone().within(&self.domain).map_err(|e| e.to_string())?;
        check_issuers(leaf, issuers, &self.roots()).map_err(|e| e.to_string())?;
        if let Some(revoked) = self.revoked(&summary) {
            return Err(format!("{revoked} was revoked"));
        }
        let (_, parsed) = X509Certificate::from_der(leaf).map_err(|e| e.to_string())?;
        let key = parsed.public_key().subject_public_key.data.as_ref().to_vec();
        Ok((summary, key))
    }
}

/// Error from loading or saving the trust list.
#[derive(Debug, thiserror::Error)]
pub enum TrustStoreError {
    /// Reading or writing the file failed.
    #[error(transparent)]
    File(#[from] FileError),
    /// The list is invalid.
    #[error(transparent)]
    Trust(#[from] TrustError),
}

impl fmt::Debug for Trust {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Trust({}, version {})", self.domain, self.version())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::identity::{CERTIFICATE_LIFETIME, MemberKey, Validity};
    use codeco_protocol::ids::{ClusterName, Identity, Role};

    const NOW: WallTime = WallTime(1_800_000_000_000);

    fn ca() -> Ca {
        Ca::create(&TrustDomain::new("fleet.example").unwrap(), NOW).unwrap()
    }

    /// Returns a list that trusts `roots`, of which the last one issues.
    fn list(version: u64, roots: &[&Ca], revoked: &[RevocationTarget]) -> TrustList {
        TrustList {
            trust_domain: "fleet.example".to_owned(),
            version,
            roots: roots.iter().map(|ca| ca.certificate().to_vec()).collect(),
            active: roots.last().unwrap().key_hash(),
            revoked: revoked.iter().map(|target| Revocation { target: *target, at: NOW }).collect(),
        }
    }

    fn trust(ca: &Ca) -> Trust {
        Trust::with_authority(ca.trust_domain(), ca.certificate(), ca.key_hash()).unwrap()
    }

    fn chain(ca: &Ca, id: MemberId) -> Vec<Vec<u8>> {
        let key = MemberKey::generate().unwrap();
        let identity = Identity { role: Role::Node(ClusterName::new("north").unwrap()), id };
        let validity = Validity::starting(NOW, CERTIFICATE_LIFETIME);
        let issued = ca.issue(&key.signing_request().unwrap(), &identity, validity).unwrap();
        vec![issued.der, ca.certificate().to_vec()]
    }

    #[test]
    fn list_hands_trust_over_to_a_successor() {
        let (old, new) = (ca(), ca());
        let trust = trust(&old);
        let new_chain = chain(&new, MemberId(1));
        assert!(trust.key_of(&new_chain).is_err());
        // The list names both authorities, and only the old one signs it.
        let both = SignedTrust::sign(&list(1, &[&old, &new], &[]), &[&old]).unwrap();
        assert_eq!(trust.adopt(&both), Ok(true));
        assert_eq!(trust.adopt(&both), Ok(false), "the same again is no news");
        assert!(trust.key_of(&new_chain).is_ok() && trust.key_of(&chain(&old, MemberId(2))).is_ok());
        assert_eq!(trust.active(), new.key_hash());
        let only_new = SignedTrust::sign(&list(2, &[&new], &[]), &[&old, &new]).unwrap();
        assert_eq!(trust.adopt(&only_new), Ok(true));
        assert!(trust.key_of(&chain(&old, MemberId(2))).is_err());
        assert!(
            matches!(trust.adopt(&both), Err(TrustError::NotSigned { .. })),
            "the old one is heard no more"
        );
    }

    #[test]
    fn forged_altered_or_older_lists_change_nothing() {
        let (ours, stranger) = (ca(), ca());
        let trust = trust(&ours);
        let forged = SignedTrust::sign(&list(9, &[&ours, &stranger], &[]), &[&stranger]).unwrap();
        assert!(matches!(trust.adopt(&forged), Err(TrustError::NotSigned { version: 9 })));
        let good = SignedTrust::sign(&list(2, &[&ours], &[]), &[&ours]).unwrap();
        for offset in 0..good.list.len() {
            let mut changed = good.clone();
            changed.list[offset] ^= 1;
            assert!(trust.adopt(&changed).is_err(), "byte {offset} changed");
        }
        assert_eq!(trust.adopt(&good), Ok(true));
        let older = SignedTrust::sign(&list(1, &[&ours], &[RevocationTarget::Member(MemberId(1))]), &[&ours])
            .unwrap();
        assert_eq!(trust.adopt(&older), Ok(false));
        assert!(!trust.is_member_revoked(MemberId(1)));
        let inconsistent = TrustList { active: stranger.key_hash(), ..list(3, &[&ours], &[]) };
        let inconsistent = SignedTrust::sign(&inconsistent, &[&ours]).unwrap();
        assert!(matches!(trust.adopt(&inconsistent), Err(TrustError::Malformed { .. })));
        assert_eq!(trust.version(), 2);
    }

    #[test]
    fn revocations_survive_a_restart_and_affect_only_their_targets() {
        let ours = ca();
        let before = trust(&ours);
        let (one, other) = (chain(&ours, MemberId(1)), chain(&ours, MemberId(2)));
        let serial = crate::identity::serial_of(&other[0]).unwrap();
        let targets = [RevocationTarget::Member(MemberId(1)), RevocationTarget::Certificate(serial)];
        before.adopt(&SignedTrust::sign(&list(1, &[&ours], &targets), &[&ours]).unwrap()).unwrap();
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("trust");
        before.save(&path).unwrap();
        let after = trust(&ours);
        after.load(&path).unwrap();
        assert!(after.key_of(&one).unwrap_err().contains("was revoked"));
        assert!(after.key_of(&other).unwrap_err().contains(&serial.to_string()));
        assert!(after.key_of(&chain(&ours, MemberId(2))).is_ok(), "another certificate of the same member");
        assert!(after.key_of(&chain(&ours, MemberId(3))).is_ok());
    }

    #[test]
    fn revocation_of_an_issuer_voids_its_certificates() {
        let ours = ca();
        let trust = trust(&ours);
        let holder = MemberId(0x51);
        let key = MemberKey::generate().unwrap();
        let validity = Validity::starting(NOW, CERTIFICATE_LIFETIME * 30);
        let north = ClusterName::new("north").unwrap();
        let der = ours.issue_for_cluster(&key.signing_request().unwrap(), &north, holder, validity).unwrap();
        let issuer = crate::identity::ClusterIssuer::new(key, &der).unwrap();
        let request = MemberKey::generate().unwrap().signing_request().unwrap();
        let short_validity = Validity::starting(NOW, Duration::from_secs(60));
        let issued = issuer.issue(&request, MemberId(7), short_validity).unwrap();
        let chain = vec![issued.der, der, ours.certificate().to_vec()];
        let (summary, _) = trust.key_of(&chain).unwrap();
        assert_eq!(summary.issuer.unwrap().holder, holder);
        assert_eq!(summary.validity.not_after, WallTime(NOW.0 + 60_000));
        let signed =
            SignedTrust::sign(&list(1, &[&ours], &[RevocationTarget::Member(holder)]), &[&ours]).unwrap();
        trust.adopt(&signed).unwrap();
        assert!(trust.key_of(&chain).unwrap_err().contains("was revoked"));
    }
}
