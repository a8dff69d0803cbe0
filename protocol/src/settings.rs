//! Settings of a service that travel as variables of its first container: so members of every version store them and hand them
//! on. And the variables that a home adds for the place of a replica and for its channels.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::api::{Each, items};
use crate::ids::ServiceName;
use crate::schedule::Schedule;
use crate::units::Micros;
use crate::workload::{ChannelSpec, WorkloadSpec};

pub(crate) const EACH: &str = "CODECO_EACH";
pub(crate) const MIN_READY: &str = "CODECO_MIN_READY_US";
pub(crate) const SCHEDULE: &str = "CODECO_SCHEDULE";
pub(crate) const VALUES: &str = "CODECO_VALUES";
/// Variable with the services of its own application that a service has channels to, between commas.
pub const ENV_PEERS: &str = "CODECO_PEERS";

/// Variables by place: `CLUSTER` or `CLUSTER/NODE`.
pub type Values = BTreeMap<String, BTreeMap<String, String>>;

impl WorkloadSpec {
    fn setting(&self, name: &str) -> Option<&str> {
        let mut variables = self.containers.first()?.env.iter();
        variables.find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    pub(crate) fn set_setting(&mut self, name: &str, value: Option<impl ToString>) {
        if let (Some(container), Some(value)) = (self.containers.first_mut(), value) {
            container.set(name, &value.to_string());
        }
    }

    /// The kind of place that gets one replica each.
    #[must_use]
    pub fn each(&self) -> Option<Each> {
        match self.setting(EACH)? {
            "node" => Some(Each::Node),
            "cluster" => Some(Each::Cluster),
            _ => None,
        }
    }

    /// The times at which it runs.
    #[must_use]
    pub fn schedule(&self) -> Option<Schedule> {
        self.setting(SCHEDULE)?.parse().ok()
    }

    /// The time that a copy must have run well to count as ready. `default` holds where a container has no probe to say so.
    #[must_use]
    pub fn min_ready(&self, default: Micros) -> Micros {
        if let Some(span) = self.setting(MIN_READY).and_then(|text| text.parse().ok()) {
            return Micros(span);
        }
        let pod: Value = serde_json::from_str(&self.pod_spec_json).unwrap_or_default();
        let is_probed = |(_, container): (usize, &Value)| {
            container["readinessProbe"].is_object() || container["startupProbe"].is_object()
        };
        if !pod.is_null() && items(&pod, "containers").all(is_probed) { Micros::ZERO } else { default }
    }

    /// Ports of its node that no other copy can have, such as `8080/TCP`.
    #[must_use]
    pub fn host_ports(&self) -> BTreeSet<String> {
        // Most pod specs need not be read.
        if !self.pod_spec_json.contains("\"hostPort\"") && !self.pod_spec_json.contains("\"hostNetwork\"") {
            return BTreeSet::new();
        }
        let pod: Value = serde_json::from_str(&self.pod_spec_json).unwrap_or_default();
        // core/v1 `ContainerPort.hostPort`: in the host's network it is the container's port.
        let field = if pod["hostNetwork"] == true { "containerPort" } else { "hostPort" };
        let ports = items(&pod, "containers").flat_map(|(_, container)| items(container, "ports"));
        let named = |(_, port): (usize, &Value)| {
            let number = port[field].as_u64().filter(|number| *number > 0)?;
            Some(format!("{number}/{}", port["protocol"].as_str().unwrap_or("TCP")))
        };
        ports.filter_map(named).collect()
    }

    /// See [`ENV_PEERS`].
    pub fn peers(&self) -> impl Iterator<Item = &str> {
        self.setting(ENV_PEERS).into_iter().flat_map(|names| names.split(','))
    }

    /// Takes the values of one place, and drops those of all others.
    pub fn choose_values(&mut self, cluster: &str, node: Option<&str>) {
        let Some(text) = self.setting(VALUES) else { return };
        let mut all: Values = serde_json::from_str(text).unwrap_or_default();
        self.containers.iter_mut().for_each(|container| container.env.retain(|(name, _)| name != VALUES));
        let mut chosen = all.remove(cluster).unwrap_or_default();
        chosen.extend(node.and_then(|node| all.remove(&format!("{cluster}/{node}"))).unwrap_or_default());
        self.put_variables(&chosen, true);
    }

    /// Names the receivers of the channels of `service`, as Kubernetes names services in variables
    /// (kubernetes.io/docs/concepts/services-networking/service, «Environment variables»). The manifest's own variables win.
    pub fn name_receivers(&mut self, service: &ServiceName, channels: &[ChannelSpec]) {
        let (mut variables, mut peers) = (BTreeMap::new(), BTreeSet::new());
        for channel in channels.iter().filter(|channel| channel.from == *service) {
            let name = channel.to.as_str().to_ascii_uppercase().replace('-', "_");
            variables.insert(format!("{name}_SERVICE_HOST"), channel.to.to_string());
            variables.extend(channel.port.map(|port| (format!("{name}_SERVICE_PORT"), port.to_string())));
            peers.extend(channel.to_app.is_none().then_some(channel.to.as_str()));
        }
        if !peers.is_empty() {
            variables.insert(ENV_PEERS.to_owned(), Vec::from_iter(peers).join(","));
        }
        self.put_variables(&variables, false);
    }

    /// New variables come first, so that those of the manifest can be made of them.
    fn put_variables(&mut self, variables: &BTreeMap<String, String>, replace: bool) {
        if variables.is_empty() {
            return;
        }
        let Ok(mut pod) = serde_json::from_str::<Value>(&self.pod_spec_json) else { return };
        let written = pod.get_mut("containers").and_then(Value::as_array_mut).into_iter().flatten();
        for (container, written) in self.containers.iter_mut().zip(written.filter_map(Value::as_object_mut)) {
            let mut env = written.get("env").and_then(Value::as_array).cloned().unwrap_or_default();
            for (name, value) in variables {
                let variable = json!({ "name": name, "value": value.replace("$(", "$$(") });
                match env.iter().rposition(|known| known["name"] == *name) {
                    Some(_) if !replace => continue,
                    Some(at) => env[at] = variable,
                    None => env.insert(0, variable),
                }
                container.set(name, value);
            }
            written.insert("env".to_owned(), env.into());
        }
        self.pod_spec_json = pod.to_string();
    }
}
