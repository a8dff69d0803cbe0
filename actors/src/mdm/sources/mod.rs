//! The sources of this node: the connectors that find them, and the fact that lists them.
//!
//! | file | concept |
//! |---|---|
//! | `connectors` | the connector of each kind of class |
//! | `job` | what a connector is given, and how it reports |
//! | `own` | the node's sources, for the rest of its agent |

mod connectors;
mod job;
mod own;

pub use job::SourceFolders;
pub use own::OwnSources;
