//! Reads `CodecoApp` objects and patches their finalizer, their status and their claim: the annotation that
//! names the hub that serves the object.

use std::time::Duration;

use codeco_protocol::api::{API_VERSION, CodecoApp, KIND};
use codeco_protocol::ids::MemberId;
use kube::api::{Api, ApiResource, DynamicObject, Patch, PatchParams};
use kube::core::GroupVersionKind;
use kube::{Client, ResourceExt as _};
use serde_json::{Value, json};

use super::claim::{ANNOTATION, claim_value};
use super::definitions::{PLURAL, group_and_version};
use super::status::AppStatus;

/// Keeps the object until the fleet has removed all its replicas. If its hub is permanently gone, remove the
/// finalizer with `kubectl patch`.
pub(super) const FINALIZER: &str = "codeco.he-codeco.eu/replicas";
/// An annotation whose change has the hub apply the object again, which ends a bypass.
pub(super) const REAPPLY: &str = "codeco.he-codeco.eu/reapply";
/// Timeout of a patch.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the API resource of `CodecoApp`.
pub(super) fn resource() -> ApiResource {
    let (group, version) = group_and_version();
    ApiResource::from_gvk_with_plural(&GroupVersionKind::gvk(group, version, KIND), PLURAL)
}

/// Returns a text that differs after each change that the hub must apply.
pub(super) fn revision(object: &DynamicObject) -> String {
    let uid = object.uid().unwrap_or_default();
    let generation = object.metadata.generation.unwrap_or_default();
    // A checksum bounds the length.
    let order = object.annotations().get(REAPPLY).map_or(0, |value| crc32fast::hash(value.as_bytes()));
    format!("{uid}/{generation}/{order:x}")
}

/// Converts an object to a manifest: the fields that its user wrote, without those that the API server adds.
pub(super) fn manifest(object: &DynamicObject) -> Result<CodecoApp, String> {
    let value = json!({
        "apiVersion": API_VERSION,
        "kind": KIND,
        "metadata": { "name": object.name_any(), "namespace": object.namespace(), "labels": object.labels() },
        "spec": super::scale::without_default(&object.data["spec"]),
    });
    serde_json::from_value(value).map_err(|error| error.to_string())
}

/// Sends a merge patch to the object, or to its status subresource if `is_status`. Returns the patched object,
/// unless it is gone.
async fn patch(
    client: &Client,
    object: &DynamicObject,
    change: &Value,
    is_status: bool,
) -> Result<Option<DynamicObject>, String> {
    let namespace = object.namespace().unwrap_or_default();
    let api: Api<DynamicObject> = Api::namespaced_with(client.clone(), &namespace, &resource());
    let (name, parameters, change) = (object.name_any(), PatchParams::default(), Patch::Merge(change));
    let request = async {
        if is_status {
            api.patch_status(&name, &parameters, &change).await
        } else {
            api.patch(&name, &parameters, &change).await
        }
    };
    match tokio::time::timeout(REQUEST_TIMEOUT, request).await {
        Ok(Ok(patched)) => Ok(Some(patched)),
        // The object was deleted meanwhile.
        Ok(Err(kube::Error::Api(answer))) if answer.code == 404 => Ok(None),
        Ok(Err(error)) => Err(codeco_fabric::kubernetes::with_causes(&error)),
        Err(_) => Err(format!("no answer within {} s", REQUEST_TIMEOUT.as_secs())),
    }
}

/// Annotates an object as served by the hub `hub_id` and adds the finalizer. Fails if the object has changed
/// since it was read, in particular by another hub's claim. Returns the claimed object, unless it is gone.
pub(super) async fn claim_object(
    client: &Client,
    object: &DynamicObject,
    hub_id: MemberId,
) -> Result<Option<DynamicObject>, String> {
    let mut finalizers: Vec<&str> = object.finalizers().iter().map(String::as_str).collect();
    if !finalizers.contains(&FINALIZER) {
        finalizers.push(FINALIZER);
    }
    let change = json!({ "metadata": {
        "annotations": { ANNOTATION: claim_value(hub_id, object) },
        "finalizers": finalizers,
        "resourceVersion": object.resource_version(),
    } });
    patch(client, object, &change, false).await
}

/// Removes this controller's finalizer and keeps the others. Fails if the object has changed since it was
/// read.
pub(super) async fn remove_finalizer(client: &Client, object: &DynamicObject) -> Result<(), String> {
    let others: Vec<&String> = object.finalizers().iter().filter(|name| *name != FINALIZER).collect();
    let change =
        json!({ "metadata": { "finalizers": others, "resourceVersion": object.resource_version() } });
    patch(client, object, &change, false).await.map(drop)
}

/// Writes the status of an object.
pub(super) async fn write_status(
    client: &Client,
    object: &DynamicObject,
    status: &AppStatus,
) -> Result<(), String> {
    let mut status = serde_json::to_value(status).map_err(|error| error.to_string())?;
    // A merge patch removes a field only if it is an explicit null, so add one for each field that
    // serialization has omitted.
    for field in ["errorMsg", "energy", "carbon", "replicas", "selector"] {
        if status[field].is_null() {
            // Indexing yields null for a missing field; the assignment inserts that null.
            status[field] = Value::Null;
        }
    }
    patch(client, object, &json!({ "status": status }), true).await.map(drop)
}
