//! The state of one container of a replica.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use codeco_protocol::units::BootTime;

use super::back_off::BackOff;
use crate::replica::Exit;
use crate::replica::containers::Role;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ContainerState {
    /// It waits for the init containers before it.
    Pending,
    /// `Action::Spawn` was issued and has not been answered yet.
    Spawning,
    /// The process exists, but is not running the container's program yet, or a probe is failing.
    Starting,
    Running,
    /// The main process has exited, and the remaining processes are being killed.
    Draining(Exit),
    /// Waiting for a restart at this time.
    Waiting(BootTime),
    // No process is left, and no restart is planned.
    Over(Exit),
}

#[derive(Debug)]
pub(super) struct Container {
    pub(super) name: String,
    pub(super) role: Role,
    /// True once an init container lets the next container start.
    pub(super) has_passed: bool,
    pub(super) state: ContainerState,
    pub(super) pid: Option<u32>,
    // Time at which the latest process was created.
    pub(super) since: BootTime,
    pub(super) back_off: BackOff,
    /// The reason why the current start could not run the program.
    pub(super) start_error: Option<String>,
    /// Number of consecutive starts that could not run the program.
    pub(super) failed_starts: u32,
}

impl Container {
    pub(super) fn new(now: BootTime, role: Role, name: String) -> Self {
        Self {
            name,
            role,
            has_passed: false,
            state: ContainerState::Pending,
            pid: None,
            since: now,
            back_off: BackOff::default(),
            start_error: None,
            failed_starts: 0,
        }
    }

    /// Returns `true` if the container may have a process.
    pub(super) fn is_live(&self) -> bool {
        !matches!(self.state, ContainerState::Pending | ContainerState::Waiting(_) | ContainerState::Over(_))
    }

    /// Returns `true` if the container is running or has exited successfully.
    pub(super) fn is_healthy(&self) -> bool {
        match self.state {
            ContainerState::Running => true,
            ContainerState::Draining(exit) | ContainerState::Over(exit) => exit.success(),
            ContainerState::Pending
            | ContainerState::Spawning
            | ContainerState::Starting
            | ContainerState::Waiting(_) => false,
        }
    }

    pub(super) fn waits_until(&self) -> Option<BootTime> {
        match self.state {
            ContainerState::Waiting(until) => Some(until),
            _ => None,
        }
    }

    pub(super) fn final_exit(&self) -> Option<Exit> {
        match self.state {
            ContainerState::Over(exit) => Some(exit),
            _ => None,
        }
    }
}
