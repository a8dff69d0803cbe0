//! The input of a forecast: the recent past of one load series, and its encoding as model features.
//!
//! The window is the last `WINDOW` time steps, and the horizon is the `HORIZON` steps to forecast. A season
//! is the period after which loads repeat, by default a day. The level is the window's moving average, and
//! the scale is its mean deviation from the level.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use codeco_protocol::gossip::{FULL_LOAD, HORIZON, LoadSeries, WINDOW};

use super::loss::quantile;

/// Number of model features, in order:
/// - `WINDOW`: the values of the window
/// - 3: their median, minimum and maximum
/// - 2: the long-term mean and median
/// - `HORIZON`: the values of one season ago
/// - 2: a flag for having a season, and the logarithm of the scale
pub const INPUTS: usize = WINDOW + 3 + 2 + HORIZON + 2;
/// Weight of the newest value in the moving average (EWMA) that is both a baseline and the model's level.
pub const EWMA_WEIGHT: f32 = 0.3;
/// Minimum scale, as a share of capacity; smaller changes do not matter.
const SCALE_MIN: f32 = 0.01;
/// Features are clipped to this multiple of the scale, so that one outlier cannot dominate a forecast.
const CLIP: f32 = 6.0;

/// The recent past of a load series, in shares of capacity.
#[derive(Debug, Clone, Copy, PartialEq, bincode::Encode, bincode::Decode)]
pub struct ForecastInput {
    /// The latest values, oldest first.
    pub window: [f32; WINDOW],
    /// The values that followed this time one season ago.
    pub season: Option<[f32; HORIZON]>,
    /// Long-term mean of the series.
    pub mean: f32,
    /// Long-term median of the series.
    pub median: f32,
}

fn share(thousandths: u16) -> f32 {
    f32::from(thousandths) / f32::from(FULL_LOAD)
}

fn array<const N: usize>(list: &[u16]) -> Option<[f32; N]> {
    let list: &[u16; N] = list.try_into().ok()?;
    Some(list.map(share))
}

impl ForecastInput {
    /// Converts a published series. Returns `None` if its window has the wrong length.
    #[must_use]
    pub fn from_series(series: &LoadSeries) -> Option<Self> {
        Some(Self {
            window: array(&series.window)?,
            season: array(&series.season),
            mean: share(series.mean),
            median: share(series.median),
        })
    }

    /// The newest value.
    #[must_use]
    pub fn last(&self) -> f32 {
        self.window[WINDOW - 1]
    }

    /// Exponentially weighted moving average.
    #[must_use]
    pub fn ewma(&self) -> f32 {
        self.window.iter().skip(1).fold(self.window[0], |level, value| level + EWMA_WEIGHT * (value - level))
    }

    /// Returns the mean absolute deviation from the moving average, at least 0.01. Features are expressed in
    /// this unit.
    #[must_use]
    pub fn scale(&self) -> f32 {
        let level = self.ewma();
        #[allow(clippy::cast_precision_loss)]
        let mean = self.window.iter().map(|value| (value - level).abs()).sum::<f32>() / WINDOW as f32;
        mean.max(SCALE_MIN)
    }

    /// Returns the model's features: normalised for level and scale, and clipped.
    #[must_use]
    pub fn inputs(&self) -> [f32; INPUTS] {
        let (level, scale) = (self.ewma(), self.scale());
        let normalise = |value: f32| ((value - level) / scale).clamp(-CLIP, CLIP);
        let mut inputs = [0.0; INPUTS];
        let statistics = [
            quantile(&self.window, 0.5),
            self.window.iter().copied().fold(f32::INFINITY, f32::min),
            self.window.iter().copied().fold(f32::NEG_INFINITY, f32::max),
            self.mean,
            self.median,
        ];
        let values = self.window.iter().copied().chain(statistics);
        for (input, value) in inputs.iter_mut().zip(values) {
            *input = normalise(value);
        }
        if let Some(season) = &self.season {
            // The season follows the window and the five statistics.
            for (input, value) in inputs.iter_mut().skip(WINDOW + 5).zip(season) {
                *input = normalise(*value);
            }
            // The flag for having a season.
            inputs[INPUTS - 2] = 1.0;
        }
        // The scale itself, as a logarithm that is zero at 5 % of capacity.
        inputs[INPUTS - 1] = (scale / 0.05).ln().clamp(-CLIP, CLIP);
        inputs
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::assert_close;

    #[test]
    fn features_after_a_jump_are_relative_to_level_and_scale_and_clipped() {
        let mut window = [0.2; WINDOW];
        window[WINDOW - 1] = 0.56;
        let features =
            ForecastInput { window, season: Some([0.65; HORIZON]), mean: 1.0, median: 0.08 }.inputs();
        // The level is 0.2 + 0.3 × 0.36 = 0.308, and the scale (23 × 0.108 + 0.252) / 24 = 0.114.
        let (low, high) = (-0.108 / 0.114, 0.252 / 0.114);
        let statistics = [low, low, high, 6.0, -2.0];
        let flag_and_scale = [1.0, (0.114_f64 / 0.05).ln()];
        let expected = [&[low; WINDOW - 1][..], &[high], &statistics, &[3.0; HORIZON], &flag_and_scale];
        for (feature, expected) in features.into_iter().zip(expected.concat()) {
            assert_close(feature, expected);
        }
    }
}
