//! Replays one load series, and scores the forecasts of its second half.

use std::ops::Range;

use codeco_learning::baseline::{BASELINES, baselines};
use codeco_learning::dataset::Example;
use codeco_learning::forecaster::Forecaster;
use codeco_learning::gate::Gate;
use codeco_learning::history::SEASON;
use codeco_learning::input::ForecastInput;
use codeco_learning::loss::{Forecast, loss, quantile};
use codeco_learning::{HORIZON, WINDOW};

use super::ridge::Ridge;

/// Number of steps after which a series is expected to repeat.
#[allow(clippy::cast_possible_truncation)]
const SEASON_STEPS: usize = SEASON as usize;
/// Share of a node's capacity by which [`Case::ModelTooHigh`] errs.
const EXCESS: f32 = 0.3;
/// Added to both sides of a ratio of errors, so that two exact forecasts are equal.
const ERROR_MIN: f64 = 1e-7;

/// A way to forecast.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Case {
    Gate,
    GateWithoutModel,
    /// The gate, with a model that is too high in the middle third of the judged time.
    ModelTooHigh,
    /// The gate, with a model that gives half of its forecast in that time.
    ModelHalved,
    ModelAlone,
    /// Ridge autoregression, fitted to the series' own first half.
    Ridge,
}

impl Case {
    pub(super) const ALL: [Self; 6] = [
        Self::Gate,
        Self::GateWithoutModel,
        Self::ModelTooHigh,
        Self::ModelHalved,
        Self::ModelAlone,
        Self::Ridge,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Gate => "gate",
            Self::GateWithoutModel => "gate without a model",
            Self::ModelTooHigh => "gate, model too high",
            Self::ModelHalved => "gate, model halved",
            Self::ModelAlone => "model alone",
            Self::Ridge => "ridge autoregression",
        }
    }

    pub(super) fn needs_model(self) -> bool {
        !matches!(self, Self::GateWithoutModel | Self::Ridge)
    }
}

/// The result of one case on one series.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Score {
    /// Mean absolute error of the P50, as a multiple of the reference's.
    pub(super) error: f64,
    /// Per cent of the loads at or below their P95, if the case has one.
    pub(super) coverage: Option<f64>,
}

/// Returns the first forecast steps of the examples that lie wholly in the first half of a series.
pub(super) fn first_half(values: &[f32]) -> Range<usize> {
    WINDOW..values.len() / 2 - HORIZON + 1
}

/// Builds the example whose first forecast step is `at`.
pub(crate) fn example(values: &[f32], at: usize) -> Example {
    let history = &values[at.saturating_sub(SEASON_STEPS)..at];
    #[allow(clippy::cast_precision_loss)]
    let mean = history.iter().sum::<f32>() / history.len() as f32;
    let horizon_from = |from: usize| std::array::from_fn(|step| values[from + step]);
    Example {
        past: ForecastInput {
            window: std::array::from_fn(|step| values[at - WINDOW + step]),
            season: at.checked_sub(SEASON_STEPS).map(horizon_from),
            mean,
            median: quantile(history, 0.5),
        },
        actual: horizon_from(at),
    }
}

/// Returns the mean absolute error of one P50 for each example; infinite if one is missing.
#[allow(clippy::cast_precision_loss)]
fn mean_error(examples: &[Example], p50s: impl Iterator<Item = Option<[f32; HORIZON]>>) -> f64 {
    let error = |(example, p50): (&Example, Option<[f32; HORIZON]>)| {
        let Some(p50) = p50 else { return f64::INFINITY };
        p50.iter()
            .zip(example.actual)
            .map(|(p50, actual)| f64::from((p50.clamp(0.0, 1.0) - actual).abs()))
            .sum()
    };
    examples.iter().zip(p50s).map(error).sum::<f64>() / (examples.len() * HORIZON) as f64
}

/// Returns the error of each baseline.
fn baseline_errors(examples: &[Example]) -> [f64; BASELINES.len()] {
    let all: Vec<_> = examples.iter().map(|example| baselines(&example.past)).collect();
    std::array::from_fn(|index| mean_error(examples, all.iter().map(|each| Some(each[index]?.p50))))
}

/// One series, with all that its cases have in common.
pub(super) struct Replay {
    /// One for each step.
    examples: Vec<Example>,
    /// The model's forecast for each example.
    model: Vec<Option<Forecast>>,
    /// Number of examples that lie wholly in the first half.
    known: usize,
    /// Index of the first example of the second half.
    judged_from: usize,
    reference_error: f64,
}

