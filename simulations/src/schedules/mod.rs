//! Schedules of faults: simulations that run homes, leads and nodes without gossip.
//!
//! [`Draw::run`] executes one schedule, which is one seeded run. Users apply, change, scale and delete
//! applications. Meanwhile processes crash at any point in their outputs, machines reboot and disks are lost.
//! The network loses, repeats and delays messages, and cuts links.
//!
//! The invariants are checked at every step. Then the faults stop, and everything must converge.
//!
//! There are two families of schedules, which [`Draw`] names.
//!
//! Operations go straight to the cores, so only whole fleets show whether one reaches every home. Neither
//! level covers escaping child processes, a node that changes its name or cluster, a second founder, or the
//! original of a cloned site.

mod apps;
mod carry;
mod checkpoints;
mod chores;
mod counts;
mod detector;
mod environment;
mod event;
mod faults;
mod hosts;
mod liveness;
pub(crate) mod manifests;
mod network;
mod peer;
mod recovery;
mod schedule;
mod seeds;
mod turnover;
mod world;

pub use chores::Chore;
pub use counts::Counts;
pub use schedule::{Draw, Failure, Outcome};
pub use seeds::{Batch, Finding, Survey};
