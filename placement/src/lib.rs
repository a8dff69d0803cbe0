//! Scheduling and Workload Migration: who runs what, decided by message passing.
//!
//! Pure cores, one concept per file. The rules that keep a replica single are small enough to be searched
//! exhaustively: [`slot`] (a node and one replica), [`attempt`] and [`takeover`] (a lead), [`mandate`] (a home),
//! [`lease`] (how time is counted). [`ledger`], [`lead`] and [`home`] are the three parties built on them. None of them
//! knows a socket, a disk or a clock.
//!
//! [`cores`] is what their shell sees of them; it is an actor of `codeco-actors`.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod advice;
pub mod attempt;
pub mod brake;
pub mod clusters;
pub mod contact;
pub mod cores;
pub mod decision;
pub mod delay;
pub mod election;
pub mod feasibility;
pub mod home;
pub mod lead;
pub mod lease;
pub mod ledger;
pub mod mandate;
pub mod pods;
pub mod rebalance;
pub mod rules;
pub mod score;
pub mod senders;
pub mod slot;
pub mod spec;
pub mod takeover;
pub mod telling;
pub mod together;
pub mod usual;
