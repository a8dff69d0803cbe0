//! The clock of scalers. A *step* is a minute since the Unix epoch, and shrinks with the hour of a time-lapse.

use codeco_protocol::units::{Micros, WallTime};

const STEPS_PER_HOUR: u64 = 60;
/// The shortest time between two readings of a signal. In a fast time-lapse one reading stands for several steps.
const READ_EVERY_MIN: Micros = Micros::from_millis(100);

/// The steps for one length of an hour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Steps {
    pub(super) hour_ms: u32,
}

impl Steps {
    /// Returns the step in which `time` lies.
    pub(super) fn at(self, time: WallTime) -> u64 {
        time.0.saturating_mul(STEPS_PER_HOUR) / u64::from(self.hour_ms)
    }

    /// Returns the first millisecond of a step.
    pub(super) fn start_of(self, step: u64) -> WallTime {
        WallTime(step.saturating_mul(self.hour_ms.into()).div_ceil(STEPS_PER_HOUR))
    }

    /// Returns the time that `count` steps take.
    pub(super) fn span(self, count: u64) -> Micros {
        Micros(Micros::from_millis(self.hour_ms.into()).0 * count / STEPS_PER_HOUR)
    }

    /// Returns the number of steps from one reading to the next.
    pub(super) fn per_reading(self) -> u64 {
        READ_EVERY_MIN.0.div_ceil(self.span(1).0)
    }

    /// Returns the time from `now` until the next reading.
    pub(super) fn until_reading(self, now: WallTime) -> Micros {
        let next = (self.at(now) / self.per_reading() + 1) * self.per_reading();
        Micros::from_millis(self.start_of(next).0.saturating_sub(now.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readings_come_each_minute_and_in_a_time_lapse_ten_times_a_second() {
        let real = Steps { hour_ms: 3_600_000 };
        assert_eq!((real.at(WallTime(119_999)), real.per_reading()), (1, 1));
        assert_eq!(real.until_reading(WallTime(60_000)), Micros::from_secs(60));
        let fast = Steps { hour_ms: 250 };
        assert_eq!((fast.at(WallTime(6_000)), fast.per_reading()), (1_440, 25));
        assert_eq!(fast.at(fast.start_of(25)), 25);
    }
}
