//! Exponential back-off between restarts of a container.

use codeco_protocol::units::Micros;

/// Wait before the first restart; doubles with every further one.
const MIN: Micros = Micros::from_millis(100);
/// Longest wait before a restart.
const MAX: Micros = Micros::from_secs(30);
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
        // Cap the shift, so that it cannot overflow.
        let delay = Micros(MIN.0 << self.failures.min(16)).min(MAX);
        self.failures = self.failures.saturating_add(1);
        delay
    }
}
