//! Election of the lead by majority lease.
//!
//! Like the rules for a replica, these rules are small enough to be model-checked exhaustively:
//! [`electorate`] (the set of voters and its changes), [`voter`] (a voter's promises) and [`quorum`] (the
//! conclusions a candidate or lead may draw from the answers).
//!
//! The protocol is Raft (Ongaro and Ousterhout, USENIX ATC 2014) without log reconciliation: a lead begins
//! its term by installing its whole snapshot on each voter, and then appends in order. Every vote is also a
//! lease (Gray and Cheriton, SOSP 1989): while it lasts, the voter supports no other lead. The voter counts
//! that time from its answer, the lead from its request.
//!
//! A voter is a member with one incarnation of its journal ([`electorate::Voter`]). A member that lost its
//! disk is therefore not a voter until a lead replaces its old incarnation, one change at a time, so its
//! earlier votes and records are never counted twice. A member that restarts with its journal has lost only
//! its timers, and waits out one lease before it votes for another lead.
//!
//! The holder of a cluster's one `--founds` token starts as its only voter. A hub that has seen a leader
//! issues no other such token until the cluster is declared lost, so a lost disk cannot found a second set of
//! voters.

pub mod elector;
pub mod electorate;
pub mod quorum;
pub mod voter;
