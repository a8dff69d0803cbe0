//! Finds the keys that a pod spec wants of a Secret or ConfigMap, and that the object which is applied with it lacks.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::api::{ResolvedApp, all_containers};
use codeco_protocol::objects::{GivenObject, ObjectName};
use serde_json::Value;

/// Maximum number of warnings for one application.
const WARNINGS_MAX: usize = 8;

fn list<'a>(value: &'a Value, key: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    value[key].as_array().into_iter().flatten()
}

/// Returns the objects that a variable, a volume or a projection requires, each with its reference.
fn references<'a>(parent: &'a Value, [secret, config_map]: [&str; 2]) -> Vec<(ObjectName, &'a Value)> {
    let name =
        |it: &'a Value| it["name"].as_str().or(it["secretName"].as_str()).filter(|_| it["optional"] != true);
    let (secret, config_map) = (&parent[secret], &parent[config_map]);
    let secret = name(secret).map(|name| (ObjectName::secret(name), secret));
    secret
        .into_iter()
        .chain(name(config_map).map(|name| (ObjectName::config_map(name), config_map)))
        .collect()
}

fn wanted_keys(pod: &Value) -> BTreeSet<(ObjectName, &str)> {
    const IN_VOLUME: [&str; 2] = ["secret", "configMap"];
    let mut wanted = BTreeSet::new();
    for volume in list(pod, "volumes") {
        let sources = list(&volume["projected"], "sources").chain([volume]);
        for (object, source) in sources.flat_map(|source| references(source, IN_VOLUME)) {
            wanted.extend(
                list(source, "items").filter_map(|item| Some((object.clone(), item["key"].as_str()?))),
            );
        }
    }
    for (_, container) in all_containers(pod) {
        for variable in list(container, "env") {
            for (object, source) in references(&variable["valueFrom"], ["secretKeyRef", "configMapKeyRef"]) {
                wanted.extend(source["key"].as_str().map(|key| (object, key)));
            }
        }
        for mount in list(container, "volumeMounts") {
            let volumes = list(pod, "volumes").filter(|volume| volume["name"] == mount["name"]);
            for (object, source) in volumes.flat_map(|volume| references(volume, IN_VOLUME)) {
                // `items` give the files other names than their keys.
                let key = mount["subPath"].as_str().filter(|_| list(source, "items").next().is_none());
                let key = key.map(|key| key.trim_start_matches("./")).filter(|key| !["", "."].contains(key));
                wanted.extend(key.map(|key| (object, key)));
            }
        }
    }
    wanted
}

/// Returns a warning for each key that a service needs, and that its object among `given` lacks.
pub(super) fn missing_key_warnings(app: &ResolvedApp, given: &[GivenObject]) -> Vec<String> {
    let travelling = given.iter().filter(|object| object.stays().is_none());
    let documents: BTreeMap<_, _> = travelling.map(|object| (object.name(), object.to_document())).collect();
    let mut warnings = Vec::new();
    for service in &app.services {
        let pod: Value = serde_json::from_str(&service.workload.pod_spec_json).unwrap_or_default();
        for (object, key) in wanted_keys(&pod) {
            let Some(document) = documents.get(&object) else { continue };
            if ["data", "stringData", "binaryData"].iter().all(|part| document[*part].get(key).is_none()) {
                warnings
                    .push(format!("service {}: {object} has no key {key:?}, which it needs", service.name));
            }
        }
    }
    warnings.truncate(WARNINGS_MAX);
    warnings
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn variables_items_and_sub_paths_want_keys_unless_they_are_optional() {
        let variable = |source: Value| json!({"name": "A", "valueFrom": {"secretKeyRef": source}});
        let items = |key: &str| json!([{"key": key, "path": "file"}]);
        let pod = json!({
            "volumes": [
                {"name": "whole", "configMap": {"name": "c"}},
                {"name": "renamed", "secret": {"secretName": "s", "items": items("item")}},
                {"name": "joined", "projected": {"sources": [{"configMap": {"name": "c", "items": items("part")}}]}},
            ],
            "containers": [{
                "env": [
                    variable(json!({"name": "s", "key": "variable"})),
                    variable(json!({"name": "s", "key": "spare", "optional": true})),
                ],
                "volumeMounts": [{"name": "whole", "subPath": "sub"}, {"name": "renamed", "subPath": "file"}],
            }],
        });
        let wanted: Vec<String> =
            wanted_keys(&pod).iter().map(|(object, key)| format!("{object} {key}")).collect();
        assert_eq!(wanted, ["ConfigMap/c part", "ConfigMap/c sub", "Secret/s item", "Secret/s variable"]);
    }
}
