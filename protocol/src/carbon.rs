//! The carbon intensity of electricity over time, and accounts of energy and carbon.

use std::fmt;
use std::ops::{Add, AddAssign};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::extension::{Content, numbers};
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

/// The way in which an agent reads its source of carbon intensities.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct CarbonReading {
    /// The last table that could be read, if the source is a file.
    #[prost(message, optional, tag = "1")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub table: Option<CarbonTable>,
    /// Assumptions that the source does not confirm, each with its remedy.
    #[prost(string, repeated, tag = "2")]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub doubts: Vec<String>,
    /// The reason why the source gives no new values.
    #[prost(string, optional, tag = "3")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

impl Content for CarbonReading {
    const NUMBER: u16 = numbers::CARBON_READING;
}

/// The parts of a table of carbon intensities that were taken.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct CarbonTable {
    /// Name of the column with the intensity, or its number from 1.
    #[prost(string, tag = "1")]
    pub column: String,
    /// The column that fills the rows without a measured value.
    #[prost(string, optional, tag = "2")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forecast_column: Option<String>,
    /// Unit of the values in the table, such as `lb/MWh`.
    #[prost(string, tag = "3")]
    pub unit: String,
    /// The zone, if the table names any.
    #[prost(string, optional, tag = "4")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// The column with the time, or those with the date and the time of day. A constant has none.
    #[prost(string, optional, tag = "5")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_column: Option<String>,
    /// The time zone in which the times were read, in words.
    #[prost(string, optional, tag = "6")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
    /// The usual time between two rows.
    #[prost(uint64, optional, tag = "7")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step_ms: Option<u64>,
    /// Number of the zone's rows that have no value, repeat a time, or have one that the clocks skip.
    #[prost(uint64, tag = "8")]
    pub rows_skipped: u64,
}

impl fmt::Display for CarbonTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "column {:?}", self.column)?;
        if let Some(forecast) = &self.forecast_column {
            write!(f, ", else {forecast:?}")?;
        }
        write!(f, "; unit {}; zone {}", self.unit, self.zone.as_deref().unwrap_or("not named"))?;
        if let Some((column, zone)) = self.time_column.as_ref().zip(self.time_zone.as_ref()) {
            write!(f, "; times from {column:?}; time zone {zone}")?;
        }
        match self.step_ms {
            Some(step_ms) if step_ms.is_multiple_of(60_000) => write!(f, "; step {} min", step_ms / 60_000)?,
            Some(step_ms) => write!(f, "; step {} s", step_ms / 1_000)?,
            None => f.write_str("; a constant")?,
        }
        write!(f, "; rows skipped: {}", self.rows_skipped)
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
