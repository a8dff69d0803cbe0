//! The copies that the ledger holds, with the ends of their channels, and the rule for who may reach them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use async_trait::async_trait;
use codeco_actors::netma::channels::{PodCheck, Receivers};
use codeco_placement::ledger::Ledger;
use codeco_protocol::channels::{ChannelEnds, FlowKind, FlowRequest, Outlet, ServiceKey, Serving};
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::services::{Catalog, Inbound};
use codeco_protocol::sources::residency::CopyBound;
use codeco_protocol::token::Token;
use codeco_protocol::workload::WorkloadSpec;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use super::Ground;
use crate::agent::workloads::{RunStatus, Workloads};
use crate::guard::replica_label;
use crate::replica::copies::{self, CopyId};
use crate::runtime::containers::network::is_in_host_network;

#[derive(Debug)]
pub(super) struct LocalCopy {
    pub(super) token: Token,
    pub(super) service: ServiceKey,
    pub(super) bound: CopyBound,
    pub(super) ends: ChannelEnds,
    pub(super) is_in_host_network: bool,
    /// Copies with equal catalogs share one.
    pub(super) catalog: Arc<Catalog>,
    pub(super) inbound: Inbound,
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

    fn new(replica: &ReplicaId, token: Token, spec: &WorkloadSpec, catalog: Arc<Catalog>) -> Self {
        let (namespace, app, service) = (spec.namespace.clone(), spec.app.clone(), replica.service.clone());
        Self {
            token,
            service: ServiceKey { namespace, app, service },
            bound: spec.copy_bound(),
            ends: spec.channel_ends(),
            is_in_host_network: is_in_host_network(spec),
            inbound: Inbound::new(spec, &replica.service, Arc::clone(&catalog)),
            catalog,
            serving: Serving::Unready,
        }
    }

    pub(super) fn sends(&self) -> bool {
        !self.ends.outlets.is_empty() || !self.catalog.services.is_empty()
    }
}

pub(super) struct Copies {
    ground: Arc<Ground>,
    workloads: Arc<Workloads>,
    all: Mutex<BTreeMap<CopyId, LocalCopy>>,
    /// Marked for each new copy.
    added: watch::Sender<()>,
}

impl Copies {
    pub(super) fn new(ground: Arc<Ground>, workloads: Arc<Workloads>) -> Self {
        Self { ground, workloads, all: Mutex::default(), added: watch::Sender::new(()) }
    }

