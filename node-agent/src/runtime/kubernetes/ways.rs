//! The wait of a new pod for the *ways* of its channels: the Services that lead it to its agent. Without one its first
//! connection would be refused, and its first datagram lost where no agent can count it. Likewise, a pod that stops
//! waits until its callers have been rerouted.

use std::collections::BTreeSet;
use std::time::Duration;

use codeco_protocol::channels::{Outlet, ServiceKey, Serving};
use codeco_protocol::ids::{Namespace, ReplicaId, ServiceName};
use codeco_protocol::services::Origin;
use codeco_protocol::token::Token;
use codeco_protocol::workload::{PartitionPolicy, Workload};
use k8s_openapi::api::core::v1::{Node, Service};
use kube::api::{Api, ListParams};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::KubernetesRuntime;
use super::slices::is_channel_port;
use crate::kubernetes::call::{CallError, call};

/// The longest wait. A pod may have work that needs none of its channels.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// Interval between looks for a Service that the lead has yet to make.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// Time that kube-proxy gets for a change, because it does not tell when it has made one. It pauses a second between
/// two by default (`MinSyncPeriod` in pkg/proxy/apis/config/v1alpha1/defaults.go).
const PROXY_DELAY: Duration = Duration::from_millis(1_500);
/// Time that the leader gets to reroute a Service.
const LEADER_DELAY: Duration = Duration::from_millis(1_500);
/// Time for which a terminating backend keeps serving, until all nodes have removed its endpoint.
const STOP_SIGNAL_DELAY_SECS: u64 = 3;

/// The ways that pods wait for, once for each pod.
pub type AwaitedWays = Vec<(Namespace, ServiceName)>;

/// The destination of a Service that has a receiver's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Destination {
    Agents,
    Pods,
}

impl Destination {
    fn of(service: &Service) -> Self {
        let ports = service.spec.iter().flat_map(|spec| spec.ports.iter().flatten());
        let mut names = ports.filter_map(|port| port.name.as_deref());
        if names.any(is_channel_port) { Self::Agents } else { Self::Pods }
    }
}

/// Returns `true` from Kubernetes 1.30, which enables `PodLifecycleSleepAction` (pkg/features/kube_features.go). An
/// API server is never older than its kubelets.
pub(super) fn has_sleep_hooks(node: &Node) -> bool {
    let info = node.status.as_ref().and_then(|status| status.node_info.as_ref());
    let minor =
        info.and_then(|info| info.kubelet_version.strip_prefix("v1.")?.split('.').next()?.parse().ok());
    minor.is_some_and(|minor: u32| minor >= 30)
}

/// Gives the backend of an open Service a `preStop` sleep. Kubernetes signals a pod while nodes still send it calls,
/// and the fleet moves pods at times that their users have not chosen. A pod with its own hook is left alone.
pub(super) fn delay_stop_signal(pod: &mut Value, workload: &Workload) {
    let (spec, catalog) = (&workload.spec, workload.spec.catalog());
    let is_backend = catalog.is_open && catalog.served_by(&workload.replica.service).next().is_some();
    if !is_backend || spec.partition == PartitionPolicy::Fence {
        return;
    }
    let Some(containers) = pod["containers"].as_array_mut() else { return };
    if containers.iter().any(|container| !container["lifecycle"]["preStop"].is_null()) {
        return;
    }
    for container in containers {
        container["lifecycle"]["preStop"] = json!({ "sleep": { "seconds": STOP_SIGNAL_DELAY_SECS } });
    }
    pod["terminationGracePeriodSeconds"] =
        (spec.stop_grace.to_duration().as_secs() + STOP_SIGNAL_DELAY_SECS).into();
}

impl KubernetesRuntime {
    /// Returns a receiver of the ways that pods wait for. Each needs its entrances, also while no receiver is known.
    #[must_use]
    pub fn watch_awaited_ways(&self) -> watch::Receiver<AwaitedWays> {
        self.awaited_ways.subscribe()
    }

    pub(super) async fn await_ways(&self, workload: &Workload) {
        let outlets = workload.spec.channel_ends().outlets;
        if self.pod_of(&workload.replica, workload.token).is_some() {
            return;
        }
        let namespace = &workload.spec.namespace;
        let receivers: BTreeSet<&ServiceName> = outlets.iter().map(|outlet| &outlet.to).collect();
        let waits = receivers.into_iter().map(|to| self.await_way(namespace, to, &outlets));
        let waits =
            futures::future::try_join(futures::future::try_join_all(waits), self.await_services(workload));
        // The start itself reports an API server that fails.
        if timeout(WAIT_MAX, waits).await.is_err() {
            tracing::warn!(replica = %workload.replica, "the pod starts before the Services of its channels are ready");
        }
    }

    /// Waits for the Services that a pod can call. Some programs resolve names only once, when they start.
    async fn await_services(&self, workload: &Workload) -> Result<(), CallError> {
        let (catalog, namespace) = (workload.spec.catalog(), &workload.spec.namespace);
        let visible = || catalog.visible_to(&workload.replica.service);
        if visible().next().is_none() {
            return Ok(());
        }
        self.shared.namespace_uid(namespace.as_str()).await?;
        let api = Api::<Service>::namespaced(self.client(), namespace.as_str());
        loop {
            // The first pause lets the agent locate the backends.
            sleep(LOOK_INTERVAL).await;
            let existing = call(api.list_metadata(&ListParams::default())).await?;
            let exists = |name: &str| existing.iter().any(|it| it.metadata.name.as_deref() == Some(name));
            // This node writes the listed Services itself, after this wait.
            if visible().all(|service| service.origin == Origin::Listed || exists(service.name.as_str()))
                && let Some(usable_at) = self.slices_usable_at(namespace)
            {
                sleep_until(usable_at).await;
                return Ok(());
            }
        }
    }

