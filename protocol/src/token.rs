//! Fencing tokens and their parts: epoch, mandate, term and attempt.
//!
//! An order is obeyed only while its token is the newest known. The numbers increase whenever the right to
//! decide moves. Epochs and terms carry their owner's id to break ties, so two homes or leads never hold
//! equal values. See ARCHITECTURE.md, «How a replica stays single».

use std::fmt;

use bincode::{Decode, Encode};
use serde::{Deserialize, Serialize};

use crate::ids::MemberId;
use crate::units::WallTime;

/// Zero point (1 January 2026) for epoch and term numbers that start from the clock instead of at 1. Such a
/// number exceeds any that a lost or restored disk has forgotten.
pub const ORIGIN: WallTime = WallTime(1_767_225_600_000);

/// A home's ownership of an application. Increases when the application moves to another home.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode, Serialize, Deserialize, Default,
)]
pub struct Epoch {
    /// Compared first.
    pub number: u64,
    /// The home that holds it; breaks ties.
    pub owner: MemberId,
}

impl Epoch {
    /// Returns the first epoch of an application. It exceeds those of earlier applications with the same
    /// name, provided that clocks agree.
    #[must_use]
    pub fn first(created: WallTime, owner: MemberId) -> Self {
        Self { number: created.0.saturating_sub(ORIGIN.0).max(1), owner }
    }

    /// Returns `true` if the number started from a clock instead of at 1. One that started at 1 grows only by
    /// adoptions, and no application is adopted a million times.
    #[must_use]
    pub fn is_clock_based(self) -> bool {
        self.number > 1_000_000
    }
}

/// A lead's right to decide within a cluster. Increases with every new leadership.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode, Serialize, Deserialize, Default,
)]
pub struct Term {
    /// Compared first; 0 means «none yet».
    pub number: u64,
    /// The lead that holds the term; breaks ties between candidates. A voter votes only once per number.
    pub owner: MemberId,
}

impl Term {
    /// The highest term number that a voter votes for or a node obeys. Counting cannot legitimately reach a
    /// higher one.
    pub const NUMBER_MAX: u64 = 1 << 62;
    /// The highest term number that a lead believes on a peer's report alone, and then exceeds with a term of
    /// its own. The gap up to `NUMBER_MAX` leaves room for later elections. A node that has obeyed a higher
    /// term gets no lease, which is better than losing the whole cluster.
    pub const REPORTED_MAX: u64 = 1 << 61;

    /// Returns a number above all terms begun before `now`, provided that elections average less than one per
    /// second.
    #[must_use]
    pub fn number_at(now: WallTime) -> u64 {
        now.0.saturating_sub(ORIGIN.0) / 1_000
    }

    /// The lowest term of `owner` that is above `self`.
    #[must_use]
    pub fn next_for(self, owner: MemberId) -> Term {
        Term { number: self.number.saturating_add(1), owner }
    }

    /// Returns `true` if a lead could have reached this term; see [`Term::NUMBER_MAX`].
    #[must_use]
    pub fn is_possible(self) -> bool {
        self.number <= Self::NUMBER_MAX
    }

    /// Returns `true` if this term is accepted on a peer's report alone; see [`Term::REPORTED_MAX`].
    #[must_use]
    pub fn is_plausible_report(self) -> bool {
        self.number <= Self::REPORTED_MAX
    }
}

/// The exclusive right of one cluster to run a replica. Numbered by the home, and never reused for that
/// replica.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode, Serialize, Deserialize, Default,
)]
pub struct MandateId(pub u64);

impl MandateId {
    /// The id of no assignment. In the answer to a contact request it says that the replica has another home now.
    pub const DISOWNED: Self = Self(0);
}

/// One attempt of a lead to place a replica on one incarnation of one node. Never reused within a term.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode, Serialize, Deserialize, Default,
)]
pub struct Attempt(pub u64);

/// A fencing token. It gives all commands about one replica a total order; fields are compared left to right.
///
/// Workloads receive it as their fencing token (`CODECO_FENCING_TOKEN`), in the form of [`fmt::Display`].
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode, Serialize, Deserialize, Default,
)]
pub struct Token {
    /// Epoch of the home.
    pub epoch: Epoch,
    /// Mandate of the cluster.
    pub mandate: MandateId,
    /// Term of the lead.
    pub term: Term,
    /// Attempt within the term.
    pub attempt: Attempt,
}

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{:?}", self.number, self.owner)
    }
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{:?}", self.number, self.owner)
    }
}

impl fmt::Display for Token {
    /// Formats as `epoch.mandate.term.attempt`. Owners are omitted, because no two leads of a cluster share a
    /// term number.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}.{}", self.epoch.number, self.mandate.0, self.term.number, self.attempt.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_text_of_a_token_never_changes_because_pod_names_are_its_hash() {
        let owner = MemberId(0x15 << 96);
        let (epoch, term) = (Epoch { number: 1, owner }, Term { number: 3, owner });
        assert_eq!(
            format!("{:?}", Token { epoch, mandate: MandateId(2), term, attempt: Attempt(4) }),
            "Token { epoch: Epoch { number: 1, owner: 00000015 }, mandate: MandateId(2), \
             term: Term { number: 3, owner: 00000015 }, attempt: Attempt(4) }"
        );
    }

    #[test]
    fn token_compares_left_to_right_and_owners_break_ties() {
        let term = |number, owner| Term { number, owner: MemberId(owner) };
        let token = |mandate, term, attempt| Token {
            epoch: Epoch { number: 1, owner: MemberId(9) },
            mandate: MandateId(mandate),
            term,
            attempt: Attempt(attempt),
        };
        assert!(token(2, term(1, 1), 1) > token(1, term(9, 1), 9), "mandate before term");
        assert!(token(1, term(2, 1), 1) > token(1, term(1, 1), 9), "term before attempt");
        assert!(term(1, 2) > term(1, 1), "owner breaks the tie");
        assert!(term(1, 1).next_for(MemberId(0)) > term(1, 9), "next term is above whoever holds the last");
        assert_eq!(term(u64::MAX, 1).next_for(MemberId(2)), term(u64::MAX, 2), "the number saturates");
    }
}
