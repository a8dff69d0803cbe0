//! A *crowd*: many members of a cluster that have just started, as after a power cut.
//!
//! Each member would tell every neighbour of each arrival at once, and fetch and verify the facts of all others.
//! That work grows with the square of the cluster, and starves the few messages that make a node ready. So in a
//! crowd all gossip that is not urgent leaves once a second, and unknown members' facts are fetched slowly.

use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{BootTime, Micros, WallTime};

/// Number of young members above which they are a crowd.
const YOUNG_MAX: usize = 16;
/// Age up to which a member is young, in milliseconds.
const YOUNG_FOR_MS: u64 = 25_000;
/// Interval between the rounds of gossip.
const ROUND: Micros = Micros::from_secs(1);
/// Number of rounds over which the first fetches of all members' facts are spread.
const FETCH_ROUNDS: usize = 25;

/// The crowd, as one member sees it.
#[derive(Debug, Default)]
pub struct Crowd {
    /// The number of young members, if they are a crowd.
    size: Option<usize>,
    /// The offset of this member's rounds, so that not all members send at once.
    phase: u64,
    /// The current round, and the first fetches in it.
    fetches: (BootTime, usize),
}

impl Crowd {
    /// Creates the state of the member `own`.
    #[must_use]
    pub fn new(own: MemberId) -> Self {
        Self { phase: u64::try_from(own.0 % u128::from(ROUND.0)).unwrap_or(0), ..Self::default() }
    }

    /// Counts the young among the members that began their lives at `starts`. Returns `true` for a crowd.
    pub fn observe(&mut self, now: WallTime, starts: impl Iterator<Item = u64>) -> bool {
        let young = starts.filter(|started| started.abs_diff(now.0) < YOUNG_FOR_MS).count();
        self.size = (young > YOUNG_MAX).then_some(young);
        self.size.is_some()
    }

    /// Returns the time of the next round; `None` without a crowd.
    #[must_use]
    pub fn next_round(&self, now: BootTime) -> Option<BootTime> {
        self.size.map(|_| now + Micros(ROUND.0 - (now.0 + self.phase) % ROUND.0))
    }

    /// Returns `true` if the facts of an unknown member may be fetched now, and counts that.
    pub fn try_fetch(&mut self, now: BootTime) -> bool {
        let (Some(size), Some(round)) = (self.size, self.next_round(now)) else { return true };
        let count = if self.fetches.0 == round { self.fetches.1 } else { 0 };
        self.fetches = (round, count + 1);
        count < size.div_ceil(FETCH_ROUNDS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_many_young_members_slow_down_fetches_and_only_while_they_are_young() {
        let mut crowd = Crowd::new(MemberId(7));
        let fetched = |crowd: &mut Crowd, at| (0..100).filter(|_| crowd.try_fetch(BootTime(at))).count();
        let (old, young) = (std::iter::repeat_n(0, 100), std::iter::repeat_n(100_000, 100));
        assert!(!crowd.observe(WallTime(101_000), old.chain(young.clone().take(16))));
        assert_eq!((fetched(&mut crowd, 0), crowd.next_round(BootTime(0))), (100, None));
        assert!(crowd.observe(WallTime(101_000), young.clone()));
        assert_eq!([0, 500_000, 1_000_000].map(|at| fetched(&mut crowd, at)), [4, 0, 4]);
        assert!(!crowd.observe(WallTime(125_000), young));
    }
}
