//! `reassignment`: compares our search with the winner of the ROADEF/EURO challenge 2012, on the challenge's
//! instances.
//!
//! Instances and reference costs are read from the folder in `CODECO_DATA` (not in this repository). The
//! reference costs are published or were measured on other machines, so run times are only roughly
//! comparable. The challenge allowed 300 s on two cores.

mod instances;
mod judge;

use std::io::{IsTerminal as _, Write as _};
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use codeco_solver::check;
use codeco_workloads::reassignment::{Limits, solve};

use crate::bars::Bars;
use crate::public_data::data_folder;
use crate::report::{Report, Samples, median};
use instances::Instance;
use judge::Judge;

type Error = Box<dyn std::error::Error>;

/// Options of `reassignment`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Folder of public data, with a folder `roadef2012`.
    #[arg(long, env = "CODECO_DATA")]
    data: Option<PathBuf>,
    /// Time budgets of a search, in seconds; each is reported separately.
    #[arg(long, value_delimiter = ',', value_parser = clap::value_parser!(u32).range(1..=100_000),
        default_values_t = [1, 5, 60, 300])]
    budget: Vec<u32>,
    /// Searches per instance and budget.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..), default_value_t = 5)]
    seeds: u32,
    /// Instances to solve, such as a1_1,b_1. Default: all.
    #[arg(long, value_delimiter = ',')]
    instances: Vec<String>,
    /// Search threads. Default: the number of cores.
    #[arg(long)]
    threads: Option<usize>,
    /// External solution checker, run as `python3 PATH MODEL INITIAL NEW` in addition to our own check.
    /// Default: the checker in the folder `tools` next to the data, if present.
    #[arg(long)]
    judge: Option<PathBuf>,
}

/// The costs that repeated searches reached on one instance within one budget.
struct InstanceCosts<'a> {
    instance: &'a Instance,
    costs: Vec<f64>,
}

/// Runs the benchmark.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Error> {
    let instances =
        instances::load(&data_folder(options.data.as_deref())?.join("roadef2012"), &options.instances)?;
    let judge = Judge::find(options.judge.as_deref(), data_folder(options.data.as_deref())?)?;
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let threads = options.threads.unwrap_or(cores).max(1);
    let checkers = if judge.is_some() { "two checkers" } else { "one checker" };
    let setting = format!("{threads} threads, {checkers}");
    let mut report = Report::new("reassignment", seed, 1, &setting, bars);
    let searches = instances.len() * options.seeds as usize;
    let seconds: u64 = options.budget.iter().map(|budget| u64::from(*budget)).sum::<u64>() * searches as u64;
    let mut progress = Progress { total: seconds, done: 0 };
    for budget in &options.budget {
        let mut results = Vec::new();
        for instance in &instances {
            let mut costs = Vec::new();
            for seed in (seed..).take(options.seeds as usize) {
                progress.show(&instance.name, *budget);
                let limits = Limits {
                    deadline: Instant::now() + Duration::from_secs(u64::from(*budget)),
                    threads,
                    seed,
                };
                costs.push(search(instance, limits, judge.as_ref())?);
                progress.done += u64::from(*budget);
            }
            results.push(InstanceCosts { instance, costs });
        }
        for result in &results {
            result.add_to(&mut report, *budget);
        }
        add_summary(&results, *budget, &mut report);
    }
    progress.end();
    Ok(report)
}

/// Runs one search and returns the cost of its best placement. Fails if a checker computes a different cost.
#[allow(clippy::cast_precision_loss)]
fn search(instance: &Instance, limits: Limits, judge: Option<&Judge>) -> Result<f64, Error> {
    let answer = solve(&instance.problem, &instance.before, limits, &AtomicBool::new(false))?;
    let cost = check(&instance.problem, &instance.before, &answer.assignment)?.total();
    let external_cost = judge.map(|judge| judge.cost(instance, &answer.assignment)).transpose()?;
    if cost != answer.cost || external_cost.is_some_and(|theirs| theirs != cost) {
        let claim = format!("{}, seed {}: the search says {}", instance.name, limits.seed, answer.cost);
        return Err(format!("{claim}, our checker {cost}, the external one {external_cost:?}").into());
    }
    Ok(cost as f64)
}

