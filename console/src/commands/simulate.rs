//! `codeco simulate`: runs scenarios in the simulator. A run is one scenario with one random seed, and a
//! batch sums up several runs.

mod report;
mod schedules;

use std::io::{IsTerminal as _, Write as _};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::Args;
use codeco_protocol::api::codes;
use codeco_simulations::fleet::{
    Batch, Convergence, Failure as RunFailure, KpiResult, Outcome, Progress, Recording, Scenario,
    SimulationOptions, Times, builtin, builtin_by_name, record, run, run_seeds, shrink,
};
use codeco_simulations::schedules::Draw;
use parking_lot::Mutex;
use serde::Serialize;

use crate::failure::{ExitClass, Failure};
use crate::render::numbers::counted;
use crate::session::{Output, Session};
use crate::shell_word::quoted;
use report::{FirstRuns, RangeReport, Report, ReportFile};

/// Number of final events printed for a failed run.
const TAIL: usize = 12;
/// Interval between progress updates.
const PROGRESS_EVERY: Duration = Duration::from_millis(200);

/// Arguments of `simulate`.
#[derive(Debug, Args)]
pub(crate) struct SimulateArgs {
    /// Scenario file (TOML), or the name of a built-in scenario.
    #[arg(required_unless_present = "list")]
    scenario: Option<String>,
    /// List the built-in scenarios.
    #[arg(long, conflicts_with_all = ["scenario", "seed", "seeds", "report"])]
    list: bool,
    /// Run a single seed.
    #[arg(long, conflicts_with = "seeds")]
    seed: Option<u64>,
    /// Run a range of seeds: `FIRST..END`, excluding END.
    #[arg(long, value_parser = parse_range, value_name = "FIRST..END")]
    seeds: Option<Range<u64>>,
    /// Number of seeds to run in parallel [default: the number of CPU cores].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=256))]
    jobs: Option<u16>,
    /// Total number of nodes, spread over the scenario's clusters. Overrides the number in the scenario.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=20_000))]
    nodes: Option<u32>,
    /// The family of schedules, for the scenario `schedules` [default: workloads].
    #[arg(long, value_enum, value_name = "FAMILY")]
    draw: Option<Draw>,
    /// Print every event of the run.
    #[arg(long, conflicts_with = "seeds")]
    trace: bool,
    /// Write one self-contained page with the run's time line, faults, invariants and KPIs. Of a range of seeds it
    /// lists the runs, and shows the first that fails, or else the first.
    #[arg(long, value_name = "FILE.html")]
    report: Option<PathBuf>,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

fn parse_range(text: &str) -> Result<Range<u64>, String> {
    let error = || format!("{text:?} is not a range of seeds: expected something like 0..1000");
    let (first, end) = text.split_once("..").ok_or_else(error)?;
    let range = first.parse().map_err(|_| error())?..end.parse().map_err(|_| error())?;
    if range.is_empty() { Err(error()) } else { Ok(range) }
}

/// Result of a simulation, for JSON and YAML output.
#[derive(Serialize)]
struct SimulationSummary {
    scenario: String,
    // The first seed and the exclusive end.
    seeds: (u64, u64),
    // Hash of the runs' event logs and disks.
    digest: String,
    virtual_seconds: f64,
    real_seconds: f64,
    // The three `settled` fields time the convergence of the members' views of each other, of the replicas,
    // and of all facts.
    members_settled: ConvergenceSummary,
    workloads_settled: ConvergenceSummary,
    all_settled: ConvergenceSummary,
    slowest_seed: u64,
    counts: std::collections::BTreeMap<String, u64>,
    kpis: Vec<KpiSummary>,
}

/// Time from the end of the faults until convergence, in seconds.
#[derive(Serialize)]
struct ConvergenceSummary {
    median_seconds: f64,
    worst_seconds: f64,
}

impl ConvergenceSummary {
    fn of(times: &Times) -> Self {
        Self { median_seconds: times.quantile(0.5), worst_seconds: times.quantile(1.0) }
    }
}

fn format_convergence(times: &Times) -> String {
    let ConvergenceSummary { median_seconds, worst_seconds } = ConvergenceSummary::of(times);
    format!("{median_seconds:.1} s and {worst_seconds:.1} s")
}

/// A key performance indicator of a use case, over all seeds.
#[derive(Serialize)]
struct KpiSummary {
    about: String,
    unit: &'static str,
    median: f64,
    least: f64,
    most: f64,
    // The wanted limit, as text.
    bound: String,
}

/// Summarizes each KPI. Its values are sorted, so the minimum, median and maximum are found by index.
fn kpis(batch: &Batch) -> Vec<KpiSummary> {
    let value_at = |values: &[f64], at: usize| values.get(at).copied().unwrap_or_default();
    let summarize = |(kpi, values): &(KpiResult, Vec<f64>)| KpiSummary {
        about: kpi.about.clone(),
        unit: kpi.unit,
        median: value_at(values, values.len() / 2),
        least: value_at(values, 0),
        most: value_at(values, values.len().saturating_sub(1)),
        bound: kpi.bound.clone(),
    };
    batch.kpis.iter().map(summarize).collect()
}

/// A scenario that is ready to run.
struct Simulation<'a> {
    name: &'a str,
    scenario: &'a Scenario,
    /// The option `--nodes`, which `scenario` already obeys.
    nodes: Option<u32>,
    report: Option<ReportFile>,
}

