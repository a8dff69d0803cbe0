//! Counters and limits around mailboxes, and the list of actors they feed.
//!
//! The mailboxes of ractor, the actor library, are unbounded and their length is not public. So every actor
//! here takes [`Tracked`] messages, which are sent through a [`TrackedRef`]. It measures queue length and
//! waiting time, and sheds (refuses) messages beyond the limit. [`Introspection`] lists all actors of the
//! process with these counters.

mod histogram;
mod introspection;
mod tracked;

pub use histogram::WaitHistogram;
pub use introspection::{ActorEntry, ActorReport, ActorState, Counters, CountersSnapshot, Introspection};
pub(crate) use tracked::INJECTED;
pub use tracked::{CallError, SendError, Tracked, TrackedRef};
