//! Reads `CodecoApp` objects and patches their finalizer, claim and status.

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
/// Timeout of a patch.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The resource.
pub(super) fn resource() -> ApiResource {
    let (group, version) = group_and_version();
    ApiResource::from_gvk_with_plural(&GroupVersionKind::gvk(group, version, KIND), PLURAL)
}

/// Converts an object to a manifest: the fields that its user wrote, without those that the API server adds.
pub(super) fn manifest(object: &DynamicObject) -> Result<CodecoApp, String> {
    let value = json!({
        "apiVersion": API_VERSION,
        "kind": KIND,
        "metadata": { "name": object.name_any(), "namespace": object.namespace(), "labels": object.labels() },
        "spec": object.data.get("spec"),
    });
    serde_json::from_value(value).map_err(|error| error.to_string())
}

async fn patch(client: &Client, object: &DynamicObject, change: &Value, status: bool) -> Result<(), String> {
    let namespace = object.namespace().unwrap_or_default();
    let api: Api<DynamicObject> = Api::namespaced_with(client.clone(), &namespace, &resource());
    let (name, parameters, change) = (object.name_any(), PatchParams::default(), Patch::Merge(change));
    let asked = async {
        if status {
            api.patch_status(&name, &parameters, &change).await
        } else {
            api.patch(&name, &parameters, &change).await
        }
    };
    match tokio::time::timeout(REQUEST_TIMEOUT, asked).await {
        Ok(Ok(_)) => Ok(()),
        // The object was deleted meanwhile.
        Ok(Err(kube::Error::Api(answer))) if answer.code == 404 => Ok(()),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(format!("no answer within {} s", REQUEST_TIMEOUT.as_secs())),
    }
}

/// Annotates an object as served by hub `own` and adds the finalizer. Fails if the object has changed since
/// it was read, in particular by another hub's claim.
pub(super) async fn claim_object(
    client: &Client,
    object: &DynamicObject,
    own: MemberId,
) -> Result<(), String> {
    let mut all: Vec<&str> = object.finalizers().iter().map(String::as_str).collect();
    if !all.contains(&FINALIZER) {
        all.push(FINALIZER);
    }
    let change = json!({ "metadata": {
        "annotations": { ANNOTATION: claim_value(own, object) },
        "finalizers": all,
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
    patch(client, object, &change, false).await
}

/// Writes the status of an object.
pub(super) async fn write_status(
    client: &Client,
    object: &DynamicObject,
    status: &AppStatus,
) -> Result<(), String> {
    let mut status = serde_json::to_value(status).map_err(|error| error.to_string())?;
    // A merge patch removes a field only if it is null; an omitted field would keep its old value.
    for field in ["errorMsg", "energy"] {
        if status[field].is_null() {
            status[field] = Value::Null;
        }
    }
    patch(client, object, &json!({ "status": status }), true).await
}
