//! Runs the Kubernetes probes of one container, and its `preStop` hook. They run inside its init, the helper
//! process that is the parent of the container's program.

mod check;
mod command;
mod http;
pub(super) mod location;
mod own_ports;
mod rules;

use std::io;
use std::os::fd::BorrowedFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use codeco_protocol::api::{Probe, ProbeAction, ProbeKind};
use codeco_protocol::units::BootTime;

use super::init::log_aside;
use super::init_socket::InitSocket;
use super::setup::ProcessEnvironment;
use super::shim;
pub(super) use own_ports::OwnPorts;
pub(super) use rules::ProbeVerdict;
use rules::Rules;

/// The index of a probe and the result of its check.
type Outcome = (u8, Result<(), String>);

/// The index under which the hook runs. No probe has it.
const HOOK: u8 = u8::MAX;

/// The probes of one container. Each check runs on its own thread, so that a blocked check cannot keep the
/// init from noticing lease expiry.
pub(super) struct Probes {
    rules: Rules,
    environment: ProcessEnvironment,
    own_ports: Arc<OwnPorts>,
    has_hook_ended: bool,
    // The two ends of a socket pair: the checks' threads write to `sender`, and their results are read here.
    outcomes: InitSocket,
    sender: UnixStream,
    /// Threads of `exec` checks, which may start a process.
    exec_threads: Vec<JoinHandle<()>>,
}

impl Probes {
    pub(super) fn new(
        now: BootTime,
        probes: Vec<(ProbeKind, Probe)>,
        environment: ProcessEnvironment,
        own_ports: OwnPorts,
    ) -> io::Result<Self> {
        let (receiver, sender) = UnixStream::pair()?;
        Ok(Self {
            rules: Rules::new(now, probes),
            environment,
            own_ports: Arc::new(own_ports),
            has_hook_ended: false,
            outcomes: InitSocket::new(receiver)?,
            sender,
            exec_threads: Vec::new(),
        })
    }

    pub(super) fn is_ready(&self) -> bool {
        self.rules.is_ready()
    }

    /// Returns a descriptor that becomes readable when a check finishes.
    pub(super) fn fd(&self) -> Option<BorrowedFd<'_>> {
        self.outcomes.fd()
    }

    pub(super) fn deadline(&self) -> Option<BootTime> {
        self.rules.deadline()
    }

    /// Stops all probing, because the container is terminating.
    pub(super) fn stop(&mut self) {
        self.rules.stop();
    }

    /// Starts the hook. A later [`Self::tick`] notices its end.
    pub(super) fn start_hook(&mut self, action: ProbeAction, timeout: Duration) {
        if let Err(error) = self.start_check(HOOK, action, timeout) {
            log_aside(format!("its preStop hook cannot be started: {error}"));
            self.has_hook_ended = true;
        }
    }

    pub(super) fn has_hook_ended(&self) -> bool {
        self.has_hook_ended
    }

    /// Returns `true` if a running check may still start a process.
    pub(super) fn may_spawn(&self) -> bool {
        self.exec_threads.iter().any(|thread| !thread.is_finished())
    }

    /// Collects finished checks and starts those that are due.
    pub(super) fn tick(&mut self, now: BootTime) -> Vec<ProbeVerdict> {
        let mut verdicts = Vec::new();
        while let Some((number, outcome)) = self.outcomes.receive::<Outcome>() {
            match number {
                HOOK => self.has_hook_ended = true,
                _ => verdicts.extend(self.rules.handle_outcome(now, number, outcome)),
            }
        }
        self.exec_threads.retain(|thread| !thread.is_finished());
        for (number, probe) in self.rules.take_due(now) {
            if self.start_check(number, probe.check, probe.timeout).is_err() {
                self.rules.skip(now, number);
            }
        }
        verdicts
    }

    fn start_check(&mut self, number: u8, action: ProbeAction, timeout: Duration) -> io::Result<()> {
        let mut sender = InitSocket::new(self.sender.try_clone()?)?;
        let environment = self.environment.clone();
        let own_ports = Arc::clone(&self.own_ports);
        let is_exec = matches!(action, ProbeAction::Exec(_));
        let run_check = move || {
            let outcome = check::run(&action, timeout, &environment, &own_ports);
            if let (HOOK, Err(why)) = (number, &outcome) {
                shim::log_error(format!("its preStop hook has failed: {why}"));
            }
            sender.send(&(number, outcome));
        };
        let thread = thread::Builder::new().name("probe".into()).spawn(run_check)?;
        self.exec_threads.extend(is_exec.then_some(thread));
        Ok(())
    }
}
