//! What the copies of a replica that may run once only hand over: kept with its mandate, given to the next copy.

use codeco_protocol::checkpoint::{Checkpoint, Reference};
use codeco_protocol::ids::{MemberId, NodeId, ReplicaId};
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::token::{Epoch, MandateId, Token};
use codeco_protocol::workload::WorkloadSpec;

use super::{Lead, LeadOutput, LeadRecord, Mandate};

/// The last reference that a copy has left.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Left {
    pub(super) reference: Reference,
    /// The copy that was given it, or was to be: for any later one something may have run since.
    pub(super) next: Option<Token>,
}

impl Left {
    /// What the home, or a node, said with the specification.
    pub(super) fn told(spec: &WorkloadSpec) -> Option<Self> {
        let Checkpoint { reference, fresh } = spec.checkpoint()?;
        Some(Self { reference, next: (!fresh).then(Token::default) })
    }

    /// Something may have run since.
    pub(super) fn outlived(self) -> Self {
        Self { next: self.next.or_else(|| Some(Token::default())), ..self }
    }

    pub(super) fn record(&self, replica: &ReplicaId, home: MemberId) -> LeadRecord {
        let (replica, reference) = (replica.clone(), self.reference.clone());
        LeadRecord::Left { replica, home, reference, next: self.next }
    }

    /// As a copy under `token` is told.
    fn checkpoint(&self, token: Option<Token>) -> Checkpoint {
        Checkpoint { reference: self.reference.clone(), fresh: self.next.is_none() || self.next == token }
    }
}

impl Mandate {
    /// What the copy under `token` runs, and what it is told of those before it.
    pub(super) fn spec_for(&self, token: Token) -> WorkloadSpec {
        let mut spec = self.spec.clone();
        if let Some(left) = &self.left {
            spec.hand_over(&left.checkpoint(Some(token)));
        }
        spec
    }
}

impl Lead {
    /// A copy has ended as ordered, and has left a reference. One whose node was silent for too long may leave it late: then
    /// others may have run since.
    pub(super) fn handle_left(
        &mut self,
        from: NodeId,
        replica: ReplicaId,
        token: Token,
        reference: Reference,
        out: &mut Vec<LeadOutput>,
    ) {
        let is_last = self.mandates.get(&replica).is_some_and(|m| {
            // Its node may have been waited out before it could tell: until another copy may run, it is still the last.
            let last = if m.stage.may_run() { m.stage.placement() } else { m.search.last };
            last.is_some_and(|p| p.node == from && p.token == token)
        });
        // A lead that has taken office since may never have known that its node had it, but for that node's word.
        let member = self.members.get(&from).filter(|member| member.reported.is_some());
        let has_it =
            member.is_some_and(|member| member.held.get(&replica).is_some_and(|of| of.token == token));
        let is_owed = self.is_owed(from, &replica, token);
        if !is_last && !(self.ready && (is_owed || member.is_some())) {
            // Until its node has reported, this lead does not know the copy as the last one. It says so again.
            return;
        }
        if is_last || is_owed || has_it {
            self.keep_left(&replica, token, &Left { reference, next: (!is_last).then_some(token) }, out);
        }
        self.send(from, ControlMessage::Taken { term: self.term, replica, token }, out);
    }

    /// Writes down what `token` has left, unless something later is known.
    fn keep_left(&mut self, replica: &ReplicaId, token: Token, left: &Left, out: &mut Vec<LeadOutput>) {
        let given = (token.epoch, token.mandate);
        let back = self.handed_back.get(&(replica.clone(), token.epoch.owner));
        let known = match self.mandates.get(replica) {
            // What a home has told with a later mandate may be older or newer.
            Some(m) => ((m.epoch, m.mandate) == given || m.left.is_none()).then_some(&m.left),
            None => back.filter(|back| (back.epoch, back.mandate) == given).map(|back| &back.left),
        };
        let Some(known) = known else { return };
        // Whatever a copy was given is older than what it leaves itself.
        let is_older = |known: &Left| left.next.is_none() || known.next.is_some_and(|next| next <= token);
        if known.as_ref() == Some(left) || !known.as_ref().is_none_or(is_older) {
            return;
        }
        self.record(left.record(replica, token.epoch.owner), out);
        if !self.mandates.contains_key(replica) {
            let message = self.handed_back_message(replica.clone(), token.epoch, token.mandate, None);
            self.send(token.epoch.owner, message, out);
        }
    }

    /// A mandate that comes without a reference gets the one that came here too late for its home.
    pub(super) fn inherit_left(&mut self, replica: &ReplicaId, out: &mut Vec<LeadOutput>) {
        let Some(home) = self.mandates.get(replica).filter(|m| m.left.is_none()).map(|m| m.epoch.owner)
        else {
            return;
        };
        if let Some(left) = self.handed_back.get(&(replica.clone(), home)).and_then(|back| back.left.clone())
        {
            self.record(left.outlived().record(replica, home), out);
        }
    }

    /// The copy under `token` is about to be told what there is. That is written down first: it may leave nothing.
    pub(super) fn hand_over(&mut self, replica: &ReplicaId, token: Token, out: &mut Vec<LeadOutput>) {
        let Some(m) = self.mandates.get(replica) else { return };
        if let Some(left) = m.left.clone().filter(|left| left.next.is_none()) {
            let left = Left { next: Some(token), ..left };
            self.record(left.record(replica, m.epoch.owner), out);
        }
    }

    /// What a home is told of a mandate that went back.
    pub(super) fn handed_back_message(
        &self,
        replica: ReplicaId,
        epoch: Epoch,
        mandate: MandateId,
        declined: Option<String>,
    ) -> ControlMessage {
        let term = self.term;
        let back = self.handed_back.get(&(replica.clone(), epoch.owner));
        let left = back.filter(|back| back.mandate == mandate).and_then(|back| back.left.as_ref());
        match (left, declined) {
            (Some(left), declined) => {
                let checkpoint = left.checkpoint(None);
                ControlMessage::HandedBack { term, epoch, mandate, replica, declined, checkpoint }
            }
            (None, Some(reason)) => ControlMessage::Declined { term, epoch, mandate, replica, reason },
            (None, None) => ControlMessage::Returned { term, epoch, mandate, replica },
        }
    }
}
