//! The requests of a pod that is admitted by use. The kubelet admits and weighs pods by their requests, so these must
//! be the node's promise. Uses no client and no clock.
//!
//! The rules of a resize are those of `ValidatePodResize` in Kubernetes' pkg/apis/core/validation/validation.go.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use codeco_protocol::api::{AdmitBy, Quantity as _, items};
use codeco_protocol::resources::Resources;
use codeco_protocol::units::{Bytes, MilliCpu};
use codeco_protocol::usage::Use;
use codeco_protocol::workload::WorkloadSpec;
use k8s_openapi::api::core::v1::Pod;
use serde_json::{Value, json};

use super::pod_resources;
use crate::runtime::shares::shares_of;

/// The requests of an init container that is no sidecar. They cannot be resized, and would keep those of the pod up
/// for ever. It runs before the others, and so has the weight of the whole pod.
const INIT_REQUEST: Use = Use { cpu: MilliCpu(1), memory: Bytes(1 << 20) };

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Resource {
    Cpu,
    Memory,
}

impl Resource {
    fn admitted_by_use(spec: &WorkloadSpec) -> Vec<Self> {
        let admission = spec.admission();
        let all = [(Self::Cpu, admission.cpu), (Self::Memory, admission.memory)];
        all.into_iter().filter(|(_, by)| *by == AdmitBy::Use).map(|(resource, _)| resource).collect()
    }

    fn name(self) -> &'static str {
        match self {
            Self::Cpu => "cpu",
            Self::Memory => "memory",
        }
    }

    /// Returns millicores or bytes.
    fn amount_in(self, amounts: Use) -> u64 {
        match self {
            Self::Cpu => amounts.cpu.0,
            Self::Memory => amounts.memory.0,
        }
    }

    /// Reads its amount from a resource list of a pod spec.
    fn listed_in(self, list: &Value) -> Option<u64> {
        let value = list.get(self.name())?;
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        match self {
            Self::Cpu => MilliCpu::parse_quantity(&text).ok().map(|cpu| cpu.0),
            Self::Memory => Bytes::parse_quantity(&text).ok().map(|memory| memory.0),
        }
    }

    /// Returns a container's request, which defaults to its limit.
    fn requested_by(self, container: &Value) -> Option<u64> {
        let resources = &container["resources"];
        self.listed_in(&resources["requests"]).or_else(|| self.listed_in(&resources["limits"]))
    }

    fn quantity(self, amount: u64) -> Value {
        match self {
            Self::Cpu => format!("{amount}m").into(),
            Self::Memory => amount.to_string().into(),
        }
    }
}

/// The request of one container for one resource.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Request {
    /// `containers` or `initContainers`.
    list: &'static str,
    container: String,
    resource: Resource,
    amount: u64,
}

fn is_sidecar(container: &Value) -> bool {
    container["restartPolicy"] == "Always"
}

/// Returns `true` if the pod as a whole has requests or limits. They take the place of its containers'.
fn has_own_resources(pod: &Value) -> bool {
    ["requests", "limits"]
        .iter()
        .any(|kind| pod["resources"][kind].as_object().is_some_and(|it| !it.is_empty()))
}

/// Divides the promise in `spec` among the containers that run together. `pod` is the pod spec as its owner wrote it.
fn promised_requests(spec: &WorkloadSpec, pod: &Value) -> Vec<Request> {
    let use_of = |amount: &dyn Fn(Resource) -> Option<u64>| Use {
        cpu: MilliCpu(amount(Resource::Cpu).unwrap_or(0)),
        memory: Bytes(amount(Resource::Memory).unwrap_or(0)),
    };
    // The specification has the defaults for containers that request nothing.
    let main = items(pod, "containers").zip(&spec.containers);
    let main = main.map(|((_, container), resolved)| ("containers", container, Use::of(&resolved.requests)));
    let sidecars = items(pod, "initContainers").map(|(_, container)| container).filter(|it| is_sidecar(it));
    let sidecars = sidecars.map(|it| ("initContainers", it, use_of(&|resource| resource.requested_by(it))));
    let containers: Vec<_> = main.chain(sidecars).collect();
    let owners: Vec<Use> = containers.iter().map(|(_, _, request)| *request).collect();
    let promise = Use::of(&spec.resources).beyond(use_of(&|resource| resource.listed_in(&pod["overhead"])));

    let mut requests = Vec::new();
    for ((list, container, own), share) in containers.into_iter().zip(shares_of(promise, &owners)) {
        for resource in Resource::admitted_by_use(spec).into_iter().filter(|it| it.amount_in(own) > 0) {
            // A resize may not change the class of service, so the pod stays Burstable: no request reaches its limit,
            // and none is zero.
            let limit = resource.listed_in(&container["resources"]["limits"]).filter(|limit| *limit > 0);
            let amount = resource.amount_in(share).min(limit.map_or(u64::MAX, |limit| limit - 1)).max(1);
            let container = container["name"].as_str().unwrap_or_default().to_owned();
            requests.push(Request { list, container, resource, amount });
        }
    }
    requests
}

