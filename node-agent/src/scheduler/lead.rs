//! Runs the scheduler on a cluster's lead.
//!
//! The scheduler's authority says if it may only observe, or also place pods, or also preempt them. It comes
//! from the `EdgeCluster` object with the cluster's name, stored in the cluster itself. No hub can therefore
//! raise the authority, and no hub needs to be reachable. The lead writes the cluster's status to the same
//! object. If the CRD is not installed, the scheduler only observes.
//!
//! A Kubernetes `Lease` object records the lead and its term. A deposed lead that has not noticed yet finds
//! out from it, and stops placing and preempting pods.

use std::sync::Arc;
use std::time::Duration;

use codeco_fabric::clock::boot_now;
use codeco_fabric::kubernetes::WatchBackoff;
use codeco_fabric::kubernetes::lease::{self, Candidacy};
use codeco_fabric::supervision::{ChildSpec, loop_child};
use codeco_protocol::api::{EdgeClusterSpec, EdgeClusterStatus, ShadowReport, ShadowView, StatusCondition};
use codeco_protocol::authority::Authority;
use codeco_protocol::gossip::ClusterFact;
use codeco_protocol::units::{BootTime, Micros};
use futures::{FutureExt as _, StreamExt as _};
use kube::Client;
use kube::api::{Api, ApiResource, DynamicObject, Patch, PatchParams, PostParams};
use kube::core::GroupVersionKind;
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{self, Event, watcher};
use serde_json::json;
use tokio::sync::{Mutex, mpsc, watch};

use super::leaderless::says_no_lead;
use super::watches::WATCH_BACKOFF_MAX;
use super::{CapacityHold, SCHEDULER_NAMES, SchedulerOptions};
use crate::kubernetes::call::call;

/// Interval between updates of the `EdgeCluster` status.
const STATUS_INTERVAL: Duration = Duration::from_secs(5);
/// Duration of the lead's Lease in seconds; the same as a node's.
const LEASE_SECONDS: i32 = 40;
/// Capacity of the queue of holds. A hold is capacity reserved for a replica whose pod may not exist yet.
const HOLDS_MAX: usize = 4_096;

/// A handle to the actor that runs the scheduler while this agent is the lead.
#[derive(Debug)]
pub struct LeadScheduler {
    fact: watch::Sender<Option<ClusterFact>>,
    holds: mpsc::Sender<CapacityHold>,
    shadow: watch::Receiver<Option<ShadowView>>,
}

/// The last observed state of the `EdgeCluster` object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct EdgeClusterState {
    generation: i64,
    authority: Authority,
    exists: bool,
    /// True if an agent has written that the cluster has no lead.
    says_no_lead: bool,
}

impl LeadScheduler {
    /// Returns the handle and its actor, which is idle until this agent becomes the lead.
    #[must_use]
    pub fn new(client: Client) -> (Self, ChildSpec) {
        let (fact, leadership) = watch::channel(None);
        let (holds, hold_receiver) = mpsc::channel(HOLDS_MAX);
        let (reports, shadow) = watch::channel(None);
        let hold_receiver = Arc::new(Mutex::new(hold_receiver));
        let child = loop_child("scheduler", move || {
            run_while_leading(client.clone(), leadership.clone(), Arc::clone(&hold_receiver), reports.clone())
        });
        (Self { fact, holds, shadow }, child)
    }

    /// Sets the cluster's state while this agent is the lead, or `None` when it is not.
    pub fn set(&self, fact: Option<&ClusterFact>) {
        self.fact.send_if_modified(|current| {
            let changed = current.as_ref() != fact;
            if changed {
                *current = fact.cloned();
            }
            changed
        });
    }

    /// Holds the capacity that was reserved for a replica.
    pub fn hold(&self, hold: CapacityHold) {
        // Dropped if the queue is full. The kubelet then rejects any pod that does not fit, and it is placed
        // elsewhere.
        let _ = self.holds.try_send(hold);
    }

    /// Returns the shadow report, which tells where CODECO would have placed foreign pods, or `None` if this
    /// agent is not the lead.
    #[must_use]
    pub fn shadow(&self) -> Option<ShadowView> {
        self.shadow.borrow().clone()
    }
}

