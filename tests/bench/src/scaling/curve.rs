//! Compares rules at equal cost and at equal shortage, by varying their targets.

use std::collections::BTreeMap;

use super::data::{MINUTES_PER_DAY, percentile_99};
use super::replay::{Case, Outcome, Rule};

/// Targets are tried on a grid of notches. Notch 0 is 100 %, and each further one lowers the target by 4.4 %.
const NOTCHES_TO_80_PERCENT: i32 = 5;
const NOTCHES_TO_25_PERCENT: i32 = 31;
const NOTCHES_TO_10_PERCENT: i32 = 51;
/// The scaler keeps to the targets that a manifest allows. Baselines may go up to 480 %, which a long hold needs to be as
/// cheap as the HPA.
const BASELINE_NOTCH_MIN: i32 = -35;
/// The shortage at which costs are compared.
const SHORT_SHARE: f64 = 0.01;

/// A rule's figures on one series, against one reference.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Figures {
    /// Short minutes a day, at the replica-hours of the reference with a target of 80 %.
    pub(super) short: f64,
    /// Changes an hour, at that cost.
    pub(super) changes: f64,
    /// Replica-hours at 1 % short, as a share of the reference's.
    pub(super) cost: f64,
}

/// The outcomes of all rules on one case, played when they are first needed.
#[derive(Debug)]
pub(super) struct Curves<'a> {
    case: &'a Case,
    played: Vec<(Rule, BTreeMap<i32, Outcome>)>,
}

impl<'a> Curves<'a> {
    pub(super) fn new(case: &'a Case) -> Self {
        Self { case, played: Vec::new() }
    }

    /// Returns the outcome at the default target.
    pub(super) fn at_80_percent(&mut self, rule: Rule) -> Outcome {
        self.at(rule, NOTCHES_TO_80_PERCENT)
    }

    pub(super) fn figures(&mut self, rule: Rule, reference: Rule) -> Figures {
        let budget = self.at_80_percent(reference).replicas;
        let mut equal = self.crossing(rule, |outcome| outcome.replicas - budget);
        if equal.replicas > budget * (1.0 + 1e-9) {
            // A rule that cannot be so cheap gets no credit for what it spends: it shares its time with the cheapest HPA.
            let cheapest = self.at(reference, BASELINE_NOTCH_MIN);
            equal = between(cheapest, equal, |outcome| outcome.replicas - budget);
        }
        let level = self.short_level(reference);
        let cost = self.cost(rule, level) / self.cost(reference, level);
        Figures { short: equal.short * MINUTES_PER_DAY as f64, changes: equal.changes, cost }
    }

    /// Returns the figures of a count that never changes, and is chosen in hindsight.
    pub(super) fn fixed(&mut self, reference: Rule) -> Figures {
        let budget = self.at_80_percent(reference).replicas;
        let loads = self.case.second_half();
        let short = loads.iter().filter(|load| **load > budget).count() as f64 / loads.len() as f64;
        let level = self.short_level(reference);
        let cost = percentile_99(loads).ceil().max(1.0) / self.cost(reference, level);
        Figures { short: short * MINUTES_PER_DAY as f64, changes: 0.0, cost }
    }

    /// Returns 1 %, or the reference's shortage at a target of 25 % if even that is more.
    fn short_level(&mut self, reference: Rule) -> f64 {
        self.at(reference, NOTCHES_TO_25_PERCENT).short.max(SHORT_SHARE)
    }

    fn cost(&mut self, rule: Rule, short: f64) -> f64 {
        self.crossing(rule, |outcome| short - outcome.short).replicas
    }

    /// Returns the outcome at which `excess`, which rises with the notch, is zero; or the nearest end of the grid.
    fn crossing(&mut self, rule: Rule, excess: impl Fn(&Outcome) -> f64) -> Outcome {
        let lowest = if matches!(rule, Rule::Scaler(_)) { 0 } else { BASELINE_NOTCH_MIN };
        let (mut low, mut high) = (lowest - 1, NOTCHES_TO_10_PERCENT + 1);
        // Most crossings are near the default target, so the search widens from there before it halves.
        let (mut notch, mut stride) = (NOTCHES_TO_80_PERCENT, 1);
        while high - low > 1 {
            if excess(&self.at(rule, notch)) < 0.0 {
                low = notch;
                notch = (low + stride).min(low.midpoint(high));
            } else {
                high = notch;
                notch = (high - stride).max(low.midpoint(high));
            }
            stride *= 2;
        }
        let below = self.at(rule, low.max(lowest));
        between(below, self.at(rule, high.min(NOTCHES_TO_10_PERCENT)), excess)
    }

    fn at(&mut self, rule: Rule, notch: i32) -> Outcome {
        let index = self.played.iter().position(|(played, _)| *played == rule).unwrap_or_else(|| {
            self.played.push((rule, BTreeMap::new()));
            self.played.len() - 1
        });
        let target = 0.8_f64.powf(f64::from(notch) / f64::from(NOTCHES_TO_80_PERCENT));
        *self.played[index].1.entry(notch).or_insert_with(|| self.case.play(rule, target))
    }
}

/// Interpolates to the point between two outcomes at which `excess` is zero.
fn between(from: Outcome, to: Outcome, excess: impl Fn(&Outcome) -> f64) -> Outcome {
    let span = excess(&to) - excess(&from);
    let share = if span > 0.0 { (-excess(&from) / span).clamp(0.0, 1.0) } else { 0.0 };
    let mix = |from: f64, to: f64| from + (to - from) * share;
    Outcome {
        replicas: mix(from.replicas, to.replicas),
        short: mix(from.short, to.short),
        changes: mix(from.changes, to.changes),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reference_equals_itself_and_a_hold_wins_on_returning_bursts() {
        let loads = (0..2_000).map(|minute| if minute % 10 == 0 { 14.0 } else { 10.0 }).collect();
        let case = Case { first: 0, loads, start_minutes: 5 };
        let mut curves = Curves::new(&case);
        let own = curves.figures(Rule::Hpa, Rule::Hpa);
        assert_eq!((own.short.round(), own.cost), (144.0, 1.0));
        let held = curves.figures(Rule::Hold(15), Rule::Hpa);
        assert_eq!((held.short, held.changes), (0.0, 0.0));
        assert!(held.cost < 0.9, "{held:?}");
    }
}
