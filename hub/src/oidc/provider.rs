//! An HTTPS client for one identity provider (OpenID Connect Discovery 1.0, section 4).

use std::time::Duration;

use codeco_fabric::http::{client, trust};
use codeco_protocol::api::is_private_url;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use serde_json::Value;
use ureq::Agent;
use ureq::http::{Response, StatusCode};

/// Timeout of a whole call.
const CALL_MAX: Duration = Duration::from_secs(10);
/// Maximum size of an answer, in bytes.
const ANSWER_BYTES_MAX: u64 = 1 << 20;

/// A provider and its metadata. All calls block.
#[derive(Debug)]
pub(super) struct Provider {
    agent: Agent,
    metadata: Value,
}

fn read(url: &str, sent: Result<Response<ureq::Body>, ureq::Error>) -> Result<Value, String> {
    let mut response = sent.map_err(|error| format!("{url}: {error}"))?;
    let status = response.status();
    if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS {
        return Err(format!("{url} answers {status}"));
    }
    let body = response.body_mut().with_config().limit(ANSWER_BYTES_MAX).read_to_vec();
    serde_json::from_slice(&body.map_err(|error| format!("{url}: {error}"))?)
        .map_err(|_| format!("{url} answers {status} without JSON"))
}

impl Provider {
    /// Fetches the metadata of `issuer`. `ca` holds its authorities as PEM, if they are not the system's.
    ///
    /// # Errors
    /// The URL that failed, and the reason.
    pub(super) fn discover(issuer: &str, ca: Option<&str>) -> Result<Self, String> {
        let roots: Vec<CertificateDer<'static>> = match ca {
            Some(pem) => CertificateDer::pem_slice_iter(pem.as_bytes())
                .collect::<Result<_, _>>()
                .map_err(|error| format!("signIn.ca: {error}"))?,
            None => trust::system_roots().to_vec(),
        };
        if roots.is_empty() && issuer.starts_with("https://") {
            return Err(format!("no authority is known for {issuer}: set signIn.ca in the fleet's rules"));
        }
        let agent =
            client::outgoing(client::config(CALL_MAX), issuer, &roots).map_err(|error| error.to_string())?;
        let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let metadata = read(&url, agent.get(&url).call())?;
        if metadata["issuer"] != issuer {
            return Err(format!("{url} names the issuer {}, expected {issuer:?}", metadata["issuer"]));
        }
        Ok(Self { agent, metadata })
    }

    pub(super) fn url_of(&self, endpoint: &str) -> Result<&str, String> {
        let url = self.metadata[endpoint].as_str().filter(|url| is_private_url(url));
        url.ok_or_else(|| format!("the provider names no https:// URL as its {endpoint}"))
    }

    /// Returns `true` if the metadata have `value` in the list `field`.
    pub(super) fn lists(&self, field: &str, value: &str) -> bool {
        self.metadata[field].as_array().is_some_and(|listed| listed.iter().any(|entry| entry == value))
    }

    /// Fetches the document that the metadata name under `endpoint`.
    pub(super) fn get(&self, endpoint: &str) -> Result<Value, String> {
        let url = self.url_of(endpoint)?;
        read(url, self.agent.get(url).call())
    }

    /// Sends a form to the URL that the metadata name under `endpoint`. OAuth's errors are answers too.
    ///
    /// # Errors
    /// The URL that failed, and the reason.
    pub(super) fn post(&self, endpoint: &str, form: &[(&str, &str)]) -> Result<Value, String> {
        let url = self.url_of(endpoint)?;
        read(url, self.agent.post(url).header("accept", "application/json").send_form(form.iter().copied()))
    }
}
