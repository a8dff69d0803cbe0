//! The scaler of one service in one cluster.

use super::guard::Guard;
use super::hpa::STABILISATION_STEPS;
use super::panel::{Advice, Panel};
use super::season::{self, Season};
use super::{Candidate, Expected, History, Offer, Reason, Record, Situation, Source, Verdict, replicas};

/// The last replica goes after this many steps without any load.
const IDLE_STEPS: u32 = 15;
/// A clock that goes back by up to this many steps is waited for. After a larger leap the later loads are replaced.
const CLOCK_SLIP_STEPS: u64 = 5;
/// Loads within this factor count as the same in a reason.
const SAME_LOAD: f64 = 1.05;
/// The lowest target; it also stands in for one that is no number.
const TARGET_MIN: f64 = 0.01;

/// Decides the count of one service. It takes about 50 kB, and its work for a step is bounded.
///
/// Call [`Scaler::step`] once in each step, and [`Scaler::note_start`] for each replica that has become ready.
#[derive(Debug, Clone)]
pub struct Scaler {
    history: History,
    guard: Guard,
    panel: Panel,
    /// Loads that were given to this scaler itself, up to the number that lets the count fall.
    measured: u32,
    /// Steps since there was load, or since a replica was woken.
    idle_steps: u32,
    /// The latest verdict on a believed load.
    latest: Option<Verdict>,
}

impl Default for Scaler {
    fn default() -> Self {
        Self::offering(Offer::All)
    }
}

impl Scaler {
    /// Creates a scaler that knows nothing yet.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a scaler that has only some of the candidates.
    #[must_use]
    pub fn offering(offer: Offer) -> Self {
        let panel = Panel::new(offer);
        Self {
            history: History::default(),
            guard: Guard::default(),
            panel,
            measured: 0,
            idle_steps: 0,
            latest: None,
        }
    }

    /// Builds all records again by replaying a history under the present limits and target.
    #[must_use]
    pub fn from_history(history: &History, situation: &Situation) -> Self {
        let situation = sound(situation);
        let mut scaler = Self::new();
        scaler.history.starts.clone_from(&history.starts);
        for (step, load) in history.steps().filter_map(|step| Some((step, history.load_at(step)?))) {
            scaler.history.record(step, load);
            scaler.panel.step(&scaler.history, step, load, &situation);
        }
        scaler
    }

    /// Decides on the load of a step, which is `None` if the signal is missing or stale. Steps may be skipped. A step that
    /// is given again teaches nothing, and can only raise the count.
    pub fn step(&mut self, step: u64, load: Option<f64>, situation: &Situation) -> Verdict {
        let situation = &sound(situation);
        let load = match self.guard.check(step, load, situation.count, &self.history) {
            Ok(load) => load,
            Err(reason) => return Verdict { count: situation.limit(situation.count), reason },
        };
        let behind = self.history.last_step().and_then(|last| last.checked_sub(step));
        let wish = if behind.is_some_and(|steps| steps <= CLOCK_SLIP_STEPS) {
            self.repeat(load, situation)
        } else {
            self.advance(step, load, situation)
        };
        let count = situation.limit(wish.count);
        let reason = match count.cmp(&wish.count) {
            std::cmp::Ordering::Less => Reason::Ceiling { needed: wish.count },
            std::cmp::Ordering::Equal => wish.reason,
            std::cmp::Ordering::Greater => Reason::Floor,
        };
        *self.latest.insert(Verdict { count, reason })
    }

    /// Records the time from an order to a ready replica, in steps.
    pub fn note_start(&mut self, steps: f64) {
        self.history.note_start(steps);
    }

    /// Returns the start time that is planned for, in steps; `None` until one has been measured.
    #[must_use]
    pub fn start_steps(&self) -> Option<f64> {
        self.history.start_steps()
    }

    /// Returns all that [`Scaler::from_history`] needs.
    #[must_use]
    pub fn history(&self) -> &History {
        &self.history
    }

    /// Returns the likely load of the next `steps` steps, at most a day; nothing before the first load.
    #[must_use]
    pub fn outlook(&self, steps: u32) -> Vec<Expected> {
        season::outlook(&self.history, steps)
    }

    /// Returns the record of each candidate.
    #[must_use]
    pub fn records(&self) -> Vec<Record> {
        self.panel.records()
    }

    fn repeat(&self, load: f64, situation: &Situation) -> Verdict {
        if load > f64::from(situation.count) {
            return for_load(load, replicas(load / situation.target).max(1));
        }
        let latest = self.latest.filter(|latest| latest.count == situation.count);
        latest.unwrap_or_else(|| for_load(load, situation.count))
    }

