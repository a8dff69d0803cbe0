//! `needs` of `spec.placement`: the sources that each copy of a service must reach.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Serialize;

use super::manifest::CodecoApp;
use super::quantity::{Quantity as _, QuantityError};
use super::suggest::nearest;
use crate::ids::Namespace;
use crate::sources::{Connector, Need, ProbeTarget, SourceClass, SourceClasses};
use crate::units::Micros;
use crate::workload::{PartitionPolicy, WorkloadSpec};

/// A service's need of one source, which is a device or a stream.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SourceNeed {
    /// Name of the `SourceClass`. A service needs a class at most once.
    pub source: String,
    /// Id of a specific source. Defaults to any source of the class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// Attributes that the source must have.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub attributes: BTreeMap<String, String>,
    /// Time that the source may go without new data. The class's `staleAfter` is both the default and the
    /// minimum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_age: Option<String>,
    /// Lets a replica run without the source, preferring nodes with a short delay to one. Defaults to false.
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

/// The reason why the fleet's classes do not allow a need.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NeedError {
    /// No class has the name. One may yet be applied.
    #[error(
        "no SourceClass is named {class:?}{}",
        similar.as_ref().map_or_default(|name| format!("; did you mean {name:?}?"))
    )]
    UnknownClass {
        /// The name in the need.
        class: String,
        /// A class with a similar name that the namespace may use.
        similar: Option<String>,
    },
    /// The class is for other namespaces.
    #[error("namespace {namespace} may not use the SourceClass {class:?}")]
    Forbidden {
        /// Name of the class.
        class: String,
        /// Namespace of the application.
        namespace: Namespace,
    },
}

/// Returns `true` if nodes reach the sources of a class over the network, so that a cut-off node may keep one.
fn is_on_the_network(class: &SourceClass) -> bool {
    match &class.connector {
        Connector::Mqtt(_) => true,
        Connector::Probe(probe) => !matches!(probe.target, ProbeTarget::File(_)),
        Connector::Sysfs(_) | Connector::Folder | Connector::Resource(_) | Connector::Labels(_) => false,
    }
}

impl WorkloadSpec {
    /// Checks that each need names a class that the workload's namespace may use.
    ///
    /// # Errors
    /// The first [`NeedError`].
    pub fn check_needs(&self, classes: &SourceClasses) -> Result<(), NeedError> {
        for Need { class, .. } in self.needs() {
            match classes.get(&class) {
                Some(known) if known.allows(&self.namespace) => {}
                Some(_) => return Err(NeedError::Forbidden { class, namespace: self.namespace.clone() }),
                None => {
                    let usable = classes.values().filter(|known| known.allows(&self.namespace));
                    let names: Vec<&str> = usable.map(|known| known.name.as_str()).collect();
                    let similar = nearest(&class, &names).map(str::to_owned);
                    return Err(NeedError::UnknownClass { class, similar });
                }
            }
        }
        Ok(())
    }

    /// Returns a warning for each promise of a need that its class cannot keep.
    #[must_use]
    pub fn need_warnings(&self, classes: &SourceClasses) -> Vec<String> {
        let mut warnings = Vec::new();
        for need in self.needs() {
            let Some(class) = classes.get(&need.class) else { continue };
            let SourceClass { name, stale_after, .. } = class;
            if let Some(max_age) = need.max_age_us.map(Micros).filter(|max_age| max_age < stale_after) {
                warnings.push(format!(
                    "maxAge {max_age} counts as {stale_after}: that is the staleAfter of the class {name}, and a \
                     shorter silence goes unnoticed"
                ));
            }
            if class.exclusive && is_on_the_network(class) && self.partition != PartitionPolicy::Fence {
                warnings.push(format!(
                    "the class {name} is exclusive, but a copy on a node that is cut off may keep reading beside its \
                     successor; set partitionPolicy: fence"
                ));
            }
        }
        warnings
    }
}

#[cfg(test)]
mod tests;
