//! Decides whether the old and the new copy of a replica may run on one node during an update. The leader asks for
//! that only if both allow it, and the node's ledger checks it again.

use codeco_protocol::demands::HOST_NETWORK_LABEL;
use codeco_protocol::workload::{PartitionPolicy, WorkloadSpec};
use serde_json::Value;

use crate::rules::Rule;

/// The nodes on which a copy tolerates another copy of its replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum NodeSharing {
    /// It needs a lease, or uses data, a device or a port of its node.
    #[default]
    Never,
    /// It listens on a port, so each copy needs a network of its own.
    WithOwnNetwork,
    /// It has nothing that two copies would compete for.
    Always,
}

impl NodeSharing {
    /// Returns the rule for a workload.
    #[must_use]
    pub fn of(spec: &WorkloadSpec) -> Self {
        if spec.partition == PartitionPolicy::Fence
            || spec.is_job()
            || !spec.needs().is_empty()
            || spec.resources.extended.keys().any(|resource| resource.contains('/'))
            || !spec.host_ports().is_empty()
            || !Rule::UpdateOverlapsOnItsNode.is_enabled()
        {
            return Self::Never;
        }
        let Ok(pod) = serde_json::from_str::<Value>(&spec.pod_spec_json) else { return Self::Never };
        let items = |field: &str| pod[field].as_array().into_iter().flatten();
        let containers = || items("containers").chain(items("initContainers"));
        let reaches_node = pod["hostNetwork"] == true
            || containers().any(|container| container["securityContext"]["privileged"] == true)
            || items("volumes").any(codeco_protocol::api::is_stateful_volume);
        // In a shared network, the old copy would answer the probes of the new one.
        let is_probed_by_port = |container: &Value| {
            let mut probes = ["startupProbe", "readinessProbe", "livenessProbe"].into_iter();
            probes.any(|probe| container.get(probe).is_some_and(|probe| probe.get("exec").is_none()))
        };
        let listens = !spec.ports_in_host_network().is_empty()
            || !spec.channel_ends().ports.is_empty()
            || containers().any(is_probed_by_port);
        match (reaches_node, listens) {
            (true, _) => Self::Never,
            (false, true) => Self::WithOwnNetwork,
            (false, false) => Self::Always,
        }
    }

    /// Returns `true` if two copies may share a node with these labels.
    #[must_use]
    pub fn allows(self, labels: &[(String, String)]) -> bool {
        match self {
            Self::Never => false,
            Self::WithOwnNetwork => {
                !labels.iter().any(|(key, value)| key == HOST_NETWORK_LABEL && value == "true")
            }
            Self::Always => true,
        }
    }
}
