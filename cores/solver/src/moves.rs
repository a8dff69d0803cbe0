//! Orders the moves from one placement to another so that they can be carried out one at a time.
//!
//! A moving replica runs on both nodes until the move completes. So the order matters: the target must have
//! room at that moment, and every constraint must hold throughout.
//!
//! A replica's *goal* is its node in the final placement. A replica that blocks another moves first, which
//! makes a *chain* of moves. If replicas block each other in a cycle, one is *parked* on a node with room. A
//! replica that still cannot reach its goal goes to the best node it can reach.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::problem::Problem;
use super::state::State;
use super::tables::Tables;

/// Maximum length of a chain of replicas that block each other.
const CHAIN_MAX: usize = 4;
/// Maximum number of moves tried to unblock one replica.
const TRIES_PER_REPLICA: usize = 32;
/// Maximum number of moves tried to unblock all replicas together.
const TRIES_TOTAL: usize = 200_000;
/// Factor on `TRIES_PER_REPLICA` in a last-resort attempt, which retries all blocked replicas once no move is
/// left.
const LAST_RESORT_FACTOR: usize = 8;
/// Maximum number of blocked replicas tried before an unblocked one moves.
const BLOCKED_TRIED_MAX: usize = 8;

/// The move of one replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Move {
    /// The replica.
    pub replica: u32,
    /// The node that the replica leaves once it runs on the target.
    pub from: u32,
    /// The target node.
    pub to: u32,
}

/// Returns at most `moves_max` moves from `before` towards `after`, largest gain first. Carried out one by
/// one, they never violate a hard constraint or overfill a node. The list ends at the cheapest placement
/// reached; unreachable goals are dropped or replaced by the next best node.
///
/// Both placements must be valid, as those of a [`super::Search`] are. A problem that the search rejects has
/// no moves.
#[must_use]
pub fn moves(problem: &Arc<Problem>, before: &[u32], after: &[u32], moves_max: usize) -> Vec<Move> {
    if super::validate(problem).is_err() {
        return Vec::new();
    }
    super::with_width!(problem, W => MovePlanner::<W>::new(problem, before, after).moves(moves_max))
}

/// A move that was made, using the replica numbers of [`Tables`].
struct Step {
    replica: usize,
    from: usize,
    to: usize,
    /// Cost of the placement after the move.
    cost: i64,
}

/// The state of a replica that is not at its goal. `Open` sorts first, so the minimum of two states is the
/// one more likely to move, called more hopeful.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Mobility {
    /// The replica may be able to move now.
    Open,
    /// Other replicas must move first.
    Blocked,
}

struct MovePlanner<const W: usize> {
    tables: Arc<Tables<W>>,
    state: State<W>,
    /// The goal node of each replica, and for each node the replicas that must move to it.
    goals: Vec<usize>,
    expected: Vec<Vec<u32>>,
    /// The current cost change of moving each replica to its goal; `None` if it is there.
    goal_costs: Vec<Option<i64>>,
    /// The replicas not at their goal, one queue per `Mobility`, cheapest first. A replica that could not be
    /// unblocked is in neither until something around it changes.
    queues: [BTreeSet<(i64, usize)>; 2],
    // Each replica's queue and its cost there.
    queued: Vec<Option<(Mobility, i64)>>,
    steps: Vec<Step>,
    /// Number of steps already reflected in `goal_costs`.
    steps_costed: usize,
    /// Number of steps at the time of the latest last-resort attempt.
    last_resort_at: Option<usize>,
    /// Remaining budget of moves tried to unblock replicas.
    tries_left: usize,
}

impl<const W: usize> MovePlanner<W> {
    fn new(problem: &Arc<Problem>, before: &[u32], after: &[u32]) -> Self {
        let tables = Arc::new(Tables::<W>::new(Arc::clone(problem), before));
        let goals: Vec<usize> =
            tables.problem_numbers.iter().map(|number| after[*number as usize] as usize).collect();
        let mut expected = vec![Vec::new(); problem.nodes.len()];
        for ((number, replica), goal) in (0..).zip(&tables.replicas).zip(&goals) {
            if replica.origin as usize != *goal {
                expected[*goal].push(number);
            }
        }
        let mut planner = Self {
            state: State::new(Arc::clone(&tables)),
            tables,
            goal_costs: vec![None; goals.len()],
            queues: [BTreeSet::new(), BTreeSet::new()],
            queued: vec![None; goals.len()],
            steps: Vec::new(),
            steps_costed: 0,
            last_resort_at: None,
            tries_left: TRIES_TOTAL,
            expected,
            goals,
        };
        for replica in 0..planner.goals.len() {
            planner.requeue(replica, Some(Mobility::Open));
        }
        planner
    }

