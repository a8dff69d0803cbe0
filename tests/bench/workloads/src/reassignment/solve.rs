//! Runs parallel searches until a deadline.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use codeco_solver::{InvalidProblem, Problem, Search};
use parking_lot::Mutex;

/// Fractions of the time limit at which the parallel searches synchronise: all continue from the cheapest
/// placement. Before these, the annealing temperature is too high for the cost to predict the result; after
/// them, the placements hardly change.
const SYNC_POINTS: [f64; 5] = [0.5, 0.6, 0.7, 0.8, 0.9];
/// The fraction of the time limit between publishing a placement and reading the best one. No search waits
/// for another.
const SYNC_WINDOW: f64 = 0.002;

/// Limits of a search.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// The time by which the search must end.
    pub deadline: Instant,
    /// Number of parallel searches, each with its own seed.
    pub threads: usize,
    /// The seed from which those of the individual searches are derived.
    pub seed: u64,
}

/// A placement and its cost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// The machine of each process.
    pub assignment: Vec<u32>,
    /// The cost of the assignment.
    pub cost: u64,
}

/// The best placement published at each synchronisation point.
type BestPlacements = Mutex<[Option<Answer>; SYNC_POINTS.len()]>;

/// Searches until the deadline, or until `stop` is set.
///
/// # Errors
/// Fails if the problem cannot be searched, or if `before` is infeasible.
pub fn solve(
    problem: &Arc<Problem>,
    before: &[u32],
    limits: Limits,
    stop: &AtomicBool,
) -> Result<Answer, InvalidProblem> {
    let began = Instant::now();
    let time_limit = limits.deadline.saturating_duration_since(began).max(Duration::from_millis(1));
    let table = BestPlacements::default();
    let search = |thread: usize| {
        // Each thread gets a different seed.
        let seed = limits.seed.wrapping_mul(limits.threads as u64).wrapping_add(thread as u64);
        let mut search = Search::new(problem, before, seed)?;
        let mut participant = SyncParticipant { table: &table, next: 0, published_cost: None };
        while !stop.load(Ordering::Relaxed) {
            let progress = began.elapsed().as_secs_f64() / time_limit.as_secs_f64();
            if progress >= 1.0 {
                break;
            }
            if limits.threads > 1 {
                participant.synchronise(&mut search, progress);
            }
            search.advance(progress);
        }
        let (assignment, cost) = search.best();
        Ok(Answer { assignment: assignment.to_vec(), cost })
    };
    let answers = std::thread::scope(|scope| {
        let threads: Vec<_> = (1..limits.threads).map(|thread| scope.spawn(move || search(thread))).collect();
        let first = search(0);
        std::iter::once(first)
            .chain(
                threads
                    .into_iter()
                    .map(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))),
            )
            .collect::<Result<Vec<Answer>, InvalidProblem>>()
    })?;
    let best = answers.into_iter().min_by_key(|answer| answer.cost);
    Ok(best.unwrap_or_else(|| unreachable!("there is always a first search")))
}

/// One search's progress through the synchronisation points.
struct SyncParticipant<'a> {
    table: &'a BestPlacements,
    /// Index of the current or next synchronisation point.
    next: usize,
    /// The cost of the placement that this search has published there.
    published_cost: Option<u64>,
}

impl SyncParticipant<'_> {
    /// Handles a synchronisation point in two stages. The first call at the point publishes this search's
    /// placement. The first call after `SYNC_WINDOW` adopts the best published one, if it is cheaper.
    fn synchronise(&mut self, search: &mut Search, progress: f64) {
        let Some(begin) = SYNC_POINTS.get(self.next).filter(|begin| progress >= **begin) else { return };
        let Some(cost) = self.published_cost else {
            let (assignment, cost) = search.current();
            self.published_cost = Some(cost);
            let mut table = self.table.lock();
            let best = &mut table[self.next];
            if best.as_ref().is_none_or(|best| cost < best.cost) {
                *best = Some(Answer { assignment, cost });
            }
            return;
        };
        if progress >= begin + SYNC_WINDOW {
            let table = self.table.lock();
            if let Some(better) = table[self.next].as_ref().filter(|best| best.cost < cost) {
                search.join(&better.assignment);
            }
            (self.next, self.published_cost) = (self.next + 1, None);
        }
    }
}
