//! `burst`: many `CodecoApp`s at once through Kubernetes, in rounds between which nothing is deleted.
//!
//! The API server, the hub and the agents are real; the tool kwok simulates the kubelets. A round lasts from
//! the first request until every object's status says `Ready`. After each, as many plain pods are created, which
//! kube-scheduler places without a limit on its requests.
//!
//! Kubernetes itself takes most of the CPU time. An application costs about ten API writes, and a plain pod
//! four. A replica without a probe must also run for a second before it is ready.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use codeco_console::kubernetes::{Cluster, KubernetesComponent, KwokNode, Tools};
use codeco_console::local::RuntimeKind;
use futures::{StreamExt as _, TryStreamExt as _};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use kube::api::{
    Api, ApiResource, DynamicObject, GroupVersionKind, ListParams, PostParams, WatchEvent, WatchParams,
};
use serde_json::{Value, json};

use crate::bars::Bars;
use crate::report::{Report, Samples};
use crate::testbed::{Error, FleetShape, Polling, Testbed, app};

const POLLING: Polling = Polling { deadline: Duration::from_secs(280), pause: Duration::from_millis(250) };
/// Concurrent requests that create objects.
const CREATES_MAX: usize = 8;
/// Pause before a round, so that it is not charged with the late work of the one before.
const SETTLE_TIME: Duration = Duration::from_secs(3);
/// The label of the nodes without an agent.
const PLAIN_LABEL: &str = "bench.example.com/plain";

/// Options of `burst`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Applications in each round, of one replica each.
    #[arg(long, default_value_t = 150, value_parser = clap::value_parser!(u32).range(1..=2_000))]
    apps: u32,
    /// Rounds.
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u32).range(1..=20))]
    rounds: u32,
    /// Nodes, each with an agent.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    nodes: u32,
}

fn application(name: &str) -> Value {
    let mut manifest = app(name, &container(), &json!({}));
    // A name of its own gives each application a Service of its own.
    manifest["spec"]["codecoapp-msspec"][0]["serviceName"] = name.into();
    manifest["spec"]["placement"] = json!({ "replicas": 1 });
    manifest
}

/// Returns a pod for kube-scheduler. It avoids the agents' nodes, or their watches would slow it down.
fn plain_pod(name: &str) -> Value {
    let spec = json!({ "containers": [container()], "nodeSelector": { PLAIN_LABEL: "true" } });
    json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name }, "spec": spec })
}

fn container() -> Value {
    json!({ "name": "main", "image": "busybox", "resources": { "requests": { "cpu": "10m", "memory": "8Mi" } } })
}

/// Creates the objects of one round, and returns the seconds until all are ready.
async fn run_round(
    api: &Api<DynamicObject>,
    prefix: &str,
    count: u32,
    manifest: fn(&str) -> Value,
) -> Result<f64, Error> {
    tokio::time::sleep(SETTLE_TIME).await;
    let version = api.list_metadata(&ListParams::default().limit(1)).await?.metadata.resource_version;
    let mut changes = api.watch(&WatchParams::default(), &version.unwrap_or_default()).await?.boxed();
    let mut waiting: BTreeSet<String> = (0..count).map(|number| format!("{prefix}-{number}")).collect();
    let began = Instant::now();
    let create = |name: String| async move {
        api.create(&PostParams::default(), &serde_json::from_value(manifest(&name))?).await?;
        Ok::<(), Error>(())
    };
    let created =
        futures::stream::iter(waiting.clone()).map(create).buffer_unordered(CREATES_MAX).try_collect::<()>();
    let ready = async {
        while !waiting.is_empty() {
            let WatchEvent::Modified(object) = changes.try_next().await?.ok_or("the watch has ended")? else {
                continue;
            };
            let mut conditions = object.data["status"]["conditions"].as_array().into_iter().flatten();
            if conditions.any(|condition| condition["type"] == "Ready" && condition["status"] == "True") {
                waiting.remove(&object.name_any());
            }
        }
        Ok::<(), Error>(())
    };
    let both = tokio::time::timeout(POLLING.deadline, futures::future::try_join(created, ready)).await;
    both.map_err(|_| format!("{} objects are not ready in time", waiting.len()))??;
    Ok(began.elapsed().as_secs_f64())
}

