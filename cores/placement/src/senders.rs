//! Authorisation of control messages: the senders that each core accepts.

use codeco_protocol::extension::numbers;
use codeco_protocol::ids::{Identity, MemberId};
use codeco_protocol::messages::{Addressee, ControlMessage};

/// Returns `true` if `from` may send `message` to the member `own`, whose lead is `lead`.
///
/// Role and cluster come from the certificate. A ledger accepts only its lead. A lead accepts offers and
/// recalls from the owner of their epoch, `TakeOver` from hubs, bid requests and `Watched` (a home's sign of
/// life) from any member, and all else from nodes of its cluster. A home accepts messages about backups and
/// names from any member, and all else from nodes.
#[must_use]
pub fn may_send(own: &Identity, lead: Option<MemberId>, from: &Identity, message: &ControlMessage) -> bool {
    let same_cluster = from.cluster().is_some() && from.cluster() == own.cluster();
    match message.addressee() {
        Addressee::Ledger => same_cluster && lead == Some(from.id),
        Addressee::Lead => match message.plain() {
            ControlMessage::Offer { epoch, .. } | ControlMessage::Recall { epoch, .. } => {
                epoch.owner == from.id
            }
            ControlMessage::TakeOver { .. } => from.is_hub(),
            ControlMessage::BidRequest { .. } | ControlMessage::Watched { .. } => true,
            // The lead itself compares the sender with the home of each mandate.
            ControlMessage::Extension(kind) if kind.number == numbers::SUCCESSOR => true,
            _ => same_cluster,
        },
        Addressee::Home => message.is_between_homes() || from.cluster().is_some(),
        Addressee::Nobody => false,
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::extension::Extension;
    use codeco_protocol::ids::{AppUid, ClusterName, Role};
    use codeco_protocol::messages::Successor;
    use codeco_protocol::token::Epoch;

    use super::*;

    #[test]
    fn home_outside_the_cluster_may_name_its_successor_to_a_lead() {
        let node_of = |cluster: &str| Role::Node(ClusterName::new(cluster).unwrap());
        let lead = Identity { role: node_of("east"), id: MemberId(1) };
        let successor = Successor::new(AppUid(1), Epoch { number: 2, owner: MemberId(3) });
        let message = ControlMessage::Extension(Extension::of(&successor));
        for role in [Role::Hub, node_of("west")] {
            assert!(may_send(&lead, Some(lead.id), &Identity { role, id: MemberId(2) }, &message));
        }
    }
}
