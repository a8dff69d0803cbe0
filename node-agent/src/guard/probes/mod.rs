//! Runs the Kubernetes probes of one container. They run inside its init, the helper process that is the
//! parent of the container's program.

mod check;
mod rules;

use std::io;
use std::os::fd::BorrowedFd;
use std::os::unix::net::UnixStream;
use std::thread::{self, JoinHandle};

use codeco_protocol::api::{Probe, ProbeAction, ProbeKind};
use codeco_protocol::units::BootTime;

use super::init_socket::InitSocket;
use super::setup::ProcessEnvironment;
pub(super) use rules::ProbeVerdict;
use rules::Rules;

/// The index of a probe and the result of its check.
type Outcome = (u8, Result<(), String>);

/// The probes of one container. Each check runs on its own thread, so that a blocked check cannot keep the
/// init from noticing lease expiry.
pub(super) struct Probes {
    rules: Rules,
    environment: ProcessEnvironment,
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
    ) -> io::Result<Self> {
        let (receiver, sender) = UnixStream::pair()?;
        Ok(Self {
            rules: Rules::new(now, probes),
            environment,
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

    /// Returns `true` if a running check may still start a process.
    pub(super) fn may_spawn(&self) -> bool {
        self.exec_threads.iter().any(|thread| !thread.is_finished())
    }

    /// Collects finished checks and starts those that are due.
    pub(super) fn tick(&mut self, now: BootTime) -> Vec<ProbeVerdict> {
        let mut verdicts = Vec::new();
        while let Some((number, outcome)) = self.outcomes.receive::<Outcome>() {
            verdicts.extend(self.rules.handle_outcome(now, number, outcome));
        }
        self.exec_threads.retain(|thread| !thread.is_finished());
        for (number, probe) in self.rules.take_due(now) {
            if self.start_check(number, probe).is_err() {
                self.rules.skip(now, number);
            }
        }
        verdicts
    }

    fn start_check(&mut self, number: u8, probe: Probe) -> io::Result<()> {
        let (mut sender, environment) =
            (InitSocket::new(self.sender.try_clone()?)?, self.environment.clone());
        let is_exec = matches!(probe.check, ProbeAction::Exec(_));
        let run_check = move || sender.send(&(number, check::run(&probe, &environment)));
        let thread = thread::Builder::new().name("probe".into()).spawn(run_check)?;
        self.exec_threads.extend(is_exec.then_some(thread));
        Ok(())
    }
}
