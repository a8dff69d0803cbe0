//! The ports of a service's Service. While pods of several versions run, it has the ports of all, and a port that
//! they do not share finds its pods by name: an endpoint lacks each named port that its pod lacks
//! (`getEndpointPorts` in k8s.io/endpointslice, utils.go).

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::BTreeSet;

use codeco_protocol::api::{SERVICE_PORTS_MAX, ServiceSettings, ServiceType, TargetPort, items};
use codeco_protocol::workload::WorkloadSpec;
use serde_json::{Value, json};

/// A port of a Service, as one version needs it.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Port {
    name: Option<String>,
    number: u64,
    protocol: String,
    /// The number in the pod.
    target: u64,
    node_port: Option<u16>,
    /// True if the manifest opens it to clients outside the cluster.
    is_exposed: bool,
}

impl Port {
    fn is_same(&self, other: &Self) -> bool {
        self.number == other.number && self.protocol == other.protocol
    }

    fn generated_name(&self) -> String {
        format!("{}-{}", self.protocol.to_lowercase(), self.number)
    }
}

/// Returns the ports of the containers of a pod spec, each as a port of a Service.
fn declared(pod: &Value) -> Vec<Port> {
    let ports = items(pod, "containers").flat_map(|(_, container)| items(container, "ports"));
    let read = |(_, port): (usize, &Value)| {
        let number = port["containerPort"].as_u64()?;
        let name = port["name"].as_str().map(str::to_owned);
        let protocol = port["protocol"].as_str().unwrap_or("TCP").to_owned();
        Some(Port { name, number, protocol, target: number, node_port: None, is_exposed: false })
    };
    ports.filter_map(read).collect()
}

/// Returns the ports that the manifest gives the Service, or else those of the containers.
fn ports_of(spec: &WorkloadSpec) -> Vec<Port> {
    let declared = declared(&serde_json::from_str(&spec.pod_spec_json).unwrap_or_default());
    let ServiceSettings { ports: listed, service_type, .. } = spec.service_settings();
    let is_exposed = matches!(service_type, Some(ServiceType::NodePort | ServiceType::LoadBalancer));
    if listed.is_empty() {
        return declared.into_iter().map(|port| Port { is_exposed, ..port }).collect();
    }
    let mut ports = Vec::new();
    for port in listed {
        let target = match port.target_port.unwrap_or(TargetPort::Number(port.port)) {
            TargetPort::Number(number) => Some(u64::from(number)),
            TargetPort::Name(name) => {
                declared.iter().find(|it| it.name.as_ref() == Some(&name)).map(|it| it.target)
            }
        };
        let (number, protocol) = (u64::from(port.port), port.protocol.unwrap_or_default().to_string());
        ports.extend(target.map(|target| Port {
            name: port.name,
            number,
            protocol,
            target,
            node_port: port.node_port,
            is_exposed,
        }));
    }
    // A channel calls its receiver's own port.
    let is_called =
        |port: &Port| spec.settings.channel_ends.ports.iter().any(|it| u64::from(*it) == port.number);
    ports.extend(declared.into_iter().filter(is_called));
    ports
}

/// Names the ports of `pod` that the Service leads to and that have no name yet.
pub(super) fn name_targets(pod: &mut Value, spec: &WorkloadSpec) {
    for port in ports_of(spec) {
        let (name, known) = (port.generated_name(), declared(pod));
        let is_target = |it: &Port| it.target == port.target && it.protocol == port.protocol;
        if known.iter().any(|it| it.name.as_ref().is_some_and(|taken| is_target(it) || *taken == name)) {
            continue;
        }
        let containers = pod.get_mut("containers").and_then(Value::as_array_mut).into_iter().flatten();
        let mut entries = containers.filter_map(|it| it.get_mut("ports")?.as_array_mut()).flatten();
        let found = entries.find(|it| {
            it["containerPort"] == port.target && it["protocol"].as_str().unwrap_or("TCP") == port.protocol
        });
        if let Some(entry) = found {
            entry["name"] = name.into();
        }
    }
}

/// The ports of one version of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Version {
    of_service: Vec<Port>,
    of_pod: Vec<Port>,
}

impl Version {
    /// Describes the pods that will be made of `spec`.
    pub(super) fn planned(spec: &WorkloadSpec) -> Self {
        let mut pod = serde_json::from_str(&spec.pod_spec_json).unwrap_or_default();
        name_targets(&mut pod, spec);
        Self::running(spec, &pod)
    }

    /// Describes a pod that was made of `spec`. An agent of 0.2.0 has given its ports no names.
    pub(super) fn running(spec: &WorkloadSpec, pod: &Value) -> Self {
        Self { of_service: ports_of(spec), of_pod: declared(pod) }
    }

    /// Adds those of its pods' ports that are `called`. A receiver is not replaced for a new channel, so its spec may
    /// lack that.
    pub(super) fn add_called(&mut self, called: &BTreeSet<u16>) {
        let is_called = |port: &&Port| called.iter().any(|number| u64::from(*number) == port.number);
        self.of_service.extend(self.of_pod.iter().filter(is_called).cloned());
    }

