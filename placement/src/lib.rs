//! Scheduling and Workload Migration: decides by message passing which node runs each replica.
//!
//! Pure cores, one concept per file. The rules that prevent duplicate copies of a replica are small enough to
//! be model-checked exhaustively: [`slot`] (a node and one replica), [`attempt`] and [`takeover`] (a lead),
//! [`mandate`] (a home) and [`lease`] (timing). [`ledger`], [`lead`] and [`home`] are the three parties built
//! on them. None of them uses a socket, a disk or a clock.
//!
//! [`cores`] is their interface to the shell, which is an actor in `codeco-actors`.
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
pub mod facts;
pub mod feasibility;
pub mod home;
pub mod joint_placement;
pub mod lead;
pub mod lease;
pub mod ledger;
pub mod mandate;
pub mod pods;
pub mod rebalance;
pub mod rules;
pub mod score;
pub mod score_scale;
pub mod senders;
pub mod slot;
pub mod spec;
pub mod takeover;
