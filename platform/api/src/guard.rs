//! Admits or refuses a request by the policy of its route. This guard is unrelated to the guard process on nodes.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{FromRequestParts, RawPathParams, Request};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use codeco_fabric::evidence::AuditEntry;
use codeco_protocol::api::{ApiRole, codes};
use tokio::time::timeout;

use super::call::{Call, Input, RequestQuery as _};
use super::caller::Caller;
use super::credential::{as_author, on_behalf_of};
use super::refusals::RefusalReason;
use super::requests::MEMBER_HEADER;
use super::route::{Effect, Handler, Needs, Policy, Scope};
use super::server::Shared;
use super::tokens::Bearer;
use crate::fleet::ApiError;
use crate::query::Selection;

const NO_TOKEN: &str = "the request carries no bearer token";

/// The source address of a request; set once for each connection.
#[derive(Debug, Clone, Copy)]
pub(super) struct Peer(pub(super) IpAddr);

/// Checks the request's token, role and scope, and runs `handler` within the request timeout.
pub(super) async fn guard(
    shared: Arc<Shared>,
    policy: Policy,
    handler: Handler,
    request: Request,
) -> Response {
    let (head, body) = request.into_parts();
    let mut call = Call::new(Arc::clone(&shared), head);
    let offers_sign_in = || shared.access.provider.as_ref().is_some_and(|provider| provider.rule().is_some());
    let needed = match policy.needs {
        Needs::SignInOr(_) if offers_sign_in() => {
            return handler(Input { call: &call, body }).await.into_response();
        }
        // A client has no other way to learn that there is no provider, so its question raises no warning.
        Needs::SignInOr(_)
            if policy.effect == Effect::Reads && bearer_token(&call.head.headers).is_none() =>
        {
            shared.refusals.count(RefusalReason::NoToken);
            return refusal(unauthenticated(&call, NO_TOKEN));
        }
        Needs::Token(role) | Needs::SignInOr(role) => role,
    };
    let bearer = match authenticate(&call) {
        Ok(bearer) => bearer,
        Err(error) => return refusal(error),
    };
    tracing::debug!(route = %call.line, name = bearer.name, role = %bearer.role, "request");
    let caller = Caller::new(Arc::clone(&shared), bearer, call.peer, call.line.clone(), policy.effect);
    if let Err(error) = authorise(&call, &caller, needed, policy.scope).await {
        let response = refusal(error);
        caller.set_status(response.status());
        return response;
    }
    let author = caller.bearer.name.clone();
    call.caller = Some(caller);
    let credential = bearer_token(&call.head.headers).unwrap_or_default();
    let work = on_behalf_of(credential, as_author(&author, handler(Input { call: &call, body })));
    let work = timeout(shared.limits.request, work);
    let answer = match policy.effect {
        Effect::Reads | Effect::Reveals => shared.give_way.after(work).await,
        Effect::Changes => work.await,
    };
    let answer = answer.unwrap_or_else(|_| {
        let message = format!("the fleet did not answer within {:?}", shared.limits.request);
        Err(ApiError::new(StatusCode::GATEWAY_TIMEOUT, codes::TIMEOUT, message)
            .about(&call.line)
            .next("try again; `codeco get nodes` shows which node is unreachable"))
    });
    let mut response = answer.into_response();
    if let Some(caller) = &call.caller {
        caller.set_status(response.status());
    }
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

/// Returns the bearer of the request's token or proof, or records the refusal.
fn authenticate(call: &Call) -> Result<Bearer, ApiError> {
    let access = &call.shared.access;
    let token = bearer_token(&call.head.headers);
    if let Some(bearer) = token.as_deref().and_then(|text| access.bearer_of(text)) {
        return Ok(bearer);
    }
    let (reason, message) = match token {
        None => (RefusalReason::NoToken, NO_TOKEN),
        Some(_) => (
            RefusalReason::BadToken,
            "the token is not known here: it was revoked, or is of another fleet, or is too new",
        ),
    };
    // Strangers reach the trail only as often as they are reported, so that they cannot fill it.
    if call.record_refusal(reason) {
        let entry = AuditEntry {
            at: access.clock.now(),
            member: call.shared.member.clone(),
            name: None,
            role: None,
            via: None,
            from: Some(call.peer),
            request: call.line.clone(),
            objects: Vec::new(),
            allowed: false,
            status: Some(StatusCode::UNAUTHORIZED.as_u16()),
        };
        access.audit.record(&entry, false);
    }
    Err(unauthenticated(call, message))
}

fn unauthenticated(call: &Call, message: &str) -> ApiError {
    ApiError::new(StatusCode::UNAUTHORIZED, codes::UNAUTHENTICATED, message)
        .about(&call.line)
        .next("use a context with a token of this hub: `codeco context list`")
}

/// Checks the end, role and scope of the caller's token.
async fn authorise(call: &Call, caller: &Caller, needed: ApiRole, scope: Scope) -> Result<(), ApiError> {
    let Bearer { role, scope: limits, .. } = &caller.bearer;
    if let Some(end) = limits.expires_at.filter(|_| limits.is_expired(call.shared.access.clock.now())) {
        let problem = format!("expired at {}", codeco_protocol::api::rfc3339(end));
        return Err(caller.refuse(RefusalReason::BadToken, &problem, "ask an admin for a new token"));
    }
    if *role < needed {
        let problem = format!("is of role {role}, this needs {needed}");
        let next = format!("use a context whose token is of role {needed}");
        return Err(caller.refuse(RefusalReason::WrongRole, &problem, &next));
    }
    // A namespace that cannot be read counts as the whole fleet.
    let namespace = match scope {
        Scope::AnyNamespace | Scope::EachObject => return Ok(()),
        Scope::NamespaceInPath => namespace_in_path(call).await,
        Scope::NamespaceInQuery => namespace_in_query(call),
        Scope::WholeFleet => None,
    };
    limits.check_namespace(namespace.as_deref()).map_err(|problem| caller.refuse_scope(&problem))
}

/// Reads the namespace from the router's match, as the handler does.
async fn namespace_in_path(call: &Call) -> Option<String> {
    let parameters = RawPathParams::from_request_parts(&mut call.head.clone(), &()).await.ok()?;
    let (_, namespace) = parameters.iter().find(|(name, _)| *name == "namespace")?;
    Some(namespace.to_owned())
}

/// Reads the namespace from the query, as the handler does.
fn namespace_in_query(call: &Call) -> Option<String> {
    Some(Selection::parse(&call.head.uri).ok()?.filter.namespace?.to_string())
}

/// Returns the token of a request, or `None` unless there is exactly one `authorization` header. Clients that know
/// only Basic (RFC 7617) give the token as the password of any user.
pub(super) fn bearer_token(headers: &HeaderMap) -> Option<String> {
    let mut all = headers.get_all(header::AUTHORIZATION).iter();
    let (Some(only), None) = (all.next(), all.next()) else { return None };
    let (scheme, value) = only.to_str().ok()?.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some(value.trim().to_owned());
    }
    if !scheme.eq_ignore_ascii_case("basic") || is_from_a_browser(headers) {
        return None;
    }
    let pair = String::from_utf8(STANDARD.decode(value.trim()).ok()?).ok()?;
    pair.split_once(':').map(|(_user, password)| password.trim().to_owned())
}

