//! Repair after losing nodes: places their replicas again, and moves other replicas only if there is no other
//! way to make room.
//!
//! The largest replicas go first, each to its cheapest node. A local search over only these replicas then
//! shifts (moves one) and swaps them until it finds no improvement.

use std::sync::Arc;

use super::moves::{Move, step};
use super::problem::Problem;
use super::state::State;
use super::tables::Tables;

/// Maximum number of improvement rounds.
const ROUNDS: usize = 8;
/// Maximum number of nodes tried when making room: for one replica, and in total.
const MAKE_ROOM_TRIES: usize = 32;
const MAKE_ROOM_TRIES_TOTAL: usize = 2_048;
/// Budget of comparisons for the improvement rounds: a few hundred milliseconds, however many nodes were
/// lost.
const COMPARISONS_MAX: usize = 1 << 24;

/// Returns moves that place the replicas of the `lost` nodes again; in `before` they are still on those
/// nodes. Moves of other replicas that make room come first. Each move has room when its turn comes, and all
/// constraints hold after the last one. A replica gets no move if it fits nowhere or a constraint forbids it,
/// for example because it is pinned.
///
/// `before` must be valid, as for a [`super::Search`]. A problem that the search rejects has no moves.
#[must_use]
pub fn repair(problem: &Arc<Problem>, before: &[u32], lost: &[u32]) -> Vec<Move> {
    if super::validate(problem).is_err() {
        return Vec::new();
    }
    super::with_width!(problem, W => Repair::<W>::new(problem, before, lost).moves())
}

struct Repair<const W: usize> {
    tables: Arc<Tables<W>>,
    state: State<W>,
    /// The surviving nodes.
    nodes: Vec<usize>,
    /// Replicas of the lost nodes, largest first.
    stranded: Vec<usize>,
    /// Moves that made room for them: replica, source node, target node.
    leavers: Vec<[usize; 3]>,
    room_tries_left: usize,
    comparisons_left: usize,
    /// A move counter, and its value at each node's last change and at each replica's last scan of all nodes.
    /// A scan can skip the nodes that have not changed since the previous one.
    move_count: u32,
    changed_at: Vec<u32>,
    scanned_at: Vec<u32>,
}

impl<const W: usize> Repair<W> {
    fn new(problem: &Arc<Problem>, before: &[u32], lost: &[u32]) -> Self {
        let tables = Arc::new(Tables::<W>::new(Arc::clone(problem), before));
        let mut is_lost = vec![false; problem.nodes.len()];
        for node in lost {
            is_lost[*node as usize] = true;
        }
        let nodes: Vec<usize> = (0..is_lost.len()).filter(|node| !is_lost[*node]).collect();
        let total_capacity = |kind: usize| {
            nodes
                .iter()
                .map(|node| u64::from(problem.nodes[*node].capacity.get(kind).copied().unwrap_or(0)))
                .sum()
        };
        let totals: Vec<u64> = (0..problem.resources.len()).map(total_capacity).collect();
        // A replica's size is its largest share of any resource's total capacity.
        let size = |replica: &usize| {
            let demand = tables.replicas[*replica].demand.iter().zip(&totals);
            demand.map(|(demand, total)| f64::from(*demand) / (*total).max(1) as f64).fold(0.0, f64::max)
        };
        let mut stranded: Vec<usize> = (0..tables.replicas.len())
            .filter(|replica| is_lost[tables.replicas[*replica].origin as usize])
            .collect();
        stranded.sort_by(|one, other| size(other).total_cmp(&size(one)));
        Self {
            state: State::new(Arc::clone(&tables)),
            move_count: 1,
            changed_at: vec![1; is_lost.len()],
            scanned_at: vec![0; tables.replicas.len()],
            leavers: Vec::new(),
            room_tries_left: MAKE_ROOM_TRIES_TOTAL,
            comparisons_left: COMPARISONS_MAX,
            tables,
            nodes,
            stranded,
        }
    }

