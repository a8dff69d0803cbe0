//! The token bucket behind rate limits (Turner 1986).
//!
//! A bucket stores only the time at which it is full again (the generic cell rate algorithm, ITU-T I.371). So
//! frequent callers lose no fraction of a token, and the rate may differ from one call to the next.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use crate::units::{BootTime, Micros};

/// Times are kept in picoseconds, because a byte on a fast link takes far less than a microsecond.
const PICOS_PER_MICRO: u64 = 1_000_000;
const PICOS_PER_SECOND: u64 = 1_000_000 * PICOS_PER_MICRO;

/// The speed at which a [`TokenBucket`] fills, and the number of tokens that it holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rate {
    period_picos: u64,
    burst: u64,
}

impl Rate {
    /// Returns the rate of one token every `period`, of which up to `burst` are saved.
    #[must_use]
    pub const fn every(period: Micros, burst: u64) -> Self {
        Self { period_picos: period.0.saturating_mul(PICOS_PER_MICRO), burst }
    }

    /// Returns the rate of `tokens` in a second, of which up to `burst` are saved.
    #[must_use]
    pub const fn per_second(tokens: u64, burst: u64) -> Self {
        let period_picos = match PICOS_PER_SECOND.checked_div(tokens) {
            Some(period_picos) => period_picos,
            None => u64::MAX,
        };
        Self { period_picos, burst }
    }

    fn picos_for(self, tokens: u64) -> u128 {
        u128::from(self.period_picos) * u128::from(tokens)
    }
}

/// A token bucket. It is full at first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct TokenBucket {
    full_at_picos: u128,
}

impl TokenBucket {
    /// Returns `true` if the bucket holds `tokens`.
    #[must_use]
    pub fn holds(&self, now: BootTime, rate: Rate, tokens: u64) -> bool {
        self.shortfall_picos(now, rate, tokens) == 0
    }

    /// Returns the time until `tokens` are earned; zero if the bucket holds them.
    #[must_use]
    pub fn wait_for(&self, now: BootTime, rate: Rate, tokens: u64) -> Micros {
        let micros = self.shortfall_picos(now, rate, tokens).div_ceil(PICOS_PER_MICRO.into());
        Micros(u64::try_from(micros).unwrap_or(u64::MAX))
    }

    /// Takes `tokens`. Those that the bucket lacks are a debt, which delays later takers.
    pub fn take(&mut self, now: BootTime, rate: Rate, tokens: u64) {
        self.full_at_picos = self.full_at_picos.max(picos(now)).saturating_add(rate.picos_for(tokens));
    }

    /// Takes `tokens` if the bucket holds them. Otherwise returns `false` and takes none.
    pub fn try_take(&mut self, now: BootTime, rate: Rate, tokens: u64) -> bool {
        let is_enough = self.holds(now, rate, tokens);
        if is_enough {
            self.take(now, rate, tokens);
        }
        is_enough
    }

    fn shortfall_picos(&self, now: BootTime, rate: Rate, tokens: u64) -> u128 {
        let spent = self.full_at_picos.saturating_sub(picos(now));
        spent.saturating_add(rate.picos_for(tokens)).saturating_sub(rate.picos_for(rate.burst))
    }
}

fn picos(at: BootTime) -> u128 {
    u128::from(at.0) * u128::from(PICOS_PER_MICRO)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEN_A_SECOND: Rate = Rate::per_second(10, 20);

    fn drain(bucket: &mut TokenBucket, now: BootTime, rate: Rate) -> usize {
        (0..1_000).filter(|_| bucket.try_take(now, rate, 1)).count()
    }

    #[test]
    fn bucket_gives_its_burst_then_its_rate_and_saves_no_more_than_its_burst() {
        let mut bucket = TokenBucket::default();
        assert_eq!(drain(&mut bucket, BootTime(0), TEN_A_SECOND), 20);
        assert_eq!(drain(&mut bucket, BootTime(99_999), TEN_A_SECOND), 0);
        assert_eq!(drain(&mut bucket, BootTime(100_000), TEN_A_SECOND), 1);
        assert_eq!(drain(&mut bucket, BootTime(60_000_000), TEN_A_SECOND), 20);
    }

    #[test]
    fn calls_between_two_tokens_lose_no_fraction() {
        let mut bucket = TokenBucket::default();
        let taken: usize =
            (0..=100).map(|call| drain(&mut bucket, BootTime(call * 70_000), TEN_A_SECOND)).sum();
        assert_eq!(taken, 20 + 70, "the burst, and seven seconds");
    }

    #[test]
    fn rate_of_many_tokens_in_a_microsecond_is_kept() {
        let gigabit = Rate::per_second(125_000_000, 500_000_000);
        let mut bucket = TokenBucket::default();
        assert!(bucket.try_take(BootTime(0), gigabit, 500_000_000));
        assert!(bucket.holds(BootTime(1), gigabit, 125));
        assert!(!bucket.holds(BootTime(1), gigabit, 126));
        assert_eq!(bucket.wait_for(BootTime(1), gigabit, 126), Micros(1), "a wait is rounded up");
    }

    #[test]
    fn debt_delays_later_takers() {
        let rate = Rate::every(Micros(100), 2);
        let mut bucket = TokenBucket::default();
        assert_eq!(bucket.wait_for(BootTime(0), rate, 2), Micros::ZERO);
        bucket.take(BootTime(0), rate, 5);
        assert_eq!(bucket.wait_for(BootTime(50), rate, 1), Micros(350));
    }

    #[test]
    fn extreme_rates_and_amounts_do_not_overflow() {
        let mut bucket = TokenBucket::default();
        assert!(!bucket.holds(BootTime(u64::MAX), Rate::per_second(0, 0), 1));
        let slowest = Rate::every(Micros(u64::MAX), 1);
        bucket.take(BootTime(u64::MAX), slowest, u64::MAX);
        assert_eq!(bucket.wait_for(BootTime(0), slowest, u64::MAX), Micros(u64::MAX));
    }
}
