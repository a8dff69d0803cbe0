//! Fenced replicas, which must run at most once. The kubelet keeps going without the agent, so a guard on the
//! node kills their pods when the lease expires (`guard::pods`). It also kills any such pod that the agent
//! has not registered with it. A run is one copy of a replica under one fencing token.
//!
//! The kubelet restarts their containers only behind a [`start_gate`]. Without one, or once it has closed, the agent
//! deletes the pod after a growing back-off. A new pod is then created, as for any pod that has disappeared. Jobs with
//! a `backoffLimit` are retried in the same way.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use codeco_fabric::clock::boot_now;
use codeco_protocol::extension::numbers;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::resources::Resources;
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::workload::{ContainerSpec, PartitionPolicy, RestartPolicy, Workload};
use k8s_openapi::api::core::v1::Pod;
use tokio::sync::{Notify, mpsc, watch};

use super::pod_watch::State;
use super::start_gate::{self, Closed};
use super::{Shared, pod_status, pods};
use crate::replica::copies;
use crate::replica::supervisor::BackOff;
use crate::replica::{
    KillCause, ReplicaPhase, RunningReplica, RuntimeEvent, RuntimeEventKind, StartError, StopError,
    Unavailable,
};
use crate::runtime::{ProcessOptions, ProcessRuntime, Runtime as _};

/// Delay before retrying a failed pod deletion.
const RETRY: Duration = Duration::from_secs(2);
/// Time for which the agent's other work waits while a lease is handed to the guard.
const LEASE_WAIT_MAX: Duration = Duration::from_secs(1);

/// Settings for connecting to the node's guard, or starting it.
#[derive(Debug, Clone)]
pub struct GuardSettings {
    /// The guard's folder and command line, and the socket of the container runtime.
    pub options: ProcessOptions,
    /// Time before lease expiry at which the guard starts killing pods, so that they are gone by the expiry.
    pub margin: Micros,
}

/// The agent's view of the replicas registered with the guard.
#[derive(Debug, Default)]
pub(super) struct GuardedReplicas {
    /// For each replica, the token that the guard knows, and `true` if the guard allows it to run.
    registered: BTreeMap<ReplicaId, (Token, bool)>,
    back_offs: BTreeMap<ReplicaId, (Token, BackOff)>,
    /// The replicas whose start gate could not run on this node.
    broken_gates: BTreeSet<ReplicaId>,
    /// The image of this agent's own pod.
    pub(super) agent_image: Option<String>,
}

/// The guard of the node.
#[derive(Debug)]
pub(super) struct Guard {
    runtime: ProcessRuntime,
    margin: Micros,
    lease_until: AtomicU64,
    /// Notified when the guard has not taken a lease in time.
    untold_lease: Notify,
    /// True while the guard does not take the lease.
    pub(super) is_silent: watch::Sender<bool>,
}

impl Guard {
    /// Connects to the guard, starting it if necessary. Returns it with its events and the replicas that it
    /// already has.
    pub(super) async fn connect(
        settings: Option<GuardSettings>,
    ) -> Result<(Self, mpsc::Receiver<RuntimeEvent>, Vec<RunningReplica>), String> {
        let Some(GuardSettings { options, margin }) = settings else {
            return Err(
                "nothing can stop a pod in time on a node that is cut off: it has no guard (the chart's guard.enabled, or --cri-socket)"
                    .into(),
            );
        };
        let (runtime, events) = ProcessRuntime::connect(options).await.map_err(|error| error.to_string())?;
        let listed = runtime.while_linked(runtime.list()).await.map_err(|error| error.to_string())?;
        let guard = Self {
            runtime,
            margin,
            lease_until: AtomicU64::new(0),
            untold_lease: Notify::new(),
            is_silent: watch::Sender::new(false),
        };
        Ok((guard, events, listed))
    }

    /// Passes the lease to the guard, shortened by the time needed to kill a pod.
    pub(super) async fn extend_lease(&self, until: BootTime) -> Result<(), Unavailable> {
        let until = BootTime(until.0.saturating_sub(self.margin.0));
        self.lease_until.fetch_max(until.0, Ordering::Relaxed);
        let answer = tokio::time::timeout(LEASE_WAIT_MAX, self.tell_lease()).await;
        let result = answer.unwrap_or_else(|_| Err(Unavailable::new("its guard does not answer yet")));
        result.inspect_err(|_| self.untold_lease.notify_one())
    }

    async fn tell_lease(&self) -> Result<(), Unavailable> {
        let result = self.runtime.extend_lease(BootTime(self.lease_until.load(Ordering::Relaxed))).await;
        let is_silent = result.is_err();
        self.is_silent.send_if_modified(|known| std::mem::replace(known, is_silent) != is_silent);
        result
    }

