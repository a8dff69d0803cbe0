//! The addresses of this node's copies and exposed ports, as the API lists them.

use std::collections::BTreeSet;
use std::net::IpAddr;

use codeco_fabric::process::Member;
use codeco_protocol::api::{EndpointKind, PortProtocol, ServiceEndpointView};
use codeco_protocol::channels::{ServiceKey, Serving};
use codeco_protocol::ids::{AppName, Namespace};
use codeco_protocol::node_ports::{DeclaredPort, ExposedPort};

use super::{Carrier, Port};
use crate::agent::channels::Ground;
use crate::guard::likely_addresses;

/// The problem of a port that a copy wants, and that its cluster's list lacks.
const UNLISTED: &str = "the cluster's leader has not listed it";

/// Returns an endpoint of a service without an address or a port. The member that has asked names the node.
fn endpoint(key: &ServiceKey, kind: EndpointKind) -> ServiceEndpointView {
    let ServiceKey { namespace, app, service } = key.clone();
    ServiceEndpointView {
        namespace,
        app,
        service,
        kind,
        replica: None,
        node: String::new(),
        address: None,
        port: None,
        protocol: PortProtocol::Tcp,
        port_name: None,
        node_local: false,
        ready: false,
        unknown: false,
        problem: None,
    }
}

fn at_node(key: &ServiceKey, port: &ExposedPort, problem: Option<String>) -> ServiceEndpointView {
    ServiceEndpointView {
        port: port.node_port,
        protocol: port.protocol,
        port_name: port.name.clone(),
        ready: problem.is_none(),
        problem,
        ..endpoint(key, EndpointKind::NodePort)
    }
}

fn is_of(endpoint: &ServiceEndpointView, key: &ServiceKey) -> bool {
    (&endpoint.namespace, &endpoint.app, &endpoint.service) == (&key.namespace, &key.app, &key.service)
}

/// Returns one port of a `copy`. A host port stands for one that only the `node` itself would reach.
fn at_port(copy: &ServiceEndpointView, port: DeclaredPort, node: Option<IpAddr>) -> ServiceEndpointView {
    let own = ServiceEndpointView {
        port: Some(port.number),
        protocol: port.protocol,
        port_name: port.name,
        ..copy.clone()
    };
    let Some(host_port) = port.host_port.filter(|_| copy.node_local) else { return own };
    ServiceEndpointView {
        address: port.host_ip.or(node).map(|ip| ip.to_string()),
        node_local: port.host_ip.is_some_and(|ip| ip.is_loopback()),
        port: Some(host_port),
        ..own
    }
}

impl Carrier {
    /// Returns the endpoints at this node, of one namespace and one application or of all.
    pub(in crate::agent) async fn endpoints(
        &self,
        member: &Member,
        namespace: Option<&Namespace>,
        app: Option<&AppName>,
    ) -> Vec<ServiceEndpointView> {
        let listening = member.shared_state.address().map(|address| address.ip());
        let node =
            listening.filter(|ip| !ip.is_unspecified()).or_else(|| likely_addresses().first().copied());
        let mut endpoints = self.endpoints_of_copies(node);
        endpoints.extend(self.endpoints_of_ports(node));
        if let Ground::Pods { runtime, .. } = &*self.ground {
            match runtime.exposed_endpoints(namespace, app).await {
                Ok(exposed) => {
                    endpoints.extend(self.refused_ports(&exposed));
                    let is_lead = member.fact().lead == Some(self.own.id);
                    endpoints.extend(
                        exposed.into_iter().filter(|it| is_lead || it.kind == EndpointKind::NodePort),
                    );
                }
                Err(why) => self.copies.for_each(|_, copy| {
                    let problem = || Some(format!("its Service cannot be read: {why}"));
                    let unknown = |port| ServiceEndpointView {
                        unknown: true,
                        ..at_node(&copy.service, port, problem())
                    };
                    endpoints.extend(copy.inbound.exposed.iter().map(unknown));
                }),
            }
        }
        endpoints.retain(|it| namespace.is_none_or(|wanted| *wanted == it.namespace));
        endpoints.retain(|it| app.is_none_or(|wanted| *wanted == it.app));
        endpoints
    }

