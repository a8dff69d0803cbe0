//! Client for the API server of the Kubernetes cluster that `codeco install` targets.

use std::fmt;
use std::net::IpAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use codeco_fabric::process::HubAddress;
use codeco_protocol::api::codes;
use kube::api::{Api, ApiResource, DeleteParams, DynamicObject, ListParams, Patch, PatchParams};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::core::{GroupVersionKind, ObjectMeta};
use kube::{Client, Config};
use serde_json::Value;
use tokio::runtime::Runtime;

use crate::failure::{ExitClass, Failure};

/// Timeout of one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval between polls of the pods' status.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A blocking client for the target cluster.
pub(super) struct Cluster {
    runtime: Runtime,
    client: Client,
    name: String,
}

/// The result of applying one object.
pub(super) struct ApplyOutcome {
    object: String,
    change: &'static str,
}

impl fmt::Display for ApplyOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.object, self.change)
    }
}

pub(super) fn failed(message: String) -> Failure {
    Failure::new(ExitClass::Error, codes::INSTALL_FAILED, message)
        .next("correct the cause and run the same command again: objects that were already applied stay")
}

fn resource(api_version: &str, kind: &str) -> ApiResource {
    // An API version without a group, such as `v1`, belongs to the core group.
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, kind))
}

fn or_absent<T>(answer: Result<T, kube::Error>) -> Result<Option<T>, kube::Error> {
    match answer {
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
        answer => answer.map(Some),
    }
}

