//! API roles and the authorisation of requests. This guard is HTTP middleware, unrelated to the guard process
//! on nodes.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Query, Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use codeco_fabric::evidence::AuditEntry;
use codeco_protocol::api::{ApiRole, codes};
use tokio::time::timeout;

use super::caller::{Audited, Caller};
use super::credential::on_behalf_of;
use super::refusals::{RefusalReason, RefusalReport};
use super::requests::MEMBER_HEADER;
use super::server::Shared;
use super::sign_in::SIGN_IN_PATH;
use super::tokens::Bearer;
use crate::fleet::{ApiError, Filter};

/// Returns the weakest role that may make this request. Any route not listed here needs an admin.
#[must_use]
pub fn needed_role(method: &Method, path: &str) -> ApiRole {
    if path == "/api/v1/manifests" || path.starts_with("/api/v1/history/") {
        // Manifests contain environment variables, which may be passwords.
        ApiRole::Operator
    } else if path == "/api/v1/tokens" || path == "/api/v1/audit" {
        ApiRole::Admin
    } else if only_reads(method, path) {
        ApiRole::Viewer
    } else if path == "/api/v1/apps"
        || path == "/api/v1/plan"
        || path == "/api/v1/measure"
        || path.starts_with("/api/v1/apps/")
        || (path.starts_with("/api/v1/nodes/") && path.ends_with("/forget"))
        || (path.starts_with("/api/v1/clusters/")
            && (path.ends_with("/brake/release") || path.ends_with("/rebalance")))
    {
        ApiRole::Operator
    } else {
        ApiRole::Admin
    }
}

/// The source address of a request; set once for each connection.
#[derive(Debug, Clone, Copy)]
pub(super) struct Peer(pub(super) IpAddr);

/// Middleware that checks the request's token, role and scope, and enforces the request timeout.
pub(super) async fn guard(State(shared): State<Arc<Shared>>, mut request: Request, next: Next) -> Response {
    let route = format!("{} {}", request.method(), truncate_path(request.uri().path()));
    // A person who signs in has no token yet.
    if request.uri().path() == SIGN_IN_PATH
        && shared.access.provider.as_ref().is_some_and(|p| p.rule().is_some())
    {
        return next.run(request).await;
    }
    let bearer = match authenticate(&shared, &request, &route) {
        Ok(bearer) => bearer,
        Err(error) => return refusal(error),
    };
    tracing::debug!(%route, name = bearer.name, role = %bearer.role, "request");
    let caller = Arc::new(Caller::new(
        Arc::clone(&shared),
        bearer,
        peer_of(&request),
        route.clone(),
        audited(&request),
    ));
    if let Err(error) = authorise(&shared, &caller, &request) {
        let response = refusal(error);
        caller.set_status(response.status());
        return response;
    }
    request.extensions_mut().insert(Arc::clone(&caller));
    let credential = bearer_token(request.headers()).unwrap_or_default().to_owned();
    let answer = timeout(shared.limits.request, on_behalf_of(credential, next.run(request))).await;
    let mut response = answer.unwrap_or_else(|_| {
        let message = format!("the fleet did not answer within {:?}", shared.limits.request);
        ApiError::new(StatusCode::GATEWAY_TIMEOUT, codes::TIMEOUT, message)
            .about(route)
            .next("try again; `codeco get nodes` shows which node is not heard")
            .into_response()
    });
    caller.set_status(response.status());
    if let Ok(member) = HeaderValue::from_str(&shared.member) {
        response.headers_mut().insert(MEMBER_HEADER, member);
    }
    response
}

/// Answers a refused client, and closes its connection.
fn refusal(error: ApiError) -> Response {
    let mut response = error.into_response();
    response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    response
}

fn is_read(request: &Request) -> bool {
    only_reads(request.method(), request.uri().path())
}

fn only_reads(method: &Method, path: &str) -> bool {
    // ALTO's questions come by POST.
    matches!(*method, Method::GET | Method::HEAD) || path.starts_with("/api/v1/alto/")
}

fn path_below_version(request: &Request) -> &str {
    request.uri().path().strip_prefix("/api/v1/").unwrap_or_default()
}

fn audited(request: &Request) -> Audited {
    match path_below_version(request).split('/').next() {
        Some("manifests" | "history" | "logs" | "plan" | "audit") => Audited::Access,
        _ if is_read(request) => Audited::No,
        _ => Audited::Change,
    }
}

/// Returns the bearer of the request's token or proof, or records the refusal.
fn authenticate(shared: &Shared, request: &Request, route: &str) -> Result<Bearer, ApiError> {
    let (access, token) = (&shared.access, bearer_token(request.headers()));
    let check = |text| access.tokens.check(text).or_else(|| access.tokens.check_proof(text, access.own));
    if let Some(bearer) = token.and_then(check) {
        return Ok(bearer);
    }
    let (reason, message) = match token {
        None => (RefusalReason::NoToken, "the request carries no bearer token"),
        Some(_) => (
            RefusalReason::BadToken,
            "the token is not known here: it was revoked, or is of another fleet, or is too new",
        ),
    };
    let (peer, route) = (peer_of(request), route.to_owned());
    // Strangers reach the trail only as often as they are reported, so that they cannot fill it.
    if shared.refusals.record(RefusalReport {
        peer,
        reason,
        role: None,
        name: None,
        route: route.clone(),
        unreported: 0,
    }) {
        let entry = AuditEntry {
            at: access.clock.now(),
            member: shared.member.clone(),
            name: None,
            role: None,
            via: None,
            from: Some(peer),
            request: route.clone(),
            objects: Vec::new(),
            allowed: false,
            status: Some(StatusCode::UNAUTHORIZED.as_u16()),
        };
        access.audit.record(&entry, false);
    }
    Err(ApiError::new(StatusCode::UNAUTHORIZED, codes::UNAUTHENTICATED, message)
        .about(route)
        .next("use a context with a token of this hub: `codeco context list`"))
}

