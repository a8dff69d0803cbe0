//! `actor-call`: latency of a remote actor call over QUIC on loopback, with all checks enabled.
//!
//! Three implementations («sides») are compared: a raw echo over one bidirectional QUIC stream (the cost of
//! the transport alone), stock ractor_cluster over clear-text TCP, and our sessions over QUIC with identity,
//! size and deadline checks. Each side has its own pair of processes, because ractor's registries are global.
//! Calls are made one at a time. The sides take turns in each round, so that noise affects all alike, and
//! ratios are computed per round.

mod process;
mod quic;
mod side;
mod tls;

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use crate::bars::Bars;
use crate::report::{Report, Samples};
use side::Side;

pub(crate) use process::{ProcessOptions, run_process};

type Error = Box<dyn std::error::Error>;

/// Options of `actor-call`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Rounds per side.
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    rounds: u32,
    /// Calls per round.
    #[arg(long, default_value_t = 3_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    calls: u32,
    /// Size of each request and response, in bytes.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=60_000))]
    payload: u32,
    /// Worker threads per process, for all sides; 0 selects tokio's single-threaded runtime. With two or
    /// more, the caller's tasks switch threads on the way to the network. On both actor sides, these switches
    /// take longer than the work itself. The raw echo has fewer tasks and is not slowed.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(0..=64))]
    workers: u32,
}

/// Measures all sides, and checks the results against `bars`, the pass thresholds.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Error> {
    let folder = tempfile::tempdir()?;
    tls::write_certificates(folder.path())?;
    let mut pairs = Vec::new();
    for side in Side::ALL {
        pairs.push(Pair::start(side, options, folder.path())?);
    }
    let mut figures = vec![Figures::default(); pairs.len()];
    // The first round only warms up caches, connections and congestion windows, and is not counted.
    for round in 0..=options.rounds {
        for (pair, figures) in pairs.iter_mut().zip(&mut figures) {
            let (p50_ns, p99_ns) = pair.round(options.calls)?;
            if round > 0 {
                figures.p50.push(p50_ns / 1_000.0);
                figures.p99.push(p99_ns / 1_000.0);
            }
        }
    }
    Ok(report(options, seed, bars, &figures))
}

/// Latency percentiles of one side in microseconds, one value per round.
#[derive(Debug, Clone, Default)]
struct Figures {
    p50: Vec<f64>,
    p99: Vec<f64>,
}

fn report(options: &Options, seed: u64, bars: Bars, figures: &[Figures]) -> Report {
    let setting = format!("{} B payload, worker threads per process: {}", options.payload, options.workers);
    let mut report = Report::new("actor-call", seed, options.calls.into(), &setting, bars);
    type Percentile = fn(&Figures) -> &Vec<f64>;
    let metrics: [(&'static str, Percentile); 2] = [("p50", |f| &f.p50), ("p99", |f| &f.p99)];
    for (metric, percentile) in metrics {
        let samples: Vec<Samples> = Side::ALL
            .into_iter()
            .zip(figures)
            .map(|(side, f)| Samples {
                case: side.case().to_owned(),
                metric,
                unit: "µs",
                values: percentile(f).clone(),
            })
            .collect();
        // The samples are in the order of `Side::ALL`.
        let [raw, tcp, ours] = &samples[..] else { continue };
        report.add(raw);
        report.add(tcp);
        report.compare(ours, tcp);
        report.compare(ours, raw);
    }
    report
}

/// The server and client processes of one side.
struct Pair {
    _server: BenchProcess,
    client: BenchProcess,
}

impl Pair {
    fn start(side: Side, options: &Options, folder: &Path) -> Result<Self, Error> {
        let mut server = BenchProcess::start(side, options, folder, None)?;
        let port = server.read_line()?;
        let mut client = BenchProcess::start(side, options, folder, Some(port.trim()))?;
        // The client prints `ready` once it is connected.
        client.read_line()?;
        Ok(Self { _server: server, client })
    }

    /// Makes `calls` calls and returns their median and 99th percentile latency, in nanoseconds.
    fn round(&mut self, calls: u32) -> Result<(f64, f64), Error> {
        writeln!(self.client.stdin, "{calls}")?;
        let line = self.client.read_line()?;
        let (p50, p99) = line.trim().split_once(' ').ok_or("a measuring process ended early")?;
        Ok((p50.parse()?, p99.parse()?))
    }
}

struct BenchProcess {
    child: Child,
    stdin: ChildStdin,
    stdout: BufReader<ChildStdout>,
}

impl BenchProcess {
    fn start(side: Side, options: &Options, folder: &Path, port: Option<&str>) -> Result<Self, Error> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["actor-call-process", side.name(), "--folder"]).arg(folder);
        command.args(["--payload", &options.payload.to_string(), "--workers", &options.workers.to_string()]);
        if let Some(port) = port {
            command.args(["--dial", port]);
        }
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let stdin = child.stdin.take().ok_or("no standard input")?;
        let stdout = BufReader::new(child.stdout.take().ok_or("no standard output")?);
        Ok(Self { child, stdin, stdout })
    }

    fn read_line(&mut self) -> Result<String, Error> {
        let mut line = String::new();
        if self.stdout.read_line(&mut line)? == 0 {
            return Err("a measuring process ended early; see its message above".into());
        }
        Ok(line)
    }
}

impl Drop for BenchProcess {
    fn drop(&mut self) {
        // The process may already have exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
