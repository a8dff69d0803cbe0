//! Benchmarks of CODECO, one subcommand per table.
//!
//! Each benchmark measures CODECO and, in the same run, the best available alternative. It prints a table, or
//! JSON in a common schema. With `--check` it fails if a bar (threshold) in `tests/bench/bars.toml` is missed.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod actor_call;
mod bars;
mod burst;
mod carbon;
mod channel;
mod churn;
mod coordinates;
mod energy;
mod failover;
mod federated;
mod first_model;
mod forecast;
mod gossip;
mod hub;
mod idle;
mod learners;
mod machine;
mod mixed;
mod net;
mod nomad;
mod packing;
mod placement_trace;
mod plot;
mod pods;
mod power;
mod public_data;
mod reassignment;
mod rebalance;
mod rejoin;
mod report;
mod scale;
mod scaling;
mod simulator;
mod sites;
mod streams;
mod submit;
mod testbed;
mod usage;
mod watching;

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};

use bars::Bars;
use report::{Output, Report};

/// Exit code for a missed bar.
const BAR_MISSED: u8 = 2;

#[derive(Debug, Parser)]
#[command(name = "codeco-bench", version, about = "Benchmarks of CODECO, one subcommand per table")]
struct Arguments {
    #[command(subcommand)]
    bench: Bench,
    /// Output format.
    #[arg(long, global = true, value_enum, default_value = "table")]
    output: Output,
    /// Also write the report to this file, as JSON.
    #[arg(long, global = true, value_name = "FILE")]
    save_report: Option<PathBuf>,
    /// Name each bar in tests/bench/bars.toml that is missed or not measured, and then exit with status 2.
    #[arg(long, global = true)]
    check: bool,
    /// Random seed.
    #[arg(long, global = true, default_value_t = 1)]
    seed: u64,
}

#[derive(Debug, Subcommand)]
enum Bench {
    /// Measure a remote actor call over QUIC, against a raw QUIC echo and ractor_cluster over TCP.
    ActorCall(actor_call::Options),
    /// Run a child process of `actor-call` (internal).
    #[command(hide = true)]
    ActorCallProcess(actor_call::ProcessOptions),
    /// Create many CodecoApps at once on a real API server, in rounds, and measure the time until all are ready.
    Burst(burst::Options),
    /// Simulate the carbon of three sites, against the policies of known schedulers, and repeat that on a real fleet.
    Carbon(carbon::Options),
    /// Measure the forecast of the carbon intensity on real values, against yesterday's values.
    CarbonForecast(carbon::forecast::Options),
    /// Measure a channel through two agents, direct and relayed, against a TLS tunnel, a raw quinn stream and
    /// plain TCP. Needs root and Debian's stunnel4.
    Channel(channel::Options),
    /// Run an end of `channel` (internal).
    #[command(hide = true)]
    ChannelEnd(channel::EndOptions),
    /// Measure the web console on the fleet of `hub`, in Chromium: its first screen, its changes, and its cost.
    Console(hub::console::Options),
    /// Measure the error of estimated round trips on real networks, against the probes spent.
    Coordinates(coordinates::Options),
    /// Simulate days of application churn and node loss, against the policies of known schedulers.
    Churn(churn::Options),
    /// Simulate the energy use of a mixed fleet over days, against the policies of known schedulers.
    Energy(energy::Options),
    /// Kill a node with SIGKILL and measure the time until its lead notices and its replicas run elsewhere.
    Failover(failover::Options),
    /// Train load forecasters at many sites with masked updates, against training in one place and alone.
    Federated(federated::Options),
    /// Train the load forecaster that ships with the program.
    FirstModel(first_model::Options),
    /// Measure the gate's load forecasts on public traces, against the best simple forecast for each node.
    Forecast(forecast::Options),
    /// Measure joining, failure detection, false deaths, idle cost and partitions of real agents, against
    /// Debian's serf.
    Gossip(gossip::Options),
    /// Measure a hub with many clusters and applications: its cost at rest, its latencies, and its restart.
    Hub(hub::Options),
    /// Measure what learning costs an agent at rest, without replicas and with twenty, against `--learning off`.
    Idle(learners::Options),
    /// Measure a short search on small fleets with every term of the objective, against the optimum.
    Mixed(mixed::Options),
    /// Measure starts, memory, processor time at rest and a killed node with real processes, against Nomad.
    Nomad(nomad::Options),
    /// Measure one side of `nomad` (internal).
    #[command(hide = true)]
    NomadSide(nomad::SideOptions),
    /// Replay the real use of services on a lead that learns it, against requests, overcommit, VPA and KRR.
    Packing(packing::Options),
    /// Place the pods of a real GPU cluster one by one, against the policies of known schedulers.
    PlacementTrace(placement_trace::Options),
    /// Print a bar chart in SVG of the reports that benchmarks have written with `--output json`.
    Plot(plot::Options),
    /// Measure pod scheduling, against kube-scheduler on the same API server.
    Pods(pods::Options),
    /// Compare the linear power model with measurements of real servers.
    Power(power::Options),
    /// Solve the instances of the ROADEF/EURO challenge 2012, against its winner.
    Reassignment(reassignment::Options),
    /// Measure rebalancing of large, drifted fleets: gain of a short search, ordering of moves, repair after
    /// node loss.
    Rebalance(rebalance::Options),
    /// Wipe the hub's disk except its CA key, and measure the time until a new hub has the complete fleet
    /// state.
    Rejoin(rejoin::Options),
    /// Simulate fleets of 10 to 1,000 clusters under faults, and measure how each cost grows with their size.
    Scale(scale::Options),
    /// Play real demand to the scaler, against Kubernetes' autoscaler and simple holds.
    Scaling(scaling::Options),
    /// Train the scaler's model that ships with the program.
    ScalingModel(scaling::model::Options),
    /// Measure the simulator's speed relative to real time on one core, and profile it.
    Simulator(simulator::Options),
    /// Measure the traffic, CPU and memory of a site at rest in fleets of 10 to 200 sites.
    Sites(sites::Options),
    /// Measure what watching MQTT topics costs an agent: 100 steady sources, and 1,000 messages a second.
    Streams(streams::Options),
    /// Apply many applications at once and measure the time until all replicas start, with real processes and
    /// journals.
    Submit(submit::Options),
    /// Measure an agent's memory, CPU and API requests in a Kubernetes cluster with many pods that CODECO
    /// does not manage.
    Watching(watching::Options),
}

