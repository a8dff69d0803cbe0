//! Readiness checks and shutdown for the processes of a local fleet.

use std::net::SocketAddr;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{Child, ChildStdin, ExitStatus};
use std::time::{Duration, Instant};

use codeco_protocol::compat::sentences::GIVEN_UP;
use rustix::process::{Pid, Signal, kill_process};

use super::http::get;
use super::{LocalError, READY_DEADLINE, STOP_DEADLINE};

/// A process of the fleet.
#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) child: Child,
    /// Write end of the child's stdin pipe. The child exits when it is closed.
    pub(crate) _alive: Option<ChildStdin>,
}

/// Returns the exit status and clears `process` if the process has exited.
pub(super) fn try_reap(process: &mut Option<Process>) -> Option<ExitStatus> {
    // The first `?` returns on an error, the second while the process still runs.
    let status = process.as_mut()?.child.try_wait().ok()??;
    *process = None;
    Some(status)
}

/// Sends SIGTERM to all processes at once, then waits for each. One that does not exit in time is killed, and
/// its name is added to `killed`.
pub(crate) fn stop_all(processes: &mut Vec<(String, Process)>, killed: &mut Vec<String>) {
    for (_, process) in processes.iter() {
        if let Some(pid) = i32::try_from(process.child.id()).ok().and_then(Pid::from_raw) {
            // The process may already have exited.
            let _ = kill_process(pid, Signal::TERM);
        }
    }
    let deadline = Instant::now() + STOP_DEADLINE;
    for (name, mut process) in processes.drain(..) {
        loop {
            match process.child.try_wait() {
                Ok(None) if Instant::now() < deadline => std::thread::sleep(Duration::from_millis(5)),
                Ok(Some(_)) => break,
                // The deadline has passed, or `try_wait` has failed.
                _ => {
                    let _ = process.child.kill();
                    let _ = process.child.wait();
                    killed.push(name);
                    break;
                }
            }
        }
    }
}

/// Describes an exit status for display.
#[must_use]
pub fn describe(status: ExitStatus) -> String {
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("exit status {code}"),
        (None, Some(signal)) => format!("signal {signal}"),
        (None, None) => "an unknown status".into(),
    }
}

/// The meaning, for one who waits for a process, of an actor that the process has given up on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum GivenUp {
    /// At the start of a fleet nobody mends the cause meanwhile.
    Fails,
    /// The cause may be gone when the actor is retried.
    Waits,
}

/// Polls `/readyz` until it succeeds, the process exits or the deadline passes.
pub(super) fn wait_ready(
    name: &str,
    http: SocketAddr,
    log: &Path,
    process: Option<&mut Process>,
    given_up: GivenUp,
) -> Result<(), LocalError> {
    let deadline = Instant::now() + READY_DEADLINE;
    let mut process = process;
    loop {
        let why = match get(http, "/readyz") {
            Ok((200, _)) => return Ok(()),
            Ok((_, body)) => body.trim().to_owned(),
            Err(e) => e.to_string(),
        };
        if let Some(status) = process.as_mut().and_then(|process| process.child.try_wait().ok().flatten()) {
            let tail = tail(log);
            return Err(LocalError::Ended { name: name.into(), status, log: log.into(), tail });
        }
        if given_up == GivenUp::Fails && why.contains(GIVEN_UP) {
            return Err(LocalError::Failing {
                name: name.into(),
                cause: last_given_up(log, why),
                log: log.into(),
            });
        }
        if Instant::now() > deadline {
            return Err(LocalError::NotReady { name: name.into(), why, log: log.into() });
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}

fn text_of(log: &Path) -> String {
    String::from_utf8_lossy(&std::fs::read(log).unwrap_or_default()).into_owned()
}

/// Returns the latest line of a log about an actor that was given up, which has the cause; else `otherwise`.
fn last_given_up(log: &Path, otherwise: String) -> String {
    let text = text_of(log);
    text.lines().rfind(|line| line.contains(GIVEN_UP)).map_or(otherwise, str::to_owned)
}

/// Returns the last eight lines of a log.
fn tail(log: &Path) -> String {
    let text = text_of(log);
    let lines: Vec<&str> = text.lines().rev().take(8).collect();
    lines.into_iter().rev().collect::<Vec<_>>().join("\n")
}
