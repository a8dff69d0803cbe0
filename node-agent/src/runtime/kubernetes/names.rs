//! Network names for services: one Kubernetes `Service` for each, as its manifest describes it. Agents only create
//! pods that match the selector. A name that is called in this cluster and has no Service here gets a *stand-in*
//! without a selector, which leads each pod to its node's agent.
//!
//! Kubernetes exposes all ports of a Service or none, so
//! a service with ports of both kinds gets a second Service for the exposed ones.
//!
//! Gaining the first or losing the last unexposed port moves the exposed ports between the two Services,
//! which interrupts them briefly and creates a new load balancer.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::api::{
    SERVICE_PORTS_MAX, ServiceSettings, ServiceType, is_reserved_annotation, is_reserved_label, items,
};
use codeco_protocol::ids::{AppName, Namespace, ServiceName};
use codeco_protocol::services::Origin;
use codeco_protocol::workload::WorkloadSpec;
use k8s_openapi::api::core::v1::{Pod, Service};
use kube::ResourceExt as _;
use kube::api::{Api, DeleteParams, ListParams, Patch, PatchParams, PostParams, Preconditions};
use serde_json::{Value, json};

use super::desired::Progress;
use super::drift::covers;
use super::pod_status;
use super::pods::{self, APP, MANAGED_BY, MANAGER, SERVICE};
use super::ports::{self, Version};
use super::reports::Warnings;
use super::routing::{Called, Routing};
use super::slices::channel_ports;
use super::{DesiredService, DesiredServices, Shared};
use crate::kubernetes::call::{CallError, call};

/// Annotation with the plan that a Service was made from. It tells which fields a new plan removes.
const MADE_FROM: &str = "codeco.he-codeco.eu/made-from";
/// Reason of the events about a Service that is not as its manifest says.
const NOT_MADE: &str = "ServiceNotMade";
/// The end of the name of a Service that has only the exposed ports of another.
const EXPOSED_SUFFIX: &str = "-exposed";

/// The namespace and name of a Service.
type Key = (String, String);
/// The application that had each Service in the last round. It gets it again if the Service is deleted.
pub(super) type Holders = BTreeMap<Key, String>;

/// The wish of one application for a Service.
#[derive(Debug, Clone)]
struct Claim<'a> {
    namespace: &'a Namespace,
    app: &'a AppName,
    service: &'a ServiceName,
    /// The service whose pods it selects; `None` if it leads to the agents.
    local: Option<&'a DesiredService>,
    /// The ports that the application's senders in this cluster call at those pods.
    called: BTreeSet<u16>,
    routing: Routing,
    /// The Service's spec, under `metadata` the manifest's labels and annotations, and under `exposed` the plan of
    /// a second Service.
    plan: Value,
}

impl Claim<'_> {
    /// Reports that the application lacks this Service, or its ports.
    fn report(&self, shared: &Shared, warnings: &mut Warnings, message: String) {
        warnings.note_unsynced((self.namespace, self.app), &message);
        self.warn(shared, warnings, message);
    }

    /// Returns `true` if a Service of somebody else selects this service's pods, and so does the job of ours.
    fn is_served_by(&self, foreign: &Service) -> bool {
        let Some(spec) = self.local.and_then(DesiredService::newest) else { return false };
        let labels = pods::service_labels(spec, self.service.as_str());
        let selector = foreign.spec.as_ref().and_then(|spec| spec.selector.as_ref());
        selector
            .is_some_and(|it| !it.is_empty() && it.iter().all(|(key, value)| labels.get(key) == Some(value)))
    }

    fn warn(&self, shared: &Shared, warnings: &mut Warnings, message: String) {
        let generation = self.local.and_then(DesiredService::newest).map_or(0, |spec| spec.generation);
        let version = (self.local.map_or(0, |desired| desired.state.created), generation);
        warnings.record_for_version(shared, (self.namespace, self.app), version, NOT_MADE, message);
    }

    /// Returns `true` if it expects traffic, and its application lists no Service of this name in place of ours.
    fn needs_service(&self, name: &str, services: &DesiredServices) -> bool {
        self.local.and_then(DesiredService::newest).is_some_and(WorkloadSpec::expects_traffic)
            && !is_listed(services, (self.namespace.as_str(), self.app.as_str()), name)
    }
}