    fn endpoints_of_copies(&self, node: Option<IpAddr>) -> Vec<ServiceEndpointView> {
        let mut copies = Vec::new();
        self.copies.for_each(|replica, copy| {
            if copy.serving != Serving::Stopping {
                let view = ServiceEndpointView {
                    replica: Some(format!("{}-{}", replica.service, replica.index)),
                    ready: copy.serving == Serving::Ready,
                    ..endpoint(&copy.service, EndpointKind::Replica)
                };
                copies.push((copy.as_target(replica), copy.inbound.declared.clone(), view));
            }
        });
        let mut endpoints = Vec::new();
        for (target, ports, mut view) in copies {
            let own = self.ground.addresses_of(&[target]).first().copied();
            // The agent reaches a copy in the node's network on loopback, and others reach it at the node.
            view.address =
                own.and_then(|ip| if ip.is_loopback() { node } else { Some(ip) }).map(|ip| ip.to_string());
            view.node_local =
                own.zip(self.ground.network()).is_some_and(|(ip, network)| network.has_address(ip));
            if ports.is_empty() {
                endpoints.push(view.clone());
            }
            endpoints.extend(ports.into_iter().map(|port| at_port(&view, port, node)));
        }
        endpoints
    }

    fn is_under_a_host_port(&self, port: &ExposedPort) -> bool {
        let socket = port.kind().zip(port.node_port);
        self.ground
            .network()
            .zip(socket)
            .is_some_and(|(network, (kind, number))| network.has_host_port(kind, number))
    }

    /// Returns the node ports that local pods ask for, and that are not among those `given` by Kubernetes.
    fn refused_ports(&self, given: &[ServiceEndpointView]) -> Vec<ServiceEndpointView> {
        let mut refused = Vec::new();
        self.copies.for_each(|_, copy| {
            for port in copy.inbound.exposed.iter().filter(|port| port.node_port.is_some()) {
                let problem = "its Service does not have it; an event ServiceNotMade says why if that lasts";
                let wanted = at_node(&copy.service, port, Some(problem.to_owned()));
                let is_same = |it: &ServiceEndpointView| {
                    (&it.namespace, &it.app, &it.service) == (&wanted.namespace, &wanted.app, &wanted.service)
                        && (it.kind, it.port, it.protocol) == (wanted.kind, wanted.port, wanted.protocol)
                };
                if !given.iter().chain(&refused).any(is_same) {
                    refused.push(wanted);
                }
            }
        });
        refused
    }

    fn endpoints_of_ports(&self, node: Option<IpAddr>) -> Vec<ServiceEndpointView> {
        let Some(settings) = self.way_in.settings.get() else { return Vec::new() };
        let mut endpoints = Vec::new();
        for (entry, port) in self.way_in.ports.lock().iter() {
            let problem = match port {
                Port::Refused(why) | Port::Blocked { why, .. } => Some(why.clone()),
                Port::Open { .. } if self.is_under_a_host_port(&entry.port) => {
                    Some("the hostPort of a copy on this node takes its clients".to_owned())
                }
                Port::Open { route, .. } => self.channels.view(route).forbidden,
            };
            endpoints.extend(settings.addresses.iter().map(|ip| ServiceEndpointView {
                address: if ip.is_unspecified() { node } else { Some(*ip) }.map(|ip| ip.to_string()),
                ..at_node(&entry.service, &entry.port, problem.clone())
            }));
        }
        let mut unlisted = BTreeSet::new();
        self.copies.for_each(|_, copy| {
            if copy.serving == Serving::Ready && endpoints.iter().all(|it| !is_of(it, &copy.service)) {
                unlisted.extend(copy.inbound.exposed.iter().map(|port| (copy.service.clone(), port.clone())));
            }
        });
        endpoints.extend(unlisted.iter().map(|(key, port)| at_node(key, port, Some(UNLISTED.to_owned()))));
        endpoints
    }
}
