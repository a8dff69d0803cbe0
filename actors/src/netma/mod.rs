//! Network Management and Adaptation (NetMA). It measures round trips between members, with the actor around
//! [`codeco_membership::network`]; carries the traffic of [`channels`]; and exposes the network through [`codeco_api::alto`].

mod actor;
pub mod channels;
mod recall;
mod views;

use codeco_fabric::process::Member;
use codeco_fabric::supervision::{self, ChildSpec};
use codeco_protocol::units::Micros;

use crate::swm::LedgerRef;
pub use actor::{NetworkMonitor, NetworkUpdate};
pub use recall::recall_child;
pub use views::{ESTIMATES_MAX, MemberLocation, estimates};

/// Returns the subtree `netma`: the actors `measuring` and `finder`, and the `others` that only a node has, such
/// as its channels. `probe_period` is that of the failure detector. A node's `ledger` gets the measurements.
#[must_use]
pub fn subtree(
    member: &Member,
    probe_period: Micros,
    ledger: Option<LedgerRef>,
    others: Vec<ChildSpec>,
) -> ChildSpec {
    let mut children = vec![
        actor::measuring_child(member, probe_period, ledger),
        channels::finder_child(&member.shared_state),
    ];
    children.extend(others);
    supervision::subtree("netma", children)
}
