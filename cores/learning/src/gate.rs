//! The gate of one load series: mixes the forecasts of several candidates into the one that placement uses.
//!
//! The candidates are the baselines, which need no training, and the model if there is one. Each new value of
//! the series is compared with the forecasts that were made for it, and that drives three rules:
//!
//! - **Weights.** A candidate weighs (lowest loss ∕ its loss)²⁰. Its loss is the absolute error of its median
//!   (P50), with a half-life of a week. No bound on the regret is proved for this form.
//! - **Veto.** A week is too slow for a model that breaks. The model is left out while its error for the very
//!   next step is more than twice the best baseline's.
//! - **Calibration.** The distance of the 95th percentile (P95) from the P50 grows when more than 5 % of the
//!   loads exceed it, and shrinks otherwise.
//!
//! A candidate that is left out, or has no forecast, is charged the error of the mixture. So it returns with
//! the standing that it had. `codeco-bench forecast` measures the constants.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use codeco_protocol::gossip::{HORIZON, WINDOW};

use super::baseline::{BASELINES, baselines};
use super::input::ForecastInput;
use super::loss::Forecast;

/// Number of candidates: the model, then the baselines.
pub const CANDIDATES: usize = 1 + BASELINES.len();
/// Index of the model among the candidates.
const MODEL: usize = 0;
/// Share of a loss that remains after a step: half after 2,016 steps, by default a week.
const LOSS_KEPT: f32 = 0.999_656_2;
/// Exponent of the weights. A candidate whose loss is 3.5 % above the lowest weighs half as much.
const WEIGHT_POWER: i32 = 20;
/// Added to all losses, so that candidates without any weigh the same.
const LOSS_MIN: f32 = 1e-6;
/// Share of an error for the next step that remains after a step: half after two.
const QUICK_KEPT: f32 = std::f32::consts::FRAC_1_SQRT_2;
/// Multiple of the best baseline's error for the next step above which the model is left out.
const VETO_RATIO: f32 = 2.0;
/// Error that never causes a veto: the resolution of loads.
const VETO_MARGIN: f32 = 0.001;
/// Share of the loads that should exceed the P95.
const MISSED_SHARE: f32 = 0.05;
/// Change of the widening for each step, as a multiple of the share of loads missed beyond that.
const WIDENING_RATE: f32 = 0.03;
/// Limits of the widening. Without them, a month of constant load would shrink the P95 for days to come.
const WIDENING: RangeInclusive<f32> = -1.5..=3.0;
/// Minimum distance of the P95 from the P50 before it is widened, because no factor widens zero.
const SPREAD_MIN: f32 = 0.005;
#[allow(clippy::cast_precision_loss)]
const HORIZON_STEPS: f32 = HORIZON as f32;

/// Returns the names of the candidates, in the order of [`Mixture::weights`].
pub fn candidate_names() -> impl Iterator<Item = &'static str> {
    std::iter::once("model").chain(BASELINES)
}

/// The result of a gate for one step.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Mixture {
    /// The forecast, from 0 to 1.
    pub forecast: Forecast,
    /// Each candidate's share in it. They add up to 1.
    pub weights: [f32; CANDIDATES],
}

/// A forecast whose horizon has not passed yet.
#[derive(Debug, Clone, PartialEq)]
struct OpenForecast {
    made_at: u64,
    /// The P50 that each candidate is charged for.
    charged: [[f32; HORIZON]; CANDIDATES],
    /// The model's P50 for the next step, also under a veto, which could otherwise never end.
    model_next: f32,
    p95: [f32; HORIZON],
}

/// The gate of one series. It takes 5 KB.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Gate {
    /// Each candidate's decayed sum of errors over the whole horizon.
    losses: [f32; CANDIDATES],
    /// Each candidate's recent error for the next step.
    quick_errors: [f32; CANDIDATES],
    /// Natural logarithm of the factor on the distance of the P95 from the P50.
    widening: f32,
    /// Oldest first; at most [`HORIZON`].
    open: VecDeque<OpenForecast>,
}

impl Gate {
    /// Learns from the values of `input` that are new, and forecasts the steps after them. `step` is the number
    /// of its newest value, and `model` is the model's forecast from the same input.
    pub fn handle_step(&mut self, step: u64, input: &ForecastInput, model: Option<Forecast>) -> Mixture {
        self.learn(step, input);
        let model = model.map(within_capacity);
        let mut candidates = [None; CANDIDATES];
        candidates[MODEL] = model.filter(|_| !self.vetoes_model());
        candidates[MODEL + 1..].copy_from_slice(&baselines(input).map(|it| it.map(within_capacity)));
        let weights = self.weights(&candidates);
        let forecast = self.mix(&candidates, &weights);
        self.open.reserve_exact(HORIZON - self.open.len());
        self.open.push_back(OpenForecast {
            made_at: step,
            charged: candidates.map(|candidate| candidate.unwrap_or(forecast).p50),
            model_next: model.unwrap_or(forecast).p50[0],
            p95: forecast.p95,
        });
        Mixture { forecast, weights }
    }

