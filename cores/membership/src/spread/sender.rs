//! The gossip sender: the pure core that decides the content and timing of messages on one gossip stream.
//!
//! A member's facts form a versioned map, whose changes travel as deltas. The own facts go to every connected
//! peer. Of other members' maps only the versions are announced, in an offer, and the facts are sent on
//! request ([`LazyPush`]). A hint tells the peer another member's address.
//!
//! Changes are delayed briefly so that they can be batched, and rumors do not wait for facts. An idle stream
//! is silent.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};

use super::direct::DirectUpdate;
use crate::sites::SITES_HINTED;
use codeco_protocol::coordinate::Coordinate;
use codeco_protocol::gossip::{
    DirectDelta, Fact, GossipMessage, Hint, LIST_MAX, MapVersion, Rumor, SealedDelta,
};
use codeco_protocol::ids::{Identity, MemberId};
use codeco_protocol::units::{BootTime, Micros};
use std::sync::Arc;

use super::lazy_push::LazyPush;
use super::maps::PeerVersions;

/// Capacity of a gossip stream's queue. Further messages are dropped, and recovered when differing views are
/// exchanged.
pub const OUTBOX_MAX: usize = 16_384;
/// Minimum interval between rumor messages. The first rumor is sent at once; those that follow soon after are
/// batched.
const RUMORS_PAUSE: Micros = Micros::from_millis(25);
/// Maximum number of rumors in one message.
const RUMORS_PER_FRAME: usize = 256;
/// Pause between two deltas, so that many small changes travel as one.
const COALESCE: Micros = Micros::from_millis(20);
/// Pause between offers of other members' maps, per known map, so that a large cluster batches more changes.
/// `OFFER_PAUSE_MAX` is the upper bound.
const OFFER_PAUSE_PER_MAP: Micros = Micros::from_millis(5);
const OFFER_PAUSE_MAX: Micros = Micros::from_millis(500);
/// Maximum number of direct facts in one message.
const DIRECT_FACTS_PER_FRAME: usize = 256;
/// Pause between checks for changed address hints, per hint that the peer has. `HINTS_PAUSE_MAX` is the upper bound.
const PAUSE_PER_HINT: Micros = Micros::from_millis(10);
const HINTS_PAUSE_MAX: Micros = Micros::from_millis(500);

/// The local member's state, from which a gossip sender builds its messages.
pub trait GossipSource {
    /// Returns the version of this member's own facts that is released for sending.
    fn flushed_version(&self) -> u64;
    /// Returns a counter that grows with each change to a view of a member of the own cluster.
    fn cluster_view_changes(&self) -> u64;
    /// Returns a counter that grows whenever the addresses of other members may have changed.
    fn address_changes(&self) -> u64;
    /// Returns this member's network coordinate, once known.
    fn point(&self) -> Option<Coordinate>;
    /// Returns the signed delta of this member's own facts since version `from`; `None` if signing fails.
    fn sealed(&mut self, from: u64) -> Option<SealedDelta>;
    /// Returns the local version of each map of the own cluster, including this member's own.
    fn map_versions(&self) -> Vec<(MemberId, MapVersion)>;
    /// Returns the local versions of the maps that have changed since [`Self::cluster_view_changes`] was
    /// `since`, and that are newer than `peer`'s versions in `known`.
    fn newer_than_peer(
        &self,
        since: u64,
        peer: MemberId,
        known: &PeerVersions,
    ) -> Vec<(MemberId, MapVersion)>;
    /// Returns one delta for each map in `wants` that is newer than the peer's version in `known`.
    fn requested_deltas(&self, wants: &BTreeSet<MemberId>, known: &PeerVersions) -> Vec<SealedDelta>;
    /// Returns the local version of one member's map.
    fn map_version(&self, owner: MemberId) -> Option<MapVersion>;
    /// Returns `true` if a peer's `version` of a map is newer than the local one.
    fn is_news(&self, owner: MemberId, version: MapVersion) -> bool;
    /// Returns `true` if `peer` may be asked for a map because no other request for it is pending, and
    /// records the request in that case.
    fn may_ask(&mut self, now: BootTime, owner: MemberId, peer: MemberId) -> bool;
    /// Returns address hints for `peer`: at least those that may have changed since [`Self::address_changes`]
    /// was `since`. They name at most `sites` other clusters.
    fn hints_for(&self, peer: &Identity, since: u64, sites: usize) -> Vec<Hint>;

