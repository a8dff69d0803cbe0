//! The handlers of the routes for the fleet's rules and its privacy.

use codeco_protocol::api::{FleetRules, PrivacyView};
use serde::{Deserialize, Serialize};

use crate::call::Call;
use crate::fleet::{ApiError, Filter};
use crate::reply::Reply;

/// A request to replace the rules.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[cfg_attr(test, schemars(extend("required" = ["text"])))]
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
#[cfg_attr(test, derive(schemars::JsonSchema))]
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

pub(crate) async fn privacy(call: &Call, filter: Filter) -> Reply<PrivacyView> {
    Ok(call.fleet().privacy(filter).await)
}

pub(crate) async fn show(call: &Call) -> Reply<RulesView> {
    Ok(call.fleet().rules())
}

pub(crate) async fn replace(call: &Call, request: RulesRequest) -> Reply<RulesView> {
    let RulesRequest { text, dry_run } = request;
    let rules = text.as_deref().map(FleetRules::parse).transpose();
    let rules = rules.map_err(|why| ApiError::invalid(why).next("correct the rules; nothing was changed"))?;
    let view = call.fleet().replace_rules(rules, dry_run).await?;
    call.concerns(&if dry_run { "dry run".to_owned() } else { format!("version {}", view.version) });
    Ok(view)
}
