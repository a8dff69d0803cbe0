//! Clocks, for shells only: cores receive the time as an argument.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{LazyLock, OnceLock};
use std::time::Duration;

use codeco_protocol::units::{BootTime, Micros, WallTime};
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};
use tokio::net::unix::pipe;
use tokio::sync::Notify;

/// The machine's boot clock, which also counts while suspended.
#[must_use]
pub fn boot_now() -> BootTime {
    BootTime(read_micros(rustix::time::ClockId::Boottime))
}

/// The processor time that the calling thread has used.
#[must_use]
pub fn thread_time() -> Micros {
    Micros(read_micros(rustix::time::ClockId::ThreadCPUTime))
}

fn read_micros(clock: rustix::time::ClockId) -> u64 {
    let now = rustix::time::clock_gettime(clock);
    let secs = u64::try_from(now.tv_sec).unwrap_or(0);
    let nanos = u64::try_from(now.tv_nsec).unwrap_or(0);
    secs.saturating_mul(1_000_000).saturating_add(nanos / 1_000)
}

/// The wall clock, for timestamps shown to users.
#[must_use]
pub fn wall_now() -> WallTime {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    WallTime(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// A wake-up time that can be moved while a task sleeps on it.
///
/// It uses a timer of the kernel on the boot clock. tokio's timers do not count a suspended machine's time,
/// and wake the process once for each level of their wheel, so two or three times for a second.
#[derive(Debug, Default)]
pub(crate) struct Alarm {
    at: AtomicU64,
    moved: Notify,
    /// `None` if the kernel gave none; tokio's timers are used then.
    timer: OnceLock<Option<pipe::Receiver>>,
}

impl Alarm {
    /// Sets the alarm time. A wait that has begun is only ever shortened.
    pub(crate) fn set(&self, at: BootTime) {
        if at.0 < self.at.fetch_min(at.0, Ordering::AcqRel) {
            self.moved.notify_one();
        }
    }

    /// Sets the alarm time, also if that lengthens the wait.
    pub(crate) fn move_to(&self, at: BootTime) {
        if at.0 != self.at.swap(at.0, Ordering::AcqRel) {
            self.moved.notify_one();
        }
    }

    /// Sleeps until the alarm time, but at least `min` and at most `max`. The alarm is then unset.
    pub(crate) async fn wait(&self, min: Duration, max: Duration) {
        let began = boot_now();
        loop {
            let due = BootTime(self.at.load(Ordering::Acquire)).clamp(began + min.into(), began + max.into());
            if due <= boot_now() {
                self.at.store(u64::MAX, Ordering::Release);
                return;
            }
            tokio::select! {
                () = self.sleep_until(due) => {}
                () = self.moved.notified() => {}
            }
        }
    }

    /// Sleeps until the next multiple of `period` since the process first asked. Tasks whose periods divide
    /// each other then run in one wake-up.
    pub(crate) async fn sleep_on_grid(&self, period: Duration) {
        self.sleep_through(GridTimer::next(period.into())).await;
    }

    async fn sleep_through(&self, due: BootTime) {
        // A timer that expired while nothing waited ends a sleep early.
        while boot_now() < due {
            self.sleep_until(due).await;
        }
    }

    async fn sleep_until(&self, due: BootTime) {
        let timer = self.timer.get_or_init(|| {
            let timer =
                timerfd_create(TimerfdClockId::Boottime, TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC);
            // This is tokio's only safe way to wait until any descriptor is readable.
            pipe::Receiver::from_owned_fd_unchecked(timer.ok()?).ok()
        });
        let wait = Duration::from_micros(due.since(boot_now()).0.max(1));
        // Setting a timer clears its expirations, so it need not be read (timerfd_create(2)).
        if let (Some(timer), Ok(it_value)) = (timer, Timespec::try_from(wait))
            && let once = (Itimerspec { it_interval: Timespec::default(), it_value })
            && timerfd_settime(timer, TimerfdTimerFlags::empty(), &once).is_ok()
            && timer.readable().await.is_ok()
        {
            // `WouldBlock` clears tokio's note that the timer is readable.
            return drop(timer.try_io(|| Err::<(), _>(std::io::ErrorKind::WouldBlock.into())));
        }
        tokio::time::sleep(wait).await;
    }
}

/// The timer of a task whose period changes, on the grid that all periodic tasks share.
#[derive(Debug, Default)]
pub struct GridTimer(Alarm);

impl GridTimer {
    /// Returns the next multiple of `period` since the process first asked.
    #[must_use]
    pub fn next(period: Micros) -> BootTime {
        static ORIGIN: LazyLock<BootTime> = LazyLock::new(boot_now);
        let origin = *ORIGIN;
        let now = boot_now();
        let period = period.0.max(1);
        now + Micros(period - now.since(origin).0 % period)
    }

    /// Sleeps until `due`, or for ever without one.
    pub async fn until(&self, due: Option<BootTime>) {
        match due {
            Some(due) => self.0.sleep_through(due).await,
            None => std::future::pending().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(3_600);

    #[tokio::test]
    async fn alarm_keeps_the_earlier_time_unless_it_is_moved() {
        let (alarm, began) = (Alarm::default(), boot_now());
        alarm.move_to(began + Micros::from_millis(1));
        alarm.move_to(began + Micros::from_millis(30));
        alarm.set(began + LONG.into());
        alarm.wait(Duration::ZERO, LONG).await;
        assert!(boot_now().since(began) >= Micros::from_millis(30));
        // The second wait is shortened while it lasts.
        tokio::join!(alarm.wait(Duration::ZERO, LONG), async { alarm.set(boot_now()) });
    }
}
