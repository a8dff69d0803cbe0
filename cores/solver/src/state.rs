//! The search's current placement, with running totals of all costs.
//!
//! A replica's *origin* is its node before the search. A *transient* resource, such as disk space, stays in
//! use on the origin while the replica is away. A node's *safe capacity* is the part without a load cost. A
//! *shift* moves one replica, and a *swap* exchanges two. *Pairwise* costs are those of channel delays and of
//! sharing a node.
// Replica and node numbers are stored as u32, and used as usize for indexing.
#![allow(clippy::cast_possible_truncation)]

use std::sync::Arc;

use super::pairwise::PairwiseTerms;
use super::rules::Rules;
use super::tables::{Row, RunningCost, Tables, is_non_negative, masked, minus, plus, row};

/// A node's running totals, aligned to cache lines.
#[derive(Clone, Copy)]
#[repr(align(64))]
struct Node<const W: usize> {
    /// Capacity left for incoming replicas. Replicas that moved away still occupy their transient resources.
    free: Row<W>,
    /// Safe capacity left; negative if the node is overloaded.
    slack: Row<W>,
    /// The node's load, balance and running (power and price) costs.
    cost: i64,
    /// Cost per unit of the first resource.
    unit_cost: i64,
}

/// The effect of a step: the new costs of the source and target nodes, and the change in total cost excluding
/// [`Rules`].
struct Change {
    source: i64,
    target: i64,
    total: i64,
}

/// A placement and its cost.
pub(super) struct State<const W: usize> {
    tables: Arc<Tables<W>>,
    // The node of each replica.
    placement: Vec<u32>,
    nodes: Vec<Node<W>>,
    /// The replicas on each node, and each replica's position in that list.
    lists: Vec<Vec<u32>>,
    positions: Vec<u32>,
    rules: Rules,
    pairwise: PairwiseTerms,
    // The total cost, excluding that of `rules`.
    cost: i64,
}

impl<const W: usize> State<W> {
    /// Creates the state with every replica at its origin.
    pub(super) fn new(tables: Arc<Tables<W>>) -> Self {
        let placement: Vec<u32> = tables.replicas.iter().map(|replica| replica.origin).collect();
        let node = |(node, running_cost): (&super::problem::Node, &RunningCost)| Node {
            free: row(&node.capacity),
            slack: row(&node.safe),
            cost: 0,
            unit_cost: running_cost.unit_cost,
        };
        let mut nodes: Vec<Node<W>> =
            tables.problem.nodes.iter().zip(&tables.running_costs).map(node).collect();
        let mut lists = vec![Vec::new(); nodes.len()];
        let mut positions = Vec::with_capacity(placement.len());
        for (replica, (entry, node)) in (0..).zip(tables.replicas.iter().zip(&placement)) {
            let totals = &mut nodes[*node as usize];
            (totals.free, totals.slack) =
                (minus(&totals.free, &entry.demand), minus(&totals.slack, &entry.demand));
            positions.push(u32::try_from(lists[*node as usize].len()).unwrap_or(u32::MAX));
            lists[*node as usize].push(replica);
        }
        let (rules, pairwise) = (Rules::new(&tables, &placement), PairwiseTerms::new(&tables.problem));
        let mut state = Self { rules, pairwise, tables, placement, nodes, lists, positions, cost: 0 };
        for node in 0..state.nodes.len() {
            state.nodes[node].cost = state.node_cost(node, &state.nodes[node].slack, state.lists[node].len());
            state.cost += state.nodes[node].cost;
        }
        if state.pairwise.has_costs {
            // Each pair is counted from both ends.
            let pair_costs = (0..state.placement.len())
                .map(|replica| state.pairwise_cost(replica, state.node_of(replica)));
            state.cost += pair_costs.sum::<i64>() / 2;
        }
        state
    }

    pub(super) fn cost(&self) -> i64 {
        self.cost + self.rules.cost()
    }

    #[inline(always)]
    pub(super) fn node_of(&self, replica: usize) -> usize {
        self.placement[replica] as usize
    }

    #[inline(always)]
    pub(super) fn origin(&self, replica: usize) -> usize {
        self.tables.replicas[replica].origin as usize
    }

    pub(super) fn nodes(&self) -> usize {
        self.nodes.len()
    }

    pub(super) fn replicas(&self) -> usize {
        self.placement.len()
    }

