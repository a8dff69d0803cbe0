//! Baseline forecasts that need no training and that a model has to beat.
//!
//! A step is the time unit of load data. A forecast sees a window of the last `WINDOW` steps, and gives the
//! median (P50) and the 95th percentile (P95) for each of the next `HORIZON` steps.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use codeco_protocol::gossip::{HORIZON, WINDOW};

use super::input::ForecastInput;
use super::loss::{Forecast, quantile};

/// Names, in the order of [`baselines`]: the last value, the long-term mean, the moving average, and the
/// values of one season (by default a day) ago.
pub const BASELINES: [&str; 4] = ["last", "mean", "ewma", "seasonal"];

/// Returns the baselines' forecasts. A baseline that lacks its input gives `None`, not a forecast of zero.
///
/// The P95 for step h is the P50 plus the 95 % quantile of the window's changes over h steps.
#[must_use]
pub fn baselines(input: &ForecastInput) -> [Option<Forecast>; 4] {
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
    ]
}
