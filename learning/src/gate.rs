//! A cluster's model gate: forecasts are used only while the model beats the best baseline on forecasts whose
//! outcome is known.
//!
//! A baseline is a simple forecast that needs no training. A round is all forecasts made in one time step,
//! and a loss is a forecast's error. Coverage is the share of actual loads at or below the forecast 95th
//! percentile (P95).
//!
//! The best baseline is picked in hindsight, over the same rounds as the model, so a model is never compared
//! with a baseline that happens to be weak in this cluster.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::VecDeque;

use super::baseline::BASELINES;

/// Maximum number of rounds stored.
pub const ROUNDS_MAX: usize = 48;
/// Number of rounds needed before a model is evaluated.
pub const ROUNDS_MIN: usize = 12;
/// Number of recent rounds over which an active model is evaluated.
const ROUNDS_RECENT: usize = 6;
/// A model is promoted if its loss is at most this share of the best baseline's.
pub const PROMOTE_RATIO: f64 = 0.95;
/// Coverage of the P95 below which a model is not promoted.
const COVERAGE_PROMOTE: f64 = 0.80;
/// Coverage below which an active model is rolled back: the loads have drifted from its training data.
const COVERAGE_KEEP: f64 = 0.70;

/// Results of the forecasts made in one step, summed over all nodes of the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Round {
    /// Sum of the model's losses.
    pub model: f64,
    /// Sum of each baseline's losses; `None` if one of its forecasts is missing.
    pub baselines: [Option<f64>; BASELINES.len()],
    /// Number of actual values at or below their P95.
    pub covered: u32,
    /// Total number of actual values.
    pub values: u32,
    /// Number of forecasts in the sums.
    pub forecasts: u32,
}

/// Mean losses and coverage over several rounds.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct LossSummary {
    /// Mean loss of the model, in shares of a node's capacity.
    pub model: f64,
    /// Mean loss of each baseline; `None` unless it is known in all rounds.
    pub baselines: [Option<f64>; BASELINES.len()],
    /// Share of values at or below their P95.
    pub coverage: f64,
}

impl LossSummary {
    /// The best baseline and its loss.
    #[must_use]
    pub fn best(&self) -> Option<(&'static str, f64)> {
        let known = BASELINES.iter().zip(self.baselines).filter_map(|(name, loss)| Some((*name, loss?)));
        known.min_by(|a, b| a.1.total_cmp(&b.1))
    }
}

/// The recent rounds of one model.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct TrackRecord {
    rounds: VecDeque<Round>,
}

/// The result of evaluating a model's track record, with the reason.
#[derive(Debug, Clone, PartialEq)]
pub enum GateDecision {
    /// The model may be used.
    Wins(String),
    /// The evidence is inconclusive.
    Inconclusive(String),
    /// The model must not be used.
    Loses(String),
}

impl TrackRecord {
    /// Adds a completed round.
    pub fn push(&mut self, round: Round) {
        self.rounds.push_back(round);
        if self.rounds.len() > ROUNDS_MAX {
            self.rounds.pop_front();
        }
    }

    /// Removes all rounds.
    pub fn clear(&mut self) {
        self.rounds.clear();
    }

    /// Returns the number of stored rounds.
    #[must_use]
    pub fn len(&self) -> usize {
        self.rounds.len()
    }

