//! `gossip --simulated`: runs only the membership core, in one thread and virtual time. This allows far
//! larger clusters than one machine can run as processes.

use codeco_simulations::membership::{MeasurementPlan, MembershipStats, measure};

use super::{Error, Options};
use crate::bars::Bars;
use crate::report::{Report, Samples};

/// A separate benchmark name, because the bars of `gossip` apply to real agents.
const BENCH: &str = "gossip-simulated";
/// Clusters up to this size are measured in full; larger ones get fewer kills and shorter stress phases.
const FULL: usize = 1_000;
/// Minimum number of kills, unless fewer were requested.
const KILLS_MIN: usize = 3;
/// Each second, one in `HELD_SHARE` processes is paused, but at most `HELD_MAX`.
const HELD_SHARE: usize = 20;
const HELD_MAX: usize = 50;
/// Number of members that publish an update, one after the other.
const UPDATES: usize = 10;

/// Measures each cluster size.
pub(super) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Error> {
    let config = options.config()?;
    let setting = format!("{} kills, our profile {}, virtual time", options.kills, options.profile);
    let mut report = Report::new(BENCH, seed, 1, &setting, bars);
    let mut all = Vec::new();
    for nodes in options.sizes(&[100, 1_000, 10_000]) {
        let figures = measure(nodes, config, seed, extent(options, nodes));
        eprintln!("simulated × {nodes}: done");
        add(&mut report, &figures);
        all.push(figures);
    }
    let mut slope = |metric, of: fn(&MembershipStats) -> f64, allowed: f64| {
        let points: Vec<(f64, f64)> = all.iter().map(|figures| (figures.nodes as f64, of(figures))).collect();
        let Some(slope) = log_log_slope(&points) else { return };
        let case = "simulated, all sizes".to_owned();
        let samples = Samples { case, metric, unit: "per decade of both", values: vec![slope] };
        report.against(&samples, &format!("allowed: {allowed}"), allowed);
    };
    slope("slope of traffic against members", |figures| figures.bytes, 0.1);
    slope("slope of kill, p99, against members", |figures| p99(&figures.kills), 0.1);
    Ok(report)
}

/// Scales the work down so that a run takes minutes. Each vote goes to every member, so events that trigger
/// votes cost more in larger clusters. A single kill still yields one sample per surviving member.
fn extent(options: &Options, nodes: usize) -> MeasurementPlan {
    let (kills, seconds) = (options.kills, options.stress_seconds);
    let fewer = (nodes / FULL).max(1);
    MeasurementPlan {
        kills: (kills / fewer).clamp(kills.min(KILLS_MIN), kills),
        rest: options.idle_seconds,
        loss: (seconds / fewer as u64).max(1),
        pauses: (seconds / (fewer * fewer) as u64).max(1),
        paused_per_second: nodes.div_ceil(HELD_SHARE).min(HELD_MAX),
        updates: UPDATES,
    }
}

/// The 99th percentile; infinite if a change never arrived.
fn p99(times: &[f64]) -> f64 {
    MembershipStats::quantile(times, 0.99).unwrap_or(f64::INFINITY)
}

fn add(report: &mut Report, figures: &MembershipStats) {
    let case = format!("simulated × {}", figures.nodes);
    let samples = |metric, unit, values| Samples { case: case.clone(), metric, unit, values };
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
    let logs: Vec<(f64, f64)> = points.iter().map(|(x, y)| (x.log10(), y.log10())).collect();
    let count = logs.len() as f64;
    let mean = |of: fn(&(f64, f64)) -> f64| logs.iter().map(of).sum::<f64>() / count;
    let (x, y) = (mean(|point| point.0), mean(|point| point.1));
    let both: f64 = logs.iter().map(|point| (point.0 - x) * (point.1 - y)).sum();
    let spread: f64 = logs.iter().map(|point| (point.0 - x) * (point.0 - x)).sum();
    let slope = both / spread;
    slope.is_finite().then_some(slope)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slope_of_what_grows_with_a_power_is_that_power() {
        let of = |power: f64| -> Vec<(f64, f64)> {
            [10.0, 100.0, 1_000.0].map(|x: f64| (x, 7.0 * x.powf(power))).to_vec()
        };
        for power in [0.0, 0.1, 1.0, -2.0] {
            let slope = log_log_slope(&of(power)).unwrap();
            assert!((slope - power).abs() < 1e-9, "{slope}");
        }
        assert_eq!(log_log_slope(&of(1.0)[..1]), None);
        assert_eq!(log_log_slope(&[(10.0, 2.0), (100.0, f64::INFINITY)]), None);
    }
}
