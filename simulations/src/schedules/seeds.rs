//! Runs many schedules (seeded runs with faults) on several threads.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::engine::invariant::Invariant;
use crate::engine::log::fold;
use crate::engine::seeds::run_all;
use crate::generator::Drawn;
use crate::schedules::counts::Counts;
use crate::schedules::schedule::{Draw, Failure};

/// Aggregated results of many schedules.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Batch {
    /// The family of the schedules.
    pub draw: Draw,
    /// Event counters, summed over all schedules.
    pub counts: Counts,
    /// The fields and orders that were drawn in all schedules; none with [`Draw::Workloads`].
    pub drawn: Drawn,
    /// Hash of the runs' digests (the hashes of their event logs) in seed order, independent of the number of
    /// threads.
    pub digest: u64,
    /// Longest time to converge, in microseconds of virtual time, and the seed that took it.
    pub slowest: (u64, u64),
}

impl Batch {
    /// Names what this family is meant to cover and never occurred. Nothing is proven about it.
    #[must_use]
    pub fn missing(&self) -> Vec<String> {
        match self.draw {
            Draw::Workloads => self.counts.missing(),
            Draw::Manifests => self.drawn.missing(),
        }
    }
}

/// A schedule that has violated an invariant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// Its seed.
    pub seed: u64,
    /// Details of the violation.
    pub detail: String,
}

/// The failures of many schedules.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Survey {
    /// The schedules that have violated each invariant first, in the order of their seeds.
    pub findings: BTreeMap<Invariant, Vec<Finding>>,
    /// The fields and orders that were drawn in the other schedules.
    pub drawn: Drawn,
}

impl Draw {
    /// Runs all `seeds` on `threads` threads. `progress` gets the number of finished runs after each one.
    ///
    /// # Errors
    /// The [`Failure`] of the lowest seed among those that failed before all threads had stopped.
    pub fn run_seeds(
        self,
        seeds: Range<u64>,
        threads: usize,
        progress: &(dyn Fn(u64) + Sync),
    ) -> Result<Batch, Box<Failure>> {
        let done = AtomicU64::new(0);
        // These counts are too large to keep for each seed.
        let drawn = Mutex::new(Drawn::default());
        let outcomes = run_all(seeds, threads, |seed| {
            // A failing schedule is run again for the text of its last events.
            let outcome = self.search(seed).map_err(|failure| self.run(seed, false).err().unwrap_or(failure));
            progress(done.fetch_add(1, Ordering::Relaxed) + 1);
            outcome.map(|mut outcome| {
                drawn.lock().add(&std::mem::take(&mut outcome.drawn));
                outcome
            })
        })?;
        let mut batch = Batch {
            draw: self,
            counts: Counts::default(),
            drawn: drawn.into_inner(),
            digest: 0,
            slowest: (0, 0),
        };
        for (seed, outcome) in outcomes {
            batch.counts.add(&outcome.counts);
            batch.digest = fold(batch.digest, &outcome.digest.to_le_bytes());
            batch.slowest = batch.slowest.max((outcome.converged_after_us, seed));
        }
        Ok(batch)
    }

    /// Runs all `seeds` on `threads` threads, however many of them fail.
    #[must_use]
    pub fn survey(self, seeds: Range<u64>, threads: usize) -> Survey {
        let drawn = Mutex::new(Drawn::default());
        let violation_of = |seed| {
            let result = self.search(seed).map(|outcome| drawn.lock().add(&outcome.drawn));
            Ok::<_, Infallible>(result.err().map(|failure| failure.violation))
        };
        let Ok(violations) = run_all(seeds, threads, violation_of);
        let mut survey = Survey { drawn: drawn.into_inner(), ..Survey::default() };
        for (seed, violation) in violations {
            let Some(violation) = violation else { continue };
            survey
                .findings
                .entry(violation.invariant)
                .or_default()
                .push(Finding { seed, detail: violation.detail });
        }
        survey
    }
}