    /// Returns `true` if there are pairwise or running costs, besides those of load, balance and moves.
    pub(super) fn has_more_than_loads(&self) -> bool {
        self.pairwise.has_costs || self.tables.has_running_costs
    }

    /// Returns `true` if any node has an idle cost.
    pub(super) fn has_idle_costs(&self) -> bool {
        self.tables.has_running_costs
            && self.tables.running_costs.iter().any(|running_cost| running_cost.idle > 0)
    }

    /// Returns the cost that a node has as soon as it runs any replica.
    pub(super) fn idle_cost(&self, node: usize) -> i64 {
        self.tables.running_costs[node].idle
    }

    /// Returns `true` if at least half of a node's capacity is safe, which bounds the penalty on its
    /// replicas.
    pub(super) fn can_be_penalised(&self, node: usize) -> bool {
        let spec = &self.tables.problem.nodes[node];
        spec.safe
            .first()
            .zip(spec.capacity.first())
            .is_some_and(|(safe, capacity)| *safe > 0 && *safe >= capacity / 2)
    }

    /// Penalises replicas on a node: using its whole safe capacity costs an extra `times` its idle cost.
    pub(super) fn set_penalty(&mut self, node: usize, times: f64) {
        let running_cost = &self.tables.running_costs[node];
        let totals = &mut self.nodes[node];
        let unit = running_cost.unit_cost
            + (running_cost.idle as f64 * times / f64::from(running_cost.safe.max(1))) as i64;
        let used = i64::from(running_cost.safe) - i64::from(totals.slack[0]);
        let change = used * (unit - totals.unit_cost);
        totals.unit_cost = unit;
        totals.cost += change;
        self.cost += change;
    }

    pub(super) fn problem(&self) -> &super::problem::Problem {
        &self.tables.problem
    }

    pub(super) fn service_weight(&self) -> i64 {
        i64::from(self.tables.problem.service_weight)
    }

    pub(super) fn replicas_on(&self, node: usize) -> &[u32] {
        &self.lists[node]
    }

    #[inline(always)]
    pub(super) fn cost_on(&self, node: usize) -> i64 {
        self.nodes[node].cost
    }

    /// Returns a node's cost above the best achievable for it. If total demand exceeds the safe capacity,
    /// safe capacity unused here means equal overload elsewhere, so it counts too.
    pub(super) fn excess(&self, node: usize) -> i64 {
        let totals = &self.nodes[node];
        let scarce_slack = totals.slack.iter().zip(&self.tables.scarce_weights);
        totals.cost + scarce_slack.map(|(left, weight)| i64::from(*left) * i64::from(*weight)).sum::<i64>()
    }

    /// Writes the node of each replica, indexed by the problem's replica numbers.
    pub(super) fn write(&self, placement: &mut Vec<u32>) {
        placement.resize(self.placement.len(), 0);
        for (number, node) in self.tables.problem_numbers.iter().zip(&self.placement) {
            placement[*number as usize] = *node;
        }
    }

    /// Returns a replica's node in a placement that is indexed by the problem's replica numbers.
    pub(super) fn read(&self, placement: &[u32], replica: usize) -> usize {
        placement[self.tables.problem_numbers[replica] as usize] as usize
    }

    /// Returns a replica's pairwise cost on `node`.
    #[inline(always)]
    fn pairwise_cost(&self, replica: usize, node: usize) -> i64 {
        self.pairwise.cost(&self.tables, &self.placement, replica, node)
    }

    /// Returns the cost of a node with the given slack and number of replicas.
    #[inline(always)]
    fn node_cost(&self, node: usize, slack: &Row<W>, replicas: usize) -> i64 {
        let mut load = 0_u64;
        for (left, weight) in slack.iter().zip(&self.tables.load_weights) {
            // Only negative slack, which is load above the safe capacity, has a cost.
            load += u64::from(left.min(&0).unsigned_abs()) * u64::from(*weight);
        }
        let mut cost = load.cast_signed();
        for balance in &self.tables.problem.balances {
            // The margin is the capacity above the safe one.
            let free = |kind: usize| i64::from(slack[kind]) + i64::from(self.tables.margins[node][kind]);
            let shortfall = i64::from(balance.target) * free(balance.resource) - free(balance.other);
            cost += shortfall.max(0) * i64::from(balance.weight);
        }
        if self.tables.has_running_costs {
            let running_cost = &self.tables.running_costs[node];
            let used = i64::from(running_cost.safe) - i64::from(slack[0]);
            cost += used * self.nodes[node].unit_cost + if replicas > 0 { running_cost.idle } else { 0 };
        }
        cost
    }

