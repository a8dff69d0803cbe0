//! The state of the fleet that the actors of a process share. Locks are small, held briefly, and never held
//! across an await.
//!
//! The facts of one member, their owner, form a versioned map. A delta is the change between two versions,
//! and is "sealed" if the owner has signed it. A flush releases this member's new facts for sending. A point
//! is a network coordinate, from which delays are estimated. A hint is a member's address as another member
//! reports it.

mod forwarding;
mod receiving;
mod source;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use codeco_membership::spread::crowd::Crowd;
use codeco_membership::spread::lazy_push::MapRequests;
use codeco_membership::spread::maps::{self, is_behind};
use codeco_membership::spread::pacing::Pacing;
use codeco_membership::{Liveness, OwnState, Signer, View, Views};
use codeco_protocol::coordinate::Coordinate;
use codeco_protocol::gossip::{Fact, FactKey, MapVersion};
use codeco_protocol::ids::{Identity, MemberId};
use codeco_protocol::units::BootTime;
use codeco_session::Sessions;
use codeco_transport::{PeerConnection, Transport};
use futures::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard, RwLock};
use quinn::{RecvStream, SendStream};
use tokio::sync::{Notify, watch};

use super::counters::GossipCounters;
use super::inspect::Inspector;
use super::outbox::Outbox;
use super::privacy::unsign_measurements;
use super::touched::TouchedMembers;
use crate::clock::boot_now;
use crate::cores::router::ControlRouter;

pub(super) use receiving::LearnError;

/// Maximum number of members whose network coordinates are stored.
const POINTS_MAX: usize = 8_192;
/// Maximum number of removed members that are remembered.
const FORGOTTEN_MAX: usize = 4_096;

/// Serves one stream that a peer has opened.
pub type StreamServer =
    for<'a> fn(&'a Arc<SharedState>, &'a PeerConnection, SendStream, RecvStream) -> BoxFuture<'a, ()>;

/// A connection to a member.
#[derive(Debug, Clone)]
pub struct PeerLink {
    /// The connection.
    pub connection: Arc<PeerConnection>,
    /// Queue of messages for the connection's gossip stream.
    pub(super) outbox: Outbox,
    pub(super) probes: Arc<super::probes::ProbeLane>,
    /// The connection's tasks; aborted when the last reference is dropped.
    pub tasks: Arc<crate::supervision::ScopedTask>,
}

/// The state that the actors of a process share: own facts, views of other members, liveness and connections.
pub struct SharedState {
    /// This member's identity.
    pub own: Identity,
    /// The endpoint.
    pub transport: Transport,
    /// Routes control messages to and from the cores.
    pub router: Arc<ControlRouter>,
    /// Actor sessions.
    pub sessions: Sessions,
    /// Answers other members' inspection requests about this process.
    pub inspector: OnceLock<Arc<dyn Inspector>>,
    /// Counters of the gossip sent to other members.
    pub sent: GossipCounters,
    /// The components' own knowledge of the fleet.
    pub components: super::Components,
    /// Serves peers that subscribe to the hosts of services.
    pub copies_server: OnceLock<StreamServer>,
    /// Notified when the copies in a view have changed.
    pub copy_changes: Notify,
    /// The members whose state has changed, this one among them.
    pub touched: TouchedMembers,
    // This member's own facts.
    state: Mutex<OwnState>,
    /// Latest version of this member's own facts.
    written_version: watch::Sender<u64>,
    // Rate limit of `flush_facts_soon`.
    urgent_flush_pacing: Mutex<Pacing>,
    // The version of the own facts that has been released for sending to peers.
    flushed_version: watch::Sender<u64>,
    views: RwLock<Views>,
    /// Sequence number of the latest change to a view of a member of this cluster.
    cluster_view_changes: watch::Sender<u64>,
    /// Log of the changes to the fact maps of this cluster's members.
    map_change_log: Mutex<maps::MapChangeLog>,
    // Counts possible changes of the addresses at which members can be dialled.
    pub(super) address_changes: watch::Sender<u64>,
    // Counts changes to the home's need of other clusters.
    pub(super) needs_changes: watch::Sender<u64>,
    // Counts the certificate facts received, which name versions of the trust list.
    certificate_changes: watch::Sender<u64>,
    /// Counts changes to the knowledge of clusters and their members: liveness, connections, and facts that
    /// concern more than their owner.
    fleet_changes: watch::Sender<u64>,
    liveness: RwLock<BTreeMap<MemberId, (Identity, Liveness)>>,
    /// The open connections. Copy-on-write, so a reader keeps a consistent snapshot.
    links: RwLock<Arc<BTreeMap<MemberId, PeerLink>>>,
    /// Members that relay for this one, the best first.
    relays: RwLock<Vec<MemberId>>,
    pub(super) addresses: Mutex<super::foreign::Addresses>,
    pub(super) direct: Mutex<super::direct::Direct>,
    /// Pending and completed round-trip measurements.
    pub(super) echoes: Mutex<super::echo::Echoes>,
    /// This member's network coordinate, once known.
    own_point: watch::Sender<Option<Coordinate>>,
    // Counts connections opened and closed.
    link_changes: watch::Sender<u64>,
    /// Outstanding requests for other members' fact maps, with the peer that was asked.
    map_requests: Mutex<MapRequests>,
    crowd: Mutex<Crowd>,
    /// Network coordinates of other members, each received directly from its owner.
    points: RwLock<BTreeMap<MemberId, Coordinate>>,
    /// Members that were removed permanently.
    forgotten: Mutex<BTreeSet<MemberId>>,
    /// Public keys of members whose facts were forwarded by other members.
    keys: Mutex<BTreeMap<MemberId, Vec<u8>>>,
}

