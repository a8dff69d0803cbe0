//! Reads `placement.autoscale`, and checks it against its service.

use super::path::Path;
use super::{Fields, Node, Report};
use crate::api::autoscale::{
    AUTOSCALE_MIN_DEFAULT, Autoscale, METRIC_TEXT_LEN_MAX, QUERY_LEN_MAX, ServedMetric, TARGET_PERCENT_MIN,
};
use crate::api::classes::{Each, Restart, SignalKind};
use crate::api::manifest::ServiceSpec;
use crate::api::placement::{Placement, REPLICAS_PER_SERVICE_MAX};

const FIELDS: [&str; 8] = ["min", "max", "signal", "query", "metric", "perReplica", "target", "mode"];
/// The names that Kubernetes' autoscaler and KEDA have for these fields.
const ELSEWHERE: [(&str, &str); 6] = [
    ("minReplicas", "it is called min here"),
    ("minReplicaCount", "it is called min here"),
    ("maxReplicas", "it is called max here"),
    ("maxReplicaCount", "it is called max here"),
    ("threshold", "perReplica is the load that one replica can serve"),
    ("targetCPUUtilizationPercentage", "it is called target here"),
];

pub(super) fn read_autoscale(node: &Node<'_>) -> Option<Autoscale> {
    if !node.value.is_object() {
        node.report_expected("limits, such as {min: 1, max: 10}");
        return None;
    }
    let fields = node.object()?;
    fields.reject_unknown(&FIELDS, &[], &ELSEWHERE);
    let whole = |node: Node<'_>, least: u32, most: u32| {
        node.integer(least.into(), most.into()).and_then(|number| u32::try_from(number).ok())
    };
    let max =
        fields.require("max", "the most replicas").and_then(|it| whole(it, 1, REPLICAS_PER_SERVICE_MAX));
    let mut autoscale = Autoscale {
        min: fields.get("min").and_then(|it| whole(it, 0, max.unwrap_or(REPLICAS_PER_SERVICE_MAX))),
        max: max.unwrap_or(1),
        signal: fields.choice("signal"),
        query: fields.get("query").and_then(|it| read_text(&it, QUERY_LEN_MAX, "a query of Prometheus")),
        metric: fields.get("metric").and_then(|it| read_metric(&it)),
        per_replica: None,
        target: fields.get("target").and_then(|it| whole(it, TARGET_PERCENT_MIN, 100)),
        mode: fields.choice("mode"),
    };
    let kind = autoscale.signal_kind();
    autoscale.per_replica = read_per_replica(&fields, kind);
    check_signal(&fields, &autoscale);
    Some(autoscale)
}

fn read_text(node: &Node<'_>, len_max: usize, meaning: &str) -> Option<String> {
    let text = node.text()?;
    if text.trim().is_empty() || text.len() > len_max {
        node.report_expected(format!("{meaning}, of at most {len_max} bytes"));
    }
    Some(text)
}

fn read_metric(node: &Node<'_>) -> Option<ServedMetric> {
    if !node.value.is_object() {
        node.report_expected("a name and a port, such as {name: http_requests_total, port: 8080}");
        return None;
    }
    let fields = node.object()?;
    fields.reject_unknown(&["name", "port", "path"], &[], &[]);
    let name = fields.require("name", "the name of a metric").and_then(|node| {
        let name = read_text(&node, METRIC_TEXT_LEN_MAX, "the name of a metric")?;
        if !is_metric_name(&name) {
            let expected = "a metric's name: letters, digits, '_' and ':', and no digit first";
            node.report_expected_with_hint(
                expected,
                "all series of the name are added up; a query can choose some",
            );
        }
        Some(name)
    });
    let port = fields.require("port", "the port that serves the metric").and_then(|it| it.integer(1, 65_535));
    let path = fields.get("path").and_then(|node| {
        let path = read_text(&node, METRIC_TEXT_LEN_MAX, "a path")?;
        if !path.starts_with('/') || !path.bytes().all(|byte| byte.is_ascii_graphic()) {
            node.report_expected("a path that begins with '/' and has no spaces");
        }
        Some(path)
    });
    Some(ServedMetric { name: name?, port: u16::try_from(port?).ok()?, path })
}

