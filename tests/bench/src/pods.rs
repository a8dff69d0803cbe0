//! `pods`: time from pod submission to binding, for our scheduler and kube-scheduler on the same API server.
//!
//! kwok, a stand-in for kubelets, simulates the nodes and marks pods ready as soon as they are bound. In each
//! round both schedulers get the same number of identical pods, one scheduler after the other, in alternating
//! order. kube-scheduler's request rate limit is lifted, as in its own large-cluster benchmarks. It writes
//! only its usual events.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use codeco_console::kubernetes::{Cluster, KubernetesComponent, KwokNode, Tools};
use futures::StreamExt as _;
use k8s_openapi::api::core::v1::Pod;
use kube::Client;
use kube::api::{Api, DeleteParams, ListParams, PostParams};
use kube::runtime::watcher::{self, Event, watcher};
use serde_json::json;

use crate::bars::Bars;
use crate::report::{Report, Samples};
use crate::testbed::Error;
use crate::usage::{Usage, usage};

/// Maximum concurrent pod creation requests.
const CONCURRENT_CREATES_MAX: usize = 32;
/// Nodes created per kubectl call.
const NODES_PER_BATCH: usize = 500;
/// Above this many nodes, heartbeats would be most of the API server's load.
const LARGE_CLUSTER_NODES: u32 = 1_000;
/// In a large cluster, the duration of a Kubernetes node lease in seconds is the node count divided by this.
/// Leases are renewed four times per duration, so the total rate of renewals stays constant.
const LEASES_PER_SECOND: u32 = 10;
/// Time limit of a round.
const DEADLINE: Duration = Duration::from_secs(300);
/// Pause between measurements, so that late work is not charged to the next scheduler.
const SETTLE_TIME: Duration = Duration::from_secs(1);

/// Options of `pods`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Nodes in the cluster.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    nodes: u32,
    /// Numbers of pods to submit in one burst.
    #[arg(long, value_delimiter = ',', default_values_t = [1, 10, 50, 100, 150, 1_000])]
    counts: Vec<usize>,
    /// Rounds per burst size.
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
}

