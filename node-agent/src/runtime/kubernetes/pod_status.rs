//! Derives a replica's state from its pod. Uses no client and no clock.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::net::IpAddr;

use codeco_protocol::workload::{RestartPolicy, Workload};
use k8s_openapi::api::core::v1::{Pod, PodStatus};

use super::pods::{APP, is_restarted_by_agent, name_of};
use super::start_gate;
use crate::replica::{DEADLINE_EXCEEDED, Exit, ReplicaPhase};

/// Values of the label `app.kubernetes.io/name` in Kepler's chart and manifests.
const KEPLER_NAMES: [&str; 2] = ["kepler", "kepler-exporter"];

/// Returns the container for which the agent replaces the pod, and its exit. A pod's limit is what is left of its
/// run's, so the pod itself has had no retry.
pub(super) fn container_to_retry(pod: &Pod, workload: &Workload) -> Option<(String, Exit)> {
    if is_restarted_by_agent(pod, workload) {
        container_to_restart(pod, workload.spec.restart_policy_after(0))
    } else {
        start_gate::closed(pod).map(|closed| (start_gate::NAME.to_owned(), closed.exit()))
    }
}

/// Explains the failure of a pod by its container, in the words of the runtime `process`.
pub(super) fn failure_of(pod: &Pod, workload: &Workload) -> Option<String> {
    let (container, exit) = container_to_restart(pod, RestartPolicy::OnFailure)?;
    let rule = if workload.spec.backoff_limit().is_some() {
        "backoffLimit is reached"
    } else {
        "restartPolicy forbids a retry"
    };
    Some(format!("container {container:?} ended with {exit}, and its {rule}"))
}

/// The pod of a run, as channels know it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PodIdentity {
    /// Its name.
    pub name: String,
    /// Its uid.
    pub uid: String,
    /// Its addresses. A pod that has ended has none, because they go to other pods.
    pub addresses: Vec<IpAddr>,
    /// True if those are the node's addresses.
    pub is_in_host_network: bool,
}

/// Returns `None` for a pod that only has the labels and annotations of the run.
pub(super) fn identity_of(pod: &Pod, workload: &Workload) -> Option<PodIdentity> {
    let name = pod.metadata.name.clone().filter(|name| *name == name_of(workload))?;
    let status = pod.status.as_ref().filter(|_| !has_ended(pod));
    let addresses = status.into_iter().flat_map(|status| status.pod_ips.iter().flatten());
    (pod.metadata.namespace.as_deref() == Some(workload.spec.namespace.as_str())).then(|| PodIdentity {
        name,
        uid: pod.metadata.uid.clone().unwrap_or_default(),
        addresses: addresses.filter_map(|address| address.ip.parse().ok()).collect(),
        is_in_host_network: pod.spec.as_ref().is_some_and(|spec| spec.host_network == Some(true)),
    })
}

/// Returns the address of a running pod of Kepler's DaemonSet, or `None` for any other pod.
pub(super) fn kepler_address(pod: &Pod) -> Option<IpAddr> {
    let is_kepler = KEPLER_NAMES.contains(&pod.metadata.labels.as_ref()?.get(APP)?.as_str())
        && pod.metadata.owner_references.as_ref()?.iter().any(|owner| owner.kind == "DaemonSet");
    let is_running = pod.metadata.deletion_timestamp.is_none() && !has_ended(pod);
    pod.status.as_ref().filter(|_| is_kepler && is_running)?.pod_ip.as_ref()?.parse().ok()
}