    /// Returns the change in a node's `free` when the replica arrives or leaves. At its origin this excludes
    /// transient resources, which it occupies even while away.
    #[inline(always)]
    pub(super) fn footprint(&self, replica: usize, node: usize) -> Row<W> {
        let entry = &self.tables.replicas[replica];
        if entry.origin as usize == node {
            masked(&entry.demand, &self.tables.freed_mask)
        } else {
            entry.demand
        }
    }

    /// Returns the move cost of having a replica on `node`; zero at its origin.
    #[inline(always)]
    pub(super) fn displacement_cost(&self, replica: usize, node: usize) -> i64 {
        let (entry, problem) = (&self.tables.replicas[replica], &self.tables.problem);
        if entry.origin as usize == node {
            return 0;
        }
        let distance = problem.distance(entry.origin, node as u32);
        i64::from(entry.move_cost) * i64::from(problem.replica_weight)
            + i64::from(distance) * i64::from(problem.distance_weight)
    }

    /// Returns each node's capacity for incoming replicas if all its current replicas left.
    pub(super) fn max_free(&self) -> Vec<Row<W>> {
        let room = |(node, spec): (&Node<W>, &super::problem::Node)| {
            let freed = masked(&minus(&row(&spec.capacity), &node.free), &self.tables.freed_mask);
            plus(&node.free, &freed)
        };
        self.nodes.iter().zip(&self.tables.problem.nodes).map(room).collect()
    }

    /// Returns `true` if a replica could move to a node, other than its origin, that has `room` free.
    pub(super) fn could_have(&self, replica: usize, node: usize, room: &Row<W>) -> bool {
        let entry = &self.tables.replicas[replica];
        entry.origin as usize != node
            && !entry.pinned
            && is_non_negative(&minus(room, &entry.demand))
            && !self.pairwise.is_barred(entry.service, node)
    }

    /// Returns each replica's largest share of an average node's free transient resources.
    #[allow(clippy::cast_possible_truncation)]
    pub(super) fn transient_shares(&self) -> impl Iterator<Item = f32> {
        let total_free = |kind: usize| self.nodes.iter().map(|node| f64::from(node.free[kind])).sum::<f64>();
        let mean_free: [f64; W] =
            std::array::from_fn(|kind| (total_free(kind) / self.nodes.len() as f64).max(1.0));
        self.tables.replicas.iter().map(move |replica| {
            let shares =
                replica.demand.iter().zip(&mean_free).map(|(demand, room)| f64::from(*demand) / room);
            // `freed_mask` is zero for transient resources.
            let is_transient = self.tables.freed_mask.iter().map(|returned| *returned == 0);
            shares
                .zip(is_transient)
                .filter(|(_, is_transient)| *is_transient)
                .map(|(share, _)| share)
                .fold(0.0, f64::max) as f32
        })
    }

    /// Returns `true` if `free` is negative for a transient resource.
    #[inline(always)]
    pub(super) fn lacks_transient(&self, free: &Row<W>) -> bool {
        let non_transient = masked(free, &self.tables.freed_mask);
        !is_non_negative(&minus(free, &non_transient))
    }

    #[inline(always)]
    pub(super) fn fits(&self, replica: usize, node: usize) -> bool {
        is_non_negative(&self.free_with(replica, node))
    }

    /// Returns a node's free capacity after adding a replica; negative if it does not fit.
    #[inline(always)]
    pub(super) fn free_with(&self, replica: usize, node: usize) -> Row<W> {
        minus(&self.nodes[node].free, &self.footprint(replica, node))
    }

    /// Returns the cost change of a shift, excluding [`Rules`].
    #[inline(always)]
    pub(super) fn shift_cost(&self, replica: usize, to: usize) -> i64 {
        self.shift_change(replica, to).total
    }

    /// Returns the part of [`Self::shift_cost`] that does not depend on the target.
    pub(super) fn leave_cost(&self, replica: usize) -> i64 {
        let from = self.node_of(replica);
        self.cost_without(replica, from) - self.nodes[from].cost - self.stay_cost(replica, from)
    }

