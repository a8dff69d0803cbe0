//! Lets the kubelet restart single containers of a `fence` pod, but never the pod as a whole. Uses no client and no clock.
//!
//! The guard stops a pod by ending its sandbox. The kubelet then makes another sandbox, and runs all init containers
//! again (kubernetes.io/docs/concepts/workloads/pods/init-containers, "Pod restart reasons"). The first of them, the
//! *gate*, succeeds only once, so nothing else starts, not even after a reboot.
//!
//! The gate runs the agent's own image, which the node has. Where that is unknown or not allowed, the pod gets
//! `restartPolicy: Never` instead, and the agent replaces it after a crash.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use codeco_protocol::workload::{PartitionPolicy, RestartPolicy, Workload};
use k8s_openapi::api::core::v1::Pod;
use serde_json::{Value, json};

use crate::once::ALREADY_RUN;
use crate::replica::Exit;

/// Name of the init container and of its volume.
pub(super) const NAME: &str = "codeco-fence";
/// The reasons for which the kubelet lets a container wait while all is well.
const USUAL_WAITS: [&str; 2] = ["PodInitializing", "ContainerCreating"];

/// The reason why a pod does not get past its gate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Closed {
    /// The pod has run before, and has lost its sandbox.
    AlreadyRun,
    /// The gate cannot run here, for example because its image may not be used in this namespace.
    Broken(Exit),
}

impl Closed {
    pub(super) fn exit(self) -> Exit {
        match self {
            Self::AlreadyRun => Exit::Code(ALREADY_RUN.into()),
            Self::Broken(exit) => exit,
        }
    }
}

/// Returns `true` if a gate would let the kubelet do this workload's restarts. The kubelet knows no limit on retries.
pub(super) fn is_useful_for(workload: &Workload) -> bool {
    let spec = &workload.spec;
    spec.partition == PartitionPolicy::Fence
        && spec.restart != RestartPolicy::Never
        && spec.backoff_limit().is_none()
}

/// Adds the gate to a pod spec. A spec of the wrong shape is left for the API server to refuse.
pub(super) fn add_to(pod: &mut Value, image: &str) {
    let gate = json!({
        "name": NAME,
        "image": image,
        "imagePullPolicy": "IfNotPresent",
        "args": ["once", format!("/{NAME}/started")],
        // These keep the pod's total requests and its class of service, and meet its namespace's quota.
        "resources": pod["containers"][0].get("resources").cloned().unwrap_or(json!({})),
        "volumeMounts": [{ "name": NAME, "mountPath": format!("/{NAME}") }],
        // These meet the Pod Security level `restricted`, if the rest of the pod does.
        "securityContext": {
            "runAsNonRoot": pod["securityContext"]["runAsUser"] != 0,
            "allowPrivilegeEscalation": false,
            "readOnlyRootFilesystem": true,
            "capabilities": { "drop": ["ALL"] },
            "seccompProfile": { "type": "RuntimeDefault" },
        },
    });
    for (list, entry) in [("initContainers", gate), ("volumes", json!({ "name": NAME, "emptyDir": {} }))] {
        match &mut pod[list] {
            Value::Array(entries) => entries.insert(0, entry),
            absent @ Value::Null => *absent = json!([entry]),
            _ => {}
        }
    }
}

pub(super) fn is_in(pod: &Pod) -> bool {
    pod.spec.iter().flat_map(|spec| spec.init_containers.iter().flatten()).any(|it| it.name == NAME)
}

/// Returns the reason why a pod will never get past its gate, if there is one.
pub(super) fn closed(pod: &Pod) -> Option<Closed> {
    let gate = pod.status.as_ref()?.init_container_statuses.iter().flatten().find(|it| it.name == NAME)?;
    let state = gate.state.as_ref()?;
    let last_end =
        state.terminated.as_ref().or(gate.last_state.as_ref().and_then(|it| it.terminated.as_ref()));
    match last_end.map(|end| end.exit_code) {
        Some(code) if code == i32::from(ALREADY_RUN) => Some(Closed::AlreadyRun),
        Some(code) if code != 0 => Some(Closed::Broken(Exit::Code(code))),
        _ => {
            let reason = state.waiting.as_ref()?.reason.as_deref()?;
            (!USUAL_WAITS.contains(&reason)).then_some(Closed::Broken(Exit::Code(1)))
        }
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::beyond_restricted;

    use super::*;

    #[test]
    fn gate_comes_first_and_keeps_a_pod_restricted() {
        let context = json!({
            "runAsNonRoot": true, "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] },
            "seccompProfile": { "type": "RuntimeDefault" },
        });
        let container = json!({ "name": "own", "securityContext": context });
        let mut pod = json!({ "initContainers": [container], "containers": [container] });
        add_to(&mut pod, "agent");
        assert_eq!([&pod["initContainers"][0]["name"], &pod["volumes"][0]["name"]], [NAME; 2]);
        assert_eq!(beyond_restricted(&pod), [""; 0]);
    }

    #[test]
    fn second_run_differs_from_a_gate_that_cannot_run() {
        let closed_in = |state: Value, last: Value| {
            let status =
                json!({ "initContainerStatuses": [{ "name": NAME, "state": state, "lastState": last }] });
            closed(&crate::kubernetes::from_json(json!({ "status": status })).unwrap())
        };
        let ended = |code: i32| json!({ "terminated": { "exitCode": code } });
        let waiting = |reason: &str| json!({ "waiting": { "reason": reason } });
        assert_eq!(closed_in(waiting("PodInitializing"), json!({})), None);
        assert_eq!(closed_in(ended(0), json!({})), None);
        assert_eq!(closed_in(waiting("CrashLoopBackOff"), ended(3)), Some(Closed::AlreadyRun));
        assert_eq!(closed_in(ended(137), json!({})), Some(Closed::Broken(Exit::Code(137))));
        assert!(matches!(closed_in(waiting("ErrImagePull"), json!({})), Some(Closed::Broken(_))));
    }
}