impl Cluster {
    /// Loads the kubeconfig. No request is sent yet.
    pub(super) fn connect(file: Option<&Path>, context: Option<&str>) -> Result<Self, Failure> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let unusable = |error: String| {
            Failure::usage(format!("found no Kubernetes cluster: {error}"))
                .next("name one with --kubeconfig FILE and --kube-context NAME")
        };
        let kubeconfig = match file {
            Some(file) => Kubeconfig::read_from(file),
            None => Kubeconfig::read(),
        };
        let kubeconfig = kubeconfig.map_err(|error| unusable(error.to_string()))?;
        let name =
            context.map(str::to_owned).or_else(|| kubeconfig.current_context.clone()).unwrap_or_default();
        let options = KubeConfigOptions { context: context.map(str::to_owned), ..Default::default() };
        let client = runtime.block_on(async {
            let config =
                Config::from_custom_kubeconfig(kubeconfig, &options).await.map_err(|e| e.to_string())?;
            Client::try_from(config).map_err(|error| error.to_string())
        });
        Ok(Self { client: client.map_err(unusable)?, runtime, name })
    }

    /// Returns the name of the kubeconfig context.
    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// Runs one request with a timeout. Errors are prefixed with `object`.
    fn request<T>(
        &self,
        object: &str,
        call: impl Future<Output = Result<T, kube::Error>>,
    ) -> Result<T, Failure> {
        match self.runtime.block_on(async { tokio::time::timeout(REQUEST_TIMEOUT, call).await }) {
            Ok(Ok(answer)) => Ok(answer),
            // A conflict in server-side apply: another field manager owns a field.
            Ok(Err(kube::Error::Api(status))) if status.code == 409 => {
                let message =
                    format!("{object}: another tool has set conflicting values: {}", status.message);
                Err(failed(message).next("a Helm installation is changed with `helm upgrade`"))
            }
            Ok(Err(kube::Error::Api(status))) => Err(failed(format!("{object}: {}", status.message))),
            Ok(Err(error)) => Err(failed(format!("{object}: {} cannot be reached: {error}", self.name))),
            Err(_) => Err(failed(format!("{object}: no answer from {} in {REQUEST_TIMEOUT:?}", self.name))),
        }
    }

    /// Applies an object with server-side apply under the field manager `manager`, or only validates it in a
    /// dry run.
    pub(super) fn apply(
        &self,
        object: &Value,
        manager: &str,
        dry_run: bool,
    ) -> Result<ApplyOutcome, Failure> {
        let text = |pointer: &str| object.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
        let (kind, name) = (text("/kind"), text("/metadata/name"));
        let api_resource = resource(text("/apiVersion"), kind);
        let label = format!("{}/{name}", kind.to_lowercase());
        let mut object = object.clone();
        let api: Api<DynamicObject> = match text("/metadata/namespace") {
            "" => Api::all_with(self.client.clone(), &api_resource),
            namespace => {
                let namespaces =
                    Api::<DynamicObject>::all_with(self.client.clone(), &self::resource("v1", "Namespace"));
                // In a dry run the namespace may not exist yet. The object is then validated in `default`.
                let has_namespace =
                    !dry_run || self.request(&label, namespaces.get_opt(namespace))?.is_some();
                let namespace = if has_namespace { namespace } else { "default" };
                object["metadata"]["namespace"] = namespace.into();
                Api::namespaced_with(self.client.clone(), namespace, &api_resource)
            }
        };
        let before = self.request(&label, api.get_metadata_opt(name))?;
        let parameters = PatchParams { dry_run, ..PatchParams::apply(manager) };
        let after = self.request(&label, api.patch(name, &parameters, &Patch::Apply(&object)))?;
        let change = match before {
            None => "is new",
            Some(before) if before.metadata.resource_version == after.metadata.resource_version => {
                "is unchanged"
            }
            Some(_) => "is changed",
        };
        Ok(ApplyOutcome { object: label, change })
    }

    /// Returns the API server's version, such as `v1.31.4+k3s1`.
    pub(super) fn version(&self) -> Result<String, Failure> {
        Ok(self.request("version", self.client.apiserver_version())?.git_version)
    }

    /// Returns up to `limit` objects of a kind without namespace, or `None` if they cannot be listed.
    pub(super) fn sample(&self, api_version: &str, kind: &str, limit: u32) -> Option<Vec<Value>> {
        let api: Api<DynamicObject> = Api::all_with(self.client.clone(), &resource(api_version, kind));
        let list = self.request(kind, api.list(&ListParams::default().limit(limit))).ok()?;
        list.items.iter().map(|object| serde_json::to_value(object).ok()).collect()
    }

    /// Returns the objects of a kind that have this name, in all namespaces.
    pub(super) fn all_named(
        &self,
        api_version: &str,
        kind: &str,
        name: &str,
    ) -> Result<Vec<DynamicObject>, Failure> {
        let api: Api<DynamicObject> = Api::all_with(self.client.clone(), &resource(api_version, kind));
        let by_name = ListParams::default().fields(&format!("metadata.name={name}"));
        Ok(self.request(kind, api.list(&by_name))?.items)
    }

    fn api(&self, (api_version, kind): (&str, &str), namespace: Option<&str>) -> Api<DynamicObject> {
        let (client, resource) = (self.client.clone(), resource(api_version, kind));
        match namespace {
            Some(namespace) => Api::namespaced_with(client, namespace, &resource),
            None => Api::all_with(client, &resource),
        }
    }

    /// Returns the metadata of a kind's objects with these labels, in all namespaces. An unknown kind has none.
    pub(super) fn list(&self, kind: (&str, &str), labels: &str) -> Result<Vec<ObjectMeta>, Failure> {
        let listed = self.request(kind.1, async {
            or_absent(self.api(kind, None).list_metadata(&ListParams::default().labels(labels)).await)
        })?;
        Ok(listed.into_iter().flatten().map(|object| object.metadata).collect())
    }

    /// Deletes an object after its dependents, unless it is gone.
    pub(super) fn delete(&self, kind: (&str, &str), object: &ObjectMeta) -> Result<(), Failure> {
        let (api, name) =
            (self.api(kind, object.namespace.as_deref()), object.name.as_deref().unwrap_or_default());
        self.request(name, async { or_absent(api.delete(name, &DeleteParams::foreground()).await) }).map(drop)
    }

    pub(super) fn exists(&self, kind: (&str, &str), object: &ObjectMeta) -> Result<bool, Failure> {
        let (api, name) =
            (self.api(kind, object.namespace.as_deref()), object.name.as_deref().unwrap_or_default());
        let found = self.request(name, async { or_absent(api.get_metadata(name).await) })?;
        Ok(found.is_some_and(|found| found.metadata.uid == object.uid))
    }

    /// Merges `change` into a listed object of this kind.
    pub(super) fn merge(
        &self,
        kind: (&str, &str),
        object: &ObjectMeta,
        change: &Value,
    ) -> Result<(), Failure> {
        let (namespace, name) = (object.namespace.as_deref(), object.name.as_deref().unwrap_or_default());
        let (api, label) =
            (self.api(kind, namespace), format!("{} {}/{name}", kind.1, namespace.unwrap_or_default()));
        self.request(&label, api.patch(name, &PatchParams::default(), &Patch::Merge(change))).map(drop)
    }

    /// Returns the ports of the API server behind its Service, which are those that a network policy sees.
    pub(super) fn api_server_ports(&self) -> Vec<u64> {
        let slices = resource("discovery.k8s.io/v1", "EndpointSlice");
        let api: Api<DynamicObject> = Api::namespaced_with(self.client.clone(), "default", &slices);
        // Without an answer, the usual ports must do.
        let slice = self.request("endpointslice", api.get("kubernetes")).map_or_default(|slice| slice.data);
        slice["ports"].as_array().into_iter().flatten().filter_map(|port| port["port"].as_u64()).collect()
    }

    /// Waits for the address of the load balancer in front of the hub's UDP port.
    pub(super) fn load_balancer(&self, namespace: &str, limit: Duration) -> Result<HubAddress, Failure> {
        let api: Api<DynamicObject> =
            Api::namespaced_with(self.client.clone(), namespace, &resource("v1", "Service"));
        let began = Instant::now();
        while began.elapsed() < limit {
            // Some presets give UDP a Service of its own.
            for name in ["codeco-hub-quic", "codeco-hub"] {
                let service = self.request(name, api.get_opt(name))?.map_or_default(|service| service.data);
                let ingress = &service["status"]["loadBalancer"]["ingress"][0];
                let host = ingress["ip"].as_str().or(ingress["hostname"].as_str());
                let address = host.map(|host| {
                    if host.contains(':') { format!("[{host}]:7300") } else { format!("{host}:7300") }
                });
                if let Some(address) = address.and_then(|address| address.parse().ok()) {
                    return Ok(address);
                }
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        let message = format!("the hub's Service got no load balancer in {} s", limit.as_secs());
        Err(failed(message).next("run the command again with --expose node-port --hub HOST:PORT"))
    }

    /// Returns the address of a Service within the cluster.
    pub(super) fn cluster_ip(&self, namespace: &str, name: &str) -> Result<IpAddr, Failure> {
        let service = self.request(name, self.api(("v1", "Service"), Some(namespace)).get(name))?;
        let address = service.data["spec"]["clusterIP"].as_str().and_then(|text| text.parse().ok());
        address.ok_or_else(|| failed(format!("the Service {name} has no cluster IP")))
    }

    /// Returns the number of nodes.
    pub(super) fn count_nodes(&self) -> Result<u32, Failure> {
        let api: Api<DynamicObject> = Api::all_with(self.client.clone(), &resource("v1", "Node"));
        let nodes = self.request("nodes", api.list_metadata(&ListParams::default()))?;
        Ok(u32::try_from(nodes.items.len()).unwrap_or(u32::MAX))
    }

    /// Deletes a DaemonSet. Returns `true` if there was one.
    pub(super) fn remove_daemon_set(&self, namespace: &str, name: &str) -> Result<bool, Failure> {
        let api: Api<DynamicObject> =
            Api::namespaced_with(self.client.clone(), namespace, &resource("apps/v1", "DaemonSet"));
        let exists = self.request(name, api.get_metadata_opt(name))?.is_some();
        if exists {
            self.request(name, api.delete(name, &DeleteParams::default()))?;
        }
        Ok(exists)
    }

    /// Waits until all pods of a workload are ready, and reports each change in progress.
    pub(super) fn wait(
        &self,
        (kind, name): (&str, &str),
        namespace: &str,
        limit: Duration,
        report: &mut dyn FnMut(&str) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let api: Api<DynamicObject> =
            Api::namespaced_with(self.client.clone(), namespace, &resource("apps/v1", kind));
        let (began, mut last_reported) = (Instant::now(), String::new());
        loop {
            let workload = self.request(name, api.get(name))?;
            let (ready, wanted) = progress(&serde_json::to_value(&workload).unwrap_or_default());
            let status = format!("{ready} of {wanted} pods ready");
            if status != last_reported {
                report(&status)?;
                last_reported = status;
            }
            if wanted > 0 && ready == wanted {
                return Ok(());
            }
            if began.elapsed() > limit {
                let why = self.first_waiting_reason(namespace, name).unwrap_or_default();
                let message = format!("{last_reported} after {} s{why}", limit.as_secs());
                let next = format!("kubectl -n {namespace} describe pods -l app.kubernetes.io/name={name}");
                return Err(Failure::new(ExitClass::Timeout, codes::INSTALL_FAILED, message).next(next));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Returns the reason why the first blocked pod is waiting.
    fn first_waiting_reason(&self, namespace: &str, name: &str) -> Option<String> {
        let api: Api<DynamicObject> =
            Api::namespaced_with(self.client.clone(), namespace, &resource("v1", "Pod"));
        let by_label = ListParams::default().labels(&format!("app.kubernetes.io/name={name}"));
        let pods = self.request("pods", api.list(&by_label)).ok()?;
        pods.items.iter().find_map(|pod| {
            let why = waiting_reason(&pod.data["status"])?;
            Some(format!("; {}: {why}", pod.metadata.name.as_deref().unwrap_or_default()))
        })
    }
}

/// Returns the number of pods that are updated and ready, and the desired number.
fn progress(workload: &Value) -> (i64, i64) {
    let count = |pointer: &str| workload.pointer(pointer).and_then(Value::as_i64).unwrap_or(0);
    let wanted = match workload["kind"].as_str() {
        Some("DaemonSet") => count("/status/desiredNumberScheduled"),
        _ => count("/spec/replicas"),
    };
    // The controller has not seen the latest specification yet, so its counts are stale.
    if count("/status/observedGeneration") != count("/metadata/generation") {
        return (0, wanted);
    }
    // DaemonSets and StatefulSets name these fields differently. The absent one counts as 0.
    let updated = count("/status/updatedNumberScheduled") + count("/status/updatedReplicas");
    let ready = count("/status/numberReady") + count("/status/readyReplicas");
    (ready.min(updated), wanted)
}

/// Returns the reason why a pod is stuck: a waiting container or failed scheduling. Normal start-up is
/// ignored.
fn waiting_reason(status: &Value) -> Option<String> {
    let lists = ["initContainerStatuses", "containerStatuses"].map(|list| status[list].as_array());
    // The first `flatten` skips an absent list, and the second yields the containers.
    let containers = lists.into_iter().flatten().flatten();
    let waiting = containers.filter_map(|container| container.pointer("/state/waiting"));
    let conditions = status["conditions"].as_array().into_iter().flatten();
    let unscheduled =
        conditions.filter(|condition| condition["type"] == "PodScheduled" && condition["status"] == "False");
    waiting.chain(unscheduled).find_map(|state| {
        let text = |field: &str| state[field].as_str().unwrap_or_default().to_owned();
        let (reason, message) = (text("reason"), text("message"));
        let is_problem = !matches!(reason.as_str(), "" | "ContainerCreating" | "PodInitializing");
        is_problem.then(|| if message.is_empty() { reason } else { format!("{reason}: {message}") })
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn progress_ignores_outdated_pods_and_waiting_reason_is_reported() {
        let mut set = json!({
            "kind": "DaemonSet",
            "metadata": { "generation": 2 },
            "status": { "observedGeneration": 1, "desiredNumberScheduled": 3, "numberReady": 3, "updatedNumberScheduled": 3 },
        });
        assert_eq!(progress(&set), (0, 3), "it has not been looked at yet");
        set["status"]["observedGeneration"] = 2.into();
        set["status"]["updatedNumberScheduled"] = 1.into();
        assert_eq!(progress(&set), (1, 3));
        let status = json!({ "containerStatuses": [{ "state": { "waiting": { "reason": "ImagePullBackOff", "message": "no such image" } } }] });
        assert_eq!(waiting_reason(&status).unwrap(), "ImagePullBackOff: no such image");
        assert_eq!(waiting_reason(&json!({ "containerStatuses": [{ "state": { "running": {} } }] })), None);
    }
}
