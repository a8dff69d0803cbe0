//! The Kubernetes objects of hub and agents. `deploy/manifests/` holds the rendered Helm charts, and in
//! `variants.json` the objects that other values change. `tests/stories/kubernetes_install` checks that these files match the charts.

use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use codeco_protocol::api::codes;
use serde::Deserialize as _;
use serde_json::{Value, json};

use crate::failure::{ExitClass, Failure};

const HUB: &str = include_str!("../../../deploy/manifests/hub.yaml");
const AGENT: &str = include_str!("../../../deploy/manifests/node-agent.yaml");
const VARIANTS: &str = include_str!("../../../deploy/manifests/variants.json");
/// Name of the Secret from which the agent chart reads the join token.
pub(super) const TOKEN_SECRET: &str = "codeco-join";
/// Name of the guards' DaemonSet.
pub(super) const GUARD: &str = "codeco-guard";
/// The folder in which a guard sees the first of its sockets.
const CRI_MOUNT: &str = "/run/cri/";

/// The component to install.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum InstallComponent {
    /// A hub.
    Hub,
    /// An agent on each node.
    Agent,
}

impl InstallComponent {
    /// Returns the kind and the name of the object that runs its pods.
    pub(super) fn workload(self) -> (&'static str, &'static str) {
        match self {
            Self::Hub => ("StatefulSet", "codeco-hub"),
            Self::Agent => ("DaemonSet", "codeco-node-agent"),
        }
    }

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
    /// Values of the chart, as for `helm --set`.
    pub(super) values: String,
    /// TCP ports that the network policy must allow besides its own.
    pub(super) ports: Vec<u64>,
    /// Join token of the agents.
    pub(super) token: Option<String>,
    /// Socket of the container runtime, if the user has named it.
    pub(super) cri_socket: Option<PathBuf>,
    /// The chart's value `hostPort`.
    pub(super) host_port: Option<u16>,
    /// Objects to apply before the chart's.
    pub(super) further: Vec<Value>,
}

/// The objects that differ from a chart's defaults.
#[derive(serde::Deserialize)]
struct Variants {
    /// For each set of values, the indices of its objects.
    values: std::collections::BTreeMap<String, Vec<usize>>,
    objects: Vec<Value>,
}

/// Returns the objects of a rendered chart, changed as by `values`.
fn chart_objects(text: &str, values: &str) -> Result<Vec<Value>, String> {
    let documents = serde_yaml_ng::Deserializer::from_str(text).map(Value::deserialize);
    let mut objects: Vec<Value> = documents.collect::<Result<_, _>>().map_err(|error| error.to_string())?;
    let variants: Variants = serde_json::from_str(VARIANTS).map_err(|error| error.to_string())?;
    let changed = variants.values.get(values).ok_or_else(|| format!("no objects for {values}"))?;
    for object in changed.iter().filter_map(|index| variants.objects.get(*index)) {
        let is_same = |other: &&mut Value| {
            other["kind"] == object["kind"] && other["metadata"]["name"] == object["metadata"]["name"]
        };
        match objects.iter_mut().find(is_same) {
            Some(default) => default.clone_from(object),
            // A further object comes first, so that it exists before the pods.
            None => objects.insert(0, object.clone()),
        }
    }
    // A variant can change and add objects, but not take one away.
    if values.split(',').any(|value| value == "guard.enabled=false") {
        objects.retain(|object| !is_guard(object));
    }
    Ok(objects)
}

/// Returns `true` for the guards' DaemonSet.
pub(super) fn is_guard(object: &Value) -> bool {
    object["kind"] == "DaemonSet" && object["metadata"]["name"] == GUARD
}

/// Makes `socket` the first one that the guard of a pod tries.
fn name_socket(pod: &mut Value, socket: &Path) {
    let volumes = pod["volumes"].as_array_mut().into_iter().flatten();
    for volume in volumes.filter(|volume| volume["name"] == "cri") {
        volume["hostPath"]["path"] = json!(socket.parent());
    }
    let file = socket.file_name().unwrap_or_default().to_string_lossy();
    let arguments = pod["containers"][0]["args"].as_array_mut().into_iter().flatten();
    for argument in
        arguments.filter(|argument| argument.as_str().is_some_and(|text| text.starts_with(CRI_MOUNT)))
    {
        *argument = format!("{CRI_MOUNT}{file}").into();
    }
}

