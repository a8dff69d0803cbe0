//! The sources of this node: the connectors that find them, and the fact that lists them.
//!
//! | file | concept |
//! |---|---|
//! | `connectors` | the connector of each kind of class |
//! | `credentials` | a node's passwords, tokens and authorities |
//! | `endpoint` | hosts and ports |
//! | `freshness` | the state of a source that sends data, and the round trip to it |
//! | `job` | what a connector is given, and how it reports |
//! | `moment` | a time on both clocks |
//! | `mqtt` | the connector for topics |
//! | `probe` | the connector that asks a source |
//! | `own` | the node's sources, for the rest of its agent |

mod connectors;
mod credentials;
mod endpoint;
mod freshness;
mod job;
mod moment;
mod mqtt;
mod own;
mod probe;

pub use job::SourceFolders;
pub use mqtt::{broker_samples, broker_stream};
pub use own::OwnSources;
