//! Ids of traces and spans. Members of different versions derive them alike, so their values must never change.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::fmt;

use codeco_protocol::ids::{MemberId, ReplicaId};
use codeco_protocol::splitmix::mix;
use codeco_protocol::token::Token;
use codeco_protocol::units::BootTime;

/// Id of a trace. It is never zero, which OTLP forbids.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TraceId([u64; 2]);

/// Id of a span within its trace. It is never zero.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SpanId(u64);

/// A party to a placement. Each has one span that contains its others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Party {
    Home = 1,
    Lead = 2,
    Node = 3,
}

fn halves(id: u128) -> [u64; 2] {
    [id >> 64, id & u128::from(u64::MAX)].map(|half| u64::try_from(half).unwrap_or(0))
}

impl TraceId {
    /// Returns the id of the trace in which the copy with this token is placed.
    #[must_use]
    pub fn of_copy(replica: &ReplicaId, token: Token) -> Self {
        Self::of(replica, &[token.epoch.number, token.mandate.0, token.term.number, token.attempt.0])
    }

    /// Returns an id for a placement that ends without a copy. Only one member has spans in it.
    pub(super) fn without_copy(replica: &ReplicaId, member: MemberId, party: Party, ended: BootTime) -> Self {
        let [high, low] = halves(member.0);
        Self::of(replica, &[high, low, party as u64, ended.0, 0])
    }

    fn of(replica: &ReplicaId, numbers: &[u64]) -> Self {
        let hash = |seed: u64| {
            let service = replica.service.as_str().bytes().map(u64::from);
            let rest = [u64::from(replica.index)].into_iter().chain(numbers.iter().copied());
            let words = halves(replica.app.0).into_iter().chain(service).chain(rest);
            words.fold(mix(seed), |hash, word| mix(hash ^ word)).max(1)
        };
        Self([hash(1), hash(2)])
    }

    /// Returns the id of the span that contains a party's others.
    pub(super) fn span_of(self, party: Party) -> SpanId {
        self.step_of(party, 0)
    }

    /// Returns the id of a party's step. Steps count from 1.
    pub(super) fn step_of(self, party: Party, number: u64) -> SpanId {
        SpanId(mix(mix(self.0[0] ^ party as u64) ^ number).max(1))
    }

    pub(super) fn to_bytes(self) -> Vec<u8> {
        self.0.map(u64::to_be_bytes).concat()
    }
}

impl SpanId {
    pub(super) fn to_bytes(self) -> Vec<u8> {
        self.0.to_be_bytes().to_vec()
    }
}

impl fmt::Display for TraceId {
    /// Formats as 32 hexadecimal digits, as receivers show it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}{:016x}", self.0[0], self.0[1])
    }
}
