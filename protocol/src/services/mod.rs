//! The Services of an application, in one form for all runtimes.
//!
//! The home compiles `service` fields, listed Services, NetworkPolicies and channels into a [`Catalog`]. All
//! workloads of the application carry the same one, and it is updated in place, so a new Service restarts nothing.
//!
//! | file | concept |
//! |---|---|
//! | `mod` | the catalog, and the addresses that it defines |
//! | `compile` | from a manifest to its catalog |
//! | `policy` | NetworkPolicies |
//! | `inbound` | the flows that a replica accepts, and their target ports |
//! | `health` | the fact about Services that a node cannot reach |

mod compile;
mod health;
mod inbound;
mod policy;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fmt;

use bincode::{Decode, Encode};

use crate::api::{SERVICES_MAX, TargetPort};
use crate::channels::FlowKind;
use crate::extension::{Content, numbers};
use crate::ids::{Namespace, ServiceName};
use crate::node_ports::DeclaredPort;
use crate::workload::WorkloadSpec;

pub(crate) use compile::{compile, network_summary};
pub use health::{OBJECTS_SYNCED, PORTS_OPEN, SERVICES_REACHABLE, Unreachable, UnreachableFact};
pub use inbound::Inbound;
pub use policy::Direction;

/// Maximum number of replicas of one workload that get DNS names. Each costs a Service in other clusters.
pub const NAMED_REPLICAS_MAX: u32 = u64::BITS;
/// Maximum size of an encoded catalog. It is part of every order for a replica.
const CATALOG_BYTES_MAX: usize = 32 << 10;
/// Maximum memory that decoding a catalog may claim.
const DECODED_BYTES_MAX: usize = 4 << 20;

const _: () = assert!(SERVICES_MAX <= u64::BITS as usize, "`Backend::callers` has one bit per workload");

/// The Services that the workloads of one application can call.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub struct Catalog {
    /// True with `openServices`. Otherwise the catalog has only the ports that channels lead to.
    pub is_open: bool,
    workloads: Vec<Member>,
    /// The Services, sorted by name.
    pub services: Vec<Service>,
}

#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
struct Member {
    name: ServiceName,
    /// The ports that NetworkPolicies open to any client, or `None` if no policy restricts its ingress.
    public_ports: Option<BTreeSet<(FlowKind, u16)>>,
}

/// The place where a Service is defined.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum Origin {
    /// The `service` field of a workload, or its default. Leaders create this Service.
    Workload,
    /// An entry of `spec.objects`, which is propagated as written.
    Listed,
}

/// One Service.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Service {
    /// Its name in DNS.
    pub name: ServiceName,
    /// The place where it is defined.
    pub origin: Origin,
    /// True if its name resolves to the replicas, so that ports are not translated.
    pub is_headless: bool,
    /// Its `publishNotReadyAddresses`.
    pub publishes_unready: bool,
    /// True if a backend may be scaled to zero, so that a call has to wake it.
    pub wakes: bool,
    /// The index of its only backend, if it selects one replica of a StatefulSet.
    pub only_replica: Option<u32>,
    /// The StatefulSets that it governs, each with its number of replicas.
    pub stateful_sets: Vec<(ServiceName, u32)>,
    /// Its TCP and UDP ports.
    pub ports: Vec<Port>,
}

/// One port of a Service.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Port {
    /// Its name in Kubernetes. That of a Service's only port may be empty.
    pub name: String,
    /// The protocol.
    pub kind: FlowKind,
    /// The number that callers dial.
    pub number: u16,
    /// The port of the backends.
    pub target: TargetPort,
    /// The number at which nodes expose this port of a listed Service.
    pub node_port: Option<u16>,
    backends: Vec<Backend>,
}

#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
struct Backend {
    workload: ServiceName,
    /// The number of the target port in its newest version.
    target: u16,
    /// Bit N is set if `Catalog::workloads[N]` may call.
    callers: u64,
}

/// A DNS name: that of a Service, or of one StatefulSet replica below it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct HostName {
    /// The Service.
    pub service: ServiceName,
    /// The workload and the index of the replica.
    pub replica: Option<(ServiceName, u32)>,
}

/// An address that a caller dials.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub struct Address {
    /// The name.
    pub host: HostName,
    /// The protocol.
    pub kind: FlowKind,
    /// The port of the Service.
    pub port: u16,
}

impl fmt::Display for HostName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((workload, index)) = &self.replica {
            write!(f, "{workload}-{index}.")?;
        }
        write!(f, "{}", self.service)
    }
}

/// Returns the longer forms in which a pod can resolve `name`, for a line of /etc/hosts
/// (kubernetes.io/docs/concepts/services-networking/dns-pod-service).
#[must_use]
pub fn dns_aliases(name: &str, namespace: &Namespace) -> String {
    let long = format!("{name}.{namespace}");
    format!("{long} {long}.svc {long}.svc.cluster.local {long}.svc.cluster.local.")
}

impl Port {
    /// Returns the number of the target port in the newest version of a backend.
    #[must_use]
    pub fn target_at(&self, workload: &ServiceName) -> Option<u16> {
        self.backends.iter().find(|backend| backend.workload == *workload).map(|backend| backend.target)
    }

    /// Returns the workloads that serve this port.
    pub fn backends(&self) -> impl Iterator<Item = &ServiceName> {
        self.backends.iter().map(|backend| &backend.workload)
    }
}

