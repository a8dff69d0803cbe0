//! The `kubernetes` runtime: replicas are pods on this agent's node, and the kubelet starts and stops their
//! containers. Pods are created already bound to the node, so no scheduler sees them and none is left unbound
//! if the agent dies.
//!
//! A replica counts as stopped once its pod is gone from the API server, because the kubelet removes a pod
//! only after stopping all its containers. Elapsed time proves nothing, since the kubelet keeps going without
//! the agent. Replicas that must run at most once (`fence`) are therefore refused unless a guard on the node
//! can stop them in time.
//!
//! | file | concept |
//! |---|---|
//! | `mod` | the shell: API client, watch and shared state |
//! | `pod_watch` | watches the node and its pods, and emits runtime events |
//! | `outbox` | keeps those events while their queue is full |
//! | `node` | reads capacity and taints from a Node object |
//! | `pods` | builds pods |
//! | `pod_status`, `pod_resources` | the state that a pod shows, and the resources that it takes |
//! | `requests`, `resize` | the requests of a pod that is admitted by use, and their change in place |
//! | `kubelet`, `pod_meter` | the kubelet's metrics, and the readings that are made of them |
//! | `create` | creates the pod of a run, and its namespace |
//! | `volumes` | gets a pod's volumes on this node before the pod is created |
//! | `objects`, `object_watch` | put the objects that travel with a pod into the cluster, and restore them |
//! | `listed` | updates the objects that an application lists, without touching its pods |
//! | `references` | the ConfigMaps and Secrets that a pod spec names |
//! | `revisions` | the owners of those objects, which the lead removes |
//! | `sources` | what a pod gets of its devices and streams |
//! | `output` | reads the logs and the termination messages of containers |
//! | `log_pages` | reads a log page by page |
//! | `command` | runs an operator's command in a pod |
//! | `loopback` | connects an operator to a port on a pod's loopback |
//! | `unready` | the reason why a pod is not ready |
//! | `desired` | the services of the cluster, whose objects the lead maintains |
//! | `names`, `ports` | their Kubernetes Services, and the ports of those |
//! | `endpoints` | the ports that those have at nodes and load balancers |
//! | `routing` | the choice between local pods and other clusters |
//! | `slices` | the endpoints of Services whose receivers are in other clusters |
//! | `ways` | the wait of a new pod for those endpoints |
//! | `budgets` | their disruption budgets |
//! | `placeholders` | the pods for which an autoscaler adds nodes |
//! | `fenced`, `start_gate` | replicas that must run at most once, their guard, and the restarts of their containers |
//! | `drift`, `pod_drift` | undo edits and deletions in the cluster |
//! | `reports`, `checks` | events and conditions about objects; the checks of `codeco doctor` |

mod budgets;
mod checks;
mod command;
mod create;
mod desired;
mod drift;
mod endpoints;
mod fenced;
mod kubelet;
mod listed;
mod log_pages;
mod loopback;
mod names;
mod node;
mod object_watch;
mod objects;
mod outbox;
mod output;
mod placeholders;
mod pod_drift;
mod pod_meter;
mod pod_resources;
mod pod_status;
mod pod_watch;
mod pods;
mod ports;
mod references;
mod reports;
mod requests;
mod resize;
mod revisions;
mod routing;
mod slices;
mod sources;
mod start_gate;
mod unready;
mod volumes;
mod ways;

pub(crate) use pods::{name_of as pod_name, run_of};
pub(crate) use routing::cluster_service_of;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use codeco_actors::mdm::Labels;
use codeco_fabric::parcels::ParcelStore;
use codeco_fabric::process::Member;
use codeco_fabric::supervision::{ChildSpec, Policy, TaskGroup, consumer_child, loop_child, task_child};
use codeco_placement::lead::Lead;
use codeco_protocol::api::{LogPage, LogSelection, PreviousRun};
use codeco_protocol::checkpoint::Reference;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::resources::Resources;
use codeco_protocol::taints::Taint;
use codeco_protocol::token::Token;
use codeco_protocol::tunnel::StreamedCommand;
use codeco_protocol::units::{BootTime, Micros, WallTime};
use codeco_protocol::usage::{Reading, Use};
use codeco_protocol::workload::Workload;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::Client;
use kube::api::{Api, DeleteParams, ListParams, Preconditions};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc, watch};

