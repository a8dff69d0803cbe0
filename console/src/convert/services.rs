//! A Service becomes the field `service` of the workload that it selects, or else travels as it is.

use codeco_protocol::api::{is_reserved_label, items};
use serde_json::{Value, json};

use super::workloads::Workload;
use super::{Losses, entries, kind_of, name_of};

/// The fields of a port that `service.ports` has.
const PORT_FIELDS: [&str; 5] = ["name", "port", "targetPort", "nodePort", "protocol"];

/// The outcome for a document.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    /// It is part of the application now.
    Absorbed,
    /// It stays a document of its own.
    Travels,
}

/// Gives `object` to its workload if it is a Service. One that travels gets a selector that finds the new pods.
pub(super) fn attach(object: &mut Value, app: &str, workloads: &mut [Workload], losses: &mut Losses) -> Fate {
    let selector = object["spec"]["selector"].clone();
    if object["apiVersion"] != "v1" || kind_of(object) != "Service" || entries(&selector).next().is_none() {
        return Fate::Travels;
    }
    let is_selected =
        |workload: &&mut Workload| entries(&selector).all(|(key, value)| workload.labels[key] == *value);
    let mut selected: Vec<&mut Workload> = workloads.iter_mut().filter(is_selected).collect();
    let needs_new_selector = entries(&selector).any(|(key, _)| is_reserved_label(key));
    match &mut selected[..] {
        [] => losses.add(object, "it selects none of these workloads"),
        [workload] if workload.service.is_none() && is_plain(object) => {
            workload.service = Some(settings_of(object));
            return Fate::Absorbed;
        }
        [workload] if needs_new_selector => {
            object["spec"]["selector"] =
                json!({ "app.kubernetes.io/name": app, "serviceName": workload.name });
        }
        _ if needs_new_selector => losses
            .add(object, "it selects several workloads by labels that are CODECO's: change its selector"),
        _ => {}
    }
    Fate::Travels
}

/// Returns `true` if the field `service` can say all that the Service says. The defaults are those of
/// kubernetes.io/docs/reference/kubernetes-api/service-resources/service-v1.
fn is_plain(service: &Value) -> bool {
    let spec = &service["spec"];
    let has_plain_ports = items(spec, "ports")
        .all(|(_, port)| entries(port).all(|(field, _)| PORT_FIELDS.contains(&field.as_str())));
    has_plain_ports
        && entries(spec).all(|(field, value)| match field.as_str() {
            "selector" | "ports" | "clusterIP" | "clusterIPs" | "ipFamilies" => true,
            "type" => *value != "ExternalName",
            "sessionAffinity" => *value == "None",
            "internalTrafficPolicy" | "externalTrafficPolicy" => *value == "Cluster",
            "ipFamilyPolicy" => *value == "SingleStack",
            "allocateLoadBalancerNodePorts" => *value == true,
            _ => false,
        })
}

fn settings_of(service: &Value) -> Value {
    let spec = &service["spec"];
    let kind =
        if spec["clusterIP"] == "None" { "Headless" } else { spec["type"].as_str().unwrap_or("ClusterIP") };
    let kept = |field: &str| -> Value {
        let is_of_a_tool = |key: &str| key.starts_with("kubectl.kubernetes.io/") || key.contains("helm.sh/");
        let marks = entries(&service["metadata"][field])
            .filter(|(key, _)| !is_reserved_label(key) && !is_of_a_tool(key));
        marks.map(|(key, value)| (key.clone(), value.clone())).collect()
    };
    let ports: Vec<&Value> = items(spec, "ports").map(|(_, port)| port).collect();
    json!({
        "name": name_of(service),
        "type": kind,
        "labels": kept("labels"),
        "annotations": kept("annotations"),
        "ports": ports,
    })
}
