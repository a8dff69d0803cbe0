//! The intents of a manifest, which are its fields that steer placement: their effective values for users,
//! and warnings.
//!
//! An intent without effect produces a warning, because silently dropping an intent is worse than refusing
//! it.

use std::fmt::Display;

use codeco_placement::spec::demands_of;
use codeco_protocol::api::{
    AdmitBy, CodecoApp, DataPolicy, Each, IntentView, ResolvedApp, ResolvedService, ScalingMode,
    all_containers, ignored_by_containers, ignored_by_processes, needs_kubernetes, refused_by_containers,
};
use codeco_protocol::demands::{Level, SpreadPreference};
use codeco_protocol::objects::{Need, ObjectName};
use codeco_protocol::sources::SOURCES_LABEL;
use codeco_protocol::workload::{PartitionPolicy, WorkloadSpec};

/// Maximum number of fields in one warning.
const FIELDS_NAMED_MAX: usize = 16;

/// Returns the effective intents of a stored manifest, with defaults filled in. Empty if the manifest cannot
/// be parsed.
pub(super) fn effective_intents(manifest_json: &str) -> Vec<IntentView> {
    let app: Option<CodecoApp> = serde_json::from_str(manifest_json).ok();
    // The generation (1) does not affect the intents.
    let Some(resolved) = app.as_ref().and_then(|app| app.resolve(1).ok()) else { return Vec::new() };
    let mut intents = app_intents(&resolved);
    for service in &resolved.services {
        intents.extend(service_intents(service));
    }
    intents.extend(super::pinning::object_intents(&resolved));
    intents.extend(app.iter().flat_map(super::tags::image_intents));
    intents
}

fn view(field: impl Into<String>, value: &dyn Display, effect: impl Into<String>) -> IntentView {
    IntentView { field: field.into(), value: value.to_string(), effect: effect.into() }
}

fn app_intents(resolved: &ResolvedApp) -> Vec<IntentView> {
    let demands = demands_of(resolved);
    let level_effect = |level: Level| {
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
            "order in which replicas are placed when capacity is insufficient; replicas of a lower class are preempted",
        ),
        view("securityClass", &resolved.security, level_effect(demands.security)),
        view("complianceClass", &resolved.compliance, level_effect(demands.compliance)),
        view(
            "appFailureTolerance",
            &resolved.failure_tolerance,
            match demands.apart {
                SpreadPreference::Profile => "the profile decides how much keeping replicas apart weighs",
                SpreadPreference::Nodes => "keeping replicas apart among nodes outweighs everything else",
                SpreadPreference::Clusters => {
                    "keeping replicas apart among clusters and nodes outweighs everything else"
                }
            },
        ),
        match resolved.energy_limit_percent {
            Some(percent) => view(
                "appEnergyLimit",
                &format_args!("{percent} %"),
                "of the fleet's power at full load, split over the copies in proportion to their CPU requests",
            ),
            None => view("appEnergyLimit", &"unset", "no limit"),
        },
        match resolved.adopt_after {
            Some(after) => view(
                "placement.adoptAfter",
                &after,
                if resolved.services.iter().any(|s| s.workload.partition == PartitionPolicy::Fence) {
                    "none: a service has the policy fence, so no standby may adopt the application"
                } else {
                    "if its home is unreachable for this long, a standby becomes the home"
                },
            ),
            None => view("placement.adoptAfter", &"unset", "it cannot be changed while its home is away"),
        },
        view("performanceProfile", &resolved.profile, "weights of the score's components"),
    ]
}

