//! What copies leave for their next ones. A node says `Closed` only once the lead has it for good: after that the next
//! copy may start anywhere. A lead that dies in between is followed by one that finds the copy being stopped, and asks.

use codeco_protocol::checkpoint::Reference;
use codeco_protocol::ids::{MemberId, ReplicaId};
use codeco_protocol::messages::{ClosedReason, ControlMessage, HeldPhase};
use codeco_protocol::token::{Term, Token};
use codeco_protocol::units::BootTime;

use super::{Ledger, LedgerOutput, LedgerRecord, RuntimeFact};

impl Ledger {
    /// What `token` ran is proven to have ended and has left something: on disk, then told until it is taken.
    pub(super) fn keep_left(
        &mut self,
        replica: &ReplicaId,
        token: Token,
        reference: &Reference,
        out: &mut Vec<LedgerOutput>,
    ) {
        let Some(entry) = self.entries.get_mut(replica) else { return };
        if entry.slot.held == Some((token, HeldPhase::Committed)) {
            // Somebody else has ended it: it will not run here again.
            entry.slot.held = Some((token, HeldPhase::Stopping));
            out.push(LedgerOutput::Journal(LedgerRecord::Stopping { replica: replica.clone(), token }));
        }
        entry.left = Some(reference.clone());
        let record = LedgerRecord::Left { replica: replica.clone(), token, reference: reference.clone() };
        out.push(LedgerOutput::Journal(record));
        if let Some(lead) = self.lead {
            self.tell_left(lead, Some(replica), out);
        }
    }

    /// Tells a lead what copies have left: that of one replica, or of all.
    pub(super) fn tell_left(&self, to: MemberId, of: Option<&ReplicaId>, out: &mut Vec<LedgerOutput>) {
        for (replica, entry) in self.entries.iter().filter(|(replica, _)| of.is_none_or(|of| of == *replica))
        {
            if let (Some((token, _)), Some(reference)) = (entry.slot.held, entry.left.clone()) {
                let message = ControlMessage::Left { replica: replica.clone(), token, reference };
                out.push(LedgerOutput::Send { to, message });
            }
        }
    }

    /// The lead has it for good.
    pub(super) fn handle_taken(
        &mut self,
        now: BootTime,
        from: MemberId,
        term: Term,
        replica: &ReplicaId,
        token: Token,
        out: &mut Vec<LedgerOutput>,
    ) {
        let held = self.entries.get(replica).and_then(|entry| entry.slot.held);
        let holds = held.is_some_and(|(held, _)| held == token);
        if term.owner != from || term < self.term || (!holds && token.term >= self.term) {
            return self.handle_close(from, term, replica, token, out);
        }
        match self.entries.get_mut(replica).filter(|_| holds).and_then(|entry| entry.left.take()) {
            Some(_) => {
                // Said again, it finds nothing to take: then the term must not be news.
                self.raise_term(term, out);
                self.handle_runtime(now, replica, token, &RuntimeFact::Stopped, out);
            }
            // Said before, and forgotten since: the present term refuses it anyway.
            None if !holds => self.send_closed(from, replica, token, ClosedReason::AlreadyClosed, out),
            None => self.handle_close(from, term, replica, token, out),
        }
    }
}