    fn moves(mut self, moves_max: usize) -> Vec<Move> {
        // The lowest cost along the way, and the number of steps that reach it.
        let mut cheapest = (self.state.cost(), 0);
        while self.steps.len() < moves_max && self.advance() {}
        self.steps.truncate(moves_max);
        for (step, number) in self.steps.iter().zip(1..) {
            cheapest = cheapest.min((step.cost, number));
        }
        let to_u32 = |index: usize| u32::try_from(index).unwrap_or(u32::MAX);
        let to_move = |step: &Step| Move {
            replica: self.tables.problem_numbers[step.replica],
            from: to_u32(step.from),
            to: to_u32(step.to),
        };
        self.steps[..cheapest.1].iter().map(to_move).collect()
    }

    /// Makes the best next move, or a chain of moves whose gain is worth its length. Returns `false` if none
    /// is left.
    fn advance(&mut self) -> bool {
        self.update_goal_costs();
        self.choose() || (self.try_harder() && self.choose()) || self.move_to_next_best()
    }

    /// Makes the best move or chain of moves among the queued replicas.
    fn choose(&mut self) -> bool {
        let (start, before) = (self.steps.len(), self.state.cost());
        // Try the best unblocked move to learn its cost change, which a chain must beat per move. Gains are
        // negative.
        let single = self.move_best_unblocked();
        let single_change = if single.is_some() { self.state.cost() - before } else { i64::MAX };
        self.undo(start);
        let attempts_max = if single.is_some() { BLOCKED_TRIED_MAX } else { usize::MAX };
        for _ in 0..attempts_max {
            // A blocked move needs at least one move before it, which halves its gain per move. A gain is
            // negative, so `max` halves a gain and leaves a loss as it is.
            let next = self.queues[Mobility::Blocked as usize].first().copied();
            let Some((_, replica)) = next.filter(|(cost, _)| *cost.max(&(cost / 2)) < single_change) else {
                break;
            };
            let allowed = if self.last_resort_at.is_some() {
                TRIES_PER_REPLICA * LAST_RESORT_FACTOR
            } else {
                TRIES_PER_REPLICA
            }
            .min(self.tries_left);
            let mut left = allowed;
            let has_arrived = self.move_with_chain(replica, &mut Vec::new(), &mut left);
            self.tries_left -= allowed - left;
            let change_per_move = (self.state.cost() - before) / (self.steps.len() - start).max(1) as i64;
            if has_arrived && change_per_move < single_change {
                return true;
            }
            self.undo(start);
            // If the chain worked, requeue the replica for when nothing better is left. `min` doubles a gain
            // per move, because the test above halves it.
            self.queue(
                replica,
                has_arrived
                    .then_some((Mobility::Blocked, change_per_move.min(change_per_move.saturating_mul(2)))),
            );
        }
        single.is_some_and(|replica| self.step(replica, self.goals[replica]))
    }

    /// Moves the replica with the largest gain among those that are not blocked.
    fn move_best_unblocked(&mut self) -> Option<usize> {
        while let Some((cost, replica)) = self.queues[Mobility::Open as usize].first().copied() {
            if self.step(replica, self.goals[replica]) {
                return Some(replica);
            }
            self.queue(replica, Some((Mobility::Blocked, cost)));
        }
        None
    }

    /// Requeues all remaining replicas for another attempt, unless the last one made no progress.
    fn try_harder(&mut self) -> bool {
        if self.tries_left == 0 || self.last_resort_at == Some(self.steps.len()) {
            return false;
        }
        self.last_resort_at = Some(self.steps.len());
        for replica in 0..self.goals.len() {
            self.requeue(replica, Some(Mobility::Blocked));
        }
        true
    }

    /// Moves each replica that cannot reach its goal to its cheapest node instead, if that is better than
    /// staying.
    fn move_to_next_best(&mut self) -> bool {
        let start = self.steps.len();
        for replica in 0..self.goals.len() {
            if self.goal_costs[replica].is_none() {
                continue;
            }
            let better = self.cheapest(replica).filter(|to| self.state.shift_cost(replica, *to) < 0);
            if let Some(to) = better.filter(|to| self.step(replica, *to)) {
                self.goals[replica] = to;
            }
        }
        self.steps.len() > start
    }