fn service_intents(service: &ResolvedService) -> Vec<IntentView> {
    let field_path = |field: &str| format!("placement.services.{}.{field}", service.name);
    let mut intents = Vec::new();
    let selectors =
        [("clusterSelector", &service.cluster_selector), ("nodeSelector", &service.node_selector)];
    for (field, labels) in selectors {
        // The label of nodes that know sources comes with the needs, which have lines of their own.
        let written = labels.iter().filter(|(key, _)| *key != SOURCES_LABEL);
        let pairs: Vec<String> = written.map(|(key, value)| format!("{key}={value}")).collect();
        if !pairs.is_empty() {
            intents.push(view(field_path(field), &pairs.join(","), "only places with these labels"));
        }
    }
    let scaling = service.workload.scaling();
    if let Some(scaling) = &scaling {
        let signal = scaling.signal_kind().map_or_default(|kind| format!(" by {kind}"));
        let effect = format!(
            "the number of replicas follows the load, {}, and aims at {} % of what they can serve",
            if scaling.mode() == ScalingMode::Ahead {
                "ahead of it where that has paid"
            } else {
                "never ahead of it"
            },
            scaling.target_percent
        );
        intents.push(view(
            field_path("autoscale"),
            &format_args!("{} to {}{signal}", scaling.min, scaling.max),
            effect,
        ));
    }
    if let Some(each) = service.workload.each() {
        let effect = match each {
            Each::Cluster if scaling.is_some() => "the limits hold in each cluster that has the labels",
            Each::Node | Each::Cluster => "one replica for each such place that has the labels",
            Each::Source => "one replica for each source that meets the first need",
        };
        intents.push(view(field_path("each"), &each, effect));
    }
    for (position, need) in service.workload.needs().iter().enumerate() {
        let (value, effect) = super::needs::need_in_words(need);
        intents.push(view(field_path(&format!("needs[{position}]")), &value, effect));
    }
    if let Some(data) = service.workload.local_data() {
        let effect = match data.policy {
            DataPolicy::Stay => format!("a replica starts only where it has its data ({data})"),
            DataPolicy::LeaveBehind => format!("a replica may start on a node that lacks its data ({data})"),
        };
        intents.push(view(field_path("dataPolicy"), &data.policy, effect));
    }
    let admission = service.workload.admission();
    let consents = [
        (
            "admitBy.cpu",
            admission.cpu,
            "after a week a node sets aside its mean use; it may be slowed down or moved",
        ),
        (
            "admitBy.memory",
            admission.memory,
            "after a week a node sets aside its peak use; it may be moved or evicted",
        ),
    ];
    for (field, admit_by, effect) in consents {
        if admit_by == AdmitBy::Use {
            intents.push(view(field_path(field), &admit_by, effect));
        }
    }
    if let Some(schedule) = service.workload.schedule_text() {
        intents.push(view(field_path("schedule"), &schedule, "it runs at these times"));
    }
    if let Some(limit) = service.workload.backoff_limit() {
        intents.push(view(field_path("backoffLimit"), &limit, "a run that fails is retried this often"));
    }
    if let Some(within) = service.workload.start_within() {
        intents.push(view(
            field_path("startWithin"),
            &within,
            "it may wait this long for cleaner electricity",
        ));
    }
    if service.workload.follows_carbon() {
        intents.push(view(
            field_path("followCarbon"),
            &true,
            "copies move to clusters with much cleaner electricity",
        ));
    }
    if !service.regions.is_empty() {
        intents.push(view(
            field_path("residency"),
            &service.regions.join(","),
            "only places in these regions",
        ));
    }
    let limits = [
        ("maxPerNode", service.spread.max_per_node),
        ("maxPerCluster", service.spread.max_per_cluster),
        ("maxPerZone", service.spread.max_per_zone),
    ];
    for (field, limit) in limits {
        if let Some(limit) = limit {
            intents.push(view(
                field_path(&format!("spread.{field}")),
                &limit,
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
            "channel {} goes to another application, so it is BESTEFFORT and does not affect placement",
            channel.name
        ));
    }
    warnings
}

/// A runtime for nodes without Kubernetes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PlainRuntime {
    Process,
    Containers,
}

impl PlainRuntime {
    pub(super) const ALL: [Self; 2] = [Self::Process, Self::Containers];

