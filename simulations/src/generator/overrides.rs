//! Draws the overrides of a service.

use std::collections::BTreeMap;

use codeco_protocol::api::{ContainerOverride, Override};
use codeco_protocol::demands::REGION_LABEL;

use super::sites::TIER_LABEL;
use super::{Dice, Generator};

/// The differences between the workloads of one service in one run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Variety {
    /// Every cluster gets the same.
    #[default]
    Uniform,
    /// Most services have overrides, and users often change those and the contents that travel.
    Overridden,
}

impl Variety {
    /// Returns the variety of a seed. Every fourth has overrides.
    pub(crate) fn for_seed(seed: u64) -> Self {
        if seed % 4 == 2 { Self::Overridden } else { Self::Uniform }
    }
}

/// The numbers of replicas that an override may give.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Counts {
    /// The service is counted for the whole fleet.
    None,
    /// A place has its replica or not.
    UpToOne,
    /// A cluster may have two. The invariants about tokens, runs and data know one replica in a place, so this is
    /// for `autonomous` servers without data.
    UpToTwo,
}

impl Counts {
    /// `is_plain` is true for an `autonomous` server without data.
    pub(super) fn of(each: Option<&str>, is_plain: bool) -> Self {
        match each {
            None => Self::None,
            Some("cluster") if is_plain => Self::UpToTwo,
            Some(_) => Self::UpToOne,
        }
    }
}

impl Generator {
    /// Draws a list of overrides, in YAML.
    pub(super) fn overrides(&self, counts: Counts, rng: &mut fastrand::Rng) -> String {
        let entries: Vec<String> =
            (0..rng.usize(1..=2)).map(|_| written(&self.one_override(counts, rng))).collect();
        format!("[{}]", entries.join(", "))
    }

    /// Draws one override of the container `main`.
    pub(super) fn one_override(&self, counts: Counts, rng: &mut fastrand::Rng) -> Override {
        let single = |key: &str, value: &str| BTreeMap::from([(key.to_owned(), value.to_owned())]);
        let mut entry = Override::default();
        match rng.u8(..4) {
            0 | 1 => entry.clusters.push(self.cluster.clone()),
            2 => entry.cluster_selector = Some(single(TIER_LABEL, "edge")),
            _ => entry.cluster_selector = Some(single(REGION_LABEL, "eu")),
        }
        entry.replicas = match counts {
            Counts::UpToOne if rng.chance(60) => Some(rng.pick(&[0, 0, 1])),
            Counts::UpToTwo if rng.chance(70) => Some(rng.pick(&[0, 2, 2])),
            _ => None,
        };
        let mut container = ContainerOverride { name: "main".to_owned(), ..ContainerOverride::default() };
        container.image = rng.chance(70).then(|| format!("app:{}", rng.u16(..)));
        if container.image.is_none() || rng.bool() {
            container.resources.requests = single("cpu", rng.pick(&["50m", "300m", "900m"]));
            container.resources.limits.clone_from(&container.resources.requests);
        }
        entry.containers.push(container);
        entry
    }
}

/// Writes a drawn override as YAML. `Debug` writes lists and maps of text in its flow style.
fn written(entry: &Override) -> String {
    let target = match &entry.cluster_selector {
        Some(selector) => format!("clusterSelector: {selector:?}"),
        None => format!("clusters: {:?}", entry.clusters),
    };
    let replicas = entry.replicas.map_or_default(|count| format!(", replicas: {count}"));
    let ContainerOverride { name, image, resources } = &entry.containers[0];
    let image = image.as_ref().map_or_default(|image| format!(", image: {image:?}"));
    let resources = format!("{{requests: {:?}, limits: {:?}}}", resources.requests, resources.limits);
    format!("{{{target}{replicas}, containers: [{{name: {name}{image}, resources: {resources}}}]}}")
}
