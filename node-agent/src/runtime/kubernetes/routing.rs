//! The leader's choice, for each Service that is called in this cluster, between its pods and the agents.
//!
//! Each agent is a standby endpoint of such a Service (see `slices`), which kube-proxy uses only if no pod is ready.
//! An agent can identify only the pods of its own node, so the leader then also sets `internalTrafficPolicy: Local`.
//! The Service keeps its address, and has an endpoint at every moment of the change.
//!
//! kube-proxy ignores a headless Service. A name below it that no local pod answers for gets a *mirror* instead: a
//! Service that leads to the agents, and whose address is published as an endpoint of the headless one.
//!
//! Local calls bypass the agents so that they survive an agent restart and keep their source address. When
//! the last ready local pod fails, calls can fail until the leader and kube-proxy have reacted.

use std::collections::BTreeMap;

use codeco_actors::netma::channels::Locations;
use codeco_protocol::channels::{ServiceKey, Serving};
use codeco_protocol::ids::{AppName, Namespace, ServiceName};
use codeco_protocol::services::{self, HostName, Origin};
use codeco_protocol::workload::WorkloadSpec;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::ResourceExt as _;
use kube::api::{Api, DeleteParams, DynamicObject, ListParams, Patch, PatchParams, PostParams};
use serde_json::{Value, json};

use super::desired::Progress;
use super::pods::{MANAGED_BY, MANAGER};
use super::revisions::CARRIED;
use super::{DesiredService, DesiredServices, Shared, slices};
use crate::kubernetes::call::{CallError, call};

/// A label that no pod has. In a selector, it takes all pods out of the Service.
pub(super) const DRAINING: &str = "codeco.he-codeco.eu/draining";
/// Annotation of a listed Service whose traffic policy the leader has changed.
const VIA_AGENTS: &str = "codeco.he-codeco.eu/via-agents";

/// Returns the Service of this cluster at whose address pods reach `host`.
pub(crate) fn cluster_service_of(service: &services::Service, host: &HostName) -> ServiceName {
    if !service.is_headless {
        return service.name.clone();
    }
    let mirror =
        format!("{:.40}-remote-{:08x}", service.name.as_str(), crc32fast::hash(host.to_string().as_bytes()));
    mirror.parse().unwrap_or_else(|_| service.name.clone())
}

/// The state of the best replica that a workload has in this cluster, the worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) enum Presence {
    #[default]
    Absent,
    Leaving,
    Unready,
    Ready,
}

/// The destination of calls to a Service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Routing {
    /// The pods of this cluster.
    Pods,
    /// A ready pod on the caller's node, or else that node's agent.
    Agents,
    /// The agents alone. kube-proxy would rank a terminating pod like an agent, and use it until it exits.
    Draining,
}

impl Routing {
    /// Writes this choice into the spec of a Service that has a selector and an address.
    pub(super) fn apply_to(self, spec: &mut Value) {
        if self != Self::Pods {
            spec["internalTrafficPolicy"] = "Local".into();
        }
        if self == Self::Draining {
            spec["selector"][DRAINING] = "true".into();
        }
    }
}

/// A Service that workloads of this cluster may call.
#[derive(Debug)]
pub(super) struct Called<'a> {
    pub(super) namespace: &'a Namespace,
    pub(super) app: &'a AppName,
    /// The epoch at which its application was created.
    pub(super) created: u64,
    pub(super) service: services::Service,
    /// Always `Pods` for a headless Service.
    pub(super) routing: Routing,
    pub(super) mirrors: BTreeMap<ServiceName, HostName>,
}

