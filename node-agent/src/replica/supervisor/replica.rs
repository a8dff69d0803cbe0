//! The state machine of one replica and its containers.

use codeco_protocol::units::BootTime;
use codeco_protocol::workload::{RestartPolicy, Workload};

use super::container::{Container, ContainerState};
use super::{Action, Signal, Slot, SpawnFailure};
use crate::replica::containers::Role;
use crate::replica::{
    DEADLINE_EXCEEDED, Exit, KillCause, Lease, ReplicaPhase, RunningReplica, RuntimeEvent, RuntimeEventKind,
};

/// Number of consecutive starts that may fail because the node lacks something (about 13 s of back-off). The
/// replica is then rejected, so that another node can try.
const FAILED_STARTS_MAX: u32 = 8;
/// The exit of a process that has received SIGKILL.
const KILLED: Exit = Exit::Signal(9);

/// The message about a replica that had got its notice when the lease was renewed.
pub(super) const RENEWED_TOO_LATE: &str = "it was asked to stop in the last tenth of its node's lease, and the \
    renewal came after that; it starts again once it has stopped, and a longer --lease-ms avoids this";

/// The reason why a replica ends.
#[derive(Debug, Clone, PartialEq, Eq)]
enum EndCause {
    Finished,
    Failed(String),
    LeaseExpired,
    Stopped,
    Rejected(String),
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum State {
    Alive,
    /// Terminating. It is killed at `kill_at`, the end of its grace period, which is `None` once the kill was
    /// sent.
    Ending {
        cause: EndCause,
        kill_at: Option<BootTime>,
    },
    // Ended: nothing runs, and nothing will be started.
    Over(EndCause),
}

#[derive(Debug)]
pub(super) struct Replica {
    pub(super) workload: Workload,
    // The callers to notify with `Action::StopProven`.
    pub(super) waiters: Vec<u64>,
    started_at: BootTime,
    /// The time at which a job that has not ended is stopped, and has failed.
    fails_at: Option<BootTime>,
    restarts: u32,
    /// The restarts that followed a failure of the program, which count against a job's `backoffLimit`.
    retries: u32,
    ready: bool,
    /// True from the notice until the lease ends or is renewed. The replica's end is reported only then,
    /// because the agent would start it again under the rest of the same lease.
    is_on_notice: bool,
    /// The limit at which the replica was killed, after it had been asked to stop.
    kill_cause: Option<KillCause>,
    state: State,
    containers: Vec<Container>,
}

impl Replica {
    pub(super) fn start(
        now: BootTime,
        workload: Workload,
        containers: Vec<(Role, String)>,
        out: &mut Vec<Action>,
    ) -> Self {
        let containers = containers.into_iter().map(|(role, name)| Container::new(now, role, name)).collect();
        let mut replica = Self {
            fails_at: workload.spec.run_deadline().map(|span| now + span),
            workload,
            waiters: Vec::new(),
            started_at: now,
            restarts: 0,
            retries: 0,
            ready: false,
            is_on_notice: false,
            kill_cause: None,
            state: State::Alive,
            containers,
        };
        replica.start_next(out);
        replica
    }

    /// Starts the first init container that has not passed, or after the last one all containers.
    fn start_next(&mut self, out: &mut Vec<Action>) {
        let awaited = self.containers.iter().position(|it| it.role != Role::Main && !it.has_passed);
        for index in awaited.map_or(0..self.containers.len(), |index| index..index + 1) {
            if self.state == State::Alive && self.containers[index].state == ContainerState::Pending {
                self.containers[index].state = ContainerState::Spawning;
                out.push(Action::Spawn(self.slot(index)));
            }
        }
    }

    fn pass(&mut self, index: usize, out: &mut Vec<Action>) {
        self.containers[index].has_passed = true;
        self.start_next(out);
    }

    /// Returns `true` if nothing is running and nothing will be started.
    pub(super) fn is_over(&self) -> bool {
        matches!(self.state, State::Over(_))
    }

