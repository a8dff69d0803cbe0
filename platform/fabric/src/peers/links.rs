//! The `links` actor, which maintains this member's connections and drives the membership core.
//!
//! A session is the stream that carries messages between the actors of two members. Ring neighbours are the
//! members of the cluster that the membership core has this one probe. A target is an address to dial, and a
//! hint is an address that another member reports. A life is identified by its start, so a later life
//! compares greater.

mod dialling;
mod upkeep;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use codeco_membership::{DisconnectReason, Liveness, MembershipInput, MembershipOutput, Ring, RingConfig};
use codeco_protocol::gossip::{Hint, Probe, Rumor};
use codeco_protocol::ids::{Identity, MemberId, Role};
use codeco_protocol::units::{BootTime, Micros};
use codeco_transport::identity::ExpectedPeer;
use codeco_transport::{CloseReason, ConnectError, ConnectionEnd, PeerConnection, RefusalReason};
use ractor::{Actor, ActorProcessingErr, ActorRef};

use super::link::{self, SessionRole};
use super::outbox::Outbox;
use super::probes::{self, ProbeLane};
use super::routes::{RouteKind, Routes};
use super::shared_state::{PeerLink, SharedState};
use crate::clock::{Alarm, boot_now};
use crate::mailbox::{MessageKind, Tracked};
use crate::supervision::{ChildRef, ChildSpec, OwnedTask, Policy, TaskGroup};
use dialling::Target;
use upkeep::MissingSession;

/// Capacity of the actor's mailbox.
const MAILBOX_MAX: u64 = 8_192;
/// Minimum interval between ticks.
const TICK: Duration = Duration::from_millis(75);
/// Maximum interval between ticks.
const TICK_MAX: Duration = Duration::from_secs(10);
/// Maximum number of members to dial.
const TARGETS_MAX: usize = 1_024;

/// The interface through which the `links` actor queries and notifies the rest of the process.
pub trait LinksObserver: Send + Sync + 'static {
    /// Returns the lead of this cluster, if known. A session is opened to it.
    fn lead(&self) -> Option<MemberId>;
    /// Returns the members of this cluster that always need a connection and a session, even if they are not
    /// ring neighbours.
    fn pinned_members(&self) -> Vec<MemberId> {
        self.lead().into_iter().collect()
    }
    /// Called when the liveness of a member changes.
    fn on_liveness_change(&self, member: &Identity, liveness: Liveness);
    /// Called with `true` when this member can reach no other, and with `false` when it can again.
    fn on_cut_off(&self, cut_off: bool);
    /// Called once if a later process has the same identity, for example after the disk was cloned.
    fn on_superseded(&self);
    /// Called whenever a hub or the own cluster refuses this member as revoked or superseded.
    fn on_disowned(&self) {}
    /// Called with the addresses of this cluster's members, to be saved for the next start.
    fn on_peer_addresses(&self, peers: Vec<SocketAddr>);
}

/// Configuration of the `links` actor.
#[derive(Clone)]
pub struct LinksConfig {
    /// Hubs to dial.
    pub hubs: crate::process::Hubs,
    /// Members of our cluster to dial, besides those that gossip names.
    pub peers: Vec<SocketAddr>,
    /// Hubs or leads to dial and to prefer as relays.
    pub relays: Vec<SocketAddr>,
    /// Callbacks into the rest of the process.
    pub observer: Arc<dyn LinksObserver>,
    /// Configuration of failure detection within the cluster.
    pub membership: RingConfig,
    /// Number of other clusters to stay connected to, as a lead or a home.
    pub neighbours: usize,
    /// Seed of the back-off's jitter.
    pub seed: u64,
}

