//! Reads `spec.placement` and checks it against the services.

use std::collections::BTreeMap;

use super::autoscale::{check_autoscale, read_autoscale};
use super::job::{check_job_rules, read_backoff_limit, read_time_zone};
use super::needs::{check_each_source, read_needs};
use super::overrides::{check_overrides, read_overrides};
use super::path::Path;
use super::rollout::read_rollout;
use super::{Fields, Node, Report, nearest};
use crate::api::classes::{Each, Partition, Profile, Restart};
use crate::api::manifest::{AppSpec, ServiceSpec};
use crate::api::placement::{
    AdmissionRules, DisruptionBudget, Placement, PlacementRules, REPLICAS_DEFAULT, REPLICAS_PER_APP_MAX,
    REPLICAS_PER_SERVICE_MAX, RESIDENCY_MAX, SELECTOR_LABELS_MAX, Spread,
};
use crate::api::quantity::Quantity;
use crate::api::resolve::RESERVED_ENV;
use crate::ids::{ClusterName, NodeName};
use crate::schedule::Schedule;
use crate::settings::Values;
use crate::units::Micros;

/// The fields allowed both for all services and for a single one.
const RULES: [&str; 24] = [
    "replicas",
    "autoscale",
    "each",
    "values",
    "overrides",
    "schedule",
    "timeZone",
    "backoffLimit",
    "minReady",
    "startWithin",
    "followCarbon",
    "ocmPlacement",
    "clusterSelector",
    "nodeSelector",
    "needs",
    "residency",
    "spread",
    "partitionPolicy",
    "lostAfter",
    "onReconnect",
    "coldStart",
    "dataPolicy",
    "disruptionBudget",
    "admitBy",
];

pub(crate) fn read_placement(fields: &Fields<'_>) -> Placement {
    let known: Vec<&str> = ["services", "adoptAfter", "rollout"].into_iter().chain(RULES).collect();
    fields.reject_unknown(&known, &[], &[]);
    let mut services = BTreeMap::new();
    if let Some(list) = fields.get("services").and_then(|node| node.object()) {
        for (name, node) in list.each() {
            if let Some(rules) = node.object() {
                rules.reject_unknown(&RULES, &[], &[]);
                services.insert(name.clone(), read_rules(&rules, None));
            }
        }
    }
    let adopt_after = fields.non_empty("adoptAfter").and_then(|node| read_positive_duration(&node));
    let rollout = fields.get("rollout").and_then(|node| read_rollout(&node));
    // The API server adds this default to every `CodecoApp`, so an exported one has it beside `each` or `autoscale`.
    let all = read_rules(fields, Some(REPLICAS_DEFAULT.into()));
    Placement { all, services, adopt_after, rollout }
}