    fn learn(&mut self, step: u64, input: &ForecastInput) {
        // Forecasts of this step or a later one stem from a clock that has been set back.
        self.open.retain(|open| open.made_at < step);
        let Some(previous) = self.open.back().map(|open| open.made_at) else { return };
        // Several values are new if summaries were lost.
        for (steps_back, actual) in (0..WINDOW as u64).rev().zip(input.window) {
            if steps_back < step - previous {
                self.score(step - steps_back, actual);
            }
        }
        self.open.retain(|open| step - open.made_at < HORIZON as u64);
    }

    /// Compares the load of one step with all forecasts for it, which were made in earlier steps.
    fn score(&mut self, step: u64, actual: f32) {
        self.losses = self.losses.map(|loss| loss * LOSS_KEPT);
        for open in &self.open {
            let ahead = usize::try_from(step - open.made_at - 1).unwrap_or(HORIZON);
            let Some(p95) = open.p95.get(ahead) else { continue };
            let mut errors = open.charged.map(|p50| (p50[ahead] - actual).abs());
            self.losses.iter_mut().zip(errors).for_each(|(loss, error)| *loss += error / HORIZON_STEPS);
            let missed = if actual > *p95 { 1.0 } else { 0.0 };
            self.widening += WIDENING_RATE * (missed - MISSED_SHARE) / HORIZON_STEPS;
            if ahead == 0 {
                errors[MODEL] = (open.model_next - actual).abs();
                for (quick, error) in self.quick_errors.iter_mut().zip(errors) {
                    *quick = QUICK_KEPT * *quick + (1.0 - QUICK_KEPT) * error;
                }
            }
        }
        self.widening = self.widening.clamp(*WIDENING.start(), *WIDENING.end());
    }

    fn vetoes_model(&self) -> bool {
        let best = self.quick_errors[MODEL + 1..].iter().copied().fold(f32::INFINITY, f32::min);
        self.quick_errors[MODEL] > VETO_RATIO * best + VETO_MARGIN
    }

    fn weights(&self, candidates: &[Option<Forecast>; CANDIDATES]) -> [f32; CANDIDATES] {
        let losses: [f32; CANDIDATES] = std::array::from_fn(|index| match candidates[index] {
            Some(_) => self.losses[index] + LOSS_MIN,
            None => f32::INFINITY,
        });
        // The last value is always a candidate, so the lowest loss is finite and the sum at least 1.
        let lowest = losses.iter().copied().fold(f32::INFINITY, f32::min);
        let weights = losses.map(|loss| (lowest / loss).powi(WEIGHT_POWER));
        let sum: f32 = weights.iter().sum();
        weights.map(|weight| weight / sum)
    }

    fn mix(&self, candidates: &[Option<Forecast>; CANDIDATES], weights: &[f32; CANDIDATES]) -> Forecast {
        let mut mixed = Forecast { p50: [0.0; HORIZON], p95: [0.0; HORIZON] };
        for (candidate, weight) in candidates.iter().zip(weights) {
            let Some(candidate) = candidate else { continue };
            mixed.p50.iter_mut().zip(candidate.p50).for_each(|(sum, value)| *sum += weight * value);
            mixed.p95.iter_mut().zip(candidate.p95).for_each(|(sum, value)| *sum += weight * value);
        }
        let factor = self.widening.exp();
        for (p95, p50) in mixed.p95.iter_mut().zip(mixed.p50) {
            *p95 = p50 + factor * (*p95 - p50).max(SPREAD_MIN);
        }
        within_capacity(mixed)
    }
}

