//! A running agent or hub: its cores, its connections and its gossip state.
//!
//! - A state map holds one member's versioned facts, and a delta is a signed change to it.
//! - A mark is the life and version of a state map. Its field `incarnation` holds the life.
//! - A flush releases the process's own new facts to its peers.
//! - A hint names another member and its address.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use codeco_membership::sites::{Directory, Listing, NEIGHBOURS_DEFAULT, Needs, SITES_HINTED, Sites};
use codeco_membership::spread::direct::DirectFacts;
use codeco_membership::spread::lazy_push::MapRequests;
use codeco_membership::spread::maps;
use codeco_membership::spread::maps::{MapChangeLog, PeerVersions, concerns_all, is_behind};
use codeco_membership::spread::pacing::Pacing;
use codeco_membership::spread::sender::{GossipSender, GossipSource, Outgoing};
use codeco_membership::{Liveness, OwnState, Ring, Signer, StateError, View, Views};
use codeco_placement::clusters::PeerConnectivity;
use codeco_placement::election::elector::Elector;
use codeco_placement::election::electorate::LeaderRank;
use codeco_placement::facts::{LeadDigest, PublishedApps, PublishedCopies};
use codeco_placement::home::Home;
use codeco_placement::ledger::Ledger;
use codeco_protocol::coordinate::Coordinate;
use codeco_protocol::gossip::{Delta, Fact, FactKey, Hint, MapVersion, MemberFact, SealedDelta};
use codeco_protocol::ids::{ClusterName, Identity, MemberId, Role};
use codeco_protocol::token::Term;
use codeco_protocol::units::{BootTime, Micros, WallTime};

use super::disks::SyncQueues;
use super::home_feed::HomeFeed;
use super::machine::{machine_of, member_id};
use super::manifests::Routines;
use super::netma::SimNetworkMonitor;
use crate::engine::alarm::Alarm;
use crate::engine::probes::ProbeLane;

/// Time without a change after which a task that changes trigger rests, as in `codeco_fabric::process`.
const REST_AFTER: u64 = 15_000_000;
/// Interval between the runs of such a task before it rests, and at rest.
const TASK_INTERVALS: (u64, u64) = (1_000_000, 10_000_000);

/// Returns the time until the next run of a task whose last trigger was `elapsed` microseconds ago.
pub(super) fn interval_since_change(elapsed: u64) -> u64 {
    if elapsed < REST_AFTER { TASK_INTERVALS.0 } else { TASK_INTERVALS.1 }
}

/// A connection, as one side sees it.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) id: u64,
    pub(crate) identity: Identity,
    pub(crate) sender: GossipSender,
    pub(crate) send_alarm: Alarm,
    /// The time from which control messages can be sent.
    pub(crate) session_at: u64,
    pub(crate) round_trip: Micros,
    /// True if this side has dialled.
    pub(crate) is_dialled: bool,
    /// Arrival time of the last message sent. Later messages arrive after it, because a stream is ordered.
    pub(crate) last_arrival: u64,
    // Numbers of gossip messages sent and received.
    pub(crate) sent: u32,
    pub(crate) received: u32,
    /// Data that hit a network cut is resent at this time.
    pub(crate) blocked_until: u64,
    // The current resend delay.
    pub(crate) resend: u64,
    pub(crate) probes: ProbeLane,
    /// True if the peer is available as a keeper. Of all agents, only a lead opens a session to a hub.
    pub(crate) may_keep: bool,
    /// The time at which the last unanswered call times out.
    pub(crate) doubt_at: u64,
}

/// Dial state and back-off for a peer that is not connected.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct DialBackoff {
    pub(crate) failures: u32,
    // The earliest time of the next dial; while `dialling`, the time at which the dial began.
    pub(crate) next: u64,
    pub(crate) dialling: bool,
}

/// The gossip state of a process: its own facts and its views of other members.
#[derive(Debug)]
pub(crate) struct SimGossipState {
    pub(crate) own: Identity,
    state: RefCell<OwnState>,
    pub(crate) views: Views,
    /// Number of members whose facts are known.
    pub(crate) member_count: usize,
    requests: MapRequests,
    /// The version up to which the process's own facts are released to peers.
    flushed_version: u64,
    /// Changes to the state maps of members of the same cluster.
    pub(crate) relayed: MapChangeLog,
    /// The addresses that peers are told.
    pub(crate) directory: Directory,
    /// A counter that grows whenever the knowledge of other members changes.
    pub(crate) change_count: u64,
    // Rate limits for urgent and for regular flushes.
    urgent_pacing: Pacing,
    regular_pacing: Pacing,
    /// The time of the next flush of published facts.
    pub(crate) flush_at: Option<u64>,
    /// This member's network coordinate.
    pub(crate) point: Option<Coordinate>,
    /// The other clusters, according to hints from peers; `None` on a hub.
    pub(crate) sites: Option<Sites>,
    pub(crate) sites_wanted: usize,
    /// A hub's applications, and their readers.
    pub(crate) direct: DirectFacts,
}