impl InstanceCosts<'_> {
    /// Adds this instance's rows. S41 is the team that won the challenge.
    fn add_to(&self, report: &mut Report, budget: u32) {
        let samples = |metric, unit, values| Samples {
            case: format!("{}, {budget} s", self.instance.name),
            metric,
            unit,
            values,
        };
        let figures = &self.instance.reference;
        let map_costs = |figure: &dyn Fn(f64) -> f64| self.costs.iter().map(|cost| figure(*cost)).collect();
        report.against(&samples("cost", "", self.costs.clone()), "S41, 300 s", figures.winner);
        // The bound is a lower bound on the instance's cost.
        let percent_above_bound = |cost: f64| 100.0 * (cost - figures.bound) / figures.bound;
        report.add(&samples("above the bound", "%", map_costs(&percent_above_bound)));
        // Ratios to a cost near zero are meaningless, so report the share of the winner's improvement that
        // was missed.
        let percent_missed = |cost: f64| 100.0 * (cost - figures.winner) / (figures.initial - figures.winner);
        report.add(&samples("score to S41, 300 s", "%", map_costs(&percent_missed)));
    }

    /// Returns the median cost divided by `reference`.
    fn ratio(&self, reference: f64) -> f64 {
        median(&self.costs) / reference
    }
}

/// Adds summary rows: the number of instances whose median cost is at most the winner's (team S41) or the
/// best published, and the 80th percentile and maximum of the cost ratio to the winner.
#[allow(clippy::cast_precision_loss)]
fn add_summary(results: &[InstanceCosts<'_>], budget: u32, report: &mut Report) {
    let samples = |metric, unit, value| Samples {
        case: format!("all {}, {budget} s", results.len()),
        metric,
        unit,
        values: vec![value],
    };
    let mut winner_ratios: Vec<f64> =
        results.iter().map(|result| result.ratio(result.instance.reference.winner)).collect();
    let best_ratios = results.iter().map(|result| result.ratio(result.instance.reference.best));
    let count_reached =
        |ratios: &mut dyn Iterator<Item = f64>| ratios.filter(|ratio| *ratio <= 1.0).count() as f64;
    report.add(&samples(
        "medians at or below S41, 300 s",
        "instances",
        count_reached(&mut winner_ratios.iter().copied()),
    ));
    report.add(&samples(
        "medians at or below the best published",
        "instances",
        // The braces move the iterator into a temporary, which can be borrowed mutably.
        count_reached(&mut { best_ratios }),
    ));
    winner_ratios.sort_by(f64::total_cmp);
    let p80 = winner_ratios.get((winner_ratios.len() * 4).div_ceil(5).saturating_sub(1));
    for (metric, ratio) in
        [("cost, four fifths are below", p80), ("cost, all are below", winner_ratios.last())]
    {
        report.against(&samples(metric, "ratio", ratio.copied().unwrap_or(0.0)), "S41, 300 s", 1.0);
    }
}

/// Progress in seconds of search, shown on standard error if that is a terminal.
struct Progress {
    total: u64,
    done: u64,
}

impl Progress {
    fn show(&self, name: &str, budget: u32) {
        let mut stderr = std::io::stderr();
        if stderr.is_terminal() {
            // The escape sequence clears the line. A failed progress write is harmless.
            let _ = write!(stderr, "\r\x1b[K{name}, {budget} s: {} of {} s", self.done, self.total);
            let _ = stderr.flush();
        }
    }

    fn end(&self) {
        if std::io::stderr().is_terminal() {
            eprint!("\r\x1b[K");
        }
    }
}