use crate::kubernetes::call::{CallError, call};
use crate::replica::copies;
use crate::replica::{
    LogsError, ResizeError, RunningReplica, RuntimeEvent, StartError, StopError, Unavailable,
};
use crate::runtime::{EVENT_QUEUE_LEN, Presence, Runtime, TunnelEnds, container_of};
use desired::{DesiredService, DesiredServices};
use kubelet::Kubelet;
use outbox::Outbox;
use pod_watch::{PodRun, State};

pub use kubelet::KubeletSettings;
pub use placeholders::PlaceholderSettings;
pub use pod_status::PodIdentity;
pub use slices::{ChannelSlice, ChannelSlices};
pub use ways::AwaitedWays;

pub use fenced::GuardSettings;
use fenced::{Guard, GuardedReplicas};

/// Maximum number of concurrent write requests. Each uses a connection.
const WRITES_MAX: usize = 16;
/// Time beyond its grace period that a pod may take to disappear.
const DELETION_SLACK: Duration = Duration::from_secs(20);

/// An error in starting the Kubernetes runtime.
#[derive(Debug, thiserror::Error)]
#[error("node {node} of the cluster of {from}: {detail}")]
pub struct KubernetesError {
    node: String,
    from: String,
    detail: String,
}

/// The node's capacity, its usage by foreign pods, and its taints.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NodeCapacity {
    /// Allocatable resources, as reported by the kubelet.
    pub capacity: Resources,
    /// Resources requested by foreign pods.
    pub foreign: Resources,
    /// The node's taints.
    pub taints: Vec<Taint>,
}

/// The runtime that runs replicas as pods.
#[derive(Debug)]
pub struct KubernetesRuntime {
    shared: Arc<Shared>,
    capacity: watch::Receiver<NodeCapacity>,
    /// The actor that takes the guard's events, if there is a guard.
    guard_events: Option<ChildSpec>,
    services: watch::Sender<Option<DesiredServices>>,
    placeholders: watch::Sender<Option<placeholders::Placeholders>>,
    placeholder_settings: Option<PlaceholderSettings>,
    slices: watch::Sender<ChannelSlices>,
    written_slices: watch::Sender<slices::WrittenSlices>,
    awaited_ways: watch::Sender<AwaitedWays>,
}

struct Shared {
    client: Client,
    /// The source of its credentials, for the clients of commands.
    kubeconfig: String,
    node: String,
    kubelet: Kubelet,
    /// The contents of travelling objects. The agent has fetched those of a copy before it starts it.
    parcels: ParcelStore,
    events: Outbox,
    /// The member whose log gets the events about the lead's objects, and whose facts get the node's addresses.
    member: OnceLock<Arc<Member>>,
    /// The warnings about its own pods and their objects that this node has given.
    warnings: Mutex<reports::Warnings>,
    unsynced: Mutex<BTreeMap<reports::Reporter, reports::Unsynced>>,
    state: Mutex<State>,
    /// The node's guard, or the reason why there is none.
    guard: Result<Guard, String>,
    /// A counter that is incremented on each watch event.
    watch_events: watch::Sender<u64>,
    capacity: watch::Sender<NodeCapacity>,
    /// The labels that the Node had last.
    labels: watch::Sender<Labels>,
    write_permits: Semaphore,
    namespaces: create::NamespaceUids,
    /// Deletions and confirmations, each retried until it is done. They outlast a restart of the watch.
    cleanups: TaskGroup,
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shared").field("node", &self.node).finish_non_exhaustive()
    }
}

impl KubernetesRuntime {
    /// Gives `codeco doctor` this runtime's checks.
    pub(crate) fn offer_check(&self, member: &Member) {
        checks::offer(member, &self.shared, self.services.subscribe());
    }

