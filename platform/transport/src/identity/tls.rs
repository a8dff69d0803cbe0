//! TLS configurations that authenticate members by SPIFFE id instead of host name.
//!
//! A peer is verified by its certificate chain and its SPIFFE id, which must match the expected peer. Host
//! names are ignored. Only TLS 1.3 is used, always with the same explicit provider.
//!
//! Session resumption is disabled: a resumed session is not verified again, so it would outlive its
//! certificate and its peer constraint.

use std::fmt;
use std::sync::{Arc, LazyLock};

use codeco_protocol::units::WallTime;
use parking_lot::RwLock;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{ResolvesClientCert, Resumption, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::{CryptoProvider, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ClientHello, ParsedCertificate, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, OtherError,
    PeerIncompatible, RootCertStore, ServerConfig, SignatureScheme,
};

use super::ca::KeyHash;
use super::chain::{ChainSummary, check_issuers};
use super::clock::{TrustClock, unix};
use super::credentials::Credentials;
use super::expected::ExpectedPeer;
use super::spiffe::{SpiffeId, TrustDomain};
use super::trust::Trust;

/// Application protocol between members.
pub const ALPN_MEMBER: &[u8] = b"codeco/1";

/// Application protocol for joining: a new member presents a token and gets its first certificate.
pub const ALPN_JOIN: &[u8] = b"codeco-join/1";

/// Application protocol for certificate renewal. The client certificate may have expired.
pub const ALPN_RENEW: &[u8] = b"codeco-renew/1";

/// Error from building a TLS configuration: a bug or an unusable authority.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot configure TLS: {detail}")]
pub struct TlsError {
    /// The library's error message.
    pub detail: String,
}

impl TlsError {
    fn of(error: &impl ToString) -> Self {
        Self { detail: error.to_string() }
    }
}

/// The one cryptographic provider of this project. Nothing here relies on a process-wide default.
#[must_use]
pub fn provider() -> Arc<CryptoProvider> {
    static PROVIDER: LazyLock<Arc<CryptoProvider>> =
        LazyLock::new(|| Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
    PROVIDER.clone()
}

/// The credentials in use. Renewal replaces them without affecting open connections.
#[derive(Debug)]
pub struct CredentialsSlot(RwLock<Credentials>);

impl CredentialsSlot {
    /// A slot holding `credentials`.
    #[must_use]
    pub fn new(credentials: Credentials) -> Arc<Self> {
        Arc::new(Self(RwLock::new(credentials)))
    }

    /// The credentials in use.
    #[must_use]
    pub fn get(&self) -> Credentials {
        self.0.read().clone()
    }

    /// Replaces the credentials for new connections.
    pub fn set(&self, credentials: Credentials) {
        *self.0.write() = credentials;
    }
}

impl ResolvesServerCert for CredentialsSlot {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.get().certified())
    }
}

impl ResolvesClientCert for CredentialsSlot {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.get().certified())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// Builds the server configuration for members, for renewals ([`ALPN_RENEW`]) and for joins without a
/// certificate ([`ALPN_JOIN`]). A client that presents a certificate must match `admits`.
///
/// After the handshake, the caller must check that a member did present a certificate, and that it has not
/// expired unless the connection is for renewal.
///
/// # Errors
/// [`TlsError`].
pub fn member_server_config(
    slot: Arc<CredentialsSlot>,
    trust: Trust,
    clock: TrustClock,
    admits: ExpectedPeer,
) -> Result<ServerConfig, TlsError> {
    let verifier = MemberVerifier { trust, clock, expected: admits };
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|e| TlsError::of(&e))?
        .with_client_cert_verifier(Arc::new(verifier))
        .with_cert_resolver(slot);
    config.alpn_protocols = vec![ALPN_MEMBER.to_vec(), ALPN_JOIN.to_vec(), ALPN_RENEW.to_vec()];
    config.send_tls13_tickets = 0;
    config.max_early_data_size = 0;
    Ok(config)
}

/// Configuration for dialling a member that must be `expected`, under [`ALPN_MEMBER`] or [`ALPN_RENEW`].
///
/// # Errors
/// [`TlsError`].
pub fn member_client_config(
    slot: Arc<CredentialsSlot>,
    trust: Trust,
    clock: TrustClock,
    expected: ExpectedPeer,
    alpn: &[u8],
) -> Result<ClientConfig, TlsError> {
    let verifier = MemberVerifier { trust, clock, expected };
    let mut config = client_builder()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_client_cert_resolver(slot);
    finish_client(&mut config, alpn);
    Ok(config)
}

/// Builds the client configuration for joining, without a client certificate. The server must present the
/// authority whose key matches `pin`, a certificate from that authority, and an identity in its trust domain
/// that matches `expected`.
///
/// # Errors
/// [`TlsError`].
pub fn join_client_config(
    pin: KeyHash,
    clock: TrustClock,
    expected: ExpectedPeer,
) -> Result<ClientConfig, TlsError> {
    pinned_client_config(vec![pin], clock, expected)
}

