//! Membership and failure detection over long-lived connections. Ring neighbours observe each other, and
//! several observers must agree before a member is declared dead.
//!
//! SWIM probes random members, but over QUIC every pair that communicates costs a connection. Instead, each
//! member keeps about eight connections, called edges, and probes them in turn. If one times out, it spreads
//! a vote: its claim that the peer is silent. The peer can refute the vote by announcing a higher `Life`. A
//! member's view is here its list of alive and dead members. The submodules hold the rules and their reasons:
//!
//! | file | concept |
//! |---|---|
//! | `members`, `roster` | the membership list, with indices in place of ids |
//! | `graph` | the monitoring topology |
//! | `pace`, `probe_state` | the probe period of each connection, and its timing |
//! | `wave` | unanswered signs of life along the first ring |
//! | `edge` | other state of one connection |
//! | `probing` | probing all connections; detecting that this member is cut off |
//! | `fast_path` | probing in the steady state |
//! | `health` | Lifeguard's local health multiplier |
//! | `votes`, `suspicion` | observers' votes, refutation, and declaring members dead |
//! | `contact` | connection management, rumor dissemination, exchange of member lists |
//!
//! A member's work per second must not depend on the cluster size, so no timer triggers a scan of all
//! members. Members that need attention are tracked in sets. Only a change to a member or to the whole view
//! costs more.
//!
//! Hubs and members of other clusters are *outsiders*. Each member connected to one monitors it
//! independently.

mod contact;
mod edge;
mod fast_path;
mod graph;
mod health;
#[cfg(debug_assertions)]
mod invariants;
mod members;
mod pace;
mod probe_state;
mod probing;
mod roster;
mod suspicion;
mod votes;
mod wave;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::{Liveness, MembershipInput, MembershipOutput};
use codeco_protocol::gossip::{Life, Probe, Rumor};
use codeco_protocol::ids::{Identity, MemberId};
use codeco_protocol::units::{BootTime, Micros};
use edge::{Edge, Edges};
use fast_path::{FastPath, FastPathParams, SCANNED_MAX};
use graph::{Graph, Reachability};
use health::LocalHealth;
use members::{Members, counts_as_living, member_hash};
pub use roster::SharedTopology;
use votes::Votes;
use wave::Wave;

/// Maximum number of members in a cluster. Each costs every other member about 100 bytes: 16 for its entry,
/// 16 for its id, up to 16 in the id index, and about 50 for its neighbours in the graph.
pub const MEMBERS_MAX: usize = 16_384;
/// Longest time between two ticks on the full path.
const FAST_PATH_MAX: Micros = Micros::from_secs(60);
/// Maximum number of outsiders.
const OUTSIDERS_MAX: usize = 16_384;

/// Failure detector settings. `rings` and `mesh_max` must be equal on all members of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RingConfig {
    /// Number of rings; each member has about twice as many neighbours.
    pub rings: u64,
    /// Clusters up to this size use a full mesh.
    pub mesh_max: usize,
    /// Probe period of a neighbour while the cluster is on alert, and of each of a few outsiders.
    pub period: Micros,
    /// Interval between the signs of life that a member gives its successor on the first ring.
    pub watch: Micros,
    /// Probe period of all other connections. It is below the 30 s after which Linux forgets an idle UDP
    /// flow (`nf_conntrack_udp_timeout`), as many NATs do.
    pub rest: Micros,
    /// Probe timeout: an observer votes against a member whose reply is overdue by this long.
    pub window: Micros,
    /// Interval between probes while a reply is outstanding.
    pub retry: Micros,
    /// Suspicion timeout: the time from the first vote until the member can be declared dead.
    pub grace: Micros,
    /// Time for which the view must be stable before the graph is rebuilt. Under constant churn, it is
    /// rebuilt after three times this. A crowd waits two and ten times this.
    pub settle: Micros,
    /// Interval between attempts to reach a dead member.
    pub revive: Micros,
    /// A longer gap between ticks means that this process was stalled, so missed replies are not held against
    /// peers.
    pub late: Micros,
}