    /// Returns the number of other clusters about which this member wants hints.
    fn sites_wanted(&self) -> usize {
        SITES_HINTED
    }

    /// Returns the time of the next round of gossip while there is a [crowd](super::crowd).
    fn next_round(&self, _now: BootTime) -> Option<BootTime> {
        None
    }
}

/// An input queued for the sender of a gossip stream.
#[derive(Debug)]
pub enum Outgoing {
    /// A rumor about a member's liveness, to be sent.
    Rumor(Rumor),
    /// The peer has these versions of maps.
    PeerHas(Vec<(MemberId, MapVersion)>),
    /// The peer offers these versions; the missing ones may be requested.
    PeerOffers(Vec<(MemberId, MapVersion)>),
    /// The peer requests these maps, each from the given version on.
    PeerAsks(Vec<(MemberId, MapVersion)>),
    /// Requests a map from the peer, from the given local version on.
    Ask(MemberId, MapVersion),
    /// Direct facts, to be sent.
    Direct(DirectUpdate),
    /// The peer wants hints about this many other clusters.
    PeerWantsSites(usize),
}

/// This member's own facts cannot be signed, so they cannot be sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("this member's own facts cannot be signed")]
pub struct Unsigned;

/// The sending side of one gossip stream.
#[derive(Debug)]
pub struct GossipSender {
    peer: Identity,
    /// True if the peer is in the same cluster, so that other members' facts are forwarded to it.
    same_cluster: bool,
    opened: bool,
    /// Version of the own facts sent to the peer.
    sent_version: u64,
    // Forces a send of the own facts even without changes.
    own_due: bool,
    // The last flushed version seen, and the time to send it.
    latest_version: u64,
    send_own_at: Option<BootTime>,
    lazy_push: LazyPush,
    offer_due: bool,
    next_offer_at: BootTime,
    cluster_view_changes: u64,
    /// The value of `cluster_view_changes` at the last complete offer to the peer.
    offered_at_change: u64,
    /// Hashes of the member and the address of each hint that was sent. A lead has this for all its nodes.
    hinted: BTreeMap<u64, u32>,
    hints_due: bool,
    next_hints_at: BootTime,
    address_changes: u64,
    /// The value of `address_changes` when hints were last checked.
    hinted_at_change: u64,
    sent_point: Option<Coordinate>,
    rumors: VecDeque<Rumor>,
    map_requests: Vec<(MemberId, MapVersion)>,
    next_rumors_at: BootTime,
    /// The life of the own facts that were sent.
    life: u64,
    // Direct facts that wait to be sent, and whether they replace all earlier ones.
    direct: BTreeMap<String, Option<Arc<Fact>>>,
    direct_replaces: bool,
    /// The number of other clusters that the peer wants hints about, and the number that it was asked for.
    sites_for_peer: usize,
    sites_asked: usize,
    /// In a crowd, gossip that is not urgent waits until then.
    quiet_until: BootTime,
    /// True if a poll was skipped for that reason.
    is_held: bool,
}

