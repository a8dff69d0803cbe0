//! `rebalance`: improves large fleets that have drifted since their placement.
//!
//! Measures the gain of a short search, the cost of the moves, whether they can be executed one by one, and
//! how fast replicas are placed again after node loss. All times are CPU time of one thread, so other load on
//! the machine does not count.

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
    let setting = format!("one thread's own time, {} nodes", options.nodes);
    let mut report = Report::new("rebalance", seed, options.replicas as u64, &setting, bars);
    let mut fleets: Vec<Fleet> = (seed..)
        .take(options.fleets as usize)
        .map(|seed| drifted(options.replicas, options.nodes, seed))
        .collect();
    let mut found = Vec::new();
    for (fleet, seed) in fleets.iter().zip(seed..) {
        let each = options.budget.iter().map(|budget| run_search(fleet, *budget, seed));
        found.push(each.collect::<Result<Vec<SearchResult>, Error>>()?);
    }
    for (number, budget) in options.budget.iter().enumerate() {
        add_search(&mut report, *budget, &found, number);
    }
    for (fleet, found) in fleets.iter_mut().zip(found) {
        // Measure node loss on a fleet that has been rebalanced.
        fleet.placement = found.into_iter().next_back().map(|last| last.reached).unwrap_or_default();
    }
    loss::add(&mut report, &fleets, options, seed)?;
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
    ordered: Duration,
}

fn run_search(fleet: &Fleet, budget: u32, seed: u64) -> Result<SearchResult, Error> {
    let (problem, before) = (&fleet.problem, &fleet.placement);
    let mut search = Search::improving(problem, before, seed)?;
    let began = now();
    loop {
        let progress = (now() - began).as_secs_f64() / f64::from(budget);
        if progress >= 1.0 {
            break;
        }
        search.advance(progress);
    }
    let (best, cost) = search.best();
    let began = now();
    let moves = moves(problem, before, best, usize::MAX);
    let ordered = now() - began;
    let reached = execution::execute_moves(problem, before, &moves)?;
    Ok(SearchResult {
        before: check(problem, before, before)?.total(),
        best: cost,
        costs: check(problem, before, &reached)?,
        reached,
        moves: moves.len(),
        ordered,
    })
}

#[allow(clippy::cast_precision_loss)]
fn add_search(report: &mut Report, budget: u32, found: &[Vec<SearchResult>], number: usize) {
    let samples = |metric, unit, value: &dyn Fn(&SearchResult, &SearchResult) -> f64| Samples {
        case: format!("{budget} s of search"),
        metric,
        unit,
        values: found.iter().map(|all| value(&all[number], &all[all.len() - 1])).collect(),
    };
    let gain = |of: &SearchResult| (of.before - of.best) as f64;
    let missed = |of: &SearchResult, last: &SearchResult| 100.0 * (1.0 - gain(of) / gain(last));
    report.against(&samples("gain missed, of the longest search's", "%", &missed), "allowed: 10 %", 10.0);
    let left =
        |of: &SearchResult, _: &SearchResult| 100.0 * (of.costs.total() as f64 - of.best as f64) / gain(of);
    report.add(&samples("gain that no order of moves reaches", "%", &left));
    report.add(&samples("moves", "", &|of, _| of.moves as f64));
    let cost = |of: &SearchResult, _: &SearchResult| {
        100.0 * (of.costs.replicas + of.costs.services + of.costs.distance) as f64 / gain(of)
    };
    report.add(&samples("what moves cost, of the gain", "%", &cost));
    let ordered = |of: &SearchResult, _: &SearchResult| of.ordered.as_secs_f64() * 1e3;
    report.against(&samples("time to order the moves", "ms", &ordered), "allowed: 1 s", 1e3);
}

/// CPU time used by this thread.
pub(crate) fn now() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    // Neither field is negative, and the nanoseconds are less than a second.
    Duration::new(time.tv_sec.unsigned_abs(), u32::try_from(time.tv_nsec).unwrap_or(0))
}
