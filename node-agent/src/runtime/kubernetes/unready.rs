//! Derives the reason why a pod is not ready from the statuses of its containers, or else from its events.

use std::time::Duration;

use codeco_fabric::clock::boot_now;
use codeco_protocol::compat::sentences::{RUN_CONTAINER_ERROR, TERMINATION_MESSAGE};
use codeco_protocol::units::Micros;
use k8s_openapi::api::core::v1::{ContainerStatus, Event, Pod};
use kube::api::{Api, ListParams};

use super::Shared;
use super::pod_watch::PodRun;
use crate::kubernetes::call::call;
use crate::replica::{Exit, RuntimeEventKind};

/// Time after which the events of a starting pod are first read. Later pauses grow up to `EVENTS_PAUSE_MAX`.
const EVENTS_PAUSE: Micros = Micros::from_secs(5);
const EVENTS_PAUSE_MAX: Micros = Micros::from_secs(300);
/// Maximum number of pods whose events are read in one second.
const PODS_PER_ROUND: usize = 4;
/// Maximum number of events read for one pod.
const EVENTS_MAX: u32 = 50;
/// Waiting reasons that occur in every normal start (`convertToAPIContainerStatuses` in
/// pkg/kubelet/kubelet_pods.go).
const ORDINARY: [&str; 2] = ["ContainerCreating", "PodInitializing"];
/// Numbers of characters kept from the start and the end of a long kubelet message. Its cause comes last.
const MESSAGE_HEAD: usize = 100;
const MESSAGE_TAIL: usize = 200;
/// The exit codes of a container that SIGKILL or SIGTERM has ended.
const KILLED: i32 = 137;
const TERMINATED: i32 = 143;

/// Describes the first container with a problem. Exits are included only if `with_exits` is set, because the
/// agent reports them itself for containers that it restarts.
pub(super) fn reason(pod: &Pod, with_exits: bool) -> Option<String> {
    let status = pod.status.as_ref()?;
    let init = status.init_container_statuses.iter().flatten().map(|it| ("init container", it));
    let main = status.container_statuses.iter().flatten().map(|it| ("container", it));
    init.chain(main).filter(|(_, container)| !container.ready).find_map(|(kind, container)| {
        let problem = waiting(container).or_else(|| ended(pod, container).filter(|_| with_exits))?;
        Some(format!("{kind} {} {problem}", container.name))
    })
}

/// Describes the last exit of a container that has been restarted.
pub(super) fn last_exit(pod: &Pod) -> Option<String> {
    let containers = pod.status.as_ref()?.container_statuses.iter().flatten();
    let end = |it: &&ContainerStatus| it.last_state.as_ref()?.terminated.as_ref()?.finished_at.clone();
    let latest = containers.filter(|it| it.restart_count > 0).max_by_key(end)?;
    Some(format!("container {} {}", latest.name, ended(pod, latest)?))
}

fn shortened(message: Option<&String>) -> String {
    let line = message.map_or_default(|text| text.trim().replace(char::is_control, " "));
    let chars: Vec<char> = line.chars().collect();
    if chars.len() <= MESSAGE_HEAD + MESSAGE_TAIL {
        return line;
    }
    chars[..MESSAGE_HEAD].iter().chain(&['…']).chain(&chars[chars.len() - MESSAGE_TAIL..]).collect()
}

fn waiting(container: &ContainerStatus) -> Option<String> {
    let waiting = container.state.as_ref()?.waiting.as_ref()?;
    // The last exit is more informative than the `CrashLoopBackOff` that follows it.
    let reason = waiting.reason.as_deref().filter(|r| !ORDINARY.contains(r) && *r != "CrashLoopBackOff")?;
    let message = shortened(waiting.message.as_ref());
    Some(if message.is_empty() { format!("waits: {reason}") } else { format!("waits: {reason}: {message}") })
}

fn ended(pod: &Pod, container: &ContainerStatus) -> Option<String> {
    let mut states = container.state.iter().chain(&container.last_state);
    let end = states.find_map(|state| state.terminated.as_ref())?;
    // A container that has completed successfully and is not restarted is not a problem.
    if end.exit_code == 0 && container.restart_count == 0 {
        return None;
    }
    let message = shortened(end.message.as_ref());
    let cause = match end.reason.as_deref() {
        // The kubelet alternates between this state and waiting with that code.
        Some("StartError") => return Some(format!("waits: {RUN_CONTAINER_ERROR}: {message}")),
        Some("OOMKilled") => ", out of memory; raise its memory limit".to_owned(),
        _ if !message.is_empty() => format!("; {TERMINATION_MESSAGE}: {message}"),
        _ => likely_killer(pod, &container.name, end.exit_code).unwrap_or_default(),
    };
    Some(format!("ended with {}{cause}", Exit::Code(end.exit_code)))
}

/// Names the fields of a container that can have caused its end by a signal. Only events prove a cause.
fn likely_killer(pod: &Pod, name: &str, exit_code: i32) -> Option<String> {
    let container = pod.spec.as_ref()?.containers.iter().find(|it| it.name == name)?;
    let limits = container.resources.as_ref().and_then(|it| it.limits.as_ref());
    let has_hook = container.lifecycle.as_ref().is_some_and(|it| it.post_start.is_some());
    let causes = [
        (container.liveness_probe.is_some(), "its livenessProbe fails"),
        (container.startup_probe.is_some(), "its startupProbe fails"),
        (has_hook, "its postStart hook fails"),
        (
            exit_code == KILLED && limits.is_some_and(|it| it.contains_key("memory")),
            "it exceeds its memory limit",
        ),
    ];
    let causes: Vec<&str> =
        causes.into_iter().filter_map(|(applies, cause)| applies.then_some(cause)).collect();
    ([KILLED, TERMINATED].contains(&exit_code) && !causes.is_empty())
        .then(|| format!(": it was killed, probably because {}", causes.join(" or ")))
}

