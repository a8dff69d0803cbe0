//! Benchmarks of CODECO, one subcommand per table.
//!
//! Each measures our side and the best other side that can be had in the same run, prints a table or JSON in one
//! schema, and with `--check` fails when a bar of `bench/bars.toml` does not hold.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod actor_call;
mod bars;
mod churn;
mod energy;
mod failover;
mod forecast;
mod gossip;
mod machine;
mod mixed;
mod placement_trace;
mod pods;
mod power;
mod reassignment;
mod rebalance;
mod rejoin;
mod report;
mod simulator;
mod stage;
mod submit;
mod usage;
mod watching;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

use bars::Bars;
use report::{Output, Report};

/// Exit code when a bar does not hold.
const BAR_MISSED: u8 = 2;

#[derive(Debug, Parser)]
#[command(name = "codeco-bench", version, about = "Benchmarks of CODECO, one subcommand per table")]
struct Arguments {
    #[command(subcommand)]
    bench: Bench,
    /// How to print the figures.
    #[arg(long, global = true, value_enum, default_value = "table")]
    output: Output,
    /// Exit with 2 when a bar of bench/bars.toml does not hold.
    #[arg(long, global = true)]
    check: bool,
    /// Seed of whatever is random.
    #[arg(long, global = true, default_value_t = 1)]
    seed: u64,
}

#[derive(Debug, Subcommand)]
enum Bench {
    /// A remote actor call over QUIC, beside a raw QUIC echo and ractor_cluster over its own TCP.
    ActorCall(actor_call::Options),
    /// One process of `actor-call`; started by it.
    #[command(hide = true)]
    ActorCallProcess(actor_call::ProcessOptions),
    /// A cluster over days: applications come and go, nodes are lost; ours beside the policies of known schedulers.
    Churn(churn::Options),
    /// What a mixed fleet draws over some days, by our policy and by those of known schedulers.
    Energy(energy::Options),
    /// A node is killed with SIGKILL: how long until its lead knows, and until its work runs elsewhere.
    Failover(failover::Options),
    /// Forecasts of load on public series, beside the best simple model for each.
    Forecast(forecast::Options),
    /// Membership of real agents beside Debian's serf: joining, deaths noticed and wrongly told, idle cost, a partition.
    Gossip(gossip::Options),
    /// Small fleets with every term of the objective, searched for a moment, beside the best that is possible.
    Mixed(mixed::Options),
    /// The pods of a real GPU cluster, placed one by one by our policy and by those of known schedulers.
    PlacementTrace(placement_trace::Options),
    /// Pods of a Kubernetes cluster get their nodes: ours beside kube-scheduler on the same API server.
    Pods(pods::Options),
    /// The power that is assumed between idle and full load, beside what real servers have drawn.
    Power(power::Options),
    /// Searches for better placements, on the instances of the ROADEF/EURO challenge 2012, beside its winner.
    Reassignment(reassignment::Options),
    /// Large fleets that have drifted: gains after a moment of search, moves in order, and work of lost nodes placed again.
    Rebalance(rebalance::Options),
    /// The hub loses its disk but for its authority's key: how long until the one in its place has the full picture.
    Rejoin(rejoin::Options),
    /// Whole fleets in virtual time: how much faster than real time one core plays them, and where its time goes.
    Simulator(simulator::Options),
    /// Applications are applied at once: how long until all their replicas are started, with real processes and journals.
    Submit(submit::Options),
    /// What an agent costs in a Kubernetes cluster with many pods of others: memory, processor, requests.
    Watching(watching::Options),
}

/// The word after which this program is the command `codeco`: the fleets it measures are made of itself.
const CODECO: &str = "codeco";

fn main() -> ExitCode {
    if std::env::args_os().nth(1).is_some_and(|word| word == CODECO) {
        return codeco_console::main_after(&[CODECO]);
    }
    let arguments = Arguments::parse();
    match run(&arguments) {
        Ok(Some(report)) => match report.print(arguments.output) {
            Ok(text) => {
                println!("{text}");
                if arguments.check && !report.passes() {
                    ExitCode::from(BAR_MISSED)
                } else {
                    ExitCode::SUCCESS
                }
            }
            Err(error) => fail(&error),
        },
        Ok(None) => ExitCode::SUCCESS,
        Err(error) => fail(error.as_ref()),
    }
}

fn fail(error: &dyn std::error::Error) -> ExitCode {
    eprintln!("codeco-bench: {error}");
    ExitCode::FAILURE
}

fn run(arguments: &Arguments) -> Result<Option<Report>, Box<dyn std::error::Error>> {
    let bars = Bars::built_in()?;
    match &arguments.bench {
        Bench::ActorCall(options) => Ok(Some(actor_call::run(options, arguments.seed, bars)?)),
        Bench::ActorCallProcess(options) => {
            actor_call::run_process(options)?;
            Ok(None)
        }
        Bench::Churn(options) => Ok(Some(churn::run(options, arguments.seed, bars)?)),
        Bench::Energy(options) => Ok(Some(energy::run(options, arguments.seed, bars)?)),
        Bench::Failover(options) => Ok(Some(failover::run(options, arguments.seed, bars)?)),
        Bench::Forecast(options) => Ok(Some(forecast::run(options, arguments.seed, bars)?)),
        Bench::Gossip(options) => Ok(Some(gossip::run(options, arguments.seed, bars)?)),
        Bench::Mixed(options) => Ok(Some(mixed::run(options, arguments.seed, bars)?)),
        Bench::PlacementTrace(options) => Ok(Some(placement_trace::run(options, arguments.seed, bars)?)),
        Bench::Pods(options) => Ok(Some(pods::run(options, arguments.seed, bars)?)),
        Bench::Power(options) => Ok(Some(power::run(options, arguments.seed, bars)?)),
        Bench::Reassignment(options) => Ok(Some(reassignment::run(options, arguments.seed, bars)?)),
        Bench::Rebalance(options) => Ok(Some(rebalance::run(options, arguments.seed, bars)?)),
        Bench::Rejoin(options) => Ok(Some(rejoin::run(options, arguments.seed, bars)?)),
        Bench::Simulator(options) => Ok(Some(simulator::run(options, arguments.seed, bars)?)),
        Bench::Submit(options) => Ok(Some(submit::run(options, arguments.seed, bars)?)),
        Bench::Watching(options) => Ok(Some(watching::run(options, arguments.seed, bars)?)),
    }
}
