//! `rejoin`: time until a new hub has the complete fleet state, after the old one is killed and loses its
//! whole disk except the folder with the CA key.
//!
//! The fleet consists of real agents on loopback, with the runtime `simulated`. One application is applied at
//! the hub, so its home is lost with the disk; another is applied at an agent. Each trial measures from the
//! start of the new process until it lists all nodes as ready, the facts of all hosts, and all replicas. The
//! replicas must be ready and keep their fencing tokens: no workload may be disturbed.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use codeco_console::local::RuntimeKind;
use codeco_protocol::api::{NodeView, ReplicaView};

use crate::bars::Bars;
use crate::report::{Report, Samples};
use crate::testbed::{self, Error, FleetShape, Polling, Testbed};

const POLLING: Polling = Polling { deadline: Duration::from_secs(120), pause: Duration::from_millis(20) };

/// Options of `rejoin`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Number of trials; each wipes the hub's disk.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=100))]
    trials: u32,
    /// Clusters.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=100))]
    clusters: u32,
    /// Agents per cluster.
    #[arg(long, default_value_t = 25, value_parser = clap::value_parser!(u32).range(1..=200))]
    nodes: u32,
    /// Downtime of the hub, in seconds.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(0..=3_600))]
    away: u64,
}

/// Runs the benchmark.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Error> {
    let mut rejoin = Rejoin::start(options)?;
    // One list per time that `trial` returns.
    let mut figures = [Vec::new(), Vec::new(), Vec::new(), Vec::new()];
    for _ in 0..options.trials {
        let trial = rejoin.trial(Duration::from_secs(options.away))?;
        for (figure, time) in figures.iter_mut().zip(trial) {
            figure.push(time.as_secs_f64() * 1_000.0);
        }
    }
    rejoin.testbed.stop()?;
    let agents = options.clusters * options.nodes;
    let setting =
        format!("{} clusters of {} agents, hub away for {} s", options.clusters, options.nodes, options.away);
    let mut report = Report::new("rejoin", seed, u64::from(agents), &setting, bars);
    let case = format!("codeco × {agents}");
    let metrics = ["hub ready", "all nodes", "all facts", "full picture"];
    for (metric, values) in metrics.into_iter().zip(figures) {
        let row = Samples { case: case.clone(), metric, unit: "ms", values };
        if metric == "full picture" {
            report.against(&row, "allowed: 10 s", 10_000.0);
        } else {
            report.add(&row);
        }
    }
    Ok(report)
}

/// The node and fencing token of each replica.
type ReplicaPlaces = BTreeMap<String, String>;

struct Rejoin {
    testbed: Testbed,
    agents: usize,
    // The places before the first trial; they must never change.
    places: ReplicaPlaces,
}

impl Rejoin {
    /// Starts the fleet, applies one application at the hub and one at an agent, and waits until both run.
    fn start(options: &Options) -> Result<Self, Error> {
        let (clusters, nodes) = (options.clusters, options.nodes);
        let shape = FleetShape { clusters, nodes, runtime: RuntimeKind::Simulated, agent_args: Vec::new() };
        let testbed = Testbed::start(shape, POLLING)?;
        let agents = testbed.fleet.agents().len();
        testbed.apply(&app("at-hub", agents))?;
        testbed.use_server(Some(format!("https://{}", testbed.fleet.agents()[0].api())))?;
        testbed.apply(&app("at-agent", agents))?;
        testbed.use_server(None)?;
        let mut rejoin = Self { testbed, agents, places: ReplicaPlaces::new() };
        rejoin.places = rejoin.testbed.until("all nodes, facts and replicas are listed", || {
            let places = rejoin.replica_places()?;
            // Each of the two applications has as many replicas as there are agents.
            let is_complete =
                rejoin.has_all_nodes()? && rejoin.has_all_facts()? && places.len() == 2 * agents;
            Ok(is_complete.then_some(places))
        })?;
        Ok(rejoin)
    }

    /// Returns the times until the new hub was ready, listed all nodes, listed all facts, and listed all
    /// replicas.
    fn trial(&mut self, downtime: Duration) -> Result<[Duration; 4], Error> {
        // `None` selects the hub.
        self.testbed.fleet.kill(None);
        for entry in std::fs::read_dir(self.testbed.fleet.hub_state())? {
            let entry = entry?;
            match entry.file_type()? {
                _ if entry.file_name() == "ca" => {}
                kind if kind.is_dir() => std::fs::remove_dir_all(entry.path())?,
                _ => std::fs::remove_file(entry.path())?,
            }
        }
        std::thread::sleep(downtime);
        let began = Instant::now();
        self.testbed.fleet.start_hub()?;
        self.testbed.fleet.wait_hub()?;
        let ready = began.elapsed();
        self.testbed.use_server(None)?;
        let time_until = |description, check: fn(&Self) -> Result<bool, Error>| {
            self.testbed.until(description, || Ok(check(self)?.then(|| began.elapsed())))
        };
        let nodes = time_until("all nodes are listed", Self::has_all_nodes)?;
        let facts = time_until("all facts are listed", Self::has_all_facts)?;
        let full = time_until("all replicas are listed", |rejoin| {
            let places = rejoin.replica_places()?;
            if places.len() < rejoin.places.len() {
                return Ok(false);
            }
            let has_changed =
                |(replica, place): &(&String, &String)| rejoin.places.get(*replica) != Some(place);
            match places.iter().find(has_changed) {
                None => Ok(true),
                Some((replica, place)) => Err(format!("{replica} was touched: it is {place}").into()),
            }
        })?;
        Ok([ready, nodes, facts, full])
    }

    /// Returns `true` if all nodes are listed as ready.
    fn has_all_nodes(&self) -> Result<bool, Error> {
        let nodes: Vec<NodeView> = self.testbed.get(&["nodes"])?;
        Ok(nodes.iter().filter(|node| node.ready).count() == self.agents)
    }

    /// Returns `true` if the host facts of all nodes are listed.
    fn has_all_facts(&self) -> Result<bool, Error> {
        let nodes: Vec<NodeView> = self.testbed.get(&["nodes", "-l", "fact/kernel"])?;
        Ok(nodes.len() == self.agents)
    }

    /// Returns the node and fencing token of each ready replica.
    fn replica_places(&self) -> Result<ReplicaPlaces, Error> {
        let replicas: Vec<ReplicaView> = self.testbed.get(&["replicas"])?;
        let ready = replicas.into_iter().filter(|replica| replica.ready);
        // Each entry maps `app/service-index` to `cluster/node token`.
        Ok(ready
            .map(|r| {
                let text = |value: Option<String>| value.unwrap_or_default();
                let place = [text(r.cluster.map(|c| c.to_string())), text(r.node.map(|n| n.to_string()))];
                (
                    format!("{}/{}-{}", r.app, r.service, r.index),
                    format!("{} {}", place.join("/"), text(r.token)),
                )
            })
            .collect())
    }
}

/// An application with `replicas` replicas; callers pass the number of agents.
fn app(name: &str, replicas: usize) -> serde_json::Value {
    let container = serde_json::json!({
        "name": "work", "image": "work",
        "resources": {"requests": {"cpu": "10m", "memory": "1Mi"}},
    });
    testbed::app(name, &container, &serde_json::json!({"replicas": replicas}))
}
