//! Solves an instance of Google's machine reassignment problem, with the command line of the ROADEF/EURO
//! challenge 2012.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use clap::Parser;
use codeco_solver::check;
use codeco_workloads::reassignment::{Limits, read_assignment, read_model, solve, write_assignment};

/// Part of the time limit that is reserved for writing the solution.
const WRITE_RESERVE: Duration = Duration::from_millis(100);
/// The name that `-name` prints.
const NAME: &str = "codeco";

/// Search for a better assignment of processes to machines until the time limit, and write the best one
/// found. The best assignment is also written on SIGINT and SIGTERM.
#[derive(Debug, Parser)]
#[command(name = "machine-reassignment", after_help = "With -name it prints its name first.")]
struct Arguments {
    /// Time limit in seconds, from start until the solution is written.
    #[arg(short = 't', value_name = "SECONDS", default_value_t = 300.0, value_parser = parse_seconds)]
    time: f64,
    /// File with the problem instance.
    #[arg(short = 'p', value_name = "MODEL")]
    model: PathBuf,
    /// File with the initial assignment.
    #[arg(short = 'i', value_name = "INITIAL")]
    initial: PathBuf,
    /// File to write the solution to.
    #[arg(short = 'o', value_name = "NEW")]
    new: PathBuf,
    /// Random seed.
    #[arg(short = 's', value_name = "SEED", default_value_t = 1)]
    seed: u64,
    /// Number of parallel searches. Defaults to the number of cores.
    #[arg(long)]
    threads: Option<usize>,
}

fn parse_seconds(text: &str) -> Result<f64, String> {
    let seconds = text.parse().ok().filter(|seconds| (0.0..=1e6).contains(seconds));
    seconds.ok_or_else(|| format!("{text:?} is not a time: expected seconds, such as 300"))
}

fn main() -> ExitCode {
    let began = Instant::now();
    // The challenge requires `-name`, which clap would parse as four short options.
    let is_name = |argument: &String| argument == "-name";
    let command_line: Vec<String> = std::env::args().collect();
    if command_line.iter().any(is_name) {
        println!("{NAME}");
        // `-name` was the only argument.
        if command_line.len() == 2 {
            return ExitCode::SUCCESS;
        }
    }
    let arguments = Arguments::parse_from(command_line.into_iter().filter(|argument| !is_name(argument)));
    match run(&arguments, began) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("machine-reassignment: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &Arguments, began: Instant) -> Result<(), Box<dyn std::error::Error>> {
    let stop = Arc::new(AtomicBool::new(false));
    for signal in [signal_hook::consts::SIGINT, signal_hook::consts::SIGTERM] {
        signal_hook::flag::register(signal, Arc::clone(&stop))?;
    }
    let problem = Arc::new(read_model(&arguments.model)?);
    let before = read_assignment(&arguments.initial, &problem)?;
    // The initial assignment is compared with itself, so no moves are charged.
    let initial_costs = check(&problem, &before, &before)
        .map_err(|violation| format!("{}: {violation}", arguments.initial.display()))?;
    // Write the initial assignment first, so that a solution exists even if the process is killed.
    write_assignment(&arguments.new, &before)?;
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let limits = Limits {
        deadline: began + Duration::from_secs_f64(arguments.time).saturating_sub(WRITE_RESERVE),
        threads: arguments.threads.unwrap_or(cores).max(1),
        seed: arguments.seed,
    };
    let answer = solve(&problem, &before, limits, &stop)?;
    let best_costs = check(&problem, &before, &answer.assignment)?;
    write_assignment(&arguments.new, &answer.assignment)?;
    let moves = before.iter().zip(&answer.assignment).filter(|(from, to)| from != to).count();
    // The output uses the challenge's terms: its processes are our replicas, and its machine move cost is our
    // `distance`.
    println!(
        "cost {} (load {}, balance {}, processes {}, services {}, machines {}), before {}, {moves} moves, {:.1} s",
        best_costs.total(),
        best_costs.load,
        best_costs.balance,
        best_costs.replicas,
        best_costs.services,
        best_costs.distance,
        initial_costs.total(),
        began.elapsed().as_secs_f64(),
    );
    Ok(())
}
