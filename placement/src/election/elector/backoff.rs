//! Election back-off: longer waits after terms that follow each other quickly.
//!
//! If CPUs or links are saturated, voters answer later than their leases allow. The lead then steps down
//! although no member has failed, all nodes must report again, and that load causes the next election. So
//! after short-lived terms, voters wait longer before they run for election and a lead waits longer for
//! answers (binary exponential back-off, Metcalfe and Boggs, CACM 1976). A single failure causes no extra
//! delay.

use codeco_protocol::units::{BootTime, Micros};

/// A term that lasts this many voter leases counts as stable.
const STABLE_TERM_LEASES: u64 = 20;
/// Maximum number of times the wait is doubled.
const DOUBLINGS_MAX: u32 = 4;

/// Tracks short-lived terms to compute the back-off factor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct ElectionBackoff {
    /// Number of consecutive terms that ended before they became stable.
    short_terms: u32,
    /// Start of the last term in which this member took part.
    term_started: Option<BootTime>,
}

impl ElectionBackoff {
    /// Records a vote for a new term. `served` is the end of the last lease granted to the previous lead;
    /// `lease` is a voter's lease.
    pub(super) fn on_term_start(&mut self, now: BootTime, served: BootTime, lease: Micros) {
        let hasty = self.term_started.is_some() && !self.is_stable(served, lease);
        self.short_terms = if hasty { self.short_terms.saturating_add(1) } else { 0 };
        self.term_started = Some(now);
    }

    /// Records the end of a term whose lead had a lease until `served`. A stable term resets the back-off.
    pub(super) fn on_term_end(&mut self, served: BootTime, lease: Micros) {
        if self.is_stable(served, lease) {
            *self = Self::default();
        }
    }

    /// Returns the multiplier for waits, given that the last lead had a lease until `served`.
    pub(super) fn factor(&self, served: BootTime, lease: Micros) -> u64 {
        if self.is_stable(served, lease) {
            1
        } else {
            1 << self.short_terms.saturating_sub(1).min(DOUBLINGS_MAX)
        }
    }

    fn is_stable(&self, served: BootTime, lease: Micros) -> bool {
        self.term_started
            .is_none_or(|began| served.since(began).0 >= lease.0.saturating_mul(STABLE_TERM_LEASES))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Micros = Micros(100);

    #[test]
    fn unrest_grows_with_terms_that_follow_each_other_quickly_and_ends_with_one_that_lasts() {
        let mut unrest = ElectionBackoff::default();
        let (mut factors, mut served) = (Vec::new(), BootTime(0));
        for n in 0..8 {
            // The time without a lead between terms does not matter.
            let now = BootTime(1_000 + n * 200 * LEASE.0);
            unrest.on_term_start(now, served, LEASE);
            served = now + Micros(50);
            factors.push(unrest.factor(served, LEASE));
        }
        assert_eq!(factors, [1, 1, 2, 4, 8, 16, 16, 16], "one failure is nothing unusual");
        let later = served + Micros(LEASE.0 * STABLE_TERM_LEASES);
        assert_eq!(unrest.factor(later, LEASE), 1, "the term has lasted");
        unrest.on_term_start(later, later, LEASE);
        unrest.on_term_start(later + Micros(200), later + Micros(100), LEASE);
        assert_eq!(unrest.factor(later + Micros(250), LEASE), 1, "it begins anew");
    }

    #[test]
    fn unrest_before_a_term_that_lasted_does_not_slow_down_the_lead_that_has_left_it() {
        let mut unrest = ElectionBackoff::default();
        (0..8).for_each(|n| unrest.on_term_start(BootTime(1_000 + n * 200), BootTime(0), LEASE));
        let mut hasty = unrest;
        hasty.on_term_end(BootTime(2_500), LEASE);
        assert_eq!(hasty, unrest);
        unrest.on_term_end(BootTime(2_400) + Micros(LEASE.0 * STABLE_TERM_LEASES), LEASE);
        // A lead that steps down releases its own vote, so it appears never to have granted a lease.
        assert_eq!(unrest.factor(BootTime(0), LEASE), 1);
    }
}
