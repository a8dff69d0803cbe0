//! A search for better placements, and an independent checker for its results.
//!
//! A [`Search`] starts from the current placement and takes random steps between placements that satisfy
//! every hard constraint, so it can be stopped at any time. It is simulated annealing: the higher the
//! *temperature*, the more a step may raise the cost, and a *run* cools from hot to cold.
//!
//! It has no clock: the caller reports the share of time elapsed. The same problem, seed and progress give
//! the same placement.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod anneal;
mod checker;
mod emptying;
mod moves;
mod pairwise;
mod problem;
mod repair;
mod rules;
mod schedule;
mod state;
mod tables;
#[cfg(test)]
mod tests;

use std::sync::Arc;

pub use checker::{ConstraintViolation, Costs, check};
pub use emptying::empty_nodes;
pub use moves::{Move, moves};
pub use problem::{Balance, Channel, Node, Problem, Replica, Resource, Service};
pub use repair::repair;

use anneal::{Annealing, Walk};
use schedule::{Runs, Schedule, Start};

/// Maximum number of resources in a problem.
const RESOURCES_MAX: usize = 20;
/// Maximum number of steps in a block, which runs at one temperature between two progress checks and takes a
/// few milliseconds.
const BLOCK: u32 = 20_000;
/// Steps per replica in a block, if that is fewer: for a small problem, `BLOCK` steps are too many at one
/// temperature.
const BLOCK_PER_REPLICA: u32 = 64;

/// The lengths of rows of resources, in multiples of four for SIMD. The solver is compiled once for each, so a debug
/// build has only the longest.
const WIDTHS: [usize; 4] =
    if cfg!(debug_assertions) { [RESOURCES_MAX; 4] } else { [4, 8, 12, RESOURCES_MAX] };

/// Evaluates `$body` with the constant `$width` set to the first of [`WIDTHS`] that fits a valid problem.
macro_rules! with_width {
    ($problem:expr, $width:ident => $body:expr) => {
        match $crate::WIDTHS.iter().position(|width| $problem.resources.len() <= *width) {
            Some(0) => $crate::with_width!(@at 0, $width => $body),
            Some(1) => $crate::with_width!(@at 1, $width => $body),
            Some(2) => $crate::with_width!(@at 2, $width => $body),
            _ => $crate::with_width!(@at 3, $width => $body),
        }
    };
    (@at $index:literal, $width:ident => $body:expr) => {{
        const $width: usize = $crate::WIDTHS[$index];
        $body
    }};
}
use with_width;

/// The reason why a problem cannot be searched.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidProblem {
    /// The initial placement violates a constraint.
    #[error("the placement to start from is not allowed: {0}")]
    Violation(#[from] ConstraintViolation),
    /// More resources than are supported.
    #[error("{found} resources: at most {RESOURCES_MAX} are supported")]
    Resources {
        /// Number of resources.
        found: usize,
    },
    /// A node's capacity exceeds the supported range.
    #[error("node {node} has {found} of a resource: at most {} are supported", i32::MAX)]
    Capacity {
        /// The node.
        node: usize,
        /// The capacity.
        found: u32,
    },
    /// The delays do not meet the requirements of [`Problem::delays`].
    #[error("delays must be a symmetric matrix of {nodes} nodes with a zero diagonal")]
    Delays {
        /// Number of nodes.
        nodes: usize,
    },
    /// The cost of a placement could overflow.
    #[error("weights are so large that costs could exceed {}", i64::MAX / 16)]
    Costs,
}

/// A search in progress.
pub struct Search {
    walk: Box<dyn Walk>,
    schedule: Schedule,
    /// The temperature at which the slow cooling ends and the final quick drop begins.
    cold: f64,
    /// Steps per block, and their average number per replica.
    block: u32,
    steps_per_replica: f64,
    /// The restarts of the search, if there is time for several runs.
    runs: Runs,
    replicas: u32,
}

