//! Reads the part of a pod spec this project uses, and keeps the rest.

use std::collections::BTreeMap;

use super::fields::UniqueNames;
use super::placement::read_selector;
use super::pod_fields::{self, report_misspellings};
use super::probe::read_probe;
use super::{Fields, Node, nearest, quoted};
use crate::api::pod::{
    CONTAINER_ITEMS_MAX, CONTAINERS_MAX, Container, ContainerPort, EnvVar, GRACE_SECONDS_MAX, PodSpec,
    ResourceDemands,
};
use crate::api::probe::ProbeKind;
use crate::api::quantity::{Quantity, parse_count};
use crate::api::resolve::RESERVED_ENV;
use crate::resources::EXTENDED_MAX;
use crate::units::{Bytes, MilliCpu};

/// The pod fields that are read here. `pod_fields::POD` lists all that Kubernetes knows.
const POD: [&str; 6] = [
    "containers",
    "restartPolicy",
    "nodeSelector",
    "terminationGracePeriodSeconds",
    "volumes",
    "schedulerName",
];
/// The container fields that are read here.
const CONTAINER: [&str; 8] = ["name", "image", "command", "args", "env", "workingDir", "resources", "ports"];
const TYPOGRAPHIC_QUOTES: [char; 6] = ['“', '”', '„', '‘', '’', '«'];
/// The hint for `TYPOGRAPHIC_QUOTES`.
const STRAIGHT_QUOTES: &str = "these quotes are a word processor's: write \" instead";

pub(crate) fn read_pod(node: &Node<'_>) -> PodSpec {
    let mut coerced = node.value.clone();
    pod_fields::coerce_yaml_1_1(&mut coerced);
    let node = Node { value: &coerced, path: node.path.clone(), report: node.report };
    let Some(fields) = node.object() else { return PodSpec::default() };
    report_misspellings(&fields, pod_fields::POD);
    check_user(&fields);
    let grace = fields.get("terminationGracePeriodSeconds").and_then(|n| n.integer(0, GRACE_SECONDS_MAX));
    let volumes = fields.get("volumes").map_or_default(|n| n.list(CONTAINER_ITEMS_MAX));
    PodSpec {
        containers: read_containers(&fields),
        restart_policy: fields.choice("restartPolicy"),
        node_selector: read_selector(&fields, "nodeSelector").unwrap_or_default(),
        termination_grace_period_seconds: grace,
        // Each volume must be an object, or `has_state` could not classify it.
        volumes: volumes.iter().filter(|n| n.object().is_some()).map(|n| n.value.clone()).collect(),
        scheduler_name: fields.non_empty("schedulerName").and_then(|n| n.text()),
        other: fields.rest(&POD),
    }
}

fn read_containers(fields: &Fields<'_>) -> Vec<Container> {
    let Some(list) = fields.require("containers", "a list of at least one container") else {
        return Vec::new();
    };
    if list.value.as_array().is_some_and(Vec::is_empty) {
        list.report.add(&list.path, "an empty list", "at least one container", None);
    }
    let mut names = UniqueNames::default();
    list.list(CONTAINERS_MAX).iter().map(|node| read_container(node, &mut names)).collect()
}