    /// Updates `goal_costs` after new steps. They affect moves from and to the same nodes, and those of
    /// connected services.
    fn update_goal_costs(&mut self) {
        let mut changed = BTreeMap::new();
        let mut mark = |replica: usize, mobility: Option<Mobility>| {
            let known = changed.entry(replica).or_insert(mobility);
            // Keep the more hopeful of both states; `None` only asks for a new cost.
            *known =
                known.map_or(mobility, |known| Some(mobility.map_or(known, |mobility| mobility.min(known))));
        };
        for step in &self.steps[self.steps_costed..] {
            mark(step.replica, Some(Mobility::Open));
            for node in [step.from, step.to] {
                self.state.replicas_on(node).iter().for_each(|replica| mark(*replica as usize, None));
            }
            // A replica bound for the vacated node may fit now. One bound for the filled node is at least
            // worth a chain.
            self.expected[step.from].iter().for_each(|replica| mark(*replica as usize, Some(Mobility::Open)));
            self.expected[step.to]
                .iter()
                .for_each(|replica| mark(*replica as usize, Some(Mobility::Blocked)));
            let others = self.state.pairwise_partners(step.replica).chain(self.state.connected(step.replica));
            others.for_each(|replica| mark(replica, Some(Mobility::Open)));
        }
        self.steps_costed = self.steps.len();
        for (replica, mobility) in changed {
            self.requeue(replica, mobility);
        }
    }

    /// Recomputes the cost of a replica's move. It stays in its queue unless `mobility` is more hopeful.
    fn requeue(&mut self, replica: usize, mobility: Option<Mobility>) {
        let goal = self.goals[replica];
        let cost = (self.state.node_of(replica) != goal).then(|| self.state.shift_cost(replica, goal));
        self.goal_costs[replica] = cost;
        let current = self.queued[replica].map(|(mobility, _)| mobility);
        let mobility = current.into_iter().chain(mobility).min();
        self.queue(replica, mobility.zip(cost));
    }

    /// Puts a replica into a queue with a cost, or removes it from the queues if `next` is `None`.
    fn queue(&mut self, replica: usize, next: Option<(Mobility, i64)>) {
        let before = std::mem::replace(&mut self.queued[replica], next);
        if before != next {
            before.map(|(mobility, cost)| self.queues[mobility as usize].remove(&(cost, replica)));
            next.map(|(mobility, cost)| self.queues[mobility as usize].insert((cost, replica)));
        }
    }

    /// Moves a replica to its goal, first moving the replicas that block it. `path` holds the replicas
    /// waiting for it.
    fn move_with_chain(&mut self, replica: usize, path: &mut Vec<usize>, tries: &mut usize) -> bool {
        let to = self.goals[replica];
        if self.step(replica, to) {
            return true;
        }
        if path.len() == CHAIN_MAX {
            return false;
        }
        path.push(replica);
        let mut has_arrived = false;
        for other in self.blockers(replica) {
            if has_arrived || *tries == 0 {
                break;
            }
            *tries -= 1;
            let start = self.steps.len();
            // A blocker that is itself waiting closes a cycle, so park it.
            let has_left = if path.contains(&other) {
                self.park(other)
            } else {
                self.move_with_chain(other, path, tries)
            };
            if has_left {
                has_arrived = self.step(replica, to);
            } else {
                self.undo(start);
            }
        }
        path.pop();
        has_arrived
    }

    /// Returns the replicas yet to move that may unblock `replica`: first those on its goal node, then those
    /// of services that rules connect with its own.
    fn blockers(&self, replica: usize) -> Vec<usize> {
        let is_waiting =
            |other: &usize| *other != replica && self.state.node_of(*other) != self.goals[*other];
        let on_goal = self.state.replicas_on(self.goals[replica]).iter().map(|other| *other as usize);
        let mut others: Vec<usize> = on_goal.filter(is_waiting).collect();
        others.sort_unstable_by_key(|other| (self.goal_costs[*other], *other));
        let on_node = others.len();
        for other in self.state.connected(replica).filter(is_waiting) {
            if !others[..on_node].contains(&other) {
                others.push(other);
            }
        }
        others
    }

    /// Moves a replica out of the way, to its cheapest node.
    fn park(&mut self, replica: usize) -> bool {
        self.cheapest(replica).is_some_and(|to| self.step(replica, to))
    }

    /// Returns the node, other than its current one, where a replica would cost least.
    fn cheapest(&self, replica: usize) -> Option<usize> {
        let state = &self.state;
        let is_free = |to: &usize| {
            *to != state.node_of(replica) && state.fits(replica, *to) && !state.is_barred(replica, *to)
        };
        (0..state.nodes()).filter(is_free).min_by_key(|to| state.shift_cost(replica, *to))
    }

