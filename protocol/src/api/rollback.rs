//! The manifest that a rollback applies, and the annotation that an automatic rollback leaves in it.
//!
//! The annotation is part of the manifest, so it is journalled together with the rollback, reaches keepers and
//! adopters, and stays in the history.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Autoscale, CodecoApp, DevDefault, Placement, PlacementRules, REPLICAS_DEFAULT, Rollout};
use crate::splitmix;

/// The annotation of a manifest that a home has restored by itself. Its value is a [`RolledBack`] in JSON.
pub const ROLLED_BACK_ANNOTATION: &str = "codeco.he-codeco.eu/rolled-back";

/// Separates the hash of a manifest from those of its contents and its pinned images.
const CONTENTS_MARK: &str = "-";

/// The source of a service's number of replicas.
#[derive(Clone, PartialEq)]
enum Count {
    Fixed(u32),
    Scaled(Autoscale),
}

/// An automatic rollback.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RolledBack {
    /// The generation whose rollout has failed.
    pub failed_generation: u64,
    /// The generation whose manifest was restored.
    pub restored_generation: u64,
    /// The service that has failed, and its clusters, in words.
    pub reason: String,
    /// A hash of the failed manifest without its numbers of replicas.
    pub failed_manifest: String,
}

impl RolledBack {
    /// Reads the annotation of a manifest in JSON. This is cheap for a manifest that has none.
    #[must_use]
    pub fn noted_in(manifest_json: &str) -> Option<Self> {
        if !manifest_json.contains(ROLLED_BACK_ANNOTATION) {
            return None;
        }
        let manifest: Value = serde_json::from_str(manifest_json).ok()?;
        serde_json::from_str(manifest["metadata"]["annotations"][ROLLED_BACK_ANNOTATION].as_str()?).ok()
    }

    /// Returns `true` for the manifest that has failed, whatever its numbers of replicas are.
    #[must_use]
    pub fn has_withdrawn(&self, manifest: &CodecoApp) -> bool {
        self.failed_manifest == manifest.version_hash()
    }

    /// Like [`Self::has_withdrawn`], for a manifest whose contents and images no home has pinned.
    #[must_use]
    pub fn has_withdrawn_but_for_contents(&self, manifest: &CodecoApp) -> bool {
        self.failed_manifest.split(CONTENTS_MARK).next()
            == manifest.version_hash().split(CONTENTS_MARK).next()
    }
}

impl fmt::Display for RolledBack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { failed_generation, restored_generation, reason, .. } = self;
        write!(
            f,
            "generation {failed_generation} was rolled back to generation {restored_generation}: {reason}"
        )
    }
}

impl CodecoApp {
    /// Returns the manifest that takes an application from `present` back to this earlier one.
    ///
    /// It keeps the present numbers of replicas. Without waves of its own it takes the present ones, so that it
    /// goes back no faster than the change came. It has no emergency, which is over,
    /// and no `autoRollback`, so that a rollback is never rolled back.
    #[must_use]
    pub fn restored_over(self, present: &Self) -> Self {
        self.with_rollout_back_from(present).with_counts_of(present)
    }

    /// Like [`Self::restored_over`], for a rollback by hand. It keeps only the numbers that `codeco scale` sets, and so
    /// also takes back a change between `replicas` and `autoscale`, or of the signal.
    #[must_use]
    pub fn restored_by_hand_over(self, present: &Self) -> Self {
        self.with_rollout_back_from(present).with_counts_by(present, |own, present| match (own, present) {
            (Count::Fixed(_), Count::Fixed(replicas)) => Count::Fixed(replicas),
            (Count::Scaled(own), Count::Scaled(Autoscale { min, max, .. })) => {
                Count::Scaled(Autoscale { min, max, ..own })
            }
            (own, _) => own,
        })
    }

    /// Returns `true` if each service has the same `autoscale` in both manifests but for its limits, or has none.
    #[must_use]
    pub fn scales_like(&self, other: &Self) -> bool {
        let rule = |app: &Self, service: &str| {
            app.rules_of(service).autoscale.map(|autoscale| Autoscale { min: None, max: 0, ..autoscale })
        };
        self.service_names().iter().all(|service| rule(self, service) == rule(other, service))
    }

