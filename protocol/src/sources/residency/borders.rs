//! The part of the signed classes and rules that residency goes by.

use std::collections::{BTreeMap, BTreeSet};

use super::Regions;
use crate::api::{FleetRules, ReleasedChannel};
use crate::channels::ServiceKey;
use crate::sources::SourceClasses;

/// The regions of the classes, and the channels that may lead out of them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Borders {
    /// Every known class. One without `residency` has `None`.
    classes: BTreeMap<String, Option<Regions>>,
    /// The receivers of released channels, by their sender.
    released: BTreeMap<ServiceKey, BTreeSet<ServiceKey>>,
}

impl Borders {
    /// Reads the classes and the rules.
    #[must_use]
    pub fn new(classes: &SourceClasses, rules: Option<&FleetRules>) -> Self {
        let mut borders = Self::default();
        for class in classes.values() {
            borders.set_class(&class.name, &class.residency);
        }
        let released = rules.into_iter().flat_map(|rules| &rules.released_channels);
        for (from, to) in released.filter_map(ReleasedChannel::ends) {
            borders.release(from, to);
        }
        borders
    }

    /// Sets the `residency` of a class; an empty one binds nothing.
    pub fn set_class(&mut self, class: &str, residency: &[String]) {
        let regions = (!residency.is_empty()).then(|| residency.iter().cloned().collect());
        self.classes.insert(class.to_owned(), regions);
    }

    /// Releases the channels from one service to another.
    pub fn release(&mut self, from: ServiceKey, to: ServiceKey) {
        self.released.entry(from).or_default().insert(to);
    }

    /// Returns `true` if any class has a `residency`.
    #[must_use]
    pub fn binds_anything(&self) -> bool {
        self.classes.values().any(Option::is_some)
    }

    /// Returns `true` if the class is known, with or without a `residency`.
    #[must_use]
    pub fn knows(&self, class: &str) -> bool {
        self.classes.contains_key(class)
    }

    /// Returns the regions of a class, unless it is unknown or binds nothing.
    #[must_use]
    pub fn regions_of(&self, class: &str) -> Option<&Regions> {
        self.classes.get(class)?.as_ref()
    }

    /// Returns `true` if an admin has released the channels from one service to another. That covers the answers
    /// on them, but no channel that the other service declares.
    #[must_use]
    pub fn is_released(&self, from: &ServiceKey, to: &ServiceKey) -> bool {
        self.released.get(from).is_some_and(|receivers| receivers.contains(to))
    }
}
