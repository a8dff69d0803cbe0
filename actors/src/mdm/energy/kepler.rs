//! Parser for the node and pod metrics of Kepler, an energy exporter for Kubernetes, in the Prometheus text
//! format.
//!
//! Kepler has two generations of metrics. Both are parsed into the same result:
//!
//! | | of the node | of a pod |
//! |---|---|---|
//! | from 0.10 | `kepler_node_cpu_joules_total`, by `zone`: a register of the hardware | `kepler_pod_cpu_joules_total`, by `zone`; `kepler_pod_gpu_joules_total` |
//! | before | `kepler_node_{package,dram,other,gpu}_joules_total`, by `mode` | `kepler_container_joules_total`, `mode="dynamic"` |
//!
//! A zone is a part of the hardware with its own energy counter. Zones overlap: `psys` covers everything the
//! CPU can measure, and `core` and `uncore` are parts of `package`.

use std::collections::BTreeMap;
use std::io::BufRead;

use codeco_protocol::units::MicroJoules;

use super::counter::CounterKind;
use super::meter::{PodName, Zone};

/// Maximum size of a response, in bytes.
pub const BODY_MAX: u64 = 32 << 20;
/// Maximum length of a line, in bytes.
const LINE_MAX: u64 = 16 << 10;
/// Maximum number of labels on a line.
const LABELS_MAX: usize = 32;
/// Maximum number of zones per node, and of counters per pod.
const COUNTERS_MAX: usize = 128;

const NODE: &str = "kepler_node_cpu_joules_total";
const POD: &str = "kepler_pod_cpu_joules_total";
const POD_GPU: &str = "kepler_pod_gpu_joules_total";
const LEGACY_CONTAINER: &str = "kepler_container_joules_total";
/// The node metrics of Kepler before 0.10 ("legacy"), each with its zone.
const LEGACY_NODE: [(&str, &str); 4] = [
    ("kepler_node_package_joules_total", "package"),
    ("kepler_node_dram_joules_total", "dram"),
    ("kepler_node_other_joules_total", "other"),
    ("kepler_node_gpu_joules_total", "gpu"),
];

/// Zones of hwmon sensors, of which the first that exists stands for the node. The order is that of
/// `PrimaryEnergyZone` in Kepler's `internal/device/hwmon_power_meter.go`.
const HWMON_ZONES: [&str; 10] =
    ["socket", "cpu", "core", "ppt", "ppt0", "ppt1", "core_power", "io_power", "soc", "platform"];

/// The reason for rejecting a response. No part of a rejected response is used.
#[derive(Debug, thiserror::Error)]
pub enum KeplerError {
    /// The response could not be read to the end.
    #[error("the answer broke off: {0}")]
    Broken(#[from] std::io::Error),
    /// A line is malformed.
    #[error("line {line} of the answer: {problem}")]
    Line {
        /// Line number, starting at 1.
        line: usize,
        /// Description of the value found and the value expected.
        problem: String,
    },
    /// The response has no energy metric for the node.
    #[error(
        "the answer has neither {NODE} nor, for Kepler before 0.10, kepler_node_package_joules_total: is it Kepler's, \
         and can it read the node's energy?"
    )]
    NoEnergy,
}

/// The counters parsed from one response.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Exposition {
    /// The node's zones, which do not overlap.
    pub zones: Vec<Zone>,
    /// Counters of the requested pods, keyed by zone and container.
    pub pods: BTreeMap<PodName, BTreeMap<String, MicroJoules>>,
    /// True if the response has any pod metrics.
    pub has_pods: bool,
}

