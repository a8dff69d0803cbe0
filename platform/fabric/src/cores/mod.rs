//! Runs the cores of `codeco-placement` as actors. [`shell`] is the actor around each of them, and [`router`]
//! passes their messages within the process and to other members.

mod early_orders;
mod inbox;
pub mod router;
pub mod shell;
mod trace;
