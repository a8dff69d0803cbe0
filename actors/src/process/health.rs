//! `/healthz`, `/readyz` and `/metrics` over plain HTTP, for the kubelet and Prometheus. Read-only, no
//! secrets.

use std::time::Duration;

use axum::Router;
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use axum::routing::get;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use tokio::net::TcpListener;

use super::metrics::{Samples, classic, render};
use super::readiness::Readiness;

/// Serves until `shutdown` resolves. Both futures are boxed so that the server is compiled only in this
/// crate.
///
/// # Errors
/// The listener's I/O error.
pub fn serve_health(
    listener: TcpListener,
    readiness: Readiness,
    samples: Samples,
    shutdown: BoxFuture<'static, ()>,
) -> BoxFuture<'static, std::io::Result<()>> {
    let router = Router::new()
        .route("/healthz", get(|| async { "ok\n" }))
        .route("/readyz", get(move || ready(readiness.clone())))
        .route("/metrics", get(move |headers: HeaderMap| metrics(samples.clone(), headers)));
    async move { axum::serve(listener, router).with_graceful_shutdown(shutdown).await }.boxed()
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