    /// Connects to the API server and adopts the managed pods that already run on the node. Returns the
    /// runtime and its events. `from` is a kubeconfig file, or `in-cluster`. `guard_settings` locates the
    /// guard; without one, the runtime refuses replicas that must run at most once.
    ///
    /// # Errors
    /// [`KubernetesError`].
    pub async fn connect(
        from: &str,
        node: &str,
        guard_settings: Option<GuardSettings>,
        kubelet: KubeletSettings,
        placeholder_settings: Option<PlaceholderSettings>,
        parcels: ParcelStore,
    ) -> Result<(Self, mpsc::Receiver<RuntimeEvent>), KubernetesError> {
        let failed =
            |detail: String| KubernetesError { node: node.to_owned(), from: from.to_owned(), detail };
        let client = codeco_fabric::kubernetes::client(from).await.map_err(failed)?;
        let node_object =
            call(Api::<Node>::all(client.clone()).get(node)).await.map_err(|e| failed(e.to_string()))?;
        let (events, event_queue) = mpsc::channel(EVENT_QUEUE_LEN);
        let (guard, guard_events, guarded) = match Guard::connect(guard_settings).await {
            Ok((guard, events, guarded)) => (Ok(guard), Some(events), guarded),
            Err(reason) => (Err(reason), None, Vec::new()),
        };
        let (capacity_sender, capacity_updates) = watch::channel(NodeCapacity::default());
        let shared = Arc::new(Shared {
            client: client.clone(),
            node: node.to_owned(),
            kubeconfig: from.to_owned(),
            kubelet: Kubelet::new(from, client.clone(), kubelet),
            parcels,
            events: Outbox::new(events),
            member: OnceLock::new(),
            warnings: Mutex::default(),
            unsynced: Mutex::default(),
            state: Mutex::default(),
            guard,
            watch_events: watch::Sender::default(),
            capacity: capacity_sender,
            labels: watch::Sender::default(),
            write_permits: Semaphore::new(WRITES_MAX),
            namespaces: create::NamespaceUids::default(),
            cleanups: TaskGroup::default(),
        });
        shared.state().guarded = GuardedReplicas::of(&guarded);
        let on_this_node = ListParams::default().fields(&format!("spec.nodeName={node}"));
        let running =
            call(Api::<Pod>::all(client).list(&on_this_node)).await.map_err(|e| failed(e.to_string()))?;
        running.items.iter().for_each(|pod| shared.on_pod_applied(pod));
        shared.recover_orphaned_runs(guarded);
        shared.on_node_changed(Some(&node_object));
        let guard_events = guard_events.map(|events| {
            let shared = Arc::clone(&shared);
            consumer_child("guard-events", events, move |event| shared.on_guard_event(event))
        });
        let runtime = Self {
            shared,
            capacity: capacity_updates,
            guard_events,
            services: watch::Sender::default(),
            placeholders: watch::Sender::default(),
            placeholder_settings,
            slices: watch::Sender::default(),
            written_slices: watch::Sender::default(),
            awaited_ways: watch::Sender::default(),
        };
        Ok((runtime, event_queue))
    }

    /// Returns the actors that keep the runtime working.
    #[must_use]
    pub fn children(&self) -> Vec<ChildSpec> {
        let mut children = Vec::from_iter(self.guard_events.clone());
        let shared = Arc::clone(&self.shared);
        children.push(task_child("pods", Policy::default(), move || Arc::clone(&shared).watch_pods()));
        let shared = Arc::clone(&self.shared);
        children.push(loop_child("objects", move || Arc::clone(&shared).restore_objects()));
        let shared = Arc::clone(&self.shared);
        let wanted = self.services.subscribe();
        children.push(loop_child("services", move || desired::maintain(Arc::clone(&shared), wanted.clone())));
        let shared = Arc::clone(&self.shared);
        let wanted = self.services.subscribe();
        children.push(loop_child("drift", move || drift::maintain(Arc::clone(&shared), wanted.clone())));
        let shared = Arc::clone(&self.shared);
        let wanted = self.placeholders.subscribe();
        children.push(loop_child("placeholders", move || {
            placeholders::maintain(Arc::clone(&shared), wanted.clone())
        }));
        let shared = Arc::clone(&self.shared);
        let wanted = self.slices.subscribe();
        let written = self.written_slices.clone();
        children.push(loop_child("slices", move || {
            slices::maintain(shared.client.clone(), shared.node.clone(), wanted.clone(), written.clone())
        }));
        children
    }

    /// Returns the actor that keeps the link to the guard, if the node has one.
    pub(crate) fn guard_link(&self) -> Option<ChildSpec> {
        let shared = Arc::clone(&self.shared);
        let link = move || Arc::clone(&shared).keep_guard_linked();
        self.shared.guard.is_ok().then(|| loop_child("guard", link))
    }

    /// Returns a receiver for the node's capacity.
    #[must_use]
    pub fn watch_capacity(&self) -> watch::Receiver<NodeCapacity> {
        self.capacity.clone()
    }

    /// Sets the objects that this agent maintains for its cluster. A lead that is not ready yet has incomplete
    /// knowledge, and counts as none.
    pub fn follow_lead(&self, lead: Option<&Lead>) {
        let lead = lead.filter(|lead| lead.is_ready());
        self.services.send_if_modified(|current| desired::update(current, lead));
        let wanted = lead.map(|lead| placeholders::wanted_by(lead, self.placeholder_settings.as_ref()));
        self.placeholders.send_if_modified(|current| {
            let has_changed = *current != wanted;
            *current = wanted;
            has_changed
        });
    }

