//! The field `spec.images`, in which a home pins the tags of a manifest to digests.
//!
//! The pins are part of the manifest, so they reach the history, keepers and adopters, and a rollback restores them.
//! Workloads get `NAME:TAG@DIGEST` as their images, which nodes of any release run.
//!
//! A manifest without the field keeps the current pins, and unpinned tags stay unpinned. The same manifest is
//! therefore the same version, whatever the registry or the hub's options have become. A manifest that was
//! rolled back automatically gets the pins with which it failed, or a registry outage would make it a new
//! version. A stored list names every tag or is absent, so scaling looks nothing up.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

use super::manifest::CodecoApp;
use super::overrides::Override;
use super::pod::PodSpec;
use crate::images::Reference;

/// The digest of each image that a manifest names by its tag; `None` for one that is not pinned.
pub type Pins = BTreeMap<String, Option<String>>;

/// The digest for which a tag stands in one version of an application.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PinnedImage {
    /// The image as written in the pod spec or an override.
    pub name: String,
    /// `sha256:` and 64 hexadecimal digits. For a multi-architecture image this is the digest of the index.
    /// Without it, the tag is not pinned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
}

/// Calls `visit` with each image of a service, except those that its nodes must have already.
fn visit_images(pod: &mut PodSpec, overrides: &mut [Override], mut visit: impl FnMut(&mut String)) {
    let is_never = |policy: Option<&Value>| policy.is_some_and(|policy| policy == "Never");
    let mut pulling = BTreeSet::new();
    for container in pod.containers.iter_mut().filter(|it| !is_never(it.other.get("imagePullPolicy"))) {
        pulling.insert(container.name.clone());
        container.image.iter_mut().for_each(&mut visit);
    }
    let init = pod.other.get_mut("initContainers").and_then(Value::as_array_mut).into_iter().flatten();
    for container in init.filter(|it| !is_never(it.get("imagePullPolicy"))) {
        pulling.extend(container["name"].as_str().map(str::to_owned));
        if let Some(Value::String(image)) = container.get_mut("image") {
            visit(image);
        }
    }
    let changes = overrides.iter_mut().flat_map(|entry| &mut entry.containers);
    changes
        .filter(|change| pulling.contains(&change.name))
        .flat_map(|change| &mut change.image)
        .for_each(visit);
}

fn is_tag(image: &str) -> bool {
    Reference::parse(image).is_some_and(|reference| reference.digest.is_none())
}

impl CodecoApp {
    /// Returns the images that the manifest names by a tag and that nodes may pull, each with its pin.
    #[must_use]
    pub fn pins(&self) -> Pins {
        let mut pins = Pins::new();
        for service in &self.spec.services {
            let rules = self.spec.placement.as_ref().map(|it| it.rules_for(&service.service_name));
            let mut overrides = rules.unwrap_or_default().overrides;
            visit_images(&mut service.pod_spec.clone(), &mut overrides, |image| {
                if is_tag(image) {
                    pins.insert(image.clone(), self.entry_of(image).and_then(|it| it.digest.clone()));
                }
            });
        }
        pins
    }

    /// Returns those of [`Self::pins`] that are settled without a registry. A manifest with `spec.images` settles the
    /// tags that it lists. Any other continues the first of the `earlier` versions that has the tag, also without a
    /// pin, so that the same manifest never makes a new version.
    #[must_use]
    pub fn settled_pins(&self, earlier: &[&Self]) -> Pins {
        let mut pins = self.pins();
        if self.spec.images.is_some() {
            pins.retain(|image, _| self.entry_of(image).is_some());
            return pins;
        }
        let earlier: Vec<Pins> = earlier.iter().map(|version| version.pins()).collect();
        let continued = |image: String| {
            let pin = earlier.iter().find_map(|pins| pins.get(&image))?.clone();
            Some((image, pin))
        };
        pins.into_keys().filter_map(continued).collect()
    }

    /// Writes `spec.images`. A manifest without any digest goes without the field, which earlier releases refuse.
    pub fn set_pins(&mut self, pins: Pins) {
        let has_digest = pins.values().any(Option::is_some);
        self.spec.images = has_digest.then(|| entries(pins));
    }

    /// Lists the tags without a pin too, so that a home takes this version exactly as it has run.
    pub fn settle_pins(&mut self) {
        self.spec.images = Some(entries(self.pins()));
    }

    /// Adds their digests to the images of a service.
    pub(super) fn pin_images(&self, pod: &mut PodSpec, overrides: &mut [Override]) {
        if self.spec.images.is_none() {
            return;
        }
        visit_images(pod, overrides, |image| {
            if let Some(digest) = self.entry_of(image).and_then(|it| it.digest.as_ref()) {
                // For the tag `latest` a kubelet asks the registry at each start, even beside a digest.
                *image = format!("{}@{digest}", image.strip_suffix(":latest").unwrap_or(image));
            }
        });
    }