/// Returns `true` if an application lists a Service of this name.
fn is_listed(services: &DesiredServices, (namespace, app): (&str, &str), name: &str) -> bool {
    let of_app = services.iter().filter(|((n, a, _), _)| n.as_str() == namespace && a.as_str() == app);
    let mut listed = of_app.flat_map(|(_, desired)| desired.specs.values()).flat_map(WorkloadSpec::carried);
    listed.any(|it| it.object.is_service() && it.object.name == name)
}

/// One reconciliation step.
#[derive(Debug, PartialEq)]
enum Step {
    Create(Key, Value),
    Update(Key, Value),
    /// An update that undoes an edit.
    Restore(Key, Value),
    Remove(Key, Option<String>),
}

fn label_of<'a>(service: &'a Service, label: &str) -> &'a str {
    service.labels().get(label).map_or("", String::as_str)
}

fn plan_made_from(service: &Service) -> Value {
    service.annotations().get(MADE_FROM).and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
}

pub(super) async fn reconcile(
    shared: &Shared,
    services: &DesiredServices,
    called: &[Called<'_>],
    holders: &mut Holders,
    warnings: &mut Warnings,
) -> Result<Progress, CallError> {
    let existing = shared.services_with(&format!("{MANAGED_BY}={MANAGER}")).await?;
    holders.extend(existing.iter().map(|(key, it)| (key.clone(), label_of(it, APP).to_owned())));
    let (mut claims, losers) = choose(services, called, holders);
    *holders = claims.iter().map(|(key, claim)| (key.clone(), claim.app.to_string())).collect();
    for (key, loser) in losers {
        let holder = holders.get(&key).map_or("", String::as_str);
        let message = format!("the Service {} belongs to application {holder}; set service.name", key.1);
        loser.report(shared, warnings, message);
    }
    let mut progress = Progress::Settled;
    for (key, claim) in &mut claims {
        let Some(desired) = claim.local else { continue };
        // Only the pods know the earlier versions, and they matter only if the Service is about to change.
        let may_need_old_ports =
            existing.get(key).map_or(desired.state.outdated > 0, |it| plan_made_from(it) != claim.plan);
        if let Some(spec) = desired.newest().filter(|_| may_need_old_ports) {
            let pods = shared.pods_of(&key.0, claim.app.as_str(), claim.service.as_str()).await?;
            let mut plan = plan_of(claim.app, claim.service, spec, &claim.called, &pods);
            claim.routing.apply_to(&mut plan);
            if plan != claim.plan && desired.state.outdated == 0 {
                progress = Progress::Waiting;
            }
            claim.plan = plan;
        }
    }
    for (key, loser) in add_exposed(&mut claims) {
        let message = format!("its ports stay closed, because another service has the name {}", key.1);
        loser.report(shared, warnings, message);
    }
    if awaits_a_deletion(&existing, &claims) {
        progress = Progress::Waiting;
    }
    let mut first_error = None;
    for step in steps(&existing, &claims, services) {
        let (Step::Create(key, _) | Step::Update(key, _) | Step::Restore(key, _) | Step::Remove(key, _)) =
            &step;
        // A Service that is not ours is left alone. It may be one that was listed until now, and that the garbage
        // collector is about to delete.
        if matches!(step, Step::Create(..))
            && !existing.contains_key(key)
            && let Some(foreign) = service_named(shared, key).await?
        {
            progress = Progress::Waiting;
            let Some(claim) = claims.get(key).filter(|claim| claim.needs_service(&key.1, services)) else {
                continue;
            };
            let message =
                format!("the cluster has its own Service {}; delete it, or set service.name", key.1);
            if claim.is_served_by(&foreign) {
                claim.warn(shared, warnings, message);
            } else {
                claim.report(shared, warnings, message);
            }
            continue;
        }
        match (carry_out(shared, &step).await, claims.get(key)) {
            (Ok(()), Some(claim)) if matches!(step, Step::Restore(..)) => {
                shared.report_restored((claim.namespace, claim.app), &format!("Service/{}", key.1));
            }
            // The Service that this one replaces is not gone yet.
            (Err(CallError::Refused(409, _)), _) if matches!(step, Step::Create(..)) => {
                progress = Progress::Waiting;
            }
            // A namespace that is being deleted returns with its pods, and a node port may become free.
            (Err(error), Some(claim)) if error.is_refusal() && !error.is_missing() => {
                let message = format!("the Service {} was not written: {error}", key.1);
                claim.report(shared, warnings, message);
                progress = Progress::Waiting;
            }
            (result, _) => first_error = first_error.or(result.err()),
        }
    }
    first_error.map_or(Ok(progress), Err)
}

/// Adds the claims for the Services with only the exposed ports. Returns those whose name is taken.
fn add_exposed<'a>(claims: &mut BTreeMap<Key, Claim<'a>>) -> Vec<(Key, Claim<'a>)> {
    let second = |((namespace, name), claim): (&Key, &Claim<'a>)| {
        let plan = claim.plan.get("exposed")?.clone();
        Some(((namespace.clone(), format!("{name}{EXPOSED_SUFFIX}")), Claim { plan, ..claim.clone() }))
    };
    let (taken, free): (Vec<_>, Vec<_>) =
        claims.iter().filter_map(second).partition(|(key, _)| claims.contains_key(key));
    claims.extend(free);
    taken
}

