//! The queries of the summary's routes, and the filters by state and text that other lists share with them.

use codeco_protocol::api::NodeStatus;
use codeco_protocol::ids::{AppName, ClusterName, Namespace, NodeName};
use serde::de::value::{Error, StrDeserializer};
use serde::de::{DeserializeOwned, Error as _, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use super::{ChangeView, Subject};
use crate::fleet::ApiError;

/// Default number of changes in one answer.
const CHANGES_DEFAULT: usize = 200;
/// Maximum number of changes in one answer.
pub const CHANGES_MAX: usize = 5_000;
/// The state that stands for every status of a node but `Ready`.
const DOWN: &str = "down";

/// The time of a summary.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct SummaryQuery {
    /// A past time, in milliseconds since 1970.
    pub at: Option<u64>,
}

/// The beginning of a stream.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct WatchQuery {
    /// The cursor of the last summary or update that the client has.
    pub after: Option<String>,
}

/// Selects the rows of a summary. A field that is absent, or that such rows do not have, does not filter.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct RowQuery {
    /// A past time, in milliseconds since 1970.
    pub at: Option<u64>,
    /// Only of this namespace.
    pub namespace: Option<Namespace>,
    /// Only of this application.
    pub app: Option<AppName>,
    /// Only of this cluster.
    pub cluster: Option<ClusterName>,
    /// Only of this node.
    pub node: Option<NodeName>,
    /// Only those with this health, status or phase, in any case. `down` is every node that is not ready.
    pub state: Option<String>,
    /// Only those whose full name has this text, in any case.
    pub search: Option<String>,
    /// Maximum number of rows.
    pub limit: Option<u32>,
    /// The token with which the previous page ended.
    #[serde(rename = "continue")]
    pub continue_from: Option<String>,
}

impl RowQuery {
    /// Returns its filter by text.
    #[must_use]
    pub fn search(&self) -> Search {
        Search::new(self.search.as_deref())
    }
}

/// Selects changes. Absent fields do not filter.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct ChangesQuery {
    /// Only from this time on, in milliseconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<u64>,
    /// Only up to this time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<u64>,
    /// Only of applications and replicas in this namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<Namespace>,
    /// Only of this application and its replicas.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub app: Option<AppName>,
    /// Only of this cluster, its nodes, and the replicas in it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterName>,
    /// Only of this node and the replicas on it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeName>,
    /// Only those whose message or author has this text, in any case.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub search: Option<String>,
    /// Maximum number of changes: by default 200, at most 5,000. The newest are kept.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<u32>,
}

impl ChangesQuery {
    /// Returns the number of changes to list, which is at least one.
    #[must_use]
    pub fn limit(&self) -> usize {
        self.limit.map_or(CHANGES_DEFAULT, |limit| (limit as usize).clamp(1, CHANGES_MAX))
    }

    /// Returns `true` if the names of the query fit a subject.
    #[must_use]
    pub fn selects(&self, subject: &Subject) -> bool {
        (self.namespace.is_none() || self.namespace == subject.namespace)
            && (self.app.is_none() || self.app == subject.app)
            && (self.cluster.is_none() || self.cluster == subject.cluster)
            && (self.node.is_none() || self.node == subject.node)
    }

    /// Returns `true` if the times and the text of the query fit a change.
    #[must_use]
    pub fn includes(&self, change: &ChangeView) -> bool {
        let text = || format!("{}\n{}", change.message, change.by.as_deref().unwrap_or_default());
        self.since.is_none_or(|since| change.at.0 >= since)
            && self.until.is_none_or(|until| change.at.0 <= until)
            && Search::new(self.search.as_deref()).finds(text)
    }
}

/// A filter by text, which ignores case.
#[derive(Debug, Clone)]
pub struct Search(Option<String>);

impl Search {
    /// Returns the filter for `wanted`; `None` lets everything pass.
    #[must_use]
    pub fn new(wanted: Option<&str>) -> Self {
        Self(wanted.map(str::to_lowercase))
    }

    /// Returns `true` if the text has what is wanted. It is built only if anything is.
    pub fn finds(&self, text: impl FnOnce() -> String) -> bool {
        self.0.as_ref().is_none_or(|wanted| text().to_lowercase().contains(wanted))
    }
}

/// The statuses that a filter of nodes wants.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeStates {
    /// One.
    Only(NodeStatus),
    /// Every one but `Ready`.
    Down,
}

impl NodeStates {
    /// Parses a status, or `down`.
    ///
    /// # Errors
    /// The refusal of any other word, which lists the known ones.
    pub fn named(word: &str) -> Result<Self, ApiError> {
        if word.eq_ignore_ascii_case(DOWN) {
            return Ok(Self::Down);
        }
        parse_state(word, &[DOWN]).map(Self::Only)
    }

    /// Returns `true` if `status` is wanted.
    #[must_use]
    pub fn include(self, status: NodeStatus) -> bool {
        match self {
            Self::Only(wanted) => status == wanted,
            Self::Down => status != NodeStatus::Ready,
        }
    }
}

/// Parses the name of a variant of `T`, in any case.
///
/// # Errors
/// The refusal of any other word, which lists the known ones.
pub fn state_named<T: DeserializeOwned>(word: &str) -> Result<T, ApiError> {
    parse_state(word, &[])
}

fn parse_state<T: DeserializeOwned>(word: &str, further: &[&str]) -> Result<T, ApiError> {
    let names = variant_names::<T>();
    let name = names.iter().find(|name| name.eq_ignore_ascii_case(word));
    name.and_then(|name| T::deserialize(StrDeserializer::<Error>::new(name)).ok())
        .ok_or_else(|| unknown_state(word, &[names, further].concat()))
}

pub(super) fn unknown_state(word: &str, known: &[&str]) -> ApiError {
    let known = known.join(", ");
    ApiError::invalid(format!("state: found {:?}, expected one of {known}", format!("{word:.40}")))
}

pub(super) fn variant_names<T: DeserializeOwned>() -> &'static [&'static str] {
    let mut names: &[&str] = &[];
    // This always fails, and only learns the names.
    let _ = T::deserialize(VariantNames(&mut names));
    names
}

/// Learns the names of an enum's variants from its `Deserialize`, so that no list of them can become outdated.
struct VariantNames<'a, 'b>(&'a mut &'b [&'b str]);

impl<'de> Deserializer<'de> for VariantNames<'_, '_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom("no value is read"))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        *self.0 = variants;
        self.deserialize_any(visitor)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_is_read_in_any_case_and_an_unknown_one_is_refused_with_the_known_ones() {
        assert_eq!(NodeStates::named("notready").unwrap(), NodeStates::Only(NodeStatus::NotReady));
        assert_eq!(NodeStates::named("Down").unwrap(), NodeStates::Down);
        assert_eq!(
            NodeStates::named("ill").unwrap_err().body.message,
            r#"state: found "ill", expected one of Ready, NotReady, Joining, CutOff, Unknown, down"#
        );
    }
}
