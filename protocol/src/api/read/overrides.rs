//! Reads `placement.overrides`, and checks each entry against the services that it is for.

use std::collections::BTreeSet;

use super::fields::UniqueNames;
use super::path::Path;
use super::placement::read_selector;
use super::pod::{exceeds_limit, read_image, read_resources};
use super::{Fields, Node, Report, nearest, quoted};
use crate::api::classes::Each;
use crate::api::manifest::{AppSpec, ServiceSpec};
use crate::api::overrides::{ContainerOverride, OVERRIDE_CLUSTERS_MAX, OVERRIDES_MAX, Override, first_names};
use crate::api::placement::{Placement, REPLICAS_PER_SERVICE_MAX};
use crate::api::pod::{CONTAINERS_MAX, ResourceDemands};
use crate::ids::ClusterName;
use crate::resources::EXTENDED_MAX;

/// An entry with its place in the manifest.
type Located<'a> = (Path, &'a Override);

pub(super) fn read_overrides(fields: &Fields<'_>) -> Vec<Override> {
    let list = fields.get("overrides").map_or_default(|node| node.list(OVERRIDES_MAX));
    list.iter().map(read_override).collect()
}

fn read_override(node: &Node<'_>) -> Override {
    let Some(fields) = node.object() else { return Override::default() };
    let in_container = "it belongs in containers, beside the name of one";
    let misplaced = [
        ("image", in_container),
        ("resources", in_container),
        ("initContainers", "name init containers in containers too"),
    ];
    fields.reject_unknown(&["clusters", "clusterSelector", "replicas", "containers"], &[], &misplaced);
    match (fields.get("clusters"), fields.get("clusterSelector")) {
        (None, None) => node.report.add(&node.path, "no clusters", "clusters or clusterSelector", None),
        (Some(_), Some(selector)) => selector.report_expected("either clusters or clusterSelector"),
        _ => {}
    }
    let replicas = fields.get("replicas").and_then(|n| n.integer(0, u64::from(REPLICAS_PER_SERVICE_MAX)));
    let containers = fields.get("containers").map_or_default(|list| list.list(CONTAINERS_MAX));
    if containers.is_empty() && fields.get("replicas").is_none() {
        node.report.add(&node.path, "nothing to override", "containers or replicas", None);
    }
    let mut names = UniqueNames::default();
    Override {
        clusters: fields.get("clusters").map_or_default(|list| read_clusters(&list)),
        cluster_selector: read_selector(&fields, "clusterSelector"),
        replicas: replicas.and_then(|count| u32::try_from(count).ok()),
        containers: containers.iter().map(|container| read_container(container, &mut names)).collect(),
    }
}

fn read_clusters(list: &Node<'_>) -> Vec<String> {
    if list.value.as_array().is_some_and(Vec::is_empty) {
        list.report.add(&list.path, "an empty list", "at least one cluster", None);
    }
    let read_name = |node: &Node<'_>| {
        let name = node.text()?;
        if ClusterName::new(name.as_str()).is_err() {
            node.report_expected("the name of a cluster; for a group, use clusterSelector");
        }
        Some(name)
    };
    list.list(OVERRIDE_CLUSTERS_MAX).iter().filter_map(read_name).collect()
}

fn read_container(node: &Node<'_>, names: &mut UniqueNames) -> ContainerOverride {
    let Some(fields) = node.object() else { return ContainerOverride::default() };
    let misplaced = [("env", "variables by cluster are in placement.values")];
    fields.reject_unknown(&["name", "image", "resources"], &[], &misplaced);
    let name = fields.require("name", "the name of a container").and_then(|node| node.name());
    if let Some(name) = &name {
        names.check(&fields, "name", name, "container of this override");
    }
    let amounts = fields.get("resources").and_then(|node| node.object());
    let resources = amounts.as_ref().map_or_default(read_resources);
    for key in resources.other.keys() {
        node.report.add(&node.path.key("resources").key(key), "an unknown field", "requests or limits", None);
    }
    if fields.non_empty("image").is_none() && resources.is_empty() {
        node.report.add(&node.path, "nothing to override", "image or resources", None);
    }
    ContainerOverride {
        name: name.unwrap_or_default(),
        image: fields.non_empty("image").and_then(|node| read_image(&node)),
        resources,
    }
}

fn located<'a>(rules: &Path, entries: &'a [Override]) -> Vec<Located<'a>> {
    entries.iter().enumerate().map(|(index, entry)| (rules.key("overrides").index(index), entry)).collect()
}

