//! One candidate, run as if it were in charge.

use super::candidate::Signals;
use super::highest::Highest;
use super::{Candidate, Hpa, Situation, replicas};

/// A record halves in weight in this many steps.
const HALF_LIFE_STEPS: f64 = 4.0 * 1_440.0;
/// The share of a record that is left after one step.
pub(super) const KEPT: f64 = 1.0 - std::f64::consts::LN_2 / HALF_LIFE_STEPS;
/// A hold keeps up to this share of replicas that it does not need, so that its count does not flap…
const SLACK: f64 = 0.15;
/// …for this many steps.
const SLACK_STEPS: u32 = 15;
/// A replica is surplus only if a need that is higher by this factor would do without it.
const DOUBT: f64 = 1.03;
/// A step begins to count as short half-way from the target to a use of 100 %, and at this use at the latest. It counts
/// fully as far above 100 %. Shortages are rare, and near ones tell candidates apart sooner.
const NEARLY_SHORT: f64 = 0.98;
/// Bounds on the factor that makes a hold spend as much as the HPA's rule.
const THRIFT_MIN: f64 = 0.05;
const THRIFT_MAX: f64 = 1.2;
/// A hold that has spent 1 % too much provides this many per cent less, until that is made up.
const REPAYMENT: i32 = 2;
/// Its loss meanwhile counts this many per cent more.
const OVERDRAFT: i32 = 3;

/// The facts of one step that are the same for all candidates.
#[derive(Debug, Clone, Copy)]
pub(super) struct Round<'a> {
    pub(super) signals: &'a Signals,
    pub(super) situation: &'a Situation,
    pub(super) horizon: u32,
    /// Replicas that a usual rise needs.
    pub(super) for_rise: u32,
    /// Replicas below which no hold goes, however thrifty.
    pub(super) for_load: u32,
    /// The replica-steps of the HPA's rule so far.
    pub(super) budget: f64,
}

/// A candidate and its record. Sums fade by [`KEPT`].
#[derive(Debug, Clone)]
pub(super) struct Shadow {
    pub(super) candidate: Candidate,
    /// The count that its rule asks for, before limits and usual rises.
    pub(super) wanted: u32,
    /// The count that it would have ordered.
    pub(super) count: u32,
    /// The load for which it provides.
    pub(super) peak: f64,
    /// Its short steps.
    pub(super) short: f64,
    /// Its short steps, with a part of those that were nearly short.
    loss: f64,
    /// Its replica-steps.
    pub(super) paid: f64,
    /// Its replica-steps, each divided by the thrift of its time.
    spent: f64,
    /// Steps for which it has had more replicas than it needs.
    surplus_steps: u32,
    /// Its replicas that would be ready.
    ready: Option<f64>,
    hpa: Hpa,
    held: Highest,
    /// The negated counts: only those that have stood for a whole start are ready.
    ordered: Highest,
}

impl Shadow {
    pub(super) fn new(candidate: Candidate) -> Self {
        Self {
            candidate,
            wanted: 0,
            count: 0,
            peak: 0.0,
            short: 0.0,
            loss: 0.0,
            paid: 0.0,
            spent: 0.0,
            surplus_steps: 0,
            ready: None,
            hpa: Hpa::default(),
            held: Highest::default(),
            ordered: Highest::default(),
        }
    }

    pub(super) fn step(&mut self, round: &Round<'_>) {
        let target = round.situation.target;
        self.judge(round.signals.load, target);
        let mut thrift = 1.0;
        match self.candidate {
            Candidate::Hpa => {
                self.peak = round.signals.load;
                self.wanted = self.hpa.step(self.peak, self.count, target);
            }
            Candidate::Hold { source, steps } => {
                thrift = self.thrift(round.budget);
                self.peak = self.held.push(round.signals.of(source), steps);
                self.wanted = self.steadied(self.peak * thrift / target).max(round.for_load);
            }
        }
        self.count = round.situation.limit(self.wanted.max(round.for_rise).max(1));
        self.paid = self.paid * KEPT + f64::from(self.count);
        self.spent = self.spent * KEPT + f64::from(self.count) / thrift;
        self.ready = Some(-self.ordered.push(-f64::from(self.count), round.horizon));
    }

