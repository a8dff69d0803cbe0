//! Measures repair after node loss: the time to place the lost replicas again, and the cost relative to a
//! full search.

use std::sync::Arc;

use codeco_solver::{Problem, check, repair};
use codeco_workloads::rebalance::Fleet;
use fastrand::Rng;

use super::{Error, Options, run_search, thread_cpu_time};
use crate::report::{Report, Samples};

/// Adds the node loss rows to the report, with one sample per fleet.
#[allow(clippy::cast_precision_loss)]
pub(super) fn add_rows(
    report: &mut Report,
    fleets: &[Fleet],
    options: &Options,
    seed: u64,
) -> Result<(), Error> {
    // The five rows: median and 99th percentile of the repair time, replicas left unplaced, other replicas
    // moved, and cost above a full search's.
    let mut rows: [Vec<f64>; 5] = Default::default();
    for (fleet, seed) in fleets.iter().zip(seed..) {
        let mut rng = Rng::with_seed(seed);
        let (mut times, mut unplaced, mut others_moved) = (Vec::new(), 0, 0);
        // Only the first repair is compared with a full search.
        let mut first_repair = None;
        for _ in 0..options.losses {
            let lost = pick_lost_nodes(fleet, options.lost, &mut rng);
            let began = thread_cpu_time();
            let moves = repair(&fleet.problem, &fleet.placement, &lost);
            times.push((thread_cpu_time() - began).as_secs_f64() * 1e3);
            let mut placement = fleet.placement.clone();
            for step in &moves {
                placement[step.replica as usize] = step.to;
                others_moved += usize::from(!lost.contains(&step.from));
            }
            check(&fleet.problem, &fleet.placement, &placement)?;
            unplaced += placement.iter().filter(|node| lost.contains(node)).count();
            first_repair.get_or_insert((lost, placement));
        }
        times.sort_by(f64::total_cmp);
        let percentile = |percent: usize| times[(times.len() * percent / 100).min(times.len() - 1)];
        rows[0].push(percentile(50));
        rows[1].push(percentile(99));
        rows[2].push(unplaced as f64 / f64::from(options.losses));
        rows[3].push(others_moved as f64 / f64::from(options.losses));
        if let Some((lost, placement)) = first_repair {
            let repaired = Fleet { problem: without_nodes(&fleet.problem, &lost), placement };
            let full = run_search(&repaired, options.full, seed)?;
            rows[4].push(100.0 * (full.before as f64 / full.best as f64 - 1.0));
        }
    }
    let names = [
        ("time to place them again, p50", "ms"),
        ("time to place them again, p99", "ms"),
        ("of them, left without a place", ""),
        ("others that had to move", ""),
        ("cost above a full search's", "%"),
    ];
    for ((metric, unit), values) in names.into_iter().zip(rows) {
        let samples = Samples { case: format!("{} replicas lost", options.lost), metric, unit, values };
        if unit == "ms" {
            report.against(&samples, "allowed: 100 ms", 100.0);
        } else {
            report.add(&samples);
        }
    }
    Ok(())
}

/// Picks random nodes that together run at least `replicas` replicas.
fn pick_lost_nodes(fleet: &Fleet, replicas: usize, rng: &mut Rng) -> Vec<u32> {
    let mut replicas_by_node = vec![0; fleet.problem.nodes.len()];
    for node in &fleet.placement {
        replicas_by_node[*node as usize] += 1;
    }
    let mut nodes: Vec<u32> = (0..).take(replicas_by_node.len()).collect();
    rng.shuffle(&mut nodes);
    let mut lost_replicas = 0;
    // Keep the first of the shuffled nodes, until they run enough replicas.
    nodes.retain(|node| {
        let is_lost = lost_replicas < replicas;
        lost_replicas += if is_lost { replicas_by_node[*node as usize] } else { 0 };
        is_lost
    });
    nodes
}

/// Returns the problem with the capacity of the lost nodes set to zero.
fn without_nodes(problem: &Problem, lost: &[u32]) -> Arc<Problem> {
    let mut problem = problem.clone();
    for node in lost {
        let node = &mut problem.nodes[*node as usize];
        // The field `safe` is the load up to which a node incurs no load cost.
        (node.capacity, node.safe) = (vec![0; node.capacity.len()], vec![0; node.safe.len()]);
    }
    Arc::new(problem)
}