impl Service {
    /// Returns the workloads that serve any of its ports.
    #[must_use]
    pub fn backends(&self) -> BTreeSet<&ServiceName> {
        self.ports.iter().flat_map(Port::backends).collect()
    }

    /// Returns its own name, and then those of its replicas.
    pub fn hosts(&self) -> impl Iterator<Item = HostName> {
        let sets = self.stateful_sets.iter();
        let replicas = sets.flat_map(|(workload, count)| {
            (0..NAMED_REPLICAS_MAX.min(*count)).map(|index| Some((workload.clone(), index)))
        });
        std::iter::once(None).chain(replicas).map(|replica| HostName { service: self.name.clone(), replica })
    }

    /// Returns every address at which it answers.
    pub fn addresses(&self) -> impl Iterator<Item = Address> {
        self.hosts().flat_map(|host| {
            self.ports.iter().map(move |port| Address {
                host: host.clone(),
                kind: port.kind,
                port: port.number,
            })
        })
    }

    /// Returns `true` if the workload of the same name is its only backend.
    #[must_use]
    pub fn is_named_after_its_backend(&self) -> bool {
        self.ports.iter().flat_map(Port::backends).all(|workload| *workload == self.name)
    }
}

impl Catalog {
    /// Returns the Service of this name.
    #[must_use]
    pub fn service(&self, name: &ServiceName) -> Option<&Service> {
        self.services.iter().find(|service| service.name == *name)
    }

    /// Returns the Service and the port behind an address.
    #[must_use]
    pub fn resolve(&self, address: &Address) -> Option<(&Service, &Port)> {
        let service = self.service(&address.host.service)?;
        let port =
            service.ports.iter().find(|port| port.number == address.port && port.kind == address.kind)?;
        Some((service, port))
    }

    /// Returns the workloads that `caller` may reach at an address.
    #[must_use]
    pub fn backends_at(&self, address: &Address, caller: &ServiceName) -> Vec<ServiceName> {
        let Some((_, port)) = self.resolve(address) else { return Vec::new() };
        let named = address.host.replica.as_ref().map(|(workload, _)| workload);
        let permitted = self.permitted(port, caller);
        permitted.filter(|workload| named.is_none_or(|named| named == *workload)).cloned().collect()
    }

    /// Returns the workloads that `caller` may reach through any Service.
    #[must_use]
    pub fn backends_of(&self, caller: &ServiceName) -> BTreeSet<&ServiceName> {
        let ports = self.services.iter().flat_map(|service| &service.ports);
        ports.flat_map(|port| self.permitted(port, caller)).collect()
    }

    /// Returns `true` if `caller` resolves the name of a Service. As in Kubernetes, a NetworkPolicy hides no name.
    #[must_use]
    pub fn is_visible(&self, service: &Service, caller: &ServiceName) -> bool {
        self.is_open || service.ports.iter().any(|port| self.permitted(port, caller).next().is_some())
    }

    /// Returns the Services whose names `caller` resolves.
    pub fn visible_to(&self, caller: &ServiceName) -> impl Iterator<Item = &Service> {
        self.services.iter().filter(move |service| self.is_visible(service, caller))
    }

    /// Returns the ports that `workload` serves.
    pub fn served_by(&self, workload: &ServiceName) -> impl Iterator<Item = &Port> {
        let ports = self.services.iter().flat_map(|service| &service.ports);
        ports.filter(move |port| port.backends().any(|backend| backend == workload))
    }

    /// Returns the container port at which a channel to `port` of `workload` ends. The channel may name a port of a
    /// Service in place of one that the containers have `declared`.
    fn channel_target(
        &self,
        workload: &ServiceName,
        declared: &[DeclaredPort],
        kind: FlowKind,
        port: u16,
    ) -> u16 {
        if declared.iter().any(|it| it.number == port) {
            return port;
        }
        let of_service = self.served_by(workload).find(|it| it.kind == kind && it.number == port);
        of_service.and_then(|it| it.target.number_among(declared)).unwrap_or(port)
    }

    fn permitted<'a>(
        &self,
        port: &'a Port,
        caller: &ServiceName,
    ) -> impl Iterator<Item = &'a ServiceName> + use<'a> {
        let position = self.workloads.iter().take(SERVICES_MAX).position(|member| member.name == *caller);
        let bit = position.map_or(0, |position| 1 << position);
        port.backends
            .iter()
            .filter(move |backend| backend.callers & bit != 0)
            .map(|backend| &backend.workload)
    }
}

/// The encoded [`Catalog`]. Its layout is fixed, so later additions need tags of their own.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct CatalogField {
    #[prost(bytes = "vec", tag = "1")]
    bytes: Vec<u8>,
}

impl Content for CatalogField {
    const NUMBER: u16 = numbers::SERVICE_CATALOG;
}

impl WorkloadSpec {
    /// Returns the Services of its application. The catalog is empty without `openServices` and channels.
    #[must_use]
    pub fn catalog(&self) -> Catalog {
        let Ok(Some(CatalogField { bytes })) = self.extensions.get() else { return Catalog::default() };
        let config = bincode::config::standard().with_limit::<DECODED_BYTES_MAX>();
        bincode::decode_from_slice(&bytes, config).map_or_default(|(catalog, _)| catalog)
    }
}
