//! `rebalance`: improves large fleets that have drifted, so that their placement is no longer a good one.
//!
//! Measures the gain (cost reduction) of a short search, the cost of the moves, whether they can be executed
//! one by one, and how fast replicas are placed again after node loss. All times are CPU time of one thread,
//! so other load on the machine does not count.

mod execution;
mod loss;

use std::time::Duration;

use clap::Args;
use codeco_solver::{Costs, Search, check, moves};
use codeco_workloads::rebalance::{Fleet, drifted};

use crate::bars::Bars;
use crate::report::{Report, Samples};

type Error = Box<dyn std::error::Error>;

/// Options of `rebalance`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Replicas per fleet.
    #[arg(long, default_value_t = 20_000)]
    replicas: usize,
    /// Nodes per fleet.
    #[arg(long, default_value_t = 500)]
    nodes: usize,
    /// Number of fleets, each with its own seed.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..), default_value_t = 5)]
    fleets: u32,
    /// Search budgets in seconds, ascending. Gains are reported relative to the last budget's.
    #[arg(long, value_delimiter = ',', value_parser = clap::value_parser!(u32).range(1..=100_000),
        default_values_t = [1, 5, 20, 60])]
    budget: Vec<u32>,
    /// Total replicas on the nodes that are lost at once.
    #[arg(long, default_value_t = 500)]
    lost: usize,
    /// Node loss events per fleet.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..), default_value_t = 100)]
    losses: u32,
    /// Seconds of the full search that each fleet's first repair is compared with.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..), default_value_t = 5)]
    full: u32,
}

/// Runs the benchmark.
///
/// # Errors
/// If a fleet cannot be searched, or an answer breaks a rule.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Error> {
    let setting = format!("CPU time of one thread, {} nodes", options.nodes);
    let mut report = Report::new("rebalance", seed, options.replicas as u64, &setting, bars);
    let mut fleets: Vec<Fleet> = (seed..)
        .take(options.fleets as usize)
        .map(|seed| drifted(options.replicas, options.nodes, seed))
        .collect();
    // The search results, by fleet and then by budget.
    let mut results = Vec::new();
    for (fleet, seed) in fleets.iter().zip(seed..) {
        let by_budget = options.budget.iter().map(|budget| run_search(fleet, *budget, seed));
        results.push(by_budget.collect::<Result<Vec<SearchResult>, Error>>()?);
    }
    for (budget_index, budget) in options.budget.iter().enumerate() {
        add_search(&mut report, *budget, &results, budget_index);
    }
    for (fleet, results) in fleets.iter_mut().zip(results) {
        // Measure node loss on a fleet that has been rebalanced.
        fleet.placement = results.into_iter().next_back().map_or_default(|last| last.reached);
    }
    loss::add_rows(&mut report, &fleets, options, seed)?;
    Ok(report)
}

/// The result of one search.
struct SearchResult {
    /// The fleet's cost before the search, and the best cost found.
    before: u64,
    best: u64,
    /// The placement after the moves, and its costs.
    reached: Vec<u32>,
    costs: Costs,
    /// The number of moves, and the time taken to order them.
    moves: usize,
    ordering_time: Duration,
}

/// Searches for `budget` seconds of CPU time, then orders the moves and executes them.
fn run_search(fleet: &Fleet, budget: u32, seed: u64) -> Result<SearchResult, Error> {
    let (problem, before) = (&fleet.problem, &fleet.placement);
    let mut search = Search::improving(problem, before, seed)?;
    let began = thread_cpu_time();
    loop {
        let progress = (thread_cpu_time() - began).as_secs_f64() / f64::from(budget);
        if progress >= 1.0 {
            break;
        }
        search.advance(progress);
    }
    let (best, cost) = search.best();
    let began = thread_cpu_time();
    // The `usize::MAX` puts no limit on the number of moves.
    let moves = moves(problem, before, best, usize::MAX);
    let ordering_time = thread_cpu_time() - began;
    let reached = execution::execute_moves(problem, before, &moves)?;
    Ok(SearchResult {
        before: check(problem, before, before)?.total(),
        best: cost,
        costs: check(problem, before, &reached)?,
        reached,
        moves: moves.len(),
        ordering_time,
    })
}

/// Adds the rows of one budget, with one sample per fleet.
#[allow(clippy::cast_precision_loss)]
fn add_search(report: &mut Report, budget: u32, results: &[Vec<SearchResult>], budget_index: usize) {
    // `value` gets a fleet's result for this budget, and its result for the longest budget.
    let samples = |metric, unit, value: &dyn Fn(&SearchResult, &SearchResult) -> f64| Samples {
        case: format!("{budget} s of search"),
        metric,
        unit,
        values: results
            .iter()
            .map(|by_budget| value(&by_budget[budget_index], &by_budget[by_budget.len() - 1]))
            .collect(),
    };
    let gain = |result: &SearchResult| (result.before - result.best) as f64;
    let missed = |result: &SearchResult, longest: &SearchResult| 100.0 * (1.0 - gain(result) / gain(longest));
    report.against(&samples("gain missed, of the longest search's", "%", &missed), "allowed: 10 %", 10.0);
    // The executed moves may stop short of the best placement, if no order has room for all of them.
    let unreached = |result: &SearchResult, _: &SearchResult| {
        100.0 * (result.costs.total() as f64 - result.best as f64) / gain(result)
    };
    report.add(&samples("gain that no order of moves reaches", "%", &unreached));
    report.add(&samples("moves", "", &|result, _| result.moves as f64));
    // These three terms of the objective are the ones that charge for moves.
    let move_cost = |result: &SearchResult, _: &SearchResult| {
        100.0 * (result.costs.replicas + result.costs.services + result.costs.distance) as f64 / gain(result)
    };
    report.add(&samples("what moves cost, of the gain", "%", &move_cost));
    let ordering_ms = |result: &SearchResult, _: &SearchResult| result.ordering_time.as_secs_f64() * 1e3;
    report.against(&samples("time to order the moves", "ms", &ordering_ms), "allowed: 1 s", 1e3);
}

/// CPU time used by this thread.
pub(crate) fn thread_cpu_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    // Neither field is negative, and the nanoseconds are less than a second.
    Duration::new(time.tv_sec.unsigned_abs(), u32::try_from(time.tv_nsec).unwrap_or(0))
}
