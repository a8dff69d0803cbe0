//! The connector for topics of an MQTT broker.
//!
//! Every node that the class selects keeps a connection, and so knows that it reaches the broker. One of a cluster
//! subscribes, and lists the sources for all.
//!
//! If the nodes have different brokers, or the broker is on loopback, each subscribes for itself. Some
//! brokers accept a subscription from a user who may not read and then deliver nothing, which looks like
//! missing data.
//!
//! | file | concept |
//! |---|---|
//! | `watcher` | the core: one node's talk with its broker |
//! | `packets` | reads a broker's bytes, and skips payloads |
//! | `topics` | filters, and the ids of sources |
//! | `sparkplug` | births and deaths of Sparkplug B |
//! | `book` | the known topics and their states |
//! | `choice` | which node subscribes |
//! | `broker` | the broker's address |
//! | `shell` | connects, reads in rounds, and reports |
//! | `wire` | TCP and TLS |
//! | `peers` | reads the other nodes' facts |
//! | `memory` | the listed topics, on disk |
//! | `hostile` | the entry for fuzzing |

mod book;
mod broker;
mod choice;
mod hostile;
mod memory;
mod pace;
mod packets;
mod peers;
mod shell;
mod sparkplug;
#[cfg(test)]
mod tests;
mod topics;
mod watcher;
mod wire;

pub use hostile::{broker_samples, broker_stream};
pub(super) use shell::run;
