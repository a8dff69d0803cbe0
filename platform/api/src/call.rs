//! A request in progress, and the reading of its path, query and body.

use std::net::IpAddr;
use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::extract::{FromRequest, FromRequestParts, Path, Query, Request};
use axum::http::request::Parts;
use axum::http::{StatusCode, Uri, header};
use codeco_fabric::evidence::{AuditQuery, Poll};
use codeco_protocol::api::{LogSelection, codes};
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use crate::caller::Caller;
use crate::fleet::{ApiError, Filter, Fleet};
use crate::guard::Peer;
use crate::refusals::{RefusalReason, RefusalReport};
use crate::requests::{RebalanceQuery, TailQuery};
use crate::route::Effect;
use crate::server::Shared;

/// Maximum number of characters of a path in logs and in the audit trail.
const PATH_LEN_MAX: usize = 240;

/// A request without its body: the first argument of every handler.
pub(crate) struct Call {
    pub(crate) shared: Arc<Shared>,
    pub(crate) head: Parts,
    pub(crate) peer: IpAddr,
    /// Method and path, for messages and records.
    pub(crate) line: String,
    /// The client that the guard has admitted. Absent during a sign-in.
    pub(crate) caller: Option<Caller>,
}

impl Call {
    pub(crate) fn new(shared: Arc<Shared>, head: Parts) -> Self {
        let peer = head.extensions.get::<Peer>().map_or(IpAddr::from([0, 0, 0, 0]), |peer| peer.0);
        let line = format!("{} {:.PATH_LEN_MAX$}", head.method, head.uri.path());
        Self { shared, head, peer, line, caller: None }
    }

    pub(crate) fn fleet(&self) -> &dyn Fleet {
        &*self.shared.fleet
    }

    /// Returns the client, for a handler that checks its scope.
    pub(crate) fn caller(&self) -> Result<&Caller, ApiError> {
        self.caller.as_ref().ok_or_else(|| ApiError::internal("the route has no caller".to_owned()))
    }

    /// Adds an object that the body names to the entry in the audit trail.
    pub(crate) fn concerns(&self, object: &str) {
        if let Some(caller) = &self.caller {
            caller.concerns(object);
        }
    }

    /// Notes that the client follows an output, of which this request has got `answer`. Returns `true` if the audit
    /// trail has the same from the last minute. A client's own claim to continue proves nothing: it can make up a
    /// mark.
    pub(crate) fn note_poll<T>(&self, answer: &Result<T, ApiError>) -> bool {
        let poll = Poll {
            name: self.caller.as_ref().map(|caller| caller.bearer.name.clone()),
            sender: self.peer.to_string(),
            source: self.line.clone(),
            is_answered: answer.is_ok(),
        };
        self.shared.access.audit.is_repeat(poll, self.shared.access.clock.now())
    }

    /// Records a request that continues an earlier one as a read, and only once a minute.
    pub(crate) fn continues_earlier_request<T>(&self, answer: &Result<T, ApiError>) {
        let effect = if self.note_poll(answer) { Effect::Reads } else { Effect::Reveals };
        if let Some(caller) = &self.caller {
            caller.set_effect(effect);
        }
    }

    pub(crate) fn no_route(&self) -> ApiError {
        let message = format!("there is no {}", self.head.uri.path());
        ApiError::new(StatusCode::NOT_FOUND, codes::NO_SUCH_ROUTE, message)
            .next("compare the versions of both sides: `codeco version`")
    }

    pub(crate) fn no_method(&self) -> ApiError {
        let message = format!("{} does not take {}", self.head.uri.path(), self.head.method);
        ApiError::new(StatusCode::METHOD_NOT_ALLOWED, codes::METHOD_NOT_ALLOWED, message)
    }

    /// Records a refusal that names no token. Returns `true` if it is reported.
    pub(crate) fn record_refusal(&self, reason: RefusalReason) -> bool {
        let route = self.line.clone();
        let report = RefusalReport { peer: self.peer, reason, role: None, name: None, route, unreported: 0 };
        self.shared.refusals.record(report)
    }
}

