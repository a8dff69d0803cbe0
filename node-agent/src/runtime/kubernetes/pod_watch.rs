//! Watches this node and its pods on the API server, and turns changes into runtime events. A run is one copy
//! of a replica under one fencing token, and a managed pod is the pod of a run. A relist is the full listing
//! with which a watch starts or restarts.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use codeco_fabric::clock::boot_now;
use codeco_fabric::kubernetes::{IN_CLUSTER, WatchBackoff};
use codeco_placement::pods::NodeSpec;
use codeco_protocol::extension::Extensions;
use codeco_protocol::gossip::{FactKey, NodeAddresses};
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::resources::Resources;
use codeco_protocol::taints::{Taint, TaintEffect, Toleration, untolerated};
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Micros, WallTime};
use codeco_protocol::workload::{RestartPolicy, Workload};
use futures::StreamExt as _;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::ResourceExt as _;
use kube::api::Api;
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{self, Event, watcher};
use parking_lot::MutexGuard;

use super::fenced::{GuardedReplicas, guarded_pod_name, is_fenced};
use super::pod_meter::PodMeter;
use super::{Shared, node, pod_resources, pod_status, pods, requests};
use crate::kubernetes::binding::VolumeBinding;
use crate::kubernetes::read;
use crate::replica::copies::{self, CopyId};
use crate::replica::{REPLICA_COUNT_MAX, ReplicaPhase, RunningReplica, RuntimeEvent, RuntimeEventKind};

/// Maximum back-off for re-establishing a watch. The agents of all nodes retry at the same time.
const WATCH_BACKOFF_MAX: Duration = Duration::from_secs(8);
/// Delay before retrying the deletion of a pod, or the confirmation that its processes are gone.
const CLEANUP_RETRY: Duration = Duration::from_secs(2);
/// Maximum number of remembered runs whose pod may still be created after they were stopped.
const LATE_MAX: usize = 1_024;

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) runs: BTreeMap<CopyId, PodRun>,
    /// Resource usage that the ledger has not reserved, by pod uid: all of a foreign pod, and any amount that
    /// a managed pod holds beyond its promise.
    foreign: BTreeMap<String, Resources>,
    /// During a relist: the previously known pods that have not been listed yet. Those remaining at the end
    /// are gone.
    missing: Option<BTreeSet<String>>,
    taints: Vec<Taint>,
    capacity: Resources,
    /// The node's name and labels, against which volumes are matched.
    pub(super) node: NodeSpec,
    pub(super) node_address: Option<IpAddr>,
    pub(super) has_sleep_hooks: bool,
    /// All addresses of the node and its pods, for ALTO.
    addresses: Option<NodeAddresses>,
    pub(super) kubelet_address: Option<SocketAddr>,
    /// Addresses of Kepler's pods on this node, by pod uid.
    pub(super) kepler_pods: BTreeMap<String, IpAddr>,
    /// Names of the placeholders on this node, by pod uid.
    pub(super) placeholders: BTreeMap<String, String>,
    /// State of the fenced replicas.
    pub(super) guarded: GuardedReplicas,
    /// Runs that were stopped while the creation of their pod was uncertain. The pod may still appear.
    pub(super) late: VecDeque<(ReplicaId, Token)>,
    /// Checkpoints that runs have left for their next copies: the run's token, the container's name and its
    /// termination message.
    pub(super) checkpoints: BTreeMap<ReplicaId, (Token, (String, String))>,
}