impl Replay {
    pub(super) fn new(values: &[f32], model: Option<&Forecaster>) -> Self {
        let examples: Vec<_> = (WINDOW..=values.len() - HORIZON).map(|at| example(values, at)).collect();
        let known = first_half(values).len();
        let judged_from = values.len() / 2 - WINDOW;
        // The first day is left out, because it has no yesterday.
        let earlier = baseline_errors(&examples[SEASON_STEPS - WINDOW..known]);
        let later = baseline_errors(&examples[judged_from..]);
        let chosen = earlier.into_iter().zip(later).min_by(|a, b| a.0.total_cmp(&b.0));
        Self {
            model: examples.iter().map(|example| model?.forecast(&example.past)).collect(),
            reference_error: chosen.map_or(f64::NAN, |(_, later)| later),
            examples,
            known,
            judged_from,
        }
    }

    #[allow(clippy::cast_precision_loss)]
    pub(super) fn score(&self, case: Case) -> Score {
        let judged = &self.examples[self.judged_from..];
        let relative = |error: f64| (error + ERROR_MIN) / (self.reference_error + ERROR_MIN);
        let forecasts = match case {
            Case::Gate => self.through_gate(|index| self.model[index]),
            Case::GateWithoutModel => self.through_gate(|_| None),
            Case::ModelTooHigh => self.through_gate(|index| self.spoiled(index, |load| load + EXCESS)),
            Case::ModelHalved => self.through_gate(|index| self.spoiled(index, |load| load / 2.0)),
            Case::ModelAlone => self.model.clone(),
            Case::Ridge => {
                let (train, validation) = self.examples[..self.known].split_at(self.known * 4 / 5);
                let ridge = Ridge::fit_best(train, validation);
                let p50s = judged.iter().map(|example| Some(ridge.forecast(&example.past)));
                return Score { error: relative(mean_error(judged, p50s)), coverage: None };
            }
        };
        let forecasts = &forecasts[self.judged_from..];
        let covered = |(forecast, example): (&Option<Forecast>, &Example)| {
            // The second value of `loss` is the number of loads that the P95 covers.
            forecast.map_or(0.0, |forecast| f64::from(loss(&forecast, &example.actual).1))
        };
        let covered: f64 = forecasts.iter().zip(judged).map(covered).sum();
        Score {
            error: relative(mean_error(judged, forecasts.iter().map(|forecast| forecast.map(|it| it.p50)))),
            coverage: Some(100.0 * covered / (judged.len() * HORIZON) as f64),
        }
    }

    /// Returns the forecasts of a new gate. `model` gives the model's forecast by the index of its example.
    fn through_gate(&self, model: impl Fn(usize) -> Option<Forecast>) -> Vec<Option<Forecast>> {
        let mut gate = Gate::default();
        let forecast = |(index, example): (usize, &Example)| {
            Some(gate.handle_step(index as u64, &example.past, model(index)).forecast)
        };
        self.examples.iter().enumerate().map(forecast).collect()
    }

    /// Returns the model's forecast, changed by `spoil` in the middle third of the judged time.
    fn spoiled(&self, index: usize, spoil: fn(f32) -> f32) -> Option<Forecast> {
        let third = (self.examples.len() - self.judged_from) / 3;
        let sound = self.model[index]?;
        let is_spoiled = (self.judged_from + third..self.judged_from + 2 * third).contains(&index);
        Some(if is_spoiled {
            Forecast { p50: sound.p50.map(spoil), p95: sound.p95.map(spoil) }
        } else {
            sound
        })
    }
}

#[cfg(test)]
mod tests {
    use codeco_learning::forecaster::WEIGHTS;

    use super::*;

    #[test]
    fn no_example_of_the_first_half_sees_the_judged_one() {
        let values: Vec<f32> = (0..700_u16).map(f32::from).collect();
        let replay = Replay::new(&values, None);
        assert_eq!(replay.examples[replay.known - 1].actual[HORIZON - 1], 349.0);
        assert_eq!(replay.examples[replay.judged_from].actual[0], 350.0);
        assert_eq!(replay.examples[replay.judged_from].past.last(), 349.0);
    }

    #[test]
    fn gate_stays_near_the_reference_with_a_spoiled_model() {
        let mut rng = fastrand::Rng::with_seed(1);
        let mut level = 0.4_f32;
        let mut next = || {
            level = 0.4 + 0.95 * (level - 0.4) + 0.03 * (rng.f32() - 0.5);
            level + 0.06 * (rng.f32() - 0.5)
        };
        let values: Vec<f32> = (0..800).map(|_| next()).collect();
        // Without weights, the model is the moving average.
        let replay = Replay::new(&values, Some(&Forecaster::new(vec![0.0; WEIGHTS]).unwrap()));
        assert_ne!(replay.score(Case::ModelTooHigh), replay.score(Case::Gate));
        for case in [Case::ModelTooHigh, Case::ModelHalved] {
            assert!(replay.score(case).error < 1.07, "{case:?}: {:?}", replay.score(case));
        }
    }
}
