//! Checkpoint hand-over on the node. The node answers `Closed` only after the lead has persisted the copy's
//! checkpoint, because the next copy may then start anywhere. If the lead dies in between, its successor
//! finds the copy stopping and asks again.

use codeco_protocol::checkpoint::Reference;
use codeco_protocol::ids::{MemberId, ReplicaId};
use codeco_protocol::messages::{ClosedReason, ControlMessage, HeldPhase};
use codeco_protocol::token::{Term, Token};
use codeco_protocol::units::BootTime;

use super::{Ledger, LedgerOutput, LedgerRecord, RuntimeFact};

impl Ledger {
    /// Handles a copy that has ended and left a checkpoint. The reference is journalled, then sent until the
    /// lead acknowledges it.
    pub(super) fn store_checkpoint(
        &mut self,
        replica: &ReplicaId,
        token: Token,
        reference: &Reference,
        out: &mut Vec<LedgerOutput>,
    ) {
        let Some(entry) = self.entries.of_copy_mut(replica, token) else { return };
        if entry.slot.held == Some((token, HeldPhase::Committed)) {
            // The copy was stopped from outside, and will not run here again.
            entry.slot.held = Some((token, HeldPhase::Stopping));
            out.push(LedgerOutput::Journal(LedgerRecord::Stopping { replica: replica.clone(), token }));
        }
        entry.checkpoint = Some(reference.clone());
        let record =
            LedgerRecord::Checkpoint { replica: replica.clone(), token, reference: reference.clone() };
        out.push(LedgerOutput::Journal(record));
        if let Some(lead) = self.lead {
            self.send_checkpoints(lead, Some(replica), out);
        }
    }

    /// Sends a lead the pending checkpoint of one replica, or of all replicas if `only` is `None`.
    pub(super) fn send_checkpoints(
        &self,
        to: MemberId,
        only: Option<&ReplicaId>,
        out: &mut Vec<LedgerOutput>,
    ) {
        for (replica, entry) in self.entries().filter(|(replica, _)| only.is_none_or(|only| only == *replica))
        {
            if let (Some((token, _)), Some(reference)) = (entry.slot.held, entry.checkpoint.clone()) {
                // `Left` means that the copy has left this checkpoint.
                let message = ControlMessage::Left { replica: replica.clone(), token, reference };
                out.push(LedgerOutput::Send { to, message });
            }
        }
    }

    /// Handles the lead's acknowledgement that it has persisted a checkpoint.
    pub(super) fn handle_taken(
        &mut self,
        now: BootTime,
        from: MemberId,
        term: Term,
        replica: &ReplicaId,
        token: Token,
        out: &mut Vec<LedgerOutput>,
    ) {
        let held = self.entries.of_copy(replica, token).and_then(|entry| entry.slot.held);
        let holds_token = held.is_some_and(|(held, _)| held == token);
        // Three cases are answered as a Close would be: the sender does not own the term; the term is stale;
        // or the token is not held and is of the current term or a later one.
        if term.owner != from || term < self.term || (!holds_token && token.term >= self.term) {
            return self.handle_close(from, term, replica, token, out);
        }
        match self
            .entries
            .of_copy_mut(replica, token)
            .filter(|_| holds_token)
            .and_then(|entry| entry.checkpoint.take())
        {
            Some(_) => {
                // Raise the term now: a repeated acknowledgement finds no checkpoint, and must not be the
                // first to raise it.
                self.raise_term(term, out);
                self.handle_runtime(now, replica, token, &RuntimeFact::Stopped, out);
            }
            // The copy was closed earlier and has since been pruned. The current term refuses its token
            // anyway.
            None if !holds_token => self.send_closed(from, replica, token, ClosedReason::AlreadyClosed, out),
            // The copy is held but has left no checkpoint, so treat this as a Close.
            None => self.handle_close(from, term, replica, token, out),
        }
    }
}
