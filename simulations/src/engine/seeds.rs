//! Runs many seeds on several threads.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Calls `run` for each seed, and returns the outcomes in the order of the seeds, however many threads ran
/// them.
///
/// # Errors
/// The failure of the lowest seed that failed. No further seed is started after a failure.
pub(crate) fn run_all<T: Send, E: Send>(
    seeds: Range<u64>,
    threads: usize,
    run: impl Fn(u64) -> Result<T, E> + Sync,
) -> Result<Vec<(u64, T)>, E> {
    let next = AtomicU64::new(seeds.start);
    let failed = AtomicBool::new(false);
    let worker = || {
        let mut results = Vec::new();
        while !failed.load(Ordering::Relaxed) {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if !seeds.contains(&seed) {
                break;
            }
            let result = run(seed);
            failed.fetch_or(result.is_err(), Ordering::Relaxed);
            results.push((seed, result));
        }
        results
    };
    let mut results: Vec<(u64, Result<T, E>)> = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..threads.max(1)).map(|_| scope.spawn(worker)).collect();
        workers
            .into_iter()
            .flat_map(|worker| worker.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    });
    results.sort_by_key(|(seed, _)| *seed);
    results.into_iter().map(|(seed, result)| Ok((seed, result?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outcomes_are_in_seed_order_and_the_lowest_failure_wins() {
        let squares = run_all(3..200, 4, |seed| Ok::<_, u64>(seed * seed));
        assert_eq!(squares, Ok((3..200).map(|seed| (seed, seed * seed)).collect()));
        assert_eq!(run_all(0..u64::MAX, 4, |seed| if seed < 50 { Ok(()) } else { Err(seed) }), Err(50));
    }
}