    fn with_rollout_back_from(mut self, present: &Self) -> Self {
        let in_waves = [&self, present].into_iter().filter_map(Self::rollout).find(|it| !it.waves.is_empty());
        let rollout = in_waves.map(|it| Rollout { emergency: None, auto_rollback: None, ..it.clone() });
        if rollout.is_some() || self.rollout().is_some() {
            self.placement_mut().rollout = rollout;
        }
        self.metadata.annotations.remove(ROLLED_BACK_ANNOTATION);
        self
    }

    /// Gives each service the number of replicas or the `autoscale` that it has in `other`, if both manifests count it.
    #[must_use]
    pub fn with_counts_of(self, other: &Self) -> Self {
        self.with_counts_by(other, |_, other| other)
    }

    fn with_counts_by(mut self, other: &Self, choose: fn(Count, Count) -> Count) -> Self {
        for service in self.service_names() {
            let Some((own, others)) = self.count_of(&service).zip(other.count_of(&service)) else { continue };
            let wanted = choose(own.clone(), others);
            if own == wanted || self.rules_of(&service).each != other.rules_of(&service).each {
                continue;
            }
            let mut changed = self.clone();
            let rules = changed.placement_mut().services.entry(service).or_default();
            rules.replicas = None;
            rules.autoscale = None;
            match wanted {
                Count::Fixed(replicas) => rules.replicas = Some(replicas),
                Count::Scaled(autoscale) => rules.autoscale = Some(autoscale),
            }
            // The earlier version may be one that cannot be scaled, such as a job.
            if rules.autoscale.is_none() || changed.check().is_empty() {
                self = changed;
            }
        }
        self
    }

    /// Returns `true` if two manifests differ in nothing but their numbers of replicas.
    #[must_use]
    pub fn is_same_but_for_counts(&self, other: &Self) -> bool {
        self.without_counts() == other.without_counts()
    }

    /// Returns a hash that all manifests share which differ only in their numbers of replicas.
    #[must_use]
    pub fn version_hash(&self) -> String {
        let mut bare = self.without_counts();
        let contents = bare.spec.contents.take().map(|contents| hash_of(&contents));
        let images = bare.spec.images.take().map(|images| hash_of(&images));
        let parts: Vec<String> = [Some(hash_of(&bare)), contents, images].into_iter().flatten().collect();
        parts.join(CONTENTS_MARK)
    }

    /// Writes the annotation of an automatic rollback.
    pub fn note_rollback(&mut self, rollback: &RolledBack) {
        let value = serde_json::to_string(rollback).unwrap_or_default();
        self.metadata.annotations.insert(ROLLED_BACK_ANNOTATION.to_owned(), value);
    }

    fn rollout(&self) -> Option<&Rollout> {
        self.spec.placement.as_ref()?.rollout.as_ref()
    }

    fn placement_mut(&mut self) -> &mut Placement {
        self.spec.placement.get_or_insert_with(Placement::default)
    }

    fn rules_of(&self, service: &str) -> PlacementRules {
        self.spec.placement.as_ref().map_or_default(|placement| placement.rules_for(service))
    }

    fn service_names(&self) -> Vec<String> {
        self.spec.services.iter().map(|service| service.service_name.clone()).collect()
    }

    /// Returns the count of a service, unless it is missing or has one replica for each place.
    fn count_of(&self, service: &str) -> Option<Count> {
        let rules = self.rules_of(service);
        let exists = self.spec.services.iter().any(|own| own.service_name == service);
        let fixed = rules.each.is_none().then(|| Count::Fixed(rules.replicas.unwrap_or(REPLICAS_DEFAULT)));
        rules.autoscale.map(Count::Scaled).or(fixed).filter(|_| exists)
    }

    fn without_counts(&self) -> Self {
        let mut bare = self.clone();
        DevDefault::Fence.remove_from(&mut bare);
        DevDefault::PrivateNetwork.remove_from(&mut bare);
        // A count may stand in the general rules or in those of a service, so each service gets its effective ones.
        let effective = |service: String| {
            let rules = PlacementRules { replicas: None, autoscale: None, ..bare.rules_of(&service) };
            (service, rules)
        };
        let services = self.service_names().into_iter().map(effective).collect();
        let placement = bare.placement_mut();
        placement.all = PlacementRules::default();
        placement.services = services;
        bare
    }
}

