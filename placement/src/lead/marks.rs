//! Marks among a lead's records, in a form that voters of the version before store and hand on.
//!
//! A voter stops at a record that it cannot read, so a new variant would stall a cluster in the middle of its upgrade. Marks
//! are records about nodes that do not exist instead: ids of members are random UUIDs, and these have no valid version.

use codeco_protocol::ids::{MemberId, NodeId, ReplicaId};
use codeco_protocol::token::{Attempt, Term, Token};
use codeco_protocol::units::{Micros, WallTime};

use super::{Lead, LeadRecord, Mandate};

const LEASES: NodeId = MemberId(u128::MAX);
const FINISHED: NodeId = MemberId(u128::MAX - 3);

/// A reason why a mandate's next copy waits. Written as a debt: a copy may run where this lead does not see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Doubt {
    /// The home may have given the replica to another cluster.
    Unconfirmed,
    /// A copy may run without a lease, as its policy was then.
    Unleased,
}

impl Doubt {
    const ALL: [Self; 2] = [Self::Unconfirmed, Self::Unleased];

    fn node(self) -> NodeId {
        match self {
            Self::Unconfirmed => MemberId(u128::MAX - 1),
            Self::Unleased => MemberId(u128::MAX - 2),
        }
    }

    pub(super) fn raised(self, replica: &ReplicaId) -> LeadRecord {
        LeadRecord::Owed { node: self.node(), replica: replica.clone(), token: Token::default() }
    }

    pub(super) fn settled(self, replica: &ReplicaId) -> LeadRecord {
        LeadRecord::Settled { node: self.node(), replica: replica.clone() }
    }
}

/// The longest lease that a node may hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct LongestLease {
    /// Grows with each change: older voters keep the record with the highest number.
    pub(super) version: u64,
    pub(super) duration: Micros,
}

impl LongestLease {
    pub(super) fn record(self) -> LeadRecord {
        LeadRecord::WaitedOut {
            node: LEASES,
            term: Term { number: self.version, owner: MemberId(self.duration.0.into()) },
        }
    }
}

impl Mandate {
    /// A job has had nothing to do since that time, or has again. The mark names mandate and generation, because older voters
    /// keep it beyond both.
    pub(super) fn finished_mark(&self, replica: &ReplicaId, since: Option<WallTime>) -> LeadRecord {
        let (node, replica) = (FINISHED, replica.clone());
        match since {
            Some(since) => LeadRecord::Owed { node, replica, token: self.finished_token(since) },
            None => LeadRecord::Settled { node, replica },
        }
    }

    fn finished_token(&self, since: WallTime) -> Token {
        let term = Term { number: self.spec.generation, ..Term::default() };
        Token { epoch: self.epoch, mandate: self.mandate, term, attempt: Attempt(since.0) }
    }

    /// The marks that stand for its doubts.
    pub(super) fn marks(&self, replica: &ReplicaId) -> impl Iterator<Item = LeadRecord> {
        let raised = Doubt::ALL
            .into_iter()
            .zip([self.holds.unconfirmed, self.holds.unleased])
            .filter(|(_, raised)| *raised);
        let finished = self.holds.finished.map(|since| self.finished_mark(replica, Some(since)));
        raised.map(|(doubt, _)| doubt.raised(replica)).chain(finished)
    }
}

impl Lead {
    /// Takes a record if it is a mark.
    pub(super) fn replay_mark(&mut self, record: &LeadRecord) -> bool {
        let (node, replica, raised) = match record {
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
                        Some(WallTime(token.attempt.0)).filter(|since| m.finished_token(*since) == *token)
                    }
                    _ => None,
                };
            }
            return true;
        }
        let Some(doubt) = Doubt::ALL.into_iter().find(|doubt| doubt.node() == *node) else { return false };
        match (self.mandates.get_mut(replica), doubt) {
            (Some(m), Doubt::Unconfirmed) => m.holds.unconfirmed = raised,
            (Some(m), Doubt::Unleased) => m.holds.unleased = raised,
            (None, _) => {}
        }
        true
    }
}
