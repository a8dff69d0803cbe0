//! The variables and resources that a pod gets for its sources. Uses no client and no clock.
//!
//! It gets no volume for a device. The container's device cgroup would still forbid to open it
//! (kubernetes/kubernetes#79090), and Pod Security's `baseline` refuses a `hostPath`. A privileged container has
//! all devices of its node, and any other gets one only from a device plugin, for a resource that it requests.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use codeco_protocol::api::items;
use codeco_protocol::sources::GivenSources;
use serde_json::{Value, json};

/// Gives the pod spec of a new pod the variables of its sources, and the resources that stand for them.
pub(super) fn set_on(pod: &mut Value, sources: &GivenSources) {
    let variables = sources.variables();
    if variables.is_empty() {
        return;
    }
    for list in ["containers", "initContainers"] {
        let containers = pod.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten();
        for container in containers.filter_map(Value::as_object_mut) {
            let mut own = container.get("env").and_then(Value::as_array).cloned().unwrap_or_default();
            own.retain(|variable| variable["name"].as_str().is_none_or(|name| !variables.contains_key(name)));
            // The kubelet expands references to earlier variables, and reads each `$$` as `$` (`Expand` in
            // kubernetes/third_party/forked/golang/expansion).
            let given = variables
                .iter()
                .map(|(name, value)| json!({ "name": name, "value": value.replace('$', "$$") }));
            container.insert("env".to_owned(), given.chain(own).collect());
        }
    }
    for resource in sources.list.iter().filter_map(|source| source.resource.as_deref()) {
        request_unit(pod, resource);
    }
}

/// Has the first container request one unit of an extended resource, unless the manifest requests any. A limit
/// alone is also the request.
fn request_unit(pod: &mut Value, resource: &str) {
    let has_limit = |(_, container): (usize, &Value)| !container["resources"]["limits"][resource].is_null();
    if items(pod, "containers").chain(items(pod, "initContainers")).any(has_limit) {
        return;
    }
    let first = pod.pointer_mut("/containers/0").and_then(Value::as_object_mut);
    if let Some(first) = first
        && let Some(resources) = first.entry("resources").or_insert(json!({})).as_object_mut()
        && let Some(limits) = resources.entry("limits").or_insert(json!({})).as_object_mut()
    {
        limits.insert(resource.to_owned(), "1".into());
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::sources::GivenSource;

    use super::*;

    fn sources(source: GivenSource) -> GivenSources {
        GivenSources { list: vec![GivenSource { class: "c".into(), ..source }] }
    }

    #[test]
    fn variables_come_before_those_of_the_manifest_and_stay_text() {
        let own = json!({ "name": "URL", "value": "$(CODECO_SOURCE_ADDRESS)" });
        let env = json!([own, { "name": "CODECO_SOURCE_ID", "value": "forged" }]);
        let mut pod = json!({ "containers": [{ "env": env }], "initContainers": [{}] });
        set_on(&mut pod, &sources(GivenSource { id: "$$(A)$".into(), ..GivenSource::default() }));
        let env = pod["containers"][0]["env"].as_array().unwrap();
        let ids: Vec<&Value> = env.iter().filter(|it| it["name"] == "CODECO_SOURCE_ID").collect();
        assert_eq!(ids, [&json!({ "name": "CODECO_SOURCE_ID", "value": "$$$$(A)$$" })]);
        assert_eq!(env.last(), Some(&own));
        assert_eq!(pod["initContainers"][0]["env"].as_array().unwrap()[..], env[..env.len() - 1]);
    }

    #[test]
    fn pod_requests_a_unit_of_its_resource_unless_the_manifest_does() {
        let gpu = sources(GivenSource { resource: Some("example.com/gpu".into()), ..GivenSource::default() });
        let mut pod = json!({ "containers": [{}, {}] });
        set_on(&mut pod, &gpu);
        assert_eq!(pod["containers"][0]["resources"], json!({ "limits": { "example.com/gpu": "1" } }));
        let mut pod = json!({ "containers": [{}, { "resources": { "limits": { "example.com/gpu": 2 } } }] });
        set_on(&mut pod, &gpu);
        assert_eq!(pod["containers"][0]["resources"], Value::Null);
    }
}