    fn advance(&mut self, step: u64, load: f64, situation: &Situation) -> Verdict {
        self.history.record(step, load);
        self.panel.follow(situation);
        let advice = self.panel.step(&self.history, step, load, situation);
        self.measured = (self.measured + 1).min(STABILISATION_STEPS);
        self.count_idle(load, situation);
        let is_idle = load == 0.0 && (situation.count == 0 || self.idle_steps >= IDLE_STEPS);
        // A long hold or a model never quite reaches zero, and would keep an idle service awake.
        let wanted = if is_idle && situation.floor == 0 { 0 } else { advice.wanted.max(1) };
        if self.measured < STABILISATION_STEPS && wanted.max(advice.for_rise) < situation.count {
            Verdict { count: situation.count, reason: Reason::Settling }
        } else if advice.for_rise >= wanted.max(1) && advice.rise > load * SAME_LOAD {
            Verdict { count: advice.for_rise, reason: self.usual_rise(step, advice.rise) }
        } else if wanted == 0 {
            Verdict { count: 0, reason: Reason::Idle }
        } else if load == 0.0 && wanted == 1 && situation.floor == 0 {
            Verdict { count: 1, reason: Reason::Lingering { steps_left: IDLE_STEPS - self.idle_steps } }
        } else if wanted.max(advice.for_rise) <= replicas(load / situation.target) {
            for_load(load, wanted.max(advice.for_rise))
        } else {
            self.explain(step, load, &advice, wanted.max(advice.for_rise))
        }
    }

    /// Idle time begins anew for a service that was woken from outside, and once its first replica is ready.
    fn count_idle(&mut self, load: f64, situation: &Situation) {
        let was_woken = situation.count > 0 && self.latest.is_some_and(|latest| latest.count == 0);
        let is_starting = situation.count > 0 && situation.ready == 0;
        let is_active = load > 0.0 || was_woken || is_starting;
        self.idle_steps = if is_active { 0 } else { (self.idle_steps + 1).min(IDLE_STEPS) };
    }

    /// Gives the plainest reason that accounts for the count of the candidate in charge.
    fn explain(&self, step: u64, load: f64, advice: &Advice, count: u32) -> Verdict {
        let (source, steps) = match advice.candidate {
            Candidate::Hpa => (Source::Load, STABILISATION_STEPS),
            Candidate::Hold { source, steps } => (source, steps),
        };
        let recent = self.history.peak(step, steps).unwrap_or(load);
        let is_expected = advice.peak > recent * SAME_LOAD;
        let reason = match source {
            Source::Day | Source::Week if is_expected => self.usual_rise(step, advice.peak),
            Source::Model(_) if is_expected => {
                Reason::Forecast { peak: advice.peak, start: self.start_steps() }
            }
            _ if recent > load * SAME_LOAD => Reason::Held { peak: recent, steps },
            _ => return for_load(load, count),
        };
        Verdict { count, reason }
    }

    fn usual_rise(&self, step: u64, peak: f64) -> Reason {
        let days = Season::at(&self.history, step).days_of_rise();
        Reason::UsualRise { days, peak, start: self.start_steps() }
    }
}

fn for_load(load: f64, count: u32) -> Verdict {
    Verdict { count, reason: Reason::Load { load, used: load / f64::from(count.max(1)) } }
}

fn sound(situation: &Situation) -> Situation {
    Situation { target: situation.target.max(TARGET_MIN), ..*situation }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reason_names_a_forecast_or_an_earlier_load_only_if_it_is_over_5_percent_higher() {
        for (source, earlier, expected, code) in [
            (Source::Day, 10.0, 11.0, "usual-rise"),
            (Source::Week, 10.0, 10.5, "load"),
            (Source::Model(0), 10.0, 11.0, "forecast"),
            (Source::Model(0), 11.0, 11.5, "held"),
            (Source::Load, 10.5, 10.5, "load"),
        ] {
            let mut scaler = Scaler::new();
            scaler.history.record(0, earlier);
            scaler.history.record(1, 10.0);
            let candidate = Candidate::Hold { source, steps: 5 };
            let advice = Advice { candidate, wanted: 20, peak: expected, rise: 0.0, for_rise: 0 };
            assert_eq!(
                scaler.explain(1, 10.0, &advice, 20).reason.code(),
                code,
                "{advice:?} after {earlier}"
            );
        }
    }
}