impl RingConfig {
    /// Settings for fast detection.
    #[must_use]
    pub const fn lan() -> Self {
        Self {
            rings: 4,
            mesh_max: 16,
            period: Micros::from_millis(1_000),
            watch: Micros::from_millis(650),
            rest: Micros::from_secs(20),
            window: Micros::from_millis(900),
            retry: Micros::from_millis(150),
            grace: Micros::from_millis(1_150),
            settle: Micros::from_secs(3),
            revive: Micros::from_secs(2),
            late: Micros::from_millis(600),
        }
    }

    /// Settings for low traffic, for metered links.
    #[must_use]
    pub const fn metered() -> Self {
        Self {
            period: Micros::from_millis(3_000),
            watch: Micros::from_millis(3_000),
            window: Micros::from_millis(1_300),
            retry: Micros::from_millis(250),
            grace: Micros::from_millis(1_500),
            revive: Micros::from_secs(5),
            ..Self::lan()
        }
    }
}

/// Our own vote on a neighbour.
#[derive(Debug, Clone, Copy, Default)]
struct OwnVote {
    active: bool,
    // Rises with each change of the vote, so that peers can tell the latest.
    number: u64,
    /// Earliest time of the next vote, and the current back-off.
    not_before: BootTime,
    back_off: Micros,
    /// Time at which the vote is to be withdrawn.
    withdraw_at: Option<BootTime>,
}

/// A member of another cluster, or a hub.
#[derive(Debug, Clone)]
struct Outsider {
    identity: Identity,
    liveness: Liveness,
    edge: Edge,
    /// The probe period that it has asked for.
    wish: Micros,
}

impl Outsider {
    /// Returns `true` if no timer affects this outsider as long as pings are answered.
    fn is_steady(&self) -> bool {
        if self.edge.connected { self.liveness == Liveness::Alive } else { !counts_as_living(self.liveness) }
    }
}

/// The membership core of one member. See the module documentation.
#[derive(Debug, Clone)]
pub struct Ring {
    config: RingConfig,
    own: Identity,
    life: Life,
    members: Members,
    /// Index of this member.
    me: u32,
    edges: Edges,
    outsiders: BTreeMap<MemberId, Outsider>,
    votes: Votes,
    own_votes: BTreeMap<u32, OwnVote>,
    /// Members against which our own vote is active.
    accusing: BTreeSet<u32>,
    /// Time of each member's last refutation. Expired entries are removed.
    refuted: BTreeMap<u32, BootTime>,
    // Time since which a peer has reported each of these members dead.
    accused: BTreeMap<u32, BootTime>,
    // Time since which no path in the graph has led to each of these members.
    unreachable: BTreeMap<u32, BootTime>,
    /// The graph over the members that were alive or suspect when the view last settled.
    graph: Arc<Graph>,
    shared: Option<Arc<SharedTopology>>,
    /// Members of the graph that are dead or have left.
    absent: BTreeSet<u32>,
    /// Cached reachability from this member; `None` after a change.
    reachability: Option<Reachability>,
    /// Times of the first and last view change since the graph was rebuilt.
    unsettled: Option<(BootTime, BootTime)>,
    // Time since which all peers have been silent.
    cut_off: Option<BootTime>,
    /// This member's contribution to [`Ring::view_digest`].
    own_hash: u64,
    next_redial: BootTime,
    is_crowded: bool,
    /// Earliest time at which another neighbour is dialled in a crowd.
    next_crowded_dial: BootTime,
    health: LocalHealth,
    /// True if the last tick withheld a verdict because it was late.
    has_deferred: bool,
    /// Earliest time at which all edges may be probed at once again.
    next_probe_all: BootTime,
    /// End of the time in which all neighbours are probed often.
    alert_until: BootTime,
    /// Number of connected outsiders other than hubs, at the last tick.
    connected_outsiders: u64,
    /// The leads of all clusters, if this member is a hub.
    leads: BTreeSet<MemberId>,
    /// This member's place in the wave of the graph, and the time of its last beat.
    wave: Option<Wave>,
    last_beat: BootTime,
    fast_path: FastPath,
}

