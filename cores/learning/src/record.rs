//! The track record of a forecaster over a whole cluster, which decides whether a model joins the gates.
//!
//! A baseline is a simple forecast that needs no training. A round is all forecasts made in one time step,
//! and a loss is a forecast's error. Coverage is the share of actual loads at or below the forecast 95th
//! percentile (P95).
//!
//! The best baseline is picked in hindsight, over the same rounds as the model, so a model is never compared
//! with a baseline that happens to be weak in this cluster.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::{BTreeMap, VecDeque};

use codeco_protocol::gossip::HORIZON;

use super::baseline::{BASELINES, BaselineLosses};
use super::loss::{Forecast, loss};

/// Maximum number of rounds stored.
pub(crate) const ROUNDS_MAX: usize = 48;
/// Number of rounds needed before a model is evaluated.
pub(crate) const ROUNDS_MIN: usize = 12;
/// Number of recent rounds over which an active model is evaluated.
const ROUNDS_RECENT: usize = 24;
/// A model is promoted if its loss is at most this share of the best baseline's.
const PROMOTE_RATIO: f64 = 0.95;
/// An active model is rolled back if its loss is above this multiple of the best baseline's. The gates deal
/// with smaller and shorter failures; a rollback at each of them would cost most of the model's gain.
const ROLLBACK_RATIO: f64 = 1.5;
/// Coverage of the P95 below which forecasts do not begin to count.
pub(crate) const COVERAGE_PROMOTE: f64 = 0.80;
/// Coverage below which they cease to count.
pub(crate) const COVERAGE_KEEP: f64 = 0.70;

/// Results of the forecasts made in one step, summed over all nodes of the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
struct Round {
    /// Sum of the forecaster's losses.
    loss: f64,
    /// Sum of each baseline's losses; `None` if one of its forecasts is missing.
    baselines: BaselineLosses,
    /// Number of actual values at or below their P95.
    covered: u32,
    /// Total number of actual values.
    values: u32,
    /// Number of forecasts in the sums.
    forecasts: u32,
}

/// The load that followed a forecast.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Outcome {
    /// The step in which the forecast was made.
    pub(crate) made_at: u64,
    /// The load in the steps after it.
    pub(crate) actual: [f32; HORIZON],
    /// The losses that the baselines have had on it.
    pub(crate) baselines: BaselineLosses,
}

/// Mean losses and coverage over several rounds.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct LossSummary {
    /// Mean loss of the forecaster, in shares of a node's capacity.
    pub(crate) loss: f64,
    /// Mean loss of each baseline; `None` unless it is known in all rounds.
    pub(crate) baselines: BaselineLosses,
    /// Share of values at or below their P95.
    pub(crate) coverage: f64,
}

impl LossSummary {
    /// Returns the best baseline and its loss.
    fn best(&self) -> Option<(&'static str, f64)> {
        let known = BASELINES.iter().zip(self.baselines).filter_map(|(name, loss)| Some((*name, loss?)));
        known.min_by(|a, b| a.1.total_cmp(&b.1))
    }

    /// Returns the loss as a multiple of the best baseline's; infinite if that has none.
    fn ratio(&self) -> f64 {
        self.best().filter(|(_, best)| *best > 0.0).map_or(f64::INFINITY, |(_, best)| self.loss / best)
    }

    fn comparison(&self, rounds: usize) -> String {
        let Some((name, best)) = self.best() else { return "no baseline is known in all rounds".into() };
        format!("loss {:.4} against {best:.4} of the best baseline, {name}, over {rounds} rounds", self.loss)
    }

    /// Returns the reason to distrust the forecasts, if their coverage is below `least`.
    pub(crate) fn drift(&self, least: f64) -> Option<String> {
        let percent = self.coverage * 100.0;
        (self.coverage < least)
            .then(|| format!("only {percent:.0} % of recent loads were at or below their forecast P95"))
    }
}

/// The recent rounds of one forecaster.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct TrackRecord {
    rounds: VecDeque<Round>,
    /// Incomplete rounds, by the step in which their forecasts were made.
    open_rounds: BTreeMap<u64, Round>,
    /// Number of rounds completed, including those that are no longer stored.
    completed: u64,
}

/// The verdict on a model, with the reason.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Verdict {
    /// The model may be used.
    Wins(String),
    /// The evidence is inconclusive.
    Inconclusive(String),
    /// The model must not be used.
    Loses(String),
}

