//! `needs` of `spec.placement`: the sources that each copy of a service must reach.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Serialize;

use super::manifest::CodecoApp;
use super::quantity::{Quantity as _, QuantityError};
use crate::sources::Need;
use crate::units::Micros;

/// A service's need of one source, which is a device or a stream.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SourceNeed {
    /// Name of the `SourceClass`. A service needs a class at most once.
    pub source: String,
    /// Id of the one source that will do. Defaults to any of the class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// Attributes that the source must have.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub attributes: BTreeMap<String, String>,
    /// Longest silence of the source that the service accepts. Defaults to the class's `staleAfter`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_age: Option<String>,
    /// True if a copy may run without the source. Nodes with a short delay to one are then preferred.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preferred: Option<bool>,
}

impl SourceNeed {
    /// Returns the need in typed units.
    pub(super) fn resolve(&self) -> Result<Need, QuantityError> {
        let max_age = self.max_age.as_deref().map(Micros::parse_quantity).transpose()?;
        Ok(Need {
            class: self.source.clone(),
            id: self.id.clone(),
            attributes: self.attributes.clone(),
            max_age_us: max_age.map(|age| age.0),
            preferred: self.preferred.unwrap_or_default(),
        })
    }
}

impl CodecoApp {
    /// Returns the needs of a service: its own, or else those for all services.
    #[must_use]
    pub fn needs_of(&self, service: &str) -> &[SourceNeed] {
        let Some(placement) = &self.spec.placement else { return &[] };
        let own = placement.services.get(service).and_then(|rules| rules.needs.as_deref());
        own.or(placement.all.needs.as_deref()).unwrap_or_default()
    }
}
