//! The markers that released versions send or store inside sentences, because their types have no field for them.
//!
//! A marker is a wire format and never changes. All other text may be reworded freely, so no other module may
//! search a sentence of ours: it calls this one where the text arrives, and passes on a typed value.

use crate::api::StatusReason;
use crate::image_pulls::ImageFailure;

/// The end of a member's reason for not being ready, after the path of an actor that keeps failing.
pub const GIVEN_UP: &str = "is given up on";
/// A guard's reason for ending a run that has exceeded its deadline.
pub const DEADLINE_EXCEEDED: &str = "it has not ended within its activeDeadlineSeconds, and was stopped";
/// The refusal of an object payload that a member lacks, or may not give to the asker.
pub const PAYLOAD_NOT_GIVEN: &str = "does not have it for this member";
/// The words before the home's address in the error `app-elsewhere`. A semicolon follows the address.
pub const HOME_API: &str = ", whose API is at ";
/// The beginning of a stored `ActorFailed` event, before the cause.
pub const ACTOR_FAILED: &str = "failed: ";
/// The kubelet's code for a container whose program cannot be started. Agents on Linux use it too.
pub const RUN_CONTAINER_ERROR: &str = "RunContainerError";
/// The words before a container's own termination message.
pub const TERMINATION_MESSAGE: &str = "its termination message is";
/// The words after which a node's message quotes a workload: a termination message, or the output of a probe as a
/// guard and a kubelet report it.
const BEFORE_WORKLOAD_TEXT: [&str; 3] = [TERMINATION_MESSAGE, "Probe fails: ", " probe failed: "];

// The kubelet's reasons for a container that it cannot start (pkg/kubelet/images/types.go,
// pkg/kubelet/kuberuntime/kuberuntime_container.go, pkg/kubelet/events/event.go). A failing probe is not among them,
// because a slow start looks the same.
const KUBELET_IMAGE_FAILURES: [&str; 4] =
    ["ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName"];
const KUBELET_START_FAILURES: [&str; 4] =
    ["CreateContainerConfigError", "CreateContainerError", RUN_CONTAINER_ERROR, "FailedMount"];

/// Returns the reason why a copy cannot start, if its node's message has the code of one.
#[must_use]
pub fn start_failure_in(message: &str) -> Option<StatusReason> {
    let own_end = BEFORE_WORKLOAD_TEXT.iter().filter_map(|marker| message.find(marker)).min();
    let message = &message[..own_end.unwrap_or(message.len())];
    let has_any = |codes: &[&str]| codes.iter().any(|code| message.contains(code));
    if message.is_empty() {
        None
    } else if has_any(&KUBELET_IMAGE_FAILURES)
        || ImageFailure::ALL.iter().any(|failure| message.contains(&failure.to_string()))
    {
        Some(StatusReason::ImageUnavailable)
    } else if has_any(&KUBELET_START_FAILURES) {
        Some(StatusReason::CannotStart)
    } else {
        None
    }
}

/// Returns the entry of a node's `not_ready` list that says that its ledger or workloads actor keeps failing. The
/// node's last report on its copies is then stale, however fresh its heartbeat.
#[must_use]
pub fn tracking_failure(not_ready: &str) -> Option<String> {
    let is_tracking_failure = |entry: &&str| {
        let actor = entry.strip_suffix(GIVEN_UP).unwrap_or_default().trim_end();
        actor.ends_with("/ledger") || actor.ends_with("/workloads")
    };
    not_ready.split("; ").find(is_tracking_failure).map(ToOwned::to_owned)
}

/// Returns the cause in the message of a stored `ActorFailed` event.
#[must_use]
pub fn actor_failure_in(message: &str) -> &str {
    message.strip_prefix(ACTOR_FAILED).unwrap_or(message)
}

/// Returns the service and the counts of a stored `Scaled` event, `service NAME: from COUNT to COUNT: REASON`, or
/// `None` for any other form.
#[must_use]
pub fn scaling_without_reason(message: &str) -> Option<String> {
    let (service, rest) = message.strip_prefix("service ")?.split_once(": from ")?;
    let (from, to) = rest.split_once(": ")?.0.split_once(" to ")?;
    let [from, to] = [from, to].map(str::parse::<u32>);
    Some(format!("service {service}: from {} to {}", from.ok()?, to.ok()?))
}

/// Returns a stored decision's reason without the difference of scores with which 0.2.0 ended it.
#[must_use]
pub fn without_score_margin(reason: &str) -> &str {
    let rest = reason.strip_suffix(" of the score)").and_then(|rest| rest.rsplit_once(" ("));
    rest.map_or(reason, |(before, _)| before)
}

/// Returns the home's API as the error `app-elsewhere` names it.
#[must_use]
pub fn home_api_in(message: &str) -> Option<&str> {
    Some(message.split_once(HOME_API)?.1.split_once(';')?.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sentences_of_0_3_0_are_understood() {
        let image = Some(StatusReason::ImageUnavailable);
        assert_eq!(start_failure_in("cannot pull r/a:1 (ImageNotFound): no such tag"), image);
        assert_eq!(start_failure_in("container main waits: ErrImagePull: not found"), image);
        assert_eq!(start_failure_in("FailedMount: no such Secret"), Some(StatusReason::CannotStart));
        assert_eq!(start_failure_in("Unhealthy: Readiness probe failed"), None);
        for marker in BEFORE_WORKLOAD_TEXT {
            assert_eq!(start_failure_in(&format!("container main {marker} ErrImagePull")), None);
        }

        let not_ready = "actor agent/mdm is given up on; actor agent/swm/ledger is given up on";
        assert_eq!(tracking_failure(not_ready).unwrap(), "actor agent/swm/ledger is given up on");
        assert_eq!(tracking_failure("actor agent/mdm is given up on; disk: /var/ledger"), None);

        let elsewhere =
            "app a/b has its home at c/d, whose API is at https://10.0.0.1:7; nothing was changed here";
        assert_eq!(home_api_in(elsewhere), Some("https://10.0.0.1:7"));
        assert_eq!(without_score_margin("new: chose a (3 % of the score)"), "new: chose a");
    }

    #[test]
    fn reworded_scaling_event_gives_nothing_away() {
        let stored = "service web: from 4 to 9: load: 731 on weekdays";
        assert_eq!(scaling_without_reason(stored).unwrap(), "service web: from 4 to 9");
        assert_eq!(scaling_without_reason("service web: from a load of 731 to 9: on weekdays"), None);
        assert_eq!(scaling_without_reason("load 731: on weekdays: 9 replicas"), None);
    }
}