impl TrackRecord {
    /// Scores a forecast. One that has failed makes the loss of its round NaN, so the forecaster loses.
    pub(crate) fn add(&mut self, forecast: Option<&Forecast>, outcome: &Outcome) {
        let round = self.open_rounds.entry(outcome.made_at).or_default();
        let (own_loss, covered) = forecast.map_or((f64::NAN, 0), |forecast| loss(forecast, &outcome.actual));
        let is_first = round.forecasts == 0;
        round.loss += own_loss;
        round.covered += covered;
        round.values += u32::try_from(HORIZON).unwrap_or(u32::MAX);
        round.forecasts += 1;
        for (sum, loss) in round.baselines.iter_mut().zip(outcome.baselines) {
            // A baseline's sum stays `None` once one of its forecasts is missing.
            *sum = if is_first { loss } else { sum.zip(loss).map(|(sum, loss)| sum + loss) };
        }
    }

    /// Completes the rounds of the forecasts that were made up to `step`.
    pub(crate) fn complete(&mut self, step: u64) {
        while let Some(first) = self.open_rounds.first_entry()
            && *first.key() <= step
        {
            let round = first.remove();
            self.push(round);
        }
    }

    fn push(&mut self, round: Round) {
        if self.rounds.len() == ROUNDS_MAX {
            self.rounds.pop_front();
        }
        self.rounds.push_back(round);
        self.completed += 1;
    }

    /// Returns the number of stored rounds.
    pub(crate) fn len(&self) -> usize {
        self.rounds.len()
    }

    /// Returns the number of rounds ever completed.
    pub(crate) fn completed(&self) -> u64 {
        self.completed
    }

    /// Summarises the last `count` rounds; `None` if there are none.
    pub(crate) fn summary(&self, count: usize) -> Option<LossSummary> {
        let rounds = || self.rounds.iter().rev().take(count);
        let forecasts: u32 = rounds().map(|round| round.forecasts).sum();
        if forecasts == 0 {
            return None;
        }
        let forecasts = f64::from(forecasts);
        let sum = |baseline: usize| rounds().map(|round| round.baselines[baseline]).sum::<Option<f64>>();
        let values: u32 = rounds().map(|round| round.values).sum();
        let covered: u32 = rounds().map(|round| round.covered).sum();
        Some(LossSummary {
            loss: rounds().map(|round| round.loss).sum::<f64>() / forecasts,
            baselines: std::array::from_fn(|baseline| sum(baseline).map(|sum| sum / forecasts)),
            coverage: f64::from(covered) / f64::from(values.max(1)),
        })
    }

    /// Judges a model on trial.
    pub(crate) fn judge_trial(&self) -> Verdict {
        let (Some(all), Some(recent)) = (self.summary(ROUNDS_MAX), self.summary(ROUNDS_MIN)) else {
            return Verdict::Inconclusive("no forecast has come due yet".into());
        };
        if !all.loss.is_finite() {
            return Verdict::Loses("its loss is not a number".into());
        }
        if self.len() < ROUNDS_MIN {
            return Verdict::Inconclusive(format!("{} of {ROUNDS_MIN} rounds have come due", self.len()));
        }
        if let Some(why) = recent.drift(COVERAGE_PROMOTE) {
            return Verdict::Loses(why);
        }
        // Promotion needs the margin both in the recent rounds and over the whole record.
        if all.ratio() > PROMOTE_RATIO {
            return Verdict::Inconclusive(all.comparison(self.len()));
        }
        let reason = recent.comparison(ROUNDS_MIN);
        if recent.ratio() <= PROMOTE_RATIO { Verdict::Wins(reason) } else { Verdict::Inconclusive(reason) }
    }

