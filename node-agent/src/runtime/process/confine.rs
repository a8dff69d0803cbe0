//! Pod security `baseline` for processes, which have no container around them: each namespace gets its own
//! user.

use codeco_protocol::workload::WorkloadSpec;
use serde_json::{Value, json};

use crate::guard::proposed_user;

/// Has every container run as its namespace's user, without a way to gain privileges. A user that the
/// manifest names is replaced, because it could be the agent's or another team's. The container's init
/// recognises the user, and then gives the manifest no right that this user lacks.
pub(super) fn to_namespace_user(spec: &mut WorkloadSpec) {
    let user = proposed_user(spec.namespace.as_str());
    let context = json!({ "runAsUser": user, "runAsGroup": user, "allowPrivilegeEscalation": false });
    let mut pod =
        serde_json::from_str::<Value>(&spec.pod_spec_json).ok().filter(Value::is_object).unwrap_or(json!({}));
    // The pod's context covers a container that the pod spec does not list.
    pod["securityContext"] = context;
    // An application that is older than the rules may have the first field. An older guard takes the second
    // for the first.
    for field in ["hostPID", "shareProcessNamespace"] {
        if let Some(value) = pod.get_mut(field) {
            *value = false.into();
        }
    }
    for list in ["containers", "initContainers"] {
        let containers = pod.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten();
        for container in containers.filter_map(Value::as_object_mut) {
            container.remove("securityContext");
        }
    }
    spec.pod_spec_json = pod.to_string();
}
