//! The bound of a service, as its home writes it into the specification, and of a copy, as its agent reads it.

use bincode::{Decode, Encode};

use super::{Borders, Regions, common};
use crate::extension::{Content, ExtensionError, numbers};
use crate::workload::WorkloadSpec;

/// Maximum number of classes that bind one service.
pub const BOUND_CLASSES_MAX: usize = 64;

/// The classes that bind a service. It has no paths, because any change of it replaces the copies.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Bound {
    /// The classes, by ascending name.
    #[prost(string, repeated, tag = "1")]
    pub classes: Vec<String>,
    /// The regions that they had in common when the home wrote this.
    #[prost(string, repeated, tag = "2")]
    pub regions: Vec<String>,
    /// The manifest's own `residency`, which counts alone again once nothing binds the service.
    #[prost(string, repeated, tag = "3")]
    pub declared: Vec<String>,
}

impl Content for Bound {
    const NUMBER: u16 = numbers::BOUND;
}

/// All that may bind a copy. The default is that of a copy which nothing binds.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default, Encode, Decode)]
pub struct CopyBound {
    /// [`Bound::classes`].
    pub classes: Vec<String>,
    /// [`Bound::regions`].
    pub regions: Vec<String>,
    /// The classes that it needs itself. One of them may have gained a `residency` since the copy was started.
    pub needed: Vec<String>,
}

impl CopyBound {
    /// Returns the regions to which the copy is bound now, or `None` if it is free. A class that was deleted, or
    /// has not arrived yet, frees nothing: the regions that the home wrote stand in for it.
    #[must_use]
    pub fn regions_under(&self, borders: &Borders) -> Option<Regions> {
        let has_unknown = self.classes.iter().any(|class| !borders.knows(class));
        let written: Option<Regions> = has_unknown.then(|| self.regions.iter().cloned().collect());
        let signed = self.classes.iter().chain(&self.needed).filter_map(|class| borders.regions_of(class));
        common(signed.chain(&written))
    }
}

impl WorkloadSpec {
    /// Returns the bound that the home has written, if any class binds the service.
    #[must_use]
    pub fn bound(&self) -> Option<Bound> {
        self.extensions.get().ok().flatten()
    }

    /// Sets or removes the bound.
    ///
    /// # Errors
    /// The specification has no room for another extension.
    pub fn set_bound(&mut self, bound: Option<&Bound>) -> Result<(), ExtensionError> {
        self.extensions.remove(Bound::NUMBER);
        bound.map_or(Ok(()), |bound| self.extensions.set(bound))
    }

    /// Returns all that may bind a copy with this specification.
    #[must_use]
    pub fn copy_bound(&self) -> CopyBound {
        let Bound { classes, regions, .. } = self.bound().unwrap_or_default();
        CopyBound { classes, regions, needed: self.needs().into_iter().map(|need| need.class).collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn signed_regions_count_and_an_unknown_class_frees_nothing() {
        let copy = CopyBound { classes: names("press"), regions: names("eu uk"), needed: names("camera") };
        let under = |classes: &[(&str, &str)]| {
            let mut borders = Borders::default();
            for (class, residency) in classes {
                borders.set_class(class, &names(residency));
            }
            copy.regions_under(&borders).map(Vec::from_iter)
        };
        assert_eq!(under(&[]), Some(names("eu uk")));
        assert_eq!(under(&[("press", "us")]), Some(names("us")));
        assert_eq!(under(&[("press", "")]), None);
        assert_eq!(under(&[("press", ""), ("camera", "jp")]), Some(names("jp")));
        assert_eq!(under(&[("camera", "jp")]), Some(Vec::new()));
    }
}
