//! Faults on demand, for tests and for drills (failures that an operator causes on purpose). Only where the
//! configuration enables them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;

use super::drill::{self, Fault};
use crate::peers::SharedState;
use crate::supervision::ChildRef;

/// Time to wait for an actor to restart before the next panic. It exceeds `Policy::retry_after`, the delay
/// after which a supervisor retries an actor that it has given up on.
const RUNNING_TIMEOUT: Duration = Duration::from_secs(90);
/// Maximum number of panics in one request.
const TIMES_MAX: u32 = 1_000;

/// A trigger that makes one actor panic once. It yields `false` if the actor no longer runs.
pub type Panic = Arc<dyn Fn() -> BoxFuture<'static, bool> + Send + Sync>;

/// Fault injection for a process: its actors that can be made to panic, by name, and its network.
#[derive(Clone)]
pub struct Faults {
    enabled: bool,
    shared_state: Arc<SharedState>,
    actors: BTreeMap<String, Panic>,
}

impl Faults {
    /// Creates a fault injector without actors.
    #[must_use]
    pub fn new(enabled: bool, shared_state: Arc<SharedState>) -> Self {
        Self { enabled, shared_state, actors: BTreeMap::new() }
    }

    /// Adds an actor under its name.
    #[must_use]
    pub fn with(mut self, name: &str, panic: Panic) -> Self {
        self.actors.insert(name.to_owned(), panic);
        self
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
        // `actor` may be a path such as `agent/swm/ledger`; only its last part counts.
        let name = actor.rsplit('/').next().unwrap_or(actor);
        let Some(panic) = self.actors.get(name).cloned() else {
            let known: Vec<&str> = self.actors.keys().map(String::as_str).collect();
            return Err(format!("actor {actor:?} is not known here; expected one of {}", known.join(", ")));
        };
        if times == 0 || times > TIMES_MAX {
            return Err(format!("times: found {times}, expected 1 to {TIMES_MAX}"));
        }
        tokio::spawn(async move {
            for _ in 0..times {
                if !panic().await {
                    return;
                }
            }
        });
        Ok(())
    }
}

/// Returns a trigger that sends `message`, on which the actor must panic, to the current instance of `child`,
/// and waits for that instance to end.
pub fn panic_by<M: Send + 'static>(
    child: &ChildRef<M>,
    message: impl Fn() -> M + Send + Sync + 'static,
) -> Panic {
    let child = child.clone();
    let message = Arc::new(message);
    Arc::new(move || {
        let (child, message) = (child.clone(), Arc::clone(&message));
        async move {
            let Ok(Some(running)) = tokio::time::timeout(RUNNING_TIMEOUT, child.running()).await else {
                return false;
            };
            // The instance has ended already; the next attempt waits for its successor.
            if running.send(message()).is_err() {
                return true;
            }
            // A timeout needs no report: an actor that fails to end stays visible in `codeco get actors`.
            let _ = running.actor().get_cell().wait(Some(RUNNING_TIMEOUT)).await;
            true
        }
        .boxed()
    })
}