/// Messages of the `links` actor.
#[derive(Debug)]
pub enum LinksMessage {
    /// A connection is up, dialled or accepted.
    Up(Box<PeerConnection>),
    /// Dialling the target at this address succeeded.
    Dialled(SocketAddr, Box<PeerConnection>),
    /// Dialling failed.
    DialFailed {
        /// The address under which the target is listed.
        target: SocketAddr,
        /// The route that was tried.
        way: RouteKind,
        /// The cause of the failure.
        error: ConnectError,
    },
    /// A connection has ended.
    Ended {
        /// The member.
        member: MemberId,
        /// Identifies the connection.
        stable_id: usize,
        /// The reason why it ended.
        end: ConnectionEnd,
    },
    /// A probe arrived.
    Probe {
        /// The sender.
        from: MemberId,
        /// The probe.
        probe: Probe,
    },
    /// Rumors arrived.
    Rumors {
        /// The sender.
        from: MemberId,
        /// The rumors.
        rumors: Vec<Rumor>,
    },
    /// A member that had to be dialled could not be reached.
    Unreached {
        /// The member.
        member: MemberId,
        /// The route that was tried, if any.
        way: Option<RouteKind>,
    },
    /// A member is to be forgotten.
    Forget(MemberId),
    /// Address hints arrived.
    Hints {
        /// The sender.
        from: Identity,
        /// The addresses of other members.
        hints: Vec<Hint>,
    },
    /// A call to a member has timed out.
    Doubt(MemberId),
    /// The lead, the sessions or the home's needs may have changed.
    Changed,
    /// The name of a hub has another address.
    HubsMoved,
    /// Time has passed.
    Tick,
}

impl MessageKind for LinksMessage {
    fn kind(&self) -> &'static str {
        match self {
            Self::Up(_) => "Up",
            Self::Dialled(..) => "Dialled",
            Self::DialFailed { .. } => "DialFailed",
            Self::Ended { .. } => "Ended",
            Self::Probe { .. } => "Probe",
            Self::Rumors { .. } => "Rumors",
            Self::Unreached { .. } => "Unreached",
            Self::Forget(_) => "Forget",
            Self::Hints { .. } => "Hints",
            Self::Doubt(_) => "Doubt",
            Self::Changed => "Changed",
            Self::HubsMoved => "HubsMoved",
            Self::Tick => "Tick",
        }
    }
}

struct LinksActor {
    shared_state: Arc<SharedState>,
    config: LinksConfig,
    myself: ChildRef<LinksMessage>,
    alarm: Arc<Alarm>,
    /// The tasks of connections and dials. They outlast a restart, so that it ends no lease.
    connections: TaskGroup,
}

struct LinksState {
    membership: Ring,
    /// Addresses of this cluster's members.
    addresses: BTreeMap<MemberId, (Identity, SocketAddr)>,
    /// True if `addresses` has changed since it was saved.
    has_new_addresses: bool,
    // The times of the last upkeep and of the next; see `upkeep.rs`.
    last_upkeep: BootTime,
    next_upkeep: BootTime,
    /// Members of other clusters whose connection was let go, with the time of that.
    released: BTreeMap<MemberId, BootTime>,
    targets: BTreeMap<SocketAddr, Target>,
    routes: Routes,
    rng: fastrand::Rng,
    // The lead for which sessions were last opened.
    followed_lead: Option<MemberId>,
    /// Members with which a session is needed but not open.
    missing: BTreeMap<MemberId, MissingSession>,
    tasks: Vec<OwnedTask>,
}

/// The actor as a supervised child.
#[must_use]
pub fn links_child(
    shared_state: Arc<SharedState>,
    config: LinksConfig,
    policy: Policy,
) -> (ChildSpec, ChildRef<LinksMessage>) {
    shared_state.keep_neighbours(config.neighbours);
    let sessions = shared_state.sessions.clone();
    let connections = TaskGroup::default();
    let (spec, child) = ChildSpec::tracked_with_ref("links", policy, MAILBOX_MAX, move |myself| {
        let actor = LinksActor {
            shared_state: Arc::clone(&shared_state),
            config: config.clone(),
            myself,
            alarm: Arc::default(),
            connections: connections.clone(),
        };
        (actor, ())
    });
    let doubting = child.clone();
    sessions.on_timeout(move |peer| drop(doubting.try_send(LinksMessage::Doubt(peer.id))));
    (spec, child)
}