impl Ring {
    /// Creates a ring that knows no other members. `started` must be higher than in any earlier life of this
    /// member. `seed` seeds the random choice of members to dial.
    #[must_use]
    pub fn new(config: RingConfig, own: Identity, started: u64, seed: u64, now: BootTime) -> Self {
        let members = Members::with_only(own.id);
        Self::with_members(config, own, started, seed, now, (members, 0, None))
    }

    /// Creates a ring that knows all members of `shared`, as if by [`MembershipInput::Discovered`], and
    /// shares the roster and graphs with other rings. Returns `None` if `own` is not one of those members.
    #[must_use]
    pub fn with_shared_topology(
        config: RingConfig,
        own: Identity,
        started: u64,
        seed: u64,
        now: BootTime,
        shared: &Arc<SharedTopology>,
    ) -> Option<Self> {
        let me = shared.roster.find(own.id)?;
        let members = Members::from_roster(Arc::clone(&shared.roster), me);
        let members = (members, me, Some(Arc::clone(shared)));
        Some(Self::with_members(config, own, started, seed, now, members))
    }

    fn with_members(
        config: RingConfig,
        own: Identity,
        started: u64,
        seed: u64,
        now: BootTime,
        (members, me, shared): (Members, u32, Option<Arc<SharedTopology>>),
    ) -> Self {
        let graph = Graph::build(members.roster(), members.living(), config.rings, config.mesh_max);
        let life = Life { started, refutations: 0 };
        Self {
            config,
            // `false`: this member is not dead.
            own_hash: member_hash(own.id, life, false),
            own,
            life,
            members,
            me,
            edges: Edges::default(),
            outsiders: BTreeMap::new(),
            votes: Votes::default(),
            own_votes: BTreeMap::new(),
            accusing: BTreeSet::new(),
            refuted: BTreeMap::new(),
            accused: BTreeMap::new(),
            unreachable: BTreeMap::new(),
            graph: Arc::new(graph),
            shared,
            absent: BTreeSet::new(),
            reachability: None,
            unsettled: None,
            cut_off: None,
            next_redial: now,
            is_crowded: false,
            next_crowded_dial: now,
            health: LocalHealth::new(now),
            has_deferred: false,
            next_probe_all: now,
            alert_until: now,
            connected_outsiders: 0,
            leads: BTreeSet::new(),
            wave: None,
            last_beat: now,
            fast_path: FastPath::new(fastrand::Rng::with_seed(seed), now),
        }
    }

    /// Sets whether many members have just started, and so are busy. Timeouts then stay as long as after a
    /// start, provided that the shell repeats this every second, and connections are made slowly.
    pub fn set_crowded(&mut self, now: BootTime, is_crowded: bool) {
        self.is_crowded = is_crowded;
        if is_crowded {
            self.fast_path.discount_wait(now);
            self.exit_fast_path();
            self.health.keep_initial(now);
        }
    }

    /// Marks all known members as alive in `life`, and rebuilds the graph.
    pub fn assume_all_alive(&mut self, life: Life) {
        self.exit_fast_path();
        for index in self.members.iter().map(|(index, _)| index).collect::<Vec<u32>>() {
            self.members.set_life(index, life);
            self.members.set_liveness(index, Liveness::Alive);
        }
        self.settle_view();
    }