    /// Returns the name that its nodes tell.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Process => "process",
            Self::Containers => "containers",
        }
    }

    /// Returns the fields of a service that the runtime does not support, and the consequence. Fields that prevent
    /// the start take precedence over fields that are merely ignored.
    fn unsupported(self, workload: &WorkloadSpec, enforces_limits: bool) -> (Vec<String>, &'static str) {
        let pod = serde_json::from_str(&workload.pod_spec_json).unwrap_or_default();
        // A stateful replica gets some values of the downward API without Kubernetes.
        let of_replica = workload.clone().for_replica(0).pod_spec_json;
        let needs = needs_kubernetes(&serde_json::from_str(&of_replica).unwrap_or_default());
        if !needs.is_empty() {
            return (needs, "needs Kubernetes: it does not start");
        }
        let (required, lack, effect) = match self {
            Self::Process => (
                "/command/0",
                ".image without a command",
                "needs Kubernetes or the runtime containers: it does not start",
            ),
            Self::Containers => ("/image", " without an image", "does not start"),
        };
        let incomplete = all_containers(&pod).filter(|(_, container)| container.pointer(required).is_none());
        let incomplete: Vec<String> = incomplete.map(|(path, _)| format!("{path}{lack}")).collect();
        if !incomplete.is_empty() {
            return (incomplete, effect);
        }
        let refused = if self == Self::Containers { refused_by_containers(&pod) } else { Vec::new() };
        if !refused.is_empty() {
            return (refused, "is invalid: it does not start");
        }
        let ignored = match self {
            Self::Process => ignored_by_processes(&pod, enforces_limits),
            Self::Containers => {
                let mut ignored = ignored_by_containers(&pod, enforces_limits);
                ignored.extend((!workload.programs().is_empty()).then(|| "programs".to_owned()));
                ignored
            }
        };
        let mut fields = workload.fields_for_kubernetes();
        fields.retain(|field| field != SERVICE_FIELD);
        ([fields, ignored].concat(), "has no effect")
    }
}

/// The field of a service that describes its Kubernetes Service. It has a warning of its own.
const SERVICE_FIELD: &str = "service";

/// Warns of a Kubernetes Service, in whose place callers need a channel.
fn service_warning(app: &ResolvedApp, service: &ResolvedService, runtime: PlainRuntime) -> Option<String> {
    let has_service = service.workload.fields_for_kubernetes().iter().any(|field| field == SERVICE_FIELD);
    has_service.then(|| {
        let mut outlets = app.services.iter().flat_map(|sender| sender.workload.channel_ends().outlets);
        let is_called = outlets.any(|outlet| outlet.app.is_none() && outlet.to == service.name);
        let advice = if is_called {
            ""
        } else {
            "; there its name resolves only for callers with serviceChannels to it"
        };
        format!(
            "service {}: service has no effect on this fleet's nodes with the `{}` runtime{advice}",
            service.name,
            runtime.name()
        )
    })
}

/// Returns a warning for each service with fields that `runtime` does not support.
pub(super) fn runtime_warnings(
    resolved: &ResolvedApp,
    runtime: PlainRuntime,
    enforces_limits: bool,
) -> Vec<String> {
    let name = runtime.name();
    let mut warnings = Vec::new();
    for service in &resolved.services {
        let (fields, effect) = runtime.unsupported(&service.workload, enforces_limits);
        if !enforces_limits && service.workload.admission().allows_trimming() {
            warnings.push(format!(
                "service {}: admitBy has no effect on this fleet's nodes with the `{name}` runtime that lack cgroups",
                service.name
            ));
        }
        if !fields.is_empty() {
            let named = fields[..fields.len().min(FIELDS_NAMED_MAX)].join(", ");
            let more = match fields.len().saturating_sub(FIELDS_NAMED_MAX) {
                0 => String::new(),
                count => format!(" and {count} more"),
            };
            let meaning = match runtime {
                PlainRuntime::Process => ", which run `command` directly and use no containers",
                PlainRuntime::Containers => "",
            };
            warnings.push(format!(
                "service {}: {named}{more} {effect} on this fleet's nodes with the `{name}` runtime{meaning}",
                service.name
            ));
        }
        warnings.extend(service_warning(resolved, service, runtime));
    }
    warnings.extend(unused_objects_warning(resolved, runtime));
    warnings
}

