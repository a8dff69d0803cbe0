//! Meta Data Manager: discovered and declared facts about this node, each with its age.
//!
//! The facts are gossiped together, as one [`HostFact`], and republished only on a change. The node scans its
//! host every [`SCAN_SECONDS`], and its heartbeat shows that it is alive. So a fact is at most as old as that
//! heartbeat plus one scan interval.
//!
//! | file | concept |
//! |---|---|
//! | [`energy`] | measures power, and accounts for energy and carbon |
//! | [`features`] | reads the files that describe the node |
//! | `host` | derives facts from the kernel's data |
//! | `labels` | merges the node's labels |
//! | `scanner` | reads the kernel's data |
//! | [`sources`] | finds the devices and streams that the node can reach |
//! | `tree` | the subtree of actors |
//! | `views` | API views of facts, and node selection |
//! | `watching` | notices changes of files and devices |

pub mod energy;
pub mod features;
mod host;
mod labels;
mod scanner;
pub mod sources;
mod tree;
mod views;
mod watching;

pub use codeco_protocol::gossip::HostFact;
pub use host::{Readings, facts};
pub use labels::Labels;
pub(crate) use labels::OwnLabels;
pub use scanner::{HostScanner, SCAN_SECONDS};
pub(crate) use scanner::{UNPRIVILEGED_FACT, read_file};
pub use tree::{HostConfig, subtree};
pub(crate) use views::hide_measurements;
pub use views::{fact_views, is_selected};
