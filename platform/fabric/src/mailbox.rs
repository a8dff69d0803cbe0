//! Counters and limits around mailboxes, and the list of actors they feed.
//!
//! The mailboxes of ractor, the actor library, are unbounded and their length is not public. So every actor
//! here takes [`Tracked`] messages, which are sent through a [`TrackedRef`]. It measures queue length, waiting
//! time and the handler's time, and sheds (refuses) messages beyond the limit. [`Introspection`] lists all
//! actors of the process with these figures.
//!
//! | file | concept |
//! |---|---|
//! | `tracked` | messages and references |
//! | `counters` | the totals that senders and supervisors write |
//! | `activity`, `histogram` | the recent past, which handlers write |
//! | `entry` | all that is known of one actor |
//! | `findings` | troubles, in words |
//! | `introspection` | the list of entries |

mod activity;
mod counters;
mod entry;
mod findings;
mod histogram;
mod introspection;
mod tracked;

pub use activity::{KindTotal, RecentLoad, WINDOW};
pub use counters::{Counters, CountersSnapshot};
pub use entry::{ActorEntry, ActorHistory, ActorReport, ActorState, PastFailure, WindowReport};
pub use findings::Finding;
pub use introspection::{Introspection, find_path};
pub(crate) use tracked::INJECTED;
pub use tracked::{CallError, MessageKind, SendError, Tracked, TrackedRef};