impl Shared {
    /// Reports the latest warning of each pod that stays in its start. A volume that cannot be mounted, such
    /// as that of a missing Secret, and a failing probe show only there. Never returns.
    pub(super) async fn explain_stuck_pods(&self) {
        let mut changes = self.watch_events.subscribe();
        loop {
            changes.mark_unchanged();
            if !self.state().runs.values().any(PodRun::is_silently_starting) {
                // The sender lives as long as `self`.
                let _ = changes.changed().await;
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
            for (namespace, uid) in self.take_due_pods() {
                let Some(message) = self.latest_warning(&namespace, &uid).await else { continue };
                // The lock orders this event before that of a pod that becomes ready meanwhile.
                let mut state = self.state();
                let run = state.runs.values_mut().find(|run| run.uid.as_ref() == Some(&uid));
                if let Some(run) = run.filter(|run| run.is_silently_starting())
                    && run.explanation.replace(message.clone()).as_ref() != Some(&message)
                {
                    let workload = &run.replica.workload;
                    self.emit(&workload.replica, workload.token, RuntimeEventKind::Unready { message });
                }
            }
        }
    }

    /// Returns the namespaces and uids of the pods whose events are to be read now.
    fn take_due_pods(&self) -> Vec<(String, String)> {
        let now = boot_now();
        let is_due = |run: &&mut PodRun| {
            let (start, last) =
                (run.replica.started_at, run.events_read_at.unwrap_or(run.replica.started_at));
            run.is_silently_starting()
                && now.since(last) >= last.since(start).clamp(EVENTS_PAUSE, EVENTS_PAUSE_MAX)
        };
        let mut state = self.state();
        let due = state.runs.values_mut().filter(is_due).take(PODS_PER_ROUND).filter_map(|run| {
            run.events_read_at = Some(now);
            Some((run.replica.workload.spec.namespace.to_string(), run.uid.clone()?))
        });
        due.collect()
    }

    async fn latest_warning(&self, namespace: &str, uid: &str) -> Option<String> {
        let api: Api<Event> = Api::namespaced(self.client.clone(), namespace);
        let warnings = ListParams::default().fields(&format!("involvedObject.uid={uid},type=Warning"));
        let events = call(api.list(&warnings.limit(EVENTS_MAX))).await.ok()?.items;
        let latest = events.into_iter().max_by_key(|event| event.last_timestamp.clone())?;
        Some(format!("{}: {}", latest.reason?, shortened(latest.message.as_ref())))
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::compat::sentences::start_failure_in;
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn unready_pod_has_a_reason_unless_it_is_starting() {
        // The arguments are the container's state, its previous state, and `with_exits`.
        let reason_for = |state: Value, last: Value, with_exits| {
            let container = json!({"name": "a", "image": "", "imageID": "", "ready": false, "restartCount": 0,
                                   "state": state, "lastState": last});
            reason(
                &crate::kubernetes::from_json(json!({"status": {"containerStatuses": [container]}})).unwrap(),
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
            "container a ended with exit status 137, out of memory; raise its memory limit"
        );
        let not_started =
            json!({"terminated": {"exitCode": 128, "reason": "StartError", "message": "no /x\n"}});
        assert_eq!(
            reason_for(waits("CrashLoopBackOff"), not_started, true).unwrap(),
            "container a waits: RunContainerError: no /x"
        );
        let own_words = json!({"terminated": {"exitCode": 1, "message": "ErrImagePull"}});
        let message = reason_for(own_words, json!({}), true).unwrap();
        assert!(message.ends_with("ErrImagePull") && start_failure_in(&message).is_none(), "{message}");
        let long = format!("{}: connection refused", "failed to pull ".repeat(40));
        let message =
            reason_for(json!({"waiting": {"reason": "ErrImagePull", "message": long}}), json!({}), true);
        assert!(message.is_some_and(|it| it.ends_with("connection refused") && it.len() < 400));
    }

    #[test]
    fn killed_container_names_only_the_causes_that_its_spec_allows() {
        let status = json!({"name": "a", "image": "", "imageID": "", "ready": false, "restartCount": 1,
                            "lastState": {"terminated": {"exitCode": 137}}});
        for (container, end) in [
            (json!({"name": "a", "livenessProbe": {}}), "because its livenessProbe fails"),
            (json!({"name": "a", "lifecycle": {"postStart": {}}}), "because its postStart hook fails"),
            (
                json!({"name": "a", "resources": {"limits": {"memory": "1Mi"}}}),
                "because it exceeds its memory limit",
            ),
            (json!({"name": "a"}), "exit status 137"),
        ] {
            let pod = json!({"spec": {"containers": [container]}, "status": {"containerStatuses": [status]}});
            let pod = crate::kubernetes::from_json(pod).unwrap();
            let message = reason(&pod, true).unwrap();
            assert!(message.ends_with(end), "{message}");
            assert_eq!(last_exit(&pod), Some(message));
        }
    }
}
