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
    use codeco_protocol::ids::{AppUid, ClusterName, ReplicaId, Role, ServiceName};
    use codeco_protocol::messages::Successor;
    use codeco_protocol::token::{Epoch, MandateId, Term, Token};

    use super::*;
    use crate::clusters::tests::{hub, node};

    #[test]
    fn each_core_accepts_only_its_senders() {
        let (leader, neighbour, stranger, hub) = (node(2, "east"), node(3, "east"), node(4, "west"), hub(5));
        let senders = |message: ControlMessage| {
            let all = [&leader, &neighbour, &stranger, &hub].into_iter();
            let accepted = all.filter(|from| may_send(&node(1, "east"), Some(leader.id), from, &message));
            accepted.map(|from| from.id).collect::<Vec<_>>()
        };
        let (app, term, mandate) = (AppUid(1), Term::default(), MandateId(1));
        let epoch = Epoch { number: 1, owner: stranger.id };
        let replica = || ReplicaId { app, service: ServiceName::new("s").unwrap(), index: 0 };
        let everyone = [leader.id, neighbour.id, stranger.id, hub.id];

        assert_eq!(senders(ControlMessage::Fence { term }), [leader.id]);
        assert_eq!(senders(ControlMessage::Recall { epoch, mandate, replica: replica() }), [stranger.id]);
        assert_eq!(senders(ControlMessage::TakeOver { app, epoch }), [hub.id]);
        assert_eq!(senders(ControlMessage::Watched { nonce: 1, term, lost: vec![] }), everyone);
        assert_eq!(senders(ControlMessage::RequestBackup { app }), everyone);
        let committed = ControlMessage::Committed { replica: replica(), token: Token::default() };
        assert_eq!(senders(committed), [leader.id, neighbour.id]);
        let returned = ControlMessage::Returned { term, epoch, mandate, replica: replica() };
        assert_eq!(senders(returned), [leader.id, neighbour.id, stranger.id]);
    }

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
