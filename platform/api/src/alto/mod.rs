//! ALTO, the protocol by which applications ask a network for its costs: RFC 7285, with updates (RFC 8895) and
//! calendars (RFC 8896). A *PID* is a named group of addresses; here it is a cluster.
//!
//! | file | concept |
//! |---|---|
//! | `network` | nodes and their round trips, now and by the hour |
//! | `resources` | the directory, and the answer of each resource |
//! | `request` | reads requests, and words their errors |
//! | `updates` | the events of an update stream |

mod network;
mod request;
mod resources;
#[cfg(test)]
mod tests;
mod updates;

pub use network::{History, Network, Node};
pub use request::{AltoError, parse};
pub use resources::{Resource, directory};
pub use updates::{Update, UpdateStream};