/// Checks the end, role and scope of the caller's token.
fn authorise(shared: &Shared, caller: &Caller, request: &Request) -> Result<(), ApiError> {
    let Bearer { role, scope, .. } = &caller.bearer;
    if let Some(end) = scope.expires_at.filter(|_| scope.is_expired(shared.access.clock.now())) {
        let problem = format!("expired at {}", codeco_protocol::api::rfc3339(end));
        return Err(caller.refuse(RefusalReason::BadToken, &problem, "ask an admin for a new token"));
    }
    let needed = needed_role(request.method(), request.uri().path());
    if *role < needed {
        let (problem, next) = (
            format!("is of role {role}, this needs {needed}"),
            format!("use a context whose token is of role {needed}"),
        );
        return Err(caller.refuse(RefusalReason::WrongRole, &problem, &next));
    }
    // The query is read as the handlers read it.
    let queried =
        Query::<Filter>::try_from_uri(request.uri()).ok().and_then(|Query(filter)| filter.namespace);
    let queried = queried.as_ref().map(codeco_protocol::ids::Namespace::as_str);
    scope
        .check_route(is_read(request), path_below_version(request), queried)
        .map_err(|problem| caller.refuse_scope(&problem))
}

/// The address a request came from.
pub(super) fn peer_of(request: &Request) -> IpAddr {
    request.extensions().get::<Peer>().map_or(IpAddr::from([0, 0, 0, 0]), |peer| peer.0)
}

/// Returns the bearer token, or `None` unless there is exactly one `authorization` header.
pub(super) fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let mut all = headers.get_all(header::AUTHORIZATION).iter();
    let (Some(only), None) = (all.next(), all.next()) else { return None };
    let (scheme, token) = only.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(token.trim())
}

fn truncate_path(path: &str) -> String {
    path.chars().take(240).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn routes_need_their_documented_roles() {
        use ApiRole::{Admin, Operator, Viewer};
        for (method, path, role) in [
            (Method::GET, "/api/v1/apps", Viewer),
            (Method::GET, "/api/v1/logs/default/a/s/0", Viewer),
            (Method::HEAD, "/api/v1/nodes", Viewer),
            (Method::POST, "/api/v1/apps", Operator),
            (Method::DELETE, "/api/v1/apps/default/a", Operator),
            (Method::GET, "/api/v1/history/default/a", Operator),
            (Method::POST, "/api/v1/apps/default/a/restart", Operator),
            (Method::POST, "/api/v1/exec/default/a/s/0", Admin),
            (Method::POST, "/api/v1/clusters/edge-1/forget", Admin),
            (Method::GET, "/api/v1/links", Viewer),
            (Method::GET, "/api/v1/doctor", Viewer),
            (Method::POST, "/api/v1/nodes/edge-1/a/forget", Operator),
            (Method::POST, "/api/v1/nodes/edge-1/a/leave", Admin),
            (Method::POST, "/api/v1/clusters/edge-1/brake/release", Operator),
            (Method::GET, "/api/v1/clusters/edge-1/rebalance", Viewer),
            (Method::POST, "/api/v1/clusters/edge-1/rebalance", Operator),
            (Method::POST, "/api/v1/clusters/edge-1/lost", Admin),
            (Method::POST, "/api/v1/homes/default/a", Admin),
            (Method::POST, "/api/v1/faults", Admin),
            (Method::POST, "/api/v1/tokens", Admin),
            (Method::GET, "/api/v1/tokens", Admin),
            (Method::GET, "/api/v1/audit", Admin),
            (Method::POST, "/api/v1/plan", Operator),
            (Method::POST, "/api/v1/faults/panic", Admin),
            (Method::PUT, "/api/v1/new", Admin),
            (Method::POST, "/api/v1/appsx", Admin),
        ] {
            assert_eq!(needed_role(&method, path), role, "{method} {path}");
        }
        assert!(Viewer < Operator && Operator < Admin);
    }

    #[test]
    fn bearer_token_needs_exactly_one_bearer_header() {
        let headers = |values: &[&'static str]| {
            let mut headers = HeaderMap::new();
            for value in values {
                headers.append(header::AUTHORIZATION, HeaderValue::from_static(value));
            }
            headers
        };
        assert_eq!(bearer_token(&headers(&["Bearer abc"])), Some("abc"));
        assert_eq!(bearer_token(&headers(&["bearer abc"])), Some("abc"));
        for wrong in [&["Basic abc"][..], &["abc"], &[], &["Bearer a", "Bearer b"]] {
            assert_eq!(bearer_token(&headers(wrong)), None, "{wrong:?}");
        }
    }
}