impl GossipSender {
    /// Creates the sender of a new stream to `peer`. `same_cluster` is true if both members are in one
    /// cluster.
    #[must_use]
    pub fn new(peer: Identity, same_cluster: bool, now: BootTime) -> Self {
        Self {
            peer,
            same_cluster,
            opened: false,
            sent_version: 0,
            // The own facts are sent at the start, even if there are none.
            own_due: true,
            latest_version: 0,
            send_own_at: None,
            lazy_push: LazyPush::default(),
            offer_due: false,
            next_offer_at: now,
            cluster_view_changes: 0,
            offered_at_change: 0,
            hinted: BTreeMap::new(),
            hints_due: true,
            next_hints_at: now,
            address_changes: 0,
            hinted_at_change: 0,
            sent_point: None,
            rumors: VecDeque::new(),
            map_requests: Vec::new(),
            next_rumors_at: now,
            life: 0,
            direct: BTreeMap::new(),
            direct_replaces: false,
            sites_for_peer: SITES_HINTED,
            sites_asked: SITES_HINTED,
            quiet_until: BootTime(0),
            is_held: false,
        }
    }

    /// Handles a queued input.
    pub fn handle(&mut self, now: BootTime, outgoing: Outgoing, source: &impl GossipSource) {
        match outgoing {
            Outgoing::Rumor(rumor) if self.rumors.len() < OUTBOX_MAX => self.rumors.push_back(rumor),
            Outgoing::Ask(member, version) if self.map_requests.len() < OUTBOX_MAX => {
                self.map_requests.push((member, version));
            }
            Outgoing::Rumor(_) | Outgoing::Ask(..) => {}
            Outgoing::Direct(DirectUpdate { replaces, facts }) => {
                if replaces {
                    (self.direct, self.direct_replaces) = (BTreeMap::new(), true);
                }
                self.direct.extend(facts);
            }
            Outgoing::PeerWantsSites(count) => {
                (self.sites_for_peer, self.hints_due) = (count, true);
            }
            Outgoing::PeerHas(versions) => self.lazy_push.record_peer_versions(versions),
            Outgoing::PeerAsks(versions) => {
                self.lazy_push.on_request(versions);
                self.offer_due = true;
            }
            Outgoing::PeerOffers(versions) => {
                self.lazy_push.on_offer(now, versions, |owner, version| source.is_news(owner, version));
                self.offer_due = true;
            }
        }
    }

    /// Returns the messages to send now, in order.
    ///
    /// # Errors
    /// [`Unsigned`].
    pub fn poll_messages(
        &mut self,
        now: BootTime,
        source: &mut impl GossipSource,
    ) -> Result<Vec<GossipMessage>, Unsigned> {
        let mut messages = Vec::new();
        self.is_held = now < self.quiet_until && self.can_wait();
        if self.is_held {
            self.deliver(source, &mut messages);
            return Ok(messages);
        }
        // The first poll opens the stream.
        if !std::mem::replace(&mut self.opened, true) && self.same_cluster {
            // No maps are forwarded until the peer has sent its own versions.
            messages.push(GossipMessage::Offer(source.map_versions()));
        }
        self.push_own_facts(now, source, &mut messages)?;
        self.push_direct_facts(&mut messages);
        self.push_forwarded_maps(now, source, &mut messages);
        let sites = source.sites_wanted();
        if std::mem::replace(&mut self.sites_asked, sites) != sites {
            messages.push(GossipMessage::WantSites(u32::try_from(sites).unwrap_or(u32::MAX)));
        }
        self.push_hints(now, source, &mut messages);
        let point = source.point();
        if point.is_some() && point != self.sent_point {
            self.sent_point = point;
            messages.extend(point.map(GossipMessage::Point));
        }
        if !(self.rumors.is_empty() && self.map_requests.is_empty()) && now >= self.next_rumors_at {
            self.next_rumors_at = now + RUMORS_PAUSE;
            let count = self.rumors.len().min(RUMORS_PER_FRAME);
            if count > 0 {
                messages.push(GossipMessage::Rumors(self.rumors.drain(..count).collect()));
                self.rumors.shrink_to(2 * self.rumors.len());
            }
            if !self.map_requests.is_empty() {
                // `Have` is a request: it names the local versions from which the peer is to send.
                messages.push(GossipMessage::Have(std::mem::take(&mut self.map_requests)));
            }
        }
        self.quiet_until = source.next_round(now).unwrap_or(BootTime(0));
        Ok(messages)
    }