/// Raises `number` to `to`. It never decreases, whatever the order of concurrent callers.
pub(super) fn raise(number: &watch::Sender<u64>, to: u64) {
    // Stores the maximum, and notifies subscribers only if the number grew.
    number.send_if_modified(|current| std::mem::replace(current, to.max(*current)) < to);
}

impl std::fmt::Debug for SharedState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "SharedState({})", self.own)
    }
}

impl SharedState {
    /// Creates an empty state. `life` identifies this run of the process, and must be higher than in any
    /// earlier one.
    #[must_use]
    pub fn new(transport: Transport, router: Arc<ControlRouter>, sessions: Sessions, life: u64) -> Arc<Self> {
        let (own, credentials) = (transport.identity(), transport.credentials());
        let signer = Signer {
            domain: transport.trust().domain().to_string(),
            owner: own.clone(),
            sign: Arc::new(move |text| credentials.sign(text)),
        };
        Arc::new(Self {
            crowd: Mutex::new(Crowd::new(own.id, boot_now())),
            own,
            transport,
            router,
            sessions,
            inspector: OnceLock::new(),
            sent: GossipCounters::default(),
            components: super::Components::default(),
            copies_server: OnceLock::new(),
            copy_changes: Notify::new(),
            touched: TouchedMembers::default(),
            state: Mutex::new(OwnState::signed(life, signer)),
            written_version: watch::Sender::new(0),
            urgent_flush_pacing: Mutex::default(),
            flushed_version: watch::Sender::new(0),
            views: RwLock::new(Views::default()),
            cluster_view_changes: watch::Sender::new(0),
            map_change_log: Mutex::default(),
            address_changes: watch::Sender::new(0),
            needs_changes: watch::Sender::new(0),
            certificate_changes: watch::Sender::new(0),
            fleet_changes: watch::Sender::new(0),
            liveness: RwLock::new(BTreeMap::new()),
            links: RwLock::default(),
            relays: RwLock::default(),
            addresses: Mutex::default(),
            direct: Mutex::default(),
            echoes: Mutex::default(),
            own_point: watch::Sender::new(None),
            link_changes: watch::Sender::new(0),
            map_requests: Mutex::default(),
            points: RwLock::default(),
            forgotten: Mutex::default(),
            keys: Mutex::default(),
        })
    }

    /// Returns the number that identifies this member's current life.
    pub(super) fn life(&self) -> u64 {
        self.state().map_version().life
    }