/// A number of replicas that equals `yielding_count` gives way to `each` and `autoscale`. Any other conflicts with them.
fn read_rules(fields: &Fields<'_>, yielding_count: Option<u64>) -> PlacementRules {
    let mut count = fields.get("replicas");
    let mut replicas = count.as_ref().and_then(|n| n.integer(0, u64::from(REPLICAS_PER_SERVICE_MAX)));
    let each = fields.choice("each");
    let is_scaled = fields.get("autoscale").is_some();
    if replicas.is_some() && replicas == yielding_count && (each.is_some() || is_scaled) {
        (count, replicas) = (None, None);
    }
    if let Some(node) = &count
        && each.is_some()
    {
        node.report_expected(
            "either replicas or each: with each, the matching nodes, clusters or sources decide the number",
        );
    }
    if let Some(node) = &count
        && is_scaled
    {
        node.report_expected("either replicas or autoscale: with autoscale, the load decides the number");
    }
    PlacementRules {
        replicas: replicas.and_then(|n| u32::try_from(n).ok()),
        autoscale: fields.get("autoscale").and_then(|node| read_autoscale(&node)),
        each,
        values: fields.get("values").and_then(|node| read_values(&node)),
        overrides: read_overrides(fields),
        schedule: fields.non_empty("schedule").and_then(|node| read_schedule(&node)),
        time_zone: read_time_zone(fields),
        backoff_limit: read_backoff_limit(fields),
        min_ready: fields.quantity::<Micros>("minReady"),
        start_within: fields.non_empty("startWithin").and_then(|node| read_positive_duration(&node)),
        follow_carbon: fields.get("followCarbon").and_then(|node| read_switch(&node)),
        ocm_placement: fields.non_empty("ocmPlacement").and_then(|node| node.name()),
        cluster_selector: read_selector(fields, "clusterSelector"),
        node_selector: read_selector(fields, "nodeSelector"),
        needs: fields.get("needs").map(|node| read_needs(&node)),
        residency: fields.get("residency").map(|node| read_residency(&node)),
        spread: fields.get("spread").and_then(|node| read_spread(&node)),
        partition_policy: fields.choice("partitionPolicy"),
        lost_after: fields.non_empty("lostAfter").and_then(|node| read_positive_duration(&node)),
        on_reconnect: fields.choice("onReconnect"),
        cold_start: fields.choice("coldStart"),
        data_policy: fields.choice("dataPolicy"),
        disruption_budget: fields.get("disruptionBudget").and_then(|node| read_budget(&node)),
        admit_by: fields.get("admitBy").and_then(|node| read_admission(&node)),
    }
}

fn read_admission(node: &Node<'_>) -> Option<AdmissionRules> {
    if !node.value.is_object() {
        node.report_expected("a choice for each resource, such as {cpu: use, memory: request}");
        return None;
    }
    let fields = node.object()?;
    fields.reject_unknown(&["cpu", "memory"], &[], &[]);
    Some(AdmissionRules { cpu: fields.choice("cpu"), memory: fields.choice("memory") })
}

pub(super) fn read_switch(node: &Node<'_>) -> Option<bool> {
    if !node.value.is_boolean() {
        node.report_expected("true or false");
    }
    node.value.as_bool()
}

fn read_schedule(node: &Node<'_>) -> Option<String> {
    let text = node.text()?;
    text.parse::<Schedule>().map_err(|expected| node.report_expected(expected)).ok().map(|_| text)
}

/// Reads `values`: environment variables per location, which is `CLUSTER` or `CLUSTER/NODE`.
fn read_values(node: &Node<'_>) -> Option<Values> {
    let (locations, mut values) = (node.object()?, Values::new());
    for (location, node) in locations.each() {
        let (cluster, node_name) =
            location.split_once('/').map_or((location.as_str(), None), |(a, b)| (a, Some(b)));
        if ClusterName::new(cluster).is_err() || node_name.is_some_and(|name| NodeName::new(name).is_err()) {
            node.report.add(&node.path, "an invalid location", "CLUSTER or CLUSTER/NODE", None);
        }
        let variables = locations.string_map(location).unwrap_or_default();
        let is_invalid =
            |name: &&String| name.is_empty() || name.contains('=') || RESERVED_ENV.contains(&name.as_str());
        for name in variables.keys().filter(is_invalid) {
            node.report.add(
                &node.path.key(name),
                format!("{name:?}"),
                "the name of a variable that is not set for you",
                None,
            );
        }
        values.insert(location.clone(), variables);
    }
    Some(values)
}

pub(super) fn read_selector(fields: &Fields<'_>, key: &str) -> Option<BTreeMap<String, String>> {
    let labels = fields.string_map(key)?;
    if labels.len() > SELECTOR_LABELS_MAX {
        let report = fields.node.report;
        let found = format!("{} labels", labels.len());
        report.add(&fields.node.path.key(key), found, format!("at most {SELECTOR_LABELS_MAX}"), None);
    }
    Some(labels)
}

