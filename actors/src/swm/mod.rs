//! Scheduling and Workload Migration: runs the placement cores and passes their messages.
//!
//! The decisions are made in the crate `codeco-placement`. [`actor`] is the shell shared by all its cores,
//! and [`router`] routes their messages to other members.

pub mod actor;
pub mod router;
mod trace;
