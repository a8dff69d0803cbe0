//! Wakes an init when one of its children has exited, so that it needs no timer to reap orphans. A handler of SIGCHLD
//! would interrupt the calls of probes, so a thread waits instead.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::Arc;
use std::thread;

use codeco_protocol::units::Micros;
use rustix::event::{EventfdFlags, eventfd};
use rustix::io::{Errno, read, write};
use rustix::process::{WaitId, WaitIdOptions, waitid};

use super::logs::STACK_LEN;

/// A descriptor that becomes readable after the exit of a child.
#[derive(Debug)]
pub(super) struct ChildExits(Arc<OwnedFd>);

impl ChildExits {
    /// Starts the thread, which ends with the last child. It reaps none, and so rests for `pause` after each sign.
    pub(super) fn watch(pause: Micros) -> io::Result<Self> {
        let sign = Arc::new(eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?);
        let exits = Self(Arc::clone(&sign));
        let work = move || {
            while !matches!(
                waitid(WaitId::All, WaitIdOptions::EXITED | WaitIdOptions::NOWAIT),
                Err(Errno::CHILD)
            ) {
                // This fails only if the counter is full, and then the descriptor is readable.
                let _ = write(&*sign, &1_u64.to_ne_bytes());
                thread::sleep(pause.to_duration());
            }
        };
        thread::Builder::new().name("orphans".into()).stack_size(STACK_LEN).spawn(work)?;
        Ok(exits)
    }

    /// Takes the sign back. Call it before reaping, so that no exit is missed.
    pub(super) fn clear(&self) {
        let _ = read(&*self.0, &mut [0_u8; 8]);
    }
}

impl AsFd for ChildExits {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}