pub(super) fn read_residency(node: &Node<'_>) -> Vec<String> {
    let list = node.list(RESIDENCY_MAX);
    if list.is_empty() && node.value.is_array() {
        node.report.add(&node.path, "an empty list", "at least one region", None);
    }
    list.iter()
        .filter_map(|item| {
            let region = item.text()?;
            let is_valid = (1..=63).contains(&region.len());
            if !is_valid {
                item.report_expected("the name of a region, 1 to 63 characters");
            }
            is_valid.then_some(region)
        })
        .collect()
}

fn read_spread(node: &Node<'_>) -> Option<Spread> {
    let fields = node.object()?;
    fields.reject_unknown(&["maxPerNode", "maxPerCluster", "maxPerZone"], &[], &[]);
    let read_limit = |key| {
        let number = fields.get(key).and_then(|n| n.integer(1, u64::from(REPLICAS_PER_SERVICE_MAX)));
        number.and_then(|n| u32::try_from(n).ok())
    };
    Some(Spread {
        max_per_node: read_limit("maxPerNode"),
        max_per_cluster: read_limit("maxPerCluster"),
        max_per_zone: read_limit("maxPerZone"),
    })
}

fn read_budget(node: &Node<'_>) -> Option<DisruptionBudget> {
    let fields = node.object()?;
    fields.reject_unknown(&["maxUnavailable"], &[], &[]);
    let limit = fields.get("maxUnavailable").and_then(|n| n.integer(0, u64::from(REPLICAS_PER_SERVICE_MAX)));
    Some(DisruptionBudget { max_unavailable: limit.and_then(|n| u32::try_from(n).ok()) })
}

/// Reads a duration above zero. With zero, one missed message would start a second copy or replace a home.
pub(super) fn read_positive_duration(node: &Node<'_>) -> Option<String> {
    let text = node.quantity::<Micros>()?;
    let positive = Micros::parse_quantity(&text).is_ok_and(|span| span > Micros::ZERO);
    if !positive {
        node.report_expected("a span of time above zero");
    }
    positive.then_some(text)
}

/// Reports rules for unknown services, too many replicas in total, and conflicting rules.
pub(super) fn check_placement(fields: &Fields<'_>, spec: &AppSpec) {
    let Some(placement) = &spec.placement else { return };
    let path = fields.node.path.key("placement");
    let report = fields.node.report;
    // 64 is the maximum number of services; an error message lists at most eight.
    let names: Vec<&str> = spec.services.iter().map(|s| s.service_name.as_str()).take(64).collect();
    for name in placement.services.keys().filter(|name| !names.contains(&name.as_str())) {
        let hint = nearest(name, &names).map(|n| format!("did you mean {n:?}?"));
        let listed_names: Vec<&str> = names.iter().copied().take(8).collect();
        let expected = format!("a service of this application: {}", listed_names.join(", "));
        report.add(&path.key("services").key(name), "an unknown service", expected, hint);
    }
    let most = |rules: PlacementRules| rules.autoscale.map(|it| it.max).or(rules.replicas);
    let replicas: u32 =
        names.iter().map(|name| most(placement.rules_for(name)).unwrap_or(REPLICAS_DEFAULT)).sum();
    if replicas > REPLICAS_PER_APP_MAX {
        let found = format!("{replicas} replicas in all");
        report.add(&path, found, format!("at most {REPLICAS_PER_APP_MAX} in one application"), None);
    }
    check_job_rules(report, &path, spec, placement);
    check_overrides(report, &path, spec, placement);
    for service in &spec.services {
        let rules = placement.rules_for(&service.service_name);
        let policy = rules.partition_policy.unwrap_or_else(|| service.partition_default());
        if policy == Partition::Fence && placement.max_unavailable(&service.service_name) == 0 {
            let expected = format!(
                "1 or more: {} runs under partitionPolicy fence, so a copy stops before the next one starts",
                service.service_name
            );
            report.add(&path.key("disruptionBudget").key("maxUnavailable"), "0", expected, None);
        }
        check_schedule_and_each(report, &path, service, &rules);
        check_autoscale(report, &path, placement, service);
        check_each_source(report, &path, placement, &service.service_name);
        check_shifting(report, &path, spec, service, &rules);
        if rules.ocm_placement.is_some() && placement.adopt_after.is_some() {
            let expected = "no adoptAfter: only a hub knows the decisions of a Placement";
            report.add(&path.key("ocmPlacement"), "an application that an agent may adopt", expected, None);
        }
        for (label, wanted) in rules.node_selector.iter().flatten() {
            if let Some(other) = service.pod_spec.node_selector.get(label).filter(|other| *other != wanted) {
                let expected =
                    format!("{other:?} as in the pod spec of {}: no node has both", service.service_name);
                report.add(&path.key("nodeSelector").key(label), format!("{wanted:?}"), expected, None);
            }
        }
    }
}