#[derive(Debug)]
pub(super) struct PodRun {
    pub(super) replica: RunningReplica,
    pub(super) pod: String,
    /// Uid of the pod, once it is known.
    pub(super) uid: Option<String>,
    /// The pod as channels know it.
    pub(super) identity: Option<pod_status::PodIdentity>,
    /// True if the API server has confirmed that the pod exists. A stop must also search for a pod whose
    /// creation was not confirmed.
    pub(super) pod_confirmed: bool,
    /// True if a request to create the pod had no definite answer.
    pub(super) may_have_pod: bool,
    pub(super) volumes: VolumeBinding,
    /// The last reported reason for waiting that is not in the pod's status.
    pub(super) explanation: Option<String>,
    /// The time at which the pod's events were last read.
    pub(super) events_read_at: Option<BootTime>,
    pub(super) stopping: bool,
    /// The resources that the kubelet holds for the pod, once the watch has seen it.
    held: Option<Resources>,
    /// False while the pod surely has the requests of the run's promise.
    pub(super) may_be_resized: bool,
    pub(super) meter: PodMeter,
    tolerations: Vec<Toleration>,
    /// True if the agent was notified that another party is evicting the pod.
    leaving: bool,
    /// True once the pod has ended and the agent itself is to delete it, for another try.
    pub(super) is_retried: bool,
    /// The creation of a pod that an earlier agent has made, by the API server's clock.
    pub(super) created_at: Option<WallTime>,
    /// The reason why the kubelet has rejected the pod.
    rejected: Option<String>,
    /// The last reported reason why the pod is not ready.
    unready_reason: Option<String>,
    /// The patch by which the pod is being restored after an edit.
    pub(super) repair: Option<serde_json::Value>,
}

impl State {
    /// Returns the run of this workload, and not another run of its replica.
    pub(super) fn run_mut(&mut self, workload: &Workload) -> Option<&mut PodRun> {
        self.runs.get_mut(&copies::id_of(workload))
    }

    /// Returns the run whose log is the replica's. During an update, that of the new version tells why it is not ready.
    pub(super) fn newest_run(&self, replica: &ReplicaId) -> Option<&PodRun> {
        copies::of(&self.runs, replica).map(|(_, run)| run).last()
    }

    /// Counts as foreign whatever the pod of a replica's run holds beyond the run's present promise.
    pub(super) fn count_excess(&mut self, copy: &CopyId) {
        let Some(run) = self.runs.get(copy) else { return };
        // A pod that is gone has no entry, though its run may still wait for the guard.
        let entry = run.uid.as_ref().and_then(|uid| self.foreign.get_mut(uid));
        if let Some((entry, held)) = entry.zip(run.held.as_ref()) {
            *entry = held.minus(&run.replica.workload.spec.resources);
        }
    }

    /// Saves a pod's termination message, which disappears when the pod is deleted.
    fn save_checkpoint(&mut self, workload: &Workload, pod: &Pod) {
        let (replica, token) = (&workload.replica, workload.token);
        let is_superseded = self.checkpoints.get(replica).is_some_and(|(known, _)| *known > token);
        if let Some(message) =
            pod_status::checkpoint_message(pod).filter(|_| is_fenced(workload) && !is_superseded)
        {
            if self.checkpoints.len() >= REPLICA_COUNT_MAX {
                self.checkpoints.pop_first();
            }
            self.checkpoints.insert(replica.clone(), (token, message));
        }
    }
}

impl PodRun {
    pub(super) fn new(workload: Workload, pod: String) -> Self {
        let (phase, started_at) = (ReplicaPhase::Starting, boot_now());
        let tolerations = pods::tolerations(&workload);
        let replica = RunningReplica { workload, phase, pid: None, started_at, restarts: 0 };
        Self {
            replica,
            pod,
            uid: None,
            identity: None,
            pod_confirmed: false,
            may_have_pod: false,
            volumes: VolumeBinding::default(),
            explanation: None,
            events_read_at: None,
            stopping: false,
            held: None,
            may_be_resized: false,
            meter: PodMeter::default(),
            tolerations,
            leaving: false,
            is_retried: false,
            created_at: None,
            rejected: None,
            unready_reason: None,
            repair: None,
        }
    }

    /// Returns `true` if the pod is not ready and its status gives no reason.
    pub(super) fn is_silently_starting(&self) -> bool {
        let is_wanted = self.pod_confirmed && !self.stopping && !self.leaving;
        is_wanted && self.replica.phase == ReplicaPhase::Starting && self.unready_reason.is_none()
    }

    /// Returns `true` for a job that has finished or failed, and gets no further pod.
    fn is_over(&self) -> bool {
        let spec = &self.replica.workload.spec;
        match self.replica.phase {
            _ if self.rejected.is_some() || !spec.is_job() => false,
            ReplicaPhase::Finished => true,
            ReplicaPhase::Failed { .. } => spec.ends_run_on_failure(),
            _ => false,
        }
    }

