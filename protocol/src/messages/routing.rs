//! The actors that control messages are addressed to.

use super::{ControlMessage, extended};
use crate::extension::numbers;

/// The actor within a process that handles a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Addressee {
    /// The node's ledger.
    Ledger,
    /// The cluster's lead.
    Lead,
    /// The application's home.
    Home,
    /// No actor of this version: the message is of a kind that a later one has added.
    Nobody,
}

impl ControlMessage {
    /// Returns `true` for the messages from one home to another, which any member may send. They are about
    /// backups and names.
    #[must_use]
    pub fn is_between_homes(&self) -> bool {
        use ControlMessage as M;
        match self.plain() {
            M::StoreBackup { .. }
            | M::BackupStored { .. }
            | M::DropBackup { .. }
            | M::RequestBackup { .. }
            | M::BackupReply { .. } => true,
            M::Extension(kind) => [numbers::NAME_OFFERED, numbers::NAME_KEPT].contains(&kind.number),
            _ => false,
        }
    }

    /// Returns `true` for a message between voters, which the lead's decisions never see.
    #[must_use]
    pub fn is_between_voters(&self) -> bool {
        match self.plain() {
            Self::Election(_) => true,
            Self::Extension(kind) => kind.number == numbers::RESIGNED,
            _ => false,
        }
    }

    /// Returns the actor that handles this message.
    #[must_use]
    pub fn addressee(&self) -> Addressee {
        use ControlMessage as M;
        match self {
            M::LeaseGrant { .. }
            | M::Fence { .. }
            | M::Reserve { .. }
            | M::Commit { .. }
            | M::Close { .. }
            | M::Taken { .. } => Addressee::Ledger,
            M::LeaseRequest { .. }
            | M::Report { .. }
            | M::Reserved { .. }
            | M::Committed { .. }
            | M::Closed { .. }
            | M::Stale { .. }
            | M::Status { .. }
            | M::BidRequest { .. }
            | M::Offer { .. }
            | M::Recall { .. }
            | M::Election(_)
            | M::Watched { .. }
            | M::TakeOver { .. }
            | M::Left { .. } => Addressee::Lead,
            M::Bid { .. }
            | M::Accepted { .. }
            | M::Declined { .. }
            | M::Returned { .. }
            | M::LeadIs { .. }
            | M::Watch { .. }
            | M::StoreBackup { .. }
            | M::BackupStored { .. }
            | M::DropBackup { .. }
            | M::Holds { .. }
            | M::RequestBackup { .. }
            | M::BackupReply { .. }
            | M::HandedBack { .. } => Addressee::Home,
            M::Extension(kind) => extended::addressee_of(kind),
            M::Extended(_) => self.plain().addressee(),
        }
    }
}
