//! Lazy push of other members' fact maps over one connection. A *map* holds all facts of one member, its
//! *owner*.
//!
//! In a large cluster, each member would receive each change over every one of its connections. So only the
//! version of a map is announced on all connections. The map itself is requested from one peer that offered
//! it, and from the next if that peer does not deliver (Leitão, Pereira, Rodrigues, «Epidemic Broadcast
//! Trees», SRDS 2007). An owner pushes its own changes eagerly to all its peers.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::gossip::{LIST_MAX, MapVersion};
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{BootTime, Micros};

use super::maps::PeerVersions;

/// Time that a peer gets to deliver a requested map before another peer is asked.
const DELIVERY_TIMEOUT: Micros = Micros::from_millis(400);
/// Time before a peer that failed to deliver is asked again, so that other peers with the same map get their
/// turn.
const SAME_PEER_RETRY: Micros = Micros::from_secs(2);
/// Maximum number of requests for one offer, which is here a peer's announcement of a map version. The offer
/// is repeated at the next change and on the next connection.
const TRIES_MAX: u32 = 4;

/// A map version that the peer has offered and this member lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct PendingOffer {
    version: MapVersion,
    tries: u32,
    next_request: BootTime,
}

/// The lazy-push state of one connection.
#[derive(Debug, Default)]
pub struct LazyPush {
    /// The version of each map that the peer has or was offered; `None` until the peer has sent its versions.
    peer_versions: Option<PeerVersions>,
    /// Maps that the peer has requested and that have not been sent yet.
    wanted: BTreeSet<MemberId>,
    offered: BTreeMap<MemberId, PendingOffer>,
}

impl LazyPush {
    /// Returns the peer's version of each map; `None` until the peer has sent its versions.
    pub fn peer_versions(&self) -> Option<&PeerVersions> {
        self.peer_versions.as_ref()
    }

    /// Records that the peer has these versions.
    pub fn record_peer_versions(&mut self, versions: impl IntoIterator<Item = (MemberId, MapVersion)>) {
        let known = self.peer_versions.get_or_insert_default();
        for (owner, version) in versions {
            known.record(owner, version);
        }
    }

    /// Handles the peer's offer of these versions. `lacks` returns `true` for those that this member needs.
    pub fn on_offer(
        &mut self,
        now: BootTime,
        versions: Vec<(MemberId, MapVersion)>,
        lacks: impl Fn(MemberId, MapVersion) -> bool,
    ) {
        for (owner, version) in &versions {
            if lacks(*owner, *version) && (self.offered.len() < LIST_MAX || self.offered.contains_key(owner))
            {
                let offered = PendingOffer { version: *version, tries: 0, next_request: now };
                self.offered
                    .entry(*owner)
                    .and_modify(|pending| pending.version = *version)
                    .or_insert(offered);
            }
        }
        self.record_peer_versions(versions);
    }

    /// Handles the peer's request for these maps, each from the given version on.
    pub fn on_request(&mut self, versions: Vec<(MemberId, MapVersion)>) {
        self.wanted.extend(versions.iter().map(|(owner, _)| *owner));
        self.record_peer_versions(versions);
    }

    /// Takes the set of maps that the peer has requested.
    pub fn take_wanted(&mut self) -> BTreeSet<MemberId> {
        std::mem::take(&mut self.wanted)
    }

    /// Appends to `due` the offered maps that may be requested now; the caller reports its requests with
    /// [`Self::record_requests`]. `lacks` returns `true` if an offered version is still needed.
    pub fn due(
        &mut self,
        now: BootTime,
        lacks: impl Fn(MemberId, MapVersion) -> bool,
        due: &mut Vec<MemberId>,
    ) {
        self.offered.retain(|owner, offered| {
            // Drop an offer that is no longer needed, or was requested too often.
            if !lacks(*owner, offered.version) || offered.tries >= TRIES_MAX {
                return false;
            }
            if offered.next_request <= now {
                due.push(*owner);
                offered.next_request = now + DELIVERY_TIMEOUT;
            }
            true
        });
    }

    /// Records that these maps were requested.
    pub fn record_requests(&mut self, owners: &[MemberId]) {
        for owner in owners {
            if let Some(offered) = self.offered.get_mut(owner) {
                offered.tries += 1;
                if offered.tries >= TRIES_MAX {
                    self.offered.remove(owner);
                }
            }
        }
    }

    /// Returns the next time at which [`Self::due`] yields a map.
    pub fn next_request_at(&self) -> Option<BootTime> {
        self.offered.values().map(|offered| offered.next_request).min()
    }
}

/// The peer that this process has asked for each map. If several peers offer a map, one is asked at a time.
#[derive(Debug, Default)]
pub struct MapRequests {
    // The peer asked and the time of the request, by the map's owner.
    asked: BTreeMap<MemberId, (MemberId, BootTime)>,
}

impl MapRequests {
    /// Returns `true` if no request for the map of `owner` keeps `peer` from being asked.
    #[must_use]
    pub fn may_request(&self, now: BootTime, owner: MemberId, peer: MemberId) -> bool {
        self.asked.get(&owner).is_none_or(|(asked_peer, asked_at)| {
            now.since(*asked_at) >= if *asked_peer == peer { SAME_PEER_RETRY } else { DELIVERY_TIMEOUT }
        })
    }