impl Actor for LinksActor {
    type Msg = Tracked<LinksMessage>;
    type State = LinksState;
    type Arguments = ();

    async fn pre_start(
        &self,
        myself: ActorRef<Self::Msg>,
        (): (),
    ) -> Result<Self::State, ActorProcessingErr> {
        let cluster = self.shared_state.own.cluster().cloned();
        let mut targets = BTreeMap::new();
        let now = boot_now();
        let hub_changes = self.config.hubs.subscribe();
        for hub in self.config.hubs.addresses() {
            targets.insert(hub, Target::new(ExpectedPeer::Hub, now));
        }
        for peer in &self.config.peers {
            if let Some(cluster) = &cluster {
                targets
                    .entry(*peer)
                    .or_insert_with(|| Target::new(ExpectedPeer::NodeOf(cluster.clone()), now));
            }
        }
        for relay in &self.config.relays {
            targets.entry(*relay).or_insert_with(|| Target::new(ExpectedPeer::Any, now)).pinned = true;
        }
        let (own, life) = (self.shared_state.own.clone(), self.shared_state.life());
        let mut membership = Ring::new(self.config.membership, own, life, self.config.seed, now);
        // After a restart of this actor the connections are still there.
        for linked in self.shared_state.links().values() {
            let identity = linked.connection.identity().clone();
            membership.handle(now, MembershipInput::Connected(identity), &mut Vec::new());
        }
        let (shared_state, own_ref) = (&self.shared_state, &self.myself);
        let cell = || myself.get_cell();
        let tasks = vec![
            // This one also ends with the transport's loop that accepts connections.
            OwnedTask::spawn(cell(), "accepting", accept(Arc::clone(shared_state), own_ref.clone())),
            OwnedTask::spawn(cell(), "hubs", dialling::follow_hubs(hub_changes, own_ref.clone())),
            OwnedTask::spawn(cell(), "timer", tick(own_ref.clone(), Arc::clone(&self.alarm))),
            OwnedTask::spawn(cell(), "changes", watch(Arc::clone(shared_state), own_ref.clone())),
            OwnedTask::spawn(cell(), "flushing", Arc::clone(shared_state).run_paced_flush()),
            OwnedTask::watch_group(cell(), &self.connections),
        ];
        let rng = fastrand::Rng::with_seed(self.config.seed);
        let mut state = LinksState {
            membership,
            addresses: BTreeMap::new(),
            has_new_addresses: false,
            last_upkeep: BootTime(0),
            next_upkeep: now,
            released: BTreeMap::new(),
            targets,
            routes: Routes::default(),
            rng,
            followed_lead: None,
            missing: BTreeMap::new(),
            tasks,
        };
        // Peers send each hint once, so a restarted actor takes the addresses from the members' facts.
        self.on_hints(now, &self.shared_state.own, self.shared_state.cluster_addresses(), &mut state);
        self.alarm.set(now);
        Ok(state)
    }

