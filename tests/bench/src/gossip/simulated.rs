//! `gossip --simulated`: runs only the membership core, in one thread and virtual time. This allows far
//! larger clusters than one machine can run as processes.

use codeco_simulations::membership::{MeasurementPlan, MembershipStats, measure};

use super::{Error, Options};
use crate::bars::Bars;
use crate::report::{Report, Samples};

/// A separate benchmark name, because the pass thresholds of `gossip` apply to real agents.
const BENCH: &str = "gossip-simulated";
/// Clusters up to this size are measured in full; larger ones get fewer kills and shorter stress phases.
const FULL_RUN_NODES_MAX: usize = 1_000;
/// Minimum number of kills, unless fewer were requested.
const KILLS_MIN: usize = 3;
/// In the pause phase, one in `PAUSED_ONE_IN` simulated members is paused each second, but at most
/// `PAUSED_MAX`.
const PAUSED_ONE_IN: usize = 20;
const PAUSED_MAX: usize = 50;
/// Number of members that publish an update, one after the other.
const UPDATES: usize = 10;

/// Measures each cluster size.
pub(super) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Error> {
    let config = options.config()?;
    let setting = format!("{} kills, our profile {}, virtual time", options.kills, options.profile);
    let mut report = Report::new(BENCH, seed, 1, &setting, bars);
    let mut by_size = Vec::new();
    for nodes in options.sizes(&[100, 1_000, 10_000]) {
        let figures = measure(nodes, config, seed, measurement_plan(options, nodes));
        eprintln!("simulated × {nodes}: done");
        add_rows(&mut report, &figures);
        by_size.push(figures);
    }
    // Adds a row that shows how a figure grows with the cluster size: slope 0 is constant, 1 is linear.
    let mut add_slope = |metric, figure: fn(&MembershipStats) -> f64, allowed: f64| {
        let points: Vec<(f64, f64)> =
            by_size.iter().map(|figures| (figures.nodes as f64, figure(figures))).collect();
        let Some(slope) = log_log_slope(&points) else { return };
        let case = "simulated, all sizes".to_owned();
        let samples = Samples { case, metric, unit: "per decade of both", values: vec![slope] };
        report.against(&samples, &format!("allowed: {allowed}"), allowed);
    };
    add_slope("slope of traffic against members", |figures| figures.bytes, 0.1);
    add_slope("slope of kill, p99, against members", |figures| p99(&figures.kills), 0.1);
    Ok(report)
}

/// Scales the work down so that a run takes minutes. A kill or a pause triggers votes on a suspected member,
/// and each vote goes to every member, so both cost more in larger clusters. A single kill still yields one
/// sample per surviving member.
fn measurement_plan(options: &Options, nodes: usize) -> MeasurementPlan {
    let (kills, seconds) = (options.kills, options.stress_seconds);
    let divisor = (nodes / FULL_RUN_NODES_MAX).max(1);
    // The fields `rest`, `loss` and `pauses` are the lengths of three phases, in seconds.
    MeasurementPlan {
        kills: (kills / divisor).clamp(kills.min(KILLS_MIN), kills),
        rest: options.idle_seconds,
        loss: (seconds / divisor as u64).max(1),
        pauses: (seconds / (divisor * divisor) as u64).max(1),
        paused_per_second: nodes.div_ceil(PAUSED_ONE_IN).min(PAUSED_MAX),
        updates: UPDATES,
    }
}

/// The 99th percentile; infinite if a change never arrived.
fn p99(times: &[f64]) -> f64 {
    MembershipStats::quantile(times, 0.99).unwrap_or(f64::INFINITY)
}

/// Adds the rows of one cluster size.
fn add_rows(report: &mut Report, figures: &MembershipStats) {
    let case = format!("simulated × {}", figures.nodes);
    let samples = |metric, unit, values| Samples { case: case.clone(), metric, unit, values };
    // Rows with «all» have one time per event, until the last member knows; rows with «each» have one per
    // member.
    report.add(&samples("kill, all know", "s", figures.kills.clone()));
    report.against(&samples("kill, all know, p99", "s", vec![p99(&figures.kills)]), "allowed: 3 s", 3.0);
    let p50 = |times| MembershipStats::quantile(times, 0.5).unwrap_or(f64::INFINITY);
    report.add(&samples("kill, each knows, p50", "s", vec![p50(&figures.kills_each)]));
    report.add(&samples("kill, each knows, p99", "s", vec![p99(&figures.kills_each)]));
    report.add(&samples("restart, all know", "s", figures.restarts.clone()));
    report.add(&samples("change, all have it", "s", figures.updates.clone()));
    report.add(&samples("change, each has it, p99", "s", vec![p99(&figures.updates_each)]));
    report.add(&samples("idle traffic", "B/s", vec![figures.bytes]));
    let counts = [
        ("not known to all in a minute", figures.missed + figures.updates_missed),
        ("false deaths", figures.false_deaths),
        ("false deaths, 10 % loss", figures.false_deaths_loss),
        ("false deaths, pauses", figures.false_deaths_pauses),
    ];
    for (metric, count) in counts {
        report.against(&samples(metric, "events", vec![count as f64]), "allowed: none", 1.0);
    }
}

/// Returns the least-squares slope in log-log space, or `None` if there are fewer than two sizes or a value
/// is infinite.
fn log_log_slope(points: &[(f64, f64)]) -> Option<f64> {
    // Each point is a cluster size and the figure measured at it.
    let logs: Vec<(f64, f64)> = points.iter().map(|(size, figure)| (size.log10(), figure.log10())).collect();
    let count = logs.len() as f64;
    let mean = |coordinate: fn(&(f64, f64)) -> f64| logs.iter().map(coordinate).sum::<f64>() / count;
    let (mean_x, mean_y) = (mean(|point| point.0), mean(|point| point.1));
    let covariance: f64 = logs.iter().map(|point| (point.0 - mean_x) * (point.1 - mean_y)).sum();
    let variance: f64 = logs.iter().map(|point| (point.0 - mean_x) * (point.0 - mean_x)).sum();
    let slope = covariance / variance;
    slope.is_finite().then_some(slope)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slope_of_a_power_law_is_its_exponent() {
        let points = |power: f64| -> Vec<(f64, f64)> {
            [10.0, 100.0, 1_000.0].map(|x: f64| (x, 7.0 * x.powf(power))).to_vec()
        };
        for power in [0.0, 0.1, 1.0, -2.0] {
            let slope = log_log_slope(&points(power)).unwrap();
            assert!((slope - power).abs() < 1e-9, "{slope}");
        }
        assert_eq!(log_log_slope(&points(1.0)[..1]), None);
        assert_eq!(log_log_slope(&[(10.0, 2.0), (100.0, f64::INFINITY)]), None);
    }
}
