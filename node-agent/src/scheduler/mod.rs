//! A Kubernetes scheduler for pods that request it (`schedulerName: codeco`), working as kube-scheduler does
//! for other pods. [`codeco_placement::pods`] makes the decisions; this module runs the watches that feed it
//! and carries the decisions out.
//!
//! Two instances can safely run at once, because a pod is bound only once, by its uid. While the API server
//! is unreachable nothing is scheduled, and its state is authoritative when it returns.
//!
//! Resources reserved for replicas are never given to pods. An agent learns of a bound pod slightly late,
//! though; the kubelet refuses a replica placed in that gap, which then goes to another node.
//!
//! | file | concept |
//! |---|---|
//! | `mod` | the loop: watch, decide, bind |
//! | `writes` | binds and preempts pods |
//! | `events` | events and conditions for users |
//! | `watches` | all watches as one stream |
//! | `lead` | runs the scheduler on a cluster's lead, with the configured authority |

mod events;
mod lead;
mod leaderless;
mod watches;
mod writes;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use codeco_fabric::clock::boot_now;
use codeco_fabric::supervision::TaskGroup;
use codeco_placement::pods::{Amounts, COMMON, Choice, NodeSpec, PodSpec, Queue, Scheduler, Shadow};
use codeco_protocol::api::{LabelCondition, ShadowReport};
use codeco_protocol::authority::Authority;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::resources::Resources;
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Micros};
use futures::future::BoxFuture;
use k8s_openapi::api::core::v1::Pod;
use kube::api::Api;
use kube::{Client, ResourceExt as _};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

pub use lead::LeadScheduler;
pub(crate) use leaderless::leaderless_child;

use events::PodEventWriter;
use watches::{ClusterChange, Watches};

use crate::kubernetes::binding::BindError;
use crate::kubernetes::claims::{PendingClaim, VolumeConstraints, VolumeError, by_name, volume_constraints};
use crate::kubernetes::read;
use crate::runtime::run_of;

/// The `schedulerName` values that select this scheduler.
pub const SCHEDULER_NAMES: [&str; 2] = ["codeco", "qos-scheduler"];
/// Maximum number of concurrent bindings.
const BINDINGS_MAX: usize = 32;
/// Retry delay for a pod that could not be bound.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// Time for which a pod avoids a node on which it did not get its volumes.
const AVOID_FOR: Micros = Micros::from_secs(120);
/// Retry delay for a pod that waits for a volume, or for room to make one.
const VOLUME_RETRY_DELAY: Duration = Duration::from_secs(5);
/// Interval between updates of the shadow report, which tells where this scheduler would have placed the pods
/// of others.
const REPORT_PAUSE: Duration = Duration::from_secs(1);
/// Time after which a hold, the capacity reserved for a replica, is released if its pod has not appeared.
const HOLD_FOR: Micros = Micros::from_secs(30);

/// The pods that the scheduler handles, and its authority.
#[derive(Debug, Clone)]
pub struct SchedulerOptions {
    /// The scheduler handles pods whose `schedulerName` is one of these.
    pub names: Vec<String>,
    /// The permitted actions, in rising order: observing, placing pods (`Place`), and preempting them
    /// (`Move`).
    pub authority: Authority,
}

/// Capacity that the lead has reserved for a replica whose pod may not exist yet.
#[derive(Debug)]
pub struct CapacityHold {
    /// The node.
    pub node: String,
    /// The replica.
    pub replica: ReplicaId,
    /// The replica's token.
    pub token: Token,
    /// The reserved resources.
    pub resources: Resources,
}

impl CapacityHold {
    /// Returns the placeholder uid for the future pod.
    fn uid(replica: &ReplicaId, token: Token) -> String {
        format!("{replica}/{token:?}")
    }

