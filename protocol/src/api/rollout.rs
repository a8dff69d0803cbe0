//! The section `spec.placement.rollout`: the order in which a change reaches an application's clusters.

use std::fmt;
use std::str::FromStr;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Serialize, Serializer};

use crate::units::Micros;

pub use crate::demands::GROUP_LABEL;
/// Maximum number of waves in a manifest.
pub const WAVES_MAX: usize = 16;
/// Default time for which a wave must be healthy before the next one starts.
pub const SOAK_DEFAULT: Micros = Micros::from_secs(60);
/// Default time that a cluster may make no progress; the same as for a Deployment.
pub const PROGRESS_DEADLINE_DEFAULT: Micros = Micros::from_secs(600);

/// The pace at which a change reaches the clusters. Changing it replaces no copy.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Rollout {
    /// The clusters that have the change at the end of each wave: a total such as 1 or "10%", or
    /// `{group: NAME}`. A last wave takes all others.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "waves_schema")]
    pub waves: Vec<Wave>,
    /// Time for which a wave must be healthy before the next one starts. Defaults to one minute.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub soak: Option<String>,
    /// Time after which a cluster that makes no progress counts as failed. Defaults to ten minutes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress_deadline: Option<String>,
    /// Number of failed clusters that do not stop the rollout. Defaults to 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_failures: Option<u32>,
    /// True if a change that fails is replaced by the last version that was complete. Defaults to false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auto_rollback: Option<bool>,
    /// A reason to ignore the clusters' maintenance windows. It covers the apply that introduces this text,
    /// and no later change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub emergency: Option<String>,
}

/// Kubernetes has no structural schema for a value that is a number, a text or an object.
fn waves_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({"type": "array", "items": {"x-kubernetes-preserve-unknown-fields": true}})
}

/// The extent of a rollout at the end of one wave.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Wave {
    /// This many clusters in all.
    Count(u32),
    /// This percentage of the clusters in all, rounded up.
    Percent(u32),
    /// The clusters whose [`GROUP_LABEL`] has this value.
    Group(String),
}

impl Wave {
    /// Returns the wave's size in a fleet of `clusters`; `None` for a group.
    #[must_use]
    pub fn size(&self, clusters: usize) -> Option<usize> {
        match self {
            Self::Count(count) => Some((*count as usize).min(clusters)),
            Self::Percent(percent) => Some((clusters * *percent as usize).div_ceil(100)),
            Self::Group(_) => None,
        }
    }

    /// Returns `waves`, followed by one for all clusters unless they end with it.
    #[must_use]
    pub fn completed(waves: &[Self]) -> Vec<Self> {
        let all = Self::Percent(100);
        waves.iter().cloned().chain((waves.last() != Some(&all)).then_some(all.clone())).collect()
    }
}

impl FromStr for Wave {
    /// The form that was expected.
    type Err = &'static str;

    /// Parses a count or a percentage.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let wave = match text.strip_suffix('%') {
            Some(percent) => percent.parse().ok().filter(|n| (1..=100).contains(n)).map(Self::Percent),
            None => text.parse().ok().filter(|n| *n > 0).map(Self::Count),
        };
        wave.ok_or("a number of clusters from 1, or a percentage from 1% to 100%")
    }
}

impl fmt::Display for Wave {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Count(count) => write!(f, "{count}"),
            Self::Percent(percent) => write!(f, "{percent}%"),
            Self::Group(name) => write!(f, "group {name}"),
        }
    }
}

impl Serialize for Wave {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Count(count) => serializer.serialize_u32(*count),
            Self::Percent(_) => serializer.collect_str(self),
            Self::Group(name) => serializer.collect_map([("group", name)]),
        }
    }
}
