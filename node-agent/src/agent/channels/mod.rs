//! Connects the copies on this node to their channels. [`codeco_actors::netma::channels`] carries the bytes
//! between agents. An *entrance* is a pair of sockets, TCP and UDP, at which local copies reach a receiver.
//!
//! | file | concept |
//! |---|---|
//! | `mod` | follows the ledger, and opens and closes entrances |
//! | `copies` | the copies of this node, as receivers |
//! | `directory` | the Services that they can call |
//! | `entrance` | the sockets of an entrance; accepts connections |
//! | `datagrams` | sorts datagrams by their sockets, and checks those |
//! | `ended` | the channels whose senders have ended, and their losses |
//! | `ground` | the differences between processes, containers and pods |
//! | `listening` | the sockets at which processes may be reached |
//! | `metrics` | counts for Prometheus |
//! | `way_in` | the exposed ports, for clients outside the fleet |

mod copies;
mod datagrams;
mod directory;
mod ended;
mod entrance;
mod ground;
mod listening;
mod metrics;
mod way_in;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use codeco_actors::netma::channels::{Capacities, Channels, Inflow, Locations, Loss, Route};
use codeco_actors::pdlc::scaling::ScaledNode;
use codeco_fabric::clock::wall_now;
use codeco_fabric::process::Member;
use codeco_fabric::supervision::{ChildSpec, Policy, TaskGroup, task_child};
use codeco_placement::ledger::Ledger;
use codeco_protocol::api::{LossReason, TrafficView};
use codeco_protocol::channels::{FlowKind, Outlet, ServiceKey};
use codeco_protocol::ids::{Identity, ReplicaId};
use codeco_protocol::services::Unreachable;
use codeco_protocol::sources::residency::CopyBound;
use codeco_protocol::token::Token;
use codeco_protocol::workload::WorkloadSpec;
use futures::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use crate::agent::workloads::Workloads;
use crate::runtime::containers::network::Network;
use crate::runtime::{ChannelSlice, ChannelSlices, KubernetesRuntime};
use copies::Copies;
use directory::{Caller, Directory, ServiceCall};
use ended::Ended;
use entrance::Entrance;
use ground::Door;
pub(super) use ground::{Ground, loopback_address, own_port_address};
use listening::Listening;

/// Interval between attempts to open an entrance.
const OPEN_INTERVAL: Duration = Duration::from_millis(500);

/// A copy that may use an entrance, and the channel that it gets there.
#[derive(Debug, Clone)]
struct Sender {
    replica: ReplicaId,
    token: Token,
    way: Way,
}

#[derive(Debug, Clone)]
enum Way {
    Channel(Arc<Route>),
    Service(ServiceCall),
}

impl Sender {
    fn route(&self, channels: &Channels) -> Arc<Route> {
        match &self.way {
            Way::Channel(route) => Arc::clone(route),
            Way::Service(call) => call.route(channels),
        }
    }
}

#[derive(Default)]
struct State {
    routes: BTreeMap<(ServiceKey, Outlet, CopyBound), Arc<Route>>,
    /// The senders of declared channels.
    senders: BTreeMap<Door, Vec<Sender>>,
    directory: Directory,
    entrances: BTreeMap<Door, Entrance>,
    /// The doors whose entrance could not be opened.
    blocked: BTreeSet<Door>,
    ended: Ended,
}

impl State {
    /// A copy that is listed twice gets the first of its ways, which is the Service.
    fn senders_at(&self, door: &Door, kind: FlowKind) -> Vec<Sender> {
        let mut senders = self.directory.senders_at(door, kind);
        senders.extend(self.senders.get(door).into_iter().flatten().cloned());
        senders
    }
}

/// The channels that begin or end on this node.
pub(super) struct Carrier {
    pub(super) channels: Arc<Channels>,
    own: Identity,
    ground: Arc<Ground>,
    copies: Arc<Copies>,
    state: Mutex<State>,
    /// Notified when the senders have changed.
    changed: Notify,
    /// The tasks of entrances and of their connections.
    tasks: TaskGroup,
    way_in: way_in::WayIn,
}