    /// Returns a placeholder pod that occupies the reserved capacity.
    fn pod(&self) -> PodSpec {
        let mut requests = Amounts::default();
        // `COMMON` starts with CPU and memory, and ends with the number of pods.
        requests.common[..2].copy_from_slice(&[self.resources.cpu.0, self.resources.memory.0]);
        requests.common[COMMON.len() - 1] = 1;
        requests.others.clone_from(&self.resources.extended);
        PodSpec { uid: Self::uid(&self.replica, self.token), is_pinned: true, requests, ..PodSpec::default() }
    }
}

/// The result of a background task.
enum TaskResult {
    /// The volume constraints of a pod, with the number of the lookup.
    VolumesResolved(u64, Box<Pod>, Result<VolumeConstraints, VolumeError>),
    /// The uid of a pod to retry, and its current state, or `None` if it is gone.
    Refetched(String, Option<Box<Pod>>),
    /// The result of a binding, with its node and the reason for that node.
    Bound { pod: Arc<PodSpec>, node: String, why: String, result: Result<(), BindError> },
}

struct Shell {
    client: Client,
    options: SchedulerOptions,
    scheduler: Scheduler,
    /// Comparison with the placements of other schedulers.
    shadow: Shadow,
    /// True once the initial listing is complete, so that further events are real changes.
    is_synced: bool,
    queue: Queue,
    /// Number of each pod's latest volume lookup in progress. Results of earlier lookups are discarded.
    lookups: BTreeMap<String, u64>,
    lookup_count: u64,
    /// The claims that unscheduled pods are waiting for, by pod uid.
    volumes: BTreeMap<String, Vec<PendingClaim>>,
    /// Nodes on which unscheduled pods did not get their volumes, by pod uid, each with the end of its ban.
    avoided: BTreeMap<String, BTreeMap<String, BootTime>>,
    /// The known nodes, used to match volumes to the chosen node.
    nodes: BTreeMap<String, NodeSpec>,
    /// Pods whose binding is in progress.
    binding: BTreeMap<String, Arc<PodSpec>>,
    /// Holds whose pods have not appeared yet, with their expiry.
    holds: BTreeMap<String, BootTime>,
    tasks: JoinSet<TaskResult>,
    /// The tasks without a result: preemptions, and the writer of events.
    writes: TaskGroup,
    events: PodEventWriter,
    /// True if a change may have made waiting pods schedulable.
    should_retry: bool,
}

/// Schedules pods until `stopped` resolves, and reports where it would have placed the pods of other
/// schedulers. `holds` delivers capacity that must stay reserved. Both futures are boxed, so that this code
/// is compiled once here and not again in every program that calls it.
pub fn run<'a>(
    client: Client,
    options: SchedulerOptions,
    report: watch::Sender<ShadowReport>,
    holds: &'a mut mpsc::Receiver<CapacityHold>,
    stopped: BoxFuture<'a, ()>,
) -> BoxFuture<'a, ()> {
    Box::pin(run_until(client, options, report, holds, stopped))
}

async fn run_until(
    client: Client,
    options: SchedulerOptions,
    report: watch::Sender<ShadowReport>,
    holds: &mut mpsc::Receiver<CapacityHold>,
    mut stopped: BoxFuture<'_, ()>,
) {
    let mut watches = Watches::new(&client);
    let writes = TaskGroup::default();
    let mut shell = Shell {
        events: PodEventWriter::new(client.clone(), &writes),
        writes,
        client,
        options,
        scheduler: Scheduler::default(),
        shadow: Shadow::default(),
        is_synced: false,
        queue: Queue::default(),
        lookups: BTreeMap::new(),
        lookup_count: 0,
        volumes: BTreeMap::new(),
        avoided: BTreeMap::new(),
        nodes: BTreeMap::new(),
        binding: BTreeMap::new(),
        holds: BTreeMap::new(),
        tasks: JoinSet::new(),
        should_retry: false,
    };
    let mut reports = tokio::time::interval(REPORT_PAUSE);
    reports.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        let sleep_for = shell
            .queue
            .next_retry()
            .map_or(Duration::from_secs(60), |until| Duration::from_micros(until.since(boot_now()).0));
        tokio::select! {
            () = &mut stopped => return,
            change = watches.next() => shell.on_cluster_event(change),
            Some(done) = shell.tasks.join_next() => match done {
                Ok(done) => shell.on_task_result(done),
                // Its pod would wait forever. A scheduler that starts anew lists it again.
                Err(error) => panic!("a task of the scheduler failed: {error}"),
            },
            text = shell.writes.failure() => panic!("a write of the scheduler failed: {text}"),
            Some(hold) = holds.recv() => shell.hold(&hold),
            () = tokio::time::sleep(sleep_for) => {}
            _ = reports.tick() => {
                shell.release_expired_holds();
                let latest = shell.shadow.report(&shell.scheduler);
                report.send_if_modified(|current| *current != latest && { *current = latest; true });
            }
        }
        // Apply all pending updates before making any decision.
        while let Some(change) = watches.ready() {
            shell.on_cluster_event(change);
        }
        while let Ok(hold) = holds.try_recv() {
            shell.hold(&hold);
        }
        shell.is_synced |= watches.is_synced();
        if shell.is_synced {
            shell.decide();
        }
    }
}

