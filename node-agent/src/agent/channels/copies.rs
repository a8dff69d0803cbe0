//! The copies that the ledger holds, with the ends of their channels, and the rule for who may reach them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use async_trait::async_trait;
use codeco_actors::netma::channels::{PodCheck, Receivers};
use codeco_placement::ledger::{Entry, Ledger};
use codeco_protocol::channels::{ChannelEnds, FlowKind, FlowRequest, Outlet, ServiceKey, Serving};
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::node_ports::{DeclaredPort, ExposedPort};
use codeco_protocol::sources::residency::CopyBound;
use codeco_protocol::token::Token;
use codeco_protocol::workload::WorkloadSpec;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use super::Ground;
use crate::agent::workloads::{RunStatus, Workloads};
use crate::guard::replica_label;
use crate::runtime::containers::network::is_in_host_network;

#[derive(Debug)]
pub(super) struct LocalCopy {
    pub(super) token: Token,
    pub(super) service: ServiceKey,
    pub(super) bound: CopyBound,
    pub(super) ends: ChannelEnds,
    pub(super) is_in_host_network: bool,
    /// The ports of its pod spec.
    declared: BTreeSet<u16>,
    pub(super) named_ports: Vec<DeclaredPort>,
    pub(super) exposed: Vec<ExposedPort>,
    pub(super) serving: Serving,
}

/// A copy, as far as its addresses depend on it.
pub(super) struct Target {
    pub(super) replica: ReplicaId,
    pub(super) token: Token,
    pub(super) is_in_host_network: bool,
}

impl LocalCopy {
    pub(super) fn as_target(&self, replica: &ReplicaId) -> Target {
        Target { replica: replica.clone(), token: self.token, is_in_host_network: self.is_in_host_network }
    }

    fn new(replica: &ReplicaId, token: Token, spec: &WorkloadSpec) -> Self {
        let (namespace, app, service) = (spec.namespace.clone(), spec.app.clone(), replica.service.clone());
        Self {
            token,
            service: ServiceKey { namespace, app, service },
            bound: spec.copy_bound(),
            ends: spec.channel_ends(),
            is_in_host_network: is_in_host_network(spec),
            declared: spec.container_ports(),
            named_ports: spec.declared_ports(),
            exposed: spec.exposed_ports(),
            serving: Serving::Unready,
        }
    }

    fn is_open_to(&self, request: &FlowRequest) -> bool {
        if request.comes_from_outside() {
            return self
                .exposed
                .iter()
                .any(|it| it.target == request.port && it.kind() == Some(request.kind));
        }
        request.is_admitted_by(&self.ends, &self.declared)
    }
}

pub(super) struct Copies {
    ground: Arc<Ground>,
    workloads: Arc<Workloads>,
    all: Mutex<BTreeMap<ReplicaId, LocalCopy>>,
    turn: AtomicUsize,
    /// Marked for each new copy.
    added: watch::Sender<()>,
}

impl Copies {
    pub(super) fn new(ground: Arc<Ground>, workloads: Arc<Workloads>) -> Self {
        Self { ground, workloads, all: Mutex::default(), turn: 0.into(), added: watch::Sender::new(()) }
    }

