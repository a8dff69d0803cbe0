//! The encoding of a [`LeadRecord`].
//!
//! A voter stops at a record that it cannot decode, so 0.2.0 gave its new kinds of state the form of records
//! about nodes, which voters of 0.1.0 store and replicate. They name pseudo-nodes, which cannot exist: member ids
//! are random UUIDs, and these have no valid UUID version.

use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};
use codeco_protocol::ids::{MemberId, NodeId};
use codeco_protocol::token::{Attempt, Term, Token};
use codeco_protocol::units::{Micros, WallTime};

use crate::lead::{Hold, LeadRecord};

const LONGEST_LEASE: NodeId = MemberId(u128::MAX);
const UNCONFIRMED: NodeId = MemberId(u128::MAX - 1);
const UNLEASED: NodeId = MemberId(u128::MAX - 2);
const FINISHED: NodeId = MemberId(u128::MAX - 3);

plain_layout!(LeadRecord {
    0 => Term(term),
    1 => Enrolled { node, name },
    2 => Mandated { replica, epoch, mandate, spec, node_selector, context, rules },
    3 => Recalled { replica },
    4 => HandedBack { replica, epoch, mandate },
    5 => Owed { node, replica, token },
    6 => Settled { node, replica },
    7 => HistoryForgotten,
    8 => WaitedOut { node, term },
    9 => Forgotten { node },
    10 => Amended { replica, context, rules },
    11 => ExcludedFromBrake { node, out },
    12 => Rehomed { replica, home },
    13 => Checkpoint { replica, home, reference, given_to },
    14 => Extended { replica, change },
});

fn node_of(hold: Hold) -> NodeId {
    match hold {
        Hold::Unconfirmed => UNCONFIRMED,
        Hold::Unleased => UNLEASED,
    }
}

/// Returns the record about a pseudo-node that stands for `record`, if it needs one.
fn disguised(record: &LeadRecord) -> Option<LeadRecord> {
    Some(match record {
        LeadRecord::Held { replica, hold } => {
            LeadRecord::Owed { node: node_of(*hold), replica: replica.clone(), token: Token::default() }
        }
        LeadRecord::Released { replica, hold } => {
            LeadRecord::Settled { node: node_of(*hold), replica: replica.clone() }
        }
        LeadRecord::LongestLease { version, duration } => {
            let term = Term { number: *version, owner: MemberId(duration.0.into()) };
            LeadRecord::WaitedOut { node: LONGEST_LEASE, term }
        }
        LeadRecord::JobFinished { replica, epoch, mandate, generation, since } => {
            let term = Term { number: *generation, ..Term::default() };
            let token = Token { epoch: *epoch, mandate: *mandate, term, attempt: Attempt(since.0) };
            LeadRecord::Owed { node: FINISHED, replica: replica.clone(), token }
        }
        LeadRecord::JobDue { replica } => LeadRecord::Settled { node: FINISHED, replica: replica.clone() },
        _ => return None,
    })
}

/// The inverse of [`disguised`]; any other record is returned as it is.
fn undisguised(record: LeadRecord) -> LeadRecord {
    match record {
        LeadRecord::Owed { node: UNCONFIRMED, replica, .. } => {
            LeadRecord::Held { replica, hold: Hold::Unconfirmed }
        }
        LeadRecord::Owed { node: UNLEASED, replica, .. } => {
            LeadRecord::Held { replica, hold: Hold::Unleased }
        }
        LeadRecord::Settled { node: UNCONFIRMED, replica } => {
            LeadRecord::Released { replica, hold: Hold::Unconfirmed }
        }
        LeadRecord::Settled { node: UNLEASED, replica } => {
            LeadRecord::Released { replica, hold: Hold::Unleased }
        }
        LeadRecord::WaitedOut { node: LONGEST_LEASE, term } => LeadRecord::LongestLease {
            version: term.number,
            duration: Micros(u64::try_from(term.owner.0).unwrap_or_default()),
        },
        LeadRecord::Owed { node: FINISHED, replica, token } => LeadRecord::JobFinished {
            replica,
            epoch: token.epoch,
            mandate: token.mandate,
            generation: token.term.number,
            since: WallTime(token.attempt.0),
        },
        LeadRecord::Settled { node: FINISHED, replica } => LeadRecord::JobDue { replica },
        other => other,
    }
}

impl Encode for LeadRecord {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        disguised(self).as_ref().unwrap_or(self).encode_plain(encoder)
    }
}

impl<Context> Decode<Context> for LeadRecord {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        Self::decode_plain(decoder).map(undisguised)
    }
}

bincode::impl_borrow_decode!(LeadRecord);
