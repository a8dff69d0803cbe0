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
    let mut placement = before.to_vec();
    let mut used: Vec<Vec<u64>> = problem.nodes.iter().map(|node| vec![0; node.capacity.len()]).collect();
    for (replica, node) in problem.replicas.iter().zip(before) {
        add_demand(&mut used[*node as usize], &replica.demand);
    }
    for (number, step) in moves.iter().enumerate() {
        let (current_node, replica) =
            (&mut placement[step.replica as usize], &problem.replicas[step.replica as usize]);
        if *current_node != step.from {
            return Err(format!("move {number}: replica {} is on node {current_node}", step.replica).into());
        }
        let target_usage = &mut used[step.to as usize];
        add_demand(target_usage, &replica.demand);
        let capacity = &problem.nodes[step.to as usize].capacity;
        if target_usage.iter().zip(capacity).any(|(used, capacity)| *used > u64::from(*capacity)) {
            return Err(format!("move {number}: there is no room on node {}", step.to).into());
        }
        for (used, amount) in used[step.from as usize].iter_mut().zip(&replica.demand) {
            *used -= u64::from(*amount);
        }
        *current_node = step.to;
        if number % (moves.len() / FULL_CHECKS).max(1) == 0 {
            check(problem, before, &placement)?;
        }
    }
    check(problem, before, &placement)?;
    Ok(placement)
}

fn add_demand(used: &mut [u64], demand: &[u32]) {
    for (used, amount) in used.iter_mut().zip(demand) {
        *used += u64::from(*amount);
    }
}