    fn entry_of(&self, image: &str) -> Option<&PinnedImage> {
        self.spec.images.iter().flatten().find(|entry| entry.name == image)
    }
}

fn entries(pins: Pins) -> Vec<PinnedImage> {
    pins.into_iter().map(|(name, digest)| PinnedImage { name, digest }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{RolledBack, differences, load_manifests};
    use crate::overrides::Labels;

    fn digest(digit: char) -> String {
        format!("sha256:{}", digit.to_string().repeat(64))
    }

    fn app(image: &str) -> CodecoApp {
        let text = format!(
            "apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {{name: shop}}
spec:
  codecoapp-msspec:
    - serviceName: web
      podspec:
        initContainers: [{{name: setup, image: setup}}]
        containers:
          - {{name: main, image: '{image}'}}
          - {{name: local, image: '{image}', imagePullPolicy: Never}}
          - {{name: exact, image: 'exact@{}'}}
  placement:
    overrides: [{{clusters: [small], containers: [{{name: main, image: slim}}, {{name: local, image: own}}]}}]
",
            digest('e')
        );
        load_manifests("shop.yaml", &text).unwrap().remove(0)
    }

    fn pinned(image: &str, digit: char) -> CodecoApp {
        let mut app = app(image);
        app.set_pins(app.pins().into_keys().map(|image| (image, Some(digest(digit)))).collect());
        app
    }

    #[test]
    fn every_tag_that_nodes_pull_gets_its_digest_and_no_other_image_does() {
        let app = pinned("web:1", 'a');
        assert_eq!(app.pins().into_keys().collect::<Vec<_>>(), ["setup", "slim", "web:1"]);
        let workload = app.resolve(1).unwrap().services.remove(0).workload;
        for (cluster, main, local) in [("large", "web:1", "web:1"), ("small", "slim", "own")] {
            let spec = workload.in_cluster(cluster, &Labels::new());
            let expected =
                [format!("{main}@{}", digest('a')), local.to_owned(), format!("exact@{}", digest('e'))];
            assert_eq!(spec.containers.iter().map(|it| it.image.clone()).collect::<Vec<_>>(), expected);
            let pod: Value = serde_json::from_str(&spec.pod_spec_json).unwrap();
            assert_eq!(pod["containers"][0]["image"], expected[0]);
            assert_eq!(pod["initContainers"][0]["image"], format!("setup@{}", digest('a')));
        }
    }

    #[test]
    fn pinned_image_loses_the_tag_latest_and_so_starts_without_a_registry() {
        let workload = pinned("web:latest", 'a').resolve(1).unwrap().services.remove(0).workload;
        assert_eq!(workload.containers[0].image, format!("web@{}", digest('a')));
    }

    #[test]
    fn same_manifest_continues_the_present_version_with_or_without_pins() {
        for present in [app("web:1"), pinned("web:1", 'a')] {
            let mut again = app("web:1");
            let settled = again.settled_pins(&[&present]);
            assert_eq!(settled.len(), 3);
            again.set_pins(settled);
            assert_eq!(again, present);
            assert!(!app("web:2").settled_pins(&[&present]).contains_key("web:2"));
        }
    }

    #[test]
    fn written_list_settles_only_its_own_tags() {
        let present = pinned("web:1", 'b');
        assert_eq!(pinned("web:1", 'a').settled_pins(&[&present])["web:1"], Some(digest('a')));
        let mut earlier = app("web:1");
        earlier.spec.images = Some(Vec::new());
        assert_eq!(earlier.settled_pins(&[&present]), Pins::new());
        earlier.settle_pins();
        earlier.set_pins(earlier.settled_pins(&[&present]));
        assert_eq!(earlier, app("web:1"));
    }

    #[test]
    fn moved_tag_is_another_version_and_one_difference() {
        let before = pinned("web:1", 'a');
        let mut after = before.clone();
        after.set_pins(before.pins().into_iter().chain([("web:1".to_owned(), Some(digest('b')))]).collect());
        let rollback = RolledBack {
            failed_generation: 2,
            restored_generation: 1,
            reason: String::new(),
            failed_manifest: after.version_hash(),
        };
        assert!(rollback.has_withdrawn(&after) && !rollback.has_withdrawn(&before));
        assert!(rollback.has_withdrawn_but_for_contents(&app("web:1")));
        let found = differences(&serde_json::json!(before), &serde_json::json!(after));
        assert_eq!(found.iter().map(|it| it.pinned_image()).collect::<Vec<_>>(), [Some("web:1")]);
    }
}
