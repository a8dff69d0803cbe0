//! A client for a receiver of OTLP/HTTP (opentelemetry.io/docs/specs/otlp, «OTLP/HTTP»). Its calls block.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::Duration;

use prost::Message as _;
use ureq::http::{Response, Uri};

use super::otlp::{ExportTraceServiceResponse, RpcStatus};
use crate::http::headers;
use crate::http::{client, trust};
use crate::monitoring::authorities;
use crate::process::ConfigError;

/// The path for spans, below a receiver's base.
const PATH: &str = "/v1/traces";
const PROTOBUF: &str = "application/x-protobuf";
/// The statuses after which a request is repeated. The specification forbids it after all others.
const RETRYABLE: [u16; 4] = [429, 502, 503, 504];
/// Maximum size of an answer.
const BYTES_MAX: u16 = u16::MAX;
/// Maximum length of a receiver's complaint, in characters.
const COMPLAINT_MAX: usize = 200;
const NOT_GRPC: &str = "give the port for OTLP/HTTP, usually 4318, and not that for gRPC, usually 4317";

/// The files with which a member authenticates its receiver and itself. They are read for each request, so they
/// may be replaced.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ReceiverFiles {
    /// Authorities as PEM, in place of the system's.
    pub ca: Option<PathBuf>,
    /// Headers, as one `NAME: VALUE` a line.
    pub headers: Option<PathBuf>,
}

/// The server to which a member sends its spans.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Receiver {
    url: String,
    files: ReceiverFiles,
}

/// The result of one request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Delivery {
    Accepted,
    /// The receiver will never take these spans: this number of them, or else all.
    Refused {
        spans: Option<u64>,
        problem: String,
    },
    /// The request is to be repeated, and not before the time that the receiver asks for.
    Postponed {
        problem: String,
        retry_after: Option<Duration>,
    },
}

impl Receiver {
    /// Checks the value of `--otlp-endpoint`. Returns `None` if it is absent or empty. Sends no request.
    ///
    /// # Errors
    /// [`ConfigError::Value`].
    pub fn new(endpoint: Option<&str>, files: ReceiverFiles) -> Result<Option<Self>, ConfigError> {
        let Some(endpoint) = endpoint.map(str::trim).filter(|text| !text.is_empty()) else { return Ok(None) };
        let invalid = |found: String, expected: &str| {
            Err(ConfigError::Value { field: "otlp-endpoint", found, expected: expected.to_owned() })
        };
        // The URL appears in logs and events.
        if endpoint.contains(['@', '?', '#']) {
            return invalid("a URL with a user or a query".into(), "none; use --otlp-headers-file");
        }
        let uri =
            endpoint.parse::<Uri>().ok().filter(|uri| matches!(uri.scheme_str(), Some("http" | "https")));
        if uri.as_ref().and_then(Uri::host).is_none_or(str::is_empty) {
            let expected =
                "the URL of a receiver of OTLP/HTTP, such as http://collector:4318; gRPC is not spoken";
            return invalid(format!("{endpoint:?}"), expected);
        }
        let base = endpoint.trim_end_matches('/').trim_end_matches(PATH);
        Ok(Some(Self { url: format!("{base}{PATH}"), files }))
    }

    pub(super) fn url(&self) -> &str {
        &self.url
    }

    /// Sends one request, and gives up after `deadline`.
    pub(super) fn send(&self, body: &[u8], deadline: Duration) -> Delivery {
        match self.post(body, deadline) {
            Ok(response) => delivery_of(response),
            Err(problem) => Delivery::Postponed { problem, retry_after: None },
        }
    }

    fn post(&self, body: &[u8], deadline: Duration) -> Result<Response<ureq::Body>, String> {
        let mut request = self.agent(deadline)?.post(&self.url).header("content-type", PROTOBUF);
        for (name, value) in self.files.headers.as_deref().map(headers::read).transpose()?.unwrap_or_default()
        {
            request = request.header(name, value);
        }
        request.send(body).map_err(|error| describe(&error))
    }

    fn agent(&self, deadline: Duration) -> Result<ureq::Agent, String> {
        let is_tls = self.url.get(..5).is_some_and(|scheme| scheme.eq_ignore_ascii_case("https"));
        let roots = match &self.files.ca {
            _ if !is_tls => Vec::new(),
            Some(path) => authorities(path)?,
            None => trust::system_roots().to_vec(),
        };
        if is_tls && roots.is_empty() {
            return Err("no authority is known: name a PEM file with --otlp-ca".to_owned());
        }
        client::outgoing(client::config(deadline), &self.url, &roots).map_err(|error| error.to_string())
    }
}