    /// Returns `true` if the replica has ended and no longer belongs to this node.
    pub(super) fn is_stopped(&self) -> bool {
        matches!(self.state, State::Over(EndCause::Stopped | EndCause::Rejected(_)))
    }

    /// Returns `true` if the replica must be killed when the lease expires.
    fn must_die_at_lease_end(&self) -> bool {
        self.workload.needs_lease()
            && match self.state {
                State::Alive => true,
                // Without `kill_at`, the kill has been sent already.
                State::Ending { kill_at, .. } => kill_at.is_some() || self.is_on_notice,
                State::Over(_) => false,
            }
    }

    /// Returns the time at which the replica is asked to stop. It needs no more notice than its grace period.
    fn notice_at(&self, lease: Lease) -> BootTime {
        lease.before_end(lease.notice.min(self.workload.spec.stop_grace))
    }

    /// Returns the time at which [`Self::follow_lease`] acts next, unless the lease is renewed.
    pub(super) fn lease_deadline(&self, lease: Lease) -> Option<BootTime> {
        let next = if self.state == State::Alive { self.notice_at(lease) } else { lease.until };
        self.must_die_at_lease_end().then_some(next)
    }

    /// Asks a `fence` replica to stop shortly before the lease ends, and kills it at the end.
    pub(super) fn follow_lease(&mut self, now: BootTime, lease: Lease, out: &mut Vec<Action>) {
        if !self.must_die_at_lease_end() {
            return;
        }
        let is_notice_due = now >= self.notice_at(lease);
        if now >= lease.until {
            self.is_on_notice = false;
            if self.state != State::Alive {
                self.kill_cause.get_or_insert(KillCause::LeaseEnded);
            }
            self.end(EndCause::LeaseExpired, Signal::Kill, out);
        } else if is_notice_due && self.state == State::Alive {
            self.is_on_notice = true;
            self.end_with_grace(now, EndCause::LeaseExpired, out);
        } else if self.is_on_notice && !is_notice_due {
            // The renewal came after the signal, which cannot be taken back: a database may already refuse its
            // clients. So the replica has the rest of its grace period to stop, and the agent starts it again.
            self.is_on_notice = false;
            out.push(self.event(RuntimeEventKind::Unready { message: RENEWED_TOO_LATE.to_owned() }));
            self.finish_if_gone(out);
        }
    }

    pub(super) fn deadline(&self) -> Option<BootTime> {
        match self.state {
            State::Alive => {
                self.containers.iter().filter_map(Container::waits_until).chain(self.fails_at).min()
            }
            State::Ending { kill_at, .. } => kill_at,
            State::Over(_) => None,
        }
    }

    pub(super) fn handle_time(&mut self, now: BootTime, out: &mut Vec<Action>) {
        match &mut self.state {
            State::Alive if self.fails_at.is_some_and(|at| now >= at) => {
                self.end_with_grace(now, EndCause::Failed(DEADLINE_EXCEEDED.to_owned()), out);
            }
            State::Alive => {
                for index in 0..self.containers.len() {
                    if self.containers[index].waits_until().is_some_and(|until| now >= until) {
                        self.containers[index].state = ContainerState::Spawning;
                        out.push(Action::Spawn(self.slot(index)));
                    }
                }
            }
            State::Ending { kill_at, .. } => {
                if kill_at.is_some_and(|at| now >= at) {
                    *kill_at = None;
                    // A grace period of zero asks for the kill, which is then no news.
                    let grace = self.workload.spec.stop_grace;
                    self.kill_cause = (grace.0 > 0).then_some(KillCause::GraceOver(grace));
                    self.signal_all(Signal::Kill, out);
                }
            }
            State::Over(_) => {}
        }
    }

    /// Stops the replica with its grace period. If it is already ending for another reason, the cause becomes
    /// `Stopped`.
    pub(super) fn stop(&mut self, now: BootTime, out: &mut Vec<Action>) {
        match &mut self.state {
            State::Alive => self.end_with_grace(now, EndCause::Stopped, out),
            State::Ending { cause, .. } => {
                *cause = EndCause::Stopped;
                self.is_on_notice = false;
                self.finish_if_gone(out);
            }
            State::Over(cause) => {
                *cause = EndCause::Stopped;
                out.push(self.event(RuntimeEventKind::Stopped));
            }
        }
    }

