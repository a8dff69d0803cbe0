//! The time and the size of remote write's next request. Takes time and randomness as arguments.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use codeco_protocol::backoff::Backoff;
use codeco_protocol::units::{BootTime, Micros};

/// Number of times that the pause after a failure doubles.
const DOUBLINGS: u32 = 5;
/// A pause is longer by up to this part of it, so that the sites of one receiver do not return together.
const JITTER_ONE_IN: u64 = 4;
/// Number of full requests that a receiver must accept in a row before a larger one is tried.
const ACCEPTED_BEFORE_GROWTH: u32 = 16;

/// The limits that the budget and the receiver's answers put on the next request.
#[derive(Debug)]
pub(super) struct Pace {
    backoff: Backoff,
    /// The latest pause without its jitter; zero after an answer that was no failure.
    pause: Micros,
    /// The time from which the bytes of the next request are saved up.
    saving_since: BootTime,
    samples_max: usize,
    /// Number of accepted requests of that size in a row.
    accepted: u32,
}

impl Pace {
    pub(super) fn new(now: BootTime, first_pause: Micros) -> Self {
        let backoff = Backoff::with_doublings(first_pause, DOUBLINGS);
        Self { backoff, pause: Micros::ZERO, saving_since: now, samples_max: usize::MAX, accepted: 0 }
    }

    /// Returns the maximum number of samples in the next request.
    pub(super) fn samples_max(&self) -> usize {
        self.samples_max
    }

    /// Returns `true` if a request may leave whose bytes take `cost` to save up.
    pub(super) fn allows(&self, now: BootTime, cost: Micros) -> bool {
        now >= self.saving_since + cost
    }

    /// Notes that the receiver is done with a request of `samples`.
    pub(super) fn handle_settled(&mut self, now: BootTime, samples: usize) {
        self.pause = Micros::ZERO;
        self.saving_since = now;
        self.accepted += u32::from(samples >= self.samples_max);
        if self.accepted >= ACCEPTED_BEFORE_GROWTH {
            self.accepted = 0;
            self.samples_max = self.samples_max.saturating_mul(2);
        }
    }

    /// Notes that a request of `samples` was too large.
    pub(super) fn handle_too_large(&mut self, now: BootTime, samples: usize) {
        self.saving_since = now;
        self.accepted = 0;
        self.samples_max = samples.div_ceil(2);
    }

    /// Notes a failure. The specification demands a back-off (prometheus.io/docs/specs/prw/remote_write_spec,
    /// «Retries & Backoff»). The request is paid for too, because its bytes may have left.
    pub(super) fn handle_failure(&mut self, now: BootTime, random: u64) {
        self.pause = self.backoff.after(self.pause);
        let jitter = Micros(random % (self.pause.0 / JITTER_ONE_IN + 1));
        self.saving_since = now + self.pause + jitter;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: BootTime = BootTime(0);

    fn wait_seconds(pace: &Pace) -> u64 {
        (0..1_000).find(|seconds| pace.allows(NOW + Micros::from_secs(*seconds), Micros::ZERO)).unwrap()
    }

    #[test]
    fn pause_doubles_with_each_failure_until_a_request_is_settled() {
        let mut pace = Pace::new(NOW, Micros::from_secs(10));
        let waits = [(); 7].map(|()| {
            pace.handle_failure(NOW, 0);
            wait_seconds(&pace)
        });
        assert_eq!(waits, [10, 20, 40, 80, 160, 320, 320]);
        pace.handle_settled(NOW, 1);
        assert_eq!(wait_seconds(&pace), 0);
        pace.handle_failure(NOW, 2_000_000);
        assert_eq!(wait_seconds(&pace), 12);
    }

    #[test]
    fn halved_request_grows_again() {
        let mut pace = Pace::new(NOW, Micros::from_secs(10));
        pace.handle_too_large(NOW, 9);
        (0..100).for_each(|_| pace.handle_settled(NOW, 4));
        assert_eq!(pace.samples_max(), 5, "small requests prove nothing");
        (0..ACCEPTED_BEFORE_GROWTH).for_each(|_| pace.handle_settled(NOW, 5));
        assert_eq!(pace.samples_max(), 10);
    }
}
