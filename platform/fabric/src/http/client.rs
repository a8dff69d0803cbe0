//! The settings that every blocking HTTP client starts from.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use rustls::pki_types::CertificateDer;
use ureq::config::ConfigBuilder;
use ureq::http::Response;
use ureq::tls::TlsConfig;
use ureq::typestate::AgentScope;
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{ConnectProxyConnector, Connector as _, TcpConnector};
use ureq::{Agent, Body, Error};
use url::Url;

use super::tls::TlsConnector;
use super::{proxy, trust};
use crate::monitoring::authorities;

const USER_AGENT: &str = concat!("codeco/", env!("CARGO_PKG_VERSION"));
/// Release pages and registries commonly redirect to a store.
const REDIRECTS_MAX: u32 = 5;

/// Returns the settings of a client without a proxy, whose calls end after `deadline`. Every status is an answer, and
/// no redirect is followed, so that credentials reach only the server that was named.
#[must_use]
pub fn config(deadline: Duration) -> ConfigBuilder<AgentScope> {
    Agent::config_builder()
        .timeout_global(Some(deadline))
        .http_status_as_error(false)
        .max_redirects(0)
        .proxy(None)
}

/// Returns a client for the server of `url`, which trusts `roots` and uses the environment's proxy.
///
/// # Errors
/// The file with the proxy's authorities cannot be read.
pub fn outgoing(
    config: ConfigBuilder<AgentScope>,
    url: &str,
    roots: &[CertificateDer<'static>],
) -> Result<Agent, Error> {
    let proxy = proxy::for_url(url);
    let mut roots = roots.to_vec();
    if let (Some(_), Some(file)) = (&proxy, proxy::authorities()) {
        roots.extend(authorities(file).map_err(io::Error::other)?);
    }
    Ok(with_tls(config.proxy(proxy), trust::tls_config(roots, None)?))
}

pub(crate) fn with_tls(config: ConfigBuilder<AgentScope>, tls: Arc<ClientConfig>) -> Agent {
    let tls = TlsConnector { config: tls, name: None, writes: Arc::default() };
    let connector = ().chain(ConnectProxyConnector::default()).chain(TcpConnector::default()).chain(tls);
    Agent::with_parts(config.user_agent(USER_AGENT).build(), connector, DefaultResolver::default())
}

/// Calls `url`, and then each URL to which it redirects. ureq would keep the first URL's proxy for all of them.
pub(crate) fn follow_redirects(
    url: &str,
    mut call: impl FnMut(&str) -> Result<Response<Body>, Error>,
) -> Result<Response<Body>, Error> {
    let mut url = url.to_owned();
    for _ in 0..=REDIRECTS_MAX {
        let answer = call(&url)?;
        let location = answer.headers().get("location").and_then(|value| value.to_str().ok());
        let Some(location) = location.filter(|_| answer.status().is_redirection()) else { return Ok(answer) };
        url = Url::parse(&url).and_then(|url| url.join(location)).map_err(|_| Error::RedirectFailed)?.into();
    }
    Err(Error::TooManyRedirects)
}

/// Returns TLS settings that accept any certificate.
#[must_use]
pub fn trusting_anyone() -> TlsConfig {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    TlsConfig::builder().unversioned_rustls_crypto_provider(provider).disable_verification(true).build()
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
            let agent = config(Duration::from_secs(60)).build().new_agent();
            assert_eq!(agent.get(&url).call().unwrap().status().as_u16(), status);
            server.join().unwrap();
        }
    }

    #[test]
    fn call_to_a_silent_server_ends() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let agent = config(Duration::from_millis(20)).build().new_agent();
        let answer = agent.get(format!("http://{}/", listener.local_addr().unwrap())).call();
        assert!(matches!(answer, Err(ureq::Error::Timeout(_))), "{answer:?}");
    }
}
