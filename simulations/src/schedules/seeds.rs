//! Runs many schedules (seeded runs with faults) on several threads.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::engine::log::fold;
use crate::engine::seeds::run_all;
use crate::schedules::counts::Counts;
use crate::schedules::schedule::{Failure, search};

/// Aggregated results of many schedules.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Batch {
    /// Event counters, summed over all schedules.
    pub counts: Counts,
    /// Hash of the runs' digests (the hashes of their event logs) in seed order, independent of the number of
    /// threads.
    pub digest: u64,
    /// Longest time to converge, in microseconds of virtual time, and the seed that took it.
    pub slowest: (u64, u64),
}

/// Runs all `seeds` on `threads` threads. `progress` gets the number of finished runs after each one.
///
/// # Errors
/// The [`Failure`] of the lowest seed among those that failed before all threads had stopped.
pub fn run_seeds(
    seeds: Range<u64>,
    threads: usize,
    progress: &(dyn Fn(u64) + Sync),
) -> Result<Batch, Box<Failure>> {
    let done = AtomicU64::new(0);
    let outcomes = run_all(seeds, threads, |seed| {
        let outcome = search(seed);
        progress(done.fetch_add(1, Ordering::Relaxed) + 1);
        outcome
    })?;
    let mut batch = Batch { counts: Counts::default(), digest: 0, slowest: (0, 0) };
    for (seed, outcome) in outcomes {
        batch.counts.add(&outcome.counts);
        batch.digest = fold(batch.digest, &outcome.digest.to_le_bytes());
        batch.slowest = batch.slowest.max((outcome.converged_after_us, seed));
    }
    Ok(batch)
}
