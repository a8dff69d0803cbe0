//! `failover`: time until the replicas of a dead node run elsewhere. Only the node's guard survives.
//!
//! The fleet consists of real processes on loopback, with the runtime `process`. Each trial applies an
//! application whose replicas must never run twice, and sends SIGKILL to the agent of a node that runs some
//! of them. It records when the lead declares the node lost and when all replicas are ready on other nodes.
//! No replica may start elsewhere before the node's lease is waited out, so both times are compared with that
//! lower bound.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use codeco_console::local::RuntimeKind;
use codeco_placement::rules::lease::LeaseConfig;
use codeco_protocol::api::{AppView, ClusterView, EventView, ReplicaView};
use codeco_protocol::units::Micros;

use crate::bars::Bars;
use crate::report::{Report, Samples};
use crate::testbed::{self, Error, FleetShape, Polling, Testbed};

const POLLING: Polling = Polling { deadline: Duration::from_secs(60), pause: Duration::from_millis(5) };
const APP: &str = "failover";

/// Options of `failover`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Number of trials; each kills one node.
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    trials: u32,
    /// Nodes of the cluster, the lead included.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(3..=16))]
    nodes: u32,
    /// Replicas in the cluster; those of the killed node move.
    #[arg(long, default_value_t = 12, value_parser = clap::value_parser!(u32).range(3..=200))]
    replicas: u32,
    /// Node lease in milliseconds.
    #[arg(long, default_value_t = 2_000, value_parser = clap::value_parser!(u64).range(500..=60_000))]
    lease_ms: u64,
}

/// Runs the benchmark.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Error> {
    let mut random = fastrand::Rng::with_seed(seed);
    let mut figures = Figures::default();
    for number in 1..=options.trials {
        eprintln!("failover: trial {number} of {}", options.trials);
        // Kill at a random point between two lease renewals.
        let pause = Duration::from_millis(random.u64(0..=options.lease_ms / 3));
        // Each trial has a fleet of its own, because a lead avoids the nodes that have failed within a day.
        let mut failover = Failover::start(options)?;
        figures.add(&failover.trial(options, pause)?);
        failover.0.stop()?;
    }
    Ok(report(options, seed, bars, figures))
}

fn report(options: &Options, seed: u64, bars: Bars, figures: Figures) -> Report {
    let moved = figures.moved.iter().sum::<f64>() / figures.moved.len().max(1) as f64;
    let setting = format!(
        "{} nodes, {} replicas, {moved:.1} of them moved on average, lease {} ms",
        options.nodes, options.replicas, options.lease_ms
    );
    let mut report = Report::new("failover", seed, 1, &setting, bars);
    let row =
        |case: &str, values: Vec<f64>| Samples { case: case.into(), metric: "time", unit: "ms", values };
    let wait_out = lease(options).wait_out().0 as f64 / 1_000.0;
    let lost = row("lost node is known", figures.lost);
    report.against(&lost, "allowed: 3 s", 3_000.0);
    report.against(&lost, "waiting out the lease", wait_out);
    report.against(&row("work is ready elsewhere", figures.ready), "waiting out the lease", wait_out);
    report.add(&row("known to ready", figures.lost_to_ready));
    report
}

/// The lease configuration that the agent derives from `--lease-ms`.
fn lease(options: &Options) -> LeaseConfig {
    let duration = Micros::from_millis(options.lease_ms);
    LeaseConfig { duration, drift_ppm: 10_000, margin: Micros(duration.0 / 5) }
}

/// The result of one trial. Times are in milliseconds since the kill.
struct Trial {
    // Number of replicas that ran on the killed node.
    moved: usize,
    lost_after_ms: f64,
    ready_after_ms: f64,
}

/// The results of all trials, one value per trial. Times are in milliseconds.
#[derive(Default)]
struct Figures {
    moved: Vec<f64>,
    lost: Vec<f64>,
    ready: Vec<f64>,
    lost_to_ready: Vec<f64>,
}

impl Figures {
    fn add(&mut self, trial: &Trial) {
        self.moved.push(trial.moved as f64);
        self.lost.push(trial.lost_after_ms);
        self.ready.push(trial.ready_after_ms);
        self.lost_to_ready.push((trial.ready_after_ms - trial.lost_after_ms).max(0.0));
    }
}

struct Failover(Testbed);

