//! The hub in Kubernetes: applications as custom resources of a cluster.
//!
//! | file | concept |
//! |---|---|
//! | `controller` | watches the objects, and reconciles them in rounds |
//! | `serving`, `tracked` | the step for one object: applying it and writing its status; its state between rounds |
//! | `judge`, `signs` | the judgement of a change over time; the signs of silence and failure in replicas |
//! | `claim` | assigns objects to hubs; the holder of a [`Lease`](codeco_fabric::kubernetes::lease) takes new
//! ones |
//! | `admission`, `pod_security` | the checks of an object against its namespace |
//! | `sources` | reads and watches the objects that travel with an application |
//! | `objects`, `status`, `events` | writes to the API server |
//! | `scale` | the subresource for `kubectl scale` and autoscalers |
//! | `definitions`, `constraints` | the definition of the resource, and what the API server checks by it |

mod admission;
mod claim;
mod constraints;
mod controller;
pub mod definitions;
mod events;
mod judge;
mod objects;
mod pod_security;
mod scale;
mod serving;
mod signs;
mod sources;
mod status;
mod tracked;

pub(crate) use controller::{KubernetesError, Server, connect};
pub use status::{AppHealth, AppStatus, Placed};
