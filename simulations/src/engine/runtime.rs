//! The simulated container runtime of a machine: the copies that really run there, whatever the cores
//! believe.
//!
//! The processes survive the agent. The guard, a separate process, kills the `fence` copies when their lease
//! expires. A reboot kills all of them.

use std::collections::BTreeMap;

use codeco_placement::ledger::{LedgerInput, RuntimeFact};
use codeco_protocol::checkpoint::Reference;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::Token;
use codeco_protocol::units::BootTime;
use codeco_protocol::usage::Use;
use codeco_protocol::workload::{PartitionPolicy, Workload};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    Pending,
    Running,
    Ready,
}

/// The way in which a job's process has ended by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Exit {
    Success,
    Failure,
}

impl Exit {
    /// Returns the report to the ledger.
    pub(crate) fn fact(self) -> RuntimeFact {
        match self {
            Self::Success => RuntimeFact::Finished,
            Self::Failure => RuntimeFact::Failed,
        }
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Process {
    pub(crate) id: u64,
    pub(crate) workload: Workload,
    pub(crate) state: State,
    pub(crate) stopping: bool,
    /// The runtime lists a job that has ended until it is stopped or the machine reboots.
    pub(crate) exit: Option<Exit>,
}

impl Process {
    /// Returns `true` from the start of the process until its end, ready or not.
    pub(crate) fn runs(&self) -> bool {
        self.state != State::Pending && self.exit.is_none()
    }

    /// Returns `true` if the process is a serving copy of the replica.
    pub(crate) fn serves(&self, replica: &ReplicaId) -> bool {
        self.state == State::Ready && self.runs() && !self.stopping && self.workload.replica == *replica
    }

    /// Returns `true` if the copy has the `fence` partition policy.
    pub(crate) fn is_fence(&self) -> bool {
        self.workload.spec.partition == PartitionPolicy::Fence
    }

    pub(crate) fn needs_lease(&self) -> bool {
        self.workload.needs_lease()
    }
}

#[derive(Debug, Default)]
pub(crate) struct Runtime {
    processes: BTreeMap<(ReplicaId, Token), Process>,
    // End of the lease that the guard enforces.
    guard_until: BootTime,
    // Number of processes ever started; also the id of the last one.
    started: u64,
    /// The checkpoints that stopped copies have left on disk.
    checkpoints: BTreeMap<(ReplicaId, Token), Reference>,
}

impl Runtime {
    /// Handles a start order. Returns the id of the new process, or `None` if it already exists.
    pub(crate) fn start(&mut self, workload: Workload) -> Option<u64> {
        let key = (workload.replica.clone(), workload.token);
        if self.processes.contains_key(&key) {
            return None;
        }
        self.started += 1;
        let id = self.started;
        self.processes
            .insert(key, Process { id, workload, state: State::Pending, stopping: false, exit: None });
        Some(id)
    }

    /// Handles a stop order. Returns `Some(true)` if a running process must be waited for, `Some(false)` if
    /// nothing runs, and `None` if the process is already stopping.
    pub(crate) fn stop(&mut self, replica: &ReplicaId, token: Token) -> Option<bool> {
        let key = (replica.clone(), token);
        let Some(process) = self.processes.get_mut(&key) else { return Some(false) };
        if process.state == State::Pending {
            self.processes.remove(&key);
            return Some(false);
        }
        // Mark the process as stopping. The result is `None` if it already was.
        (!std::mem::replace(&mut process.stopping, true)).then_some(true)
    }

    /// Removes a copy that has stopped as ordered, and returns its checkpoint, if any. A `fence` copy that
    /// ran leaves one for its successor: the text of its own token.
    pub(crate) fn stopped(&mut self, replica: &ReplicaId, token: Token) -> Option<Reference> {
        let key = (replica.clone(), token);
        if self.processes.remove(&key).is_some_and(|process| process.runs() && process.is_fence()) {
            self.checkpoints.extend(
                Reference::read(token.to_string().as_bytes())
                    .ok()
                    .map(|checkpoint| (key.clone(), checkpoint)),
            );
        }
        self.checkpoints.get(&key).cloned()
    }

    /// Handles a change of a copy's promise.
    pub(crate) fn resize(&mut self, resized: &Workload) {
        if let Some(process) = self.processes.get_mut(&(resized.replica.clone(), resized.token)) {
            process.workload.spec.set_promise(Use::of(&resized.spec.resources));
        }
    }

    pub(crate) fn remove(&mut self, replica: &ReplicaId, token: Token) {
        self.processes.remove(&(replica.clone(), token));
    }

    pub(crate) fn process(&self, replica: &ReplicaId, token: Token) -> Option<&Process> {
        self.processes.get(&(replica.clone(), token))
    }

    pub(crate) fn by_id(&mut self, id: u64) -> Option<&mut Process> {
        self.processes.values_mut().find(|process| process.id == id)
    }

    /// Extends the lease that the guard enforces.
    pub(crate) fn extend_lease(&mut self, until: BootTime) {
        self.guard_until = self.guard_until.max(until);
    }

    pub(crate) fn lease_until(&self) -> BootTime {
        self.guard_until
    }

    /// Returns `true` if any process needs a lease.
    pub(crate) fn has_fenced(&self) -> bool {
        self.processes.values().any(Process::needs_lease)
    }

    pub(crate) fn lease_holds(&self, now: BootTime) -> bool {
        now < self.guard_until
    }

    /// Kills all running processes that need a lease, as the guard does.
    pub(crate) fn kill_fenced(&mut self) -> Vec<(ReplicaId, Token)> {
        let dead: Vec<_> = self
            .processes
            .iter()
            .filter(|(_, process)| process.runs() && process.needs_lease())
            .map(|(key, _)| key.clone())
            .collect();
        for key in &dead {
            self.processes.remove(key);
        }
        dead
    }

    /// Returns what an agent that has just started learns from the runtime.
    pub(crate) fn listing(&self) -> Vec<LedgerInput> {
        let mut inputs = vec![LedgerInput::Listed(self.processes().map(|it| it.workload.clone()).collect())];
        for Process { workload, state, exit, .. } in self.processes() {
            let fact = match (exit, state) {
                (Some(exit), _) => exit.fact(),
                (None, State::Ready) => RuntimeFact::Ready,
                (None, _) => continue,
            };
            inputs.push(LedgerInput::Runtime {
                replica: workload.replica.clone(),
                token: workload.token,
                fact,
            });
        }
        inputs
    }

    pub(crate) fn reboot(&mut self) {
        self.processes.clear();
        self.guard_until = BootTime(0);
    }

    pub(crate) fn processes(&self) -> impl Iterator<Item = &Process> {
        self.processes.values()
    }
}
