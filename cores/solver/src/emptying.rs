//! Empties whole nodes within a limit on moves. A node's idle cost ends only with the move of its last replica, so
//! the first moves towards a search's best placement often gain nothing.

use std::cmp::Reverse;
use std::sync::Arc;

use super::moves::{Move, step};
use super::problem::Problem;
use super::state::State;
use super::tables::Tables;

/// Budget of comparisons of a replica with a node: some tens of milliseconds, however large the problem.
const COMPARISONS_MAX: usize = 1 << 21;

/// Returns at most `moves_max` moves that empty nodes, each of which lowers the cost. Nodes with the most idle cost
/// per replica go first. Carried out one by one, the moves never violate a hard constraint or overfill a node.
///
/// `before` must be valid, as for a [`super::Search`]. A problem that the search rejects has no moves.
#[must_use]
pub fn empty_nodes(problem: &Arc<Problem>, before: &[u32], moves_max: usize) -> Vec<Move> {
    if super::validate(problem).is_err() {
        return Vec::new();
    }
    super::with_width!(problem, W => moves_of::<W>(problem, before, moves_max))
}

// Numbers of nodes fit in `u32`, as in `before`.
#[allow(clippy::cast_possible_truncation)]
fn moves_of<const W: usize>(problem: &Arc<Problem>, before: &[u32], moves_max: usize) -> Vec<Move> {
    let tables = Arc::new(Tables::<W>::new(Arc::clone(problem), before));
    let mut state = State::new(Arc::clone(&tables));
    let mut nodes: Vec<usize> = (0..state.nodes())
        .filter(|node| state.idle_cost(*node) > 0 && !state.replicas_on(*node).is_empty())
        .collect();
    nodes.sort_by_key(|node| Reverse(state.idle_cost(*node) / state.replicas_on(*node).len() as i64));
    let (mut moves, mut comparisons_left) = (Vec::new(), COMPARISONS_MAX);
    for from in nodes {
        let mut replicas: Vec<usize> =
            state.replicas_on(from).iter().map(|replica| *replica as usize).collect();
        let has_newcomer = replicas.iter().any(|replica| state.origin(*replica) != from);
        if has_newcomer || moves.len() + replicas.len() > moves_max {
            continue;
        }
        let Some(left) = comparisons_left.checked_sub(replicas.len() * state.nodes()) else { break };
        comparisons_left = left;
        // The largest go first, while there is the most room.
        replicas.sort_by_key(|replica| (Reverse(tables.replicas[*replica].demand), *replica));
        let cost = state.cost();
        let moved = replicas.iter().take_while(|replica| move_away(&mut state, **replica)).count();
        if moved == replicas.len() && state.cost() < cost {
            moves.extend(replicas.iter().map(|replica| Move {
                replica: tables.problem_numbers[*replica],
                from: from as u32,
                to: state.node_of(*replica) as u32,
            }));
        } else {
            replicas[..moved].iter().rev().for_each(|replica| state.apply(*replica, from));
        }
    }
    moves
}

/// Moves a replica to the cheapest other node that is in use. Returns `false` if it stays.
fn move_away<const W: usize>(state: &mut State<W>, replica: usize) -> bool {
    let in_use =
        (0..state.nodes()).filter(|to| *to != state.node_of(replica) && !state.replicas_on(*to).is_empty());
    let free = in_use.filter(|to| state.fits(replica, *to) && !state.is_barred(replica, *to));
    free.min_by_key(|to| state.shift_cost(replica, *to)).is_some_and(|to| step(state, replica, to))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{problem, replay};
    use crate::{Node, Replica, Resource, Service};

    #[test]
    fn node_is_emptied_wholly_or_not_at_all() {
        // Node 0 is the costliest and has three replicas; node 1 has one; node 2 has room for all.
        let node = |idle| Node { capacity: vec![10], safe: vec![10], idle, ..Node::default() };
        let replica = |service| Replica { service, demand: vec![1], move_cost: 1, pinned: service == 4 };
        let problem = Arc::new(Problem {
            resources: vec![Resource { transient: false, weight: 1 }],
            nodes: [900, 100, 50].map(|idle| Node { draw: idle / 50, ..node(idle) }).to_vec(),
            services: vec![Service::default(); 5],
            replicas: (0..5).map(replica).collect(),
            distances: vec![0; 9],
            power_weight: 1,
            replica_weight: 20,
            ..Problem::default()
        });
        let sources =
            |most| empty_nodes(&problem, &[0, 0, 0, 1, 2], most).iter().map(|it| it.from).collect::<Vec<_>>();
        assert_eq!([0, 2, 3, 9].map(sources), [vec![], vec![1], vec![0, 0, 0], vec![0, 0, 0, 1]]);
    }

    #[test]
    fn moves_keep_all_rules_and_lower_the_cost() {
        let mut plans = 0;
        for (seed, nodes) in (0..200).zip((8..20).cycle()) {
            let (problem, before) = problem(seed, nodes, 30);
            let mut problem = Problem { power_weight: 1, ..Problem::clone(&problem) };
            problem.nodes.iter_mut().for_each(|node| node.idle = 10_000);
            let moves = empty_nodes(&Arc::new(problem.clone()), &before, 6);
            let costs = replay(&problem, &before, &moves);
            assert!(
                moves.is_empty() || (moves.len() <= 6 && costs[moves.len()] < costs[0]),
                "{seed}: {costs:?}"
            );
            plans += usize::from(!moves.is_empty());
        }
        assert!(plans >= 50, "{plans}");
    }
}