/// Gives the pod spec of a new pod the promise in `spec` as its requests. Limits stay. A pod that is not admitted by
/// use, or has resources of its own, stays as it is.
pub(super) fn set_on(pod: &mut Value, spec: &WorkloadSpec) {
    let by_use = Resource::admitted_by_use(spec);
    if by_use.is_empty() || has_own_resources(pod) {
        return;
    }
    let promised = promised_requests(spec, pod);
    for list in ["containers", "initContainers"] {
        for container in pod.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
            for resource in by_use.iter().copied() {
                let amount = if list == "containers" || is_sidecar(container) {
                    let is_own =
                        |it: &&Request| it.resource == resource && container["name"] == *it.container;
                    promised.iter().find(is_own).map(|request| request.amount)
                } else {
                    resource.requested_by(container).map(|own| own.min(resource.amount_in(INIT_REQUEST)))
                };
                let Some(amount) = amount else { continue };
                set_request(container, resource, amount);
                // A changed promise is no reason to restart a program.
                if let Some(policies) = container.get_mut("resizePolicy").and_then(Value::as_array_mut) {
                    policies.retain(|policy| policy["resourceName"] != resource.name());
                }
            }
        }
    }
}

/// Leaves a container of the wrong shape alone, for the API server to refuse.
fn set_request(container: &mut Value, resource: Resource, amount: u64) -> Option<()> {
    let resources = container.as_object_mut()?.entry("resources").or_insert(json!({}));
    let requests = resources.as_object_mut()?.entry("requests").or_insert(json!({}));
    requests.as_object_mut()?.insert(resource.name().to_owned(), resource.quantity(amount));
    Some(())
}

/// Returns the strategic merge patch that gives a running pod the promise in `spec`.
///
/// # Errors
/// The reason why this pod cannot be resized.
pub(super) fn resize_patch(spec: &WorkloadSpec) -> Result<Value, &'static str> {
    let pod: Value = serde_json::from_str(&spec.pod_spec_json).unwrap_or_default();
    if has_own_resources(&pod) {
        return Err("it has resources for the pod as a whole");
    }
    let requests = promised_requests(spec, &pod);
    let mut patch = json!({ "spec": {} });
    for of_list in requests.chunk_by(|a, b| a.list == b.list) {
        let containers = of_list.chunk_by(|a, b| a.container == b.container).map(|of_container| {
            let mut container = json!({ "name": of_container[0].container });
            for request in of_container {
                set_request(&mut container, request.resource, request.amount);
            }
            container
        });
        patch["spec"][of_list[0].list] = containers.collect();
    }
    Ok(patch)
}

