//! Small fleets with every term of the objective, and how good a placement can be at best: proven by a solver of mixed
//! integer programs ([`optima`]), or known because the placement was there first ([`planted`]).

mod cases;
mod planted;
mod program;

use std::sync::Arc;

use codeco_solver::Problem;

pub use cases::case;
pub use planted::{Planted, planted};
pub use program::program;

/// A problem, and where its replicas are.
#[derive(Debug, Clone)]
pub struct Case {
    /// The problem.
    pub problem: Arc<Problem>,
    /// The node of each replica.
    pub before: Vec<u32>,
}

/// Lowest costs of [`case`]s, by seed, as `bench/workloads/optima/prove.py` has proven them: lines of `seed,cost`.
const OPTIMA: &str = include_str!("optima.csv");

/// Seeds of [`case`]s and their lowest costs, as far as they were proven.
pub fn optima() -> impl Iterator<Item = (u64, u64)> {
    OPTIMA.lines().filter_map(|line| {
        let (seed, cost) = line.split_once(',')?;
        Some((seed.parse().ok()?, cost.parse().ok()?))
    })
}

#[cfg(test)]
mod tests;
