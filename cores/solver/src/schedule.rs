//! The cooling schedule of simulated annealing: the temperature as a function of *progress*, the share of
//! time elapsed.
//!
//! A *block* is a batch of steps at one temperature, and a *run* cools once from hot to cold. A *quench*
//! accepts only improving steps. *Settling* is the phase in which loads are nearly optimal and only move
//! costs are left to save.

/// Progress after which the temperature drops quickly, until no step that costs more is accepted (costs are
/// integers). Only in this phase do move costs matter. If they are all that is left to save, the drop starts
/// earlier ([`Schedule::Settle`]).
const FREEZING_FROM: f64 = 0.9;
/// The final temperature.
const FROZEN: f64 = 0.1;
/// Earliest progress at which loads may be considered nearly optimal.
const SETTLE_FROM: f64 = 0.1;
/// Progress at which the initial quench, and the warming after it, end at the latest.
const QUENCH_UNTIL: f64 = 0.1;
const WARM_UNTIL: f64 = 0.2;
/// Minimum gain for the quench to continue, as a share of the cost, per step and replica.
const GAIN: f64 = 0.01;
/// Factor by which the temperature rises while warming, per step and replica.
const WARMER: f64 = 1.15;

/// Progress at which the total number of steps is estimated.
const ESTIMATE_AT: f64 = 1.0 / 64.0;
/// A run needs this factor times the fifth power of the number of replicas in steps. Large problems converge
/// far more slowly: sixty replicas do best with many runs of some ten thousand steps, while a thousand still
/// gain from billions in one run.
const RUN_STEPS_FACTOR: f64 = 1e-5;
/// Settling needs this factor times the third power of the number of replicas in steps: about twenty million
/// for a thousand replicas.
const SETTLE_STEPS_FACTOR: f64 = 0.02;
/// Starting temperature of each further settling pass, relative to the first: enough to find other moves, but
/// not other loads.
const AGAIN_HOT: f64 = 0.1;
/// Maximum number of runs; more would be too short for problems that converge slowly.
const RUNS_MAX: f64 = 20.0;
/// Share of the time for a final run from the best placement so far, and that run's relative starting
/// temperature.
const LAST_RUN_SHARE: f64 = 0.3;
const LAST_HOT: f64 = 0.3;
/// Share of each run, except the first and last, during which some nodes are being emptied.
const DRAIN_SHARE: f64 = 0.5;

/// Splits the time into as many restarts as the steps allow. If there are several runs, the last continues
/// from the best placement, and the others except the first try to empty some nodes.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Runs {
    /// Number of runs (excluding the final one) once estimated, and the index of the current run.
    count: Option<f64>,
    run: f64,
    /// Steps taken so far, and steps needed per run.
    steps_taken: f64,
    steps_per_run: f64,
}

/// The position of a search within its runs.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct RunPosition {
    /// Elapsed share of the current run.
    pub(super) progress: f64,
    /// The starting point, if a new run has just begun.
    pub(super) start: Option<Start>,
    /// True if some nodes should be emptied.
    pub(super) is_draining: bool,
}

/// The starting point of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Start {
    /// The placement before the search.
    Before,
    /// The best placement so far.
    Best,
}

impl Runs {
    pub(super) fn new(replicas: u32) -> Self {
        Self {
            count: None,
            run: 0.0,
            steps_taken: 0.0,
            steps_per_run: RUN_STEPS_FACTOR * f64::from(replicas).powi(5),
        }
    }

    /// Returns a single run, however much time there is.
    pub(super) fn single() -> Self {
        Self { count: Some(1.0), run: 0.0, steps_taken: 0.0, steps_per_run: 0.0 }
    }

    /// Returns `true` if more than one run is planned so far.
    pub(super) fn are_several(&self) -> bool {
        self.count.is_some_and(|count| count > 1.0)
    }

    /// Returns the number of settling passes that fit in the remaining time, once only move costs are left to
    /// save.
    pub(super) fn times_to_settle(&self, progress: f64, replicas: u32) -> f64 {
        let steps_left = self.steps_taken / progress.max(ESTIMATE_AT) * (1.0 - progress);
        (steps_left / (SETTLE_STEPS_FACTOR * f64::from(replicas).powi(3))).floor().clamp(1.0, RUNS_MAX)
    }

