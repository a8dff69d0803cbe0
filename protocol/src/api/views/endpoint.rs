//! The addresses at which services answer.

use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::api::PortProtocol;
use crate::ids::{AppName, Namespace, ServiceName};

/// The party that answers at an endpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub enum EndpointKind {
    /// The load balancer of a Kubernetes cluster.
    LoadBalancer,
    /// A node, for any ready copy.
    NodePort,
    /// One copy itself.
    Replica,
}

impl EndpointKind {
    /// Returns its word, as in JSON.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::LoadBalancer => "LoadBalancer",
            Self::NodePort => "NodePort",
            Self::Replica => "Replica",
        }
    }
}

/// One port of a service at one address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ServiceEndpointView {
    /// Namespace of the application.
    pub namespace: Namespace,
    /// The application.
    pub app: AppName,
    /// The service.
    pub service: ServiceName,
    /// The party that answers.
    pub kind: EndpointKind,
    /// The replica, as `SERVICE-INDEX`, for the kind `Replica`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replica: Option<String>,
    /// The node, as `CLUSTER/NODE`. For a load balancer it is the cluster's lead.
    pub node: String,
    /// An IP address, or the host name of a load balancer. Absent while there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// True if only its own node reaches the address. Other nodes may have the same.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub node_local: bool,
    /// The port. Absent if the copy declares none, or the node has no number for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    /// The port's protocol.
    pub protocol: PortProtocol,
    /// The port's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port_name: Option<String>,
    /// True if the copy is ready, or the port of the node or load balancer is open.
    pub ready: bool,
    /// True if the node could not find out whether that port is open.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unknown: bool,
    /// The reason why that port is not open, or unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

impl ServiceEndpointView {
    /// Returns `HOST:PORT`, with brackets around an address of IPv6.
    #[must_use]
    pub fn host_and_port(&self) -> Option<String> {
        let (host, port) = (self.address.as_ref()?, self.port?);
        let is_v6 = matches!(host.parse(), Ok(IpAddr::V6(_)));
        Some(if is_v6 { format!("[{host}]:{port}") } else { format!("{host}:{port}") })
    }
}
