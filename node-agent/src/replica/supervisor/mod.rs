//! The rules that every runtime follows, as a pure state machine without clock or processes.
//!
//! The shell (the guard or runtime that drives this state machine) passes in events (`handle_*`), carries out
//! the resulting [`Action`]s and calls [`Supervisor::handle_time`] at [`Supervisor::deadline`]. Its duties:
//! - An [`Action::Spawn`] MUST be answered by [`Supervisor::handle_spawned`] or
//!   [`Supervisor::handle_spawn_failed`].
//! - After `handle_spawned`, the shell calls either [`Supervisor::handle_not_runnable`], or
//!   [`Supervisor::handle_running`] and [`Supervisor::handle_unready`] any number of times. Exactly one
//!   [`Supervisor::handle_exited`] follows and, once no process of the container is left, exactly one
//!   [`Supervisor::handle_gone`]. The shell MUST kill any processes that outlive the main process.
//! - [`Signal::Kill`] MUST reach all processes of the container.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod back_off;
mod container;
mod replica;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::usage::Use;
use codeco_protocol::workload::Workload;

use super::containers::{self, Role};
use super::copies::{self, CopyId};
use super::{
    Exit, Lease, REPLICA_COUNT_MAX, RunningReplica, RuntimeEvent, StartError, StopError, Unavailable,
};
pub(crate) use back_off::BackOff;
use replica::Replica;

/// Maximum number of containers per replica.
pub(crate) const CONTAINER_COUNT_MAX: usize = 32;
/// Maximum number of callers waiting for the stop of one replica.
const WAITER_COUNT_MAX: usize = 64;

/// Identifies one container of one copy.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Slot {
    pub(crate) replica: ReplicaId,
    pub(crate) token: Token,
    /// Index of the container in [`containers::all`].
    pub(crate) container: usize,
}

impl Slot {
    fn copy(&self) -> CopyId {
        (self.replica.clone(), self.token)
    }
}

/// The signal that stops a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Signal {
    /// The request to stop, SIGTERM by default: the container may clean up.
    Terminate,
    /// SIGKILL: the container stops immediately.
    Kill,
}

/// An action for the shell. Actions must be carried out in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Action {
    /// Start the container's program.
    Spawn(Slot),
    /// Signal the container.
    Signal(Slot, Signal),
    /// Send an event to the agent.
    Event(RuntimeEvent),
    /// Notify the caller that passed this number to [`Supervisor::handle_stop`] that the stop is confirmed.
    StopProven(u64),
}

/// The reason why a container could not be started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum SpawnFailure {
    /// Retrying cannot help.
    Permanent(String),
    /// The machine is short of a resource. Retrying may help.
    Transient(String),
}

/// The way in which a `fence` replica meets the end of its lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum LeaseEnd {
    /// It is killed without notice.
    #[default]
    Kill,
    /// It is asked to stop shortly before, and killed if it still runs.
    NoticeThenKill,
}

/// The treatment of init containers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum InitContainers {
    /// They are another party's, or nothing really runs.
    #[default]
    Skipped,
    Started,
}

/// All replicas of a node.
#[derive(Debug, Default)]
pub(crate) struct Supervisor {
    lease: Lease,
    lease_end: LeaseEnd,
    init_containers: InitContainers,
    replicas: BTreeMap<CopyId, Replica>,
    /// The replicas that time may change. Most wait for nothing, and the shell passes the time after every event.
    timed: BTreeSet<CopyId>,
}

impl Supervisor {
    /// Creates a supervisor without lease and replicas.
    pub(crate) fn new(lease_end: LeaseEnd) -> Self {
        Self { lease_end, ..Self::default() }
    }

    /// Sets the treatment of init containers.
    pub(crate) fn with(self, init_containers: InitContainers) -> Self {
        Self { init_containers, ..self }
    }

    /// Returns the role and the name of each container that is started for `workload`.
    fn containers_of(&self, workload: &Workload) -> Vec<(Role, String)> {
        let is_started = |role: Role| role == Role::Main || self.init_containers == InitContainers::Started;
        let all = containers::all(&workload.spec).into_iter();
        all.filter(|(role, _)| is_started(*role)).map(|(role, container)| (role, container.name)).collect()
    }

    /// Returns the expiry of the node's lease, or zero if there never was one.
    pub(crate) fn lease_until(&self) -> BootTime {
        self.lease.until
    }

