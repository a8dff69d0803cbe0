//! Measures repair after node loss: the time to place the lost replicas again, and the cost relative to a
//! full search.

use std::sync::Arc;

use codeco_solver::{Problem, check, repair};
use codeco_workloads::rebalance::Fleet;
use fastrand::Rng;

use super::{Error, Options, now, run_search};
use crate::report::{Report, Samples};

/// Adds the node loss rows to the report, with one sample per fleet.
#[allow(clippy::cast_precision_loss)]
pub(super) fn add(report: &mut Report, fleets: &[Fleet], options: &Options, seed: u64) -> Result<(), Error> {
    let mut rows: [Vec<f64>; 5] = Default::default();
    for (fleet, seed) in fleets.iter().zip(seed..) {
        let mut rng = Rng::with_seed(seed);
        let (mut times, mut left, mut others) = (Vec::new(), 0, 0);
        let mut first = None;
        for _ in 0..options.losses {
            let lost = pick_lost_nodes(fleet, options.lost, &mut rng);
            let began = now();
            let moves = repair(&fleet.problem, &fleet.placement, &lost);
            times.push((now() - began).as_secs_f64() * 1e3);
            let mut placement = fleet.placement.clone();
            for step in &moves {
                placement[step.replica as usize] = step.to;
                others += usize::from(!lost.contains(&step.from));
            }
            check(&fleet.problem, &fleet.placement, &placement)?;
            left += placement.iter().filter(|node| lost.contains(node)).count();
            first.get_or_insert((lost, placement));
        }
        times.sort_by(f64::total_cmp);
        let at = |percent: usize| times[(times.len() * percent / 100).min(times.len() - 1)];
        rows[0].push(at(50));
        rows[1].push(at(99));
        rows[2].push(left as f64 / f64::from(options.losses));
        rows[3].push(others as f64 / f64::from(options.losses));
        if let Some((lost, placement)) = first {
            let without = Fleet { problem: without(&fleet.problem, &lost), placement };
            let full = run_search(&without, options.full, seed)?;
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
    let mut runs = vec![0; fleet.problem.nodes.len()];
    for node in &fleet.placement {
        runs[*node as usize] += 1;
    }
    let mut nodes: Vec<u32> = (0..).take(runs.len()).collect();
    rng.shuffle(&mut nodes);
    let mut all = 0;
    nodes.retain(|node| {
        let is_lost = all < replicas;
        all += if is_lost { runs[*node as usize] } else { 0 };
        is_lost
    });
    nodes
}

/// Returns the problem with the capacity of the lost nodes set to zero.
fn without(problem: &Problem, lost: &[u32]) -> Arc<Problem> {
    let mut problem = problem.clone();
    for node in lost {
        let node = &mut problem.nodes[*node as usize];
        (node.capacity, node.safe) = (vec![0; node.capacity.len()], vec![0; node.safe.len()]);
    }
    Arc::new(problem)
}