impl Simulation<'_> {
    /// Returns the command that runs this scenario with further `options`.
    fn command(&self, options: &str) -> String {
        let nodes = self.nodes.map_or_default(|nodes| format!(" --nodes {nodes}"));
        format!("codeco simulate {}{nodes} {options}", quoted(self.name))
    }

    fn report_of(&self, seed: u64, run: Recording, range: Option<RangeReport>) -> Report<'_> {
        Report {
            scenario: self.name,
            about: &self.scenario.about,
            version: env!("CARGO_PKG_VERSION"),
            replay: self.command(&format!("--seed {seed}")),
            run,
            range,
        }
    }
}

impl SimulateArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        if self.list {
            for (name, about) in builtin() {
                writeln!(session.stdout, "{name:<26} {about}")?;
            }
            writeln!(session.stdout, "{:<26} {}", schedules::NAME, schedules::ABOUT)?;
            return Ok(());
        }
        let name = self.scenario.clone().unwrap_or_default();
        if name == schedules::NAME && !Path::new(&name).is_file() {
            return schedules::run(&self, session);
        }
        if self.draw.is_some() {
            let message = format!("--draw applies only to the scenario `{}`", schedules::NAME);
            return Err(
                Failure::new(ExitClass::Usage, codes::SCENARIO_INVALID, message).next("leave the option out")
            );
        }
        let mut scenario = read(&name)?;
        if let Some(nodes) = self.nodes {
            let nodes = usize::try_from(nodes).unwrap_or(usize::MAX);
            // Each cluster needs at least one node. `fleet.nodes` is the number per cluster.
            scenario.fleet.clusters = scenario.fleet.clusters.min(nodes);
            scenario.fleet.nodes = nodes.div_ceil(scenario.fleet.clusters);
        }
        let report =
            self.report.as_deref().map(|path| ReportFile::check(path, Path::new(&name))).transpose()?;
        let simulation = Simulation { name: &name, scenario: &scenario, nodes: self.nodes, report };
        match &self.seeds {
            Some(seeds) => self.run_seed_range(session, &simulation, seeds.clone()),
            None => self.run_single_seed(session, &simulation, self.seed.unwrap_or(1)),
        }
    }

    fn jobs(&self) -> usize {
        let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        self.jobs.map_or(cores, usize::from)
    }

    fn run_single_seed(
        &self,
        session: &mut Session<'_>,
        simulation: &Simulation<'_>,
        seed: u64,
    ) -> Result<(), Failure> {
        let Simulation { name, scenario, .. } = *simulation;
        let options = SimulationOptions { trace: self.trace, ..SimulationOptions::default() };
        let began = Instant::now();
        let mut written = Ok(());
        let result = if let Some(file) = &simulation.report {
            let (result, recording) = record(scenario, seed, options);
            written = file.write(session, &simulation.report_of(seed, recording, None));
            result
        } else {
            run(scenario, seed, options)
        };
        let outcome = match result {
            Ok(outcome) => outcome,
            Err(failure) => return Err(violation_failure(session, simulation, &failure, written)),
        };
        let batch = as_batch(outcome, seed);
        self.print(session, name, scenario, &batch, seed..seed + 1, began.elapsed())?;
        written
    }

    fn run_seed_range(
        &self,
        session: &mut Session<'_>,
        simulation: &Simulation<'_>,
        seeds: Range<u64>,
    ) -> Result<(), Failure> {
        let Simulation { name, scenario, .. } = *simulation;
        let first_runs = Mutex::new(FirstRuns::default());
        let (began, last_drawn) = (Instant::now(), Mutex::new(Instant::now()));
        let (total, is_terminal) = (seeds.end - seeds.start, std::io::stderr().is_terminal());
        let progress = |progress: Progress| {
            if let Some(run) = progress.passed.filter(|_| simulation.report.is_some()) {
                first_runs.lock().add(run);
            }
            let mut last_drawn = last_drawn.lock();
            if is_terminal && (last_drawn.elapsed() >= PROGRESS_EVERY || progress.done == total) {
                *last_drawn = Instant::now();
                let _ = write!(std::io::stderr(), "\r{}", progress_bar(progress, total, began.elapsed()));
            }
        };
        let options = SimulationOptions::default();
        let result = run_seeds(scenario, seeds.clone(), self.jobs(), options, &progress);
        if is_terminal {
            writeln!(session.stderr)?;
        }
        let took = began.elapsed();
        let mut written = Ok(());
        if let Some(file) = &simulation.report {
            let failed = result.as_ref().err().map(|failure| failure.seed);
            let command = simulation.command(&format!("--seeds {}..{}", seeds.start, seeds.end));
            let mut range =
                RangeReport::new(command, &seeds, failed.unwrap_or(seeds.end), &first_runs.lock());
            if let Ok(batch) = &result {
                range.add_totals(batch, batch.counts.missing(scenario));
            }
            // A seed gives the same run again, so only the one that is shown needs a recording.
            let shown = failed.unwrap_or(seeds.start);
            let (_, recording) = record(scenario, shown, options);
            written = file.write(session, &simulation.report_of(shown, recording, Some(range)));
        }
        let batch = match result {
            Ok(batch) => batch,
            Err(failure) => return Err(violation_failure(session, simulation, &failure, written)),
        };
        self.print(session, name, scenario, &batch, seeds, took)?;
        written?;
        // A run proves nothing about events that the scenario expects but that never occurred.
        let missing = batch.counts.missing(scenario);
        if missing.is_empty() {
            return Ok(());
        }
        Err(Failure::new(
            ExitClass::Error,
            codes::SIMULATION_SHOWS_NOTHING,
            format!("never happened, so nothing is shown about it: {}", missing.join(", ")),
        )
        .about(format!("scenario/{name}"))
        .next("run more seeds, or remove it from `ends.happens` and `faults.mix`"))
    }

    fn print(
        &self,
        session: &mut Session<'_>,
        name: &str,
        scenario: &Scenario,
        batch: &Batch,
        seeds: Range<u64>,
        took: Duration,
    ) -> Result<(), Failure> {
        let Convergence { members, workloads, all } = &batch.settled;
        if let Some(as_yaml) = self.output.yaml() {
            let summary = SimulationSummary {
                scenario: name.to_owned(),
                seeds: (seeds.start, seeds.end),
                digest: format!("{:016x}", batch.digest),
                virtual_seconds: batch.simulated_s,
                real_seconds: took.as_secs_f64(),
                members_settled: ConvergenceSummary::of(members),
                workloads_settled: ConvergenceSummary::of(workloads),
                all_settled: ConvergenceSummary::of(all),
                slowest_seed: batch.slowest,
                counts: batch.counts.lines().into_iter().collect(),
                kpis: kpis(batch),
            };
            return session.write_value(&summary, as_yaml);
        }
        write!(session.stdout, "{}", batch.counts)?;
        let fleet = &scenario.fleet;
        writeln!(
            session.stdout,
            "{}, {} of {}; {}, no invariant violated; digest {:016x}",
            counted(fleet.hubs, "hub"),
            counted(fleet.clusters, "cluster"),
            counted(fleet.nodes, "node"),
            counted(seeds.end - seeds.start, "seed"),
            batch.digest
        )?;
        for KpiSummary { about, unit, median, least, most, bound } in kpis(batch) {
            writeln!(
                session.stdout,
                "KPI {about}: {median:.2} {unit} in the median, {least:.2} to {most:.2}; wanted {bound}"
            )?;
        }
        writeln!(
            session.stdout,
            "after the last fault, in the median and at worst: members see each other as they are within {}; \
             all replicas run as they should within {}; all members have each other's latest facts within {} (seed {})",
            format_convergence(members),
            format_convergence(workloads),
            format_convergence(all),
            batch.slowest
        )?;
        writeln!(
            session.stdout,
            "replicas of lost nodes rescheduled by one leader within a second: at most {}",
            batch.peak_moves_per_second
        )?;
        writeln!(
            session.stdout,
            "{:.0} s of virtual time in {:.1} s: {:.0} x real time",
            batch.simulated_s,
            took.as_secs_f64(),
            batch.simulated_s / took.as_secs_f64().max(1e-9)
        )?;
        Ok(())
    }
}

