//! Annealing steps that move all replicas of a node. A node has its *idle cost*, for the power that it draws
//! when idle, until its last replica has left. Moving replicas one by one would only add cost on the way.
//!
//! If all nodes are nearly full, none can be emptied in one step either. So for a while, called *draining*,
//! replicas on some nodes are penalised and leave when they can.

use super::super::state::State;
use super::Annealing;

/// Maximum number of replicas moved in one whole-node step.
const REPLICAS_MAX: usize = 48;
/// Number of target nodes sampled for each replica.
const TARGET_SAMPLES: usize = 6;
/// Penalty on a node being emptied: a replica pays this multiple of the node's idle cost, times its share of
/// the node's safe capacity (the part without a load cost).
const PENALTY: f64 = 8.0;
/// Out of 256 times, the number in which a second node is emptied too.
const SECOND_NODE: u8 = 77;

/// Returns the nodes whose idle cost is at least the average.
pub(super) fn costly<const W: usize>(state: &State<W>) -> Vec<u32> {
    let total: i64 = (0..state.nodes()).map(|node| state.idle_cost(node)).sum();
    let mean = total / state.nodes().max(1) as i64;
    let is_costly = |node: &usize| state.idle_cost(*node) >= mean.max(1) && state.can_be_penalised(*node);
    (0..state.nodes()).filter(is_costly).map(|node| node as u32).collect()
}

impl<const W: usize> Annealing<W> {
    /// Empties a node, sending each replica to the best of a few non-empty nodes. Half of the time it instead
    /// exchanges all replicas with another node, which may be empty. The step is kept if it raises the cost
    /// by at most `limit`.
    pub(super) fn move_nodes(&mut self, limit: i64) {
        let (node, other) = (self.below(self.state.nodes()), self.below(self.state.nodes()));
        let count = self.state.replicas_on(node).len();
        if count == 0 || count + self.state.replicas_on(other).len() > REPLICAS_MAX || node == other {
            return;
        }
        let before = self.state.cost();
        self.moved.clear();
        let is_possible = if self.rng.bool() { self.empty(node) } else { self.exchange(node, other) };
        self.commit_or_undo(is_possible, before, limit);
    }

    /// Clears all penalties and, while draining, penalises the next nodes to be emptied.
    pub(super) fn update_penalties(&mut self) {
        for index in 0..self.costly.len() {
            self.state.set_penalty(self.costly[index] as usize, 0.0);
        }
        if self.is_draining && !self.costly.is_empty() {
            self.drain_index = (self.drain_index + 1) % self.costly.len();
            let another = (self.rng.u8(..) < SECOND_NODE).then(|| self.below(self.costly.len()));
            for index in [Some(self.drain_index), another].into_iter().flatten() {
                self.state.set_penalty(self.costly[index] as usize, PENALTY);
            }
        }
    }

    /// Moves all replicas off a node. Returns `false` if one finds no target.
    fn empty(&mut self, node: usize) -> bool {
        // Move the largest first; the smaller ones find room more easily.
        while let Some(replica) = self.largest_on(node) {
            let mut best: Option<(i64, usize)> = None;
            for _ in 0..TARGET_SAMPLES {
                let to = self.below(self.state.nodes());
                if to == node || self.state.replicas_on(to).is_empty() || !self.state.fits(replica, to) {
                    continue;
                }
                let cost = self.state.shift_cost(replica, to);
                if best.is_none_or(|best| cost < best.0) && !self.state.is_barred(replica, to) {
                    best = Some((cost, to));
                }
            }
            if !best.is_some_and(|(_, to)| self.try_apply(replica, to)) {
                return false;
            }
        }
        true
    }

    fn largest_on(&self, node: usize) -> Option<usize> {
        let there = self.state.replicas_on(node).iter().map(|replica| *replica as usize);
        // Rank 0 is the largest replica.
        there.min_by_key(|replica| self.ranks[*replica])
    }

    /// Swaps all replicas of two nodes. Returns `true` if they all fit and are allowed.
    fn exchange(&mut self, one: usize, other: usize) -> bool {
        let (here, there) = (self.state.replicas_on(one).to_vec(), self.state.replicas_on(other).to_vec());
        for (replicas, from, to) in [(here, one, other), (there, other, one)] {
            for replica in replicas {
                self.moved.push((replica, from as u32));
                self.state.apply(replica as usize, to);
            }
        }
        self.moved.iter().all(|(moved, _)| self.state.is_possible(*moved as usize))
    }
}
