//! Connects the copies on this node to their channels. [`codeco_actors::netma::channels`] carries the bytes
//! between agents. An *entrance* is a pair of sockets, TCP and UDP, at which local copies reach a receiver.
//!
//! | file | concept |
//! |---|---|
//! | `mod` | follows the ledger, and opens and closes entrances |
//! | `copies` | the copies of this node, as receivers |
//! | `entrance` | the sockets of an entrance; accepts connections |
//! | `datagrams` | sorts datagrams by their sockets, and checks those |
//! | `ended` | the channels whose senders have ended, and their losses |
//! | `ground` | the differences between processes, containers and pods |
//! | `listening` | the sockets at which processes may be reached |
//! | `metrics` | counts for Prometheus |
//! | `way_in` | the exposed ports, for clients outside the fleet |

mod copies;
mod datagrams;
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
use codeco_actors::netma::channels::{Capacities, Channels, Inflow, Loss, Route};
use codeco_actors::pdlc::scaling::ScaledNode;
use codeco_fabric::clock::wall_now;
use codeco_fabric::process::Member;
use codeco_fabric::supervision::{ChildSpec, Policy, TaskGroup, task_child};
use codeco_placement::ledger::Ledger;
use codeco_protocol::api::{LossReason, TrafficView};
use codeco_protocol::channels::{Outlet, ServiceKey};
use codeco_protocol::ids::{Identity, ReplicaId};
use codeco_protocol::sources::residency::CopyBound;
use codeco_protocol::token::Token;
use codeco_protocol::workload::WorkloadSpec;
use futures::future::OptionFuture;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};

use crate::agent::workloads::Workloads;
use crate::runtime::{ChannelSlice, ChannelSlices};
use copies::Copies;
use ended::Ended;
use entrance::Entrance;
use ground::Door;
pub(super) use ground::{Ground, loopback_address, own_port_address};
use listening::Listening;

/// Interval between attempts to open the entrances that are still closed.
const OPEN_INTERVAL: Duration = Duration::from_millis(100);
/// That interval while only copies in this cluster receive, so that pods need no entrance.
const OPEN_INTERVAL_IDLE: Duration = Duration::from_millis(500);

/// A copy that may use an entrance, and the channel that it gets there.
#[derive(Debug, Clone)]
struct Sender {
    replica: ReplicaId,
    token: Token,
    route: Arc<Route>,
}