/// Names the listed objects, which only Kubernetes creates. A process gets the Secrets and ConfigMaps that it names.
fn unused_objects_warning(resolved: &ResolvedApp, runtime: PlainRuntime) -> Option<String> {
    let carried: Vec<_> = resolved.services.iter().flat_map(|service| service.workload.carried()).collect();
    let is_named =
        |object: &ObjectName| carried.iter().any(|it| it.need == Need::NamedByPod && it.object == *object);
    let unused = carried.iter().map(|it| &it.object).filter(|object| !is_named(object));
    let catalog = resolved.services.first()?.workload.catalog();
    let unused = unused.filter(|object| {
        let is_served =
            object.is_service() && catalog.services.iter().any(|it| it.name.as_str() == object.name);
        let is_enforced = object.is_network_policy() && catalog.is_open;
        !is_served && !is_enforced
    });
    let unused: std::collections::BTreeSet<String> = unused.map(ToString::to_string).collect();
    let names: Vec<String> = unused.into_iter().take(FIELDS_NAMED_MAX).collect();
    (!names.is_empty()).then(|| {
        format!(
            "spec.objects: {} has no effect on this fleet's nodes with the `{}` runtime",
            names.join(", "),
            runtime.name()
        )
    })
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
    fn only_intents_without_effect_cause_warnings() {
        let apps = load_manifests("a.yaml", MANIFEST).unwrap();
        let warnings = without_effect(&apps[0], &apps[0].resolve(1).unwrap());
        assert_eq!(
            warnings,
            ["channel web-x goes to another application, so it is BESTEFFORT and does not affect placement"]
        );
    }

    #[test]
    fn fields_for_kubernetes_are_warned_of_on_plain_linux() {
        let fields = "serviceName: web\n    podMetadata: {labels: {a: b}}\n    service: {name: shop}";
        let manifest = MANIFEST.replace("serviceName: web", fields).replace("image: i", "command: [c]");
        let resolved = load_manifests("a.yaml", &manifest).unwrap()[0].resolve(1).unwrap();
        assert_eq!(
            runtime_warnings(&resolved, PlainRuntime::Process, true),
            [
                "service web: podMetadata has no effect on this fleet's nodes with the `process` runtime, which run `command` \
                 directly and use no containers",
                "service web: service has no effect on this fleet's nodes with the `process` runtime; there its name resolves only \
                 for callers with serviceChannels to it"
            ]
        );
    }

    #[test]
    fn each_runtime_warns_of_what_it_lacks() {
        let warnings = |fields: &str| {
            let apps = load_manifests("a.yaml", &MANIFEST.replace("image: i", fields)).unwrap();
            let resolved = apps[0].resolve(1).unwrap();
            PlainRuntime::ALL.map(|runtime| runtime_warnings(&resolved, runtime, true).concat())
        };
        assert_eq!(
            warnings("image: i, command: [c]"),
            [
                "service web: containers[0].image has no effect on this fleet's nodes with the `process` runtime, which run `command` \
                 directly and use no containers",
                ""
            ]
        );
        assert_eq!(
            warnings("command: [c]"),
            [
                "",
                "service web: containers[0] without an image does not start on this fleet's nodes with the `containers` runtime"
            ]
        );
        let [process, containers] = warnings("image: i");
        assert!(process.contains("without a command") && containers.is_empty(), "{process} {containers}");
    }

    #[test]
    fn effective_intents_include_defaults_and_service_rules() {
        let app = load_manifests("a.yaml", MANIFEST).unwrap().remove(0);
        let intents = effective_intents(&serde_json::to_string(&app).unwrap());
        let value = |field: &str| intents.iter().find(|i| i.field == field).map(|i| i.value.as_str());
        assert_eq!(value("qosClass"), Some("Gold"));
        assert_eq!(value("securityClass"), Some("None"), "a default");
        assert_eq!(value("appFailureTolerance"), Some("Low"), "a default");
        assert_eq!(value("appEnergyLimit"), Some("50 %"));
        assert_eq!(value("placement.services.web.residency"), Some("eu"));
        assert_eq!(value("placement.services.web.spread.maxPerNode"), Some("1"));
        assert_eq!(effective_intents("nonsense"), []);
    }
}