    /// Keeps offering a lease that the guard has not taken, so that its successor has it at once.
    async fn repeat_untold_leases(&self) -> Infallible {
        loop {
            self.untold_lease.notified().await;
            while self.tell_lease().await.is_err() {
                tokio::time::sleep(LEASE_WAIT_MAX).await;
            }
        }
    }
}

pub(super) fn is_fenced(workload: &Workload) -> bool {
    workload.spec.partition == PartitionPolicy::Fence
}

/// Converts a workload to the guard's view of its pod: a single container that has the pod's name and is
/// never restarted.
fn guard_workload(workload: &Workload, pod: &str) -> Workload {
    let mut guarded = workload.clone();
    guarded.spec.restart = RestartPolicy::Never;
    // The guard would retry the container within a limit, whatever its policy.
    guarded.spec.extensions.remove(numbers::BACKOFF_LIMIT);
    guarded.spec.pod_spec_json = String::new();
    guarded.spec.containers = vec![ContainerSpec {
        name: pod.to_owned(),
        image: String::new(),
        command: Vec::new(),
        args: Vec::new(),
        env: Vec::new(),
        working_dir: None,
        requests: Resources::default(),
    }];
    guarded
}

impl GuardedReplicas {
    /// Builds the view from the listing of a guard that was already running.
    pub(super) fn of(listed: &[RunningReplica]) -> Self {
        let entry = |run: &RunningReplica| {
            (run.workload.replica.clone(), (run.workload.token, !run.phase.is_ended()))
        };
        Self { registered: listed.iter().map(entry).collect(), ..Self::default() }
    }

    /// Returns the image for the start gate of a new pod, if it is to have one.
    pub(super) fn gate_image(&self, workload: &Workload) -> Option<String> {
        if !start_gate::is_useful_for(workload) || self.broken_gates.contains(&workload.replica) {
            return None;
        }
        self.agent_image.clone()
    }
}

/// Returns the pod name that [`guard_workload`] has stored in the workload.
pub(super) fn guarded_pod_name(guarded: &Workload) -> String {
    guarded.spec.containers.first().map_or_default(|container| container.name.clone())
}

impl State {
    /// Returns the phase of a fenced replica, given the phase that its pod reports.
    pub(super) fn fenced_phase(
        &self,
        workload: &Workload,
        pod: &Pod,
        reported: ReplicaPhase,
    ) -> ReplicaPhase {
        // `true` means that the guard allows this token to run.
        let may_run = self.guarded.registered.get(&workload.replica) == Some(&(workload.token, true));
        match reported {
            ReplicaPhase::Stopping => reported,
            // The guard is killing the pod or has killed it, regardless of the kubelet's reports.
            _ if !may_run => ReplicaPhase::LeaseExpired,
            _ if pod_status::container_to_retry(pod, workload).is_some() => ReplicaPhase::BackingOff,
            _ => reported,
        }
    }
}

impl Shared {
    /// Registers a new pod with the guard, so that it is allowed to run.
    pub(super) async fn admit(&self, workload: &Workload, pod: &str) -> Result<(), StartError> {
        let (replica, token) = (&workload.replica, workload.token);
        let guard = match &self.guard {
            Ok(guard) => guard,
            Err(reason) => {
                let reason = format!("it may run once only (partitionPolicy: fence), and {reason}");
                return Err(StartError::Rejected { replica: replica.clone(), reason: reason.into() });
            }
        };
        // Stop first: any earlier pod of this run is gone, but the guard may not know that yet.
        guard.runtime.stop(replica, token).await.map_err(|error| match error {
            StopError::Stale { replica, running } => StartError::Stale { replica, known: running },
            StopError::Unavailable(error) => error.into(),
            error @ StopError::NotProven { .. } => Unavailable::new(error.to_string()).into(),
        })?;
        guard.runtime.start(guard_workload(workload, pod)).await?;
        self.state().guarded.registered.insert(replica.clone(), (token, true));
        Ok(())
    }

