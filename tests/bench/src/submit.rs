//! `submit`: time until all replicas have started, after many applications are applied at once.
//!
//! The hub and agents are real processes on loopback that persist every promise before making it; only the
//! replicas are simulated. Time runs from the start of `codeco apply` until the runtime has started the last
//! replica, by the nodes' clocks (here all the same clock). It therefore covers the API, the backup of each
//! application on a second member, bids, mandates, decisions and reservations.
//!
//! The run is CPU-bound, and the leader takes the largest share. A different allocator does not help.

use std::time::{Duration, Instant};

use codeco_console::local::RuntimeKind;
use codeco_fabric::clock::wall_now;
use codeco_protocol::api::ReplicaView;

use crate::bars::Bars;
use crate::report::{Report, Samples};
use crate::testbed::{self, Error, FleetShape, Polling, Testbed};

/// Poll rarely: polling takes CPU from the fleet, and replicas report their own start times.
const POLLING: Polling = Polling { deadline: Duration::from_secs(120), pause: Duration::from_millis(500) };
/// The pass thresholds, in replicas started per second. The second is three times the rate of commit 35b26b3 on two
/// cores of an Intel Xeon at 2.0 GHz.
const TARGET_RATES: [f64; 2] = [1_500.0, 2_640.0];

/// Options of `submit`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Nodes of the cluster.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=100))]
    nodes: u32,
    /// Applications that are applied at once.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=100))]
    apps: u32,
    /// Replicas per application.
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..=256))]
    replicas: u32,
    /// Number of rounds.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
}

/// Runs the benchmark.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Error> {
    let shape = FleetShape {
        clusters: 1,
        nodes: options.nodes,
        runtime: RuntimeKind::Simulated,
        agent_args: Vec::new(),
    };
    let testbed = Testbed::start(shape, POLLING)?;
    let wanted = (options.apps * options.replicas) as usize;
    let (mut start_seconds, mut ready_seconds) = (Vec::new(), Vec::new());
    for round in 0..options.rounds {
        let (seconds, until_ready) = submit(&testbed, options, round, wanted)?;
        start_seconds.push(seconds);
        ready_seconds.push(until_ready);
    }
    testbed.stop()?;
    let setting = format!("{} nodes, {} applications at once", options.nodes, options.apps);
    let mut report = Report::new("submit", seed, wanted as u64, &setting, bars);
    let row =
        |metric, unit, values| Samples { case: "replicas of applications".into(), metric, unit, values };
    let micros_per_replica = |seconds: &f64| seconds * 1e6 / wanted as f64;
    let each =
        row("time for each until started", "us", start_seconds.iter().map(micros_per_replica).collect());
    for rate in TARGET_RATES {
        report.against(&each, &format!("allowed: {rate} per s"), 1e6 / rate);
    }
    report.add_rate(&row(
        "started",
        "per s",
        start_seconds.iter().map(|seconds| wanted as f64 / seconds).collect(),
    ));
    report.add(&row("all known to be ready", "s", ready_seconds));
    Ok(report)
}

/// Returns the seconds until all replicas have started, and until a polling client sees them all ready.
fn submit(testbed: &Testbed, options: &Options, round: u32, wanted: usize) -> Result<(f64, f64), Error> {
    let name = |app: u32| format!("burst-{round}-{app}");
    let apps: Vec<_> = (0..options.apps).map(|number| app(&name(number), options.replicas)).collect();
    let (began, began_at) = (Instant::now(), wall_now());
    testbed.apply_all(&apps)?;
    std::thread::sleep(POLLING.pause);
    let ready = testbed.until("all replicas are ready", || {
        let replicas: Vec<ReplicaView> = testbed.get(&["replicas"])?;
        Ok((replicas.iter().filter(|replica| replica.ready).count() == wanted).then_some(replicas))
    })?;
    let until_ready = began.elapsed().as_secs_f64();
    let last_start = ready.iter().map(|replica| replica.since).max().ok_or("there are no replicas")?;
    let apps: Vec<String> = (0..options.apps).map(|number| format!("app/{}", name(number))).collect();
    for app in &apps {
        testbed.codeco(&["delete", app])?;
    }
    testbed.until("all replicas are gone", || {
        Ok(testbed.get::<ReplicaView>(&["replicas"])?.is_empty().then_some(()))
    })?;
    // Both timestamps are wall-clock milliseconds.
    Ok((last_start.0.saturating_sub(began_at.0) as f64 / 1e3, until_ready))
}

fn app(name: &str, replicas: u32) -> serde_json::Value {
    let container = serde_json::json!({
        "name": "work", "command": ["work"], "resources": {"requests": {"cpu": "1m", "memory": "1Mi"}},
    });
    testbed::app(name, &container, &serde_json::json!({"replicas": replicas}))
}
