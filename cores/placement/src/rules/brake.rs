//! The brake, which suspends failover when most members go missing at once, and a rate limiter for
//! destructive steps.
//!
//! A lead that loses most of its nodes at once, or a home that loses most of its clusters, may itself have
//! been cut off or paused. Even if it was not, moving everything to the few remaining members would overload
//! them, and as many copies would have to stop again when the others return. So no replica is moved off a
//! missing member until enough members are back or an operator declares them gone. Reachable members are
//! handled as usual.
//!
//! Small groups are exempt: with two members there is no way to know which one was cut off, and a small
//! cluster must still fail over.

use codeco_protocol::token_bucket::{Rate, TokenBucket};
use codeco_protocol::units::{BootTime, Micros};

/// Minimum number of members for the brake to apply.
pub const BRAKE_MEMBERS_MIN: usize = 3;
/// A member that has been missing this long while the brake was off is no longer counted, so that losses
/// spread over a long time do not engage the brake.
pub const BRAKE_WINDOW: Micros = Micros::from_secs(600);

/// The number of missing members, out of all counted members.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Missing {
    /// Members that have been silent for too long.
    pub silent: usize,
    /// All counted members.
    pub total: usize,
}

impl Missing {
    /// Returns `true` if more than half are missing and the group is large enough for the brake to apply.
    #[must_use]
    pub fn is_majority(self) -> bool {
        self.total >= BRAKE_MEMBERS_MIN && self.silent.saturating_mul(2) > self.total
    }
}

/// A state change of the brake.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BrakeChange {
    /// From now on, no replica is moved off a missing member.
    Engaged,
    /// Enough members have been back for long enough.
    Released,
}

/// Suspends failover while most members are missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Brake {
    engaged: Option<EngagedBrake>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct EngagedBrake {
    since: BootTime,
    missing: Missing,
    /// The time since which at most half of the members have been missing.
    recovering_since: Option<BootTime>,
}

impl Brake {
    /// Updates the brake with the current count of missing members.
    ///
    /// The brake engages only if `failover_due`: a replica is about to be moved off a missing member. It is
    /// released at once when no member is missing. Otherwise it is released after at most half have been
    /// missing for `settle`, because members do not all return at the same moment after a partition.
    pub fn update(
        &mut self,
        now: BootTime,
        missing: Missing,
        failover_due: bool,
        settle: Micros,
    ) -> Option<BrakeChange> {
        let Some(engaged) = &mut self.engaged else {
            if !(failover_due && missing.is_majority()) {
                return None;
            }
            self.engaged = Some(EngagedBrake { since: now, missing, recovering_since: None });
            return Some(BrakeChange::Engaged);
        };
        engaged.missing = missing;
        if missing.is_majority() {
            engaged.recovering_since = None;
            return None;
        }
        let recovering_since = *engaged.recovering_since.get_or_insert(now);
        if missing.silent > 0 && now.since(recovering_since) < settle {
            return None;
        }
        self.engaged = None;
        Some(BrakeChange::Released)
    }

    /// Releases the brake at an operator's request. Returns `false` if it was not engaged.
    pub fn release(&mut self) -> bool {
        self.engaged.take().is_some()
    }

    /// Returns `true` if the brake is engaged.
    #[must_use]
    pub fn is_engaged(&self) -> bool {
        self.engaged.is_some()
    }

    /// Returns the time the brake engaged and the current count of missing members, if it is engaged.
    #[must_use]
    pub fn engaged(&self) -> Option<(BootTime, Missing)> {
        self.engaged.map(|engaged| (engaged.since, engaged.missing))
    }
}

/// Maximum burst of steps, however long the limiter was idle.
pub const STEP_BURST: u64 = 32;
/// Time to earn one more step.
pub const STEP_PERIOD: Micros = Micros::from_millis(125);

/// Bounds the rate of destructive steps: [`STEP_BURST`] at once, then one every [`STEP_PERIOD`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct StepLimiter {
    bucket: TokenBucket,
}

impl StepLimiter {
    /// Consumes one step. Returns `false` if none is available now.
    pub fn try_step(&mut self, now: BootTime) -> bool {
        self.bucket.try_take(now, Rate::every(STEP_PERIOD, STEP_BURST), 1)
    }