async fn run_while_leading(
    client: Client,
    mut leadership: watch::Receiver<Option<ClusterFact>>,
    holds: Arc<Mutex<mpsc::Receiver<CapacityHold>>>,
    shadow_view: watch::Sender<Option<ShadowView>>,
) {
    let mut holds = holds.lock().await;
    shadow_view.send_replace(None);
    // Each round serves one term, until the term changes or the leadership ends.
    while let Ok(fact) = leadership.wait_for(Option::is_some).await.map(|fact| fact.clone()) {
        let Some(fact) = fact else { continue };
        let mut term_watch = leadership.clone();
        tokio::select! {
            () = serve(&client, &fact, &leadership, &mut holds, &shadow_view) => {}
            // The second branch fires when the term changes or ends. An error means that the handle was
            // dropped.
            left = term_watch.wait_for(|now| now.as_ref().map(|now| now.term) != Some(fact.term)) => if left.is_err() { return },
        }
        shadow_view.send_replace(None);
    }
}

/// Runs the scheduler for one term until cancelled, restarting it on each change of authority.
async fn serve(
    client: &Client,
    fact: &ClusterFact,
    leadership: &watch::Receiver<Option<ClusterFact>>,
    holds: &mut mpsc::Receiver<CapacityHold>,
    shadow_view: &watch::Sender<Option<ShadowView>>,
) {
    let objects: Api<DynamicObject> = Api::all_with(client.clone(), &resource());
    let name = fact.cluster.as_str();
    let (object_sender, object_state) = watch::channel(EdgeClusterState::default());
    let (authority_sender, effective_authority) = watch::channel(Authority::Observe);
    let (report, reports) = watch::channel(ShadowReport::default());
    let (lease_sender, lease_state) = watch::channel(None::<BootTime>);
    // The Lease is never released: the next lead takes it over as soon as it is elected.
    let (_release_sender, never_released) = watch::channel(false);
    let candidacy = Candidacy {
        name: lease_name(name),
        holder: fact.lead.to_string(),
        term: Some(fact.term),
        duration_seconds: LEASE_SECONDS,
        impact: "pods of others are only observed",
    };
    // The authority that the object requests applies only while this lead holds the Lease.
    let update_authority = async {
        let (mut object, mut lease_state) = (object_state.clone(), lease_state.clone());
        loop {
            // The Lease also ends when it cannot be renewed, and nothing announces that.
            let time_left = lease_state.borrow_and_update().map(|until: BootTime| until.since(boot_now()));
            let time_left = time_left.map(Micros::to_duration).filter(|left| !left.is_zero());
            let requested = object.borrow_and_update().authority;
            let authority = if time_left.is_some() { requested } else { Authority::Observe };
            authority_sender.send_if_modified(|current| std::mem::replace(current, authority) != authority);
            let changed = tokio::select! {
                changed = object.changed() => changed,
                changed = lease_state.changed() => changed,
                () = tokio::time::sleep(time_left.unwrap_or(Duration::MAX)) => Ok(()),
            };
            if changed.is_err() {
                return;
            }
        }
    };
    let schedule = async {
        let mut effective_authority = effective_authority.clone();
        loop {
            let authority = *effective_authority.borrow_and_update();
            tracing::info!(cluster = name, %authority, "scheduler starts for pods of others");
            let options = SchedulerOptions { names: SCHEDULER_NAMES.map(str::to_owned).to_vec(), authority };
            let changed = async {
                // The channel stays open while this future runs.
                let _ = effective_authority.wait_for(|now| *now != authority).await;
            };
            super::run(client.clone(), options, report.clone(), holds, changed.boxed()).await;
        }
    };
    let publish = async {
        let mut reports = reports.clone();
        while reports.changed().await.is_ok() {
            let (report, authority) = (reports.borrow_and_update().clone(), *effective_authority.borrow());
            shadow_view.send_replace(Some(ShadowView { cluster: fact.cluster.clone(), authority, report }));
        }
    };
    tokio::join!(
        lease::keep(client.clone(), candidacy, lease_sender, never_released),
        update_authority,
        schedule,
        publish,
        watch_object(&objects, name, &object_sender),
        write_status(&objects, name, leadership, &object_state, &effective_authority, &reports)
    );
}

/// Returns the name of the Lease that the lead of a cluster renews.
pub(super) fn lease_name(cluster: &str) -> String {
    format!("codeco-lead-{cluster}")
}

/// Returns the API resource of `EdgeCluster`.
pub(super) fn resource() -> ApiResource {
    let (group, version) =
        codeco_protocol::api::API_VERSION.split_once('/').unwrap_or(("codeco.he-codeco.eu", "v1alpha1"));
    ApiResource::from_gvk_with_plural(&GroupVersionKind::gvk(group, version, "EdgeCluster"), "edgeclusters")
}

