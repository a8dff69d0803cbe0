//! The `EndpointSlice`s that lead the pods of this node to their agent, for backends in other clusters.
//!
//! The agent is a standby endpoint: serving and terminating, but not ready. kube-proxy uses such an endpoint only if
//! no other is ready (`CategorizeEndpoints` in pkg/proxy/topology.go), so it never takes calls from a ready pod.
//! kube-proxy matches ports by name. Each is listed under the name that it has in the user's Service, and under
//! the one that it has in the leader's stand-in for an absent Service (see `names`).

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use codeco_protocol::channels::FlowKind;
use codeco_protocol::ids::{Namespace, ServiceName};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::{Api, DeleteParams, ListParams};
use kube::{Client, ResourceExt as _};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::Instant;

use super::drift::{CHECK_INTERVAL, covers};
use crate::kubernetes::call::{CallError, call, patch_or_create};

/// Label with the Service of a slice.
pub(super) const SERVICE_NAME: &str = "kubernetes.io/service-name";
/// Label with a checksum of the node whose agent keeps a slice. A node's name may be too long for a label.
const NODE: &str = "codeco.he-codeco.eu/node";
/// Retry delay after a failure.
const RETRY: Duration = Duration::from_secs(1);

/// The agent's entrances for one receiver.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChannelSlice {
    /// The agent's address.
    pub address: IpAddr,
    /// The agent's ports for TCP and UDP, by the receiver's port.
    pub ports: BTreeMap<u16, (u16, u16)>,
    /// The agent's ports, by the names of the Service's ports.
    pub named_ports: BTreeMap<String, (FlowKind, u16)>,
    /// The names and uids of the senders' pods. Kubernetes deletes the slice with the last, even without an agent.
    /// There is none while the first pod waits for the slice.
    pub owners: Arc<BTreeMap<String, String>>,
}

impl ChannelSlice {
    /// Returns a slice without ports.
    #[must_use]
    pub fn at(address: IpAddr) -> Self {
        Self { address, ports: BTreeMap::new(), named_ports: BTreeMap::new(), owners: Arc::default() }
    }
}

/// The slices of this node, by the Service that they belong to.
pub type ChannelSlices = BTreeMap<(Namespace, ServiceName), ChannelSlice>;

/// The ports that a slice is known to have in the API server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct WrittenSlice {
    pub(super) ports: BTreeMap<u16, (u16, u16)>,
    pub(super) since: Instant,
}

/// The slices that were written, by the Service that they belong to.
pub(super) type WrittenSlices = BTreeMap<(Namespace, ServiceName), WrittenSlice>;

/// The slices that may exist, each with its content if that is certain.
type KnownSlices = BTreeMap<(Namespace, ServiceName), Option<ChannelSlice>>;

/// Start of the names of the ports that lead to agents.
const PORT_PREFIX: &str = "channel-";

pub(super) fn is_channel_port(name: &str) -> bool {
    name.starts_with(PORT_PREFIX)
}

/// Returns the ports that stand for one port of a receiver. `numbers` are those for TCP and UDP.
pub(super) fn channel_ports(port: u16, numbers: (u16, u16)) -> [Value; 2] {
    [("TCP", numbers.0), ("UDP", numbers.1)].map(|(protocol, number)| {
        json!({ "name": format!("{PORT_PREFIX}{}-{port}", protocol.to_lowercase()), "protocol": protocol, "port": number })
    })
}

fn name_of(service: &ServiceName, node: &str) -> String {
    format!("{service}-{node:.150}-{}", checksum_of(node)).replace('.', "-")
}

fn checksum_of(node: &str) -> String {
    format!("{:08x}", crc32fast::hash(node.as_bytes()))
}

pub(super) fn port(name: &str, kind: FlowKind, number: u16) -> Value {
    json!({ "name": name, "protocol": kind.protocol(), "port": number })
}

/// Returns a slice of `service` without ports and conditions.
pub(super) fn with_one_endpoint(name: &str, service: &ServiceName, address: IpAddr, node: &str) -> Value {
    json!({
        "metadata": {
            "name": name,
            "labels": {
                SERVICE_NAME: service.as_str(),
                "endpointslice.kubernetes.io/managed-by": "codeco.he-codeco.eu",
            },
        },
        "addressType": if address.is_ipv4() { "IPv4" } else { "IPv6" },
        "endpoints": [{ "addresses": [address], "nodeName": node }],
    })
}

