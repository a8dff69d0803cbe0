//! `placement.overrides`: other images, resources and numbers of replicas for some clusters.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::pod::{PodSpec, ResourceDemands};

/// Maximum number of entries in one list of overrides.
pub const OVERRIDES_MAX: usize = 64;
/// Maximum number of clusters that one override names.
pub const OVERRIDE_CLUSTERS_MAX: usize = 256;
/// Maximum number of names in a description.
const NAMED_MAX: usize = 8;

/// The differences of a service in some clusters. Where several entries match a cluster, the later one wins, field
/// by field.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Override {
    /// Names of the clusters, instead of `clusterSelector`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clusters: Vec<String>,
    /// Labels that the clusters have. An empty selector matches all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_selector: Option<BTreeMap<String, String>>,
    /// Number of replicas in each matching cluster, for `each: cluster`. With `each: node` it may be 0, which
    /// excludes the cluster, or 1. Lowering it stops the newest replicas at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas: Option<u32>,
    /// Changes to containers and init containers. An unknown container, or a request that could exceed its
    /// limit, is refused.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub containers: Vec<ContainerOverride>,
}

/// The differences of one container or init container.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ContainerOverride {
    /// Name of the container in the pod spec.
    pub name: String,
    /// Container image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// Requests and limits. Amounts that are not given stay as they are.
    #[serde(default, skip_serializing_if = "ResourceDemands::is_empty")]
    pub resources: ResourceDemands,
}

fn pairs(map: &BTreeMap<String, String>) -> String {
    map.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(",")
}

/// Joins the first few names, and counts the others.
#[must_use]
pub fn first_names(names: &[impl AsRef<str>]) -> String {
    let first: Vec<&str> = names.iter().take(NAMED_MAX).map(AsRef::as_ref).collect();
    match names.len() - first.len() {
        0 => first.join(", "),
        others => format!("{} and {others} more", first.join(", ")),
    }
}

impl Override {
    /// Returns `true` if the entry is meant for a cluster.
    #[must_use]
    pub fn matches(&self, cluster: &str, labels: &BTreeMap<String, String>) -> bool {
        match &self.cluster_selector {
            Some(selector) => selector.iter().all(|(key, value)| labels.get(key) == Some(value)),
            None => self.clusters.iter().any(|name| name == cluster),
        }
    }

    /// Returns `false` if no cluster can match both entries.
    pub(super) fn may_overlap(&self, other: &Self) -> bool {
        match (&self.cluster_selector, &other.cluster_selector) {
            (Some(own), Some(others)) => {
                own.iter().all(|(key, value)| others.get(key).is_none_or(|other| other == value))
            }
            (None, None) => self.clusters.iter().any(|name| other.clusters.contains(name)),
            _ => true,
        }
    }

    /// Describes the clusters that the entry is meant for.
    #[must_use]
    pub fn describe_target(&self) -> String {
        match &self.cluster_selector {
            Some(selector) if selector.is_empty() => "all clusters".to_owned(),
            Some(selector) => format!("clusters with {}", pairs(selector)),
            None => first_names(&self.clusters),
        }
    }

    /// Describes what the entry sets.
    #[must_use]
    pub fn describe_effect(&self) -> String {
        let mut effects = Vec::from_iter(self.replicas.map(|count| format!("replicas {count}")));
        for ContainerOverride { name, image, resources } in &self.containers {
            effects.extend(image.iter().map(|image| format!("{name} has image {image}")));
            for (list, amounts) in [("requests", &resources.requests), ("limits", &resources.limits)] {
                if !amounts.is_empty() {
                    effects.push(format!("{name} has {list} {}", pairs(amounts)));
                }
            }
        }
        effects.join(", ")
    }
}

impl ResourceDemands {
    /// Takes over each amount that `later` gives.
    pub(super) fn merge(&mut self, later: &Self) {
        self.requests.extend(later.requests.clone());
        self.limits.extend(later.limits.clone());
    }

    /// Reads the amounts of an init container, which is kept as it was written.
    fn of_init_container(container: &Value) -> Self {
        let amounts = |list: &str| {
            let written = container["resources"][list].as_object().into_iter().flatten();
            let text = |amount: &Value| amount.as_str().map_or_else(|| amount.to_string(), str::to_owned);
            written.map(|(name, amount)| (name.clone(), text(amount))).collect()
        };
        Self { requests: amounts("requests"), limits: amounts("limits"), ..Self::default() }
    }
}

/// Returns the field of an object, after making it an object if it is none.
fn object_at<'a>(parent: &'a mut Value, key: &str) -> &'a mut Value {
    if !parent[key].is_object() {
        parent[key] = Value::Object(serde_json::Map::new());
    }
    &mut parent[key]
}

impl PodSpec {
    /// Returns the requests and limits of each container and init container, by name.
    pub(super) fn demands_by_container(&self) -> BTreeMap<&str, ResourceDemands> {
        let init = self.other.get("initContainers").and_then(Value::as_array).into_iter().flatten();
        let init = init.filter_map(|it| Some((it["name"].as_str()?, ResourceDemands::of_init_container(it))));
        init.chain(self.containers.iter().map(|it| (it.name.as_str(), it.resources.clone()))).collect()
    }

    /// Returns `true` if a container or an init container has this name.
    pub(crate) fn has_container(&self, name: &str) -> bool {
        self.demands_by_container().contains_key(name)
    }

    /// Changes the container or init container that `change` names, if the pod has it.
    pub fn apply_override(&mut self, change: &ContainerOverride) {
        for container in self.containers.iter_mut().filter(|container| container.name == change.name) {
            if change.image.is_some() {
                container.image.clone_from(&change.image);
            }
            container.resources.merge(&change.resources);
        }
        let init = self.other.get_mut("initContainers").and_then(Value::as_array_mut).into_iter().flatten();
        for container in init.filter(|container| container["name"] == *change.name) {
            if let Some(image) = &change.image {
                container["image"] = image.as_str().into();
            }
            let ResourceDemands { requests, limits, .. } = &change.resources;
            for (list, amounts) in [("requests", requests), ("limits", limits)] {
                for (name, amount) in amounts {
                    object_at(object_at(container, "resources"), list)[name] = amount.as_str().into();
                }
            }
        }
    }
}
