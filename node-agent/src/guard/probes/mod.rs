//! Runs the Kubernetes probes of one container, and its hooks. They run inside its init, the helper
//! process that is the parent of the container's program.

mod check;
mod command;
mod http;
pub(super) mod location;
mod own_ports;
mod post_start;
mod rules;

use std::io;
use std::os::fd::BorrowedFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use bincode::{Decode, Encode};
use codeco_protocol::api::{Hook, Probe, ProbeAction, ProbeKind};
use codeco_protocol::units::BootTime;

use super::init::log_aside;
use super::init_socket::InitSocket;
use super::setup::ProcessEnvironment;
use super::shim;
pub(super) use check::Clients;
pub(super) use own_ports::OwnPorts;
use post_start::PostStart;
pub(super) use rules::ProbeVerdict;
use rules::Rules;

/// Timeout for a `postStart` hook. Kubernetes has none.
const POST_START_TIME_MAX: Duration = Duration::from_secs(3_600);

/// The reason for a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
enum Purpose {
    /// Holds the index of the probe.
    Probe(u8),
    PostStart,
    PreStop,
}

type Outcome = (Purpose, Result<(), String>);

/// The probes of one container. Each check runs on its own thread, so that a blocked check cannot keep the
/// init from noticing lease expiry.
pub(super) struct Probes {
    rules: Rules,
    environment: ProcessEnvironment,
    own_ports: Arc<OwnPorts>,
    clients: Clients,
    post_start: PostStart,
    has_pre_stop_ended: bool,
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
        post_start: Option<Hook>,
        environment: ProcessEnvironment,
        own_ports: OwnPorts,
        clients: Clients,
    ) -> io::Result<Self> {
        let (receiver, sender) = UnixStream::pair()?;
        Ok(Self {
            rules: Rules::new(now, probes),
            environment,
            own_ports: Arc::new(own_ports),
            clients,
            post_start: PostStart::new(now, post_start),
            has_pre_stop_ended: false,
            outcomes: InitSocket::new(receiver)?,
            sender,
            exec_threads: Vec::new(),
        })
    }

    pub(super) fn is_ready(&self) -> bool {
        self.post_start == PostStart::Over && self.rules.is_ready()
    }

    /// Returns a descriptor that becomes readable when a check finishes.
    pub(super) fn fd(&self) -> Option<BorrowedFd<'_>> {
        self.outcomes.fd()
    }

    pub(super) fn deadline(&self) -> Option<BootTime> {
        if self.post_start == PostStart::Over { self.rules.deadline() } else { self.post_start.deadline() }
    }

    /// Stops all probing, because the container is terminating.
    pub(super) fn stop(&mut self) {
        self.post_start = PostStart::Over;
        self.rules.stop();
    }

    /// Starts the `preStop` hook. A later [`Self::tick`] notices its end.
    pub(super) fn start_pre_stop(&mut self, action: ProbeAction, timeout: Duration) {
        if let Err(error) = self.start_check(Purpose::PreStop, action, timeout) {
            log_aside(format!("its preStop hook cannot be started: {error}"));
            self.has_pre_stop_ended = true;
        }
    }

    pub(super) fn has_pre_stop_ended(&self) -> bool {
        self.has_pre_stop_ended
    }

    /// Returns `true` if a running check may still start a process.
    pub(super) fn may_spawn(&self) -> bool {
        self.exec_threads.iter().any(|thread| !thread.is_finished())
    }

    /// Collects finished checks and starts those that are due.
    pub(super) fn tick(&mut self, now: BootTime) -> Vec<ProbeVerdict> {
        let mut verdicts = Vec::new();
        while let Some((purpose, outcome)) = self.outcomes.receive::<Outcome>() {
            match purpose {
                Purpose::Probe(number) => verdicts.extend(self.rules.handle_outcome(now, number, outcome)),
                Purpose::PostStart => verdicts.extend(self.end_post_start(outcome)),
                Purpose::PreStop => self.has_pre_stop_ended = true,
            }
        }
        self.exec_threads.retain(|thread| !thread.is_finished());
        if let Some(action) = self.post_start.take_due()
            && let Err(error) = self.start_check(Purpose::PostStart, action, POST_START_TIME_MAX)
        {
            verdicts.extend(self.end_post_start(Err(error.to_string())));
        }
        if self.post_start.deadline().is_some_and(|until| now >= until) {
            verdicts.extend(self.end_post_start(Ok(())));
        }
        if self.post_start != PostStart::Over {
            return verdicts;
        }
        for (number, probe) in self.rules.take_due(now) {
            if self.start_check(Purpose::Probe(number), probe.check, probe.timeout).is_err() {
                self.rules.skip(now, number);
            }
        }
        verdicts
    }

    fn end_post_start(&mut self, outcome: Result<(), String>) -> Option<ProbeVerdict> {
        // The outcome no longer matters to a container that is being stopped.
        if std::mem::replace(&mut self.post_start, PostStart::Over) == PostStart::Over {
            return None;
        }
        let Err(why) = outcome else { return self.rules.is_ready().then_some(ProbeVerdict::Ready) };
        self.rules.stop();
        Some(ProbeVerdict::Unhealthy(format!("its postStart hook has failed: {why}"), None))
    }

    fn start_check(&mut self, purpose: Purpose, action: ProbeAction, timeout: Duration) -> io::Result<()> {
        let mut sender = InitSocket::new(self.sender.try_clone()?)?;
        let environment = self.environment.clone();
        let own_ports = Arc::clone(&self.own_ports);
        let clients = self.clients;
        let is_exec = matches!(action, ProbeAction::Exec(_));
        let run_check = move || {
            let outcome = check::run(purpose, &action, timeout, &environment, &own_ports, clients);
            if let (Purpose::PreStop, Err(why)) = (purpose, &outcome) {
                shim::log_error(format!("its preStop hook has failed: {why}"));
            }
            sender.send(&(purpose, outcome));
        };
        let thread = thread::Builder::new().name("probe".into()).spawn(run_check)?;
        self.exec_threads.extend(is_exec.then_some(thread));
        Ok(())
    }
}