/// Describes a request that got no answer. A server of gRPC greets with a frame of HTTP/2 and hangs up, so the
/// client sees either of the two.
fn describe(error: &ureq::Error) -> String {
    let hang_ups = [ErrorKind::ConnectionReset, ErrorKind::BrokenPipe, ErrorKind::UnexpectedEof];
    match error {
        ureq::Error::Timeout(_) => "it does not answer in time".to_owned(),
        ureq::Error::Protocol(_) => format!("it does not answer in HTTP/1.1; {NOT_GRPC}"),
        ureq::Error::Io(error) if hang_ups.contains(&error.kind()) => {
            format!("it hangs up without an answer; {NOT_GRPC}")
        }
        ureq::Error::Io(error) => error.to_string(),
        other => other.to_string(),
    }
}

fn shortened(complaint: &str) -> String {
    complaint.trim().chars().filter(|c| !c.is_control()).take(COMPLAINT_MAX).collect()
}

fn delivery_of(mut response: Response<ureq::Body>) -> Delivery {
    let status = response.status();
    let header = |name: &str| response.headers().get(name).and_then(|value| value.to_str().ok());
    let content_type = header("content-type").unwrap_or_default().to_owned();
    // The other form of this header is a date, for which the usual back-off stands in.
    let retry_after =
        header("retry-after").and_then(|text| text.trim().parse().ok()).map(Duration::from_secs);
    // The status decides, so a body that cannot be read only loses the details.
    let body = response.body_mut().with_config().limit(BYTES_MAX.into()).read_to_vec().unwrap_or_default();
    if content_type.starts_with("application/grpc") {
        return Delivery::Refused { spans: None, problem: format!("it speaks gRPC; {NOT_GRPC}") };
    }
    if status.is_success() && content_type.starts_with("text/html") {
        let problem = "it answers with a web page; give the port for OTLP/HTTP, usually 4318".to_owned();
        return Delivery::Refused { spans: None, problem };
    }
    if status.is_success() {
        let partial = ExportTraceServiceResponse::decode(&body[..]).ok().and_then(|it| it.partial_success);
        return partial.filter(|it| it.rejected_spans > 0).map_or(Delivery::Accepted, |it| {
            Delivery::Refused {
                spans: Some(it.rejected_spans.unsigned_abs()),
                problem: format!("it rejects some: {}", shortened(&it.error_message)),
            }
        });
    }
    let complaint = RpcStatus::decode(&body[..]).ok().filter(|_| content_type.starts_with(PROTOBUF));
    let problem = match complaint.filter(|complaint| !complaint.message.is_empty()) {
        Some(complaint) => format!("it answers {status}: {}", shortened(&complaint.message)),
        None => format!("it answers {status}"),
    };
    if RETRYABLE.contains(&status.as_u16()) {
        Delivery::Postponed { problem, retry_after }
    } else {
        Delivery::Refused { spans: None, problem }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::traces::export::otlp::ExportTracePartialSuccess;

    fn url(endpoint: &str) -> Result<Option<String>, String> {
        let receiver = Receiver::new(Some(endpoint), ReceiverFiles::default()).map_err(|e| e.to_string())?;
        Ok(receiver.map(|receiver| receiver.url))
    }

    #[test]
    fn endpoint_is_a_base_or_the_whole_url_and_holds_no_secret() {
        for endpoint in ["http://c:4318", "http://c:4318/", "http://c:4318/v1/traces"] {
            assert_eq!(url(endpoint), Ok(Some("http://c:4318/v1/traces".to_owned())));
        }
        assert_eq!(url(""), Ok(None));
        for endpoint in ["c:4317", "grpc://c:4317"] {
            assert!(url(endpoint).unwrap_err().contains("gRPC is not spoken"));
        }
        for endpoint in ["https://me:hunter2@c", "https://c/?key=hunter2"] {
            assert!(!url(endpoint).unwrap_err().contains("hunter2"));
        }
    }

    fn answered(status: u16, body: Vec<u8>) -> Delivery {
        let response = Response::builder().status(status).header("content-type", PROTOBUF);
        delivery_of(response.header("retry-after", "7").body(ureq::Body::builder().data(body)).unwrap())
    }

    #[test]
    fn only_four_statuses_are_retried_and_a_partial_success_is_not() {
        assert_eq!(answered(200, Vec::new()), Delivery::Accepted);
        for status in 300..600 {
            let is_retried = matches!(
                answered(status, Vec::new()),
                Delivery::Postponed { retry_after: Some(wait), .. } if wait.as_secs() == 7
            );
            assert_eq!(is_retried, [429, 502, 503, 504].contains(&status), "{status}");
        }
        let partial = ExportTracePartialSuccess { rejected_spans: 2, error_message: "too old".into() };
        assert_eq!(
            answered(200, ExportTraceServiceResponse { partial_success: Some(partial) }.encode_to_vec()),
            Delivery::Refused { spans: Some(2), problem: "it rejects some: too old".into() }
        );
        assert_eq!(
            answered(401, RpcStatus { message: "no key".into() }.encode_to_vec()),
            Delivery::Refused { spans: None, problem: "it answers 401 Unauthorized: no key".into() }
        );
    }
}
