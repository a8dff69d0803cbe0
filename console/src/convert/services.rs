//! A Service stays a listed object, so that it keeps its address and restarts nothing when it changes. An exposed one
//! becomes the field `service` of its workload instead, so that only clusters with a backend get a load balancer.

use codeco_protocol::api::{POD_INDEX_LABEL, POD_NAME_LABEL, is_reserved_label, items};
use codeco_protocol::objects::OBJECTS_MAX;
use serde_json::{Value, json};

use super::labels::aliased;
use super::workloads::Workload;
use super::{Loss, Losses, entries, kind_of, name_of};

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

/// Gives `object` a selector that finds the new pods if it is a Service, and decides its form. With more objects than
/// an application may have, every Service that can joins its workload.
pub(super) fn attach(
    object: &mut Value,
    object_count: usize,
    workloads: &mut [Workload<'_>],
    losses: &mut Losses,
) -> Fate {
    if object["apiVersion"] != "v1" || kind_of(object) != "Service" {
        return Fate::Travels;
    }
    object["metadata"]["labels"] = aliased(&object["metadata"]["labels"]);
    // In an export, the address was allocated by the cluster.
    let address = object["spec"]["clusterIP"].as_str().unwrap_or_default();
    if !matches!(address, "" | "None") && object["metadata"]["uid"].is_null() {
        losses.add(Loss::Field, object, "spec.clusterIP is not carried over");
    }
    let selector = object["spec"]["selector"].clone();
    if entries(&selector).next().is_none() {
        return Fate::Travels;
    }
    object["spec"]["selector"] = aliased(&selector);
    let is_per_replica = |key: &str| [POD_NAME_LABEL, POD_INDEX_LABEL].contains(&key);
    let selects_whole_workloads = !entries(&selector).any(|(key, _)| is_per_replica(key));
    let is_selected = |workload: &&mut Workload<'_>| {
        entries(&selector).all(|(key, value)| is_per_replica(key) || workload.labels[key] == *value)
    };
    let is_exposed = matches!(object["spec"]["type"].as_str(), Some("NodePort" | "LoadBalancer"));
    let should_join = selects_whole_workloads && (is_exposed || object_count > OBJECTS_MAX);
    match &mut workloads.iter_mut().filter(is_selected).collect::<Vec<_>>()[..] {
        [] if object["spec"]["selector"] != selector => {
            losses.add(
                Loss::Selector,
                object,
                "it selects none of these workloads, and will find only converted pods",
            );
        }
        [] => losses.add(Loss::External, object, "it selects none of these workloads"),
        [workload] if workload.service.is_none() && should_join && is_plain(object, &workload.pod) => {
            workload.service = Some(settings_of(object));
            return Fate::Absorbed;
        }
        _ => {}
    }
    Fate::Travels
}

/// Returns `true` if the field `service` can say all that the Service says. The defaults are those of
/// kubernetes.io/docs/reference/kubernetes-api/service-resources/service-v1.
fn is_plain(service: &Value, pod: &Value) -> bool {
    let spec = &service["spec"];
    let has_plain_ports = items(spec, "ports")
        .all(|(_, port)| entries(port).all(|(field, _)| PORT_FIELDS.contains(&field.as_str())));
    let is_declared = |name: &str| {
        items(pod, "containers").flat_map(|(_, it)| items(it, "ports")).any(|(_, port)| port["name"] == name)
    };
    has_plain_ports
        && items(spec, "ports").filter_map(|(_, port)| port["targetPort"].as_str()).all(is_declared)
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
