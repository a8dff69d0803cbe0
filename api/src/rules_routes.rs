//! The handlers of the route for the fleet's rules.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::{Extension, Json};
use codeco_protocol::api::FleetRules;
use serde::{Deserialize, Serialize};

use super::routes::{Client, Reply, read_json};
use super::server::Shared;
use crate::fleet::ApiError;

/// A request to replace the rules.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RulesRequest {
    /// The rules as YAML or JSON; `null` removes them.
    #[serde(deserialize_with = "Option::deserialize")]
    pub text: Option<String>,
    /// True to get the warnings and change nothing.
    #[serde(default)]
    pub dry_run: bool,
}

/// The rules of a fleet, and how far they have spread.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RulesView {
    /// Their version: the time of the change, in milliseconds since 1970. Zero if there never were any.
    pub version: u64,
    /// The rules, if there are any.
    pub rules: Option<FleetRules>,
    /// The known members that do not enforce this version yet.
    pub lagging: Vec<String>,
    /// After a change, the applications that break the rules.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

pub(super) async fn show(State(shared): State<Arc<Shared>>) -> Json<RulesView> {
    Json(shared.fleet.rules())
}

pub(super) async fn replace(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Client,
    request: Request,
) -> Reply<RulesView> {
    let RulesRequest { text, dry_run } = read_json(&shared, request).await?;
    let rules = text.as_deref().map(FleetRules::parse).transpose();
    let rules = rules.map_err(|why| ApiError::invalid(why).next("correct the rules; nothing was changed"))?;
    let view = shared.fleet.replace_rules(rules, dry_run).await?;
    caller.concerns(&if dry_run { "dry run".to_owned() } else { format!("version {}", view.version) });
    Ok(Json(view))
}