/// Changes an agent's container as the chart's value `hostPort` does.
fn open_host_port(container: &mut Value, port: u16) {
    let ports = container["ports"].as_array_mut().into_iter().flatten();
    for quic in ports.filter(|declared| declared["name"] == "quic") {
        quic["hostPort"] = port.into();
    }
    let Some(variables) = container["env"].as_array_mut() else { return };
    if !variables.iter().any(|variable| variable["name"] == "CODECO_HOST_IP") {
        let source = json!({ "fieldRef": { "fieldPath": "status.hostIP" } });
        variables.push(json!({ "name": "CODECO_HOST_IP", "valueFrom": source }));
    }
    variables.push(json!({ "name": "CODECO_ADVERTISE", "value": format!("$(CODECO_HOST_IP):{port}") }));
}

/// Returns the objects in the order in which they must be applied.
pub(super) fn render(component: InstallComponent, settings: &InstallSettings) -> Result<Vec<Value>, Failure> {
    let (text, labels) = match component {
        InstallComponent::Hub => (HUB, json!({})),
        // Agents keep their state in a host directory, which the stricter Pod Security profiles forbid.
        InstallComponent::Agent => (AGENT, json!({ "pod-security.kubernetes.io/enforce": "privileged" })),
    };
    let mut objects = vec![json!({
        "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": settings.namespace, "labels": labels },
    })];
    if let Some(token) = &settings.token {
        objects.push(json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": { "name": TOKEN_SECRET, "namespace": settings.namespace },
            "data": { "token": STANDARD.encode(token) },
        }));
    }
    objects.extend(settings.further.iter().cloned());
    let chart = chart_objects(text, &settings.values);
    for mut object in chart.map_err(|error| Failure::new(ExitClass::Error, codes::INTERNAL, error))? {
        adapt(&mut object, settings);
        objects.push(object);
    }
    Ok(objects)
}

