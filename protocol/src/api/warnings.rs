//! Warnings about manifest values that are valid but probably unintended. They cannot be errors, because
//! released versions accepted them.

use serde_json::{Map, Value};

use super::manifest::{CodecoApp, ServiceSpec};
use super::pod::PodSpec;
use super::quantity::{Quantity as _, milli_bandwidth_warning};
use super::read::pod_fields;
use crate::units::{Bytes, Micros, MilliCpu};

/// Maximum number of warnings per service.
const WARNINGS_MAX: usize = 16;
/// A request of at least this many cores was probably meant as millicores.
const CORES_DOUBTFUL: u64 = 100;
/// No program runs in less memory than this.
const MEMORY_DOUBTFUL: Bytes = Bytes(1 << 16);
/// A unitless delay of at least this many seconds was probably meant as milliseconds.
const DELAY_DOUBTFUL: Micros = Micros::from_secs(5);
/// Pod spec fields that placement ignores, each with its CODECO equivalent.
const NOT_PLACED_BY: [(&str, &str); 3] = [
    ("topologySpreadConstraints", "use placement.spread"),
    ("resources", "give each container its requests"),
    ("replicas", "use placement.replicas"),
];

impl CodecoApp {
    /// Returns one warning for each field without effect and for each value that is probably a mistake.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let of_service = |service: &ServiceSpec| {
            let idle = service.pod_spec.ignored_affinity_paths([&service.service_name, &self.metadata.name]);
            let idle = idle.iter().map(|field| {
                format!("{field} counts for nothing in placement; use placement.spread, or a channel")
            });
            let all =
                [idle.collect(), fields(&service.pod_spec), amounts(&service.pod_spec), channels(service)]
                    .concat();
            let named = |warning| format!("service {}: {warning}", service.service_name);
            all.into_iter().take(WARNINGS_MAX).map(named).collect::<Vec<_>>()
        };
        self.spec.services.iter().flat_map(of_service).collect()
    }
}

fn fields(pod: &PodSpec) -> Vec<String> {
    let is_set = |field: &str| pod.other.get(field).is_some_and(is_filled);
    let unplaced = NOT_PLACED_BY.iter().filter(|(field, _)| is_set(field));
    let mut warnings: Vec<String> = unplaced
        .map(|(field, instead)| format!("{field} counts for nothing in placement; {instead}"))
        .collect();
    let mut note_unknown = |prefix: &str, other: &Map<String, Value>, known: &[&str]| {
        // Fields that begin with `x-` hold YAML anchors.
        let is_unknown =
            |key: &&String| !known.contains(&key.as_str()) && !key.starts_with("x-") && *key != "replicas";
        let unknown = other.keys().filter(is_unknown).take(WARNINGS_MAX);
        warnings.extend(
            unknown.map(|key| format!("{prefix}{key:.64} is no field of Kubernetes that is known here")),
        );
    };
    note_unknown("", &pod.other, pod_fields::POD);
    for (at, container) in pod.containers.iter().enumerate() {
        note_unknown(&format!("containers[{at}]."), &container.other, pod_fields::CONTAINER);
    }
    warnings
}

/// Returns `true` if a value is set. Generators write `{}`, `[]` and `false` for unset fields.
pub(super) fn is_filled(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => false,
        Value::Array(list) => !list.is_empty(),
        Value::Object(object) => !object.is_empty(),
        _ => *value != "",
    }
}

fn amounts(pod: &PodSpec) -> Vec<String> {
    let mut warnings = Vec::new();
    for (at, container) in pod.containers.iter().enumerate() {
        for (list, amounts) in
            [("requests", &container.resources.requests), ("limits", &container.resources.limits)]
        {
            for (name, text) in amounts {
                let doubt = match name.as_str() {
                    "cpu" => cores(text),
                    name if name.contains('/') => None,
                    _ => bytes(text),
                };
                warnings
                    .extend(doubt.map(|doubt| format!("containers[{at}].resources.{list}.{name}: {doubt}")));
            }
        }
    }
    warnings
}

fn cores(text: &str) -> Option<String> {
    let many =
        MilliCpu::parse_quantity(text).ok()?.0 >= CORES_DOUBTFUL * 1_000 && text.parse::<u64>().is_ok();
    many.then(|| format!("{text} is {text} cores; did you mean {text}m?"))
}

fn bytes(text: &str) -> Option<String> {
    let amount =
        Bytes::parse_quantity(text).ok().filter(|amount| amount.0 > 0 && *amount < MEMORY_DOUBTFUL)?;
    let number = text.trim_end_matches('m');
    number.parse::<f64>().is_ok().then(|| format!("{text} is {} B; did you mean {number}Mi?", amount.0))
}

fn channels(service: &ServiceSpec) -> Vec<String> {
    let mut warnings = Vec::new();
    for (at, channel) in service.service_channels.iter().enumerate() {
        let Some(settings) = &channel.advanced_channel_settings else { continue };
        let bandwidth = settings.min_bandwidth.as_deref().or(settings.bandwidth.as_deref());
        warnings.extend(
            bandwidth
                .and_then(milli_bandwidth_warning)
                .map(|doubt| format!("serviceChannels[{at}]: bandwidth {doubt}")),
        );
        let is_doubtful = |text: &&str| {
            text.parse::<u64>().is_ok()
                && Micros::parse_quantity(text).is_ok_and(|delay| delay >= DELAY_DOUBTFUL)
        };
        if let Some(text) = settings.max_delay.as_deref().filter(is_doubtful) {
            warnings.push(format!(
                "serviceChannels[{at}]: maxDelay {text} is {text} seconds; did you mean {text}ms?"
            ));
        }
    }
    warnings
}
