//! Generates sample applications from a schema, so that every value of every field occurs in at least one.

use std::path::Path;

use serde_json::{Map, Value, json};

/// Reads the published CRD of applications from the folder `CODECO_DATA`.
pub(crate) fn published_crd() -> Value {
    let folder = std::env::var_os("CODECO_DATA").expect("set CODECO_DATA to a folder with crds/codeco");
    let path = Path::new(&folder).join("crds/codeco/codecoapps.codeco.he-codeco.eu.yaml");
    let text = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    serde_yaml_ng::from_str(&text).unwrap()
}

/// Returns representative values for one field of the CRD.
pub(crate) fn samples(name: &str, schema: &Value) -> Vec<Value> {
    if name == "podspec" {
        return pods();
    }
    if name == "otherService" {
        // A channel must not lead to its own service, so use a service of another application.
        let receiver = |(key, field): (&String, &Value)| {
            let value = if key == "serviceName" { json!("back") } else { samples(key, field)[0].clone() };
            (key.clone(), if key == "appName" { json!("other-app") } else { value })
        };
        let fields = schema["properties"].as_object().into_iter().flatten();
        return vec![Value::Object(fields.map(receiver).collect())];
    }
    match (schema["type"].as_str(), &schema["enum"]) {
        (_, Value::Array(list)) => list.clone(),
        (Some("object"), _) => {
            let mut objects = vec![Map::new()];
            for (key, field) in schema["properties"].as_object().into_iter().flatten() {
                let values = samples(key, field);
                // Every value of every field once, not every combination.
                let count = objects.len().max(values.len());
                objects = (0..count)
                    .map(|i| {
                        let mut object = objects[i % objects.len()].clone();
                        object.insert(key.clone(), values[i % values.len()].clone());
                        object
                    })
                    .collect();
            }
            objects.into_iter().map(Value::Object).collect()
        }
        (Some("array"), _) => samples(name, &schema["items"]).into_iter().map(|one| json!([one])).collect(),
        (Some("integer"), _) => vec![json!(8080)],
        _ => string_samples(name),
    }
}

/// Returns real-world values for a field that the CRD declares as a free-form string.
fn string_samples(name: &str) -> Vec<Value> {
    let list: &[&str] = match name {
        "complianceClass" | "appFailureTolerance" => &["High", "Medium", "Low", ""],
        "serviceClass" => &["ASSURED", "BESTEFFORT", ""],
        "appEnergyLimit" => &["50", "0", "100", ""],
        "minBandwidth" | "bandwidth" => &["5M", "100k", "1G", ""],
        "maxDelay" => &["10s", "1ns", "1", "10e-3", ""],
        "sendInterval" => &["10e-3", "1", ""],
        "frameSize" => &["500", "1k", ""],
        "performanceProfile" => &["Greenness", "Resilience", ""],
        "serviceName" => &["front"],
        "appName" => &["shop"],
        "channelName" => &["frames", ""],
        _ => &["anything", ""],
    };
    list.iter().map(|text| json!(text)).collect()
}

/// Returns a minimal pod spec, and one with many fields that CODECO only passes on.
pub(crate) fn pods() -> Vec<Value> {
    vec![
        json!({"containers": [{"name": "c", "image": "quay.io/x/y:1"}], "schedulerName": "qos-scheduler"}),
        json!({
            "containers": [{
                "name": "c", "image": "i", "resources": {},
                "ports": [{"containerPort": 80, "protocol": "TCP"}],
                "livenessProbe": {"httpGet": {"path": "/", "port": 80}},
                "securityContext": {"privileged": true},
                "imagePullPolicy": "Always"
            }],
            "tolerations": [{"key": "a", "operator": "Exists"}],
            "hostNetwork": true,
            "affinity": {"nodeAffinity": {}},
            "imagePullSecrets": [{"name": "s"}]
        }),
    ]
}

/// Wraps `spec` and `status` in a manifest, with the metadata that an API server adds.
pub(crate) fn manifest(spec: &Value, status: Option<&Value>) -> Value {
    let mut manifest = json!({
        "apiVersion": "codeco.he-codeco.eu/v1alpha1",
        "kind": "CodecoApp",
        "metadata": {
            "name": "shop", "namespace": "he-codeco-acm", "uid": "1", "resourceVersion": "7", "generation": 3,
            "creationTimestamp": "2025-01-01T00:00:00Z", "managedFields": [], "finalizers": [],
            "labels": {"app.kubernetes.io/name": "codecoapp"}
        },
        "spec": spec
    });
    if let Some(status) = status {
        manifest["status"] = status.clone();
    }
    manifest
}

/// Returns a schema with the fields of the published CRD, of newer sample manifests and of an earlier CRD
/// version.
pub(crate) fn fields() -> Value {
    let text = json!({"type": "string"});
    json!({"type": "object", "properties": {
        "appName": text,
        "qosClass": {"enum": ["Gold", "Silver", "BestEffort", ""]},
        "securityClass": {"enum": ["High", "Good", "Medium", "Low", "None", ""]},
        "complianceClass": text, "appEnergyLimit": text, "appFailureTolerance": text, "performanceProfile": text,
        "codecoapp-msspec": {"type": "array", "items": {"type": "object", "properties": {
            "serviceName": text, "podspec": {}, "nwbandwidth": text, "nwlatency": text,
            "serviceChannels": {"type": "array", "items": {"type": "object", "properties": {
                "channelName": text, "serviceClass": text,
                "otherService": {"type": "object", "properties": {
                    "appName": text, "serviceName": text, "port": {"type": "integer"}}},
                "advancedChannelSettings": {"type": "object", "properties": {
                    "minBandwidth": text, "maxDelay": text, "frameSize": text, "sendInterval": text}}
            }}}
        }}}
    }})
}
