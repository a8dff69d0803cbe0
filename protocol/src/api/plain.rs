//! The parts of a pod spec that the runtime `process` cannot do. Hubs warn by these lists, and nodes refuse by them.

use serde_json::Value;

use super::warnings::is_filled;

/// Sources of a variable, and the fields of a pod, that a plain machine has.
const SOURCES: [&str; 3] = ["secretKeyRef", "configMapKeyRef", "fieldRef"];
const POD_FIELDS: [&str; 3] = ["metadata.name", "metadata.namespace", "spec.nodeName"];
/// Kinds of volume that are folders there.
const VOLUMES: [&str; 5] = ["emptyDir", "hostPath", "persistentVolumeClaim", "secret", "configMap"];
/// Of a security context, what it does.
const USER: [&str; 3] = ["runAsUser", "runAsGroup", "runAsNonRoot"];
const IGNORED_OF_POD: [&str; 8] = [
    "activeDeadlineSeconds",
    "dnsConfig",
    "hostAliases",
    "hostname",
    "readinessGates",
    "runtimeClassName",
    "serviceAccountName",
    "subdomain",
];

/// The items of a list in a pod spec, with their numbers; none where there is no list.
pub fn items<'a>(of: &'a Value, key: &str) -> impl Iterator<Item = (usize, &'a Value)> + use<'a> {
    of[key].as_array().into_iter().flatten().enumerate()
}

/// Paths of the fields without which a replica must not start, and which only Kubernetes can supply.
#[must_use]
pub fn needs_kubernetes(pod: &Value) -> Vec<String> {
    let mut needs: Vec<String> = ["initContainers", "resourceClaims"]
        .into_iter()
        .filter(|key| is_filled(&pod[key]))
        .map(str::to_owned)
        .collect();
    for (at, container) in items(pod, "containers") {
        let foreign =
            items(container, "env").filter(|(_, variable)| !is_plain_source(&variable["valueFrom"]));
        needs.extend(foreign.map(|(index, _)| format!("containers[{at}].env[{index}].valueFrom")));
        let foreign = items(container, "volumeMounts").filter(|(_, mount)| !is_plain_mount(pod, mount));
        needs.extend(foreign.map(|(index, _)| format!("containers[{at}].volumeMounts[{index}]")));
        needs.extend(
            is_filled(&container["volumeDevices"]).then(|| format!("containers[{at}].volumeDevices")),
        );
    }
    needs
}

fn is_plain_source(from: &Value) -> bool {
    match from["fieldRef"]["fieldPath"].as_str() {
        Some(field) => POD_FIELDS.contains(&field),
        None => from.is_null() || SOURCES.iter().any(|source| from[source].is_object()),
    }
}

fn is_plain_mount(pod: &Value, mount: &Value) -> bool {
    // A mount of a volume that is not there is wrong everywhere.
    let Some((_, volume)) = items(pod, "volumes").find(|(_, volume)| volume["name"] == mount["name"]) else {
        return true;
    };
    let is_folder = |kind: &&str| volume.get(kind).is_some_and(|source| !is_filled(&source["items"]));
    VOLUMES.iter().any(is_folder) && !is_filled(&mount["subPathExpr"])
}

/// Paths of the fields that a replica runs without. `limits`: every such node can set limits of processor and memory.
#[must_use]
pub fn ignored_by_processes(pod: &Value, limits: bool) -> Vec<String> {
    let security = |of: &Value, prefix: &str| {
        let fields = of["securityContext"].as_object().into_iter().flatten();
        let ignored = fields.filter(|(key, _)| !USER.contains(&key.as_str()));
        ignored.map(|(key, _)| format!("{prefix}securityContext.{key:.64}")).collect::<Vec<_>>()
    };
    let mut ignored: Vec<String> =
        IGNORED_OF_POD.into_iter().filter(|key| is_filled(&pod[key])).map(str::to_owned).collect();
    ignored.extend(security(pod, ""));
    for (at, container) in items(pod, "containers") {
        let prefix = format!("containers[{at}].");
        ignored.extend(security(container, &prefix));
        let amounts = container["resources"]["limits"].as_object().into_iter().flat_map(|all| all.keys());
        // Extended resources are only counted, by every runtime.
        let idle = amounts
            .filter(|name| !(name.contains('/') || (limits && matches!(name.as_str(), "cpu" | "memory"))));
        ignored.extend(idle.map(|name| format!("{prefix}resources.limits.{name:.64}")));
        ignored.extend(is_filled(&container["lifecycle"]).then(|| format!("{prefix}lifecycle")));
    }
    ignored
}
