//! Fleets that have drifted: placed well once, as a scheduler does, replica by replica; then services were scaled, some
//! asked for more than before, and nodes were added, which are still empty.
//!
//! Only the kind of a fleet is made up here, from a seed; what a good placement is, the search must find.

mod scheduler;
mod services;
mod sites;

use std::sync::Arc;

use codeco_solver::{Balance, Problem, Resource};
use fastrand::Rng;

/// Processor in thousandths of a core, memory in MiB, disk in GiB.
const CPU: usize = 0;
const MEMORY: usize = 1;
const DISK: usize = 2;
/// Memory that goes with a thousandth of a core.
const MEMORY_PER_CPU: u32 = 4;
/// What all replicas ask for, of what all nodes have.
const FILL: f64 = 0.65;
/// What may be used of a node without cost.
const SAFE: f64 = 0.8;

/// A fleet, and where its replicas are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fleet {
    /// What is to be placed, and where.
    pub problem: Arc<Problem>,
    /// The node of each replica.
    pub placement: Vec<u32>,
}

/// A fleet with as many replicas and nodes, of different kinds, in zones of clusters. It keeps all rules.
#[must_use]
pub fn drifted(replicas: usize, nodes: usize, seed: u64) -> Fleet {
    let mut rng = Rng::with_seed(seed);
    let nodes = sites::nodes(nodes, &mut rng);
    let problem = Problem {
        distances: sites::distances(&nodes),
        nodes,
        // A core above what is safe costs as much as 4 GiB of memory do. Disks are slow to be emptied, and only full or not.
        resources: vec![
            Resource { transient: false, weight: 10 * MEMORY_PER_CPU },
            Resource { transient: false, weight: 10 },
            Resource { transient: true, weight: 0 },
        ],
        balances: vec![Balance { of: CPU, other: MEMORY, target: MEMORY_PER_CPU, weight: 1 }],
        replica_weight: 100,
        service_weight: 1_000,
        distance_weight: 100,
        ..Problem::default()
    };
    let (problem, placement) = services::placed(problem, replicas, &mut rng);
    Fleet { problem: Arc::new(problem), placement }
}

#[cfg(test)]
mod tests {
    use codeco_solver::check;

    use super::*;

    #[test]
    fn fleet_keeps_all_rules_and_is_the_same_by_seed() {
        for seed in 0..5 {
            let fleet = drifted(1_000, 50, seed);
            assert_eq!(fleet.problem.replicas.len(), 1_000);
            let costs = check(&fleet.problem, &fleet.placement, &fleet.placement).unwrap();
            assert!(costs.load > 0, "{seed}: nothing is hot");
            assert_eq!(fleet, drifted(1_000, 50, seed));
        }
    }
}