    async fn handle(
        &self,
        _myself: ActorRef<Self::Msg>,
        mut message: Self::Msg,
        state: &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        let now = boot_now();
        let message = message.open();
        // The membership core schedules its own ticks; all else may need upkeep.
        use LinksMessage as M;
        if !matches!(message, M::Tick | M::Probe { .. } | M::Rumors { .. } | M::Doubt(_)) {
            state.next_upkeep = state.next_upkeep.min(self.earliest_upkeep(state));
        }
        match message {
            LinksMessage::Up(connection) => match self.refuse_if_superseded(&connection) {
                Ok(()) => self.on_connected(now, *connection, state),
                Err(_) if connection.is_dialled() => {
                    let member = connection.identity().id;
                    state.routes.failed(member, RouteKind::of(&connection));
                    self.drive_membership(now, MembershipInput::DialFailed(member), state);
                }
                Err(_) => {}
            },
            LinksMessage::Dialled(address, connection) => match self.refuse_if_superseded(&connection) {
                Ok(()) => {
                    if let Some(target) = state.targets.get_mut(&address) {
                        target.reached(connection.identity().id);
                    }
                    self.on_connected(now, *connection, state);
                }
                Err(error) => self.dial_failed(now, address, RouteKind::of(&connection), &error, state),
            },
            LinksMessage::DialFailed { target, way, error } => {
                self.dial_failed(now, target, way, &error, state);
            }
            LinksMessage::Ended { member, stable_id, end } => {
                self.on_disconnected(now, member, stable_id, &end, state);
            }
            LinksMessage::Probe { from, probe } => {
                self.drive_membership(now, MembershipInput::Probe { from, probe }, state);
                if matches!(probe, Probe::Beat { .. }) {
                    // A resting member has few ticks.
                    self.keep_up(now, state);
                }
            }
            LinksMessage::Rumors { from, rumors } => {
                for rumor in rumors {
                    self.drive_membership(now, MembershipInput::Rumor { from, rumor }, state);
                }
            }
            LinksMessage::Unreached { member, way } => {
                if let Some(way) = way {
                    state.routes.failed(member, way);
                }
                self.drive_membership(now, MembershipInput::DialFailed(member), state);
            }
            LinksMessage::Forget(member) => {
                // A member that is alive is not removed.
                let alive = Some(Liveness::Alive);
                if self.shared_state.liveness(member) != alive && state.membership.liveness(member) != alive {
                    self.forget(now, member, state);
                }
            }
            LinksMessage::Hints { from, hints } => self.on_hints(now, &from, hints, state),
            LinksMessage::Doubt(member) => self.drive_membership(now, MembershipInput::Doubt(member), state),
            LinksMessage::Changed => {}
            LinksMessage::HubsMoved => self.update_hub_targets(now, state),
            LinksMessage::Tick => {
                self.drive_membership(now, MembershipInput::Tick, state);
                self.keep_up(now, state);
            }
        }
        let next = state.membership.next_tick(now).min(state.next_upkeep);
        // A reply postpones the tick that would have repeated its ping. A tick that is due soon stays, or a
        // steady flow of messages would postpone it for ever.
        if next > now + Micros(self.config.membership.retry.0 / 2) {
            self.alarm.move_to(next);
        } else {
            self.alarm.set(next);
        }
        Ok(())
    }

    async fn post_stop(
        &self,
        _myself: ActorRef<Self::Msg>,
        state: &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        state.tasks.clear();
        Ok(())
    }
}

impl LinksActor {
    /// Refuses the earlier of two processes with one identity: a member that moved or restarted, or a clone
    /// of its disk.
    fn refuse_if_superseded(&self, connection: &PeerConnection) -> Result<(), ConnectError> {
        let member = connection.identity().id;
        let gossiped_life = self.shared_state.map_version(member).map(|version| version.life);
        let connected_life = self.shared_state.link(member).map(|present| present.life());
        if Some(connection.life()) >= gossiped_life.max(connected_life) {
            return Ok(());
        }
        let detail = "another process with this identity has begun a later life: is one a copy of the other's disk? Stop one, \
                      and let it join again";
        let (addr, reason) = (connection.remote_addr(), RefusalReason::Superseded);
        connection.refuse(reason, detail);
        Err(ConnectError::NotTrusted { addr, reason, detail: detail.to_owned() })
    }

    /// Handles being refused by a peer's [`Self::refuse_if_superseded`]. Only a hub or the own cluster is
    /// trusted here, because being superseded ends this node's leases. `supersede` returns `true` only the
    /// first time.
    fn on_refused(&self, peer: &Role, reason: RefusalReason) {
        let is_trusted = *peer == Role::Hub || *peer == self.shared_state.own.role;
        if is_trusted && matches!(reason, RefusalReason::Superseded | RefusalReason::Revoked) {
            self.config.observer.on_disowned();
        }
        if reason == RefusalReason::Superseded && is_trusted && self.shared_state.router.supersede() {
            self.config.observer.on_superseded();
        }
    }

