//! The resources that a pod takes of its node.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use codeco_protocol::api::{Quantity as _, parse_count};
use codeco_protocol::resources::{PODS, Resources, of_pod};
use codeco_protocol::units::{Bytes, MilliCpu};
use k8s_openapi::api::core::v1::{Container, Pod};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

use super::pod_status::has_ended;

/// Converts a Kubernetes resource list to `Resources`.
pub(super) fn resources<'a>(amounts: impl IntoIterator<Item = (&'a String, &'a Quantity)>) -> Resources {
    let mut sum = Resources::default();
    for (name, Quantity(text)) in amounts {
        match name.as_str() {
            "cpu" => sum.cpu = MilliCpu::parse_quantity(text).unwrap_or_default(),
            "memory" => sum.memory = Bytes::parse_quantity(text).unwrap_or_default(),
            name if name.contains('/') || name == PODS => {
                sum.extended.insert(name.to_owned(), parse_count(text).unwrap_or_default());
            }
            _ => {}
        }
    }
    sum
}

/// Returns a pod's effective resource requests, or zero once all its containers have exited.
pub(super) fn requests_of(pod: &Pod) -> Resources {
    let Some(spec) = pod.spec.as_ref().filter(|_| !has_ended(pod)) else { return Resources::default() };
    let requests = |container: &Container| {
        let requests = container.resources.as_ref().and_then(|all| all.requests.as_ref());
        resources(requests.into_iter().flatten())
    };
    let is_sidecar = |container: &Container| container.restart_policy.as_deref() == Some("Always");
    let init_containers =
        spec.init_containers.iter().flatten().map(|container| (is_sidecar(container), requests(container)));
    let mut sum = of_pod(spec.containers.iter().map(requests), init_containers, &Resources::default());
    // Requests of the pod as a whole replace those of its containers.
    let whole = resources(spec.resources.iter().flat_map(|all| all.requests.iter().flatten()));
    sum.cpu = if whole.cpu.0 > 0 { whole.cpu } else { sum.cpu };
    sum.memory = if whole.memory.0 > 0 { whole.memory } else { sum.memory };
    sum.plus(&resources(spec.overhead.iter().flatten()))
}

/// Returns the requests of a foreign pod, including one of the node's pod slots.
pub(super) fn foreign_usage_of(pod: &Pod) -> Resources {
    let mut usage = requests_of(pod);
    if !has_ended(pod) {
        usage.extended.insert(PODS.to_owned(), 1);
    }
    usage
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn foreign_pod_uses_its_peak_requests_and_one_pod_slot() {
        let cpu = |amount: &str| json!({ "requests": { "cpu": amount } });
        let mut pod: Pod = crate::kubernetes::from_json(json!({
            "spec": {
                "initContainers": [
                    { "name": "proxy", "restartPolicy": "Always", "resources": cpu("100m") },
                    { "name": "once", "resources": cpu("1") },
                ],
                "containers": [{ "name": "a", "resources": cpu("500m") }],
                "overhead": { "cpu": "10m" },
            },
        }))
        .unwrap();
        let usage = foreign_usage_of(&pod);
        // The peak is during initialization: 100m for the sidecar, 1000m for `once`, and 10m of overhead.
        assert_eq!((usage.cpu.0, usage.extended.get(PODS)), (1_110, Some(&1)));
        pod.spec.as_mut().unwrap().resources = crate::kubernetes::from_json(cpu("2")).unwrap();
        assert_eq!(foreign_usage_of(&pod).cpu.0, 2_010, "requests of the whole pod count instead");
        pod.status = crate::kubernetes::from_json(json!({ "phase": "Succeeded" })).unwrap();
        assert_eq!(foreign_usage_of(&pod), Resources::default());
    }
}
