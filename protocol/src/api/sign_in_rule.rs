//! The part of a fleet's rules that says who may sign in, and with which rights.

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};

use super::{TOKEN_NAMESPACES_MAX, listed_namespaces};
use crate::ids::Namespace;

/// Longest sign-in, in hours.
const HOURS_MAX: u32 = 24 * 30;

/// Sign-in by OpenID Connect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SignInRule {
    /// URL of the provider, as its ID tokens name it.
    pub issuer: String,
    /// The client for which ID tokens must be issued.
    pub client_id: String,
    /// Further clients of the provider whose tokens count, if they name `clientId` as an audience.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub trusted_clients: Vec<String>,
    /// True if an `email` counts without the claim `email_verified`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub assume_email_verified: bool,
    /// Certificates of the provider's authorities, PEM; without them the system's are trusted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    /// The scopes that `codeco login` asks for besides `openid`.
    #[serde(default = "default_scopes")]
    pub scopes: Vec<String>,
    /// The claim that names a person.
    #[serde(default = "default_name_claim")]
    pub name_claim: String,
    /// The claim that lists their groups.
    #[serde(default = "default_groups_claim")]
    pub groups_claim: String,
    /// Lifetime of the token that a person gets.
    #[serde(default = "default_hours", deserialize_with = "read_hours")]
    pub hours: u32,
    /// The first grant that matches a person counts.
    pub grants: Vec<Grant>,
}

fn default_scopes() -> Vec<String> {
    vec![default_name_claim()]
}

fn default_name_claim() -> String {
    "email".to_owned()
}

fn default_groups_claim() -> String {
    "groups".to_owned()
}

fn read_hours<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u32, D::Error> {
    Ok(crate::span::hours_in_file(deserializer)?.unwrap_or_else(default_hours))
}

fn default_hours() -> u32 {
    8
}

/// The rights of one person or group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Grant {
    /// The person's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// `viewer`, `operator` or `admin`.
    pub role: String,
    /// The namespaces to which the token is confined. Left out for the whole fleet.
    #[serde(default, deserialize_with = "listed_namespaces", skip_serializing_if = "Vec::is_empty")]
    pub namespaces: Vec<Namespace>,
}

/// Returns `true` if no one on the way can read or change what is sent to `url`.
#[must_use]
pub fn is_private_url(url: &str) -> bool {
    let is_loopback = |rest: &str| {
        let address = rest.split('/').next().unwrap_or_default().parse::<std::net::SocketAddr>();
        address.is_ok_and(|address| address.ip().is_loopback())
    };
    url.starts_with("https://") || url.strip_prefix("http://").is_some_and(is_loopback)
}

impl SignInRule {
    pub(super) fn check(&self) -> Result<(), String> {
        if !is_private_url(&self.issuer) {
            return Err(format!("signIn.issuer: found {:.200?}, expected an https:// URL", self.issuer));
        }
        if !(1..=HOURS_MAX).contains(&self.hours) {
            return Err(format!("signIn.hours: found {}, expected 1 to {HOURS_MAX}", self.hours));
        }
        for (index, grant) in self.grants.iter().enumerate() {
            let problem = match grant.role.as_str() {
                _ if grant.user.is_some() == grant.group.is_some() => {
                    "expected either user or group".to_owned()
                }
                _ if grant.namespaces.len() > TOKEN_NAMESPACES_MAX => {
                    format!("expected at most {TOKEN_NAMESPACES_MAX} namespaces")
                }
                "admin" if !grant.namespaces.is_empty() => {
                    "an admin cannot be confined to namespaces: take the role operator".to_owned()
                }
                "viewer" | "operator" | "admin" => continue,
                other => format!("found role {other:.80?}, expected viewer, operator or admin"),
            };
            return Err(format!("signIn.grants[{index}]: {problem}"));
        }
        Ok(())
    }
}
