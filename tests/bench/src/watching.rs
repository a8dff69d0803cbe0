//! `watching`: resource use of an agent in a cluster with many foreign pods (pods that CODECO does not
//! manage). An agent watches only its own node.
//!
//! The API server is real, the tool kwok simulates nodes and pods, and real agents run for some of the nodes.
//! Once the cluster has settled, each round records every agent's memory, CPU time, and requests in the API
//! server's audit log. A few foreign pods are recreated all the time, as in a cluster in use. The reference is a fleet
//! that ran on the same nodes before they had any pod.

use std::path::Path;
use std::time::{Duration, Instant};

use codeco_console::kubernetes::{Cluster, KwokNode, Tools};
use codeco_console::local::RuntimeKind;
use codeco_protocol::api::NodeView;
use serde_json::{Value, json};

use crate::bars::Bars;
use crate::report::{Report, Samples};
use crate::testbed::{Error, FleetShape, Polling, Testbed};
use crate::usage::{Usage, usage};

const POLLING: Polling = Polling { deadline: Duration::from_secs(300), pause: Duration::from_millis(250) };
/// Pods created per kubectl call.
const PODS_PER_BATCH: usize = 500;

/// Options of `watching`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Nodes in the cluster.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=5_000))]
    nodes: u32,
    /// Pods in the cluster that CODECO does not manage.
    #[arg(long, default_value_t = 3_000, value_parser = clap::value_parser!(u32).range(0..=100_000))]
    pods: u32,
    /// Nodes that run an agent.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=100))]
    agents: u32,
    /// Rounds.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Length of a round, in seconds.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    seconds: u64,
}

/// Counts the agents' requests in the audit log.
fn count_requests(log: &Path) -> Result<usize, Error> {
    let text = std::fs::read_to_string(log)?;
    let lines = text.lines().filter(|line| line.contains("\"userAgent\":\"codeco/"));
    // A watch is logged at its start and at its end; count it once.
    Ok(lines.filter(|line| !line.contains("\"stage\":\"ResponseStarted\"")).count())
}

/// Returns a foreign pod that is already bound; pods are dealt out to the nodes in turn.
fn foreign_pod(number: u32, nodes: u32) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": { "name": format!("other-{number}") },
        "spec": {
            "nodeName": format!("node-{}", number % nodes + 1),
            "containers": [{ "name": "main", "image": "busybox",
                             "resources": { "requests": { "cpu": "50m", "memory": "64Mi" } } }],
        },
    })
}

fn add_nodes(cluster: &Cluster, options: &Options) -> Result<(), Error> {
    let node = |number: u32| KwokNode {
        name: format!("node-{number}"),
        labels: Vec::new(),
        cpu: "32".into(),
        memory: "128Gi".into(),
    };
    Ok(cluster.add_nodes(&(1..=options.nodes).map(node).collect::<Vec<_>>())?)
}

fn add_pods(cluster: &Cluster, options: &Options) -> Result<(), Error> {
    let pods: Vec<Value> = (0..options.pods).map(|number| foreign_pod(number, options.nodes)).collect();
    for batch in pods.chunks(PODS_PER_BATCH) {
        let list = json!({ "apiVersion": "v1", "kind": "List", "items": batch });
        cluster.kubectl(&["create", "-f", "-"], &list.to_string())?;
    }
    Ok(())
}

/// Runs the benchmark.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Error> {
    let tools = Tools::find_or_build(&mut |progress| eprintln!("{progress}"))?;
    let folder = tempfile::tempdir()?;
    let cluster = Cluster::start(&tools, folder.path(), "watching")?;
    add_nodes(&cluster, options)?;
    eprintln!("watching: without foreign pods");
    let alone = measure(&cluster, options, 0)?;
    eprintln!("watching: beside {} foreign pods", options.pods);
    add_pods(&cluster, options)?;
    let beside = measure(&cluster, options, options.pods)?;
    let setting = format!("{} foreign pods on {} nodes", options.pods, options.nodes);
    let mut report = Report::new("watching", seed, u64::from(options.pods), &setting, bars);
    let added = beside[0].iter().zip(&alone[0]).map(|(beside, alone)| beside - alone).collect();
    let metrics = [("memory", "MiB"), ("processor", "ms/s"), ("requests to the API server", "per minute")];
    for ((metric, unit), (beside, alone)) in metrics.into_iter().zip(beside.into_iter().zip(alone)) {
        let row = |case: &str, values| Samples { case: case.into(), metric, unit, values };
        report.compare(&row("an agent", beside), &row("without foreign pods", alone));
    }
    let added = Samples { case: "an agent".into(), metric: "added memory", unit: "MiB", values: added };
    report.against(&added, "allowed: 10 MiB", 10.0);
    Ok(report)
}

/// Runs a new fleet beside `pods` foreign pods. Returns an agent's memory in MiB, its CPU milliseconds per second and
/// its requests per minute, each for every round.
fn measure(cluster: &Cluster, options: &Options, pods: u32) -> Result<[Vec<f64>; 3], Error> {
    let arguments = vec!["--kubeconfig".into(), cluster.kubeconfig().into_os_string()];
    let shape = FleetShape {
        clusters: 1,
        nodes: options.agents,
        runtime: RuntimeKind::Kubernetes,
        agent_args: arguments,
    };
    let testbed = Testbed::start(shape, POLLING)?;
    testbed.until("all agents are ready", || {
        let nodes: Vec<NodeView> = testbed.get(&["nodes"])?;
        let ready = nodes.iter().filter(|node| node.ready).count();
        Ok((ready >= usize::try_from(options.agents)?).then_some(()))
    })?;
    let pids: Vec<u32> =
        testbed.fleet.agents().iter().filter_map(codeco_console::local::LocalAgent::pid).collect();
    let mut figures = [Vec::new(), Vec::new(), Vec::new()];
    let mut recreated = 0;
    for _ in 0..options.rounds {
        let sample = || pids.iter().map(|pid| usage(*pid)).collect::<Result<Vec<Usage>, Error>>();
        let (began, before, requests_before) =
            (Instant::now(), sample()?, count_requests(&cluster.audit_log())?);
        while began.elapsed() < Duration::from_secs(options.seconds) {
            if pods > 0 {
                let number = recreated % pods;
                recreated += 1;
                cluster.kubectl(&["delete", "pod", &format!("other-{number}"), "--now"], "")?;
                cluster.kubectl(&["create", "-f", "-"], &foreign_pod(number, options.nodes).to_string())?;
            }
            std::thread::sleep(Duration::from_secs(1));
        }
        let (seconds, after) = (began.elapsed().as_secs_f64(), sample()?);
        #[allow(clippy::cast_precision_loss)]
        let (agents, request_count) =
            (pids.len() as f64, (count_requests(&cluster.audit_log())? - requests_before) as f64);
        let sum = |field: fn(&Usage) -> f64, usages: &[Usage]| usages.iter().map(field).sum::<f64>();
        let cpu_seconds = sum(|used| used.seconds, &after) - sum(|used| used.seconds, &before);
        figures[0].push(sum(|used| used.memory, &after) / agents);
        figures[1].push(cpu_seconds / agents / seconds * 1_000.0);
        figures[2].push(request_count / agents / seconds * 60.0);
    }
    testbed.stop()?;
    Ok(figures)
}