    /// Returns `true` if no round is stored.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.rounds.is_empty()
    }

    /// Summarises the last `count` rounds; `None` if there are none.
    #[must_use]
    pub fn summary(&self, count: usize) -> Option<LossSummary> {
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
            model: rounds().map(|round| round.model).sum::<f64>() / forecasts,
            baselines: std::array::from_fn(|baseline| sum(baseline).map(|sum| sum / forecasts)),
            coverage: f64::from(covered) / f64::from(values.max(1)),
        })
    }

    /// Evaluates the model. `active` is true if it is in use now: promotion (becoming active) has stricter
    /// conditions than staying active.
    #[must_use]
    pub fn evaluate(&self, active: bool) -> GateDecision {
        let rounds = self.len();
        let rounds_needed = if active { ROUNDS_RECENT } else { ROUNDS_MIN };
        let (Some(all), Some(recent)) = (self.summary(ROUNDS_MAX), self.summary(rounds_needed)) else {
            return GateDecision::Inconclusive("no forecast has come due yet".into());
        };
        if !recent.model.is_finite() || !all.model.is_finite() {
            return GateDecision::Loses("its loss is not a number".into());
        }
        if rounds < rounds_needed {
            return GateDecision::Inconclusive(format!("{rounds} of {rounds_needed} rounds have come due"));
        }
        let percent = |share: f64| share * 100.0;
        if recent.coverage < if active { COVERAGE_KEEP } else { COVERAGE_PROMOTE } {
            return GateDecision::Loses(format!(
                "only {:.0} % of recent loads were at or below their forecast P95: they have drifted away from what \
                 the model knows",
                percent(recent.coverage)
            ));
        }
        let (Some((name, best)), Some((_, best_overall))) = (recent.best(), all.best()) else {
            return GateDecision::Inconclusive("no baseline is known in all rounds".into());
        };
        let ratio = if best > 0.0 { recent.model / best } else { f64::INFINITY };
        let reason = format!(
            "loss {:.4} against {best:.4} of the best baseline, {name}, over {rounds_needed} rounds",
            recent.model
        );
        if active {
            // One short losing stretch is enough: waiting longer would cause bad placements.
            return if recent.model > best {
                GateDecision::Loses(reason)
            } else {
                GateDecision::Wins(reason)
            };
        }
        // Promotion needs the margin both in the recent rounds and over the whole record.
        let wins = ratio <= PROMOTE_RATIO && all.model <= PROMOTE_RATIO * best_overall;
        if wins { GateDecision::Wins(reason) } else { GateDecision::Inconclusive(reason) }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Returns a round with these losses of the model and of the best baseline, and a coverage of 95 %.
    fn round(model: f64, baseline: f64) -> Round {
        Round {
            model,
            baselines: [Some(baseline), Some(baseline * 2.0), Some(baseline * 3.0), None],
            covered: 95,
            values: 100,
            forecasts: 1,
        }
    }

    fn record(rounds: &[Round]) -> TrackRecord {
        let mut record = TrackRecord::default();
        rounds.iter().for_each(|round| record.push(*round));
        record
    }

    #[test]
    fn model_wins_only_after_enough_rounds_and_by_a_margin() {
        let few = record(&[round(0.1, 1.0); ROUNDS_MIN - 1]);
        assert!(matches!(few.evaluate(false), GateDecision::Inconclusive(why) if why.contains("11 of 12")));
        // `false`: the model is not active yet. A loss of 0.97 is better than the baseline's, but misses the
        // margin.
        assert!(matches!(record(&[round(0.1, 1.0); ROUNDS_MIN]).evaluate(false), GateDecision::Wins(_)));
        assert!(matches!(
            record(&[round(0.97, 1.0); ROUNDS_MIN]).evaluate(false),
            GateDecision::Inconclusive(_)
        ));
        assert!(matches!(
            record(&[round(1.5, 1.0); ROUNDS_MIN]).evaluate(false),
            GateDecision::Inconclusive(_)
        ));
    }

    #[test]
    fn active_model_loses_on_recent_losses_low_coverage_or_nan() {
        let mut kept = record(&[round(0.1, 1.0); ROUNDS_MAX]);
        assert!(matches!(kept.evaluate(true), GateDecision::Wins(_)));
        (0..ROUNDS_RECENT).for_each(|_| kept.push(round(1.1, 1.0)));
        // "last" is the name of the best baseline.
        assert!(matches!(kept.evaluate(true), GateDecision::Loses(why) if why.contains("last")));
        let drifted = record(&[Round { covered: 60, ..round(0.1, 1.0) }; ROUNDS_MIN]);
        assert!(matches!(drifted.evaluate(true), GateDecision::Loses(why) if why.contains("60 %")));
        assert!(matches!(record(&[round(f64::NAN, 1.0); 1]).evaluate(true), GateDecision::Loses(_)));
    }

    #[test]
    fn baseline_missing_in_one_round_is_ignored() {
        let seasonal = Round { baselines: [Some(1.0), None, None, Some(0.01)], ..round(0.5, 1.0) };
        let mut record = record(&[seasonal; ROUNDS_MIN]);
        assert!(matches!(record.evaluate(false), GateDecision::Inconclusive(_)), "0.01 beats it");
        record.push(Round { baselines: [Some(1.0), None, None, None], ..seasonal });
        assert!(matches!(record.evaluate(false), GateDecision::Wins(why) if why.contains("last")));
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
                prop_assert!(!matches!(record.evaluate(false), GateDecision::Wins(_)));
            }
        }
    }
}