    /// Feeds one input; outputs are appended to `out`.
    pub fn handle(&mut self, now: BootTime, input: MembershipInput, out: &mut Vec<MembershipOutput>) {
        self.beat(now, &input, out);
        let is_handled = match input {
            MembershipInput::Tick => self.fast_path.tick(now, out),
            MembershipInput::Probe { from, probe } => self.fast_path.on_probe(now, from, probe, out),
            MembershipInput::Leads(ref leads) => *leads == self.leads,
            _ => false,
        };
        if is_handled {
            if matches!(input, MembershipInput::Probe { probe: Probe::Beat { .. }, .. }) {
                // Pings that are nearly due leave now and save a wake-up. If the full path must tick instead,
                // the shell's next tick follows soon.
                self.fast_path.tick(now, out);
            }
            return;
        }
        self.fast_path.discount_wait(now);
        self.exit_fast_path();
        #[cfg(debug_assertions)]
        let before = self.before_step(&input);
        match input {
            MembershipInput::Discovered(identity) => self.on_discovered(&identity),
            MembershipInput::Connected(identity) => self.on_connected(now, identity, out),
            MembershipInput::Disconnected { member, reason } => {
                self.on_disconnected(now, member, reason, out);
            }
            MembershipInput::DialFailed(member) => self.on_dial_failed(now, member),
            MembershipInput::Probe { from, probe } => self.on_probe(now, from, probe, out),
            MembershipInput::Rumor { from, rumor } => self.on_rumor(now, from, &rumor, out),
            MembershipInput::Doubt(member) => self.on_doubt(now, member, out),
            MembershipInput::Leads(leads) => self.on_leads(leads, out),
            MembershipInput::Forget(member) => self.forget(member),
            MembershipInput::Tick => self.tick(now, out),
        }
        #[cfg(debug_assertions)]
        self.check_step(&before);
    }

    fn tick(&mut self, now: BootTime, out: &mut Vec<MembershipOutput>) {
        let gap = now.since(self.fast_path.last_tick);
        let was_stalled = gap > self.config.late;
        self.fast_path.last_tick = now;
        self.health.decay(now);
        if was_stalled {
            self.health.record_slowness(now);
            // The probes that would show this member to be cut off start anew below, so these timers do too.
            self.unreachable.values_mut().for_each(|since| *since = now);
        }
        self.edges.deactivate_idle(now);
        let peers = self.edges.iter_mut().map(|(_, edge)| edge);
        for edge in peers.chain(self.outsiders.values_mut().map(|outsider| &mut outsider.edge)) {
            if was_stalled && edge.probe_state.awaiting.is_some() {
                // This process was stalled and may have missed replies, so restart the probe timeout.
                edge.probe_state.awaiting = Some(now);
            }
            edge.decay_false_alarms(now);
        }
        self.update_paces(now);
        self.probe(now, out);
        self.detect_isolation(now, out);
        self.update_outsiders(now, out);
        if self.cut_off.is_none() {
            self.cast_votes(now, out);
            if !self.defer_verdicts(now, gap) {
                self.declare_deaths(now, out);
            }
        }
        self.maintain_connections(now, out);
        if self.is_steady() {
            self.enter_fast_path(now);
        }
    }

    /// Hands probing over to [`FastPath`].
    fn enter_fast_path(&mut self, now: BootTime) {
        // The graph may have changed in this tick.
        self.update_paces(now);
        let params = self.fast_path_params(now);
        let peers = self.edges.iter().map(|(index, edge)| (self.members.id(index), edge.probe_state));
        let outsiders = self.outsiders.iter().filter(|(_, outsider)| outsider.edge.connected);
        let outsiders = outsiders.map(|(id, outsider)| (*id, outsider.edge.probe_state));
        self.fast_path.enter(params, peers, outsiders);
    }

    /// Leaves the fast path and copies its probe state back to the edges.
    fn exit_fast_path(&mut self) {
        let peers = self.edges.iter_mut().map(|(_, edge)| edge);
        let outsiders = self.outsiders.values_mut().map(|outsider| &mut outsider.edge);
        let edges = peers.chain(outsiders.filter(|edge| edge.connected));
        for (state, edge) in self.fast_path.exit().zip(edges) {
            edge.probe_state = state;
        }
    }

