//! Removes from an object what belongs to the cluster it was read from, or to the tool that put it there. The
//! same object then has the same bytes whether it comes from a file or from an API server.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value};

use super::parcel::{decoded, texts};
use super::{ObjectName, ParcelError};

/// Beginnings of the labels and annotations by which a tool knows its own objects. In another cluster the same
/// tool would prune the copy, and the last applied configuration repeats a Secret's values.
const MARKS_OF_TOOLS: [&str; 9] = [
    "app.kubernetes.io/managed-by",
    "applyset.kubernetes.io/",
    "argocd.argoproj.io/",
    "config.k8s.io/owning-inventory",
    "helm.sh/",
    "helm.toolkit.fluxcd.io/",
    "kubectl.kubernetes.io/last-applied-configuration",
    "kustomize.toolkit.fluxcd.io/",
    "meta.helm.sh/",
];
/// Fields of a Service that each cluster fills in from its own ranges of addresses and ports.
const ALLOCATED_TO_SERVICES: [&str; 3] = ["clusterIPs", "healthCheckNodePort", "ipFamilies"];

/// Returns `object` as it travels.
pub(super) fn cleaned(object: &Value) -> Result<Value, ParcelError> {
    let name = ObjectName::of(object).ok_or(ParcelError::Unnamed)?;
    let mut fields = object.as_object().cloned().ok_or(ParcelError::Unnamed)?;
    fields.remove("status");
    fields.insert("metadata".to_owned(), metadata(&name, &object["metadata"]));
    if name.is_secret() {
        fields.remove("stringData");
        fields.insert("data".to_owned(), secret_data(object)?);
        fields.insert("type".to_owned(), object["type"].as_str().unwrap_or("Opaque").into());
    }
    if name.is_secret() || name.is_config_map() {
        // An immutable copy could not follow when the original is deleted and made anew.
        fields.remove("immutable");
    }
    if name.is_service_account() {
        // These name the tokens that the cluster of origin has issued.
        fields.remove("secrets");
    }
    if name.is_core("Service")
        && let Some(Value::Object(spec)) = fields.get_mut("spec")
    {
        spec.retain(|field, value| match field.as_str() {
            "clusterIP" => value.as_str() == Some("None"),
            field => !ALLOCATED_TO_SERVICES.contains(&field),
        });
    }
    fields.retain(|_, value| !value.is_null());
    Ok(Value::Object(fields))
}

fn metadata(name: &ObjectName, given: &Value) -> Value {
    let mut metadata = Map::new();
    metadata.insert("name".to_owned(), name.name.as_str().into());
    for field in ["labels", "annotations"] {
        let mut marks = given[field].as_object().cloned().unwrap_or_default();
        marks.retain(|key, _| !MARKS_OF_TOOLS.iter().any(|mark| key.starts_with(*mark)));
        if !marks.is_empty() {
            metadata.insert(field.to_owned(), Value::Object(marks));
        }
    }
    Value::Object(metadata)
}

/// Merges `stringData` into `data`, where it wins (kubernetes.io/docs/concepts/configuration/secret,
/// «Constraints on Secret names and data»).
fn secret_data(secret: &Value) -> Result<Value, ParcelError> {
    let mut files = decoded(secret, "data")?;
    for (key, text) in texts(secret, "stringData")? {
        files.insert(key.to_owned(), text.as_bytes().to_vec());
    }
    Ok(Value::Object(files.into_iter().map(|(key, bytes)| (key, STANDARD.encode(bytes).into())).collect()))
}