    /// Moves a replica if that is allowed, and records the step.
    fn step(&mut self, replica: usize, to: usize) -> bool {
        let from = self.state.node_of(replica);
        let has_moved = step(&mut self.state, replica, to);
        if has_moved {
            self.steps.push(Step { replica, from, to, cost: self.state.cost() });
        }
        has_moved
    }

    /// Undoes all steps from number `start` on.
    fn undo(&mut self, start: usize) {
        for step in self.steps.drain(start..).rev() {
            self.state.apply(step.replica, step.from);
        }
    }
}

/// Moves a replica if that is allowed. Returns `true` if it moved.
pub(super) fn step<const W: usize>(state: &mut State<W>, replica: usize, to: usize) -> bool {
    let from = state.node_of(replica);
    if from == to || !state.fits(replica, to) || state.is_barred(replica, to) {
        return false;
    }
    state.apply(replica, to);
    let is_allowed = state.keeps_rules(replica, from);
    if !is_allowed {
        state.apply(replica, from);
    }
    is_allowed
}

#[cfg(test)]
mod tests {
    use super::super::tests::{problem, replay, searched};
    use super::super::{Node, Replica, Resource, Service};
    use super::*;

    #[test]
    fn each_move_keeps_all_rules_and_the_last_one_leads_to_the_least_cost() {
        let (mut reached, mut possible) = (0, 0);
        // Problems of 3 to 11 nodes and 40 replicas, each searched for 2 blocks of steps.
        for (seed, nodes) in (0..200).zip((3..12).cycle()) {
            let (problem, before) = problem(seed, nodes, 40);
            let (after, cost) = searched(&problem, &before, seed, 2);
            let all = moves(&problem, &before, &after, usize::MAX);
            let costs = replay(&problem, &before, &all);
            assert!(costs[..all.len()].iter().all(|cost| cost > &costs[all.len()]), "{seed}: {costs:?}");
            assert!(moves(&problem, &before, &after, 5).len() <= 5);
            reached += costs[0] - costs[all.len()];
            possible += costs[0] - cost;
        }
        // The remaining gain would need replicas to stop before others start.
        assert!(reached * 10 >= possible * 9, "{reached} of {possible}");
    }

    #[test]
    fn cached_goal_costs_match_the_actual_costs() {
        for (seed, nodes) in (0..20).zip((3..12).cycle()) {
            let (problem, before) = problem(seed, nodes, 40);
            let (after, _) = searched(&problem, &before, seed, 2);
            let mut planner = MovePlanner::<8>::new(&problem, &before, &after);
            while planner.advance() {
                planner.update_goal_costs();
                for (replica, goal) in planner.goals.iter().enumerate() {
                    let is_there = planner.state.node_of(replica) == *goal;
                    let cost = (!is_there).then(|| planner.state.shift_cost(replica, *goal));
                    assert_eq!(planner.goal_costs[replica], cost, "{seed}: {replica}");
                }
            }
        }
    }

    /// Returns a problem with one resource: nodes have 10, replicas request `demands`, and use above `safe`
    /// has a cost.
    fn small(safe: &[u32], demands: &[u32]) -> Arc<Problem> {
        let node = |safe| Node { capacity: vec![10], safe: vec![safe], ..Node::default() };
        let replica =
            |(service, demand)| Replica { service, demand: vec![demand], move_cost: 0, pinned: false };
        Arc::new(Problem {
            resources: vec![Resource { transient: false, weight: 1 }],
            nodes: safe.iter().copied().map(node).collect(),
            services: vec![Service::default(); demands.len()],
            replicas: (0..).zip(demands.iter().copied()).map(replica).collect(),
            distances: vec![0; safe.len() * safe.len()],
            ..Problem::default()
        })
    }

    #[test]
    fn replica_that_is_in_the_way_moves_first_even_if_that_costs() {
        // Only node 1 is free of cost. The replica of 8 can go there once the replica of 5 has left.
        let problem = small(&[0, 10, 0], &[8, 5]);
        let moves = moves(&problem, &[0, 1], &[1, 2], 2);
        assert_eq!(moves, [Move { replica: 1, from: 1, to: 2 }, Move { replica: 0, from: 0, to: 1 }]);
        assert_eq!(replay(&problem, &[0, 1], &moves), [8, 13, 5]);
    }

    #[test]
    fn swap_of_two_replicas_needs_a_spare_node() {
        let problem = small(&[8, 6, 10], &[6, 8]);
        let moves = |most| moves(&problem, &[0, 1], &[1, 0], most);
        assert_eq!(replay(&problem, &[0, 1], &moves(3)).last(), Some(&0));
        let problem = small(&[8, 6], &[6, 8]);
        assert_eq!(super::moves(&problem, &[0, 1], &[1, 0], 3), []);
    }
}