    /// Names the member that records what the API server refuses to the lead, and publishes the node's
    /// addresses.
    pub fn record_events_at(&self, member: Arc<Member>) {
        self.shared.member.get_or_init(|| member);
        self.shared.publish_addresses();
    }

    /// Returns the `EndpointSlice`s that this node is to have.
    #[must_use]
    pub fn wanted_slices(&self) -> &watch::Sender<ChannelSlices> {
        &self.slices
    }

    /// Returns a receiver that is marked when a pod of this node changes.
    pub(crate) fn watch_pod_events(&self) -> watch::Receiver<u64> {
        self.shared.watch_events.subscribe()
    }

    /// Returns the pod of a run, once the API server has reported it.
    #[must_use]
    pub fn pod_of(&self, replica: &ReplicaId, token: Token) -> Option<PodIdentity> {
        let state = self.shared.state();
        state.runs.get(&(replica.clone(), token))?.identity.clone()
    }

    /// Returns the node's address.
    #[must_use]
    pub fn node_address(&self) -> Option<IpAddr> {
        self.shared.state().node_address
    }

    /// Returns the client for the API server.
    #[must_use]
    pub fn client(&self) -> Client {
        self.shared.client.clone()
    }

    /// Returns the reason why the runtime refuses fenced replicas, or `None` if it accepts them.
    #[must_use]
    pub fn unfenced_reason(&self) -> Option<&str> {
        self.shared.guard.as_ref().err().map(String::as_str)
    }

    /// Returns a receiver of `true` while the guard takes no lease, or `None` if the node has no guard.
    pub(crate) fn guard_silence(&self) -> Option<watch::Receiver<bool>> {
        self.shared.guard.as_ref().ok().map(|guard| guard.is_silent.subscribe())
    }

    /// Returns the address of this node's Kepler: that of its pod or, if there is none, the node's own.
    #[must_use]
    pub fn kepler_address(&self) -> Option<IpAddr> {
        let state = self.shared.state();
        state.kepler_pods.values().next().copied().or(state.node_address)
    }

    /// Returns a receiver for the labels of the node.
    #[must_use]
    pub fn watch_labels(&self) -> watch::Receiver<Labels> {
        self.shared.labels.subscribe()
    }
}

impl Shared {
    /// Follows the node and its pods. A watch begins with a full listing, so a restart misses nothing.
    async fn watch_pods(self: Arc<Self>) -> Result<(), String> {
        tokio::select! {
            () = pod_watch::follow(Arc::clone(&self)) => Ok(()),
            () = self.explain_stuck_pods() => Ok(()),
            never = self.events.deliver() => match never {},
            panic = self.cleanups.failure() => Err(panic),
        }
    }

    /// Sends a write request, subject to the concurrency limit.
    async fn write<T>(&self, request: impl Future<Output = Result<T, kube::Error>>) -> Result<T, CallError> {
        let _permit = self.write_permits.acquire().await;
        call(request).await
    }

    fn pods(&self, workload: &Workload) -> Api<Pod> {
        Api::namespaced(self.client.clone(), workload.spec.namespace.as_str())
    }

    /// Deletes a pod, unless its name now belongs to another pod. `grace` replaces its own grace period.
    async fn delete(
        &self,
        namespace: &str,
        pod: &str,
        uid: Option<String>,
        grace: Option<Micros>,
    ) -> Result<(), CallError> {
        let preconditions = uid.map(|uid| Preconditions { uid: Some(uid), resource_version: None });
        // Zero would remove the pod before its containers have ended.
        let grace_period_seconds =
            grace.map(|grace| grace.to_duration().as_secs().max(1).try_into().unwrap_or(u32::MAX));
        let parameters = DeleteParams { preconditions, grace_period_seconds, ..DeleteParams::default() };
        let pods: Api<Pod> = Api::namespaced(self.client.clone(), namespace);
        self.write(pods.delete(pod, &parameters)).await.map(drop)
    }
}

#[async_trait]
impl Runtime for KubernetesRuntime {
    /// The kubelet polls containers once a second (`genericPlegRelistPeriod` in pkg/kubelet/kubelet.go), and
    /// reports changes later still.
    fn default_min_ready(&self) -> Micros {
        Micros::from_secs(3)
    }