/// Returns a made-up address in 10.0.0.0/8 for a machine.
fn address(host: usize) -> SocketAddr {
    let low = u32::try_from(host).unwrap_or(0);
    SocketAddr::new(IpAddr::V4(Ipv4Addr::from(0x0a00_0000 | low)), 7_400)
}

impl SimGossipState {
    pub(crate) fn new(own: Identity, incarnation: u64) -> Self {
        // A dummy signature: authenticity of facts is not tested here.
        let sign = Arc::new(|_: &[u8]| Some(vec![1]));
        let signer = Signer { domain: "simulated".into(), owner: own.clone(), sign };
        Self {
            sites: own.cluster().map(|cluster| Sites::new(cluster, NEIGHBOURS_DEFAULT)),
            own,
            state: RefCell::new(OwnState::signed(incarnation, signer)),
            views: Views::default(),
            member_count: 0,
            requests: MapRequests::default(),
            flushed_version: 0,
            relayed: MapChangeLog::default(),
            directory: Directory::default(),
            change_count: 1,
            urgent_pacing: Pacing::default(),
            regular_pacing: Pacing::default(),
            flush_at: None,
            point: None,
            sites_wanted: SITES_HINTED,
            direct: DirectFacts::default(),
        }
    }

    /// Changes the process's own facts, and returns `true` if anything changed. Changes are flushed at a rate
    /// that depends on the cluster's size.
    pub(crate) fn publish(&mut self, now: BootTime, change: impl FnOnce(&mut OwnState)) -> bool {
        let state = self.state.get_mut();
        let before = state.version();
        change(state);
        let changed = state.version() != before;
        if changed && self.flush_at.is_none() {
            self.flush_at = Some(self.regular_pacing.due(now, self.member_count).0);
        }
        changed
    }

    pub(crate) fn publish_fact(&mut self, now: BootTime, key: &FactKey, fact: Fact) -> bool {
        self.publish(now, |state| {
            state.set(key, fact);
        })
    }

    /// Releases all published facts to peers now. Returns `true` if any were pending.
    pub(crate) fn flush_facts(&mut self) -> bool {
        let version = self.state.get_mut().version();
        self.flush_at = None;
        std::mem::replace(&mut self.flushed_version, version) < version
    }

    /// Flushes now, unless urgent flushes have been too frequent.
    pub(crate) fn try_flush_urgently(&mut self, now: BootTime) -> bool {
        self.urgent_pacing.try_send_urgent(now, self.member_count) && self.flush_facts()
    }

    pub(crate) fn own_fact(&self, key: &FactKey) -> Option<Fact> {
        self.state.borrow().fact(key).cloned()
    }

    pub(crate) fn own_view(&self, now: BootTime) -> View {
        self.state.borrow().as_view(&self.own, now)
    }

    pub(crate) fn own_mark(&self) -> MapVersion {
        self.state.borrow().map_version()
    }

    /// Applies a delta of a member's facts, received directly or relayed.
    pub(crate) fn apply_delta(
        &mut self,
        now: BootTime,
        sealed: SealedDelta,
        is_direct: bool,
    ) -> Result<(), StateError> {
        let owner = sealed.owner.clone();
        let has_new_facts = !sealed.delta.facts.is_empty() && self.views.is_newer(owner.id, &sealed.delta);
        // A delta without news matters only if it comes from its owner.
        if !has_new_facts && !is_direct {
            return Ok(());
        }
        // Some facts matter to every member, and so count as a change of knowledge below.
        let concerns_all_members = has_new_facts && concerns_all(&sealed.delta);
        let is_new_member = self.views.head(owner.id).is_none();
        if has_new_facts {
            self.views.apply_sealed(now, sealed, is_direct)?;
        } else {
            // A direct delta without news is applied as an empty one, which does not advance the version.
            let Delta { life: incarnation, from, to, .. } = sealed.delta;
            self.views.apply(
                now,
                &owner,
                Delta { life: incarnation, from, to: to.min(from), facts: Vec::new() },
            )?;
        }
        if has_new_facts && concerns_all_members {
            self.change_count += 1;
        }
        if has_new_facts && owner.cluster().is_some() && owner.cluster() == self.own.cluster() {
            self.relayed.record(owner.id, self.mark(owner.id).unwrap_or_default());
            if is_direct {
                self.requests.on_pushed(now, owner.id);
            }
        }
        self.member_count += usize::from(is_new_member);
        if is_new_member || concerns_all_members {
            let is_lead = self.views.get(owner.id).is_some_and(|view| view.cluster().is_some());
            let inside = address(machine_of(owner.id));
            self.directory.list(Listing { identity: owner, inside, outside: inside, is_lead });
        }
        Ok(())
    }