    /// Returns the part of the shift cost that depends on the target.
    #[inline(always)]
    pub(super) fn arrive_cost(&self, replica: usize, to: usize) -> i64 {
        self.cost_with(replica, to) - self.nodes[to].cost + self.stay_cost(replica, to)
    }

    /// Returns the cost of a replica's node without that replica.
    #[inline(always)]
    fn cost_without(&self, replica: usize, from: usize) -> i64 {
        let slack = plus(&self.nodes[from].slack, &self.tables.replicas[replica].demand);
        self.node_cost(from, &slack, self.lists[from].len() - 1)
    }

    /// Returns the cost of node `to` with the replica added.
    #[inline(always)]
    fn cost_with(&self, replica: usize, to: usize) -> i64 {
        let slack = minus(&self.nodes[to].slack, &self.tables.replicas[replica].demand);
        self.node_cost(to, &slack, self.lists[to].len() + 1)
    }

    /// Returns an upper bound on a swap's saving for this replica: its pairwise cost plus its node's non-idle
    /// cost. It is zero for most replicas, and cheaper to compute than the swap's cost.
    pub(super) fn max_swap_gain(&self, replica: usize) -> i64 {
        let node = self.node_of(replica);
        let pair_cost = if self.pairwise.has_costs { self.pairwise_cost(replica, node) } else { 0 };
        self.nodes[node].cost - self.idle_cost(node) + pair_cost
    }

    /// Returns a replica's move cost plus its pairwise cost on `node`.
    #[inline(always)]
    fn stay_cost(&self, replica: usize, node: usize) -> i64 {
        self.displacement_cost(replica, node)
            + if self.pairwise.has_costs { self.pairwise_cost(replica, node) } else { 0 }
    }

    #[inline(always)]
    fn shift_change(&self, replica: usize, to: usize) -> Change {
        let from = self.node_of(replica);
        let (source, target) = (self.cost_without(replica, from), self.cost_with(replica, to));
        let loads = source - self.nodes[from].cost + target - self.nodes[to].cost;
        Change { source, target, total: loads + self.stay_cost(replica, to) - self.stay_cost(replica, from) }
    }

    /// Returns `true` if a replica would fit on a node after `leaver` has left it.
    pub(super) fn fits_without(&self, replica: usize, node: usize, leaver: usize) -> bool {
        let left = plus(&self.nodes[node].free, &self.footprint(leaver, node));
        is_non_negative(&minus(&left, &self.footprint(replica, node)))
    }

    /// Returns `true` if two replicas fit on each other's nodes.
    #[inline(always)]
    pub(super) fn swap_fits(&self, one: usize, other: usize) -> bool {
        let (here, there) = (self.node_of(one), self.node_of(other));
        is_non_negative(&self.free_after(here, one, other))
            && is_non_negative(&self.free_after(there, other, one))
    }

    /// Returns a node's free capacity after one replica leaves and another arrives.
    #[inline(always)]
    fn free_after(&self, node: usize, leaving: usize, arriving: usize) -> Row<W> {
        minus(&plus(&self.nodes[node].free, &self.footprint(leaving, node)), &self.footprint(arriving, node))
    }

    #[inline(always)]
    fn swap_change(&self, one: usize, other: usize) -> Change {
        let (from, to) = (self.node_of(one), self.node_of(other));
        let difference = minus(&self.tables.replicas[other].demand, &self.tables.replicas[one].demand);
        let pair_change = if self.pairwise.has_costs {
            self.pairwise_cost(one, to) - self.pairwise_cost(one, from) + self.pairwise_cost(other, from)
                - self.pairwise_cost(other, to)
                + self.pairwise.swap_correction(&self.tables, (one, from), (other, to))
        } else {
            0
        };
        let source =
            self.node_cost(from, &minus(&self.nodes[from].slack, &difference), self.lists[from].len());
        let target = self.node_cost(to, &plus(&self.nodes[to].slack, &difference), self.lists[to].len());
        let move_change = self.displacement_cost(one, to) - self.displacement_cost(one, from)
            + self.displacement_cost(other, from)
            - self.displacement_cost(other, to);
        let loads = source - self.nodes[from].cost + target - self.nodes[to].cost;
        Change { source, target, total: loads + move_change + pair_change }
    }

