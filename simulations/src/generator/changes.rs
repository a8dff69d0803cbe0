//! The ways in which people change a manifest, their mistakes included.

use std::collections::BTreeMap;

use codeco_placement::home::{App, Home, ServiceSpec};
use codeco_protocol::api::{
    Choice, CodecoApp, DisruptionBudget, Each, ListedObject, Override, Partition, PinnedObject, Placement,
    PlacementRules, Restart, SourceNeed, load_manifests,
};
use codeco_protocol::ids::AppUid;
use codeco_protocol::workload::WorkloadSpec;

use super::overrides::{Counts, Variety};
use super::scaling::{change_counting, change_limits};
use super::sites::TIER_LABEL;
use super::{Dice, Focus, Generator, Order, listed};

/// The image of a version that never becomes ready, or fails if it is a job.
const BROKEN_IMAGE: &str = "broken:";
/// The image of a server that becomes ready and then crashes, again and again.
const CRASHING_IMAGE: &str = "crashing:";
/// A misspelt label, which no node or cluster has.
const SLIP: &str = "dsik";

listed! {
    /// A kind of change of one service.
    pub(crate) Change {
        Version,
        BadVersion,
        /// A selector that matches nothing.
        Slip,
        /// A selector that matches other places.
        Selector,
        /// A request for which few nodes have room.
        Size,
        /// Another partition policy.
        Policy,
        /// One override more, less, or in place of another. Its image may be broken.
        Override,
        /// Another content of a propagated object, a first such object, or none any more.
        Content,
        /// Other limits of `autoscale`, or the first.
        Limits,
        /// `each: cluster` in place of a count for the fleet, or the other way round.
        Counting,
        /// A manifest that has only the name in common with the last one.
        Rewrite,
    }
}

/// The changes that only runs with [`Variety::Overridden`] make, each as often as its weight.
const OF_VARIETY: [Change; 3] = [Change::Override, Change::Override, Change::Content];
/// The changes that only runs with scaling make.
const OF_SCALING: [Change; 3] = [Change::Limits, Change::Limits, Change::Counting];

pub(super) fn placement(manifest: &mut CodecoApp) -> &mut Placement {
    manifest.spec.placement.get_or_insert_with(Placement::default)
}

pub(super) fn rules(manifest: &mut CodecoApp, service: usize) -> &mut PlacementRules {
    let name = manifest.spec.services[service].service_name.clone();
    placement(manifest).services.entry(name).or_default()
}

fn overrides(manifest: &mut CodecoApp) -> impl Iterator<Item = &mut Override> {
    let Placement { all, services, .. } = placement(manifest);
    services.values_mut().chain([all]).flat_map(|rules| &mut rules.overrides)
}

fn change_a_content(manifest: &mut CodecoApp, rng: &mut fastrand::Rng) {
    let number = rng.u16(..);
    let digest = format!("{number:064x}");
    let contents = manifest.spec.contents.get_or_insert_default();
    if let Some(entry) = rng.choice(contents.iter_mut()) {
        entry.digest = digest;
        if number.is_multiple_of(5) {
            manifest.spec.objects.clear();
            manifest.spec.contents = None;
        }
        return;
    }
    let entry = PinnedObject {
        network: None,
        api_version: "v1".to_owned(),
        kind: "Secret".to_owned(),
        name: "settings".to_owned(),
        digest,
        pull_secrets: Vec::new(),
    };
    manifest.spec.objects.push(ListedObject::new(&entry.object()));
    contents.push(entry);
    // A change of an object that a pod names replaces that pod.
    if number.is_multiple_of(3) {
        let secrets = r#"[{"name": "settings"}]"#.parse().unwrap_or_default();
        manifest.spec.services[0].pod_spec.other.insert("imagePullSecrets".to_owned(), secrets);
    }
}

fn selector(label: &str, value: &str) -> BTreeMap<String, String> {
    BTreeMap::from([(label.to_owned(), value.to_owned())])
}

impl Generator {
    /// Makes the edit that an order stands for, if it has one. The end-to-end tests use it for real processes too.
    pub fn edit(&self, order: Order, manifest: &mut CodecoApp, rng: &mut fastrand::Rng) {
        match order {
            Order::Change => _ = self.change(manifest, rng),
            Order::ChangeSettings => self.change_settings(manifest, rng),
            Order::Scale => scale(manifest, rng),
            _ => {}
        }
    }

