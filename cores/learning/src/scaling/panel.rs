//! All candidates side by side, and the choice among them.

use codeco_protocol::api::ScalingMode;

use super::candidate::Signals;
use super::highest::Highest;
use super::hpa::STABILISATION_STEPS;
use super::shadow::{KEPT, Round, Shadow};
use super::{Candidate, History, Offer, STEPS_PER_DAY, Situation, replicas};

/// The HPA's rule decides until the records have this many steps.
const RECORD_STEPS_MIN: f64 = 360.0;
/// A candidate takes over with this share of the score of the one in charge…
const TAKEOVER_SHARE: f64 = 0.95;
/// …less this many short steps.
const TAKEOVER_STEPS: f64 = 1.0;
/// Replicas for a usual rise stay this many steps after its time, in case it is late.
const LATE_STEPS: u32 = 10;
/// A load that lasts this many steps gets at least half of the target's headroom, whichever candidate decides.
const LASTING_STEPS: u32 = 3;
/// So does, at once, a crowd: a load that is this many times the highest…
const CROWD_FACTOR: f64 = 2.0;
/// …of this many steps before it.
const CROWD_STEPS: u32 = 240;
/// The index of the HPA's rule.
const HPA: usize = 0;

/// The record of one candidate on this service.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Record {
    /// The candidate.
    pub candidate: Candidate,
    /// Steps a day in which it would have had fewer ready replicas than the load. Recent days count more.
    pub short_per_day: f64,
    /// True if it decides.
    pub is_chosen: bool,
}

/// The wishes of one step, before any limits.
#[derive(Debug, Clone, Copy)]
pub(super) struct Advice {
    /// The candidate in charge.
    pub(super) candidate: Candidate,
    /// Its count.
    pub(super) wanted: u32,
    /// The load for which it provides.
    pub(super) peak: f64,
    /// The load of a usual rise that is due; 0 without one.
    pub(super) rise: f64,
    /// The replicas for that load.
    pub(super) for_rise: u32,
}

#[derive(Debug, Clone)]
pub(super) struct Panel {
    offer: Offer,
    shadows: Vec<Shadow>,
    chosen: usize,
    /// The steps in the records, fading as they do.
    steps: f64,
    loads: Highest,
    rises: Highest,
}

impl Panel {
    pub(super) fn new(offer: Offer) -> Self {
        let shadows = offer.candidates().map(Shadow::new).collect();
        Self { offer, shadows, chosen: HPA, steps: 0.0, loads: Highest::default(), rises: Highest::default() }
    }

    /// Lets the candidate in charge go on from the real count.
    pub(super) fn follow(&mut self, situation: &Situation) {
        if situation.mode == ScalingMode::Reactive {
            self.chosen = HPA;
        }
        self.shadows[self.chosen].count = situation.count;
    }

    /// Judges and runs all candidates on the load of `step`, the latest of the history.
    pub(super) fn step(&mut self, history: &History, step: u64, load: f64, situation: &Situation) -> Advice {
        let is_reactive = situation.mode == ScalingMode::Reactive;
        let signals = Signals::at(history, step, load, self.offer);
        let rise = self.rises.push(signals.rise.filter(|_| !is_reactive).unwrap_or(0.0), LATE_STEPS);
        let lasting = self.loads.push(undeniable(history, step, load), STABILISATION_STEPS);
        let round = Round {
            signals: &signals,
            situation,
            horizon: history.horizon(),
            for_rise: replicas(rise / situation.target).max(u32::from(rise > 0.0)),
            for_load: replicas(lasting / situation.target.midpoint(1.0)),
            budget: self.shadows[HPA].paid,
        };
        self.shadows.iter_mut().for_each(|shadow| shadow.step(&round));
        self.steps = self.steps * KEPT + 1.0;
        if !is_reactive && self.steps >= RECORD_STEPS_MIN {
            self.choose();
        }
        let Shadow { candidate, wanted, peak, .. } = self.shadows[self.chosen];
        Advice { candidate, wanted, peak, rise, for_rise: round.for_rise }
    }

    fn choose(&mut self) {
        let budget = self.shadows[HPA].paid;
        let mut to_beat = self.shadows[self.chosen].score(budget) * TAKEOVER_SHARE - TAKEOVER_STEPS;
        for (index, shadow) in self.shadows.iter().enumerate() {
            if shadow.score(budget) < to_beat {
                to_beat = shadow.score(budget);
                self.chosen = index;
            }
        }
    }

    pub(super) fn records(&self) -> Vec<Record> {
        let days = self.steps.max(1.0) / STEPS_PER_DAY as f64;
        let record = |(index, shadow): (usize, &Shadow)| Record {
            candidate: shadow.candidate,
            short_per_day: shadow.short / days,
            is_chosen: index == self.chosen,
        };
        self.shadows.iter().enumerate().map(record).collect()
    }
}

/// Returns the part of the load that no candidate may treat as a passing burst.
fn undeniable(history: &History, step: u64, load: f64) -> f64 {
    let before = history.peak(step.saturating_sub(1), CROWD_STEPS).unwrap_or(0.0);
    if load > CROWD_FACTOR * before { load } else { history.loads(step, LASTING_STEPS).fold(load, f64::min) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scaling::tests::running;
    use crate::testing::assert_close;

    /// Returns the record of a single replica that was overloaded in the last `overloaded` of 60 steps.
    fn shadow(overloaded: u32) -> Shadow {
        let situation = &Situation { ceiling: 1, ..running(1) };
        let mut shadow = Shadow::new(Candidate::Hpa);
        for left in (0..60).rev() {
            let load = if left < overloaded { 2.0 } else { 0.0 };
            let signals = &Signals::at(&History::default(), 0, load, Offer::Holds);
            shadow.step(&Round { signals, situation, horizon: 1, for_rise: 0, for_load: 0, budget: 0.0 });
        }
        shadow
    }

    #[test]
    fn best_candidate_takes_over_after_six_hours_if_better_by_5_percent_and_one_step() {
        // The score to beat is 50 × 0.95 − 1 = 46.5.
        for (steps, overloaded, chosen) in [
            (360.0, [50, 47, 47], HPA),
            (360.0, [50, 46, 46], 1),
            (360.0, [50, 46, 45], 2),
            (358.0, [50, 0, 0], HPA),
        ] {
            let mut panel =
                Panel { shadows: overloaded.map(shadow).into(), steps, ..Panel::new(Offer::Holds) };
            panel.step(&History::default(), 0, 0.0, &running(1));
            assert_eq!(panel.chosen, chosen, "{overloaded:?}");
        }
    }

    #[test]
    fn record_of_half_a_day_reports_twice_its_shortages_per_day() {
        let panel = Panel { shadows: vec![shadow(1)], steps: 720.0, ..Panel::new(Offer::Holds) };
        assert_close(panel.records()[HPA].short_per_day, 2.0);
    }

    #[test]
    fn burst_must_be_served_if_it_lasts_three_steps_or_exceeds_twice_the_peak() {
        for (loads, expected) in [
            ([3.0, 3.0, 3.0, 6.0], 3.0),
            ([3.0, 3.0, 3.0, 6.5], 6.5),
            ([3.0, 3.0, 5.0, 5.0], 3.0),
            ([3.0, 5.0, 5.0, 5.0], 5.0),
        ] {
            let mut history = History::default();
            (0..).zip(loads).for_each(|(step, load)| history.record(step, load));
            assert_eq!(undeniable(&history, 3, loads[3]), expected, "{loads:?}");
        }
    }
}
