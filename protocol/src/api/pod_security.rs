//! Kubernetes' Pod Security Standards `baseline`, which isolates a pod from its node, and `restricted`
//! (kubernetes.io/docs/concepts/security/pod-security-standards; the lists are those of version 1.36).

use serde_json::Value;

use super::items;

const CAPABILITIES: [&str; 13] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];
/// The settings of the kernel that hold for one pod alone.
pub(super) const SYSCTLS: [&str; 12] = [
    "kernel.shm_rmid_forced",
    "net.ipv4.ip_local_port_range",
    "net.ipv4.ip_local_reserved_ports",
    "net.ipv4.ip_unprivileged_port_start",
    "net.ipv4.ping_group_range",
    "net.ipv4.tcp_fin_timeout",
    "net.ipv4.tcp_keepalive_intvl",
    "net.ipv4.tcp_keepalive_probes",
    "net.ipv4.tcp_keepalive_time",
    "net.ipv4.tcp_rmem",
    "net.ipv4.tcp_syncookies",
    "net.ipv4.tcp_wmem",
];
/// Fields of a security context, each with the values that it may have besides none.
const CONTEXT: [(&str, &[&str]); 8] = [
    ("privileged", &[]),
    ("procMount", &["Default"]),
    ("windowsOptions/hostProcess", &[]),
    ("appArmorProfile/type", &["RuntimeDefault", "Localhost"]),
    ("seccompProfile/type", &["RuntimeDefault", "Localhost"]),
    ("seLinuxOptions/type", &["container_t", "container_init_t", "container_kvm_t", "container_engine_t"]),
    ("seLinuxOptions/user", &[]),
    ("seLinuxOptions/role", &[]),
];
/// Checks and hooks that the kubelet sends from the node's own network.
const HANDLERS: [&str; 5] =
    ["livenessProbe", "readinessProbe", "startupProbe", "lifecycle/postStart", "lifecycle/preStop"];

/// The kinds of volume that `restricted` allows.
const RESTRICTED_VOLUMES: [&str; 9] = [
    "configMap",
    "csi",
    "downwardAPI",
    "emptyDir",
    "ephemeral",
    "image",
    "persistentVolumeClaim",
    "projected",
    "secret",
];

/// Returns the fields of a pod spec that `baseline` forbids.
#[must_use]
pub fn beyond_baseline(pod: &Value) -> Vec<String> {
    let mut found = Vec::new();
    // `path` is a JSON pointer without its first slash. A value of an unexpected type counts as forbidden.
    let mut check = |path: String, allowed: &[&str]| {
        let value = pod.pointer(&format!("/{path}")).unwrap_or(&Value::Null);
        let is_unset = value.is_null() || *value == false || *value == 0 || value.as_str() == Some("");
        if !is_unset && !value.as_str().is_some_and(|text| allowed.contains(&text)) {
            found.push(field_name(&path));
        }
    };
    for field in ["hostNetwork", "hostPID", "hostIPC"] {
        check(field.to_owned(), &[]);
    }
    for (index, _) in items(pod, "volumes") {
        check(format!("volumes/{index}/hostPath"), &[]);
    }
    for (index, _) in items(&pod["securityContext"], "sysctls") {
        check(format!("securityContext/sysctls/{index}/name"), &SYSCTLS);
    }
    for (field, allowed) in CONTEXT {
        check(format!("securityContext/{field}"), allowed);
    }
    for list in ["initContainers", "containers", "ephemeralContainers"] {
        for (index, container) in items(pod, list) {
            for (field, allowed) in CONTEXT {
                check(format!("{list}/{index}/securityContext/{field}"), allowed);
            }
            for (added, _) in items(&container["securityContext"]["capabilities"], "add") {
                check(format!("{list}/{index}/securityContext/capabilities/add/{added}"), &CAPABILITIES);
            }
            for (port, _) in items(container, "ports") {
                check(format!("{list}/{index}/ports/{port}/hostPort"), &[]);
            }
            for handler in HANDLERS {
                check(format!("{list}/{index}/{handler}/httpGet/host"), &[]);
                check(format!("{list}/{index}/{handler}/tcpSocket/host"), &[]);
            }
        }
    }
    found
}

/// Returns the fields of a pod spec that `restricted` forbids, or requires and misses.
#[must_use]
pub fn beyond_restricted(pod: &Value) -> Vec<String> {
    let mut found = beyond_baseline(pod);
    for (index, volume) in items(pod, "volumes") {
        let is_allowed = |field: &str| field == "name" || RESTRICTED_VOLUMES.contains(&field);
        let fields = volume.as_object().into_iter().flatten();
        for (kind, _) in fields.filter(|(field, value)| !is_allowed(field) && !value.is_null()) {
            found.push(format!("volumes[{index}].{kind:.64}"));
        }
    }
    let of_pod = &pod["securityContext"];
    if of_pod["runAsUser"] == 0 {
        found.push("securityContext.runAsUser".to_owned());
    }
    if of_pod["runAsNonRoot"] == false {
        found.push("securityContext.runAsNonRoot".to_owned());
    }
    for list in ["initContainers", "containers", "ephemeralContainers"] {
        for (index, container) in items(pod, list) {
            let own = &container["securityContext"];
            let effective = |field: &str| if own[field].is_null() { &of_pod[field] } else { &own[field] };
            let capabilities = |field| items(&own["capabilities"], field).map(|(_, name)| name);
            for (field, is_met) in [
                ("allowPrivilegeEscalation", own["allowPrivilegeEscalation"] == false),
                ("capabilities.add", capabilities("add").all(|name| name == "NET_BIND_SERVICE")),
                ("capabilities.drop", capabilities("drop").any(|name| name == "ALL")),
                ("runAsNonRoot", *effective("runAsNonRoot") == true),
                ("runAsUser", own["runAsUser"] != 0),
                // `baseline` has refused the type `Unconfined`.
                (
                    "seccompProfile",
                    effective("seccompProfile")["type"].as_str().is_some_and(|it| !it.is_empty()),
                ),
            ] {
                if !is_met {
                    found.push(format!("{list}[{index}].securityContext.{field}"));
                }
            }
        }
    }
    let mut seen = std::collections::BTreeSet::new();
    found.retain(|field| seen.insert(field.clone()));
    found
}

/// Turns `a/0/b` into `a[0].b`.
fn field_name(path: &str) -> String {
    let part =
        |part: &str| if part.parse::<usize>().is_ok() { format!("[{part}]") } else { format!(".{part}") };
    path.split('/').map(part).collect::<String>().split_off(1)
}