#[async_trait]
impl ScaledNode for Carrier {
    async fn addresses(
        &self,
        replica: &ReplicaId,
        token: Token,
        port: u16,
    ) -> Result<Vec<SocketAddr>, String> {
        self.copies.own_port(replica, token, port).await
    }

    fn inflow(&self, service: &ServiceKey) -> Inflow {
        self.channels.inflow(service)
    }
}

impl Carrier {
    pub(super) fn new(
        member: &Arc<Member>,
        ground: Ground,
        workloads: &Arc<Workloads>,
        capacities: Capacities,
        cluster_region: Option<String>,
    ) -> Arc<Self> {
        let ground = Arc::new(ground);
        let copies = Arc::new(Copies::new(Arc::clone(&ground), Arc::clone(workloads)));
        Arc::new(Self {
            channels: Channels::new(Arc::clone(member), Arc::clone(&copies) as _, capacities, cluster_region),
            own: member.shared_state.own.clone(),
            ground,
            copies,
            state: Mutex::default(),
            changed: Notify::new(),
            tasks: TaskGroup::default(),
            way_in: way_in::WayIn::default(),
        })
    }

    /// Returns the subtree `channels`. A restart of its actor `entrances` resets the connections of local
    /// senders, and keeps the sockets at which they connect.
    pub(super) fn subtree(self: &Arc<Self>) -> ChildSpec {
        let carrier = Arc::clone(self);
        self.channels.subtree(task_child("entrances", Policy::default(), move || {
            let carrier = Arc::clone(&carrier);
            async move { carrier.tasks.own(carrier.keep_open()).await }
        }))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Takes over the copies that the ledger holds.
    pub(super) fn follow(self: &Arc<Self>, ledger: &Ledger, changed: &[&ReplicaId]) {
        if self.copies.follow(ledger, changed) {
            self.find_senders();
        }
    }

    /// Opens the entrances of a copy before it starts.
    pub(super) fn prepare(self: &Arc<Self>, replica: &ReplicaId, token: Token, spec: &WorkloadSpec) {
        if self.copies.add(replica, token, spec) {
            self.find_senders();
        }
    }

    fn find_senders(self: &Arc<Self>) {
        let mut state = self.state();
        let known = std::mem::take(&mut state.routes);
        state.senders.clear();
        self.copies.for_each_outlet(|replica, copy, index, outlet| {
            let doors = self.ground.doors(&self.own, replica, copy, index, outlet);
            if doors.is_empty() {
                return;
            }
            let key = (copy.service.clone(), outlet.clone(), copy.bound.clone());
            let new_route =
                || Arc::new(self.channels.route(copy.service.clone(), outlet.clone(), copy.bound.clone()));
            let route = state.routes.get(&key).or_else(|| known.get(&key)).cloned().unwrap_or_else(new_route);
            state.routes.insert(key, Arc::clone(&route));
            let sender = Sender { replica: replica.clone(), token: copy.token, way: Way::Channel(route) };
            for door in doors {
                state.senders.entry(door).or_default().push(sender.clone());
            }
        });
        let mut gone = state.directory.set_callers(self.callers(), &self.own, &self.channels);
        gone.extend(
            known.into_iter().filter(|(key, _)| !state.routes.contains_key(key)).map(|(_, route)| route),
        );
        if let Ground::Processes { workloads, .. } = &*self.ground {
            *workloads.service_names.lock() = state.directory.process_names();
        }
        drop(state);
        for route in gone {
            let view = self.channels.view(&route);
            self.state().ended.add(route.from.clone(), view, route.counts(), wall_now());
        }
        self.open_entrances();
        self.changed.notify_one();
    }

    fn callers(&self) -> Vec<Caller> {
        let mut callers = Vec::new();
        self.copies.for_each(|replica, copy| {
            if let Some(attachment) = self.ground.attachment(copy)
                && !copy.catalog.services.is_empty()
            {
                callers.push(Caller {
                    copy: (replica.clone(), copy.token),
                    key: copy.service.clone(),
                    bound: copy.bound.clone(),
                    outlets: copy.ends.outlets.clone(),
                    attachment,
                    catalog: Arc::clone(&copy.catalog),
                });
            }
        });
        callers
    }

    /// Pods of one cluster reach each other without an agent. A container's entrances come with its network.
    fn needs_entrance(&self, door: &Door, state: &State) -> bool {
        if let (Door::Inside(copy, dialled), Some(network)) = (door, self.ground.network()) {
            return network.entrance(copy, *dialled).is_some();
        }
        let (Door::Service(namespace, name, _), Ground::Pods { runtime, .. }) = (door, &*self.ground) else {
            return true;
        };
        let mut routes = state.senders.get(door).into_iter().flatten().map(|it| it.route(&self.channels));
        routes.any(|route| route.locations().any(|it| it.best_remote().is_some()))
            || state.directory.behind(door).iter().any(|(group, address)| group.needs_agent(address))
            || runtime.watch_awaited_ways().borrow().iter().any(|way| (&way.0, &way.1) == (namespace, name))
    }

    /// Opens the entrances that are needed, and closes those without a door.
    fn open_entrances(self: &Arc<Self>) {
        let state = &mut *self.state();
        let doors: BTreeSet<Door> = state.senders.keys().chain(state.directory.doors()).cloned().collect();
        state.blocked.clear();
        state.entrances.retain(|door, it| doors.contains(door) && self.ground.still_has(door, &it.sockets));
        for door in doors {
            if state.entrances.contains_key(&door) || !self.needs_entrance(&door, state) {
                continue;
            }
            match Entrance::open(self, &door) {
                Ok(entrance) => drop(state.entrances.insert(door, entrance)),
                Err(why) => {
                    if let Some(sender) = state.senders_at(&door, FlowKind::Tcp).first() {
                        let loss = Loss::uncounted(LossReason::NoEntrance, why);
                        self.channels.count_loss(&sender.route(&self.channels), loss);
                    }
                    state.blocked.insert(door);
                }
            }
        }
        self.redirect_own_ports(state);
    }

    fn redirect_own_ports(&self, state: &State) {
        let Ground::Processes { workloads, .. } = &*self.ground else { return };
        let redirects = state.entrances.iter().filter_map(|(door, entrance)| match door {
            Door::OwnPort(dialled) => Some(entrance.sockets.redirect_from(*dialled)),
            _ => None,
        });
        if let Err(error) = workloads.redirects.set(redirects.collect()) {
            tracing::info!(%error, "nftables refuses the redirects: receivers' names lead only to processes of this cluster");
        }
        let mut unavailable = Vec::new();
        for (caller, address) in state.directory.calls_between_processes() {
            if !workloads
                .redirects
                .has(*directory::process_address(&self.own, caller.copy.0.app, &address).ip())
            {
                unavailable.push(Unreachable {
                    namespace: caller.key.namespace.to_string(),
                    app: caller.key.app.to_string(),
                    address: format!("{}:{}", address.host, address.port),
                    cause: "processes can use Service names only if their agent has root and nftables"
                        .to_owned(),
                    since: 0,
                });
            }
        }
        self.channels.health.set_unavailable(unavailable);
    }

    /// Opens the entrances that are needed later, and announces those of pods. Never returns.
    async fn keep_open(self: &Arc<Self>) {
        for (door, entrance) in &mut self.state().entrances {
            entrance.serve(self, door);
        }
        loop {
            // This subscribes before the round, so that no change is missed.
            let runtime_changed = self.runtime_changed();
            if let Some(network) = self.ground.network() {
                self.update_networks(network).await;
            }
            self.open_entrances();
            if let Ground::Pods { runtime, .. } = &*self.ground {
                self.announce(runtime);
            }
            // The entrances of a container are opened again only with its network.
            let must_retry = self.state().blocked.iter().any(|door| !matches!(door, Door::Inside(..)));
            tokio::select! {
                () = self.changed.notified() => {}
                () = runtime_changed => {}
                () = tokio::time::sleep(OPEN_INTERVAL), if must_retry => {}
            }
        }
    }

    /// Returns a future for the next change of a network, a pod, or the location of a pod's receiver.
    fn runtime_changed(&self) -> BoxFuture<'static, ()> {
        // The runtime holds the senders, so `changed` never fails.
        if let Some(mut networks) = self.ground.network().map(|network| network.subscribe()) {
            return Box::pin(async move { drop(networks.changed().await) });
        }
        let Ground::Pods { runtime, .. } = &*self.ground else { return Box::pin(std::future::pending()) };
        let (mut awaited, mut pods) = (runtime.watch_awaited_ways(), runtime.watch_pod_events());
        let state = self.state();
        let of_channels = state.routes.values().flat_map(|route| route.locations());
        let mut locations: Vec<_> =
            of_channels.chain(state.directory.locations()).map(Locations::subscribe).collect();
        Box::pin(async move {
            tokio::select! {
                _ = awaited.changed() => {}
                _ = pods.changed() => {}
                () = Locations::any_change(&mut locations) => {}
            }
        })
    }