    fn fast_path_params(&self, now: BootTime) -> FastPathParams {
        let timers = [
            self.health.next_change(),
            self.needs_redials().then_some(self.next_redial),
            Some(self.alert_until).filter(|until| *until > now),
        ];
        let until = timers.into_iter().flatten().fold(now + FAST_PATH_MAX, BootTime::min);
        let (view, late) = (self.view_digest(), self.config.late);
        FastPathParams { until, view, timing: self.probe_timing(), window: self.window(), late }
    }

    /// Returns `true` if a suspicion, an accusation or isolation is waiting on a timer.
    fn has_pending_timers(&self) -> bool {
        // Votes that were withdrawn or have led to a death are retained, but need no timer.
        !self.members.suspects().is_empty()
            || !self.accused.is_empty()
            || !self.unreachable.is_empty()
            || self.cut_off.is_some()
            || self.accusing.iter().any(|index| self.members.liveness(*index) == Liveness::Alive)
    }

    /// Returns `true` if nothing but probing is needed until the next redial of dead members, provided that
    /// all peers answer.
    fn is_steady(&self) -> bool {
        !self.has_pending_timers()
            && self.unsettled.is_none()
            && self.accusing.is_empty()
            && self.votes.living_targets().is_empty()
            && self.edges.iter().all(|(_, edge)| edge.is_steady())
            && self.outsiders.values().all(Outsider::is_steady)
            && self.has_needed_connections()
    }

    /// Returns every known member with its liveness.
    #[must_use]
    pub fn members(&self) -> Vec<(Identity, Liveness)> {
        let peers = self.members.iter().map(|(index, liveness)| (self.identity(index), liveness));
        peers.chain(self.outsiders.values().map(|o| (o.identity.clone(), o.liveness))).collect()
    }

    /// Returns the alive members with the start time of their current life, or 0 if that is unknown.
    #[must_use]
    pub fn living_since(&self) -> Vec<(MemberId, u64)> {
        let peers = self.members.iter().filter(|(_, liveness)| *liveness == Liveness::Alive);
        let outsiders = self.outsiders.values().filter(|outsider| outsider.liveness == Liveness::Alive);
        peers
            .map(|(index, _)| (self.members.id(index), self.members.life(index).started))
            .chain(outsiders.map(|outsider| (outsider.identity.id, 0)))
            .collect()
    }

    /// Returns the numbers of alive, suspect and dead members of our cluster, excluding this one.
    #[must_use]
    pub fn counts(&self) -> (usize, usize, usize) {
        let suspects = self.members.suspects().len();
        (self.members.living_count() - 1 - suspects, suspects, self.members.dead().len())
    }

    /// Returns `true` if this member has lost contact with all its peers.
    #[must_use]
    pub fn is_cut_off(&self) -> bool {
        self.cut_off.is_some()
    }

    /// Returns the time at which [`MembershipInput::Tick`] is next due.
    #[must_use]
    pub fn next_tick(&self, now: BootTime) -> BootTime {
        // Ticks keep a distance, so that close deadlines share one.
        let soonest = now + Micros(self.config.retry.0 / 2);
        let next = self.next_deadline(now);
        self.next_beat().map_or(next, |beat| beat.min(next)).max(soonest)
    }

    fn next_deadline(&self, now: BootTime) -> BootTime {
        if let Some(at) = self.fast_path.next_deadline(now) {
            return at;
        }
        // A view that only has to settle can wait for the regular tick.
        if self.has_pending_timers() {
            return now;
        }
        if self.connected_outsiders > SCANNED_MAX as u64 {
            // The shell asks after every input, so regular ticks cost less than finding the next deadline.
            return self.fast_path.last_tick + self.config.retry;
        }
        let edges = self.edges.iter().map(|(_, edge)| edge);
        let edges = edges.chain(self.outsiders.values().map(|outsider| &outsider.edge));
        let deadlines =
            edges.filter(|edge| edge.connected).map(|edge| edge.next_deadline(now, self.window()));
        // The full path ticks regularly, because a late tick is its sign of a stall.
        deadlines.fold(self.fast_path.last_tick + Micros(self.config.late.0 / 2), BootTime::min)
    }

