//! The document that defines a class of sources.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};

use super::read;
use crate::sources::SourceClass;

/// The `kind` of a class of sources.
pub const CLASS_KIND: &str = "SourceClass";
/// Maximum size of one class as JSON, in bytes.
pub const CLASS_BYTES_MAX: usize = 8 << 10;

/// A valid source class, as it was written.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClassDocument {
    pub(super) api_version: String,
    pub(super) kind: String,
    pub(super) metadata: ClassMetadata,
    /// One of `usb`, `pci`, `serial`, `video`, `folder`, `resource`, `labels`, `mqtt` and `probe`, and the settings.
    pub(super) spec: Map<String, Value>,
    #[serde(skip)]
    pub(super) class: SourceClass,
}

/// The name of a class in the fleet, with its labels and annotations.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub(super) struct ClassMetadata {
    pub(super) name: String,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) labels: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) annotations: BTreeMap<String, String>,
}

impl ClassDocument {
    /// Returns the name of the class.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.class.name
    }

    /// Returns the class with its defaults.
    #[must_use]
    pub fn class(&self) -> &SourceClass {
        &self.class
    }
}

impl<'de> Deserialize<'de> for ClassDocument {
    /// Validates like [`super::Documents::load`].
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        read::from_serde(deserializer, read::source_class::read_class)?
            .ok_or_else(|| serde::de::Error::custom("expected a SourceClass"))
    }
}
