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
    let played = std::thread::scope(|scope| {
        let threads: Vec<_> = seeds
            .chunks(seeds.len().div_ceil(cores))
            .map(|seeds| scope.spawn(move || simulate(seeds)))
            .collect();
        threads.into_iter().map(ScopedJoinHandle::join).collect::<Result<Vec<_>, _>>()
    });
    let played =
        played.map_err(|_| "a simulation failed")?.into_iter().collect::<Result<Vec<_>, ChurnError>>();
    let played: Vec<Vec<Outcome>> =
        played.map_err(|failed| -> Box<dyn std::error::Error> { failed })?.concat();
    let samples = |at: usize, metric, of: Figure| Samples {
        case: played[0][at].name.to_owned(),
        metric,
        unit: "%",
        values: played.iter().map(|outcomes| of(&outcomes[at])).collect(),
    };
    report.add(&Samples { unit: "moves", ..samples(0, "moves in an hour", |outcome| outcome.moves) });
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
    for (metric, likely, highest, of) in metrics {
        let all: Vec<Samples> = (0..played[0].len()).map(|at| samples(at, metric, of)).collect();
        let likely_of = |samples: &Samples| {
            let (mean, error) = confidence(&samples.values);
            [mean - error, mean, mean + error]
        };
        for (at, samples) in all.iter().enumerate() {
            if at == 0 {
                report.add(samples);
            } else {
                report.compare(samples, &all[0]);
            }
            let values = likely_of(samples).to_vec();
            report.add(&Samples { metric: likely, values, ..samples.clone() });
        }
        // A ratio below one means that the confidence intervals do not overlap.
        let others = all[CODECO_VARIANTS..]
            .iter()
            .map(|samples| likely_of(samples)[0])
            .fold(f64::INFINITY, f64::min)
            .max(0.0);
        for ours in &all[..CODECO_VARIANTS] {
            let samples = Samples { metric: highest, values: vec![likely_of(ours)[2]], ..ours.clone() };
            report.against(&samples, "lowest likely of all others", others);
        }
    }
    Ok(report)
}
