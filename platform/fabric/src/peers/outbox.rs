//! The queue of gossip for one peer.

use codeco_membership::spread::sender::{OUTBOX_MAX, Outgoing};
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;

/// The end from which the connection's sending task takes.
pub(super) type OutboxReceiver = mpsc::Receiver<Box<Outgoing>>;

/// The reason why an item was not queued.
#[derive(Debug)]
pub(super) enum NotQueued {
    Full,
    /// The peer no longer reads gossip, or its connection has ended.
    Ended,
}

/// The end into which others put. Its items are boxed: tokio keeps room for up to 64 of them in an idle queue, and a
/// hub has a thousand queues.
#[derive(Debug, Clone)]
pub(super) struct Outbox(mpsc::Sender<Box<Outgoing>>);

impl Outbox {
    pub(super) fn open() -> (Self, OutboxReceiver) {
        let (sender, receiver) = mpsc::channel(OUTBOX_MAX);
        (Self(sender), receiver)
    }

    pub(super) fn try_send(&self, outgoing: Outgoing) -> Result<(), NotQueued> {
        self.0.try_send(Box::new(outgoing)).map_err(|error| match error {
            TrySendError::Full(_) => NotQueued::Full,
            TrySendError::Closed(_) => NotQueued::Ended,
        })
    }
}
