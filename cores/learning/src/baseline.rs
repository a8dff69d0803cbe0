//! Baseline forecasts that need no training. The gate mixes them, and a model has to beat them.
//!
//! A step is the time unit of load data. A forecast sees a window of the last `WINDOW` steps, and gives the
//! median (P50) and the 95th percentile (P95) for each of the next `HORIZON` steps.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use codeco_protocol::gossip::{HORIZON, WINDOW};

use super::input::ForecastInput;
use super::loss::{Forecast, loss, quantile};

/// Names, in the order of [`baselines`]: the last value, the mean of the last season (by default a day), the
/// moving average, the values of one season ago, the median of the window, and that of the last season.
///
/// A published fact holds at most eight losses, one of which is the model's.
pub const BASELINES: [&str; 6] = ["last", "mean", "ewma", "seasonal", "median", "day-median"];

/// The loss of each baseline; `None` for one that lacks its input.
pub type BaselineLosses = [Option<f64>; BASELINES.len()];

/// Returns the baselines' forecasts. A baseline that lacks its input gives `None`, not a forecast of zero.
///
/// The P95 for step h is the P50 plus the 95 % quantile of the window's changes over h steps.
#[must_use]
pub fn baselines(input: &ForecastInput) -> [Option<Forecast>; BASELINES.len()] {
    let spread: [f32; HORIZON] = std::array::from_fn(|h| {
        let steps = h + 1;
        let changes: Vec<f32> =
            (steps..WINDOW).map(|at| input.window[at] - input.window[at - steps]).collect();
        quantile(&changes, 0.95).max(0.0)
    });
    let with_spread =
        |p50: [f32; HORIZON]| Forecast { p50, p95: std::array::from_fn(|h| p50[h] + spread[h]) };
    [
        Some(with_spread([input.last(); HORIZON])),
        Some(with_spread([input.mean; HORIZON])),
        Some(with_spread([input.ewma(); HORIZON])),
        input.season.map(with_spread),
        Some(with_spread([quantile(&input.window, 0.5); HORIZON])),
        Some(with_spread([input.median; HORIZON])),
    ]
}

/// Returns the losses of the baselines' forecasts from `input`, after which the load was `actual`.
#[must_use]
pub fn baseline_losses(input: &ForecastInput, actual: &[f32; HORIZON]) -> BaselineLosses {
    baselines(input).map(|forecast| Some(loss(&forecast?, actual).0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::assert_close;

    #[test]
    fn p95_on_a_ramp_adds_the_rise_up_to_its_step_but_no_fall() {
        for (slope, first, last) in [(0.01, 0.74, 0.85), (-0.01, 0.27, 0.27)] {
            let window = std::array::from_fn(|at| 0.5 + slope * f32::from(u8::try_from(at).unwrap()));
            let input = ForecastInput { window, season: None, mean: 0.5, median: 0.5 };
            let last_value = baselines(&input)[0].unwrap();
            assert_close(last_value.p95[0], first);
            assert_close(last_value.p95[HORIZON - 1], last);
        }
    }
}