/// Decides about every called Service.
pub(super) fn decide(
    desired: &DesiredServices,
    mut is_ready_remotely: impl FnMut(ServiceKey) -> bool,
) -> Vec<Called<'_>> {
    let mut apps = BTreeMap::<_, BTreeMap<&ServiceName, &DesiredService>>::new();
    for ((namespace, app, workload), desired) in desired {
        apps.entry((namespace, app)).or_default().insert(workload, desired);
    }
    let mut called = Vec::new();
    for ((namespace, app), workloads) in apps {
        let specs = workloads.values().filter_map(|desired| desired.newest());
        let Some(catalog) =
            specs.max_by_key(|spec| (spec.in_place_version(), spec.generation)).map(WorkloadSpec::catalog)
        else {
            continue;
        };
        let created = workloads.values().map(|desired| desired.state.created).min().unwrap_or_default();
        let state_of = |workload: &ServiceName| workloads.get(workload).map_or_default(|it| it.state);
        for service in &catalog.services {
            if !workloads.keys().any(|caller| catalog.is_visible(service, caller)) {
                continue;
            }
            let (mut presence, mut has_remote) = (Presence::Absent, false);
            for backend in service.backends() {
                if service.only_replica.is_none_or(|index| state_of(backend).has_replica(index)) {
                    presence = presence.max(state_of(backend).presence);
                }
                let key =
                    ServiceKey { namespace: namespace.clone(), app: app.clone(), service: backend.clone() };
                has_remote |= is_ready_remotely(key);
            }
            let mut routing = match presence {
                Presence::Absent => Routing::Agents,
                Presence::Leaving => Routing::Draining,
                Presence::Unready if has_remote && !service.publishes_unready => Routing::Agents,
                Presence::Unready | Presence::Ready => Routing::Pods,
            };
            let mut mirrors = BTreeMap::new();
            if service.is_headless {
                let is_remote = |host: &HostName| match &host.replica {
                    Some((workload, index)) => !state_of(workload).has_replica(*index),
                    None => service.stateful_sets.is_empty() && routing != Routing::Pods,
                };
                mirrors.extend(
                    service.hosts().filter(is_remote).map(|host| (cluster_service_of(service, &host), host)),
                );
                routing = Routing::Pods;
            }
            called.push(Called { namespace, app, created, service: service.clone(), routing, mirrors });
        }
    }
    called
}

/// Returns the merge patch that gives a listed Service its routing, unless it has that already.
fn patch_of(service: &Service, routing: Routing) -> Option<Value> {
    let spec = service.spec.as_ref()?;
    let is_local = spec.internal_traffic_policy.as_deref() == Some("Local");
    let is_marked = service.annotations().contains_key(VIA_AGENTS);
    let present = match (is_local, is_marked) {
        // The user has asked for this policy.
        (true, false) => return None,
        (true, true) if spec.selector.as_ref()?.contains_key(DRAINING) => Routing::Draining,
        (true, true) => Routing::Agents,
        (false, _) => Routing::Pods,
    };
    if present == routing {
        return None;
    }
    let mut spec = json!({ "internalTrafficPolicy": "Cluster", "selector": { DRAINING: null } });
    routing.apply_to(&mut spec);
    let mark = if routing == Routing::Pods { Value::Null } else { "true".into() };
    Some(json!({ "metadata": { "annotations": { VIA_AGENTS: mark } }, "spec": spec }))
}

/// Gives the `content` of a listed Service the routing that the leader has given the `live` one.
pub(super) fn keep_routing(live: &DynamicObject, content: &mut Value) {
    if live.annotations().contains_key(VIA_AGENTS) {
        let is_draining = live.data["spec"]["selector"].get(DRAINING).is_some();
        let routing = if is_draining { Routing::Draining } else { Routing::Agents };
        routing.apply_to(&mut content["spec"]);
    }
}

/// Returns the slice that publishes the address of a mirror. It never changes, and is deleted with the mirror. The
/// chart admits only slices that name the writer's `node`.
fn slice_of(
    mirror: &Service,
    host: &HostName,
    headless: &services::Service,
    node: &str,
) -> Option<EndpointSlice> {
    let (name, uid) = (mirror.name_any(), mirror.uid()?);
    let address = mirror.spec.as_ref()?.cluster_ip.as_ref()?.parse().ok()?;
    let mut slice = slices::with_one_endpoint(&format!("{name}-{uid:.8}"), &host.service, address, node);
    slice["metadata"]["ownerReferences"] =
        json!([{ "apiVersion": "v1", "kind": "Service", "name": name, "uid": uid }]);
    slice["endpoints"][0]["conditions"] = json!({ "ready": true });
    slice["endpoints"][0]["hostname"] =
        json!(host.replica.as_ref().map(|(workload, index)| format!("{workload}-{index}")));
    let by_name: BTreeMap<_, _> = headless.ports.iter().map(|port| (&port.name, port)).collect();
    slice["ports"] = by_name.values().map(|port| slices::port(&port.name, port.kind, port.number)).collect();
    crate::kubernetes::from_json(slice).ok()
}

