//! The intents of a manifest: conversion for placement, effective values for users, and warnings.
//!
//! An intent without effect produces a warning, because silently dropping an intent is worse than refusing
//! it.

use std::fmt::Display;

use codeco_placement::spec::demands_of;
use codeco_protocol::api::{
    CodecoApp, IntentView, ResolvedApp, ResolvedService, ignored_by_processes, needs_kubernetes,
};
use codeco_protocol::demands::{Level, SpreadPreference};
use codeco_protocol::workload::PartitionPolicy;

/// Maximum number of fields in one warning.
const FIELDS_NAMED_MAX: usize = 16;

/// Returns the effective intents of a stored manifest, with defaults filled in. Empty if the manifest cannot
/// be parsed.
pub(super) fn effective(manifest_json: &str) -> Vec<IntentView> {
    let app: Option<CodecoApp> = serde_json::from_str(manifest_json).ok();
    let Some(resolved) = app.and_then(|app| app.resolve(1).ok()) else { return Vec::new() };
    let mut intents = of_app(&resolved);
    for service in &resolved.services {
        intents.extend(of_service(service));
    }
    intents
}

fn view(field: impl Into<String>, value: &dyn Display, effect: impl Into<String>) -> IntentView {
    IntentView { field: field.into(), value: value.to_string(), effect: effect.into() }
}

fn of_app(resolved: &ResolvedApp) -> Vec<IntentView> {
    let demands = demands_of(resolved);
    let levels = |level: Level| {
        if level > Level::Low {
            format!("only nodes that declare {level} or more")
        } else {
            "demands nothing of nodes".to_owned()
        }
    };
    vec![
        view(
            "qosClass",
            &resolved.qos,
            "order in which copies are placed where there is not room for all; those of a lower class give way to it",
        ),
        view("securityClass", &resolved.security, levels(demands.security)),
        view("complianceClass", &resolved.compliance, levels(demands.compliance)),
        view(
            "appFailureTolerance",
            &resolved.failure_tolerance,
            match demands.apart {
                SpreadPreference::Profile => "copies are kept apart as the profile weighs it",
                SpreadPreference::Nodes => "keeping copies apart among nodes outweighs everything else",
                SpreadPreference::Clusters => {
                    "keeping copies apart among clusters and nodes outweighs everything else"
                }
            },
        ),
        match resolved.energy_limit_percent {
            Some(percent) => view(
                "appEnergyLimit",
                &format_args!("{percent} %"),
                "of the fleet's power at full load, split over the copies by the processor they ask for",
            ),
            None => view("appEnergyLimit", &"unset", "no limit"),
        },
        match resolved.adopt_after {
            Some(after) => view(
                "placement.adoptAfter",
                &after,
                if resolved.services.iter().any(|s| s.workload.partition == PartitionPolicy::Fence) {
                    "none: a service is fenced, so nobody else may speak for it"
                } else {
                    "silence of its home after which a member that keeps a copy becomes its home"
                },
            ),
            None => view("placement.adoptAfter", &"unset", "it cannot be changed while its home is away"),
        },
        view("performanceProfile", &resolved.profile, "weights of the parts of a score"),
    ]
}

fn of_service(service: &ResolvedService) -> Vec<IntentView> {
    let name = |field: &str| format!("placement.services.{}.{field}", service.name);
    let mut intents = Vec::new();
    let selectors =
        [("clusterSelector", &service.cluster_selector), ("nodeSelector", &service.node_selector)];
    for (field, labels) in selectors {
        if !labels.is_empty() {
            let pairs: Vec<String> = labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
            intents.push(view(name(field), &pairs.join(","), "only places with these labels"));
        }
    }
    if let Some(each) = service.workload.each() {
        intents.push(view(name("each"), &each, "one replica for each such place that has the labels"));
    }
    if !service.regions.is_empty() {
        intents.push(view(name("residency"), &service.regions.join(","), "only places in these regions"));
    }
    let limits = [
        ("maxPerNode", service.spread.max_per_node),
        ("maxPerCluster", service.spread.max_per_cluster),
        ("maxPerZone", service.spread.max_per_zone),
    ];
    for (field, most) in limits {
        if let Some(most) = most {
            intents.push(view(
                name(&format!("spread.{field}")),
                &most,
                "no place gets more copies than that",
            ));
        }
    }
    intents
}

/// Returns a warning for each intent of `app` that has no effect yet.
pub(super) fn without_effect(app: &CodecoApp, resolved: &ResolvedApp) -> Vec<String> {
    let mut warnings = app.warnings();
    if let Some(channel) = resolved.channels.iter().find(|channel| channel.to_app.is_some()) {
        warnings.push(format!(
            "channel {} leads to another application: it counts for nothing in placement yet",
            channel.name
        ));
    }
    warnings
}

/// Returns a warning for each service with fields that the runtime `process` does not support.
pub(super) fn process_runtime_warnings(resolved: &ResolvedApp, limits: bool) -> Vec<String> {
    let mut warnings = Vec::new();
    for service in &resolved.services {
        let pod = serde_json::from_str(&service.workload.pod_spec_json).unwrap_or_default();
        let mut needs = needs_kubernetes(&pod);
        let images = service
            .workload
            .containers
            .iter()
            .enumerate()
            .filter(|(_, container)| container.command.is_empty());
        needs.extend(images.map(|(at, _)| format!("containers[{at}].image without a command")));
        let (fields, effect) = match needs.is_empty() {
            true => (ignored_by_processes(&pod, limits), "has no effect"),
            false => (needs, "needs Kubernetes: it does not start"),
        };
        if !fields.is_empty() {
            let fields = fields[..fields.len().min(FIELDS_NAMED_MAX)].join(", ");
            warnings.push(format!(
                "service {}: {fields} {effect} on nodes with the runtime process",
                service.name
            ));
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::load_manifests;

    use super::*;

    const MANIFEST: &str = "apiVersion: codeco.he-codeco.eu/v1alpha1\nkind: CodecoApp\nmetadata: {name: a}\nspec:\n  \
                            qosClass: Gold\n  appEnergyLimit: 50\n  codecoapp-msspec:\n  - serviceName: web\n    podspec:\n      \
                            containers:\n      - {name: c, image: i}\n    serviceChannels:\n    - otherService: \
                            {appName: other, serviceName: x}\n  placement: {lostAfter: 10s, replicas: 2, residency: \
                            [eu], spread: {maxPerNode: 1}}\n";

    #[test]
    fn intents_without_effect_are_named_and_others_are_not() {
        let apps = load_manifests("a.yaml", MANIFEST).unwrap();
        let warnings = without_effect(&apps[0], &apps[0].resolve(1).unwrap());
        assert_eq!(
            warnings,
            ["channel web-x leads to another application: it counts for nothing in placement yet"]
        );
    }

    #[test]
    fn intents_as_they_hold_name_defaults_and_rules_of_services() {
        let app = load_manifests("a.yaml", MANIFEST).unwrap().remove(0);
        let told = effective(&serde_json::to_string(&app).unwrap());
        let value = |field: &str| told.iter().find(|i| i.field == field).map(|i| i.value.as_str());
        assert_eq!(value("qosClass"), Some("Gold"));
        assert_eq!(value("securityClass"), Some("None"), "a default");
        assert_eq!(value("appFailureTolerance"), Some("Low"), "a default");
        assert_eq!(value("appEnergyLimit"), Some("50 %"));
        assert_eq!(value("placement.services.web.residency"), Some("eu"));
        assert_eq!(value("placement.services.web.spread.maxPerNode"), Some("1"));
        assert_eq!(effective("nonsense"), []);
    }
}
