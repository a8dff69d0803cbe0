//! Placement (SWM, Scheduling and Workload Migration): every decision about where a replica runs.
//!
//! | module | concept |
//! |---|---|
//! | [`rules`] | the rules that keep a replica single; read these first |
//! | [`ledger`] | a node: promises its own resources |
//! | [`lead`], [`election`] | a cluster's lead: chooses nodes; and its election |
//! | [`home`] | an application's owner: chooses clusters |
//! | [`every_home`] | an operator's orders to all homes |
//! | [`presence`] | the failure detector's view, which lets idle nodes and leads rest |
//! | [`run_list`] | a node's record of the runs of jobs |
//! | [`sources`] | the devices and streams of a cluster, with their ages |
//! | [`ranking`] | filters and scores |
//! | [`agent_labels`] | the labels of nodes that Kubernetes does not know |
//! | [`rebalance`] | better places for all replicas of a cluster together |
//! | [`residency`] | the channels that may carry the data of a source |
//! | [`pods`] | nodes for foreign pods |
//! | [`spec`], [`facts`], [`clusters`] | conversions from manifests, and from and to gossip |
//! | [`extensions`], `compat` | the growth of journals; the forms in which releases store them |
//! | [`cores`], [`senders`] | the interface to the shell in `actors/src/swm` |
//! | [`small_map`] | ordered collections for a few entries |
//!
//! Nothing here uses a socket, a disk or a clock: time and randomness are arguments.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod agent_labels;
pub mod clusters;
mod compat;
pub mod cores;
pub mod election;
pub mod every_home;
pub mod extensions;
pub mod facts;
pub mod home;
pub mod lead;
pub mod ledger;
pub mod node_sharing;
pub mod pods;
pub mod presence;
pub mod ranking;
pub mod rebalance;
pub mod residency;
pub mod rules;
pub mod run_list;
pub mod senders;
pub mod small_map;
pub mod sources;
pub mod spec;
#[cfg(test)]
mod testing;
