//! Reads pod events from an API server's audit log: which client created, bound or deleted each pod, and
//! whether a node was ever overcommitted.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use codeco_protocol::api::Quantity as _;
use codeco_protocol::units::MilliCpu;
use serde::Deserialize;
use serde_json::Value;

use crate::TestError;

/// User agents of programs other than CODECO.
const FOREIGN_USER_AGENTS: [&str; 4] = ["kubectl", "kube-controller-manager", "kube-scheduler", "kwok"];

/// The relevant fields of an audit log entry.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct AuditEntry {
    verb: String,
    #[serde(rename = "requestURI")]
    uri: String,
    #[serde(default)]
    user_agent: String,
    #[serde(default)]
    object_ref: ObjectRef,
    #[serde(default)]
    response_status: Status,
    #[serde(default)]
    request_object: Value,
    stage_timestamp: String,
}

#[derive(Debug, Default, Deserialize)]
struct ObjectRef {
    #[serde(default)]
    resource: String,
    #[serde(default)]
    subresource: String,
    #[serde(default)]
    namespace: String,
    #[serde(default)]
    name: String,
}

#[derive(Debug, Default, Deserialize)]
struct Status {
    #[serde(default)]
    code: u16,
}

/// An event in the life of a pod.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PodEvent {
    /// An agent created the pod on a node.
    Created {
        /// The node.
        node: String,
        /// The pod's CPU request.
        cpu: MilliCpu,
    },
    /// kube-scheduler bound a foreign pod to a node.
    Bound {
        /// The node.
        node: String,
    },
    /// An agent requested the pod's deletion.
    DeleteRequested,
    /// The pod is gone, or none of its containers runs any more.
    Gone,
}

/// Pod events in response order: microseconds since the epoch, `NAMESPACE/NAME` of the pod, and the event.
#[derive(Debug, Default)]
pub struct PodLog(pub Vec<(u64, String, PodEvent)>);

/// Parses an audit log timestamp into microseconds since the epoch.
fn micros(text: &str) -> Option<u64> {
    u64::try_from(text.parse::<k8s_openapi::jiff::Timestamp>().ok()?.as_microsecond()).ok()
}

impl PodLog {
    /// Reads the audit log of an API server, skipping a line that is still being written.
    ///
    /// # Errors
    /// [`TestError::File`].
    pub fn read(path: &Path) -> Result<Self, TestError> {
        let text = std::fs::read_to_string(path).map_err(TestError::file(path))?;
        let mut events: Vec<(u64, String, PodEvent)> = text
            .lines()
            .filter(|line| line.contains("\"pods\""))
            .filter_map(|line| serde_json::from_str::<AuditEntry>(line).ok())
            .filter_map(|line| {
                let event = event_of(&line)?;
                let ObjectRef { namespace, name, .. } = &line.object_ref;
                Some((micros(&line.stage_timestamp)?, format!("{namespace}/{name}"), event))
            })
            .collect();
        events.sort_by_key(|(at, ..)| *at);
        Ok(Self(events))
    }

    /// Pods whose deletion agents have requested, starting at event index `from`.
    #[must_use]
    pub fn delete_requested_since(&self, from: usize) -> BTreeSet<String> {
        let since = self.0.iter().skip(from);
        since
            .filter(|(.., event)| *event == PodEvent::DeleteRequested)
            .map(|(_, pod, _)| pod.clone())
            .collect()
    }

    /// Finds our pods that did not fit on their node when they were created. Each node has `capacity`. Each
    /// foreign pod requests `foreign_request`, and counts once it has been bound for `lag` microseconds.
    #[must_use]
    pub fn overcommitted(&self, capacity: MilliCpu, foreign_request: MilliCpu, lag: u64) -> Vec<String> {
        // By pod: its node, its CPU request and, for a foreign pod, the time of binding.
        let mut live_pods: BTreeMap<&str, (&str, MilliCpu, Option<u64>)> = BTreeMap::new();
        let mut violations = Vec::new();
        for (time, pod, event) in &self.0 {
            match event {
                PodEvent::Created { node, cpu: wanted } => {
                    live_pods.insert(pod, (node, *wanted, None));
                    // Our own pods count at once; a foreign pod counts after `lag`.
                    let is_known =
                        |bound_at: &Option<u64>| bound_at.is_none_or(|bound_at| bound_at + lag <= *time);
                    let known = live_pods
                        .values()
                        .filter(|(pod_node, _, bound_at)| pod_node == node && is_known(bound_at));
                    let taken: u64 = known.map(|(_, taken, _)| taken.0).sum();
                    if taken > capacity.0 {
                        violations.push(format!("{pod} on {node}: {taken}m of {capacity}"));
                    }
                }
                PodEvent::Bound { node } => {
                    live_pods.insert(pod, (node, foreign_request, Some(*time)));
                }
                PodEvent::Gone => {
                    live_pods.remove(pod.as_str());
                }
                PodEvent::DeleteRequested => {}
            }
        }
        violations
    }
}

