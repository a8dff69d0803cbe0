//! The Kubernetes objects of hub and agents. `deploy/manifests/` holds the rendered Helm charts, and
//! `tests/stories/kubernetes_install` checks that both match.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use codeco_protocol::api::codes;
use serde::Deserialize as _;
use serde_json::{Value, json};

use crate::failure::{ExitClass, Failure};

const HUB: &str = include_str!("../../../deploy/manifests/hub.yaml");
const AGENT: &str = include_str!("../../../deploy/manifests/node-agent.yaml");
/// Name of the Secret from which the agent chart reads the join token.
const TOKEN_SECRET: &str = "codeco-join";

/// The component to install.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum InstallComponent {
    /// A hub.
    Hub,
    /// An agent on each node.
    Agent,
}

impl InstallComponent {
    /// Returns the field manager for server-side apply. Each component has its own, because both may share a
    /// namespace.
    pub(super) fn manager(self) -> &'static str {
        match self {
            Self::Hub => "codeco-install-hub",
            Self::Agent => "codeco-install-agent",
        }
    }
}

/// The user's settings for an installation.
#[derive(Debug, Clone, Default)]
pub(super) struct InstallSettings {
    pub(super) namespace: String,
    pub(super) image: Option<String>,
    /// Environment variables of the program.
    pub(super) settings: Vec<(String, String)>,
    /// Type of the hub's Service.
    pub(super) service: Option<&'static str>,
    /// Join token of the agents.
    pub(super) token: Option<String>,
}

/// Returns the objects in the order in which they must be applied.
pub(super) fn render(part: InstallComponent, install: &InstallSettings) -> Result<Vec<Value>, Failure> {
    let (text, labels) = match part {
        InstallComponent::Hub => (HUB, json!({})),
        // Agents keep their state in a host directory, which the stricter Pod Security profiles forbid.
        InstallComponent::Agent => (AGENT, json!({ "pod-security.kubernetes.io/enforce": "privileged" })),
    };
    let mut objects = vec![json!({
        "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": install.namespace, "labels": labels },
    })];
    if let Some(token) = &install.token {
        objects.push(json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": { "name": TOKEN_SECRET, "namespace": install.namespace },
            "data": { "token": STANDARD.encode(token) },
        }));
    }
    for document in serde_yaml_ng::Deserializer::from_str(text) {
        let mut object = Value::deserialize(document)
            .map_err(|error| Failure::new(ExitClass::Error, codes::INTERNAL, error.to_string()))?;
        adapt(&mut object, install);
        objects.push(object);
    }
    Ok(objects)
}

fn adapt(object: &mut Value, install: &InstallSettings) {
    if let Some(namespace) = object.pointer_mut("/metadata/namespace") {
        *namespace = install.namespace.as_str().into();
    }
    let subjects = object.get_mut("subjects").and_then(Value::as_array_mut);
    for subject in subjects.into_iter().flatten() {
        subject["namespace"] = install.namespace.as_str().into();
    }
    if let (Some(kind), Some(found)) = (install.service, object.pointer_mut("/spec/type")) {
        *found = kind.into();
    }
    let Some(pod) = object.pointer_mut("/spec/template/spec") else { return };
    for list in ["initContainers", "containers"] {
        for container in pod.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
            if let Some(image) = &install.image {
                container["image"] = image.as_str().into();
            }
            if let Some(variables) = container.get_mut("env").and_then(Value::as_array_mut) {
                for (name, value) in &install.settings {
                    variables.retain(|variable| variable["name"] != name.as_str());
                    variables.push(json!({ "name": name, "value": value }));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_carry_what_was_asked_for_and_are_otherwise_those_of_the_charts() {
        let wish = InstallSettings {
            namespace: "fleet".into(),
            image: Some("registry.example/agent:3".into()),
            settings: vec![("CODECO_HUBS".into(), "203.0.113.7:7300".into())],
            token: Some("secret".into()),
            service: None,
        };
        let objects = render(InstallComponent::Agent, &wish).unwrap();
        assert_eq!(objects[0]["metadata"]["name"], "fleet");
        assert_eq!(objects[1]["data"]["token"], "c2VjcmV0");
        for object in objects.iter().filter(|object| !object["metadata"]["namespace"].is_null()) {
            assert_eq!(object["metadata"]["namespace"], "fleet", "{object}");
        }
        let binding = objects.iter().find(|object| object["kind"] == "ClusterRoleBinding").unwrap();
        assert_eq!(binding["subjects"][0]["namespace"], "fleet");
        let agents = objects.iter().find(|object| object["kind"] == "DaemonSet").unwrap();
        let pod = &agents["spec"]["template"]["spec"];
        assert_eq!(pod["initContainers"][0]["image"], "registry.example/agent:3");
        let container = &pod["containers"][0];
        assert_eq!(container["image"], "registry.example/agent:3");
        let hubs = container["env"].as_array().unwrap().iter().filter(|one| one["name"] == "CODECO_HUBS");
        assert_eq!(hubs.map(|one| &one["value"]).collect::<Vec<_>>(), ["203.0.113.7:7300"]);

        let hub =
            render(InstallComponent::Hub, &InstallSettings { service: Some("NodePort"), ..wish }).unwrap();
        let types = hub.iter().filter(|object| object["kind"] == "Service").map(|one| &one["spec"]["type"]);
        assert_eq!(types.collect::<Vec<_>>(), [&json!("NodePort"), &Value::Null], "metrics stay inside");
    }
}