    fn target_of(&self, port: &Port) -> Option<u64> {
        self.of_service.iter().find(|it| it.is_same(port)).map(|it| it.target)
    }

    fn resolve(&self, name: &str, protocol: &str) -> Option<u64> {
        let named = |it: &&Port| it.name.as_deref() == Some(name) && it.protocol == protocol;
        self.of_pod.iter().find(named).map(|it| it.target)
    }
}

/// Returns the `targetPort` that leads to the right port in each version that has `port`.
fn target_among(versions: &[Version], port: &Port) -> Value {
    if versions.iter().all(|version| version.target_of(port) == Some(port.target)) {
        return port.target.into();
    }
    let fits_all = |name: &&str| {
        versions.iter().all(|it| {
            it.target_of(port).is_none_or(|target| it.resolve(name, &port.protocol) == Some(target))
        })
    };
    let mut names = versions.iter().flat_map(|version| &version.of_pod).filter_map(|it| it.name.as_deref());
    // Without a common name the number of the oldest version stays, because its pods are known to serve.
    names.find(fits_all).map_or(port.target.into(), Value::from)
}

/// Returns the ports of the Service for `versions`, which are ordered from the oldest. That keeps the names and node
/// ports which a later one wants too.
pub(super) fn of_service(versions: &[Version]) -> Vec<Value> {
    let (mut seen, mut names, mut node_ports) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    let mut list = Vec::new();
    for port in versions.iter().flat_map(|version| &version.of_service) {
        if list.len() >= SERVICE_PORTS_MAX || !seen.insert((port.number, &port.protocol)) {
            continue;
        }
        // Names must be unique in a Service, so a missing or repeated one is generated.
        let choices = [port.name.clone(), Some(port.generated_name()), Some(format!("port-{}", list.len()))];
        let name = choices.into_iter().flatten().find(|name| names.insert(name.clone()));
        let target = target_among(versions, port);
        let mut entry =
            json!({ "name": name, "port": port.number, "targetPort": target, "protocol": port.protocol });
        if let Some(node_port) = port.node_port.filter(|it| node_ports.insert((*it, &port.protocol))) {
            entry["nodePort"] = node_port.into();
        }
        list.push(entry);
    }
    list
}

/// Returns `true` if one of the `versions` opens this `entry` of a Service to clients outside the cluster.
pub(super) fn is_exposed(versions: &[Version], entry: &Value) -> bool {
    let mut ports = versions.iter().flat_map(|version| &version.of_service);
    ports.any(|port| port.is_exposed && entry["port"] == port.number && entry["protocol"] == port.protocol)
}

#[cfg(test)]
mod tests {
    use super::super::pods::tests::spec_with;
    use super::*;

    fn version(port: &str, service: &str) -> WorkloadSpec {
        spec_with(
            "shop",
            &format!(
                "podspec: {{containers: [{{name: c, image: i, ports: [{port}]}}]}}, service: {{{service}}}"
            ),
        )
    }

    /// Returns each port as `NAME PORT TARGET`.
    fn ports(versions: &[Version]) -> Vec<String> {
        let line = |it: Value| format!("{} {} {}", it["name"], it["port"], it["targetPort"]).replace('"', "");
        of_service(versions).into_iter().map(line).collect()
    }

    #[test]
    fn changed_port_stays_and_reaches_only_the_pods_that_have_it() {
        let (old, new) = (version("{containerPort: 80}", ""), version("{containerPort: 8080}", ""));
        assert_eq!(ports(&[Version::planned(&new)]), ["tcp-8080 8080 8080"]);
        let both = [Version::planned(&old), Version::planned(&new)];
        assert_eq!(ports(&both), ["tcp-80 80 tcp-80", "tcp-8080 8080 tcp-8080"]);
        let unnamed = Version::running(&old, &serde_json::from_str(&old.pod_spec_json).unwrap());
        assert_eq!(
            ports(&[unnamed, Version::planned(&new)])[0],
            "tcp-80 80 80",
            "a name would miss the old pods"
        );
    }

    #[test]
    fn port_of_the_service_follows_its_target_through_a_change() {
        let named =
            |number| Version::planned(&version(&format!("{{name: http, containerPort: {number}}}"), ""));
        assert_eq!(ports(&[named(80), named(8080)]), ["http 80 http", "tcp-8080 8080 http"]);
        let behind_80 = |number| {
            let service =
                format!("type: NodePort, ports: [{{port: 80, targetPort: {number}, nodePort: 30080}}]");
            Version::planned(&version(&format!("{{containerPort: {number}}}"), &service))
        };
        assert_eq!(ports(&[behind_80(8080), behind_80(9090)]), ["tcp-80 80 tcp-80"]);
        assert_eq!(of_service(&[behind_80(8080)])[0]["nodePort"], 30080);
    }
}
