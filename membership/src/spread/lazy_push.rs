//! Lazy push of other members' fact maps over one connection.
//!
//! In a large cluster, each member would receive each change over every one of its connections. So only the
//! version of a map is announced on all connections. The map itself is requested from one peer that offered
//! it, and from the next if that peer does not deliver (Leitão, Pereira, Rodrigues, «Epidemic Broadcast
//! Trees», SRDS 2007). An owner pushes its own changes eagerly to all its peers.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::gossip::{LIST_MAX, MapVersion};
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{BootTime, Micros};

/// Time that a peer gets to deliver a requested map before another peer is asked.
const DELIVERS_WITHIN: Micros = Micros::from_millis(400);
/// Time before a peer that failed to deliver is asked again, so that other peers with the same map get their
/// turn.
const AGAIN_AFTER: Micros = Micros::from_secs(2);
/// Maximum number of requests for one offer. The offer is repeated at the next change and on the next
/// connection.
const TRIES_MAX: u32 = 4;

/// A map version that the peer has offered and this member lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct PendingOffer {
    mark: MapVersion,
    tries: u32,
    next: BootTime,
}

/// The lazy-push state of one connection.
#[derive(Debug, Default)]
pub struct LazyPush {
    /// The version of each map that the peer has or was offered; `None` until the peer has sent its versions.
    peer_marks: Option<BTreeMap<MemberId, MapVersion>>,
    /// Maps that the peer has requested and that have not been sent yet.
    wanted: BTreeSet<MemberId>,
    offered: BTreeMap<MemberId, PendingOffer>,
}

impl LazyPush {
    /// Returns the peer's version of each map; `None` until the peer has sent its versions.
    pub fn peer_marks(&self) -> Option<&BTreeMap<MemberId, MapVersion>> {
        self.peer_marks.as_ref()
    }

    /// Records that the peer has these versions.
    pub fn record_peer_marks(&mut self, marks: impl IntoIterator<Item = (MemberId, MapVersion)>) {
        let known = self.peer_marks.get_or_insert_default();
        for (owner, mark) in marks {
            if known.len() < LIST_MAX || known.contains_key(&owner) {
                known.insert(owner, mark);
            }
        }
    }

    /// Handles the peer's offer of these versions. `lacks` returns `true` for those that this member needs.
    pub fn on_offer(
        &mut self,
        now: BootTime,
        marks: Vec<(MemberId, MapVersion)>,
        lacks: impl Fn(MemberId, MapVersion) -> bool,
    ) {
        for (owner, mark) in &marks {
            if lacks(*owner, *mark) && (self.offered.len() < LIST_MAX || self.offered.contains_key(owner)) {
                let offered = PendingOffer { mark: *mark, tries: 0, next: now };
                self.offered.entry(*owner).and_modify(|known| known.mark = *mark).or_insert(offered);
            }
        }
        self.record_peer_marks(marks);
    }

    /// Handles the peer's request for these maps, each from the given version on.
    pub fn on_request(&mut self, marks: Vec<(MemberId, MapVersion)>) {
        self.wanted.extend(marks.iter().map(|(owner, _)| *owner));
        self.record_peer_marks(marks);
    }

    /// Takes the set of maps that the peer has requested.
    pub fn take_wanted(&mut self) -> BTreeSet<MemberId> {
        std::mem::take(&mut self.wanted)
    }