    /// Returns the position in the current run. `progress` is the elapsed share of the total time, and
    /// `steps` are taken next.
    pub(super) fn next(&mut self, progress: f64, steps: u32) -> RunPosition {
        if self.count.is_none() && progress >= ESTIMATE_AT {
            // Extrapolate the steps so far to the whole time, and divide them into runs.
            self.count =
                Some((self.steps_taken / progress / self.steps_per_run).floor().clamp(1.0, RUNS_MAX));
        }
        self.steps_taken += f64::from(steps);
        let Some(count) = self.count.filter(|count| *count > 1.0) else {
            return RunPosition { progress, start: None, is_draining: false };
        };
        // The position in runs: the integer part is the run, and the fraction its progress.
        let position = progress / (1.0 - LAST_RUN_SHARE) * count;
        let (run, is_last) = (position.floor().min(count), position >= count);
        let is_new = run > self.run;
        self.run = run.max(self.run);
        let progress = if is_last {
            (progress - (1.0 - LAST_RUN_SHARE)) / LAST_RUN_SHARE
        } else {
            (position - self.run).max(0.0)
        };
        RunPosition {
            progress,
            start: is_new.then_some(if is_last { Start::Best } else { Start::Before }),
            is_draining: self.run > 0.0 && !is_last && progress < DRAIN_SHARE,
        }
    }
}

/// The phase of the cooling schedule. A search normally cools from hot to cold; one that improves a good
/// placement starts only as warm as that placement tolerates.
///
/// Too high a temperature first worsens the placement, and recovering takes time. So an improving search
/// first takes all the gains it can while cold. It then warms until the cost starts to rise, and anneals from
/// that temperature.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Schedule {
    /// Accepts only improving steps.
    Quench {
        /// The cost at the previous block.
        cost: f64,
    },
    /// Raises the temperature.
    Warm {
        /// The cost at the end of the quench.
        cost: f64,
        /// The current temperature.
        temperature: f64,
    },
    /// Lowers the temperature.
    Anneal {
        /// The starting temperature.
        hot: f64,
        /// The progress at which the phase started.
        since: f64,
    },
    /// Cools at a constant rate until the end. Only move costs are left to save, and they converge slowly.
    Settle {
        /// The starting temperature.
        hot: f64,
        /// The progress at which the phase started.
        since: f64,
        /// Number of cooling passes; all but the first start less hot.
        times: f64,
    },
}

impl Schedule {
    /// Returns `true` if it is time to check whether loads are nearly optimal. Early on, the placement may be
    /// as cheap as the initial one; near the end there is no time to sort nodes by distance.
    pub(super) fn may_settle(&self, progress: f64) -> bool {
        matches!(self, Self::Anneal { .. }) && (SETTLE_FROM..FREEZING_FROM).contains(&progress)
    }

    /// Switches to settling at the current temperature. `cold` is as for [`Self::next`].
    pub(super) fn settled(mut self, progress: f64, cold: f64, times: f64) -> Self {
        Self::Settle { hot: self.next(progress, 0.0, cold, 0.0), since: progress, times }
    }

    /// Returns `true` if the schedule cools more than once.
    pub(super) fn repeats(&self) -> bool {
        matches!(self, Self::Settle { times, .. } if *times > 1.0)
    }

    /// Returns the schedule for a run from the best placement: hot enough to change it, but not to lose it.
    pub(super) fn less_hot(self) -> Self {
        match self {
            Self::Anneal { hot, since } => Self::Anneal { hot: hot * LAST_HOT, since },
            other => other,
        }
    }

