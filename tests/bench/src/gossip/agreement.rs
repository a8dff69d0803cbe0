//! `gossip --agreement`: validates the simulation against the same number of real agents, in one run.
//!
//! Two metrics exist in both and must agree within a factor of two: failure detection time and probe rate.
//! Idle traffic and join time are shown without a pass threshold, because real agents do more. Their traffic
//! includes leases, facts and a hub connection, and their start waits for CPUs, certificates and handshakes.
//! The simulation has none of these.

use std::time::{Duration, Instant};

use codeco_simulations::membership::{self, MeasurementPlan};

use super::ours::Ours;
use super::{Error, Figures, Options, measure};
use crate::bars::Bars;
use crate::report::{Report, Samples, median};

/// Measures real agents and the simulation at each cluster size.
pub(super) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Error> {
    let config = options.config()?;
    let setting = format!("{} kills, our profile {}", options.kills, options.profile);
    let mut report = Report::new("gossip-agreement", seed, 1, &setting, bars);
    for nodes in options.sizes(&[50]) {
        let mut ours = Ours::new(nodes, &options.profile)?;
        // The `false` skips the stress phases: packet loss and CPU overload.
        let real = measure(&mut ours, nodes, options, false, &mut fastrand::Rng::with_seed(seed))?;
        let probes = probes(&ours, nodes, options.idle_seconds)?;
        drop(ours);
        let (kills, rest) = (options.kills, options.idle_seconds);
        let plan = MeasurementPlan { kills, rest, loss: 0, pauses: 0, paused_per_second: 0, updates: 0 };
        let simulated = membership::measure(nodes, config, seed, plan);
        let join = membership::join_time(nodes, config, seed).unwrap_or(f64::INFINITY);
        add_rows(&mut report, nodes, (&real, probes), (&simulated, join));
    }
    Ok(report)
}

/// Measures the probes and probe replies sent per agent and second.
fn probes(ours: &Ours, nodes: usize, seconds: u64) -> Result<f64, Error> {
    let (before, began) = (ours.probes()?, Instant::now());
    std::thread::sleep(Duration::from_secs(seconds));
    Ok((ours.probes()? - before) / began.elapsed().as_secs_f64() / nodes as f64)
}

/// Adds the rows of one cluster size. `probes` is the real agents' probe rate, `join` the simulated join
/// time.
fn add_rows(
    report: &mut Report,
    nodes: usize,
    (real, probes): (&Figures, f64),
    (simulated, join): (&membership::MembershipStats, f64),
) {
    let worst = |times: &[f64]| times.iter().copied().fold(f64::NEG_INFINITY, f64::max);
    let samples = |side: &str, metric, unit, value| Samples {
        case: format!("{side} × {nodes}"),
        metric,
        unit,
        values: vec![value],
    };
    let kills = (&real.detection, &simulated.kills);
    // Each entry: metric, unit, real value, simulated value.
    let must_agree = [
        ("kill, all know, median", "s", median(kills.0), median(kills.1)),
        ("kill, all know, worst", "s", worst(kills.0), worst(kills.1)),
        ("probes at rest", "in 1 s", probes, simulated.probes),
    ];
    for (metric, unit, real, simulated) in must_agree {
        report
            .compare(&samples("codeco", metric, unit, real), &samples("simulated", metric, unit, simulated));
        // The factor between the two values, whichever is larger.
        let factor = (real / simulated).max(simulated / real);
        report.against(&samples("apart", metric, "times", factor), "allowed: 2 times", 2.0);
    }
    let informational = [
        ("idle traffic", "B/s", real.idle.bytes, simulated.bytes),
        ("join, all see all", "s", real.join, join),
    ];
    for (metric, unit, real, simulated) in informational {
        report
            .compare(&samples("codeco", metric, unit, real), &samples("simulated", metric, unit, simulated));
    }
}