    /// Returns the liveness of a cluster member or outsider, or `None` if it is unknown.
    #[must_use]
    pub fn liveness(&self, member: MemberId) -> Option<Liveness> {
        let peer = self.members.find(member).map(|index| self.members.liveness(index));
        peer.or_else(|| self.outsiders.get(&member).map(|outsider| outsider.liveness))
    }

    /// Returns the identity of a member of our cluster. Only the id is stored, because the role equals ours.
    fn identity(&self, index: u32) -> Identity {
        Identity { role: self.own.role.clone(), id: self.members.id(index) }
    }

    fn is_ours(&self, identity: &Identity) -> bool {
        identity.cluster().is_some() && identity.cluster() == self.own.cluster()
    }

    /// Returns the probe timeout, scaled by the local health multiplier.
    fn window(&self) -> Micros {
        self.health.scale(self.config.window)
    }

    /// Returns the index of another member. Senders are usually connected, so the few edges are searched
    /// first.
    fn peer_index(&self, member: MemberId) -> Option<u32> {
        self.edges.find(member).or_else(|| self.members.find(member))
    }

    fn edge_mut(&mut self, member: MemberId, now: BootTime) -> Option<&mut Edge> {
        match self.peer_index(member) {
            Some(index) => Some(self.edges.get_mut(index, now)),
            None => self.outsiders.get_mut(&member).map(|outsider| &mut outsider.edge),
        }
    }

    fn settle_view(&mut self) {
        self.rebuild_graph();
        self.unsettled = None;
    }

    fn rebuild_graph(&mut self) {
        let (roster, living) = (self.members.roster(), self.members.living());
        let RingConfig { rings, mesh_max, .. } = self.config;
        // A ring that has added members has its own roster and can no longer use the shared graphs.
        let shared = self.shared.as_ref().filter(|shared| Arc::ptr_eq(&shared.roster, roster));
        self.graph = match shared {
            Some(shared) => shared.graph(living, rings, mesh_max),
            None => Arc::new(Graph::build(roster, living, rings, mesh_max)),
        };
        self.wave = self.find_wave();
        self.absent.clear();
        self.reachability = None;
    }

    /// Returns `true` if the member is our neighbour in the graph.
    fn is_neighbour(&self, index: u32) -> bool {
        self.graph.neighbours(self.me).binary_search(&index).is_ok()
    }

    /// Sets the liveness of a member of our cluster.
    fn set_liveness(
        &mut self,
        now: BootTime,
        index: u32,
        liveness: Liveness,
        out: &mut Vec<MembershipOutput>,
    ) {
        let before = self.members.liveness(index);
        if before == liveness {
            return;
        }
        let (was_living, is_living) = (counts_as_living(before), counts_as_living(liveness));
        self.members.set_liveness(index, liveness);
        self.raise_alert(now);
        if !is_living {
            self.accused.remove(&index);
            self.unreachable.remove(&index);
        }
        // A change between alive and suspect does not affect paths.
        if !(was_living && is_living) {
            self.reachability = None;
        }
        out.push(MembershipOutput::Changed { member: self.identity(index), liveness });
        if was_living != is_living {
            self.votes.on_liveness_changed(index, is_living);
            if is_living {
                self.absent.remove(&index);
            } else if self.graph.contains(index) {
                self.absent.insert(index);
            }
            let first = self.unsettled.map_or(now, |(first, _)| first);
            self.unsettled = Some((first, now));
        }
        #[cfg(debug_assertions)]
        self.check_liveness(index, before);
    }

    /// Sends a rumor to every connected member of our cluster except `from`.
    fn spread(&self, rumor: &Rumor, from: Option<MemberId>, out: &mut Vec<MembershipOutput>) {
        for (index, _) in self.edges.iter().filter(|(_, edge)| edge.connected) {
            let to = self.members.id(index);
            if Some(to) != from {
                out.push(MembershipOutput::SendRumor { to, rumor: rumor.clone() });
            }
        }
    }
}

#[cfg(test)]
mod tests;