/// Watches the `EdgeCluster` object, and creates it if it is missing.
async fn watch_object(objects: &Api<DynamicObject>, name: &str, state: &watch::Sender<EdgeClusterState>) {
    let by_name = watcher::Config::default().fields(&format!("metadata.name={name}"));
    let mut events =
        std::pin::pin!(watcher(objects.clone(), by_name).backoff(WatchBackoff::within(WATCH_BACKOFF_MAX)));
    let mut found = false;
    while let Some(event) = events.next().await {
        match event {
            Ok(Event::Init) => found = false,
            Ok(Event::InitApply(object) | Event::Apply(object)) => {
                found = true;
                let spec = object.data.get("spec").cloned().unwrap_or_default();
                let spec: EdgeClusterSpec = serde_json::from_value(spec).unwrap_or_default();
                let generation = object.metadata.generation.unwrap_or_default();
                let latest = EdgeClusterState {
                    generation,
                    authority: spec.authority,
                    exists: true,
                    says_no_lead: says_no_lead(&object),
                };
                // Stores the state, and notifies only if it has changed.
                state.send_if_modified(|current| {
                    *current != latest && {
                        *current = latest;
                        true
                    }
                });
            }
            Ok(Event::InitDone) if found => {}
            Ok(Event::InitDone | Event::Delete(_)) => {
                state.send_replace(EdgeClusterState::default());
                let mut object = DynamicObject::new(name, &resource());
                object.data = json!({ "spec": {} });
                if let Err(error) = call(objects.create(&PostParams::default(), &object)).await {
                    tracing::debug!(name, %error, "no EdgeCluster was made");
                }
            }
            // The CRD is not installed. Other errors are temporary and leave the state unchanged.
            Err(watcher::Error::InitialListFailed(kube::Error::Api(status))) if status.code == 404 => {
                state.send_if_modified(|known| std::mem::take(known) != EdgeClusterState::default());
            }
            Err(_) => {}
        }
    }
}

/// Writes the cluster's status to the object whenever it changes.
async fn write_status(
    objects: &Api<DynamicObject>,
    name: &str,
    leadership: &watch::Receiver<Option<ClusterFact>>,
    object_state: &watch::Receiver<EdgeClusterState>,
    effective_authority: &watch::Receiver<Authority>,
    reports: &watch::Receiver<ShadowReport>,
) {
    let mut last: Option<EdgeClusterStatus> = None;
    loop {
        tokio::time::sleep(STATUS_INTERVAL).await;
        let state = EdgeClusterState { authority: *effective_authority.borrow(), ..*object_state.borrow() };
        let (fact, shadow) = (leadership.borrow().clone(), reports.borrow().clone());
        let Some(fact) = fact.filter(|_| state.exists) else { continue };
        last = last.filter(|_| !state.says_no_lead);
        let previous = last.as_ref().and_then(|last| last.conditions.first());
        let status = status(state, &fact, shadow, previous);
        if last.as_ref() == Some(&status) {
            continue;
        }
        let change = Patch::Merge(json!({ "status": status }));
        match call(objects.patch_status(name, &PatchParams::default(), &change)).await {
            Ok(_) => last = Some(status),
            Err(error) => tracing::debug!(name, %error, "the status of an EdgeCluster was not written"),
        }
    }
}

fn status(
    state: EdgeClusterState,
    fact: &ClusterFact,
    shadow: ShadowReport,
    previous: Option<&StatusCondition>,
) -> EdgeClusterStatus {
    let nodes = format!("{}/{}", fact.nodes_ready, fact.nodes);
    let (status, reason) =
        if fact.nodes_ready == fact.nodes { ("True", "AllNodesReady") } else { ("False", "NodesNotReady") };
    let mut message = format!("{nodes} nodes are ready");
    if let Some(lost) = fact.nodes_lost.first() {
        message += &format!("; {lost} does not answer");
    }
    let now = codeco_protocol::api::rfc3339(codeco_fabric::clock::wall_now());
    let since = previous
        .filter(|previous| previous.status == status)
        .map(|previous| previous.last_transition_time.clone());
    let ready = StatusCondition {
        kind: "Ready".to_owned(),
        status: status.to_owned(),
        reason: reason.to_owned(),
        message,
        last_transition_time: since.unwrap_or(now),
        observed_generation: state.generation,
    };
    EdgeClusterStatus {
        observed_generation: state.generation,
        authority: state.authority,
        lead: fact.lead.to_string(),
        nodes,
        cpu: format!("{} of {}", fact.free.cpu, fact.capacity.cpu),
        memory: format!("{} of {}", fact.free.memory, fact.capacity.memory),
        replicas: fact.mandates,
        conditions: vec![ready],
        shadow,
    }
}
