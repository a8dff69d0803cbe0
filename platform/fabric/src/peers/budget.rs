//! Per-peer rate limit: a token bucket, so that a flooding peer is throttled without affecting the others.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use codeco_protocol::token_bucket::{Rate, TokenBucket};
use codeco_protocol::units::{BootTime, Micros};

/// Longest delay of a peer that exceeds its budget.
const DELAY_MAX: Micros = Micros::from_secs(5);

/// A token bucket that counts its refusals.
#[derive(Debug, Clone)]
pub(super) struct Budget {
    rate: Rate,
    bucket: TokenBucket,
    refused: u64,
}

impl Budget {
    /// Creates a full budget that gains `per_second` tokens each second, and holds up to `burst`.
    pub(super) fn new(per_second: u64, burst: u64) -> Self {
        Self { rate: Rate::per_second(per_second, burst), bucket: TokenBucket::default(), refused: 0 }
    }

    /// Consumes `amount` tokens; returns `false` if there are too few.
    pub(super) fn try_consume(&mut self, now: BootTime, amount: u64) -> bool {
        let is_enough = self.bucket.try_take(now, self.rate, amount);
        if !is_enough {
            self.refused = self.refused.saturating_add(1);
        }
        is_enough
    }

    /// Returns `true` if the last refusal was the 1st, 2nd, 4th, 8th and so on. Only these are reported
    /// during a flood.
    pub(super) fn should_report(&self) -> bool {
        self.refused.is_power_of_two()
    }

    /// Consumes `amount` tokens, or returns the time until they are earned. A caller that waits pays no
    /// tokens, so a flood passes at up to twice the rate.
    pub(super) fn consume_or_delay(&mut self, now: BootTime, amount: u64) -> Option<Micros> {
        if self.try_consume(now, amount) {
            return None;
        }
        Some(self.bucket.wait_for(now, self.rate, amount).min(DELAY_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_budget_refuses_until_it_refills() {
        // 10 tokens per second, which is one every 100,000 µs, and a depth of 20.
        let mut budget = Budget::new(10, 20);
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
        let mut budget = Budget::new(1_000, 1_000);
        assert_eq!(budget.consume_or_delay(BootTime(0), 1_000), None);
        assert_eq!(budget.consume_or_delay(BootTime(0), 500), Some(Micros(500_000)));
        assert!(budget.should_report());
    }
}