/// Reports a service that `startWithin` or `followCarbon` cannot apply to.
fn check_shifting(
    report: &Report,
    path: &Path,
    spec: &AppSpec,
    service: &ServiceSpec,
    rules: &PlacementRules,
) {
    let name = &service.service_name;
    let is_job = !matches!(service.pod_spec.restart_policy, None | Some(Restart::Always));
    let policy = rules.partition_policy.unwrap_or_else(|| service.partition_default());
    let (waits, follows) = (rules.start_within.is_some(), rules.follow_carbon == Some(true));
    let is_green = spec.performance_profile == Some(Profile::Greenness);
    let never_stops = rules.disruption_budget.is_some_and(|budget| budget.max_unavailable == Some(0));
    // Each row: true for a conflict, the field, the finding, and the remedy.
    let conflicts = [
        (waits && !is_green, "startWithin", "another profile", "performanceProfile: Greenness"),
        (waits && !is_job, "startWithin", "no job", "restartPolicy OnFailure or Never in its pod spec"),
        (follows && !is_green, "followCarbon", "another profile", "performanceProfile: Greenness"),
        (follows && is_job, "followCarbon", "a job", "startWithin: a job that moves would begin anew"),
        (follows && rules.each.is_some(), "followCarbon", "each", "replicas: pinned copies cannot move"),
        (
            follows && policy == Partition::Fence,
            "followCarbon",
            "the policy fence",
            "partitionPolicy: autonomous",
        ),
        (
            follows && never_stops,
            "followCarbon",
            "maxUnavailable 0",
            "1 or more: a copy stops before it moves",
        ),
    ];
    for (_, field, found, expected) in conflicts.into_iter().filter(|(conflicts, ..)| *conflicts) {
        report.add(&path.key(field), format!("{found} for {name}"), expected, None);
    }
}

/// Reports rules that conflict with `schedule` or `each`.
fn check_schedule_and_each(report: &Report, path: &Path, service: &ServiceSpec, rules: &PlacementRules) {
    let name = &service.service_name;
    if rules.schedule.is_some() && matches!(service.pod_spec.restart_policy, None | Some(Restart::Always)) {
        let expected =
            format!("restartPolicy OnFailure or Never in the pod spec of {name}: a run must be able to end");
        report.add(&path.key("schedule"), "a service that is always started again", expected, None);
    }
    let is_per_node = rules.each == Some(Each::Node);
    if is_per_node && rules.disruption_budget.is_some_and(|budget| budget.max_unavailable == Some(0)) {
        let expected =
            format!("1 or more: {name} has each: node, so a copy stops before the next one starts");
        report.add(&path.key("disruptionBudget").key("maxUnavailable"), "0", expected, None);
    }
    // A location with a `/` names a node, which requires `each: node`.
    if let Some(place) = rules
        .values
        .iter()
        .flatten()
        .map(|(place, _)| place)
        .find(|place| !is_per_node && place.contains('/'))
    {
        let expected = format!("a cluster: values by node need each: node for {name}");
        report.add(&path.key("values").key(place), "a node", expected, None);
    }
}