/// Returns the replica's phase according to its pod, and the total restart count of its containers.
pub(super) fn phase_of(pod: &Pod) -> (ReplicaPhase, u32) {
    let no_status = PodStatus::default();
    let status = pod.status.as_ref().unwrap_or(&no_status);
    let containers = status.container_statuses.as_deref().unwrap_or_default();
    let restarts =
        containers.iter().map(|container| u32::try_from(container.restart_count).unwrap_or(0)).sum();
    let is_ready = status
        .conditions
        .iter()
        .flatten()
        .any(|condition| condition.type_ == "Ready" && condition.status == "True");
    let waiting = containers.iter().filter_map(|container| container.state.as_ref()?.waiting.as_ref());
    let is_backing_off =
        waiting.filter_map(|waiting| waiting.reason.as_deref()).any(|reason| reason.ends_with("BackOff"));
    let phase = match status.phase.as_deref() {
        _ if pod.metadata.deletion_timestamp.is_some() => ReplicaPhase::Stopping,
        Some("Succeeded") => ReplicaPhase::Finished,
        Some("Failed") if status.reason.as_deref() == Some("DeadlineExceeded") => {
            ReplicaPhase::Failed { message: DEADLINE_EXCEEDED.to_owned() }
        }
        Some("Failed") => {
            let reason =
                status.message.as_deref().or(status.reason.as_deref()).unwrap_or("a container failed");
            ReplicaPhase::Failed { message: format!("{reason}; `kubectl describe pod` tells more") }
        }
        _ if is_ready => ReplicaPhase::Running,
        _ if is_backing_off => ReplicaPhase::BackingOff,
        _ => ReplicaPhase::Starting,
    };
    (phase, restarts)
}

/// Returns the container name and termination message that hold the pod's checkpoint. If there are several,
/// the first container by name is used. Failed containers are ignored, because the kubelet may have put the
/// end of their log there.
pub(super) fn checkpoint_message(pod: &Pod) -> Option<(String, String)> {
    let containers = pod.status.as_ref()?.container_statuses.iter().flatten();
    let ended =
        containers.filter_map(|container| Some((container, container.state.as_ref()?.terminated.as_ref()?)));
    let succeeded = ended.filter(|(_, end)| end.exit_code == 0);
    let messages =
        succeeded.filter_map(|(container, end)| Some((container.name.clone(), end.message.clone()?)));
    messages.filter(|(_, message)| !message.trim().is_empty()).min()
}

/// Returns the name and exit of a container that the user's restart policy would restart. Only for pods
/// that the kubelet never restarts.
pub(super) fn container_to_restart(pod: &Pod, policy: RestartPolicy) -> Option<(String, Exit)> {
    let status = pod.status.as_ref()?;
    // A pod-level reason, such as eviction, means that the pod is not wanted on this node.
    if status.reason.is_some() {
        return None;
    }
    let containers = status.container_statuses.iter().chain(&status.init_container_statuses).flatten();
    // The kubelet restarts a sidecar itself, and stops it once the job has ended, often with an exit code other than
    // zero: https://kubernetes.io/docs/concepts/workloads/pods/sidecar-containers/
    let declared = pod.spec.iter().flat_map(|spec| spec.init_containers.iter().flatten());
    let sidecars: Vec<&String> =
        declared.filter(|it| it.restart_policy.as_deref() == Some("Always")).map(|it| &it.name).collect();
    let containers = containers.filter(|it| policy == RestartPolicy::Always || !sidecars.contains(&&it.name));
    let ended = containers.filter_map(|container| {
        let exit = Exit::Code(container.state.as_ref()?.terminated.as_ref()?.exit_code);
        Some((container.name.clone(), exit))
    });
    let is_main =
        |name: &str| status.container_statuses.iter().flatten().any(|container| container.name == name);
    let mut restartable = ended.filter(|(name, exit)| match policy {
        RestartPolicy::Never => false,
        // An init container that has succeeded is not restarted.
        RestartPolicy::Always => is_main(name) || !exit.success(),
        RestartPolicy::OnFailure => !exit.success(),
    });
    restartable.next()
}

pub(super) fn has_ended(pod: &Pod) -> bool {
    let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
    matches!(phase, Some("Succeeded" | "Failed"))
}

/// Returns the reason why the kubelet has rejected or evicted a pod. None of its containers is running or
/// will run.
pub(super) fn rejection_of(pod: &Pod) -> Option<String> {
    let status = pod.status.as_ref().filter(|status| status.phase.as_deref() == Some("Failed"))?;
    // A container failure sets no pod-level reason, and an exceeded deadline is the pod's own fault.
    let reason =
        status.reason.as_deref().filter(|reason| !reason.is_empty() && *reason != "DeadlineExceeded")?;
    let message = status.message.as_deref().unwrap_or_default();
    Some(format!("kubelet: {reason}: {message}").trim_end_matches([':', ' ']).to_owned())
}

#[cfg(test)]
mod tests {
    use codeco_protocol::workload::PartitionPolicy;
    use serde_json::{Value, json};

