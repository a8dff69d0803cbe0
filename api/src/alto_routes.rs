//! The routes of ALTO ([`crate::alto`]).

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use futures::{StreamExt as _, stream};
use serde_json::Value;
use tokio::time::Instant;

use super::guard::peer_of;
use super::routes::{no_method, no_route, read_body};
use super::server::Shared;
use crate::alto::{AltoError, Resource, UpdateStream, directory, parse};

/// Interval between the updates of a stream.
const UPDATE_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum number of open streams. Each keeps its latest answers.
const STREAMS_MAX: usize = 16;

/// The places of update streams.
pub(super) fn stream_permits() -> Arc<tokio::sync::Semaphore> {
    Arc::new(tokio::sync::Semaphore::new(STREAMS_MAX))
}

fn document(media_type: String, value: &Value) -> Response {
    ([(header::CONTENT_TYPE, media_type)], value.to_string()).into_response()
}

impl IntoResponse for AltoError {
    fn into_response(self) -> Response {
        (StatusCode::BAD_REQUEST, document("application/alto-error+json".to_owned(), &self.0)).into_response()
    }
}

async fn read_input(shared: &Shared, request: Request) -> Result<Value, Response> {
    parse(&read_body(shared, request).await.map_err(IntoResponse::into_response)?)
        .map_err(IntoResponse::into_response)
}

pub(super) async fn show_directory() -> Response {
    document("application/alto-directory+json".to_owned(), &directory())
}

pub(super) async fn answer(
    State(shared): State<Arc<Shared>>,
    Path(id): Path<String>,
    request: Request,
) -> Result<Response, Response> {
    let Some(resource) = Resource::named(&id) else { return Err(no_route(request).await.into_response()) };
    if resource.takes_input() != (request.method() == Method::POST) {
        return Err(no_method(request).await.into_response());
    }
    let client = peer_of(&request);
    let input = if resource.takes_input() { read_input(&shared, request).await? } else { Value::Null };
    let answer = resource
        .answer(&*shared.fleet.network().await, &input, client)
        .map_err(IntoResponse::into_response)?;
    Ok(document(resource.media_type(), &answer))
}

/// Streams updates. A stream ends before its connection must, so the client's token is checked again.
pub(super) async fn updates(
    State(shared): State<Arc<Shared>>,
    request: Request,
) -> Result<Response, Response> {
    let Ok(permit) = Arc::clone(&shared.alto_streams).try_acquire_owned() else {
        let why = format!("{STREAMS_MAX} update streams are open already\n");
        return Err((StatusCode::SERVICE_UNAVAILABLE, [(header::RETRY_AFTER, "30")], why).into_response());
    };
    let (client, end) = (peer_of(&request), Instant::now() + shared.limits.connection * 4 / 5);
    let input = read_input(&shared, request).await?;
    let opened = UpdateStream::open(&*shared.fleet.network().await, &input, client);
    let (updates, first) = opened.map_err(IntoResponse::into_response)?;
    let rest = stream::unfold(Some((shared, updates, permit)), move |state| async move {
        let (shared, mut updates, permit) = state?;
        tokio::time::sleep(UPDATE_INTERVAL).await;
        Some(match updates.changes(&*shared.fleet.network().await) {
            // The comment keeps the connection alive, and reveals a client that has gone.
            Ok(events) if Instant::now() < end => (events + ":\n", Some((shared, updates, permit))),
            Ok(events) => {
                (events + &updates.stop("the stream has reached its time limit: open another"), None)
            }
            Err(error) => (updates.stop(&error.0.to_string()), None),
        })
    });
    let body = Body::from_stream(stream::iter([first]).chain(rest).map(Ok::<_, Infallible>));
    Ok(([(header::CONTENT_TYPE, "text/event-stream"), (header::CONNECTION, "close")], body).into_response())
}