/// Parses a response line by line. `wanted` selects pods. `largest` returns the maximum value of a zone's
/// register, given the last component of the zone's path, such as `intel-rapl:0`.
///
/// # Errors
/// [`KeplerError`].
pub fn read_kepler(
    mut answer: impl BufRead,
    wanted: impl Fn(&PodName) -> bool,
    largest: impl Fn(&str) -> Option<MicroJoules>,
) -> Result<Exposition, KeplerError> {
    let mut found = Exposition::default();
    // The keys of a pod's counters and of `zones` are pairs: the zone type, then a name that is unique within
    // the pod or node.
    let mut pods: BTreeMap<PodName, BTreeMap<(String, String), MicroJoules>> = BTreeMap::new();
    let mut zones: BTreeMap<(String, String), Zone> = BTreeMap::new();
    let mut bytes = Vec::new();
    for line in 1.. {
        bytes.clear();
        let read = std::io::Read::take(&mut answer, LINE_MAX).read_until(b'\n', &mut bytes)?;
        if read == 0 {
            break;
        }
        let error_here = |line_error: String| KeplerError::Line { line, problem: line_error };
        if read as u64 == LINE_MAX {
            return Err(error_here(format!("longer than {LINE_MAX} bytes")));
        }
        let Some(sample) = Sample::read(&bytes).map_err(error_here)? else { continue };
        match sample.name {
            NODE => {
                let (zone, path) = (sample.label("zone"), sample.label("path"));
                let path = path.rsplit('/').next().unwrap_or_default();
                let kind = if path.starts_with("aggregated-") {
                    CounterKind::SumOfRegisters
                } else {
                    CounterKind::Register(largest(path))
                };
                let name = format!("{zone} {path}");
                zones.insert((zone_type(&zone), name.clone()), Zone { name, value: sample.value, kind });
            }
            POD | POD_GPU | LEGACY_CONTAINER => {
                found.has_pods = true;
                let namespace_label =
                    if sample.name == LEGACY_CONTAINER { "container_namespace" } else { "pod_namespace" };
                let pod =
                    PodName { namespace: sample.label(namespace_label), name: sample.label("pod_name") };
                // Kepler before 0.10 also attributes a share of the node's idle power to each container.
                if sample.label("mode") == "idle" || !wanted(&pod) {
                    continue;
                }
                let (zone, part) = if sample.name == POD_GPU {
                    ("gpu".to_owned(), sample.label("gpu"))
                } else {
                    (sample.label("zone"), sample.label("container_id"))
                };
                let counters = pods.entry(pod).or_default();
                // A pod that has just ended may be listed twice, with different `state` labels.
                let highest = counters.entry((zone_type(&zone), zone + &part)).or_default();
                *highest = sample.value.max(*highest);
                if counters.len() > COUNTERS_MAX {
                    return Err(error_here(format!("more than {COUNTERS_MAX} counters of one pod")));
                }
            }
            _ => {
                let Some((_, zone)) = LEGACY_NODE.iter().find(|(name, _)| *name == sample.name) else {
                    continue;
                };
                // From 0.11 on, GPUs have the label `gpu` in place of `package`.
                let device = sample.label("package") + &sample.label("gpu");
                let name = format!("{zone} {device} {}", sample.label("mode"));
                let counted = Zone { name: name.clone(), value: sample.value, kind: CounterKind::FromZero };
                zones.insert(((*zone).to_owned(), name), counted);
            }
        }
        if zones.len() > COUNTERS_MAX {
            return Err(error_here(format!("more than {COUNTERS_MAX} zones of the node")));
        }
    }
    if zones.is_empty() {
        return Err(KeplerError::NoEnergy);
    }
    // Zones overlap: use `psys` alone if it is present, else the top-level zones. `core` and `uncore` never
    // count.
    let has = |zone: &str| zones.keys().any(|(part, _)| part == zone);
    let has_psys = has("psys");
    // Without RAPL, zones have the names of their sensors, and nothing says which of them overlap.
    let sensor = if has_psys || has("package") || has("") {
        None
    } else {
        let any =
            zones.keys().map(|(part, _)| part.as_str()).find(|part| !["dram", "other", "gpu"].contains(part));
        HWMON_ZONES.into_iter().find(|zone| has(zone)).or(any).map(str::to_owned)
    };
    let is_included = |part: &str| match part {
        "psys" => true,
        "package" | "dram" | "other" | "gpu" => !has_psys,
        _ if sensor.as_deref() == Some(part) => true,
        // Container counters before 0.10 have no zone, and always count.
        other => other.is_empty(),
    };
    found.zones =
        zones.into_iter().filter(|((part, _), _)| is_included(part)).map(|(_, zone)| zone).collect();
    let included_counters = |counters: BTreeMap<(String, String), MicroJoules>| {
        counters
            .into_iter()
            .filter(|((part, _), _)| is_included(part))
            .map(|((_, key), value)| (key, value))
            .collect()
    };
    found.pods = pods.into_iter().map(|(pod, counters)| (pod, included_counters(counters))).collect();
    Ok(found)
}

/// Returns the zone's name without its socket number: `package-1` becomes `package`.
fn zone_type(zone: &str) -> String {
    let is_number = |text: &str| !text.is_empty() && text.chars().all(|c| c.is_ascii_digit());
    let name = zone.rsplit_once('-').filter(|(_, end)| is_number(end)).map_or(zone, |(name, _)| name);
    name.to_lowercase()
}

/// One line: `name{label="value",…} value`, with an optional timestamp.
struct Sample<'a> {
    name: &'a str,
    labels: Vec<(&'a str, String)>,
    value: MicroJoules,
}

