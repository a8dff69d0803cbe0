//! The addresses of services, and warnings about the ports that they want at the nodes.

use codeco_api::fleet::Filter;
use codeco_fabric::cores::shell::ask;
use codeco_fabric::peers::InspectRequest;
use codeco_placement::home::AppSpec;
use codeco_protocol::api::ServiceEndpointView;

use super::fleet::MemberFleet;

impl MemberFleet {
    pub(super) async fn endpoints_now(&self, filter: &Filter) -> (Vec<ServiceEndpointView>, Vec<String>) {
        let request = InspectRequest::Endpoints(filter.namespace.clone(), filter.app.clone());
        let (mut views, warnings) = self.ask_nodes::<ServiceEndpointView>(filter, request.clone()).await;
        // A hub has none, and refuses the question.
        let own = self.inspect_node(self.member.shared_state.own.id, request).await;
        let own = own.ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        views.extend(self.local_items(filter, own.unwrap_or_default()));
        views.retain(|view| filter.includes_app(&view.namespace, &view.app));
        views.sort_by_cached_key(|it| {
            let service = (it.namespace.clone(), it.app.clone(), it.service.clone());
            (service, it.kind, it.replica.clone(), it.port, it.protocol, it.node.clone())
        });
        (views, warnings)
    }

    /// Returns warnings about the exposed ports that would stay closed.
    pub(super) async fn node_port_warnings(&self, spec: &AppSpec) -> Vec<String> {
        if spec.services.iter().all(|service| service.spec.exposed_ports(&service.name).is_empty()) {
            return Vec::new();
        }
        let has_plain_linux = ["process", "containers"].into_iter().any(|it| self.has_runtime(it));
        let mut warnings = if has_plain_linux { unopened_ports(spec) } else { Vec::new() };
        let spec = spec.clone();
        // A home that does not answer fails the apply itself.
        let shared = ask(&self.home, move |home, _, _| home.node_port_warnings(&spec)).await;
        warnings.extend(shared.unwrap_or_default());
        warnings
    }
}

/// Returns a warning for each port that only Kubernetes would open.
fn unopened_ports(spec: &AppSpec) -> Vec<String> {
    let mut warnings = Vec::new();
    for service in &spec.services {
        for port in service.spec.exposed_ports(&service.name) {
            let why = match (port.kind(), port.node_port) {
                (None, _) => "they forward only TCP and UDP",
                (_, None) => "to open it, set its nodePort in service.ports",
                (Some(_), Some(_)) => continue,
            };
            warnings.push(format!(
                "service {}: port {}/{} will not be reachable from outside on this fleet's plain Linux nodes; {why}",
                service.name, port.target, port.protocol
            ));
        }
    }
    warnings
}
