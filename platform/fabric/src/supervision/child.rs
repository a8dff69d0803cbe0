//! The specification from which a supervisor starts and restarts a child.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use codeco_protocol::units::Micros;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use ractor::{Actor, ActorCell};

use super::restart::Policy;
use super::slot::{ChildRef, ChildSlot};
use super::supervisor::Tree;
use crate::mailbox::{ActorEntry, Tracked, TrackedRef};

/// Failure to start a child. Only text, because it is only shown in the list of actors and in events.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct StartError(pub String);

impl From<ractor::SpawnErr> for StartError {
    fn from(error: ractor::SpawnErr) -> Self {
        match error {
            // ractor calls it a panic also if the actor has returned an error.
            ractor::SpawnErr::StartupFailed(cause) => Self(cause.to_string()),
            other => Self(other.to_string()),
        }
    }
}

/// The arguments of a child's factory, the function that starts the child each time.
#[derive(Debug, Clone)]
pub struct ChildContext {
    /// The supervisor, to be passed to `spawn_linked` when starting the child.
    pub supervisor: ActorCell,
    /// The child's entry in the list of actors: counters, state, path.
    pub entry: Arc<ActorEntry>,
    /// The tree, for children that start actors of their own.
    pub tree: Tree,
}

type Factory = dyn Fn(ChildContext) -> BoxFuture<'static, Result<ActorCell, StartError>> + Send + Sync;

/// One child: its name, factory, restart policy, and timeouts for starting and stopping.
#[derive(Clone)]
pub struct ChildSpec {
    pub(super) name: String,
    pub(super) policy: Policy,
    pub(super) factory: Arc<Factory>,
    pub(super) start_timeout: Duration,
    pub(super) stop_timeout: Duration,
    /// `None` if the child takes no messages, or only ticks.
    pub(super) mailbox_capacity: Option<u64>,
    /// The reason why an operator's restart cannot work.
    pub(super) restart_refusal: Option<&'static str>,
}

impl fmt::Debug for ChildSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChildSpec").field("name", &self.name).field("policy", &self.policy).finish()
    }
}

impl ChildSpec {
    /// A child started by `factory`, which must link it to [`ChildContext::supervisor`]. It has 10 s to start
    /// and 5 s to stop.
    pub fn new<F, Fut>(name: &str, policy: Policy, factory: F) -> Self
    where
        F: Fn(ChildContext) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<ActorCell, StartError>> + Send + 'static,
    {
        Self {
            name: name.to_owned(),
            policy,
            factory: Arc::new(move |context| factory(context).boxed()),
            start_timeout: Duration::from_secs(10),
            stop_timeout: Duration::from_secs(5),
            mailbox_capacity: None,
            restart_refusal: None,
        }
    }

    /// Returns a child whose mailbox holds at most `mailbox_limit` [`Tracked`] messages, and a reference that
    /// follows it across restarts. `make` creates the actor and its arguments for each start.
    pub fn tracked<A, M, F>(name: &str, policy: Policy, mailbox_limit: u64, make: F) -> (Self, ChildRef<M>)
    where
        A: Actor<Msg = Tracked<M>>,
        M: Send + 'static,
        F: Fn() -> (A, A::Arguments) + Send + Sync + 'static,
    {
        Self::tracked_with_ref(name, policy, mailbox_limit, move |_| make())
    }

    /// Like [`Self::tracked`], for an actor whose own tasks send it messages: `make` gets the reference.
    pub fn tracked_with_ref<A, M, F>(
        name: &str,
        policy: Policy,
        mailbox_limit: u64,
        make: F,
    ) -> (Self, ChildRef<M>)
    where
        A: Actor<Msg = Tracked<M>>,
        M: Send + 'static,
        F: Fn(ChildRef<M>) -> (A, A::Arguments) + Send + Sync + 'static,
    {
        let slot = Arc::new(ChildSlot::new(name));
        let child_ref = slot.child_ref();
        let make = Arc::new(make);
        let spec = Self::new(name, policy, move |context| {
            let (slot, make) = (Arc::clone(&slot), Arc::clone(&make));
            async move {
                let (actor, arguments) = make(slot.child_ref());
                let (actor, _) = Actor::spawn_linked(None, actor, arguments, context.supervisor).await?;
                slot.fill(TrackedRef::new(actor.clone(), context.entry, mailbox_limit));
                Ok(actor.get_cell())
            }
        });
        (Self { mailbox_capacity: Some(mailbox_limit), ..spec }, child_ref)
    }

    /// Says that the child's next run makes up for a lost message, so that a full mailbox is no trouble.
    #[must_use]
    pub fn driven_by_ticks(mut self) -> Self {
        self.mailbox_capacity = None;
        self
    }

    /// Refuses an operator's restart. `reason` is a clause that follows the child's name.
    #[must_use]
    pub fn refusing_restarts(mut self, reason: &'static str) -> Self {
        self.restart_refusal = Some(reason);
        self
    }

    /// Lengthens the wait before the child is retried once it was given up, if its policy's is shorter.
    #[must_use]
    pub fn retry_after_at_least(mut self, wait: Micros) -> Self {
        self.policy.retry_after = self.policy.retry_after.max(wait);
        self
    }

    /// Sets the time that one start may take before it counts as failed.
    #[must_use]
    pub fn start_timeout(mut self, timeout: Duration) -> Self {
        self.start_timeout = timeout;
        self
    }

    /// Sets how long the child may take to stop before it is killed. A child that is a supervisor needs the
    /// sum of its children's times.
    #[must_use]
    pub fn stop_timeout(mut self, timeout: Duration) -> Self {
        self.stop_timeout = timeout;
        self
    }
}
