//! Shrinks a failing run to a smaller one that fails in the same way, with fewer acts (faults and requests),
//! machines and network anomalies.
//!
//! The method is delta debugging (Zeller and Hildebrandt, IEEE Transactions on Software Engineering 28(2),
//! 2002).

use super::run::{Failure, SimulationOptions, plan, run};
use super::scenario::{Scenario, TimedAct};
use crate::engine::invariant::Invariant;

/// Maximum number of runs to try.
const TRIES_MAX: u32 = 400;

/// The result of shrinking.
#[derive(Debug, Clone)]
pub struct ShrinkResult {
    /// The smaller scenario, with all its acts listed explicitly.
    pub scenario: Scenario,
    /// The failure of the smaller scenario.
    pub failure: Failure,
    /// Number of runs tried.
    pub tries: u32,
}

struct Search {
    seed: u64,
    options: SimulationOptions,
    invariant: Invariant,
    tries: u32,
}

impl Search {
    /// Runs a scenario and returns its failure if it violates the same invariant.
    fn fails(&mut self, scenario: &Scenario) -> Option<Failure> {
        if self.tries >= TRIES_MAX {
            return None;
        }
        self.tries += 1;
        let failure = run(scenario, self.seed, self.options).err()?;
        (failure.violation.invariant == self.invariant).then_some(*failure)
    }

    /// Applies `change` to `best`, and keeps the result if it still fails in the same way. Returns `true` if
    /// so.
    fn try_change(
        &mut self,
        best: &mut Scenario,
        failure: &mut Failure,
        change: impl FnOnce(&mut Scenario),
    ) -> bool {
        let mut smaller = best.clone();
        change(&mut smaller);
        if smaller == *best {
            return false;
        }
        let Some(new_failure) = self.fails(&smaller) else { return false };
        (*best, *failure) = (smaller, new_failure);
        true
    }

    /// Removes acts in chunks: halves at first, then ever smaller chunks.
    fn drop_acts(&mut self, best: &mut Scenario, failure: &mut Failure) {
        let mut chunk_len = best.acts.len().div_ceil(2);
        while chunk_len > 0 {
            let mut start = 0;
            while start < best.acts.len() {
                let end = (start + chunk_len).min(best.acts.len());
                let removed = self.try_change(best, failure, |scenario| {
                    scenario.acts.drain(start..end);
                });
                if !removed {
                    start = end;
                }
            }
            chunk_len = if chunk_len == 1 { 0 } else { chunk_len.div_ceil(2) };
        }
    }
}

/// Returns an equivalent scenario in which all random acts are listed explicitly.
#[must_use]
pub fn with_explicit_acts(scenario: &Scenario, seed: u64) -> Scenario {
    let (acts, end_s) = plan(scenario, seed);
    let mut explicit = scenario.clone();
    explicit.acts = acts;
    explicit.acts_only = true;
    explicit.faults.per_minute = 0.0;
    explicit.faults.clock_jumps_per_minute = 0.0;
    explicit.users.requests_per_minute = 0.0;
    let duration = end_s - explicit.faults.begin_s;
    explicit.faults.last_s = (duration, duration);
    explicit
}

/// Searches for a smaller scenario that fails like `failure`. Returns `None` if even the same run with
/// explicit acts does not fail in the same way.
#[must_use]
pub fn shrink(scenario: &Scenario, failure: &Failure, options: SimulationOptions) -> Option<ShrinkResult> {
    let mut search = Search { seed: failure.seed, options, invariant: failure.violation.invariant, tries: 0 };
    let mut best = with_explicit_acts(scenario, failure.seed);
    let mut failure = search.fails(&best)?;
    // Acts after the failure cannot have caused it, unless it is a failure to converge.
    let at_s = failure.at_s;
    if search.invariant != Invariant::Converges {
        search.try_change(&mut best, &mut failure, |scenario| {
            scenario.acts.retain(|TimedAct { at_s: when, .. }| *when <= at_s);
        });
    }
    search.drop_acts(&mut best, &mut failure);
    // End the fault phase half a second after the last remaining act.
    let last_act_s = best.acts.last().map_or(0.0, |timed| timed.at_s);
    search.try_change(&mut best, &mut failure, |scenario| {
        let span = (last_act_s - scenario.faults.begin_s).max(0.0) + 0.5;
        scenario.faults.last_s = (span, span);
    });
    // Switch off each kind of random anomaly.
    for step in [
        |s: &mut Scenario| s.faults.crash_amid_per_million = 0,
        |s: &mut Scenario| s.faults.hold_up_per_million = 0,
        |s: &mut Scenario| s.faults.repeat_per_million = 0,
        |s: &mut Scenario| s.faults.loss_per_million = 0,
    ] {
        search.try_change(&mut best, &mut failure, step);
    }
    // Try fewer machines. The seeds of the acts then select different targets, so the failure may disappear.
    loop {
        let fewer = [
            |s: &mut Scenario| s.fleet.clusters = (s.fleet.clusters / 2).max(1),
            |s: &mut Scenario| s.fleet.clusters = (s.fleet.clusters - 1).max(1),
            |s: &mut Scenario| s.fleet.nodes = (s.fleet.nodes / 2).max(1),
            |s: &mut Scenario| s.fleet.nodes = (s.fleet.nodes - 1).max(1),
            |s: &mut Scenario| s.fleet.hubs = s.fleet.hubs.min(1),
            |s: &mut Scenario| s.users.apps /= 2,
            |s: &mut Scenario| s.users.apps = s.users.apps.saturating_sub(1),
        ];
        let mut has_shrunk = false;
        for step in fewer {
            has_shrunk |= search.try_change(&mut best, &mut failure, step);
        }
        if !has_shrunk {
            break;
        }
    }
    search.drop_acts(&mut best, &mut failure);
    Some(ShrinkResult { scenario: best, failure, tries: search.tries })
}
