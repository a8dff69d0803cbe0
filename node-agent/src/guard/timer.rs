//! A timer on the boot clock, which keeps counting while the machine is suspended.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use codeco_protocol::units::BootTime;
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};

/// A timer that makes its file descriptor readable.
#[derive(Debug)]
pub(super) struct Timer(OwnedFd);

impl Timer {
    pub(super) fn new() -> io::Result<Self> {
        let flags = TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK;
        Ok(Self(timerfd_create(TimerfdClockId::Boottime, flags)?))
    }

    /// Sets the timer to fire at `at`, or immediately if that has passed. `None` disarms it.
    pub(super) fn set(&self, at: Option<BootTime>) -> io::Result<()> {
        let timespec = |micros: u64| Timespec {
            tv_sec: i64::try_from(micros / 1_000_000).unwrap_or(i64::MAX),
            tv_nsec: i64::try_from(micros % 1_000_000).unwrap_or(0) * 1_000,
        };
        // A value of zero would disarm the timer.
        let value = at.map_or(timespec(0), |at| timespec(at.0.max(1)));
        let alarm = Itimerspec { it_interval: timespec(0), it_value: value };
        timerfd_settime(&self.0, TimerfdTimerFlags::ABSTIME, &alarm)?;
        Ok(())
    }
}

impl AsFd for Timer {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}
