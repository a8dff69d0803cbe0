//! Exponential back-off between restarts of a container.

use codeco_protocol::backoff::Backoff;
use codeco_protocol::units::Micros;

/// Wait before a restart.
const DELAY: Backoff = Backoff { first: Micros::from_millis(100), max: Micros::from_secs(30) };
/// A run of this length counts as healthy and resets the back-off.
const HEALTHY_AFTER: Micros = Micros::from_secs(10);

/// The restart back-off of one container.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct BackOff {
    /// Restarts without a healthy run in between.
    failures: u32,
}

impl BackOff {
    /// Returns the delay before the next restart, after a run of `run_length`.
    pub(crate) fn next(&mut self, run_length: Micros) -> Micros {
        if run_length >= HEALTHY_AFTER {
            self.failures = 0;
        }
        let delay = DELAY.delay(self.failures);
        self.failures = self.failures.saturating_add(1);
        delay
    }
}