    /// Registers a new connection. Two members may end up with two connections without either having
    /// restarted. Both sides then keep the direct one, or else the one dialled by the lower id, so that they
    /// agree without negotiation.
    fn on_connected(&self, now: BootTime, connection: PeerConnection, state: &mut LinksState) {
        let connection = Arc::new(connection);
        let identity = connection.identity().clone();
        if identity == self.shared_state.own {
            connection.close(CloseReason::Unneeded);
            return;
        }
        let address = connection.remote_addr();
        if let Some(target) = state.targets.get_mut(&address) {
            target.reached(identity.id);
        }
        let is_dialled_by_lower_id =
            |c: &PeerConnection| c.is_dialled() == (self.shared_state.own.id < identity.id);
        if let Some(old) = self.shared_state.link(identity.id)
            && old.end().is_none()
            && old.life() == connection.life()
        {
            let keep_old = match (old.is_relayed(), connection.is_relayed()) {
                (false, true) => true,
                (true, false) => false,
                _ => is_dialled_by_lower_id(&old) && !is_dialled_by_lower_id(&connection),
            };
            if keep_old {
                connection.close(CloseReason::Duplicate);
                return;
            }
        }
        state.routes.connected(now, identity.id, RouteKind::of(&connection));
        self.shared_state.clear_forgotten(identity.id);
        self.shared_state.router.register_member(&identity);
        let role = self.session_role(&identity, connection.is_dialled());
        let (outbox, outbox_receiver) = Outbox::open();
        let (shared_state, myself) = (Arc::clone(&self.shared_state), self.myself.clone());
        let probes = Arc::new(ProbeLane::default());
        let task = link::run(
            shared_state,
            Arc::clone(&connection),
            role,
            myself,
            outbox.clone(),
            outbox_receiver,
            Arc::clone(&probes),
        );
        let tasks = Arc::new(self.connections.spawn_scoped(task));
        let linked = PeerLink { connection: Arc::clone(&connection), outbox, probes, tasks };
        state.released.remove(&identity.id);
        if let Some(old) = self.shared_state.set_link(identity.id, Some(linked)) {
            old.connection.close(CloseReason::Duplicate);
        }
        match self.shared_state.via(&connection) {
            Some(relay) => {
                tracing::info!(peer = %identity, %relay, dialled = connection.is_dialled(), "connected through a relay");
            }
            None if identity.is_hub() => tracing::info!(peer = %identity, %address, "connected"),
            None => {
                tracing::debug!(peer = %identity, %address, dialled = connection.is_dialled(), "connected");
            }
        }
        self.drive_membership(now, MembershipInput::Connected(identity), state);
    }

    /// Decides which side opens the session: a node to its lead, a lead to every hub, and between clusters
    /// the side that dialled.
    fn session_role(&self, peer: &Identity, dialled: bool) -> SessionRole {
        let lead = self.config.observer.lead();
        let to_my_lead = lead == Some(peer.id) && peer.cluster() == self.shared_state.own.cluster();
        let is_lead = lead == Some(self.shared_state.own.id);
        let in_other_cluster = !peer.is_hub()
            && !self.shared_state.own.is_hub()
            && peer.cluster() != self.shared_state.own.cluster();
        if to_my_lead || (is_lead && peer.is_hub()) || (in_other_cluster && dialled) {
            SessionRole::Open
        } else {
            SessionRole::Wait
        }
    }

