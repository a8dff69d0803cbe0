//! Writes the round trips between a cluster's nodes as a `NetworkTopology` of qos-scheduler, where that
//! definition is installed. The fields are those of networktopologies.qos-scheduler.siemens.com, v1alpha1.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use codeco_actors::swm::{ElectorRef, ElectorStatus, Swm};
use codeco_fabric::cores::shell::ask;
use codeco_fabric::supervision::{ChildSpec, loop_child};
use codeco_placement::lead::Lead;
use kube::Client;
use kube::api::{Api, ApiResource, DynamicObject};
use kube::core::GroupVersionKind;
use serde_json::{Value, json};

use crate::kubernetes::call::patch_or_create;

/// The name of the object and of its network implementation.
const NAME: &str = "codeco";
/// Interval between looks at who leads.
const LOOK_INTERVAL: Duration = Duration::from_secs(10);
/// Interval between updates.
const WRITE_INTERVAL: Duration = Duration::from_secs(50);
/// Interval between attempts while the definition or the permission is missing.
const RETRY_INTERVAL: Duration = Duration::from_secs(600);
/// Maximum number of links, which keeps the object below etcd's limit of 1.5 MiB.
const LINKS_MAX: usize = 2_048;

/// Returns the nodes that are not lost, and each link that its source has measured.
fn spec_of(lead: &Lead) -> Value {
    let present = lead.members().filter(|(_, member)| !member.lost);
    let nodes: BTreeMap<_, _> =
        present.filter_map(|(id, member)| Some((id, member.facts.as_ref()?))).collect();
    let links = nodes.values().flat_map(|from| {
        from.round_trips.iter().filter_map(|(to, round_trip)| {
            let to = nodes.get(to)?;
            let mut capabilities = json!({ "latencyNanos": round_trip.0.saturating_mul(500).to_string() });
            if let Some((one, other)) = from.traits.link.zip(to.traits.link) {
                capabilities["bandWidthBits"] = one.min(other).0.to_string().into();
            }
            Some(json!({ "source": from.name, "target": to.name, "capabilities": capabilities }))
        })
    });
    json!({
        "networkImplementation": NAME,
        "nodes": nodes.values().map(|node| json!({ "name": node.name, "type": "COMPUTE" })).collect::<Vec<_>>(),
        "links": links.take(LINKS_MAX).collect::<Vec<_>>(),
    })
}

/// Returns the actor `topology`, which keeps the object in the agents' namespace up to date while this agent
/// leads.
pub(super) fn child(client: Client, swm: &Swm) -> ChildSpec {
    let status = swm.watcher.elector_status();
    let elector = swm.elector.clone();
    loop_child("topology", move || maintain(client.clone(), Arc::clone(&status), elector.clone()))
}

async fn maintain(client: Client, status: Arc<ElectorStatus>, elector: ElectorRef) {
    let kind = GroupVersionKind::gvk("qos-scheduler.siemens.com", "v1alpha1", "NetworkTopology");
    let resource = ApiResource::from_gvk_with_plural(&kind, "networktopologies");
    let (objects, mut written) =
        (Api::<DynamicObject>::default_namespaced_with(client, &resource), Value::Null);
    loop {
        tokio::time::sleep(LOOK_INTERVAL).await;
        if status.leading_term().is_none() {
            written = Value::Null;
            continue;
        }
        let spec =
            ask(&elector, |elector, _, _| elector.elected_lead().filter(|lead| lead.is_ready()).map(spec_of));
        let Some(spec) = spec.await.ok().flatten().filter(|spec| *spec != written) else { continue };
        let object = json!({ "apiVersion": resource.api_version, "kind": resource.kind, "metadata": { "name": NAME }, "spec": spec });
        let result = patch_or_create(&objects, NAME, object).await;
        let is_refused = result.as_ref().is_err_and(crate::kubernetes::call::CallError::is_refusal);
        match result {
            Ok(()) => written = spec,
            Err(error) => tracing::debug!(%error, "no NetworkTopology was written"),
        }
        tokio::time::sleep(if is_refused { RETRY_INTERVAL } else { WRITE_INTERVAL }).await;
    }
}
