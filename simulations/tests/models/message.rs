//! The messages of the mandate model, compact enough to store millions of states.

use codeco_placement::rules::attempt::Placement;
use codeco_protocol::ids::{Incarnation, MemberId};
use codeco_protocol::token::{Attempt, Epoch, MandateId, Term, Token};

/// The part of a token that varies in this model. There is one home with one epoch, and cluster A knows only
/// mandate 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct PackedToken {
    pub(crate) term: u8,
    pub(crate) attempt: u8,
}

impl PackedToken {
    pub(crate) fn unpack(self) -> Token {
        Token {
            // The home's id is arbitrary.
            epoch: Epoch { number: 1, owner: MemberId(9) },
            mandate: MandateId(1),
            term: term(self.term),
            attempt: Attempt(self.attempt.into()),
        }
    }

    pub(crate) fn of(token: Token) -> Self {
        Self { term: to_u8(token.term.number), attempt: to_u8(token.attempt.0) }
    }
}

/// Returns the term with this number. Its owner is that term's lead, with the id 100 plus the number. Term 0
/// means no term.
pub(crate) fn term(number: u8) -> Term {
    Term { number: number.into(), owner: MemberId(if number == 0 { 0 } else { 100 + u128::from(number) }) }
}

pub(crate) fn to_u8<N: TryInto<u8>>(number: N) -> u8 {
    number.try_into().unwrap_or_else(|_| panic!("numbers of the model are small"))
}

pub(crate) fn node_id(node: u8) -> MemberId {
    MemberId(node.into())
}

/// An attempt on one incarnation of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Order {
    pub(crate) token: PackedToken,
    pub(crate) node: u8,
    pub(crate) incarnation: u8,
}

impl Order {
    pub(crate) fn placement(self) -> Placement {
        Placement {
            token: self.token.unpack(),
            node: node_id(self.node),
            incarnation: Incarnation(self.incarnation.into()),
        }
    }

    pub(crate) fn of(placement: Placement) -> Self {
        Self {
            token: PackedToken::of(placement.token),
            node: to_u8(placement.node.0),
            incarnation: to_u8(placement.incarnation.0),
        }
    }
}

/// Once sent, a message may arrive at any later time, any number of times, or never.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Message {
    /// Home → lead of that term.
    Offer { term: u8 },
    /// Lead of that term → home.
    Declined { term: u8 },
    /// Lead → node: a new term.
    Fence { term: u8, node: u8 },
    /// Node → lead: the node follows this term and has promised `held`. Also stands for a lease request,
    /// which carries the same data.
    Report { term: u8, node: u8, incarnation: u8, held: Option<PackedToken> },
    /// Lead → node.
    Reserve(Order),
    /// Node → lead.
    Reserved(PackedToken),
    /// Lead → node.
    Commit(Order),
    /// Node → lead: the node does not run this attempt and never will.
    Closed { node: u8, token: PackedToken },
    /// Lead → node: grants a lease to this incarnation, except for the revoked attempts.
    ///
    /// `term_at_request` is the node's term when it asked. `wait_outs` is how often the node had been waited
    /// out; the grant is valid only until the next time, as the lease model shows.
    Grant { term: u8, term_at_request: u8, node: u8, incarnation: u8, wait_outs: u8, revoke: PackedTokenSet },
}

/// A set of attempts, as a bit mask.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub(crate) struct PackedTokenSet(u16);

impl PackedTokenSet {
    /// Bits per term.
    const ATTEMPTS: u8 = 4;

    pub(crate) fn insert(&mut self, token: PackedToken) {
        self.0 |= 1 << (token.term * Self::ATTEMPTS + token.attempt);
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = PackedToken> {
        (0..16)
            .filter(move |bit| self.0 & (1 << bit) != 0)
            .map(|bit| PackedToken { term: bit / Self::ATTEMPTS, attempt: bit % Self::ATTEMPTS })
    }

    pub(crate) fn is_empty(self) -> bool {
        self.0 == 0
    }
}