    fn state(&self) -> MutexGuard<'_, OwnState> {
        self.state.lock()
    }

    pub(super) fn crowd(&self) -> MutexGuard<'_, Crowd> {
        self.crowd.lock()
    }

    /// Returns `true` while many members of the cluster have just started, or may have. Work that can wait should.
    #[must_use]
    pub fn is_crowded(&self) -> bool {
        self.crowd().is_possible()
    }

    /// Changes this member's own facts; peers receive the change at the next flush. Returns `true` if
    /// anything changed.
    pub fn publish(&self, change: impl FnOnce(&mut OwnState)) -> bool {
        let has_changed = self.write_own(change);
        if has_changed {
            self.touched.touch(self.own.id);
        }
        has_changed
    }

    fn write_own(&self, change: impl FnOnce(&mut OwnState)) -> bool {
        let (before, version) = {
            let mut state = self.state();
            let before = state.version();
            change(&mut state);
            if self.privacy().is_closed() {
                unsign_measurements(&mut state);
            }
            (before, state.version())
        };
        raise(&self.written_version, version);
        before != version
    }

    /// Sends the published facts to peers at once, for changes that block further progress.
    pub fn flush_facts(&self) {
        raise(&self.flushed_version, *self.written_version.borrow());
    }

    /// Like `flush_facts`, but rate-limited. For changes that a user or peer is waiting for.
    pub fn flush_facts_soon(&self) {
        let mut pacing = self.urgent_flush_pacing.lock();
        if pacing.try_send_urgent(boot_now(), self.member_count()) {
            self.flush_facts();
        }
    }

    /// Returns the display name of a member: `CLUSTER/NODE`, a hub's name, or the identity if it has not
    /// published a name yet.
    #[must_use]
    pub fn name_of(&self, member: MemberId) -> String {
        let view = if member == self.own.id { Some(self.own_view(boot_now())) } else { self.view(member) };
        let identity = view
            .as_ref()
            .map(|view| view.identity.clone())
            .or_else(|| self.link(member).map(|connection| connection.identity().clone()));
        let name = view.as_ref().and_then(|view| Some(view.member()?.name.clone()));
        match (identity, name) {
            (Some(identity), Some(name)) => match identity.cluster() {
                Some(cluster) => format!("{cluster}/{name}"),
                None => name,
            },
            (Some(identity), None) => identity.to_string().trim_start_matches('/').to_owned(),
            (None, _) => member.to_string(),
        }
    }

    /// Returns the number of known members, dead or alive.
    pub(super) fn member_count(&self) -> usize {
        self.liveness.read().len()
    }

    /// Flushes published facts in a loop, at a rate that depends on the size of the cluster.
    pub(super) async fn run_paced_flush(self: Arc<Self>) {
        let (mut written, mut pacing) = (self.written_version.subscribe(), Pacing::default());
        // Start by flushing the facts that were published before this task began.
        written.mark_changed();
        while written.changed().await.is_ok() {
            if *written.borrow() == *self.flushed_version.borrow() {
                // An urgent flush has already sent this version.
                continue;
            }
            let now = boot_now();
            let wait = pacing.due(now, self.member_count()).since(now);
            tokio::time::sleep(Duration::from_micros(wait.0)).await;
            let latest = *written.borrow_and_update();
            raise(&self.flushed_version, latest);
        }
    }

    /// Subscribes to the flushed version of this member's own facts.
    #[must_use]
    pub fn subscribe_own_facts(&self) -> watch::Receiver<u64> {
        self.flushed_version.subscribe()
    }

    /// Subscribes to changes of other members' certificates and of their versions of the trust list.
    #[must_use]
    pub fn subscribe_certificate_changes(&self) -> watch::Receiver<u64> {
        self.certificate_changes.subscribe()
    }

    /// Marks the views of these members as fresh up to `until`, and lets all others age. Each member is known
    /// to be alive, in the life that began at the given time.
    pub(super) fn refresh(&self, now: BootTime, until: BootTime, alive: Vec<(MemberId, u64)>) {
        let mut views = self.views.write();
        views.let_all_age(now);
        for (member, started) in alive {
            views.refresh_life(until, member, started);
        }
    }

    /// Removes a member's view and liveness. Gossip about the member is then ignored until the member itself
    /// makes contact.
    pub(super) fn forget(&self, member: MemberId) {
        let mut forgotten = self.forgotten.lock();
        if forgotten.len() < FORGOTTEN_MAX {
            forgotten.insert(member);
        }
        drop(forgotten);
        self.drop_view(member);
    }

    /// Removes all that is known of a member. It may be learnt again.
    pub(super) fn drop_view(&self, member: MemberId) {
        self.views.write().forget(member);
        self.map_change_log.lock().forget(member);
        self.liveness.write().remove(&member);
        self.points.write().remove(&member);
        self.update_listing(member);
        self.touched.touch(member);
        self.notify_fleet_change();
    }

    /// Signals to subscribers that the knowledge of the fleet has changed.
    pub fn notify_fleet_change(&self) {
        self.fleet_changes.send_modify(|number| *number += 1);
    }

    /// Returns the number of changes to the knowledge of the fleet.
    #[must_use]
    pub fn fleet_change_count(&self) -> u64 {
        *self.fleet_changes.borrow()
    }

    /// Subscribes to changes of other members' facts, connections and liveness.
    #[must_use]
    pub fn subscribe_fleet_changes(&self) -> watch::Receiver<u64> {
        self.fleet_changes.subscribe()
    }

    /// Publishes this member's network coordinate to all connected members.
    pub fn set_own_point(&self, point: Coordinate) {
        self.own_point.send_replace(Some(point));
    }

    pub(super) fn subscribe_own_point(&self) -> watch::Receiver<Option<Coordinate>> {
        self.own_point.subscribe()
    }

    /// Returns the network coordinate of a member; `None` if it has published none, or an invalid one.
    #[must_use]
    pub fn point(&self, member: MemberId) -> Option<Coordinate> {
        self.points.read().get(&member).copied()
    }

    /// Stores the network coordinate that a member has sent.
    pub(super) fn record_point(&self, member: MemberId, point: Coordinate) {
        let mut points = self.points.write();
        match point.checked() {
            Some(point) if points.len() < POINTS_MAX || points.contains_key(&member) => {
                points.insert(member, point);
            }
            _ => {
                points.remove(&member);
            }
        }
    }

    /// Returns the members that operators have removed permanently.
    #[must_use]
    pub fn forgotten(&self) -> BTreeSet<MemberId> {
        self.forgotten.lock().clone()
    }

    /// Returns `true` if `member` was removed and has not made contact since.
    pub(super) fn is_forgotten(&self, member: MemberId) -> bool {
        self.forgotten.lock().contains(&member)
    }

    /// Clears the removal of a member that has made contact itself.
    pub(super) fn clear_forgotten(&self, member: MemberId) {
        self.forgotten.lock().remove(&member);
    }

    /// Subscribes to changes of the views of this cluster's members.
    #[must_use]
    pub(super) fn subscribe_cluster_view_changes(&self) -> watch::Receiver<u64> {
        self.cluster_view_changes.subscribe()
    }

    /// Returns `true` if `version`, a peer's version of the map of a member of this cluster, is newer than
    /// the local one.
    pub(super) fn is_news(&self, owner: MemberId, version: MapVersion) -> bool {
        owner != self.own.id
            && !self.is_forgotten(owner)
            && is_behind(self.map_version(owner).unwrap_or_default(), version)
    }

    /// Records that a requested map, or a part of it, has arrived.
    pub(super) fn on_map_delivered(&self, owner: MemberId) {
        self.map_requests.lock().on_delivered(owner);
    }

    /// Subscribes to changes of the addresses at which members can be dialled.
    #[must_use]
    pub fn subscribe_address_changes(&self) -> watch::Receiver<u64> {
        self.address_changes.subscribe()
    }

    /// Reads the views of other members.
    pub fn with_views<T>(&self, read: impl FnOnce(&Views) -> T) -> T {
        read(&self.views.read())
    }

    /// Returns a clone of one member's view.
    #[must_use]
    pub fn view(&self, member: MemberId) -> Option<View> {
        self.with_views(|views| views.get(member).cloned())
    }

    /// Returns the locally known version of one member's map.
    pub(super) fn map_version(&self, member: MemberId) -> Option<MapVersion> {
        self.with_views(|views| views.get(member).map(View::map_version))
    }

    /// Returns this member's own view, as other members see it now.
    #[must_use]
    pub fn own_view(&self, now: BootTime) -> View {
        let direct = self.direct_facts();
        self.state().as_view(&self.own, now).with_direct(direct)
    }

    /// Returns the assumed liveness of a member.
    #[must_use]
    pub fn liveness(&self, member: MemberId) -> Option<Liveness> {
        self.liveness.read().get(&member).map(|(_, liveness)| *liveness)
    }

    /// Returns all known members with their assumed liveness.
    #[must_use]
    pub fn members(&self) -> Vec<(Identity, Liveness)> {
        self.liveness.read().values().cloned().collect()
    }

    pub(super) fn set_liveness(&self, member: Identity, liveness: Liveness) {
        let id = member.id;
        self.liveness.write().insert(id, (member, liveness));
        self.touched.touch(id);
        self.notify_fleet_change();
    }

    /// The connection to a member, if there is one.
    #[must_use]
    pub fn link(&self, member: MemberId) -> Option<Arc<PeerConnection>> {
        let links = self.links.read();
        links.get(&member).map(|linked| Arc::clone(&linked.connection))
    }

    /// All connections.
    #[must_use]
    pub fn links(&self) -> Arc<BTreeMap<MemberId, PeerLink>> {
        Arc::clone(&self.links.read())
    }

    /// Sets or removes the connection to a member, and returns the previous one.
    pub(super) fn set_link(&self, member: MemberId, linked: Option<PeerLink>) -> Option<PeerLink> {
        let new_connection = linked.as_ref().map(|linked| Arc::clone(&linked.connection));
        let previous = {
            let mut links = self.links.write();
            let links = Arc::make_mut(&mut links);
            match linked {
                Some(linked) => links.insert(member, linked),
                None => links.remove(&member),
            }
        };
        let relaying = self.transport.relaying();
        if let Some(previous) = &previous {
            relaying.withdraw(member, previous.connection.stable_id());
        }
        // A direct connection becomes usable for relaying. Only a hub is accepted as a relay at once; for
        // other members, the next `update_relays` decides.
        if let Some(new_connection) = new_connection.filter(|new_connection| !new_connection.is_relayed()) {
            relaying.admit(&new_connection, new_connection.identity().is_hub());
        }
        self.link_changes.send_modify(|version| *version += 1);
        self.notify_fleet_change();
        self.remove_reader(member);
        self.update_listing(member);
        previous
    }

    /// Subscribes to connections opening and closing.
    #[must_use]
    pub fn subscribe_link_changes(&self) -> watch::Receiver<u64> {
        self.link_changes.subscribe()
    }

    /// Members that relay for this one, the best first.
    #[must_use]
    pub fn relays(&self) -> Vec<MemberId> {
        self.relays.read().clone()
    }

    pub(super) fn set_relays(&self, relays: Vec<MemberId>) {
        *self.relays.write() = relays;
    }

    /// The address at which others can dial us, as far as we know.
    #[must_use]
    pub fn address(&self) -> Option<SocketAddr> {
        self.transport.local_addr().ok()
    }

    /// Returns this member's own fact under `key`.
    #[must_use]
    pub fn own_fact(&self, key: &FactKey) -> Option<Fact> {
        let direct = self.direct_facts().get(&*key.text()).map(|fact| Fact::clone(fact));
        direct.or_else(|| self.signed_fact(key))
    }

    pub(super) fn signed_fact(&self, key: &FactKey) -> Option<Fact> {
        self.state().fact(key).cloned()
    }

    /// Publishes one fact of this member.
    pub fn publish_fact(&self, key: &FactKey, fact: Fact) {
        if key.is_measurement() {
            self.publish_measurement(key, Some(fact));
        } else {
            self.sign_fact(key, fact);
        }
    }

    /// Publishes or withdraws a fact, and sends that soon if it is a change.
    pub fn replace_fact(&self, key: &FactKey, fact: Option<Fact>) {
        if self.own_fact(key) == fact {
            return;
        }
        match fact {
            Some(fact) => self.publish_fact(key, fact),
            None => {
                self.publish(|state| {
                    state.remove(key);
                });
            }
        }
        self.flush_facts_soon();
    }

    pub(super) fn sign_fact(&self, key: &FactKey, fact: Fact) {
        let has_changed = self.write_own(|state| {
            state.set(key, fact);
        });
        if has_changed && TouchedMembers::is_state(&key.text()) {
            self.touched.touch(self.own.id);
        }
    }
}
