//! A reference that follows a supervised child through its restarts. Each start makes a new instance of the
//! actor.

use std::time::Duration;

use ractor::{ActorStatus, RpcReplyPort};
use tokio::sync::watch;

use crate::mailbox::{CallError, SendError, TrackedRef};

/// The writing end of a `ChildRef`, filled with each new instance of the child.
#[derive(Debug)]
pub struct ChildSlot<M> {
    path: String,
    current: watch::Sender<Option<TrackedRef<M>>>,
}

impl<M: Send + 'static> ChildSlot<M> {
    /// Creates an empty slot; `name` identifies the child in errors.
    #[must_use]
    pub fn new(name: &str) -> Self {
        Self { path: name.to_owned(), current: watch::Sender::new(None) }
    }

    /// Points all references at this new instance.
    pub fn fill(&self, current: TrackedRef<M>) {
        self.current.send_replace(Some(current));
    }

    /// A reference that follows this slot.
    #[must_use]
    pub fn child_ref(&self) -> ChildRef<M> {
        ChildRef { path: self.path.clone(), current: self.current.subscribe() }
    }
}

/// A reference to the current instance of a child.
///
/// While the child is restarting, messages are refused, not queued: senders decide whether to wait
/// ([`ChildRef::running`]), retry or drop.
#[derive(Debug)]
pub struct ChildRef<M> {
    path: String,
    current: watch::Receiver<Option<TrackedRef<M>>>,
}

impl<M> Clone for ChildRef<M> {
    fn clone(&self) -> Self {
        Self { path: self.path.clone(), current: self.current.clone() }
    }
}

impl<M: Send + 'static> ChildRef<M> {
    /// Returns the most recently started instance, if any. It may have ended since.
    #[must_use]
    pub fn current(&self) -> Option<TrackedRef<M>> {
        self.current.borrow().clone()
    }

    /// Waits until an instance is running. Returns `None` if the supervisor is gone, so that none will start.
    pub async fn running(&self) -> Option<TrackedRef<M>> {
        let mut current = self.current.clone();
        let running = |current: &Option<TrackedRef<M>>| current.as_ref().is_some_and(is_running);
        current.wait_for(running).await.ok().and_then(|current| current.clone())
    }

    /// Waits for a start of the child that this reference has not reported yet. An actor uses it to repeat what a
    /// restart makes the child forget.
    pub async fn next_start(&mut self) {
        if self.current.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Like [`TrackedRef::send`], to the current instance.
    ///
    /// # Errors
    /// [`SendError::NotRunning`] with the message.
    pub fn send(&self, message: M) -> Result<(), SendError<M>> {
        match &*self.current.borrow() {
            Some(child) => child.send(message),
            None => Err(SendError::NotRunning { actor: self.path.clone(), message }),
        }
    }

    /// Like [`TrackedRef::try_send`], to the current instance.
    ///
    /// # Errors
    /// [`SendError`] with the message.
    pub fn try_send(&self, message: M) -> Result<(), SendError<M>> {
        match &*self.current.borrow() {
            Some(child) => child.try_send(message),
            None => Err(SendError::NotRunning { actor: self.path.clone(), message }),
        }
    }

    /// Like [`TrackedRef::call`], to the current instance.
    ///
    /// # Errors
    /// [`CallError`].
    pub async fn call<R: Send + 'static>(
        &self,
        request: impl FnOnce(RpcReplyPort<R>) -> M,
        timeout: Duration,
    ) -> Result<R, CallError> {
        match self.current() {
            Some(child) => child.call(request, timeout).await,
            None => Err(CallError::NotRunning { actor: self.path.clone() }),
        }
    }
}

fn is_running<M: Send + 'static>(child: &TrackedRef<M>) -> bool {
    matches!(child.actor().get_status(), ActorStatus::Starting | ActorStatus::Running)
}
