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
    /// The clusters that have the change at the end of each wave: a cumulative total such as 1 or "10%", or
    /// `{group: NAME}`. A final wave takes the rest. Each service has its own waves, which take clusters by
    /// name, starting with those that an earlier change broke. A cluster that is unreachable or outside its
    /// maintenance window is skipped and catches up later, but a wave needs at least one healthy cluster.
    /// A replica that is placed outside the admitted waves gets the last good version; with `each` and no such
    /// version, it waits for its wave. While a replica moves between clusters, no further cluster gets the change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "waves_schema")]
    pub waves: Vec<Wave>,
    /// Time that a wave must be healthy before the next one starts or the rollout completes. Defaults to
    /// 60s. It starts over if a replica or the home restarts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub soak: Option<String>,
    /// Time after which a cluster that makes no progress or is crash-looping counts as failed. Defaults to ten
    /// minutes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress_deadline: Option<String>,
    /// Number of failed clusters to tolerate. Defaults to 0. A failed cluster still counts while it is
    /// unreachable. The rollout also stops if a whole wave fails, or if the number of clusters that become
    /// unreachable after the update exceeds both this number and the size of the wave, unless that is a
    /// group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_failures: Option<u32>,
    /// Restores the last completed version of all services when failed clusters stop the rollout. Requires
    /// `waves`, and defaults to false. Replica counts are kept, and changed jobs run again. Unreachable
    /// clusters and selectors that match nothing trigger no rollback. The restored manifest has the
    /// annotation `codeco.he-codeco.eu/rolled-back` and no `autoRollback`, so rollbacks cannot loop. If no
    /// completed version is in the history, or it is now invalid or refused by the fleet's rules, the rollout
    /// stays stopped (event `NotRolledBack`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auto_rollback: Option<bool>,
    /// A reason to ignore maintenance windows. It covers the apply that introduces this text and changes
    /// still in progress, but no later change. Waves still apply, and a new home obeys the windows again.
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
