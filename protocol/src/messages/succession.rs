//! Additions to the election that shorten the time without a lead.

use crate::extension::{Content, numbers};
use crate::ids::MemberId;
use crate::token::Term;
use crate::units::Micros;

/// The longest time for which a candidate or lead relies on the vote that it requests. Without this field a
/// voter stays bound for the longer time that follows from the lease of the nodes.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct VoteSpan {
    #[prost(uint64, tag = "1")]
    micros: u64,
}

impl Content for VoteSpan {
    const NUMBER: u16 = numbers::VOTE_SPAN;
}

impl VoteSpan {
    /// Creates the field.
    #[must_use]
    pub fn new(span: Micros) -> Self {
        Self { micros: span.0 }
    }

    /// Returns the time; `None` if the field names none.
    #[must_use]
    pub fn read(self) -> Option<Micros> {
        (self.micros > 0).then_some(Micros(self.micros))
    }
}

/// A lead's word to its voters that it will never act in its term again, so that their votes bind no longer.
/// A voter that misses it waits until its vote has expired.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Resigned {
    #[prost(uint64, tag = "1")]
    term_number: u64,
    #[prost(bytes = "vec", tag = "2")]
    successor: Vec<u8>,
}

impl Content for Resigned {
    const NUMBER: u16 = numbers::RESIGNED;
}

impl Resigned {
    /// Ends the sender's `term`, and asks `successor` to run for the next.
    #[must_use]
    pub fn new(term: Term, successor: MemberId) -> Self {
        Self { term_number: term.number, successor: successor.0.to_be_bytes().into() }
    }

    /// Returns the term that `sender` has ended, and its successor; `None` if the message is damaged.
    #[must_use]
    pub fn read(&self, sender: MemberId) -> Option<(Term, MemberId)> {
        let successor = u128::from_be_bytes(self.successor.as_slice().try_into().ok()?);
        Some((Term { number: self.term_number, owner: sender }, MemberId(successor)))
    }
}
