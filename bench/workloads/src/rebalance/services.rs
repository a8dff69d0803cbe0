//! Generates the workload of a fleet: applications of a few services each.
// All numbers are positive and far below 2^32.
#![allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]

use std::collections::BTreeSet;

use codeco_solver::{Problem, Replica, Service};
use fastrand::Rng;

use super::scheduler::{Scheduler, ServiceTemplate};
use super::{FILL, MEMORY_PER_CPU};

/// Limits on the replicas of a service, no two of which share a node: an absolute maximum, and at most one
/// per `NODES` nodes.
const REPLICAS: usize = 200;
const NODES: usize = 4;
/// Maximum services per application.
const SERVICES: usize = 6;
/// Maximum number of zones that a service is required to span.
const ZONES: usize = 3;
/// One service in this many has become hot.
const HOT: usize = 8;

/// A service, with its replica counts before and after scaling.
struct Plan {
    demand: [f64; 3],
    before: usize,
    after: usize,
    needs: Option<usize>,
}

/// Generates services and places them on a problem's nodes. Returns the completed problem and the node of
/// each replica.
pub(super) fn placed(mut problem: Problem, replicas: usize, rng: &mut Rng) -> (Problem, Vec<u32>) {
    let plans = plans(replicas, REPLICAS.min(problem.nodes.len() / NODES).max(1), rng);
    let has = |kind: usize| problem.nodes.iter().map(|node| f64::from(node.capacity[kind])).sum::<f64>();
    let asked = |kind: usize| plans.iter().map(|plan| plan.demand[kind] * plan.after as f64).sum::<f64>();
    let scale: [f64; 3] = std::array::from_fn(|kind| FILL * has(kind) / asked(kind).max(1.0));
    let mut scheduler = Scheduler::new(&problem.nodes, rng);
    for plan in &plans {
        let demand = std::array::from_fn(|kind| ((plan.demand[kind] * scale[kind]) as u32).max(1));
        scheduler.add(ServiceTemplate { demand, needs: plan.needs }, plan.before);
    }
    for (service, plan) in plans.iter().enumerate() {
        scheduler.scale(service, plan.after);
    }
    for service in (0..plans.len()).step_by(HOT) {
        scheduler.heat(service);
    }
    let placed = scheduler.placed();
    let places = |service: usize, place: fn(&Problem, u32) -> u32| -> BTreeSet<u32> {
        placed[service].iter().map(|(node, _)| place(&problem, *node)).collect()
    };
    let zones = |service| places(service, |problem, node| problem.nodes[node as usize].zone);
    let clusters = |service| places(service, |problem, node| problem.nodes[node as usize].cluster);
    // Drop the rules that scaling has broken.
    let rules = |(service, plan): (usize, &Plan)| {
        let needs = plan.needs.filter(|needs| clusters(service).is_subset(&clusters(*needs)));
        Service {
            zones_min: number(zones(service).len().min(ZONES)),
            needs: needs.into_iter().map(number).collect(),
            ..Service::default()
        }
    };
    problem.services = plans.iter().enumerate().map(rules).collect();
    let mut placement = Vec::with_capacity(replicas);
    for (service, replicas) in (0..).zip(&placed) {
        for (node, demand) in replicas {
            // A move copies images and data, so its cost is the replica's disk request.
            problem.replicas.push(Replica {
                service,
                demand: demand.to_vec(),
                move_cost: demand[super::DISK],
                pinned: false,
            });
            placement.push(*node);
        }
    }
    (problem, placement)
}

/// Generates applications. The largest service of each comes first, because the others may depend on it.
fn plans(replicas: usize, most: usize, rng: &mut Rng) -> Vec<Plan> {
    let mut plans: Vec<Plan> = Vec::new();
    let mut left = replicas;
    while left > 0 {
        // Many services are small and few are large (Pareto distribution).
        let one = |rng: &mut Rng| ((1.0 / (1.0 - rng.f64())) as usize).min(most);
        let mut sizes: Vec<usize> = (0..rng.usize(1..=SERVICES)).map(|_| one(rng)).collect();
        sizes.sort_unstable_by(|a, b| b.cmp(a));
        let first = plans.len();
        for size in sizes {
            let after = size.min(left);
            if after == 0 {
                break;
            }
            left -= after;
            let before = match rng.u32(..6) {
                0 => after.div_ceil(2),
                1 => after * 2,
                _ => after,
            };
            let cpu = 2_f64.powf(rng.f64() * 5.0);
            let memory = cpu * f64::from(MEMORY_PER_CPU) * 2_f64.powf(rng.f64() * 4.0 - 2.0);
            let needs = (plans.len() > first && rng.bool()).then_some(first);
            plans.push(Plan { demand: [cpu, memory, 2_f64.powf(rng.f64() * 4.0)], before, after, needs });
        }
    }
    plans
}

fn number(of: usize) -> u32 {
    u32::try_from(of).unwrap_or(u32::MAX)
}