/// Maps an audit entry to a pod event. Failed requests and other resources yield `None`.
fn event_of(entry: &AuditEntry) -> Option<PodEvent> {
    if !(200..300).contains(&entry.response_status.code) || entry.object_ref.resource != "pods" {
        return None;
    }
    let is_ours = !FOREIGN_USER_AGENTS.iter().any(|other| entry.user_agent.starts_with(other));
    let body = &entry.request_object;
    match (entry.verb.as_str(), entry.object_ref.subresource.as_str()) {
        // A server-side apply that created the pod.
        ("patch", "") if entry.uri.contains("fieldManager=codeco") && entry.response_status.code == 201 => {
            let containers = body["spec"]["containers"].as_array()?.iter();
            let cpu = containers.filter_map(|c| c["resources"]["requests"]["cpu"].as_str());
            let cpu = cpu.filter_map(|text| MilliCpu::parse_quantity(text).ok()).map(|cpu| cpu.0).sum();
            Some(PodEvent::Created {
                node: body["spec"]["nodeName"].as_str()?.to_owned(),
                cpu: MilliCpu(cpu),
            })
        }
        ("create", "binding") => Some(PodEvent::Bound { node: body["target"]["name"].as_str()?.to_owned() }),
        // A story marks the pod as failed, as a kubelet would.
        ("patch", "status") if entry.user_agent.starts_with("kubectl") => Some(PodEvent::Gone),
        ("delete", "") if is_ours => Some(PodEvent::DeleteRequested),
        // The final deletion by another program, after the containers have stopped.
        ("delete", "") if body["gracePeriodSeconds"] == 0 => Some(PodEvent::Gone),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn audit_timestamps_parse_to_epoch_microseconds() {
        assert_eq!(micros("1970-01-02T00:00:01.500000Z"), Some(86_401_500_000));
        assert_eq!(micros("2026-03-01T00:00:00.000001Z"), Some(1_772_323_200_000_001));
        assert_eq!(micros("yesterday"), None);
    }

    #[test]
    fn overcommitment_counts_foreign_pods_only_after_the_lag() {
        let created = |node: &str| PodEvent::Created { node: node.into(), cpu: MilliCpu(600) };
        let bound = PodEvent::Bound { node: "a".into() };
        let log = |events: Vec<(u64, &str, PodEvent)>| {
            PodLog(events.into_iter().map(|(at, pod, event)| (at, pod.to_owned(), event)).collect())
        };
        // Nodes have 1,000 millicores; a foreign pod takes 500 and counts after 10 µs. Our pods take 600.
        let violations = |log: &PodLog| log.overcommitted(MilliCpu(1_000), MilliCpu(500), 10).len();
        // Each event: time in microseconds, pod (`f` is foreign), and event.
        assert_eq!(
            violations(&log(vec![(1, "f", bound.clone()), (5, "p", created("a"))])),
            0,
            "the foreign pod is not known yet"
        );
        assert_eq!(violations(&log(vec![(1, "f", bound.clone()), (50, "p", created("a"))])), 1);
        assert_eq!(violations(&log(vec![(1, "f", bound.clone()), (50, "p", created("b"))])), 0);
        assert_eq!(
            violations(&log(vec![(1, "f", bound), (2, "f", PodEvent::Gone), (50, "p", created("a"))])),
            0
        );
        assert_eq!(violations(&log(vec![(1, "p", created("a")), (2, "q", created("a"))])), 1);
    }
}
