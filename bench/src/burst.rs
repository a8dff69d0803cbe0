//! `burst`: many `CodecoApp`s at once through Kubernetes, in rounds between which nothing is deleted.
//!
//! The API server, the hub and the agents are real; the tool kwok simulates the kubelets. A round lasts from
//! the first request until every object's status says `Ready`.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use codeco_console::kubernetes::{Cluster, KwokNode, Tools};
use codeco_console::local::RuntimeKind;
use futures::{StreamExt as _, TryStreamExt as _};
use kube::ResourceExt as _;
use kube::api::{
    Api, ApiResource, DynamicObject, GroupVersionKind, ListParams, PostParams, WatchEvent, WatchParams,
};
use serde_json::json;

use crate::bars::Bars;
use crate::report::{Report, Samples};
use crate::testbed::{Error, FleetShape, Polling, Testbed, app};

const POLLING: Polling = Polling { deadline: Duration::from_secs(280), pause: Duration::from_millis(250) };
/// Concurrent requests that create objects.
const CREATES_MAX: usize = 8;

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

/// Creates the applications of one round, and returns the seconds until all are ready.
async fn run_round(api: &Api<DynamicObject>, round: u32, apps: u32) -> Result<f64, Error> {
    let version = api.list_metadata(&ListParams::default().limit(1)).await?.metadata.resource_version;
    let mut changes = api.watch(&WatchParams::default(), &version.unwrap_or_default()).await?.boxed();
    let mut waiting: BTreeSet<String> = (0..apps).map(|number| format!("app-{round}-{number}")).collect();
    let began = Instant::now();
    let create = |name: String| async move {
        let container = json!({ "name": "main", "image": "busybox", "resources": { "requests": { "cpu": "10m", "memory": "8Mi" } } });
        let mut manifest = app(&name, &container, &json!({}));
        // A name of its own gives each application a Service of its own.
        manifest["spec"]["codecoapp-msspec"][0]["serviceName"] = name.into();
        manifest["spec"]["placement"] = json!({ "replicas": 1 });
        api.create(&PostParams::default(), &serde_json::from_value(manifest)?).await?;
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
    both.map_err(|_| format!("{} applications are not ready in time", waiting.len()))??;
    Ok(began.elapsed().as_secs_f64())
}

/// Runs the benchmark.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Error> {
    let tools = Tools::pinned(&mut |progress| eprintln!("{progress}"))?;
    let folder = tempfile::tempdir()?;
    let cluster = Cluster::start(&tools, folder.path(), "burst")?;
    cluster.install_crds()?;
    let node = |number| KwokNode {
        name: format!("node-{number}"),
        labels: Vec::new(),
        cpu: "512".into(),
        memory: "1Ti".into(),
    };
    cluster.add_nodes(&(1..=options.nodes).map(node).collect::<Vec<_>>())?;
    let room = r#"{"status":{"capacity":{"pods":"40000"},"allocatable":{"pods":"40000"}}}"#;
    for number in 1..=options.nodes {
        cluster
            .kubectl(&["patch", "node", &format!("node-{number}"), "--subresource=status", "-p", room], "")?;
    }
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
    let api = Api::default_namespaced_with(client, &ApiResource::from_gvk(&kind));
    let mut seconds = Vec::new();
    for round in 1..=options.rounds {
        let taken = runtime.block_on(run_round(&api, round, options.apps))?;
        eprintln!("burst: round {round} of {}: {taken:.1} s", options.rounds);
        seconds.push(taken);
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
    report.add(&row("all rounds", seconds));
    Ok(report)
}
