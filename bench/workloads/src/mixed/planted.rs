//! Problems of any size whose best placement was there first: it costs nothing, so no other can be better.
// All numbers are far below 2^32.
#![allow(clippy::cast_possible_truncation)]

use std::sync::Arc;

use codeco_solver::{Channel, Node, Problem, Replica, Resource, Service};
use fastrand::Rng;

use super::Case;

/// What was planted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Planted {
    /// Replicas that together fill each node up to what is safe: a cost means that a node is fuller.
    Packing,
    /// Services that talk to those of their own community only, which has a cluster's room: a cost means that two are in
    /// different clusters, or that a node is fuller than is safe.
    Communities,
}

/// Nodes of a cluster.
const CLUSTER: usize = 4;
/// What is safe on a node, of each resource.
const SAFE: u32 = 1_000;

/// A problem on `nodes` nodes that can be solved at no cost, with every replica somewhere else. `load` is the share, in per
/// cent, of what is safe that replicas take on each node.
#[must_use]
pub fn planted(kind: Planted, nodes: usize, load: u32, seed: u64) -> Case {
    let mut rng = Rng::with_seed(seed ^ 0x706c_616e_7465_6400);
    let resource = Resource { transient: false, weight: 1 };
    let mut problem = Problem { resources: vec![resource; 2], ..Problem::default() };
    for node in 0..nodes {
        problem.nodes.push(Node {
            cluster: (node / CLUSTER) as u32,
            zone: node as u32,
            // Room to pass through while searching.
            capacity: vec![SAFE * 3 / 2; 2],
            safe: vec![SAFE; 2],
            ..Node::default()
        });
    }
    let mut home = Vec::new();
    for node in 0..nodes {
        let parts = 4 + rng.usize(..5);
        let of = |rng: &mut Rng| cut(SAFE * load / 100, parts, rng);
        for (one, other) in of(&mut rng).into_iter().zip(of(&mut rng)) {
            let service = problem.services.len() as u32;
            problem.services.push(Service { beside_max: 1, ..Service::default() });
            let demand = vec![one, other];
            problem.replicas.push(Replica { service, demand, move_cost: 0, pinned: false });
            home.push(node as u32);
        }
    }
    if kind == Planted::Communities {
        talk(&mut problem, &home, &mut rng);
        let cluster = |at: usize| at / CLUSTER;
        problem.delays = (0..nodes * nodes)
            .map(|at| u32::from(cluster(at / nodes) != cluster(at % nodes)) * 100)
            .collect();
    }
    let before = scatter(&problem, &mut rng).unwrap_or(home);
    Case { problem: Arc::new(problem), before }
}

/// Each service talks to one or two of those before it in its cluster.
fn talk(problem: &mut Problem, home: &[u32], rng: &mut Rng) {
    let cluster = |service: usize| home[service] as usize / CLUSTER;
    for service in 0..home.len() {
        let first = (0..service).find(|other| cluster(*other) == cluster(service)).unwrap_or(service);
        let mut others: Vec<usize> = (first..service).collect();
        rng.shuffle(&mut others);
        for other in others.into_iter().take(2) {
            let (one, other) = (other as u32, service as u32);
            problem.channels.push(Channel { one, other, delay_max: None, weight: rng.u32(1..4), late: None });
        }
    }
}

/// Cuts an amount into parts, none of them empty.
fn cut(amount: u32, parts: usize, rng: &mut Rng) -> Vec<u32> {
    let mut ends: Vec<u32> = (1..parts).map(|_| rng.u32(1..amount)).collect();
    ends.extend([0, amount]);
    ends.sort_unstable();
    ends.windows(2).map(|ends| ends[1] - ends[0]).collect()
}

/// Every replica on any node that has room, or `None` if some found none.
fn scatter(problem: &Problem, rng: &mut Rng) -> Option<Vec<u32>> {
    let mut free: Vec<Vec<u32>> = problem.nodes.iter().map(|node| node.capacity.clone()).collect();
    let place = |replica: &Replica| {
        let fits = |node: &usize| free[*node].iter().zip(&replica.demand).all(|(free, asks)| free >= asks);
        let room: Vec<usize> = (0..free.len()).filter(fits).collect();
        let node = *room.get(rng.usize(..room.len().max(1)))?;
        free[node].iter_mut().zip(&replica.demand).for_each(|(free, asks)| *free -= asks);
        Some(node as u32)
    };
    problem.replicas.iter().map(place).collect()
}
