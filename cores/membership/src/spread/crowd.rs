//! A *crowd*: many members of a cluster that have just started, as after a power cut.
//!
//! Each member would tell every neighbour of each arrival at once, and fetch and verify the facts of all others.
//! That work grows with the square of the cluster, and starves the few messages that make a node ready. So in a
//! crowd all gossip that is not urgent leaves once a second. Other members' facts are fetched slowly, and only
//! after the arrivals have paused and the ring has made its connections.

use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{BootTime, Micros, WallTime};

/// Number of young members above which they are a crowd.
const YOUNG_MAX: usize = 16;
/// Age up to which a member is young, in milliseconds.
pub(crate) const YOUNG_FOR_MS: u64 = 25_000;
/// Time after its start for which a member that has yet to hear of many others takes them for a crowd.
const UNSURE_FOR: Micros = Micros::from_secs(10);
/// Interval between the rounds of gossip.
const ROUND: Micros = Micros::from_secs(1);
/// Number of rounds over which the fetches of all members' facts are spread.
const FETCH_ROUNDS: usize = 17;
/// Time from the last arrival until those fetches begin.
const FETCH_AFTER: Micros = Micros::from_secs(10);
/// Time from the start of a crowd until they begin although members still arrive.
const FETCH_AFTER_MAX: Micros = Micros::from_secs(30);
/// Time from the last arrival until a crowd without young members ends although fetches still wait.
const LASTS_MAX: Micros = Micros::from_secs(60);

/// The crowd, as one member sees it.
#[derive(Debug, Default)]
pub struct Crowd {
    /// The highest number of young members, while the crowd lasts.
    size: Option<usize>,
    /// The offset of this member's rounds, so that not all members send at once.
    phase: u64,
    /// True while this member has just started and cannot tell yet whether there is a crowd.
    is_unsure: bool,
    // The times at which this member started, the crowd began, and the crowd last grew.
    started: BootTime,
    began: BootTime,
    last_arrival: BootTime,
    /// The current round, and the fetches in it.
    fetches: (BootTime, usize),
    /// The last round in which a fetch had to wait.
    deferred_in: BootTime,
}

impl Crowd {
    /// Creates the state of the member `own`, which starts now.
    #[must_use]
    pub fn new(own: MemberId, now: BootTime) -> Self {
        let phase = u64::try_from(own.0 % u128::from(ROUND.0)).unwrap_or(0);
        Self { phase, started: now, ..Self::default() }
    }

    /// Counts the young among the members that began their lives at `starts`. `unheard` is the number of
    /// members known by their address only. Returns `true` if there is a crowd, or may be one.
    ///
    /// A crowd lasts until its fetches are done, or the rest would come at once.
    pub fn observe(
        &mut self,
        (now, wall): (BootTime, WallTime),
        starts: impl Iterator<Item = u64>,
        unheard: usize,
    ) -> bool {
        let young = starts.filter(|started| started.abs_diff(wall.0) < YOUNG_FOR_MS).count();
        let is_fetching = now <= self.deferred_in + ROUND + ROUND && now < self.last_arrival + LASTS_MAX;
        if young > self.size.unwrap_or(YOUNG_MAX) {
            self.began = if self.size.is_some() { self.began } else { now };
            (self.size, self.last_arrival) = (Some(young), now);
        } else if young <= YOUNG_MAX && !is_fetching {
            self.size = None;
        }
        self.is_unsure = unheard > YOUNG_MAX && now < self.started + UNSURE_FOR;
        self.is_possible()
    }

    /// Returns `true` if there is a crowd, or may be one.
    #[must_use]
    pub fn is_possible(&self) -> bool {
        self.size.is_some() || self.is_unsure
    }

    /// Returns the time of the next round; `None` without a crowd.
    #[must_use]
    pub fn next_round(&self, now: BootTime) -> Option<BootTime> {
        self.size.map(|_| now + Micros(ROUND.0 - (now.0 + self.phase) % ROUND.0))
    }

    /// Returns `true` if another member's facts may be fetched now, and counts that.
    pub fn try_fetch(&mut self, now: BootTime) -> bool {
        let (Some(size), Some(round)) = (self.size, self.next_round(now)) else { return !self.is_unsure };
        let count = if self.fetches.0 == round { self.fetches.1 } else { 0 };
        self.fetches = (round, count + 1);
        let has_begun = now >= (self.last_arrival + FETCH_AFTER).min(self.began + FETCH_AFTER_MAX);
        let may_fetch = has_begun && count < size.div_ceil(FETCH_ROUNDS);
        if !may_fetch {
            self.deferred_in = round;
        }
        may_fetch
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(seconds: u64) -> BootTime {
        BootTime(seconds * 1_000_000)
    }

    /// Shows the crowd `alive` members that began their lives at second 0.
    fn observe(crowd: &mut Crowd, second: u64, alive: usize, unheard: usize) -> bool {
        let now = (at(second), WallTime(100_000 + second * 1_000));
        crowd.observe(now, std::iter::repeat_n(100_000, alive), unheard)
    }

    fn fetched(crowd: &mut Crowd, second: u64) -> usize {
        (0..100).filter(|_| crowd.try_fetch(at(second))).count()
    }

    #[test]
    fn few_young_members_and_many_old_ones_are_no_crowd() {
        let mut crowd = Crowd::new(MemberId(7), at(0));
        assert!(!observe(&mut crowd, 1, 16, 0) && !observe(&mut crowd, 25, 100, 0));
        assert_eq!((fetched(&mut crowd, 25), crowd.next_round(at(25))), (100, None));
    }

    #[test]
    fn starting_member_fetches_nothing_until_it_has_heard_of_the_others_or_given_up() {
        let mut crowd = Crowd::new(MemberId(7), at(30));
        assert!(observe(&mut crowd, 30, 1, 99));
        assert_eq!(fetched(&mut crowd, 30), 0);
        assert!(!observe(&mut crowd, 31, 100, 0) && !observe(&mut crowd, 40, 50, 50));
        assert_eq!(fetched(&mut crowd, 40), 100);
    }

    #[test]
    fn crowd_fetches_slowly_after_the_arrivals_and_lasts_until_that_is_done() {
        let mut crowd = Crowd::new(MemberId(7), at(0));
        assert!(observe(&mut crowd, 1, 50, 0) && observe(&mut crowd, 4, 100, 0));
        assert_eq!([13, 14, 14, 15, 25].map(|second| fetched(&mut crowd, second)), [0, 6, 0, 6, 6]);
        assert_eq!([26, 29].map(|second| observe(&mut crowd, second, 100, 0)), [true, false]);
    }

    #[test]
    fn crowd_ends_although_a_busy_cluster_always_has_more_to_fetch() {
        let mut crowd = Crowd::new(MemberId(7), at(0));
        let lasts = (4..100).take_while(|second| {
            fetched(&mut crowd, *second);
            observe(&mut crowd, *second, 100, 0)
        });
        assert_eq!(lasts.count(), 60);
    }
}
