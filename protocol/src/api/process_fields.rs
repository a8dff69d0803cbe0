//! The fields of a pod spec that work with the runtimes `process` and `containers`; `image_support` adds those of the
//! latter. Every other field that is set gets a warning, so one that Kubernetes adds is never dropped in silence.

use serde_json::Value;

use super::read::pod_fields;
use super::volume_support::{HostPathType, MemoryVolume};
use super::warnings::is_filled;

/// One type of object in a pod spec.
struct Part {
    /// The fields that work, with all that is below them.
    works: &'static [&'static str],
    /// The fields that hold objects, or lists of them, of which only some fields may work.
    parts: &'static [(&'static str, &'static Part)],
    rest: Rest,
}

/// The treatment of the fields that a [`Part`] does not list.
enum Rest {
    /// Each is named if it asks for something.
    Named,
    /// Each is named with any value, because `false` and `{}` take rights away.
    NamedEvenIfEmpty,
    /// As `Named`, for these fields. An unknown one has a warning of its own.
    NamedAmong(&'static [&'static str]),
    /// Each has a warning of its own, or keeps the replica from starting.
    NamedElsewhere,
}

const fn plain(works: &'static [&'static str]) -> Part {
    Part { works, parts: &[], rest: Rest::Named }
}

const POD: Part = Part {
    works: &[
        "hostIPC",
        "hostNetwork",
        "hostPID",
        "nodeName",
        "nodeSelector",
        "overhead",
        "restartPolicy",
        "terminationGracePeriodSeconds",
    ],
    parts: &[
        ("affinity", &AFFINITY),
        ("containers", &CONTAINER),
        ("initContainers", &INIT_CONTAINER),
        ("resourceClaims", &NAMED_ELSEWHERE),
        ("securityContext", &SECURITY_CONTEXT),
        ("tolerations", &plain(&["effect", "key", "operator", "value"])),
        ("topologySpreadConstraints", &NAMED_ELSEWHERE),
        ("volumes", &VOLUME),
    ],
    rest: Rest::NamedAmong(pod_fields::POD),
};
const NAMED_ELSEWHERE: Part = Part { works: &[], parts: &[], rest: Rest::NamedElsewhere };
const AFFINITY: Part = Part { parts: &[("podAntiAffinity", &ANTI_AFFINITY)], ..NAMED_ELSEWHERE };
const ANTI_AFFINITY: Part = Part {
    parts: &[("requiredDuringSchedulingIgnoredDuringExecution", &plain(&["labelSelector", "topologyKey"]))],
    ..NAMED_ELSEWHERE
};
const SECURITY_CONTEXT: Part = Part {
    works: &["allowPrivilegeEscalation", "runAsGroup", "runAsNonRoot", "runAsUser"],
    parts: &[],
    rest: Rest::NamedEvenIfEmpty,
};

const CONTAINER: Part = Part {
    // `kubectl get` prints a pull policy for every container, and the warning about the image covers it.
    works: &["args", "command", "imagePullPolicy", "name", "workingDir"],
    parts: &[
        ("env", &Part { parts: &[("valueFrom", &VALUE_FROM)], ..plain(&["name", "value"]) }),
        ("envFrom", &ENV_FROM),
        ("lifecycle", &Part { parts: &[("preStop", &HOOK)], ..NAMED_ELSEWHERE }),
        ("livenessProbe", &PROBE),
        ("ports", &plain(&["containerPort", "name", "protocol"])),
        ("readinessProbe", &PROBE),
        ("resources", &plain(&["limits", "requests"])),
        ("securityContext", &SECURITY_CONTEXT),
        ("startupProbe", &PROBE),
        ("volumeDevices", &NAMED_ELSEWHERE),
        ("volumeMounts", &plain(&["mountPath", "name", "readOnly", "subPath"])),
    ],
    rest: Rest::NamedAmong(pod_fields::CONTAINER),
};
/// No reader checks the names of its fields, so unknown ones are named here.
const INIT_CONTAINER: Part = Part {
    works: &["args", "command", "imagePullPolicy", "name", "restartPolicy", "workingDir"],
    parts: CONTAINER.parts,
    rest: Rest::Named,
};
const KEY_SELECTOR: Part = plain(&["key", "name", "optional"]);
const VALUE_FROM: Part = Part {
    parts: &[
        ("configMapKeyRef", &KEY_SELECTOR),
        ("fieldRef", &plain(&["fieldPath"])),
        ("secretKeyRef", &KEY_SELECTOR),
    ],
    ..NAMED_ELSEWHERE
};
const REFERENCE: Part = plain(&["name", "optional"]);
const ENV_FROM: Part =
    Part { parts: &[("configMapRef", &REFERENCE), ("secretRef", &REFERENCE)], ..plain(&["prefix"]) };

