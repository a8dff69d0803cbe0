//! Costs and constraints between pairs of replicas: channel delays, and replicas of one service on the same
//! node.

use super::problem::Problem;
use super::tables::Tables;

/// The far end of a channel, with the channel's weight and delay limits.
#[derive(Clone, Copy)]
struct End {
    service: u32,
    weight: u32,
    delay_max: u32,
    /// A delay threshold, and the extra cost per unit of delay above it.
    soft_limit: (u32, u32),
}

impl End {
    #[inline(always)]
    fn cost(&self, delay: u32) -> u64 {
        let late = u64::from(delay.saturating_sub(self.soft_limit.0)) * u64::from(self.soft_limit.1);
        u64::from(delay) * u64::from(self.weight) + late
    }
}

/// Lookup tables for the pairwise costs and constraints of a problem.
pub(super) struct PairwiseTerms {
    /// The channel ends of each service.
    ends: Vec<Vec<End>>,
    // For each service, the cost per pair of its replicas on one node.
    together: Vec<u32>,
    // For each service, the maximum number of its other replicas that may share a node with one.
    beside_max: Vec<u32>,
    // For each service and node, true if the service is not allowed there; empty if it is allowed everywhere.
    barred: Vec<Vec<bool>>,
    delays: Vec<u32>,
    nodes: usize,
    /// True if there is any pairwise cost; most packing problems have none.
    pub(super) has_costs: bool,
    /// True if any constraint can keep a service off a node.
    pub(super) has_constraints: bool,
}

impl PairwiseTerms {
    pub(super) fn new(problem: &Problem) -> Self {
        let mut ends = vec![Vec::new(); problem.services.len()];
        for channel in &problem.channels {
            for (here, there) in [(channel.one, channel.other), (channel.other, channel.one)] {
                let delay_max = channel.delay_max.unwrap_or(u32::MAX);
                let late = channel.soft_limit.unwrap_or_default();
                ends[here as usize].push(End {
                    service: there,
                    weight: channel.weight,
                    delay_max,
                    soft_limit: late,
                });
            }
        }
        let services = &problem.services;
        Self {
            has_costs: !problem.channels.is_empty()
                || services.iter().any(|service| service.sharing_cost > 0),
            has_constraints: problem.channels.iter().any(|channel| channel.delay_max.is_some())
                || services.iter().any(|service| !service.nodes.is_empty()),
            ends,
            together: services.iter().map(|service| service.sharing_cost).collect(),
            beside_max: services.iter().map(|service| service.siblings_max).collect(),
            barred: services
                .iter()
                .map(|service| service.nodes.iter().map(|allowed| !allowed).collect())
                .collect(),
            delays: if problem.delays.is_empty() && !problem.channels.is_empty() {
                vec![0; problem.nodes.len().pow(2)]
            } else {
                problem.delays.clone()
            },
            nodes: problem.nodes.len(),
        }
    }

    #[inline(always)]
    fn delay(&self, one: usize, other: usize) -> u32 {
        self.delays[one * self.nodes + other]
    }

    /// Returns a replica's pairwise cost on `node`, with all other replicas where they are.
    pub(super) fn cost<const W: usize>(
        &self,
        tables: &Tables<W>,
        placement: &[u32],
        replica: usize,
        node: usize,
    ) -> i64 {
        let service = tables.replicas[replica].service as usize;
        let mut cost = 0;
        for end in &self.ends[service] {
            // The members of a service are the numbers of its replicas.
            let others = tables.members(end.service);
            cost += others.map(|other| end.cost(self.delay(node, placement[other] as usize))).sum::<u64>();
        }
        if self.together[service] > 0 {
            let on_node = placement[tables.members(tables.replicas[replica].service)]
                .iter()
                .filter(|other| **other as usize == node)
                .count();
            let others = on_node - usize::from(placement[replica] as usize == node);
            cost += others as u64 * u64::from(self.together[service]);
        }
        cost.cast_signed()
    }

    /// Returns the correction for a swap whose two moves were each costed as if the other replica stayed.
    /// Each pair is a replica and its current node.
    pub(super) fn swap_correction<const W: usize>(
        &self,
        tables: &Tables<W>,
        (one, here): (usize, usize),
        (other, there): (usize, usize),
    ) -> i64 {
        let (service, other_service) = (tables.replicas[one].service, tables.replicas[other].service);
        // Each move counted the other replica as a new neighbour, but it has left.
        if service == other_service {
            return -2 * i64::from(self.together[service as usize]);
        }
        let ends = self.ends[service as usize].iter().filter(|end| end.service == other_service);
        // Each move saw a delay of zero to the other replica, but they stay as far apart as before.
        2 * ends.map(|end| end.cost(self.delay(here, there)).cast_signed()).sum::<i64>()
    }

    /// Returns `true` if the service is not allowed on the node.
    #[inline(always)]
    pub(super) fn is_barred(&self, service: u32, node: usize) -> bool {
        self.barred[service as usize].get(node) == Some(&true)
    }

    /// Returns the maximum number of other replicas of the service that may share a node with one.
    #[inline(always)]
    pub(super) fn beside_max(&self, service: u32) -> u32 {
        self.beside_max[service as usize]
    }

    /// Returns `true` if a replica of `service` on `node` would meet all its channels' delay limits.
    #[inline(always)]
    pub(super) fn is_near<const W: usize>(
        &self,
        tables: &Tables<W>,
        placement: &[u32],
        service: u32,
        node: usize,
    ) -> bool {
        self.ends[service as usize].iter().all(|end| {
            end.delay_max == u32::MAX
                || tables
                    .members(end.service)
                    .all(|other| self.delay(node, placement[other] as usize) <= end.delay_max)
        })
    }
}