    /// Lists all replicas that were started and not stopped yet, ordered by id.
    pub(crate) fn list(&self) -> impl Iterator<Item = RunningReplica> + '_ {
        self.list_from(Bound::Unbounded)
    }

    /// Like `list`, but starts at `from`.
    pub(crate) fn list_from(&self, from: Bound<ReplicaId>) -> impl Iterator<Item = RunningReplica> + '_ {
        let first = from.clone().map(|replica| (replica, Token::default()));
        let is_excluded = move |replica: &ReplicaId| from.as_ref() == Bound::Excluded(replica);
        self.replicas
            .range((first, Bound::Unbounded))
            .skip_while(move |((replica, _), _)| is_excluded(replica))
            .map(|(_, replica)| replica.describe())
    }

    /// Returns the workload of `slot`'s replica.
    pub(crate) fn workload(&self, slot: &Slot) -> Option<&Workload> {
        self.replicas.get(&slot.copy()).map(|replica| &replica.workload)
    }

    /// Returns `true` if any replica is running or will be started.
    pub(crate) fn is_active(&self) -> bool {
        self.replicas.values().any(|replica| !replica.is_over())
    }

    /// See [`crate::runtime::Runtime::start`].
    pub(crate) fn handle_start(
        &mut self,
        now: BootTime,
        workload: Workload,
        out: &mut Vec<Action>,
    ) -> Result<(), StartError> {
        let replica = workload.replica.clone();
        if self.replicas.contains_key(&copies::id_of(&workload)) {
            return Ok(());
        }
        let mut replaced = None;
        for (token, other) in copies::of(&self.replicas, &replica) {
            match copies::check_beside(&workload, &other.workload) {
                Err(StartError::StillRunning { .. }) if other.is_over() => {
                    replaced = Some((replica.clone(), token));
                }
                outcome => outcome?,
            }
        }
        if replaced.is_none() && self.replicas.len() >= REPLICA_COUNT_MAX {
            let count = u32::try_from(self.replicas.len()).unwrap_or(u32::MAX);
            return Err(StartError::TooMany { replica, count });
        }
        let containers = self.containers_of(&workload);
        let container_count = containers.len();
        if workload.spec.containers.is_empty() || container_count > CONTAINER_COUNT_MAX {
            let reason = format!("it has {container_count} containers, expected 1 to {CONTAINER_COUNT_MAX}");
            return Err(StartError::InvalidSpec { replica, reason });
        }
        // An init finds its container by the name.
        let is_ambiguous = |name: &String| containers.iter().filter(|(_, other)| other == name).count() > 1;
        if let Some((_, name)) =
            containers.iter().find(|(role, name)| *role != Role::Main && is_ambiguous(name))
        {
            let reason = format!("its init container {name:.64} has the name of another container");
            return Err(StartError::InvalidSpec { replica, reason });
        }
        if workload.needs_lease() && now >= self.lease.until {
            return Err(StartError::NoLease { replica, lease_until: self.lease.until });
        }
        if let Some(replaced) = replaced {
            self.replicas.remove(&replaced);
        }
        self.insert(Replica::start(now, workload, containers, out));
        Ok(())
    }

    /// Adopts a workload that an earlier supervisor had allowed to run. It may be running already, so it is
    /// accepted even if the lease has expired, and is then killed as usual.
    pub(crate) fn handle_recovered(&mut self, now: BootTime, workload: Workload, out: &mut Vec<Action>) {
        let containers = self.containers_of(&workload);
        self.insert(Replica::start(now, workload, containers, out));
    }

    fn insert(&mut self, replica: Replica) {
        self.timed.insert(copies::id_of(&replica.workload));
        self.replicas.insert(copies::id_of(&replica.workload), replica);
    }

    /// See [`crate::runtime::Runtime::stop`]. `waiter` is a number that identifies the caller, and comes back
    /// in [`Action::StopProven`].
    pub(crate) fn handle_stop(
        &mut self,
        now: BootTime,
        replica: &ReplicaId,
        token: Token,
        waiter: u64,
        out: &mut Vec<Action>,
    ) -> Result<(), StopError> {
        let copy = copies::to_stop(copies::of(&self.replicas, replica).map(|(_, it)| &it.workload), token)?;
        let Some((existing, copy)) = copy.and_then(|copy| Some((self.replicas.get_mut(&copy)?, copy))) else {
            out.push(Action::StopProven(waiter));
            return Ok(());
        };
        if existing.waiters.len() >= WAITER_COUNT_MAX {
            return Err(Unavailable::new(format!(
                "{WAITER_COUNT_MAX} callers are already waiting for this stop"
            ))
            .into());
        }
        existing.waiters.push(waiter);
        existing.stop(now, out);
        self.after_change(&copy, out);
        Ok(())
    }

    /// See [`crate::runtime::Runtime::resize`].
    pub(crate) fn handle_resize(&mut self, replica: &ReplicaId, token: Token, promise: Use) {
        if let Some(existing) = self.replicas.get_mut(&(replica.clone(), token)) {
            existing.workload.spec.set_promise(promise);
        }
    }

    /// Stops every replica, each with its grace period.
    pub(crate) fn handle_stop_all(&mut self, now: BootTime, out: &mut Vec<Action>) {
        let ids: Vec<CopyId> = self.replicas.keys().cloned().collect();
        for replica in ids {
            if let Some(existing) = self.replicas.get_mut(&replica) {
                existing.stop(now, out);
            }
            self.after_change(&replica, out);
        }
    }

    /// See [`crate::runtime::Runtime::extend_lease`].
    pub(crate) fn handle_lease(&mut self, now: BootTime, until: BootTime) {
        self.lease.extend(now, until);
        if self.lease_end == LeaseEnd::Kill {
            self.lease.notice = Micros::ZERO;
        }
    }

    /// Ends the lease now, and with it the `fence` replicas.
    pub(crate) fn handle_early_lease_end(&mut self, now: BootTime, out: &mut Vec<Action>) {
        self.lease.until = self.lease.until.min(now);
        self.handle_time(now, out);
    }

    /// Returns the time at which [`Supervisor::handle_time`] must be called next. It MUST also be called after
    /// [`Supervisor::handle_lease`].
    pub(crate) fn deadline(&self) -> Option<BootTime> {
        let deadlines = |replica: &Replica| [replica.deadline(), replica.lease_deadline(self.lease)];
        self.timed.iter().filter_map(|id| self.replicas.get(id)).flat_map(deadlines).flatten().min()
    }

    /// Handles the lease, grace periods and back-offs.
    pub(crate) fn handle_time(&mut self, now: BootTime, out: &mut Vec<Action>) {
        debug_assert!(
            self.replicas.iter().all(|(id, replica)| !is_timed(replica) || self.timed.contains(id))
        );
        // Issue all kills first, so that nothing slow comes between lease expiry and the last kill.
        for id in &self.timed {
            if let Some(replica) = self.replicas.get_mut(id) {
                replica.follow_lease(now, self.lease, out);
            }
        }
        self.timed.retain(|id| {
            let Some(replica) = self.replicas.get_mut(id) else { return false };
            replica.handle_time(now, out);
            is_timed(replica)
        });
    }

    /// Handles the creation of the container's process.
    pub(crate) fn handle_spawned(
        &mut self,
        now: BootTime,
        slot: &Slot,
        pid: Option<u32>,
        out: &mut Vec<Action>,
    ) {
        self.update_replica(slot, out, |replica, out| replica.handle_spawned(now, slot.container, pid, out));
    }

    /// Handles a failure to create the container's process.
    pub(crate) fn handle_spawn_failed(
        &mut self,
        now: BootTime,
        slot: &Slot,
        failure: SpawnFailure,
        out: &mut Vec<Action>,
    ) {
        self.update_replica(slot, out, |replica, out| {
            replica.handle_spawn_failed(now, slot.container, failure, out);
        });
    }

    /// Handles the report that the container's program is running and its probes pass.
    pub(crate) fn handle_running(&mut self, slot: &Slot, out: &mut Vec<Action>) {
        self.update_replica(slot, out, |replica, out| replica.handle_running(slot.container, out));
    }

    /// Handles a failing probe.
    pub(crate) fn handle_unready(&mut self, slot: &Slot, message: String, out: &mut Vec<Action>) {
        self.update_replica(slot, out, |replica, out| replica.handle_unready(slot.container, message, out));
    }

    /// Handles a container that lacks something on this node, such as its program. It may succeed later, or
    /// on another node.
    pub(crate) fn handle_not_runnable(&mut self, slot: &Slot, message: String, out: &mut Vec<Action>) {
        self.update_replica(slot, out, |replica, out| {
            replica.handle_not_runnable(slot.container, message, out);
        });
    }

    /// Handles a container whose replica takes more of this node than it may.
    pub(crate) fn handle_evicted(
        &mut self,
        now: BootTime,
        slot: &Slot,
        message: String,
        out: &mut Vec<Action>,
    ) {
        self.update_replica(slot, out, |replica, out| replica.handle_evicted(now, message, out));
    }

    /// Handles the exit of the container's main process.
    pub(crate) fn handle_exited(&mut self, slot: &Slot, exit: Exit, out: &mut Vec<Action>) {
        self.update_replica(slot, out, |replica, out| replica.handle_exited(slot.container, exit, out));
    }

    /// Handles the confirmation that no process of the container is left.
    pub(crate) fn handle_gone(&mut self, now: BootTime, slot: &Slot, out: &mut Vec<Action>) {
        self.update_replica(slot, out, |replica, out| replica.handle_gone(now, slot.container, out));
    }

    /// Applies `change` to the slot's replica, and forgets the replica if it has stopped as a result.
    fn update_replica(
        &mut self,
        slot: &Slot,
        out: &mut Vec<Action>,
        change: impl FnOnce(&mut Replica, &mut Vec<Action>),
    ) {
        if let Some(replica) = self.replicas.get_mut(&slot.copy()) {
            change(replica, out);
            self.after_change(&slot.copy(), out);
        }
    }

    /// Follows a change of a replica, which may have a new deadline, or be stopped and so forgotten.
    fn after_change(&mut self, replica: &CopyId, out: &mut Vec<Action>) {
        self.timed.insert(replica.clone());
        if self.replicas.get(replica).is_some_and(Replica::is_stopped)
            && let Some(stopped) = self.replicas.remove(replica)
        {
            self.timed.remove(replica);
            out.extend(stopped.waiters.into_iter().map(Action::StopProven));
        }
    }
}

fn is_timed(replica: &Replica) -> bool {
    replica.workload.needs_lease() || replica.deadline().is_some()
}