    fn exec_prefix(&self, replica: &RunningReplica) -> Result<Vec<std::ffi::OsString>, String> {
        let (namespace, pod) = (&replica.workload.spec.namespace, pods::name_of(&replica.workload));
        Err(format!(
            "it is a pod: use a newer `codeco` and hub, or `kubectl exec -n {namespace} {pod} -- COMMAND` on its cluster"
        ))
    }

    async fn run_command(
        &self,
        copy: &RunningReplica,
        command: &StreamedCommand,
        ends: TunnelEnds,
    ) -> Result<u8, String> {
        let container = container_of(copy, command.container.as_deref())?;
        let pod =
            self.pod_of(&copy.workload.replica, copy.workload.token).ok_or("its pod does not exist yet")?;
        let place = command::Place {
            namespace: copy.workload.spec.namespace.as_str(),
            pod: &pod.name,
            container: &container,
        };
        command::run(&self.shared.kubeconfig, &place, command, ends).await
    }

    async fn carry_to_loopback(
        &self,
        copy: &RunningReplica,
        port: u16,
        ends: TunnelEnds,
    ) -> Option<Result<(), String>> {
        // The loopback of a pod in the host's network is the node's, and has the ports of other programs.
        let pod =
            self.pod_of(&copy.workload.replica, copy.workload.token).filter(|pod| !pod.is_in_host_network)?;
        let namespace = copy.workload.spec.namespace.as_str();
        Some(loopback::carry(&self.shared.kubeconfig, namespace, &pod.name, port, ends).await)
    }

    async fn await_channels(&self, workload: &Workload) {
        self.await_ways(workload).await;
    }

    async fn start(&self, workload: Workload) -> Result<(), StartError> {
        let (replica, token) = (workload.replica.clone(), workload.token);
        {
            let mut state = self.shared.state();
            // `late` lists stopped runs whose pod is deleted if it still appears. This run is wanted again,
            // so it leaves the list.
            state.late.retain(|late| *late != (replica.clone(), token));
            state.checkpoints.remove(&replica);
            let fresh = || PodRun::new(workload.clone(), pods::name_of(&workload));
            for (_, other) in copies::of(&state.runs, &replica).filter(|(known, _)| *known != token) {
                copies::check_beside(&workload, &other.replica.workload)?;
            }
            if state.runs.entry((replica, token)).or_insert_with(fresh).pod_confirmed {
                return Ok(());
            }
        }
        self.shared.create_pod(&workload).await
    }

    async fn stop(&self, replica: &ReplicaId, token: Token) -> Result<(), StopError> {
        self.await_rerouting(replica, token).await;
        self.stop_within(replica, token, Micros(u64::MAX)).await
    }

    async fn resize(&self, replica: &ReplicaId, token: Token, promise: Use) -> Result<(), ResizeError> {
        self.shared.resize(replica, token, promise).await
    }

    async fn readings(&self) -> Result<Vec<(ReplicaId, Token, Reading)>, String> {
        self.shared.readings().await
    }

    /// The kubelet weighs pods by their requests, and it and the kernel end those first that exceed them
    /// (`GetContainerOOMScoreAdjust` in pkg/kubelet/qos/policy.go). Only growth has to be seen here.
    fn protects(&self) -> bool {
        self.shared.can_measure()
    }

    async fn stop_within(
        &self,
        replica: &ReplicaId,
        token: Token,
        grace_max: Micros,
    ) -> Result<(), StopError> {
        let mut watch_events = self.shared.watch_events.subscribe();
        let found = {
            let mut state = self.shared.state();
            let copy = copies::to_stop(
                copies::of(&state.runs, replica).map(|(_, run)| &run.replica.workload),
                token,
            )?;
            copy.and_then(|copy| state.runs.get_mut(&copy)).map(|run| {
                run.stopping = true;
                (run.replica.workload.clone(), run.pod.clone(), run.uid.clone(), run.pod_confirmed)
            })
        };
        let Some((workload, pod, uid, was_confirmed)) = found else {
            return self.shared.unregister(replica, token).await;
        };
        let grace = Some(grace_max).filter(|grace| *grace < workload.spec.stop_grace);
        match self.shared.delete(workload.spec.namespace.as_str(), &pod, uid, grace).await {
            Ok(()) => {}
            // The pod is already gone, so the watch may send no further event.
            Err(error) if error.is_missing() => {
                self.shared.unregister(replica, token).await?;
                self.shared.state().runs.remove(&copies::id_of(&workload));
                // An unanswered create request may still take effect later.
                if !was_confirmed {
                    self.shared.expect_late_pod(replica, workload.token);
                }
                return Ok(());
            }
            Err(error) => return Err(Unavailable::new(error.to_string()).into()),
        }
        let time_limit = workload.spec.stop_grace.to_duration() + DELETION_SLACK;
        // Resolves once the watch has removed the run. If the watch has ended, only the timeout is left.
        let gone = async {
            loop {
                if !self.shared.state().runs.contains_key(&copies::id_of(&workload)) {
                    return;
                }
                if watch_events.changed().await.is_err() {
                    return std::future::pending().await;
                }
            }
        };
        tokio::time::timeout(time_limit, gone)
            .await
            .map_err(|_| StopError::NotProven { replica: replica.clone(), waited: time_limit.into() })?;
        self.shared.unregister(replica, token).await
    }

