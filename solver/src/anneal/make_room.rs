//! Steps that make room for a large replica, which often finds neither a node with enough room nor an equally
//! large swap partner.

use super::super::tables::{is_non_negative, plus};
use super::{Annealing, SAMPLES};

/// Maximum number of replicas that leave a node to make room for one.
const LEAVERS: usize = 8;
/// Out of 256 displaced replicas that have to leave, the number sent back to their origin.
const LEAVERS_TO_ORIGIN: u8 = 200;

impl<const W: usize> Annealing<W> {
    /// Moves a replica to `to` after moving as many others away as necessary. Nothing moves until all have a
    /// target.
    pub(super) fn make_room(&mut self, replica: usize, to: usize, limit: i64) {
        let mut left = self.state.free_with(replica, to);
        let mut leaving = [(0, 0); LEAVERS];
        let mut leavers = 0;
        while leavers == 0 || !is_non_negative(&left) {
            if leavers == LEAVERS {
                return;
            }
            // Moving a replica off its origin frees no transient resources.
            let must_be_displaced = self.state.lacks_transient(&left);
            let leaver = (0..SAMPLES).find_map(|_| {
                let leaver = self.any_on(to)?;
                let is_known = leaving[..leavers].iter().any(|(known, _)| *known == leaver);
                let helps = !must_be_displaced || self.state.origin(leaver) != to;
                (!is_known && helps).then_some(leaver)
            });
            let Some(leaver) = leaver else { return };
            let home = self.state.origin(leaver);
            let goes_to_origin =
                home != to && self.rng.u8(..) < LEAVERS_TO_ORIGIN && self.state.fits(leaver, home);
            let Some(other) = (if goes_to_origin { Some(home) } else { self.target_with_room(leaver) })
            else {
                return;
            };
            left = plus(&left, &self.state.footprint(leaver, to));
            leaving[leavers] = (leaver, other);
            leavers += 1;
        }
        let before = self.state.cost();
        self.moved.clear();
        let is_done = leaving[..leavers].iter().all(|(leaver, other)| self.try_apply(*leaver, *other))
            && self.try_apply(replica, to);
        self.commit_or_undo(is_done, before, limit);
    }

    /// Moves a replica, then moves others to the node it left until the total cost is acceptable. If demand
    /// exceeds the safe capacity, the room left by a large replica is costly waste until it is refilled.
    pub(super) fn refill(&mut self, replica: usize, to: usize, limit: i64) {
        let (from, before) = (self.state.at(replica), self.state.cost());
        // At high temperatures the limit is effectively infinite.
        let most = before.saturating_add(limit);
        self.moved.clear();
        if !self.try_apply(replica, to) {
            return;
        }
        // Refilling can hardly save more than the node's excess cost.
        if self.state.cost() - self.state.excess(from) <= most {
            for _ in 0..LEAVERS {
                let next =
                    if self.state.cost() <= most { None } else { self.refill_candidate(from, replica) };
                if !next.is_some_and(|next| self.try_apply(next, from)) {
                    break;
                }
            }
        }
        self.commit_or_undo(true, before, limit);
    }

    /// Returns a replica other than `except` that would cost less on `node`, if sampling finds one.
    fn refill_candidate(&mut self, node: usize, except: usize) -> Option<usize> {
        (0..SAMPLES).find_map(|_| {
            let dice = self.rng.u8(..);
            let replica = self.pick(dice);
            let may_come = replica != except && self.state.at(replica) != node;
            (may_come && self.state.fits(replica, node) && self.state.shift_cost(replica, node) < 0)
                .then_some(replica)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::super::super::{Node, Problem, Replica, Resource, Service};
    use super::*;

    /// A large replica is alone on the first node, within its safe capacity. Small ones are on the second,
    /// and the third is empty.
    #[test]
    fn large_replica_leaves_a_node_if_small_ones_take_its_place() {
        let node = |safe| Node { capacity: vec![100], safe: vec![safe], ..Node::default() };
        let replica =
            |service, demand| Replica { service, demand: vec![demand], move_cost: 0, pinned: false };
        let problem = Arc::new(Problem {
            resources: vec![Resource { transient: false, weight: 1 }],
            nodes: vec![node(40), node(0), node(0)],
            services: vec![Service::default(); 5],
            replicas: (0..5).map(|service| replica(service, if service == 0 { 40 } else { 10 })).collect(),
            distances: vec![0; 9],
            ..Problem::default()
        });
        let mut walk = Annealing::<4>::new(&problem, &[0, 1, 1, 1, 1], 1);
        let before = walk.state.cost();
        assert!(!walk.state.try_shift(0, 2, 0), "alone it costs more");
        walk.refill(0, 2, 0);
        assert_eq!((walk.state.at(0), walk.state.on(0).len(), walk.state.cost()), (2, 4, before));
    }
}
