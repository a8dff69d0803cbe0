//! API roles and the authorisation of requests. This guard is HTTP middleware, unrelated to the guard process
//! on nodes.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use codeco_protocol::api::codes;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::refusals::{RefusalReason, RefusalReport};
use super::requests::MEMBER_HEADER;
use super::server::Shared;
use super::tokens::Bearer;
use crate::acm::fleet::ApiError;

/// The role of an API token. Each role includes the rights of the previous one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ApiRole {
    /// Reads everything except manifests, including logs. No role can read tokens.
    Viewer,
    /// Also reads manifests, applies and deletes applications, removes nodes that are gone, and releases
    /// brakes.
    Operator,
    /// Also creates join tokens and injects faults.
    Admin,
}

impl ApiRole {
    /// All roles, weakest first.
    pub const ALL: [Self; 3] = [Self::Viewer, Self::Operator, Self::Admin];

    /// Returns the name of the role.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Operator => "operator",
            Self::Admin => "admin",
        }
    }
}

impl fmt::Display for ApiRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl FromStr for ApiRole {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let role = Self::ALL.into_iter().find(|role| role.as_str() == text);
        role.ok_or_else(|| format!("{text:?} is not a role: expected viewer, operator or admin"))
    }
}

/// Returns the weakest role that may make this request. Any route not listed here needs an admin.
#[must_use]
pub fn needed_role(method: &Method, path: &str) -> ApiRole {
    if path == "/api/v1/manifests" || path.starts_with("/api/v1/history/") {
        // Manifests contain environment variables, which may be passwords.
        ApiRole::Operator
    } else if matches!(*method, Method::GET | Method::HEAD) {
        ApiRole::Viewer
    } else if path == "/api/v1/apps"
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

/// Middleware that checks the request's token and role, and enforces the request timeout.
pub(super) async fn guard(State(shared): State<Arc<Shared>>, request: Request, next: Next) -> Response {
    let route = format!("{} {}", request.method(), truncate_path(request.uri().path()));
    match admit(&shared, &request, &route) {
        Ok(bearer) => tracing::debug!(%route, name = bearer.name, role = %bearer.role, "request"),
        Err(error) => {
            // Close the connection of a refused client.
            let mut response = error.into_response();
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
            return response;
        }
    }
    let answer = timeout(shared.limits.request, next.run(request)).await;
    let mut response = answer.unwrap_or_else(|_| {
        let message = format!("the fleet did not answer within {:?}", shared.limits.request);
        ApiError::new(StatusCode::GATEWAY_TIMEOUT, codes::TIMEOUT, message)
            .about(route)
            .next("try again; `codeco get nodes` shows which node is not heard")
            .into_response()
    });
    if let Ok(member) = HeaderValue::from_str(&shared.member) {
        response.headers_mut().insert(MEMBER_HEADER, member);
    }
    response
}

/// Checks the token and role of a request, and records a refusal if it fails. Returns the bearer: the name
/// and role of the token.
fn admit(shared: &Shared, request: &Request, route: &str) -> Result<Bearer, ApiError> {
    let record_refusal = |reason, bearer: Option<&Bearer>| {
        shared.refusals.record(RefusalReport {
            peer: peer_of(request),
            reason,
            role: bearer.map(|bearer| bearer.role),
            name: bearer.map(|bearer| bearer.name.clone()),
            route: route.to_owned(),
            unreported: 0,
        });
    };
    let unauthenticated = |message: &str| {
        ApiError::new(StatusCode::UNAUTHORIZED, codes::UNAUTHENTICATED, message)
            .about(route)
            .next("use a context with a token of this hub: `codeco context list`")
    };
    let Some(token) = bearer_token(request.headers()) else {
        record_refusal(RefusalReason::NoToken, None);
        return Err(unauthenticated("the request carries no bearer token"));
    };
    let Some(bearer) = shared.tokens.check(token) else {
        record_refusal(RefusalReason::BadToken, None);
        return Err(unauthenticated("this hub did not issue the token, or it was revoked"));
    };
    let needed = needed_role(request.method(), request.uri().path());
    if bearer.role < needed {
        record_refusal(RefusalReason::WrongRole, Some(&bearer));
        let message = format!("token {:?} is of role {}, this needs {needed}", bearer.name, bearer.role);
        return Err(ApiError::new(StatusCode::FORBIDDEN, codes::FORBIDDEN, message)
            .about(route)
            .next(format!("use a context whose token is of role {needed}")));
    }
    Ok(bearer)
}

/// The address a request came from.
pub(super) fn peer_of(request: &Request) -> IpAddr {
    request.extensions().get::<Peer>().map_or(IpAddr::from([0, 0, 0, 0]), |peer| peer.0)
}

/// Returns the bearer token, or `None` unless there is exactly one `authorization` header.
fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let mut all = headers.get_all(header::AUTHORIZATION).iter();
    let (Some(only), None) = (all.next(), all.next()) else { return None };
    let (scheme, token) = only.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(token.trim())
}

fn truncate_path(path: &str) -> String {
    path.chars().take(120).collect()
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