    use super::super::pods::tests::{build_pod, workload};
    use super::*;

    #[test]
    fn pod_of_a_job_with_a_limit_is_replaced_by_the_agent_while_retries_are_left() {
        let mut job = workload(1);
        job.spec.partition = PartitionPolicy::Autonomous;
        job.spec.restart = RestartPolicy::OnFailure;
        let ended = json!({ "name": "c", "state": { "terminated": { "exitCode": 3 } } });
        let status = json!({ "phase": "Failed", "containerStatuses": [ended] });
        for (limit, is_retried) in [(None, false), (Some(1), true), (Some(0), false)] {
            job.spec.set_backoff_limit(limit).unwrap();
            let pod =
                Pod { status: crate::kubernetes::from_json(status.clone()).unwrap(), ..build_pod(&job) };
            let policy = pod.spec.as_ref().unwrap().restart_policy.as_deref();
            assert_eq!(policy == Some("Never"), limit.is_some());
            assert_eq!(container_to_retry(&pod, &job).is_some(), is_retried, "{limit:?}");
            assert_eq!(failure_of(&pod, &job).unwrap().contains("its backoffLimit"), limit.is_some());
        }
    }

    #[test]
    fn sidecar_that_is_stopped_after_a_job_is_no_reason_to_repeat_it() {
        let ended = |name: &str, code: i32| {
            json!({ "name": name, "image": "", "imageID": "", "ready": false, "restartCount": 0,
                "state": {"terminated": {"exitCode": code}},
            })
        };
        for (restart_policy, is_repeated) in [(Some("Always"), false), (None, true)] {
            let pod: Pod = crate::kubernetes::from_json(json!({ "spec": {"containers": [], "initContainers": [{"name": "proxy", "restartPolicy": restart_policy}]},
                "status": {"containerStatuses": [ended("main", 0)], "initContainerStatuses": [ended("proxy", 143)]},
            }))
            .unwrap();
            assert_eq!(container_to_restart(&pod, RestartPolicy::OnFailure).is_some(), is_repeated);
        }
    }

    #[test]
    fn phase_follows_the_pod_status() {
        let phase = |status: Value| {
            let mut pod = build_pod(&workload(1));
            pod.status = crate::kubernetes::from_json(status).unwrap();
            phase_of(&pod)
        };
        let waiting = |reason: &str| {
            json!([{ "name": "a", "image": "", "imageID": "", "ready": false, "restartCount": 2,
                     "state": { "waiting": { "reason": reason } } }])
        };
        assert_eq!(phase(json!({ "phase": "Pending" })), (ReplicaPhase::Starting, 0));
        let ready = json!([{ "type": "Ready", "status": "True" }]);
        assert_eq!(phase(json!({ "phase": "Running", "conditions": ready })), (ReplicaPhase::Running, 0));
        let crashed = json!({ "phase": "Running", "containerStatuses": waiting("CrashLoopBackOff") });
        assert_eq!(phase(crashed), (ReplicaPhase::BackingOff, 2));
        assert_eq!(phase(json!({ "phase": "Succeeded" })), (ReplicaPhase::Finished, 0));
        let (failed, _) = phase(json!({ "phase": "Failed" }));
        assert!(
            matches!(failed, ReplicaPhase::Failed { message } if message.starts_with("a container failed"))
        );
    }

    #[test]
    fn kubelet_rejection_differs_from_a_container_failure() {
        let rejection = |status: Value| {
            let mut pod = build_pod(&workload(1));
            pod.status = crate::kubernetes::from_json(status).unwrap();
            rejection_of(&pod)
        };
        let refused =
            json!({ "phase": "Failed", "reason": "OutOfcpu", "message": "Node didn't have enough" });
        assert_eq!(rejection(refused).as_deref(), Some("kubelet: OutOfcpu: Node didn't have enough"));
        assert_eq!(
            rejection(json!({ "phase": "Failed", "reason": "Evicted" })).as_deref(),
            Some("kubelet: Evicted")
        );
        assert_eq!(rejection(json!({ "phase": "Failed" })), None);
        assert_eq!(rejection(json!({ "phase": "Failed", "reason": "DeadlineExceeded" })), None);
        assert_eq!(rejection(json!({ "phase": "Running", "reason": "x" })), None);
    }
}
