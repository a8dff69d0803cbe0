//! The weights of the copies, and their readings.
//!
//! | file | concept |
//! |---|---|
//! | `mod` | the runs that have groups, and the way to them from asynchronous code |
//! | `node_group` | the control groups of this node, and their weights |
//! | `group_meter` | reads a container's control group |
//! | `process_meter` | reads /proc, for a copy that has no groups |

mod group_meter;
mod node_group;
mod process_meter;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};

use codeco_fabric::clock::boot_now;
use codeco_protocol::api::AdmitBy;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Bytes};
use codeco_protocol::usage::{Reading, Use};
use codeco_protocol::workload::{ContainerSpec, Workload};
use tokio::sync::Mutex;
use uuid::Uuid;

use super::ANSWER_TIME_MAX;
use super::call_log::{CallLog, Right};
use crate::guard::groups::{ContainerName, Group};
use crate::guard::replica_label;
use crate::replica::RunningReplica;
use crate::replica::containers::{self, Role};
use crate::replica::supervisor::CONTAINER_COUNT_MAX;
use crate::runtime::shares::shares_of;
use group_meter::GroupMeter;
use node_group::NodeGroup;
use process_meter::{Inits, ProcessMeter};

/// Number of copies that are read before other tasks get a turn.
const READS_PER_TURN: usize = 32;

type RunId = (ReplicaId, Token);

/// The control groups and meters of a node's copies.
#[derive(Debug)]
pub(super) struct Usage {
    /// The uuid of the guard's folder.
    pub(super) mark: Uuid,
    runs: Arc<Mutex<Runs>>,
    has_working_groups: bool,
    /// True if the last readings found a copy outside its groups, such as one that an earlier release has started.
    /// It has no weight of its own.
    has_ungrouped_copy: AtomicBool,
}

#[derive(Debug)]
struct Runs {
    mark: Uuid,
    guard_pid: Arc<AtomicU32>,
    /// `None` while there is no run, and on a node that cannot make groups.
    node: Option<NodeGroup>,
    all: BTreeMap<RunId, Run>,
    has_listing: bool,
    calls: Arc<CallLog>,
}

#[derive(Debug)]
struct Run {
    added_at: BootTime,
    promise: Use,
    /// The requests of the containers.
    requests: Vec<Use>,
    memory_admission: AdmitBy,
    /// One for each container, or none.
    groups: Vec<GroupMeter>,
    /// The entrances of channels at which its groups may call.
    rights: Vec<Right>,
    processes: ProcessMeter,
}

impl Usage {
    /// Removes the groups that dead nodes have left, and tries out the making of groups.
    pub(super) async fn open(mark: Uuid, guard_pid: Arc<AtomicU32>, calls: Arc<CallLog>) -> Self {
        let runs = Runs { mark, guard_pid, node: None, all: BTreeMap::new(), has_listing: false, calls };
        let runs = Arc::new(Mutex::new(runs));
        let has_working_groups = change(&runs, Runs::try_out).await.unwrap_or(false);
        Self { mark, runs, has_working_groups, has_ungrouped_copy: AtomicBool::new(false) }
    }

    pub(super) fn protects(&self) -> bool {
        self.has_working_groups && !self.has_ungrouped_copy.load(Relaxed)
    }

    /// Makes the groups of a run that is about to start.
    pub(super) async fn add(&self, workload: &Workload) {
        let workload = workload.clone();
        change(&self.runs, move |runs| runs.add(&workload)).await;
    }

    /// Gives a run the weights of `promise`.
    pub(super) async fn resize(&self, replica: &ReplicaId, token: Token, promise: Use) {
        let id = (replica.clone(), token);
        let resize = move |runs: &mut Runs| {
            if let Some(run) = runs.all.get_mut(&id) {
                run.promise = promise;
                run.set_weights();
            }
        };
        change(&self.runs, resize).await;
    }

    /// Removes the groups of a replica's runs up to `token`, of which no process is left.
    pub(super) async fn remove(&self, replica: &ReplicaId, token: Token) {
        let replica = replica.clone();
        let remove = move |runs: &mut Runs| {
            runs.remove_if(|id, _| id.0 == replica && id.1 == token);
            runs.all.is_empty()
        };
        // A node without copies is not read.
        if change(&self.runs, remove).await == Some(true) {
            self.has_ungrouped_copy.store(false, Relaxed);
        }
    }

