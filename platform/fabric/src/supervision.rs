//! Supervision trees: restart policies, and references that follow an actor across restarts.
//!
//! A [`Supervisor`] starts its children in the order listed and stops them in reverse. A child that panics,
//! returns an error or cannot be started is restarted after a wait, by the rules in `restart.rs`.
//!
//! A child that fails too often is "given up": it is only retried at long intervals, while its supervisor and
//! siblings stay up. [`crate::mailbox::Introspection`] shows this, and an [`Event`] reports it. A supervisor
//! can be the child of another.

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