/// Returns `true` if a claimed Service is being deleted, and so must be made again. The finalizer of a load balancer
/// keeps it for a while, and the lead is not told of its end.
fn awaits_a_deletion(existing: &BTreeMap<Key, Service>, claims: &BTreeMap<Key, Claim<'_>>) -> bool {
    existing.iter().any(|(key, it)| it.metadata.deletion_timestamp.is_some() && claims.contains_key(key))
}

async fn service_named(shared: &Shared, (namespace, name): &Key) -> Result<Option<Service>, CallError> {
    let by_name = ListParams::default().fields(&format!("metadata.name={name}"));
    Ok(call(Api::<Service>::namespaced(shared.client.clone(), namespace).list(&by_name)).await?.items.pop())
}

async fn carry_out(shared: &Shared, step: &Step) -> Result<(), CallError> {
    let api = |key: &Key| Api::<Service>::namespaced(shared.client.clone(), &key.0);
    match step {
        Step::Create(key, service) => {
            let service = crate::kubernetes::from_json(service.clone())
                .map_err(|e| CallError::Refused(422, e.to_string()))?;
            call(api(key).create(&PostParams::default(), &service)).await.map(drop)
        }
        Step::Update(key, patch) | Step::Restore(key, patch) => {
            call(api(key).patch(&key.1, &PatchParams::default(), &Patch::Merge(patch))).await.map(drop)
        }
        Step::Remove(key, uid) => {
            let preconditions = Some(Preconditions { uid: uid.clone(), resource_version: None });
            match call(api(key).delete(&key.1, &DeleteParams { preconditions, ..DeleteParams::default() }))
                .await
            {
                Err(error) if !error.is_missing() => Err(error),
                _ => Ok(()),
            }
        }
    }
}

/// Returns the plan of a service's own Service, with the ports of those `pods` that may still serve.
fn plan_of(
    app: &AppName,
    service: &ServiceName,
    spec: &WorkloadSpec,
    called: &BTreeSet<u16>,
    pods: &[Pod],
) -> Value {
    let mut running = Vec::new();
    for pod in
        pods.iter().filter(|pod| pod.metadata.deletion_timestamp.is_none() && !pod_status::has_ended(pod))
    {
        let Some(made_of) = pods::workload_of(pod).map(|workload| workload.spec) else { continue };
        let version = (made_of.generation, Version::running(&made_of, &json!(pod.spec)));
        if !running.contains(&version) {
            running.push(version);
        }
    }
    running.sort_by_key(|(generation, _)| *generation);
    let mut versions: Vec<_> =
        running.into_iter().map(|(_, it)| it).chain([Version::planned(spec)]).collect();
    for version in &mut versions {
        version.add_called(called);
    }
    let (settings, ports) = (spec.service_settings(), ports::of_service(&versions));
    let service_type = settings.service_type.unwrap_or_default();
    let exposed: Vec<_> = ports.iter().filter(|port| ports::is_exposed(&versions, port)).cloned().collect();
    let plan_with = |service_type, ports| plan_of_type(app, service, settings.clone(), service_type, ports);
    let is_open = matches!(service_type, ServiceType::NodePort | ServiceType::LoadBalancer);
    if !is_open || exposed.len() == ports.len() {
        return plan_with(service_type, ports);
    }
    let mut plan = plan_with(ServiceType::ClusterIp, ports);
    if !exposed.is_empty() {
        plan["exposed"] = plan_with(service_type, exposed);
    }
    plan
}