const EXEC: Part = plain(&["command"]);
const HTTP_GET: Part = Part {
    parts: &[("httpHeaders", &plain(&["name", "value"]))],
    ..plain(&["host", "path", "port", "scheme"])
};
const HOOK: Part =
    Part { parts: &[("exec", &EXEC), ("httpGet", &HTTP_GET), ("sleep", &plain(&["seconds"]))], ..plain(&[]) };
const PROBE: Part = Part {
    works: &[
        "failureThreshold",
        "initialDelaySeconds",
        "periodSeconds",
        "successThreshold",
        "terminationGracePeriodSeconds",
        "timeoutSeconds",
    ],
    parts: &[
        ("exec", &EXEC),
        ("grpc", &plain(&["port", "service"])),
        ("httpGet", &HTTP_GET),
        ("tcpSocket", &plain(&["host", "port"])),
    ],
    rest: Rest::Named,
};

const VOLUME: Part = Part {
    parts: &[
        ("configMap", &Part { parts: ITEMS, ..plain(&["defaultMode", "name", "optional"]) }),
        ("emptyDir", &plain(&[])),
        ("hostPath", &plain(&["path"])),
        ("persistentVolumeClaim", &plain(&["claimName", "readOnly"])),
        ("projected", &Part { parts: &[("sources", &PROJECTION)], ..plain(&["defaultMode"]) }),
        ("secret", &Part { parts: ITEMS, ..plain(&["defaultMode", "optional", "secretName"]) }),
    ],
    ..NAMED_ELSEWHERE
};
const ITEMS: &[(&str, &Part)] = &[("items", &plain(&["key", "mode", "path"]))];
const PROJECTED_KEYS: Part = Part { parts: ITEMS, ..REFERENCE };
const PROJECTION: Part =
    Part { parts: &[("configMap", &PROJECTED_KEYS), ("secret", &PROJECTED_KEYS)], ..NAMED_ELSEWHERE };

/// Values that ask for nothing else than a process has anyway. `kubectl get` prints most of them as defaults.
const USUAL: [(&str, &[&str]); 7] = [
    ("apiVersion", &["v1"]),
    ("dnsPolicy", &["ClusterFirst", "ClusterFirstWithHostNet", "Default"]),
    ("mountPropagation", &["None"]),
    ("recursiveReadOnly", &["Disabled"]),
    ("schedulerName", &["default-scheduler", "qos-scheduler"]),
    ("terminationMessagePath", &["/dev/termination-log"]),
    ("terminationMessagePolicy", &["File"]),
];

/// Returns the paths of the fields that are set and have no effect on a process.
pub(super) fn ignored_fields(pod: &Value) -> Vec<String> {
    let mut ignored = Vec::new();
    POD.collect(pod, "", &mut ignored);
    ignored
}

/// Returns the path of an item of the list `key`. A variable goes by its name, because CODECO adds its own to the
/// list and so shifts the indices.
pub(super) fn item_path(key: &str, index: usize, item: &Value) -> String {
    match item["name"].as_str().filter(|_| key == "env") {
        Some(name) => format!("{key}[{name:.64}]"),
        None => format!("{key}[{index}]"),
    }
}

impl Part {
    fn collect(&self, object: &Value, prefix: &str, ignored: &mut Vec<String>) {
        for (key, value) in object.as_object().into_iter().flatten() {
            let part = self.parts.iter().find(|(name, _)| name == key).map(|(_, part)| *part);
            match (part, value) {
                (Some(part), Value::Array(list)) => {
                    for (index, item) in list.iter().enumerate() {
                        part.collect(item, &format!("{prefix}{}.", item_path(key, index, item)), ignored);
                    }
                }
                (Some(part), _) => part.collect(value, &format!("{prefix}{key}."), ignored),
                (None, _) if self.ignores(object, key) => ignored.push(format!("{prefix}{key:.64}")),
                (None, _) => {}
            }
        }
    }

