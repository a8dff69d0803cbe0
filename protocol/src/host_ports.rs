//! The ports that a replica takes from its node, as a home names them in a bid request. Without them a leader would
//! bid for a replica and then decline it.

use std::collections::BTreeMap;

use crate::extension::{Content, numbers};

/// The ports of one replica, each like `8080/TCP`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct HostPorts {
    /// The ports that it takes on every node.
    #[prost(string, repeated, tag = "1")]
    pub on_any_node: Vec<String>,
    /// The further ports that it takes on a node whose replicas share the host's network.
    #[prost(string, repeated, tag = "2")]
    pub in_host_network: Vec<String>,
}

/// The field of a bid request with the ports that its services need.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NeededPorts {
    /// The ports by the name of the service; services without any are left out.
    #[prost(btree_map = "string, message", tag = "1")]
    pub by_service: BTreeMap<String, HostPorts>,
}

impl Content for NeededPorts {
    const NUMBER: u16 = numbers::NEEDED_PORTS;
}

impl NeededPorts {
    /// Adds the ports of a service's workload, if it has any.
    pub fn add(&mut self, service: &str, workload: &crate::workload::WorkloadSpec) {
        let ports = HostPorts {
            on_any_node: Vec::from_iter(workload.host_ports()),
            in_host_network: Vec::from_iter(workload.ports_in_host_network()),
        };
        if ports != HostPorts::default() {
            self.by_service.insert(service.to_owned(), ports);
        }
    }
}