/// The query of a route.
pub(crate) trait RequestQuery: DeserializeOwned {
    /// The advice after a query that cannot be read.
    const HINT: &str;

    fn parse(uri: &Uri) -> Result<Self, String> {
        Query::try_from_uri(uri).map(|Query(query)| query).map_err(|rejection| rejection.to_string())
    }
}

impl RequestQuery for Filter {
    const HINT: &str = "namespace, app, cluster, node, limit, continue, selector, replica, source, since, state and search are understood";
}

impl RequestQuery for TailQuery {
    const HINT: &str = "container, tailBytes, tailLines and after are understood";
}

impl RequestQuery for LogSelection {
    const HINT: &str = "container, node, previous, sinceSeconds, tailLines, tailBytes, wholeLines, timestamps, after and until are understood";
}

impl RequestQuery for RebalanceQuery {
    const HINT: &str = "moves is understood";
}

impl RequestQuery for AuditQuery {
    const HINT: &str = "name, since, limit and node are understood";
}

/// The body of a route. Any type that serde reads is taken as JSON.
pub(crate) trait RequestBody: Sized {
    fn parse(call: &Call, bytes: Bytes) -> impl Future<Output = Result<Self, ApiError>> + Send;
}

impl<T: DeserializeOwned> RequestBody for T {
    async fn parse(_: &Call, bytes: Bytes) -> Result<Self, ApiError> {
        serde_json::from_slice(&bytes).map_err(|e| ApiError::invalid(format!("the body is wrong: {e}")))
    }
}

/// An admitted request whose body is unread. Its methods are the parts that a row of the table can name.
pub(crate) struct Input<'a> {
    pub(crate) call: &'a Call,
    pub(crate) body: Body,
}

impl Input<'_> {
    pub(crate) async fn path<T: DeserializeOwned + Send>(&mut self) -> Result<T, ApiError> {
        let path = Path::from_request_parts(&mut self.call.head.clone(), &()).await;
        path.map(|Path(names)| names).map_err(|rejection| ApiError::invalid(rejection.body_text()))
    }

    pub(crate) async fn query<T: RequestQuery>(&mut self) -> Result<T, ApiError> {
        T::parse(&self.call.head.uri)
            .map_err(|rejection| ApiError::invalid(format!("the query is wrong: {rejection}")).next(T::HINT))
    }

    pub(crate) async fn body<T: RequestBody>(&mut self) -> Result<T, ApiError> {
        let bytes = read_body(self.call, std::mem::take(&mut self.body)).await?;
        T::parse(self.call, bytes).await
    }
}

/// Reads the whole body, unless it is too large or too slow. An excessive `Content-Length` is refused before
/// any byte is read.
async fn read_body(call: &Call, body: Body) -> Result<Bytes, ApiError> {
    let limits = &call.shared.limits;
    let max = limits.body_bytes_max;
    let too_large = || {
        call.record_refusal(RefusalReason::BodyTooLarge);
        let message = format!("the body is larger than {max} bytes");
        ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, codes::TOO_LARGE, message)
            .next("apply fewer applications at a time")
    };
    let announced = call.head.headers.get(header::CONTENT_LENGTH).and_then(|length| length.to_str().ok());
    if announced.and_then(|length| length.parse::<usize>().ok()).is_some_and(|length| length > max) {
        return Err(too_large());
    }
    // The head carries the router's limit on the body.
    let request = Request::from_parts(call.head.clone(), body);
    match timeout(limits.body, Bytes::from_request(request, &())).await {
        Ok(Ok(body)) => Ok(body),
        Ok(Err(rejection)) if rejection.status() == StatusCode::PAYLOAD_TOO_LARGE => Err(too_large()),
        Ok(Err(rejection)) => Err(ApiError::invalid(rejection.body_text())),
        Err(_) => {
            call.record_refusal(RefusalReason::BodyTooSlow);
            let message = format!("the body did not arrive within {:?}", limits.body);
            Err(ApiError::new(StatusCode::REQUEST_TIMEOUT, codes::BODY_TIMEOUT, message))
        }
    }
}