fn within_capacity(forecast: Forecast) -> Forecast {
    let clamp = |load: f32| load.clamp(0.0, 1.0);
    Forecast { p50: forecast.p50.map(clamp), p95: forecast.p95.map(clamp) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::testing::assert_close;

    /// Returns a load from 0 to 1 that looks random.
    fn noise(step: u64) -> f32 {
        fastrand::Rng::with_seed(step).f32()
    }

    fn input(step: u64, load: impl Fn(u64) -> f32) -> ForecastInput {
        let window = std::array::from_fn(|index| load(step + 1 + index as u64 - WINDOW as u64));
        ForecastInput { window, season: None, mean: 0.9, median: 0.9 }
    }

    /// Returns the forecast of a model that knows the future, but is too high by `bias`.
    fn oracle(step: u64, load: impl Fn(u64) -> f32, bias: f32) -> Option<Forecast> {
        let p50 = std::array::from_fn(|ahead| load(step + 1 + ahead as u64) + bias);
        Some(Forecast { p50, p95: p50 })
    }

    fn weight_of(name: &str, mixture: &Mixture) -> f32 {
        mixture.weights[candidate_names().position(|known| known == name).unwrap()]
    }

    #[test]
    fn median_gets_the_weight_on_a_load_with_spikes() {
        let load = |step| if noise(step) < 0.1 { 0.9 } else { 0.2 };
        let mut gate = Gate::default();
        let mixtures: Vec<_> =
            (100..300).map(|step| gate.handle_step(step, &input(step, load), None)).collect();
        let last = mixtures.last().unwrap();
        assert!(weight_of("median", last) > 0.95, "{last:?}");
        assert_eq!(
            [weight_of("model", last), weight_of("seasonal", last)],
            [0.0; 2],
            "they have no forecast"
        );
        assert!((last.forecast.p50[0] - 0.2).abs() < 0.01, "{last:?}");
    }

    #[test]
    fn model_that_breaks_is_left_out_after_one_step_and_returns_with_its_weight() {
        let load = |step| 0.3 + 0.05 * noise(step);
        let mut gate = Gate::default();
        let mut weight_at = |step, bias| {
            weight_of("model", &gate.handle_step(step, &input(step, load), oracle(step, load, bias)))
        };
        let sound: Vec<f32> = (100..400).map(|step| weight_at(step, 0.0)).collect();
        assert!(sound[299] > 0.99, "{sound:?}");
        let broken: Vec<f32> = (400..500).map(|step| weight_at(step, 0.3)).collect();
        assert!(broken[1..].iter().all(|weight| *weight == 0.0), "{broken:?}");
        let mended: Vec<f32> = (500..520).map(|step| weight_at(step, 0.0)).collect();
        assert!(mended[19] > 0.99, "{mended:?}");
    }

    #[test]
    fn p95_of_an_overconfident_model_is_widened_until_it_covers() {
        // The model knows the large part of the load, and ignores the small one.
        let known = |step| 0.1 + 0.6 * noise(step);
        let load = |step| known(step) + 0.05 * noise(step + 1_000_000);
        let mut gate = Gate::default();
        let covered_at = |step: u64| {
            let mixture = gate.handle_step(step, &input(step, load), oracle(step, known, 0.025));
            let actual = std::array::from_fn(|ahead| load(step + 1 + ahead as u64));
            crate::loss::loss(&mixture.forecast, &actual).1
        };
        let covered: Vec<u32> = (100..1_600).map(covered_at).collect();
        let percent =
            |steps: &[u32]| f64::from(steps.iter().sum::<u32>()) * 100.0 / (steps.len() * HORIZON) as f64;
        assert!(percent(&covered[10..60]) < 85.0, "{}", percent(&covered[10..60]));
        assert!((92.5..=97.5).contains(&percent(&covered[500..])), "{}", percent(&covered[500..]));
    }

    #[test]
    fn values_of_lost_summaries_are_scored_with_the_next_one() {
        let mut gate = Gate::default();
        gate.handle_step(100, &input(100, noise), oracle(100, noise, 0.0));
        gate.handle_step(105, &input(105, noise), None);
        assert_eq!(gate.losses[MODEL], 0.0, "each value meets the forecast for its own step");
        let errors_of_last: f32 = (101..=105).map(|step| (noise(step) - noise(100)).abs()).sum();
        assert!((gate.losses[MODEL + 1] - errors_of_last / HORIZON_STEPS).abs() < 1e-3, "{gate:?}");
    }

    #[test]
    fn model_is_vetoed_above_twice_the_best_baselines_error_plus_a_margin() {
        for (error, best, is_vetoed) in [(0.2005, 0.1, false), (0.2015, 0.1, true), (0.001, 0.0, false)] {
            let gate = Gate { quick_errors: [error, 0.5, 0.5, best, 0.5, 0.5, 0.5], ..Gate::default() };
            assert_eq!(gate.vetoes_model(), is_vetoed, "{error} against {best}");
        }
    }

    #[test]
    fn recent_error_after_two_steps_is_halfway_to_the_new_error() {
        let mut gate = Gate { quick_errors: [0.1; CANDIDATES], ..Gate::default() };
        for step in 100..=102 {
            gate.handle_step(step, &input(step, |_| 0.5), oracle(step, |_| 0.5, 0.3));
        }
        assert_close(gate.quick_errors[MODEL], 0.2);
    }

    #[test]
    fn p95_widens_after_a_load_above_it_and_narrows_otherwise() {
        for (excess, widening) in [(0.1, 0.03 * 0.95 / 12.0), (0.0, -0.03 * 0.05 / 12.0)] {
            let mut gate = Gate::default();
            let p95 = gate.handle_step(100, &input(100, |_| 0.5), None).forecast.p95[0];
            gate.handle_step(101, &input(101, |_| p95 + excess), None);
            assert_close(gate.widening, widening);
        }
    }

    proptest! {
        #[test]
        fn mixture_is_a_valid_forecast_whatever_the_steps_and_the_model(
            steps in proptest::collection::vec((100_u64..140, proptest::option::of(-1e6_f32..1e6)), 1..40),
        ) {
            let mut gate = Gate::default();
            for (step, bias) in steps {
                let model = bias.and_then(|bias| oracle(step, noise, bias));
                let Mixture { forecast, weights } = gate.handle_step(step, &input(step, noise), model);
                prop_assert!((weights.iter().sum::<f32>() - 1.0).abs() < 1e-4);
                let mut pairs = forecast.p50.into_iter().zip(forecast.p95);
                prop_assert!(pairs.all(|(p50, p95)| 0.0 <= p50 && p50 <= p95 && p95 <= 1.0));
                prop_assert!(gate.open.len() <= HORIZON);
            }
        }
    }
}
