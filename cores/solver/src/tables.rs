//! The problem in the search's layout. A service's replicas are adjacent, and resource amounts are rows of
//! the fixed length `W`, so that checking a node takes only a few instructions.
//!
//! A node's *safe capacity* is the part without a load cost. A *transient* resource, such as disk space,
//! stays in use on a replica's old node after a move.

use super::problem::{Node, Problem};

/// An amount of each resource, padded with zeros.
pub(super) type Row<const W: usize> = [i32; W];

/// A replica, aligned to cache lines because steps access replicas at random.
#[derive(Clone, Copy)]
#[repr(align(64))]
pub(super) struct Replica<const W: usize> {
    pub(super) demand: Row<W>,
    pub(super) service: u32,
    /// The replica's node before the search.
    pub(super) origin: u32,
    pub(super) move_cost: u32,
    pub(super) pinned: bool,
}

/// The data that stays constant during a search.
pub(super) struct Tables<const W: usize> {
    /// For each replica here, its number in the problem.
    pub(super) problem_numbers: Vec<u32>,
    pub(super) replicas: Vec<Replica<W>>,
    /// Index of each service's first replica, followed by the total number of replicas.
    pub(super) service_starts: Vec<u32>,
    // For each resource, the cost per unit above the safe capacity.
    pub(super) load_weights: [u32; W],
    /// Load weights of the resources whose total demand exceeds the total safe capacity; zero for the others.
    pub(super) scarce_weights: [u32; W],
    /// Mask with all ones for resources that are freed as soon as a replica leaves, and zero for transient
    /// ones.
    pub(super) freed_mask: Row<W>,
    /// For each node, its capacity above the safe level.
    pub(super) margins: Vec<Row<W>>,
    // The zone and the cluster of each node, numbered from zero.
    pub(super) zones: Vec<u32>,
    pub(super) clusters: Vec<u32>,
    /// The running costs of each node.
    pub(super) running_costs: Vec<RunningCost>,
    /// True if any node has running costs.
    pub(super) has_running_costs: bool,
    pub(super) problem: std::sync::Arc<Problem>,
}

/// A node's running costs: power and price.
#[derive(Clone, Copy)]
pub(super) struct RunningCost {
    /// Cost as soon as the node has a replica.
    pub(super) idle: i64,
    /// Cost per unit used of the first resource.
    pub(super) unit_cost: i64,
    /// Safe capacity of the first resource. The search tracks the part of it that is left, and derives the
    /// amount used from both.
    pub(super) safe: i32,
}

impl<const W: usize> Tables<W> {
    /// Builds the tables. `before` is the node of each replica.
    pub(super) fn new(problem: std::sync::Arc<Problem>, before: &[u32]) -> Self {
        let mut numbers: Vec<u32> = (0..).take(problem.replicas.len()).collect();
        numbers.sort_by_key(|number| problem.replicas[*number as usize].service);
        // Count each service's replicas, then sum the counts up to get each service's first index.
        let mut first = vec![0; problem.services.len() + 1];
        for replica in &problem.replicas {
            first[replica.service as usize + 1] += 1;
        }
        for service in 0..problem.services.len() {
            first[service + 1] += first[service];
        }
        let replicas = numbers.iter().map(|number| {
            let replica = &problem.replicas[*number as usize];
            Replica {
                demand: row(&replica.demand),
                service: replica.service,
                origin: before[*number as usize],
                move_cost: replica.move_cost,
                pinned: replica.pinned,
            }
        });
        let mut load_weights = [0; W];
        let mut scarce = [0; W];
        let mut freed_mask = [!0; W];
        for (kind, resource) in problem.resources.iter().enumerate() {
            load_weights[kind] = resource.weight;
            scarce[kind] = if problem.spare(kind) < 0 { resource.weight } else { 0 };
            freed_mask[kind] = if resource.transient { 0 } else { !0 };
        }
        let running_costs: Vec<RunningCost> =
            problem.nodes.iter().map(|node| RunningCost::of(node, &problem)).collect();
        let margins = problem.nodes.iter().map(|node| minus(&row(&node.capacity), &row(&node.safe)));
        Self {
            replicas: replicas.collect(),
            margins: margins.collect(),
            zones: dense(problem.nodes.iter().map(|node| node.zone)),
            clusters: dense(problem.nodes.iter().map(|node| node.cluster)),
            problem_numbers: numbers,
            service_starts: first,
            load_weights,
            scarce_weights: scarce,
            freed_mask,
            has_running_costs: running_costs.iter().any(|cost| cost.idle > 0 || cost.unit_cost > 0),
            running_costs,
            problem,
        }
    }

    /// Returns the replicas of a service.
    #[inline(always)]
    pub(super) fn members(&self, service: u32) -> std::ops::Range<usize> {
        self.service_starts[service as usize] as usize..self.service_starts[service as usize + 1] as usize
    }
}

impl RunningCost {
    fn of(node: &Node, problem: &Problem) -> Self {
        let (power, price) = (i64::from(problem.power_weight), i64::from(problem.price_weight));
        Self {
            idle: i64::from(node.idle) * power,
            unit_cost: i64::from(node.draw) * power + i64::from(node.price) * price,
            safe: row::<1>(&node.safe)[0],
        }
    }
}

/// Maps zone or cluster ids to consecutive numbers from zero.
fn dense(names: impl Iterator<Item = u32> + Clone) -> Vec<u32> {
    let mut distinct: Vec<u32> = names.clone().collect();
    distinct.sort_unstable();
    distinct.dedup();
    names
        .map(|name| u32::try_from(distinct.partition_point(|other| *other < name)).unwrap_or(u32::MAX))
        .collect()
}

/// Converts amounts to a row; [`super::Search::new`] has checked that they are in range.
pub(super) fn row<const W: usize>(amounts: &[u32]) -> Row<W> {
    let mut row = [0; W];
    for (slot, amount) in row.iter_mut().zip(amounts) {
        *slot = i32::try_from(*amount).unwrap_or(i32::MAX);
    }
    row
}

#[inline(always)]
pub(super) fn plus<const W: usize>(a: &Row<W>, b: &Row<W>) -> Row<W> {
    std::array::from_fn(|k| a[k].wrapping_add(b[k]))
}

#[inline(always)]
pub(super) fn minus<const W: usize>(a: &Row<W>, b: &Row<W>) -> Row<W> {
    std::array::from_fn(|k| a[k].wrapping_sub(b[k]))
}

#[inline(always)]
pub(super) fn masked<const W: usize>(a: &Row<W>, mask: &Row<W>) -> Row<W> {
    std::array::from_fn(|k| a[k] & mask[k])
}

/// Returns `true` if no amount is negative.
#[inline(always)]
pub(super) fn is_non_negative<const W: usize>(a: &Row<W>) -> bool {
    // The sign bit of the OR is set if any amount is negative; this needs no branch.
    let mut signs = 0;
    for amount in a {
        signs |= amount;
    }
    signs >= 0
}
