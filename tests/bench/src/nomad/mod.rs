//! `nomad`: the same work on CODECO and on Nomad, with real processes on a hub or server and three nodes.
//!
//! The sides run one after the other, each in an enclosure of its own (`enclosure`). One procedure (`work`)
//! drives both, and learns of a start from the workload itself, so no side is timed by its own reports.
//!
//! Memory is the proportional set size of all processes except the workloads. These have no probes, so they
//! use the lean init. HTTP and gRPC probes need the larger one, whose relocated tables cannot be shared.
//!
//! The CLI takes the largest part of a single start, much of it for relocations; packing those would require
//! glibc 2.36 on every node. Many starts are dominated by `exec`, page faults and cgroups.

mod enclosure;
mod groups;
mod ours;
mod processes;
mod theirs;
mod work;

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::ValueEnum;

use crate::bars::Bars;
use crate::report::{Report, Samples};
use crate::testbed::Error;
use groups::Groups;
use work::{Figures, Size};

/// Options of `nomad`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Nomad's program. `micromamba create -p DIR -c conda-forge nomad=1.6.3` installs it as DIR/bin/nomad.
    #[arg(long, default_value = "nomad")]
    nomad: PathBuf,
    /// Measure CODECO only. The bars that compare it with Nomad then count as missed.
    #[arg(long)]
    without_nomad: bool,
    /// Give neither side control groups, even if the machine allows them.
    #[arg(long)]
    without_groups: bool,
    #[command(flatten)]
    size: Size,
}

/// Options of the child process that measures one side.
#[derive(Debug, clap::Args)]
pub(crate) struct SideOptions {
    #[arg(value_enum)]
    side: Side,
    /// The side's program.
    program: PathBuf,
    /// Folder for the side's state and its figures.
    folder: PathBuf,
    #[arg(value_enum)]
    groups: Groups,
    #[command(flatten)]
    size: Size,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Side {
    Codeco,
    Nomad,
}

const FIGURES_FILE: &str = "figures.json";

/// Runs the benchmark.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Error> {
    enclosure::check_prerequisites()?;
    let codeco = codeco_program()?;
    let version = if options.without_nomad { None } else { Some(theirs::version(&options.nomad)?) };
    let groups = if options.without_groups { Groups::Without } else { Groups::of_this_machine() };
    let ours = measure(Side::Codeco, &codeco, groups, options.size)?;
    let theirs = match version {
        Some(_) => Some(measure(Side::Nomad, &options.nomad, groups, options.size)?),
        None => None,
    };
    let setting = format!(
        "{} replicas, {} s at rest, {}, {}",
        options.size.replicas,
        options.size.rest_seconds,
        version.as_deref().unwrap_or("without Nomad"),
        groups.describe()
    );
    let mut report = Report::new("nomad", seed, 1, &setting, bars);
    add_rows(&mut report, options.size, &ours, theirs.as_ref());
    Ok(report)
}

/// Returns the `codeco` to measure. This program cannot stand in for it, because the benchmark's own processes
/// would then take a share of its pages.
fn codeco_program() -> Result<PathBuf, Error> {
    if let Some(program) = std::env::var_os("CODECO_PROGRAM") {
        return Ok(program.into());
    }
    let beside = std::env::current_exe()?.with_file_name("codeco");
    if !beside.is_file() {
        return Err(format!("{} is missing: build it, or set CODECO_PROGRAM", beside.display()).into());
    }
    Ok(beside)
}

fn measure(side: Side, program: &Path, groups: Groups, size: Size) -> Result<Figures, Error> {
    let folder = tempfile::tempdir()?;
    let mut arguments: Vec<OsString> =
        vec!["nomad-side".into(), word(&side), program.into(), folder.path().into(), word(&groups)];
    arguments.extend(size.arguments().map(OsString::from));
    let variables = [("TMPDIR", folder.path()), ("CODECO_PROGRAM", program)];
    enclosure::run(&arguments, &variables, groups)?;
    Ok(serde_json::from_slice(&std::fs::read(folder.path().join(FIGURES_FILE))?)?)
}

