//! Loss functions that measure the quality of a forecast.
//!
//! The measure is the pinball loss (Koenker and Bassett, «Regression quantiles», Econometrica 46, 1978). For
//! quantile q it costs q per unit above the forecast and 1 − q per unit below it, and the true quantile
//! minimises it.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use codeco_protocol::gossip::HORIZON;

/// A forecast of the load in the next [`HORIZON`] time steps, in shares of a node's capacity.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Forecast {
    /// Median forecast for each step.
    pub p50: [f32; HORIZON],
    /// 95th percentile for each step: reached or exceeded in one case of twenty.
    pub p95: [f32; HORIZON],
}

impl Forecast {
    /// Returns the largest P95 of the horizon, which is the load to plan for.
    #[must_use]
    pub fn peak(&self) -> f32 {
        self.p95.iter().copied().fold(0.0, f32::max)
    }
}

/// Pinball loss of `forecast` for quantile `q`.
#[must_use]
pub fn pinball(q: f32, actual: f32, forecast: f32) -> f32 {
    let above = actual - forecast;
    if above >= 0.0 { q * above } else { (q - 1.0) * above }
}

/// Returns the mean pinball loss of both quantiles over the horizon, and the number of values at or below
/// their P95.
#[must_use]
pub fn loss(forecast: &Forecast, actual: &[f32; HORIZON]) -> (f64, u32) {
    let mut sum = 0.0;
    let mut covered = 0;
    for ((p50, p95), actual) in forecast.p50.iter().zip(&forecast.p95).zip(actual) {
        sum += f64::from(pinball(0.5, *actual, *p50)) + f64::from(pinball(0.95, *actual, *p95));
        covered += u32::from(actual <= p95);
    }
    #[allow(clippy::cast_precision_loss)]
    let count = 2.0 * HORIZON as f64;
    (sum / count, covered)
}

/// Returns the `q` quantile of `values` (nearest rank, rounded up), or 0 if there are none.
#[must_use]
pub fn quantile(values: &[f32], q: f32) -> f32 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f32::total_cmp);
    #[allow(clippy::cast_precision_loss, clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    let rank = (q * sorted.len() as f32).ceil().max(1.0) as usize;
    // Without values the index wraps around, and `get` finds nothing.
    sorted.get(rank.min(sorted.len()).wrapping_sub(1)).copied().unwrap_or(0.0)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn pinball_loss_is_minimal_at_the_true_quantile() {
        #[allow(clippy::cast_precision_loss)]
        let values: Vec<f32> = (0..1_000_u16).map(|i| f32::from(i) / 1_000.0).collect();
        for q in [0.5, 0.95] {
            let cost = |forecast: f32| values.iter().map(|v| pinball(q, *v, forecast)).sum::<f32>();
            let at = quantile(&values, q);
            assert!((at - q).abs() < 0.01, "{at}");
            assert!(cost(at) < cost(at - 0.05) && cost(at) < cost(at + 0.05));
        }
    }

    proptest! {
        #[test]
        fn loss_is_positive_unless_the_forecast_is_exact(actual in 0.0_f32..1.0, forecast in 0.0_f32..1.0) {
            for q in [0.5, 0.95] {
                let cost = pinball(q, actual, forecast);
                prop_assert!(cost >= 0.0);
                prop_assert_eq!(cost == 0.0, actual == forecast);
            }
        }
    }
}
