//! The answer to expressions over a list.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::ids::ClusterName;

/// The result of `where`, `columns` and `countBy` for the items that one page has looked at.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct QueryView {
    /// Items for which `where` is true; all, without it.
    pub matched: u64,
    /// Items for which it is false.
    pub not_matched: u64,
    /// Items that lack a field which it needs, or for which it has failed.
    pub unknown: u64,
    /// The expressions of `columns` or `countBy`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub columns: Vec<String>,
    /// The values of `columns` for each match. An unknown one is `null`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rows: Vec<Vec<Value>>,
    /// The numbers of matches by the values of `countBy`, the largest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub counts: Vec<GroupCount>,
    /// The clusters that are not heard. Their items are judged as they were last reported.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<SilentSite>,
}

/// The matches that have the same values.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GroupCount {
    /// One value for each expression. An unknown one is `null`.
    pub values: Vec<Value>,
    /// Number of matches.
    pub count: u64,
}

/// A cluster of which no node is heard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SilentSite {
    /// Name.
    pub cluster: ClusterName,
    /// Time since any of its nodes was last heard.
    pub age_ms: u64,
}
