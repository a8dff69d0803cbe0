//! The options of volumes and their mounts that the runtime `process` ignores.

use serde_json::Value;

use super::items;
use super::warnings::is_filled;

/// The kinds of volume that the runtime provides, each with the options that it honours.
const VOLUME_OPTIONS: [(&str, &[&str]); 6] = [
    ("emptyDir", &[]),
    ("hostPath", &["path", "type"]),
    ("persistentVolumeClaim", &["claimName", "readOnly"]),
    ("secret", &["secretName", "optional", "defaultMode", "items"]),
    ("configMap", &["name", "optional", "defaultMode", "items"]),
    ("projected", &["sources", "defaultMode"]),
];
const MOUNT_OPTIONS: [&str; 4] = ["name", "mountPath", "subPath", "readOnly"];
/// Values with which `mountPropagation` and `recursiveReadOnly` ask for nothing.
const UNSET: [&str; 2] = ["None", "Disabled"];

/// Returns the paths of the options that are set and have no effect.
pub(super) fn ignored_volume_options(pod: &Value) -> Vec<String> {
    let mut ignored = Vec::new();
    let mut note = |prefix: String, options: &Value, honoured: &[&str]| {
        for (key, value) in options.as_object().into_iter().flatten() {
            let is_set = is_filled(value) && !UNSET.iter().any(|unset| value == unset);
            if is_set && !honoured.contains(&key.as_str()) {
                ignored.push(format!("{prefix}.{key:.64}"));
            }
        }
    };
    for (index, volume) in items(pod, "volumes") {
        for (kind, honoured) in VOLUME_OPTIONS {
            note(format!("volumes[{index}].{kind}"), &volume[kind], honoured);
        }
    }
    for (container_index, container) in items(pod, "containers") {
        for (index, mount) in items(container, "volumeMounts") {
            note(format!("containers[{container_index}].volumeMounts[{index}]"), mount, &MOUNT_OPTIONS);
        }
    }
    ignored
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::api::{ignored_by_processes, needs_kubernetes};

    #[test]
    fn only_projections_of_other_things_than_keys_need_kubernetes() {
        let secret = json!({"secret": {"name": "db", "items": [{"key": "a", "path": "b"}]}});
        let pod = json!({
            "volumes": [
                {"name": "some", "configMap": {"name": "c", "items": [{"key": "a", "path": "b"}]}},
                {"name": "keys", "projected": {"sources": [secret]}},
                {"name": "token", "projected": {"sources": [secret, {"serviceAccountToken": {"path": "t"}}]}},
            ],
            "containers": [{"volumeMounts": [{"name": "some"}, {"name": "keys"}, {"name": "token"}]}],
        });
        assert_eq!(needs_kubernetes(&pod), ["containers[0].volumeMounts[2]"]);
        assert_eq!(ignored_by_processes(&pod, true), [""; 0]);
    }

    #[test]
    fn options_without_effect_are_named() {
        let pod = json!({
            "shareProcessNamespace": true,
            "volumes": [
                {"name": "frames", "emptyDir": {"medium": "Memory", "sizeLimit": "1Gi"}},
                {"name": "plain", "emptyDir": {"medium": ""}},
                {"name": "key", "secret": {"secretName": "key", "defaultMode": 256}},
            ],
            "containers": [{"volumeMounts": [
                {"name": "plain", "mountPath": "/a", "mountPropagation": "None"},
                {"name": "frames", "mountPath": "/b", "mountPropagation": "Bidirectional"},
            ]}],
        });
        assert_eq!(
            ignored_by_processes(&pod, true),
            [
                "shareProcessNamespace",
                "volumes[0].emptyDir.medium",
                "volumes[0].emptyDir.sizeLimit",
                "containers[0].volumeMounts[1].mountPropagation"
            ]
        );
    }
}