/// Returns a value as it is written on the command line.
fn word(value: &impl ValueEnum) -> OsString {
    value.to_possible_value().map_or_default(|value| value.get_name().into())
}

/// Measures one side, inside its enclosure.
pub(crate) fn run_side(options: &SideOptions) -> Result<(), Error> {
    let SideOptions { side, program, folder, groups, size } = options;
    enclosure::furnish(*groups)?;
    eprintln!("Starting three nodes of {}", program.display());
    let figures = match side {
        Side::Codeco => work::measure(&ours::Codeco::start()?, folder, *groups, *size)?,
        Side::Nomad => {
            work::measure(&theirs::Nomad::start(program, folder, *groups)?, folder, *groups, *size)?
        }
    };
    Ok(std::fs::write(folder.join(FIGURES_FILE), serde_json::to_vec(&figures)?)?)
}

fn add_rows(report: &mut Report, size: Size, ours: &Figures, theirs: Option<&Figures>) {
    let mut their_rows = theirs.into_iter().flat_map(|figures| rows("nomad", size, figures));
    for row in rows("codeco", size, ours) {
        match their_rows.next() {
            Some(their_row) => {
                report.compare(&row, &their_row);
                report.add(&their_row);
            }
            None => report.add(&row),
        }
        match row.metric {
            MEMORY_FOR_EACH => report.against(&row, "allowed: 0.5 MiB", 0.5),
            PROCESSOR => report.against(&row, "allowed: 0.5 % of a core", 0.5),
            _ => {}
        }
    }
}

const MEMORY_FOR_EACH: &str = "memory for each replica";
const PROCESSOR: &str = "processor at rest";

fn rows(case: &str, size: Size, figures: &Figures) -> [Samples; 8] {
    let row =
        |metric, unit, values: &[f64]| Samples { case: case.into(), metric, unit, values: values.to_vec() };
    let for_each_mib = (figures.full_mib - figures.empty_mib) / f64::from(size.replicas);
    [
        row("until one replica runs", "ms", &figures.one_ms),
        row("until all replicas run", "ms", &[figures.all_ms]),
        row("memory, empty", "MiB", &[figures.empty_mib]),
        row("memory with all replicas", "MiB", &[figures.full_mib]),
        row(MEMORY_FOR_EACH, "MiB", &[for_each_mib]),
        row(PROCESSOR, "% of a core", &[figures.rest_percent]),
        row("until a killed node's work runs", "ms", &[figures.failover_ms]),
        row("work of that node", "replicas", &[f64::from(figures.moved)]),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIZE: Size = Size { rounds: 1, replicas: 100, rest_seconds: 1 };

    fn figures(one_ms: f64, all_ms: f64, full_mib: f64, rest_percent: f64) -> Figures {
        let one_ms = vec![one_ms];
        Figures { one_ms, all_ms, empty_mib: 50.0, full_mib, rest_percent, failover_ms: 1.0, moved: 1 }
    }

    fn passes(ours: &Figures, theirs: Option<&Figures>) -> bool {
        let mut report = Report::new("nomad", 1, 1, "", Bars::built_in().unwrap());
        add_rows(&mut report, SIZE, ours, theirs);
        report.misses().is_empty()
    }

    #[test]
    fn each_goal_has_a_bar_that_can_be_missed() {
        let nomad = figures(100.0, 1_000.0, 4_000.0, 100.0);
        assert!(passes(&figures(9.0, 23.0, 99.0, 0.4), Some(&nomad)));
        assert!(!passes(&figures(9.0, 23.0, 99.0, 0.4), None));
        for missed in [
            figures(11.0, 23.0, 99.0, 0.4),
            figures(9.0, 24.0, 99.0, 0.4),
            figures(9.0, 23.0, 101.0, 0.4),
            figures(9.0, 23.0, 99.0, 0.6),
        ] {
            assert!(!passes(&missed, Some(&nomad)), "{missed:?}");
        }
    }
}
