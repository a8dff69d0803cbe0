//! Runs seeded fault schedules against the cores and prints event counts. A schedule is one simulated run
//! with random faults, and its digest is a hash of all its events.

use std::ops::Range;
use std::process::ExitCode;
use std::time::Instant;

use clap::Parser;
use codeco_simulations::fleet::{self, Scenario, SimulationOptions};
use codeco_simulations::schedules::{Draw, Survey};

/// Number of seeds that are printed for each kind of violation.
const FINDINGS_SHOWN: usize = 64;
/// Number of characters that are printed for each of them.
const DETAIL_MAX: usize = 2_000;

/// Run seeded fault schedules against ledger, lead and home in virtual time, checking the invariants at every
/// step. The same seed gives byte-identical events.
#[derive(Debug, Parser)]
struct Arguments {
    /// The family of schedules.
    #[arg(long, value_enum, default_value_t)]
    draw: Draw,
    /// Go on after a failure, and print the number and the first seeds of each kind of violation.
    #[arg(long, conflicts_with = "seed")]
    keep_going: bool,
    /// Seeds to run, as `FIRST..END` (END is excluded).
    #[arg(long, default_value = "0..1000", value_parser = parse_range)]
    seeds: Range<u64>,
    /// Run only this seed.
    #[arg(long)]
    seed: Option<u64>,
    /// Print every event of that seed.
    #[arg(long, requires = "seed")]
    trace: bool,
    /// Simulate whole fleets with this built-in scenario instead. Unlike `codeco simulate`, this needs no build of
    /// the actors, so it is the quick way to search with the profile `checked`.
    #[arg(long, value_name = "SCENARIO", value_parser = parse_scenario, conflicts_with_all = ["draw", "keep_going"])]
    fleet: Option<Scenario>,
    /// Number of threads. Defaults to the number of cores.
    #[arg(long)]
    threads: Option<usize>,
}

fn parse_range(text: &str) -> Result<Range<u64>, String> {
    let error = || format!("{text:?} is not a range of seeds: expected something like 0..10000");
    let (first, end) = text.split_once("..").ok_or_else(error)?;
    let range = first.parse().map_err(|_| error())?..end.parse().map_err(|_| error())?;
    if range.is_empty() { Err(error()) } else { Ok(range) }
}

fn parse_scenario(name: &str) -> Result<Scenario, String> {
    let scenario = fleet::builtin_by_name(name).ok_or("no built-in scenario has this name")?;
    scenario.map_err(|error| error.to_string())
}

fn search_fleets(scenario: &Scenario, seeds: Range<u64>, threads: usize, trace: bool) -> ExitCode {
    match fleet::run_seeds(scenario, seeds, threads, SimulationOptions { trace, planted: None }, &|_| {}) {
        Ok(batch) => {
            print!("{}", batch.counts);
            ExitCode::SUCCESS
        }
        Err(failure) => {
            eprintln!("{failure}");
            ExitCode::FAILURE
        }
    }
}

fn print_survey(survey: &Survey, seed_count: u64) -> ExitCode {
    for (invariant, findings) in &survey.findings {
        println!("{:>12}  {invariant}", findings.len());
        for finding in findings.iter().take(FINDINGS_SHOWN) {
            println!("{:>12}  seed {}: {:.DETAIL_MAX$}", "", finding.seed, finding.detail);
        }
    }
    let failed: usize = survey.findings.values().map(Vec::len).sum();
    println!("{failed} of {seed_count} seeds failed");
    if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let threads = arguments.threads.unwrap_or(cores);
    if let Some(scenario) = &arguments.fleet {
        let seeds = arguments.seed.map_or(arguments.seeds, |seed| seed..seed + 1);
        return search_fleets(scenario, seeds, threads, arguments.trace);
    }
    if let Some(seed) = arguments.seed {
        return match arguments.draw.run(seed, arguments.trace) {
            Ok(outcome) => {
                print!("{}", outcome.counts);
                println!("digest {:016x}", outcome.digest);
                ExitCode::SUCCESS
            }
            Err(failure) => {
                eprintln!("{failure}");
                ExitCode::FAILURE
            }
        };
    }
    let seed_count = arguments.seeds.end - arguments.seeds.start;
    let began = Instant::now();
    if arguments.keep_going {
        let survey = arguments.draw.survey(arguments.seeds, threads);
        if arguments.draw == Draw::Manifests {
            print!("{}", survey.drawn);
        }
        for invariant in survey.drawn.checks.too_often_exempted() {
            println!("exempted in more than a tenth of its checks: {invariant}");
        }
        return print_survey(&survey, seed_count);
    }
    match arguments.draw.run_seeds(arguments.seeds, threads, &|_| {}) {
        Ok(batch) => {
            let seconds = began.elapsed().as_secs_f64();
            print!("{}", batch.counts);
            if arguments.draw == Draw::Manifests {
                print!("{}", batch.drawn);
            }
            println!("digest {:016x}", batch.digest);
            #[allow(clippy::cast_precision_loss)]
            let rate = seed_count as f64 / seconds;
            println!("{seed_count} seeds in {seconds:.1} s on {threads} threads: {rate:.0} seeds/s");
            // `slowest` holds the time in microseconds and the seed.
            #[allow(clippy::cast_precision_loss)]
            let slowest = batch.slowest.0 as f64 / 1e6;
            println!("slowest to converge: {slowest:.1} s of virtual time, seed {}", batch.slowest.1);
            // These kinds of event should have occurred in some seed, but did not.
            let missing = batch.missing();
            if !missing.is_empty() {
                eprintln!("never happened, so nothing is proven about it: {}", missing.join(", "));
                return ExitCode::FAILURE;
            }
            ExitCode::SUCCESS
        }
        Err(failure) => {
            eprintln!("{failure}");
            ExitCode::FAILURE
        }
    }
}
