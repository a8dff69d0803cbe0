//! A simple scheduler that places replicas one by one and never moves any.
// All numbers are positive and far below 2^32.
#![allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]

use std::collections::BTreeSet;

use codeco_solver::Node;
use fastrand::Rng;

use super::CPU;

/// Number of random nodes tried for a replica before all are scanned.
const SAMPLE_SIZE: usize = 10;
/// One node in this many is added only after all replicas are placed.
const NEW_NODE_INTERVAL: usize = 12;
/// The maximum factor by which a service's CPU requests grow when it becomes hot (busier than planned).
const HOT_FACTOR_MAX: f64 = 4.0;

/// The properties shared by all replicas of a service.
pub(super) struct ServiceTemplate {
    // The requests of each replica: CPU, memory and disk.
    pub(super) demand: [u32; 3],
    // The service that must run in the same cluster, if any.
    pub(super) needs: Option<usize>,
}

/// The node and requests of each replica, by service.
type Placed = Vec<Vec<(u32, [u32; 3])>>;

pub(super) struct Scheduler<'a> {
    nodes: &'a [Node],
    free: Vec<[u32; 3]>,
    templates: Vec<ServiceTemplate>,
    placed: Placed,
    rng: &'a mut Rng,
}

impl<'a> Scheduler<'a> {
    pub(super) fn new(nodes: &'a [Node], rng: &'a mut Rng) -> Self {
        let free = nodes.iter().map(|node| std::array::from_fn(|kind| node.capacity[kind])).collect();
        Self { nodes, free, templates: Vec::new(), placed: Vec::new(), rng }
    }

    pub(super) fn into_placed(self) -> Placed {
        self.placed
    }

    /// Adds a service.
    pub(super) fn add(&mut self, template: ServiceTemplate, replicas: usize) {
        self.templates.push(template);
        self.placed.push(Vec::new());
        self.scale(self.placed.len() - 1, replicas);
    }

    /// Adds or removes replicas until the service has the given number.
    pub(super) fn scale(&mut self, service: usize, replicas: usize) {
        while self.placed[service].len() > replicas {
            let index = self.rng.usize(..self.placed[service].len());
            let (node, demand) = self.placed[service].swap_remove(index);
            for (free, amount) in self.free[node as usize].iter_mut().zip(demand) {
                *free += amount;
            }
        }
        // A service with a dependency may use only the clusters in which the dependency runs.
        let mut clusters = self.templates[service].needs.map(|needs| {
            let dependency_replicas = self.placed[needs].iter();
            dependency_replicas.map(|(node, _)| self.nodes[*node as usize].cluster).collect::<BTreeSet<u32>>()
        });
        let mut demand = self.templates[service].demand;
        while self.placed[service].len() < replicas {
            let Some(node) = self.choose_node(service, &demand, clusters.as_ref()) else {
                // No node has room: drop the cluster constraint and halve the request.
                clusters = None;
                demand = demand.map(|amount| amount / 2);
                continue;
            };
            for (free, amount) in self.free[node].iter_mut().zip(demand) {
                *free -= amount;
            }
            self.placed[service].push((u32::try_from(node).unwrap_or(u32::MAX), demand));
        }
    }

    /// Raises the CPU requests of a service's replicas, as far as their nodes have room.
    pub(super) fn make_hot(&mut self, service: usize) {
        let factor = 1.0 + self.rng.f64() * (HOT_FACTOR_MAX - 1.0);
        for (node, demand) in &mut self.placed[service] {
            let free = &mut self.free[*node as usize][CPU];
            let increase = ((f64::from(demand[CPU]) * (factor - 1.0)) as u32).min(*free);
            (demand[CPU], *free) = (demand[CPU] + increase, *free - increase);
        }
    }

    /// Returns the least used feasible node of a random sample, or else of all nodes.
    fn choose_node(
        &mut self,
        service: usize,
        demand: &[u32; 3],
        clusters: Option<&BTreeSet<u32>>,
    ) -> Option<usize> {
        let used = |node: &usize| {
            let (free, node) = (&self.free[*node], &self.nodes[*node]);
            let shares = free
                .iter()
                .zip(&node.capacity)
                .map(|(free, capacity)| 1.0 - f64::from(*free) / f64::from(*capacity));
            shares.fold(0.0, f64::max)
        };
        // A node is feasible if it is not one of those added later, has room, is in an allowed cluster, and
        // runs no replica of this service yet.
        let is_feasible = |node: &usize| {
            !node.is_multiple_of(NEW_NODE_INTERVAL)
                && self.free[*node].iter().zip(demand).all(|(free, amount)| free >= amount)
                && clusters.is_none_or(|clusters| clusters.contains(&self.nodes[*node].cluster))
                && self.placed[service].iter().all(|(other, _)| *other as usize != *node)
        };
        let best = |nodes: &mut dyn Iterator<Item = usize>| {
            nodes.filter(is_feasible).min_by(|a, b| used(a).total_cmp(&used(b)))
        };
        let sampled: Vec<usize> = (0..SAMPLE_SIZE).map(|_| self.rng.usize(..self.nodes.len())).collect();
        best(&mut sampled.into_iter()).or_else(|| best(&mut (0..self.nodes.len())))
    }
}