    /// Returns the taint that evicts this run, or that prevents recreating a pod which another party has
    /// deleted.
    fn evicting_taint<'a>(&self, taints: &'a [Taint]) -> Option<&'a Taint> {
        // Of the taints that the run does not tolerate, those with `NoExecute` evict it. The others only
        // block a new pod.
        let (evicting, blocking): (Vec<&Taint>, Vec<&Taint>) = taints
            .iter()
            .filter(|taint| untolerated(std::slice::from_ref(*taint), &self.tolerations).is_some())
            .partition(|taint| taint.effect == TaintEffect::NoExecute);
        let is_terminating = self.replica.phase == ReplicaPhase::Stopping;
        evicting.first().or_else(|| blocking.first().filter(|_| is_terminating)).copied()
    }
}

/// Watches the node and its pods.
pub(super) async fn follow(shared: Arc<Shared>) {
    let pod_filter = watcher::Config::default().fields(&format!("spec.nodeName={}", shared.node));
    let pods = watcher(Api::<Pod>::all(shared.client.clone()), pod_filter)
        .backoff(WatchBackoff::within(WATCH_BACKOFF_MAX));
    let node_filter = watcher::Config::default().fields(&format!("metadata.name={}", shared.node));
    let nodes = watcher(Api::<Node>::all(shared.client.clone()), node_filter)
        .backoff(WatchBackoff::within(WATCH_BACKOFF_MAX));
    let (mut pods, mut nodes) = (std::pin::pin!(pods), std::pin::pin!(nodes));
    let (mut has_warned, mut is_node_listed) = (false, true);
    loop {
        let failed = tokio::select! {
            event = pods.next() => match event {
                Some(Ok(event)) => {
                    // The watcher sends `Init` before every try to list, also during an outage.
                    has_warned &= matches!(event, Event::Init);
                    shared.on_pod_event(event);
                    None
                }
                Some(Err(error)) => Some(error),
                None => return,
            },
            event = nodes.next() => match event {
                // A relist starts. If it ends without the node, the node was deleted meanwhile.
                Some(Ok(Event::Init)) => {
                    is_node_listed = false;
                    None
                }
                Some(Ok(Event::InitApply(node) | Event::Apply(node))) => {
                    is_node_listed = true;
                    shared.on_node_changed(Some(&node));
                    None
                }
                Some(Ok(Event::InitDone)) if is_node_listed => None,
                Some(Ok(Event::InitDone | Event::Delete(_))) => {
                    shared.on_node_changed(None);
                    None
                }
                Some(Err(error)) => Some(error),
                None => return,
            },
        };
        if let Some(error) = failed
            && !std::mem::replace(&mut has_warned, true)
        {
            let error = codeco_fabric::kubernetes::with_causes(&error);
            tracing::warn!(error, "node and pods cannot be watched; trying again, pods keep running");
        }
    }
}

impl Shared {
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn on_pod_event(self: &Arc<Self>, event: Event<Pod>) {
        match event {
            Event::Init => {
                let mut state = self.state();
                let managed = state.runs.values().filter_map(|run| run.uid.clone());
                state.missing = Some(managed.chain(state.foreign.keys().cloned()).collect());
                return;
            }
            Event::InitApply(pod) => {
                if let Some(missing) = &mut self.state().missing {
                    missing.remove(&pod.uid().unwrap_or_default());
                }
                self.on_pod_applied(&pod);
                self.restore_pod(&pod);
                return;
            }
            Event::InitDone => {
                let gone = self.state().missing.take().unwrap_or_default();
                gone.iter().for_each(|uid| self.on_pod_deleted(uid));
            }
            Event::Apply(pod) => {
                self.on_pod_applied(&pod);
                self.restore_pod(&pod);
            }
            Event::Delete(pod) => {
                if let Some(workload) = pods::workload_of(&pod) {
                    self.state().save_checkpoint(&workload, &pod);
                }
                self.on_pod_deleted(&pod.uid().unwrap_or_default());
            }
        }
        self.publish_capacity();
        self.watch_events.send_modify(|count| *count += 1);
    }

