//! Pod spec features that are not supported by the runtimes `process` and `containers`, which run replicas
//! without Kubernetes. Hubs use these lists for warnings, nodes for refusals.

use serde_json::Value;

use super::image_support::{ignored_parts, works_with_images};
use super::lifecycle::Lifecycle;
use super::process_fields::{ignored_fields, item_path};
use super::resource_field::ResourceField;
use super::warnings::is_filled;

/// Variable sources and pod fields that are available without Kubernetes.
const SOURCES: [&str; 3] = ["secretKeyRef", "configMapKeyRef", "fieldRef"];
const POD_FIELDS: [&str; 4] = ["metadata.name", "metadata.namespace", "metadata.uid", "spec.nodeName"];
/// Pod fields that hold the node's address, because a process has no other.
pub const ADDRESS_FIELDS: [&str; 4] = ["status.podIP", "status.podIPs", "status.hostIP", "status.hostIPs"];
/// Volume types that the `process` runtime provides as directories.
const VOLUMES: [&str; 5] = ["emptyDir", "hostPath", "persistentVolumeClaim", "secret", "configMap"];

/// Iterates over the list at `key`, with indices. Yields nothing if the value is not a list.
pub fn items<'a>(object: &'a Value, key: &str) -> impl Iterator<Item = (usize, &'a Value)> + use<'a> {
    object[key].as_array().into_iter().flatten().enumerate()
}

/// Iterates over the containers and then the init containers of a pod spec, each with its path.
pub fn all_containers(pod: &Value) -> impl Iterator<Item = (String, &Value)> {
    ["containers", "initContainers"].into_iter().flat_map(move |list| {
        items(pod, list).map(move |(index, container)| (format!("{list}[{index}]"), container))
    })
}

/// Returns the paths of fields that a replica requires and only Kubernetes can provide.
#[must_use]
pub fn needs_kubernetes(pod: &Value) -> Vec<String> {
    let mut needs = Vec::from_iter(is_filled(&pod["resourceClaims"]).then(|| "resourceClaims".to_owned()));
    for (path, container) in all_containers(pod) {
        let unsupported =
            items(container, "env").filter(|(_, variable)| !is_supported_source(&variable["valueFrom"]));
        needs.extend(
            unsupported
                .map(|(index, variable)| format!("{path}.{}.valueFrom", item_path("env", index, variable))),
        );
        let unsupported =
            items(container, "volumeMounts").filter(|(_, mount)| !is_supported_mount(pod, mount));
        needs.extend(unsupported.map(|(index, _)| format!("{path}.volumeMounts[{index}]")));
        needs.extend(is_filled(&container["volumeDevices"]).then(|| format!("{path}.volumeDevices")));
    }
    needs
}

fn is_supported_source(value_from: &Value) -> bool {
    match value_from["fieldRef"]["fieldPath"].as_str() {
        Some(field) => POD_FIELDS.contains(&field) || ADDRESS_FIELDS.contains(&field),
        None if ResourceField::of(&value_from["resourceFieldRef"]).is_some() => true,
        None => value_from.is_null() || SOURCES.iter().any(|source| value_from[source].is_object()),
    }
}

fn is_supported_mount(pod: &Value, mount: &Value) -> bool {
    // A mount of an undefined volume is invalid in every runtime.
    let Some((_, volume)) = items(pod, "volumes").find(|(_, volume)| volume["name"] == mount["name"]) else {
        return true;
    };
    let projects_only_keys = volume["projected"].is_object()
        && items(&volume["projected"], "sources")
            .all(|(_, source)| source["secret"].is_object() || source["configMap"].is_object());
    let is_supported_kind = projects_only_keys || VOLUMES.iter().any(|kind| volume.get(kind).is_some());
    is_supported_kind && !is_filled(&mount["subPathExpr"])
}

/// Returns the paths of fields that the `process` runtime ignores. `enforces_limits` is true if all its nodes
/// can enforce CPU and memory limits.
#[must_use]
pub fn ignored_by_processes(pod: &Value, enforces_limits: bool) -> Vec<String> {
    let mut ignored = ignored_fields(pod);
    for (path, container) in all_containers(pod) {
        let prefix = format!("{path}.");
        let request_names =
            container["resources"]["requests"].as_object().into_iter().flat_map(|all| all.keys());
        let uncounted =
            request_names.filter(|name| !(name.contains('/') || matches!(name.as_str(), "cpu" | "memory")));
        ignored.extend(uncounted.map(|name| format!("{prefix}resources.requests.{name:.64}")));
        let limit_names = container["resources"]["limits"].as_object().into_iter().flat_map(|all| all.keys());
        // Two kinds of limit are not reported: extended resources (with a `/`), which every runtime only
        // counts, and CPU and memory if they are enforced.
        let unenforced = limit_names.filter(|name| {
            !(name.contains('/') || (enforces_limits && matches!(name.as_str(), "cpu" | "memory")))
        });
        ignored.extend(unenforced.map(|name| format!("{prefix}resources.limits.{name:.64}")));
        let lifecycle = Lifecycle::from_container(container);
        ignored.extend(lifecycle.ignored.iter().map(|key| format!("{prefix}lifecycle.{key:.64}")));
    }
    ignored
}

/// As [`ignored_by_processes`], for the runtime `containers`.
#[must_use]
pub fn ignored_by_containers(pod: &Value, enforces_limits: bool) -> Vec<String> {
    let mut ignored = ignored_by_processes(pod, enforces_limits);
    ignored.retain(|path| !works_with_images(pod, path));
    ignored.extend(ignored_parts(pod));
    ignored
}
