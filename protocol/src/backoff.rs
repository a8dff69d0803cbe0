//! Exponential back-off. The caller waits, and supplies the random numbers.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::time::Duration;

use crate::units::Micros;

/// A delay that doubles from `first` up to `max`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backoff {
    /// The shortest delay.
    pub first: Micros,
    /// The longest delay. It also caps `first`.
    pub max: Micros,
}

impl Backoff {
    /// Returns the back-off that doubles `first` at most `doublings` times.
    #[must_use]
    pub const fn with_doublings(first: Micros, doublings: u32) -> Self {
        Self { first, max: doubled(first, doublings) }
    }

    /// Returns the delay that follows `earlier` delays.
    #[must_use]
    pub fn delay(self, earlier: u32) -> Micros {
        doubled(self.first, earlier).min(self.max)
    }

    /// Returns the delay that follows `previous`, which is zero before the first.
    #[must_use]
    pub fn after(self, previous: Micros) -> Micros {
        doubled(previous, 1).max(self.first).min(self.max)
    }
}

const fn doubled(span: Micros, times: u32) -> Micros {
    Micros(span.0.saturating_mul(2_u64.saturating_pow(times)))
}

/// A [`Backoff`] that counts the failures since the last success.
#[derive(Debug, Clone)]
pub struct Retries {
    backoff: Backoff,
    failures: u32,
}

impl Retries {
    /// Starts without failures.
    #[must_use]
    pub const fn new(backoff: Backoff) -> Self {
        Self { backoff, failures: 0 }
    }

    /// Records a failure and returns the time to wait before the next attempt.
    pub fn next_wait(&mut self) -> Duration {
        let delay = self.backoff.delay(self.failures);
        self.failures = self.failures.saturating_add(1);
        delay.to_duration()
    }

    /// Like [`Self::next_wait`], but uniform between zero and that time. Such full jitter spreads a thundering
    /// herd best for the same load (Brooker, «Exponential Backoff and Jitter», AWS, 2015).
    pub fn next_random_wait(&mut self, random: &mut fastrand::Rng) -> Duration {
        self.next_wait().mul_f64(random.f64())
    }

    /// Records a success, so that the next wait is short again.
    pub fn reset(&mut self) {
        self.failures = 0;
    }

    /// Returns the number of failures since the last success.
    #[must_use]
    pub fn failures(&self) -> u32 {
        self.failures
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BACKOFF: Backoff = Backoff { first: Micros(100), max: Micros(500) };

    #[test]
    fn delay_doubles_up_to_the_maximum() {
        let delays = [0, 1, 2, 3, 63, 64, u32::MAX].map(|earlier| BACKOFF.delay(earlier).0);
        assert_eq!(delays, [100, 200, 400, 500, 500, 500, 500]);
        let delays = [0, 100, 200, 400, u64::MAX].map(|previous| BACKOFF.after(Micros(previous)).0);
        assert_eq!(delays, [100, 200, 400, 500, 500]);
        assert_eq!(Backoff::with_doublings(Micros(100), 4).delay(9), Micros(1_600));
    }

    #[test]
    fn maximum_caps_the_first_delay() {
        let backoff = Backoff { first: Micros(500), max: Micros(100) };
        assert_eq!([backoff.delay(0), backoff.after(Micros::ZERO)], [Micros(100); 2]);
    }

    #[test]
    fn success_makes_the_wait_short_again() {
        let mut retries = Retries::new(BACKOFF);
        assert_eq!([(); 4].map(|()| retries.next_wait().as_micros()), [100, 200, 400, 500]);
        assert_eq!(retries.failures(), 4);
        retries.reset();
        assert_eq!(retries.next_wait().as_micros(), 100);
    }

    #[test]
    fn random_waits_spread_from_zero_to_the_delay() {
        let mut random = fastrand::Rng::with_seed(7);
        for failures in 0..10 {
            let delay = BACKOFF.delay(failures).to_duration();
            let waits =
                [(); 200].map(|()| Retries { backoff: BACKOFF, failures }.next_random_wait(&mut random));
            assert!(waits.iter().all(|wait| *wait <= delay));
            assert!(waits.iter().any(|wait| *wait < delay / 4), "after {failures} failures");
            assert!(waits.iter().any(|wait| *wait > delay * 3 / 4), "after {failures} failures");
        }
    }
}
