//! Verifies a placement and computes its cost directly from the problem. It shares no code with the search,
//! which keeps running totals, so the two are unlikely to have the same bug.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::problem::Problem;

/// The cost of a placement, by term.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Costs {
    /// Load above the safe capacity, the part of a node's capacity that is free of cost.
    pub load: u64,
    /// Imbalance between the free resources of a node.
    pub balance: u64,
    /// Cost of the replicas moved.
    pub replicas: u64,
    /// Cost of the largest number of moves in one service.
    pub services: u64,
    /// Cost of the distances moved.
    pub distance: u64,
    /// Cost of replicas of one service sharing a node.
    pub together: u64,
    /// Channel delays.
    pub delay: u64,
    /// Power.
    pub power: u64,
    /// Money.
    pub price: u64,
}

impl Costs {
    /// Returns the sum of all terms.
    #[must_use]
    pub fn total(&self) -> u64 {
        let moves = self.replicas + self.services + self.distance;
        let placement = self.together + self.delay + self.power + self.price;
        self.load + self.balance + moves + placement
    }
}

/// A hard constraint that a placement violates.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConstraintViolation {
    /// The placement does not have exactly one node per replica.
    #[error("{found} replicas have a node, of {expected}")]
    Length {
        /// Length of the placement.
        found: usize,
        /// Number of replicas.
        expected: usize,
    },
    /// A replica is on a node that does not exist.
    #[error("replica {replica} is on node {node}, but there are only {nodes} nodes")]
    Node {
        /// The replica.
        replica: usize,
        /// Its node.
        node: u32,
        /// Number of nodes.
        nodes: usize,
    },
    /// A pinned replica has moved.
    #[error("replica {replica} is pinned, but has moved")]
    Pinned {
        /// The replica.
        replica: usize,
    },
    /// A node's capacity is exceeded, possibly only while replicas move.
    #[error("node {node} has {capacity} of resource {resource}, and {used} would be used{}", During(*.moving))]
    Capacity {
        /// The node.
        node: usize,
        /// The resource.
        resource: usize,
        /// Amount used.
        used: u64,
        /// Amount available.
        capacity: u32,
        /// True if the capacity would suffice once all moves are done.
        moving: bool,
    },
    /// Too many replicas of a service on one node.
    #[error("service {service} has {found} replicas on node {node}, but at most {most} are allowed")]
    Together {
        /// The service.
        service: u32,
        /// The node.
        node: u32,
        /// Number of replicas on the node.
        found: u32,
        /// Maximum allowed.
        most: u32,
    },
    /// A service is on a node where it is not allowed.
    #[error("service {service} is on node {node}, where it may not be")]
    Barred {
        /// The service.
        service: u32,
        /// The node.
        node: u32,
    },
    /// Too many replicas of a service in one zone.
    #[error("service {service} has {found} replicas in zone {zone}, but at most {most} are allowed")]
    Zone {
        /// The service.
        service: u32,
        /// The zone.
        zone: u32,
        /// Number of replicas in the zone.
        found: u32,
        /// Maximum allowed.
        most: u32,
    },
    /// The delay between two replicas exceeds their channel's limit.
    #[error("replicas {one} and {other} have a delay of {found}, but the limit is {most}")]
    Delay {
        /// One replica.
        one: usize,
        /// The other replica.
        other: usize,
        /// The delay between them.
        found: u32,
        /// Maximum allowed.
        most: u32,
    },
    /// A service is in too few zones.
    #[error("service {service} is in {zones} zones, but needs at least {min}")]
    Zones {
        /// The service.
        service: usize,
        /// Number of zones it is in.
        zones: usize,
        /// Minimum required.
        min: u32,
    },
    /// A service is in a cluster without a service that it depends on.
    #[error("service {service} is in cluster {cluster} without service {needs}, which it needs there")]
    MissingDependency {
        /// The service.
        service: u32,
        /// The service it depends on.
        needs: u32,
        /// The cluster.
        cluster: u32,
    },
}

/// Formats as " while replicas move" if true, and as nothing otherwise.
struct During(bool);

impl fmt::Display for During {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0 { " while replicas move" } else { "" })
    }
}