    /// Handles the creation, update or deletion of the node.
    pub(super) fn on_node_changed(&self, node_object: Option<&Node>) {
        {
            let mut state = self.state();
            state.node = node_object.map_or_default(read::node);
            state.node_address = node_object.and_then(node::address_of);
            state.has_sleep_hooks = node_object.is_some_and(super::ways::has_sleep_hooks);
            state.addresses = node_object.map(node::addresses_of);
            state.kubelet_address = node_object.and_then(node::kubelet_of);
            state.capacity = node_object.map_or_default(node::capacity_of);
            state.taints = node_object.map_or_else(node::deleted_node_taints, node::taints_of);
        }
        // A deleted Node keeps its labels, because its taint already decides on its replicas.
        if let Some(labels) = node_object.map(kube::ResourceExt::labels) {
            self.labels.send_if_modified(|known| std::mem::replace(known, labels.clone()) != *labels);
        }
        self.publish_capacity();
        self.publish_addresses();
        self.emit_leaving();
    }

    /// Publishes the node's addresses, once the runtime knows its member.
    pub(super) fn publish_addresses(&self) {
        let Some(member) = self.member.get() else { return };
        let fields = self.state().addresses.as_ref().map_or_default(Extensions::of);
        member.shared_state.publish(|facts| {
            facts.set_fields(&FactKey::Host, fields);
        });
    }

    /// Returns a taint that prevents `workload` from starting on this node.
    pub(super) fn taint_against(&self, workload: &Workload) -> Option<Taint> {
        let tolerations = pods::tolerations(workload);
        untolerated(&self.state().taints, &tolerations).cloned()
    }

    /// Returns the image of this agent's own pod. A pod's host name is its name.
    fn agent_image_in(&self, pod: &Pod) -> Option<String> {
        let is_own = self.kubeconfig == IN_CLUSTER
            && pod.metadata.namespace.as_deref() == Some(self.client.default_namespace())
            && std::env::var("HOSTNAME").is_ok_and(|name| name == pod.name_any());
        if !is_own {
            return None;
        }
        pod.spec.as_ref()?.containers.iter().find(|container| container.name == "agent")?.image.clone()
    }

