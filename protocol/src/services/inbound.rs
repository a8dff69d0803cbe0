//! Decides which flows a replica accepts, and at which of its ports they end. The receiver translates ports, so
//! versions with different target ports can serve side by side.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Address, Catalog, Origin};
use crate::api::ServicePort;
use crate::channels::FlowRequest;
use crate::ids::ServiceName;
use crate::node_ports::{DeclaredPort, ExposedPort};
use crate::workload::WorkloadSpec;

/// The ports of one version of a workload.
#[derive(Debug)]
pub struct Inbound {
    /// The ports of its containers.
    pub declared: Vec<DeclaredPort>,
    /// The ports that nodes expose for it.
    pub exposed: Vec<ExposedPort>,
    /// The ports of its own Service in this version. The catalog has those of the newest.
    of_service: Vec<ServicePort>,
    /// The ports that the channels of its application name.
    of_channels: BTreeSet<u16>,
    catalog: Arc<Catalog>,
}

impl Inbound {
    /// Reads the ports of `spec`. `catalog` is that of `spec`, which replicas may share.
    #[must_use]
    pub fn new(spec: &WorkloadSpec, workload: &ServiceName, catalog: Arc<Catalog>) -> Self {
        Self {
            declared: spec.declared_ports(),
            exposed: spec.exposed_ports(workload),
            of_service: spec.service_settings().ports,
            of_channels: spec.settings.channel_ends.ports.clone(),
            catalog,
        }
    }

    /// Returns the container port at which a flow ends, or `None` if it is closed to the sender.
    #[must_use]
    pub fn target_of(&self, request: &FlowRequest) -> Option<u16> {
        if request.from.namespace != request.to.namespace {
            return None;
        }
        if let Some(address) = &request.address {
            return self.service_target(request, address);
        }
        if request.comes_from_outside() {
            let target = self.exposed.iter().find(|port| port.takes(request))?.target;
            return self.is_public(request, target).then_some(target);
        }
        let (target, is_declared) = self.channel_target(request);
        let is_open = if request.from.app == request.to.app {
            is_declared || self.of_channels.contains(&request.port)
        } else {
            is_declared && self.is_public(request, target)
        };
        is_open.then_some(target)
    }

    /// Returns the index of the replica at which the flow must end, if its name or its Service selects one.
    #[must_use]
    pub fn wanted_replica(&self, request: &FlowRequest) -> Option<u32> {
        let host = &request.address.as_ref()?.host;
        host.replica
            .as_ref()
            .map(|(_, index)| *index)
            .or_else(|| self.catalog.service(&host.service)?.only_replica)
    }

    /// Returns `true` if the flow may end at a replica that is not ready.
    #[must_use]
    pub fn accepts_unready(&self, request: &FlowRequest) -> bool {
        let service =
            request.address.as_ref().and_then(|address| self.catalog.service(&address.host.service));
        service.is_some_and(|service| service.publishes_unready)
    }

    fn service_target(&self, request: &FlowRequest, address: &Address) -> Option<u16> {
        let FlowRequest { from, to, kind, .. } = request;
        let is_permitted = self.catalog.backends_at(address, &from.service).contains(&to.service);
        if from.app != to.app || *kind != address.kind || !is_permitted {
            return None;
        }
        let (service, port) = self.catalog.resolve(address)?;
        if service.origin == Origin::Workload
            && !service.is_headless
            && let Some(target) = self.own_target(request, address.port)
        {
            return Some(target);
        }
        port.target.number_among(&self.declared)
    }

    /// Returns the target of a channel, and whether a container declares it. Such a port is open to the namespace.
    fn channel_target(&self, request: &FlowRequest) -> (u16, bool) {
        let is_declared = |number: u16| self.declared.iter().any(|port| port.number == number);
        let target = match self.own_target(request, request.port) {
            Some(target) if !is_declared(request.port) => target,
            _ => self.catalog.channel_target(&request.to.service, &self.declared, request.kind, request.port),
        };
        (target, is_declared(target))
    }

    fn own_target(&self, request: &FlowRequest, number: u16) -> Option<u16> {
        let protocol = request.kind.protocol();
        let port = self
            .of_service
            .iter()
            .find(|it| it.port == number && it.protocol.unwrap_or_default() == protocol)?;
        port.target().number_among(&self.declared)
    }

    /// The labels of a client outside the application are unknown, so it needs a rule that admits every client.
    fn is_public(&self, request: &FlowRequest, target: u16) -> bool {
        let member = self.catalog.workloads.iter().find(|member| member.name == request.to.service);
        let public = member.and_then(|member| member.public_ports.as_ref());
        public.is_none_or(|ports| ports.contains(&(request.kind, target)))
    }
}
