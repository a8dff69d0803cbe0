//! Network Management and Adaptation (NetMA). It measures round trips between members, with the actor around
//! [`codeco_membership::network`]; carries the traffic of [`channels`]; and exposes the network through [`codeco_api::alto`].

mod actor;
pub mod channels;
mod views;

pub use actor::{NetworkMonitor, NetworkUpdate, netma_child};
pub use views::{ESTIMATES_MAX, MemberLocation, estimates};
