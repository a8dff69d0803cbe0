//! The hub in Kubernetes: applications as custom resources of a cluster.
//!
//! | file | concept |
//! |---|---|
//! | `controller` | applies objects to the fleet and writes their status back |
//! | `claim` | assigns objects to hubs; the holder of a [`Lease`](codeco_fabric::kubernetes::lease) takes new
//! ones |
//! | `objects`, `status`, `events` | writes to the API server |
//! | `definitions` | the definition of the resource |

mod claim;
mod controller;
pub mod definitions;
mod events;
mod objects;
mod status;

pub(crate) use controller::{KubernetesError, Server, connect};
pub use status::{AppHealth, AppStatus, Placed};
