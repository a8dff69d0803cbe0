//! A client for a server with Prometheus' HTTP API. All calls block.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use codeco_protocol::text;
use codeco_protocol::units::WallTime;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use serde::Deserialize;
use ureq::http::Uri;

use crate::http::client::{self, Proxy};
use crate::process::ConfigError;

/// Timeout of a whole call.
const CALL_MAX: Duration = Duration::from_secs(30);
/// Maximum size of a query's answer, in bytes.
const ANSWER_BYTES_MAX: u64 = 16 << 20;
/// Maximum size of the files with authorities and token, in bytes.
const FILE_BYTES_MAX: usize = 1 << 20;
/// Maximum length of a server's complaint in an error, in characters.
const COMPLAINT_MAX: usize = 200;

/// The files with which a member authenticates its servers and itself. They are read for each call, so they may
/// be replaced.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Access {
    /// Authorities as PEM, in place of the system's.
    pub ca: Option<PathBuf>,
    /// A bearer token.
    pub token: Option<PathBuf>,
    /// Further authorities as PEM, trusted while the environment names a proxy.
    pub proxy_ca: Option<PathBuf>,
}

/// One server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Server {
    url: String,
    access: Access,
}

/// One series of a query's result.
#[derive(Debug, Clone, PartialEq)]
pub struct Series {
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// Its finite values, oldest first.
    pub points: Vec<(WallTime, f64)>,
}

/// The answer to a range query (prometheus.io/docs/prometheus/latest/querying/api, «Range vectors»).
#[derive(Deserialize)]
struct Answer {
    data: Option<Data>,
    error: Option<String>,
}

#[derive(Deserialize)]
struct Data {
    result: Vec<Matrix>,
}

#[derive(Deserialize)]
struct Matrix {
    metric: BTreeMap<String, String>,
    #[serde(default)]
    values: Vec<(f64, String)>,
}

fn read(path: &Path) -> Result<String, String> {
    text::read_file(path, FILE_BYTES_MAX).map_err(|error| format!("{}: {error}", path.display()))
}

/// Reads the certificates of a PEM file.
pub(crate) fn authorities(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    Ok(CertificateDer::pem_slice_iter(read(path)?.as_bytes()).filter_map(Result::ok).collect())
}

fn shortened(complaint: &str) -> String {
    complaint.trim().chars().take(COMPLAINT_MAX).collect()
}

impl Server {
    /// Checks the URL that the option `field` gives. Sends no request.
    ///
    /// # Errors
    /// [`ConfigError::Value`].
    pub fn new(field: &'static str, url: &str, access: &Access) -> Result<Self, ConfigError> {
        let invalid = |found: String, expected: &str| ConfigError::Value {
            field,
            found,
            expected: expected.to_owned(),
        };
        let uri = url.parse::<Uri>().ok().filter(|uri| matches!(uri.scheme_str(), Some("http" | "https")));
        match uri.as_ref().and_then(Uri::authority) {
            // URLs appear in logs and errors.
            _ if url.contains('@') => {
                Err(invalid("a URL with a user".into(), "none; use --prometheus-token-file"))
            }
            Some(_) => Ok(Self { url: url.trim_end_matches('/').to_owned(), access: access.clone() }),
            None => Err(invalid(format!("{url:?}"), "a URL that begins with http:// or https://")),
        }
    }

    fn agent(&self) -> Result<ureq::Agent, String> {
        let mut roots = match &self.access.ca {
            _ if !self.url.starts_with("https") => Vec::new(),
            Some(path) => authorities(path)?,
            None => rustls_native_certs::load_native_certs().certs,
        };
        if let Some(path) = self.access.proxy_ca.as_ref().filter(|_| ureq::Proxy::try_from_env().is_some()) {
            roots.extend(authorities(path)?);
        }
        if roots.is_empty() && self.url.starts_with("https") {
            return Err(format!(
                "no authority is known for {}: name a PEM file with --prometheus-ca",
                self.url
            ));
        }
        let config = client::config(CALL_MAX, Proxy::FromEnvironment).tls_config(client::trusting(&roots));
        Ok(config.user_agent(concat!("codeco/", env!("CARGO_PKG_VERSION"))).build().new_agent())
    }

    fn post(&self, path: &str) -> Result<ureq::RequestBuilder<ureq::typestate::WithBody>, String> {
        let request = self.agent()?.post(format!("{}{path}", self.url));
        Ok(match &self.access.token {
            Some(file) => request.header("authorization", format!("Bearer {}", read(file)?.trim())),
            None => request,
        })
    }

    /// Evaluates `query` from `start` to `end`, every `step_ms`.
    ///
    /// # Errors
    /// The server, and the reason.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    pub fn query_range(
        &self,
        query: &str,
        (start, end): (WallTime, WallTime),
        step_ms: u64,
    ) -> Result<Vec<Series>, String> {
        let failed = |error: &dyn std::fmt::Display| format!("{}: {error}", self.url);
        let [start, end, step] =
            [start.0, end.0, step_ms].map(|ms| format!("{}.{:03}", ms / 1_000, ms % 1_000));
        // Thanos would otherwise answer without the stores that are down (thanos.io, «Partial Response»).
        let form = [
            ("query", query),
            ("start", &start),
            ("end", &end),
            ("step", &step),
            ("partial_response", "false"),
        ];
        let mut response =
            self.post("/api/v1/query_range")?.send_form(form).map_err(|error| failed(&error))?;
        let status = response.status();
        let body = response
            .body_mut()
            .with_config()
            .limit(ANSWER_BYTES_MAX)
            .read_to_vec()
            .map_err(|e| failed(&e))?;
        let answer: Answer = serde_json::from_slice(&body).map_err(|_| {
            failed(&format!("it answers {status} without a result: is this Prometheus' API?"))
        })?;
        let data = answer.data.ok_or_else(|| failed(&shortened(&answer.error.unwrap_or_default())))?;
        let point = |(seconds, value): &(f64, String)| {
            Some((
                WallTime((seconds * 1e3).round() as u64),
                value.parse().ok().filter(|it: &f64| it.is_finite())?,
            ))
        };
        let series = |matrix: Matrix| Series {
            points: matrix.values.iter().filter_map(point).collect(),
            labels: matrix.metric,
        };
        Ok(data.result.into_iter().map(series).collect())
    }

    /// Sends the body of a remote write 1.0 (prometheus.io/docs/specs/prw/remote_write_spec, «Protocol»). Returns
    /// the status and the start of the answer.
    pub(super) fn write(&self, body: &[u8]) -> Result<(u16, String), String> {
        let request = self
            .post("")?
            .header("content-type", "application/x-protobuf")
            .header("content-encoding", "snappy")
            .header("x-prometheus-remote-write-version", "0.1.0");
        let mut response = request.send(body).map_err(|error| format!("{}: {error}", self.url))?;
        let mut start = Vec::new();
        // The status is enough, so a broken answer does not matter.
        let _ = std::io::Read::read_to_end(
            &mut std::io::Read::take(response.body_mut().as_reader(), 512),
            &mut start,
        );
        Ok((response.status().as_u16(), shortened(&String::from_utf8_lossy(&start))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_url_is_refused_without_showing_a_password() {
        let error = |url| Server::new("prometheus", url, &Access::default()).unwrap_err().to_string();
        assert!(error("thanos:9090").contains("begins with http://"));
        let with_password = error("https://me:secret@thanos");
        assert!(with_password.contains("token-file") && !with_password.contains("secret"), "{with_password}");
    }
}
