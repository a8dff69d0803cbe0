//! The settings that every blocking HTTP client starts from.

use std::net::IpAddr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use rustls::pki_types::CertificateDer;
use ureq::config::ConfigBuilder;
use ureq::tls::{Certificate, RootCerts, TlsConfig, TlsConfigBuilder};
use ureq::typestate::AgentScope;

pub(crate) const USER_AGENT: &str = concat!("codeco/", env!("CARGO_PKG_VERSION"));

/// The way from a client to its server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Proxy {
    /// Straight to the server, whatever the environment says.
    Never,
    /// Through the proxy that `HTTPS_PROXY` and its like name, if any.
    FromEnvironment,
}

/// Returns the settings of a client whose calls end after `deadline`. Every status is an answer, and no
/// redirect is followed, so that credentials reach only the server that was named.
#[must_use]
pub fn config(deadline: Duration, proxy: Proxy) -> ConfigBuilder<AgentScope> {
    let config = ureq::Agent::config_builder()
        .timeout_global(Some(deadline))
        .http_status_as_error(false)
        .max_redirects(0);
    match proxy {
        Proxy::Never => config.proxy(None),
        Proxy::FromEnvironment => config,
    }
}

/// Returns `true` if `url` names this machine by `localhost` or a loopback address.
pub(crate) fn is_loopback(url: &str) -> bool {
    let Ok(url) = url.parse::<ureq::http::Uri>() else { return false };
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    host.eq_ignore_ascii_case("localhost")
        || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

/// Returns the way to `url`. A proxy would take a loopback address for its own.
pub(crate) fn proxy_for(url: &str) -> Proxy {
    if is_loopback(url) { Proxy::Never } else { Proxy::FromEnvironment }
}

/// Returns the authorities that the system has trusted at the first call.
pub(crate) fn system_roots() -> &'static [CertificateDer<'static>] {
    static ROOTS: LazyLock<Vec<CertificateDer<'static>>> =
        LazyLock::new(|| rustls_native_certs::load_native_certs().certs);
    &ROOTS
}

/// Returns TLS settings that trust only the authorities `roots`.
#[must_use]
pub fn trusting(roots: &[CertificateDer<'_>]) -> TlsConfig {
    tls().root_certs(RootCerts::from(roots.iter().map(|der| Certificate::from_der(der).to_owned()))).build()
}

/// Returns TLS settings that accept any certificate.
#[must_use]
pub fn trusting_anyone() -> TlsConfig {
    tls().disable_verification(true).build()
}

fn tls() -> TlsConfigBuilder {
    TlsConfig::builder()
        .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn redirect_and_failure_are_answers() {
        for status in [302, 503] {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let url = format!("http://{}/", listener.local_addr().unwrap());
            let server = std::thread::spawn(move || {
                let (mut stream, _) = listener.accept().unwrap();
                BufReader::new(&stream).lines().find(|line| line.as_ref().unwrap().is_empty());
                write!(stream, "HTTP/1.1 {status} X\r\nlocation: /other\r\ncontent-length: 0\r\n\r\n")
                    .unwrap();
            });
            let agent = config(Duration::from_secs(60), Proxy::Never).build().new_agent();
            assert_eq!(agent.get(&url).call().unwrap().status().as_u16(), status);
            server.join().unwrap();
        }
    }

    #[test]
    fn call_to_a_silent_server_ends() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let agent = config(Duration::from_millis(20), Proxy::Never).build().new_agent();
        let answer = agent.get(format!("http://{}/", listener.local_addr().unwrap())).call();
        assert!(matches!(answer, Err(ureq::Error::Timeout(_))), "{answer:?}");
    }
}
