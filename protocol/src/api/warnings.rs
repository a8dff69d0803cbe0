//! Warnings about manifest values that are valid but probably unintended. They cannot be errors, because
//! released versions accepted them.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use super::DataPolicy;
use super::manifest::{CodecoApp, ServiceSpec};
use super::pod::PodSpec;
use super::quantity::{Quantity as _, milli_bandwidth_warning};
use super::read::pod_fields;
use crate::compat;
use crate::data::written_claim;
use crate::units::{Bytes, Micros, MilliCpu};

/// Maximum number of warnings per service.
const WARNINGS_MAX: usize = 16;
/// A request of at least this many cores was probably meant as millicores.
const SUSPICIOUS_CORES: u64 = 100;
/// No program runs in less memory than this.
const SUSPICIOUS_MEMORY: Bytes = Bytes(1 << 16);
/// A unitless delay of at least this many seconds was probably meant as milliseconds.
const SUSPICIOUS_DELAY: Micros = Micros::from_secs(5);
/// Pod spec fields that placement ignores, each with advice on its CODECO equivalent.
const IGNORED_BY_PLACEMENT: [(&str, &str); 3] = [
    ("topologySpreadConstraints", "use placement.spread"),
    ("resources", "give each container its requests"),
    ("replicas", "use placement.replicas"),
];

impl CodecoApp {
    /// Returns one warning for each field without effect and for each value that is probably a mistake.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let of_service = |service: &ServiceSpec| {
            let ignored =
                service.pod_spec.ignored_affinity_paths([&service.service_name, &self.metadata.name]);
            let ignored = ignored.iter().map(|field| {
                format!("{field} counts for nothing in placement; use placement.spread, or a channel")
            });
            let all = [
                self.variable_warnings(service),
                self.metadata_warnings(service),
                Vec::from_iter(self.shared_claim_warning(service)),
                ignored.collect(),
                field_warnings(&service.pod_spec),
                amount_warnings(&service.pod_spec),
                channel_warnings(service),
            ]
            .concat();
            let named = |warning| format!("service {}: {warning}", service.service_name);
            all.into_iter().take(WARNINGS_MAX).map(named).collect::<Vec<_>>()
        };
        self.spec.services.iter().flat_map(of_service).chain(self.count_warning()).collect()
    }

    /// Warns of a number for all services that none of them takes, as after `kubectl scale`.
    fn count_warning(&self) -> Option<String> {
        let placement = self.spec.placement.as_ref().filter(|placement| placement.all.replicas.is_some())?;
        let has_own = |service: &ServiceSpec| {
            let own = placement.services.get(&service.service_name);
            own.is_some_and(|own| own.replicas.is_some() || own.each.is_some() || own.autoscale.is_some())
        };
        let warning =
            "placement.replicas has no effect: every service has its own replicas, each or autoscale";
        self.spec.services.iter().all(has_own).then(|| warning.to_owned())
    }

    /// Warns of replicas that may write to one folder at once. Those of a StatefulSet would each have their own, and a
    /// database's lock file does not hold between containers.
    fn shared_claim_warning(&self, service: &ServiceSpec) -> Option<String> {
        let rules = self.spec.placement.as_ref()?.rules_for(&service.service_name);
        let is_several = rules.autoscale.is_some() || rules.replicas.is_some_and(|replicas| replicas > 1);
        let limits = rules.spread.map(|it| [it.max_per_node, it.max_per_zone, it.max_per_cluster]);
        let is_apart = limits.is_some_and(|limits| limits.contains(&Some(1)));
        if !is_several || is_apart || rules.data_policy == Some(DataPolicy::LeaveBehind) {
            return None;
        }
        let claim = written_claim(&serde_json::to_value(&service.pod_spec).ok()?)?;
        Some(format!(
            "its replicas on one node all write to the same claim {claim:.253}, which ruins a database; set \
             placement.spread.maxPerNode to 1, or dataPolicy to leaveBehind if they are meant to share it"
        ))
    }

    /// Warns of variables that 0.2.0 took for settings.
    fn variable_warnings(&self, service: &ServiceSpec) -> Vec<String> {
        let placement = self.spec.placement.as_ref();
        let values = placement.and_then(|placement| placement.rules_for(&service.service_name).values);
        let by_location = values.iter().flatten().flat_map(|(_, variables)| variables.keys());
        let declared = service.pod_spec.containers.iter().flat_map(|container| &container.env);
        let names: BTreeSet<&String> = declared.map(|variable| &variable.name).chain(by_location).collect();
        let warning = |name: &String| {
            let field = compat::workload::setting_of_variable(name)?;
            Some(format!(
                "the variable {name} reaches the container, but counts for nothing in placement; use {field}"
            ))
        };
        names.into_iter().filter_map(warning).collect()
    }
}

