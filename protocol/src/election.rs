//! Messages for electing a cluster's lead and for replicating its records.
//!
//! They travel as [`crate::messages::ControlMessage::Election`] and are safe to lose, duplicate and reorder.
//! A record is an entry of the lead's log, opaque here; a snapshot holds the lead's whole state. Messages are
//! small: a snapshot is sent in pages, and a record larger than a page is sent as part of a snapshot.

use bincode::{Decode, Encode};

use crate::ids::Incarnation;
use crate::token::Term;
use crate::wire::Opaque;

/// Maximum size in bytes of a page, or of a record sent on its own.
pub const PAGE_BYTES_MAX: usize = 24 << 10;
/// Maximum number of pages in a snapshot: 192 MiB.
pub const PAGES_MAX: u32 = 8_192;

/// A position in the lead's log of records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Encode, Decode)]
pub struct Position {
    /// The lead's term.
    pub term: Term,
    /// Zero for the snapshot that opened the term; incremented for each record.
    pub sequence: u64,
}

/// A message between voters, or between a lead and a prospective voter.
///
/// Despite its name, the field `life` holds an incarnation: the id of the *voter's* journal, in both
/// directions. A voter that lost its disk therefore neither answers for its earlier incarnation nor is
/// mistaken for it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Encode, Decode)]
pub enum ElectionMessage {
    /// Candidate or lead → voter: requests a vote, or renews the lease.
    Ask {
        /// Incarnation of the addressed voter.
        life: Incarnation,
        /// Matches the answer to the time of the request.
        nonce: u64,
        /// The term requested or held.
        term: Term,
        /// Position of the candidate's last record.
        last: Position,
        /// True for a pre-vote, which only asks what the answer would be. It precedes raising the term, so
        /// that a member returning from a partition does not depose a healthy lead.
        pre_vote: bool,
    },
    /// Voter → candidate: the vote is granted.
    Granted {
        /// The voter's incarnation.
        life: Incarnation,
        /// Nonce of the request.
        nonce: u64,
        /// Term of the request.
        term: Term,
        /// True if this answers a pre-vote.
        pre_vote: bool,
        /// Position of the voter's last record.
        last: Position,
    },
    /// Voter → candidate: the vote is refused.
    Refused {
        /// The voter's incarnation.
        life: Incarnation,
        /// The latest term that the voter voted in.
        promised: Term,
    },
    /// Lead → member: asks for the incarnation of the journal that would store its votes and records.
    Invite,
    /// Member → sender: reports its incarnation, in reply to `Invite` or to a message for another
    /// incarnation.
    Life {
        /// The member's incarnation.
        life: Incarnation,
    },
    /// Lead → voter: one page of a snapshot of the lead's records.
    Page {
        /// Incarnation of the addressed voter.
        life: Incarnation,
        /// The snapshot's position.
        at: Position,
        /// Page number, from zero.
        number: u32,
        /// Total number of pages.
        pages: u32,
        /// At most [`PAGE_BYTES_MAX`].
        bytes: Opaque,
    },
    /// Voter → lead: acknowledges a persisted page and requests the next.
    Taken {
        /// The voter's incarnation.
        life: Incarnation,
        /// The snapshot's position.
        at: Position,
        /// Number of consecutive pages stored, counted from page zero.
        pages: u32,
    },
    /// Lead → voter: the next record.
    Append {
        /// Incarnation of the addressed voter.
        life: Incarnation,
        /// Position of the record.
        at: Position,
        /// At most [`PAGE_BYTES_MAX`].
        record: Opaque,
    },
    /// Voter → lead: acknowledges the records persisted so far.
    Stored {
        /// The voter's incarnation.
        life: Incarnation,
        /// Position of the last persisted record.
        last: Position,
    },
    /// Lead → voter: follows an `Ask`, and proposes to stop renewing the lease. It goes only to members that
    /// publish the fact `frugal`, because others cannot decode it.
    Rest {
        /// Nonce of that `Ask`.
        nonce: u64,
        /// The term held.
        term: Term,
    },
    /// Voter → lead: it does not run for election while its failure detector sees the lead alive.
    Resting {
        /// Nonce of the proposal.
        nonce: u64,
        /// Term of the proposal.
        term: Term,
    },
}
