//! Turns a kubelet's samples of a pod, and the pod's status, into readings. Uses no client and no clock.
//!
//! The metrics are defined in Kubernetes' pkg/kubelet/metrics/collectors/resource_metrics.go.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::BTreeMap;
use std::time::Duration;

use codeco_protocol::units::{BootTime, Bytes, Micros, WallTime};
use codeco_protocol::usage::Reading;
use k8s_openapi::api::core::v1::{ContainerState, Pod};

const CPU: &str = "pod_cpu_usage_seconds_total";
const MEMORY: &str = "pod_memory_working_set_bytes";

/// The kubelet's latest figures of a pod.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Sample {
    /// The CPU time, and the time at which it was measured.
    cpu: Option<(Micros, WallTime)>,
    working_set: Option<Bytes>,
}

/// Returns the samples in a kubelet's metrics, by namespace and pod.
pub(super) fn samples_of(text: &str) -> BTreeMap<(&str, &str), Sample> {
    let mut samples: BTreeMap<_, Sample> = BTreeMap::new();
    for line in text.lines().filter_map(Line::parse) {
        let sample = samples.entry((line.namespace, line.pod)).or_default();
        if line.metric == CPU {
            sample.cpu = Some((line.value.into(), line.at));
        } else {
            sample.working_set = Some(Bytes(line.value.as_secs()));
        }
    }
    samples
}

/// A line `METRIC{namespace="…",pod="…"} VALUE MILLISECONDS` of one of the two metrics.
struct Line<'a> {
    metric: &'a str,
    namespace: &'a str,
    pod: &'a str,
    /// The number, as seconds. This conversion refuses all that is negative, infinite or too large.
    value: Duration,
    at: WallTime,
}

impl<'a> Line<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let (metric, rest) = line.split_once('{').filter(|(metric, _)| [CPU, MEMORY].contains(metric))?;
        let (labels, numbers) = rest.split_once("} ")?;
        let (value, at) = numbers.split_once(' ')?;
        // Names of pods and namespaces have no character that needs an escape.
        let label = |name: &str| {
            labels.split(',').find_map(|pair| pair.strip_prefix(name)?.strip_prefix("=\"")?.strip_suffix('"'))
        };
        Some(Self {
            metric,
            namespace: label("namespace")?,
            pod: label("pod")?,
            value: Duration::try_from_secs_f64(value.parse().ok()?).ok()?,
            at: WallTime(at.parse().ok()?),
        })
    }
}

/// The counters of one pod.
#[derive(Debug, Default)]
pub(super) struct PodMeter {
    /// The CPU time of the last sample with its time, and the reading that was made of it.
    last: Option<((Micros, WallTime), Reading)>,
    memory_kills: u64,
    /// For each container, the id of its latest instance that was killed for memory.
    killed: BTreeMap<String, Option<String>>,
}

impl PodMeter {
    /// Counts the kills that a pod's status shows for the first time. It shows none that a container has survived.
    pub(super) fn follow(&mut self, pod: &Pod) {
        let statuses =
            pod.status.iter().flat_map(|it| it.container_statuses.iter().chain(&it.init_container_statuses));
        for status in statuses.flatten() {
            let mut states = [&status.state, &status.last_state].into_iter().flatten();
            let latest_end = states.find_map(|state: &ContainerState| state.terminated.as_ref());
            if let Some(end) = latest_end.filter(|end| end.reason.as_deref() == Some("OOMKilled")) {
                let earlier = self.killed.insert(status.name.clone(), end.container_id.clone());
                self.memory_kills += u64::from(earlier.as_ref() != Some(&end.container_id));
            }
        }
    }

    /// Returns `None` for an incomplete sample. The kubelet reports zero for memory that it does not know yet.
    pub(super) fn read(&mut self, sample: &Sample, now: BootTime, wall_now: WallTime) -> Option<Reading> {
        let working_set = sample.working_set.filter(|memory| memory.0 > 0)?;
        let (used, sampled_at) = sample.cpu?;
        let age = Micros(wall_now.0.saturating_sub(sampled_at.0).saturating_mul(1_000));
        let mut reading = Reading {
            at: BootTime(now.0.saturating_sub(age.0)),
            cpu_time: used,
            working_set,
            memory_kills: Some(self.memory_kills),
            ..Reading::default()
        };
        if let Some(((earlier_used, earlier_sampled_at), earlier)) = self.last {
            // Without a control group for the pod, the kubelet adds up its containers, so a restart lowers the sum.
            reading.cpu_time = earlier.cpu_time.saturating_add(used.saturating_sub(earlier_used));
            reading.at =
                if sampled_at == earlier_sampled_at { earlier.at } else { reading.at.max(earlier.at) };
        }
        self.last = Some(((used, sampled_at), reading));
        Some(reading)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn sample(cpu_seconds: &str, memory: &str, at_ms: u64) -> Sample {
        let text = format!(
            "# HELP {CPU} [STABLE] Cumulative cpu time\n\
             container_cpu_usage_seconds_total{{container=\"a\",namespace=\"n\",pod=\"p\"}} 77 {at_ms}\n\
             {CPU}{{namespace=\"n\",pod=\"p\"}} {cpu_seconds} {at_ms}\n\
             {CPU}{{namespace=\"other\",pod=\"p\"}} 99 {at_ms}\n\
             {MEMORY}{{namespace=\"n\",pod=\"p\"}} {memory} {at_ms}\n"
        );
        samples_of(&text)[&("n", "p")]
    }

    #[test]
    fn reading_has_the_time_of_its_sample_and_a_counter_that_never_falls() {
        let mut meter = PodMeter::default();
        let mut read = |sample: Sample, now_ms: u64| {
            let reading = meter.read(&sample, BootTime(now_ms * 1_000 + 7), WallTime(now_ms + 50_000))?;
            Some((reading.at.0 / 1_000, reading.cpu_time.0 / 1_000, reading.working_set.0))
        };
        assert_eq!(read(sample("0", "0", 50_000), 100), None);
        assert_eq!(read(sample("NaN", "1", 50_000), 100), None);
        assert_eq!(read(sample("1.5", "1.048576e+06", 51_000), 4_000), Some((1_000, 1_500, 1 << 20)));
        assert_eq!(read(sample("1.5", "9", 51_000), 9_000), Some((1_000, 1_500, 9)));
        assert_eq!(read(sample("0.25", "9", 61_000), 12_000), Some((11_000, 1_500, 9)));
        assert_eq!(read(sample("1", "9", 71_000), 22_000), Some((21_000, 2_250, 9)));
    }

    #[test]
    fn each_kill_for_memory_counts_once() {
        let mut meter = PodMeter::default();
        for (field, id, reason, kills) in [
            ("state", "1", "OOMKilled", 1),
            ("lastState", "1", "OOMKilled", 1),
            ("lastState", "2", "Error", 1),
            ("lastState", "3", "OOMKilled", 2),
        ] {
            let end = json!({"terminated": {"containerID": id, "reason": reason, "exitCode": 137}});
            let pod = json!({"status": {"containerStatuses": [{"name": "a", field: end}]}});
            meter.follow(&crate::kubernetes::from_json(pod).unwrap());
            assert_eq!(meter.memory_kills, kills);
        }
    }
}