/// Returns the cost of the placement `after`, including the moves from `before`. Each has one node per
/// replica.
///
/// # Errors
/// The first constraint that `after` violates.
pub fn check(problem: &Problem, before: &[u32], after: &[u32]) -> Result<Costs, ConstraintViolation> {
    for placement in [before, after] {
        check_shape(problem, placement)?;
    }
    let is_pinned_and_moved =
        |replica: &usize| problem.replicas[*replica].pinned && before[*replica] != after[*replica];
    if let Some(replica) = (0..after.len()).find(is_pinned_and_moved) {
        return Err(ConstraintViolation::Pinned { replica });
    }
    let used = usage(problem, before, after)?;
    check_services(problem, before, after)?;
    let delay = delays(problem, after)?;
    Ok(Costs { delay, ..costs(problem, before, after, &used) })
}

fn check_shape(problem: &Problem, placement: &[u32]) -> Result<(), ConstraintViolation> {
    let (found, expected, nodes) = (placement.len(), problem.replicas.len(), problem.nodes.len());
    if found != expected {
        return Err(ConstraintViolation::Length { found, expected });
    }
    let unknown = placement.iter().position(|node| *node as usize >= nodes);
    unknown
        .map_or(Ok(()), |replica| Err(ConstraintViolation::Node { replica, node: placement[replica], nodes }))
}

/// Checks capacities and returns the resource usage of each node.
fn usage(problem: &Problem, before: &[u32], after: &[u32]) -> Result<Vec<Vec<u64>>, ConstraintViolation> {
    let kinds = problem.resources.len();
    let mut used = vec![vec![0_u64; kinds]; problem.nodes.len()];
    // Transient resources, such as disk space, that moving replicas still hold on their old node.
    let mut leaving = used.clone();
    for ((replica, from), to) in problem.replicas.iter().zip(before).zip(after) {
        for kind in 0..kinds {
            let amount = u64::from(replica.demand[kind]);
            used[*to as usize][kind] += amount;
            if from != to && problem.resources[kind].transient {
                leaving[*from as usize][kind] += amount;
            }
        }
    }
    for (node, spec) in problem.nodes.iter().enumerate() {
        for resource in 0..kinds {
            let capacity = spec.capacity.get(resource).copied().unwrap_or(0);
            let (when_done, while_moving) =
                (used[node][resource], used[node][resource] + leaving[node][resource]);
            if while_moving > u64::from(capacity) {
                let moving = when_done <= u64::from(capacity);
                return Err(ConstraintViolation::Capacity {
                    node,
                    resource,
                    used: while_moving,
                    capacity,
                    moving,
                });
            }
        }
    }
    Ok(used)
}

fn check_services(problem: &Problem, before: &[u32], after: &[u32]) -> Result<(), ConstraintViolation> {
    // Replica counts by service and node, then by service and zone, and the clusters of each service.
    let mut nodes = BTreeMap::<(u32, u32), u32>::new();
    let mut zones = BTreeMap::<u32, BTreeMap<u32, u32>>::new();
    let mut clusters = BTreeMap::<u32, BTreeSet<u32>>::new();
    for ((replica, from), node) in problem.replicas.iter().zip(before).zip(after) {
        let (service, spec) = (replica.service, &problem.nodes[*node as usize]);
        // A replica may stay on a node that is not allowed, but may not move to one.
        if from != node && problem.services[service as usize].nodes.get(*node as usize) == Some(&false) {
            return Err(ConstraintViolation::Barred { service, node: *node });
        }
        *nodes.entry((service, *node)).or_default() += 1;
        *zones.entry(service).or_default().entry(spec.zone).or_default() += 1;
        clusters.entry(service).or_default().insert(spec.cluster);
    }
    for ((service, node), found) in nodes {
        let beside_max = problem.services[service as usize].siblings_max;
        if found - 1 > beside_max {
            return Err(ConstraintViolation::Together {
                service,
                node,
                found,
                most: beside_max.saturating_add(1),
            });
        }
    }
    // `service` and `index` are the same number, as `u32` and as `usize`.
    for (service, (index, rules)) in (0..).zip(problem.services.iter().enumerate()) {
        for (zone, found) in zones.get(&service).into_iter().flatten() {
            if let Some(most) = rules.per_zone.filter(|most| found > most) {
                return Err(ConstraintViolation::Zone { service, zone: *zone, found: *found, most });
            }
        }
        // A service without replicas has no constraints.
        if let Some(found) = zones.get(&service).map(BTreeMap::len).filter(|n| *n < rules.zones_min as usize)
        {
            return Err(ConstraintViolation::Zones { service: index, zones: found, min: rules.zones_min });
        }
        for cluster in clusters.get(&service).into_iter().flatten() {
            let is_missing =
                |needs: &&u32| !clusters.get(needs).is_some_and(|present_in| present_in.contains(cluster));
            if let Some(needs) = rules.needs.iter().find(is_missing) {
                return Err(ConstraintViolation::MissingDependency {
                    service,
                    needs: *needs,
                    cluster: *cluster,
                });
            }
        }
    }
    Ok(())
}

