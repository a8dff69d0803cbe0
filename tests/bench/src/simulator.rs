//! `simulator`: speed of whole-fleet simulation on one core relative to real time, with a profile by event
//! kind.
//!
//! Large fleets are limited by memory access, mostly to each node's view of the others. Huge pages help: set
//! `GLIBC_TUNABLES=glibc.malloc.hugetlb=1`.

use clap::Args;
use codeco_simulations::fleet::{SpeedReport, builtin_by_name, measure_speed};
use codeco_simulations::peak_megabytes;

use crate::bars::Bars;
use crate::report::{Report, Samples};

/// The simulated scenario.
const SCENARIO: &str = "churn";
/// Number of event kinds in the profile, most expensive first.
const PROFILE_ROWS: usize = 8;

#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Fleet sizes in nodes, in clusters of a hundred. The largest runs last, because peak memory is measured
    /// per process.
    #[arg(long, value_delimiter = ',', default_values_t = [1_000, 10_000])]
    nodes: Vec<usize>,
    /// Virtual seconds of node and application churn.
    #[arg(long, default_value_t = 60.0)]
    seconds: f64,
}

pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Box<dyn std::error::Error>> {
    let scenario = builtin_by_name(SCENARIO).ok_or("the scenario is missing")??;
    let setting = format!("one thread, scenario {SCENARIO}, {} virtual seconds", options.seconds);
    let mut report = Report::new("simulator", seed, 1, &setting, bars);
    let mut sizes = options.nodes.clone();
    sizes.sort_unstable();
    sizes.dedup();
    for nodes in sizes {
        let mut scenario = scenario.clone();
        // Scale the scenario so that the event rate per node is the same at every size.
        let scenario_nodes = scenario.fleet.clusters * scenario.fleet.nodes;
        let scale = nodes as f64 / scenario_nodes as f64;
        scenario.users.apps = (scenario.users.apps * nodes).div_ceil(scenario_nodes);
        scenario.fleet.nodes = scenario.fleet.nodes.min(nodes);
        scenario.fleet.clusters = nodes.div_ceil(scenario.fleet.nodes);
        scenario.users.requests_per_minute *= scale;
        scenario.faults.per_minute *= scale;
        // The faults last exactly this long: both ends of the range are equal.
        scenario.faults.last_s = (options.seconds, options.seconds);
        let speed = measure_speed(&scenario, seed)?;
        eprintln!("{nodes} nodes: done");
        add_rows(&mut report, nodes, &speed);
    }
    Ok(report)
}

/// Adds the rows of one fleet size.
fn add_rows(report: &mut Report, nodes: usize, speed: &SpeedReport) {
    let case = format!("fleet × {nodes}");
    let samples = |metric, unit, value| Samples { case: case.clone(), metric, unit, values: vec![value] };
    // A run has two phases: `start`, until all replicas run, and `churn`, in which nodes and applications
    // come and go.
    let ms_per_virtual_second = 1_000.0 * speed.churn.took_s / speed.churn.simulated_s;
    // The pass threshold is 100 times real time up to 1,000 nodes, and 10 times above.
    let allowed = if nodes <= 1_000 { 10.0 } else { 100.0 };
    let name = format!("allowed: {allowed:.0} ms");
    report.against(&samples("a virtual second takes", "ms", ms_per_virtual_second), &name, allowed);
    report.add(&samples("times real time", "x", 1_000.0 / ms_per_virtual_second));
    report.add(&samples(
        "the same, from nothing until all run",
        "x",
        speed.start.simulated_s / speed.start.took_s,
    ));
    report.add(&samples(
        "a node takes in a virtual second",
        "us",
        1_000.0 * ms_per_virtual_second / nodes as f64,
    ));
    report.add(&samples(
        "events in a virtual second",
        "events",
        speed.events as f64 / speed.churn.simulated_s,
    ));
    report.add(&samples("copies placed", "copies", speed.placements as f64));
    if let Some(megabytes) = peak_megabytes() {
        report.add(&samples("memory, peak", "MB", megabytes as f64));
    }
    let total: f64 = speed.costs.iter().map(|(_, share)| share.seconds).sum();
    for (kind, share) in speed.costs.iter().take(PROFILE_ROWS) {
        report.add(&samples(kind, "% of the time", 100.0 * share.seconds / total));
    }
}
