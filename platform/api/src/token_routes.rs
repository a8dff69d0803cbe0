//! The handlers of the routes for tokens and for the audit trail.

use std::sync::Arc;

use axum::http::StatusCode;
use codeco_fabric::evidence::{AuditEntry, AuditQuery};
use codeco_protocol::api::{ApiRole, FleetRules, List, TOKEN_NAMESPACES_MAX, TokenScope, codes};
use codeco_protocol::ids::Role;
use codeco_protocol::units::WallTime;
use codeco_transport::identity::{Invitation, MEMBERS_PER_TOKEN_MAX};

use super::call::Call;
use super::guard::bearer_token;
use super::reply::{Done, Reply};
use super::requests::{
    ApiTokenRequest, EndpointView, NewApiToken, PodSecurity, RevokeRequest, TTL_SECONDS_MAX, TTL_SECONDS_MIN,
    TokenRequest, TokenView,
};
use super::server::{Access, Shared};
use super::tokens::{ApiTokensError, Bearer};
use crate::fleet::{ApiError, NewToken};

/// Longest lifetime of an API token that ends: ten years.
const API_TTL_SECONDS_MAX: u64 = 3_650 * 24 * 3_600;

fn admits(role: &Role) -> String {
    match role {
        Role::Hub => "hub".to_owned(),
        Role::Node(cluster) => format!("cluster/{cluster}"),
    }
}

/// Runs `work`, which uses the disk, off the asynchronous threads.
pub(super) async fn blocking<T: Send + 'static>(
    shared: &Arc<Shared>,
    work: impl FnOnce(&Access) -> T + Send + 'static,
) -> Result<T, ApiError> {
    let shared = Arc::clone(shared);
    tokio::task::spawn_blocking(move || work(&shared.access))
        .await
        .map_err(|error| ApiError::internal(error.to_string()))
}

pub(super) async fn join_token(call: &Call, body: TokenRequest) -> Reply<NewToken> {
    call.concerns(&format!("join token for {}", admits(&body.scope)));
    if !(TTL_SECONDS_MIN..=TTL_SECONDS_MAX).contains(&body.ttl_seconds) {
        let message = format!(
            "ttlSeconds is {}, expected {TTL_SECONDS_MIN} to {TTL_SECONDS_MAX} (30 days)",
            body.ttl_seconds
        );
        return Err(ApiError::invalid(message));
    }
    let members = body.members.unwrap_or(1);
    if !(1..=MEMBERS_PER_TOKEN_MAX).contains(&members) {
        let message = format!("members is {members}, expected 1 to {MEMBERS_PER_TOKEN_MAX}");
        return Err(ApiError::invalid(message));
    }
    let invitation = Invitation { members, founds: body.founds };
    call.fleet().create_token(body.scope, body.ttl_seconds, invitation).await
}

fn scope_of(request: &ApiTokenRequest, now: WallTime) -> Result<TokenScope, String> {
    if let Some(seconds) = request.ttl_seconds.filter(|seconds| !(1..=API_TTL_SECONDS_MAX).contains(seconds))
    {
        return Err(format!("ttlSeconds is {seconds}, expected 1 to {API_TTL_SECONDS_MAX} (ten years)"));
    }
    let mut namespaces = request.namespaces.clone();
    namespaces.sort();
    namespaces.dedup();
    if namespaces.len() > TOKEN_NAMESPACES_MAX {
        return Err(format!(
            "{} namespaces are named, expected at most {TOKEN_NAMESPACES_MAX}",
            namespaces.len()
        ));
    }
    let baseline =
        request.pod_security.map_or(!namespaces.is_empty(), |level| level == PodSecurity::Baseline);
    if request.role == ApiRole::Admin && (baseline || !namespaces.is_empty()) {
        return Err("an admin makes tokens, so it cannot be confined: take the role operator".to_owned());
    }
    Ok(TokenScope {
        expires_at: request.ttl_seconds.map(|seconds| WallTime(now.0 + seconds * 1_000)),
        namespaces,
        baseline,
    })
}

/// Returns a warning if the workloads of a confined token are not confined. Nodes know no tokens, so only the
/// fleet's rules make them run a process as a user of its namespace.
fn confinement_gap(role: ApiRole, scope: &TokenScope, rules: Option<&FleetRules>) -> Option<String> {
    let is_confined = scope.baseline || !scope.namespaces.is_empty();
    if role < ApiRole::Operator || !is_confined {
        return None;
    }
    let cause = match rules {
        None => "the fleet has no rules".to_owned(),
        Some(rules) if scope.namespaces.is_empty() => rules
            .has_privileged_namespace()
            .then(|| "the fleet's rules have privileged namespaces".to_owned())?,
        Some(rules) => {
            let privileged = scope.namespaces.iter().find(|namespace| rules.is_privileged(namespace))?;
            format!("the fleet's rules make namespace {privileged} privileged")
        }
    };
    Some(format!(
        "{cause}, so this token's workloads are not confined on the runtime `process`: they run as the agent's \
         user, usually root, and can read keys and tokens on their machine; rules that hold its namespaces to \
         baseline prevent that (`codeco rules apply`)"
    ))
}