    async fn checkpoint(&self, replica: &ReplicaId, token: Token) -> Result<Option<Reference>, String> {
        let saved =
            self.shared.state().checkpoints.get(replica).filter(|(known, _)| *known == token).cloned();
        let Some((_, (container, message))) = saved else { return Ok(None) };
        let read = output::reference_in(&message).map(Some);
        read.map_err(|error| format!("termination message of container {container}: {error}"))
    }

    async fn list(&self) -> Result<Vec<RunningReplica>, Unavailable> {
        Ok(self.shared.state().runs.values().map(|run| run.replica.clone()).collect())
    }

    fn created_at(&self, replica: &ReplicaId) -> Option<WallTime> {
        self.shared.state().newest_run(replica)?.created_at
    }

    fn log_id(&self, replica: &ReplicaId) -> u64 {
        let state = self.shared.state();
        let uid = state.newest_run(replica).and_then(|run| run.uid.as_ref());
        uid.map_or(0, |uid| crc32fast::hash(uid.as_bytes()).into())
    }

    async fn logs(
        &self,
        replica: &ReplicaId,
        container: &str,
        tail_bytes: usize,
    ) -> Result<Vec<u8>, LogsError> {
        let missing = || LogsError::NotFound { replica: replica.clone(), container: container.to_owned() };
        let run = self
            .shared
            .state()
            .newest_run(replica)
            .map(|run| (run.replica.workload.clone(), run.pod.clone()));
        let (workload, pod) = run.ok_or_else(missing)?;
        output::log_tail(&self.shared.pods(&workload), &pod, container, tail_bytes).await.map_err(|error| {
            if error.is_missing() {
                return missing();
            }
            if let Some(reason) = output::wait_in(&error) {
                return LogsError::NotStarted { reason: reason.to_owned() };
            }
            let source = std::io::Error::other(error.to_string());
            LogsError::Read { replica: replica.clone(), container: container.to_owned(), source }
        })
    }

    async fn log_page(
        &self,
        replica: &ReplicaId,
        selection: LogSelection,
        _: Presence,
    ) -> Result<LogPage, LogsError> {
        let container = selection.container.clone().unwrap_or_default();
        let missing = || LogsError::NotFound { replica: replica.clone(), container: container.clone() };
        let run = self
            .shared
            .state()
            .newest_run(replica)
            .map(|run| (run.replica.workload.clone(), run.pod.clone()));
        let (workload, pod) = run.ok_or_else(missing)?;
        let now = codeco_fabric::clock::wall_now();
        let read =
            log_pages::page(&self.shared.pods(&workload), &pod, self.log_id(replica), &selection, now).await;
        let page = match read {
            Ok(page) => {
                LogPage { previous: selection.previous.then_some(PreviousRun { same_copy: true }), ..page }
            }
            Err(error) if error.is_missing() => return Err(missing()),
            Err(error) if output::wait_in(&error).is_some() || output::lacks_previous(&error) => {
                LogPage { next: selection.after.unwrap_or_default(), at: now, ..LogPage::default() }
            }
            Err(error) => {
                let source = std::io::Error::other(error.to_string());
                return Err(LogsError::Read { replica: replica.clone(), container, source });
            }
        };
        Ok(LogPage { container, ..page })
    }

    async fn extend_lease(&self, until: BootTime) -> Result<(), Unavailable> {
        match &self.shared.guard {
            Ok(guard) => guard.extend_lease(until).await,
            // Without a guard, no replica here needs a lease.
            Err(_) => Ok(()),
        }
    }
}
