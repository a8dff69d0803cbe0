//! The state that a sending agent keeps for one channel or Service address.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::{Duration, Instant};

use codeco_fabric::peers::SharedState;
use codeco_protocol::channels::{FlowKind, FlowRequest, Host, Outlet, ServiceKey, Serving};
use codeco_protocol::ids::{Identity, MemberId, ServiceName};
use codeco_protocol::services::Address;
use codeco_protocol::sources::residency::CopyBound;
use parking_lot::{Mutex, MutexGuard};

use super::Channels;
use super::border::{Refusals, Side};
use super::finder::{Hosts, Reach, watch_hosts};
use super::line::Reservation;
use super::tally::Tally;

/// Time for which a receiver that has refused is tried after all others.
const SHUNNED_FOR: Duration = Duration::from_secs(1);

/// The nodes that run a workload, anywhere in the fleet. They are followed for as long as a clone lives.
#[derive(Debug, Clone)]
pub struct Locations {
    own: Identity,
    hosts: Hosts,
}

impl Locations {
    /// Begins to follow `workload`.
    #[must_use]
    pub fn watch(shared_state: &Arc<SharedState>, workload: ServiceKey) -> Self {
        Self { own: shared_state.own.clone(), hosts: watch_hosts(shared_state, workload, Reach::Fleet) }
    }

    /// Returns the state of its best replica.
    #[must_use]
    pub fn best(&self) -> Option<Serving> {
        self.hosts().iter().map(|host| host.serving).min()
    }

    /// Returns the state of its best replica outside this cluster.
    #[must_use]
    pub fn best_remote(&self) -> Option<Serving> {
        let is_remote = |host: &&Host| host.agent.identity.cluster() != self.own.cluster();
        self.hosts().iter().filter(is_remote).map(|host| host.serving).min()
    }

    /// Waits for a change that one of `all` has not seen yet, and marks all as seen.
    pub async fn any_change(all: &mut [Self]) {
        if all.is_empty() {
            return std::future::pending().await;
        }
        // The finder keeps a sender for as long as it has receivers, so `changed` never fails.
        drop(futures::future::select_all(all.iter_mut().map(|it| Box::pin(it.hosts.changed()))).await);
        all.iter_mut().for_each(|it| it.hosts.mark_unchanged());
    }

    /// Returns a clone that has seen all changes so far.
    #[must_use]
    pub fn subscribe(&self) -> Self {
        let mut clone = self.clone();
        clone.hosts.mark_unchanged();
        clone
    }

    pub(super) fn hosts(&self) -> Arc<[Host]> {
        self.hosts.borrow().clone().unwrap_or_default()
    }
}

/// A workload at which the flows of a route may end.
#[derive(Debug)]
pub(super) struct Backend {
    pub(super) key: ServiceKey,
    pub(super) locations: Locations,
    pub(super) refusals: Refusals,
}

/// The replicas of one backend on one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Endpoint {
    /// The position among the route's backends.
    pub(super) backend: usize,
    pub(super) node: MemberId,
}

/// A channel that begins on this node, or the calls of one workload to one Service address.
#[derive(Debug)]
pub struct Route {
    /// The sender.
    pub from: ServiceKey,
    /// The channel. Calls that no declared channel covers get one that is named after their address.
    pub outlet: Outlet,
    /// The bound of the sender's copies. Copies that differ in it, as in a rollout, have a route each.
    pub bound: CopyBound,
    pub(super) address: Option<Address>,
    pub(super) backends: Vec<Backend>,
    pub(super) tally: Arc<Tally>,
    pub(super) turn: AtomicUsize,
    /// The endpoints that have refused lately.
    shunned: Mutex<BTreeMap<Endpoint, Instant>>,
    pub(super) problem: Mutex<Option<String>>,
    /// Each open flow holds a clone.
    pub(super) open: Arc<()>,
}

impl Route {
    /// Returns the locations of its backends.
    pub fn locations(&self) -> impl Iterator<Item = &Locations> {
        self.backends.iter().map(|backend| &backend.locations)
    }

    /// Returns the address as its callers write it.
    pub(super) fn dialled(&self) -> String {
        match &self.address {
            Some(Address { host, port, .. }) => format!("{host}:{port}"),
            None => format!("{}:{}", self.outlet.to, self.outlet.port),
        }
    }

    pub(super) fn request(&self, backend: &Backend, kind: FlowKind) -> FlowRequest {
        let Outlet { port, rate, .. } = self.outlet;
        FlowRequest {
            kind,
            from: self.from.clone(),
            to: backend.key.clone(),
            port,
            rate,
            address: self.address.clone(),
        }
    }

    pub(super) fn side(&self) -> Side {
        Side::Here(BTreeSet::from([self.bound.clone()]))
    }

    /// A channel with a reservation has lines of its own, so it never waits behind other traffic.
    pub(super) fn reservation(&self) -> Option<Reservation> {
        self.outlet.rate.map(|_| (self.from.clone(), self.from.receiver(&self.outlet), self.outlet.port))
    }

    pub(super) fn shunned(&self) -> MutexGuard<'_, BTreeMap<Endpoint, Instant>> {
        let mut shunned = self.shunned.lock();
        shunned.retain(|_, since| since.elapsed() < SHUNNED_FOR);
        shunned
    }
}

impl Channels {
    /// Begins to follow the receivers of a channel of `from`.
    #[must_use]
    pub fn route(&self, from: ServiceKey, outlet: Outlet, bound: CopyBound) -> Route {
        let backends = vec![self.backend(from.receiver(&outlet))];
        self.route_to(backends, from, outlet, bound)
    }

    /// Begins to follow the `backends` of a Service address, which are workloads of the application of `from`.
    #[must_use]
    pub fn service_route(
        &self,
        from: ServiceKey,
        outlet: Outlet,
        bound: CopyBound,
        address: Address,
        backends: Vec<ServiceName>,
    ) -> Route {
        let backends =
            backends.into_iter().map(|service| self.backend(ServiceKey { service, ..from.clone() }));
        Route { address: Some(address), ..self.route_to(backends.collect(), from, outlet, bound) }
    }

    /// Begins to follow the nodes of a workload.
    #[must_use]
    pub fn locate(&self, workload: ServiceKey) -> Locations {
        Locations::watch(self.shared_state(), workload)
    }

    fn backend(&self, key: ServiceKey) -> Backend {
        Backend { locations: self.locate(key.clone()), key, refusals: Refusals::default() }
    }

    fn route_to(&self, backends: Vec<Backend>, from: ServiceKey, outlet: Outlet, bound: CopyBound) -> Route {
        Route {
            tally: self.tallies.of(&from, &outlet.name),
            from,
            outlet,
            bound,
            address: None,
            backends,
            turn: 0.into(),
            shunned: Mutex::default(),
            problem: Mutex::default(),
            open: Arc::default(),
        }
    }
}