    /// Returns the reason to roll back an active model, if there is one.
    pub(crate) fn failure(&self) -> Option<String> {
        let recent = self.summary(ROUNDS_RECENT)?;
        if !recent.loss.is_finite() {
            return Some("its loss is not a number".into());
        }
        let loses = recent.ratio() > ROLLBACK_RATIO;
        recent
            .drift(COVERAGE_KEEP)
            .or_else(|| loses.then(|| recent.comparison(self.len().min(ROUNDS_RECENT))))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::testing::assert_close;

    /// Returns a round with these losses of the model and of the best baseline, and a coverage of 95 %.
    fn round(loss: f64, baseline: f64) -> Round {
        let mut baselines = [Some(baseline * 2.0); BASELINES.len()];
        baselines[0] = Some(baseline);
        Round { loss, baselines, covered: 95, values: 100, forecasts: 1 }
    }

    fn record(rounds: &[Round]) -> TrackRecord {
        let mut record = TrackRecord::default();
        rounds.iter().for_each(|round| record.push(*round));
        record
    }

    #[test]
    fn model_wins_only_after_enough_rounds_and_by_a_margin() {
        let few = record(&[round(0.1, 1.0); ROUNDS_MIN - 1]);
        assert!(matches!(few.judge_trial(), Verdict::Inconclusive(why) if why.contains("11 of 12")));
        assert!(matches!(record(&[round(0.1, 1.0); ROUNDS_MIN]).judge_trial(), Verdict::Wins(_)));
        // A loss of 0.97 is better than the baseline's, but misses the margin.
        assert!(matches!(record(&[round(0.97, 1.0); ROUNDS_MIN]).judge_trial(), Verdict::Inconclusive(_)));
        assert!(matches!(record(&[round(1.5, 1.0); ROUNDS_MIN]).judge_trial(), Verdict::Inconclusive(_)));
    }

    #[test]
    fn active_model_fails_on_large_losses_low_coverage_or_nan() {
        let mut kept = record(&[round(0.1, 1.0); ROUNDS_MAX]);
        (0..ROUNDS_RECENT).for_each(|_| kept.push(round(1.1, 1.0)));
        assert_eq!(kept.failure(), None, "a small loss is left to the weights");
        (0..ROUNDS_RECENT).for_each(|_| kept.push(round(1.6, 1.0)));
        // "last" is the name of the best baseline.
        assert!(kept.failure().unwrap().contains("last"));
        let drifted = record(&[Round { covered: 60, ..round(0.1, 1.0) }; ROUNDS_MIN]);
        assert!(drifted.failure().unwrap().contains("60 %"));
        assert!(record(&[round(f64::NAN, 1.0); 1]).failure().is_some());
    }

    #[test]
    fn baseline_missing_in_one_round_is_ignored() {
        let mut seasonal = round(0.5, 1.0);
        seasonal.baselines[3] = Some(0.01);
        let mut record = record(&[seasonal; ROUNDS_MIN]);
        assert!(matches!(record.judge_trial(), Verdict::Inconclusive(_)), "0.01 beats it");
        seasonal.baselines[3] = None;
        record.push(seasonal);
        assert!(matches!(record.judge_trial(), Verdict::Wins(why) if why.contains("last")));
    }

    #[test]
    fn trial_wins_with_80_percent_coverage_and_a_5_percent_margin_both_overall_and_recently() {
        for (earlier, recent, covered, wins) in [
            (19.0, 19.0, 80, true),
            (19.0, 19.0, 79, false),
            (19.5, 19.0, 80, false),
            (10.0, 19.5, 80, false),
        ] {
            let rounds = [earlier, recent].map(|loss| [Round { covered, ..round(loss, 20.0) }; ROUNDS_MIN]);
            let verdict = record(rounds.as_flattened()).judge_trial();
            assert_eq!(matches!(verdict, Verdict::Wins(_)), wins, "{verdict:?}");
        }
    }

    #[test]
    fn active_model_exactly_at_the_limits_of_loss_and_coverage_is_kept() {
        for (loss, covered, fails) in [(30.0, 70, false), (30.5, 70, true), (30.0, 69, true)] {
            let failure = record(&[Round { covered, ..round(loss, 20.0) }]).failure();
            assert_eq!(failure.is_some(), fails, "loss {loss}, coverage {covered} %");
        }
    }

    #[test]
    fn summary_averages_the_forecasts_of_completed_rounds_only() {
        let forecast = Forecast { p50: [0.3; HORIZON], p95: [0.5; HORIZON] };
        let mut record = TrackRecord::default();
        for (made_at, load, baseline) in [(7, 0.5, 1.0), (7, 0.7, 5.0), (8, 1.0, 9.0)] {
            let baselines = [Some(baseline); BASELINES.len()];
            record.add(Some(&forecast), &Outcome { made_at, actual: [load; HORIZON], baselines });
        }
        record.complete(7);
        let summary = record.summary(ROUNDS_MAX).unwrap();
        assert_eq!((summary.baselines[0], summary.coverage), (Some(3.0), 0.5));
        // The loads exceed the P50 by 0.2 and 0.4, and the P95 by 0 and 0.2.
        assert_close(summary.loss, (0.5 * 0.6 + 0.95 * 0.2) / 4.0);
    }

    proptest! {
        #[test]
        fn model_that_is_never_better_than_a_baseline_is_never_promoted(
            rounds in proptest::collection::vec((0.001_f64..1.0, 1.0_f64..3.0), 0..200),
        ) {
            let mut record = TrackRecord::default();
            for (baseline, factor) in rounds {
                record.push(round(baseline * factor, baseline));
                prop_assert!(record.len() <= ROUNDS_MAX);
                prop_assert!(!matches!(record.judge_trial(), Verdict::Wins(_)));
            }
        }
    }
}
