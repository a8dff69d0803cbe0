//! The part of Kubernetes' core/v1 `PodSpec` this project reads. Everything else is kept untouched.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};

use super::classes::{Partition, Restart};
use super::quantity::{Quantity as _, parse_count};
use super::read;
use crate::resources::{self, EXTENDED_MAX, Resources};
use crate::units::{Bytes, MilliCpu};

/// Maximum number of containers in a replica.
pub const CONTAINERS_MAX: usize = 32;
/// Maximum number of variables, arguments or ports of one container.
pub const CONTAINER_ITEMS_MAX: usize = 512;
/// Default termination grace period, as in Kubernetes.
pub const GRACE_SECONDS_DEFAULT: u64 = 30;
/// Maximum termination grace period.
pub const GRACE_SECONDS_MAX: u64 = 86_400;
/// CPU request of a container that states neither request nor limit.
pub const CPU_REQUEST_DEFAULT: &str = "100m";
/// Memory request of a container that states neither request nor limit.
pub const MEMORY_REQUEST_DEFAULT: &str = "64Mi";

/// Volume types that hold no data that would be lost by a restart on another node.
const STATELESS_VOLUMES: [&str; 5] = ["emptyDir", "configMap", "secret", "downwardAPI", "projected"];

/// Returns `true` for a volume whose content outlives its pod.
#[must_use]
pub fn is_stateful_volume(volume: &Value) -> bool {
    // A volume's type is its key other than `name`.
    let mut keys = volume.as_object().into_iter().flat_map(serde_json::Map::keys);
    keys.any(|key| key != "name" && !STATELESS_VOLUMES.contains(&key.as_str()))
}

/// Pod spec of a replica.
#[derive(Debug, Clone, PartialEq, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PodSpec {
    /// Containers, 1 to [`CONTAINERS_MAX`].
    pub containers: Vec<Container>,
    /// Restart policy for exited containers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restart_policy: Option<Restart>,
    /// Labels a node must have.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub node_selector: BTreeMap<String, String>,
    /// Seconds for the `preStop` hook and the stop signal together, before the containers are killed.
    /// Defaults to 30. The `process` runtime never extends it, and sends the signal at least 2s before the
    /// end (a quarter of a period below 8s), even if the hook is still running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub termination_grace_period_seconds: Option<u64>,
    /// Volumes as they were written.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<Value>,
    /// Scheduler that the manifest was written for. Preserved but ignored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scheduler_name: Option<String>,
    /// All other fields, kept as written.
    #[serde(flatten)]
    pub other: Map<String, Value>,
}

impl<'de> Deserialize<'de> for PodSpec {
    /// Validates like [`super::load_manifests`].
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        read::from_serde(deserializer, read::pod::read_pod)
    }
}

impl PodSpec {
    /// Returns `true` if a volume holds state that two copies must not write at the same time.
    #[must_use]
    pub fn has_state(&self) -> bool {
        let mut persistent = self.volumes.iter().filter(|volume| is_stateful_volume(volume)).peekable();
        persistent.peek().is_some() && {
            let pod = serde_json::to_value(self).unwrap_or_default();
            persistent.any(|volume| !crate::data::is_read_only(&pod, volume))
        }
    }

    /// Returns the default partition policy: `fence` if the pod has state.
    #[must_use]
    pub fn partition_default(&self) -> Partition {
        if self.has_state() { Partition::Fence } else { Partition::Autonomous }
    }

    /// Returns the requests of the whole pod, if its containers have those in `of_containers`.
    #[must_use]
    pub fn effective_requests(&self, of_containers: impl IntoIterator<Item = Resources>) -> Resources {
        resources::of_pod(of_containers, self.init_requests(), &self.overhead())
    }

