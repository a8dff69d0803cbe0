//! Service settings, stored as environment variables of the first container so that members of every version
//! preserve and forward them. This module also adds the variables for a replica's location and channels.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::api::{Each, items};
use crate::channels::{ChannelEnds, Outlet};
use crate::ids::ServiceName;
use crate::schedule::Schedule;
use crate::units::Micros;
use crate::workload::{ChannelSpec, WorkloadSpec};

const CHANNELS: &str = "CODECO_CHANNELS";
pub(crate) const EACH: &str = "CODECO_EACH";
pub(crate) const FOLLOW_CARBON: &str = "CODECO_FOLLOW_CARBON";
const MAX_UNAVAILABLE: &str = "CODECO_MAX_UNAVAILABLE";
pub(crate) const MIN_READY: &str = "CODECO_MIN_READY_US";
pub(crate) const SCHEDULE: &str = "CODECO_SCHEDULE";
pub(crate) const START_WITHIN: &str = "CODECO_START_WITHIN_US";
pub(crate) const VALUES: &str = "CODECO_VALUES";
/// Variable with the comma-separated services that this service has channels to.
pub const ENV_PEERS: &str = "CODECO_PEERS";

/// Variables per location, keyed by `CLUSTER` or `CLUSTER/NODE`.
pub type Values = BTreeMap<String, BTreeMap<String, String>>;

fn variable_prefix(service: &ServiceName) -> String {
    service.as_str().to_ascii_uppercase().replace('-', "_")
}

