//! The containers of a copy together with its init containers, which only the pod spec has
//! (kubernetes.io/docs/concepts/workloads/pods/init-containers and …/sidecar-containers).

use codeco_protocol::api::{ENV_APP, ENV_SERVICE, Quantity as _, items};
use codeco_protocol::resources::Resources;
use codeco_protocol::units::{Bytes, MilliCpu};
use codeco_protocol::workload::{ContainerSpec, WorkloadSpec};
use serde_json::Value;

/// The part that a container has in the life of its copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Main,
    /// It must succeed before the next container starts.
    Init,
    /// An init container that keeps running. The next starts once it runs, or has passed its startup probe.
    Sidecar {
        has_startup_probe: bool,
    },
}

impl Role {
    pub(crate) fn is_sidecar(self) -> bool {
        matches!(self, Self::Sidecar { .. })
    }
}

/// Returns the containers, and then the init containers in their order.
pub(crate) fn all(spec: &WorkloadSpec) -> Vec<(Role, ContainerSpec)> {
    let mut all: Vec<_> = spec.containers.iter().map(|container| (Role::Main, container.clone())).collect();
    // Most pod specs need not be parsed.
    if spec.pod_spec_json.contains("\"initContainers\"") {
        let pod: Value = serde_json::from_str(&spec.pod_spec_json).unwrap_or_default();
        all.extend(items(&pod, "initContainers").map(|(_, written)| (role_of(written), read(spec, written))));
    }
    all
}

/// Returns a value of an init container as text. These reach a node as they were written, so YAML's numbers are
/// still numbers.
pub(crate) fn text_of(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

fn role_of(written: &Value) -> Role {
    if written["restartPolicy"] == "Always" {
        Role::Sidecar { has_startup_probe: written["startupProbe"].is_object() }
    } else {
        Role::Init
    }
}

/// Reads an init container. Its own variables stay in the pod spec, from which its init takes them.
fn read(spec: &WorkloadSpec, written: &Value) -> ContainerSpec {
    let words = |key| items(written, key).map(|(_, word)| text_of(word).unwrap_or_default()).collect();
    // A missing request defaults to the limit.
    let amount = |name: &str| {
        let mut lists = ["requests", "limits"].into_iter();
        lists.find_map(|list| text_of(&written["resources"][list][name])).unwrap_or_default()
    };
    let of_first = spec.containers.iter().take(1).flat_map(|container| &container.env);
    ContainerSpec {
        name: text_of(&written["name"]).unwrap_or_default(),
        image: text_of(&written["image"]).unwrap_or_default(),
        command: words("command"),
        args: words("args"),
        env: of_first.filter(|(name, _)| name == ENV_APP || name == ENV_SERVICE).cloned().collect(),
        working_dir: text_of(&written["workingDir"]),
        requests: Resources::new(
            MilliCpu::parse_quantity(&amount("cpu")).unwrap_or_default(),
            Bytes::parse_quantity(&amount("memory")).unwrap_or_default(),
        ),
    }
}
