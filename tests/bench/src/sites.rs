//! `sites`: the cost of a site at rest against the number of sites. Each site is one real agent.

use std::time::Instant;

use codeco_console::local::{LocalAgent, RuntimeKind};

use crate::bars::Bars;
use crate::idle::{self, IdleCost};
use crate::net;
use crate::report::{Report, Samples};
use crate::testbed::{Error, FleetShape, Polling, Testbed, app};

/// Replicas of the application that is placed after the measurement, each in another cluster.
const REPLICAS: u32 = 6;

/// Options of `sites`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Numbers of clusters. Each cost is compared with that of the first.
    #[arg(long, value_delimiter = ',', default_value = "10,25,50,100,200", value_parser = clap::value_parser!(u32).range(6..=1_000))]
    clusters: Vec<u32>,
    /// Seconds over which the cost is measured.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..))]
    idle_seconds: u64,
}

struct Figures {
    cost: IdleCost,
    // Seconds until all agents are ready, and until an application's replicas are.
    ready: f64,
    placed: f64,
}

/// Runs the benchmark. The outer process re-executes itself in a network namespace and exits without
/// returning.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Error> {
    // `true`: serf is not needed.
    net::check_prerequisites(true)?;
    if let Some(status) = net::enter()? {
        std::process::exit(status.code().unwrap_or(1));
    }
    let mut report = Report::new("sites", seed, 1, &format!("{} s at rest", options.idle_seconds), bars);
    let mut first: Option<Vec<Samples>> = None;
    for clusters in &options.clusters {
        let Figures { cost, ready, placed } = measure(*clusters, options.idle_seconds)?;
        let samples = |metric, unit, value| Samples {
            case: format!("{clusters} clusters"),
            metric,
            unit,
            values: vec![value],
        };
        let traffic = samples("traffic", "B/s", cost.bytes);
        let processor = samples("processor", "% of a core", cost.cpu);
        let costs = vec![traffic.clone(), samples("packets", "in 1 s", cost.packets), processor.clone()];
        match &first {
            Some(first) => costs.iter().zip(first).for_each(|(ours, first)| report.compare(ours, first)),
            None => {
                report.against(&traffic, "allowed: 1100 B/s", 1_100.0);
                report.add(&costs[1]);
                report.against(&processor, "allowed: 0.1 % of a core", 0.1);
                first = Some(costs);
            }
        }
        let private = cost.private.iter().copied().fold(0.0, f64::max);
        report.against(&samples("private memory, most", "MiB", private), "allowed: 12 MiB", 12.0);
        report.against(&samples("start, all ready", "s", ready), "allowed: 15 s", 15.0);
        report.add(&samples("apply, six replicas ready", "s", placed));
    }
    Ok(report)
}

fn measure(clusters: u32, idle_seconds: u64) -> Result<Figures, Error> {
    let shape = FleetShape { clusters, nodes: 1, runtime: RuntimeKind::Simulated, agent_args: Vec::new() };
    let polling = Polling { deadline: idle::SETTLE, pause: std::time::Duration::from_millis(20) };
    let began = Instant::now();
    let testbed = Testbed::start(shape, polling)?;
    let ready = began.elapsed().as_secs_f64();
    eprintln!("{clusters} clusters: ready after {ready:.1} s");
    std::thread::sleep(idle::SETTLE);
    let pids: Vec<u32> = testbed.fleet.agents().iter().filter_map(LocalAgent::pid).collect();
    let cost = idle::measure(&pids, idle_seconds)?;
    eprintln!("{clusters} clusters: {:.0} B/s and {:.3} % of a core each", cost.bytes, cost.cpu);
    // A fleet that rests must still work.
    let container =
        serde_json::json!({"name": "work", "image": "work", "resources": {"requests": {"cpu": "10m"}}});
    let placement = serde_json::json!({"replicas": REPLICAS, "spread": {"maxPerCluster": 1}});
    let began = Instant::now();
    testbed.apply(&app("spread", &container, &placement))?;
    testbed.until("all replicas are ready", || {
        let apps: Vec<codeco_protocol::api::AppView> = testbed.get(&["apps"])?;
        Ok(apps.first().filter(|app| app.replicas_ready == REPLICAS).map(drop))
    })?;
    let placed = began.elapsed().as_secs_f64();
    testbed.stop()?;
    Ok(Figures { cost, ready, placed })
}