/// Patches one rendered object with the user's namespace, ports, image and environment variables.
fn adapt(object: &mut Value, settings: &InstallSettings) {
    if let Some(namespace) = object.pointer_mut("/metadata/namespace") {
        *namespace = settings.namespace.as_str().into();
    }
    // The subjects of a role binding name the namespace of their service account.
    let subjects = object.get_mut("subjects").and_then(Value::as_array_mut);
    for subject in subjects.into_iter().flatten() {
        subject["namespace"] = settings.namespace.as_str().into();
    }
    if let Some(Value::String(condition)) = object.pointer_mut("/spec/matchConditions/0/expression") {
        *condition = condition.replace(":codeco:", &format!(":{}:", settings.namespace));
    }
    // The last rule of a network policy lists its TCP ports.
    let last_rule = object.pointer_mut("/spec/egress").and_then(|rules| rules.as_array_mut()?.last_mut());
    if let Some(allowed) = last_rule.and_then(|rule| rule["ports"].as_array_mut()) {
        for port in &settings.ports {
            if !allowed.iter().any(|known| known["port"] == *port) {
                allowed.push(json!({ "port": port, "protocol": "TCP" }));
            }
        }
    }
    let runs_guard = is_guard(object);
    let Some(pod) = object.pointer_mut("/spec/template/spec") else { return };
    if let Some(socket) = settings.cri_socket.as_deref().filter(|_| runs_guard) {
        name_socket(pod, socket);
    }
    if let Some(port) = settings.host_port
        && !runs_guard
    {
        open_host_port(&mut pod["containers"][0], port);
    }
    for list in ["initContainers", "containers"] {
        for container in pod.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
            if let Some(image) = &settings.image {
                container["image"] = image.as_str().into();
            }
            if let Some(variables) = container.get_mut("env").and_then(Value::as_array_mut)
                && list == "containers"
                && !runs_guard
            {
                for (name, value) in &settings.settings {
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
    fn guard_gets_image_and_socket_but_no_settings_and_can_be_left_out() {
        let mut settings = InstallSettings {
            namespace: "fleet".into(),
            image: Some("registry.example/agent:3".into()),
            settings: vec![("CODECO_LEASE_MS".into(), "2000".into())],
            values: "preset=,guard.enabled=true,pods.place=false,exposeApi=false".into(),
            cri_socket: Some("/data/runtime/own.sock".into()),
            ..InstallSettings::default()
        };
        let objects = render(InstallComponent::Agent, &settings).unwrap();
        let pod = &objects.iter().find(|object| is_guard(object)).unwrap()["spec"]["template"]["spec"];
        assert_eq!(pod["containers"][0]["image"], "registry.example/agent:3");
        assert_eq!(pod["volumes"][1]["hostPath"]["path"], "/data/runtime");
        assert!(
            pod["containers"][0]["args"].as_array().unwrap().contains(&json!("/run/cri/own.sock")),
            "{pod}"
        );
        assert!(!pod.to_string().contains("CODECO_LEASE_MS"), "{pod}");

        settings.values = settings.values.replace("enabled=true", "enabled=false");
        let objects = json!(render(InstallComponent::Agent, &settings).unwrap()).to_string();
        assert!(!objects.contains("hostPID") && !objects.contains("CODECO_EXTERNAL_GUARD"));
    }

    #[test]
    fn settings_are_patched_into_the_chart_objects() {
        let settings = InstallSettings {
            further: Vec::new(),
            cri_socket: None,
            host_port: None,
            namespace: "fleet".into(),
            image: Some("registry.example/agent:3".into()),
            settings: vec![("CODECO_HUBS".into(), "203.0.113.7:7300".into())],
            token: Some("secret".into()),
            values: "preset=,guard.enabled=false,pods.place=false,exposeApi=false".into(),
            ports: Vec::new(),
        };
        let objects = render(InstallComponent::Agent, &settings).unwrap();
        assert_eq!(objects[0]["metadata"]["name"], "fleet");
        // `c2VjcmV0` is `secret` in Base64.
        assert_eq!(objects[1]["data"]["token"], "c2VjcmV0");
        for object in objects.iter().filter(|object| !object["metadata"]["namespace"].is_null()) {
            assert_eq!(object["metadata"]["namespace"], "fleet", "{object}");
        }
        let binding = objects.iter().find(|object| object["kind"] == "ClusterRoleBinding").unwrap();
        assert_eq!(binding["subjects"][0]["namespace"], "fleet");
        let policy = objects.iter().find(|object| object["kind"] == "ValidatingAdmissionPolicy").unwrap();
        assert!(policy.to_string().contains("system:serviceaccount:fleet:codeco-node-agent"), "{policy}");
        let agents = objects.iter().find(|object| object["kind"] == "DaemonSet").unwrap();
        let pod = &agents["spec"]["template"]["spec"];
        assert_eq!(pod["initContainers"][0]["image"], "registry.example/agent:3");
        let container = &pod["containers"][0];
        assert_eq!(container["image"], "registry.example/agent:3");
        let hubs =
            container["env"].as_array().unwrap().iter().filter(|variable| variable["name"] == "CODECO_HUBS");
        assert_eq!(hubs.map(|variable| &variable["value"]).collect::<Vec<_>>(), ["203.0.113.7:7300"]);

        let hub = render(
            InstallComponent::Hub,
            &InstallSettings { values: "preset=,service.type=NodePort".into(), ..settings },
        )
        .unwrap();
        let types =
            hub.iter().filter(|object| object["kind"] == "Service").map(|service| &service["spec"]["type"]);
        // Only the first Service is exposed. The second one serves the metrics and keeps its default type.
        assert_eq!(types.collect::<Vec<_>>(), [&json!("NodePort"), &Value::Null], "metrics stay inside");
    }
}