fn object_of(service: &ServiceName, node: &str, slice: &ChannelSlice) -> Value {
    let owner = |(name, uid)| json!({ "apiVersion": "v1", "kind": "Pod", "name": name, "uid": uid });
    let of_stand_in = slice.ports.iter().flat_map(|(port, numbers)| channel_ports(*port, *numbers));
    let named = slice.named_ports.iter().map(|(name, (kind, number))| port(name, *kind, *number));
    let mut object = with_one_endpoint(&name_of(service, node), service, slice.address, node);
    object["metadata"]["labels"][NODE] = checksum_of(node).into();
    object["metadata"]["ownerReferences"] = slice.owners.iter().map(owner).collect();
    object["endpoints"][0]["conditions"] = json!({ "ready": false, "serving": true, "terminating": true });
    object["ports"] = of_stand_in.chain(named).collect();
    object
}

async fn write(api: &Api<EndpointSlice>, name: &str, object: Option<Value>) -> Result<(), CallError> {
    let Some(object) = object else {
        let deleted = call(api.delete(name, &DeleteParams::default())).await.map(drop);
        return deleted.or_else(|error| if error.is_missing() { Ok(()) } else { Err(error) });
    };
    patch_or_create(api, name, object).await
}

/// Returns the slices with these labels, by name. An agent with the roles of 0.3.0 sees none, and writes all again.
pub(super) async fn list(
    api: &Api<EndpointSlice>,
    labels: &str,
) -> Result<BTreeMap<String, Value>, CallError> {
    match call(api.list(&ListParams::default().labels(labels).match_any())).await {
        Err(error) if error.is_forbidden() => Ok(BTreeMap::new()),
        listed => Ok(listed?.into_iter().map(|slice| (slice.name_any(), json!(slice))).collect()),
    }
}

/// Forgets the content of the slices that were edited or deleted, so that they are written again.
async fn forget_drifted(client: &Client, node: &str, written: &mut KnownSlices) {
    let namespaces: BTreeSet<Namespace> = written.keys().map(|(namespace, _)| namespace.clone()).collect();
    for namespace in namespaces {
        let api = Api::namespaced(client.clone(), namespace.as_str());
        // The next check tries again.
        let Ok(live) = list(&api, &format!("{NODE}={}", checksum_of(node))).await else { continue };
        for ((_, service), known) in written.iter_mut().filter(|((own, _), _)| *own == namespace) {
            known.take_if(|slice| {
                let mut object = object_of(service, node, slice);
                // The garbage collector removes the owners that are gone.
                object["metadata"]["ownerReferences"] = Value::Null;
                !live.get(&name_of(service, node)).is_some_and(|live| covers(live, &object))
            });
        }
    }
}

/// Notes a slice that was written. A change of its owners alone keeps its time.
fn note_written(all: &mut WrittenSlices, key: &(Namespace, ServiceName), slice: &ChannelSlice) {
    if all.get(key).is_none_or(|known| known.ports != slice.ports) {
        all.insert(key.clone(), WrittenSlice { ports: slice.ports.clone(), since: Instant::now() });
    }
}

/// Keeps the slices of `node` as `wanted` until its sender is dropped, and tells of each that is `done`.
pub(super) async fn maintain(
    client: Client,
    node: String,
    mut wanted: watch::Receiver<ChannelSlices>,
    done: watch::Sender<WrittenSlices>,
) {
    let (mut written, mut has_warned) = (KnownSlices::new(), false);
    let mut checked_at = Instant::now();
    loop {
        let slices = wanted.borrow_and_update().clone();
        done.send_modify(|all| {
            all.retain(|key, it| slices.get(key).is_some_and(|slice| slice.ports == it.ports));
        });
        for key in slices.keys() {
            written.entry(key.clone()).or_default();
        }
        for (key, known) in written.clone() {
            let ((namespace, service), slice) = (&key, slices.get(&key));
            if known.is_some() && known.as_ref() == slice {
                continue;
            }
            let api = Api::namespaced(client.clone(), namespace.as_str());
            let result =
                write(&api, &name_of(service, &node), slice.map(|it| object_of(service, &node, it))).await;
            if let (Err(error), false) = (&result, std::mem::replace(&mut has_warned, result.is_err())) {
                tracing::warn!(%namespace, %service, %error, "the EndpointSlice of a channel was not written; trying again");
            }
            if let (Ok(()), Some(slice)) = (&result, slice) {
                done.send_modify(|all| note_written(all, &key, slice));
            }
            match (result, slice) {
                (Ok(()), None) => written.remove(&key),
                (result, _) => written.insert(key, result.ok().and(slice.cloned())),
            };
        }
        let wait = if written.is_empty() {
            Duration::MAX
        } else if written.values().any(Option::is_none) {
            RETRY
        } else {
            CHECK_INTERVAL.saturating_sub(checked_at.elapsed())
        };
        if let Ok(Err(_)) = tokio::time::timeout(wait, wanted.changed()).await {
            return;
        }
        if checked_at.elapsed() >= CHECK_INTERVAL {
            forget_drifted(&client, &node, &mut written).await;
            checked_at = Instant::now();
        }
    }
}