    /// Changes a manifest at random. The result may break a rule of the reader, as a user's edit may.
    pub(crate) fn change(&self, manifest: &mut CodecoApp, rng: &mut fastrand::Rng) -> Change {
        let is_common = |it: &Change| !OF_VARIETY.contains(it) && !OF_SCALING.contains(it);
        let common: Vec<Change> = Change::ALL.iter().copied().filter(is_common).collect();
        let change = if self.sizing.chance(30, rng) {
            rng.pick(&OF_SCALING)
        } else if self.variety == Variety::Overridden && rng.bool() {
            rng.pick(&OF_VARIETY)
        } else if rng.chance(20) {
            Change::Version
        } else {
            rng.pick(&common)
        };
        self.make(change, manifest, rng);
        change
    }

    /// Like [`Self::change`], for a given kind of change.
    pub(crate) fn make(&self, change: Change, manifest: &mut CodecoApp, rng: &mut fastrand::Rng) {
        let service = rng.usize(..manifest.spec.services.len());
        let container = &mut manifest.spec.services[service].pod_spec.containers[0];
        match change {
            Change::Version => container.image = Some(format!("app:{}", rng.u16(..))),
            Change::BadVersion => container.image = Some(format!("{BROKEN_IMAGE}{}", rng.u16(..))),
            Change::Size => {
                container.resources.limits.clear();
                container
                    .resources
                    .requests
                    .insert("cpu".to_owned(), rng.pick(&["200m", "1400m"]).to_owned());
            }
            Change::Slip if rng.bool() => {
                rules(manifest, service).node_selector = Some(selector(SLIP, "ssd"));
            }
            Change::Slip => rules(manifest, service).cluster_selector = Some(selector(SLIP, "edge")),
            Change::Selector if rng.bool() => {
                rules(manifest, service).node_selector = Some(selector("disk", rng.pick(&["ssd", "hdd"])));
            }
            Change::Selector => {
                let tier = rng.pick(&["edge", "core"]);
                rules(manifest, service).cluster_selector = Some(selector(TIER_LABEL, tier));
            }
            Change::Policy => {
                let name = manifest.spec.services[service].service_name.clone();
                let policy = match placement(manifest).rules_for(&name).partition_policy {
                    Some(Partition::Fence) => Partition::Autonomous,
                    _ => rng.pick(&[Partition::Fence, Partition::Autonomous]),
                };
                let rules = rules(manifest, service);
                let budget = if policy == Partition::Fence { 1 } else { rng.pick(&[0, 0, 1]) };
                rules.partition_policy = Some(policy);
                rules.disruption_budget = Some(DisruptionBudget { max_unavailable: Some(budget) });
                if policy == Partition::Fence {
                    for entry in overrides(manifest) {
                        entry.replicas = entry.replicas.map(|count| count.min(1));
                    }
                }
            }
            Change::Override => self.change_an_override(manifest, service, rng),
            Change::Content => change_a_content(manifest, rng),
            Change::Limits => change_limits(manifest, service, rng),
            Change::Counting => change_counting(manifest, service, rng),
            Change::Rewrite => *manifest = self.manifest(&manifest.metadata.name, rng),
        }
    }

    fn change_an_override(&self, manifest: &mut CodecoApp, service: usize, rng: &mut fastrand::Rng) {
        let name = manifest.spec.services[service].service_name.clone();
        let effective = placement(manifest).rules_for(&name);
        let pod = &manifest.spec.services[service].pod_spec;
        let is_plain = matches!(pod.restart_policy, None | Some(Restart::Always))
            && !pod.has_state()
            && effective.partition_policy != Some(Partition::Fence);
        let mut entry = self.one_override(Counts::of(effective.each.map(Choice::as_str), is_plain), rng);
        if rng.chance(15) {
            entry.containers[0].image = Some(format!("{BROKEN_IMAGE}{}", rng.u16(..)));
        }
        let entries = &mut rules(manifest, service).overrides;
        let has_removed = (entries.len() > 1 || rng.bool()) && entries.pop().is_some();
        if !has_removed || rng.bool() {
            entries.push(entry);
        }
    }

    /// Gives a manifest another section `rollout`, or none. That must replace no copy.
    fn change_settings(&self, manifest: &mut CodecoApp, rng: &mut fastrand::Rng) {
        let with_waves = Self { focus: Focus::Waves, ..self.clone() };
        let other = rng.bool().then(|| with_waves.manifest(&manifest.metadata.name, rng));
        placement(manifest).rollout = other.and_then(|other| other.spec.placement?.rollout);
    }
}

