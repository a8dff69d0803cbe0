//! The handlers of the routes that list the addresses of services.

use std::collections::BTreeMap;

use codeco_protocol::api::{List, PortProtocol, ServiceEndpointView};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::call::Call;
use crate::fleet::Filter;
use crate::reply::Reply;

/// One target for Prometheus (prometheus.io/docs/prometheus/latest/http_sd).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TargetGroup {
    /// Its address, as `HOST:PORT`.
    pub targets: Vec<String>,
    /// Its labels, which all begin with `__meta_codeco_`.
    pub labels: BTreeMap<String, String>,
}

pub(crate) async fn list(call: &Call, filter: Filter) -> Reply<List<ServiceEndpointView>> {
    call.fleet().service_endpoints(filter).await
}

pub(crate) async fn targets(call: &Call, filter: Filter) -> Reply<Vec<TargetGroup>> {
    let is_for_one_node = filter.node.is_some();
    let mut endpoints = call.fleet().service_endpoints(filter).await?.items;
    // From anywhere else, the address of a container leads nowhere, or to another copy.
    endpoints.retain(|endpoint| is_for_one_node || !endpoint.node_local);
    Ok(endpoints.iter().filter_map(target_of).collect())
}

/// A copy that is not ready stays a target, because its metrics may tell why.
fn target_of(endpoint: &ServiceEndpointView) -> Option<TargetGroup> {
    let is_open = endpoint.protocol == PortProtocol::Tcp && endpoint.problem.is_none();
    let target = endpoint.host_and_port().filter(|_| is_open)?;
    let (cluster, node) = endpoint.node.split_once('/')?;
    let labels = [
        ("namespace", Some(endpoint.namespace.to_string())),
        ("app", Some(endpoint.app.to_string())),
        ("service", Some(endpoint.service.to_string())),
        ("kind", Some(endpoint.kind.as_str().to_owned())),
        ("replica", endpoint.replica.clone()),
        ("cluster", Some(cluster.to_owned())),
        ("node", Some(node.to_owned())),
        ("port_name", endpoint.port_name.clone()),
        ("ready", Some(endpoint.ready.to_string())),
    ];
    let labels =
        labels.into_iter().filter_map(|(name, value)| Some((format!("__meta_codeco_{name}"), value?)));
    Some(TargetGroup { targets: vec![target], labels: labels.collect() })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn target(field: &str, value: Value) -> Option<TargetGroup> {
        let mut endpoint = json!({
            "namespace": "default", "app": "shop", "service": "web", "kind": "Replica", "replica": "web-0",
            "node": "edge-1/a", "address": "2001:db8::1", "port": 80, "protocol": "TCP", "ready": true,
        });
        endpoint[field] = value;
        target_of(&serde_json::from_value(endpoint).unwrap())
    }

    #[test]
    fn only_open_ports_of_tcp_are_targets() {
        let unready = target("ready", json!(false)).unwrap();
        assert_eq!(unready.targets, ["[2001:db8::1]:80"]);
        assert_eq!(
            [&unready.labels["__meta_codeco_cluster"], &unready.labels["__meta_codeco_ready"]],
            ["edge-1", "false"]
        );
        assert_eq!(target("protocol", json!("UDP")), None);
        assert_eq!(target("port", Value::Null), None);
        assert_eq!(target("problem", json!("taken")), None);
    }
}
