//! The state of the fleet that the actors of a process share. Locks are small, held briefly, and never held
//! across an await.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock};
use std::time::Duration;

use codeco_membership::spread::maps::{self, concerns_all, is_behind};
use codeco_membership::spread::pacing::Pacing;
use codeco_membership::spread::passing::Asking;
use codeco_membership::spread::talk::{Known, Outgoing};
use codeco_membership::{Liveness, OwnState, Signer, StateError, View, Views};
use codeco_protocol::coordinate::Coordinate;
use codeco_protocol::gossip::{Delta, Fact, FactKey, Hint, Mark, SealedDelta};
use codeco_protocol::ids::{Identity, MemberId};
use codeco_protocol::units::BootTime;
use codeco_session::Sessions;
use codeco_transport::{PeerConnection, Transport};
use tokio::sync::{mpsc, watch};

use super::inspect::Inspector;
use super::spoken::Spoken;
use crate::clock::boot_now;
use crate::swm::post::Post;

/// Maximum number of members whose network coordinates are stored.
const POINTS_MAX: usize = 8_192;
/// Maximum number of removed members that are remembered.
const FORGOTTEN_MAX: usize = 4_096;

/// A connection to a member.
#[derive(Debug, Clone)]
pub struct Linked {
    /// The connection.
    pub connection: Arc<PeerConnection>,
    /// Queue of messages for the connection's gossip stream.
    pub(super) outbox: mpsc::Sender<Outgoing>,
    /// The connection's tasks; aborted when the last reference is dropped.
    pub tasks: Arc<tokio_util::task::AbortOnDropHandle<()>>,
}

/// The state that the actors of a process share: own facts, views of other members, liveness and connections.
pub struct Commons {
    /// This member's identity.
    pub own: Identity,
    /// The endpoint.
    pub transport: Transport,
    /// Routes control messages to and from the cores.
    pub post: Arc<Post>,
    /// Actor sessions.
    pub sessions: Sessions,
    /// Answers other members' inspection requests about this process.
    pub inspector: OnceLock<Arc<dyn Inspector>>,
    /// Counters of the gossip sent to other members.
    pub spoken: Spoken,
    state: Mutex<OwnState>,
    /// Latest version of this member's own facts. `flushed_version` is the version released for sending to
    /// peers.
    written: watch::Sender<u64>,
    hurried: Mutex<Pacing>,
    version: watch::Sender<u64>,
    views: RwLock<Views>,
    /// Sequence number of the latest change to a view of a member of this cluster.
    relayed: watch::Sender<u64>,
    /// Log of the changes to the fact maps of this cluster's members. `address_changes` counts possible
    /// changes of the addresses at which members can be dialled.
    changes: Mutex<maps::Changes>,
    roster: watch::Sender<u64>,
    /// Counts changes to the knowledge of clusters and their members: liveness, connections, and facts that
    /// concern more than their owner.
    known: watch::Sender<u64>,
    liveness: RwLock<BTreeMap<MemberId, (Identity, Liveness)>>,
    /// The open connections. Copy-on-write, so a reader keeps a consistent snapshot.
    links: RwLock<Arc<BTreeMap<MemberId, Linked>>>,
    /// Members that relay for this one, the best first.
    relays: RwLock<Vec<MemberId>>,
    /// Addresses of members of other clusters, learned from hints.
    pub(super) foreign: Mutex<super::foreign::Foreign>,
    /// Pending and completed round-trip measurements.
    pub(super) echoes: Mutex<super::echo::Echoes>,
    /// True if this member is the home of any application, and so must reach all clusters.
    home: AtomicBool,
    /// True if this member's home has a service with one replica per node, and so needs the list of all
    /// nodes.
    pub(crate) home_wants_nodes: AtomicBool,
    /// This member's network coordinate, once known. `link_changes` counts connections opened and closed.
    own_point: watch::Sender<Option<Coordinate>>,
    connected: watch::Sender<u64>,
    /// Outstanding requests for other members' fact maps, with the peer that was asked.
    asking: Mutex<Asking>,
    /// Network coordinates of other members, each received directly from its owner.
    points: RwLock<BTreeMap<MemberId, Coordinate>>,
    /// Members that were removed permanently.
    forgotten: Mutex<BTreeSet<MemberId>>,
    /// Public keys of members whose facts were forwarded by other members.
    keys: Mutex<BTreeMap<MemberId, Vec<u8>>>,
}