    fn end_with_grace(&mut self, now: BootTime, cause: EndCause, out: &mut Vec<Action>) {
        self.state = State::Ending { cause, kill_at: Some(now + self.workload.spec.stop_grace) };
        self.signal_all(Signal::Terminate, out);
        self.finish_if_gone(out);
    }

    /// Ends the replica for `cause`. If it is already ending, the earlier cause is kept, but the grace period
    /// is cut short.
    fn end(&mut self, cause: EndCause, signal: Signal, out: &mut Vec<Action>) {
        match &mut self.state {
            State::Alive => self.state = State::Ending { cause, kill_at: None },
            State::Ending { kill_at, .. } => *kill_at = None,
            State::Over(_) => return,
        }
        self.signal_all(signal, out);
        self.finish_if_gone(out);
    }

    pub(super) fn handle_spawned(
        &mut self,
        now: BootTime,
        index: usize,
        pid: Option<u32>,
        out: &mut Vec<Action>,
    ) {
        let Some(container) = self.containers.get_mut(index) else { return };
        container.state = ContainerState::Starting;
        container.pid = pid;
        container.since = now;
        let container_name = self.name(index);
        out.push(self.event(RuntimeEventKind::Started { container: container_name, pid }));
        if pid.is_some() && self.containers[index].role == (Role::Sidecar { has_startup_probe: false }) {
            self.pass(index, out);
        }
        // A stop was ordered while the process was being created, so the earlier signal may have missed it.
        if let State::Ending { kill_at, .. } = self.state {
            let signal = if kill_at.is_some() { Signal::Terminate } else { Signal::Kill };
            out.push(Action::Signal(self.slot(index), signal));
        }
    }

    pub(super) fn handle_spawn_failed(
        &mut self,
        now: BootTime,
        index: usize,
        failure: SpawnFailure,
        out: &mut Vec<Action>,
    ) {
        let Some(container) = self.containers.get_mut(index) else { return };
        // 127 is the exit code that Unix shells use for a program that cannot be run.
        container.state = ContainerState::Over(Exit::Code(127));
        match failure {
            SpawnFailure::Transient(_) if self.state == State::Alive => self.restart(now, index, out),
            SpawnFailure::Transient(message) | SpawnFailure::Permanent(message) => {
                self.end(EndCause::Failed(message), Signal::Kill, out);
            }
        }
    }

    pub(super) fn handle_running(&mut self, index: usize, out: &mut Vec<Action>) {
        let Some(container) = self.containers.get_mut(index) else { return };
        if container.state == ContainerState::Starting {
            container.state = ContainerState::Running;
        }
        if container.role.is_sidecar() {
            self.pass(index, out);
        }
        if !self.ready && self.state == State::Alive && self.containers.iter().all(Container::is_healthy) {
            self.ready = true;
            out.push(self.event(RuntimeEventKind::Ready));
        }
    }

    pub(super) fn handle_unready(&mut self, index: usize, message: String, out: &mut Vec<Action>) {
        let Some(container) = self.containers.get_mut(index).filter(|_| self.state == State::Alive) else {
            return;
        };
        if container.state == ContainerState::Running {
            container.state = ContainerState::Starting;
        }
        self.ready = false;
        out.push(self.event(RuntimeEventKind::Unready { message }));
    }

    pub(super) fn handle_not_runnable(&mut self, index: usize, message: String, out: &mut Vec<Action>) {
        // Fail instead of retrying: the other containers may have done work that must not be repeated.
        if self.workload.spec.restart == RestartPolicy::Never && self.containers.len() > 1 {
            return self.end(EndCause::Failed(message), Signal::Kill, out);
        }
        if let Some(container) = self.containers.get_mut(index) {
            container.start_error = Some(message.clone());
        }
        self.handle_unready(index, message, out);
    }