fn plan_of_type(
    app: &AppName,
    service: &ServiceName,
    mut settings: ServiceSettings,
    service_type: ServiceType,
    mut ports: Vec<Value>,
) -> Value {
    let mut plan = json!({ "selector": labels_of(app, service) });
    if matches!(service_type, ServiceType::NodePort | ServiceType::LoadBalancer) {
        plan["type"] = service_type.to_string().into();
    } else {
        ports.iter_mut().filter_map(Value::as_object_mut).for_each(|port| drop(port.remove("nodePort")));
    }
    if ports.is_empty() || service_type == ServiceType::Headless {
        plan["clusterIP"] = "None".into();
    }
    if !ports.is_empty() {
        plan["ports"] = ports.into();
    }
    settings.labels.retain(|key, _| !is_reserved_label(key));
    settings.annotations.retain(|key, _| !is_reserved_annotation(key));
    if !settings.labels.is_empty() || !settings.annotations.is_empty() {
        plan["metadata"] = json!({ "labels": settings.labels, "annotations": settings.annotations });
    }
    plan
}

/// Returns the ports of each receiver that senders of its own application call.
fn calls_within_apps(
    services: &DesiredServices,
) -> BTreeMap<(&Namespace, &AppName, &ServiceName), BTreeSet<u16>> {
    let mut calls = BTreeMap::<_, BTreeSet<u16>>::new();
    for ((namespace, app, _), desired) in services {
        let outlets = desired.specs.values().flat_map(|spec| &spec.settings.channel_ends.outlets);
        for outlet in outlets.filter(|outlet| outlet.app.is_none()) {
            calls.entry((namespace, app, &outlet.to)).or_default().insert(outlet.port);
        }
    }
    calls
}

/// A Service for a name whose backends are all in other clusters.
#[derive(Default)]
struct StandIn<'a> {
    created: u64,
    ports: BTreeSet<u16>,
    /// The workload of a headless Service. Its mirrors lead to the agents, so it only has to exist.
    headless_for: Option<&'a ServiceName>,
}

impl StandIn<'_> {
    fn plan(&self, app: &AppName) -> Value {
        if let Some(workload) = self.headless_for {
            return json!({ "clusterIP": "None", "selector": labels_of(app, workload) });
        }
        let ports =
            self.ports.iter().take(SERVICE_PORTS_MAX).flat_map(|port| channel_ports(*port, (*port, *port)));
        json!({ "ports": Vec::from_iter(ports), "internalTrafficPolicy": "Local" })
    }
}

