//! Stands in for the kubelets of `codeco dev --kubernetes`: nodes are ready, pods are reported as running, and deleted
//! pods go. Tests use kwok for this, but few machines have it, and building it needs Go.

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use codeco_fabric::clock::wall_now;
use codeco_fabric::kubernetes::WatchBackoff;
use codeco_protocol::api::rfc3339;
use futures::StreamExt as _;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::api::{Api, DeleteParams, ListParams, Patch, PatchParams};
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{Config, watcher};
use kube::{Client, ResourceExt as _};
use serde_json::{Value, json};
use tokio::sync::oneshot;

/// Interval between heartbeats. It is also the longest wait of a new node for its first.
const HEARTBEAT: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The stand-in for one cluster. It ends on drop.
#[derive(Debug)]
pub(super) struct FakeKubelet {
    _alive: oneshot::Sender<()>,
}

impl FakeKubelet {
    pub(super) fn start(kubeconfig: &Path) -> std::io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let client = runtime.block_on(codeco_fabric::kubernetes::client(&kubeconfig.to_string_lossy()));
        let client = client.map_err(std::io::Error::other)?;
        let (alive, dropped) = oneshot::channel();
        std::thread::spawn(move || {
            runtime.block_on(async {
                tokio::select! {
                    _ = dropped => {}
                    () = keep_nodes_ready(&client) => {}
                    () = run_pods(&client) => {}
                }
            });
        });
        Ok(Self { _alive: alive })
    }
}

async fn keep_nodes_ready(client: &Client) {
    loop {
        // The next heartbeat tries again.
        let _ = tokio::time::timeout(REQUEST_TIMEOUT, heartbeat(client)).await;
        tokio::time::sleep(HEARTBEAT).await;
    }
}

async fn heartbeat(client: &Client) -> Result<(), kube::Error> {
    let (nodes, leases) =
        (Api::<Node>::all(client.clone()), Api::<Lease>::namespaced(client.clone(), "kube-node-lease"));
    for node in nodes.list(&ListParams::default()).await? {
        let name = node.name_any();
        let spec = json!({ "holderIdentity": name, "renewTime": format!("{:.6}", k8s_openapi::jiff::Timestamp::now()) });
        let lease = json!({ "apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": { "name": name }, "spec": spec });
        leases.patch(&name, &PatchParams::apply("codeco-dev").force(), &Patch::Apply(lease)).await?;
        if !is_ready(&json!(node.status)) {
            let status = json!({ "status": { "conditions": [holding("Ready")] } });
            nodes.patch_status(&name, &PatchParams::default(), &Patch::Merge(status)).await?;
        }
    }
    Ok(())
}

fn is_ready(status: &Value) -> bool {
    status["conditions"]
        .as_array()
        .into_iter()
        .flatten()
        .any(|it| it["type"] == "Ready" && it["status"] == "True")
}

fn holding(condition: &str) -> Value {
    json!({ "type": condition, "status": "True", "lastTransitionTime": rfc3339(wall_now()) })
}

/// Goes through all pods again after a request has failed.
async fn run_pods(client: &Client) {
    loop {
        let events = watcher(Api::<Pod>::all(client.clone()), Config::default().fields("spec.nodeName!="));
        let mut pods = std::pin::pin!(events.backoff(WatchBackoff::within(HEARTBEAT)).applied_objects());
        while let Some(Ok(pod)) = pods.next().await {
            if !matches!(tokio::time::timeout(REQUEST_TIMEOUT, advance(client, &pod)).await, Ok(Ok(()))) {
                break;
            }
        }
        tokio::time::sleep(HEARTBEAT).await;
    }
}

async fn advance(client: &Client, pod: &Pod) -> Result<(), kube::Error> {
    let (api, name) =
        (Api::<Pod>::namespaced(client.clone(), &pod.namespace().unwrap_or_default()), pod.name_any());
    let status = json!(pod.status);
    if pod.metadata.deletion_timestamp.is_some() {
        api.delete(&name, &DeleteParams::default().grace_period(0)).await?;
    } else if !is_ready(&status) && (status["phase"] == "Pending" || status["phase"] == "Running") {
        api.patch_status(&name, &PatchParams::default(), &Patch::Merge(json!({ "status": running(pod) })))
            .await?;
    }
    Ok(())
}

fn running(pod: &Pod) -> Value {
    let [_, a, b, c] = crc32fast::hash(pod.uid().unwrap_or_default().as_bytes()).to_be_bytes();
    let address = Ipv4Addr::new(10, a | 128, b, c);
    let state = json!({ "running": { "startedAt": rfc3339(wall_now()) } });
    let containers = pod.spec.iter().flat_map(|spec| &spec.containers);
    let containers: Vec<Value> = containers
        .map(|it| json!({ "name": it.name, "image": it.image, "ready": true, "state": state }))
        .collect();
    let conditions = ["Initialized", "ContainersReady", "Ready"].map(holding);
    json!({
        "phase": "Running", "podIP": address, "podIPs": [{ "ip": address }], "conditions": conditions,
        "containerStatuses": containers,
    })
}