/// A browser repeats a password that it has once sent, also in requests that another site causes. No answer asks
/// for Basic, so it never prompts for one, but a URL can hold one too. Pages can remove neither of these headers
/// (Fetch Standard, «forbidden request-header»).
fn is_from_a_browser(headers: &HeaderMap) -> bool {
    headers.contains_key(header::ORIGIN) || headers.contains_key("sec-fetch-site")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bearer_token_needs_exactly_one_bearer_header() {
        let headers = |values: &[&'static str]| {
            let mut headers = HeaderMap::new();
            for value in values {
                headers.append(header::AUTHORIZATION, HeaderValue::from_static(value));
            }
            headers
        };
        assert_eq!(bearer_token(&headers(&["Bearer abc"])).as_deref(), Some("abc"));
        assert_eq!(bearer_token(&headers(&["bearer abc"])).as_deref(), Some("abc"));
        for wrong in [&["Basic abc"][..], &["abc"], &[], &["Bearer a", "Bearer b"]] {
            assert_eq!(bearer_token(&headers(wrong)), None, "{wrong:?}");
        }
    }

    #[test]
    fn password_of_basic_is_the_token_unless_a_browser_sends_it() {
        let token_of = |pair: &str, other: Option<&'static str>| {
            let mut headers = HeaderMap::new();
            headers
                .insert(header::AUTHORIZATION, format!("Basic {}", STANDARD.encode(pair)).parse().unwrap());
            if let Some(name) = other {
                headers.insert(name, HeaderValue::from_static("cross-site"));
            }
            bearer_token(&headers)
        };
        assert_eq!(token_of("alto:a:b", None).as_deref(), Some("a:b"));
        assert_eq!(token_of(":abc", None).as_deref(), Some("abc"));
        assert_eq!(token_of("abc", None), None);
        assert_eq!(token_of("alto:abc", Some("origin")), None);
        assert_eq!(token_of("alto:abc", Some("sec-fetch-site")), None);
    }
}
