//! End-to-end tests of CODECO: real processes on real QUIC.
//!
//! [`Fleet`] runs a hub and agents on loopback and drives them through the `codeco` command, as a user would.
//! Results are checked from outside: [`accounts`] compares the members' journals with the machine's process
//! table, and [`Watch`] continuously checks that no replica runs twice.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod accounts;
mod books;
#[cfg(test)]
mod failures;
mod fleet;
pub mod history;
mod kepler;
mod kubernetes;
mod looks;
mod manifest;
mod needs;
pub mod netlab;
mod pace;
mod pods;
mod process_table;
mod real_node;
#[cfg(test)]
mod released;
pub mod story;
mod trouble;
mod watch;

pub use books::{Books, HomeBook, LedgerBook, Promise};
pub use fleet::{Fleet, Shape, folder, program};
pub use kepler::PlayedKepler;
pub use kubernetes::{cluster, kubernetes};
pub use looks::{PATIENCE, until};
pub use manifest::{FENCED, app};
pub use needs::{CONTAINERS, FAKETIME, KUBERNETES, NETWORKS, PROMETHEUS};
pub use pace::Lease;
pub use pods::{PodEvent, PodLog};
pub use process_table::{WorkloadProcess, children, is_alive, is_stopped, mentioning, workloads};
pub use real_node::{Containers, IMAGE, RealNode};
pub use story::{Story, host, never};
pub use trouble::Trouble;
pub use watch::{Watch, Watched};
