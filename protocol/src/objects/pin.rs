//! Decides which contents travel with an application, and writes their digests into its manifest.
//!
//! An object takes its content from the first of these that has it: the objects given with the manifest, and the
//! manifest's `spec.contents`. A manifest without that field continues the contents of the present revision.

use std::collections::{BTreeMap, BTreeSet};

use super::given::pull_secrets_of;
use super::{
    Digest, GivenObject, Need, OBJECTS_MAX, ObjectName, PARCELS_LEN_MAX, Parcel, ParcelError, Salt, Stays,
    TRAVELS_ANNOTATION,
};
use crate::api::{CodecoApp, PinnedObject};
use crate::ids::{AppName, Namespace};
use crate::services::network_summary;

/// The reason why the objects of an application cannot travel. Nothing was stored.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PinError {
    /// A listed object is neither given nor known from an earlier revision.
    #[error("spec.objects lists {} of {}, which was not given in the application's namespace", .0, .0.api_version)]
    NotGiven(ObjectName),
    /// A digest names no parcel of this object and this application.
    #[error("spec.contents names a content of {0} that the home of this application does not have")]
    Gone(ObjectName),
    /// A listed object may not leave its cluster.
    #[error("spec.objects lists {0}, which cannot be propagated: {1}")]
    Stays(ObjectName, Stays),
    /// A Service has `externalIPs`.
    #[error("{0} cannot be propagated: its externalIPs would claim the same addresses in every cluster")]
    ExternalAddresses(ObjectName),
    /// An object cannot be packed.
    #[error("{0} cannot be propagated: {1}")]
    Unfit(ObjectName, ParcelError),
    /// More than [`OBJECTS_MAX`] objects would travel.
    #[error("{0} objects would be propagated, and an application may have {OBJECTS_MAX}")]
    TooMany(usize),
    /// The objects have this many bytes, which is more than [`PARCELS_LEN_MAX`].
    #[error("the objects have {} KiB together, and an application may have {} KiB", .0.div_ceil(1024), PARCELS_LEN_MAX >> 10)]
    TooLarge(usize),
}

impl PinError {
    /// Returns the user's next step.
    #[must_use]
    pub fn advice(&self) -> String {
        match self {
            Self::NotGiven(_) => {
                "give it together with the application, or take it out of spec.objects".to_owned()
            }
            Self::Gone(_) => {
                "apply the application together with that object, and without spec.contents".to_owned()
            }
            Self::Stays(..) => "take it out of spec.objects".to_owned(),
            Self::ExternalAddresses(_) => "take the type LoadBalancer or NodePort".to_owned(),
            Self::Unfit(..) | Self::TooMany(_) | Self::TooLarge(_) => format!(
                "put an object into the clusters by other means, and annotate it {TRAVELS_ANNOTATION}: \"false\""
            ),
        }
    }
}

/// All that a home knows about the objects of one application.
#[derive(Debug, Clone, Copy)]
pub struct Pinning<'a> {
    /// The application's namespace.
    pub namespace: &'a Namespace,
    /// The application's name.
    pub app: &'a AppName,
    /// The objects of the request. Those of other applications are passed over.
    pub given: &'a [GivenObject],
    /// The contents of the present revision.
    pub present: &'a [PinnedObject],
    /// The home's parcels. Those of other applications are passed over.
    pub stored: &'a [Parcel],
    /// Fresh random bytes, from which the salts of new Secrets are derived.
    pub seed: Salt,
}

/// A manifest that is ready for the journal, and the parcels that must be stored before it.
#[derive(Debug, Clone, PartialEq)]
pub struct Pinned {
    /// The manifest with its `spec.contents`; without that field if nothing travels.
    pub app: CodecoApp,
    /// The parcels that it names.
    pub parcels: Vec<Parcel>,
    /// The objects that do not travel as they were given.
    pub warnings: Vec<String>,
}

/// The content of one object. A home that has adopted the application knows the digest before it has the parcel.
struct Content {
    entry: PinnedObject,
    parcel: Option<Parcel>,
}

impl Content {
    fn of(parcel: Parcel) -> Self {
        let pull_secrets = pull_secrets_of(parcel.name(), &parcel.object());
        Self { entry: PinnedObject::new(parcel.name(), parcel.digest(), &pull_secrets), parcel: Some(parcel) }
    }
}