    fn on_disconnected(
        &self,
        now: BootTime,
        member: MemberId,
        stable_id: usize,
        end: &ConnectionEnd,
        state: &mut LinksState,
    ) {
        // Ignore the end of a connection that a newer one has replaced.
        let Some(current) = self.shared_state.link(member).filter(|current| current.stable_id() == stable_id)
        else {
            return;
        };
        self.shared_state.set_link(member, None);
        tracing::info!(?member, %end, "disconnected");
        let disconnect_reason = match end {
            ConnectionEnd::ByPeer { reason: CloseReason::Shutdown | CloseReason::Removed, .. } => {
                DisconnectReason::Left
            }
            // A revoked member will not come back: every other member refuses it too.
            ConnectionEnd::ByUs if self.shared_state.transport.trust().revoked(current.chain()).is_some() => {
                DisconnectReason::Left
            }
            ConnectionEnd::ByUs
            | ConnectionEnd::ByPeer { reason: CloseReason::Unneeded | CloseReason::Duplicate, .. } => {
                DisconnectReason::Unneeded
            }
            _ => DisconnectReason::Lost,
        };
        let is_foreign = |cluster| self.shared_state.own.cluster().is_some_and(|own| own != cluster);
        if disconnect_reason == DisconnectReason::Unneeded
            && current.identity().cluster().is_some_and(is_foreign)
        {
            state.released.insert(member, now);
        }
        if let ConnectionEnd::ByPeer { reason: CloseReason::Refused(reason), .. } = end {
            state.routes.refused(now, member);
            self.on_refused(&current.identity().role, *reason);
        }
        self.drive_membership(
            now,
            MembershipInput::Disconnected { member, reason: disconnect_reason },
            state,
        );
        // Redial at once.
        for target in state.targets.values_mut().filter(|target| target.last_member == Some(member)) {
            target.next_dial = now;
        }
    }

    /// Removes a member permanently, and closes its unresponsive connection if one is left.
    fn forget(&self, now: BootTime, member: MemberId, state: &mut LinksState) {
        if let Some(linked) = self.shared_state.set_link(member, None) {
            linked.connection.close(CloseReason::Removed);
        }
        self.drive_membership(now, MembershipInput::Forget(member), state);
        self.shared_state.forget(member);
        state.addresses.remove(&member);
        state.routes.forget(member);
        state.targets.retain(|_, target| target.last_member != Some(member) || target.is_pinned());
    }

    /// Stores address hints. Hints about this cluster are accepted only from hubs and from its own members.
    fn on_hints(&self, now: BootTime, from: &Identity, hints: Vec<Hint>, state: &mut LinksState) {
        let own = &self.shared_state.own;
        let hints = self.shared_state.read_hints(hints);
        self.shared_state.add_foreign_hints(now, &hints);
        if !from.is_hub() && from.cluster() != own.cluster() {
            return;
        }
        // A hub names the lead first, so a starting node need not wait for gossip about it.
        let is_first = state.addresses.is_empty();
        let mut seeks_lead = from.is_hub() && is_first && self.config.observer.lead().is_none();
        for Hint { identity, address } in hints {
            let in_own_cluster = identity.cluster().is_some() && identity.cluster() == own.cluster();
            let has_room = state.addresses.len() < TARGETS_MAX || state.addresses.contains_key(&identity.id);
            if !in_own_cluster || identity == *own || !has_room || self.shared_state.is_forgotten(identity.id)
            {
                continue;
            }
            let previous = state.addresses.insert(identity.id, (identity.clone(), address));
            if previous.is_none_or(|(_, before)| before != address) {
                state.has_new_addresses = true;
                let is_dialled = state.targets.get(&address).is_some_and(|target| target.dialling);
                if std::mem::take(&mut seeks_lead)
                    && !is_dialled
                    && self.shared_state.link(identity.id).is_none()
                {
                    // As a target it is not dialled a second time when gossip names it meanwhile.
                    let lead = Target::new(ExpectedPeer::Id(identity.clone()), now);
                    state.targets.insert(address, Target { pinned: true, ..lead });
                    self.dial_due(now, state);
                }
                self.drive_membership(now, MembershipInput::Discovered(identity), state);
            }
        }
        if is_first && !state.addresses.is_empty() {
            // The first connections would fetch all facts before the next upkeep.
            self.observe_crowd(now, &state.membership.living_since(), state);
        }
    }

