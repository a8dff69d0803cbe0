//! The carbon intensity of a node's electricity: known values, and a forecast from them.

use codeco_protocol::carbon::{CarbonForecast, FORECAST_STEPS_MAX};
use codeco_protocol::units::WallTime;

const DAY_MS: u64 = 86_400_000;
/// Time for which a single value holds.
const STEP_DEFAULT_MS: u64 = 3_600_000;
/// Minimum length of a forecast's step.
const STEP_MIN_MS: u64 = 1_000;
/// Number of steps for which a value holds if no other follows. Sources publish late.
const HOLDS_STEPS: u64 = 2;
/// Number of days that a forecast looks back for the same time of day.
const DAYS_BACK_MAX: u64 = 7;
/// Number of samples for a mean over several steps.
const MEAN_SAMPLES: u64 = 256;

/// Intensities in g/kWh.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Intensity {
    /// One value for all times.
    Constant(u16),
    /// Values by the time from which they hold, in order. They may reach into the future.
    Timed {
        /// The values.
        points: Vec<(WallTime, u16)>,
        /// The usual time between two of them.
        step_ms: u64,
    },
}

impl Intensity {
    /// Orders the values; of two with the same time, the first counts. Returns `None` without any.
    #[must_use]
    pub fn timed(mut points: Vec<(WallTime, u16)>) -> Option<Self> {
        points.sort_by_key(|(at, _)| *at);
        points.dedup_by_key(|(at, _)| *at);
        let mut gaps: Vec<u64> = points.windows(2).map(|pair| pair[1].0.0 - pair[0].0.0).collect();
        gaps.sort_unstable();
        let step_ms = gaps.get(gaps.len() / 2).copied().unwrap_or(STEP_DEFAULT_MS).max(STEP_MIN_MS);
        (!points.is_empty()).then_some(Self::Timed { points, step_ms })
    }

    /// Returns the value that the source gives for `time`.
    #[must_use]
    pub fn at(&self, time: WallTime) -> Option<u16> {
        match self {
            Self::Constant(value) => Some(*value),
            Self::Timed { points, step_ms } => {
                let (since, value) = points[..points.partition_point(|(at, _)| *at <= time)].last()?;
                (time.0 - since.0 < step_ms.saturating_mul(HOLDS_STEPS)).then_some(*value)
            }
        }
    }

    /// Returns the mean from `from` until `to`, if the source covers all of that time.
    #[must_use]
    pub fn mean(&self, from: WallTime, to: WallTime) -> Option<u16> {
        let span = to.0.saturating_sub(from.0);
        let middle_of =
            |sample: u64| WallTime(from.0 + span.saturating_mul(2 * sample + 1) / (2 * MEAN_SAMPLES));
        let sum: Option<u64> =
            (0..MEAN_SAMPLES).map(|sample| self.at(middle_of(sample)).map(u64::from)).sum();
        u16::try_from((sum? + MEAN_SAMPLES / 2) / MEAN_SAMPLES).ok()
    }

    /// Returns the forecast for up to a day. Where the source ends, the same time of an earlier day stands in.
    #[must_use]
    pub fn forecast(&self, now: WallTime) -> Option<CarbonForecast> {
        let (points, step_ms) = match self {
            Self::Constant(value) => return Some(CarbonForecast::constant(*value)),
            Self::Timed { points, step_ms } => (points, *step_ms),
        };
        let (first, last) = (points.first()?.0, points.last()?.0);
        let start = WallTime(now.0 - now.0.checked_sub(first.0)? % step_ms);
        let days_before = |time: WallTime, days: u64| self.at(WallTime(time.0.checked_sub(days * DAY_MS)?));
        let mut is_estimated = false;
        let value_at = |time: WallTime| {
            let given = self.at(time).filter(|_| time <= last.max(now));
            let value = given.or_else(|| (1..=DAYS_BACK_MAX).find_map(|days| days_before(time, days)))?;
            is_estimated |= given.is_none();
            Some(value)
        };
        let offsets = (0..=DAY_MS / step_ms).take(FORECAST_STEPS_MAX).map(|index| index * step_ms);
        let values: Vec<u16> = offsets.map(|offset| WallTime(start.0 + offset)).map_while(value_at).collect();
        // The error is that which the same guess has had in the source's last day.
        let recent = points.iter().rev().take_while(|(at, _)| last.0 - at.0 < DAY_MS);
        let misses: Vec<u64> =
            recent.filter_map(|(at, value)| Some(u64::from(value.abs_diff(days_before(*at, 1)?)))).collect();
        let error = misses.iter().sum::<u64>().checked_div(misses.len() as u64).filter(|_| is_estimated);
        let error = error.and_then(|error| u16::try_from(error).ok());
        (!values.is_empty()).then_some(CarbonForecast { start, step_ms, values, error })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hour(number: u64) -> WallTime {
        WallTime(number * 3_600_000)
    }

    fn hourly(hours: std::ops::Range<u64>, value: fn(u64) -> u64) -> Intensity {
        Intensity::timed(hours.map(|at| (hour(at), u16::try_from(value(at)).unwrap())).collect()).unwrap()
    }

    #[test]
    fn value_is_unknown_before_the_first_and_long_after_the_last() {
        let source = hourly(5..8, |at| at * 100);
        assert_eq!([4, 5, 8, 9].map(|at| source.at(hour(at))), [None, Some(500), Some(700), None]);
        assert_eq!((source.mean(hour(5), hour(7)), source.mean(hour(4), hour(7))), (Some(550), None));
        assert_eq!((source.forecast(hour(4)), source.forecast(hour(12))), (None, None));
    }

    #[test]
    fn forecast_takes_given_values_and_else_those_of_yesterday_with_their_error() {
        // Each day is 30 g/kWh above the one before.
        let source = hourly(0..50, |at| 100 + at % 24 + at / 24 * 30);
        let given = source.forecast(hour(10)).unwrap();
        assert_eq!((given.at(hour(30)), given.error, given.values.len()), (Some(136), None, 25));
        let guessed = source.forecast(WallTime(hour(48).0 + 7)).unwrap();
        assert_eq!(
            (guessed.start, &guessed.values[..3], guessed.error),
            (hour(48), &[160, 161, 132][..], Some(30))
        );
    }
}
