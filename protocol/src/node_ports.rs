//! The ports at which every node of a cluster without Kubernetes answers for a service.

use std::net::IpAddr;

use serde_json::Value;

use crate::api::{PortProtocol, ServiceType, items};
use crate::channels::{FlowKind, FlowRequest, ServiceKey};
use crate::extension::{Content, numbers};
use crate::ids::ServiceName;
use crate::workload::WorkloadSpec;

/// Maximum number of exposed ports in one cluster. They are one fact, which every node gets.
pub const NODE_PORTS_MAX: usize = 256;

/// A port that a container declares.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeclaredPort {
    /// Its name.
    pub name: Option<String>,
    /// Its protocol.
    pub protocol: PortProtocol,
    /// Its number.
    pub number: u16,
    /// Its number at the copy's node, if it has one.
    pub host_port: Option<u16>,
    /// The one address of the node that has the host port.
    pub host_ip: Option<IpAddr>,
}

/// A port of a service of the type `NodePort` or `LoadBalancer`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ExposedPort {
    /// Its number at the nodes. Only Kubernetes chooses one that the manifest leaves out.
    pub node_port: Option<u16>,
    /// Its protocol.
    pub protocol: PortProtocol,
    /// Its number at the copies.
    pub target: u16,
    /// Its name.
    pub name: Option<String>,
}

impl ExposedPort {
    /// Returns the kind of its flows, if agents carry its protocol.
    #[must_use]
    pub fn kind(&self) -> Option<FlowKind> {
        FlowKind::of(self.protocol)
    }

    /// Returns `true` if `request` has come in at this port.
    #[must_use]
    pub fn takes(&self, request: &FlowRequest) -> bool {
        request.comes_from_outside()
            && self.node_port == Some(request.port)
            && self.kind() == Some(request.kind)
    }

    /// Returns `true` if both want the same port of the nodes.
    #[must_use]
    pub fn collides_with(&self, other: &Self) -> bool {
        self.node_port.is_some() && (self.node_port, self.protocol) == (other.node_port, other.protocol)
    }
}

impl FlowRequest {
    /// Returns `true` for the flow of a client outside the fleet, whose `port` is that of the node. The service
    /// stands for its clients, because no manifest can declare a channel from a service to itself.
    #[must_use]
    pub fn comes_from_outside(&self) -> bool {
        self.from == self.to && self.address.is_none()
    }
}

impl WorkloadSpec {
    /// Returns the ports of its containers.
    #[must_use]
    pub fn declared_ports(&self) -> Vec<DeclaredPort> {
        if !self.pod_spec_json.contains("\"containerPort\"") {
            return Vec::new();
        }
        let pod: Value = serde_json::from_str(&self.pod_spec_json).unwrap_or_default();
        let read = |(_, port): (usize, &Value)| {
            Some(DeclaredPort {
                name: port["name"].as_str().map(str::to_owned),
                protocol: serde_json::from_value(port["protocol"].clone()).unwrap_or_default(),
                number: u16::try_from(port["containerPort"].as_u64()?).ok()?,
                host_port: port["hostPort"]
                    .as_u64()
                    .and_then(|it| u16::try_from(it).ok())
                    .filter(|it| *it > 0),
                host_ip: port["hostIP"]
                    .as_str()
                    .and_then(|it| it.parse().ok())
                    .filter(|it: &IpAddr| !it.is_unspecified()),
            })
        };
        items(&pod, "containers")
            .flat_map(|(_, container)| items(container, "ports"))
            .filter_map(read)
            .collect()
    }

    /// Returns the ports that nodes expose for `workload`, through its own Service and listed ones.
    #[must_use]
    pub fn exposed_ports(&self, workload: &ServiceName) -> Vec<ExposedPort> {
        let mut exposed = self.own_exposed_ports();
        for port in self.catalog().served_by(workload).filter(|port| port.node_port.is_some()) {
            let Some(target) = port.target.number_among(&self.declared_ports()) else { continue };
            let name = Some(port.name.clone()).filter(|name| !name.is_empty());
            exposed.push(ExposedPort {
                node_port: port.node_port,
                protocol: port.kind.protocol(),
                target,
                name,
            });
        }
        exposed
    }

    pub(crate) fn own_exposed_ports(&self) -> Vec<ExposedPort> {
        let settings = self.service_settings();
        if !matches!(settings.service_type, Some(ServiceType::NodePort | ServiceType::LoadBalancer)) {
            return Vec::new();
        }
        if settings.ports.is_empty() {
            let expose = |DeclaredPort { name, protocol, number, .. }| ExposedPort {
                node_port: None,
                protocol,
                target: number,
                name,
            };
            return self.declared_ports().into_iter().map(expose).collect();
        }
        let mut exposed = Vec::new();
        for port in settings.ports {
            let target = port.target().number_among(&self.declared_ports());
            let (node_port, protocol) = (port.node_port, port.protocol.unwrap_or_default());
            exposed.extend(target.map(|target| ExposedPort { node_port, protocol, target, name: port.name }));
        }
        exposed
    }
}

