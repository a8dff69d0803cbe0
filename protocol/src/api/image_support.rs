//! The fields of a pod spec that only the runtime `containers` honours, and only with some values. Warnings and nodes
//! read them alike.

use std::path::{Component, Path};

use serde_json::Value;

use super::lifecycle::{Hook, valid_hook};
use super::pod_security::SYSCTLS;
use super::process_support::{all_containers, items};
use super::volume_support::size_in;
use crate::units::Bytes;

/// A `seccompProfile`, as in Kubernetes' core/v1 `SeccompProfile`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SeccompProfile<'a> {
    /// No filter.
    Unconfined,
    /// The filter of the runtime.
    RuntimeDefault,
    /// A file of the node. The path stays below the folder of profiles.
    Localhost(&'a Path),
}

impl<'a> SeccompProfile<'a> {
    /// Reads a `seccompProfile`, which may be missing. Returns `None` if it is invalid.
    #[must_use]
    pub fn of(profile: &'a Value) -> Option<Self> {
        if profile.is_null() {
            return Some(Self::Unconfined);
        }
        match profile["type"].as_str()? {
            "Unconfined" => Some(Self::Unconfined),
            "RuntimeDefault" => Some(Self::RuntimeDefault),
            "Localhost" => {
                let path = Path::new(profile["localhostProfile"].as_str().filter(|path| !path.is_empty())?);
                let stays_below = path.components().all(|step| matches!(step, Component::Normal(_)));
                stays_below.then_some(Self::Localhost(path))
            }
            _ => None,
        }
    }
}

/// Returns the paths of the invalid fields with which a container does not start, because they are meant to take
/// rights away.
#[must_use]
pub fn refused_by_containers(pod: &Value) -> Vec<String> {
    let containers = all_containers(pod).map(|(path, container)| (format!("{path}."), container));
    let specs = [(String::new(), pod)].into_iter().chain(containers);
    specs
        .filter(|(_, spec)| SeccompProfile::of(&spec["securityContext"]["seccompProfile"]).is_none())
        .map(|(prefix, _)| format!("{prefix}securityContext.seccompProfile"))
        .collect()
}

/// Returns name and value of an item of the pod's `sysctls`, if it changes nothing outside the copy.
#[must_use]
pub fn safe_sysctl<'a>(pod: &Value, sysctl: &'a Value) -> Option<(&'a str, String)> {
    let name = sysctl["name"].as_str().filter(|name| SYSCTLS.contains(name))?;
    let shared_with_node = if name.starts_with("net.") { "hostNetwork" } else { "hostIPC" };
    let value = match &sysctl["value"] {
        Value::String(text) => text.clone(),
        Value::Number(number) => number.to_string(),
        _ => return None,
    };
    (pod[shared_with_node] != true).then_some((name, value))
}

/// Returns a container's `lifecycle.postStart`, if it is valid.
#[must_use]
pub fn post_start(container: &Value) -> Option<Hook> {
    valid_hook(container, "postStart")
}

/// Returns a container's limit of `ephemeral-storage`, if it is above zero.
#[must_use]
pub fn storage_limit(container: &Value) -> Option<Bytes> {
    size_in(&container["resources"]["limits"]["ephemeral-storage"])
}

/// An `emptyDir` on the node's disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskVolume {
    /// The `sizeLimit`, if it is a quantity above zero.
    pub size_limit: Option<Bytes>,
}

impl DiskVolume {
    /// Reads a volume. Returns `None` for another kind, and for one in memory.
    #[must_use]
    pub fn of(volume: &Value) -> Option<Self> {
        let empty_dir = volume.get("emptyDir").filter(|empty_dir| empty_dir["medium"] != "Memory")?;
        Some(Self { size_limit: size_in(&empty_dir["sizeLimit"]) })
    }
}

/// The fields of a pod that work with any value.
const OF_POD: [&str; 6] = [
    "hostname",
    "imagePullSecrets",
    "securityContext.fsGroup",
    "securityContext.seccompProfile",
    "securityContext.supplementalGroups",
    "securityContext.sysctls",
];
/// The same for a copy with a network of its own.
const OF_OWN_NETWORK: [&str; 3] = ["dnsConfig", "dnsPolicy", "hostAliases"];
/// The same for a container.
const OF_CONTAINER: [&str; 6] = [
    "image",
    "resources.limits.ephemeral-storage",
    "securityContext.capabilities",
    "securityContext.privileged",
    "securityContext.readOnlyRootFilesystem",
    "securityContext.seccompProfile",
];

