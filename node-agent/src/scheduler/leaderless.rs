//! Marks the `EdgeCluster` of a cluster without a lead, whose last status would otherwise stand for ever.
//!
//! An agent that no lead answers may only be cut off from it. So it also watches the lead's `Lease`, and writes only
//! if that is not renewed either. The next lead writes its own status again.

use std::time::Duration;

use codeco_fabric::clock::wall_now;
use codeco_fabric::supervision::{ChildSpec, loop_child};
use codeco_protocol::api::{StatusCondition, rfc3339};
use codeco_protocol::ids::ClusterName;
use k8s_openapi::api::coordination::v1::Lease;
use kube::api::{Api, DynamicObject, ListParams, Patch, PatchParams};
use kube::{Client, ResourceExt as _};
use serde_json::json;
use tokio::sync::watch;

use super::lead::{lease_name, resource};
use crate::kubernetes::call::{CallError, call};

/// The reason of the condition `Ready` without a lead.
const NO_LEAD: &str = "NoLead";
/// Time between two looks at the Lease, in which a lead renews it twice.
const LOOK_INTERVAL: Duration = Duration::from_secs(20);

/// Returns `true` if the status of an `EdgeCluster` says that it has no lead.
pub(super) fn says_no_lead(object: &DynamicObject) -> bool {
    object.data["status"]["conditions"][0]["reason"] == NO_LEAD
}

/// Returns the actor `leaderless`, which is idle while `in_touch` says that a lead answers this node.
pub(crate) fn leaderless_child(
    client: Client,
    cluster: ClusterName,
    in_touch: watch::Receiver<bool>,
) -> ChildSpec {
    loop_child("leaderless", move || follow(client.clone(), cluster.clone(), in_touch.clone()))
}

async fn follow(client: Client, cluster: ClusterName, mut in_touch: watch::Receiver<bool>) {
    while in_touch.wait_for(|is_in_touch| !is_in_touch).await.is_ok() {
        let report = async {
            report_once(&client, cluster.as_str()).await;
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = report => {}
            _ = in_touch.changed() => {}
        }
    }
}

/// Waits until the lead's Lease stands still, and then writes the status.
async fn report_once(client: &Client, cluster: &str) {
    let leases: Api<Lease> = Api::default_namespaced(client.clone());
    let name = lease_name(cluster);
    let mut last_version = None;
    loop {
        // Most gaps are elections, which end before the first look.
        tokio::time::sleep(LOOK_INTERVAL / if last_version.is_some() { 1 } else { 4 }).await;
        let Ok(lease) = call(leases.get_opt(&name)).await else {
            last_version = Some(None);
            continue;
        };
        // Without a Lease no lead has ever written a status.
        let Some(lease) = lease else { return };
        let version = Some(lease.resource_version());
        if version != last_version {
            last_version = version;
            continue;
        }
        match write(client, cluster).await {
            Err(error) if !error.is_refusal() => {
                tracing::debug!(%error, "the missing leader is not recorded yet");
            }
            _ => return,
        }
    }
}

async fn write(client: &Client, cluster: &str) -> Result<(), CallError> {
    let objects: Api<DynamicObject> = Api::all_with(client.clone(), &resource());
    let by_name = ListParams::default().fields(&format!("metadata.name={cluster}"));
    let found = call(objects.list(&by_name)).await?;
    let Some(object) = found.items.first().filter(|object| !says_no_lead(object)) else { return Ok(()) };
    let ready = StatusCondition {
        kind: "Ready".to_owned(),
        status: "False".to_owned(),
        reason: NO_LEAD.to_owned(),
        message: format!(
            "no leader answers, and the other figures are its last; if most voters are gone for good: \
             `codeco electorate replace {cluster} --with NODE`"
        ),
        last_transition_time: rfc3339(wall_now()),
        observed_generation: object.metadata.generation.unwrap_or_default(),
    };
    let change = Patch::Merge(json!({ "status": { "lead": "", "conditions": [ready] } }));
    call(objects.patch_status(cluster, &PatchParams::default(), &change)).await.map(drop)
}
