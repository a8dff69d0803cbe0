//! The certificate verifier for servers outside the fleet.

use std::sync::{Arc, LazyLock};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, aws_lc_rs, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

/// A certificate chain and its key, with which a client proves who it is.
#[derive(Debug)]
pub struct ClientIdentity {
    /// The client's certificate, and then those of its issuers.
    pub chain: Vec<CertificateDer<'static>>,
    /// The key of the first.
    pub key: PrivateKeyDer<'static>,
}

/// Returns the authorities that the system has trusted at the first call.
#[must_use]
pub fn system_roots() -> &'static [CertificateDer<'static>] {
    static ROOTS: LazyLock<Vec<CertificateDer<'static>>> =
        LazyLock::new(|| rustls_native_certs::load_native_certs().certs);
    &ROOTS
}

/// Returns TLS settings that accept a server whose certificate is issued by one of `roots`, or is one of them.
///
/// # Errors
/// The key of `identity` is unusable, or does not belong to its certificate.
pub fn tls_config(
    roots: Vec<CertificateDer<'static>>,
    identity: Option<ClientIdentity>,
) -> Result<Arc<ClientConfig>, Error> {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let verifier = Verifier { roots, algorithms: provider.signature_verification_algorithms };
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
    match identity {
        Some(ClientIdentity { chain, key }) => builder.with_client_auth_cert(chain, key).map(Arc::new),
        None => Ok(Arc::new(builder.with_no_client_auth())),
    }
}

#[derive(Debug)]
struct Verifier {
    roots: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(leaf)?;
        let mut store = RootCertStore::empty();
        store.add_parsable_certificates(self.roots.iter().cloned());
        match verify_server_cert_signed_by_trust_anchor(&parsed, &store, issuers, now, self.algorithms.all) {
            // `openssl req -x509` marks its certificates as authorities, which webpki refuses as a server's own, unlike
            // curl and Go. It has checked the period of validity by then.
            Err(Error::InvalidCertificate(CertificateError::Other(_))) if self.roots.contains(leaf) => {}
            verified => verified?,
        }
        verify_server_name(&parsed, name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};

    use super::*;

    fn self_signed(last_year: i32) -> CertificateDer<'static> {
        let mut params = CertificateParams::new(["registry.example".to_owned()]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_after = date_time_ymd(last_year, 1, 1);
        params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().clone()
    }

    fn is_accepted(leaf: &CertificateDer<'static>, root: &CertificateDer<'static>, name: &str) -> bool {
        let algorithms = aws_lc_rs::default_provider().signature_verification_algorithms;
        let verifier = Verifier { roots: vec![root.clone()], algorithms };
        verifier.verify_server_cert(leaf, &[], &name.try_into().unwrap(), &[], UnixTime::now()).is_ok()
    }

    #[test]
    fn self_signed_certificate_counts_only_if_it_is_named_current_and_for_the_host() {
        let (named, other, expired) = (self_signed(4000), self_signed(4000), self_signed(2001));
        assert!(is_accepted(&named, &named, "registry.example"));
        assert!(!is_accepted(&named, &named, "other.example"));
        assert!(!is_accepted(&other, &named, "registry.example"));
        assert!(!is_accepted(&expired, &expired, "registry.example"));
    }
}
