//! Authorisation of control messages: the senders that each core accepts.

use codeco_protocol::ids::{Identity, MemberId};
use codeco_protocol::messages::{Addressee, ControlMessage};

/// Whether `from` may send a message to the member `own`, whose lead is `lead`. Role and cluster come from the
/// certificate: orders only from the lead, reports only from nodes of this cluster, answers to a home only from nodes. Any
/// member may be a home: a lead obeys each about the mandates of its own epochs, and no others.
#[must_use]
pub fn may_send(own: &Identity, lead: Option<MemberId>, from: &Identity, message: &ControlMessage) -> bool {
    let same_cluster = from.cluster().is_some() && from.cluster() == own.cluster();
    match message.addressee() {
        Addressee::Ledger => same_cluster && lead == Some(from.id),
        Addressee::Lead => match message {
            ControlMessage::Offer { epoch, .. } | ControlMessage::Recall { epoch, .. } => {
                epoch.owner == from.id
            }
            ControlMessage::TakeOver { .. } => from.is_hub(),
            ControlMessage::BidRequest { .. } | ControlMessage::Watched { .. } => true,
            _ => same_cluster,
        },
        Addressee::Home => message.is_about_a_copy() || from.cluster().is_some(),
    }
}
