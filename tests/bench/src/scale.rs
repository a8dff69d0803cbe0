//! `scale`: the costs of a member and of the hub against the number of clusters, and the times to recover from
//! faults, in the simulator.

use clap::Args;
use codeco_simulations::fleet::{Recovery, ScaleReport, builtin_by_name, measure_scale, slope};

use crate::bars::Bars;
use crate::report::{Report, Samples};

/// The simulated scenario.
const SCENARIO: &str = "thousand-sites";

/// Options of `scale`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Numbers of clusters, each of ten nodes. Slopes are fitted to all of them.
    #[arg(long, value_delimiter = ',', default_value = "10,100,1000", value_parser = clap::value_parser!(u16).range(10..=1_999))]
    clusters: Vec<u16>,
}

/// Runs the benchmark. A broken invariant, or a recovery beyond its budget, is an error.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Box<dyn std::error::Error>> {
    let scenario = builtin_by_name(SCENARIO).ok_or("the scenario is missing")??;
    let mut report = Report::new("scale", seed, 1, &format!("one thread, scenario {SCENARIO}"), bars);
    let mut sizes = options.clusters.clone();
    sizes.sort_unstable();
    sizes.dedup();
    let mut runs = Vec::new();
    for clusters in sizes {
        eprintln!("{clusters} clusters: starting");
        let progress = |recovery: &Recovery| {
            eprintln!("{clusters} clusters: {:.0} virtual s after {}", recovery.took_s, recovery.after);
        };
        let figures = measure_scale(&scenario, usize::from(clusters), seed, &progress)?;
        add_size(&mut report, &figures);
        runs.push(figures);
    }
    add_slopes(&mut report, &runs);
    Ok(report)
}

fn add_size(report: &mut Report, figures: &ScaleReport) {
    let clusters = figures.clusters;
    for recovery in &figures.recoveries {
        let case = format!("{clusters} clusters, converged after");
        let took = Samples { case, metric: recovery.after, unit: "s", values: vec![recovery.took_s] };
        report.against(&took, &format!("allowed: {:.0} s", recovery.budget_s), recovery.budget_s);
    }
    for cost in &figures.costs {
        let case = format!("{clusters} clusters, {}", cost.payer);
        report.add(&Samples { case, metric: cost.name, unit: cost.unit, values: vec![cost.value] });
    }
    let case = format!("{clusters} clusters");
    let took = Samples { case, metric: "the run takes", unit: "s", values: vec![figures.span.took_s] };
    report.against(&took, "goal: 120 s", 120.0);
}

fn add_slopes(report: &mut Report, runs: &[ScaleReport]) {
    let [first, _, ..] = runs else { return };
    for (index, cost) in first.costs.iter().enumerate() {
        let (case, values) = (format!("slope, {}", cost.payer), vec![slope(runs, index)]);
        let samples = Samples { case, metric: cost.name, unit: "log-log", values };
        match cost.slope_max {
            Some(most) => report.against(&samples, &format!("allowed: {most}"), most),
            None => report.add(&samples),
        }
    }
}