    /// Makes the guard kill any remaining processes of a run whose pod is gone, and confirm that none is
    /// left.
    pub(super) async fn confirm_stopped(&self, replica: &ReplicaId, token: Token) -> Result<(), StopError> {
        let is_registered = self.state().guarded.registered.contains_key(replica);
        // There is nothing to confirm unless the replica is registered and the node has a guard.
        let (true, Ok(guard)) = (is_registered, &self.guard) else { return Ok(()) };
        match guard.runtime.stop(replica, token).await {
            // `Stale` means that a later run has replaced this one in the guard, which implies that this one
            // has stopped.
            Ok(()) | Err(StopError::Stale { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Confirms the stop of a permanently stopped replica, and forgets its registration.
    pub(super) async fn unregister(&self, replica: &ReplicaId, token: Token) -> Result<(), StopError> {
        self.confirm_stopped(replica, token).await?;
        let guarded = &mut self.state().guarded;
        if guarded.registered.get(replica).is_some_and(|(registered, _)| *registered <= token) {
            guarded.registered.remove(replica);
            guarded.broken_gates.remove(replica);
        }
        if guarded.back_offs.get(replica).is_some_and(|(known, _)| *known <= token) {
            guarded.back_offs.remove(replica);
        }
        Ok(())
    }

    /// Keeps up the link to the guard, if there is one.
    pub(super) async fn keep_guard_linked(self: Arc<Self>) {
        if let Ok(guard) = &self.guard {
            tokio::select! {
                never = guard.runtime.keep_linked() => match never {},
                never = guard.repeat_untold_leases() => match never {},
            }
        }
    }

    /// Forwards the guard's report of a killed pod as a lease expiry.
    pub(super) fn on_guard_event(&self, RuntimeEvent { replica, token, kind }: RuntimeEvent) {
        let is_unknown_to_guard = match kind {
            RuntimeEventKind::Killed { cause: KillCause::GuardLeft, .. } => {
                return self.emit(&replica, token, kind);
            }
            RuntimeEventKind::LeaseExpired => false,
            // A guard that has lost its state kills unknown pods, which is equivalent to lease expiry.
            RuntimeEventKind::Lost { .. } => true,
            _ => return,
        };
        let mut killed = None;
        let mut state = self.state();
        match state.guarded.registered.get_mut(&replica) {
            Some((registered, may_run)) if *registered == token => *may_run = false,
            _ => return,
        }
        if let Some(run) = state.runs.get_mut(&(replica.clone(), token)) {
            run.replica.phase = ReplicaPhase::LeaseExpired;
            // The end of a pod that is being stopped needs no explanation.
            killed = (is_unknown_to_guard && !run.stopping).then(|| RuntimeEventKind::Killed {
                app: run.replica.workload.spec.app.clone(),
                container: run.pod.clone(),
                cause: KillCause::UnknownToGuard,
            });
        }
        drop(state);
        if let Some(killed) = killed {
            self.emit(&replica, token, killed);
        }
        self.emit(&replica, token, RuntimeEventKind::LeaseExpired);
    }

    pub(super) fn warn_of_missing_gate(&self, workload: &Workload, cause: &str) {
        let message = format!(
            "a crash of one container of {} replaces its whole pod and empties its emptyDir volumes, because the init \
             container {} cannot run: {cause}",
            workload.replica.service,
            start_gate::NAME
        );
        self.warn_once(workload, "RestartsWholePod", message);
    }

    /// Schedules the restart of an exited container: after a back-off, deletes its pod so that a new one is
    /// created.
    pub(super) fn schedule_restart(self: &Arc<Self>, workload: &Workload, pod: &Pod) {
        let Some((container, exit)) = pod_status::container_to_retry(pod, workload) else { return };
        let (replica, token) = (workload.replica.clone(), workload.token);
        if let Some(Closed::Broken(_)) = start_gate::closed(pod) {
            self.state().guarded.broken_gates.insert(replica.clone());
            self.warn_of_missing_gate(workload, &super::unready::reason(pod, true).unwrap_or_default());
        }
        let (delay, run_length) = {
            let mut state = self.state();
            let Some(run) = state.run_mut(workload) else { return };
            run.is_retried = true;
            let run_length = boot_now().since(run.replica.started_at);
            let entry = state.guarded.back_offs.entry(replica.clone()).or_insert((token, BackOff::default()));
            // A new run starts with a fresh back-off.
            if entry.0 != token {
                *entry = (token, BackOff::default());
            }
            (entry.1.next(run_length), run_length)
        };
        // The run fails at its deadline, not at the end of a pause that outlasts it. The agent finds that out when
        // the pod is gone.
        let time_left = workload.spec.run_deadline().map(|span| Micros(span.0.saturating_sub(run_length.0)));
        let pause = time_left.map_or(delay, |left| left.min(delay));
        self.emit(&replica, token, RuntimeEventKind::Exited { container: container.clone(), exit });
        self.emit(&replica, token, RuntimeEventKind::Restarting { container, delay });
        let (shared, workload, uid) = (Arc::clone(self), workload.clone(), pod.metadata.uid.clone());
        self.cleanups.spawn(async move {
            tokio::time::sleep(pause.to_duration()).await;
            let is_same_pod_present = || {
                let state = shared.state();
                state.runs.get(&copies::id_of(&workload)).is_some_and(|run| run.uid == uid && !run.stopping)
            };
            let namespace = workload.spec.namespace.as_str();
            while is_same_pod_present() {
                if let Err(error) = shared.delete(namespace, &pods::name_of(&workload), uid.clone(), None).await {
                    tracing::warn!(replica = %workload.replica, %error, "an ended pod is not deleted yet; trying again");
                }
                tokio::time::sleep(RETRY).await;
            }
        });
    }
}
