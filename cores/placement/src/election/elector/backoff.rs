//! Election back-off: longer waits after terms that follow each other quickly.
//!
//! If CPUs or links are saturated, voters answer later than their leases allow. The lead then steps down
//! although no member has failed, all nodes must report again, and that load causes the next election. So
//! after short-lived terms, voters wait longer before they run for election and a lead waits longer for
//! answers (binary exponential back-off, Metcalfe and Boggs, CACM 1976). A single failure causes no extra
//! delay.
//!
//! While many members start, saturation is certain. The longest waits then apply from the first term on.

use codeco_protocol::units::{BootTime, Micros};

/// A term counts as stable once it has lasted this many voter leases. A voter lease is the time for which one
/// vote binds the voter.
const STABLE_TERM_LEASES: u64 = 20;
/// Maximum number of times the wait is doubled.
const DOUBLINGS_MAX: u32 = 4;

/// Number of voter leases for which a late lead is tolerated in a crowd.
pub(super) const CROWD_LEASES: u64 = 1 << DOUBLINGS_MAX;

/// Tracks short-lived terms to compute the back-off factor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct ElectionBackoff {
    /// Number of consecutive terms that ended before they became stable.
    short_terms: u32,
    /// Start of the last term in which this member took part.
    term_started: Option<BootTime>,
}

impl ElectionBackoff {
    /// Records a vote for a new term.
    /// - `lease_end` counts as the end of the previous term: the last lease granted to its lead ends then.
    /// - `lease` is the length of a voter's lease, the unit in which a term is measured.
    pub(super) fn on_term_start(&mut self, now: BootTime, lease_end: BootTime, lease: Micros) {
        let was_short = self.term_started.is_some() && !self.is_stable(lease_end, lease);
        self.short_terms = if was_short { self.short_terms.saturating_add(1) } else { 0 };
        self.term_started = Some(now);
    }

    /// Records the end of a term whose lead had a lease until `lease_end`. A stable term resets the back-off.
    pub(super) fn on_term_end(&mut self, lease_end: BootTime, lease: Micros) {
        if self.is_stable(lease_end, lease) {
            *self = Self::default();
        }
    }

    /// Returns the multiplier for waits, given that the last lead had a lease until `lease_end`.
    pub(super) fn factor(&self, lease_end: BootTime, lease: Micros) -> u64 {
        if self.is_stable(lease_end, lease) {
            1
        } else {
            // The first short term does not count; each further one doubles the factor.
            1 << self.short_terms.saturating_sub(1).min(DOUBLINGS_MAX)
        }
    }

    /// Returns `true` if the last term, measured up to `lease_end`, lasted long enough, or if there was none.
    fn is_stable(&self, lease_end: BootTime, lease: Micros) -> bool {
        self.term_started
            .is_none_or(|began| lease_end.since(began).0 >= lease.0.saturating_mul(STABLE_TERM_LEASES))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Micros = Micros(100);

    #[test]
    fn backoff_grows_with_short_terms_and_resets_after_a_stable_one() {
        let mut backoff = ElectionBackoff::default();
        let (mut factors, mut lease_end) = (Vec::new(), BootTime(0));
        // Eight terms start 200 leases apart, and each lasts half a lease.
        for n in 0..8 {
            // The time without a lead between terms does not matter.
            let now = BootTime(1_000 + n * 200 * LEASE.0);
            backoff.on_term_start(now, lease_end, LEASE);
            lease_end = now + Micros(50);
            factors.push(backoff.factor(lease_end, LEASE));
        }
        assert_eq!(factors, [1, 1, 2, 4, 8, 16, 16, 16], "one failure is nothing unusual");
        let later = lease_end + Micros(LEASE.0 * STABLE_TERM_LEASES);
        assert_eq!(backoff.factor(later, LEASE), 1, "the term is stable");
        backoff.on_term_start(later, later, LEASE);
        // The term that began at `later` lasts one lease: a first short term, which does not count.
        backoff.on_term_start(later + Micros(200), later + Micros(100), LEASE);
        assert_eq!(backoff.factor(later + Micros(250), LEASE), 1, "the back-off was reset");
    }

    #[test]
    fn backoff_resets_when_the_lead_of_a_stable_term_steps_down() {
        let mut backoff = ElectionBackoff::default();
        // Eight short terms; the last one starts at 2,400.
        (0..8).for_each(|n| backoff.on_term_start(BootTime(1_000 + n * 200), BootTime(0), LEASE));
        let mut after_short_term = backoff;
        after_short_term.on_term_end(BootTime(2_500), LEASE);
        assert_eq!(after_short_term, backoff);
        backoff.on_term_end(BootTime(2_400) + Micros(LEASE.0 * STABLE_TERM_LEASES), LEASE);
        // A lead that steps down releases its own vote, so its `lease_end` is back at `BootTime(0)`. The term
        // would then look short, had `on_term_end` not reset the back-off.
        assert_eq!(backoff.factor(BootTime(0), LEASE), 1);
    }
}