    /// Returns `true` if something other than capacity keeps a replica off a node: it is pinned, its service
    /// is not allowed there or has reached its per-node limit, or a channel partner is too far away.
    #[inline(always)]
    pub(super) fn is_barred(&self, replica: usize, node: usize) -> bool {
        self.is_barred_after(replica, node, 0)
    }

    /// Like `is_barred`, but after `have_left` replicas of the same service have left the node.
    #[inline(always)]
    fn is_barred_after(&self, replica: usize, node: usize, have_left: u32) -> bool {
        let service = self.tables.replicas[replica].service;
        let mut siblings = 0;
        for other_node in &self.placement[self.tables.members(service)] {
            siblings += u32::from(*other_node as usize == node);
        }
        self.tables.replicas[replica].pinned
            || siblings > self.pairwise.beside_max(service).saturating_add(have_left)
            || self.is_excluded(replica, node)
    }

    /// Returns `true` if the service's allowed nodes or delay limits exclude `node`. A replica's origin
    /// always counts as an allowed node.
    #[inline(always)]
    fn is_excluded(&self, replica: usize, node: usize) -> bool {
        let service = self.tables.replicas[replica].service;
        self.pairwise.has_constraints
            // The node is excluded if it is neither the origin nor allowed, or if a channel partner is too
            // far from it.
            && (self.origin(replica) != node && self.pairwise.is_barred(service, node)
                || !self.pairwise.is_near(&self.tables, &self.placement, service, node))
    }

    /// Returns `true` if a replica that was moved without checks is allowed where it is now.
    pub(super) fn is_possible(&self, replica: usize) -> bool {
        let service = self.tables.replicas[replica].service;
        let here = self.placement[replica];
        let on_node = self.placement[self.tables.members(service)].iter().filter(|at| **at == here).count();
        let origin = self.tables.replicas[replica].origin;
        is_non_negative(&self.nodes[here as usize].free)
            && !(self.tables.replicas[replica].pinned && here != origin)
            && on_node <= self.pairwise.beside_max(service) as usize + 1
            && !self.is_excluded(replica, here as usize)
    }

    /// Moves a replica without checking that it fits.
    pub(super) fn apply(&mut self, replica: usize, to: usize) {
        let change = self.shift_change(replica, to);
        self.rules.record_move(&self.tables.replicas[replica], self.node_of(replica), to);
        self.commit_shift(replica, to, &change);
    }

    /// Moves a replica if it fits, breaks no rule, and raises the cost by at most `limit`. The cheapest
    /// checks run first.
    #[inline(always)]
    pub(super) fn try_shift(&mut self, replica: usize, to: usize, limit: i64) -> bool {
        if !self.fits(replica, to) {
            return false;
        }
        let change = self.shift_change(replica, to);
        // The cost in `rules`, that of the service with the most moves, can still fall by one service weight.
        // Reject only a move that exceeds the limit even then.
        if change.total > limit + self.service_weight() || self.is_barred(replica, to) {
            return false;
        }
        let (from, before) = (self.node_of(replica), self.rules.cost());
        let entry = &self.tables.replicas[replica];
        self.rules.record_move(entry, from, to);
        if !self.rules.allows_move(entry.service, from, to)
            || change.total + self.rules.cost() - before > limit
        {
            self.rules.record_move(entry, to, from);
            return false;
        }
        self.commit_shift(replica, to, &change);
        true
    }

    /// Like `try_shift`, but swaps two replicas.
    #[inline(always)]
    pub(super) fn try_swap(&mut self, one: usize, other: usize, limit: i64) -> bool {
        if !self.swap_fits(one, other) {
            return false;
        }
        let change = self.swap_change(one, other);
        // As in `try_shift`, each of the two moves can lower the rules' cost by one service weight.
        if change.total > limit + 2 * self.service_weight() {
            return false;
        }
        let (here, there, before) = (self.node_of(one), self.node_of(other), self.rules.cost());
        let (first, second) = (&self.tables.replicas[one], &self.tables.replicas[other]);
        // If both belong to one service, each leaves as the other arrives.
        let have_left = u32::from(first.service == second.service);
        if self.is_barred_after(one, there, have_left) || self.is_barred_after(other, here, have_left) {
            return false;
        }
        self.rules.record_move(first, here, there);
        self.rules.record_move(second, there, here);
        let is_allowed = self.rules.allows_move(first.service, here, there)
            && self.rules.allows_move(second.service, there, here);
        if !is_allowed || change.total + self.rules.cost() - before > limit {
            self.rules.record_move(second, here, there);
            self.rules.record_move(first, there, here);
            return false;
        }
        self.commit_swap(one, other, &change);
        true
    }