    /// Consumes one step under a limit of `per_second` steps in any second, half of which may come in a
    /// burst. At least two per second are allowed. Returns `false` if no step is available now.
    pub fn try_step_within(&mut self, now: BootTime, per_second: u64) -> bool {
        let burst = (per_second / 2).max(1);
        // The rest of the second's steps, after the burst, are spread evenly.
        let period = Micros(Micros::from_secs(1).0.div_ceil(per_second.max(2) - burst));
        self.bucket.try_take(now, Rate::every(period, burst), 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SETTLE: Micros = Micros::from_secs(3);

    fn at(seconds: u64) -> BootTime {
        BootTime(0) + Micros::from_secs(seconds)
    }

    fn missing(silent: usize, total: usize) -> Missing {
        Missing { silent, total }
    }

    #[test]
    fn brake_engages_when_more_than_half_of_at_least_three_are_missing() {
        for (silent, total, engages) in [
            (1, 1, false),
            (1, 2, false),
            (2, 2, false),
            (1, 3, false),
            (2, 3, true),
            (2, 4, false),
            (3, 4, true),
        ] {
            // `true` means that a failover is due.
            let change = Brake::default().update(at(1), missing(silent, total), true, SETTLE);
            assert_eq!(change == Some(BrakeChange::Engaged), engages, "{silent} of {total}");
        }
        assert_eq!(Brake::default().update(at(1), missing(3, 4), false, SETTLE), None, "nothing is due");
    }

    #[test]
    fn brake_releases_after_enough_members_have_been_back_for_a_while() {
        let mut brake = Brake::default();
        brake.update(at(1), missing(3, 4), true, SETTLE);
        assert_eq!(brake.update(at(100), missing(3, 4), true, SETTLE), None, "time alone does not end it");
        assert_eq!(brake.update(at(101), missing(2, 4), true, SETTLE), None, "half is there, but only just");
        assert_eq!(brake.update(at(103), missing(3, 4), true, SETTLE), None, "and gone again");
        assert_eq!(brake.update(at(104), missing(2, 4), true, SETTLE), None, "counted anew");
        assert_eq!(brake.update(at(106), missing(1, 4), true, SETTLE), None);
        assert_eq!(brake.update(at(107), missing(1, 4), true, SETTLE), Some(BrakeChange::Released));
        assert!(!brake.is_engaged() && !brake.release());
    }

    #[test]
    fn brake_releases_at_once_when_no_member_is_missing() {
        let mut brake = Brake::default();
        brake.update(at(1), missing(3, 4), true, SETTLE);
        assert_eq!(brake.update(at(2), missing(1, 4), true, SETTLE), None);
        assert_eq!(brake.update(at(2), missing(0, 4), true, SETTLE), Some(BrakeChange::Released));
    }

    #[test]
    fn limiter_never_exceeds_its_limit_in_any_second() {
        for per_second in [2, 3, 10, 101, 1_000] {
            let mut rng = fastrand::Rng::with_seed(per_second);
            let (mut limiter, mut taken, mut now) = (StepLimiter::default(), Vec::new(), at(1));
            for _ in 0..20_000 {
                if limiter.try_step_within(now, per_second) {
                    taken.push(now);
                }
                // Requests come at the limit's rate on average.
                now = now + Micros(rng.u64(0..2_000_000 / per_second));
            }
            let limit = usize::try_from(per_second).unwrap();
            // Any `limit + 1` consecutive steps must span at least a second.
            let closest = taken.windows(limit + 1).map(|steps| steps[limit].since(steps[0]).0).min();
            assert!(closest > Some(999_999), "{per_second}: {closest:?}");
            // The limiter is not too strict: it allows more than a third of the limit.
            assert!(taken.len() as u64 > now.since(at(1)).0 / 1_000_000 * per_second / 3, "{per_second}");
        }
    }

    #[test]
    fn limiter_allows_a_burst_and_then_one_step_per_period() {
        let mut limiter = StepLimiter::default();
        let steps = |limiter: &mut StepLimiter, now| (0..1_000).take_while(|_| limiter.try_step(now)).count();
        assert_eq!(steps(&mut limiter, at(100)), 32);
        // One second earns eight steps of `STEP_PERIOD`.
        assert_eq!(steps(&mut limiter, at(101)), 8);
        assert_eq!(steps(&mut limiter, at(1_000)), 32, "what was not used is not saved up beyond a burst");
    }
}