/// An exposed port in one cluster.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct NodePort {
    /// The service.
    pub service: ServiceKey,
    /// The port.
    pub port: ExposedPort,
    /// True if the lead has given its number to another.
    pub is_taken: bool,
}

/// The fact of a lead about the exposed ports of its cluster.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NodePortsFact {
    #[prost(message, repeated, tag = "1")]
    entries: Vec<Entry>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
struct Entry {
    #[prost(string, tag = "1")]
    namespace: String,
    #[prost(string, tag = "2")]
    app: String,
    #[prost(string, tag = "3")]
    service: String,
    #[prost(uint32, optional, tag = "4")]
    node_port: Option<u32>,
    #[prost(string, tag = "5")]
    protocol: String,
    #[prost(uint32, tag = "6")]
    target: u32,
    #[prost(string, optional, tag = "7")]
    name: Option<String>,
    #[prost(bool, tag = "8")]
    is_taken: bool,
}

impl Content for NodePortsFact {
    const NUMBER: u16 = numbers::NODE_PORTS;
}

impl NodePortsFact {
    /// Lists `ports`.
    #[must_use]
    pub fn of(ports: &[NodePort]) -> Self {
        let entry = |NodePort { service, port, is_taken }: &NodePort| Entry {
            namespace: service.namespace.to_string(),
            app: service.app.to_string(),
            service: service.service.to_string(),
            node_port: port.node_port.map(u32::from),
            protocol: port.protocol.to_string(),
            target: port.target.into(),
            name: port.name.clone(),
            is_taken: *is_taken,
        };
        Self { entries: ports.iter().map(entry).collect() }
    }

    /// Returns the ports, but for those that this version cannot read.
    #[must_use]
    pub fn ports(&self) -> Vec<NodePort> {
        let read = |entry: &Entry| {
            let service = ServiceKey {
                namespace: entry.namespace.parse().ok()?,
                app: entry.app.parse().ok()?,
                service: entry.service.parse().ok()?,
            };
            let port = ExposedPort {
                node_port: entry.node_port.map(u16::try_from).transpose().ok()?,
                protocol: serde_json::from_value(entry.protocol.as_str().into()).ok()?,
                target: u16::try_from(entry.target).ok()?,
                name: entry.name.clone(),
            };
            Some(NodePort { service, port, is_taken: entry.is_taken })
        };
        self.entries.iter().take(NODE_PORTS_MAX).filter_map(read).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::load_manifests;

    fn exposed(service: &str) -> Vec<ExposedPort> {
        let text = format!(
            "apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {{name: shop}}
spec:
  codecoapp-msspec:
    - serviceName: dns
      podspec: {{containers: [{{name: c, image: i, ports: [{{name: dns, containerPort: 5353, protocol: UDP}}]}}]}}
      service: {service}
"
        );
        load_manifests("shop.yaml", &text).unwrap()[0].resolve(1).unwrap().services[0]
            .workload
            .own_exposed_ports()
    }

    #[test]
    fn only_two_types_expose_ports_and_each_leads_to_its_target() {
        let numbers = |service: &str| -> Vec<_> {
            exposed(service).iter().map(|it| (it.node_port, it.protocol, it.target)).collect()
        };
        assert_eq!(numbers("{ports: [{port: 80}]}"), []);
        assert_eq!(numbers("{type: NodePort}"), [(None, PortProtocol::Udp, 5353)]);
        let ports =
            "[{port: 53, targetPort: dns, protocol: UDP, nodePort: 30053}, {port: 80, nodePort: 30080}]";
        assert_eq!(
            numbers(&format!("{{type: LoadBalancer, ports: {ports}}}")),
            [(Some(30053), PortProtocol::Udp, 5353), (Some(30080), PortProtocol::Tcp, 80)]
        );
    }

    #[test]
    fn fact_returns_the_ports_that_it_was_made_of() {
        let service = ServiceKey {
            namespace: "default".parse().unwrap(),
            app: "shop".parse().unwrap(),
            service: "dns".parse().unwrap(),
        };
        let ports =
            exposed("{type: NodePort, ports: [{name: a, port: 1, nodePort: 2, protocol: UDP}, {port: 3}]}");
        let ports: Vec<_> = ports
            .into_iter()
            .map(|port| NodePort { service: service.clone(), port, is_taken: true })
            .collect();
        assert_eq!(NodePortsFact::of(&ports).ports(), ports);
    }
}
