//! Carries out the scheduler's decisions on the API server: binds pods and preempts them.

use std::time::Duration;

use codeco_placement::pods::{NodeSpec, PodSpec};
use k8s_openapi::api::core::v1::Pod;
use kube::Client;
use kube::api::{Api, DeleteParams, ListParams, Patch, PatchParams, PostParams, Preconditions};
use serde_json::json;

use crate::kubernetes::binding::{BindError, VolumeBinding};
use crate::kubernetes::call::{CallError, call};
use crate::kubernetes::claims::PendingClaim;

/// Poll interval for volumes that are being provisioned.
const VOLUME_PAUSE: Duration = Duration::from_millis(500);
/// Number of volume polls (two minutes) after which the pod is queued again.
const VOLUME_POLLS: usize = 240;
/// Pod annotation with the reason for its placement.
const DECISION: &str = "codeco.he-codeco.eu/decision";

/// Fetches a pod by name. Uses `list` instead of `get`, so that the permissions for watching pods are enough.
pub(super) async fn find(api: &Api<Pod>, name: &str) -> Result<Option<Pod>, CallError> {
    let by_name = ListParams::default().fields(&format!("metadata.name={name}"));
    Ok(call(api.list(&by_name)).await?.items.pop())
}

/// Binds a pod once its volumes are bound.
pub(super) async fn bind(
    client: &Client,
    pod: &PodSpec,
    node: &NodeSpec,
    waiting: &[PendingClaim],
    why: &str,
) -> Result<(), BindError> {
    let (mut volumes, mut polls) = (VolumeBinding::default(), 0);
    while !volumes.advance(client, &pod.namespace, waiting, node).await? {
        polls += 1;
        if polls == VOLUME_POLLS {
            return Err(CallError::Refused(504, "its volumes are not there yet".to_owned()).into());
        }
        tokio::time::sleep(VOLUME_PAUSE).await;
    }
    let api: Api<Pod> = Api::namespaced(client.clone(), &pod.namespace);
    // The API server copies a binding's annotations to the pod atomically.
    let binding = json!({
        "apiVersion": "v1",
        "kind": "Binding",
        "metadata": { "name": pod.name, "namespace": pod.namespace, "uid": pod.uid, "annotations": { DECISION: why } },
        "target": { "apiVersion": "v1", "kind": "Node", "name": node.name },
    });
    let parameters = PostParams::default();
    let bound =
        call(api.create_subresource::<_, serde_json::Value>("binding", &pod.name, &parameters, &binding));
    match bound.await {
        Err(CallError::Inconclusive(error)) => {
            // The pod may have been bound despite the error.
            let found = find(&api, &pod.name).await?;
            let found = found.ok_or_else(|| CallError::Refused(404, "it is gone".to_owned()))?;
            let bound_node = found.spec.and_then(|spec| spec.node_name);
            if bound_node.as_deref() == Some(&node.name) {
                Ok(())
            } else {
                Err(CallError::Inconclusive(error).into())
            }
        }
        answer => Ok(answer.map(drop)?),
    }
}

/// Deletes a pod to make room. The condition comes first, as in pkg/scheduler/framework/preemption/executor.go:
/// by it a Job's `podFailurePolicy` tells a preemption from a failure.
pub(super) async fn preempt(client: Client, victim: &PodSpec) -> Result<(), CallError> {
    let api: Api<Pod> = Api::namespaced(client, &victim.namespace);
    let condition = json!({
        "type": "DisruptionTarget",
        "status": "True",
        "reason": "PreemptionByScheduler",
        "message": "codeco: preempted for a pod of higher priority",
        "lastTransitionTime": codeco_protocol::api::rfc3339(codeco_fabric::clock::wall_now()),
    });
    let patch = json!({ "metadata": { "uid": victim.uid }, "status": { "conditions": [condition] } });
    call(api.patch_status(&victim.name, &PatchParams::default(), &Patch::Strategic(patch))).await?;
    let same_uid = Preconditions { uid: Some(victim.uid.clone()), resource_version: None };
    let parameters = DeleteParams { preconditions: Some(same_uid), ..DeleteParams::default() };
    call(api.delete(&victim.name, &parameters)).await.map(drop)
}