/// Raises `number` to `to`. It never decreases, whatever the order of concurrent callers.
fn raise(number: &watch::Sender<u64>, to: u64) {
    number.send_if_modified(|known| std::mem::replace(known, to.max(*known)) < to);
}

/// Maximum number of cached public keys. An evicted key is requested again.
const KEYS_MAX: usize = 8_192;

/// The reason why signed facts were rejected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum LearnError {
    /// The delta does not continue from the stored version.
    State(StateError),
    /// The owner's key is not known here, so its facts must be resent from the beginning.
    NoKey,
    /// The facts are not validly signed by their owner.
    Forged(String),
}

impl std::fmt::Debug for Commons {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Commons({})", self.own)
    }
}

impl Commons {
    /// Creates an empty state. `incarnation` must be higher than in any earlier life of this member.
    #[must_use]
    pub fn new(transport: Transport, post: Arc<Post>, sessions: Sessions, incarnation: u64) -> Arc<Self> {
        let (own, credentials) = (transport.identity(), transport.credentials());
        let signer = Signer {
            domain: transport.trust().domain().to_string(),
            owner: own.clone(),
            sign: Arc::new(move |text| credentials.sign(text)),
        };
        Arc::new(Self {
            own,
            transport,
            post,
            sessions,
            inspector: OnceLock::new(),
            spoken: Spoken::default(),
            state: Mutex::new(OwnState::signed(incarnation, signer)),
            written: watch::Sender::new(0),
            hurried: Mutex::default(),
            version: watch::Sender::new(0),
            views: RwLock::new(Views::default()),
            relayed: watch::Sender::new(0),
            changes: Mutex::default(),
            roster: watch::Sender::new(0),
            known: watch::Sender::new(0),
            liveness: RwLock::new(BTreeMap::new()),
            links: RwLock::default(),
            relays: RwLock::default(),
            foreign: Mutex::default(),
            echoes: Mutex::default(),
            home: AtomicBool::new(false),
            home_wants_nodes: AtomicBool::new(false),
            own_point: watch::Sender::new(None),
            connected: watch::Sender::new(0),
            asking: Mutex::default(),
            points: RwLock::default(),
            forgotten: Mutex::default(),
            keys: Mutex::default(),
        })
    }

    /// Returns the incarnation of this member's own fact map.
    pub(super) fn incarnation(&self) -> u64 {
        self.state().mark().incarnation
    }

    fn state(&self) -> MutexGuard<'_, OwnState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes this member's own facts; peers receive the change at the next flush. Returns `true` if
    /// anything changed.
    pub fn publish(&self, change: impl FnOnce(&mut OwnState)) -> bool {
        let (before, version) = {
            let mut state = self.state();
            let before = state.version();
            change(&mut state);
            (before, state.version())
        };
        raise(&self.written, version);
        before != version
    }

    /// Sends the published facts to peers at once, for changes that block further progress.
    pub fn tell_now(&self) {
        raise(&self.version, *self.written.borrow());
    }

    /// Like `flush_facts`, but rate-limited. For changes that a user or peer is waiting for.
    pub fn tell_soon(&self) {
        let mut hurried = self.hurried.lock().unwrap_or_else(PoisonError::into_inner);
        if hurried.may_hurry(boot_now(), self.size()) {
            self.tell_now();
        }
    }

    /// Returns the number of known members, dead or alive.
    fn size(&self) -> usize {
        self.liveness.read().unwrap_or_else(PoisonError::into_inner).len()
    }

