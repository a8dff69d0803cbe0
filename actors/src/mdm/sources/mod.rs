//! The sources of this node: the connectors that find them, and the fact that lists them.
//!
//! | file | concept |
//! |---|---|
//! | `book` | merges the reports, and decides when the fact changes |
//! | `choice` | the classes that the node looks for |
//! | `connectors` | the connector of each kind of class, and the actors that run them |
//! | `credentials` | a node's passwords, tokens and authorities |
//! | `endpoint` | hosts and ports |
//! | `folder` | the connector for JSON files |
//! | `freshness` | the state of a source that sends data, and the round trip to it |
//! | `health` | metrics, and the checks of `codeco doctor` |
//! | `job` | the task of a connector, and the way of its reports |
//! | `moment` | a time on both clocks |
//! | `mqtt` | the connector for topics |
//! | `own` | the node's sources, for the rest of its agent |
//! | `probe` | the connector that asks a source |
//! | `properties` | the connectors for the node's resources and labels |
//! | `publisher` | the actor that publishes the fact |
//! | `running` | starts, stops and restarts connectors |
//! | `sysfs` | the connector for devices |

mod book;
mod choice;
mod connectors;
mod credentials;
mod endpoint;
mod folder;
mod freshness;
mod health;
mod job;
mod moment;
mod mqtt;
mod own;
mod probe;
mod properties;
mod publisher;
mod running;
#[cfg(test)]
mod samples;
mod sysfs;

pub(super) use connectors::subtree;
pub(crate) use health::checks;
pub use health::metrics;
pub use job::SourceFolders;
pub use mqtt::{broker_samples, broker_stream};
pub use own::OwnSources;