    fn all(&self) -> MutexGuard<'_, BTreeMap<ReplicaId, LocalCopy>> {
        self.all.lock()
    }

    /// Adds a copy, unless it is known. Returns `true` if that changes the senders.
    pub(super) fn add(&self, replica: &ReplicaId, token: Token, spec: &WorkloadSpec) -> bool {
        let mut all = self.all();
        if all.get(replica).is_some_and(|copy| copy.token == token) {
            return false;
        }
        let (copy, sends) =
            (LocalCopy::new(replica, token, spec), |copy: &LocalCopy| !copy.ends.outlets.is_empty());
        let has_changed = sends(&copy) | all.insert(replica.clone(), copy).as_ref().is_some_and(sends);
        self.added.send_replace(());
        has_changed
    }

    /// Follows the `changed` copies of the ledger. Returns `true` if that changes the senders.
    pub(super) fn follow(&self, ledger: &Ledger, changed: &[&ReplicaId]) -> bool {
        let mut has_changed = false;
        let mut is_any_gone = false;
        for replica in changed {
            let entry = ledger.entry(replica);
            let Some((entry, (token, phase, spec))) = entry.zip(entry.and_then(Entry::copy)) else {
                is_any_gone = true;
                continue;
            };
            has_changed |= self.add(replica, token, spec);
            if let Some(copy) = self.all().get_mut(*replica) {
                copy.serving = Serving::of(phase, entry.run);
            }
        }
        if is_any_gone {
            // All are checked, because a late start may have added a copy after its end.
            self.all().retain(|replica, copy| {
                let is_held = ledger.entry(replica).and_then(Entry::copy).is_some();
                has_changed |= !is_held && !copy.ends.outlets.is_empty();
                is_held
            });
        }
        has_changed
    }

    /// Returns the labels by which the guard knows those copies of a service that have one of the `bounds`.
    fn labels_of(&self, service: &ServiceKey, bounds: &BTreeSet<CopyBound>) -> BTreeSet<String> {
        let all = self.all();
        let copies = all.iter().filter(|(_, copy)| copy.service == *service && bounds.contains(&copy.bound));
        copies.map(|(replica, _)| replica_label(replica)).collect()
    }

    /// Returns the addresses at which a TCP port belongs to one copy, and to no other program.
    pub(super) async fn own_port(
        &self,
        replica: &ReplicaId,
        token: Token,
        port: u16,
    ) -> Result<Vec<SocketAddr>, String> {
        let (service, target) = {
            let all = self.all();
            let copy = all.get(replica).filter(|copy| copy.token == token).ok_or("it does not run there")?;
            (copy.service.clone(), copy.as_target(replica))
        };
        let ips = self.ground.addresses_of(&[target]);
        let addresses = ips.into_iter().map(|ip| SocketAddr::new(ip, port)).collect();
        let request =
            FlowRequest { kind: FlowKind::Tcp, from: service.clone(), to: service, port, rate: None };
        self.ground.keep_own(&request, addresses, &[replica_label(replica)].into()).await
    }

    pub(super) fn for_each(&self, mut visit: impl FnMut(&ReplicaId, &LocalCopy)) {
        self.all().iter().for_each(|(replica, copy)| visit(replica, copy));
    }

    /// Returns a request with the port of the copy in place of that of the node. Each version has its own.
    fn aimed(&self, request: &FlowRequest) -> Result<FlowRequest, String> {
        if !request.comes_from_outside() {
            return Ok(request.clone());
        }
        let all = self.all();
        let target =
            |copy: &LocalCopy| Some((copy.serving, copy.exposed.iter().find(|it| it.takes(request))?.target));
        let best = all.values().filter(|copy| copy.service == request.to).filter_map(target).min();
        let (_, port) =
            best.ok_or_else(|| format!("no copy of {} has the nodePort {} here", request.to, request.port))?;
        Ok(FlowRequest { port, ..request.clone() })
    }

    /// Visits each channel that begins at a copy, with its position among those of the copy.
    pub(super) fn for_each_outlet(&self, mut visit: impl FnMut(&ReplicaId, &LocalCopy, usize, &Outlet)) {
        for (replica, copy) in self.all().iter() {
            copy.ends
                .outlets
                .iter()
                .enumerate()
                .for_each(|(index, outlet)| visit(replica, copy, index, outlet));
        }
    }

    /// Returns the addresses of those copies of a flow's receiver whose bound `is_meant`.
    fn addresses_of(
        &self,
        request: &FlowRequest,
        is_meant: impl Fn(&CopyBound) -> bool,
    ) -> Result<Vec<SocketAddr>, String> {
        let mut copies: Vec<_> = {
            let all = self.all();
            let copies = all.iter().filter(|(_, copy)| {
                copy.service == request.to && copy.serving != Serving::Stopping && is_meant(&copy.bound)
            });
            copies
                .map(|(replica, copy)| (copy.is_open_to(request), copy.serving, copy.as_target(replica)))
                .collect()
        };
        if copies.is_empty() {
            return Err(format!("no copy of {} runs here", request.to));
        }
        copies.retain(|(is_open, ..)| *is_open);
        if copies.is_empty() {
            let FlowRequest { from, to, port, .. } = request;
            return Err(format!("port {port} of {to} is closed to {from}: declare it as a containerPort"));
        }
        // Probation only paces a rollout, as `minReadySeconds` does on Kubernetes.
        copies.retain(|(_, serving, Target { replica, token, .. })| {
            *serving == Serving::Ready
                || self.workloads.run_of(replica, *token).as_ref().is_some_and(RunStatus::is_on_probation)
        });
        let Some(turn) = self.turn.fetch_add(1, Relaxed).checked_rem(copies.len()) else {
            return Err(format!("no copy of {} is ready", request.to));
        };
        copies.rotate_left(turn);
        copies.sort_by_key(|(_, serving, ..)| *serving);
        let targets: Vec<_> = copies.into_iter().map(|(_, _, target)| target).collect();
        let addresses = self.ground.addresses_of(&targets);
        if addresses.is_empty() {
            return Err(format!("{} has no address yet", request.to));
        }
        Ok(addresses.into_iter().map(|ip| SocketAddr::new(ip, request.port)).collect())
    }
}