/// Loads a scenario. A file takes precedence over a built-in scenario of the same name.
fn read(name: &str) -> Result<Scenario, Failure> {
    let built_in = builtin_by_name(name).filter(|_| !Path::new(name).exists());
    let scenario = built_in.unwrap_or_else(|| Scenario::read(Path::new(name)));
    scenario.map_err(|error| {
        Failure::new(ExitClass::Usage, codes::SCENARIO_INVALID, error.to_string())
            .about(format!("scenario/{name}"))
            .next("correct it; `codeco simulate --list` lists the built-in scenarios")
    })
}

/// Wraps the outcome of one seed in a batch, so that it is printed like a range of seeds.
fn as_batch(outcome: Outcome, seed: u64) -> Batch {
    let mut batch = Batch {
        digest: outcome.digest,
        simulated_s: outcome.simulated_s,
        slowest: seed,
        peak_moves_per_second: outcome.peak_moves_per_second,
        counts: outcome.counts,
        ..Batch::default()
    };
    batch.add_convergence_times(&outcome.settled);
    batch.add_kpis(&outcome.kpis);
    batch
}

fn progress_bar(progress: Progress, total: u64, took: Duration) -> String {
    const WIDTH: u64 = 24;
    let filled = usize::try_from(WIDTH * progress.done / total.max(1)).unwrap_or(0);
    let seconds = took.as_secs_f64().max(1e-9);
    #[allow(clippy::cast_precision_loss)]
    let rate = progress.done as f64 / seconds;
    format!(
        "[{}{}] {}/{total} seeds, {rate:.1} seeds/s, {:.0} x real time ",
        "#".repeat(filled),
        " ".repeat(usize::try_from(WIDTH).unwrap_or(0) - filled),
        progress.done,
        progress.simulated_s / seconds
    )
}