/// With this first argument the program acts as the `codeco` command, so it can start the fleets that it
/// measures.
const CODECO: &str = "codeco";

/// The command that starts the members of a fleet: this program, unless `CODECO_PROGRAM` names another
/// version to compare with.
fn fleet_program() -> std::io::Result<Vec<OsString>> {
    match std::env::var_os("CODECO_PROGRAM") {
        Some(program) => Ok(vec![program]),
        None => Ok(vec![std::env::current_exe()?.into_os_string(), CODECO.into()]),
    }
}

fn main() -> ExitCode {
    if std::env::args_os().nth(1).is_some_and(|argument| argument == CODECO) {
        return codeco_console::main_after(&[CODECO]);
    }
    let arguments = Arguments::parse();
    let outcome = run(&arguments).and_then(|report| match report {
        Some(report) => publish(&report, &arguments),
        None => Ok(ExitCode::SUCCESS),
    });
    outcome.unwrap_or_else(|error| fail(error.as_ref()))
}

/// Prints, saves and checks the report. It is printed first, so that a wrong path does not lose a long run.
fn publish(report: &Report, arguments: &Arguments) -> Result<ExitCode, Box<dyn std::error::Error>> {
    println!("{}", report.render(arguments.output)?);
    if let Some(path) = &arguments.save_report {
        let rows = report.render(Output::Json)?;
        std::fs::write(path, rows + "\n").map_err(|error| format!("{}: {error}", path.display()))?;
    }
    if let Some(failure) = report.failure() {
        return Err(failure.into());
    }
    let misses = if arguments.check { report.misses() } else { Vec::new() };
    for miss in &misses {
        eprintln!("{miss}");
    }
    Ok(if misses.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(BAR_MISSED) })
}

fn fail(error: &dyn std::error::Error) -> ExitCode {
    eprintln!("codeco-bench: {error}");
    ExitCode::FAILURE
}