    fn ignores(&self, object: &Value, key: &str) -> bool {
        // `x-` fields hold YAML anchors.
        if self.works.contains(&key) || key.starts_with("x-") {
            return false;
        }
        match self.rest {
            Rest::Named => is_unmet(object, key),
            Rest::NamedEvenIfEmpty => true,
            Rest::NamedAmong(known) => known.contains(&key) && is_unmet(object, key),
            Rest::NamedElsewhere => false,
        }
    }
}

/// Returns `true` if a field asks for something that a process does not get. Some work only with certain values.
fn is_unmet(object: &Value, key: &str) -> bool {
    let value = &object[key];
    if key == "hostUsers" {
        return *value == false;
    }
    let is_met = match key {
        "activeDeadlineSeconds" => matches!(object["restartPolicy"].as_str(), Some("OnFailure" | "Never")),
        // No port is forwarded to another.
        "hostPort" => *value == 0 || *value == object["containerPort"],
        "medium" => MemoryVolume::of(object).is_some(),
        "os" => value["name"] == "linux",
        "sizeLimit" => MemoryVolume::of(object).is_some_and(|volume| volume.size_limit.is_some()),
        "type" => HostPathType::of(object).is_some(),
        _ => USUAL.iter().any(|(field, usual)| *field == key && usual.iter().any(|text| value == text)),
    };
    is_filled(value) && !is_met
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn ignored(pod: &Value) -> Vec<String> {
        let mut fields = ignored_fields(pod);
        fields.sort();
        fields
    }

    #[test]
    fn fields_that_work_with_some_values_are_named_with_the_others() {
        let pod = json!({
            "hostUsers": false,
            "shareProcessNamespace": true,
            "volumes": [
                {"name": "frames", "emptyDir": {"medium": "Memory", "sizeLimit": "1Gi"}},
                {"name": "plain", "emptyDir": {"medium": "", "sizeLimit": "1Gi"}},
                {"name": "huge", "emptyDir": {"medium": "HugePages"}},
                {"name": "vague", "emptyDir": {"medium": "Memory", "sizeLimit": "much"}},
                {"name": "host", "hostPath": {"path": "/a", "type": "Folder"}},
                {"name": "key", "secret": {"secretName": "key", "defaultMode": 256}},
            ],
            "containers": [{
                "ports": [{"containerPort": 80, "hostPort": 80}, {"containerPort": 81, "hostPort": 8081}],
                "securityContext": {"privileged": false},
                "volumeMounts": [
                    {"name": "plain", "mountPath": "/a", "mountPropagation": "None"},
                    {"name": "frames", "mountPath": "/b", "mountPropagation": "Bidirectional"},
                ],
            }],
        });
        assert_eq!(
            ignored(&pod),
            [
                "containers[0].ports[1].hostPort",
                "containers[0].securityContext.privileged",
                "containers[0].volumeMounts[1].mountPropagation",
                "hostUsers",
                "shareProcessNamespace",
                "volumes[1].emptyDir.sizeLimit",
                "volumes[2].emptyDir.medium",
                "volumes[3].emptyDir.sizeLimit",
                "volumes[4].hostPath.type",
            ]
        );
    }

    #[test]
    fn defaults_that_kubectl_prints_get_no_warning() {
        let field = json!({"fieldRef": {"apiVersion": "v1", "fieldPath": "status.podIP"}});
        let pod = json!({
            "dnsPolicy": "ClusterFirst",
            "schedulerName": "default-scheduler",
            "securityContext": {},
            "volumes": [{"name": "host", "hostPath": {"path": "/a", "type": ""}}],
            "containers": [{
                "env": [{"name": "A", "valueFrom": field}],
                "imagePullPolicy": "IfNotPresent",
                "resources": {},
                "terminationMessagePath": "/dev/termination-log",
                "terminationMessagePolicy": "File",
            }],
        });
        assert_eq!(ignored(&pod), [""; 0]);
    }
}
