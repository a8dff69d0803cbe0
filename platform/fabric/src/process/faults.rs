//! Faults on demand, for tests and for drills (failures that an operator causes on purpose). Only where the
//! configuration enables them.

use std::sync::Arc;
use std::time::Duration;

use super::Member;
use super::drill::{self, Fault};
use crate::mailbox::{ActorEntry, Introspection};
use crate::peers::SharedState;
use crate::supervision::spawn_bounded;

/// Time to wait for an actor to restart before the next panic. It exceeds `Policy::retry_after`, the delay
/// after which a supervisor retries an actor that it has given up on.
const RUNNING_TIMEOUT: Duration = Duration::from_secs(90);
/// Interval at which a restarting actor is looked at.
const POLL: Duration = Duration::from_millis(10);
/// Maximum number of panics in one request.
const TIMES_MAX: u32 = 1_000;

/// Fault injection for a process: its actors and its network.
#[derive(Clone)]
pub struct Faults {
    enabled: bool,
    shared_state: Arc<SharedState>,
    actors: Introspection,
}

impl Faults {
    /// Creates the fault injector of a member. Unless `enabled`, it refuses every fault.
    #[must_use]
    pub fn new(enabled: bool, member: &Member) -> Self {
        Self { enabled, shared_state: Arc::clone(&member.shared_state), actors: member.actors.clone() }
    }

    /// Returns `true` if this member takes faults.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.enabled
    }

    fn check_enabled(&self) -> Result<(), String> {
        if self.enabled {
            return Ok(());
        }
        Err("faults are not enabled on this member; start it with --faults".into())
    }

    /// Injects a fault into the whole process or its network. It takes effect shortly after this returns.
    ///
    /// # Errors
    /// A message for the user if the request is invalid or faults are disabled.
    pub fn inject(&self, fault: Fault) -> Result<(), String> {
        self.check_enabled()?;
        drill::inject(&self.shared_state, fault)
    }

    /// Makes an actor panic `times` times, once after each restart. Returns at once.
    ///
    /// # Errors
    /// A message for the user if the request is invalid or faults are disabled.
    pub fn panic(&self, actor: &str, times: u32) -> Result<(), String> {
        self.check_enabled()?;
        let entry = find(&self.actors, actor)?;
        if times == 0 || times > TIMES_MAX {
            return Err(format!("times: found {times}, expected 1 to {TIMES_MAX}"));
        }
        spawn_bounded(RUNNING_TIMEOUT * times, async move {
            // The actor may be the one that carries the answer to this request.
            tokio::time::sleep(drill::FAULT_DELAY).await;
            for _ in 0..times {
                panic_once(&entry).await;
            }
        });
        Ok(())
    }
}

/// Finds an actor by its path, such as `agent/swm/node/ledger`, or else by the last part of it.
fn find(actors: &Introspection, wanted: &str) -> Result<Arc<ActorEntry>, String> {
    actors.find(wanted).or_else(|_| actors.find(wanted.rsplit('/').next().unwrap_or(wanted)))
}

/// Waits for a running instance, makes it panic, and waits for its end.
async fn panic_once(entry: &Arc<ActorEntry>) {
    loop {
        if let Some(instance) = entry.inject_panic() {
            // A timeout needs no report: an actor that fails to end stays visible in `codeco get actors`.
            let _ = instance.wait(Some(RUNNING_TIMEOUT)).await;
            return;
        }
        tokio::time::sleep(POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn actor_is_found_by_its_path_or_by_a_name_that_only_it_has() {
        let actors = Introspection::default();
        for (name, parent) in [("ledger", "agent/swm"), ("events", "agent/swm"), ("events", "agent/acm")] {
            drop(actors.register(name, Some(parent)));
        }
        let found = |wanted| find(&actors, wanted).map(|entry| entry.name().to_owned());
        assert_eq!(found("ledger").unwrap(), "agent/swm/ledger");
        assert_eq!(found("agent/acm/events").unwrap(), "agent/acm/events");
        assert!(found("events").unwrap_err().ends_with("one of agent/acm/events, agent/swm/events"));
        assert!(found("home").unwrap_err().contains("is not known here"));
    }
}
