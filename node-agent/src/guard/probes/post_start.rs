//! A container's hook `postStart` (kubernetes.io/docs/concepts/containers/container-lifecycle-hooks). It runs beside
//! the program. Until it has ended, the container is not ready and no probe runs.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use codeco_protocol::api::{Hook, ProbeAction};
use codeco_protocol::units::{BootTime, Micros};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum PostStart {
    /// The action has yet to be started.
    Due(ProbeAction),
    Action,
    /// The hook ends at this time.
    Sleep(BootTime),
    Over,
}

impl PostStart {
    pub(super) fn new(now: BootTime, hook: Option<Hook>) -> Self {
        match hook {
            Some(Hook::Action(action)) => Self::Due(action),
            Some(Hook::Sleep(span)) => Self::Sleep(now + Micros::from(span)),
            None => Self::Over,
        }
    }

    /// Returns the action that the caller must start.
    pub(super) fn take_due(&mut self) -> Option<ProbeAction> {
        let Self::Due(action) = self else { return None };
        let action = action.clone();
        *self = Self::Action;
        Some(action)
    }

    pub(super) fn deadline(&self) -> Option<BootTime> {
        if let Self::Sleep(until) = self { Some(*until) } else { None }
    }
}
