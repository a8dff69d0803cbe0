//! The carbon intensity of electricity over time, and accounts of energy and carbon.

use std::ops::{Add, AddAssign};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::units::{MicroGrams, MicroJoules, WallTime};

/// Maximum number of steps in a forecast: a day in steps of five minutes.
pub const FORECAST_STEPS_MAX: usize = 288;
/// Maximum carbon intensity, in g/kWh. Old lignite plants emit about 1,200.
pub const INTENSITY_MAX: u16 = 2_000;
/// Microjoules times g/kWh in one microgram.
const PER_MICROGRAM: u128 = 3_600_000;

/// The expected carbon intensity of a cluster's electricity.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CarbonForecast {
    /// Start of the first step.
    pub start: WallTime,
    /// Length of a step.
    pub step_ms: u64,
    /// Intensity in each step, in g/kWh.
    pub values: Vec<u16>,
    /// Mean error of the values in g/kWh, if they are estimated and it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<u16>,
}

impl CarbonForecast {
    /// Returns an intensity that never changes.
    #[must_use]
    pub fn constant(intensity: u16) -> Self {
        Self { start: WallTime(0), step_ms: u64::MAX, values: vec![intensity], error: None }
    }

    /// Returns `true` if a received forecast is within the limits.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        self.step_ms > 0
            && self.values.len() <= FORECAST_STEPS_MAX
            && self.values.iter().all(|value| *value <= INTENSITY_MAX)
    }

    /// Returns the index of the step that contains `time`.
    #[must_use]
    pub fn index_at(&self, time: WallTime) -> Option<usize> {
        usize::try_from(time.0.checked_sub(self.start.0)?.checked_div(self.step_ms)?).ok()
    }

    /// Returns the intensity at `time`, if the forecast covers it.
    #[must_use]
    pub fn at(&self, time: WallTime) -> Option<u16> {
        self.values.get(self.index_at(time)?).copied()
    }

    /// Iterates over the start and intensity of each step.
    pub fn steps(&self) -> impl Iterator<Item = (WallTime, u16)> {
        let start_of = |index: u64| WallTime(self.start.0.saturating_add(index.saturating_mul(self.step_ms)));
        (0..).map(start_of).zip(self.values.iter().copied())
    }
}

/// An amount of energy, and the carbon dioxide emitted for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Consumption {
    /// Energy.
    pub microjoules: MicroJoules,
    /// Carbon dioxide equivalents of the energy whose intensity was known.
    pub micrograms: MicroGrams,
    /// The part of the energy whose intensity was unknown.
    pub microjoules_without_intensity: MicroJoules,
}

impl Consumption {
    /// Returns the consumption of `energy` at an intensity in g/kWh.
    #[must_use]
    pub fn of(energy: MicroJoules, intensity: Option<u16>) -> Self {
        // Rounding down would add up over the many small steps of an account.
        let micrograms =
            (u128::from(energy.0) * u128::from(intensity.unwrap_or(0)) + PER_MICROGRAM / 2) / PER_MICROGRAM;
        Self {
            microjoules: energy,
            micrograms: MicroGrams(u64::try_from(micrograms).unwrap_or(u64::MAX)),
            microjoules_without_intensity: if intensity.is_some() { MicroJoules::ZERO } else { energy },
        }
    }

    /// Combines each amount with that of `other`.
    #[must_use]
    pub fn zip(self, other: Self, combine: fn(u64, u64) -> u64) -> Self {
        Self {
            microjoules: MicroJoules(combine(self.microjoules.0, other.microjoules.0)),
            micrograms: MicroGrams(combine(self.micrograms.0, other.micrograms.0)),
            microjoules_without_intensity: MicroJoules(combine(
                self.microjoules_without_intensity.0,
                other.microjoules_without_intensity.0,
            )),
        }
    }

    /// Returns the carbon dioxide, unless the intensity of all the energy was unknown.
    #[must_use]
    pub fn carbon(&self) -> Option<MicroGrams> {
        (self.microjoules_without_intensity < self.microjoules).then_some(self.micrograms)
    }

    /// Formats the carbon dioxide as `12.3 g`, `at least 12.3 g` or `unknown`.
    #[must_use]
    pub fn carbon_text(&self) -> String {
        let at_least = if self.microjoules_without_intensity.0 > 0 { "at least " } else { "" };
        self.carbon().map_or_else(|| "unknown".to_owned(), |carbon| format!("{at_least}{carbon}"))
    }
}

impl Add for Consumption {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        self.zip(other, u64::saturating_add)
    }
}

impl AddAssign for Consumption {
    fn add_assign(&mut self, other: Self) {
        *self = *self + other;
    }
}

impl std::iter::Sum for Consumption {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), Add::add)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KILOWATT_HOUR: MicroJoules = MicroJoules(3_600_000_000_000);

    #[test]
    fn carbon_is_unknown_or_a_lower_bound_where_the_intensity_was_unknown() {
        let (known, unknown) =
            (Consumption::of(KILOWATT_HOUR, Some(319)), Consumption::of(KILOWATT_HOUR, None));
        let texts = [known, unknown, known + unknown].map(|used| used.carbon_text());
        assert_eq!(texts, ["319 g", "unknown", "at least 319 g"]);
    }

    #[test]
    fn forecast_says_nothing_outside_its_steps() {
        let forecast = CarbonForecast { start: WallTime(10), step_ms: 5, values: vec![1, 2], error: None };
        assert_eq!([9, 10, 19, 20].map(|at| forecast.at(WallTime(at))), [None, Some(1), Some(2), None]);
        assert_eq!(CarbonForecast::constant(7).at(WallTime(u64::MAX - 1)), Some(7));
        assert!(!CarbonForecast { step_ms: 0, ..forecast }.is_valid());
    }
}
