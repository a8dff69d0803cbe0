//! `rebalance`: large fleets that have drifted since they were placed. How much better they become after a moment of search,
//! what the moves cost and whether they can be carried out one by one, and how fast work is placed again when nodes are lost.
//!
//! All times are the processor's, of one thread: what else the machine does is not measured.

mod execution;
mod loss;

use std::time::Duration;

use clap::Args;
use codeco_solver::{Costs, Search, check, moves};
use codeco_workloads::rebalance::{Fleet, drifted};

use crate::bars::Bars;
use crate::report::{Report, Samples};

type Error = Box<dyn std::error::Error>;

/// How to run it.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Replicas of a fleet.
    #[arg(long, default_value_t = 20_000)]
    replicas: usize,
    /// Nodes of a fleet.
    #[arg(long, default_value_t = 500)]
    nodes: usize,
    /// Fleets, each from a seed of its own.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..), default_value_t = 5)]
    fleets: u32,
    /// Seconds of search, from few to many: gains are shares of what the last one reaches.
    #[arg(long, value_delimiter = ',', value_parser = clap::value_parser!(u32).range(1..=100_000),
        default_values_t = [1, 5, 20, 60])]
    budget: Vec<u32>,
    /// Replicas that lost nodes ran, together.
    #[arg(long, default_value_t = 500)]
    lost: usize,
    /// Times that nodes are lost, for each fleet.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..), default_value_t = 100)]
    losses: u32,
    /// Seconds of search to which each fleet's first loss is compared.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..), default_value_t = 5)]
    full: u32,
}

/// Runs it.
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
        let each = options.budget.iter().map(|budget| searched(fleet, *budget, seed));
        found.push(each.collect::<Result<Vec<Found>, Error>>()?);
    }
    for (number, budget) in options.budget.iter().enumerate() {
        add_search(&mut report, *budget, &found, number);
    }
    for (fleet, found) in fleets.iter_mut().zip(found) {
        // What is lost is lost by a fleet in good order.
        fleet.placement = found.into_iter().next_back().map(|last| last.reached).unwrap_or_default();
    }
    loss::add(&mut report, &fleets, options, seed)?;
    Ok(report)
}

/// What a search has found.
struct Found {
    /// What the fleet cost before it, and what it would cost at best.
    before: u64,
    best: u64,
    /// Where the moves lead, and what that costs.
    reached: Vec<u32>,
    costs: Costs,
    /// How many moves, and how long it took to put them in order.
    moves: usize,
    ordered: Duration,
}

fn searched(fleet: &Fleet, budget: u32, seed: u64) -> Result<Found, Error> {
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
    let reached = execution::carried_out(problem, before, &moves)?;
    Ok(Found {
        before: check(problem, before, before)?.total(),
        best: cost,
        costs: check(problem, before, &reached)?,
        reached,
        moves: moves.len(),
        ordered,
    })
}

#[allow(clippy::cast_precision_loss)]
fn add_search(report: &mut Report, budget: u32, found: &[Vec<Found>], number: usize) {
    let samples = |metric, unit, value: &dyn Fn(&Found, &Found) -> f64| Samples {
        case: format!("{budget} s of search"),
        metric,
        unit,
        values: found.iter().map(|all| value(&all[number], &all[all.len() - 1])).collect(),
    };
    let gain = |of: &Found| (of.before - of.best) as f64;
    let missed = |of: &Found, last: &Found| 100.0 * (1.0 - gain(of) / gain(last));
    report.against(&samples("gain missed, of the longest search's", "%", &missed), "allowed: 10 %", 10.0);
    let left = |of: &Found, _: &Found| 100.0 * (of.costs.total() as f64 - of.best as f64) / gain(of);
    report.add(&samples("gain that no order of moves reaches", "%", &left));
    report.add(&samples("moves", "", &|of, _| of.moves as f64));
    let cost = |of: &Found, _: &Found| {
        100.0 * (of.costs.replicas + of.costs.services + of.costs.distance) as f64 / gain(of)
    };
    report.add(&samples("what moves cost, of the gain", "%", &cost));
    let ordered = |of: &Found, _: &Found| of.ordered.as_secs_f64() * 1e3;
    report.against(&samples("time to order the moves", "ms", &ordered), "allowed: 1 s", 1e3);
}

/// Time that this thread has had a processor.
pub(crate) fn now() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    // Neither is ever below zero, nor are nanoseconds more than a second.
    Duration::new(time.tv_sec.unsigned_abs(), u32::try_from(time.tv_nsec).unwrap_or(0))
}
