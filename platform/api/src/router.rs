//! Turns the table of routes into a router. Every request passes the guard, also one that matches no route.

use std::future::ready;
use std::sync::Arc;

use axum::Router;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::Method;
use axum::routing::on;
use codeco_protocol::api::ApiRole;

use crate::guard::guard;
use crate::route::{Effect, Handler, Needs, PATH_PREFIX, Policy, Scope};
use crate::routes::ROWS;
use crate::server::Shared;

const NO_ROUTE: Handler = |input| Box::pin(ready(Err(input.call.no_route())));
const NO_METHOD: Handler = |input| Box::pin(ready(Err(input.call.no_method())));

pub(crate) fn router(shared: Arc<Shared>) -> Router {
    let mut router = Router::new();
    for row in ROWS {
        let serve = move |State(shared), request: Request| guard(shared, row.policy, row.handler, request);
        router = router.route(&format!("{PATH_PREFIX}{}", row.path), on(row.method, serve));
    }
    let unmatched = |handler: Handler| {
        move |State(shared): State<Arc<Shared>>, request: Request| {
            guard(shared, policy_without_route(request.method()), handler, request)
        }
    };
    router
        .fallback(unmatched(NO_ROUTE))
        .method_not_allowed_fallback(unmatched(NO_METHOD))
        .layer(DefaultBodyLimit::max(shared.limits.body_bytes_max))
        .with_state(shared)
}

/// Returns the policy for learning that a route does not exist. Viewers may, so that a newer client can tell
/// them that this member is too old.
fn policy_without_route(method: &Method) -> Policy {
    if matches!(*method, Method::GET | Method::HEAD) {
        Policy { needs: Needs::Token(ApiRole::Viewer), effect: Effect::Reads, scope: Scope::WholeFleet }
    } else {
        Policy { needs: Needs::Token(ApiRole::Admin), effect: Effect::Changes, scope: Scope::WholeFleet }
    }
}
