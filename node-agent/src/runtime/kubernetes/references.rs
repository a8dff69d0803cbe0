//! The ConfigMaps and Secrets that a pod spec names (core/v1 `PodSpec`).

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::objects::ObjectName;
use serde_json::Value;

/// A place in a pod spec that names an object.
struct Place {
    /// The way to the reference; `*` is any item of a list, or any field.
    path: &'static str,
    /// The field of the reference that has the name.
    field: &'static str,
    object: fn(&str) -> ObjectName,
}

const fn secret(path: &'static str, field: &'static str) -> Place {
    Place { path, field, object: ObjectName::secret }
}

const fn config_map(path: &'static str) -> Place {
    Place { path, field: "name", object: ObjectName::config_map }
}

const IN_CONTAINERS: [Place; 4] = [
    config_map("env/*/valueFrom/configMapKeyRef"),
    config_map("envFrom/*/configMapRef"),
    secret("env/*/valueFrom/secretKeyRef", "name"),
    secret("envFrom/*/secretRef", "name"),
];
const IN_VOLUMES: [Place; 7] = [
    config_map("configMap"),
    config_map("projected/sources/*/configMap"),
    secret("secret", "secretName"),
    secret("projected/sources/*/secret", "name"),
    secret("csi/nodePublishSecretRef", "name"),
    secret("azureFile", "secretName"),
    secret("*/secretRef", "name"),
];
const PULL_SECRETS: Place = secret("imagePullSecrets/*", "name");
const CONTAINER_LISTS: [&str; 2] = ["containers", "initContainers"];
/// A controller puts this ConfigMap into each new namespace within moments.
const ROOT_CA: &str = "kube-root-ca.crt";

/// Calls `visit` for each value that `path` leads to.
fn walk(value: &mut Value, path: &str, visit: &mut dyn FnMut(&mut Value)) {
    let (step, rest) = path.split_once('/').unwrap_or((path, ""));
    match (step, value) {
        ("", value) => visit(value),
        ("*", Value::Array(items)) => items.iter_mut().for_each(|item| walk(item, rest, visit)),
        ("*", Value::Object(fields)) => fields.values_mut().for_each(|field| walk(field, rest, visit)),
        (key, value) => value.get_mut(key).into_iter().for_each(|field| walk(field, rest, visit)),
    }
}

/// Calls `visit` for each reference in `part` with its object, the reference itself, and the field with the name.
fn visit_all(part: &mut Value, places: &[Place], visit: &mut dyn FnMut(ObjectName, &mut Value, &str)) {
    for place in places {
        walk(part, place.path, &mut |reference| {
            if let Some(object) = reference[place.field].as_str().map(place.object) {
                visit(object, reference, place.field);
            }
        });
    }
}

/// Returns the objects without which the kubelet does not start the pod. It tries without a missing pull secret,
/// and sets up only volumes that a container uses.
pub(super) fn required(mut pod: Value) -> BTreeSet<ObjectName> {
    let (mut required, mut used) = (BTreeSet::new(), Vec::new());
    let mut note = |object: ObjectName, reference: &mut Value, _: &str| {
        // The API server refuses a pod with a malformed name, which must not become part of a URL.
        if reference["optional"] != true && object.is_well_formed() && object.name != ROOT_CA {
            required.insert(object);
        }
    };
    for list in CONTAINER_LISTS {
        walk(&mut pod, &format!("{list}/*"), &mut |container| {
            visit_all(container, &IN_CONTAINERS, &mut note);
        });
        walk(&mut pod, &format!("{list}/*/volumeMounts/*/name"), &mut |name| used.push(name.clone()));
    }
    walk(&mut pod, "volumes/*", &mut |volume| {
        if used.contains(&volume["name"]) {
            visit_all(volume, &IN_VOLUMES, &mut note);
        }
    });
    required
}

/// Makes the pod spec name the objects in `names` by their names in this cluster.
pub(super) fn rename(pod: &mut Value, names: &BTreeMap<ObjectName, String>) {
    let mut rename = |object: ObjectName, reference: &mut Value, field: &str| {
        if let Some(name) = names.get(&object) {
            reference[field] = name.as_str().into();
        }
    };
    for list in CONTAINER_LISTS {
        walk(pod, &format!("{list}/*"), &mut |container| visit_all(container, &IN_CONTAINERS, &mut rename));
    }
    walk(pod, "volumes/*", &mut |volume| visit_all(volume, &IN_VOLUMES, &mut rename));
    visit_all(pod, &[PULL_SECRETS], &mut rename);
}

/// Returns the service account that a pod spec names, unless it is the one that every namespace gets.
pub(super) fn own_account(pod: &Value) -> Option<&str> {
    let name = |field: &str| pod[field].as_str().filter(|name| !name.is_empty());
    name("serviceAccountName").or_else(|| name("serviceAccount")).filter(|name| *name != "default")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod(secret: &str) -> Value {
        json!({
            "imagePullSecrets": [{ "name": secret }, { "name": "registry" }],
            "initContainers": [{ "envFrom": [{ "secretRef": { "name": secret } }, { "configMapRef": { "name": "db" } }] }],
            "containers": [{
                "env": [{ "valueFrom": { "configMapKeyRef": { "name": "extra", "optional": true } } }],
                "volumeMounts": [{ "name": "used" }],
            }],
            "volumes": [
                { "name": "used", "projected": { "sources": [{ "secret": { "name": "tls" } }] } },
                { "name": "idle", "configMap": { "name": "idle" } },
                { "name": "other", "secret": { "secretName": secret } },
            ],
        })
    }

    #[test]
    fn only_objects_that_keep_a_pod_from_starting_are_required() {
        let names: Vec<String> = required(pod("db")).iter().map(ToString::to_string).collect();
        assert_eq!(names, ["ConfigMap/db", "Secret/db", "Secret/tls"]);
    }

    #[test]
    fn every_reference_to_an_object_is_renamed_and_no_other() {
        let mut renamed = pod("db");
        rename(&mut renamed, &[(ObjectName::secret("db"), "db-1".to_owned())].into());
        assert_eq!(renamed, pod("db-1"));
    }
}