fn read_container(node: &Node<'_>, names: &mut UniqueNames) -> Container {
    let Some(fields) = node.object() else { return Container::default() };
    report_misspellings(&fields, pod_fields::CONTAINER);
    check_user(&fields);
    // Probes and `imagePullPolicy` are only validated here; they stay among the unread fields.
    for kind in ProbeKind::ALL {
        read_probe(&fields, kind);
    }
    if let Some(policy) = fields.non_empty("imagePullPolicy") {
        policy.one_of(&["Always", "IfNotPresent", "Never"]);
    }
    let name = fields.require("name", "the name of the container").and_then(|n| n.name());
    if let Some(name) = &name {
        names.check(&fields, "name", name, "container of this pod");
    }
    let image = fields.non_empty("image").and_then(|n| read_image(&n));
    let command = read_string_list(&fields, "command");
    if let Some(program) = command.first().filter(|program| program.starts_with(TYPOGRAPHIC_QUOTES)) {
        let hint = Some(STRAIGHT_QUOTES.to_owned());
        node.report.add(&node.path.key("command").index(0), quoted(program), "the name of a program", hint);
    }
    if fields.non_empty("image").is_none() && fields.get("command").is_none() {
        node.report.add(&node.path, "neither image nor command", "at least one of them", None);
    }
    let ports = fields.get("ports").map_or_default(|n| n.list(CONTAINER_ITEMS_MAX));
    let resources = fields.get("resources").and_then(|n| n.object());
    Container {
        name: name.unwrap_or_default(),
        image,
        command,
        args: read_string_list(&fields, "args"),
        env: read_env(&fields),
        working_dir: fields.non_empty("workingDir").and_then(|n| n.text()),
        resources: resources.map_or_default(|f| read_resources(&f)),
        ports: ports.iter().map(read_port).collect(),
        other: fields.rest(&CONTAINER),
    }
}

/// Checks the characters of an image reference (github.com/distribution/reference, «Grammar»).
pub(super) fn read_image(node: &Node<'_>) -> Option<String> {
    let image = node.text()?;
    let Some(invalid) = image.chars().find(|c| !c.is_ascii_alphanumeric() && !"._-/:@+[]".contains(*c))
    else {
        return Some(image);
    };
    let hint = match invalid {
        '$' | '{' | '<' => "fill this placeholder in first".to_owned(),
        invalid if TYPOGRAPHIC_QUOTES.contains(&invalid) => STRAIGHT_QUOTES.to_owned(),
        invalid => format!("remove {invalid:?}"),
    };
    node.report_expected_with_hint("the name of an image, such as registry.example/web:1.2", hint);
    None
}

/// Validates the user fields, where a typo would make the container run as root.
fn check_user(fields: &Fields<'_>) {
    let Some(context) = fields.get("securityContext").and_then(|node| node.object()) else { return };
    report_misspellings(&context, pod_fields::USER);
    for id in ["runAsUser", "runAsGroup"].into_iter().filter_map(|key| context.get(key)) {
        id.integer(0, i32::MAX as u64);
    }
    if let Some(node) = context.get("runAsNonRoot").filter(|node| !node.value.is_boolean()) {
        node.report_expected("true or false");
    }
}

fn read_string_list(fields: &Fields<'_>, key: &str) -> Vec<String> {
    let list = fields.get(key).map_or_default(|node| node.list(CONTAINER_ITEMS_MAX));
    list.iter().filter_map(Node::text).collect()
}

fn read_env(fields: &Fields<'_>) -> Vec<EnvVar> {
    let list = fields.get("env").map_or_default(|node| node.list(CONTAINER_ITEMS_MAX));
    list.iter().filter_map(Node::object).map(|fields| read_variable(&fields)).collect()
}

fn read_variable(fields: &Fields<'_>) -> EnvVar {
    report_misspellings(fields, pod_fields::VARIABLE);
    let name = fields.require("name", "the name of the variable").and_then(|node| {
        let name = node.text()?;
        if name.is_empty() || name.contains('=') {
            node.report_expected("a name, not empty and without '='");
            return None;
        }
        if RESERVED_ENV.contains(&name.as_str()) {
            node.report_expected("another name: this variable is set for every replica");
            return None;
        }
        Some(name)
    });
    let value_from = fields.get("valueFrom");
    let has_value = fields.get("value").is_some_and(|node| node.value.as_str() != Some(""));
    if let (true, Some(node)) = (has_value, &value_from) {
        node.report_expected("either value or valueFrom");
    }
    EnvVar {
        name: name.unwrap_or_default(),
        value: fields.text("value"),
        value_from: value_from.map(|node| node.value.clone()),
        other: fields.rest(pod_fields::VARIABLE),
    }
}

