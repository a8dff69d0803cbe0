//! Reads `podMetadata` and `service`. Whatever an API server would refuse is refused here, where its line is known.

use std::collections::{BTreeMap, BTreeSet};

use super::{Fields, Node, quoted};
use crate::api::classes::{PortProtocol, ServiceType};
use crate::api::exposure::{
    ANNOTATIONS_BYTES_MAX, METADATA_ENTRIES_MAX, PodMetadata, SERVICE_PORTS_MAX, ServicePort,
    ServiceSettings, TargetPort,
};
use crate::api::manifest::AppSpec;
use crate::api::pod::PodSpec;

// The syntax of keys and values: kubernetes.io/docs/concepts/overview/working-with-objects/labels.
const NAME_LEN_MAX: usize = 63;
const PREFIX_LEN_MAX: usize = 253;
const NAME_SYNTAX: &str =
    "at most 63 letters, digits, '-', '_' or '.', starting and ending with a letter or digit";

fn is_name(text: &str) -> bool {
    let is_alphanumeric = |c: char| c.is_ascii_alphanumeric();
    text.len() <= NAME_LEN_MAX
        && text.starts_with(is_alphanumeric)
        && text.ends_with(is_alphanumeric)
        && text.chars().all(|c| is_alphanumeric(c) || "-_.".contains(c))
}

fn is_key(key: &str) -> bool {
    let Some((prefix, name)) = key.split_once('/') else { return is_name(key) };
    let is_label = |part: &str| crate::ids::ServiceName::new(part).is_ok();
    prefix.len() <= PREFIX_LEN_MAX && prefix.split('.').all(is_label) && is_name(name)
}

fn read_entries(fields: &Fields<'_>, field: &str) -> BTreeMap<String, String> {
    let entries = fields.string_map(field).unwrap_or_default();
    let (path, report) = (fields.node.path.key(field), fields.node.report);
    if entries.len() > METADATA_ENTRIES_MAX {
        report.add(
            &path,
            format!("{} {field}", entries.len()),
            format!("at most {METADATA_ENTRIES_MAX}"),
            None,
        );
    }
    for key in entries.keys().filter(|key| !is_key(key)) {
        report.add(
            &path.key(key),
            quoted(key),
            format!("a key of {NAME_SYNTAX}, after an optional DOMAIN/"),
            None,
        );
    }
    entries
}

fn read_labels(fields: &Fields<'_>) -> BTreeMap<String, String> {
    let labels = read_entries(fields, "labels");
    for (key, value) in labels.iter().filter(|(_, value)| !value.is_empty() && !is_name(value)) {
        fields.node.report.add(&fields.node.path.key("labels").key(key), quoted(value), NAME_SYNTAX, None);
    }
    labels
}

fn read_annotations(fields: &Fields<'_>) -> BTreeMap<String, String> {
    let annotations = read_entries(fields, "annotations");
    let bytes: usize = annotations.iter().map(|(key, value)| key.len() + value.len()).sum();
    if bytes > ANNOTATIONS_BYTES_MAX {
        let (found, expected) = (format!("{bytes} bytes"), format!("at most {ANNOTATIONS_BYTES_MAX}"));
        fields.node.report.add(&fields.node.path.key("annotations"), found, expected, None);
    }
    annotations
}

pub(super) fn read_pod_metadata(node: &Node<'_>) -> Option<PodMetadata> {
    let fields = node.object()?;
    fields.reject_unknown(&["labels", "annotations"], &[], &[]);
    Some(PodMetadata { labels: read_labels(&fields), annotations: read_annotations(&fields) })
}

pub(super) fn read_service_settings(node: &Node<'_>, pod: &PodSpec) -> Option<ServiceSettings> {
    let fields = node.object()?;
    let elsewhere = [
        ("selector", "the Service always leads to the pods of its service"),
        ("clusterIP", "a Service without an address has the type Headless"),
    ];
    fields.reject_unknown(&["name", "type", "labels", "annotations", "ports"], &[], &elsewhere);
    let service_type = fields.choice("type");
    let has_node_ports = matches!(service_type, Some(ServiceType::NodePort | ServiceType::LoadBalancer));
    let (mut ports, mut numbers, mut names) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
    for item in fields.get("ports").map_or_default(|list| list.list(SERVICE_PORTS_MAX)) {
        let Some(port) = read_port(&item, pod) else { continue };
        let report = |key: &str, found: &str, expected: &str| {
            item.report.add(&item.path.key(key), found, expected, None);
        };
        if !numbers.insert((port.port, port.protocol.unwrap_or(PortProtocol::Tcp))) {
            report("port", "a port a second time", "each number once for a protocol");
        }
        if port.name.as_ref().is_some_and(|name| !names.insert(name.clone())) {
            report("name", "a name a second time", "a name no other port of this Service has");
        }
        if port.node_port.is_some() && !has_node_ports {
            report("nodePort", "a port of the nodes", "the type NodePort or LoadBalancer with it");
        }
        ports.push(port);
    }
    let has_ports = !ports.is_empty() || pod.containers.iter().any(|container| !container.ports.is_empty());
    let needs_ports = has_node_ports || service_type == Some(ServiceType::ClusterIp);
    if needs_ports && !has_ports {
        node.report.add(&node.path.key("ports"), "nothing", "ports, here or in a container", None);
    }
    Some(ServiceSettings {
        name: fields.non_empty("name").and_then(|name| read_service_name(&name)),
        service_type,
        labels: read_labels(&fields),
        annotations: read_annotations(&fields),
        ports,
    })
}

fn read_service_name(node: &Node<'_>) -> Option<String> {
    let name = node.name()?;
    if !name.starts_with(|c: char| c.is_ascii_lowercase()) {
        node.report_expected("a name that starts with a letter (RFC 1035)");
    }
    Some(name)
}

fn read_number(node: &Node<'_>) -> Option<u16> {
    u16::try_from(node.integer(1, u64::from(u16::MAX))?).ok()
}

fn read_port(node: &Node<'_>, pod: &PodSpec) -> Option<ServicePort> {
    let fields = node.object()?;
    fields.reject_unknown(&["name", "port", "targetPort", "nodePort", "protocol"], &[], &[]);
    Some(ServicePort {
        name: fields.non_empty("name").and_then(|name| name.name()),
        target_port: fields.non_empty("targetPort").and_then(|target| read_target(&target, pod)),
        node_port: fields.get("nodePort").and_then(|number| read_number(&number)),
        protocol: fields.choice("protocol"),
        port: read_number(&fields.require("port", "a port number")?)?,
    })
}

fn read_target(node: &Node<'_>, pod: &PodSpec) -> Option<TargetPort> {
    let Some(name) = node.value.as_str() else { return read_number(node).map(TargetPort::Number) };
    let mut ports = pod.containers.iter().flat_map(|container| &container.ports);
    if !ports.any(|port| port.name.as_deref() == Some(name)) {
        node.report_expected("a number, or the name of a port of a container");
    }
    Some(TargetPort::Name(name.to_owned()))
}

/// Reports a `service.name` that another Service of the application has too.
pub(super) fn check_service_names(fields: &Fields<'_>, spec: &AppSpec) {
    for (index, service) in spec.services.iter().enumerate() {
        let Some(name) = service.network_name().filter(|name| *name != service.service_name) else {
            continue;
        };
        if spec.services.iter().filter(|other| other.network_name() == Some(name)).count() > 1 {
            let path = fields.node.path.key("codecoapp-msspec").index(index).key("service").key("name");
            fields.node.report.add(
                &path,
                quoted(name),
                "a name no other Service of this application has",
                None,
            );
        }
    }
}