/// The leader's state between two rounds.
#[derive(Debug, Default)]
pub(super) struct Router {
    backends: Vec<Locations>,
    /// True if the last round left every listed Service as it was written, so that none needs to be read.
    are_listed_untouched: bool,
}

impl Router {
    /// Decides by the present locations of the backends, and follows those.
    pub(super) fn decide<'a>(&mut self, shared: &Shared, desired: &'a DesiredServices) -> Vec<Called<'a>> {
        let mut backends = Vec::new();
        let called = decide(desired, |workload| {
            let Some(locations) = shared.locate(workload) else { return false };
            let is_ready = matches!(locations.best_remote(), Some(Serving::Ready | Serving::Unheard));
            backends.push(locations);
            is_ready
        });
        self.backends = backends;
        called
    }

    /// Waits until a backend has changed anywhere in the fleet.
    pub(super) async fn changed(&mut self) {
        Locations::any_change(&mut self.backends).await;
    }

    /// Does the part of the work that `names` leaves: listed Services, and the DNS records of mirrors.
    pub(super) async fn reconcile(
        &mut self,
        shared: &Shared,
        called: &[Called<'_>],
    ) -> Result<Progress, CallError> {
        let routed = self.route_listed(shared, called).await;
        publish_mirrors(shared, called).await.and(routed)
    }

    async fn route_listed(&mut self, shared: &Shared, called: &[Called<'_>]) -> Result<Progress, CallError> {
        let mut wanted = BTreeMap::new();
        for it in
            called.iter().filter(|it| it.service.origin == Origin::Listed && it.routing != Routing::Pods)
        {
            wanted.insert((it.namespace.to_string(), it.service.name.to_string()), it.routing);
        }
        if wanted.is_empty() && self.are_listed_untouched {
            return Ok(Progress::Settled);
        }
        self.are_listed_untouched = false;
        let wants_none = wanted.is_empty();
        for (key, service) in shared.services_with(CARRIED).await? {
            let Some(patch) = patch_of(&service, wanted.remove(&key).unwrap_or(Routing::Pods)) else {
                continue;
            };
            let api = Api::<Service>::namespaced(shared.client.clone(), &key.0);
            call(api.patch(&key.1, &PatchParams::default(), &Patch::Merge(patch))).await?;
        }
        self.are_listed_untouched = wants_none;
        // A node writes a listed Service just before its first pod.
        Ok(if wanted.is_empty() { Progress::Settled } else { Progress::Waiting })
    }
}

async fn publish_mirrors(shared: &Shared, called: &[Called<'_>]) -> Result<(), CallError> {
    if called.iter().all(|it| it.mirrors.is_empty()) {
        return Ok(());
    }
    let existing = shared.services_with(&format!("{MANAGED_BY}={MANAGER}")).await?;
    for Called { namespace, service, mirrors, .. } in called.iter().filter(|it| !it.mirrors.is_empty()) {
        let api = Api::<EndpointSlice>::namespaced(shared.client.clone(), namespace.as_str());
        let published = slices::list(&api, &format!("{}={}", slices::SERVICE_NAME, service.name)).await?;
        for (name, host) in mirrors {
            let Some(mirror) = existing.get(&(namespace.to_string(), name.to_string())) else { continue };
            let Some(slice) = slice_of(mirror, host, service, &shared.node) else { continue };
            let addresses = |slice: &Value| slice["endpoints"][0]["addresses"].clone();
            match published.get(&slice.name_any()) {
                None => match call(api.create(&PostParams::default(), &slice)).await {
                    Ok(_) | Err(CallError::Refused(409, _)) => {}
                    Err(error) => return Err(error),
                },
                // Only the node that wrote it may change it, so both are made anew.
                Some(live) if addresses(live) != addresses(&json!(slice)) => {
                    let services = Api::<Service>::namespaced(shared.client.clone(), namespace.as_str());
                    call(services.delete(name.as_str(), &DeleteParams::default())).await?;
                }
                Some(_) => {}
            }
        }
    }
    Ok(())
}

impl Shared {
    /// Lists the Services of all namespaces that match a label selector, by namespace and name.
    pub(super) async fn services_with(
        &self,
        labels: &str,
    ) -> Result<BTreeMap<(String, String), Service>, CallError> {
        let listed =
            call(Api::<Service>::all(self.client.clone()).list(&ListParams::default().labels(labels)))
                .await?;
        Ok(listed.into_iter().map(|it| ((it.namespace().unwrap_or_default(), it.name_any()), it)).collect())
    }

    pub(super) fn locate(&self, workload: ServiceKey) -> Option<Locations> {
        Some(Locations::watch(&self.member.get()?.shared_state, workload))
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::load_manifests;

    use super::super::desired::ServiceState;
    use super::*;

    /// Returns a cluster that runs replica 0 of a workload with two replicas and these further fields.
    fn cluster(fields: &str, presence: Presence) -> DesiredServices {
        let text = format!(
            "apiVersion: codeco.he-codeco.eu/v1alpha1\nkind: CodecoApp\nmetadata: {{name: shop}}\n\
             spec: {{openServices: true, placement: {{replicas: 2}}, codecoapp-msspec: [{{serviceName: db, {fields} \
             podspec: {{containers: [{{name: c, image: i, ports: [{{containerPort: 80}}]}}]}}}}]}}"
        );
        let mut app = load_manifests("shop.yaml", &text).unwrap()[0].resolve(1).unwrap();
        let db = app.services.remove(0);
        let state = ServiceState { presence, indexes: 1, ..ServiceState::default() };
        [((app.namespace, app.name, db.name), DesiredService { specs: [(1, db.workload)].into(), state })]
            .into()
    }

    #[test]
    fn calls_leave_the_cluster_only_without_a_ready_local_backend() {
        let routing = |presence, has_remote| decide(&cluster("", presence), |_| has_remote)[0].routing;
        assert_eq!(routing(Presence::Ready, true), Routing::Pods);
        assert_eq!(routing(Presence::Unready, true), Routing::Agents);
        assert_eq!(routing(Presence::Unready, false), Routing::Pods);
        assert_eq!(routing(Presence::Leaving, true), Routing::Draining);
    }

    #[test]
    fn headless_service_has_mirrors_for_what_no_local_pod_answers() {
        let mirrored = |fields: &str, presence| {
            let cluster = cluster(&format!("service: {{type: Headless}}, {fields}"), presence);
            Vec::from_iter(decide(&cluster, |_| true)[0].mirrors.values().map(HostName::to_string))
        };
        assert_eq!(mirrored("statefulSet: {serviceName: db},", Presence::Ready), ["db-1.db"]);
        assert_eq!(mirrored("", Presence::Unready), ["db"]);
        assert_eq!(mirrored("", Presence::Ready), [""; 0]);
    }

    #[test]
    fn listed_service_is_restored_and_a_policy_of_the_user_stays() {
        let service = |value: Value| crate::kubernetes::from_json::<Service>(value).unwrap();
        let written = service(json!({ "spec": { "selector": { "app": "db" } } }));
        assert_eq!(patch_of(&written, Routing::Pods), None);
        let draining = service(patch_of(&written, Routing::Draining).unwrap());
        assert_eq!(patch_of(&draining, Routing::Draining), None);
        let restored = json!({ "internalTrafficPolicy": "Cluster", "selector": { DRAINING: null } });
        assert_eq!(patch_of(&draining, Routing::Pods).unwrap()["spec"], restored);
        let node_local = service(json!({ "spec": { "internalTrafficPolicy": "Local" } }));
        assert_eq!(patch_of(&node_local, Routing::Pods), None);
    }
}