    /// Returns a pair for each init container, in order: `true` if it is a sidecar, and its requests. Invalid
    /// quantities count as zero, because the cluster's API server rejects them anyway.
    pub(super) fn init_requests(&self) -> Vec<(bool, Resources)> {
        // `initContainers` and `overhead` are exceptions in `other`: they stay untyped and are passed on as
        // written, but their resources are counted.
        let init_containers =
            self.other.get("initContainers").and_then(Value::as_array).into_iter().flatten();
        let requests_of = |container: &Value| {
            let demands = &container["resources"];
            let resource_list = |key: &str| demands[key].as_object().cloned().unwrap_or_default();
            // A missing request defaults to the limit.
            let mut requests = resource_list("limits");
            requests.extend(resource_list("requests"));
            (container["restartPolicy"] == "Always", parse_resource_list(&requests))
        };
        init_containers.take(CONTAINERS_MAX).map(requests_of).collect()
    }

    /// Returns the pod overhead: resources needed in addition to the containers' requests.
    pub(super) fn overhead(&self) -> Resources {
        self.other.get("overhead").and_then(Value::as_object).map_or_default(parse_resource_list)
    }
}

/// Parses a Kubernetes resource list.
fn parse_resource_list(list: &Map<String, Value>) -> Resources {
    let mut sum = Resources::default();
    for (name, amount) in list {
        let text = amount.as_str().map_or_else(|| amount.to_string(), str::to_owned);
        match name.as_str() {
            "cpu" => sum.cpu = MilliCpu::parse_quantity(&text).unwrap_or_default(),
            "memory" => sum.memory = Bytes::parse_quantity(&text).unwrap_or_default(),
            // A name with a slash is an extended resource, such as a GPU.
            name if name.contains('/') && sum.extended.len() < EXTENDED_MAX => {
                sum.extended.insert(name.to_owned(), parse_count(&text).unwrap_or_default());
            }
            _ => {}
        }
    }
    sum
}

/// One container.
#[derive(Debug, Clone, PartialEq, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Container {
    /// Name, unique in the pod (RFC 1123 label).
    pub name: String,
    /// Container image. Required if there is no command.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// Program and its first arguments.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub command: Vec<String>,
    /// Further arguments.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub args: Vec<String>,
    /// Environment.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub env: Vec<EnvVar>,
    /// Working directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub working_dir: Option<String>,
    /// Requests and limits, as Kubernetes quantities. A container with neither requests 100m of CPU and 64Mi
    /// of memory.
    #[serde(default, skip_serializing_if = "ResourceDemands::is_empty")]
    pub resources: ResourceDemands,
    /// Ports that the container listens on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<ContainerPort>,
    /// All other fields, kept as written.
    #[serde(flatten)]
    pub other: Map<String, Value>,
}

/// An environment variable.
#[derive(Debug, Clone, PartialEq, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct EnvVar {
    /// Name.
    pub name: String,
    /// Value. Defaults to the empty string.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// Source of the value, as in Kubernetes. Kept as written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value_from: Option<Value>,
    /// All other fields, kept as written.
    #[serde(flatten)]
    pub other: Map<String, Value>,
}

/// Resource requests and limits, as quantity strings. A missing request defaults to the limit, then to the
/// documented default.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ResourceDemands {
    /// Resources that the node reserves.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub requests: BTreeMap<String, String>,
    /// Maximum resources that the container may use.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub limits: BTreeMap<String, String>,
    /// All other fields, kept as written.
    #[serde(flatten)]
    pub other: Map<String, Value>,
}

impl ResourceDemands {
    /// Returns `true` if no field is set.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.requests.is_empty() && self.limits.is_empty() && self.other.is_empty()
    }

    /// Returns the request for resource `name`, falling back to its limit.
    #[must_use]
    pub fn request(&self, name: &str) -> Option<&str> {
        self.requests.get(name).or_else(|| self.limits.get(name)).map(String::as_str)
    }
}

/// A port a container listens on.
#[derive(Debug, Clone, PartialEq, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ContainerPort {
    /// Number, 1 to 65535.
    pub container_port: u16,
    /// Name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// All other fields, kept as written.
    #[serde(flatten)]
    pub other: Map<String, Value>,
}