/// Returns `true` if a field that has no effect on a process works with an image. [`ignored_parts`] names the
/// exceptions below it.
pub(super) fn works_with_images(pod: &Value, path: &str) -> bool {
    let Some((list, index, field)) = split_item(path) else {
        let is_usual_policy = path == "securityContext.fsGroupChangePolicy"
            && pod["securityContext"]["fsGroupChangePolicy"] == "OnRootMismatch";
        let is_of_own_network = OF_OWN_NETWORK.contains(&path) && pod["hostNetwork"] != true;
        return is_usual_policy || is_of_own_network || OF_POD.contains(&path);
    };
    let item = &pod[list][index];
    match (list, field) {
        ("volumes", "emptyDir.sizeLimit") => DiskVolume::of(item).is_some_and(|it| it.size_limit.is_some()),
        ("containers" | "initContainers", "lifecycle.postStart") => post_start(item).is_some(),
        ("containers", _) if matches!(split_item(field), Some(("ports", _, "hostPort" | "hostIP"))) => true,
        ("containers" | "initContainers", _) => OF_CONTAINER.contains(&field),
        _ => false,
    }
}

/// Splits `list[index].field`.
fn split_item(path: &str) -> Option<(&str, usize, &str)> {
    let (item, field) = path.split_once("].")?;
    let (list, index) = item.split_once('[')?;
    Some((list, index.parse().ok()?, field))
}

/// Returns the paths without effect below the fields that work with an image.
pub(super) fn ignored_parts(pod: &Value) -> Vec<String> {
    let context = &pod["securityContext"];
    let skipped = items(context, "sysctls").filter(|(_, sysctl)| safe_sysctl(pod, sysctl).is_none());
    let mut ignored: Vec<String> =
        skipped.map(|(index, _)| format!("securityContext.sysctls[{index}]")).collect();
    for (path, container) in all_containers(pod) {
        let changes = container["securityContext"]["capabilities"].as_object().into_iter().flatten();
        for (key, names) in changes {
            if !(matches!(key.as_str(), "add" | "drop") && (names.is_array() || names.is_null())) {
                ignored.push(format!("{path}.securityContext.capabilities.{key:.64}"));
            }
        }
    }
    ignored
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::api::ignored_by_containers;

    fn ignored(pod: &Value) -> Vec<String> {
        let mut fields = ignored_by_containers(pod, true);
        fields.sort();
        fields
    }

    #[test]
    fn images_get_more_fields_than_processes() {
        let container = json!({
            "image": "a",
            "tty": true,
            "lifecycle": {"postStart": {"sleep": {"seconds": 1}}},
            "resources": {"limits": {"ephemeral-storage": "1Gi"}},
            "securityContext": {"capabilities": {"drop": ["ALL"]}, "seccompProfile": {"type": "RuntimeDefault"}},
        });
        let pod = json!({
            "hostname": "a",
            "securityContext": {"fsGroup": 1, "fsGroupChangePolicy": "Always"},
            "volumes": [{"name": "a", "emptyDir": {"sizeLimit": "1Gi"}}],
            "initContainers": [{"image": "a", "restartPolicy": "Always", "comand": ["a"]}],
            "containers": [container, {"ports": [{"containerPort": 80, "hostPort": 8080}]}],
        });
        let expected =
            ["containers[0].tty", "initContainers[0].comand", "securityContext.fsGroupChangePolicy"];
        assert_eq!(ignored(&pod), expected);
    }

    #[test]
    fn values_without_effect_are_named() {
        let names = ["kernel.shm_rmid_forced", "kernel.msgmax", "net.ipv4.tcp_syncookies"];
        let pod = json!({
            "hostNetwork": true,
            "hostAliases": [{"ip": "192.0.2.1", "hostnames": ["a"]}],
            "securityContext": {"sysctls": names.map(|name| json!({"name": name, "value": "1"}))},
            "volumes": [{"name": "a", "emptyDir": {"sizeLimit": "much"}}],
            "containers": [{
                "lifecycle": {"postStart": {"tcpSocket": {"port": 1}}},
                "securityContext": {"capabilities": {"dorp": ["ALL"], "drop": "ALL"}},
            }],
        });
        assert_eq!(
            ignored(&pod),
            [
                "containers[0].lifecycle.postStart",
                "containers[0].securityContext.capabilities.dorp",
                "containers[0].securityContext.capabilities.drop",
                "hostAliases",
                "securityContext.sysctls[1]",
                "securityContext.sysctls[2]",
                "volumes[0].emptyDir.sizeLimit",
            ]
        );
    }

    #[test]
    fn invalid_seccomp_profile_is_refused() {
        let refused = |profile: Value| {
            refused_by_containers(&json!({"containers": [{"securityContext": {"seccompProfile": profile}}]}))
        };
        let local = |path: &str| json!({"type": "Localhost", "localhostProfile": path});
        assert_eq!(refused(local("team/a.json")), [""; 0]);
        for profile in [json!({"type": "Default"}), json!({}), local(""), local("../a"), local("/a")] {
            assert_eq!(refused(profile), ["containers[0].securityContext.seccompProfile"]);
        }
    }
}
