//! `churn`: simulates a cluster over days and compares our placement with the policies of known schedulers.

use std::thread::ScopedJoinHandle;

use clap::Args;
use codeco_workloads::churn::{CODECO_VARIANTS, ChurnError, Outcome, outcomes};

use crate::bars::Bars;
use crate::report::{Report, Samples, confidence};

/// Extracts one placement quality metric from an outcome.
type Figure = fn(&Outcome) -> f64;

/// Options of `churn`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Number of simulations, each with its own seed.
    #[arg(long, default_value_t = 10)]
    seeds: u64,
    /// Simulated hours per run.
    #[arg(long, default_value_t = 48)]
    hours: u32,
    /// Search steps that CODECO spends on rebalancing per simulated hour; a step takes a few milliseconds.
    #[arg(long, default_value_t = 30)]
    looks: u32,
}

/// Runs all simulations, on all cores.
///
/// # Errors
/// If a simulation failed.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Box<dyn std::error::Error>> {
    let setting = format!("{} hours on 36 nodes", options.hours);
    let mut report = Report::new("churn", seed, u64::from(options.hours), &setting, bars);
    let seeds: Vec<u64> = (seed..seed + options.seeds.max(1)).collect();
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let simulate = |seeds: &[u64]| -> Result<Vec<Vec<Outcome>>, ChurnError> {
        seeds.iter().map(|seed| outcomes(*seed, options.hours, options.looks)).collect()
    };
    let runs = std::thread::scope(|scope| {
        let threads: Vec<_> = seeds
            .chunks(seeds.len().div_ceil(cores))
            .map(|seeds| scope.spawn(move || simulate(seeds)))
            .collect();
        threads.into_iter().map(ScopedJoinHandle::join).collect::<Result<Vec<_>, _>>()
    });
    // A run can fail in two ways: its thread panics, or it returns an error. The result is indexed by seed,
    // then by policy.
    let runs = runs.map_err(|_| "a simulation failed")?.into_iter().collect::<Result<Vec<_>, ChurnError>>();
    let runs: Vec<Vec<Outcome>> = runs.map_err(|failed| -> Box<dyn std::error::Error> { failed })?.concat();
    let samples = |policy_index: usize, metric, figure: Figure| Samples {
        case: runs[0][policy_index].name.to_owned(),
        metric,
        unit: "%",
        values: runs.iter().map(|outcomes| figure(&outcomes[policy_index])).collect(),
    };
    // Moves are reported only for our policy, which has index 0.
    report.add(&Samples { unit: "moves", ..samples(0, "moves in an hour", |outcome| outcome.moves) });
    // Each entry: the labels of three rows (samples, confidence interval, its upper end), and the function
    // that extracts the metric.
    let metrics: [(_, _, _, Figure); 2] = [
        (
            "objective above the best",
            "the same: mean, and highest with 95 % confidence",
            "objective above the best, highest likely",
            |outcome| outcome.regret,
        ),
        (
            "replicas badly served",
            "the same: mean, and highest with 95 % confidence",
            "replicas badly served, highest likely",
            |outcome| outcome.misses,
        ),
    ];
    for (metric, interval_label, upper_end_label, figure) in metrics {
        let by_policy: Vec<Samples> =
            (0..runs[0].len()).map(|policy_index| samples(policy_index, metric, figure)).collect();
        // Lower end, mean and upper end of the 95 % confidence interval.
        let interval_of = |samples: &Samples| {
            let (mean, error) = confidence(&samples.values);
            [mean - error, mean, mean + error]
        };
        for (policy_index, samples) in by_policy.iter().enumerate() {
            // The first policy is ours, and the reference for all others.
            if policy_index == 0 {
                report.add(samples);
            } else {
                report.compare(samples, &by_policy[0]);
            }
            let values = interval_of(samples).to_vec();
            report.add(&Samples { metric: interval_label, values, ..samples.clone() });
        }
        // The first `CODECO_VARIANTS` policies are ours, the rest are baselines. Compare the upper end of
        // each of our intervals with the lowest end of any baseline's. A ratio below one means that the
        // intervals do not overlap.
        let lowest_baseline = by_policy[CODECO_VARIANTS..]
            .iter()
            .map(|samples| interval_of(samples)[0])
            .fold(f64::INFINITY, f64::min)
            .max(0.0);
        for ours in &by_policy[..CODECO_VARIANTS] {
            let samples =
                Samples { metric: upper_end_label, values: vec![interval_of(ours)[2]], ..ours.clone() };
            report.against(&samples, "lowest likely of all others", lowest_baseline);
        }
    }
    Ok(report)
}