    /// Handles the creation or update of a pod.
    pub(super) fn on_pod_applied(self: &Arc<Self>, pod: &Pod) {
        let uid = pod.uid().unwrap_or_default();
        let mut state = self.state();
        if self.is_placeholder(pod) {
            state.placeholders.insert(uid.clone(), pod.name_any());
            // The empty entry lets a relist notice the pod's end.
            state.foreign.insert(uid, Resources::default());
            return;
        }
        let Some(workload) = pods::workload_of(pod) else {
            match pod_status::kepler_address(pod) {
                Some(address) => state.kepler_pods.insert(uid.clone(), address),
                None => state.kepler_pods.remove(&uid),
            };
            if let Some(image) = self.agent_image_in(pod) {
                state.guarded.agent_image = Some(image);
            }
            state.foreign.insert(uid, pod_resources::foreign_usage_of(pod));
            return;
        };
        // Admission controllers may have added resources beyond the reservation.
        let held = requests::held_by(pod);
        let promised = state.run_mut(&workload).map_or(&workload, |run| &run.replica.workload);
        let excess = held.minus(&promised.spec.resources);
        state.foreign.insert(uid.clone(), excess);
        let (mut phase, restarts) = pod_status::phase_of(pod);
        if is_fenced(&workload) {
            phase = state.fenced_phase(&workload, pod, phase);
            state.save_checkpoint(&workload, pod);
        } else if phase != ReplicaPhase::Stopping && pod_status::container_to_retry(pod, &workload).is_some()
        {
            phase = ReplicaPhase::BackingOff;
        }
        if let ReplicaPhase::Failed { message } = &mut phase
            && let Some(cause) = pod_status::failure_of(pod, &workload)
        {
            *message = cause;
        }
        let (replica, token) = (workload.replica.clone(), workload.token);
        if state.late.contains(&(replica.clone(), token)) {
            drop(state);
            tracing::warn!(%replica, pod = pod.name_any(), "the pod of a run appeared after its end: deleting it");
            self.delete_in_background(pod, None);
            return;
        }
        let mut others = copies::of(&state.runs, &replica).filter(|(other, _)| *other != token);
        let rival = others
            .find(|(_, run)| copies::check_beside(&workload, &run.replica.workload).is_err())
            .map(|(rival, _)| rival);
        drop(others);
        if rival > Some(token) {
            // The pod belongs to an earlier run, which is being stopped.
            return;
        }
        let fresh = || {
            let mut run = PodRun::new(workload.clone(), pod.name_any());
            run.replica.restarts = restarts;
            let created = pod.metadata.creation_timestamp.as_ref();
            run.created_at = created.and_then(|time| time.0.as_millisecond().try_into().ok()).map(WallTime);
            // An earlier agent may have resized the pod, and each resize raises its generation.
            run.may_be_resized = pod.metadata.generation.is_some_and(|generation| generation > 1);
            run
        };
        if let Some(earlier) = rival {
            state.runs.remove(&(replica.clone(), earlier));
        }
        let run = state.runs.entry((replica.clone(), token)).or_insert_with(fresh);
        (run.uid, run.pod_confirmed) = (Some(uid), true);
        run.held = Some(held);
        run.meter.follow(pod);
        // Deleting the pod of a run that is over changes nothing about its result.
        if phase == ReplicaPhase::Stopping && run.is_over() {
            return;
        }
        run.identity = pod_status::identity_of(pod, &run.replica.workload).or(run.identity.take());
        let (previous_phase, has_restarted) = (run.replica.phase.clone(), restarts > run.replica.restarts);
        (run.replica.phase, run.replica.restarts) = (phase.clone(), restarts);
        // The kubelet has rejected the pod. It is deleted once, and `remove_run` then reports the rejection.
        if let Some(why) = pod_status::rejection_of(pod).filter(|_| !run.stopping) {
            let is_new = run.rejected.replace(why).is_none();
            drop(state);
            if is_new {
                self.delete_in_background(pod, Some((replica, token)));
            }
            return;
        }
        // The phase events below supersede an earlier `Leaving` event, so it must be sent again after them.
        let was_leaving = phase != previous_phase && std::mem::take(&mut run.leaving);
        // Explain why a pod is not ready only while it is expected to become ready.
        let should_become_ready = matches!(phase, ReplicaPhase::Starting | ReplicaPhase::BackingOff)
            && !run.stopping
            && !run.leaving;
        // Exits are left out where `schedule_restart` reports them.
        let is_restarted_by_agent = pods::is_restarted_by_agent(pod, &workload);
        let unready_reason =
            super::unready::reason(pod, !is_restarted_by_agent).filter(|_| should_become_ready);
        let is_new_reason =
            std::mem::replace(&mut run.unready_reason, unready_reason.clone()) != unready_reason;
        let is_due_for_replacement = phase == ReplicaPhase::BackingOff
            && !run.is_retried
            && pod_status::container_to_retry(pod, &workload).is_some();
        // The restarted container may have changed its state since the checkpoint that it left.
        if has_restarted && pod_status::checkpoint_message(pod).is_none() {
            state.checkpoints.remove(&replica);
        }
        drop(state);
        // A container without a readiness probe can be ready again before any status has shown its exit.
        let has_unseen_exit = has_restarted && [&previous_phase, &phase] == [&ReplicaPhase::Running; 2];
        let unseen_exit = has_unseen_exit.then(|| super::unready::last_exit(pod)).flatten();
        if let Some(message) = unready_reason.filter(|_| is_new_reason).or(unseen_exit) {
            self.emit(&replica, token, RuntimeEventKind::Unready { message });
        }
        if phase != previous_phase
            && matches!(phase, ReplicaPhase::Failed { .. })
            && let Some((container, exit)) = pod_status::container_to_restart(pod, RestartPolicy::OnFailure)
        {
            self.emit(&replica, token, RuntimeEventKind::Exited { container, exit });
        }
        if is_due_for_replacement {
            self.schedule_restart(&workload, pod);
        } else {
            self.emit_phase_change(&workload, &previous_phase, &phase, has_restarted);
        }
        if was_leaving || phase == ReplicaPhase::Stopping {
            self.emit_leaving();
        }
    }

