//! The guard's handle on one container: tracks its init process from the start until no process is left.

use std::io;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::path::PathBuf;
use std::thread::JoinHandle;

use codeco_protocol::units::{BootTime, Micros};
use rustix::io::Errno;
use rustix::process::{self, Pid, PidfdFlags, WaitOptions, pidfd_open, pidfd_send_signal, waitpid};

use super::engine::ContainerEvent;
use super::init::{Order, Report, exit_of};
use super::init_socket::InitSocket;
use super::spawn::SpawnedInit;
use super::{checkpoint_files, procfs};
use crate::replica::Exit;
use crate::replica::supervisor::{Signal, Slot};

/// Initial and maximum interval between checks that an exited container has no processes left.
const CHECK_INTERVAL_MIN: Micros = Micros::from_millis(1);
const CHECK_INTERVAL_MAX: Micros = Micros::from_millis(100);

/// A container, supervised through its init process.
#[derive(Debug)]
pub(super) struct Container {
    init: Pid,
    process: OwnedFd,
    line: InitSocket,
    needs_lease: bool,
    started: bool,
    exited: bool,
    /// Set once the init is reaped: the time of the next check, and the current check interval.
    draining: Option<(BootTime, Micros)>,
    /// True if the init died before its children. They are reparented to the guard, unless a PID namespace
    /// has killed them.
    orphaned: bool,
    /// The checkpoint file that the container writes for the next copy.
    checkpoint: Option<PathBuf>,
    /// Thread that saves the checkpoint, so that a slow disk delays only the confirmation of this stop.
    checkpoint_saver: Option<JoinHandle<()>>,
}

impl Container {
    pub(super) fn new(spawned: SpawnedInit) -> io::Result<Self> {
        let SpawnedInit { init, line, checkpoint: left, needs_lease } = spawned;
        let process = pidfd_open(init, PidfdFlags::empty()).inspect_err(|_| {
            // The init must not run unwatched. It is an unreaped child, so its pid cannot have been reused.
            let _ = process::kill_process(init, process::Signal::KILL);
            let _ = waitpid(Some(init), WaitOptions::empty());
        })?;
        let (started, exited, orphaned) = (false, false, false);
        Ok(Self {
            init,
            process,
            line,
            needs_lease,
            started,
            exited,
            draining: None,
            orphaned,
            checkpoint: left,
            checkpoint_saver: None,
        })
    }

    /// Returns the pid of the init until it is reaped.
    pub(super) fn init(&self) -> Option<Pid> {
        self.draining.is_none().then_some(self.init)
    }

    /// Returns a descriptor that becomes readable when the init exits, or `None` once it is reaped.
    pub(super) fn end_fd(&self) -> Option<BorrowedFd<'_>> {
        self.draining.is_none().then(|| self.process.as_fd())
    }

    /// Returns a descriptor that becomes readable when the init sends a report.
    pub(super) fn report_fd(&self) -> Option<BorrowedFd<'_>> {
        self.line.fd()
    }

    /// Time of the next call of [`is_gone`](Self::is_gone).
    pub(super) fn next_check(&self) -> Option<BootTime> {
        self.draining.map(|(at, _)| at)
    }

    pub(super) fn signal(&mut self, signal: Signal) {
        match signal {
            Signal::Terminate => self.line.send(&Order::Terminate),
            Signal::Kill => self.line.hang_up(),
        }
        // An init that has not reported yet may be blocked on a file and cannot read orders, so kill it
        // directly. Otherwise send SIGCONT, so that a suspended init reads the order.
        let needs_sigkill = signal == Signal::Kill && !self.started;
        let _ = pidfd_send_signal(
            &self.process,
            if needs_sigkill { process::Signal::KILL } else { process::Signal::CONT },
        );
    }

    pub(super) fn extend_lease(&mut self, until: BootTime) {
        if self.needs_lease {
            self.line.send(&Order::Lease(until));
        }
    }

    /// Reads the init's reports.
    pub(super) fn read_reports(&mut self, slot: &Slot, news: &mut Vec<ContainerEvent>) {
        while let Some(report) = self.line.receive() {
            self.handle_report(slot, report, news);
        }
    }

    fn handle_report(&mut self, slot: &Slot, report: Report, news: &mut Vec<ContainerEvent>) {
        if !std::mem::replace(&mut self.started, true) {
            let pid = if let Report::Running(pid) | Report::Started(pid) = report { pid } else { None };
            news.push(ContainerEvent::Started(slot.clone(), pid));
        }
        match report {
            Report::Running(_) => news.push(ContainerEvent::Running(slot.clone())),
            Report::Started(_) => {}
            Report::Unready(why) => news.push(ContainerEvent::Unready(slot.clone(), why)),
            Report::NotRunnable(why) => news.push(ContainerEvent::NotRunnable(slot.clone(), why)),
            Report::Exited(exit) => {
                self.exited = true;
                self.checkpoint.take_if(|_| !exit.success());
                news.push(ContainerEvent::Exited(slot.clone(), exit));
            }
        }
    }

    /// Reaps the init if it has exited.
    pub(super) fn reap(&mut self, now: BootTime, slot: &Slot, news: &mut Vec<ContainerEvent>) {
        let Some(init) = self.init() else { return };
        let exit = match waitpid(Some(init), WaitOptions::NOHANG) {
            Ok(Some((_, status))) => exit_of(status),
            Ok(None) | Err(Errno::INTR) => return,
            Err(_) => Exit::Signal(9),
        };
        if !self.exited {
            self.handle_report(slot, Report::Exited(exit), news);
        }
        self.orphaned = !exit.success();
        self.draining = Some((now, CHECK_INTERVAL_MIN));
        self.checkpoint_saver = self.checkpoint.take().and_then(checkpoint_files::commit_in_background);
    }

    /// Returns `true` if no process of the container is left. Children of the guard other than `inits` are
    /// orphans and are killed.
    pub(super) fn is_gone(&mut self, now: BootTime, inits: &[Pid]) -> bool {
        let Some((_, pause)) = self.draining.filter(|(at, _)| now >= *at) else { return false };
        if self.orphaned {
            let orphans = procfs::kill_descendants(inits);
            self.orphaned = !orphans.is_empty();
            for pid in orphans {
                // A process that is not dead yet, or not reparented yet, is found by the next check.
                let _ = waitpid(Some(pid), WaitOptions::NOHANG);
            }
        }
        self.draining = Some((now + pause, Micros(pause.0 * 2).min(CHECK_INTERVAL_MAX)));
        !self.orphaned && self.checkpoint_saver.as_ref().is_none_or(JoinHandle::is_finished)
    }
}
