//! Envelopes of API responses: lists and errors.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::QueryView;
use crate::api::ManifestError;

/// A list returned by the API.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "{T}List")]
pub struct List<T> {
    /// Kind of the elements, followed by `List`.
    pub kind: String,
    /// Elements.
    pub items: Vec<T>,
    /// Members that did not answer. If there are any, the list is incomplete.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Set if more elements may follow: the value of `continue` in the request for the next page.
    #[serde(default, rename = "continue", skip_serializing_if = "Option::is_none")]
    pub continue_from: Option<String>,
    /// The result of `where`, `columns` and `countBy`, if the request had any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub query: Option<Box<QueryView>>,
}

impl<T> List<T> {
    /// Creates a complete list of `kind` (`App`, `Node`, …).
    #[must_use]
    pub fn new(kind: &str, items: Vec<T>) -> Self {
        Self { kind: format!("{kind}List"), items, warnings: Vec::new(), continue_from: None, query: None }
    }
}

/// The body of every error response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema, thiserror::Error)]
#[error("{message}")]
#[serde(rename_all = "camelCase")]
pub struct ErrorBody {
    /// Stable code.
    pub code: String,
    /// Description of the error.
    pub message: String,
    /// The object concerned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub object: Option<String>,
    /// Suggested next step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// All errors found in a manifest.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub details: Vec<ManifestError>,
    /// Set if the member has done nothing, and another may answer the same request.
    #[serde(default, rename = "askAt", skip_serializing_if = "Option::is_none")]
    pub ask_at: Option<Box<Referral>>,
}

/// The place at which a request can be repeated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Referral {
    /// The cluster whose agents can answer.
    pub cluster: crate::ids::ClusterName,
    /// The agent to ask. Absent if the member knows none of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agent: Option<ReferredAgent>,
}

/// An agent that serves the API.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReferredAgent {
    /// The id that its certificate must show.
    pub id: crate::ids::MemberId,
    /// `https://ADDRESS:PORT`.
    pub server: String,
}
