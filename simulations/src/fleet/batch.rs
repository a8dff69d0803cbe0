//! Many seeds on several threads.

use std::ops::Range;
use std::sync::Mutex;

use super::counts::Counts;
use super::kpis::Figure;
use super::run::{Failure, Playing, Settled, run};
use super::scenario::Scenario;
use crate::engine::log::fold;
use crate::engine::seeds::run_all;

/// What many runs were like.
#[derive(Debug, Clone, Default)]
pub struct Batch {
    /// What happened in all of them.
    pub counts: Counts,
    /// Of all their digests, in the order of the seeds.
    pub digest: u64,
    /// Virtual time played, in seconds.
    pub played_s: f64,
    /// Times from the end of faults until it was so, and stayed so, in seconds.
    pub settled: Settled<Times>,
    /// The seed that took longest.
    pub slowest: u64,
    /// Most copies moved by one cluster within a second.
    pub moves_most: u64,
    /// What the use case is judged by, with the figures of all runs in order.
    pub kpis: Vec<(Figure, Vec<f64>)>,
}

impl Batch {
    /// Adds the times of a run.
    pub fn take_settled(&mut self, settled: &Settled<f64>) {
        self.settled.members.take(settled.members);
        self.settled.workloads.take(settled.workloads);
        self.settled.all.take(settled.all);
    }

    /// Adds the figures of a run.
    pub fn take_kpis(&mut self, figures: &[Figure]) {
        if self.kpis.is_empty() {
            self.kpis = figures.iter().map(|figure| (figure.clone(), Vec::new())).collect();
        }
        for ((_, values), figure) in self.kpis.iter_mut().zip(figures) {
            let at = values.partition_point(|known| *known < figure.value);
            values.insert(at, figure.value);
        }
    }
}

/// Times of many runs, in seconds.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Times(Vec<f64>);

impl Times {
    /// Adds that of one run.
    pub fn take(&mut self, seconds: f64) {
        self.0.insert(self.0.partition_point(|known| *known < seconds), seconds);
    }

    /// A quantile of them: 0.5 is the median, 1 the worst.
    #[must_use]
    pub fn quantile(&self, share: f64) -> f64 {
        let last = self.0.len().saturating_sub(1);
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, clippy::cast_precision_loss)]
        let at = (last as f64 * share).round() as usize;
        self.0.get(at).copied().unwrap_or_default()
    }
}

/// How far a batch is.
#[derive(Debug, Clone, Copy, Default)]
pub struct Progress {
    /// Runs that have ended.
    pub done: u64,
    /// Virtual time played in them, in seconds.
    pub played_s: f64,
}

/// Plays every seed of `seeds` on `jobs` threads. `progress` is called after each run, from any of them.
///
/// # Errors
/// The failure of the lowest seed that failed; no further seeds are begun after one.
pub fn run_seeds(
    scenario: &Scenario,
    seeds: Range<u64>,
    jobs: usize,
    playing: Playing,
    progress: &(dyn Fn(Progress) + Sync),
) -> Result<Batch, Box<Failure>> {
    let total = Mutex::new(Progress::default());
    let outcomes = run_all(seeds, jobs, |seed| {
        let outcome = run(scenario, seed, playing);
        let mut total = total.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        total.done += 1;
        total.played_s += outcome.as_ref().map_or(0.0, |outcome| outcome.played_s);
        progress(*total);
        outcome
    })?;
    let mut batch = Batch::default();
    let mut slowest = 0.0;
    for (seed, outcome) in outcomes {
        batch.counts.add(&outcome.counts);
        batch.digest = fold(batch.digest, &outcome.digest.to_le_bytes());
        batch.played_s += outcome.played_s;
        batch.moves_most = batch.moves_most.max(outcome.moves_most);
        if outcome.settled.all > slowest {
            (slowest, batch.slowest) = (outcome.settled.all, seed);
        }
        batch.take_kpis(&outcome.kpis);
        batch.take_settled(&outcome.settled);
    }
    Ok(batch)
}
