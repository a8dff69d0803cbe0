//! Network Management and Adaptation (NetMA), which measures round trips between members: the actor around
//! [`codeco_membership::network`], and its API views.

mod actor;
mod views;

pub use actor::{NetworkMonitor, NetworkUpdate, netma_child};
pub(crate) use views::name_of;
pub use views::{ESTIMATES_MAX, MemberLocation, estimates};