/// Runs the chosen benchmark. Returns `None` for the child process of a benchmark, which has no report.
fn run(arguments: &Arguments) -> Result<Option<Report>, Box<dyn std::error::Error>> {
    let bars = Bars::built_in()?;
    match &arguments.bench {
        Bench::ActorCall(options) => Ok(Some(actor_call::run(options, arguments.seed, bars)?)),
        Bench::ActorCallProcess(options) => {
            actor_call::run_process(options)?;
            Ok(None)
        }
        Bench::Carbon(options) => Ok(Some(carbon::run(options, arguments.seed, bars)?)),
        Bench::CarbonForecast(options) => Ok(Some(carbon::forecast::run(options, arguments.seed, bars)?)),
        Bench::Channel(options) => Ok(Some(channel::run(options, arguments.seed, bars)?)),
        Bench::ChannelEnd(options) => channel::run_end(options).map(|()| None),
        Bench::Console(options) => Ok(Some(hub::console::run(options, arguments.seed, bars)?)),
        Bench::Coordinates(options) => Ok(Some(coordinates::run(options, arguments.seed, bars)?)),
        Bench::Churn(options) => Ok(Some(churn::run(options, arguments.seed, bars)?)),
        Bench::Energy(options) => Ok(Some(energy::run(options, arguments.seed, bars)?)),
        Bench::Failover(options) => Ok(Some(failover::run(options, arguments.seed, bars)?)),
        Bench::Federated(options) => Ok(Some(federated::run(options, arguments.seed, bars)?)),
        Bench::FirstModel(options) => Ok(Some(first_model::run(options, arguments.seed, bars)?)),
        Bench::Forecast(options) => Ok(Some(forecast::run(options, arguments.seed, bars)?)),
        Bench::Gossip(options) => Ok(Some(gossip::run(options, arguments.seed, bars)?)),
        Bench::Hub(options) => Ok(Some(hub::run(options, arguments.seed, bars)?)),
        Bench::Idle(options) => Ok(Some(learners::run(options, arguments.seed, bars)?)),
        Bench::Mixed(options) => Ok(Some(mixed::run(options, arguments.seed, bars)?)),
        Bench::Nomad(options) => Ok(Some(nomad::run(options, arguments.seed, bars)?)),
        Bench::NomadSide(options) => nomad::run_side(options).map(|()| None),
        Bench::Packing(options) => Ok(Some(packing::run(options, arguments.seed, bars)?)),
        Bench::PlacementTrace(options) => Ok(Some(placement_trace::run(options, arguments.seed, bars)?)),
        Bench::Plot(options) => plot::run(options).map(|()| None),
        Bench::Pods(options) => Ok(Some(pods::run(options, arguments.seed, bars)?)),
        Bench::Power(options) => Ok(Some(power::run(options, arguments.seed, bars)?)),
        Bench::Reassignment(options) => Ok(Some(reassignment::run(options, arguments.seed, bars)?)),
        Bench::Rebalance(options) => Ok(Some(rebalance::run(options, arguments.seed, bars)?)),
        Bench::Rejoin(options) => Ok(Some(rejoin::run(options, arguments.seed, bars)?)),
        Bench::Scale(options) => Ok(Some(scale::run(options, arguments.seed, bars)?)),
        Bench::Scaling(options) => Ok(Some(scaling::run(options, arguments.seed, bars)?)),
        Bench::ScalingModel(options) => scaling::model::run(options, arguments.seed).map(|()| None),
        Bench::Simulator(options) => Ok(Some(simulator::run(options, arguments.seed, bars)?)),
        Bench::Sites(options) => Ok(Some(sites::run(options, arguments.seed, bars)?)),
        Bench::Streams(options) => Ok(Some(streams::run(options, arguments.seed, bars)?)),
        Bench::Submit(options) => Ok(Some(submit::run(options, arguments.seed, bars)?)),
        Bench::Burst(options) => Ok(Some(burst::run(options, arguments.seed, bars)?)),
        Bench::Watching(options) => Ok(Some(watching::run(options, arguments.seed, bars)?)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use report::Samples;

    #[test]
    fn run_that_ends_early_keeps_its_rows_and_fails() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("report.json");
        let arguments =
            Arguments::parse_from(["codeco-bench", "--save-report", file.to_str().unwrap(), "hub"]);
        let mut report = Report::new("hub", 1, 1, "small", Bars::built_in().unwrap());
        report.add(&Samples { case: "hub".into(), metric: "memory", unit: "MB", values: vec![7.0] });
        assert_eq!(publish(&report, &arguments).unwrap(), ExitCode::SUCCESS);

        std::fs::remove_file(&file).unwrap();
        report.end_early("the hub has not recovered".into());
        assert_eq!(publish(&report, &arguments).unwrap_err().to_string(), "the hub has not recovered");
        let rows: serde_json::Value = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
        assert_eq!(rows[0]["median"], 7.0);
    }
}