    /// Returns the time at which [`Self::poll_messages`] is next due, unless an input arrives earlier; `None` at
    /// rest.
    #[must_use]
    pub fn next_deadline(&self) -> Option<BootTime> {
        if self.is_held {
            return Some(self.quiet_until);
        }
        let has_queued = !(self.rumors.is_empty() && self.map_requests.is_empty());
        let times = [
            self.send_own_at,
            self.offer_due.then_some(self.next_offer_at),
            self.hints_due.then_some(self.next_hints_at),
            has_queued.then_some(self.next_rumors_at),
            self.lazy_push.next_request_at(),
            (self.direct_replaces || !self.direct.is_empty()).then_some(BootTime(0)),
        ];
        times
            .into_iter()
            .flatten()
            .min()
            .map(|at| if self.can_wait() { at.max(self.quiet_until) } else { at })
    }

    /// Returns `true` if the queued rumors only tell of arrivals. A suspicion or its refutation cannot wait.
    fn can_wait(&self) -> bool {
        self.quiet_until != BootTime(0)
            && self.rumors.iter().all(|rumor| match rumor {
                Rumor::Alive { life, .. } => life.refutations == 0,
                other => matches!(other, Rumor::Living(_) | Rumor::Dead(_)),
            })
    }

    /// Returns `true` if a change of [`GossipSource::address_changes`] must wake this sender now.
    #[must_use]
    pub fn wakes_on_address_change(&self) -> bool {
        !self.hints_due
    }

    fn push_direct_facts(&mut self, messages: &mut Vec<GossipMessage>) {
        while self.direct_replaces || !self.direct.is_empty() {
            let facts = std::iter::from_fn(|| self.direct.pop_first()).take(DIRECT_FACTS_PER_FRAME).collect();
            let replaces = std::mem::take(&mut self.direct_replaces);
            messages.push(GossipMessage::Direct(DirectDelta { life: self.life, replaces, facts }));
        }
    }

    /// Returns `true` if a change of [`GossipSource::cluster_view_changes`] must wake this sender now.
    #[must_use]
    pub fn wakes_on_view_change(&self) -> bool {
        self.same_cluster && self.lazy_push.peer_versions().is_some() && !self.offer_due
    }

    fn push_own_facts(
        &mut self,
        now: BootTime,
        source: &mut impl GossipSource,
        messages: &mut Vec<GossipMessage>,
    ) -> Result<(), Unsigned> {
        let target = source.flushed_version();
        if target != self.latest_version {
            self.latest_version = target;
            // A round has collected changes already.
            let pause = if source.next_round(now).is_some() { Micros(0) } else { COALESCE };
            self.send_own_at = self.send_own_at.or(Some(now + pause));
        }
        if !self.own_due && self.send_own_at.is_none_or(|at| at > now) {
            return Ok(());
        }
        self.send_own_at = None;
        // A delta has a size limit, so reaching `target` may take several.
        while self.own_due || self.sent_version < target {
            let sealed = source.sealed(self.sent_version).ok_or(Unsigned)?;
            (self.life, self.sent_version) = (sealed.delta.life, sealed.delta.to);
            messages.push(GossipMessage::Sealed(sealed));
            self.own_due = false;
        }
        Ok(())
    }

