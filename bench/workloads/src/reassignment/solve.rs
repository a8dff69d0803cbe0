//! Searches in as many threads as there are cores, for as long as there is time.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use codeco_solver::{Problem, Refused, Search};

/// Shares of the time after which searches side by side compare where they have come to: all go on from the placement that
/// costs least. Earlier they are too warm for that to say where they will end, and later they hardly go anywhere else.
const MEETINGS: [f64; 5] = [0.5, 0.6, 0.7, 0.8, 0.9];
/// The time that they have to write theirs down before the others look: nobody waits for anybody.
const MEETING: f64 = 0.002;

/// What a search may take.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// When it must be over.
    pub deadline: Instant,
    /// Searches side by side, each with a seed of its own.
    pub threads: usize,
    /// Of the first search; the others follow.
    pub seed: u64,
}

/// A placement, and what it costs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// The machine of each process.
    pub assignment: Vec<u32>,
    /// What it costs.
    pub cost: u64,
}

/// The best placement that searches have brought to each of their meetings.
type Table = Mutex<[Option<Answer>; MEETINGS.len()]>;

/// Searches until the deadline, or until `stop`.
///
/// # Errors
/// If the problem cannot be searched, or `before` is not allowed.
pub fn solve(
    problem: &Arc<Problem>,
    before: &[u32],
    limits: Limits,
    stop: &AtomicBool,
) -> Result<Answer, Refused> {
    let began = Instant::now();
    let all = limits.deadline.saturating_duration_since(began).max(Duration::from_millis(1));
    let table = Table::default();
    let search = |thread: usize| {
        let seed = limits.seed.wrapping_mul(limits.threads as u64).wrapping_add(thread as u64);
        let mut search = Search::new(problem, before, seed)?;
        let mut guest = Guest { table: &table, next: 0, brought: None };
        while !stop.load(Ordering::Relaxed) {
            let progress = began.elapsed().as_secs_f64() / all.as_secs_f64();
            if progress >= 1.0 {
                break;
            }
            if limits.threads > 1 {
                guest.meet(&mut search, progress);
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
            .collect::<Result<Vec<Answer>, Refused>>()
    })?;
    let best = answers.into_iter().min_by_key(|answer| answer.cost);
    Ok(best.unwrap_or_else(|| unreachable!("there is always a first search")))
}

/// A search at its meetings.
struct Guest<'a> {
    table: &'a Table,
    /// The meeting that it is at, or the next one.
    next: usize,
    /// What the placement costs that it has brought there.
    brought: Option<u64>,
}

impl Guest<'_> {
    fn meet(&mut self, search: &mut Search, progress: f64) {
        let Some(begin) = MEETINGS.get(self.next).filter(|begin| progress >= **begin) else { return };
        let Some(cost) = self.brought else {
            let (assignment, cost) = search.present();
            self.brought = Some(cost);
            let mut table = self.table.lock().unwrap_or_else(PoisonError::into_inner);
            let best = &mut table[self.next];
            if best.as_ref().is_none_or(|best| cost < best.cost) {
                *best = Some(Answer { assignment, cost });
            }
            return;
        };
        if progress >= begin + MEETING {
            let table = self.table.lock().unwrap_or_else(PoisonError::into_inner);
            if let Some(better) = table[self.next].as_ref().filter(|best| best.cost < cost) {
                search.join(&better.assignment);
            }
            (self.next, self.brought) = (self.next + 1, None);
        }
    }
}