    pub(super) fn handle_evicted(&mut self, now: BootTime, message: String, out: &mut Vec<Action>) {
        if self.state != State::Alive {
            return;
        }
        let cause = match self.workload.spec.restart {
            RestartPolicy::Always => EndCause::Rejected(message),
            // A job that was placed anew would repeat its work without end.
            RestartPolicy::OnFailure | RestartPolicy::Never => EndCause::Failed(message),
        };
        self.end_with_grace(now, cause, out);
    }

    pub(super) fn handle_exited(&mut self, index: usize, exit: Exit, out: &mut Vec<Action>) {
        let Some(container) = self.containers.get_mut(index) else { return };
        container.state = ContainerState::Draining(exit);
        container.pid = None;
        // Do not report the exit status after a failed start; it would hide the real reason. That of a sidecar at
        // the end would pass for the result of a job.
        if container.start_error.is_none() && (self.state == State::Alive || !container.role.is_sidecar()) {
            let container_name = self.name(index);
            out.push(self.event(RuntimeEventKind::Exited { container: container_name, exit }));
        }
        if let Some(cause) = self.kill_cause.filter(|_| exit == KILLED) {
            let app = self.workload.spec.app.clone();
            out.push(self.event(RuntimeEventKind::Killed { app, container: self.name(index), cause }));
        }
    }

    pub(super) fn handle_gone(&mut self, now: BootTime, index: usize, out: &mut Vec<Action>) {
        let Some(container) = self.containers.get_mut(index) else { return };
        let ContainerState::Draining(exit) = container.state else { return };
        container.state = ContainerState::Over(exit);
        let start_error = container.start_error.take();
        container.failed_starts = if start_error.is_some() { container.failed_starts + 1 } else { 0 };
        let gives_up = container.failed_starts >= FAILED_STARTS_MAX;
        let role = container.role;
        if self.state != State::Alive {
            let has_grace = matches!(self.state, State::Ending { kill_at: Some(_), .. });
            if has_grace && !role.is_sidecar() && !self.needs_sidecars() {
                self.signal_all(Signal::Terminate, out);
            }
            return self.finish_if_gone(out);
        }
        if role == Role::Init && start_error.is_none() && exit.success() {
            return self.pass(index, out);
        }
        let policy = if role.is_sidecar() {
            RestartPolicy::Always
        } else {
            self.workload.spec.restart_policy_after(self.retries)
        };
        // A start that could not run the program is retried under every restart policy.
        match (start_error, policy) {
            (Some(start_error), _) if gives_up => {
                self.end_with_grace(now, EndCause::Rejected(start_error), out);
            }
            (Some(_), _) | (None, RestartPolicy::Always) => self.restart(now, index, out),
            (None, RestartPolicy::OnFailure) if !exit.success() => {
                self.retries = self.retries.saturating_add(1);
                self.restart(now, index, out);
            }
            (None, RestartPolicy::OnFailure | RestartPolicy::Never) => self.conclude(now, out),
        }
    }

    fn restart(&mut self, now: BootTime, index: usize, out: &mut Vec<Action>) {
        let container = &mut self.containers[index];
        let delay = container.back_off.next(now.since(container.since));
        container.state = ContainerState::Waiting(now + delay);
        self.restarts = self.restarts.saturating_add(1);
        // The replica becomes ready again once all its containers are running.
        self.ready = false;
        let container_name = self.name(index);
        out.push(self.event(RuntimeEventKind::Restarting { container: container_name, delay }));
    }

    /// Returns `true` if a container other than a sidecar may still have a process.
    fn needs_sidecars(&self) -> bool {
        self.containers.iter().any(|container| !container.role.is_sidecar() && container.is_live())
    }