fn field_warnings(pod: &PodSpec) -> Vec<String> {
    let is_set = |field: &str| pod.other.get(field).is_some_and(is_filled);
    let ignored = IGNORED_BY_PLACEMENT.iter().filter(|(field, _)| is_set(field));
    let mut warnings: Vec<String> = ignored
        .map(|(field, instead)| format!("{field} counts for nothing in placement; {instead}"))
        .collect();
    if pod.other.contains_key("metadata") {
        warnings.push("metadata is no field of a pod spec; use podMetadata, beside podspec".to_owned());
    }
    let mut note_unknown = |prefix: &str, other: &Map<String, Value>, known: &[&str]| {
        // Not reported: known fields, `x-` fields, which hold YAML anchors, and those with a warning of their own.
        let is_unknown = |key: &&String| {
            let has_own_warning = *key == "replicas" || (prefix.is_empty() && *key == "metadata");
            !known.contains(&key.as_str()) && !key.starts_with("x-") && !has_own_warning
        };
        let unknown = other.keys().filter(is_unknown).take(WARNINGS_MAX);
        warnings.extend(
            unknown.map(|key| format!("{prefix}{key:.64} is no field of Kubernetes that is known here")),
        );
    };
    note_unknown("", &pod.other, pod_fields::POD);
    for (index, container) in pod.containers.iter().enumerate() {
        note_unknown(&format!("containers[{index}]."), &container.other, pod_fields::CONTAINER);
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

fn amount_warnings(pod: &PodSpec) -> Vec<String> {
    let mut warnings = Vec::new();
    for (index, container) in pod.containers.iter().enumerate() {
        for (list, amounts) in
            [("requests", &container.resources.requests), ("limits", &container.resources.limits)]
        {
            for (name, text) in amounts {
                let warning = match name.as_str() {
                    "cpu" => cpu_warning(text),
                    // Extended resources are plain counts; all others are measured in bytes.
                    name if name.contains('/') => None,
                    _ => memory_warning(text),
                };
                warnings.extend(
                    warning.map(|warning| format!("containers[{index}].resources.{list}.{name}: {warning}")),
                );
            }
        }
    }
    warnings
}

fn cpu_warning(text: &str) -> Option<String> {
    let is_suspicious =
        MilliCpu::parse_quantity(text).ok()?.0 >= SUSPICIOUS_CORES * 1_000 && text.parse::<u64>().is_ok();
    is_suspicious.then(|| format!("{text} is {text} cores; did you mean {text}m?"))
}

/// Warns of a tiny amount that has no unit or ends in `m`, which means thousandths of a byte.
fn memory_warning(text: &str) -> Option<String> {
    let amount =
        Bytes::parse_quantity(text).ok().filter(|amount| amount.0 > 0 && *amount < SUSPICIOUS_MEMORY)?;
    let number = text.trim_end_matches('m');
    number.parse::<f64>().is_ok().then(|| format!("{text} is {} B; did you mean {number}Mi?", amount.0))
}

fn channel_warnings(service: &ServiceSpec) -> Vec<String> {
    let mut warnings = Vec::new();
    for (index, channel) in service.service_channels.iter().enumerate() {
        let Some(settings) = &channel.advanced_channel_settings else { continue };
        let bandwidth = settings.min_bandwidth.as_deref().or(settings.bandwidth.as_deref());
        warnings.extend(
            bandwidth
                .and_then(milli_bandwidth_warning)
                .map(|warning| format!("serviceChannels[{index}]: bandwidth {warning}")),
        );
        let is_suspicious = |text: &&str| {
            text.parse::<u64>().is_ok()
                && Micros::parse_quantity(text).is_ok_and(|delay| delay >= SUSPICIOUS_DELAY)
        };
        if let Some(text) = settings.max_delay.as_deref().filter(is_suspicious) {
            warnings.push(format!(
                "serviceChannels[{index}]: maxDelay {text} is {text} seconds; did you mean {text}ms?"
            ));
        }
    }
    warnings
}
