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
const OTHERS: [&str; 4] = ["kubectl", "kube-controller-manager", "kube-scheduler", "kwok"];

/// The relevant fields of an audit log entry.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Line {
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

/// Parses an audit log timestamp (UTC, six fractional digits) into microseconds since the epoch.
fn micros(text: &str) -> Option<u64> {
    let (day, time) = text.trim_end_matches('Z').split_once('T')?;
    let mut date = day.split('-').map(|part| part.parse::<u64>().ok());
    let (year, month, day) = (date.next()??, date.next()??, date.next()??);
    let mut clock = time.split(':');
    let (hours, minutes) = (clock.next()?.parse::<u64>().ok()?, clock.next()?.parse::<u64>().ok()?);
    let (seconds, fraction) = clock.next()?.split_once('.')?;
    // Days since the epoch, by Hinnant's algorithm.
    let (year, shifted) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    let days = year * 365 + year / 4 - year / 100 + year / 400 + (153 * shifted + 2) / 5 + day - 719_469;
    let seconds = ((days * 24 + hours) * 60 + minutes) * 60 + seconds.parse::<u64>().ok()?;
    Some(seconds * 1_000_000 + format!("{fraction:0<6}").get(..6)?.parse::<u64>().ok()?)
}

impl PodLog {
    /// Reads the audit log of an API server, skipping a line that is still being written.
    ///
    /// # Errors
    /// [`TestError::File`].
    pub fn read(path: &Path) -> Result<Self, TestError> {
        let text = std::fs::read_to_string(path).map_err(TestError::file(path))?;
        let mut all: Vec<(u64, String, PodEvent)> = text
            .lines()
            .filter(|line| line.contains("\"pods\""))
            .filter_map(|line| serde_json::from_str::<Line>(line).ok())
            .filter_map(|line| {
                let event = event_of(&line)?;
                let ObjectRef { namespace, name, .. } = &line.object_ref;
                Some((micros(&line.stage_timestamp)?, format!("{namespace}/{name}"), event))
            })
            .collect();
        all.sort_by_key(|(at, ..)| *at);
        Ok(Self(all))
    }

    /// Pods whose deletion agents have requested, starting at event index `from`.
    #[must_use]
    pub fn ended_since(&self, from: usize) -> BTreeSet<String> {
        let since = self.0.iter().skip(from);
        since
            .filter(|(.., event)| *event == PodEvent::DeleteRequested)
            .map(|(_, pod, _)| pod.clone())
            .collect()
    }

    /// Finds our pods that did not fit on their node when they were created. Each node has `cpu`. Each
    /// foreign pod takes `foreign`, and counts once it has been bound for `lag` microseconds.
    #[must_use]
    pub fn overcommitted(&self, cpu: MilliCpu, foreign: MilliCpu, lag: u64) -> Vec<String> {
        // By pod: its node, its CPU request and, for a foreign pod, the time of binding.
        let mut there: BTreeMap<&str, (&str, MilliCpu, Option<u64>)> = BTreeMap::new();
        let mut found = Vec::new();
        for (at, pod, event) in &self.0 {
            match event {
                PodEvent::Created { node, cpu: wanted } => {
                    there.insert(pod, (node, *wanted, None));
                    let is_known = |since: &Option<u64>| since.is_none_or(|since| since + lag <= *at);
                    let known = there.values().filter(|(on, _, since)| on == node && is_known(since));
                    let taken: u64 = known.map(|(_, taken, _)| taken.0).sum();
                    if taken > cpu.0 {
                        found.push(format!("{pod} on {node}: {taken}m of {cpu}"));
                    }
                }
                PodEvent::Bound { node } => {
                    there.insert(pod, (node, foreign, Some(*at)));
                }
                PodEvent::Gone => {
                    there.remove(pod.as_str());
                }
                PodEvent::DeleteRequested => {}
            }
        }
        found
    }
}

fn event_of(line: &Line) -> Option<PodEvent> {
    if !(200..300).contains(&line.response_status.code) || line.object_ref.resource != "pods" {
        return None;
    }
    let is_ours = !OTHERS.iter().any(|other| line.user_agent.starts_with(other));
    let body = &line.request_object;
    match (line.verb.as_str(), line.object_ref.subresource.as_str()) {
        ("patch", "") if line.uri.contains("fieldManager=codeco") && line.response_status.code == 201 => {
            let containers = body["spec"]["containers"].as_array()?.iter();
            let cpu = containers.filter_map(|c| c["resources"]["requests"]["cpu"].as_str());
            let cpu = cpu.filter_map(|text| MilliCpu::parse_quantity(text).ok()).map(|cpu| cpu.0).sum();
            Some(PodEvent::Created {
                node: body["spec"]["nodeName"].as_str()?.to_owned(),
                cpu: MilliCpu(cpu),
            })
        }
        ("create", "binding") => Some(PodEvent::Bound { node: body["target"]["name"].as_str()?.to_owned() }),
        ("patch", "status") if line.user_agent.starts_with("kubectl") => Some(PodEvent::Gone),
        ("delete", "") if is_ours => Some(PodEvent::DeleteRequested),
        ("delete", "") if body["gracePeriodSeconds"] == 0 => Some(PodEvent::Gone),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_of_a_log_is_that_of_the_epoch() {
        assert_eq!(micros("1970-01-02T00:00:01.500000Z"), Some(86_401_500_000));
        assert_eq!(micros("2026-03-01T00:00:00.000001Z"), Some(1_772_323_200_000_001));
        assert_eq!(micros("yesterday"), None);
    }

    #[test]
    fn promise_beyond_what_was_known_to_be_free_is_found_and_one_made_before_is_none() {
        let made = |node: &str| PodEvent::Created { node: node.into(), cpu: MilliCpu(600) };
        let bound = PodEvent::Bound { node: "a".into() };
        let log = |events: Vec<(u64, &str, PodEvent)>| {
            PodLog(events.into_iter().map(|(at, pod, event)| (at, pod.to_owned(), event)).collect())
        };
        let of = |log: &PodLog| log.overcommitted(MilliCpu(1_000), MilliCpu(500), 10).len();
        assert_eq!(of(&log(vec![(1, "f", bound.clone()), (5, "p", made("a"))])), 0, "nobody knew of it yet");
        assert_eq!(of(&log(vec![(1, "f", bound.clone()), (50, "p", made("a"))])), 1);
        assert_eq!(of(&log(vec![(1, "f", bound.clone()), (50, "p", made("b"))])), 0);
        assert_eq!(of(&log(vec![(1, "f", bound), (2, "f", PodEvent::Gone), (50, "p", made("a"))])), 0);
        assert_eq!(of(&log(vec![(1, "p", made("a")), (2, "q", made("a"))])), 1);
    }
}
