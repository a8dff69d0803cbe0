//! Per-peer rate limit: a token bucket, so that a flooding peer is throttled without affecting the others.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use codeco_protocol::units::{BootTime, Micros};

/// A token bucket (Turner 1986): filled with `per_second` tokens each second, up to its capacity `depth`.
#[derive(Debug, Clone)]
pub(super) struct Budget {
    per_second: u64,
    depth: u64,
    left: u64,
    filled_at: BootTime,
    /// Total number of refusals.
    refused: u64,
}

impl Budget {
    /// Creates a full bucket.
    pub(super) fn new(per_second: u64, depth: u64, now: BootTime) -> Self {
        Self { per_second, depth, left: depth, filled_at: now, refused: 0 }
    }

    fn fill(&mut self, now: BootTime) {
        let gained = now.since(self.filled_at).0.saturating_mul(self.per_second) / 1_000_000;
        // Keep the old time until a whole token is gained, so that frequent calls do not round every gain to
        // zero.
        if gained > 0 {
            self.left = self.left.saturating_add(gained).min(self.depth);
            self.filled_at = now;
        }
    }

    /// Consumes `amount` tokens; returns `false` if there are too few.
    pub(super) fn try_consume(&mut self, now: BootTime, amount: u64) -> bool {
        self.fill(now);
        let enough = self.left >= amount;
        if enough {
            self.left -= amount;
        } else {
            self.refused = self.refused.saturating_add(1);
        }
        enough
    }

    /// Returns `true` if the last refusal was the 1st, 2nd, 4th, 8th and so on. Only these are reported
    /// during a flood.
    pub(super) fn should_report(&self) -> bool {
        self.refused.is_power_of_two()
    }

    /// Consumes `amount` tokens even if there are too few. Returns the time to wait in order to keep to the
    /// rate.
    pub(super) fn consume_or_delay(&mut self, now: BootTime, amount: u64) -> Option<Micros> {
        if self.try_consume(now, amount) {
            return None;
        }
        let deficit = amount.saturating_sub(self.left);
        self.left = 0;
        // The delay is capped at five seconds.
        Some(Micros((deficit.saturating_mul(1_000_000) / self.per_second.max(1)).min(5_000_000)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_budget_refuses_until_it_refills() {
        // 10 tokens per second, which is one every 100,000 µs, and a depth of 20.
        let mut budget = Budget::new(10, 20, BootTime(0));
        let taken = (0..100).filter(|_| budget.try_consume(BootTime(0), 1)).count();
        assert_eq!(taken, 20);
        assert!(!budget.try_consume(BootTime(99_000), 1), "not yet one more");
        assert!(budget.try_consume(BootTime(100_000), 1) && !budget.try_consume(BootTime(100_000), 1));
        assert_eq!(
            (0..100).filter(|_| budget.try_consume(BootTime(60_000_000), 1)).count(),
            20,
            "no more than its depth"
        );
        assert!(budget.try_consume(BootTime(60_100_000), 1), "steady takers lose nothing to rounding");
    }

    #[test]
    fn budget_delays_to_keep_the_rate() {
        // 1,000 tokens per second, and a depth of 1,000.
        let mut budget = Budget::new(1_000, 1_000, BootTime(0));
        assert_eq!(budget.consume_or_delay(BootTime(0), 1_000), None);
        assert_eq!(budget.consume_or_delay(BootTime(0), 500), Some(Micros(500_000)));
        assert!(budget.should_report());
    }
}