    /// Flushes published facts in a loop, at a rate that depends on the size of the cluster.
    pub(super) async fn tell_paced(self: Arc<Self>) {
        let (mut written, mut pacing) = (self.written.subscribe(), Pacing::default());
        // Start by flushing the facts that were published before this task began.
        written.mark_changed();
        while written.changed().await.is_ok() {
            if *written.borrow() == *self.version.borrow() {
                // An urgent flush has already sent this version.
                continue;
            }
            let now = boot_now();
            let wait = pacing.due(now, self.size()).since(now);
            tokio::time::sleep(Duration::from_micros(wait.0)).await;
            let told = *written.borrow_and_update();
            raise(&self.version, told);
        }
    }

    /// Signals that the addresses of members may have changed.
    pub(super) fn touch_roster(&self) {
        self.roster.send_modify(|version| *version += 1);
    }

    /// Subscribes to the flushed version of this member's own facts.
    #[must_use]
    pub fn follow(&self) -> watch::Receiver<u64> {
        self.version.subscribe()
    }

    /// Applies facts signed by their owner. `from_owner` is true if the owner sent them, false if another
    /// member of its cluster forwarded them.
    pub(super) fn learn_sealed(
        &self,
        now: BootTime,
        sealed: SealedDelta,
        own_words: bool,
    ) -> Result<(), LearnError> {
        let owner = sealed.owner.clone();
        // The same facts arrive from several peers: verify the signature only if they are new.
        let news = !sealed.delta.facts.is_empty()
            && self.with_views(|views| views.brings_news(owner.id, &sealed.delta));
        if news {
            let key = self.key_of(&sealed)?;
            let is_signed = |text: &[u8], signature: &[u8]| {
                codeco_transport::identity::is_signed_by(&key, text, signature)
            };
            codeco_membership::verify(&sealed, self.transport.trust().domain().as_str(), &is_signed)
                .map_err(|e| LearnError::Forged(e.to_string()))?;
        } else if !own_words {
            return Ok(());
        }
        let for_all = news && concerns_all(&sealed.delta);
        let apply = |views: &mut Views| {
            if news {
                views.apply_sealed(now, sealed, own_words)
            } else {
                // A heartbeat or a duplicate. It comes from the owner, so the owner's view is fresh.
                let Delta { incarnation, from, to, .. } = sealed.delta;
                views.apply(now, &owner, Delta { incarnation, from, to: to.min(from), facts: Vec::new() })
            }
        };
        self.change_view(&owner, for_all, apply).map_err(LearnError::State)
    }

    /// Returns the public key that must have signed these facts.
    fn key_of(&self, sealed: &SealedDelta) -> Result<Vec<u8>, LearnError> {
        let (owner, trust) = (&sealed.owner, self.transport.trust());
        if trust.is_member_revoked(owner.id) {
            return Err(LearnError::Forged(format!("{owner} was revoked")));
        }
        let mut keys = self.keys.lock().unwrap_or_else(PoisonError::into_inner);
        if sealed.chain.is_empty() {
            return keys.get(&owner.id).cloned().ok_or(LearnError::NoKey);
        }
        let (chain, key) = trust
            .key_of(&sealed.chain)
            .map_err(|why| LearnError::Forged(format!("the certificates of {owner} prove nothing: {why}")))?;
        if chain.id.identity != *owner {
            let found = chain.id.identity;
            return Err(LearnError::Forged(format!("certificates of {found} came with facts of {owner}")));
        }
        if keys.len() >= KEYS_MAX {
            keys.clear();
        }
        keys.insert(owner.id, key.clone());
        Ok(key)
    }

