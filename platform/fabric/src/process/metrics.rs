//! Metrics in the text format of Prometheus.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric, MetricEncoder};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;

/// The type of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetricKind {
    /// Goes up and down.
    Gauge,
    /// Only goes up; its name gets the suffix `_total`.
    Counter,
}

/// Definition of a metric: one row of [`catalog`](super::catalog).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MetricSpec {
    /// Name, without the prefix `codeco_`.
    pub name: &'static str,
    /// Gauge or counter.
    pub kind: MetricKind,
    /// Names of the labels of each sample.
    pub labels: &'static [&'static str],
    /// The members that export it.
    pub exporters: &'static str,
    /// Help text.
    pub help: &'static str,
}

/// Labels and value of one sample.
type Sample = (Vec<(&'static str, String)>, f64);

impl MetricSpec {
    /// Returns the name under which Prometheus stores the metric.
    #[must_use]
    pub fn exported_name(&self) -> String {
        format!("codeco_{}{}", self.name, if self.kind == MetricKind::Counter { "_total" } else { "" })
    }

    /// The metric with these samples.
    #[must_use]
    pub fn with(self, samples: Vec<Sample>) -> Metric {
        debug_assert!(
            samples.iter().all(|(labels, _)| labels.iter().map(|(name, _)| name).eq(self.labels)),
            "samples of {} have the labels that the catalog lists",
            self.name
        );
        Metric { spec: self, samples }
    }

    /// The metric with one sample without labels.
    #[must_use]
    pub fn value(self, value: f64) -> Metric {
        self.with(vec![(Vec::new(), value)])
    }
}

/// One metric with its samples.
#[derive(Debug, Clone, PartialEq)]
pub struct Metric {
    /// Its definition.
    pub spec: MetricSpec,
    /// A sample without labels is the only one.
    samples: Vec<Sample>,
}

impl Metric {
    /// Returns the labels and value of each sample.
    #[must_use]
    pub fn samples(&self) -> &[Sample] {
        &self.samples
    }
}

/// Adds the labels `fleet` and, on a node, `cluster` to every sample that has none of that name.
#[must_use]
pub fn with_external_labels(samples: Samples, fleet: Option<String>, cluster: Option<String>) -> Samples {
    let Some(fleet) = fleet else { return samples };
    let external: Vec<_> =
        [("fleet", fleet)].into_iter().chain(cluster.map(|name| ("cluster", name))).collect();
    std::sync::Arc::new(move || {
        let mut metrics = samples();
        for metric in &mut metrics {
            let missing = external.iter().filter(|(name, _)| !metric.spec.labels.contains(name));
            metric.samples.iter_mut().for_each(|(labels, _)| labels.extend(missing.clone().cloned()));
        }
        metrics
    })
}

/// Checks the value of `--fleet`. Label values are exported without escaping.
///
/// # Errors
/// [`ConfigError::Value`](super::ConfigError::Value).
pub fn fleet_name(text: Option<&str>) -> Result<Option<String>, super::ConfigError> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    match text {
        Some(name) if !(1..=63).contains(&name.len()) || !name.chars().all(is_plain) => {
            let expected = "1 to 63 letters, digits and the signs - _ .".to_owned();
            Err(super::ConfigError::Value { field: "fleet", found: format!("{name:?}"), expected })
        }
        name => Ok(name.map(str::to_owned)),
    }
}

/// Collects the current metrics when called.
pub type Samples = std::sync::Arc<dyn Fn() -> Vec<Metric> + Send + Sync>;

struct Source(Samples);

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Source")
    }
}

impl Collector for Source {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        for metric in (self.0)() {
            // The throwaway values only serve to name the library's metric type.
            let kind = match metric.spec.kind {
                MetricKind::Gauge => ConstGauge::new(0.0_f64).metric_type(),
                MetricKind::Counter => ConstCounter::new(0.0_f64).metric_type(),
            };
            let mut descriptor = encoder.encode_descriptor(metric.spec.name, metric.spec.help, None, kind)?;
            for (labels, value) in &metric.samples {
                if labels.is_empty() {
                    encode(metric.spec.kind, *value, descriptor)?;
                    break;
                }
                encode(metric.spec.kind, *value, descriptor.encode_family(labels)?)?;
            }
        }
        Ok(())
    }
}

fn encode(kind: MetricKind, value: f64, encoder: MetricEncoder<'_>) -> fmt::Result {
    match kind {
        MetricKind::Gauge => ConstGauge::new(value).encode(encoder),
        MetricKind::Counter => ConstCounter::new(value).encode(encoder),
    }
}

/// The metrics as text.
#[must_use]
pub fn render(samples: &Samples) -> String {
    let mut registry = Registry::with_prefix("codeco");
    registry.register_collector(Box::new(Source(samples.clone())));
    let mut text = String::new();
    // Writing to a string cannot fail; a failing encoder leaves what it has written.
    let _ = prometheus_client::encoding::text::encode(&mut text, &registry);
    text
}

/// Converts OpenMetrics to the older text format, which `promtool check metrics` and many scripts read. In
/// that format a counter's name has the `_total` suffix in comment lines too.
pub(super) fn classic(text: &str) -> String {
    let is_counter = |name: &str| text.contains(&format!("# TYPE {name} counter\n"));
    let mut classic = String::with_capacity(text.len());
    for line in text.lines().filter(|line| *line != "# EOF" && !line.starts_with("# UNIT ")) {
        // A `HELP` or `TYPE` line is its keyword, the metric's name and the rest. Only those of counters are
        // rewritten.
        let comment = ["# HELP ", "# TYPE "].iter().find_map(|word| Some((*word, line.strip_prefix(word)?)));
        match comment.and_then(|(word, rest)| Some((word, rest.split_once(' ')?))) {
            Some((word, (name, rest))) if is_counter(name) => {
                classic.extend([word, name, "_total ", rest, "\n"]);
            }
            _ => classic.extend([line, "\n"]),
        }
    }
    classic
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process::catalog;

    #[test]
    fn metrics_are_rendered_with_type_labels_and_suffix() {
        let samples: Samples = std::sync::Arc::new(|| {
            vec![
                catalog::LINKS.value(3.0),
                catalog::TRANSPORT_REFUSALS.with(vec![(vec![("reason", "foreign-ca".into())], 2.0)]),
            ]
        });
        let text = render(&samples);
        assert!(text.contains("# TYPE codeco_links gauge"), "{text}");
        assert!(text.contains("codeco_links 3.0"), "{text}");
        assert!(text.contains("codeco_transport_refusals_total{reason=\"foreign-ca\"} 2.0"), "{text}");
        let classic = classic(&text);
        assert!(classic.contains("# TYPE codeco_transport_refusals_total counter\n"), "{classic}");
        assert!(classic.contains("# TYPE codeco_links gauge\n") && !classic.contains("EOF"), "{classic}");
    }
}