    /// Returns the temperature for the next block at `progress`. `cost` is the current cost, `cold` the final
    /// temperature before freezing, and `steps` the number of steps per replica since the last call.
    pub(super) fn next(&mut self, progress: f64, cost: f64, cold: f64, steps: f64) -> f64 {
        if let Self::Quench { cost: before } = *self {
            let has_gained = cost < before * (1.0 - GAIN * steps);
            *self = if has_gained && progress < QUENCH_UNTIL {
                Self::Quench { cost }
            } else {
                Self::Warm { cost, temperature: cold }
            };
        }
        if let Self::Warm { cost: before, temperature } = *self {
            *self = if cost > before || progress >= WARM_UNTIL {
                Self::Anneal { hot: temperature, since: progress }
            } else {
                Self::Warm { cost: before, temperature: temperature * WARMER.powf(steps) }
            };
        }
        match *self {
            Self::Quench { .. } => 0.0,
            Self::Warm { temperature, .. } => temperature,
            Self::Settle { hot, since, times } => {
                let passes_done = (progress - since) / (1.0 - since) * times;
                let pass_progress = if passes_done < times { passes_done.fract() } else { 1.0 };
                let hot = if passes_done >= 1.0 { (hot * AGAIN_HOT).max(FROZEN) } else { hot };
                hot * (FROZEN.min(hot) / hot).powf(pass_progress)
            }
            Self::Anneal { hot, since } => {
                // Cool geometrically from `hot` to `cold`; after `FREEZING_FROM`, on to `FROZEN`.
                let cooling_progress = (progress - since) / (FREEZING_FROM - since);
                let freezing_left = (1.0 - progress) / (1.0 - FREEZING_FROM);
                let cold = cold.min(hot);
                if cooling_progress < 1.0 {
                    hot * (cold / hot).powf(cooling_progress.max(0.0))
                } else {
                    cold * (FROZEN.min(cold) / cold).powf(1.0 - freezing_left)
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the starting point of each run but the first, over a thousand blocks of `steps` steps.
    fn starts(replicas: u32, steps: u32) -> Vec<Start> {
        let mut runs = Runs::new(replicas);
        (0..1_000).filter_map(|block| runs.next(f64::from(block) / 1_000.0, steps).start).collect()
    }

    #[test]
    fn small_problems_get_many_runs_and_large_ones_a_single_run() {
        // There are `RUNS_MAX` (20) runs from the initial placement, and a final one from the best.
        let mut many = vec![Start::Before; 19];
        many.push(Start::Best);
        assert_eq!(starts(50, 500), many);
        assert_eq!((starts(50, 2), starts(1_000, 20_000)), (vec![], vec![]));
    }

    #[test]
    fn every_middle_run_drains_nodes_for_a_while() {
        let mut runs = Runs::new(50);
        let drains: Vec<bool> =
            (0..1_000).map(|block| runs.next(f64::from(block) / 1_000.0, 500).is_draining).collect();
        let changes = drains.windows(2).filter(|pair| pair[0] != pair[1]).count();
        // Draining starts and ends once in each of the 19 middle runs.
        assert_eq!((changes, drains[0], drains[999]), (2 * 19, false, false));
    }

    /// Returns the highest and the final temperature of a run, for a placement whose cost rises with the
    /// temperature.
    fn temperatures(mut schedule: Schedule) -> (f64, f64) {
        let (mut temperature, mut hottest) = (0.0, 0.0_f64);
        for block in 0..1_000 {
            let cost = 100.0 + f64::max(temperature - 5.0, 0.0);
            temperature = schedule.next(f64::from(block) / 1_000.0, cost, 1.0, 1.0);
            hottest = hottest.max(temperature);
        }
        (hottest, temperature)
    }

    #[test]
    fn settling_continues_from_the_current_temperature_and_ends_frozen() {
        let mut schedule = Schedule::Anneal { hot: 80.0, since: 0.0 };
        assert!(!schedule.may_settle(0.05) && schedule.may_settle(0.5) && !schedule.may_settle(0.95));
        // The arguments of `next` are progress, cost, `cold` and steps; those of `settled` are progress,
        // `cold` and passes.
        let before = schedule.next(0.5, 0.0, 1.0, 1.0);
        let mut settled = schedule.settled(0.5, 1.0, 1.0);
        assert!((settled.next(0.5, 0.0, 1.0, 1.0) - before).abs() < 1e-9 && !settled.may_settle(0.6));
        let middle = settled.next(0.75, 0.0, 1.0, 1.0);
        assert!((middle - (before * FROZEN).sqrt()).abs() < 1e-9, "{middle}");
        assert!((settled.next(1.0, 0.0, 1.0, 1.0) - FROZEN).abs() < 1e-9);
    }

    #[test]
    fn settling_repeats_as_often_as_time_allows() {
        let mut runs = Runs::new(1_000);
        for block in 0..500 {
            runs.next(f64::from(block) / 1_000.0, 400_000);
        }
        assert!((runs.times_to_settle(0.5, 1_000) - 10.0).abs() < 1e-9);
        assert!((runs.times_to_settle(0.5, 5_000) - 1.0).abs() < 1e-9);
        let mut schedule = Schedule::Anneal { hot: 80.0, since: 0.0 }.settled(0.5, 1.0, 5.0);
        let temperatures: Vec<f64> =
            (500..=1_000).map(|block| schedule.next(f64::from(block) / 1_000.0, 0.0, 1.0, 1.0)).collect();
        // The temperature rises at the start of each of the five passes but the first.
        assert_eq!(temperatures.windows(2).filter(|pair| pair[1] > pair[0]).count(), 4);
        assert!(temperatures[500] <= FROZEN + 1e-9);
    }

    #[test]
    fn good_placement_is_warmed_only_until_its_cost_rises() {
        let (hottest, last) = temperatures(Schedule::Quench { cost: f64::INFINITY });
        assert!((5.0..5.0 * WARMER.powi(2)).contains(&hottest), "{hottest}");
        assert!(last < 2.0 * FROZEN, "{last}");
        let (hottest, last) = temperatures(Schedule::Anneal { hot: 80.0, since: 0.0 });
        assert!((hottest - 80.0).abs() < 1e-9 && last < 2.0 * FROZEN, "{last}");
    }
}