impl Shell {
    fn on_cluster_event(&mut self, event: ClusterChange) {
        match event {
            ClusterChange::Node(node) => {
                let node = read::node(&node);
                self.should_retry |= self.nodes.get(&node.name) != Some(&node);
                self.nodes.insert(node.name.clone(), node.clone());
                self.shadow.set_node(node.clone());
                self.scheduler.set_node(node);
            }
            ClusterChange::NodeGone(name) => {
                self.nodes.remove(&name);
                self.shadow.remove_node(&name);
                self.scheduler.remove_node(&name);
            }
            ClusterChange::Pod(pod) => self.on_pod(*pod),
            ClusterChange::PodGone(uid) => self.forget(&uid),
            ClusterChange::Namespace(name, labels) => self.scheduler.set_namespace(&name, labels),
            ClusterChange::Budgets(budgets) => {
                self.scheduler.set_budgets(budgets.iter().map(read::budget).collect());
            }
        }
    }

    fn on_pod(&mut self, pod: Pod) {
        let uid = pod.uid().unwrap_or_default();
        let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
        let Some(spec) = pod.spec.as_ref() else { return };
        if matches!(phase, Some("Succeeded" | "Failed")) {
            self.forget(&uid);
        } else if let Some(node) = spec.node_name.as_ref().filter(|node| !node.is_empty()) {
            self.dequeue(&uid);
            // The two empty lists, here and below, are the volume constraints and the exclusive claims.
            let converted = Arc::new(read::pod(&pod, Vec::new(), Vec::new()));
            // The pod that a hold stood in for has appeared.
            if !self.holds.is_empty()
                && let Some((replica, token)) = run_of(&pod)
            {
                self.release(&CapacityHold::uid(&replica, token));
            }
            // Only placements that another scheduler makes after the initial listing are compared.
            let should_compare = self.is_synced && !self.is_our_scheduler(spec.scheduler_name.as_deref());
            self.shadow.on_placed(&mut self.scheduler, &converted, node, should_compare);
            self.scheduler.set_pod(converted, node);
        } else if self.binding.contains_key(&uid) {
            // The binding is in progress. If it fails, the pod is fetched again.
        } else if pod.metadata.deletion_timestamp.is_some()
            || spec.scheduling_gates.as_ref().is_some_and(|gates| !gates.is_empty())
        {
            self.forget(&uid);
        } else if !self.is_our_scheduler(spec.scheduler_name.as_deref()) {
            if let Some(reasons) = read::refusal(&pod) {
                let converted = read::pod(&pod, Vec::new(), Vec::new());
                self.shadow.on_unschedulable(&mut self.scheduler, &converted, reasons);
            }
        } else if self.options.authority < Authority::Place {
            // Leave the pod pending: this scheduler is not authorized to place it.
        } else if spec.resource_claims.as_ref().is_some_and(|claims| !claims.is_empty()) {
            // The kubelet starts such a pod only if its scheduler has allocated the devices.
            let why = "scheduler codeco does not allocate resourceClaims; use default-scheduler for this pod";
            self.events.refused(&read::pod(&pod, Vec::new(), Vec::new()), why.to_owned(), None);
        } else if read::claims(&pod).is_empty() {
            self.enqueue(read::pod(&pod, Vec::new(), Vec::new()), Vec::new());
        } else {
            self.lookup_count += 1;
            self.lookups.insert(uid, self.lookup_count);
            let (client, lookup) = (self.client.clone(), self.lookup_count);
            self.tasks.spawn(async move {
                let namespace = pod.namespace().unwrap_or_default();
                let constraints = volume_constraints(&client, &namespace, read::claims(&pod)).await;
                TaskResult::VolumesResolved(lookup, Box::new(pod), constraints)
            });
        }
    }