/// Checks the delay limits and returns the delay cost, pair by pair.
fn delays(problem: &Problem, after: &[u32]) -> Result<u64, ConstraintViolation> {
    let mut replicas_of = vec![Vec::new(); problem.services.len()];
    for (index, replica) in problem.replicas.iter().enumerate() {
        replicas_of[replica.service as usize].push(index);
    }
    let mut cost = 0;
    for channel in &problem.channels {
        for one in &replicas_of[channel.one as usize] {
            for other in &replicas_of[channel.other as usize] {
                let found = problem.delay(after[*one], after[*other]);
                if let Some(most) = channel.delay_max.filter(|most| found > *most) {
                    return Err(ConstraintViolation::Delay { one: *one, other: *other, found, most });
                }
                cost += u64::from(found) * u64::from(channel.weight);
                if let Some((soft_limit, excess_weight)) =
                    channel.soft_limit.filter(|(wanted, _)| found > *wanted)
                {
                    cost += u64::from(found - soft_limit) * u64::from(excess_weight);
                }
            }
        }
    }
    Ok(cost)
}

fn costs(problem: &Problem, before: &[u32], after: &[u32], used: &[Vec<u64>]) -> Costs {
    let mut costs = Costs::default();
    let mut counts = BTreeMap::<(u32, u32), u64>::new();
    // Each replica forms one pair with every replica of its service counted on that node before it.
    for (replica, node) in problem.replicas.iter().zip(after) {
        let others = counts.entry((*node, replica.service)).or_default();
        costs.together += *others * u64::from(problem.services[replica.service as usize].sharing_cost);
        *others += 1;
    }
    let awake: BTreeSet<usize> = after.iter().map(|node| *node as usize).collect();
    for (index, (node, used)) in problem.nodes.iter().zip(used).enumerate() {
        let cpu = used.first().copied().unwrap_or(0);
        let idle = if awake.contains(&index) { u64::from(node.idle) } else { 0 };
        costs.power += (idle + cpu * u64::from(node.draw)) * u64::from(problem.power_weight);
        costs.price += cpu * u64::from(node.price) * u64::from(problem.price_weight);
        for (kind, resource) in problem.resources.iter().enumerate() {
            costs.load += used[kind].saturating_sub(u64::from(node.safe[kind])) * u64::from(resource.weight);
        }
        let free = |kind: usize| u64::from(node.capacity[kind]).saturating_sub(used[kind]);
        for balance in &problem.balances {
            // For each free unit of `resource`, the node should have `target` free units of `other`.
            let shortfall =
                (u64::from(balance.target) * free(balance.resource)).saturating_sub(free(balance.other));
            costs.balance += shortfall * u64::from(balance.weight);
        }
    }
    let mut moved = BTreeMap::<u32, u64>::new();
    for ((replica, from), to) in problem.replicas.iter().zip(before).zip(after).filter(|((_, a), b)| a != b) {
        *moved.entry(replica.service).or_default() += 1;
        costs.replicas += u64::from(replica.move_cost) * u64::from(problem.replica_weight);
        costs.distance += u64::from(problem.distance(*from, *to)) * u64::from(problem.distance_weight);
    }
    costs.services = moved.values().max().copied().unwrap_or(0) * u64::from(problem.service_weight);
    costs
}