/// Returns the resources that the kubelet holds for a managed pod. It keeps those of before a resize until it has
/// carried that out.
pub(super) fn held_by(pod: &Pod) -> Resources {
    let statuses = pod
        .status
        .iter()
        .flat_map(|it| it.container_statuses.iter().chain(&it.init_container_statuses))
        .flatten();
    let running =
        statuses.filter(|status| status.state.as_ref().is_some_and(|state| state.running.is_some()));
    let allocated =
        running.map(|status| pod_resources::resources(status.allocated_resources.iter().flatten()));
    pod_resources::requests_of(pod).max_each(&allocated.fold(Resources::default(), |sum, own| sum.plus(&own)))
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::load_manifests;

    use super::*;

    fn spec_of(pod: &Value, admit_by: &Value) -> WorkloadSpec {
        let manifest = json!({
            "apiVersion": codeco_protocol::api::API_VERSION, "kind": "CodecoApp", "metadata": {"name": "a"},
            "spec": {"codecoapp-msspec": [{"serviceName": "s", "podspec": pod}], "placement": {"admitBy": admit_by}},
        });
        let app = load_manifests("a.json", &manifest.to_string()).unwrap().remove(0);
        app.resolve(1).unwrap().services.remove(0).workload
    }

    fn created(spec: &WorkloadSpec) -> Value {
        let mut pod = serde_json::from_str(&spec.pod_spec_json).unwrap();
        set_on(&mut pod, spec);
        pod
    }

    #[test]
    fn promise_is_divided_among_the_containers_that_run_together() {
        let cpu = |amount: &str| json!({"requests": {"cpu": amount, "memory": "1Mi"}});
        let restarts = json!([{"resourceName": "cpu", "restartPolicy": "RestartContainer"}]);
        let pod = json!({
            "initContainers": [
                {"name": "setup", "image": "i", "resources": {"limits": {"cpu": "2"}}},
                {"name": "proxy", "image": "i", "restartPolicy": "Always", "resources": cpu("200m")},
            ],
            "containers": [
                {"name": "web", "image": "i", "resources": cpu("700m"), "resizePolicy": restarts},
                {"name": "plain", "image": "i"},
            ],
        });
        let mut spec = spec_of(&pod, &json!({"cpu": "use"}));
        spec.set_promise(Use { cpu: MilliCpu(100), memory: Bytes(0) });

        let pod = created(&spec);
        assert_eq!(pod["containers"][0]["resources"], cpu("70m"));
        assert_eq!(pod["containers"][0]["resizePolicy"], json!([]));
        assert_eq!(pod["containers"][1]["resources"], json!({"requests": {"cpu": "10m"}}));
        assert_eq!(
            pod["initContainers"][0]["resources"],
            json!({"limits": {"cpu": "2"}, "requests": {"cpu": "1m"}})
        );
        assert_eq!(pod["initContainers"][1]["resources"], cpu("20m"));
        let pod: Pod = crate::kubernetes::from_json(json!({"spec": pod})).unwrap();
        assert_eq!(held_by(&pod).cpu, MilliCpu(100));

        spec.restore_request();
        let patched = |name: &str, cpu: &str| json!({"name": name, "resources": {"requests": {"cpu": cpu}}});
        let expected = json!({
            "containers": [patched("web", "700m"), patched("plain", "100m")],
            "initContainers": [patched("proxy", "200m")],
        });
        assert_eq!(resize_patch(&spec).unwrap()["spec"], expected);
    }

    #[test]
    fn only_a_pod_that_is_admitted_by_use_stops_being_guaranteed() {
        let limits = json!({"cpu": "1", "memory": "1Ki"});
        let mut pod = json!({"containers": [{"name": "a", "image": "i", "resources": {"limits": limits}}]});
        let requests = |pod: &Value, admit_by: Value| {
            created(&spec_of(pod, &admit_by))["containers"][0]["resources"]["requests"].clone()
        };
        assert_eq!(requests(&pod, json!({})), Value::Null);
        assert_eq!(
            requests(&pod, json!({"cpu": "use", "memory": "use"})),
            json!({"cpu": "999m", "memory": "1023"})
        );

        pod["resources"] = json!({"limits": limits});
        assert_eq!(requests(&pod, json!({"cpu": "use"})), Value::Null);
        assert!(resize_patch(&spec_of(&pod, &json!({"cpu": "use"}))).is_err());
    }

    #[test]
    fn pod_holds_its_earlier_requests_until_the_kubelet_has_resized_it() {
        let pod = json!({
            "spec": {"containers": [{"name": "a", "resources": {"requests": {"cpu": "10m"}}}]},
            "status": {"containerStatuses": [{"name": "a", "state": {"running": {}}, "allocatedResources": {"cpu": "1"}}]},
        });
        assert_eq!(held_by(&crate::kubernetes::from_json(pod).unwrap()).cpu, MilliCpu(1_000));
    }
}