    /// Appends to `due` the offered maps that may be requested now; the caller reports its requests with
    /// [`Self::asked`]. `lacks` returns `true` if an offered version is still needed.
    pub fn due(
        &mut self,
        now: BootTime,
        lacks: impl Fn(MemberId, MapVersion) -> bool,
        due: &mut Vec<MemberId>,
    ) {
        self.offered.retain(|owner, offered| {
            if !lacks(*owner, offered.mark) || offered.tries >= TRIES_MAX {
                return false;
            }
            if offered.next <= now {
                due.push(*owner);
                offered.next = now + DELIVERS_WITHIN;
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
    pub fn next_ask(&self) -> Option<BootTime> {
        self.offered.values().map(|offered| offered.next).min()
    }
}

/// The peer that this process has asked for each map. If several peers offer a map, one is asked at a time.
#[derive(Debug, Default)]
pub struct MapRequests {
    asked: BTreeMap<MemberId, (MemberId, BootTime)>,
}

impl MapRequests {
    /// Returns `true` if `peer` may be asked for the map of `owner`, and records the request in that case.
    pub fn try_request(&mut self, now: BootTime, owner: MemberId, peer: MemberId) -> bool {
        if let Some((asked, at)) = self.asked.get(&owner) {
            let patience = if *asked == peer { AGAIN_AFTER } else { DELIVERS_WITHIN };
            if now.since(*at) < patience {
                return false;
            }
        }
        if self.asked.len() >= LIST_MAX {
            self.asked.retain(|_, (_, at)| now.since(*at) < AGAIN_AFTER);
        }
        self.asked.insert(owner, (peer, now));
        true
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

    fn asks(
        lazy_push: &mut LazyPush,
        now: BootTime,
        lacks: impl Fn(MemberId, MapVersion) -> bool,
        may: impl Fn(MemberId) -> bool,
    ) -> Vec<MemberId> {
        let mut due = Vec::new();
        lazy_push.due(now, lacks, &mut due);
        due.retain(|owner| may(*owner));
        lazy_push.record_requests(&due);
        due
    }

    fn mark(version: u64) -> MapVersion {
        MapVersion { incarnation: 1, version }
    }

    #[test]
    fn map_offered_by_two_is_asked_for_of_one_and_of_the_other_only_if_that_one_does_not_deliver() {
        let (mut a, mut b) = (LazyPush::default(), LazyPush::default());
        let asking = RefCell::new(MapRequests::default());
        let ask = |passing: &mut LazyPush, now: BootTime, peer| {
            asks(passing, now, |_, _| true, |owner| asking.borrow_mut().try_request(now, owner, peer))
        };
        a.on_offer(ms(0), vec![(OWNER, mark(3))], |_, _| true);
        b.on_offer(ms(10), vec![(OWNER, mark(3))], |_, _| true);
        assert_eq!(ask(&mut a, ms(10), A), [OWNER]);
        assert_eq!(ask(&mut b, ms(10), B), []);
        assert_eq!(b.next_ask(), Some(ms(410)));
        assert_eq!(ask(&mut b, ms(410), B), [OWNER], "the first has had its time");
        assert_eq!(ask(&mut a, ms(420), A), []);
        // The map has arrived.
        assert_eq!(asks(&mut a, ms(900), |_, _| false, |_| true), []);
        assert_eq!(a.next_ask(), None);
    }

    #[test]
    fn offer_that_is_never_kept_is_given_up() {
        let mut passing = LazyPush::default();
        passing.on_offer(ms(0), vec![(OWNER, mark(u64::MAX))], |_, _| true);
        let asks = (0..100).map(|step| asks(&mut passing, ms(step * 500), |_, _| true, |_| true).len());
        assert_eq!(asks.sum::<usize>(), TRIES_MAX as usize);
        assert_eq!(passing.next_ask(), None);
    }

    #[test]
    fn one_that_offers_and_does_not_deliver_cannot_keep_others_from_being_asked() {
        let mut asking = MapRequests::default();
        assert!(asking.try_request(ms(0), OWNER, A));
        assert!(!asking.try_request(ms(399), OWNER, B));
        assert!(!asking.try_request(ms(400), OWNER, A), "others first");
        assert!(asking.try_request(ms(400), OWNER, B));
        asking.on_delivered(OWNER);
        assert!(asking.try_request(ms(401), OWNER, A));
    }

    #[test]
    fn asker_is_sent_once_what_it_asked_for_from_where_it_is() {
        let mut passing = LazyPush::default();
        assert!(passing.peer_marks().is_none(), "it has not said how far it is");
        passing.on_offer(ms(0), vec![(OWNER, mark(9))], |_, _| false);
        passing.on_request(vec![(OWNER, mark(2))]);
        assert_eq!(passing.peer_marks().unwrap()[&OWNER], mark(2));
        assert_eq!(passing.take_wanted(), BTreeSet::from([OWNER]));
        assert!(passing.take_wanted().is_empty());
        assert_eq!(asks(&mut passing, ms(0), |_, _| true, |_| true), [], "we had it");
    }
}