/// Builds the error for a violated invariant, with a replay command and a shrunk scenario that also fails.
/// A report that was not `written` is only mentioned, because the violation decides the exit code.
fn violation_failure(
    session: &mut Session<'_>,
    simulation: &Simulation<'_>,
    failure: &RunFailure,
    written: Result<(), Failure>,
) -> Failure {
    let Simulation { name, scenario, .. } = *simulation;
    let seed = failure.seed;
    let replay = simulation.command(&format!("--seed {seed} --trace"));
    let message = format!("seed {seed}, after {:.1} s: {}", failure.at_s, failure.violation);
    let error =
        Failure::new(ExitClass::Error, codes::PROMISE_BROKEN, &message).about(format!("scenario/{name}"));
    // Write errors are ignored: the failure is returned even if stderr is closed.
    if let Err(unwritten) = written {
        let _ = writeln!(session.stderr, "{}", unwritten.to_text().trim_end());
    }
    for line in &failure.tail[failure.tail.len().saturating_sub(TAIL)..] {
        let _ = writeln!(session.stderr, "{line}");
    }
    let _ = writeln!(
        session.stderr,
        "{message}
replay: {replay}
looking for a smaller scenario; press Ctrl-C to skip"
    );
    // `shrink` searches for a smaller scenario that still fails. It is saved to a file, and `smaller` is the
    // command that replays it.
    let smaller = shrink(scenario, failure, SimulationOptions::default()).and_then(|shrunk| {
        let base = Path::new(name).file_stem().map_or_default(|stem| stem.to_string_lossy().into_owned());
        let path = PathBuf::from(format!("shrunk-{base}-{seed}.toml"));
        let text = shrunk.scenario.to_toml().ok()?;
        std::fs::write(&path, text).ok()?;
        // An act is an event that the scenario lists for a fixed time.
        let acts = shrunk.scenario.acts.len();
        let fleet = &shrunk.scenario.fleet;
        Some(format!(
            "codeco simulate {} --seed {seed} --trace: {acts} acts, {} of {}",
            quoted(&path.to_string_lossy()),
            counted(fleet.clusters, "cluster"),
            counted(fleet.nodes, "node")
        ))
    });
    error.next(smaller.map_or_else(|| replay.clone(), |smaller| format!("{replay}; smaller: {smaller}")))
}
