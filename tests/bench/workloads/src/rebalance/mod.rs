//! Generates fleets that have drifted. They were placed well once, replica by replica as a scheduler does.
//! Then services were scaled, some raised their requests, and nodes were added that are still empty.
//!
//! Only the fleet is generated here, from a seed. Finding a good placement is left to the search.

mod scheduler;
mod services;
mod sites;

use std::sync::Arc;

use codeco_solver::{Balance, Problem, Resource};
use fastrand::Rng;

/// Resource indices. CPU is in millicores, memory in MiB and disk in GiB.
const CPU: usize = 0;
const MEMORY: usize = 1;
const DISK: usize = 2;
/// MiB of memory per millicore.
const MEMORY_PER_CPU: u32 = 4;
/// Total requests as a share of total capacity.
const REQUESTED_SHARE: f64 = 0.65;
/// The share of a node that can be used without cost.
const SAFE_SHARE: f64 = 0.8;

/// A fleet and its placement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fleet {
    /// The replicas, nodes and rules.
    pub problem: Arc<Problem>,
    /// The node of each replica.
    pub placement: Vec<u32>,
}

/// Returns a fleet with the given numbers of replicas and nodes. Nodes are of different kinds, in zones
/// within clusters. The placement satisfies all rules.
#[must_use]
pub fn drifted(replicas: usize, nodes: usize, seed: u64) -> Fleet {
    let mut rng = Rng::with_seed(seed);
    let nodes = sites::nodes(nodes, &mut rng);
    let problem = Problem {
        distances: sites::distances(&nodes),
        nodes,
        // One core above the safe capacity costs as much as 4 GiB of memory. Disk is slow to free, and only
        // its hard capacity matters.
        resources: vec![
            Resource { transient: false, weight: 10 * MEMORY_PER_CPU },
            Resource { transient: false, weight: 10 },
            Resource { transient: true, weight: 0 },
        ],
        // A node should have `MEMORY_PER_CPU` of free memory for each free millicore.
        balances: vec![Balance { resource: CPU, other: MEMORY, target: MEMORY_PER_CPU, weight: 1 }],
        // The three weights price moves: per replica, for the service with the most moves, and by distance.
        replica_weight: 100,
        service_weight: 1_000,
        distance_weight: 100,
        ..Problem::default()
    };
    let (problem, placement) = services::generate_and_place(problem, replicas, &mut rng);
    Fleet { problem: Arc::new(problem), placement }
}

#[cfg(test)]
mod tests {
    use codeco_solver::check;

    use super::*;

    #[test]
    fn drifted_fleet_is_valid_and_deterministic() {
        for seed in 0..5 {
            // 1,000 replicas on 50 nodes.
            let fleet = drifted(1_000, 50, seed);
            assert_eq!(fleet.problem.replicas.len(), 1_000);
            let costs = check(&fleet.problem, &fleet.placement, &fleet.placement).unwrap();
            assert!(costs.load > 0, "{seed}: no node is above its safe capacity");
            assert_eq!(fleet, drifted(1_000, 50, seed));
        }
    }
}