    fn moves(mut self) -> Vec<Move> {
        let stranded = std::mem::take(&mut self.stranded);
        let is_placed = |replica: &usize| self.place(*replica) || self.make_room(*replica);
        let placed: Vec<usize> = stranded.into_iter().filter(is_placed).collect();
        for round in 0..ROUNDS {
            if !self.improve(&placed, round == 0) {
                break;
            }
        }
        let replacements = placed
            .iter()
            .map(|replica| [*replica, self.state.origin(*replica), self.state.node_of(*replica)]);
        let to_u32 = |index: usize| u32::try_from(index).unwrap_or(u32::MAX);
        let to_move = |[replica, from, to]: [usize; 3]| Move {
            replica: self.tables.problem_numbers[replica],
            from: to_u32(from),
            to: to_u32(to),
        };
        self.leavers.iter().copied().chain(replacements).map(to_move).collect()
    }

    /// Moves a replica to its cheapest node. Returns `false` if it can go nowhere.
    fn place(&mut self, replica: usize) -> bool {
        // Any cost is accepted, and no node is skipped.
        let to = self.best(replica, i64::MAX, 0);
        let is_placed = to.is_some_and(|to| self.shift(replica, to));
        self.scanned_at[replica] = self.move_count;
        is_placed
    }

    /// Returns a replica's cheapest node, if moving there costs less than `cost_to_beat`.
    ///
    /// `since` is the move counter at the replica's last scan. If its own node has not changed since, other
    /// unchanged nodes are skipped, because their costs are the same as then.
    fn best(&mut self, replica: usize, mut cost_to_beat: i64, since: u32) -> Option<usize> {
        let (from, mut best) = (self.state.node_of(replica), None);
        let since = if self.changed_at[from] > since { 0 } else { since };
        let leave_cost = self.state.leave_cost(replica);
        for node in &self.nodes {
            if self.changed_at[*node] <= since || *node == from || !self.state.fits(replica, *node) {
                continue;
            }
            let cost = leave_cost + self.state.arrive_cost(replica, *node);
            // The constraints can only be checked by making the move.
            if cost < cost_to_beat && step(&mut self.state, replica, *node) {
                self.state.apply(replica, from);
                (cost_to_beat, best) = (cost, Some(*node));
            }
        }
        best
    }

    fn shift(&mut self, replica: usize, to: usize) -> bool {
        let from = self.state.node_of(replica);
        let has_moved = step(&mut self.state, replica, to);
        if has_moved {
            self.record_move(replica, from);
        }
        has_moved
    }

    /// Records a replica's move, and marks as changed the nodes of connected replicas, whose options or costs
    /// may now differ.
    fn record_move(&mut self, replica: usize, from: usize) {
        self.move_count += 1;
        self.changed_at[from] = self.move_count;
        self.changed_at[self.state.node_of(replica)] = self.move_count;
        for other in self.state.pairwise_partners(replica).chain(self.state.connected(replica)) {
            // A replica that was never scanned has no result to invalidate.
            if self.scanned_at[other] > 0 {
                self.changed_at[self.state.node_of(other)] = self.move_count;
            }
        }
    }

    /// Runs one round of improving shifts and swaps. Returns `true` if the cost fell.
    fn improve(&mut self, placed: &[usize], is_first: bool) -> bool {
        let before = self.state.cost();
        for (number, replica) in placed.iter().enumerate() {
            let comparisons = self.nodes.len() + number;
            if self.comparisons_left < comparisons {
                return false;
            }
            self.comparisons_left -= comparisons;
            let since = self.scanned_at[*replica];
            if let Some(to) = self.best(*replica, 0, since) {
                self.shift(*replica, to);
            }
            self.scanned_at[*replica] = self.move_count;
            // Before the first round no swaps have been tried, so none may be skipped.
            let since = if is_first { 0 } else { since };
            for other in &placed[..number] {
                self.swap(*replica, *other, since);
            }
        }
        self.state.cost() < before
    }

    /// Swaps two replicas if that lowers the cost and either node has changed since the counter value
    /// `since`.
    fn swap(&mut self, one: usize, other: usize, since: u32) {
        let (here, there) = (self.state.node_of(one), self.state.node_of(other));
        let has_changed = self.changed_at[here].max(self.changed_at[there]) > since;
        let may_gain = || self.state.max_swap_gain(one) + self.state.max_swap_gain(other) > 0;
        // The limit -1 accepts only a strict improvement.
        if here != there && has_changed && may_gain() && self.state.try_swap(one, other, -1) {
            self.record_move(one, here);
            self.record_move(other, there);
        }
    }

