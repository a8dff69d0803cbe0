//! Derives the reason why a pod is not ready from the statuses of its containers.

use k8s_openapi::api::core::v1::{ContainerStatus, Pod};

use crate::replica::Exit;

/// Waiting reasons that occur in every normal start (`convertToAPIContainerStatuses` in
/// pkg/kubelet/kubelet_pods.go).
const ORDINARY: [&str; 2] = ["ContainerCreating", "PodInitializing"];
/// Maximum number of characters forwarded from a kubelet message.
const MESSAGE_MAX: usize = 300;

/// Describes the first container with a problem. Exits are included only if `with_exits` is set, because the
/// agent reports them itself for containers that it restarts.
pub(super) fn reason(pod: &Pod, with_exits: bool) -> Option<String> {
    let status = pod.status.as_ref()?;
    let containers = status.init_container_statuses.iter().chain(&status.container_statuses).flatten();
    containers.filter(|container| !container.ready).find_map(|container| {
        let problem = waiting(container).or_else(|| ended(container).filter(|_| with_exits))?;
        Some(format!("container {} {problem}", container.name))
    })
}

fn waiting(container: &ContainerStatus) -> Option<String> {
    let waiting = container.state.as_ref()?.waiting.as_ref()?;
    // The last exit is more informative than the `CrashLoopBackOff` that follows it.
    let reason = waiting.reason.as_deref().filter(|r| !ORDINARY.contains(r) && *r != "CrashLoopBackOff")?;
    let message: String = waiting.message.iter().flat_map(|text| text.chars()).take(MESSAGE_MAX).collect();
    Some(if message.is_empty() { format!("waits: {reason}") } else { format!("waits: {reason}: {message}") })
}

fn ended(container: &ContainerStatus) -> Option<String> {
    let mut states = container.state.iter().chain(&container.last_state);
    let end = states.find_map(|state| state.terminated.as_ref())?;
    // A container that has completed successfully and is not restarted is not a problem.
    if end.exit_code == 0 && container.restart_count == 0 {
        return None;
    }
    let memory = if end.reason.as_deref() == Some("OOMKilled") { ", out of memory" } else { "" };
    Some(format!("ended with {}{memory}", Exit::Code(end.exit_code)))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn unready_pod_has_a_reason_unless_it_is_starting() {
        // The arguments are the container's state, its previous state, and `with_exits`.
        let reason_for = |state: Value, last: Value, with_exits| {
            let container = json!({"name": "a", "image": "", "imageID": "", "ready": false, "restartCount": 0,
                                   "state": state, "lastState": last});
            reason(
                &serde_json::from_value(json!({"status": {"containerStatuses": [container]}})).unwrap(),
                with_exits,
            )
        };
        let waits = |reason: &str| json!({"waiting": {"reason": reason, "message": "no such image"}});
        let killed = json!({"terminated": {"exitCode": 137, "reason": "OOMKilled"}});
        assert_eq!(reason_for(waits("ContainerCreating"), json!({}), true), None);
        assert_eq!(reason_for(json!({"terminated": {"exitCode": 0}}), json!({}), true), None);
        assert_eq!(reason_for(killed.clone(), json!({}), false), None);
        assert_eq!(
            reason_for(waits("ImagePullBackOff"), json!({}), false).unwrap(),
            "container a waits: ImagePullBackOff: no such image"
        );
        assert_eq!(
            reason_for(waits("CrashLoopBackOff"), killed, true).unwrap(),
            "container a ended with exit status 137, out of memory"
        );
    }
}
