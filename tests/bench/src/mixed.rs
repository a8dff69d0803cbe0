//! `mixed`: gap to the optimal placement after a short search, on small fleets that use every term of the
//! objective.

use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use clap::Args;
use codeco_solver::check;
use codeco_workloads::mixed::{Case, PlantedSolution, case, optima, planted};
use codeco_workloads::reassignment::{Limits, solve};

use crate::bars::Bars;
use crate::report::{Report, Samples};

/// A planted problem is built around a known solution of cost zero. These constants give the number of such
/// problems per kind, their node count, and the nodes' load in percent.
const PLANTED_PROBLEMS: u64 = 40;
const PLANTED_NODES: usize = 8;
const PLANTED_LOAD: u32 = 90;

/// Options of `mixed`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Time for each problem, in milliseconds.
    #[arg(long, default_value_t = 100)]
    budget: u64,
    /// Searches per problem, each with its own seed.
    #[arg(long, default_value_t = 5)]
    seeds: u64,
}

/// Searches all cases on one core.
///
/// # Errors
/// If a case cannot be searched, or an answer breaks a rule.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Box<dyn std::error::Error>> {
    let setting = format!("one core, {} ms for each problem", options.budget);
    let mut report = Report::new("mixed", seed, optima().count() as u64, &setting, bars);
    // Returns the cost of the best placement found, as computed by the checker.
    let search = |case: &Case, seed: u64| -> Result<u64, Box<dyn std::error::Error>> {
        let deadline = Instant::now() + Duration::from_millis(options.budget);
        let limits = Limits { deadline, threads: 1, seed };
        let answer = solve(&case.problem, &case.before, limits, &AtomicBool::new(false))?;
        Ok(check(&case.problem, &case.before, &answer.assignment)?.total())
    };
    let seeds = seed..seed + options.seeds;
    let (mut means, mut worst) = (Vec::new(), Vec::new());
    // For each kind of planted problem, the percentage of missed optima per seed.
    let mut missed = vec![Vec::new(); 2];
    for seed in seeds {
        let mut gaps = Vec::new();
        // Each case is identified by its number, and has a known optimal cost.
        for (number, optimum) in optima() {
            #[allow(clippy::cast_precision_loss)]
            gaps.push((search(&case(number), seed)? as f64 / optimum as f64 - 1.0) * 100.0);
        }
        #[allow(clippy::cast_precision_loss)]
        means.push(gaps.iter().sum::<f64>() / gaps.len() as f64);
        worst.push(gaps.iter().copied().fold(0.0, f64::max));
        for (missed, kind) in missed.iter_mut().zip([PlantedSolution::Packing, PlantedSolution::Communities])
        {
            let mut misses = 0.0;
            for number in 0..PLANTED_PROBLEMS {
                let case = planted(kind, PLANTED_NODES, PLANTED_LOAD, number);
                // The planted solution costs zero, so any higher cost is a miss.
                misses += f64::from(u8::from(search(&case, seed)? > 0));
            }
            #[allow(clippy::cast_precision_loss)]
            missed.push(misses / PLANTED_PROBLEMS as f64 * 100.0);
        }
    }
    let samples = |case: &str, metric, values| Samples { case: case.into(), metric, unit: "%", values };
    report.against(&samples("all terms", "gap to the optimum, mean", means), "allowed: 1 %", 1.0);
    report.against(&samples("all terms", "gap to the optimum, worst", worst), "allowed: 5 %", 5.0);
    for (case, values) in ["planted packing", "planted communities"].into_iter().zip(missed) {
        report.against(&samples(case, "optimum missed", values), "allowed: 5 %", 5.0);
    }
    Ok(report)
}
