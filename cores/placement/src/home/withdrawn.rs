//! The manifest that an automatic rollback has *withdrawn*. A controller applies it again, after each of its restarts
//! or every minute, and each time it would fail at some cluster. So the home takes only its numbers of replicas, until
//! any other manifest is applied.
//!
//! The rollback is noted, with a hash of the failed manifest, in an annotation of the restored one. It is
//! thus a single record, and reaches the standbys and the history.

use codeco_protocol::api::{CodecoApp, ROLLED_BACK_ANNOTATION, RolledBack};

use super::{App, AppSpec, Home};
use crate::rules::Rule;
use crate::spec::app_spec;

fn manifest_of(spec: &AppSpec) -> Option<CodecoApp> {
    serde_json::from_str(&spec.manifest_json).ok()
}

impl App {
    /// Returns the automatic rollback that has made the present version, if one has.
    #[must_use]
    pub fn rolled_back(&self) -> Option<RolledBack> {
        RolledBack::noted_in(&self.spec.manifest_json)
    }

    /// Returns the manifest to apply in place of a withdrawn one, and the rollback that has withdrawn it.
    #[must_use]
    pub fn stand_in_for(&self, manifest: &CodecoApp) -> Option<(CodecoApp, RolledBack)> {
        let rollback = self.rolled_back().filter(|rollback| rollback.has_withdrawn(manifest))?;
        let present = manifest_of(&self.spec).filter(|_| Rule::WithdrawnManifestStaysOut.is_enabled())?;
        Some((present.with_counts_of(manifest), rollback))
    }
}

impl Home {
    /// Returns the specification to store for one that a user has applied.
    pub(super) fn respect_rollback(&self, spec: AppSpec) -> AppSpec {
        let app = self.find(&spec.context.namespace, &spec.context.name).map(|(_, app)| app);
        let is_annotated = |spec: &AppSpec| spec.manifest_json.contains(ROLLED_BACK_ANNOTATION);
        if !is_annotated(&spec) && !app.is_some_and(|app| is_annotated(&app.spec)) {
            return spec;
        }
        let Some(mut manifest) = manifest_of(&spec) else { return spec };
        let present = app.and_then(|app| manifest_of(&app.spec));
        if let Some((stand_in, _)) = app.and_then(|app| app.stand_in_for(&manifest)) {
            // Counts that do not suit the present version leave it as it is.
            let resolved = stand_in.resolve(0).ok().map(|it| app_spec(it, &stand_in, spec.context.uid));
            return resolved.or_else(|| app.map(|app| app.spec.clone())).unwrap_or(spec);
        }
        // A scaling or a restart keeps the annotation. An export that was edited, or that goes to another fleet, is no
        // rollback.
        if present.is_some_and(|present| present.is_same_but_for_counts(&manifest)) {
            return spec;
        }
        manifest.metadata.annotations.remove(ROLLED_BACK_ANNOTATION);
        AppSpec { manifest_json: serde_json::to_string(&manifest).unwrap_or_default(), ..spec }
    }
}