    /// Applies a relayed delta and returns the reply to it.
    pub(crate) fn handle_relayed(&mut self, now: BootTime, sealed: SealedDelta) -> Outgoing {
        let owner = sealed.owner.id;
        let theirs = MapVersion { life: sealed.delta.life, version: sealed.delta.to };
        match self.apply_delta(now, sealed, false) {
            Ok(()) => {
                self.requests.on_delivered(owner);
                Outgoing::PeerHas(vec![(owner, theirs)])
            }
            Err(_) => Outgoing::Ask(owner, self.mark(owner).unwrap_or_default()),
        }
    }

    /// Removes all that is known of a member of another cluster.
    pub(crate) fn drop_view(&mut self, member: MemberId) {
        self.member_count -= usize::from(self.views.get(member).is_some());
        self.views.forget(member);
        self.directory.remove(member);
    }

    /// Stores hints about members of other clusters.
    pub(crate) fn add_foreign_hints(&mut self, now: BootTime, hints: &[Hint]) {
        let Some(sites) = &mut self.sites else { return };
        if hints.iter().filter(|hint| sites.learn(now, hint)).count() > 0 {
            self.directory.touch();
            self.change_count += 1;
        }
    }
}

impl GossipSource for SimGossipState {
    fn flushed_version(&self) -> u64 {
        self.flushed_version
    }

    fn cluster_view_changes(&self) -> u64 {
        self.relayed.last()
    }

    fn address_changes(&self) -> u64 {
        // Offset by one, so that a new connection has hints to send too.
        self.directory.changes() + 1
    }

    fn point(&self) -> Option<Coordinate> {
        self.point
    }

    fn sealed(&mut self, from: u64) -> Option<SealedDelta> {
        self.state.get_mut().sealed(from, &[])
    }

    fn map_versions(&self) -> Vec<(MemberId, MapVersion)> {
        maps::versions((self.own.id, self.own_mark()), self.own.cluster(), &self.views)
    }

    fn newer_than_peer(
        &self,
        since: u64,
        peer: MemberId,
        known: &PeerVersions,
    ) -> Vec<(MemberId, MapVersion)> {
        self.relayed.newer_than_peer(since, peer, known)
    }

    fn requested_deltas(&self, wants: &BTreeSet<MemberId>, known: &PeerVersions) -> Vec<SealedDelta> {
        maps::requested_deltas(self.own.cluster(), &self.views, wants, known)
    }

    fn map_version(&self, owner: MemberId) -> Option<MapVersion> {
        SimGossipState::mark(self, owner)
    }

    fn is_news(&self, owner: MemberId, mark: MapVersion) -> bool {
        owner != self.own.id && is_behind(SimGossipState::mark(self, owner).unwrap_or_default(), mark)
    }

    fn may_ask(&mut self, now: BootTime, owner: MemberId, peer: MemberId) -> bool {
        self.requests.try_request(now, owner, peer)
    }

    fn hints_for(&self, peer: &Identity, since: u64, sites: usize) -> Vec<Hint> {
        // Undo the offset of `address_changes`.
        let mut hints = self.directory.hints_for(&self.own, peer, since.saturating_sub(1), sites);
        if let Some(known) = self.sites.as_ref().filter(|_| peer.cluster() == self.own.cluster()) {
            let first_hand: BTreeSet<MemberId> = hints.iter().map(|hint| hint.identity.id).collect();
            hints.extend(known.hints(sites).into_iter().filter(|it| !first_hand.contains(&it.identity.id)));
        }
        hints
    }

    fn sites_wanted(&self) -> usize {
        self.sites_wanted
    }
}

impl SimGossipState {
    pub(crate) fn mark(&self, owner: MemberId) -> Option<MapVersion> {
        self.views.head(owner).map(|head| head.version)
    }
}

