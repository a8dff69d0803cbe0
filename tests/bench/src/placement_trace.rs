//! `placement-trace`: the pods of a real GPU cluster, placed one by one by a lead's score and by those of known
//! schedulers.
//!
//! The traces are Alibaba's `cluster-trace-gpu-v2023`, read from the folder in `CODECO_DATA` (not in this
//! repository). They are replayed as in Weng et al., «Beware of Fragmentation», USENIX ATC 2023: pods arrive
//! in random order until they request more GPUs than exist, and never finish. Each policy gets the same pods.
//! That paper's policy, fragmentation gradient descent (FGD), knows the mix of pods in advance; ours does
//! not.

use std::path::PathBuf;

use codeco_workloads::policies::{
    BestFit, DotProduct, Fgd, KubeScheduler, Lead, Mix, Nomad, Policy, Scorer, Sparrow, TwoChoices,
};
use codeco_workloads::traces::{Trace, TraceStats, arrivals, read, run_trace};

use crate::bars::Bars;
use crate::public_data::data_folder;
use crate::report::{Report, Samples};

/// Load levels at which metrics are sampled: requested GPUs, in per cent of all GPUs.
const LOADS: [u64; 4] = [50, 90, 100, 130];
/// Pods per job under the Sparrow policy.
const SPARROW_TASKS: usize = 10;

/// Options of `placement-trace`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Folder of public data, with `traces/openb_node_list_all_node.csv` and `traces/openb_pod_list_….csv`.
    #[arg(long, env = "CODECO_DATA")]
    data: Option<PathBuf>,
    /// Pod lists to replay.
    #[arg(long, value_delimiter = ',', default_values_t = ["default".to_owned(), "cpu100".to_owned()])]
    traces: Vec<String>,
    /// Random arrival orders per trace.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=100))]
    rounds: u64,
}

/// Returns all compared policies; the first is ours. A `released` policy follows the code published with the
/// paper.
fn policies(trace: &Trace, seed: u64) -> Vec<Box<dyn Policy>> {
    vec![
        Box::new(Lead::new(codeco_protocol::messages::Profile::Balanced, &[])),
        Box::new(Fgd::released(Mix::of(&trace.pods))),
        Box::new(Fgd::new(Mix::of(&trace.pods))),
        Box::new(BestFit::released()),
        Box::new(BestFit::default()),
        Box::new(DotProduct::released()),
        Box::new(DotProduct::default()),
        Box::new(KubeScheduler::with_gpus(Scorer::MostAllocated, seed)),
        Box::new(KubeScheduler::new(Scorer::LeastAllocated, seed)),
        Box::new(KubeScheduler::with_gpus(Scorer::BalancedAllocation, seed)),
        Box::new(Nomad::service(seed)),
        Box::new(TwoChoices::new(seed)),
        Box::new(Sparrow::new(SPARROW_TASKS, seed)),
    ]
}

/// A metric's name, its unit, its index into [`LOADS`], and the function that computes it.
type Metric = (&'static str, &'static str, usize, fn(&TraceStats) -> f64);

/// Unplaced GPUs, in per cent of those requested.
fn unplaced_percent(figures: &TraceStats) -> f64 {
    100.0 * figures.unplaced as f64 / figures.asked.max(1) as f64
}

const METRICS: [Metric; 7] = [
    ("GPUs not placed, 90 % asked", "% of asked", 1, unplaced_percent),
    ("GPUs not placed, 100 % asked", "% of asked", 2, unplaced_percent),
    ("GPUs not placed, 130 % asked", "% of asked", 3, unplaced_percent),
    ("nodes in use, 50 % asked", "nodes", 0, |figures| f64::from(figures.nodes)),
    ("nodes in use, 90 % asked", "nodes", 1, |figures| f64::from(figures.nodes)),
    // A fragment is free GPU capacity that pods cannot use. It is counted in thousandths of a GPU.
    ("fragments, 50 % asked", "GPUs", 0, |figures| figures.fragment / 1e3),
    ("fragments, 100 % asked", "GPUs", 2, |figures| figures.fragment / 1e3),
];

/// Replays every trace under every policy.
///
/// # Errors
/// If a trace cannot be read.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Box<dyn std::error::Error>> {
    let data = data_folder(options.data.as_deref())?;
    let traces: Vec<(&String, Trace)> = options
        .traces
        .iter()
        .map(|name| read(data, name).map(|trace| (name, trace)))
        .collect::<Result<_, _>>()?;
    let pods = traces.first().map_or(0, |(_, trace)| trace.pods.len() as u64);
    let mut report = Report::new("placement-trace", seed, pods, "pods one by one, none ends", bars);
    for (name, trace) in &traces {
        // Each policy's name and its results, by round and then by load level.
        let mut by_policy: Vec<(&'static str, Vec<Vec<TraceStats>>)> = Vec::new();
        for seed in seed..seed + options.rounds {
            let pods = arrivals(trace, LOADS[LOADS.len() - 1], seed);
            for (index, mut policy) in policies(trace, seed).into_iter().enumerate() {
                if by_policy.len() <= index {
                    by_policy.push((policy.name(), Vec::new()));
                }
                by_policy[index].1.push(run_trace(trace, &pods, policy.as_mut(), &LOADS));
            }
        }
        for (metric, unit, load_index, figure) in METRICS {
            let samples = by_policy.iter().map(|(policy, rounds)| {
                let values = rounds.iter().filter_map(|round| round.get(load_index)).map(figure).collect();
                Samples { case: format!("{name}, {policy}"), metric, unit, values }
            });
            let samples: Vec<Samples> = samples.collect();
            let Some((ours, others)) = samples.split_first() else { continue };
            let best = best_per_round(others);
            // A ratio to zero is undefined.
            if best.values.iter().all(|value| *value > 0.0) {
                report.compare(ours, &best);
            } else {
                report.add(ours);
            }
            others.iter().for_each(|other| report.add(other));
        }
    }
    Ok(report)
}

/// Returns the lowest value among the other policies for each round.
fn best_per_round(others: &[Samples]) -> Samples {
    let rounds = others.first().map_or(0, |other| other.values.len());
    let lowest = |round: usize| others.iter().map(|other| other.values[round]).fold(f64::INFINITY, f64::min);
    let (metric, unit) = others.first().map_or(("", ""), |other| (other.metric, other.unit));
    Samples { case: "best of the others".into(), metric, unit, values: (0..rounds).map(lowest).collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_round_is_compared_with_the_best_of_that_round() {
        let samples =
            |values: &[f64]| Samples { case: String::new(), metric: "", unit: "", values: values.to_vec() };
        assert_eq!(best_per_round(&[samples(&[1.0, 5.0]), samples(&[2.0, 4.0])]).values, [1.0, 4.0]);
    }
}