    /// Makes room for a replica that fits nowhere by moving another one, choosing the cheapest combination
    /// tried.
    fn make_room(&mut self, replica: usize) -> bool {
        if self.room_tries_left == 0 {
            return false;
        }
        self.room_tries_left -= 1;
        let from = self.state.node_of(replica);
        // For each node: the cost of moving there, the node, and the smallest replica whose leaving would
        // make room.
        let mut options = Vec::new();
        for node in &self.nodes {
            let on_node = self.state.replicas_on(*node).iter().map(|other| *other as usize);
            let leavers = on_node.filter(|other| self.state.fits_without(replica, *node, *other));
            let smallest = leavers.min_by_key(|other| self.tables.replicas[*other].demand);
            options.extend(smallest.map(|leaver| (self.state.shift_cost(replica, *node), *node, leaver)));
        }
        options.sort_unstable();
        let mut best = None;
        for (_, node, leaver) in options.into_iter().take(MAKE_ROOM_TRIES.min(self.room_tries_left)) {
            self.room_tries_left -= 1;
            let before = self.state.cost();
            let Some(to) = self.best(leaver, i64::MAX, 0) else { continue };
            self.state.apply(leaver, to);
            if step(&mut self.state, replica, node) {
                let cost = self.state.cost() - before;
                // Keep the cheaper one. `min` yields `None` while `best` is `None`, so `or` supplies the
                // first candidate.
                best = best.min(Some((cost, node, leaver, to))).or(Some((cost, node, leaver, to)));
                self.state.apply(replica, from);
            }
            self.state.apply(leaver, node);
        }
        let Some((_, node, leaver, to)) = best else { return false };
        self.state.apply(leaver, to);
        self.record_move(leaver, node);
        // Record the leaver's move only if it started on a surviving node. Otherwise this repair has just
        // placed it, and it is not running yet.
        if self.nodes.binary_search(&self.state.origin(leaver)).is_ok() {
            self.leavers.push([leaver, node, to]);
        }
        self.shift(replica, node)
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::problem;
    use super::super::{Node, Replica, Resource, Service, check};
    use super::*;

    #[test]
    fn replicas_of_a_lost_node_are_placed_by_all_rules_and_others_stay() {
        let (mut placed, mut stranded) = (0, 0);
        for (seed, nodes) in (0..20).zip((6..12).cycle()) {
            // A problem with 40 replicas, which loses node 1.
            let (problem, before) = problem(seed, nodes, 40);
            let moves = repair(&problem, &before, &[1]);
            let mut after = before.clone();
            for step in &moves {
                assert_eq!(std::mem::replace(&mut after[step.replica as usize], step.to), step.from);
                assert_ne!(step.to, 1);
            }
            check(&problem, &before, &after).unwrap_or_else(|broken| panic!("{seed}: {broken}"));
            placed += moves.iter().filter(|step| step.from == 1).count();
            stranded += before.iter().filter(|node| **node == 1).count();
        }
        // Some replicas are pinned, and some services cannot meet their zone or dependency constraints again.
        assert!(placed * 3 >= stranded, "{placed} of {stranded}");
    }

    /// Returns a problem with one resource: nodes have 10, and replicas request `demands`.
    fn small(nodes: usize, demands: &[u32]) -> Arc<Problem> {
        let replica =
            |(service, demand)| Replica { service, demand: vec![demand], move_cost: 0, pinned: false };
        Arc::new(Problem {
            resources: vec![Resource { transient: false, weight: 1 }],
            nodes: vec![Node { capacity: vec![10], safe: vec![10], ..Node::default() }; nodes],
            services: vec![Service::default(); demands.len()],
            replicas: (0..).zip(demands.iter().copied()).map(replica).collect(),
            ..Problem::default()
        })
    }

    #[test]
    fn other_replica_moves_only_if_there_is_no_room() {
        // Four replicas are on the nodes 0, 1, 1 and 2, and node 0 is lost.
        let moves = |demands: &[u32]| repair(&small(3, demands), &[0, 1, 1, 2], &[0]);
        assert_eq!(moves(&[4, 5, 1, 7]), [Move { replica: 0, from: 0, to: 1 }]);
        let moves = moves(&[6, 3, 3, 7]);
        assert_eq!(moves[1..], [Move { replica: 0, from: 0, to: 1 }]);
        assert_eq!((moves[0].from, moves[0].to), (1, 2));
    }

    #[test]
    fn replica_that_fits_nowhere_gets_no_move() {
        assert_eq!(repair(&small(2, &[6, 5]), &[0, 1], &[0]), []);
    }
}
