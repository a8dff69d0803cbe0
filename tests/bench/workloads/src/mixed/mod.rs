//! Placement problems with a known optimum. For small fleets with every term of the objective, a mixed
//! integer solver has proven it ([`optima`]). Other problems are built around an optimal placement
//! ([`planted`]).

mod cases;
mod planted;
mod program;

use std::sync::Arc;

use codeco_solver::Problem;

pub use cases::case;
pub use planted::{PlantedSolution, planted};
pub use program::program;

/// A problem and its initial placement.
#[derive(Debug, Clone)]
pub struct Case {
    /// The problem.
    pub problem: Arc<Problem>,
    /// The initial node of each replica.
    pub before: Vec<u32>,
}

/// Lowest costs of [`case`]s, by seed, as `tests/bench/workloads/optima/prove.py` has proven them: lines of
/// `seed,cost`.
const OPTIMA: &str = include_str!("optima.csv");

/// Returns the seed and optimal cost of each [`case`] whose optimum has been proven.
pub fn optima() -> impl Iterator<Item = (u64, u64)> {
    OPTIMA.lines().filter_map(|line| {
        let (seed, cost) = line.split_once(',')?;
        Some((seed.parse().ok()?, cost.parse().ok()?))
    })
}

#[cfg(test)]
mod tests;
