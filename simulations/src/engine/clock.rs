//! The boot clock of one simulated machine, with its own starting value and rate. "True time" is the
//! simulator's global time, in microseconds.

use codeco_protocol::units::BootTime;

/// Range of clock rates, in parts per million of true time. Each clock is off by at most 0.49 %, so two
/// clocks differ by less than the 1 % that leases allow.
const RATE_PPM: std::ops::RangeInclusive<u64> = 995_100..=1_004_900;

#[derive(Debug, Clone)]
pub(crate) struct Clock {
    // True time of the boot, in microseconds.
    booted_at: u64,
    reading_at_boot: u64,
    rate_ppm: u64,
}

impl Clock {
    /// Creates the clock of a machine that boots at the true time `now`.
    pub(crate) fn boot(now: u64, rng: &mut fastrand::Rng) -> Self {
        // The clock starts at a reading between 1 and 60 seconds.
        Self { booted_at: now, reading_at_boot: rng.u64(1_000_000..60_000_000), rate_ppm: rng.u64(RATE_PPM) }
    }

    /// Returns the clock's reading at the true time `now`.
    pub(crate) fn read(&self, now: u64) -> BootTime {
        BootTime(self.reading_at_boot + (now - self.booted_at) * self.rate_ppm / 1_000_000)
    }

    /// Returns the earliest true time at which the clock reads at least `at`.
    pub(crate) fn true_time_of(&self, at: BootTime) -> u64 {
        let span = at.0.saturating_sub(self.reading_at_boot);
        self.booted_at.saturating_add(span.saturating_mul(1_000_000).div_ceil(self.rate_ppm))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_reads_at_least_the_target_at_its_true_time() {
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..1_000 {
            let clock = Clock::boot(rng.u64(0..1_000_000), &mut rng);
            // The target lies after every possible reading at boot.
            let at = BootTime(rng.u64(60_000_000..90_000_000));
            assert!(clock.read(clock.true_time_of(at)) >= at);
        }
    }
}