/// Like `join_client_config`, but accepts any of several authorities, as needed while one replaces another.
///
/// # Errors
/// [`TlsError`].
pub fn pinned_client_config(
    pins: Vec<KeyHash>,
    clock: TrustClock,
    expected: ExpectedPeer,
) -> Result<ClientConfig, TlsError> {
    let verifier = PinnedVerifier { pins, clock, expected };
    let mut config = client_builder()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    finish_client(&mut config, ALPN_JOIN);
    Ok(config)
}

fn client_builder() -> Result<rustls::ConfigBuilder<ClientConfig, rustls::WantsVerifier>, TlsError> {
    ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|e| TlsError::of(&e))
}

fn finish_client(config: &mut ClientConfig, alpn: &[u8]) {
    config.alpn_protocols = vec![alpn.to_vec()];
    config.enable_sni = false;
    config.enable_early_data = false;
    config.resumption = Resumption::disabled();
}

/// Error for a peer with a genuine certificate but an unacceptable identity.
#[derive(thiserror::Error)]
#[error("{0}")]
struct UnexpectedPeer(String);

impl fmt::Debug for UnexpectedPeer {
    /// rustls prints custom errors with `Debug`, so keep it readable.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

fn unexpected_peer(detail: String) -> Error {
    CertificateError::Other(OtherError(Arc::new(UnexpectedPeer(detail)))).into()
}

/// Maps signature and chain errors to `UnknownIssuer`, because our authority did not issue such a
/// certificate. A bad signature comes from another authority with the same name, and a malformed chain from a
/// member posing as an authority.
fn foreign_if_forged(error: Error) -> Error {
    match error {
        Error::InvalidCertificate(CertificateError::BadSignature | CertificateError::Other(_)) => {
            CertificateError::UnknownIssuer.into()
        }
        other => other,
    }
}

fn check_name(
    certificate: &CertificateDer<'_>,
    trust_domain: &TrustDomain,
    expected: &ExpectedPeer,
) -> Result<(), Error> {
    let identity = SpiffeId::of_certificate(certificate)
        .and_then(|id| id.within(trust_domain))
        .map_err(|e| unexpected_peer(e.to_string()))?;
    if expected.admits(&identity) {
        Ok(())
    } else {
        Err(unexpected_peer(format!("the peer is {identity}, but {expected} was expected")))
    }
}

pub(super) fn verify_chain(
    certificate: &CertificateDer<'_>,
    roots: &RootCertStore,
    intermediates: &[CertificateDer<'_>],
    now: WallTime,
) -> Result<(), Error> {
    verify_server_cert_signed_by_trust_anchor(
        &ParsedCertificate::try_from(certificate)?,
        roots,
        intermediates,
        unix(now),
        provider().signature_verification_algorithms.all,
    )
    .map_err(foreign_if_forged)
}

/// TLS 1.2 is never offered, so a TLS 1.2 signature is a protocol violation.
fn refuse_tls12() -> Error {
    PeerIncompatible::ServerDoesNotSupportTls12Or13.into()
}

fn tls13_signature(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    verify_tls13_signature(message, certificate, signature, &provider().signature_verification_algorithms)
}

/// Verifies members of our trust domain, as clients or as servers.
#[derive(Debug)]
struct MemberVerifier {
    trust: Trust,
    clock: TrustClock,
    expected: ExpectedPeer,
}

impl MemberVerifier {
    /// Checks everything except signatures and validity periods.
    fn check(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        chain: &ChainSummary,
    ) -> Result<(), Error> {
        check_name(end_entity, self.trust.domain(), &self.expected)?;
        check_issuers(end_entity, intermediates, &self.trust.roots())
            .map_err(|e| unexpected_peer(e.to_string()))?;
        match self.trust.revoked(chain) {
            Some(_) => Err(CertificateError::Revoked.into()),
            None => Ok(()),
        }
    }
}

/// Summarises a presented chain. Callers run the signature verifier first, so that it reports unparsable
/// chains.
fn summary(
    end_entity: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
) -> Result<ChainSummary, Error> {
    let chain: Vec<CertificateDer<'_>> = std::iter::once(end_entity).chain(intermediates).cloned().collect();
    ChainSummary::of(&chain).map_err(|e| unexpected_peer(e.to_string()))
}

/// Returns the time as of which a server's chain is verified. The role that it claims is checked with its signatures.
fn server_time(
    clock: &TrustClock,
    end_entity: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
) -> WallTime {
    match summary(end_entity, intermediates) {
        Ok(chain) if chain.id.identity.is_hub() => clock.validation_time_of_hub(chain.validity),
        Ok(chain) => clock.validation_time(chain.validity),
        Err(_) => clock.passed(),
    }
}

impl ServerCertVerifier for MemberVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let now = server_time(&self.clock, end_entity, intermediates);
        verify_chain(end_entity, &self.trust.store(), intermediates, now)?;
        self.check(end_entity, intermediates, &summary(end_entity, intermediates)?)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(refuse_tls12())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }
}

