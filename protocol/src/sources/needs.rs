//! The sources that a service needs, and those that a copy was given.

use std::collections::BTreeMap;

use crate::extension::{Content, numbers};
use crate::workload::WorkloadSpec;

/// Maximum number of needs of a service.
pub const NEEDS_MAX: usize = 8;
/// Label that is `true` on a node whose agent knows sources. A service with needs selects it, because an older
/// agent would run the copy without its source.
pub const SOURCES_LABEL: &str = "codeco.he-codeco.eu/sources";

/// A service's need of one source of a class.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Need {
    /// Name of the class. A service needs a class at most once.
    #[prost(string, tag = "1")]
    pub class: String,
    /// Id of the one source that will do; any, if there is none.
    #[prost(string, optional, tag = "2")]
    pub id: Option<String>,
    /// Attributes that the source must have.
    #[prost(btree_map = "string, string", tag = "3")]
    pub attributes: BTreeMap<String, String>,
    /// Longest silence that the service accepts, in microseconds; without one, until the source is stale.
    #[prost(uint64, optional, tag = "4")]
    pub max_age_us: Option<u64>,
    /// True if the need rules out no node, and only prefers those with a short delay to the source.
    #[prost(bool, tag = "5")]
    pub preferred: bool,
}

/// The needs of a service.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Needs {
    /// The needs, in the order of the manifest.
    #[prost(message, repeated, tag = "1")]
    pub list: Vec<Need>,
}

impl Content for Needs {
    const NUMBER: u16 = numbers::NEEDS;
}

/// The source that one replica of a service with `each: source` is for. It narrows the first need.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SourcePin {
    /// Id of the source.
    #[prost(string, tag = "1")]
    pub id: String,
}

impl Content for SourcePin {
    const NUMBER: u16 = numbers::SOURCE_PIN;
}

/// The field of a bid request with the needs of its replicas.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NeededSources {
    /// The needs by the name of the service; services without any are left out.
    #[prost(btree_map = "string, message", tag = "1")]
    pub by_service: BTreeMap<String, Needs>,
    /// The id of each [`SourcePin`], by `SERVICE/INDEX` of its replica.
    #[prost(btree_map = "string, string", tag = "2")]
    pub pins: BTreeMap<String, String>,
}

impl Content for NeededSources {
    const NUMBER: u16 = numbers::NEEDED_SOURCES;
}

/// The source that a lead has chosen for a need.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BoundSource {
    /// Name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// Id of the source.
    #[prost(string, tag = "2")]
    pub id: String,
    /// True if no other copy may have it.
    #[prost(bool, tag = "3")]
    pub exclusive: bool,
}

impl BoundSource {
    /// Returns `true` if two copies may not have these at the same time.
    #[must_use]
    pub fn excludes(&self, other: &Self) -> bool {
        (self.exclusive || other.exclusive) && self.class == other.class && self.id == other.id
    }
}

/// The sources of a copy. Addresses and paths change, so its node looks them up.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BoundSources {
    /// One for each need, but for a preference that its node does not meet.
    #[prost(message, repeated, tag = "1")]
    pub list: Vec<BoundSource>,
}

impl Content for BoundSources {
    const NUMBER: u16 = numbers::BOUND_SOURCES;
}

impl WorkloadSpec {
    /// Returns the needs, the first narrowed by the replica's [`SourcePin`].
    #[must_use]
    pub fn needs(&self) -> Vec<Need> {
        let Needs { mut list } = self.extensions.get().ok().flatten().unwrap_or_default();
        if let (Some(first), Ok(Some(SourcePin { id }))) = (list.first_mut(), self.extensions.get()) {
            first.id = Some(id);
        }
        list
    }

    /// Returns the sources of the copy that has this specification.
    #[must_use]
    pub fn bound_sources(&self) -> Vec<BoundSource> {
        let BoundSources { list } = self.extensions.get().ok().flatten().unwrap_or_default();
        list
    }
}