/// Creates an API token. The API server manages these itself, without the fleet.
pub(super) async fn api_token(call: &Call, request: ApiTokenRequest) -> Reply<NewApiToken> {
    let now = call.shared.access.clock.now();
    call.concerns(&format!("token/{} as {}", request.name, request.role));
    let scope = scope_of(&request, now).map_err(|why| ApiError::invalid(why).next("no token was made"))?;
    let bearer = Bearer { name: request.name.clone(), role: request.role, scope: scope.clone() };
    let created = blocking(&call.shared, move |access| access.tokens.create_for(bearer, now)).await?;
    let token = created.map_err(|error| match error {
        ApiTokensError::Exists { .. } | ApiTokensError::TooMany | ApiTokensError::NotHere => {
            ApiError::new(StatusCode::CONFLICT, codes::API_TOKEN_NOT_MADE, error.to_string())
                .next("no token was made")
        }
        ApiTokensError::BadName { .. } => ApiError::invalid(error.to_string()).next("no token was made"),
        other => ApiError::internal(other.to_string()),
    })?;
    let gap = confinement_gap(request.role, &scope, call.fleet().rules().rules.as_ref());
    Ok(NewApiToken { name: request.name, role: request.role, scope, token, warnings: Vec::from_iter(gap) })
}

pub(super) async fn list(call: &Call) -> Reply<List<TokenView>> {
    let api = call.shared.access.tokens.list().into_iter().map(|Bearer { name, role, scope }| TokenView {
        name,
        kind: "api".to_owned(),
        role: role.to_string(),
        scope,
    });
    let join = call.fleet().join_tokens().await.into_iter().map(|(id, role, end)| TokenView {
        name: id.to_string(),
        kind: "join".to_owned(),
        role: admits(&role),
        scope: TokenScope { expires_at: Some(end), ..TokenScope::default() },
    });
    Ok(List::new("Token", api.chain(join).collect()))
}

/// Revokes the API token of a name, or else the join token of that id.
pub(super) async fn revoke(call: &Call, request: RevokeRequest) -> Reply<Done> {
    let RevokeRequest { target } = request;
    call.concerns(&format!("token/{target}"));
    let id = target.parse().ok();
    match blocking(&call.shared, move |access| access.tokens.revoke(&target)).await? {
        Ok(()) => {}
        Err(ApiTokensError::Unknown { name }) => {
            let is_revoked = match id {
                Some(id) => call.fleet().revoke_join_token(id).await.map_err(ApiError::internal)?,
                None => false,
            };
            if !is_revoked {
                let error = ApiError::new(
                    StatusCode::NOT_FOUND,
                    codes::NOT_FOUND,
                    format!("there is no token {name:?}"),
                );
                return Err(error.next("`codeco token list` has their names; nothing was revoked"));
            }
        }
        Err(error @ ApiTokensError::NotHere) => {
            return Err(
                ApiError::invalid(error.to_string()).next("ask the hub that made it; nothing was revoked")
            );
        }
        Err(error) => return Err(ApiError::internal(error.to_string())),
    }
    Ok(Done {})
}

/// Lists the agents that a client can ask while the hub is away, and has them accept proofs of its token.
pub(super) async fn endpoints(call: &Call) -> Reply<List<EndpointView>> {
    let endpoints = call.fleet().endpoints();
    if let Some(token) = bearer_token(&call.head.headers) {
        let published = blocking(&call.shared, move |access| access.tokens.publish_key(&token)).await?;
        published.map_err(|error| ApiError::internal(error.to_string()))?;
    }
    Ok(List::new("Endpoint", endpoints))
}

pub(super) async fn audit(call: &Call, query: AuditQuery) -> Reply<List<AuditEntry>> {
    let entries = match query.node.clone() {
        Some(node) => call.fleet().audit_of(node, query).await?,
        None => blocking(&call.shared, move |access| access.audit.read(&query)).await?,
    };
    Ok(List::new("AuditEntry", entries))
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::API_VERSION;

    use super::*;

    #[test]
    fn confined_operator_is_warned_unless_rules_confine_its_processes() {
        let body = "namespaces: [{names: [system], podSecurity: privileged}, {names: ['*']}]";
        let rules =
            FleetRules::parse(&format!("apiVersion: {API_VERSION}\nkind: FleetRules\n{body}")).unwrap();
        let within = |namespace: &str| TokenScope {
            namespaces: vec![namespace.parse().unwrap()],
            baseline: true,
            expires_at: None,
        };
        let gap = |scope: &TokenScope, rules| confinement_gap(ApiRole::Operator, scope, rules);
        assert!(gap(&within("shop"), None).unwrap().starts_with("the fleet has no rules"));
        assert!(gap(&within("system"), Some(&rules)).unwrap().contains("namespace system privileged"));
        assert!(gap(&TokenScope { baseline: true, ..TokenScope::default() }, Some(&rules)).is_some());
        assert_eq!(gap(&within("shop"), Some(&rules)), None);
        assert_eq!(gap(&TokenScope::default(), None), None, "nobody takes it for confined");
        assert_eq!(confinement_gap(ApiRole::Viewer, &within("shop"), None), None, "it runs nothing");
    }
}