/// Returns the stand-ins and mirrors that channels and called Services need.
fn stand_ins<'a>(
    services: &'a DesiredServices,
    called: &'a [Called<'a>],
    has_pods: impl Fn(&Key, Option<&AppName>) -> bool,
) -> BTreeMap<(&'a Namespace, &'a AppName, &'a ServiceName), StandIn<'a>> {
    let mut all = BTreeMap::new();
    let empty = |created| StandIn { created, ..StandIn::default() };
    for ((namespace, app, _), desired) in services {
        for outlet in desired.specs.values().flat_map(|spec| &spec.settings.channel_ends.outlets) {
            let own_app = if outlet.app.is_none() { Some(app) } else { None };
            if !has_pods(&(namespace.to_string(), outlet.to.to_string()), own_app) {
                let key = (namespace, outlet.app.as_ref().unwrap_or(app), &outlet.to);
                all.entry(key).or_insert(empty(desired.state.created)).ports.insert(outlet.port);
            }
        }
    }
    for Called { namespace, app, created, service, mirrors, .. } in called {
        let ports = || service.ports.iter().map(|port| port.number);
        for mirror in mirrors.keys() {
            all.insert((namespace, app, mirror), StandIn { ports: ports().collect(), ..empty(*created) });
        }
        let key = (namespace.to_string(), service.name.to_string());
        if service.origin == Origin::Listed || has_pods(&key, Some(app)) {
            all.remove(&(*namespace, *app, &service.name));
            continue;
        }
        let stand_in = all.entry((namespace, app, &service.name)).or_insert(empty(*created));
        stand_in.ports.extend(ports());
        if service.is_headless {
            stand_in.headless_for = service.backends().pop_first();
        }
    }
    all
}

/// Returns the claim that gets each name, and the claims that lose their traffic to another application.
fn choose<'a>(
    services: &'a DesiredServices,
    called: &'a [Called<'a>],
    holders: &Holders,
) -> (BTreeMap<Key, Claim<'a>>, Vec<(Key, Claim<'a>)>) {
    let mut calls = calls_within_apps(services);
    // Each claim has a rank: whether it expects traffic, and the age of its application.
    let mut contenders = BTreeMap::<Key, Vec<((bool, Reverse<u64>), Claim<'a>)>>::new();
    for ((namespace, app, service), desired) in services {
        let Some(spec) = desired.newest() else { continue };
        let Some(name) = spec.network_name(service) else { continue };
        let entry = called
            .iter()
            .find(|it| (it.namespace, it.app, it.service.name.as_str()) == (namespace, app, &name));
        let routing = entry.map_or(Routing::Pods, |it| it.routing);
        let called = calls.remove(&(namespace, app, service)).unwrap_or_default();
        let mut plan = plan_of(app, service, spec, &called, &[]);
        routing.apply_to(&mut plan);
        let claim = Claim { namespace, app, service, local: Some(desired), called, routing, plan };
        let rank = (spec.expects_traffic(), Reverse(desired.state.created));
        contenders.entry((namespace.to_string(), name)).or_default().push((rank, claim));
    }
    // A channel to another application may name it by its `appName`, so any application's Service will do for it.
    let has_pods = |key: &Key, app: Option<&AppName>| {
        contenders.get(key).into_iter().flatten().any(|(_, claim)| app.is_none_or(|app| claim.app == app))
    };
    for ((namespace, app, service), stand_in) in stand_ins(services, called, has_pods) {
        let plan = stand_in.plan(app);
        let claim = Claim {
            namespace,
            app,
            service,
            local: None,
            called: BTreeSet::new(),
            routing: Routing::Agents,
            plan,
        };
        let rank = (true, Reverse(stand_in.created));
        contenders.entry((namespace.to_string(), service.to_string())).or_default().push((rank, claim));
    }
    let (mut claims, mut losers) = (BTreeMap::new(), Vec::new());
    for (key, mut rivals) in contenders {
        rivals.sort_by_key(|(rank, claim)| {
            (holders.get(&key).is_some_and(|it| it == claim.app.as_str()), *rank)
        });
        let Some((_, winner)) = rivals.pop() else { continue };
        let lost =
            rivals.into_iter().filter(|((expects_traffic, _), it)| *expects_traffic && it.app != winner.app);
        losers.extend(lost.map(|(_, claim)| (key.clone(), claim)));
        claims.insert(key, winner);
    }
    (claims, losers)
}

/// Returns the steps that turn the `existing` Services into the claimed ones.
fn steps(
    existing: &BTreeMap<Key, Service>,
    claims: &BTreeMap<Key, Claim<'_>>,
    services: &DesiredServices,
) -> Vec<Step> {
    let changing = services.iter().filter(|(_, desired)| desired.state.outdated > 0);
    let changing: BTreeSet<_> = changing.map(|((n, a, s), _)| (n.as_str(), a.as_str(), s.as_str())).collect();
    let mut steps = Vec::new();
    for (key, service) in existing.iter().filter(|(key, _)| !claims.contains_key(*key)) {
        let first = key.1.strip_suffix(EXPOSED_SUFFIX).map(|name| (key.0.clone(), name.to_owned()));
        let is_second = first.is_some_and(|first| claims.contains_key(&first));
        // A former name stays as long as the copies that had it. A second Service must free its node ports at once,
        // and any must free its name for a listed Service.
        if is_second
            || is_listed(services, (&key.0, label_of(service, APP)), &key.1)
            || !changing.contains(&(key.0.as_str(), label_of(service, APP), label_of(service, SERVICE)))
        {
            steps.push(Step::Remove(key.clone(), service.uid()));
        }
    }
    for (key, service) in existing {
        steps.extend(
            release_of_node_ports(key, service, claims).map(|patch| Step::Update(key.clone(), patch)),
        );
    }
    for (key, claim) in claims {
        let wanted = service_of(key, claim);
        let Some(service) = existing.get(key) else {
            steps.push(Step::Create(key.clone(), wanted));
            continue;
        };
        let is_headless = service.spec.as_ref().and_then(|it| it.cluster_ip.as_deref()) == Some("None");
        let before = plan_made_from(service);
        // A Service cannot become headless, or cease to be. Another application must not inherit its address.
        if is_headless != (claim.plan["clusterIP"] == "None") || label_of(service, APP) != claim.app.as_str()
        {
            steps.extend([Step::Remove(key.clone(), service.uid()), Step::Create(key.clone(), wanted)]);
        } else if before != claim.plan {
            steps.push(Step::Update(key.clone(), patch_of(service, wanted)));
        } else if service.metadata.deletion_timestamp.is_none() && !covers(&json!(service), &wanted) {
            steps.push(Step::Restore(key.clone(), patch_of(service, wanted)));
        }
    }
    steps
}

/// Returns the patch that frees the node ports which pass from `service` to another. Two Services that swap theirs
/// would otherwise wait for each other. The API server keeps the number of a port that keeps its name
/// (`patchAllocatedValues` in Kubernetes' pkg/registry/core/service/storage), so the port gets another for a moment.
fn release_of_node_ports(key: &Key, service: &Service, claims: &BTreeMap<Key, Claim<'_>>) -> Option<Value> {
    let has = |plan: &Value, number: i32| items(plan, "ports").any(|(_, port)| port["nodePort"] == number);
    let (own, before) = (claims.get(key)?, plan_made_from(service));
    // A number that the API server has chosen is in no plan, and stays.
    let passes_on = |number: i32| {
        has(&before, number)
            && !has(&own.plan, number)
            && claims.values().any(|other| has(&other.plan, number))
    };
    let mut ports = service.spec.as_ref()?.ports.clone()?;
    let mut is_changed = false;
    for port in &mut ports {
        if let Some(number) = port.node_port.take_if(|number| passes_on(*number)) {
            port.name =
                Some(format!("was-{number}-{}", port.protocol.as_deref().unwrap_or("TCP").to_lowercase()));
            is_changed = true;
        }
    }
    is_changed.then(|| json!({ "spec": { "ports": ports } }))
}

/// Returns the merge patch from the `live` Service to `service`. Such a patch replaces lists whole, and removes a
/// field that is null (RFC 7396).
fn patch_of(live: &Service, mut service: Value) -> Value {
    let before = plan_made_from(live);
    for field in ["selector", "internalTrafficPolicy", "ports"] {
        service["spec"][field] = service["spec"][field].clone();
    }
    if service["spec"]["selector"].is_object() {
        for key in live.spec.iter().flat_map(|spec| spec.selector.iter().flat_map(BTreeMap::keys)) {
            service["spec"]["selector"][key] = service["spec"]["selector"][key].clone();
        }
    }
    // A type that an operator has set by hand stays until the manifest names one.
    if before["type"].is_string() && service["spec"].get("type").is_none() {
        service["spec"]["type"] = ServiceType::ClusterIp.to_string().into();
    }
    for field in ["labels", "annotations"] {
        for (key, _) in before["metadata"][field].as_object().into_iter().flatten() {
            service["metadata"][field][key] = service["metadata"][field][key].clone();
        }
    }
    service
}

fn labels_of(app: &AppName, name: &ServiceName) -> Value {
    json!({ MANAGED_BY: MANAGER, APP: app.as_str(), SERVICE: name.as_str() })
}

fn service_of((namespace, name): &Key, claim: &Claim<'_>) -> Value {
    let mut spec = claim.plan.clone();
    let given = spec.as_object_mut().and_then(|spec| spec.remove("metadata")).unwrap_or_default();
    if let Some(spec) = spec.as_object_mut() {
        spec.remove("exposed");
    }
    let mut metadata = json!({
        "name": name,
        "namespace": namespace,
        "labels": labels_of(claim.app, claim.service),
        "annotations": { MADE_FROM: claim.plan.to_string() },
    });
    for field in ["labels", "annotations"] {
        for (key, value) in given[field].as_object().into_iter().flatten() {
            metadata[field][key] = value.clone();
        }
    }
    json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec })
}

#[cfg(test)]
mod tests;