impl<'a> Sample<'a> {
    /// Parses a line. Returns `None` for comments and unrelated metrics.
    fn read(line: &'a [u8]) -> Result<Option<Self>, String> {
        let is_relevant = |line: &[u8]| {
            line.starts_with(b"kepler_node_")
                || line.starts_with(b"kepler_pod_")
                || line.starts_with(b"kepler_container_")
        };
        if !is_relevant(line) {
            return Ok(None);
        }
        let line = std::str::from_utf8(line).map_err(|_| "not UTF-8".to_owned())?.trim();
        let end = line.find(['{', ' ']).ok_or("a name without a value")?;
        let (name, mut rest) = line.split_at(end);
        if !name.ends_with("_joules_total") {
            return Ok(None);
        }
        let mut labels = Vec::new();
        if let Some(inside) = rest.strip_prefix('{') {
            rest = inside;
            loop {
                rest = rest.trim_start_matches([',', ' ']);
                if let Some(after) = rest.strip_prefix('}') {
                    rest = after;
                    break;
                }
                let (label, after) = rest.split_once("=\"").ok_or("labels that do not end")?;
                let (value, after) = quoted(after).ok_or("a label whose quotes do not end")?;
                labels.push((label.trim(), value));
                rest = after;
                if labels.len() > LABELS_MAX {
                    return Err(format!("more than {LABELS_MAX} labels"));
                }
            }
        }
        let number = rest.split_whitespace().next().unwrap_or_default();
        let value = joules(number).ok_or_else(|| format!("{name} is {number:?}, expected joules"))?;
        Ok(Some(Self { name, labels, value }))
    }

    /// Returns a label's value; empty if the label is absent, as in Prometheus.
    fn label(&self, name: &str) -> String {
        self.labels
            .iter()
            .find(|(label_name, _)| *label_name == name)
            .map_or_default(|(_, value)| value.clone())
    }
}

/// Returns the unescaped text up to the closing quote, and the rest of the input.
fn quoted(text: &str) -> Option<(String, &str)> {
    let mut value = String::new();
    let mut characters = text.char_indices();
    while let Some((index, character)) = characters.next() {
        match character {
            '"' => return Some((value, &text[index + 1..])),
            '\\' => value.push(match characters.next()?.1 {
                'n' => '\n',
                other => other,
            }),
            other => value.push(other),
        }
    }
    None
}