impl Pinning<'_> {
    /// Pins the contents of `manifest`.
    ///
    /// # Errors
    /// [`PinError`].
    pub fn pin(&self, manifest: &CodecoApp) -> Result<Pinned, PinError> {
        let listed = manifest.listed_objects();
        let mut contents = BTreeMap::new();
        let mut warnings = Vec::new();
        let mut seen = BTreeSet::new();
        let mut open: Vec<ObjectName> = manifest.wanted_objects().into_iter().rev().collect();
        while let Some(name) = open.pop() {
            if !seen.insert(name.clone()) {
                continue;
            }
            let need = if listed.contains(&name) { Need::Listed } else { Need::NamedByPod };
            let content = match self.given(&name) {
                Some(given) => self.packed(given, need, &mut warnings)?,
                None => self.earlier(manifest, &name, need, &mut warnings)?,
            };
            if let Some(mut content) = content {
                if let Some(parcel) = &content.parcel {
                    content.entry.network = network_summary(manifest, parcel);
                } else if content.entry.network.is_none()
                    && manifest.spec.open_services == Some(true)
                    && name.is_network_policy()
                {
                    // Opening the Services without this policy would bypass it.
                    return Err(PinError::Gone(name));
                }
                open.extend(content.entry.pull_secrets.iter().map(|secret| ObjectName::secret(secret)));
                contents.insert(name, content);
            }
        }
        if contents.len() > OBJECTS_MAX {
            return Err(PinError::TooMany(contents.len()));
        }
        let parcels: Vec<Parcel> = contents.values().filter_map(|content| content.parcel.clone()).collect();
        let len: usize = parcels.iter().map(|parcel| parcel.as_bytes().len()).sum();
        if len > PARCELS_LEN_MAX {
            return Err(PinError::TooLarge(len));
        }
        let entries: Vec<PinnedObject> = contents.into_values().map(|content| content.entry).collect();
        let mut app = manifest.clone();
        app.spec.contents = (!entries.is_empty()).then_some(entries);
        Ok(Pinned { app, parcels, warnings })
    }

    fn given(&self, name: &ObjectName) -> Option<&GivenObject> {
        self.given.iter().find(|it| it.namespace() == self.namespace.as_str() && it.name() == name)
    }

    /// Returns the stored versions of an object of this application.
    fn stored(&self, name: &ObjectName) -> Vec<&Parcel> {
        let owner = (self.namespace.clone(), self.app.clone());
        self.stored.iter().filter(|parcel| parcel.name() == name && parcel.owner() == owner).collect()
    }

    fn present(&self, name: &ObjectName) -> Option<&PinnedObject> {
        self.present.iter().find(|entry| entry.object() == *name)
    }

    /// Packs a given object. A content that was stored before keeps its salt, and so its digest.
    fn packed(
        &self,
        given: &GivenObject,
        need: Need,
        warnings: &mut Vec<String>,
    ) -> Result<Option<Content>, PinError> {
        let name = given.name();
        if let Some(reason) = given.stays() {
            if need == Need::Listed {
                return Err(PinError::Stays(name.clone(), reason));
            }
            warnings.push(format!("{name} is not propagated, so it must exist where the pods run: {reason}"));
            return Ok(None);
        }
        if given.has_external_addresses() {
            return Err(PinError::ExternalAddresses(name.clone()));
        }
        let fresh = given
            .pack(self.namespace, self.app, need, self.salt_for(name))
            .map_err(|error| PinError::Unfit(name.clone(), error))?;
        let present = self.present(name).and_then(PinnedObject::parsed_digest);
        let alike = self.stored(name).into_iter().filter(|parcel| parcel.has_content_of(&fresh));
        // Two applies at once can store one content under two salts.
        let known = alike.max_by_key(|parcel| Some(parcel.digest()) == present).cloned();
        Ok(Some(Content::of(known.unwrap_or(fresh))))
    }

    /// Each Secret gets its own salt, so that the holder of one parcel cannot test guesses about another.
    fn salt_for(&self, name: &ObjectName) -> Salt {
        if !name.is_secret() {
            return Salt::default();
        }
        *Digest::of(&[&self.seed[..], name.name.as_bytes()].concat()).as_bytes()
    }

    /// Returns the content of an object that was not given now.
    fn earlier(
        &self,
        manifest: &CodecoApp,
        name: &ObjectName,
        need: Need,
        warnings: &mut Vec<String>,
    ) -> Result<Option<Content>, PinError> {
        let written = manifest.spec.contents.as_deref();
        let entry = written.unwrap_or(self.present).iter().find(|entry| entry.object() == *name);
        let Some(digest) = entry.and_then(PinnedObject::parsed_digest) else {
            return if need == Need::Listed { Err(PinError::NotGiven(name.clone())) } else { Ok(None) };
        };
        if let Some(parcel) = self.stored(name).into_iter().find(|parcel| parcel.digest() == digest) {
            if written.is_none() {
                warnings.push(format!(
                    "{name} was not given, and is propagated with its previous content; `contents: []` in the \
                     spec ends that"
                ));
            }
            return Ok(Some(Content::of(parcel.clone())));
        }
        // The copies have this content already, so a scaling must not fail for it.
        let present = self.present(name).filter(|entry| entry.parsed_digest() == Some(digest));
        let entry = present.ok_or_else(|| PinError::Gone(name.clone()))?.clone();
        warnings.push(format!(
            "this home lacks the content of {name}, and asks the clusters for it; if none has it, apply the application together with it"
        ));
        Ok(Some(Content { entry, parcel: None }))
    }
}

#[cfg(test)]
mod tests;