    fn emit_phase_change(
        &self,
        workload: &Workload,
        previous_phase: &ReplicaPhase,
        phase: &ReplicaPhase,
        has_restarted: bool,
    ) {
        let container = || workload.spec.containers.first().map_or_default(|c| c.name.clone());
        let emit = |kind| self.emit(&workload.replica, workload.token, kind);
        if has_restarted {
            emit(RuntimeEventKind::Restarting { container: container(), delay: Micros(0) });
        }
        // An unchanged phase needs no event, unless a container has restarted between two status updates of
        // the kubelet and is running again.
        if phase == previous_phase && !(has_restarted && *phase == ReplicaPhase::Running) {
            return;
        }
        match phase {
            ReplicaPhase::Running => emit(RuntimeEventKind::Ready),
            ReplicaPhase::Finished => emit(RuntimeEventKind::Finished),
            ReplicaPhase::Failed { message } => {
                emit(RuntimeEventKind::Failed { message: message.clone() });
            }
            // The replica is no longer ready.
            _ if *previous_phase == ReplicaPhase::Running => {
                emit(RuntimeEventKind::Started { container: container(), pid: None });
            }
            _ => {}
        }
    }

    /// Emits `Leaving` for replicas that are being evicted and cannot return to this node, so that the next
    /// copy starts early. Also reports replicas that can stay after all.
    fn emit_leaving(&self) {
        let mut events = Vec::new();
        {
            let State { runs, taints, .. } = &mut *self.state();
            for ((replica, _), run) in
                runs.iter_mut().filter(|(_, run)| !run.stopping && run.rejected.is_none())
            {
                let taint = run.evicting_taint(taints);
                // Skips a run whose `leaving` flag does not change.
                if std::mem::replace(&mut run.leaving, taint.is_some()) == taint.is_some() {
                    continue;
                }
                let kind = match taint {
                    Some(taint) => {
                        RuntimeEventKind::Leaving { message: format!("its node has the taint {taint}") }
                    }
                    None if run.replica.phase == ReplicaPhase::Running => RuntimeEventKind::Ready,
                    None => RuntimeEventKind::Started { container: String::new(), pid: None },
                };
                events.push((replica.clone(), run.replica.workload.token, kind));
            }
        }
        events.into_iter().for_each(|(replica, token, kind)| self.emit(&replica, token, kind));
    }

    /// Handles a deleted pod. Its containers are gone too, unless the deletion was forced or the node was
    /// deleted: the API server then forgets a pod that the kubelet has not stopped yet. For a fenced replica,
    /// the guard must therefore confirm that nothing is left.
    fn on_pod_deleted(self: &Arc<Self>, uid: &str) {
        let mut state = self.state();
        state.foreign.remove(uid);
        state.kepler_pods.remove(uid);
        state.placeholders.remove(uid);
        let run = state.runs.iter_mut().find(|(_, run)| run.uid.as_deref() == Some(uid));
        let Some(((replica, _), run)) = run else { return };
        if !is_fenced(&run.replica.workload) {
            let replica = replica.clone();
            drop(state);
            return self.remove_run(&replica, uid);
        }
        let (replica, token) = (replica.clone(), run.replica.workload.token);
        drop(state);
        self.remove_run_when_confirmed(replica, token, uid.to_owned());
    }

    fn remove_run_when_confirmed(self: &Arc<Self>, replica: ReplicaId, token: Token, uid: String) {
        let shared = Arc::clone(self);
        self.cleanups.spawn(async move {
            while let Err(error) = shared.confirm_stopped(&replica, token).await {
                tracing::warn!(%replica, %error, "its pod is gone, and whether anything of it still runs is unknown; asking again");
                tokio::time::sleep(CLEANUP_RETRY).await;
            }
            shared.remove_run(&replica, &uid);
            shared.publish_capacity();
            shared.watch_events.send_modify(|count| *count += 1);
        });
    }