/// Parses a value in joules. Kepler counts whole micro- or millijoules but prints joules; rounding recovers
/// the exact count up to nine billion joules.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
fn joules(text: &str) -> Option<MicroJoules> {
    let value: f64 = text.parse().ok()?;
    // Values from 1e13 joules on are refused, so that the microjoules fit into a `u64`.
    (0.0..1e13).contains(&value).then(|| MicroJoules((value * 1e6).round() as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Exposition, String> {
        let largest = |zone: &str| (zone == "intel-rapl:0").then_some(MicroJoules(262_143_328_850));
        read_kepler(text.as_bytes(), |pod| pod.namespace == "shop", largest).map_err(|e| e.to_string())
    }

    fn pod(name: &str) -> PodName {
        PodName { namespace: "shop".into(), name: name.into() }
    }

    #[test]
    fn current_format_is_parsed_without_counting_zones_twice() {
        let found = read(
            r#"# HELP kepler_node_cpu_joules_total Energy consumption of cpu at node level in joules
# TYPE kepler_node_cpu_joules_total counter
kepler_node_cpu_joules_total{node_name="n",path="/sys/class/powercap/intel-rapl/intel-rapl:0",zone="package"} 1.234567890123e+06
kepler_node_cpu_joules_total{node_name="n",path="/sys/class/powercap/intel-rapl/intel-rapl:0:0",zone="core"} 1000
kepler_node_cpu_joules_total{node_name="n",path="/sys/class/powercap/intel-rapl/intel-rapl:0:1",zone="dram"} 2.5
kepler_node_cpu_watts{node_name="n",path="",zone="package"} 17
kepler_pod_cpu_joules_total{node_name="n",pod_id="1",pod_name="web",pod_namespace="shop",state="running",zone="package"} 10.000001
kepler_pod_cpu_joules_total{node_name="n",pod_id="1",pod_name="web",pod_namespace="shop",state="running",zone="core"} 9
kepler_pod_cpu_joules_total{node_name="n",pod_id="1",pod_name="web",pod_namespace="shop",state="running",zone="dram"} 1
kepler_pod_cpu_joules_total{node_name="n",pod_id="1",pod_name="web",pod_namespace="shop",state="terminated",zone="dram"} 2
kepler_pod_cpu_joules_total{node_name="n",pod_id="2",pod_name="dns",pod_namespace="kube-system",state="running",zone="package"} 77
"#,
        )
        .unwrap();
        let zones: Vec<(u64, CounterKind)> =
            found.zones.iter().map(|zone| (zone.value.0, zone.kind)).collect();
        let package = CounterKind::Register(Some(MicroJoules(262_143_328_850)));
        // `dram`, then `package`; `core` is part of the latter.
        assert_eq!(zones, [(2_500_000, CounterKind::Register(None)), (1_234_567_890_123, package)]);
        let counted: Vec<u64> = found.pods[&pod("web")].values().map(|energy| energy.0).collect();
        assert_eq!(counted, [2_000_000, 10_000_001], "to the microjoule, and an ended pod once");
        assert_eq!(found.pods.len(), 1, "pods of others do not matter");
    }

    #[test]
    fn psys_zone_replaces_the_zones_it_covers() {
        let found = read(
            "kepler_node_cpu_joules_total{zone=\"package-0\",path=\"a\"} 5\nkepler_node_cpu_joules_total{zone=\"psys\",path=\"b\"} 9\n",
        );
        assert_eq!(found.unwrap().zones.iter().map(|zone| zone.value.0).collect::<Vec<_>>(), [9_000_000]);
    }

    #[test]
    fn one_hwmon_sensor_and_every_gpu_count() {
        let joules =
            |text: &str| read(text).unwrap().zones.iter().map(|zone| zone.value.0 / 1_000_000).sum::<u64>();
        let board = r#"kepler_node_cpu_joules_total{path="/sys/class/hwmon/hwmon1",zone="soc"} 7
kepler_node_cpu_joules_total{path="/sys/class/hwmon/hwmon1",zone="ppt"} 20
kepler_pod_cpu_joules_total{pod_name="web",pod_namespace="shop",zone="soc"} 1
kepler_pod_cpu_joules_total{pod_name="web",pod_namespace="shop",zone="ppt"} 3
"#;
        assert_eq!(joules(board), 20);
        assert_eq!(
            read(board).unwrap().pods[&pod("web")].values().map(|energy| energy.0).sum::<u64>(),
            3_000_000
        );
        assert_eq!(
            joules("kepler_node_cpu_joules_total{zone=\"vdd_in\"} 5\n"),
            5,
            "a sensor of an unknown name"
        );
        let gpus = r#"kepler_node_gpu_joules_total{gpu="0",gpu_uuid="a"} 100
kepler_node_gpu_joules_total{gpu="1",gpu_uuid="b"} 200
"#;
        assert_eq!(joules(&format!("{board}{gpus}")), 320);
    }

    #[test]
    fn legacy_format_is_parsed_too() {
        let found = read(
            r#"kepler_node_package_joules_total{instance="n",mode="dynamic",package="0",source="rapl"} 10
kepler_node_package_joules_total{instance="n",mode="idle",package="0",source="rapl"} 20
kepler_node_core_joules_total{instance="n",mode="dynamic",package="0",source="rapl"} 9
kepler_node_dram_joules_total{instance="n",mode="dynamic",package="0",source="rapl"} 3
kepler_node_platform_joules_total{instance="n",mode="dynamic",package="0",source="acpi"} 14
kepler_node_other_joules_total{instance="n",mode="dynamic",package="0",source="acpi"} 1
kepler_container_joules_total{container_id="a",container_name="c",container_namespace="shop",mode="dynamic",pod_name="web"} 1.5
kepler_container_joules_total{container_id="a",container_name="c",container_namespace="shop",mode="idle",pod_name="web"} 8
kepler_container_joules_total{container_id="b",container_name="d",container_namespace="shop",mode="dynamic",pod_name="web"} 2
"#,
        )
        .unwrap();
        // `package` (10 and 20), `dram` (3) and `other` (1) count; `core` and `platform` do not.
        assert_eq!(found.zones.iter().map(|zone| zone.value.0).sum::<u64>(), 34_000_000);
        assert_eq!(found.pods[&pod("web")].values().map(|energy| energy.0).sum::<u64>(), 3_500_000);
    }

    #[test]
    fn malformed_responses_are_rejected_with_a_precise_error() {
        for (text, expected) in [
            ("", "neither kepler_node_cpu_joules_total nor"),
            ("<html>Not found</html>\n", "is it Kepler's"),
            (
                "\nkepler_node_cpu_joules_total{zone=\"package\"} NaN\n",
                "line 2 of the answer: kepler_node_cpu",
            ),
            ("kepler_node_cpu_joules_total{zone=\"package\"} -1\n", "is \"-1\", expected joules"),
            ("kepler_node_cpu_joules_total{zone=\"package\n", "quotes do not end"),
            ("kepler_node_cpu_joules_total{zone\n", "labels that do not end"),
            ("kepler_pod_cpu_joules_total", "a name without a value"),
            (&format!("kepler_pod_{}", "x".repeat(100_000)), "longer than 16384 bytes"),
        ] {
            let error = read(text).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        let many: String =
            (0..200).map(|n| format!("kepler_node_cpu_joules_total{{zone=\"package-{n}\"}} 1\n")).collect();
        assert!(read(&many).unwrap_err().contains("more than 128 zones"));
    }
}
