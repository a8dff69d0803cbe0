//! The steps by which an init asks its program to stop: the `preStop` hook, then the stop signal
//! (kubernetes.io/docs/concepts/containers/container-lifecycle-hooks).
//!
//! Both count against the grace period. A kubelet adds two seconds after a hook that has used it all up. Other
//! members rely on the grace period and on the lease, so here the hook's time ends earlier instead.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use codeco_protocol::api::{Hook, ProbeAction};
use codeco_protocol::units::{BootTime, Micros};

use crate::replica::Lease;

/// The end of the grace period that a hook leaves to the signal: this time, or a quarter if that is less.
const SIGNAL_TIME: Micros = Micros::from_secs(2);

/// The progress of a container's stop.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Stopping {
    /// Nobody has asked for it.
    NotAsked(Option<Hook>),
    /// The signal waits until this time.
    Sleep(BootTime),
    /// The signal waits for the hook's action, at most until this time.
    Action(BootTime),
    Signalled,
}

impl Stopping {
    /// Begins the stop, unless it is under way. Returns the action that the caller must start.
    pub(super) fn begin(&mut self, now: BootTime, grace: Micros) -> Option<ProbeAction> {
        let Self::NotAsked(hook) = self else { return None };
        let hook_time = grace.saturating_sub(SIGNAL_TIME.min(Micros(grace.0 / 4)));
        let sleep = match hook.take().filter(|_| grace > Micros::ZERO) {
            Some(Hook::Action(action)) => {
                *self = Self::Action(now + hook_time);
                return Some(action);
            }
            Some(Hook::Sleep(span)) => hook_time.min(span.into()),
            None => Micros::ZERO,
        };
        *self = Self::Sleep(now + sleep);
        None
    }

    /// Handles the end of the hook's action. The signal follows also after a failure.
    pub(super) fn handle_action_ended(&mut self, now: BootTime) {
        if matches!(self, Self::Action(_)) {
            *self = Self::Sleep(now);
        }
    }

    /// Returns `true` while the signal waits for the hook's action.
    pub(super) fn awaits_action(&self) -> bool {
        matches!(self, Self::Action(_))
    }

    /// Returns the time of the signal. Of the notice before the end of a lease, an action gets half, and a
    /// sleep nothing.
    pub(super) fn signal_at(&self, lease: Option<Lease>) -> Option<BootTime> {
        let (planned, notice_divisor) = match *self {
            Self::NotAsked(_) | Self::Signalled => return None,
            Self::Sleep(until) => (until, 1),
            Self::Action(until) => (until, 2),
        };
        let latest = lease.map(|lease| lease.before_end(Micros(lease.notice.0 / notice_divisor)));
        Some(latest.map_or(planned, |latest| latest.min(planned)))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn second(number: u64) -> BootTime {
        BootTime(0) + Micros::from_secs(number)
    }

    fn sleep(seconds: u64) -> Option<Hook> {
        Some(Hook::Sleep(Duration::from_secs(seconds)))
    }

    fn command() -> Option<Hook> {
        Some(Hook::Action(ProbeAction::Exec(Vec::new())))
    }

    fn begun(hook: Option<Hook>, grace_seconds: u64) -> Stopping {
        let mut stopping = Stopping::NotAsked(hook);
        assert_eq!(stopping.signal_at(None), None);
        stopping.begin(second(0), Micros::from_secs(grace_seconds));
        stopping
    }

    #[test]
    fn hook_delays_the_signal_within_the_grace_period() {
        for (hook, grace, expected) in [
            (None, 30, 0),
            (sleep(5), 30, 5),
            (sleep(60), 30, 28),
            (command(), 30, 28),
            (command(), 4, 3),
            (command(), 0, 0),
        ] {
            assert_eq!(
                begun(hook.clone(), grace).signal_at(None),
                Some(second(expected)),
                "{hook:?}, {grace}"
            );
        }
    }

    #[test]
    fn action_runs_once_and_the_signal_follows_its_end() {
        let mut stopping = Stopping::NotAsked(command());
        assert!(stopping.begin(second(0), Micros::from_secs(30)).is_some());
        assert_eq!(stopping.begin(second(1), Micros::from_secs(30)), None);
        stopping.handle_action_ended(second(2));
        assert_eq!(stopping.signal_at(None), Some(second(2)));
    }

    #[test]
    fn hook_does_not_keep_the_signal_beyond_the_lease() {
        let lease = Some(Lease::new(second(0), second(20)));
        assert_eq!(begun(sleep(25), 30).signal_at(lease), Some(second(18)));
        assert_eq!(begun(command(), 30).signal_at(lease), Some(second(19)));
    }
}