impl ClientCertVerifier for MemberVerifier {
    /// Joining clients have no certificate yet. The accept path requires one for all other protocols.
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        // Accept expired certificates here, by verifying them as of their expiry. After the handshake, the
        // caller allows them only for renewal.
        let now = match summary(end_entity, intermediates) {
            // The `max` guards against a chain whose certificates were never all valid at once.
            Ok(chain) => chain.validity.not_after.max(chain.validity.not_before),
            Err(_) => self.clock.passed(),
        };
        let verified = self
            .trust
            .client_verifier()
            .verify_client_cert(end_entity, intermediates, unix(now))
            .map_err(foreign_if_forged)?;
        self.check(end_entity, intermediates, &summary(end_entity, intermediates)?)?;
        Ok(verified)
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(refuse_tls12())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }
}

/// Verifies the server for a joining agent, using only the key hash pinned in its token.
#[derive(Debug)]
struct PinnedVerifier {
    pins: Vec<KeyHash>,
    clock: TrustClock,
    expected: ExpectedPeer,
}

impl ServerCertVerifier for PinnedVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let is_pinned = |presented: &&CertificateDer<'_>| {
            KeyHash::of_certificate(presented).is_ok_and(|k| self.pins.contains(&k))
        };
        let ca = intermediates.iter().find(is_pinned).ok_or(CertificateError::UnknownIssuer)?;
        let trust_domain = TrustDomain::of_authority(ca).map_err(|e| unexpected_peer(e.to_string()))?;
        let mut roots = RootCertStore::empty();
        roots.add(ca.clone().into_owned())?;
        let now = server_time(&self.clock, end_entity, intermediates);
        verify_chain(end_entity, &roots, intermediates, now)?;
        check_name(end_entity, &trust_domain, &self.expected)?;
        check_issuers(end_entity, intermediates, std::slice::from_ref(ca))
            .map_err(|e| unexpected_peer(e.to_string()))?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(refuse_tls12())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }
}

#[cfg(test)]
mod tests {
    use super::super::ca::{CERTIFICATE_LIFETIME, Ca, Validity, sign_member};
    use super::super::key::MemberKey;
    use super::*;
    use codeco_protocol::ids::{ClusterName, Identity, MemberId, Role};

    const NOW: WallTime = WallTime(1_800_000_000_000);

    #[test]
    fn all_verifiers_limit_a_cluster_issuer_to_its_own_nodes() {
        let ca = Ca::create(&TrustDomain::new("fleet.example").unwrap(), NOW).unwrap();
        let validity = Validity::starting(NOW, CERTIFICATE_LIFETIME);
        let cluster = |name| ClusterName::new(name).unwrap();
        let issuer_key = MemberKey::generate().unwrap();
        let request = issuer_key.signing_request().unwrap();
        let issuer = CertificateDer::from(
            ca.issue_for_cluster(&request, &cluster("north"), MemberId(5), validity).unwrap(),
        );
        let signed_as = |role| {
            let identity = Identity { role, id: MemberId(9) };
            let id = SpiffeId { trust_domain: ca.trust_domain().clone(), identity };
            CertificateDer::from(
                sign_member(&issuer, issuer_key.pair(), &request, &id, validity).unwrap().der,
            )
        };

        // Any credentials from this authority will do: they only supply its certificate to `Trust`.
        let ours = ca.issue(&request, &Identity { role: Role::Hub, id: MemberId(1) }, validity).unwrap();
        let ours = Credentials::new(&issuer_key, &ours.der, ca.certificate()).unwrap();
        let clock = TrustClock::with_source(|| NOW);
        let trust = Trust::of(&ours).unwrap();
        let member = MemberVerifier { trust, clock: clock.clone(), expected: ExpectedPeer::Any };
        let pinned =
            PinnedVerifier { pins: vec![ca.key_hash()], clock: clock.clone(), expected: ExpectedPeer::Any };
        let chain = [issuer.clone(), ca.certificate().clone()];
        let now = unix(clock.now());
        let host = ServerName::try_from("localhost").unwrap();
        let verify_with_all = |leaf: &CertificateDer<'_>| {
            [
                member.verify_client_cert(leaf, &chain, now).map(|_| ()),
                member.verify_server_cert(leaf, &chain, &host, &[], now).map(|_| ()),
                pinned.verify_server_cert(leaf, &chain, &host, &[], now).map(|_| ()),
            ]
        };

        for verdict in verify_with_all(&signed_as(Role::Node(cluster("north")))) {
            assert_eq!(verdict, Ok(()));
        }
        for role in [Role::Hub, Role::Node(cluster("south"))] {
            for (index, verdict) in verify_with_all(&signed_as(role.clone())).into_iter().enumerate() {
                let error = verdict.expect_err("a forged name").to_string();
                assert!(error.contains("its own cluster only"), "{role:?}, verifier {index}: {error}");
            }
        }
    }
}