    /// Removes all groups, after the guard has exited.
    pub(super) async fn remove_all(&self) {
        change(&self.runs, |runs| runs.remove_if(|_, _| true)).await;
    }

    /// Catches up with a listing that was asked for at `asked_at`, and gives its copies their present promises. The
    /// guard knows only those with which they have started.
    pub(super) async fn follow(&self, listed: &mut [RunningReplica], asked_at: BootTime) {
        let runs = self.runs.lock().await;
        let mut live = BTreeSet::new();
        let mut unknown = Vec::new();
        for RunningReplica { workload, .. } in listed.iter_mut().filter(|copy| !copy.phase.is_ended()) {
            let id = (workload.replica.clone(), workload.token);
            match runs.all.get(&id) {
                Some(run) if run.promise == Use::of(&workload.spec.resources) => {}
                Some(run) => workload.spec.set_promise(run.promise),
                None => unknown.push(workload.clone()),
            }
            live.insert(id);
        }
        if live.is_empty() {
            self.has_ungrouped_copy.store(false, Relaxed);
        }
        // A run that was added shortly before may still be on its way to the guard.
        let is_over = move |id: &RunId, run: &Run| {
            !live.contains(id) && run.added_at + ANSWER_TIME_MAX.into() < asked_at
        };
        if runs.has_listing && unknown.is_empty() && !runs.all.iter().any(|(id, run)| is_over(id, run)) {
            return;
        }
        drop(runs);
        let catch_up = move |runs: &mut Runs| {
            for workload in &unknown {
                if !runs.all.contains_key(&(workload.replica.clone(), workload.token)) {
                    runs.add(workload);
                }
            }
            runs.remove_if(is_over);
            if !std::mem::replace(&mut runs.has_listing, true) {
                runs.remove_leftovers();
            }
        };
        change(&self.runs, catch_up).await;
    }

    /// Reads those of `listed` that have not ended. The kernel answers from memory, so this needs no other thread.
    pub(super) async fn read(
        &self,
        listed: &[RunningReplica],
    ) -> Result<Vec<(ReplicaId, Token, Reading)>, String> {
        let mut readings = Vec::new();
        let mut inits = None;
        let mut has_ungrouped_copy = false;
        for batch in listed.chunks(READS_PER_TURN) {
            let mut runs = self.runs.lock().await;
            let guard_pid = runs.guard_pid.load(Relaxed);
            for RunningReplica { workload, .. } in batch.iter().filter(|copy| !copy.phase.is_ended()) {
                let Some(run) = runs.all.get_mut(&(workload.replica.clone(), workload.token)) else {
                    continue;
                };
                let mut parts = run.read_groups();
                let mut ungrouped = None;
                if parts.len() < run.requests.len() {
                    let inits = inits.get_or_insert_with(|| Inits::of_guard(guard_pid));
                    let programs = match inits {
                        Ok(inits) => inits.programs_of(&workload.replica, workload.token),
                        Err(reason) if !self.has_working_groups => return Err(reason.clone()),
                        Err(_) => continue,
                    };
                    if programs.len() > parts.len() {
                        // A container may have started just now.
                        parts = run.read_groups();
                    }
                    ungrouped =
                        (programs.len() > parts.len()).then(|| run.processes.read(boot_now(), &programs));
                }
                has_ungrouped_copy |= ungrouped.is_some();
                let reading = ungrouped.or_else(|| parts.into_iter().reduce(group_meter::sum));
                readings.extend(reading.map(|reading| (workload.replica.clone(), workload.token, reading)));
            }
            drop(runs);
            tokio::task::yield_now().await;
        }
        self.has_ungrouped_copy.store(has_ungrouped_copy, Relaxed);
        Ok(readings)
    }
}

/// Does `work` on a thread that may block: each change of groups waits for one lock of the kernel. Returns `None` if
/// the work has panicked, or the process is ending.
async fn change<T: Send + 'static>(
    runs: &Arc<Mutex<Runs>>,
    work: impl FnOnce(&mut Runs) -> T + Send + 'static,
) -> Option<T> {
    let mut runs = Arc::clone(runs).lock_owned().await;
    tokio::task::spawn_blocking(move || work(&mut runs)).await.ok()
}

impl Runs {
    /// Returns the guard's group. A guard that has died gets a successor in the agent's.
    fn guard_group(&self) -> Option<Group> {
        let guard = self.guard_pid.load(Relaxed).to_string();
        Group::of_process(&guard).or_else(|_| Group::of_process("self")).ok()
    }

