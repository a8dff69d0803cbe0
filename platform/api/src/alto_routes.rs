//! The handlers of the routes of ALTO ([`crate::alto`]).

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::http::{StatusCode, header};
use axum::response::sse::{Event, KeepAlive};
use axum::response::{IntoResponse, Response, Sse};
use futures::stream::{self, BoxStream, StreamExt as _};
use serde_json::Value;
use tokio::time::Instant;

use crate::alto::{AltoError, Resource, Update, UpdateStream, directory, parse};
use crate::call::{Call, RequestBody};
use crate::guard::bearer_token;
use crate::reply::{Answer, Reply};

/// Interval between the updates of a stream.
const UPDATE_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum number of open streams. Each keeps its latest answers.
const STREAMS_MAX: usize = 16;
pub(crate) const DIRECTORY_TYPE: &str = "application/alto-directory+json";
pub(crate) const ERROR_TYPE: &str = "application/alto-error+json";

/// The places of update streams.
pub(super) fn stream_permits() -> Arc<tokio::sync::Semaphore> {
    Arc::new(tokio::sync::Semaphore::new(STREAMS_MAX))
}

/// The body of a request. Its handler parses it, because ALTO has errors of its own.
pub(crate) struct AltoRequest(Bytes);

impl RequestBody for AltoRequest {
    async fn parse(_: &Call, bytes: Bytes) -> Reply<Self> {
        Ok(Self(bytes))
    }
}

/// A JSON document with one of ALTO's media types.
#[derive(Debug)]
pub struct AltoDocument {
    media_type: String,
    value: Value,
}

impl Answer for AltoDocument {
    fn body(self) -> Response {
        ([(header::CONTENT_TYPE, self.media_type)], self.value.to_string()).into_response()
    }
}

/// Server-sent events with ALTO's updates.
pub struct AltoUpdates(BoxStream<'static, Update>);

impl Answer for AltoUpdates {
    fn body(self) -> Response {
        // A document takes many lines, because clients may limit their length.
        let event = |update: Update| Event::default().event(update.kind).data(format!("{:#}", update.data));
        // The comments that keep the connection alive also reveal a client that has gone.
        let events = Sse::new(self.0.map(event).map(Ok::<_, Infallible>))
            .keep_alive(KeepAlive::new().interval(UPDATE_INTERVAL));
        ([(header::CONNECTION, "close")], events).into_response()
    }
}

impl From<AltoError> for Response {
    fn from(error: AltoError) -> Self {
        let document = AltoDocument { media_type: ERROR_TYPE.to_owned(), value: error.0 };
        (StatusCode::BAD_REQUEST, document.body()).into_response()
    }
}

pub(crate) async fn show_directory(_: &Call) -> Reply<AltoDocument> {
    Ok(AltoDocument { media_type: DIRECTORY_TYPE.to_owned(), value: directory() })
}

pub(crate) async fn show(call: &Call, id: String) -> Result<AltoDocument, Response> {
    let resource = Resource::named(&id).ok_or_else(|| call.no_route().into_response())?;
    if resource.takes_input() {
        return Err(call.no_method().into_response());
    }
    answer(call, resource, &Value::Null).await
}

pub(crate) async fn ask(call: &Call, id: String, request: AltoRequest) -> Result<AltoDocument, Response> {
    let resource = Resource::named(&id).ok_or_else(|| call.no_route().into_response())?;
    if !resource.takes_input() {
        return Err(call.no_method().into_response());
    }
    let input = parse(&request.0)?;
    answer(call, resource, &input).await
}

async fn answer(call: &Call, resource: Resource, input: &Value) -> Result<AltoDocument, Response> {
    let value = resource.answer(&*call.fleet().network().await, input, call.peer)?;
    Ok(AltoDocument { media_type: resource.media_type(), value })
}

/// Streams updates. A stream ends with its token, and before its connection must.
pub(crate) async fn updates(call: &Call, request: AltoRequest) -> Result<AltoUpdates, Response> {
    let shared = Arc::clone(&call.shared);
    let Ok(permit) = Arc::clone(&shared.alto_streams).try_acquire_owned() else {
        let why = format!("{STREAMS_MAX} update streams are open already\n");
        return Err((StatusCode::SERVICE_UNAVAILABLE, [(header::RETRY_AFTER, "30")], why).into_response());
    };
    let end = Instant::now() + shared.limits.connection * 4 / 5;
    let input = parse(&request.0)?;
    let (updates, first) = UpdateStream::open(&*shared.fleet.network().await, &input, call.peer)?;
    let credential = bearer_token(&call.head.headers).unwrap_or_default();
    let rest = stream::unfold(Some((shared, updates, credential, permit)), move |state| async move {
        let (shared, mut updates, credential, permit) = state?;
        tokio::time::sleep(UPDATE_INTERVAL).await;
        if !shared.access.still_admits(&credential) {
            return Some((vec![updates.stop("the token has expired or was revoked")], None));
        }
        Some(match updates.changes(&*shared.fleet.network().await) {
            Ok(changes) if Instant::now() < end => (changes, Some((shared, updates, credential, permit))),
            Ok(mut changes) => {
                changes.push(updates.stop("the stream has reached its time limit: open another"));
                (changes, None)
            }
            Err(error) => (vec![updates.stop(&error.0.to_string())], None),
        })
    });
    Ok(AltoUpdates(stream::iter(first).chain(rest.flat_map(stream::iter)).boxed()))
}
