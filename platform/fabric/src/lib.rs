//! The ground on which the components of a hub or an agent run: supervised actors, connections to other
//! members and their gossip, journal files, and what every process has for its start, health and metrics.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod classes;
pub mod clock;
pub mod cores;
pub mod documents;
pub mod evidence;
#[doc(hidden)]
pub mod hostile;
pub mod http;
pub mod journal;
#[cfg(feature = "kubernetes")]
pub mod kubernetes;
pub mod mailbox;
pub mod monitoring;
pub mod parcels;
pub mod peers;
pub mod privacy;
pub mod process;
pub mod registry;
pub mod rules;
pub mod supervision;
pub mod traces;
pub mod tunnel;