    fn is_our_scheduler(&self, name: Option<&str>) -> bool {
        name.is_some_and(|name| self.options.names.iter().any(|own| own == name))
    }

    fn hold(&mut self, hold: &CapacityHold) {
        let pod = hold.pod();
        self.holds.insert(pod.uid.clone(), boot_now() + HOLD_FOR);
        self.scheduler.set_pod(Arc::new(pod), &hold.node);
    }

    fn release(&mut self, uid: &str) {
        if self.holds.remove(uid).is_some() {
            self.scheduler.remove_pod(uid);
        }
    }

    fn release_expired_holds(&mut self) {
        let now = boot_now();
        let expired: Vec<String> =
            self.holds.extract_if(.., |_, until| *until < now).map(|(uid, _)| uid).collect();
        for uid in expired {
            self.scheduler.remove_pod(&uid);
            self.should_retry = true;
        }
    }

    fn enqueue(&mut self, pod: PodSpec, volumes: Vec<PendingClaim>) {
        if !volumes.is_empty() {
            self.volumes.insert(pod.uid.clone(), volumes);
        }
        self.queue.push(Arc::new(pod));
    }

    fn dequeue(&mut self, uid: &str) {
        self.queue.remove(uid);
        self.lookups.remove(uid);
        self.volumes.remove(uid);
        self.avoided.remove(uid);
        self.events.forget(uid);
    }

    fn forget(&mut self, uid: &str) {
        self.dequeue(uid);
        self.scheduler.remove_pod(uid);
        self.shadow.remove_pod(uid);
        self.should_retry = true;
    }

    /// Schedules the pods that are due in the queue.
    fn decide(&mut self) {
        if std::mem::take(&mut self.should_retry) {
            self.queue.on_cluster_change();
        }
        let now = boot_now();
        while self.binding.len() < BINDINGS_MAX {
            let Some(pod) = self.queue.next(now) else { return };
            match self.scheduler.choose(&pod) {
                Ok(choice) => self.bind(pod, &choice),
                Err(unfit) => {
                    self.queue.refuse(&pod.uid, now);
                    // With the authority to preempt, looks for a node on which evicting other pods makes
                    // room.
                    let evicted = (self.options.authority >= Authority::Move)
                        .then(|| self.scheduler.make_room(&pod))
                        .flatten();
                    let nominated = evicted.as_ref().map(|eviction| eviction.node.clone());
                    for victim in evicted.into_iter().flat_map(|eviction| eviction.victims) {
                        self.preempt(&pod, &victim);
                    }
                    self.events.refused(&pod, unfit.to_string(), nominated);
                    let mut claims = self.volumes.get(&pod.uid).into_iter().flatten();
                    if claims.any(|claim| claim.needs_polling) || self.avoided.contains_key(&pod.uid) {
                        self.queue.remove(&pod.uid);
                        self.volumes.remove(&pod.uid);
                        self.retry_later(pod, VOLUME_RETRY_DELAY);
                    }
                }
            }
        }
    }