fn read_port(node: &Node<'_>) -> ContainerPort {
    let Some(fields) = node.object() else { return ContainerPort::default() };
    report_misspellings(&fields, pod_fields::PORT);
    let port =
        fields.require("containerPort", "a port number").and_then(|n| n.integer(1, u64::from(u16::MAX)));
    ContainerPort {
        container_port: port.and_then(|p| u16::try_from(p).ok()).unwrap_or_default(),
        name: fields.non_empty("name").and_then(|n| n.text()),
        other: fields.rest(&["containerPort", "name"]),
    }
}

pub(super) fn read_resources(fields: &Fields<'_>) -> ResourceDemands {
    report_misspellings(fields, pod_fields::RESOURCES);
    for (name, node) in fields.each().filter(|(name, _)| matches!(name.as_str(), "cpu" | "memory")) {
        let hint = Some(format!("{name} belongs in requests or limits"));
        node.report.add(&node.path, "an unknown field", "requests or limits", hint);
    }
    let demands = ResourceDemands {
        requests: read_amounts(fields, "requests"),
        limits: read_amounts(fields, "limits"),
        other: fields.rest(&["requests", "limits"]),
    };
    for (name, request) in &demands.requests {
        let Some(limit) = demands.limits.get(name) else { continue };
        if exceeds_limit(name, request, limit) {
            let path = fields.node.path.key("requests").key(name);
            let expected = format!("at most the limit, {}", quoted(limit));
            fields.node.report.add(&path, quoted(request), expected, None);
        }
    }
    demands
}

pub(super) fn exceeds_limit(name: &str, request: &str, limit: &str) -> bool {
    fn is_greater<Q: Quantity + PartialOrd>(a: &str, b: &str) -> bool {
        matches!((Q::parse_quantity(a), Q::parse_quantity(b)), (Ok(a), Ok(b)) if a > b)
    }
    if name == "cpu" { is_greater::<MilliCpu>(request, limit) } else { is_greater::<Bytes>(request, limit) }
}

/// Returns `true` for Kubernetes' built-in resources other than `cpu` and `memory`.
fn is_known_storage(name: &str) -> bool {
    matches!(name, "ephemeral-storage" | "storage") || name.starts_with("hugepages-")
}

fn read_amounts(fields: &Fields<'_>, key: &str) -> BTreeMap<String, String> {
    let mut amounts = BTreeMap::new();
    let Some(list) = fields.get(key).and_then(|node| node.object()) else { return amounts };
    for (name, node) in list.each() {
        let amount = match name.as_str() {
            "cpu" => node.quantity::<MilliCpu>(),
            "memory" => node.quantity::<Bytes>(),
            name if is_known_storage(name) => node.quantity::<Bytes>(),
            // A name with a slash is an extended resource, such as `nvidia.com/gpu`.
            name if name.contains('/') => read_count(&node),
            name => {
                let hint = nearest(name, &["cpu", "memory"]).map(|word| format!("did you mean {word:?}?"));
                let expected = "cpu, memory, ephemeral-storage, hugepages-SIZE or VENDOR/NAME";
                node.report.add(&node.path, "an unknown resource", expected, hint);
                None
            }
        };
        if let Some(amount) = amount {
            amounts.insert(name.clone(), amount);
        }
    }
    let extended = amounts.keys().filter(|name| name.contains('/')).count();
    if extended > EXTENDED_MAX {
        let found = format!("{extended} extended resources");
        list.node.report.add(&list.node.path, found, format!("at most {EXTENDED_MAX}"), None);
    }
    amounts
}

fn read_count(node: &Node<'_>) -> Option<String> {
    let text = node.text_or_number("a whole number such as 1")?;
    match parse_count(&text) {
        Ok(_) => Some(text),
        Err(error) => {
            node.report_expected(error.expected);
            None
        }
    }
}