    /// Gives running containers the newest catalog of their application.
    async fn update_networks(&self, network: &Network) {
        let mut catalogs = Vec::new();
        self.copies.for_each(|replica, copy| {
            catalogs.push(((replica.clone(), copy.token), Arc::clone(&copy.catalog)));
        });
        for (copy, catalog) in catalogs {
            network.set_catalog(&copy, catalog).await;
        }
    }

    /// Points Services at the entrances of pods.
    fn announce(&self, runtime: &KubernetesRuntime) {
        let state = self.state();
        let mut wanted = ChannelSlices::new();
        // The slices of a namespace share one list of owners: the pods that may use any of them.
        let mut owners = BTreeMap::<_, Arc<BTreeMap<_, _>>>::new();
        self.copies.for_each(|replica, copy| {
            if copy.sends()
                && let Some(pod) = runtime.pod_of(replica, copy.token)
            {
                Arc::make_mut(owners.entry(copy.service.namespace.clone()).or_default())
                    .insert(pod.name, pod.uid);
            }
        });
        for (door, entrance) in &state.entrances {
            let Door::Service(namespace, name, number) = door else { continue };
            let (tcp_at, udp_at) = (entrance.sockets.tcp_at, entrance.sockets.udp_at);
            let slice =
                wanted.entry((namespace.clone(), name.clone())).or_insert(ChannelSlice::at(tcp_at.ip()));
            slice.ports.insert(*number, (tcp_at.port(), udp_at.port()));
            slice.owners = owners.get(namespace).cloned().unwrap_or_default();
            for (group, address) in state.directory.behind(door) {
                if let Some((_, port)) = group.catalog().resolve(address) {
                    let entrance = if port.kind == FlowKind::Tcp { tcp_at } else { udp_at };
                    slice.named_ports.insert(port.name.clone(), (port.kind, entrance.port()));
                }
            }
        }
        runtime.wanted_slices().send_if_modified(|slices| std::mem::replace(slices, wanted) != *slices);
    }

    /// Returns the channels that begin here and that this agent carries, and ended ones with recent losses.
    pub(super) fn views(&self) -> Vec<TrafficView> {
        let routes: BTreeMap<_, _> = {
            let state = self.state();
            let doors = state.entrances.keys().chain(&state.blocked);
            let senders = doors.filter_map(|door| state.senders.get(door)).flatten();
            senders
                .map(|sender| sender.route(&self.channels))
                .chain(state.directory.routes())
                .map(|route| ((route.from.clone(), route.outlet.clone(), route.bound.clone()), route))
                .collect()
        };
        let routes: Vec<_> = routes.into_values().collect();
        let view = |(index, route): (usize, &Arc<Route>)| {
            let view = self.channels.view(route);
            // A channel has two rows while its definition or its bound changes, and the first has its counts.
            let is_repeat = routes[..index].iter().any(|earlier| earlier.shares_counts_with(route));
            if is_repeat { view.without_counts() } else { view }
        };
        let mut views: Vec<_> = routes.iter().enumerate().map(view).collect();
        let ended = self.state().ended.views(&views, wall_now());
        views.extend(ended);
        views.extend(self.way_in_views());
        views
    }
}
