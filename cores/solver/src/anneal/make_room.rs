//! Annealing steps that make room for a large replica, which often finds neither a node with enough room nor
//! an equally large swap partner.
//!
//! A replica's *origin* is its node before the search; elsewhere it is *displaced*. A *leaver* is a replica
//! that moves away to make room. A step is kept if it raises the cost by at most `limit`.

use super::super::tables::{is_non_negative, plus};
use super::{Annealing, SAMPLES};

/// Maximum number of replicas that leave a node to make room for one.
const LEAVERS_MAX: usize = 8;
/// Out of 256 displaced replicas that have to leave, the number sent back to their origin.
const LEAVERS_TO_ORIGIN: u8 = 200;

impl<const W: usize> Annealing<W> {
    /// Moves a replica to `to` after moving as many others away as necessary. Nothing moves until all have a
    /// target.
    pub(super) fn make_room(&mut self, replica: usize, to: usize, limit: i64) {
        // The target's free resources with the replica on it; negative until enough others have left.
        let mut free = self.state.free_with(replica, to);
        // Each replica that leaves, with its new node.
        let mut leaving = [(0, 0); LEAVERS_MAX];
        let mut leaver_count = 0;
        while leaver_count == 0 || !is_non_negative(&free) {
            if leaver_count == LEAVERS_MAX {
                return;
            }
            // A transient resource, such as disk space, stays in use on a replica's origin. If one is
            // lacking, only displaced leavers help.
            let must_be_displaced = self.state.lacks_transient(&free);
            let leaver = (0..SAMPLES).find_map(|_| {
                let leaver = self.any_on(to)?;
                let is_chosen = leaving[..leaver_count].iter().any(|(chosen, _)| *chosen == leaver);
                let helps = !must_be_displaced || self.state.origin(leaver) != to;
                (!is_chosen && helps).then_some(leaver)
            });
            let Some(leaver) = leaver else { return };
            let origin = self.state.origin(leaver);
            let goes_to_origin =
                origin != to && self.rng.u8(..) < LEAVERS_TO_ORIGIN && self.state.fits(leaver, origin);
            let Some(destination) =
                (if goes_to_origin { Some(origin) } else { self.target_with_room(leaver) })
            else {
                return;
            };
            free = plus(&free, &self.state.footprint(leaver, to));
            leaving[leaver_count] = (leaver, destination);
            leaver_count += 1;
        }
        let before = self.state.cost();
        self.moved.clear();
        let is_done = leaving[..leaver_count].iter().all(|(leaver, other)| self.try_apply(*leaver, *other))
            && self.try_apply(replica, to);
        self.commit_or_undo(is_done, before, limit);
    }

    /// Moves a replica, then moves others to the node it left until the total cost is acceptable. If total
    /// demand exceeds the nodes' safe (cost-free) capacity, room left unused here means overload elsewhere.
    pub(super) fn refill(&mut self, replica: usize, to: usize, limit: i64) {
        let (from, before) = (self.state.node_of(replica), self.state.cost());
        // At high temperatures the limit is effectively infinite.
        let cost_max = before.saturating_add(limit);
        self.moved.clear();
        if !self.try_apply(replica, to) {
            return;
        }
        // Refill only if it could pay: it can hardly save more than the node's excess, its cost above the
        // best achievable.
        if self.state.cost() - self.state.excess(from) <= cost_max {
            for _ in 0..LEAVERS_MAX {
                let next =
                    if self.state.cost() <= cost_max { None } else { self.refill_candidate(from, replica) };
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
            let choice = self.rng.u8(..);
            let replica = self.pick(choice);
            let may_come = replica != except && self.state.node_of(replica) != node;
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
        // The arguments are the problem, the node of each replica, and the seed.
        let mut walk = Annealing::<4>::new(&problem, &[0, 1, 1, 1, 1], 1);
        let before = walk.state.cost();
        // Replica 0 goes to node 2, with no cost increase allowed.
        assert!(!walk.state.try_shift(0, 2, 0), "alone it costs more");
        walk.refill(0, 2, 0);
        assert_eq!(
            (walk.state.node_of(0), walk.state.replicas_on(0).len(), walk.state.cost()),
            (2, 4, before)
        );
    }
}