    fn bind(&mut self, pod: Arc<PodSpec>, choice: &Choice) {
        let waiting = self.volumes.remove(&pod.uid).unwrap_or_default();
        self.queue.remove(&pod.uid);
        self.lookups.remove(&pod.uid);
        // Assume that the pod is on the node. This is undone if the binding fails.
        self.scheduler.set_pod(Arc::clone(&pod), &choice.node);
        self.binding.insert(pod.uid.clone(), Arc::clone(&pod));
        let (client, why) = (self.client.clone(), events::why(choice));
        let node = self.nodes.get(&choice.node).cloned().unwrap_or_default();
        self.tasks.spawn(async move {
            let result = writes::bind(&client, &pod, &node, &waiting, &why).await;
            TaskResult::Bound { pod, node: node.name, why, result }
        });
    }

    /// Preempts a pod in favour of a more important one.
    fn preempt(&mut self, pod: &PodSpec, victim: &Arc<PodSpec>) {
        self.events.preempted(victim, pod);
        let (client, victim) = (self.client.clone(), Arc::clone(victim));
        self.writes.spawn(async move {
            // Errors are only logged: the waiting pod triggers another preemption if needed.
            if let Err(error) = writes::preempt(client, &victim).await {
                tracing::info!(pod = victim.name, %error, "a pod was not preempted");
            }
        });
    }

    fn on_task_result(&mut self, done: TaskResult) {
        match done {
            TaskResult::VolumesResolved(lookup, pod, result) => {
                let uid = pod.uid().unwrap_or_default();
                if self.lookups.get(&uid) != Some(&lookup) {
                    return;
                }
                self.lookups.remove(&uid);
                match result {
                    Ok(mut constraints) => {
                        if let Some(avoided) = self.avoided.get_mut(&uid) {
                            avoided.retain(|_, until| *until > boot_now());
                            let names = avoided.keys().cloned().collect();
                            constraints.volumes.push(by_name(LabelCondition::NotIn(names)));
                        }
                        self.enqueue(
                            read::pod(&pod, constraints.volumes, constraints.exclusive_claims),
                            constraints.waiting,
                        );
                    }
                    Err(error) => {
                        let converted = Arc::new(read::pod(&pod, Vec::new(), Vec::new()));
                        self.events.refused(&converted, error.to_string(), None);
                        self.retry_later(converted, RETRY_DELAY);
                    }
                }
            }
            TaskResult::Refetched(_, Some(pod)) => self.on_pod(*pod),
            TaskResult::Refetched(uid, None) => self.dequeue(&uid),
            TaskResult::Bound { pod, node, why, result: Ok(()) } => {
                self.binding.remove(&pod.uid);
                self.events.assigned(&pod, &events::assigned(&node, &why));
            }
            TaskResult::Bound { pod, node, result: Err(error), .. } => {
                self.binding.remove(&pod.uid);
                self.scheduler.remove_pod(&pod.uid);
                if matches!(error, BindError::OtherNode(_)) {
                    self.avoided.entry(pod.uid.clone()).or_default().insert(node, boot_now() + AVOID_FOR);
                }
                // 404 means that the pod is gone, so there is nothing to retry.
                if !matches!(&error, BindError::Call(error) if error.is_missing()) {
                    self.events.refused(&pod, format!("it was not bound: {error}"), None);
                    self.retry_later(pod, RETRY_DELAY);
                }
            }
        }
    }

    /// Fetches a pod again after `pause`, to retry scheduling it.
    fn retry_later(&mut self, pod: Arc<PodSpec>, pause: Duration) {
        let client = self.client.clone();
        self.tasks.spawn(async move {
            let api: Api<Pod> = Api::namespaced(client, &pod.namespace);
            loop {
                tokio::time::sleep(pause).await;
                if let Ok(found) = writes::find(&api, &pod.name).await {
                    let same = found.filter(|found| found.uid().as_ref() == Some(&pod.uid));
                    return TaskResult::Refetched(pod.uid.clone(), same.map(Box::new));
                }
            }
        });
    }
}
