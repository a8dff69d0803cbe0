//! Problems of any size that are built around a chosen («planted») placement of zero cost, which is therefore
//! optimal.
// All numbers are far below 2^32.
#![allow(clippy::cast_possible_truncation)]

use std::sync::Arc;

use codeco_solver::{Channel, Node, Problem, Replica, Resource, Service};
use fastrand::Rng;

use super::Case;

/// The kind of planted solution.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PlantedSolution {
    /// Replicas fill each node up to its safe capacity. Any cost means that a node is fuller than that.
    Packing,
    /// Services communicate only within their community, which fits in one cluster. Any cost means that two
    /// partners are in different clusters, or that a node is above its safe capacity.
    Communities,
}

/// Nodes per cluster.
const NODES_PER_CLUSTER: usize = 4;
/// The safe capacity of a node: the amount of each resource that can be used without cost.
const SAFE_CAPACITY: u32 = 1_000;

/// Returns a problem on `nodes` nodes that has a zero-cost solution, with the replicas scattered at random.
/// `load` is the percentage of each node's safe capacity that the solution uses.
#[must_use]
pub fn planted(kind: PlantedSolution, nodes: usize, load: u32, seed: u64) -> Case {
    // The constant spells `planted`; it keeps these random numbers apart from others of the same seed.
    let mut rng = Rng::with_seed(seed ^ 0x706c_616e_7465_6400);
    let resource = Resource { transient: false, weight: 1 };
    let mut problem = Problem { resources: vec![resource; 2], ..Problem::default() };
    for node in 0..nodes {
        problem.nodes.push(Node {
            cluster: (node / NODES_PER_CLUSTER) as u32,
            zone: node as u32,
            // Extra capacity, so that the search can pass through overfull states.
            capacity: vec![SAFE_CAPACITY * 3 / 2; 2],
            safe: vec![SAFE_CAPACITY; 2],
            ..Node::default()
        });
    }
    // The planted solution: the node of each replica. Each node's load is split into replicas, separately for
    // both resources.
    let mut solution = Vec::new();
    for node in 0..nodes {
        let parts = 4 + rng.usize(..5);
        let split_load = |rng: &mut Rng| split(SAFE_CAPACITY * load / 100, parts, rng);
        for (one, other) in split_load(&mut rng).into_iter().zip(split_load(&mut rng)) {
            let service = problem.services.len() as u32;
            problem.services.push(Service { siblings_max: 1, ..Service::default() });
            let demand = vec![one, other];
            problem.replicas.push(Replica { service, demand, move_cost: 0, pinned: false });
            solution.push(node as u32);
        }
    }
    if kind == PlantedSolution::Communities {
        add_channels(&mut problem, &solution, &mut rng);
        let cluster = |index: usize| index / NODES_PER_CLUSTER;
        // The delay is 0 within a cluster, and 100 between clusters.
        problem.delays = (0..nodes * nodes)
            .map(|index| u32::from(cluster(index / nodes) != cluster(index % nodes)) * 100)
            .collect();
    }
    let before = scatter(&problem, &mut rng).unwrap_or(solution);
    Case { problem: Arc::new(problem), before }
}

/// Adds channels from each service to up to two earlier services in its cluster.
fn add_channels(problem: &mut Problem, solution: &[u32], rng: &mut Rng) {
    // Each service has one replica, so `solution` is also indexed by service.
    let cluster = |service: usize| solution[service] as usize / NODES_PER_CLUSTER;
    for service in 0..solution.len() {
        let first = (0..service).find(|other| cluster(*other) == cluster(service)).unwrap_or(service);
        let mut others: Vec<usize> = (first..service).collect();
        rng.shuffle(&mut others);
        for other in others.into_iter().take(2) {
            let (one, other) = (other as u32, service as u32);
            problem.channels.push(Channel {
                one,
                other,
                delay_max: None,
                weight: rng.u32(1..4),
                soft_limit: None,
            });
        }
    }
}

/// Splits an amount into random parts.
fn split(amount: u32, parts: usize, rng: &mut Rng) -> Vec<u32> {
    let mut ends: Vec<u32> = (1..parts).map(|_| rng.u32(1..amount)).collect();
    ends.extend([0, amount]);
    ends.sort_unstable();
    ends.windows(2).map(|ends| ends[1] - ends[0]).collect()
}

/// Puts every replica on a random node with room. Returns `None` if some replica finds none.
fn scatter(problem: &Problem, rng: &mut Rng) -> Option<Vec<u32>> {
    let mut free: Vec<Vec<u32>> = problem.nodes.iter().map(|node| node.capacity.clone()).collect();
    let place = |replica: &Replica| {
        let fits =
            |node: &usize| free[*node].iter().zip(&replica.demand).all(|(free, demand)| free >= demand);
        let candidates: Vec<usize> = (0..free.len()).filter(fits).collect();
        let node = *candidates.get(rng.usize(..candidates.len().max(1)))?;
        free[node].iter_mut().zip(&replica.demand).for_each(|(free, demand)| *free -= demand);
        Some(node as u32)
    };
    problem.replicas.iter().map(place).collect()
}