#[derive(Default)]
struct State {
    routes: BTreeMap<(ServiceKey, Outlet, CopyBound), Arc<Route>>,
    senders: BTreeMap<Door, Vec<Sender>>,
    entrances: BTreeMap<Door, Entrance>,
    /// The doors whose entrance could not be opened.
    blocked: BTreeSet<Door>,
    ended: Ended,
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
            let sender = Sender { replica: replica.clone(), token: copy.token, route };
            for door in doors {
                state.senders.entry(door).or_default().push(sender.clone());
            }
        });
        let gone: Vec<_> = known.into_iter().filter(|(key, _)| !state.routes.contains_key(key)).collect();
        drop(state);
        for (_, route) in gone {
            let view = self.channels.view(&route);
            self.state().ended.add(route.from.clone(), view, route.counts(), wall_now());
        }
        self.open_entrances();
        self.changed.notify_one();
    }

    /// Pods of one cluster reach each other without an agent. A container's entrances come with its network.
    fn needs_entrance(&self, door: &Door, senders: &[Sender]) -> bool {
        if let (Door::Inside(copy, dialled), Some(network)) = (door, self.ground.network()) {
            return network.entrance(copy, *dialled).is_some();
        }
        let (Door::Service(namespace, name, _), Ground::Pods { runtime, .. }) = (door, &*self.ground) else {
            return true;
        };
        senders.iter().any(|it| it.route.leaves_cluster_of(&self.own))
            || runtime.watch_awaited_ways().borrow().iter().any(|way| (&way.0, &way.1) == (namespace, name))
    }

    /// Returns `true` if all doors have their entrances.
    fn open_entrances(self: &Arc<Self>) -> bool {
        let State { senders, entrances, blocked, .. } = &mut *self.state();
        blocked.clear();
        entrances.retain(|door, it| senders.contains_key(door) && self.ground.still_has(door, &it.sockets));
        for (door, senders) in senders.iter() {
            if entrances.contains_key(door) || !self.needs_entrance(door, senders) {
                continue;
            }
            match Entrance::open(self, door) {
                Ok(entrance) => drop(entrances.insert(door.clone(), entrance)),
                Err(why) => {
                    blocked.insert(door.clone());
                    if let Some(Sender { route, .. }) = senders.first() {
                        self.channels.count_loss(route, Loss::uncounted(LossReason::NoEntrance, why));
                    }
                }
            }
        }
        self.redirect_own_ports(entrances);
        // A new network wakes the actor, so the doors that wait for one need no timer.
        senders.keys().all(|door| entrances.contains_key(door) || matches!(door, Door::Inside(..)))
    }

    fn redirect_own_ports(&self, entrances: &BTreeMap<Door, Entrance>) {
        let Ground::Processes { workloads, .. } = &*self.ground else { return };
        let redirects = entrances.iter().filter_map(|(door, entrance)| match door {
            Door::OwnPort(dialled) => Some(entrance.sockets.redirect_from(*dialled)),
            _ => None,
        });
        if let Err(error) = workloads.redirects.set(redirects.collect()) {
            tracing::info!(%error, "nftables refuses the redirects: receivers' names lead only to processes of this cluster");
        }
    }

    /// Opens the entrances that are needed later, and announces those of pods. Never returns.
    async fn keep_open(self: &Arc<Self>) {
        for (door, entrance) in &mut self.state().entrances {
            entrance.serve(self, door);
        }
        let mut awaited = match &*self.ground {
            Ground::Pods { runtime, .. } => Some(runtime.watch_awaited_ways()),
            Ground::Processes { .. } | Ground::Simulated => None,
        };
        let mut networks = self.ground.network().map(|network| network.subscribe());
        loop {
            let (are_open, is_announced) = (self.open_entrances(), self.announce());
            let pause = if is_announced { OPEN_INTERVAL_IDLE } else { OPEN_INTERVAL };
            tokio::select! {
                () = self.changed.notified() => {}
                Some(Ok(())) = OptionFuture::from(awaited.as_mut().map(watch::Receiver::changed)) => {}
                Some(Ok(())) = OptionFuture::from(networks.as_mut().map(watch::Receiver::changed)) => {}
                () = tokio::time::sleep(pause), if !(are_open && is_announced) => {}
            }
        }
    }

    /// Points Services at the entrances of pods. Returns `false` while the pod of a sender is not created yet.
    fn announce(&self) -> bool {
        let Ground::Pods { runtime, .. } = &*self.ground else { return true };
        let (state, mut wanted, mut is_complete) = (self.state(), ChannelSlices::new(), true);
        for (door, entrance) in &state.entrances {
            let Door::Service(namespace, name, port) = door else { continue };
            let (tcp_at, udp_at) = (entrance.sockets.tcp_at, entrance.sockets.udp_at);
            let slice =
                wanted.entry((namespace.clone(), name.clone())).or_insert(ChannelSlice::at(tcp_at.ip()));
            slice.ports.insert(*port, (tcp_at.port(), udp_at.port()));
            for sender in state.senders.get(door).into_iter().flatten() {
                match runtime.pod_of(&sender.replica, sender.token) {
                    Some(pod) => drop(slice.owners.insert(pod.name, pod.uid)),
                    None => is_complete = false,
                }
            }
        }
        runtime.wanted_slices().send_if_modified(|slices| std::mem::replace(slices, wanted) != *slices);
        is_complete
    }

    /// Returns the channels that begin here and that this agent carries, and ended ones with recent losses.
    pub(super) fn views(&self) -> Vec<TrafficView> {
        let routes: BTreeMap<_, _> = {
            let state = self.state();
            let doors = state.entrances.keys().chain(&state.blocked);
            let senders = doors.filter_map(|door| state.senders.get(door)).flatten();
            senders
                .map(|Sender { route, .. }| {
                    ((route.from.clone(), route.outlet.clone(), route.bound.clone()), Arc::clone(route))
                })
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
