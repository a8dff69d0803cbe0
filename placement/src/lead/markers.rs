//! Markers: newer kinds of lead state, encoded as records that voters of the previous version can store and
//! replicate.
//!
//! A voter stops at a record that it cannot decode, so a new variant would stall a cluster in the middle of
//! an upgrade. Markers instead reuse records about nodes: `Owed` (a node must still close a copy) sets one,
//! `Settled` clears it, and `WaitedOut` carries a lease. They name pseudo-nodes, which cannot exist: member
//! ids are random UUIDs, and the marker ids have no valid UUID version.

use codeco_protocol::ids::{MemberId, NodeId, ReplicaId};
use codeco_protocol::token::{Attempt, Term, Token};
use codeco_protocol::units::{Micros, WallTime};

use super::{Lead, LeadRecord, Mandate};

/// The pseudo-node of the `LongestLease` marker.
const LEASES: NodeId = MemberId(u128::MAX);
/// The pseudo-node of the marker for finished jobs. The two ids between this one and `LEASES` belong to
/// `HoldMarker`.
const FINISHED: NodeId = MemberId(u128::MAX - 3);

/// A reason to hold back a mandate's next copy. It is journalled as an `Owed` record, since a copy may be
/// running unseen by this lead.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HoldMarker {
    /// The home may have given the replica to another cluster.
    Unconfirmed,
    /// A copy may still run without a lease, under the replica's earlier policy.
    Unleased,
}

impl HoldMarker {
    const ALL: [Self; 2] = [Self::Unconfirmed, Self::Unleased];

    /// Returns the pseudo-node that identifies this marker.
    fn node(self) -> NodeId {
        match self {
            Self::Unconfirmed => MemberId(u128::MAX - 1),
            Self::Unleased => MemberId(u128::MAX - 2),
        }
    }

    pub(super) fn set_record(self, replica: &ReplicaId) -> LeadRecord {
        LeadRecord::Owed { node: self.node(), replica: replica.clone(), token: Token::default() }
    }

    pub(super) fn clear_record(self, replica: &ReplicaId) -> LeadRecord {
        LeadRecord::Settled { node: self.node(), replica: replica.clone() }
    }
}

/// The longest lease that a node may hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct LongestLease {
    /// Increases with each change, because older voters keep the record with the highest number.
    pub(super) version: u64,
    pub(super) duration: Micros,
}

impl LongestLease {
    /// Encodes this marker as a `WaitedOut` record. The term's number carries the version, and its owner the
    /// duration.
    pub(super) fn record(self) -> LeadRecord {
        LeadRecord::WaitedOut {
            node: LEASES,
            term: Term { number: self.version, owner: MemberId(self.duration.0.into()) },
        }
    }
}

impl Mandate {
    /// Returns the marker that a job has been finished since `since`, or clears it for `None`. The marker
    /// includes mandate and generation, because older voters keep it after either has changed.
    pub(super) fn finished_marker(&self, replica: &ReplicaId, since: Option<WallTime>) -> LeadRecord {
        let (node, replica) = (FINISHED, replica.clone());
        match since {
            Some(since) => LeadRecord::Owed { node, replica, token: self.finished_token(since) },
            None => LeadRecord::Settled { node, replica },
        }
    }

    /// Packs the generation into a token's term number, and `since` into its attempt.
    fn finished_token(&self, since: WallTime) -> Token {
        let term = Term { number: self.spec.generation, ..Term::default() };
        Token { epoch: self.epoch, mandate: self.mandate, term, attempt: Attempt(since.0) }
    }

    /// Returns the marker records for this mandate's current state.
    pub(super) fn markers(&self, replica: &ReplicaId) -> impl Iterator<Item = LeadRecord> {
        let active_holds = HoldMarker::ALL
            .into_iter()
            .zip([self.holds.unconfirmed, self.holds.unleased])
            .filter(|(_, is_set)| *is_set);
        let finished = self.holds.finished.map(|since| self.finished_marker(replica, Some(since)));
        active_holds.map(|(marker, _)| marker.set_record(replica)).chain(finished)
    }
}

impl Lead {
    /// Applies `record` and returns `true` if it is a marker.
    pub(super) fn replay_marker(&mut self, record: &LeadRecord) -> bool {
        let (node, replica, is_set) = match record {
            LeadRecord::Owed { node, replica, .. } => (node, replica, true),
            LeadRecord::Settled { node, replica } => (node, replica, false),
            LeadRecord::WaitedOut { node: LEASES, term } => {
                let duration = Micros(u64::try_from(term.owner.0).unwrap_or_default());
                self.longest_lease = LongestLease { version: term.number, duration };
                return true;
            }
            _ => return false,
        };
        if *node == FINISHED {
            if let Some(m) = self.mandates.get_mut(replica) {
                m.holds.finished = match record {
                    LeadRecord::Owed { token, .. } => {
                        // A marker of another mandate or generation is obsolete.
                        Some(WallTime(token.attempt.0)).filter(|since| m.finished_token(*since) == *token)
                    }
                    _ => None,
                };
            }
            return true;
        }
        let Some(marker) = HoldMarker::ALL.into_iter().find(|marker| marker.node() == *node) else {
            return false;
        };
        match (self.mandates.get_mut(replica), marker) {
            (Some(m), HoldMarker::Unconfirmed) => m.holds.unconfirmed = is_set,
            (Some(m), HoldMarker::Unleased) => m.holds.unleased = is_set,
            (None, _) => {}
        }
        true
    }
}
