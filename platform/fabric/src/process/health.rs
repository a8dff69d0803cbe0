//! `/healthz`, `/readyz` and `/metrics` over plain HTTP, for the kubelet and Prometheus. Read-only, no
//! secrets.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use axum::routing::get;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::metrics::{Samples, classic, render};
use super::readiness::Readiness;
use crate::http::{Limits, Peers, Retirement};
use crate::supervision::{ChildSpec, loop_child};

/// The server of a bound socket, which it keeps across restarts.
#[derive(Clone)]
pub struct HealthServer {
    listener: Arc<TcpListener>,
    router: Router,
}

impl HealthServer {
    /// Creates the server; connections wait until it serves.
    #[must_use]
    pub fn new(listener: TcpListener, readiness: Readiness, samples: Samples) -> Self {
        let router = Router::new()
            .route("/healthz", get(|| async { "ok\n" }))
            .route("/readyz", get(move || ready(readiness.clone())))
            .route("/metrics", get(move |headers: HeaderMap| metrics(samples.clone(), headers)));
        Self { listener: Arc::new(listener), router }
    }

    /// Returns the actor `health`.
    #[must_use]
    pub fn child(&self) -> ChildSpec {
        let server = self.clone();
        loop_child("health", move || server.serve())
    }

    /// Serves during the `steps` that a process takes after its tree has stopped.
    pub async fn serve_during(&self, steps: impl Future<Output = ()>) {
        tokio::select! {
            () = steps => {}
            () = self.serve() => {}
        }
    }

    /// Never ends. Boxed so that the server is compiled only in this crate.
    fn serve(&self) -> BoxFuture<'static, ()> {
        serve_within(Arc::clone(&self.listener), self.router.clone(), Limits::default()).boxed()
    }
}

/// Serves with the API's limits on connections, because the port needs no token and is open to a whole
/// cluster.
async fn serve_within(listener: Arc<TcpListener>, router: Router, limits: Limits) {
    let (peers, mut connections) = (Arc::new(Peers::default()), JoinSet::new());
    loop {
        let accepted = tokio::select! {
            Some(_) = connections.join_next() => continue,
            accepted = listener.accept() => accepted,
        };
        let Ok((stream, address)) = accepted else {
            // The usual cause is a lack of file descriptors, which take time to be released.
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        };
        let permit = peers.try_acquire(address.ip(), limits.connections_per_peer_max, limits.connections_max);
        let Some(permit) = permit else { continue };
        let service = TowerToHyperService::new(Retirement::new(&limits).announced_by(router.clone()));
        let http = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(limits.headers)
            .max_buf_size(limits.buffer_bytes)
            .serve_connection(TokioIo::new(stream), service);
        connections.spawn(async move {
            // The client sees for itself how its connection ended.
            let _ = tokio::time::timeout(limits.connection, http).await;
            drop(permit);
        });
    }
}

async fn ready(readiness: Readiness) -> impl IntoResponse {
    let reasons = readiness.reasons();
    if reasons.is_empty() {
        return (StatusCode::OK, "ok\n".to_owned());
    }
    (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {}\n", reasons.join("; ")))
}

/// Answers in OpenMetrics if the client accepts it, and otherwise in the older ("classic") Prometheus format.
async fn metrics(samples: Samples, headers: HeaderMap) -> impl IntoResponse {
    let accepted = headers.get("accept").and_then(|accept| accept.to_str().ok()).unwrap_or_default();
    let wants_openmetrics = accepted.contains("application/openmetrics-text");
    let rendered = tokio::task::spawn_blocking(move || {
        let text = render(&samples);
        if wants_openmetrics { text } else { classic(&text) }
    });
    match tokio::time::timeout(Duration::from_secs(2), rendered).await {
        Ok(Ok(text)) => {
            let content_type = if wants_openmetrics {
                "application/openmetrics-text; version=1.0.0; charset=utf-8"
            } else {
                "text/plain; version=0.0.4; charset=utf-8"
            };
            (StatusCode::OK, [("content-type", content_type)], text)
        }
        _ => (StatusCode::SERVICE_UNAVAILABLE, [("content-type", "text/plain")], "busy\n".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;

    use super::*;

    /// Sends half a request on each of `count` connections, and waits until the server closes the last.
    async fn last_is_closed(limits: Limits, count: usize) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(serve_within(Arc::new(listener), Router::new(), limits));
        let mut streams = Vec::new();
        for _ in 0..count {
            let mut stream = TcpStream::connect(address).await.unwrap();
            let _ = stream.write_all(b"GET /healthz HTTP/1.1\r\n").await;
            streams.push(stream);
        }
        let mut rest = Vec::new();
        let closed = streams.last_mut().unwrap().read_to_end(&mut rest);
        drop(tokio::time::timeout(Duration::from_secs(60), closed).await.expect("it stays open"));
    }

    #[tokio::test]
    async fn slow_and_surplus_connections_are_closed() {
        last_is_closed(Limits { headers: Duration::from_millis(10), ..Limits::default() }, 1).await;
        let patient = Limits { headers: Duration::from_secs(300), ..Limits::default() };
        last_is_closed(Limits { connections_per_peer_max: 2, ..patient }, 3).await;
    }
}
