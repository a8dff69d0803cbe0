//! Sign-in by OpenID Connect: a hub exchanges a person's ID token for an API token that ends after hours. Agents
//! then admit that token like any other, so they need neither the provider nor the hub.

use axum::http::StatusCode;
use codeco_fabric::evidence::AuditEntry;
use codeco_protocol::api::{SignInRule, TokenScope, codes};
use codeco_protocol::units::WallTime;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::call::Call;
use super::guard::bearer_token;
use super::refusals::RefusalReason;
use super::reply::Reply;
use super::requests::NewApiToken;
use super::server::Access;
use super::token_routes::blocking;
use super::tokens::{Bearer, NAME_LEN_MAX, is_valid_name};
use crate::fleet::ApiError;

/// Prefix of the names of people's tokens, which keeps them apart from those that an admin names.
const NAME_PREFIX: &str = "oidc:";
/// Number of hexadecimal digits of the hash in a shortened name.
const HASH_LEN: usize = 24;
/// Position of the `~` before that hash.
const HASH_MARK_AT: usize = NAME_LEN_MAX - HASH_LEN - 1;
/// The remedy for a person whose groups are missing.
const GROUPS_WITHHELD: &str = "the provider has left their groups out of the ID token, as Entra ID does above 200; \
                               an admin can have it send only the groups that are assigned to the application";

/// A person, as the provider vouches for them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Person {
    /// Their name.
    pub name: String,
    /// Their groups.
    pub groups: Groups,
}

/// The groups of a person.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Groups {
    /// The ID token lists them.
    Listed(Vec<String>),
    /// The ID token says that it leaves them out.
    Withheld,
}

/// The identity provider that the fleet's rules name.
pub trait IdentityProvider: Send + Sync + 'static {
    /// Returns the rule for signing in, if the fleet has one.
    fn rule(&self) -> Option<SignInRule>;
    /// Checks an ID token. May block for the provider's keys.
    ///
    /// # Errors
    /// The reason, for the person.
    fn verify(&self, rule: &SignInRule, id_token: &str) -> Result<Person, String>;
    /// Returns the device flow that this member runs for others, if it holds the client's secret.
    fn relay(&self) -> Option<&dyn DeviceRelay>;
}

/// The device flow of a client with a secret. Its calls block.
pub trait DeviceRelay: Send + Sync {
    /// Asks the provider for a code.
    ///
    /// # Errors
    /// The reason, for the person.
    fn begin(&self, settings: SignInView) -> Result<DevicePrompt, String>;
    /// Asks the provider for the ID token of a flow.
    ///
    /// # Errors
    /// The reason why this flow will give none.
    fn poll(&self, settings: SignInView, flow: &str) -> Result<DeviceProgress, String>;
}

/// A device flow that has begun.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct DevicePrompt {
    /// The secret with which the flow is polled.
    pub flow: String,
    /// The page that the person opens.
    pub verification_uri: String,
    /// The code that the person enters there.
    pub user_code: String,
    /// The pause between two polls.
    pub interval_seconds: u64,
    /// The time that the person has.
    pub expires_in_seconds: u64,
}

/// A poll of a device flow.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct DevicePoll {
    /// The field `flow` of its beginning.
    pub flow: String,
}

/// The answer to a poll.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "state", rename_all = "camelCase")]
pub enum DeviceProgress {
    /// The person has not entered the code yet.
    Pending,
    /// The same, and the pauses must be five seconds longer.
    SlowDown,
    /// The provider has not answered. Poll again, less often.
    Unanswered {
        /// The failure.
        reason: String,
    },
    /// The person has signed in.
    Granted {
        /// Their ID token.
        token: String,
    },
}

/// The settings with which a client gets an ID token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct SignInView {
    /// URL of the provider.
    pub issuer: String,
    /// The client to name there.
    pub client_id: String,
    /// The scopes to ask for besides `openid`.
    pub scopes: Vec<String>,
    /// Certificates of the provider's authorities, PEM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    /// True if the client has a secret, so that the device flow goes through this hub.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub via_hub: bool,
}

fn provider_of(access: &Access) -> Result<(&dyn IdentityProvider, SignInRule), ApiError> {
    let found = access.provider.as_deref().and_then(|provider| Some((provider, provider.rule()?)));
    found.ok_or_else(|| {
        ApiError::new(StatusCode::FORBIDDEN, codes::SIGN_IN_FAILED, "this member offers no sign-in")
            .next("ask a hub whose rules have `signIn`")
    })
}

fn settings_of(access: &Access) -> Reply<SignInView> {
    let (provider, SignInRule { issuer, client_id, scopes, ca, .. }) = provider_of(access)?;
    Ok(SignInView { issuer, client_id, scopes, ca, via_hub: provider.relay().is_some() })
}

pub(super) async fn settings(call: &Call) -> Reply<SignInView> {
    settings_of(&call.shared.access)
}

/// Runs a step of the device flow that this member runs for others.
async fn relayed<T: Send + 'static>(
    call: &Call,
    step: impl FnOnce(&dyn DeviceRelay, SignInView) -> Result<T, String> + Send + 'static,
) -> Reply<T> {
    blocking(&call.shared, move |access| -> Reply<T> {
        let refused = |message: String| refusal(StatusCode::FORBIDDEN, message);
        let relay = provider_of(access)?.0.relay();
        let relay =
            relay.ok_or_else(|| refused("this hub holds no secret: ask the provider itself".to_owned()))?;
        step(relay, settings_of(access)?).map_err(refused)
    })
    .await?
}

pub(super) async fn begin_device_flow(call: &Call) -> Reply<DevicePrompt> {
    relayed(call, |relay, settings| relay.begin(settings)).await
}