    /// Cleans up runs that the guard knows but the API server does not. Their pods were deleted while no
    /// agent was running.
    pub(super) fn recover_orphaned_runs(self: &Arc<Self>, guarded: Vec<RunningReplica>) {
        for mut orphan in guarded.into_iter().filter(|run| !run.phase.is_ended()) {
            let (replica, token) = (orphan.workload.replica.clone(), orphan.workload.token);
            // A placeholder for the pod's uid, which is no longer known.
            let uid = format!("{replica}/{token}");
            let mut state = self.state();
            if state.newest_run(&replica).is_some() {
                continue;
            }
            let mut run = PodRun::new(orphan.workload.clone(), guarded_pod_name(&orphan.workload));
            orphan.phase = ReplicaPhase::Stopping;
            (run.replica, run.uid, run.pod_confirmed) = (orphan, Some(uid.clone()), true);
            state.runs.insert((replica.clone(), token), run);
            drop(state);
            self.remove_run_when_confirmed(replica, token, uid);
        }
    }

    /// Removes a run of which nothing is left, and emits the matching event.
    fn remove_run(&self, replica: &ReplicaId, uid: &str) {
        let mut state = self.state();
        let found = copies::of(&state.runs, replica).find(|(_, run)| run.uid.as_deref() == Some(uid));
        let copy = found.map(|(token, _)| (replica.clone(), token));
        let Some(mut run) = copy.and_then(|copy| state.runs.remove(&copy)) else { return };
        if run.is_over() {
            return;
        }
        let last_phase = std::mem::replace(&mut run.replica.phase, ReplicaPhase::Stopping);
        let eviction = run
            .evicting_taint(&state.taints)
            .map(|taint| format!("its pod {} was evicted, and its node has the taint {taint}", run.pod));
        drop(state);
        // The caller of `stop` reports a requested stop.
        if run.stopping {
            return;
        }
        let kind = match run.rejected.or(eviction) {
            Some(message) => RuntimeEventKind::Rejected { message },
            None if run.is_retried || last_phase == ReplicaPhase::BackingOff => RuntimeEventKind::Lost {
                message: format!("its pod {} has ended; there will be another one", run.pod),
            },
            None => {
                RuntimeEventKind::Lost { message: format!("another party has deleted its pod {}", run.pod) }
            }
        };
        self.emit(replica, run.replica.workload.token, kind);
    }

    /// Remembers a run that was stopped while the creation of its pod was uncertain. The API server may still
    /// create the pod.
    pub(super) fn expect_late_pod(&self, replica: &ReplicaId, token: Token) {
        let mut state = self.state();
        if state.late.len() >= LATE_MAX {
            state.late.pop_front();
        }
        state.late.push_back((replica.clone(), token));
    }

    /// Deletes a pod that is not running or must not run. Retries until that succeeds or `run` is gone.
    fn delete_in_background(self: &Arc<Self>, pod: &Pod, run: Option<(ReplicaId, Token)>) {
        let (shared, name, uid) = (Arc::clone(self), pod.name_any(), pod.uid());
        let namespace = pod.namespace().unwrap_or_default();
        self.cleanups.spawn(async move {
            loop {
                let should_retry = run.as_ref().is_none_or(|copy| shared.state().runs.contains_key(copy));
                // A refusal means that the pod is gone, or that another pod has its name.
                match shared.delete(&namespace, &name, uid.clone(), None).await {
                    Err(error) if should_retry && !error.is_refusal() => {
                        tokio::time::sleep(CLEANUP_RETRY).await;
                    }
                    _ => return,
                }
            }
        });
    }

    pub(super) fn emit(&self, replica: &ReplicaId, token: Token, kind: RuntimeEventKind) {
        self.events.send(RuntimeEvent { replica: replica.clone(), token, kind });
    }

    pub(super) fn publish_capacity(&self) {
        let state = self.state();
        let foreign = state.foreign.values().fold(Resources::default(), |sum, taken| sum.plus(taken));
        let (capacity, taints) = (state.capacity.clone(), state.taints.clone());
        drop(state);
        self.capacity.send_if_modified(|current| {
            let latest = super::NodeCapacity { capacity, foreign, taints };
            let changed = *current != latest;
            *current = latest;
            changed
        });
    }
}
