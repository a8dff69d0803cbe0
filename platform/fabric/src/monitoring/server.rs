//! A client for a server with Prometheus' HTTP API. All calls block.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::time::Duration;

use codeco_protocol::passwords::without_passwords;
use codeco_protocol::units::WallTime;
use serde::Deserialize;
use ureq::http::Uri;

use super::access::{Access, Credentials, authorities};
use crate::http::{client, trust};
use crate::process::ConfigError;

/// Timeout of a whole call.
const CALL_MAX: Duration = Duration::from_secs(30);
/// Maximum size of a query's answer, in bytes.
const ANSWER_BYTES_MAX: u64 = 16 << 20;
/// Maximum size of the part of a complaint that is read, in bytes. It has room for a whole token, which can only
/// then be hidden.
const COMPLAINT_BYTES_MAX: u64 = 64 << 10;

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

/// The answer to a query (prometheus.io/docs/prometheus/latest/querying/api, «Expression query result formats»).
#[derive(Deserialize)]
struct Answer {
    data: Option<Data>,
    error: Option<String>,
}

#[derive(Deserialize)]
struct Data {
    result: Vec<Points>,
}

/// A series of a range vector, which has `values`, or of an instant vector, which has a `value`.
#[derive(Deserialize)]
struct Points {
    metric: BTreeMap<String, String>,
    #[serde(default)]
    values: Vec<(f64, String)>,
    value: Option<(f64, String)>,
}

fn in_seconds(ms: u64) -> String {
    format!("{}.{:03}", ms / 1_000, ms % 1_000)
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
        if access.token.is_some() && access.basic.is_some() {
            return Err(ConfigError::Value {
                field: "prometheus-basic-auth-file",
                found: "--prometheus-token-file beside it".to_owned(),
                expected: "only one of the two".to_owned(),
            });
        }
        let uri = url.parse::<Uri>().ok().filter(|uri| matches!(uri.scheme_str(), Some("http" | "https")));
        match uri.as_ref().and_then(Uri::authority) {
            // URLs appear in logs and errors.
            _ if url.contains('@') => Err(invalid(
                "a URL with a user".into(),
                "none; use --prometheus-basic-auth-file or --prometheus-token-file",
            )),
            Some(_) => Ok(Self { url: url.trim_end_matches('/').to_owned(), access: access.clone() }),
            None => Err(invalid(
                format!("{:?}", without_passwords(url)),
                "a URL that begins with http:// or https://",
            )),
        }
    }

    /// Returns the URL for messages, without the secrets that its parameters may hold.
    #[must_use]
    pub fn shown(&self) -> String {
        without_passwords(&self.url)
    }

    fn agent(&self) -> Result<ureq::Agent, String> {
        let is_tls = self.url.get(..5).is_some_and(|scheme| scheme.eq_ignore_ascii_case("https"));
        let roots = match &self.access.ca {
            _ if !is_tls => Vec::new(),
            Some(path) => authorities(path)?,
            None => trust::system_roots().to_vec(),
        };
        if roots.is_empty() && is_tls {
            return Err(format!(
                "no authority is known for {}: name a PEM file with --prometheus-ca",
                self.shown()
            ));
        }
        client::outgoing(client::config(CALL_MAX), &self.url, &roots).map_err(|error| error.to_string())
    }

    fn post(
        &self,
        path: &str,
        credentials: &Credentials,
    ) -> Result<ureq::RequestBuilder<ureq::typestate::WithBody>, String> {
        let request = self.agent()?.post(format!("{}{path}", self.url));
        Ok(credentials.headers.iter().fold(request, |request, (name, value)| request.header(name, value)))
    }

    /// Evaluates `query` at one time. A range of one point would not do: VictoriaMetrics leaves out the points of
    /// the last 30 s (its option `-search.latencyOffset`), whereas it answers this query with earlier values.
    ///
    /// # Errors
    /// The server, and the reason.
    pub fn query(&self, query: &str, at: WallTime) -> Result<Vec<Series>, String> {
        self.evaluate("/api/v1/query", query, &[("time", at.0)])
    }

    /// Evaluates `query` from `start` to `end`, every `step_ms`.
    ///
    /// # Errors
    /// The server, and the reason.
    pub fn query_range(
        &self,
        query: &str,
        (start, end): (WallTime, WallTime),
        step_ms: u64,
    ) -> Result<Vec<Series>, String> {
        self.evaluate("/api/v1/query_range", query, &[("start", start.0), ("end", end.0), ("step", step_ms)])
    }

    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    fn evaluate(&self, path: &str, query: &str, times_ms: &[(&str, u64)]) -> Result<Vec<Series>, String> {
        let failed = |error: &dyn std::fmt::Display| format!("{}: {error}", self.shown());
        // Thanos would otherwise answer without the stores that are down (thanos.io, «Partial Response»).
        let mut form = vec![("query", query.to_owned()), ("partial_response", "false".to_owned())];
        form.extend(times_ms.iter().map(|(name, ms)| (*name, in_seconds(*ms))));
        let credentials = self.access.credentials()?;
        let mut response = self.post(path, &credentials)?.send_form(form).map_err(|error| failed(&error))?;
        let status = response.status();
        let body = response
            .body_mut()
            .with_config()
            .limit(ANSWER_BYTES_MAX)
            .read_to_vec()
            .map_err(|e| failed(&e))?;
        if matches!(status.as_u16(), 401 | 403) {
            let complaint = credentials.quote(&String::from_utf8_lossy(&body));
            return Err(failed(&format!("it answers {status}, so check the credentials: {complaint}")));
        }
        let answer: Answer = serde_json::from_slice(&body).map_err(|_| {
            failed(&format!("it answers {status} without a result: is this Prometheus' API?"))
        })?;
        let data =
            answer.data.ok_or_else(|| failed(&credentials.quote(&answer.error.unwrap_or_default())))?;
        let point = |(seconds, value): &(f64, String)| {
            Some((
                WallTime((seconds * 1e3).round() as u64),
                value.parse().ok().filter(|it: &f64| it.is_finite())?,
            ))
        };
        let series = |points: Points| Series {
            points: points.values.iter().chain(&points.value).filter_map(point).collect(),
            labels: points.metric,
        };
        Ok(data.result.into_iter().map(series).collect())
    }

    /// Sends the body of a remote write 1.0 (prometheus.io/docs/specs/prw/remote_write_spec, «Protocol»). Returns
    /// the status and the start of the answer.
    pub(super) fn write(&self, body: &[u8]) -> Result<(u16, String), String> {
        let credentials = self.access.credentials()?;
        let request = self
            .post("", &credentials)?
            .header("content-type", "application/x-protobuf")
            .header("content-encoding", "snappy")
            .header("x-prometheus-remote-write-version", "0.1.0");
        let mut response = request.send(body).map_err(|error| format!("{}: {error}", self.shown()))?;
        let mut start = Vec::new();
        // The status is enough, so a broken answer does not matter.
        let _ = response.body_mut().as_reader().take(COMPLAINT_BYTES_MAX).read_to_end(&mut start);
        Ok((response.status().as_u16(), credentials.quote(&String::from_utf8_lossy(&start))))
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

    #[test]
    fn token_beside_a_password_is_refused_and_a_key_in_the_url_is_not_shown() {
        let both = Access { token: Some("a".into()), basic: Some("b".into()), ..Access::default() };
        assert!(Server::new("prometheus", "http://p", &both).unwrap_err().to_string().contains("only one"));
        let server =
            Server::new("remote-write", "http://p/write?authKey=hunter2", &Access::default()).unwrap();
        assert_eq!(server.shown(), "http://p/write?authKey=***");
    }
}
