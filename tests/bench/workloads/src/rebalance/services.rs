//! Generates the workload of a fleet: applications of a few services each.
// All numbers are positive and far below 2^32.
#![allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]

use std::collections::BTreeSet;

use codeco_solver::{Problem, Replica, Service};
use fastrand::Rng;

use super::scheduler::{Scheduler, ServiceTemplate};
use super::{MEMORY_PER_CPU, REQUESTED_SHARE};

/// A service has at most `REPLICAS_MAX` replicas, and at most one per `NODES_PER_REPLICA_MIN` nodes, because
/// no two of them share a node.
const REPLICAS_MAX: usize = 200;
const NODES_PER_REPLICA_MIN: usize = 4;
/// Maximum services per application.
const SERVICES_MAX: usize = 6;
/// Maximum number of zones that a service is required to span.
const ZONES_MAX: usize = 3;
/// One service in this many has become hot: its CPU requests have grown since it was placed.
const HOT_ONE_IN: usize = 8;

/// A service, with its replica counts before and after scaling.
struct ServicePlan {
    // CPU, memory and disk, in relative units.
    demand: [f64; 3],
    before: usize,
    after: usize,
    // The service that must run in the same cluster, if any.
    needs: Option<usize>,
}

/// Generates services and places them on a problem's nodes. Returns the completed problem and the node of
/// each replica.
pub(super) fn generate_and_place(
    mut problem: Problem,
    replicas: usize,
    rng: &mut Rng,
) -> (Problem, Vec<u32>) {
    let plans =
        generate_plans(replicas, REPLICAS_MAX.min(problem.nodes.len() / NODES_PER_REPLICA_MIN).max(1), rng);
    let capacity = |kind: usize| problem.nodes.iter().map(|node| f64::from(node.capacity[kind])).sum::<f64>();
    let requested = |kind: usize| plans.iter().map(|plan| plan.demand[kind] * plan.after as f64).sum::<f64>();
    // Scale the demands so that they add up to `REQUESTED_SHARE` of each resource.
    let scale: [f64; 3] =
        std::array::from_fn(|kind| REQUESTED_SHARE * capacity(kind) / requested(kind).max(1.0));
    let mut scheduler = Scheduler::new(&problem.nodes, rng);
    for plan in &plans {
        let demand = std::array::from_fn(|kind| ((plan.demand[kind] * scale[kind]) as u32).max(1));
        scheduler.add(ServiceTemplate { demand, needs: plan.needs }, plan.before);
    }
    for (service, plan) in plans.iter().enumerate() {
        scheduler.scale(service, plan.after);
    }
    for service in (0..plans.len()).step_by(HOT_ONE_IN) {
        scheduler.make_hot(service);
    }
    let placed = scheduler.into_placed();
    // The distinct zones or clusters in which a service runs.
    let locations = |service: usize, location_of: fn(&Problem, u32) -> u32| -> BTreeSet<u32> {
        placed[service].iter().map(|(node, _)| location_of(&problem, *node)).collect()
    };
    let zones = |service| locations(service, |problem, node| problem.nodes[node as usize].zone);
    let clusters = |service| locations(service, |problem, node| problem.nodes[node as usize].cluster);
    // Derive the rules from the placement, so that it satisfies them: a dependency that scaling has broken is
    // dropped.
    let rules = |(service, plan): (usize, &ServicePlan)| {
        let needs = plan.needs.filter(|needs| clusters(service).is_subset(&clusters(*needs)));
        Service {
            zones_min: to_u32(zones(service).len().min(ZONES_MAX)),
            needs: needs.into_iter().map(to_u32).collect(),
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
fn generate_plans(replicas: usize, replicas_max: usize, rng: &mut Rng) -> Vec<ServicePlan> {
    let mut plans: Vec<ServicePlan> = Vec::new();
    let mut left = replicas;
    while left > 0 {
        // Many services are small and few are large (Pareto distribution).
        let random_size = |rng: &mut Rng| ((1.0 / (1.0 - rng.f64())) as usize).min(replicas_max);
        let mut sizes: Vec<usize> = (0..rng.usize(1..=SERVICES_MAX)).map(|_| random_size(rng)).collect();
        sizes.sort_unstable_by(|a, b| b.cmp(a));
        let main_service = plans.len();
        for size in sizes {
            let after = size.min(left);
            if after == 0 {
                break;
            }
            left -= after;
            // One service in six has doubled since it was placed, and one in six has halved.
            let before = match rng.u32(..6) {
                0 => after.div_ceil(2),
                1 => after * 2,
                _ => after,
            };
            // Log-uniform demands in relative units; memory is a quarter to four times the usual amount for
            // the CPU.
            let cpu = 2_f64.powf(rng.f64() * 5.0);
            let memory = cpu * f64::from(MEMORY_PER_CPU) * 2_f64.powf(rng.f64() * 4.0 - 2.0);
            let needs = (plans.len() > main_service && rng.bool()).then_some(main_service);
            plans.push(ServicePlan {
                demand: [cpu, memory, 2_f64.powf(rng.f64() * 4.0)],
                before,
                after,
                needs,
            });
        }
    }
    plans
}

fn to_u32(value: usize) -> u32 {
    u32::try_from(value).unwrap_or(u32::MAX)
}