/// Reads a manifest that a home has stored.
pub(crate) fn read_stored(json: &[u8]) -> CodecoApp {
    match load_manifests("stored.json", &String::from_utf8_lossy(json)) {
        Ok(mut manifests) => manifests.remove(0),
        Err(errors) => unreachable!("the reader refuses what it has accepted: {errors:?}"),
    }
}

/// Sets the number of replicas of a random service, as `codeco scale` does. A service with `each` has none.
fn scale(manifest: &mut CodecoApp, rng: &mut fastrand::Rng) {
    let service = rng.usize(..manifest.spec.services.len());
    let name = manifest.spec.services[service].service_name.clone();
    if placement(manifest).rules_for(&name).each.is_none() {
        let rules = rules(manifest, service);
        rules.replicas = Some(rng.u32(0..=4));
        rules.autoscale = None;
    }
}

/// Returns the manifest that a controller applies again, which must change nothing: the one that the home has
/// rolled back by itself, or else the present one.
pub(crate) fn repeated(home: &Home, uid: AppUid, present: &CodecoApp) -> CodecoApp {
    let withdrawn = home.app(uid).and_then(App::rolled_back).map(|rollback| rollback.failed_generation);
    let stored = home.versions(uid).find(|(generation, _)| Some(*generation) == withdrawn);
    stored.map_or_else(|| present.clone(), |(_, json)| read_stored(json).with_counts_of(present))
}

/// Returns `true` for the workload of [`Change::BadVersion`].
pub(crate) fn is_broken(spec: &WorkloadSpec) -> bool {
    spec.containers.iter().any(|container| container.image.starts_with(BROKEN_IMAGE))
}

/// Returns `true` for the bad versions that nodes reject, as for a missing `ConfigMap`.
pub(crate) fn is_rejected(spec: &WorkloadSpec) -> bool {
    is_broken(spec) && !spec.is_job() && spec.containers[0].image.ends_with(['1', '4', '7'])
}

/// Gives the first service a version that crashes after it has become ready.
pub(super) fn make_crashing(manifest: &mut CodecoApp) {
    manifest.spec.services[0].pod_spec.containers[0].image = Some(format!("{CRASHING_IMAGE}1"));
}

pub(super) fn add_replica(manifest: &mut CodecoApp) {
    let name = manifest.spec.services[0].service_name.clone();
    rules(manifest, 0).replicas = placement(manifest).rules_for(&name).replicas.map(|count| count + 1);
}

pub(super) fn make_per_source(manifest: &mut CodecoApp) {
    placement(manifest).all.replicas = None;
    let needs = Some(vec![SourceNeed { source: "meter".to_owned(), ..SourceNeed::default() }]);
    *rules(manifest, 0) = PlacementRules { each: Some(Each::Source), needs, ..PlacementRules::default() };
}

pub(crate) fn is_crashing(spec: &WorkloadSpec) -> bool {
    spec.containers.iter().any(|container| container.image.starts_with(CRASHING_IMAGE))
}

/// Returns `true` if a service has a bad version or a slip.
pub(crate) fn is_mistaken(service: &ServiceSpec) -> bool {
    let mut labels = service.node_selector.iter().chain(&service.cluster_selector);
    let is_broken_by = |entry: &Override| is_broken(&service.spec.overridden_by([entry]));
    is_broken(&service.spec)
        || is_crashing(&service.spec)
        || service.spec.container_overrides().iter().any(is_broken_by)
        || labels.any(|(label, _)| label == SLIP)
}

/// Takes bad versions and slips out of a manifest.
pub(crate) fn mend(manifest: &mut CodecoApp) {
    for container in manifest.spec.services.iter_mut().flat_map(|service| &mut service.pod_spec.containers) {
        container.image = container
            .image
            .as_ref()
            .map(|image| image.replace(BROKEN_IMAGE, "app:").replace(CRASHING_IMAGE, "app:"));
    }
    for container in overrides(manifest).flat_map(|entry| &mut entry.containers) {
        container.image = container.image.as_ref().map(|image| image.replace(BROKEN_IMAGE, "app:"));
    }
    for rules in placement(manifest).services.values_mut() {
        rules.node_selector.take_if(|labels| labels.contains_key(SLIP));
        rules.cluster_selector.take_if(|labels| labels.contains_key(SLIP));
    }
}