/// A process. Each of its cores may be down briefly while it restarts.
#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) ring: Ring,
    pub(crate) knowledge: SimGossipState,
    pub(crate) ledger: Option<Ledger>,
    pub(crate) elector: Option<Elector>,
    pub(crate) home: Option<Home>,
    pub(crate) links: BTreeMap<usize, Link>,
    pub(crate) dials: BTreeMap<usize, DialBackoff>,
    pub(crate) ticks: Ticks,
    /// The lead that the process follows.
    pub(crate) lead: Option<MemberId>,
    // The highest rank of a leader that the process knows.
    pub(crate) highest_rank: Option<LeaderRank>,
    // The term and version of the last electorate that it learned.
    pub(crate) electorate: Option<(Term, u64)>,
    /// The value of `change_count` at the last reconciliation.
    pub(crate) reconciled_count: u64,
    /// The presence last passed to the cores.
    pub(crate) presence: codeco_placement::presence::Presence,
    pub(crate) fact: MemberFact,
    // The digest of the cluster facts last published as lead, and the time of that.
    pub(crate) lead_digest: Option<(BootTime, LeadDigest)>,
    pub(crate) apps: PublishedApps,
    /// Counts the changes of `apps`.
    pub(crate) app_changes: u64,
    /// The other clusters and members that the home needs.
    pub(crate) needs: Needs,
    pub(crate) home_feed: HomeFeed,
    /// Members of other clusters whose connection was let go, with the time of that.
    pub(crate) released: BTreeMap<usize, u64>,
    /// The time of the last reconciliation.
    pub(crate) reconciled_at: u64,
    pub(crate) copies: PublishedCopies,
    pub(crate) cut_off: bool,
    pub(crate) syncing: SyncQueues,
    /// The rank in which the process led when its elector's records were last synced.
    pub(crate) synced_leader_rank: Option<LeaderRank>,
    /// The network monitor, if the scenario enables measurement.
    pub(crate) network_monitor: Option<SimNetworkMonitor>,
    pub(crate) routines: Routines,
}

/// The next scheduled tick of each part of a process, in true time.
#[derive(Debug, Default)]
pub(crate) struct Ticks {
    pub(crate) ring: Alarm,
    pub(crate) ledger: Option<u64>,
    pub(crate) elector: Option<u64>,
    pub(crate) home: Option<u64>,
    pub(crate) reconcile: Option<u64>,
    pub(crate) home_feed: Option<u64>,
    pub(crate) hints: Option<u64>,
    pub(crate) flush: Option<u64>,
    pub(crate) measure: Option<u64>,
}

impl Process {
    pub(crate) fn new(identity: Identity, name: &str, started: u64, ring: Ring) -> Self {
        let fact = MemberFact {
            name: name.to_owned(),
            address: Some(address(machine_of(identity.id))),
            version: String::new(),
            started: WallTime(started / 1_000),
            not_ready: None,
            certificate_expires: WallTime(0),
            lead: None,
            cut_off: false,
            node: None,
            term: Term::default(),
            pid: 1,
        };
        Self {
            ring,
            knowledge: SimGossipState::new(identity, started),
            ledger: None,
            elector: None,
            home: None,
            links: BTreeMap::new(),
            dials: BTreeMap::new(),
            ticks: Ticks::default(),
            lead: None,
            highest_rank: None,
            electorate: None,
            reconciled_count: 0,
            presence: Default::default(),
            fact,
            lead_digest: None,
            apps: PublishedApps::default(),
            app_changes: 0,
            needs: Needs::default(),
            home_feed: HomeFeed::default(),
            released: BTreeMap::new(),
            reconciled_at: 0,
            copies: PublishedCopies::default(),
            cut_off: false,
            syncing: SyncQueues::default(),
            synced_leader_rank: None,
            network_monitor: None,
            routines: Routines::default(),
        }
    }

    /// Returns the rank in which this process leads, according to its elector. During a sync it returns the
    /// rank as of the last sync, because newer state is not yet durable.
    pub(crate) fn leader_rank(&self) -> Option<LeaderRank> {
        if self.syncing.elector.is_syncing() {
            return self.synced_leader_rank;
        }
        self.elector.as_ref()?.leader_rank()
    }

    /// Returns `true` if the process is the home of an application or keeps a backup of one.
    pub(crate) fn is_home(&self) -> bool {
        self.home.as_ref().is_some_and(|home| home.apps().next().is_some() || home.backups().next().is_some())
    }
}

/// A process's connectivity to other members at one point in time.
pub(crate) struct SimConnectivity<'a> {
    pub(crate) links: &'a BTreeMap<usize, Link>,
    pub(crate) ring: &'a Ring,
    pub(crate) network_monitor: Option<&'a SimNetworkMonitor>,
    pub(crate) now: u64,
}

impl PeerConnectivity for SimConnectivity<'_> {
    fn has_session(&self, other: &Identity) -> bool {
        self.links.get(&machine_of(other.id)).is_some_and(|link| link.session_at <= self.now)
    }

    fn liveness(&self, other: MemberId) -> Option<Liveness> {
        self.ring.liveness(other)
    }

    fn round_trip(&self, other: MemberId) -> Option<Micros> {
        self.links.get(&machine_of(other)).map(|link| link.round_trip)
    }

    fn coordinate(&self, other: MemberId) -> Option<Coordinate> {
        self.network_monitor?.points.get(&other).copied()
    }
}

/// Identity of a machine's member.
pub(crate) fn identity(host: usize, cluster: Option<&ClusterName>) -> Identity {
    let role = cluster.map_or(Role::Hub, |cluster| Role::Node(cluster.clone()));
    Identity { role, id: member_id(host) }
}
