//! Authorisation of control messages: the senders that each core accepts.

use codeco_protocol::ids::{Identity, MemberId};
use codeco_protocol::messages::{Addressee, ControlMessage};

/// Returns `true` if `from` may send `message` to the member `own`, whose lead is `lead`.
///
/// Role and cluster come from the certificate. Orders must come from the lead, reports from nodes of this
/// cluster, and answers to a home from nodes. Any member may be a home, but a lead obeys a home only about
/// mandates of that home's own epochs.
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
        Addressee::Home => message.is_backup_message() || from.cluster().is_some(),
    }
}
