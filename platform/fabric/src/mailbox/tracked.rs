//! Timestamped messages, and actor references that count them and enforce a mailbox limit. A message beyond
//! the limit is "shed": refused, counted and returned to its sender.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use codeco_protocol::units::BootTime;
use ractor::{ActorRef, Message, RpcReplyPort};

use super::activity::Begun;
use super::entry::ActorEntry;

/// The text of a panic that was asked for.
pub(crate) const INJECTED: &str = "a fault was injected";

/// A message whose kind an operator may see.
pub trait MessageKind {
    /// Returns the name of the message's variant, never anything of its contents.
    fn kind(&self) -> &'static str;
}

/// A message on its way. It counts as waiting until it is opened, and from then on as work until it is dropped. So
/// a handler must keep it to its end, which a parameter does by itself.
#[derive(Debug)]
pub struct Tracked<M> {
    /// `None` once opened, and in an injected fault.
    message: Option<M>,
    stage: Stage,
    entry: Arc<ActorEntry>,
}

#[derive(Debug, Clone, Copy)]
enum Stage {
    Waiting { sent_at: BootTime },
    Opened(Begun),
}

impl<M: Send + 'static> Message for Tracked<M> {}

impl<M> Tracked<M> {
    /// Wraps a message that `entry` has admitted.
    fn new(message: Option<M>, entry: &Arc<ActorEntry>) -> Self {
        Self { message, stage: Stage::Waiting { sent_at: entry.now() }, entry: Arc::clone(entry) }
    }

    /// Returns the number of messages that wait in the mailbox; this one counts until it is opened.
    #[must_use]
    pub fn mailbox_depth(&self) -> u64 {
        self.entry.counters().snapshot().depth
    }
}

impl<M: MessageKind> Tracked<M> {
    /// Takes the message out and counts it as handled, with its wait.
    ///
    /// # Panics
    /// If this is an injected fault. So every actor that opens its messages can be made to fail.
    pub fn open(&mut self) -> M {
        let Stage::Waiting { sent_at } = self.stage else { unreachable!("a message is opened once") };
        let kind = self.message.as_ref().map_or("InjectedFault", M::kind);
        self.stage = Stage::Opened(self.entry.begin_message(kind, sent_at));
        match self.message.take() {
            Some(message) => message,
            None => panic!("{INJECTED}"),
        }
    }
}

impl<M> Drop for Tracked<M> {
    fn drop(&mut self) {
        match self.stage {
            Stage::Waiting { .. } => _ = self.entry.counters().record_dequeued(),
            Stage::Opened(begun) => self.entry.finish(begun),
        }
    }
}

/// Failure to send a message. The error returns the message.
#[derive(thiserror::Error)]
pub enum SendError<M> {
    /// The mailbox is at its limit: the message was shed and counted. Try later, or send less.
    #[error("mailbox of {actor} is full ({limit} messages waiting): message not sent, try later")]
    Full {
        /// Path of the actor.
        actor: String,
        /// Its limit.
        limit: u64,
        /// The unsent message.
        message: M,
    },
    /// The actor is not running: not started yet, between restarts, stopped or given up.
    #[error("{actor} is not running: message not sent, see its state in the list of actors")]
    NotRunning {
        /// Path of the actor.
        actor: String,
        /// The unsent message.
        message: M,
    },
}

impl<M> fmt::Debug for SendError<M> {
    /// Same as `Display`, because messages need not implement `Debug`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

/// Failure of a call to an actor.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum CallError {
    /// The mailbox is at its limit; the request was not sent.
    #[error("mailbox of {actor} is full: request not sent, try later")]
    Full {
        /// Path of the actor.
        actor: String,
    },
    /// The actor was not running; the request was not sent.
    #[error("{actor} is not running: request not sent")]
    NotRunning {
        /// Path of the actor.
        actor: String,
    },
    /// The actor dropped the request or failed while handling it; it may or may not have taken effect.
    #[error("{actor} gave no answer: it failed or dropped the request, which may have taken effect")]
    NoAnswer {
        /// Path of the actor.
        actor: String,
    },
    /// No answer in time; the request may still take effect.
    #[error("{actor} did not answer within {timeout:?}: the request may still take effect")]
    Timeout {
        /// Path of the actor.
        actor: String,
        /// The timeout that expired.
        timeout: Duration,
    },
}

