//! Supervision trees: restart policies, and references that follow an actor across restarts.
//!
//! A [`Supervisor`] starts its children in the order listed and stops them in reverse. A child that panics,
//! returns an error or cannot be started is restarted after a wait, by the rules in `restart.rs`.
//!
//! A child that fails too often is "given up": it is only retried at long intervals, while its supervisor and
//! siblings stay up. [`crate::mailbox::Introspection`] shows this, and an [`Event`] reports it. A supervisor
//! can be the child of another.
//!
//! A restarted actor rebuilds its state from the disk, the runtime or the API server. Some state outlives it:
//! - listening sockets and event queues, so that callers wait and nothing is lost;
//! - connections to other members, because leases depend on them;
//! - starts and stops in progress, because an abandoned start may leave a replica that never runs;
//! - energy totals and the hourly budget of moves, which a failure must not reset;
//! - labels and sources, because a missing one would stop or move replicas;
//! - the change log and usage profiles, whose readers do not go through the actor.

mod child;
mod restart;
mod slot;
mod supervisor;
mod task;

pub use child::{ChildContext, ChildSpec, StartError};
pub use restart::{Action, ChildIndex, Input, Intensity, Policy, RestartCore, RestartOn, Strategy, Ticket};
pub use slot::{ChildRef, ChildSlot};
pub use supervisor::{
    Event, EventKind, Observer, Supervisor, SupervisorHandle, SupervisorSpec, Tree, subtree,
};
pub use task::{
    OwnedTask, ScopedTask, TaskGroup, consumer_child, loop_child, server_child, spawn_after, spawn_bounded,
    spawn_bounded_thread, task_child,
};
