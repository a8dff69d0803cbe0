//! Executes moves one by one and tracks node usage. A moving replica occupies both nodes until its move ends.

use codeco_solver::{Move, Problem, check};

use super::Error;

/// Number of intermediate placements that are checked against all rules, not only capacity. Each check takes
/// milliseconds.
const FULL_CHECKS: usize = 50;

/// Returns the placement after the moves.
///
/// # Errors
/// If a move's target has no room at that point, or a rule is broken.
pub(super) fn execute_moves(problem: &Problem, before: &[u32], moves: &[Move]) -> Result<Vec<u32>, Error> {
    let mut now = before.to_vec();
    let mut used: Vec<Vec<u64>> = problem.nodes.iter().map(|node| vec![0; node.capacity.len()]).collect();
    for (replica, node) in problem.replicas.iter().zip(before) {
        add(&mut used[*node as usize], &replica.demand);
    }
    for (number, step) in moves.iter().enumerate() {
        let (at, replica) = (&mut now[step.replica as usize], &problem.replicas[step.replica as usize]);
        if *at != step.from {
            return Err(format!("move {number}: replica {} is on node {at}", step.replica).into());
        }
        let there = &mut used[step.to as usize];
        add(there, &replica.demand);
        let capacity = &problem.nodes[step.to as usize].capacity;
        if there.iter().zip(capacity).any(|(used, capacity)| *used > u64::from(*capacity)) {
            return Err(format!("move {number}: there is no room on node {}", step.to).into());
        }
        for (used, amount) in used[step.from as usize].iter_mut().zip(&replica.demand) {
            *used -= u64::from(*amount);
        }
        *at = step.to;
        if number % (moves.len() / FULL_CHECKS).max(1) == 0 {
            check(problem, before, &now)?;
        }
    }
    check(problem, before, &now)?;
    Ok(now)
}

fn add(used: &mut [u64], demand: &[u32]) {
    for (used, amount) in used.iter_mut().zip(demand) {
        *used += u64::from(*amount);
    }
}
