//! The guard's handle on one container, from its start until no process is left. The guard tracks it through
//! its init: the helper process that is the parent of the container's program. A `Slot` identifies the
//! container.

use std::io;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::path::PathBuf;
use std::thread::JoinHandle;

use codeco_protocol::backoff::Backoff;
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

/// Interval between checks that an exited container has no processes left.
const CHECK_INTERVAL: Backoff = Backoff { first: Micros::from_millis(1), max: Micros::from_millis(100) };

/// A container, supervised through its init process.
#[derive(Debug)]
pub(super) struct Container {
    init: Pid,
    pidfd: OwnedFd,
    socket: InitSocket,
    needs_lease: bool,
    has_started: bool,
    has_exited: bool,
    /// Set once the init is reaped and the guard waits for the last processes to end: the time of the next
    /// check, and the current check interval.
    draining: Option<(BootTime, Micros)>,
    /// True if the init died before its children. They are reparented to the guard, unless a PID namespace
    /// has killed them.
    has_orphans: bool,
    /// The checkpoint file that the container writes for the next copy.
    checkpoint: Option<PathBuf>,
    /// Thread that saves the checkpoint, so that a slow disk delays only the confirmation of this stop.
    checkpoint_saver: Option<JoinHandle<()>>,
}

impl Container {
    pub(super) fn new(spawned: SpawnedInit) -> io::Result<Self> {
        let SpawnedInit { init, socket, checkpoint, needs_lease } = spawned;
        let pidfd = pidfd_open(init, PidfdFlags::empty()).inspect_err(|_| {
            // The init must not run unwatched. It is an unreaped child, so its pid cannot have been reused.
            let _ = process::kill_process(init, process::Signal::KILL);
            let _ = waitpid(Some(init), WaitOptions::empty());
        })?;
        let (started, exited, orphaned) = (false, false, false);
        Ok(Self {
            init,
            pidfd,
            socket,
            needs_lease,
            has_started: started,
            has_exited: exited,
            draining: None,
            has_orphans: orphaned,
            checkpoint,
            checkpoint_saver: None,
        })
    }

    /// Returns the pid of the init until it is reaped.
    pub(super) fn init(&self) -> Option<Pid> {
        self.draining.is_none().then_some(self.init)
    }

    /// Returns a descriptor that becomes readable when the init exits, or `None` once it is reaped.
    pub(super) fn end_fd(&self) -> Option<BorrowedFd<'_>> {
        self.draining.is_none().then(|| self.pidfd.as_fd())
    }

    /// Returns a descriptor that becomes readable when the init sends a report.
    pub(super) fn report_fd(&self) -> Option<BorrowedFd<'_>> {
        self.socket.fd()
    }

    /// Time of the next call of [`is_gone`](Self::is_gone).
    pub(super) fn next_check(&self) -> Option<BootTime> {
        self.draining.map(|(at, _)| at)
    }

    pub(super) fn signal(&mut self, signal: Signal) {
        match signal {
            Signal::Terminate => self.socket.send(&Order::Terminate),
            Signal::Kill => self.socket.hang_up(),
        }
        // An init that has not reported yet may be blocked on a file and cannot read orders, so kill it
        // directly. Otherwise send SIGCONT, so that a suspended init reads the order.
        let needs_sigkill = signal == Signal::Kill && !self.has_started;
        let _ = pidfd_send_signal(
            &self.pidfd,
            if needs_sigkill { process::Signal::KILL } else { process::Signal::CONT },
        );
    }

    pub(super) fn extend_lease(&mut self, until: BootTime) {
        if self.needs_lease {
            self.socket.send(&Order::Lease(until));
        }
    }

    /// Reads the init's reports.
    pub(super) fn read_reports(&mut self, slot: &Slot, events: &mut Vec<ContainerEvent>) {
        while let Some(report) = self.socket.receive() {
            self.handle_report(slot, report, events);
        }
    }

    fn handle_report(&mut self, slot: &Slot, report: Report, events: &mut Vec<ContainerEvent>) {
        // The first report of any kind completes the start.
        if !std::mem::replace(&mut self.has_started, true) {
            let pid = if let Report::Running(pid) | Report::Started(pid) = report { pid } else { None };
            events.push(ContainerEvent::Started(slot.clone(), pid));
        }
        match report {
            Report::Running(_) => events.push(ContainerEvent::Running(slot.clone())),
            Report::Started(_) => {}
            Report::Unready(why) => events.push(ContainerEvent::Unready(slot.clone(), why)),
            Report::Evicted(why) => events.push(ContainerEvent::Evicted(slot.clone(), why)),
            Report::NotRunnable(why) => events.push(ContainerEvent::NotRunnable(slot.clone(), why)),
            Report::Exited(exit) => {
                self.has_exited = true;
                // Only a successful exit leaves a valid checkpoint.
                self.checkpoint.take_if(|_| !exit.success());
                events.push(ContainerEvent::Exited(slot.clone(), exit));
            }
        }
    }

    /// Reaps the init if it has exited.
    pub(super) fn reap(&mut self, now: BootTime, slot: &Slot, events: &mut Vec<ContainerEvent>) {
        let Some(init) = self.init() else { return };
        let exit = match waitpid(Some(init), WaitOptions::NOHANG) {
            Ok(Some((_, status))) => exit_of(status),
            Ok(None) | Err(Errno::INTR) => return,
            // The exit status is unavailable, so assume a kill.
            Err(_) => Exit::Signal(9),
        };
        if !self.has_exited {
            self.handle_report(slot, Report::Exited(exit), events);
        }
        // An init exits successfully only after all its descendants are gone.
        self.has_orphans = !exit.success();
        self.draining = Some((now, CHECK_INTERVAL.first));
        self.checkpoint_saver = self.checkpoint.take().and_then(checkpoint_files::commit_in_background);
    }

    /// Returns `true` if no process of the container is left and its checkpoint is saved. `inits` are those
    /// of the live containers. Any other child of the guard is an orphan and is killed.
    pub(super) fn is_gone(&mut self, now: BootTime, inits: &[Pid]) -> bool {
        // Nothing is checked before the init is reaped, or before the next check is due.
        let Some((_, interval)) = self.draining.filter(|(at, _)| now >= *at) else { return false };
        if self.has_orphans {
            let orphans = procfs::kill_descendants(inits);
            self.has_orphans = !orphans.is_empty();
            for pid in orphans {
                // A process that is not dead yet, or not reparented yet, is found by the next check.
                let _ = waitpid(Some(pid), WaitOptions::NOHANG);
            }
        }
        self.draining = Some((now + interval, CHECK_INTERVAL.after(interval)));
        !self.has_orphans && self.checkpoint_saver.as_ref().is_none_or(JoinHandle::is_finished)
    }
}