    fn all(&self) -> MutexGuard<'_, BTreeMap<CopyId, LocalCopy>> {
        self.all.lock()
    }

    /// Adds a copy, or takes over its new catalog. Returns `true` if that changes the senders.
    pub(super) fn add(&self, replica: &ReplicaId, token: Token, spec: &WorkloadSpec) -> bool {
        let mut all = self.all();
        let catalog = spec.catalog();
        let known = all.get(&(replica.clone(), token));
        if known.is_some_and(|copy| *copy.catalog == catalog) {
            return false;
        }
        let serving = known.map_or(Serving::Unready, |copy| copy.serving);
        let shared = all.values().map(|copy| &copy.catalog).find(|known| ***known == catalog).cloned();
        let copy = LocalCopy {
            serving,
            ..LocalCopy::new(replica, token, spec, shared.unwrap_or_else(|| catalog.into()))
        };
        let has_changed =
            copy.sends() | all.insert((replica.clone(), token), copy).as_ref().is_some_and(LocalCopy::sends);
        self.added.send_replace(());
        has_changed
    }

    /// Follows the `changed` copies of the ledger. Returns `true` if that changes the senders.
    pub(super) fn follow(&self, ledger: &Ledger, changed: &[&ReplicaId]) -> bool {
        let mut has_changed = false;
        let mut is_any_gone = false;
        let entries_of =
            |replica: &ReplicaId| ledger.predecessor(replica).into_iter().chain(ledger.entry(replica));
        let is_held = |replica: &ReplicaId, token| entries_of(replica).any(|entry| entry.holds(token));
        for replica in changed {
            for entry in entries_of(replica) {
                let Some((token, phase, spec)) = entry.copy() else { continue };
                has_changed |= self.add(replica, token, spec);
                if let Some(copy) = self.all().get_mut(&((*replica).clone(), token)) {
                    copy.serving = Serving::of(phase, entry.run);
                }
            }
            is_any_gone |= copies::of(&self.all(), replica).any(|(token, _)| !is_held(replica, token));
        }
        if is_any_gone {
            // All are checked, because a late start may have added a copy after its end.
            self.all().retain(|(replica, token), copy| {
                let is_held = is_held(replica, *token);
                has_changed |= !is_held && copy.sends();
                is_held
            });
        }
        has_changed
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
            let copy = all.get(&(replica.clone(), token)).ok_or("it does not run there")?;
            (copy.service.clone(), copy.as_target(replica))
        };
        let ips = self.ground.addresses_of(&[target]);
        let addresses = ips.into_iter().map(|ip| SocketAddr::new(ip, port)).collect();
        let request = FlowRequest {
            kind: FlowKind::Tcp,
            from: service.clone(),
            to: service,
            port,
            rate: None,
            address: None,
        };
        self.ground.keep_own(&request, addresses, &[replica_label(replica)].into()).await
    }

    pub(super) fn for_each(&self, mut visit: impl FnMut(&ReplicaId, &LocalCopy)) {
        self.all().iter().for_each(|((replica, _), copy)| visit(replica, copy));
    }

    /// Visits each channel that begins at a copy, with its position among those of the copy.
    pub(super) fn for_each_outlet(&self, mut visit: impl FnMut(&ReplicaId, &LocalCopy, usize, &Outlet)) {
        for ((replica, _), copy) in self.all().iter() {
            copy.ends
                .outlets
                .iter()
                .enumerate()
                .for_each(|(index, outlet)| visit(replica, copy, index, outlet));
        }
    }

    /// Chooses among those copies of a flow's receiver whose bound `is_meant`.
    fn choose(&self, request: &FlowRequest, is_meant: impl Fn(&CopyBound) -> bool) -> Result<Chosen, String> {
        let FlowRequest { from, to, port, .. } = request;
        let (mut labels, mut open, mut is_any_running) = (BTreeSet::new(), Vec::new(), false);
        for ((replica, _), copy) in self.all().iter() {
            if copy.service != *to
                || !is_meant(&copy.bound)
                || copy.inbound.wanted_replica(request).is_some_and(|index| index != replica.index)
            {
                continue;
            }
            labels.insert(replica_label(replica));
            if copy.serving == Serving::Stopping {
                continue;
            }
            is_any_running = true;
            if let Some(port) = copy.inbound.target_of(request) {
                let serving =
                    if copy.inbound.accepts_unready(request) { Serving::Ready } else { copy.serving };
                open.push((serving, port, copy.as_target(replica)));
            }
        }
        if !is_any_running {
            return Err(match &request.address {
                Some(address) => format!("no backend of {} runs here", address.host),
                None => format!("no copy of {to} runs here"),
            });
        }
        if open.is_empty() {
            return Err(if request.comes_from_outside() {
                format!("no copy of {to} has the nodePort {port} here, or a NetworkPolicy closes it")
            } else {
                format!(
                    "port {port} of {to} is closed to {from}: declare it as a containerPort, and check NetworkPolicies"
                )
            });
        }
        // Probation only paces a rollout, as `minReadySeconds` does on Kubernetes.
        open.retain(|(serving, _, Target { replica, token, .. })| {
            *serving == Serving::Ready
                || self.workloads.run_of(replica, *token).as_ref().is_some_and(RunStatus::is_on_probation)
        });
        if open.is_empty() {
            return Err(format!("no copy of {to} is ready"));
        }
        // A shared counter would fall into step with the flows to other workloads, and skip some copies for good.
        fastrand::shuffle(&mut open);
        open.sort_by_key(|(serving, ..)| *serving);
        // Versions may differ in their target port.
        let (_, port, _) = open[0];
        let targets: Vec<_> =
            open.into_iter().filter(|(_, own, _)| *own == port).map(|(.., it)| it).collect();
        let addresses: Vec<_> =
            self.ground.addresses_of(&targets).into_iter().map(|ip| SocketAddr::new(ip, port)).collect();
        if addresses.is_empty() {
            return Err(format!("{to} has no address yet"));
        }
        Ok(Chosen { port, addresses, labels })
    }
}

/// The copies at which a flow may end.
struct Chosen {
    /// The container port.
    port: u16,
    /// The best first.
    addresses: Vec<SocketAddr>,
    /// The labels by which the guard knows the copies that may hold the port.
    labels: BTreeSet<String>,
}

#[async_trait]
impl Receivers for Copies {
    fn addresses(&self, request: &FlowRequest) -> Result<Vec<SocketAddr>, String> {
        Ok(self.choose(request, |_| true)?.addresses)
    }

    async fn own_addresses(
        &self,
        request: &FlowRequest,
        bounds: &BTreeSet<CopyBound>,
    ) -> Result<Vec<SocketAddr>, String> {
        let Chosen { port, addresses, labels } = self.choose(request, |bound| bounds.contains(bound))?;
        self.ground.keep_own(&FlowRequest { port, ..request.clone() }, addresses, &labels).await
    }

    fn pod_check(&self, service: &ServiceKey, ip: IpAddr) -> Option<PodCheck> {
        if !self.ground.is_of_one_copy(ip) {
            return None;
        }
        let copies: Vec<_> = {
            let all = self.all();
            let copies = all.iter().filter(|(_, copy)| copy.service == *service);
            copies.map(|((replica, _), copy)| (replica.clone(), copy.token)).collect()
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
