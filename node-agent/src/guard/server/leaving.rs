//! The way out of a guard of pods that is told to stop. Its pods must never be without a guard, so it either hands
//! them to a guard that waits for the folder, or ends them before it is killed itself. Until then it works as usual.
//!
//! The successor reads the lease and the allowed pods from the folder, as it would after a crash.

use std::fs::TryLockError;
use std::time::Duration;

use codeco_fabric::clock::boot_now;
use codeco_protocol::units::{BootTime, Micros};

use super::{Engine, Server};
use crate::guard::lock::Standbys;
use crate::guard::socket;
use crate::replica::supervisor::Supervisor;
use crate::replica::{KillCause, RuntimeEvent, RuntimeEventKind};

/// Interval between looks for a successor.
const LOOK_INTERVAL: Micros = Micros::from_millis(50);
/// Time for which the folder is left to a successor, before this guard tries to take it back.
const TAKE_OVER_TIME_MAX: Micros = Micros::from_millis(500);
/// Time for which this guard watches a successor that has the lock. A further standby hides that it is in charge.
const START_TIME_MAX: Micros = Micros::from_secs(5);
/// Pause between looks at a successor that is taking over.
const TAKE_OVER_PAUSE: Duration = Duration::from_millis(2);

/// The state of a guard that was told to stop.
#[derive(Debug)]
pub(super) struct Leaving {
    pub(super) next_look: BootTime,
    /// The time at which it ends its pods, if there is one.
    ends_at: Option<BootTime>,
    has_ended_lease: bool,
}

/// The guard that is in charge of the folder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Charge {
    Kept,
    HandedOver,
}

impl<E: Engine> Server<E> {
    /// Returns `true` if the guard has ended its pods in order to leave, and so accepts no lease.
    pub(super) fn has_ended_lease(&self) -> bool {
        self.leaving.as_ref().is_some_and(|leaving| leaving.has_ended_lease)
    }

    /// Takes the next step on the way out.
    pub(super) fn leave(&mut self, now: BootTime) -> Charge {
        let leaving = self.leaving.get_or_insert(Leaving {
            next_look: now,
            ends_at: self.options.leave_within.map(|span| now + Micros::from(span)),
            has_ended_lease: false,
        });
        if now < leaving.next_look {
            return Charge::Kept;
        }
        let is_time_up = leaving.ends_at.take_if(|at| now >= *at).is_some();
        leaving.has_ended_lease |= is_time_up;
        if is_time_up {
            self.end_pods();
        }
        let can_hand_over = self.engine.is_saved() && self.has_standby();
        let charge = if can_hand_over { self.hand_over(now) } else { Charge::Kept };
        if let Some(leaving) = &mut self.leaving {
            leaving.next_look = boot_now() + LOOK_INTERVAL;
        }
        charge
    }

    fn has_standby(&self) -> bool {
        self.standbys.as_ref().is_some_and(Standbys::any)
    }

    /// Ends the lease at once, and tells the agent why.
    fn end_pods(&mut self) {
        guard_log!("no other guard has come to take over: it ends its pods");
        let running: Vec<_> = self.supervisor.list().filter(|run| !run.phase.is_ended()).collect();
        self.feed(Supervisor::handle_early_lease_end);
        self.engine.extend_lease(self.supervisor.lease_until());
        for workload in running.into_iter().map(|run| run.workload) {
            let pod = workload.spec.containers.first().map(|container| container.name.clone());
            let kind = RuntimeEventKind::Killed {
                app: workload.spec.app,
                container: pod.unwrap_or_default(),
                cause: KillCause::GuardLeft,
            };
            self.agents.send_event(RuntimeEvent { replica: workload.replica, token: workload.token, kind });
        }
    }

    /// Releases the folder, and takes it back if the successor has died or hangs. It tries so before any deadline
    /// of a pod.
    fn hand_over(&mut self, now: BootTime) -> Charge {
        if let Err(error) = self.lock.unlock() {
            guard_log!("its folder cannot be released: {error}");
            return Charge::Kept;
        }
        let latest = now + TAKE_OVER_TIME_MAX;
        let until = self.supervisor.deadline().map_or(latest, |deadline| deadline.min(latest));
        loop {
            let is_settled = !self.has_standby();
            if is_settled || boot_now() >= until {
                if !matches!(self.lock.try_lock(), Err(TryLockError::WouldBlock)) {
                    break;
                }
                // A successor that has the lock may still fail before it is in charge.
                if is_settled || boot_now() >= now + START_TIME_MAX {
                    guard_log!("another guard has taken over");
                    return Charge::HandedOver;
                }
            }
            std::thread::sleep(TAKE_OVER_PAUSE);
        }
        // A successor that died may have replaced the socket.
        match socket::listen(&self.options.state_folder) {
            Ok(listener) => self.listener = listener,
            Err(error) => guard_log!("it cannot listen on its socket again: {error}"),
        }
        Charge::Kept
    }
}
