//! TLS settings for the hub. A hub's certificate has no host name, only a SPIFFE id (a URI that names the
//! member), so the usual verifier cannot verify it.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use codeco_transport::identity::{ExpectedPeer, KeyHash, TrustClock, pinned_client_config};
use rustls::ClientConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};

/// Builds a TLS 1.3 configuration that accepts only an `expected` member certified by one of the authorities
/// in `ca_pem`.
pub(crate) fn client_config(ca_pem: &str, expected: ExpectedPeer) -> Result<Arc<ClientConfig>, String> {
    let mut pins = Vec::new();
    for ca in CertificateDer::pem_slice_iter(ca_pem.as_bytes()) {
        let ca = ca.map_err(|e| e.to_string())?;
        pins.push(KeyHash::of_certificate(&ca).map_err(|e| e.to_string())?);
    }
    if pins.is_empty() {
        return Err("it holds no certificate".to_owned());
    }
    // Verify as a joining agent does: pin the authority's key, and require a member certified by it.
    let mut config = pinned_client_config(pins, TrustClock::system(), expected).map_err(|e| e.to_string())?;
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}

/// Returns the name for any server. The verifier ignores it, and none is sent.
pub(super) fn no_name() -> ServerName<'static> {
    ServerName::IpAddress(IpAddr::V4(Ipv4Addr::UNSPECIFIED).into())
}