    fn change_view(
        &self,
        owner: &Identity,
        for_all: bool,
        apply: impl FnOnce(&mut Views) -> Result<(), StateError>,
    ) -> Result<(), StateError> {
        let mut views = self.views.write().unwrap_or_else(PoisonError::into_inner);
        let address = |views: &Views| views.get(owner.id).and_then(|view| view.member()?.address);
        let before = address(&views);
        let mark = |views: &Views| views.get(owner.id).map(View::mark);
        let known = mark(&views);
        apply(&mut views)?;
        let news = mark(&views) != known;
        if news && for_all {
            self.touch();
        }
        if let Some(mark) = mark(&views).filter(|_| news)
            && owner.cluster().is_some()
            && owner.cluster() == self.own.cluster()
        {
            let number = self.changes.lock().unwrap_or_else(PoisonError::into_inner).note(owner.id, mark);
            raise(&self.relayed, number);
        }
        // Address hints also name the lead of each cluster, so a fact of general interest may change them.
        if before != address(&views) || (news && for_all) {
            self.touch_roster();
        }
        Ok(())
    }

    /// Marks the views of these members as fresh. Each member is known to be alive, in the life that began at
    /// the given time.
    pub(super) fn refresh(&self, now: BootTime, members: impl Iterator<Item = (MemberId, u64)>) {
        let mut views = self.views.write().unwrap_or_else(PoisonError::into_inner);
        for (member, started) in members {
            views.refresh_life(now, member, started);
        }
    }

    /// Removes a member's view and liveness. Gossip about the member is then ignored until the member itself
    /// makes contact.
    pub(super) fn forget(&self, member: MemberId) {
        let mut forgotten = self.forgotten.lock().unwrap_or_else(PoisonError::into_inner);
        if forgotten.len() < FORGOTTEN_MAX {
            forgotten.insert(member);
        }
        drop(forgotten);
        self.views.write().unwrap_or_else(PoisonError::into_inner).forget(member);
        self.changes.lock().unwrap_or_else(PoisonError::into_inner).forget(member);
        self.liveness.write().unwrap_or_else(PoisonError::into_inner).remove(&member);
        self.points.write().unwrap_or_else(PoisonError::into_inner).remove(&member);
        self.touch();
    }

    /// Signals to subscribers that the knowledge of the fleet has changed.
    pub fn touch(&self) {
        self.known.send_modify(|number| *number += 1);
    }

    /// Returns the number of changes to the knowledge of the fleet.
    #[must_use]
    pub fn known_number(&self) -> u64 {
        *self.known.borrow()
    }

    /// Subscribes to changes of other members' facts, connections and liveness.
    #[must_use]
    pub fn follow_known(&self) -> watch::Receiver<u64> {
        self.known.subscribe()
    }

    /// Publishes this member's network coordinate to all connected members.
    pub fn set_own_point(&self, point: Coordinate) {
        self.own_point.send_replace(Some(point));
    }

    pub(super) fn follow_own_point(&self) -> watch::Receiver<Option<Coordinate>> {
        self.own_point.subscribe()
    }

    /// Returns the network coordinate of a member; `None` if it has published none, or an invalid one.
    #[must_use]
    pub fn point(&self, member: MemberId) -> Option<Coordinate> {
        self.points.read().unwrap_or_else(PoisonError::into_inner).get(&member).copied()
    }

