//! The guard's event loop: waits for events, passes them to the supervisor and carries out its actions. The
//! supervisor is the state machine that decides on starts and stops. The engine runs the containers, each
//! identified by a `Slot`.

mod agent;
mod leaving;

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixListener;

use codeco_fabric::clock::boot_now;
use codeco_protocol::compat::sentences::RUN_CONTAINER_ERROR;
use codeco_protocol::units::{BootTime, Micros};
use rustix::process::setsid;

use self::agent::Agents;
use self::leaving::{Charge, Leaving};
use super::engine::{ContainerEvent, Engine, RecoveredState, SpawnProgress};
use super::lock::{self, LockError, Standbys};
use super::messages::Answer;
use super::options::GuardOptions;
use super::socket;
use super::sources::{Source, Sources};
use super::timer::Timer;
use crate::replica::supervisor::{Action, InitContainers, LeaseEnd, Slot, SpawnFailure, Supervisor};

/// Pause after a connection that could not be accepted.
const ACCEPT_PAUSE: Micros = Micros::from_millis(100);

/// The reason why a guard cannot start. Nothing was started or left behind.
#[derive(Debug, thiserror::Error)]
pub(super) enum OpenError {
    #[error(transparent)]
    Lock(#[from] LockError),
    #[error(
        "{count} processes of a former guard survive SIGKILL; the node accepts no replicas until they exit"
    )]
    Leftovers { count: usize },
    #[error("the guard cannot {what}: {source}")]
    System { what: &'static str, source: io::Error },
}

impl OpenError {
    pub(super) fn is_locked(&self) -> bool {
        matches!(self, Self::Lock(LockError::Locked { .. }))
    }
}

#[derive(Debug)]
pub(super) struct Server<E> {
    options: GuardOptions,
    lock: File,
    /// `None` for a guard of processes, which die with it and so cannot be handed over.
    standbys: Option<Standbys>,
    leaving: Option<Leaving>,
    listener: UnixListener,
    timer: Timer,
    supervisor: Supervisor,
    engine: E,
    agents: Agents,
    // No connection is accepted before this time.
    accept_at: BootTime,
    idle_since: Option<BootTime>,
}

impl<E: Engine> Server<E> {
    /// Takes over the state folder: locks it, recovers what an earlier guard has left, and listens on the
    /// socket.
    pub(super) fn open(options: GuardOptions) -> Result<Self, OpenError> {
        let failed = |what| move |source| OpenError::System { what, source };
        // This fails if the process already leads a session, which is just as good.
        let _ = setsid();
        let standbys = options.cri.is_some().then(|| Standbys::join(&options.state_folder));
        let standbys = standbys.transpose().map_err(failed("wait for its folder"))?;
        let lock = lock::lock(&options.state_folder, options.standby)?;
        let (engine, RecoveredState { lease_until, workloads }) = E::open(&options)?;
        let listener = socket::listen(&options.state_folder).map_err(failed("listen on its socket"))?;
        // A kubelet would take a pod's exit on notice for a crash, or for the success of a job.
        let lease_end = if options.cri.is_some() { LeaseEnd::Kill } else { LeaseEnd::NoticeThenKill };
        // A kubelet starts the init containers of a pod.
        let init_containers =
            if options.cri.is_some() { InitContainers::Skipped } else { InitContainers::Started };
        let mut server = Self {
            timer: Timer::new().map_err(failed("make a timer"))?,
            options,
            lock,
            standbys,
            leaving: None,
            listener,
            supervisor: Supervisor::new(lease_end).with(init_containers),
            engine,
            agents: Agents::new(),
            accept_at: BootTime::default(),
            idle_since: None,
        };
        server.supervisor.handle_lease(boot_now(), lease_until);
        for workload in workloads {
            server.feed(|supervisor, now, out| supervisor.handle_recovered(now, workload, out));
        }
        if let Some(standbys) = &server.standbys {
            standbys.leave().map_err(failed("take charge of its folder"))?;
        }
        Ok(server)
    }

    /// Runs the loop until the guard is shut down, has been idle for too long, or has handed its pods over.
    pub(super) fn run(&mut self) {
        loop {
            // Handle deadlines first in every round: nothing may delay lease enforcement.
            self.feed(Supervisor::handle_time);
            let now = boot_now();
            let events = self.engine.tick(now);
            self.dispatch(events);
            // The socket is the successor's by now, so it stays.
            if self.engine.is_leaving() && self.leave(now) == Charge::HandedOver {
                return;
            }
            if self.is_done(now) {
                break;
            }
            if let Err(error) = self.timer.set(self.deadline(now)) {
                guard_log!("the timer cannot be set: {error}");
            }
            let ready = self.wait(now);
            // Each container's init process enforces the lease too, and may have killed it while the guard
            // was paused. Handle the time first, so that this counts as lease expiry and not as a crash.
            self.feed(Supervisor::handle_time);
            for source in ready {
                self.handle(&source);
            }
        }
        if let Err(error) = socket::remove(&self.options.state_folder) {
            guard_log!("its socket cannot be removed: {error}");
        }
    }

    fn wait(&self, now: BootTime) -> Vec<Source> {
        let mut sources = Sources::default();
        // `false`: wait only for input.
        sources.add(Source::Timer, self.timer.as_fd(), false);
        if now >= self.accept_at {
            sources.add(Source::Listener, self.listener.as_fd(), false);
        }
        self.agents.add_to(&mut sources);
        self.engine.register_sources(&mut sources);
        sources.wait()
    }

