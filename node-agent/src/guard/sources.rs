//! The event sources on which the guard waits in a single `poll`. An init is the guard's helper process that
//! is the parent of a container's program, and a `Slot` identifies that container.

use std::os::fd::BorrowedFd;

use rustix::event::{PollFd, PollFlags, poll};

use crate::replica::supervisor::Slot;

/// An event source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Source {
    Timer,
    Listener,
    /// The current agent's connection.
    Agent,
    /// A connection that has not sent its first request, the hello, yet.
    Newcomer,
    /// The exit of an init.
    Exit(Slot),
    /// A report from an init.
    Report(Slot),
    /// An update from the thread that watches pods.
    Pods,
}

/// A set of event sources to wait on.
#[derive(Debug, Default)]
pub(super) struct Sources<'a> {
    names: Vec<Source>,
    fds: Vec<PollFd<'a>>,
}

impl<'a> Sources<'a> {
    pub(super) fn add(&mut self, name: Source, fd: BorrowedFd<'a>, writable_too: bool) {
        let write = if writable_too { PollFlags::OUT } else { PollFlags::empty() };
        self.names.push(name);
        self.fds.push(PollFd::from_borrowed_fd(fd, PollFlags::IN | write));
    }

    /// Blocks until a source is ready, and returns the ready sources. Returns none if a signal interrupted
    /// the wait.
    pub(super) fn wait(mut self) -> Vec<Source> {
        if let Err(error) = poll(&mut self.fds, None)
            && error != rustix::io::Errno::INTR
        {
            guard_log!("waiting failed: {error}");
            // The machine is low on memory. Pause briefly; the caller then checks its deadlines again.
            std::thread::sleep(std::time::Duration::from_millis(10));
            return Vec::new();
        }
        let ready = self.names.into_iter().zip(&self.fds).filter(|(_, fd)| !fd.revents().is_empty());
        ready.map(|(name, _)| name).collect()
    }
}