    /// Returns the time at which kube-proxy has this node's slices of a namespace, or `None` while one is unwritten.
    fn slices_usable_at(&self, namespace: &Namespace) -> Option<Instant> {
        let mut usable_at = Instant::now();
        for key in self.slices.borrow().keys().filter(|key| key.0 == *namespace) {
            usable_at = usable_at.max(self.written_slices.borrow().get(key)?.since + PROXY_DELAY);
        }
        Some(usable_at)
    }

    /// Keeps a backend's pod serving until the leader and kube-proxy have sent its callers to another cluster. A
    /// `fence` pod stops at once, because other members count on its stop time.
    pub(super) async fn await_rerouting(&self, replica: &ReplicaId, token: Token) {
        let workload = {
            let state = self.shared.state();
            let Some(run) =
                state.runs.get(&(replica.clone(), token)).filter(|run| run.pod_confirmed && !run.stopping)
            else {
                return;
            };
            let Workload { spec, .. } = &run.replica.workload;
            if spec.partition == PartitionPolicy::Fence || spec.catalog().services.is_empty() {
                return;
            }
            ServiceKey {
                namespace: spec.namespace.clone(),
                app: spec.app.clone(),
                service: replica.service.clone(),
            }
        };
        let remote = self.shared.locate(workload).and_then(|locations| locations.best_remote());
        if remote.is_some_and(|serving| serving != Serving::Stopping) {
            sleep(LEADER_DELAY + PROXY_DELAY).await;
        }
    }

    async fn await_way(
        &self,
        namespace: &Namespace,
        to: &ServiceName,
        outlets: &[Outlet],
    ) -> Result<(), CallError> {
        let mut missed_at = None;
        let destination = loop {
            if let Some(destination) = self.destination_of(namespace, to).await? {
                break destination;
            }
            // The lead can make a Service only in a namespace that exists.
            self.shared.namespace_uid(namespace.as_str()).await?;
            sleep(LOOK_INTERVAL).await;
            missed_at = Some(Instant::now());
        };
        if destination == Destination::Pods {
            return Ok(());
        }
        let way = (namespace.clone(), to.clone());
        self.awaited_ways.send_modify(|ways| ways.push(way.clone()));
        let _awaited = scopeguard::guard((), |()| {
            self.awaited_ways.send_modify(|ways| {
                if let Some(index) = ways.iter().position(|other| *other == way) {
                    ways.swap_remove(index);
                }
            });
        });
        let mut slices = self.written_slices.subscribe();
        let written_at = loop {
            let written = slices.borrow_and_update().get(&way).cloned();
            let mut own = outlets.iter().filter(|outlet| outlet.to == *to);
            if let Some(written) = written.filter(|it| own.all(|outlet| it.ports.contains_key(&outlet.port)))
            {
                break written.since;
            }
            // The runtime holds the sender.
            let _ = slices.changed().await;
        };
        sleep_until(written_at.max(missed_at.unwrap_or(written_at)) + PROXY_DELAY).await;
        Ok(())
    }

    async fn destination_of(
        &self,
        namespace: &Namespace,
        name: &ServiceName,
    ) -> Result<Option<Destination>, CallError> {
        let services = Api::<Service>::namespaced(self.client(), namespace.as_str());
        // Agents may list Services, but not get one.
        let by_name = ListParams::default().fields(&format!("metadata.name={name}"));
        Ok(call(services.list(&by_name)).await?.items.first().map(Destination::of))
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::load_manifests;
    use codeco_protocol::ids::AppUid;

    use super::*;

    #[test]
    fn only_an_open_autonomous_backend_without_a_hook_gets_the_sleep() {
        let (open, port) = ("openServices: true,", "ports: [{containerPort: 80}]");
        let with_hook = format!("{port}, lifecycle: {{preStop: {{exec: {{command: [quit]}}}}}}");
        for (fields, container, expected) in [
            (open, port, json!([3, 33])),
            ("", port, json!([null, null])),
            (open, "", json!([null, null])),
            (open, &with_hook, json!([null, null])),
            ("openServices: true, placement: {partitionPolicy: fence},", port, json!([null, null])),
        ] {
            let text = format!(
                "apiVersion: codeco.he-codeco.eu/v1alpha1\nkind: CodecoApp\nmetadata: {{name: shop}}\nspec: {{{fields} \
                 codecoapp-msspec: [{{serviceName: db, podspec: {{containers: [{{name: c, image: i, {container}}}]}}}}]}}"
            );
            let db = load_manifests("shop.yaml", &text).unwrap()[0].resolve(1).unwrap().services.remove(0);
            let mut pod = serde_json::from_str(&db.workload.pod_spec_json).unwrap();
            let replica = ReplicaId { app: AppUid(1), service: db.name, index: 0 };
            delay_stop_signal(&mut pod, &Workload { replica, token: Token::default(), spec: db.workload });
            let sleep = &pod["containers"][0]["lifecycle"]["preStop"]["sleep"]["seconds"];
            assert_eq!(json!([sleep, pod["terminationGracePeriodSeconds"]]), expected, "{text}");
        }
    }
}