/// Reports the overrides that do not suit their services. `path` is that of `placement`.
pub(super) fn check_overrides(report: &Report, path: &Path, spec: &AppSpec, placement: &Placement) {
    let general = located(path, &placement.all.overrides);
    check_names(report, &general, &spec.services);
    for service in &spec.services {
        let name = &service.service_name;
        let own = placement.services.get(name).map_or(&[][..], |rules| &rules.overrides);
        let own = located(&path.key("services").key(name), own);
        check_names(report, &own, std::slice::from_ref(service));
        let all = [general.as_slice(), own.as_slice()].concat();
        if !all.is_empty() {
            check_counts(report, &all, name, placement.rules_for(name).each);
            check_amounts(report, &all, service);
        }
    }
}

/// Reports each container that none of the services has.
fn check_names(report: &Report, entries: &[Located<'_>], services: &[ServiceSpec]) {
    if entries.is_empty() {
        return;
    }
    let known = services.iter().flat_map(|service| service.pod_spec.demands_by_container().into_keys());
    let known = Vec::from_iter(known.collect::<BTreeSet<&str>>());
    for (path, entry) in entries {
        for (index, ContainerOverride { name, .. }) in entry.containers.iter().enumerate() {
            // The reader has reported a name that is empty.
            if !name.is_empty() && !known.contains(&name.as_str()) && !report.is_full() {
                let hint = nearest(name, &known).map(|near| format!("did you mean {near:?}?"));
                let expected = format!("a container of the pod spec: {}", first_names(&known));
                report.add(&path.key("containers").index(index).key("name"), quoted(name), expected, hint);
            }
        }
    }
}

fn check_counts(report: &Report, entries: &[Located<'_>], service: &str, each: Option<Each>) {
    for (path, count) in entries.iter().filter_map(|(path, entry)| Some((path, entry.replicas?))) {
        let (expected, hint) = match each {
            Some(Each::Cluster) => continue,
            Some(Each::Node | Each::Source) if count <= 1 => continue,
            Some(Each::Source) => (
                format!("0 or 1: {service} has each: source"),
                "each: cluster takes any number for a cluster",
            ),
            Some(Each::Node) => {
                (format!("0 or 1: {service} has each: node"), "each: cluster takes any number for a cluster")
            }
            None => (
                format!("no replicas: those of {service} are counted for the whole fleet"),
                "each: cluster takes a number for a cluster, and spread.maxPerCluster sets a limit",
            ),
        };
        report.add(&path.key("replicas"), count.to_string(), expected, Some(hint.to_owned()));
    }
}

/// Reports amounts that are invalid once they are merged. A request and its limit come from at most two entries,
/// so pairs cover every cluster, whatever labels it may get.
fn check_amounts(report: &Report, entries: &[Located<'_>], service: &ServiceSpec) {
    for (name, written) in service.pod_spec.demands_by_container() {
        let changes = entries.iter().filter_map(|(path, entry)| {
            let index = entry.containers.iter().position(|it| it.name == name && !it.resources.is_empty())?;
            Some((path.key("containers").index(index).key("resources"), *entry, &entry.containers[index]))
        });
        let changes: Vec<_> = changes.collect();
        let mut of_all = written.clone();
        for (position, (path, entry, change)) in changes.iter().enumerate() {
            let mut overlapping =
                changes[..=position].iter().filter(|(_, other, _)| other.may_overlap(entry));
            let excess = overlapping.find_map(|(.., earlier)| {
                let mut merged = written.clone();
                merged.merge(&earlier.resources);
                merged.merge(&change.resources);
                excess_of(&merged)
            });
            if let Some(found) = excess {
                let hint = Some("give both the request and the limit here".to_owned());
                report.add(path, found, "a request of at most the limit", hint);
            }
            of_all.merge(&change.resources);
            let names = of_all.requests.keys().chain(of_all.limits.keys());
            let extended = names.filter(|name| name.contains('/')).collect::<BTreeSet<_>>().len();
            if extended > EXTENDED_MAX {
                let found = format!("{extended} extended resources of {name}");
                report.add(path, found, format!("at most {EXTENDED_MAX}"), None);
            }
        }
    }
}

fn excess_of(demands: &ResourceDemands) -> Option<String> {
    demands.requests.iter().find_map(|(name, request)| {
        let limit = demands.limits.get(name).filter(|limit| exceeds_limit(name, request, limit))?;
        Some(format!("a request of {request} and a limit of {limit} for {name}"))
    })
}