    /// Once all containers have exited on their own, or an init container has failed, ends the replica as finished
    /// or failed.
    fn conclude(&mut self, now: BootTime, out: &mut Vec<Action>) {
        let exits = || self.containers.iter().enumerate().filter_map(|(i, c)| Some((i, c.final_exit()?)));
        let has_failed_init =
            exits().any(|(i, exit)| self.containers[i].role == Role::Init && !exit.success());
        let is_unfinished =
            |container: &Container| container.role == Role::Main && container.final_exit().is_none();
        if !has_failed_init && self.containers.iter().any(is_unfinished) {
            return;
        }
        let cause = match exits().find(|(_, exit)| !exit.success()) {
            None => EndCause::Finished,
            Some((index, exit)) => {
                let is_limited = self.workload.spec.backoff_limit().is_some();
                let rule =
                    if is_limited { "backoffLimit is reached" } else { "restartPolicy forbids a retry" };
                EndCause::Failed(format!(
                    "container {:?} ended with {exit}, and its {rule}",
                    self.name(index)
                ))
            }
        };
        self.end_with_grace(now, cause, out);
    }

    /// Completes the end of an ending replica, once no container has a process left.
    fn finish_if_gone(&mut self, out: &mut Vec<Action>) {
        let State::Ending { cause, .. } = &self.state else { return };
        if self.is_on_notice || self.containers.iter().any(|container| container.final_exit().is_none()) {
            return;
        }
        let cause = cause.clone();
        let kind = match &cause {
            EndCause::Finished => RuntimeEventKind::Finished,
            EndCause::Failed(message) => RuntimeEventKind::Failed { message: message.clone() },
            EndCause::LeaseExpired => RuntimeEventKind::LeaseExpired,
            EndCause::Stopped => RuntimeEventKind::Stopped,
            EndCause::Rejected(message) => RuntimeEventKind::Rejected { message: message.clone() },
        };
        self.state = State::Over(cause);
        out.push(self.event(kind));
    }

    fn signal_all(&mut self, signal: Signal, out: &mut Vec<Action>) {
        // Sidecars are asked to stop after the containers that they serve.
        let spares_sidecars = signal == Signal::Terminate && self.needs_sidecars();
        for index in 0..self.containers.len() {
            match self.containers[index].state {
                // Cancel the pending start. There is no process to signal.
                ContainerState::Pending | ContainerState::Waiting(_) => {
                    self.containers[index].state = ContainerState::Over(Exit::Code(0));
                }
                _ if spares_sidecars && self.containers[index].role.is_sidecar() => {}
                // Signal a pending start too: it may be slow, and must not reach its program.
                ContainerState::Spawning | ContainerState::Starting | ContainerState::Running => {
                    out.push(Action::Signal(self.slot(index), signal));
                }
                // The shell already kills the remaining processes of a draining container.
                ContainerState::Draining(_) | ContainerState::Over(_) => {}
            }
        }
    }

    pub(super) fn describe(&self) -> RunningReplica {
        RunningReplica {
            workload: self.workload.clone(),
            phase: self.phase(),
            pid: self.containers.iter().find_map(|container| container.pid),
            started_at: self.started_at,
            restarts: self.restarts,
        }
    }

    fn phase(&self) -> ReplicaPhase {
        match &self.state {
            State::Over(EndCause::Finished) => ReplicaPhase::Finished,
            State::Over(EndCause::Failed(message)) => ReplicaPhase::Failed { message: message.clone() },
            State::Over(EndCause::LeaseExpired) => ReplicaPhase::LeaseExpired,
            // A stopped or rejected replica is removed at once, so in practice only `Ending` is listed.
            State::Over(EndCause::Stopped | EndCause::Rejected(_)) | State::Ending { .. } => {
                ReplicaPhase::Stopping
            }
            State::Alive => {
                let is_waiting = |c: &Container| matches!(c.state, ContainerState::Waiting(_));
                if self.containers.iter().any(is_waiting) {
                    ReplicaPhase::BackingOff
                } else if self.ready {
                    ReplicaPhase::Running
                } else {
                    ReplicaPhase::Starting
                }
            }
        }
    }

    fn slot(&self, container: usize) -> Slot {
        Slot { replica: self.workload.replica.clone(), token: self.workload.token, container }
    }

    fn name(&self, index: usize) -> String {
        self.containers.get(index).map_or_default(|container| container.name.clone())
    }

    fn event(&self, kind: RuntimeEventKind) -> Action {
        Action::Event(RuntimeEvent {
            replica: self.workload.replica.clone(),
            token: self.workload.token,
            kind,
        })
    }
}