/// One of the two compared schedulers.
#[derive(Debug)]
struct Side {
    /// The `schedulerName` in its pods.
    scheduler: &'static str,
    /// Its user agent in the API server's audit log.
    user_agent: &'static str,
    pid: u32,
    /// Samples by metric and burst size.
    figures: BTreeMap<(&'static str, usize), Vec<f64>>,
}

/// Timestamps of one pod.
#[derive(Debug, Clone, Copy, Default)]
struct PodTimes {
    submitted: Option<Instant>,
    bound: Option<Instant>,
    ready: Option<Instant>,
}

/// Our scheduler's process; killed on drop.
struct SchedulerProcess(Child);

impl Drop for SchedulerProcess {
    fn drop(&mut self) {
        // The process may already have exited, and has no state to save.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn pod(name: &str, scheduler: &str) -> Result<Pod, serde_json::Error> {
    serde_json::from_value(json!({
        "metadata": { "name": name, "labels": { "app": "bench" } },
        "spec": {
            "schedulerName": scheduler,
            "containers": [{ "name": "main", "image": "example.com/none",
                             "resources": { "requests": { "cpu": "10m", "memory": "16Mi" } } }],
        },
    }))
}

/// Counts the audit log's requests from the given user agent.
fn count_requests(log: &Path, user_agent: &str) -> Result<usize, Error> {
    let text = std::fs::read_to_string(log)?;
    let (agent_field, watch_start) =
        (format!("\"userAgent\":\"{user_agent}"), "\"stage\":\"ResponseStarted\"");
    // A watch is logged at its start and at its end; count it once.
    Ok(text.lines().filter(|line| line.contains(&agent_field) && !line.contains(watch_start)).count())
}

/// Submits pods, and waits until all are ready.
async fn submit(client: &Client, scheduler: &str, count: usize) -> Result<Vec<PodTimes>, Error> {
    let pods: Api<Pod> = Api::default_namespaced(client.clone());
    let bench_pods = watcher::Config::default().labels("app=bench");
    let mut events = std::pin::pin!(watcher(pods.clone(), bench_pods));
    // Establish the watch before creating pods.
    while !matches!(events.next().await, Some(Ok(Event::InitDone))) {}
    let mut times_by_pod: BTreeMap<String, PodTimes> = BTreeMap::new();
    let submitting = futures::stream::iter(0..count).map(|index| {
        let pods = pods.clone();
        async move {
            let name = format!("bench-{index}");
            let began = Instant::now();
            pods.create(&PostParams::default(), &pod(&name, scheduler)?).await?;
            Ok::<_, Error>((name, began))
        }
    });
    let mut submitting = std::pin::pin!(submitting.buffer_unordered(CONCURRENT_CREATES_MAX));
    let mut ready = 0;
    while ready < count {
        tokio::select! {
            biased;
            event = events.next() => if let Some(Ok(Event::Apply(pod))) = event {
                let now = Instant::now();
                let times = times_by_pod.entry(pod.metadata.name.unwrap_or_default()).or_default();
                if pod.spec.is_some_and(|spec| spec.node_name.is_some()) {
                    times.bound.get_or_insert(now);
                }
                let conditions = pod.status.and_then(|status| status.conditions).unwrap_or_default();
                let is_ready = conditions.iter().any(|condition| condition.type_ == "Ready" && condition.status == "True");
                if is_ready && times.ready.is_none() {
                    times.ready = Some(now);
                    ready += 1;
                }
            },
            Some(submitted) = submitting.next() => {
                let (name, began) = submitted?;
                times_by_pod.entry(name).or_default().submitted = Some(began);
            }
        }
    }
    // The response to a create request may arrive after the pod is ready.
    while let Some(submitted) = submitting.next().await {
        let (name, began) = submitted?;
        times_by_pod.entry(name).or_default().submitted = Some(began);
    }
    Ok(times_by_pod.into_values().collect())
}

/// Deletes the benchmark's pods and waits until they are gone.
async fn delete_pods(client: &Client) -> Result<(), Error> {
    let pods: Api<Pod> = Api::default_namespaced(client.clone());
    let bench_pods = ListParams::default().labels("app=bench");
    pods.delete_collection(&DeleteParams::default().grace_period(0), &bench_pods).await?;
    while !pods.list(&bench_pods).await?.items.is_empty() {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    tokio::time::sleep(SETTLE_TIME).await;
    Ok(())
}

impl Side {
    /// Submits one burst of `count` pods and records a sample of each metric. `log` is the audit log.
    async fn measure(&mut self, client: &Client, log: &Path, count: usize) -> Result<(), Error> {
        let (before, requests_before) = (usage(self.pid)?, count_requests(log, self.user_agent)?);
        let all_times = tokio::time::timeout(DEADLINE, submit(client, self.scheduler, count)).await;
        let all_times = all_times.map_err(|_| format!("{} left pods without a node", self.scheduler))??;
        delete_pods(client).await?;
        let (Usage { seconds, memory }, request_count) =
            (usage(self.pid)?, count_requests(log, self.user_agent)? - requests_before);
        let first_submitted =
            all_times.iter().filter_map(|times| times.submitted).min().ok_or("no pod was submitted")?;
        let millis = |from: Instant, to: Instant| to.saturating_duration_since(from).as_secs_f64() * 1e3;
        let latest = |timestamp: fn(&PodTimes) -> Option<Instant>| {
            all_times.iter().filter_map(timestamp).max().unwrap_or(first_submitted)
        };
        let mut waits: Vec<f64> =
            all_times.iter().filter_map(|times| Some(millis(times.submitted?, times.bound?))).collect();
        waits.sort_by(f64::total_cmp);
        let p99_wait = waits[(waits.len() * 99).div_ceil(100).max(1) - 1];
        #[allow(clippy::cast_precision_loss)]
        let (pods, request_count) = (count as f64, request_count as f64);
        let figures = [
            ("all bound", millis(first_submitted, latest(|times| times.bound))),
            ("all ready", millis(first_submitted, latest(|times| times.ready))),
            ("one bound, p99", p99_wait),
            ("requests", request_count / pods),
            ("processor", (seconds - before.seconds) * 1e3 / pods),
            ("memory", memory),
        ];
        for (metric, value) in figures {
            self.figures.entry((metric, count)).or_default().push(value);
        }
        Ok(())
    }
}

/// The name and unit of each metric.
const METRICS: [(&str, &str); 6] = [
    ("all bound", "ms"),
    ("all ready", "ms"),
    ("one bound, p99", "ms"),
    ("requests", "per pod"),
    ("processor", "ms per pod"),
    ("memory", "MiB"),
];

/// Runs the benchmark.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Error> {
    let tools = Tools::find_or_build(&mut |progress| eprintln!("{progress}"))?;
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::start(&tools, folder.path(), "pods")?;
    if options.nodes > LARGE_CLUSTER_NODES {
        cluster.set_lease(options.nodes / LEASES_PER_SECOND)?;
    }
    let node = |number: u32| KwokNode {
        name: format!("node-{number}"),
        labels: vec![("topology.kubernetes.io/zone".to_owned(), format!("zone-{}", number % 3))],
        cpu: "32".into(),
        memory: "128Gi".into(),
    };
    let nodes: Vec<KwokNode> = (0..options.nodes).map(node).collect();
    for batch in nodes.chunks(NODES_PER_BATCH) {
        eprintln!("adding {} nodes", batch.len());
        cluster.add_nodes(batch)?;
    }
    cluster.start_component(KubernetesComponent::Scheduler)?;
    let kubeconfig = cluster.kubeconfig().display().to_string();
    let ours = Command::new(std::env::current_exe()?)
        .args([crate::CODECO, "scheduler", "--authority", "place", "--kubeconfig", &kubeconfig])
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .spawn()?;
    let ours = SchedulerProcess(ours);
    let side = |scheduler, user_agent, pid| Side { scheduler, user_agent, pid, figures: BTreeMap::new() };
    let their_pid = cluster.pid(KubernetesComponent::Scheduler).ok_or("kube-scheduler does not run")?;
    let mut sides =
        [side("codeco", "codeco/", ours.0.id()), side("default-scheduler", "kube-scheduler/", their_pid)];
    let runtime = tokio::runtime::Runtime::new()?;
    let log = cluster.audit_log();
    runtime.block_on(async {
        let client = codeco_fabric::kubernetes::client_as("codeco-bench", &kubeconfig).await?;
        for side in &sides {
            // Warm-up: afterwards both schedulers have seen the whole cluster.
            submit(&client, side.scheduler, 10).await?;
            delete_pods(&client).await?;
        }
        for count in &options.counts {
            for round in 0..options.rounds {
                eprintln!("{count} pods, round {} of {}", round + 1, options.rounds);
                sides.reverse();
                for side in &mut sides {
                    side.measure(&client, &log, *count).await?;
                }
            }
        }
        Ok::<_, Error>(())
    })?;
    // Put our side first.
    sides.sort_by_key(|side| side.scheduler != "codeco");
    let setting = format!("{} nodes", options.nodes);
    let mut report = Report::new("pods", seed, u64::from(options.nodes), &setting, bars);
    for count in &options.counts {
        for (metric, unit) in METRICS {
            let samples = |side: &Side, case: String| {
                let values = side.figures.get(&(metric, *count)).cloned().unwrap_or_default();
                Samples { case, metric, unit, values }
            };
            let our_samples = samples(&sides[0], format!("{count} pods"));
            report.compare(&our_samples, &samples(&sides[1], "kube-scheduler".into()));
        }
    }
    Ok(report)
}
