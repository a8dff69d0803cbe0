//! Reads capacity, addresses and taints from a Node object. Uses no client and no clock.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use codeco_protocol::gossip::{NODE_ADDRESSES_MAX, NodeAddresses};
use codeco_protocol::resources::Resources;
use codeco_protocol::taints::{DELETED, TAINTS_MAX, Taint, TaintEffect, UNSCHEDULABLE};
use k8s_openapi::api::core::v1::Node;

use super::pod_resources;

/// Returns the node's allocatable resources.
pub(super) fn capacity_of(node: &Node) -> Resources {
    let allocatable = node.status.as_ref().and_then(|status| status.allocatable.as_ref());
    pod_resources::resources(allocatable.into_iter().flatten())
}

/// Returns the node's first internal address, which its pods see as `status.hostIP`.
pub(super) fn address_of(node: &Node) -> Option<std::net::IpAddr> {
    let addresses = node.status.as_ref()?.addresses.as_ref()?;
    addresses.iter().find(|address| address.type_ == "InternalIP")?.address.parse().ok()
}

/// Returns the addresses of the node, and the ranges of its pods.
pub(super) fn addresses_of(node: &Node) -> NodeAddresses {
    let listed = node.status.iter().flat_map(|status| status.addresses.iter().flatten());
    let own = listed.filter(|address| matches!(address.type_.as_str(), "InternalIP" | "ExternalIP"));
    let pod_ranges = node.spec.iter().flat_map(|spec| spec.pod_cidrs.iter().flatten());
    NodeAddresses {
        own: own.take(NODE_ADDRESSES_MAX).map(|address| address.address.clone()).collect(),
        pod_ranges: pod_ranges.take(NODE_ADDRESSES_MAX).cloned().collect(),
    }
}

/// Returns the address of the node's kubelet.
pub(super) fn kubelet_of(node: &Node) -> Option<std::net::SocketAddr> {
    let port = node.status.as_ref()?.daemon_endpoints.as_ref()?.kubelet_endpoint.as_ref()?.port;
    Some((address_of(node)?, u16::try_from(port).ok().filter(|port| *port > 0)?).into())
}

/// Returns the node's taints, including one for a cordoned node.
pub(super) fn taints_of(node: &Node) -> Vec<Taint> {
    let spec = node.spec.as_ref();
    let is_cordoned = spec.and_then(|spec| spec.unschedulable).unwrap_or_default();
    let cordoned = is_cordoned.then(|| taint(UNSCHEDULABLE, "", TaintEffect::NoSchedule));
    let declared = spec.and_then(|spec| spec.taints.as_ref()).into_iter().flatten().filter_map(|entry| {
        let effect = match entry.effect.as_str() {
            "NoSchedule" => TaintEffect::NoSchedule,
            "NoExecute" => TaintEffect::NoExecute,
            // `PreferNoSchedule` is only a preference, and is ignored.
            _ => return None,
        };
        Some(taint(&entry.key, entry.value.as_deref().unwrap_or_default(), effect))
    });
    let mut taints: Vec<Taint> = cordoned.into_iter().chain(declared).take(TAINTS_MAX).collect();
    // Deduplicate, because Kubernetes adds the same taint to a cordoned node a little later.
    taints.sort();
    taints.dedup();
    taints
}

/// Returns the taints of a deleted node.
pub(super) fn deleted_node_taints() -> Vec<Taint> {
    vec![taint(DELETED, "", TaintEffect::NoExecute)]
}

fn taint(key: &str, value: &str, effect: TaintEffect) -> Taint {
    Taint { key: key.to_owned(), value: value.to_owned(), effect }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::resources::PODS;
    use serde_json::json;

    use super::*;

    #[test]
    fn capacity_and_taints_are_read_from_a_node() {
        let node: Node = crate::kubernetes::from_json(json!({
            "spec": {
                "unschedulable": true,
                "taints": [
                    { "key": UNSCHEDULABLE, "effect": "NoSchedule" },
                    { "key": "gpu", "value": "yes", "effect": "NoExecute" },
                    { "key": "old", "effect": "PreferNoSchedule" },
                ],
            },
            "status": { "allocatable": { "cpu": "3800m", "memory": "1Gi", "pods": "110", "ephemeral-storage": "9" } },
        }))
        .unwrap();
        let capacity = capacity_of(&node);
        assert_eq!((capacity.cpu.0, capacity.memory.0), (3_800, 1 << 30));
        assert_eq!(capacity.extended.into_iter().collect::<Vec<_>>(), [(PODS.to_owned(), 110)]);
        let taints: Vec<String> = taints_of(&node).iter().map(Taint::to_string).collect();
        assert_eq!(taints, ["gpu=yes:NoExecute", "node.kubernetes.io/unschedulable:NoSchedule"]);
        assert_eq!(taints_of(&Node::default()), []);
    }
}