pub(super) async fn poll_device_flow(call: &Call, poll: DevicePoll) -> Reply<DeviceProgress> {
    relayed(call, move |relay, settings| relay.poll(settings, &poll.flow)).await
}

/// Returns the name of a person's token. A subject may have 255 characters (OpenID Connect Core, section 2), so a
/// name that does not fit is cut and gets its hash. So does one that looks like such a name, which would otherwise
/// replace the token of another person.
fn token_name(person: &str) -> String {
    let whole = format!("{NAME_PREFIX}{person}");
    let looks_shortened = whole.len() == NAME_LEN_MAX && whole.as_bytes()[HASH_MARK_AT] == b'~';
    if is_valid_name(&whole) && !looks_shortened {
        return whole;
    }
    let printable: String = whole.chars().map(|c| if c.is_ascii_graphic() { c } else { '_' }).collect();
    let hash: Vec<String> = Sha256::digest(person).iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{printable:_<HASH_MARK_AT$.HASH_MARK_AT$}~{:.HASH_LEN$}", hash.concat())
}

fn refusal(status: StatusCode, message: String) -> ApiError {
    ApiError::new(status, codes::SIGN_IN_FAILED, message).next("no token was made")
}

/// Makes the token that the first matching grant gives a person.
fn issue(access: &Access, rule: &SignInRule, person: &Person) -> Result<NewApiToken, ApiError> {
    let is_member = |group: &String| matches!(&person.groups, Groups::Listed(own) if own.contains(group));
    let grant = rule.grants.iter().find(|grant| {
        grant.user.as_ref() == Some(&person.name) || grant.group.as_ref().is_some_and(is_member)
    });
    let Some((grant, role)) = grant.and_then(|grant| Some((grant, grant.role.parse().ok()?))) else {
        let message = match person.groups {
            Groups::Listed(_) => {
                format!("the fleet's rules grant nothing to {} or to their groups", person.name)
            }
            Groups::Withheld => {
                format!("the fleet's rules grant nothing to {}, and {GROUPS_WITHHELD}", person.name)
            }
        };
        return Err(refusal(StatusCode::FORBIDDEN, message));
    };
    let mut warnings = Vec::new();
    let mut passed_over = rule.grants.iter().take_while(|earlier| *earlier != grant);
    if person.groups == Groups::Withheld && passed_over.any(|earlier| earlier.group.is_some()) {
        warnings.push(format!("no grant of a group could count for {}: {GROUPS_WITHHELD}", person.name));
    }
    let name = token_name(&person.name);
    let now = access.clock.now();
    let expires_at = Some(WallTime(now.0 + u64::from(rule.hours) * 3_600_000));
    let scope = TokenScope { expires_at, namespaces: grant.namespaces.clone(), baseline: false };
    let token = access.tokens.renew(Bearer { name: name.clone(), role, scope: scope.clone() }, now);
    let token = token.map_err(|error| refusal(StatusCode::FORBIDDEN, error.to_string()))?;
    Ok(NewApiToken { name, role, scope, token, warnings })
}

/// Exchanges the ID token in the header `authorization`.
pub(super) async fn exchange(call: &Call) -> Reply<NewApiToken> {
    let shared = &call.shared;
    let id_token = bearer_token(&call.head.headers).unwrap_or_default();
    let (person, answer) = blocking(shared, move |access| {
        let (provider, rule) = provider_of(access)?;
        Ok::<_, ApiError>(match provider.verify(&rule, &id_token) {
            Ok(person) => (Some(person.name.clone()), issue(access, &rule, &person)),
            Err(why) => {
                (None, Err(refusal(StatusCode::UNAUTHORIZED, format!("the ID token is refused: {why}"))))
            }
        })
    })
    .await??;
    let name = person.as_deref().map(token_name);
    // The trail tells who is behind a shortened name.
    let whole_name =
        person.filter(|person| token_name(person).strip_prefix(NAME_PREFIX) != Some(person.as_str()));
    let role = answer.as_ref().ok().map(|token| token.role);
    // Strangers reach the trail only as often as they are reported, so that they cannot fill it.
    if name.is_some() || call.record_refusal(RefusalReason::BadToken) {
        let entry = AuditEntry {
            at: shared.access.clock.now(),
            member: shared.member.clone(),
            name,
            role,
            via: None,
            from: Some(call.peer),
            request: call.line.clone(),
            objects: whole_name.iter().map(|person| format!("{person:.255}")).collect(),
            allowed: answer.is_ok(),
            status: Some(answer.as_ref().map_or_else(|error| error.status, |_| StatusCode::OK.as_u16())),
        };
        shared.access.audit.record(&entry, answer.is_ok());
    }
    answer
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_subject_has_a_valid_token_name_of_its_own() {
        assert_eq!(token_name("ada@example.org"), "oidc:ada@example.org");
        assert_eq!(token_name(&"a".repeat(58)), format!("oidc:{}", "a".repeat(58)));
        let long = |last: char| format!("repo:shop/deployment:{}{last}", "x".repeat(233));
        assert!(token_name(&long('1')).starts_with("oidc:repo:shop/deployment:xxx"));
        let mut subjects: Vec<String> = (1..=255).map(|length| "a".repeat(length)).collect();
        subjects.extend([long('1'), long('2'), "Jörg M".into(), "Jürg M".into(), "J_rg_M".into()]);
        let lookalikes =
            [long('1'), "Jörg M".into()].map(|other| token_name(&other).replace(NAME_PREFIX, ""));
        subjects.extend(lookalikes);
        let names: BTreeSet<String> = subjects.iter().map(|subject| token_name(subject)).collect();
        assert_eq!(names.len(), subjects.len());
        assert!(names.iter().all(|name| is_valid_name(name)), "{names:?}");
    }
}