    fn deadline(&self, now: BootTime) -> Option<BootTime> {
        let accept = (self.accept_at > now).then_some(self.accept_at);
        let idle = self.idle_since.map(|since| since + self.options.idle_after.into());
        let leaving = self.leaving.as_ref().map(|leaving| leaving.next_look);
        [self.supervisor.deadline(), self.engine.deadline(), accept, idle, leaving]
            .into_iter()
            .flatten()
            .min()
    }

    fn handle(&mut self, source: &Source) {
        match source {
            Source::Timer => {}
            Source::Listener => match self.listener.accept() {
                Ok((stream, _)) => self.agents.accept(stream),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => {
                    guard_log!("a connection cannot be accepted: {error}");
                    self.accept_at = boot_now() + ACCEPT_PAUSE;
                }
            },
            // A newcomer is a connection that has not sent a hello yet.
            Source::Newcomer => self.agents.on_newcomer_ready(),
            Source::Agent => self.on_agent_ready(),
            Source::Report(_) | Source::Exit(_) | Source::Pods => {
                let events = self.engine.on_ready(source, boot_now());
                self.dispatch(events);
            }
        }
    }

    /// Passes container events to the supervisor.
    fn dispatch(&mut self, events: Vec<ContainerEvent>) {
        for event in events {
            match event {
                ContainerEvent::Started(slot, pid) => {
                    self.feed(|supervisor, now, out| supervisor.handle_spawned(now, &slot, pid, out));
                }
                ContainerEvent::Running(slot) => {
                    self.feed(|supervisor, _, out| supervisor.handle_running(&slot, out));
                }
                ContainerEvent::Unready(slot, why) => {
                    let message = format!("container {:?}: {why}", self.container_name(&slot));
                    self.feed(|supervisor, _, out| supervisor.handle_unready(&slot, message, out));
                }
                ContainerEvent::NotRunnable(slot, why) => {
                    let name = self.container_name(&slot);
                    let message = format!("container {name:?} ({RUN_CONTAINER_ERROR}): {why}");
                    self.feed(|supervisor, _, out| supervisor.handle_not_runnable(&slot, message, out));
                }
                ContainerEvent::Evicted(slot, why) => {
                    let message = format!("container {:?}: {why}", self.container_name(&slot));
                    self.feed(|supervisor, now, out| supervisor.handle_evicted(now, &slot, message, out));
                }
                ContainerEvent::Exited(slot, exit) => {
                    self.feed(|supervisor, _, out| supervisor.handle_exited(&slot, exit, out));
                }
                ContainerEvent::Gone(slot) => {
                    self.feed(|supervisor, now, out| supervisor.handle_gone(now, &slot, out));
                }
            }
        }
    }

    /// Passes an input to the supervisor and carries out the resulting actions.
    fn feed(&mut self, input: impl FnOnce(&mut Supervisor, BootTime, &mut Vec<Action>)) {
        let mut out = Vec::new();
        input(&mut self.supervisor, boot_now(), &mut out);
        let mut actions = VecDeque::from(out);
        while let Some(action) = actions.pop_front() {
            match action {
                Action::Spawn(slot) => actions.extend(self.spawn(&slot)),
                Action::Signal(slot, signal) => self.engine.signal(&slot, signal),
                Action::Event(event) => {
                    self.engine.observe(&event);
                    self.agents.send_event(event);
                }
                Action::StopProven(waiter) => self.agents.answer_waiter(waiter, Answer::Stopped(Ok(()))),
            }
        }
    }

    fn spawn(&mut self, slot: &Slot) -> Vec<Action> {
        let mut out = Vec::new();
        let result = match self.supervisor.workload(slot) {
            Some(workload) => self.engine.spawn(slot, workload),
            None => Err(SpawnFailure::Permanent("its specification is gone".into())),
        };
        match result {
            Ok(SpawnProgress::Done) => self.supervisor.handle_spawned(boot_now(), slot, None, &mut out),
            Ok(SpawnProgress::Pending) => {}
            Err(failure) => {
                let (SpawnFailure::Permanent(message) | SpawnFailure::Transient(message)) = &failure;
                guard_log!("{}: {message}", slot.replica);
                self.supervisor.handle_spawn_failed(boot_now(), slot, failure, &mut out);
            }
        }
        out
    }

    fn container_name(&self, slot: &Slot) -> &str {
        let workload = self.supervisor.workload(slot);
        workload.and_then(|workload| workload.spec.containers.get(slot.container)).map_or("", |c| &c.name)
    }

    /// Returns `true` if the guard should exit: nothing runs, and it was asked to exit or has been idle for
    /// too long.
    fn is_done(&mut self, now: BootTime) -> bool {
        if self.supervisor.is_active() {
            self.idle_since = None;
            return false;
        }
        if self.agents.finish_shutdown() || (self.engine.is_leaving() && self.engine.is_saved()) {
            return true;
        }
        // The guard is not idle while an agent is connected, the engine needs it, or it runs as a standby.
        if self.agents.are_present() || self.engine.is_needed() || self.options.standby {
            self.idle_since = None;
            return false;
        }
        let since = *self.idle_since.get_or_insert(now);
        now >= since + self.options.idle_after.into()
    }
}