fn hash_of(value: &impl Serialize) -> String {
    let json = serde_json::to_vec(value).unwrap_or_default();
    format!("{:016x}", json.into_iter().fold(0, |hash, byte| splitmix::mix(hash ^ u64::from(byte))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::load_manifests;

    fn app(image: &str, placement: &str) -> CodecoApp {
        let text = format!(
            "{{apiVersion: codeco.he-codeco.eu/v1alpha1, kind: CodecoApp, metadata: {{name: a}}, \
             spec: {{placement: {{{placement}}}, codecoapp-msspec: \
             [{{serviceName: s, podspec: {{containers: [{{name: c, image: {image}}}]}}}}]}}}}"
        );
        load_manifests("a.yaml", &text).unwrap().remove(0)
    }

    #[test]
    fn change_of_a_count_is_no_other_version() {
        let scaled = app("bad", "replicas: 1, services: {s: {replicas: 3}}");
        for (other, is_same) in [
            (app("bad", "replicas: 1"), true),
            (app("bad", ""), true),
            (app("good", "replicas: 1"), false),
            (app("bad", "each: node"), false),
        ] {
            assert_eq!(other.is_same_but_for_counts(&scaled), is_same);
            assert_eq!(other.version_hash() == scaled.version_hash(), is_same);
        }
    }

    #[test]
    fn rollback_keeps_the_present_count_where_both_versions_have_one() {
        for (earlier, present, expected) in [
            ("replicas: 1", "replicas: 3", "replicas: 1, services: {s: {replicas: 3}}"),
            ("replicas: 2", "replicas: 0", "replicas: 2, services: {s: {replicas: 0}}"),
            ("replicas: 2", "services: {s: {replicas: 2}}", "replicas: 2"),
            ("each: node", "replicas: 3", "each: node"),
            ("replicas: 2", "autoscale: {max: 9}", "replicas: 2, services: {s: {autoscale: {max: 9}}}"),
            ("autoscale: {max: 9}", "replicas: 2", "autoscale: {max: 9}, services: {s: {replicas: 2}}"),
            (
                "each: cluster, autoscale: {max: 3}",
                "autoscale: {max: 9}",
                "each: cluster, autoscale: {max: 3}",
            ),
            ("replicas: 2", "each: node", "replicas: 2"),
        ] {
            assert_eq!(app("good", earlier).restored_over(&app("bad", present)), app("good", expected));
        }
    }

    #[test]
    fn rollback_by_hand_keeps_the_numbers_and_restores_the_rest_of_autoscale() {
        for (earlier, present, expected) in [
            ("replicas: 1", "replicas: 3", "replicas: 1, services: {s: {replicas: 3}}"),
            ("replicas: 2", "autoscale: {max: 9}", "replicas: 2"),
            ("autoscale: {max: 9}", "replicas: 2", "autoscale: {max: 9}"),
            (
                "services: {s: {autoscale: {max: 3, target: 50}}}",
                "autoscale: {min: 2, max: 9}",
                "services: {s: {autoscale: {min: 2, max: 9, target: 50}}}",
            ),
        ] {
            assert_eq!(
                app("good", earlier).restored_by_hand_over(&app("bad", present)),
                app("good", expected)
            );
        }
    }

    #[test]
    fn rollback_keeps_waves_revives_no_emergency_and_is_not_rolled_back() {
        for (earlier, present, expected) in [
            ("", "", ""),
            ("rollout: {emergency: old}", "", ""),
            ("", "rollout: {waves: [1], emergency: new}", "rollout: {waves: [1]}"),
            ("rollout: {waves: [2], emergency: old}", "rollout: {waves: [1]}", "rollout: {waves: [2]}"),
            ("rollout: {waves: [2], autoRollback: true}", "", "rollout: {waves: [2]}"),
        ] {
            assert_eq!(app("i", earlier).restored_over(&app("i", present)), app("i", expected));
        }
    }

    #[test]
    fn annotation_names_the_failed_manifest_and_no_later_rollback_inherits_it() {
        let failed = app("bad", "replicas: 2");
        let rollback = RolledBack {
            failed_generation: 2,
            restored_generation: 1,
            reason: "s has failed in east".to_owned(),
            failed_manifest: failed.version_hash(),
        };
        let mut restored = app("good", "");
        restored.note_rollback(&rollback);
        let noted = RolledBack::noted_in(&serde_json::to_string(&restored).unwrap()).unwrap();
        assert_eq!(noted, rollback);
        assert!(noted.has_withdrawn(&app("bad", "replicas: 5")) && !noted.has_withdrawn(&app("mended", "")));
        assert_eq!(restored.restored_over(&app("next", "")), app("good", ""));
    }
}