    /// Opens the node's group at the place where the inits of the present guard look for it.
    fn open_node(&mut self) -> Option<&NodeGroup> {
        let guard = self.guard_group()?;
        if self.node.as_ref().is_none_or(|node| node.guard != guard) {
            self.node = NodeGroup::open(guard, self.mark);
        }
        self.node.as_ref()
    }

    fn try_out(&mut self) -> bool {
        self.guard_group().iter().for_each(node_group::remove_abandoned);
        let works = self.open_node().is_some_and(NodeGroup::works);
        if let Some(node) = self.node.take() {
            node.group.remove();
        }
        works
    }

    fn add(&mut self, workload: &Workload) {
        let spec = &workload.spec;
        let memory_admission = spec.admission().memory;
        let replica = replica_label(&workload.replica);
        let token = workload.token.to_string();
        let mut groups: Vec<GroupMeter> = Vec::new();
        let containers = containers::all(spec);
        if let Some(node) = self.open_node() {
            // The guard refuses a copy with more containers.
            for (_, container) in containers.iter().take(CONTAINER_COUNT_MAX) {
                let name = ContainerName { replica: &replica, token: &token, container: &container.name };
                groups.push(GroupMeter::new(node.make_child(&name.admitted_by(memory_admission))));
            }
        }
        let of_sockets = || groups.iter().filter_map(|meter| meter.group.make_for_sockets()).collect();
        let rights = self.calls.rights_of(workload, of_sockets);
        // An init container runs before the others, and so takes no share from them.
        let shared_request = |(role, container): &(Role, ContainerSpec)| {
            if *role == Role::Init { Use::default() } else { Use::of(&container.requests) }
        };
        let run = Run {
            added_at: boot_now(),
            promise: Use::of(&spec.resources),
            requests: containers.iter().map(shared_request).collect(),
            memory_admission,
            groups,
            rights,
            processes: ProcessMeter::default(),
        };
        run.set_weights();
        for (meter, _) in run.groups.iter().zip(&containers).filter(|(_, (role, _))| *role == Role::Init) {
            let _ = node_group::set_weight(&meter.group, run.promise.cpu);
        }
        self.all.insert((workload.replica.clone(), workload.token), run);
        self.protect_node();
        self.publish_rights();
    }

    fn publish_rights(&self) {
        self.calls.set_rights(self.all.values().flat_map(|run| &run.rights).cloned().collect());
    }

    fn remove_if(&mut self, is_over: impl Fn(&RunId, &Run) -> bool) {
        for (_, run) in self.all.extract_if(.., |id, run| is_over(id, run)) {
            run.groups.iter().for_each(|meter| meter.group.remove());
        }
        self.protect_node();
        self.publish_rights();
        if self.all.is_empty() && self.has_listing && self.node.is_some() {
            self.remove_leftovers();
        }
    }

    /// Removes the groups that belong to no run, and the node's if there is no run.
    fn remove_leftovers(&mut self) {
        self.open_node();
        let Some(node) = &self.node else { return };
        node.remove_children_except(self.all.values().flat_map(|run| &run.groups).map(|meter| &meter.group));
        if self.all.is_empty() {
            node.group.remove();
            self.node = None;
        }
    }

    /// Protects as much memory of the node's group as of its children, whose protection it limits.
    fn protect_node(&self) {
        let kept = self.all.values().filter(|run| run.memory_admission == AdmitBy::Request);
        let total = kept.fold(Bytes::ZERO, |total, run| total.saturating_add(run.promise.memory));
        self.node.iter().for_each(|node| node_group::protect(&node.group, total));
    }
}

impl Run {
    fn set_weights(&self) {
        for (meter, share) in self.groups.iter().zip(shares_of(self.promise, &self.requests)) {
            // A node on which this fails has said so when it tried out its groups.
            let _ = node_group::set_weight(&meter.group, share.cpu);
            if self.memory_admission == AdmitBy::Request {
                node_group::protect(&meter.group, share.memory);
            }
        }
    }

    /// Reads the groups in which a program has run.
    fn read_groups(&mut self) -> Vec<Reading> {
        let readings = self.groups.iter_mut().filter_map(|meter| meter.read(boot_now()));
        readings.filter(|reading| reading.cpu_time.0 > 0).collect()
    }
}
