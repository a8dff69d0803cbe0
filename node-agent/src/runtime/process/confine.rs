//! Pod security `baseline` for processes, which have no container around them: each namespace gets its own user.

use codeco_protocol::workload::WorkloadSpec;
use serde_json::{Value, json};

/// The first and the number of the users of namespaces. systemd leaves this range unused (systemd.io/UIDS-GIDS).
const FIRST_USER: u32 = 0x7000_0000;
const USERS: u32 = 0x0ff0_0000;

/// Has every container run as its namespace's user, without a way to gain privileges. A user that the manifest
/// names is replaced, because it could be the agent's or another team's.
pub(super) fn to_namespace_user(spec: &mut WorkloadSpec) {
    let user = FIRST_USER + crc32fast::hash(spec.namespace.as_str().as_bytes()) % USERS;
    let context = json!({ "runAsUser": user, "runAsGroup": user, "allowPrivilegeEscalation": false });
    let mut pod =
        serde_json::from_str::<Value>(&spec.pod_spec_json).ok().filter(Value::is_object).unwrap_or(json!({}));
    // The pod's context covers a container that the pod spec does not list.
    pod["securityContext"] = context;
    let containers = pod.get_mut("containers").and_then(Value::as_array_mut).into_iter().flatten();
    for container in containers.filter_map(Value::as_object_mut) {
        container.remove("securityContext");
    }
    spec.pod_spec_json = pod.to_string();
}