/// A reference to an actor whose messages are [`Tracked`].
#[derive(Debug)]
pub struct TrackedRef<M> {
    actor: ActorRef<Tracked<M>>,
    entry: Arc<ActorEntry>,
    limit: u64,
}

impl<M> Clone for TrackedRef<M> {
    fn clone(&self) -> Self {
        Self { actor: self.actor.clone(), entry: Arc::clone(&self.entry), limit: self.limit }
    }
}

impl<M: Send + 'static> TrackedRef<M> {
    /// Wraps a reference; it becomes the instance of `entry`. Messages count there, and more than `limit` waiting ones are shed.
    #[must_use]
    pub fn new(actor: ActorRef<Tracked<M>>, entry: Arc<ActorEntry>, limit: u64) -> Self {
        let target = actor.clone();
        entry.set_instance(actor.get_cell(), move |entry| {
            entry.admit(u64::MAX);
            // An instance that has ended needs no fault.
            let _ = target.send_message(Tracked::new(None, entry));
        });
        Self { actor, entry, limit }
    }

    /// The actor itself.
    #[must_use]
    pub fn actor(&self) -> &ActorRef<Tracked<M>> {
        &self.actor
    }

    /// The actor's entry in the list of actors.
    #[must_use]
    pub fn entry(&self) -> &Arc<ActorEntry> {
        &self.entry
    }

    /// Sends regardless of the mailbox limit. Meant for messages that must not be lost and arrive at a
    /// bounded rate, such as replies and timers. For messages that peers can cause, use
    /// [`TrackedRef::try_send`].
    ///
    /// # Errors
    /// [`SendError::NotRunning`] with the message.
    pub fn send(&self, message: M) -> Result<(), SendError<M>> {
        // Only counts the message: no queue reaches this limit.
        self.entry.admit(u64::MAX);
        self.push(message)
    }

    /// Sends, unless the mailbox is at its limit.
    ///
    /// # Errors
    /// [`SendError`] with the message.
    pub fn try_send(&self, message: M) -> Result<(), SendError<M>> {
        if !self.entry.admit(self.limit) {
            return Err(SendError::Full { actor: self.entry.name().to_owned(), limit: self.limit, message });
        }
        self.push(message)
    }

    /// Sends a request, unless the mailbox is at its limit, and waits for the answer.
    ///
    /// # Errors
    /// [`CallError`]; each variant states whether the request may have taken effect.
    pub async fn call<R: Send + 'static>(
        &self,
        request: impl FnOnce(RpcReplyPort<R>) -> M,
        timeout: Duration,
    ) -> Result<R, CallError> {
        let (sender, answer) = ractor::concurrency::oneshot();
        let actor = || self.entry.name().to_owned();
        match self.try_send(request((sender, timeout).into())) {
            Ok(()) => {}
            Err(SendError::Full { actor, .. }) => return Err(CallError::Full { actor }),
            Err(SendError::NotRunning { actor, .. }) => return Err(CallError::NotRunning { actor }),
        }
        match tokio::time::timeout(timeout, answer).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(_)) => Err(CallError::NoAnswer { actor: actor() }),
            Err(_) => Err(CallError::Timeout { actor: actor(), timeout }),
        }
    }

    /// Sends a message that `admit` has already counted.
    fn push(&self, message: M) -> Result<(), SendError<M>> {
        let tracked = Tracked::new(Some(message), &self.entry);
        self.actor.send_message(tracked).map_err(|error| {
            let message = match error {
                ractor::MessagingErr::SendErr(mut tracked) => tracked.message.take(),
                ractor::MessagingErr::ChannelClosed | ractor::MessagingErr::InvalidActorType => None,
            };
            match message {
                Some(message) => SendError::NotRunning { actor: self.entry.name().to_owned(), message },
                None => unreachable!("a typed reference to a local actor gives refused messages back"),
            }
        })
    }
}

#[cfg(test)]
mod tests;