    /// Returns the figure by which candidates are compared; the lower the better.
    pub(super) fn score(&self, budget: f64) -> f64 {
        self.loss * (self.paid / budget).powi(OVERDRAFT)
    }

    fn thrift(&self, budget: f64) -> f64 {
        if self.paid == 0.0 {
            return 1.0;
        }
        (budget / self.spent * (budget / self.paid).powi(REPAYMENT)).clamp(THRIFT_MIN, THRIFT_MAX)
    }

    fn steadied(&mut self, needed: f64) -> u32 {
        if replicas(needed * DOUBT) >= self.count {
            self.surplus_steps = 0;
            return replicas(needed).max(self.count);
        }
        let stays = needed > f64::from(self.count) * (1.0 - SLACK) && self.surplus_steps < SLACK_STEPS;
        self.surplus_steps = if stays { self.surplus_steps + 1 } else { 0 };
        if stays { self.count } else { replicas(needed) }
    }

    fn judge(&mut self, load: f64, target: f64) {
        let nearly = target.midpoint(1.0).min(NEARLY_SHORT);
        let used = self.ready.map_or(0.0, |ready| load / ready.max(1.0));
        let loss = (used - nearly) / (2.0 * (1.0 - nearly));
        self.short = self.short * KEPT + f64::from(used > 1.0);
        self.loss = self.loss * KEPT + loss.clamp(0.0, 1.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::assert_close;

    fn ten_replicas() -> Shadow {
        Shadow { count: 10, ready: Some(10.0), ..Shadow::new(Candidate::Hpa) }
    }

    #[test]
    fn loss_at_a_target_of_80_percent_rises_between_90_and_110_percent_usage() {
        for (load, loss, short) in [(9.0, 0.0, 0.0), (10.0, 0.5, 0.0), (10.5, 0.75, 1.0), (20.0, 1.0, 1.0)] {
            let mut shadow = ten_replicas();
            shadow.judge(load, 0.8);
            assert_close(shadow.loss, loss);
            assert_close(shadow.short, short);
        }
    }

    #[test]
    fn record_without_new_shortages_halves_in_four_days() {
        let mut shadow = Shadow { short: 0.2, loss: 0.4, ..ten_replicas() };
        (0..4 * 1_440).for_each(|_| shadow.judge(0.0, 0.8));
        assert_close(shadow.short, 0.1);
        assert_close(shadow.loss, 0.2);
    }

    #[test]
    fn surplus_below_15_percent_is_kept_for_15_steps() {
        // A need of 8.8 is within 3 % of needing the tenth replica, so that one is no surplus.
        for (needed, steps_kept) in [(8.5, Some(0)), (8.6, Some(15)), (8.8, None)] {
            let mut shadow = ten_replicas();
            assert_eq!((0..30).position(|_| shadow.steadied(needed) == 9), steps_kept, "{needed}");
        }
    }

    #[test]
    fn candidate_over_budget_provides_less_and_scores_worse() {
        let shadow = Shadow { paid: 100.0, spent: 125.0, loss: 3.0, ..ten_replicas() };
        for (budget, thrift, score) in
            [(100.0, 0.8, 3.0), (50.0, 0.4 / 4.0, 3.0 * 8.0), (200.0, 1.2, 3.0 / 8.0)]
        {
            assert_close(shadow.thrift(budget), thrift);
            assert_close(shadow.score(budget), score);
        }
    }

    #[test]
    fn thrifty_hold_orders_fewer_replicas_and_records_what_it_would_have_spent() {
        let hold = Candidate::Hold { source: crate::scaling::Source::Load, steps: 5 };
        let mut shadow = Shadow { paid: 100.0, spent: 125.0, ..Shadow::new(hold) };
        let signals = &Signals::at(&Default::default(), 0, 10.0, crate::scaling::Offer::Holds);
        let situation = &Situation { ceiling: 100, target: 0.5, ..crate::scaling::tests::running(1) };
        shadow.step(&Round { signals, situation, horizon: 1, for_rise: 0, for_load: 0, budget: 100.0 });
        // The load needs 20 replicas, and the thrift is 0.8.
        assert_eq!(shadow.count, 16);
        assert_close(shadow.paid - 16.0, 100.0 * KEPT);
        assert_close(shadow.spent - 20.0, 125.0 * KEPT);
    }
}
