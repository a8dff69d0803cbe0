//! The ports that the cluster's Services have at the nodes and at load balancers. Only the API server knows those
//! that it has chosen.

use std::time::Duration;

use codeco_protocol::api::{EndpointKind, ServiceEndpointView};
use codeco_protocol::ids::{AppName, Namespace};
use k8s_openapi::api::core::v1::Service;
use kube::ResourceExt as _;
use kube::api::{Api, ListParams};

use super::KubernetesRuntime;
use super::pods::{APP, MANAGED_BY, MANAGER, SERVICE};
use crate::kubernetes::call::call;

/// Deadline for the list. It leaves time for the answer to the member that has asked.
const DEADLINE: Duration = Duration::from_millis(1_200);

impl KubernetesRuntime {
    /// Returns the exposed ports at this node and at load balancers, without the name of the node.
    ///
    /// # Errors
    /// The reason why they are unknown.
    pub async fn exposed_endpoints(
        &self,
        namespace: Option<&Namespace>,
        app: Option<&AppName>,
    ) -> Result<Vec<ServiceEndpointView>, String> {
        let api: Api<Service> = match namespace {
            Some(namespace) => Api::namespaced(self.client(), namespace.as_str()),
            None => Api::all(self.client()),
        };
        let of_app = app.map_or_default(|app| format!(",{APP}={app}"));
        // Every node asks, so the API server may answer from its cache.
        let params = ListParams::default().labels(&format!("{MANAGED_BY}={MANAGER}{of_app}")).match_any();
        let listed = tokio::time::timeout(DEADLINE, call(api.list(&params))).await;
        let listed =
            listed.map_err(|_| "the API server does not answer")?.map_err(|error| error.to_string())?;
        let node = self.node_address().map(|address| address.to_string());
        Ok(listed
            .items
            .iter()
            .filter_map(|service| endpoints_of(service, node.as_deref()))
            .flatten()
            .collect())
    }
}

fn endpoints_of(service: &Service, node_address: Option<&str>) -> Option<Vec<ServiceEndpointView>> {
    let balancer = service.status.as_ref().and_then(|status| status.load_balancer.as_ref());
    let ingresses = balancer.and_then(|it| it.ingress.as_deref()).unwrap_or_default();
    let mut endpoints = Vec::new();
    for port in service.spec.as_ref()?.ports.as_ref()? {
        let at_node = ServiceEndpointView {
            namespace: service.namespace()?.parse().ok()?,
            app: service.labels().get(APP)?.parse().ok()?,
            service: service.labels().get(SERVICE)?.parse().ok()?,
            kind: EndpointKind::NodePort,
            replica: None,
            node: String::new(),
            address: node_address.map(str::to_owned),
            port: port.node_port.and_then(|number| u16::try_from(number).ok()),
            protocol: crate::kubernetes::from_json(port.protocol.as_deref().unwrap_or("TCP").into()).ok()?,
            port_name: port.name.clone(),
            node_local: false,
            ready: true,
            unknown: false,
            problem: None,
        };
        endpoints.extend(ingresses.iter().map(|ingress| ServiceEndpointView {
            kind: EndpointKind::LoadBalancer,
            address: ingress.ip.clone().or_else(|| ingress.hostname.clone()),
            port: u16::try_from(port.port).ok(),
            ..at_node.clone()
        }));
        endpoints.extend(at_node.port.is_some().then_some(at_node));
    }
    Some(endpoints)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn service_has_the_ports_that_the_cluster_has_given_it() {
        let addresses = |port: Value, status: Value| -> Vec<String> {
            let metadata = json!({ "namespace": "default", "labels": { APP: "shop", SERVICE: "web" } });
            let service = json!({ "metadata": metadata, "spec": { "ports": [port] }, "status": status });
            let endpoints =
                endpoints_of(&crate::kubernetes::from_json(service).unwrap(), Some("192.0.2.1")).unwrap();
            endpoints.iter().filter_map(ServiceEndpointView::host_and_port).collect()
        };
        assert_eq!(addresses(json!({ "port": 80 }), json!({})), [""; 0]);
        let status = json!({ "loadBalancer": { "ingress": [{ "hostname": "shop.example" }] } });
        assert_eq!(
            addresses(json!({ "port": 80, "nodePort": 31_234 }), status),
            ["shop.example:80", "192.0.2.1:31234"]
        );
    }
}