impl Failover {
    fn start(options: &Options) -> Result<Self, Error> {
        let agent_args = vec!["--lease-ms".into(), options.lease_ms.to_string().into()];
        let shape =
            FleetShape { clusters: 1, nodes: options.nodes, runtime: RuntimeKind::Process, agent_args };
        Ok(Self(Testbed::start(shape, POLLING)?))
    }

    /// Applies the application, waits for `pause`, kills the node with the most replicas, and times the
    /// recovery.
    fn trial(&mut self, options: &Options, pause: Duration) -> Result<Trial, Error> {
        self.0.apply(&app(options.replicas))?;
        let wanted = options.replicas as usize;
        let placed = self.0.until("the replicas are ready", || {
            let replicas: Vec<ReplicaView> = self.0.get(&["replicas"])?;
            let all_ready = replicas.len() == wanted && replicas.iter().all(|replica| replica.ready);
            Ok(all_ready.then_some(replicas))
        })?;
        let replicas_on = |name: &str| placed.iter().filter(|replica| runs_on(replica, name)).count();
        // Never kill the lead: that would measure an election too.
        let clusters: Vec<ClusterView> = self.0.get(&["clusters"])?;
        let lead =
            clusters.into_iter().find_map(|cluster| cluster.lead).ok_or("the cluster has no leader")?;
        let agents =
            self.0.fleet.agents().iter().enumerate().filter(|(_, agent)| agent.name != lead.as_str());
        // The victim is the index of the agent with the most replicas.
        let (moved, victim) =
            agents.map(|(index, agent)| (replicas_on(&agent.name), index)).max().unwrap_or_default();
        if moved == 0 {
            return Err("all replicas were placed on the leader's node: more replicas are needed".into());
        }
        let name = self.0.fleet.agents()[victim].name.clone();
        std::thread::sleep(pause);
        // The monotonic clock times our polls; the wall clock is compared with event timestamps.
        let (killed, killed_at) = (Instant::now(), SystemTime::now().duration_since(UNIX_EPOCH)?);
        self.0.fleet.kill(Some(victim));
        let ready = self.0.until("the replicas are ready elsewhere", || {
            let replicas: Vec<ReplicaView> = self.0.get(&["replicas"])?;
            let is_ready_elsewhere = |replica: &&ReplicaView| replica.ready && !runs_on(replica, &name);
            Ok((replicas.iter().filter(is_ready_elsewhere).count() == wanted).then(|| killed.elapsed()))
        })?;
        // Query events only now, because the query waits a while for the dead node to answer.
        let lost_at = self.0.until("the loss is reported", || {
            let events: Vec<EventView> = self.0.get(&["events"])?;
            let times = events.iter().filter(|e| e.reason == "NodeLost" && e.object.name.ends_with(&name));
            let times = times.map(|event| Duration::from_millis(event.at.0));
            Ok(times.filter(|at| *at >= killed_at).min())
        })?;
        self.reset(victim)?;
        let milliseconds = |span: Duration| span.as_secs_f64() * 1_000.0;
        let lost = milliseconds(lost_at.saturating_sub(killed_at));
        Ok(Trial { moved, lost_after_ms: lost, ready_after_ms: milliseconds(ready) })
    }

    /// Brings the killed agent back and ends the work, so that the fleet can stop in order.
    fn reset(&mut self, victim: usize) -> Result<(), Error> {
        self.0.fleet.start_agent(victim)?;
        self.0.fleet.wait_agent(victim)?;
        self.0.codeco(&["delete", "app", APP])?;
        self.0.until("the application is gone", || {
            let apps: Vec<AppView> = self.0.get(&["apps"])?;
            Ok(apps.is_empty().then_some(()))
        })
    }
}

fn runs_on(replica: &ReplicaView, name: &str) -> bool {
    replica.node.as_ref().is_some_and(|node| node.as_str() == name)
}

/// An application whose replicas need a lease.
fn app(replicas: u32) -> serde_json::Value {
    // Idles until SIGTERM. The shell waits for a background `sleep`, so that its trap runs at once.
    let script = "trap 'kill \"$pause\" 2>/dev/null; exit 0' TERM; \
                  while :; do sleep 5 & pause=$!; wait \"$pause\"; done";
    let container = serde_json::json!({
        "name": "work", "command": ["sh", "-c", script],
        "resources": {"requests": {"cpu": "10m", "memory": "1Mi"}},
    });
    testbed::app(APP, &container, &serde_json::json!({"replicas": replicas, "partitionPolicy": "fence"}))
}