    /// Stores the network coordinate that a member has sent.
    pub(super) fn note_point(&self, member: MemberId, point: Coordinate) {
        let mut points = self.points.write().unwrap_or_else(PoisonError::into_inner);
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
        self.forgotten.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns `true` if `member` was removed and has not made contact since.
    pub(super) fn is_forgotten(&self, member: MemberId) -> bool {
        self.forgotten.lock().unwrap_or_else(PoisonError::into_inner).contains(&member)
    }

    /// Clears the removal of a member that has made contact itself.
    pub(super) fn remember(&self, member: MemberId) {
        self.forgotten.lock().unwrap_or_else(PoisonError::into_inner).remove(&member);
    }

    /// Subscribes to changes of the views of this cluster's members.
    #[must_use]
    pub(super) fn follow_relayed(&self) -> watch::Receiver<u64> {
        self.relayed.subscribe()
    }

    /// Returns `true` if `mark`, a peer's version of the map of a member of this cluster, is newer than the
    /// local one.
    pub(super) fn is_news(&self, owner: MemberId, mark: Mark) -> bool {
        owner != self.own.id
            && !self.is_forgotten(owner)
            && is_behind(self.mark(owner).unwrap_or_default(), mark)
    }

    /// Records that a requested map, or a part of it, has arrived.
    pub(super) fn delivered(&self, owner: MemberId) {
        self.asking.lock().unwrap_or_else(PoisonError::into_inner).delivered(owner);
    }

    /// Subscribes to changes of the addresses at which members can be dialled.
    #[must_use]
    pub(super) fn follow_roster(&self) -> watch::Receiver<u64> {
        self.roster.subscribe()
    }

    /// Reads the views of other members.
    pub fn with_views<T>(&self, read: impl FnOnce(&Views) -> T) -> T {
        read(&self.views.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns a clone of one member's view.
    #[must_use]
    pub fn view(&self, member: MemberId) -> Option<View> {
        self.with_views(|views| views.get(member).cloned())
    }

    /// Returns the locally known version of one member's map.
    pub(super) fn mark(&self, member: MemberId) -> Option<Mark> {
        self.with_views(|views| views.get(member).map(View::mark))
    }

    /// Returns this member's own view, as other members see it now.
    #[must_use]
    pub fn own_view(&self, now: BootTime) -> View {
        self.state().as_view(&self.own, now)
    }

    /// Records whether this member is the home of any application.
    pub fn set_home(&self, home: bool) {
        self.home.store(home, Ordering::Relaxed);
    }

    /// Returns `true` if this member is the home of any application.
    #[must_use]
    pub fn is_home(&self) -> bool {
        self.home.load(Ordering::Relaxed)
    }

    /// Returns the assumed liveness of a member.
    #[must_use]
    pub fn liveness(&self, member: MemberId) -> Option<Liveness> {
        self.liveness
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .get(&member)
            .map(|(_, liveness)| *liveness)
    }

    /// Returns all known members with their assumed liveness.
    #[must_use]
    pub fn members(&self) -> Vec<(Identity, Liveness)> {
        self.liveness.read().unwrap_or_else(PoisonError::into_inner).values().cloned().collect()
    }

    pub(super) fn set_liveness(&self, member: Identity, liveness: Liveness) {
        self.liveness.write().unwrap_or_else(PoisonError::into_inner).insert(member.id, (member, liveness));
        self.touch();
    }

    /// The connection to a member, if there is one.
    #[must_use]
    pub fn link(&self, member: MemberId) -> Option<Arc<PeerConnection>> {
        let links = self.links.read().unwrap_or_else(PoisonError::into_inner);
        links.get(&member).map(|linked| Arc::clone(&linked.connection))
    }

    /// All connections.
    #[must_use]
    pub fn links(&self) -> Arc<BTreeMap<MemberId, Linked>> {
        Arc::clone(&self.links.read().unwrap_or_else(PoisonError::into_inner))
    }

    pub(super) fn set_link(&self, member: MemberId, linked: Option<Linked>) -> Option<Linked> {
        let fresh = linked.as_ref().map(|linked| Arc::clone(&linked.connection));
        let before = {
            let mut links = self.links.write().unwrap_or_else(PoisonError::into_inner);
            let links = Arc::make_mut(&mut links);
            match linked {
                Some(linked) => links.insert(member, linked),
                None => links.remove(&member),
            }
        };
        let relaying = self.transport.relaying();
        if let Some(before) = &before {
            relaying.withdraw(member, before.connection.stable_id());
        }
        // Only hubs count as relays at once; the next relay check decides for other members.
        if let Some(fresh) = fresh.filter(|fresh| !fresh.is_relayed()) {
            relaying.admit(&fresh, fresh.identity().is_hub());
        }
        self.connected.send_modify(|version| *version += 1);
        self.touch();
        self.touch_roster();
        before
    }

    /// Subscribes to connections opening and closing.
    #[must_use]
    pub fn follow_links(&self) -> watch::Receiver<u64> {
        self.connected.subscribe()
    }

    /// Members that relay for this one, the best first.
    #[must_use]
    pub fn relays(&self) -> Vec<MemberId> {
        self.relays.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(super) fn set_relays(&self, relays: Vec<MemberId>) {
        *self.relays.write().unwrap_or_else(PoisonError::into_inner) = relays;
    }

    /// Returns the address hints for `peer`: members of its own cluster, and the leads of other clusters.
    #[must_use]
    pub(super) fn hints_for(&self, peer: &Identity) -> Vec<Hint> {
        let Some(cluster) = peer.cluster() else { return Vec::new() };
        let mut hints = self.foreign_hints(peer);
        hints.extend(self.with_views(|views| {
            views
                .iter()
                .filter(|view| view.identity.cluster() == Some(cluster) && view.identity.id != peer.id)
                .filter_map(|view| {
                    let address = self.dialable(view, Some(cluster))?;
                    Some(Hint { identity: view.identity.clone(), address })
                })
                .take(512)
                .collect::<Vec<_>>()
        }));
        hints
    }

    /// The address at which others can dial us, as far as we know.
    #[must_use]
    pub fn address(&self) -> Option<SocketAddr> {
        self.transport.local_addr().ok()
    }

    /// Returns this member's own fact under `key`.
    #[must_use]
    pub fn own_fact(&self, key: &FactKey) -> Option<Fact> {
        self.state().fact(key).cloned()
    }

    /// Publishes one fact of this member.
    pub fn publish_fact(&self, key: &FactKey, fact: Fact) {
        self.publish(|state| {
            state.set(key, fact);
        });
    }
}

/// Supplies the data that the gossip streams of this process send.
impl Known for &Commons {
    fn version(&self) -> u64 {
        *self.version.borrow()
    }

    fn relayed(&self) -> u64 {
        *self.relayed.borrow()
    }

    fn roster(&self) -> u64 {
        *self.roster.borrow()
    }

    fn point(&self) -> Option<Coordinate> {
        *self.own_point.borrow()
    }

    fn sealed(&mut self, from: u64) -> Option<SealedDelta> {
        let credentials = self.transport.credentials();
        let chain: Vec<Vec<u8>> = credentials.chain().iter().map(|der| der.to_vec()).collect();
        self.state().sealed(from, &chain)
    }

    fn marks(&self) -> Vec<(MemberId, Mark)> {
        let own = (self.own.id, self.state().mark());
        self.with_views(|views| maps::marks(own, self.own.cluster(), views))
    }

    fn ahead(&self, since: u64, peer: MemberId, known: &BTreeMap<MemberId, Mark>) -> Vec<(MemberId, Mark)> {
        self.changes.lock().unwrap_or_else(PoisonError::into_inner).ahead(since, peer, known)
    }

    fn lacking(&self, wants: &BTreeSet<MemberId>, known: &BTreeMap<MemberId, Mark>) -> Vec<SealedDelta> {
        self.with_views(|views| maps::lacking(self.own.cluster(), views, wants, known))
    }

    fn mark(&self, owner: MemberId) -> Option<Mark> {
        Commons::mark(self, owner)
    }

    fn is_news(&self, owner: MemberId, mark: Mark) -> bool {
        Commons::is_news(self, owner, mark)
    }

    fn may_ask(&mut self, now: BootTime, owner: MemberId, peer: MemberId) -> bool {
        self.asking.lock().unwrap_or_else(PoisonError::into_inner).may(now, owner, peer)
    }

    fn hints_for(&self, peer: &Identity, _since: u64) -> Vec<Hint> {
        // Observed addresses change without a new version from their owners, so `_since` cannot be used.
        Commons::hints_for(self, peer)
    }
}
