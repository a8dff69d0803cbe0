//! Annealing steps that move replicas back towards their *origin*, their node before the search. A replica on
//! another node is *displaced*, which has a move cost.
//!
//! These steps are used once loads are nearly optimal, when only move costs can be saved. Random steps would
//! rarely do that, because few nodes are nearer to a replica's origin than its current one.

use super::super::problem::Problem;
use super::super::state::State;
use super::{Annealing, SAMPLES};

/// Loads count as nearly optimal once their cost above the lower bound is less than this multiple of the move
/// costs.
const NEARLY_OPTIMAL_FACTOR: i64 = 10;
/// Maximum number of nodes for these steps; with more, sorting them by distance would take too long.
const NODES_MAX: usize = 2_000;
/// Number of partners sampled to find a swap that reduces move costs.
const PARTNERS: usize = 16;

/// For each origin, all nodes sorted by their distance from it.
#[derive(Default)]
pub(super) struct DistanceIndex {
    nodes: usize,
    /// One row per origin: the nodes, nearest first.
    sorted: Vec<u32>,
    /// One row per origin: for each node, the number of nodes that are nearer.
    nearer: Vec<u32>,
}

impl DistanceIndex {
    pub(super) fn new(problem: &Problem) -> Self {
        let nodes = problem.nodes.len();
        let mut index = Self { nodes, ..Self::default() };
        for origin in 0..nodes as u32 {
            let mut by_distance: Vec<(u32, u32)> =
                (0..nodes as u32).map(|node| (problem.distance(origin, node), node)).collect();
            by_distance.sort_unstable();
            index.nearer.resize(index.nearer.len() + nodes, 0);
            let nearer = &mut index.nearer[origin as usize * nodes..];
            // The position of the first node at the current distance, so that equally distant nodes do not
            // count as nearer.
            let mut first_at_distance = 0;
            for (position, (distance, node)) in by_distance.iter().enumerate() {
                if *distance > by_distance[first_at_distance].0 {
                    first_at_distance = position;
                }
                nearer[*node as usize] = first_at_distance as u32;
            }
            index.sorted.extend(by_distance.iter().map(|(_, node)| *node));
        }
        index
    }

    /// Returns the nodes that are nearer to `origin` than `node` is.
    #[inline(always)]
    fn nearer_than(&self, origin: usize, node: usize) -> &[u32] {
        let from = origin * self.nodes;
        &self.sorted[from..from + self.nearer[from + node] as usize]
    }
}

impl<const W: usize> Annealing<W> {
    /// Returns `true` if loads are nearly optimal: load and balance costs are close to their lower bound,
    /// relative to the move costs.
    pub(super) fn has_nearly_optimal_loads(&self) -> bool {
        let loads = loads(&self.state);
        // The problem must have no costs for delay, sharing, power or price. The total minus `loads` is then
        // the move cost.
        self.state.nodes() <= NODES_MAX
            && !self.state.has_more_than_loads()
            && loads - self.load_lower_bound < NEARLY_OPTIMAL_FACTOR * (self.state.cost() - loads)
    }

    /// Returns a displaced replica if sampling finds one, or else any replica.
    #[inline(always)]
    pub(super) fn any_displaced(&mut self) -> usize {
        // Draw a random replica: `below` returns a random index, and `ranks` has one entry per replica.
        let mut replica = self.below(self.ranks.len());
        for _ in 1..SAMPLES {
            if self.state.node_of(replica) != self.state.origin(replica) {
                break;
            }
            replica = self.below(self.ranks.len());
        }
        replica
    }

    /// Like [`Self::nearer`], but only returns a node that has room now.
    #[inline(always)]
    pub(super) fn nearer_with_room(&mut self, replica: usize) -> Option<usize> {
        (0..SAMPLES).find_map(|_| Some(self.nearer(replica)).filter(|to| self.state.fits(replica, *to)))
    }

    /// Returns a swap partner with which the pair's total move cost falls. For most pairs it does not, and
    /// checking that is cheap.
    #[inline(always)]
    pub(super) fn nearer_partner(&mut self, replica: usize) -> Option<usize> {
        let here = self.state.node_of(replica);
        (0..PARTNERS).find_map(|attempt| {
            // Every other attempt looks for the partner on the replica's origin.
            let other = self.partner(replica, attempt % 2 == 0)?;
            let there = self.state.node_of(other);
            let current_cost =
                self.state.displacement_cost(replica, here) + self.state.displacement_cost(other, there);
            let swapped_cost =
                self.state.displacement_cost(replica, there) + self.state.displacement_cost(other, here);
            (swapped_cost < current_cost).then_some(other)
        })
    }

    /// Returns a random node nearer to the replica's origin than its current one, or the origin if there is
    /// none.
    #[inline(always)]
    fn nearer(&mut self, replica: usize) -> usize {
        let (origin, here) = (self.state.origin(replica), self.state.node_of(replica));
        let count = self.distance_index.nearer_than(origin, here).len();
        let index = self.below(count);
        self.distance_index.nearer_than(origin, here).get(index).map_or(origin, |node| *node as usize)
    }
}

/// Returns the load and balance costs, assuming that nodes have no other costs.
fn loads<const W: usize>(state: &State<W>) -> i64 {
    (0..state.nodes()).map(|node| state.cost_on(node)).sum()
}

#[cfg(test)]
mod tests {
    use super::super::super::Node;
    use super::*;

    #[test]
    fn distance_index_lists_exactly_the_nearer_nodes() {
        // A 4 × 4 matrix, row by row, with some equal distances.
        let distances = vec![0, 2, 1, 2, 1, 0, 0, 3, 5, 4, 0, 4, 7, 7, 7, 0];
        let problem = Problem { nodes: vec![Node::default(); 4], distances, ..Problem::default() };
        let index = DistanceIndex::new(&problem);
        for origin in 0..4 {
            for node in 0..4 {
                let mut found = index.nearer_than(origin, node).to_vec();
                found.sort_unstable();
                let distance = |node: usize| problem.distance(origin as u32, node as u32);
                let nearer =
                    (0..4).filter(|other| distance(*other) < distance(node)).map(|other| other as u32);
                assert_eq!(found, nearer.collect::<Vec<_>>(), "{origin} {node}");
            }
        }
    }
}
