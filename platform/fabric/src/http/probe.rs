//! One request that asks whether a server, or a series of Prometheus, is there. All calls block.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use rustls::ClientConfig;
use serde::Deserialize;
use serde::de::IgnoredAny;
use ureq::RequestBuilder;
use ureq::http::HeaderValue;

use super::client;

/// Maximum size of a query's answer, in bytes.
const ANSWER_BYTES_MAX: u64 = 1 << 20;
/// Maximum length of a server's complaint in an error, in characters.
const COMPLAINT_MAX: usize = 200;

/// The way in which a client proves who it is. It has no `Debug`, so that no log can show it.
#[derive(Clone)]
pub enum Authorization {
    /// A user name and a password (RFC 7617).
    Basic(String, String),
    /// A token (RFC 6750).
    Bearer(String),
}

/// The reason why a probe has no answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// The server is down, or this machine does not reach it.
    #[error("{0}")]
    Unreachable(String),
    /// The probe itself may be at fault, such as its name service or its authorities.
    #[error("{0}")]
    Unclear(String),
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        use io::ErrorKind as Kind;
        match error.kind() {
            Kind::ConnectionRefused
            | Kind::ConnectionReset
            | Kind::ConnectionAborted
            | Kind::HostUnreachable
            | Kind::NetworkUnreachable
            | Kind::NetworkDown
            | Kind::BrokenPipe
            | Kind::UnexpectedEof
            | Kind::TimedOut => Self::Unreachable(error.to_string()),
            _ => Self::Unclear(error.to_string()),
        }
    }
}

impl From<ureq::Error> for Failure {
    fn from(error: ureq::Error) -> Self {
        match error {
            ureq::Error::Io(error) => error.into(),
            ureq::Error::Timeout(ureq::Timeout::Resolve) => {
                Self::Unclear("its name is not resolved in time".into())
            }
            ureq::Error::Timeout(_) | ureq::Error::ConnectionFailed => {
                Self::Unreachable("it does not answer".into())
            }
            other => Self::Unclear(other.to_string()),
        }
    }
}

/// The answer to an instant query (prometheus.io/docs/prometheus/latest/querying/api, «Instant queries»).
#[derive(Deserialize)]
struct Answer {
    data: Option<Data>,
    error: Option<String>,
}

#[derive(Deserialize)]
struct Data {
    result: Vec<IgnoredAny>,
}

/// The client of one probe. It uses no proxy, because it asks what this machine reaches.
pub struct Prober {
    agent: ureq::Agent,
    authorization: Option<HeaderValue>,
}

impl Prober {
    /// Returns a client whose call ends after `deadline`.
    ///
    /// # Errors
    /// The token is no text that a header can hold.
    pub fn new(
        deadline: Duration,
        tls: Arc<ClientConfig>,
        authorization: Option<Authorization>,
    ) -> Result<Self, Failure> {
        let header = authorization.map(|authorization| match authorization {
            Authorization::Basic(user, password) => {
                format!(
                    "Basic {}",
                    base64::engine::general_purpose::STANDARD.encode(format!("{user}:{password}"))
                )
            }
            Authorization::Bearer(token) => format!("Bearer {token}"),
        });
        let header = header.map(|text| HeaderValue::from_str(&text)).transpose();
        let mut authorization = header.map_err(|_| Failure::Unclear("the token is not one line".into()))?;
        if let Some(header) = &mut authorization {
            header.set_sensitive(true);
        }
        // Without a limit of its own, a silent name service would look like a silent server.
        let config = client::config(deadline).timeout_resolve(Some(deadline / 2));
        Ok(Self { agent: client::with_tls(config, tls), authorization })
    }

    fn authorized<Body>(&self, request: RequestBuilder<Body>) -> RequestBuilder<Body> {
        match &self.authorization {
            Some(header) => request.header("authorization", header.clone()),
            None => request,
        }
    }

    /// Returns the status with which `url` answers. The body is not read: a camera's never ends.
    ///
    /// # Errors
    /// [`Failure`].
    pub fn status(&self, url: &str) -> Result<u16, Failure> {
        Ok(self.authorized(self.agent.get(url)).call()?.status().as_u16())
    }

    /// Returns whether `query` has a result at the server `url`. It names no time, so this machine's clock does not matter.
    ///
    /// # Errors
    /// [`Failure`].
    pub fn has_result(&self, url: &str, query: &str) -> Result<bool, Failure> {
        let request = self.agent.post(format!("{}/api/v1/query", url.trim_end_matches('/')));
        // Thanos would otherwise answer without the stores that are down (thanos.io, «Partial Response»).
        let mut response =
            self.authorized(request).send_form([("query", query), ("partial_response", "false")])?;
        let status = response.status();
        let body = response.body_mut().with_config().limit(ANSWER_BYTES_MAX).read_to_vec()?;
        match serde_json::from_slice::<Answer>(&body) {
            Ok(Answer { data: Some(data), .. }) if status.is_success() => Ok(!data.result.is_empty()),
            Ok(Answer { error: Some(error), .. }) => {
                Err(Failure::Unclear(error.chars().take(COMPLAINT_MAX).collect()))
            }
            _ => Err(Failure::Unclear(format!("it answers {status} without a result of Prometheus"))),
        }
    }
}