    /// Updates the totals and the replica lists for a shift whose `change` is known.
    #[inline(always)]
    fn commit_shift(&mut self, replica: usize, to: usize, change: &Change) {
        let from = self.node_of(replica);
        let demand = self.tables.replicas[replica].demand;
        let (freed, taken) = (self.footprint(replica, from), self.footprint(replica, to));
        let node = &mut self.nodes[from];
        (node.free, node.slack) = (plus(&node.free, &freed), plus(&node.slack, &demand));
        node.cost = change.source;
        let node = &mut self.nodes[to];
        (node.free, node.slack) = (minus(&node.free, &taken), minus(&node.slack, &demand));
        node.cost = change.target;
        self.cost += change.total;
        self.placement[replica] = u32::try_from(to).unwrap_or(u32::MAX);

        let position = self.positions[replica] as usize;
        let list = &mut self.lists[from];
        list.swap_remove(position);
        // `swap_remove` has moved the list's last replica into the gap.
        if let Some(last) = list.get(position) {
            self.positions[*last as usize] = self.positions[replica];
        }
        self.positions[replica] = u32::try_from(self.lists[to].len()).unwrap_or(u32::MAX);
        self.lists[to].push(u32::try_from(replica).unwrap_or(u32::MAX));
    }

    /// Updates the totals and the replica lists for a swap whose `change` is known.
    #[inline(always)]
    fn commit_swap(&mut self, one: usize, other: usize, change: &Change) {
        let (here, there) = (self.node_of(one), self.node_of(other));
        let difference = minus(&self.tables.replicas[other].demand, &self.tables.replicas[one].demand);
        let (free_here, free_there) = (self.free_after(here, one, other), self.free_after(there, other, one));
        let node = &mut self.nodes[here];
        (node.free, node.slack, node.cost) = (free_here, minus(&node.slack, &difference), change.source);
        let node = &mut self.nodes[there];
        (node.free, node.slack, node.cost) = (free_there, plus(&node.slack, &difference), change.target);
        self.cost += change.total;
        self.placement.swap(one, other);
        self.positions.swap(one, other);
        for replica in [one, other] {
            self.lists[self.placement[replica] as usize][self.positions[replica] as usize] =
                u32::try_from(replica).unwrap_or(u32::MAX);
        }
    }

    /// Returns a random replica of the same service, or of one connected to it by a dependency or channel.
    pub(super) fn random_related(&self, replica: usize, bits: u64) -> usize {
        let service =
            self.rules.random_related(self.tables.replicas[replica].service, (bits >> 32) as u32) as usize;
        let (first, end) =
            (self.tables.service_starts[service] as usize, self.tables.service_starts[service + 1] as usize);
        // The chosen service may have no replicas.
        if first == end { replica } else { first + (bits & 0xffff_ffff) as usize % (end - first) }
    }

    /// Returns the replicas whose pairwise cost changes when this one moves: those of its service and of its
    /// channel partners.
    pub(super) fn pairwise_partners(&self, replica: usize) -> impl Iterator<Item = usize> {
        let service = self.tables.replicas[replica].service;
        let services = self
            .pairwise
            .has_costs
            .then(|| self.rules.channel_peers(service).iter().copied().chain([service]));
        services.into_iter().flatten().flat_map(|service| self.tables.members(service))
    }

    /// Returns the replicas that rules may block until this one has moved: those of its service and of its
    /// dependency partners.
    pub(super) fn connected(&self, replica: usize) -> impl Iterator<Item = usize> {
        let service = self.tables.replicas[replica].service;
        std::iter::once(service)
            .chain(self.rules.dependency_partners(service))
            .flat_map(|service| self.tables.members(service))
    }

    /// Returns `true` if a replica's move from `from` breaks no service rule. Call it after the whole step is
    /// applied.
    #[inline(always)]
    pub(super) fn keeps_rules(&self, replica: usize, from: usize) -> bool {
        self.rules.allows_move(self.tables.replicas[replica].service, from, self.node_of(replica))
    }
}