/// Prometheus' data model gives the names that need no quotes as `[a-zA-Z_:][a-zA-Z0-9_:]*`.
fn is_metric_name(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | ':');
    name.chars().all(is_allowed) && !name.starts_with(|c: char| c.is_ascii_digit())
}

fn read_per_replica(fields: &Fields<'_>, kind: SignalKind) -> Option<String> {
    let expected = match kind {
        SignalKind::Cpu => "the cores that one replica can use, such as 500m",
        SignalKind::Memory => "the memory that one replica can use, such as 256Mi",
        SignalKind::Connections => "the open connections that one replica can serve, such as 50",
        SignalKind::Traffic => "the bits per second that one replica can serve, such as 20M",
        SignalKind::Prometheus | SignalKind::Metric => "the load that one replica can serve, such as 100",
    };
    let node = match kind {
        SignalKind::Cpu | SignalKind::Memory => fields.get("perReplica"),
        _ => fields.require("perReplica", expected),
    }?;
    let text = node.text_or_number(expected)?;
    if !kind.parse_thousandths(&text).is_ok_and(|amount| amount > 0) {
        node.report_expected(expected);
    }
    Some(text)
}

/// Reports a signal that lacks its details, details of another signal, and a zero from which nothing would wake.
fn check_signal(fields: &Fields<'_>, autoscale: &Autoscale) {
    let kind = autoscale.signal_kind();
    for (field, owner) in [("query", SignalKind::Prometheus), ("metric", SignalKind::Metric)] {
        if kind == owner {
            fields.require(field, &format!("a {field} for the signal {kind}"));
        } else if let Some(node) = fields.get(field) {
            node.report_expected(format!("no {field} with the signal {kind}"));
        }
    }
    let has_zero = autoscale.min.unwrap_or(AUTOSCALE_MIN_DEFAULT) == 0;
    if let Some(node) = fields.get("min").filter(|_| has_zero && !kind.is_readable_without_copy()) {
        node.report_expected_with_hint(
            format!("1 or more: without a copy the signal {kind} would never rise"),
            "the signals connections, traffic and prometheus allow 0",
        );
    }
}

/// Reports a service that cannot be scaled. `path` is that of `placement`.
pub(super) fn check_autoscale(report: &Report, path: &Path, placement: &Placement, service: &ServiceSpec) {
    let name = &service.service_name;
    let rules = placement.rules_for(name);
    let Some(autoscale) = &rules.autoscale else { return };
    let is_own = placement.services.get(name).is_some_and(|own| own.autoscale.is_some());
    let path = if is_own { path.key("services").key(name) } else { path.clone() }.key("autoscale");
    if !matches!(service.pod_spec.restart_policy, None | Some(Restart::Always)) {
        let hint = format!("give {name} its own replicas under placement.services");
        let expected = "a service that is always started again: scaling down would interrupt a run";
        report.add(&path, format!("the job {name}"), expected, (!is_own).then_some(hint));
    }
    if let Some(each @ (Each::Node | Each::Source)) = rules.each {
        let expected = "each: cluster, or no each: a node or a source has exactly one replica";
        report.add(&path, format!("each: {each} for {name}"), expected, None);
    }
    // A spare is given only to a cluster in which its service serves, and holds its share there while it is parked.
    let per_cluster = rules.spread.as_ref().and_then(|spread| spread.max_per_cluster);
    if let Some(limit) = per_cluster.filter(|limit| *limit < autoscale.max) {
        let found = format!("max: {} and spread.maxPerCluster: {limit} for {name}", autoscale.max);
        let hint = "with each: cluster, max is the limit of each cluster".to_owned();
        report.add(&path, found, "no maxPerCluster below max: the service could not reach max", Some(hint));
    }
    if rules.overrides.iter().any(|entry| entry.replicas.is_some_and(|count| count > 0)) {
        let found = format!("an override with a number of replicas for {name}");
        report.add(&path, found, "0 or none in overrides: the load decides the number", None);
    }
}