    fn push_forwarded_maps(
        &mut self,
        now: BootTime,
        source: &mut impl GossipSource,
        messages: &mut Vec<GossipMessage>,
    ) {
        if !self.same_cluster {
            return;
        }
        // Deliver requested maps first: once a version is offered, the peer is assumed to have it.
        self.deliver(source, messages);
        let peer = self.peer.id;
        let mut due = Vec::new();
        {
            let lacks =
                |owner: MemberId, version: MapVersion| owner != peer && source.is_news(owner, version);
            // `may_ask` is checked below, because it borrows the source mutably while `lacks` reads it.
            self.lazy_push.due(now, lacks, &mut due);
        }
        let requests: Vec<MemberId> =
            due.into_iter().filter(|owner| source.may_ask(now, *owner, peer)).collect();
        self.lazy_push.record_requests(&requests);
        if !requests.is_empty() {
            let versions =
                requests.into_iter().map(|owner| (owner, source.map_version(owner).unwrap_or_default()));
            messages.push(GossipMessage::Have(versions.collect()));
        }
        let view_changes = source.cluster_view_changes();
        if view_changes != self.cluster_view_changes {
            self.cluster_view_changes = view_changes;
            if self.lazy_push.peer_versions().is_some() && !self.offer_due {
                self.offer_due = true;
                if source.next_round(now).is_none() {
                    self.next_offer_at = self.next_offer_at.max(now + COALESCE);
                }
            }
        }
        if self.offer_due && now >= self.next_offer_at {
            let Some(peer_versions) = self.lazy_push.peer_versions() else {
                self.offer_due = false;
                return;
            };
            let (map_count, newer) = (
                peer_versions.count() as u64,
                source.newer_than_peer(self.offered_at_change, peer, peer_versions),
            );
            // Maps that do not fit into this list go with the next one.
            let is_complete = newer.len() < LIST_MAX;
            if is_complete {
                self.offered_at_change = view_changes;
            }
            if !newer.is_empty() {
                messages.push(GossipMessage::Offer(newer.clone()));
                self.lazy_push.record_peer_versions(newer);
            }
            self.offer_due = !is_complete;
            self.next_offer_at =
                now + Micros(OFFER_PAUSE_PER_MAP.0.saturating_mul(map_count).min(OFFER_PAUSE_MAX.0));
        }
    }

    /// Sends the maps that the peer has requested.
    fn deliver(&mut self, source: &impl GossipSource, messages: &mut Vec<GossipMessage>) {
        let wanted = self.lazy_push.take_wanted();
        // A delta has a size limit, so repeat until the peer lacks nothing.
        while let Some(peer_versions) = self.lazy_push.peer_versions().filter(|_| !wanted.is_empty()) {
            let deltas = source.requested_deltas(&wanted, peer_versions);
            if deltas.is_empty() {
                return;
            }
            for sealed in deltas {
                let version = MapVersion { life: sealed.delta.life, version: sealed.delta.to };
                self.lazy_push.record_peer_versions([(sealed.owner.id, version)]);
                messages.push(GossipMessage::Sealed(sealed));
            }
        }
    }

    /// Sends new hints, at a limited rate.
    fn push_hints(&mut self, now: BootTime, source: &impl GossipSource, messages: &mut Vec<GossipMessage>) {
        let address_changes = source.address_changes();
        if address_changes != self.address_changes {
            self.address_changes = address_changes;
            self.hints_due = true;
        }
        if !self.hints_due || now < self.next_hints_at {
            return;
        }
        let mut hints = source.hints_for(&self.peer, self.hinted_at_change, self.sites_for_peer);
        self.hinted_at_change = address_changes;
        let pause = Micros(
            PAUSE_PER_HINT.0.saturating_mul(hints.len().max(self.hinted.len()) as u64).min(HINTS_PAUSE_MAX.0),
        );
        (self.hints_due, self.next_hints_at) = (false, now + pause);
        // Keep only the hints whose address differs from the one last sent, and remember them.
        hints.retain(|hint| {
            let address = u32::try_from(hash_of(&hint.address) >> 32).unwrap_or(0);
            self.hinted.insert(hash_of(&hint.identity.id), address) != Some(address)
        });
        messages.extend(hints.chunks(LIST_MAX).map(|hints| GossipMessage::Hints(hints.to_vec())));
    }
}

fn hash_of(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