    /// Closes a connection that the membership core no longer needs. A lead keeps all its connections, and
    /// any member keeps those to pinned members.
    fn release_connection(&self, member: MemberId) {
        let lead = self.config.observer.lead();
        if lead == Some(self.shared_state.own.id) || self.config.observer.pinned_members().contains(&member) {
            return;
        }
        if let Some(connection) = self.shared_state.link(member) {
            connection.close(CloseReason::Unneeded);
        }
    }

    /// Passes an input to the membership core and carries out its outputs.
    fn drive_membership(&self, now: BootTime, input: MembershipInput, state: &mut LinksState) {
        let mut out = Vec::new();
        state.membership.handle(now, input, &mut out);
        for output in out {
            match output {
                MembershipOutput::Send { to, probe } => probes::send(&self.shared_state, to, probe),
                MembershipOutput::SendRumor { to, rumor } => link::send_rumor(&self.shared_state, to, rumor),
                MembershipOutput::Dial(member) => self.dial(now, &member, state),
                MembershipOutput::Drop(member) => self.release_connection(member),
                MembershipOutput::CloseStale(member) => {
                    if let Some(connection) = self.shared_state.link(member) {
                        connection.close(CloseReason::Unneeded);
                    }
                }
                MembershipOutput::TimedOut(member) => {
                    if let Some(connection) = self.shared_state.link(member) {
                        self.on_disconnected(
                            now,
                            member,
                            connection.stable_id(),
                            &ConnectionEnd::TimedOut,
                            state,
                        );
                        connection.close(CloseReason::Dropped);
                        state.next_upkeep = now;
                    }
                }
                MembershipOutput::Changed { member, liveness } => {
                    if liveness == Liveness::Alive && self.shared_state.liveness(member.id).is_none() {
                        tracing::debug!(peer = %member, ?liveness, "member");
                    } else {
                        tracing::info!(peer = %member, ?liveness, "member");
                    }
                    self.shared_state.set_liveness(member.clone(), liveness);
                    self.config.observer.on_liveness_change(&member, liveness);
                }
                MembershipOutput::CutOff(cut_off) => {
                    self.config.observer.on_cut_off(cut_off);
                    self.shared_state.notify_fleet_change();
                }
            }
        }
    }
}

async fn accept(shared_state: Arc<SharedState>, myself: ChildRef<LinksMessage>) {
    while let Some(connection) = shared_state.transport.accept().await {
        let Some(running) = myself.running().await else { return };
        // The send fails only if the actor has just failed; the peer then dials again.
        let _ = running.send(LinksMessage::Up(Box::new(connection)));
    }
}

async fn tick(myself: ChildRef<LinksMessage>, alarm: Arc<Alarm>) {
    loop {
        alarm.wait(TICK, TICK_MAX).await;
        // A tick dropped on a full mailbox is made up for by the next one.
        let _ = myself.try_send(LinksMessage::Tick);
    }
}

/// Tells the actor of changes that may call for other connections or sessions.
async fn watch(shared_state: Arc<SharedState>, myself: ChildRef<LinksMessage>) {
    let (mut fleet, mut needs) =
        (shared_state.subscribe_fleet_changes(), shared_state.needs_changes.subscribe());
    let mut sessions = shared_state.sessions.subscribe_changes();
    loop {
        // The watch senders live as long as the shared state, so `changed` never fails.
        tokio::select! {
            _ = fleet.changed() => {}
            _ = needs.changed() => {}
            _ = sessions.changed() => {}
        }
        // The periodic upkeep makes up for a message that is dropped.
        let _ = myself.try_send(LinksMessage::Changed);
        tokio::time::sleep(if shared_state.is_crowded() { 4 * TICK } else { TICK }).await;
    }
}