    /// Returns `true` if `peer` may be asked for the map of `owner`, and records the request in that case.
    pub fn try_request(&mut self, now: BootTime, owner: MemberId, peer: MemberId) -> bool {
        if !self.may_request(now, owner, peer) {
            return false;
        }
        self.record(now, owner, peer);
        true
    }

    /// Notes that an owner has pushed changes of its map, which counts like a request to it. In a burst its next ones
    /// reach some peers first, and fetching them there would have both ends check each signature.
    pub fn on_pushed(&mut self, now: BootTime, owner: MemberId) {
        self.record(now, owner, owner);
    }

    fn record(&mut self, now: BootTime, owner: MemberId, peer: MemberId) {
        if self.asked.len() >= LIST_MAX {
            self.asked.retain(|_, (_, asked_at)| now.since(*asked_at) < SAME_PEER_RETRY);
        }
        self.asked.insert(owner, (peer, now));
    }

    /// Clears the request for a map that has arrived.
    pub fn on_delivered(&mut self, owner: MemberId) {
        self.asked.remove(&owner);
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    const OWNER: MemberId = MemberId(7);
    const A: MemberId = MemberId(1);
    const B: MemberId = MemberId(2);

    const fn ms(millis: u64) -> BootTime {
        BootTime(millis * 1_000)
    }

    /// Requests the due maps that `may_request` allows, and returns their owners.
    fn request_due(
        lazy_push: &mut LazyPush,
        now: BootTime,
        lacks: impl Fn(MemberId, MapVersion) -> bool,
        may_request: impl Fn(MemberId) -> bool,
    ) -> Vec<MemberId> {
        let mut due = Vec::new();
        lazy_push.due(now, lacks, &mut due);
        due.retain(|owner| may_request(*owner));
        lazy_push.record_requests(&due);
        due
    }

    fn map_version(version: u64) -> MapVersion {
        MapVersion { life: 1, version }
    }

    #[test]
    fn second_peer_is_asked_only_if_the_first_does_not_deliver() {
        let (mut a, mut b) = (LazyPush::default(), LazyPush::default());
        let requests = RefCell::new(MapRequests::default());
        let ask = |lazy_push: &mut LazyPush, now: BootTime, peer| {
            request_due(
                lazy_push,
                now,
                |_, _| true,
                |owner| requests.borrow_mut().try_request(now, owner, peer),
            )
        };
        // `a` and `b` are the connections to the peers `A` and `B`. `|_, _| true` means that the map is
        // lacking.
        a.on_offer(ms(0), vec![(OWNER, map_version(3))], |_, _| true);
        b.on_offer(ms(10), vec![(OWNER, map_version(3))], |_, _| true);
        assert_eq!(ask(&mut a, ms(10), A), [OWNER]);
        assert_eq!(ask(&mut b, ms(10), B), []);
        assert_eq!(b.next_request_at(), Some(ms(410)));
        assert_eq!(ask(&mut b, ms(410), B), [OWNER], "the first has had its time");
        assert_eq!(ask(&mut a, ms(420), A), []);
        // The map has arrived.
        assert_eq!(request_due(&mut a, ms(900), |_, _| false, |_| true), []);
        assert_eq!(a.next_request_at(), None);
    }

    #[test]
    fn undelivered_offer_is_given_up() {
        let mut lazy_push = LazyPush::default();
        lazy_push.on_offer(ms(0), vec![(OWNER, map_version(u64::MAX))], |_, _| true);
        let request_counts =
            (0..100).map(|step| request_due(&mut lazy_push, ms(step * 500), |_, _| true, |_| true).len());
        assert_eq!(request_counts.sum::<usize>(), TRIES_MAX as usize);
        assert_eq!(lazy_push.next_request_at(), None);
    }

    #[test]
    fn peer_that_never_delivers_does_not_block_other_peers() {
        let mut requests = MapRequests::default();
        assert!(requests.try_request(ms(0), OWNER, A));
        assert!(!requests.try_request(ms(399), OWNER, B));
        assert!(!requests.try_request(ms(400), OWNER, A), "others first");
        assert!(requests.try_request(ms(400), OWNER, B));
        requests.on_delivered(OWNER);
        assert!(requests.try_request(ms(401), OWNER, A));
    }

    #[test]
    fn request_is_served_once_from_the_requested_version() {
        let mut lazy_push = LazyPush::default();
        assert!(lazy_push.peer_versions().is_none(), "it has not said how far it is");
        lazy_push.on_offer(ms(0), vec![(OWNER, map_version(9))], |_, _| false);
        lazy_push.on_request(vec![(OWNER, map_version(2))]);
        assert_eq!(lazy_push.peer_versions().unwrap().of(OWNER), map_version(2));
        assert_eq!(lazy_push.take_wanted(), BTreeSet::from([OWNER]));
        assert!(lazy_push.take_wanted().is_empty());
        assert_eq!(request_due(&mut lazy_push, ms(0), |_, _| true, |_| true), [], "we had it");
    }

    #[test]
    fn map_is_fetched_from_others_only_once_its_owner_has_stopped_pushing() {
        let mut requests = MapRequests::default();
        requests.on_pushed(ms(0), OWNER);
        requests.on_pushed(ms(300), OWNER);
        assert!(!requests.try_request(ms(500), OWNER, A));
        assert!(requests.try_request(ms(700), OWNER, A));
    }
}