/// Adds `count` nodes with room for the pods of all rounds.
fn add_nodes(cluster: &Cluster, prefix: &str, count: u32, labels: &[(String, String)]) -> Result<(), Error> {
    let node = |number| KwokNode {
        name: format!("{prefix}-{number}"),
        labels: labels.to_vec(),
        cpu: "512".into(),
        memory: "1Ti".into(),
    };
    let nodes: Vec<KwokNode> = (1..=count).map(node).collect();
    cluster.add_nodes(&nodes)?;
    let room = r#"{"status":{"capacity":{"pods":"40000"},"allocatable":{"pods":"40000"}}}"#;
    for node in &nodes {
        cluster.kubectl(&["patch", "node", &node.name, "--subresource=status", "-p", room], "")?;
    }
    Ok(())
}

/// Runs the benchmark.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Error> {
    let tools = Tools::find_or_build(&mut |progress| eprintln!("{progress}"))?;
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::start(&tools, folder.path(), "burst")?;
    cluster.install_crds()?;
    add_nodes(&cluster, "node", options.nodes, &[])?;
    add_nodes(&cluster, "plain", options.nodes, &[(PLAIN_LABEL.into(), "true".into())])?;
    cluster.start_component(KubernetesComponent::Scheduler)?;
    let arguments = vec!["--kubeconfig".into(), cluster.kubeconfig().into_os_string()];
    let shape = FleetShape {
        clusters: 1,
        nodes: options.nodes,
        runtime: RuntimeKind::Kubernetes,
        agent_args: arguments.clone(),
    };
    let testbed = Testbed::start_with_hub_args(shape, POLLING, arguments)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let client =
        runtime.block_on(codeco_fabric::kubernetes::client(&cluster.kubeconfig().display().to_string()))?;
    let kind = GroupVersionKind::gvk("codeco.he-codeco.eu", "v1alpha1", "CodecoApp");
    let apps = Api::default_namespaced_with(client.clone(), &ApiResource::from_gvk(&kind));
    let pods = Api::default_namespaced_with(client, &ApiResource::erase::<Pod>(&()));
    // The first pod waits for kube-scheduler's start.
    runtime.block_on(run_round(&pods, "first", 1, plain_pod))?;
    let mut seconds = Vec::new();
    let mut plain_seconds = Vec::new();
    for round in 1..=options.rounds {
        let ours = runtime.block_on(run_round(&apps, &format!("app-{round}"), options.apps, application))?;
        let plain = runtime.block_on(run_round(&pods, &format!("pod-{round}"), options.apps, plain_pod))?;
        eprintln!("burst: round {round} of {}: {ours:.1} s, plain pods {plain:.1} s", options.rounds);
        seconds.push(ours);
        plain_seconds.push(plain);
    }
    testbed.stop()?;
    let setting = format!("{} applications a round on {} nodes", options.apps, options.nodes);
    let mut report = Report::new("burst", seed, u64::from(options.apps), &setting, bars);
    let row =
        |case: &str, values: Vec<f64>| Samples { case: case.into(), metric: "all ready", unit: "s", values };
    let slowest = seconds.iter().copied().fold(0.0, f64::max);
    report.against(&row("slowest round", vec![slowest]), "allowed: 10 s", 10.0);
    let [first, last] = [seconds.first(), seconds.last()].map(|taken| taken.into_iter().copied().collect());
    report.compare(&row("last round", last), &row("first round", first));
    report.compare(&row("all rounds", seconds), &row("plain pods", plain_seconds));
    Ok(report)
}