#[async_trait]
impl Receivers for Copies {
    fn addresses(&self, request: &FlowRequest) -> Result<Vec<SocketAddr>, String> {
        self.addresses_of(&self.aimed(request)?, |_| true)
    }

    async fn own_addresses(
        &self,
        request: &FlowRequest,
        bounds: &BTreeSet<CopyBound>,
    ) -> Result<Vec<SocketAddr>, String> {
        let request = &self.aimed(request)?;
        let addresses = self.addresses_of(request, |bound| bounds.contains(bound))?;
        self.ground.keep_own(request, addresses, &self.labels_of(&request.to, bounds)).await
    }

    fn pod_check(&self, service: &ServiceKey, ip: IpAddr) -> Option<PodCheck> {
        if !self.ground.is_of_one_copy(ip) {
            return None;
        }
        let copies: Vec<_> = {
            let all = self.all();
            let copies = all.iter().filter(|(_, copy)| copy.service == *service);
            copies.map(|(replica, copy)| (replica.clone(), copy.token)).collect()
        };
        let check = copies.iter().find_map(|(replica, token)| self.ground.pod_check(replica, *token, ip));
        Some(check.unwrap_or_else(|| Box::new(|| false)))
    }

    fn bounds(&self, service: &ServiceKey) -> BTreeSet<CopyBound> {
        self.all().values().filter(|copy| copy.service == *service).map(|copy| copy.bound.clone()).collect()
    }

    fn subscribe_new_copies(&self) -> watch::Receiver<()> {
        self.added.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service(name: &str) -> ServiceKey {
        let [namespace, app, service] = name.split('/').collect::<Vec<_>>()[..] else { panic!("{name}") };
        ServiceKey {
            namespace: namespace.parse().unwrap(),
            app: app.parse().unwrap(),
            service: service.parse().unwrap(),
        }
    }

    #[test]
    fn other_applications_reach_declared_ports_and_other_namespaces_none() {
        let copy = LocalCopy {
            token: Token::default(),
            service: service("shop/web/db"),
            bound: CopyBound::default(),
            ends: ChannelEnds { outlets: Vec::new(), ports: [1].into() },
            is_in_host_network: false,
            declared: [2].into(),
            named_ports: Vec::new(),
            exposed: Vec::new(),
            serving: Serving::Ready,
        };
        let open = |from: &str| {
            let request = |port| FlowRequest {
                kind: FlowKind::Tcp,
                from: service(from),
                to: copy.service.clone(),
                port,
                rate: None,
            };
            [1, 2, 3].map(|port| copy.is_open_to(&request(port)))
        };
        assert_eq!(open("shop/web/front"), [true, true, false]);
        assert_eq!(open("shop/till/front"), [false, true, false]);
        assert_eq!(open("bank/web/front"), [false; 3]);
    }
}