impl Search {
    /// Creates a search from `before`, the node of each replica.
    ///
    /// # Errors
    /// If `before` violates a constraint, or the problem's numbers are too large.
    pub fn new(problem: &Arc<Problem>, before: &[u32], seed: u64) -> Result<Self, InvalidProblem> {
        validate(problem)?;
        check(problem, before, before)?;
        let walk: Box<dyn Walk> =
            with_width!(problem, W => Box::new(Annealing::<W>::new(problem, before, seed)));
        let (hot, cold) = walk.temperatures();
        let replicas = u32::try_from(problem.replicas.len()).unwrap_or(u32::MAX).max(1);
        let block = BLOCK_PER_REPLICA.saturating_mul(replicas).min(BLOCK);
        Ok(Self {
            walk,
            schedule: Schedule::Anneal { hot, since: 0.0 },
            cold,
            block,
            steps_per_replica: f64::from(block) / f64::from(replicas),
            runs: Runs::new(replicas),
            replicas,
        })
    }

    /// Like [`Search::new`], but for a placement that is already good, except perhaps on a few nodes. It
    /// first takes only improving steps, then heats only as far as it can without losing that gain.
    ///
    /// # Errors
    /// As [`Search::new`].
    pub fn improving(problem: &Arc<Problem>, before: &[u32], seed: u64) -> Result<Self, InvalidProblem> {
        let search = Self::new(problem, before, seed)?;
        // A quench accepts only improving steps.
        let schedule = Schedule::Quench { cost: f64::INFINITY };
        // The search starts near its goal, so one run is enough and the temperature may change in larger
        // increments.
        let steps = search.steps_per_replica * f64::from(BLOCK) / f64::from(search.block);
        Ok(Self { schedule, block: BLOCK, steps_per_replica: steps, runs: Runs::single(), ..search })
    }

    /// Runs one block of steps, which takes at most a few milliseconds. `progress` is the share of time
    /// elapsed, from 0 to 1.
    pub fn advance(&mut self, progress: f64) {
        let position = self.runs.next(progress.clamp(0.0, 1.0), self.block);
        self.walk.set_draining(position.is_draining);
        match position.start {
            Some(Start::Before) => self.walk.resume(None),
            Some(Start::Best) => {
                let best = self.walk.best().0.to_vec();
                self.walk.resume(Some(&best));
                self.schedule = self.schedule.less_hot();
            }
            None => {}
        }
        // Once loads are nearly optimal, a single run *settles*: it only saves move costs, in one or more
        // passes.
        if !self.runs.are_several() && self.schedule.may_settle(position.progress) && self.walk.settle() {
            let passes = self.runs.times_to_settle(position.progress, self.replicas);
            self.schedule = self.schedule.settled(position.progress, self.cold, passes);
        }
        let temperature =
            self.schedule.next(position.progress, self.walk.cost(), self.cold, self.steps_per_replica);
        self.walk.advance(self.block, temperature);
    }

    /// Returns the current placement and its cost. The cost exceeds the best one while the search is warm or
    /// is trying to empty nodes.
    #[must_use]
    pub fn current(&self) -> (Vec<u32>, u64) {
        let mut placement = Vec::new();
        self.walk.write(&mut placement);
        // Costs are integers whose range was checked when the search was created.
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
        let cost = self.walk.cost() as u64;
        (placement, cost)
    }

    /// Continues from the `current` placement of another search of the same problem. Does nothing if this
    /// search cools more than once, because such searches do better independently.
    pub fn join(&mut self, placement: &[u32]) {
        if !self.runs.are_several() && !self.schedule.repeats() {
            self.walk.resume(Some(placement));
        }
    }

    /// Returns the best placement so far (a node for each replica) and its cost.
    #[must_use]
    pub fn best(&self) -> (&[u32], u64) {
        self.walk.best()
    }
}

/// Rejects a problem whose numbers could overflow or whose delays are malformed, regardless of the placement.
fn validate(problem: &Problem) -> Result<(), InvalidProblem> {
    let found = problem.resources.len();
    if found > RESOURCES_MAX {
        return Err(InvalidProblem::Resources { found });
    }
    if !problem.has_valid_delays() {
        return Err(InvalidProblem::Delays { nodes: problem.nodes.len() });
    }
    let oversized_capacity =
        |node: &Node| node.capacity.iter().copied().find(|capacity| i32::try_from(*capacity).is_err());
    let found =
        problem.nodes.iter().enumerate().find_map(|(node, spec)| Some((node, oversized_capacity(spec)?)));
    if let Some((node, found)) = found {
        return Err(InvalidProblem::Capacity { node, found });
    }
    if problem.has_bounded_costs() { Ok(()) } else { Err(InvalidProblem::Costs) }
}