impl WorkloadSpec {
    fn setting(&self, name: &str) -> Option<&str> {
        let mut variables = self.containers.first()?.env.iter();
        variables.find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    pub(crate) fn set_setting(&mut self, name: &str, value: Option<impl ToString>) {
        if let (Some(container), Some(value)) = (self.containers.first_mut(), value) {
            container.set_env(name, &value.to_string());
        }
    }

    /// Returns the `each` setting: one replica per node or per cluster.
    #[must_use]
    pub fn each(&self) -> Option<Each> {
        match self.setting(EACH)? {
            "node" => Some(Each::Node),
            "cluster" => Some(Each::Cluster),
            _ => None,
        }
    }

    /// Records the service's disruption budget for the lead of a cluster.
    pub fn set_max_unavailable(&mut self, count: u32) {
        self.set_setting(MAX_UNAVAILABLE, Some(count).filter(|count| *count > 1));
    }

    /// Returns the number of the service's pods in one cluster that Kubernetes may evict at a time. It is at
    /// least one, because an eviction cannot start the next copy first.
    #[must_use]
    pub fn evictable(&self) -> u32 {
        self.setting(MAX_UNAVAILABLE).and_then(|text| text.parse().ok()).unwrap_or(1).max(1)
    }

    /// Returns the job's schedule, if it has one.
    #[must_use]
    pub fn schedule(&self) -> Option<Schedule> {
        self.setting(SCHEDULE)?.parse().ok()
    }

    /// Returns the time for which the job may wait for cleaner electricity.
    #[must_use]
    pub fn start_within(&self) -> Option<Micros> {
        self.setting(START_WITHIN)?.parse().ok().map(Micros)
    }

    /// Returns `true` if running copies may move to a cluster with cleaner electricity.
    #[must_use]
    pub fn follows_carbon(&self) -> bool {
        self.setting(FOLLOW_CARBON) == Some("true")
    }

    /// Returns the time for which a copy must be healthy to count as ready. If unset, it is `default`, or
    /// zero if every container has a readiness or startup probe.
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

    /// Returns the host ports that a copy uses exclusively, such as `8080/TCP`.
    #[must_use]
    pub fn host_ports(&self) -> BTreeSet<String> {
        // Avoid parsing the pod spec in the common case.
        if !self.pod_spec_json.contains("\"hostPort\"") && !self.pod_spec_json.contains("\"hostNetwork\"") {
            return BTreeSet::new();
        }
        let pod: Value = serde_json::from_str(&self.pod_spec_json).unwrap_or_default();
        // With `hostNetwork`, the host port equals the container port (core/v1 `ContainerPort.hostPort`).
        let field = if pod["hostNetwork"] == true { "containerPort" } else { "hostPort" };
        let ports = items(&pod, "containers").flat_map(|(_, container)| items(container, "ports"));
        let format_port = |(_, port): (usize, &Value)| {
            let number = port[field].as_u64().filter(|number| *number > 0)?;
            Some(format!("{number}/{}", port["protocol"].as_str().unwrap_or("TCP")))
        };
        ports.filter_map(format_port).collect()
    }

    /// Returns the services that this service has channels to; see [`ENV_PEERS`].
    pub fn peers(&self) -> impl Iterator<Item = &str> {
        self.setting(ENV_PEERS).into_iter().flat_map(|names| names.split(','))
    }

    /// Applies `placement.values` for one location: sets the cluster's variables, overridden by the node's,
    /// and drops those of all other locations.
    pub fn choose_values(&mut self, cluster: &str, node: Option<&str>) {
        let Some(text) = self.setting(VALUES) else { return };
        let mut all: Values = serde_json::from_str(text).unwrap_or_default();
        self.containers.iter_mut().for_each(|container| container.env.retain(|(name, _)| name != VALUES));
        let mut chosen = all.remove(cluster).unwrap_or_default();
        chosen.extend(node.and_then(|node| all.remove(&format!("{cluster}/{node}"))).unwrap_or_default());
        // `true`: these replace the manifest's own variables.
        self.put_variables(&chosen, true);
    }

    /// Adds host and port variables for the receivers of `service`'s channels, named as in Kubernetes
    /// (kubernetes.io/docs/concepts/services-networking/service, «Environment variables»). The manifest's own
    /// variables take precedence.
    pub fn add_receiver_variables(&mut self, service: &ServiceName, channels: &[ChannelSpec]) {
        let (mut variables, mut peers) = (BTreeMap::new(), BTreeSet::new());
        for channel in channels.iter().filter(|channel| channel.from == *service) {
            let name = variable_prefix(&channel.to);
            variables.insert(format!("{name}_SERVICE_HOST"), channel.to.to_string());
            variables.extend(channel.port.map(|port| (format!("{name}_SERVICE_PORT"), port.to_string())));
            peers.extend((channel.to_app.is_none() || channel.port.is_some()).then_some(channel.to.as_str()));
        }
        if !peers.is_empty() {
            variables.insert(ENV_PEERS.to_owned(), Vec::from_iter(peers).join(","));
        }
        self.put_variables(&variables, false);
    }

    /// Records the ends of `service`'s channels for its node, in place of any that the manifest claims.
    pub fn set_channel_ends(&mut self, service: &ServiceName, channels: &[ChannelSpec]) {
        self.containers.iter_mut().for_each(|container| container.env.retain(|(name, _)| name != CHANNELS));
        let ends = Some(ChannelEnds::of(service, channels)).filter(|ends| *ends != ChannelEnds::default());
        self.set_setting(CHANNELS, ends.and_then(|ends| serde_json::to_string(&ends).ok()));
    }

    /// Returns the ends of the service's channels.
    #[must_use]
    pub fn channel_ends(&self) -> ChannelEnds {
        self.setting(CHANNELS).and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    /// Returns the ports that the containers declare.
    #[must_use]
    pub fn container_ports(&self) -> BTreeSet<u16> {
        if !self.pod_spec_json.contains("\"containerPort\"") {
            return BTreeSet::new();
        }
        let pod: Value = serde_json::from_str(&self.pod_spec_json).unwrap_or_default();
        let ports = items(&pod, "containers").flat_map(|(_, container)| items(container, "ports"));
        ports.filter_map(|(_, port)| u16::try_from(port["containerPort"].as_u64()?).ok()).collect()
    }

    /// Adds the variables with the host and port at which each channel begins. `entrance` gets a channel and
    /// its position.
    pub fn add_channel_variables(&mut self, entrance: impl Fn(usize, &Outlet) -> (String, u16)) {
        let mut variables = BTreeMap::new();
        // The first channel to a receiver is written last, and so has the variable without a number.
        for (index, outlet) in self.channel_ends().outlets.iter().enumerate().rev() {
            let (name, (host, port)) = (variable_prefix(&outlet.to), entrance(index, outlet));
            variables.insert(format!("{name}_CHANNEL_HOST"), host);
            variables.insert(format!("{name}_CHANNEL_PORT"), port.to_string());
            variables.insert(format!("{name}_CHANNEL_PORT_{}", outlet.port), port.to_string());
        }
        self.put_variables(&variables, false);
    }

    /// Sets the variables in every container and in the pod spec JSON; existing ones only if `replace` is
    /// true. New variables go first, so that the manifest's variables can refer to them.
    fn put_variables(&mut self, variables: &BTreeMap<String, String>, replace: bool) {
        if variables.is_empty() {
            return;
        }
        let Ok(mut pod) = serde_json::from_str::<Value>(&self.pod_spec_json) else { return };
        let json_containers = pod.get_mut("containers").and_then(Value::as_array_mut).into_iter().flatten();
        for (container, json_container) in
            self.containers.iter_mut().zip(json_containers.filter_map(Value::as_object_mut))
        {
            let mut env = json_container.get("env").and_then(Value::as_array).cloned().unwrap_or_default();
            for (name, value) in variables {
                // `$$(` stops Kubernetes from expanding `$(NAME)` in the value.
                let variable = json!({ "name": name, "value": value.replace("$(", "$$(") });
                // The last definition of a name is the one that counts.
                match env.iter().rposition(|existing| existing["name"] == *name) {
                    Some(_) if !replace => continue,
                    Some(index) => env[index] = variable,
                    None => env.insert(0, variable),
                }
                container.set_env(name, value);
            }
            json_container.insert("env".to_owned(), env.into());
        }
        self.pod_spec_json = pod.to_string();
    }
}
