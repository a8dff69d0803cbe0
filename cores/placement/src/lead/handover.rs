//! Checkpoint hand-over between copies of a `fence` replica. The lead stores the checkpoint reference with
//! the mandate and gives it to the next copy. A checkpoint is fresh if no copy can have run since it was
//! made. A hand-back returns a mandate to its home, with its checkpoint.
//!
//! The stopping copy writes the reference as its termination message. The leader journals the receiver before
//! it sends the order, and later copies get the reference marked as not fresh. `autonomous` copies hand over
//! nothing: two may run at once, so neither checkpoint is final.

use codeco_protocol::checkpoint::{Checkpoint, Reference};
use codeco_protocol::extension::Extensions;
use codeco_protocol::ids::{MemberId, NodeId, ReplicaId};
use codeco_protocol::messages::{ControlMessage, Refusal};
use codeco_protocol::token::{Epoch, MandateId, Token};
use codeco_protocol::usage::Use;
use codeco_protocol::workload::WorkloadSpec;

use super::{Lead, LeadOutput, LeadRecord, Mandate};

/// The latest checkpoint reference left by a copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct StoredCheckpoint {
    pub(super) reference: Reference,
    /// The first copy that was given this checkpoint, or was about to be; `None` while it is fresh. For any
    /// later copy it is not fresh, since this one may have run. `Token::default()` stands for an unknown
    /// copy.
    pub(super) given_to: Option<Token>,
}

impl StoredCheckpoint {
    /// Reads the checkpoint that a home or a node included in a specification.
    pub(super) fn from_spec(spec: &WorkloadSpec) -> Option<Self> {
        let Checkpoint { reference, fresh } = spec.checkpoint.clone()?;
        Some(Self { reference, given_to: (!fresh).then(Token::default) })
    }

    /// Marks the checkpoint as not fresh: a copy may have run since it was made.
    pub(super) fn into_stale(self) -> Self {
        Self { given_to: self.given_to.or_else(|| Some(Token::default())), ..self }
    }

    /// Returns the journal record for this checkpoint.
    pub(super) fn record(&self, replica: &ReplicaId, home: MemberId) -> LeadRecord {
        let (replica, reference) = (replica.clone(), self.reference.clone());
        LeadRecord::Checkpoint { replica, home, reference, given_to: self.given_to }
    }

    /// Returns `true` if no copy but the one with `token` can have run since the checkpoint was made.
    pub(super) fn is_fresh_for(&self, token: Option<Token>) -> bool {
        self.given_to.is_none() || self.given_to == token
    }

    /// Returns the checkpoint to give to the copy with `token`.
    fn checkpoint(&self, token: Option<Token>) -> Checkpoint {
        Checkpoint { reference: self.reference.clone(), fresh: self.is_fresh_for(token) }
    }
}

impl Mandate {
    /// Returns the specification for the copy with `token`, including the checkpoint left by earlier copies.
    pub(super) fn spec_for(&self, token: Token) -> WorkloadSpec {
        let mut spec = self.spec.clone();
        self.add_sources_to(&mut spec);
        if let Some(copy) = self.lease_free.filter(|copy| copy.token == token) {
            // Without room for the mark, the copy only needs a lease.
            let _ = spec.set_lease_free(copy);
        }
        if self.placed.resources != self.placed.requested {
            spec.set_promise(Use::of(&self.placed.resources));
        }
        if let Some(stored) = &self.checkpoint {
            spec.checkpoint = Some(stored.checkpoint(Some(token)));
        }
        spec
    }
}

impl Lead {
    /// Handles the checkpoint reference left by a copy that was ordered to stop. If its node was silent for
    /// too long, the reference may arrive after other copies have run.
    pub(super) fn handle_left(
        &mut self,
        from: NodeId,
        replica: ReplicaId,
        token: Token,
        reference: Reference,
        out: &mut Vec<LeadOutput>,
    ) {
        let is_latest_copy = self.mandates.get(&replica).is_some_and(|m| {
            // The node may have been waited out before it could report. Its copy is still the latest until
            // another one may run.
            let last = if m.stage.may_run() { m.stage.placement() } else { m.search.last };
            last.is_some_and(|p| p.node == from && p.token == token)
        });
        // A lead elected since then may know of this copy only from the node's own report.
        let reported_member = self.members.get(&from).filter(|member| member.reported.is_some());
        let is_listed = reported_member.is_some_and(|member| member.copy(&replica, token).is_some());
        // A copy is owed if the lead has given it up and its node has not yet confirmed closing it.
        let is_owed = self.is_owed(from, &replica, token);
        if !is_latest_copy && !(self.ready && (is_owed || reported_member.is_some())) {
            // Another copy is judged only by a `ready` lead, and only if it is owed or its node has reported.
            // Until then it may turn out to be the latest. The node will resend the reference.
            return;
        }
        // The checkpoint of an earlier copy is stored as already given, so that it never counts as fresh.
        if is_latest_copy || is_owed || is_listed {
            self.store_checkpoint(
                &replica,
                token,
                &StoredCheckpoint { reference, given_to: (!is_latest_copy).then_some(token) },
                out,
            );
        }
        self.send(from, ControlMessage::Taken { term: self.term, replica, token }, out);
    }

    /// Journals the checkpoint left by `token`, unless a later one is known.
    fn store_checkpoint(
        &mut self,
        replica: &ReplicaId,
        token: Token,
        checkpoint: &StoredCheckpoint,
        out: &mut Vec<LeadOutput>,
    ) {
        let token_mandate = (token.epoch, token.mandate);
        let handed_back = self.handed_back.get(&(replica.clone(), token.epoch.owner));
        // The checkpoint stored so far, with the mandate or with its hand-back. The outer `None` means that
        // the new one is not wanted.
        let stored = match self.mandates.get(replica) {
            // A checkpoint that came with a later mandate may be older or newer than this one, so it is kept.
            Some(m) => {
                ((m.epoch, m.mandate) == token_mandate || m.checkpoint.is_none()).then_some(&m.checkpoint)
            }
            None => handed_back
                .filter(|handed_back| (handed_back.epoch, handed_back.mandate) == token_mandate)
                .map(|handed_back| &handed_back.checkpoint),
        };
        let Some(stored) = stored else { return };
        // The new checkpoint wins if it comes from the latest copy, or if the stored one was given to this
        // copy or an earlier one. The checkpoint a copy was given is always older than the one it leaves.
        let is_older = |stored: &StoredCheckpoint| {
            checkpoint.given_to.is_none() || stored.given_to.is_some_and(|recipient| recipient <= token)
        };
        // Nothing changes if the stored checkpoint is the same, or is not older.
        if stored.as_ref() == Some(checkpoint) || !stored.as_ref().is_none_or(is_older) {
            return;
        }
        self.record(checkpoint.record(replica, token.epoch.owner), out);
        // The mandate has already gone back, so repeat the hand-back with the checkpoint.
        if !self.mandates.contains_key(replica) {
            let message = self.handed_back_message(replica.clone(), token.epoch, token.mandate, None);
            self.send(token.epoch.owner, message, out);
        }
    }

    /// Gives a new mandate that has no checkpoint the one stored with the replica's last hand-back, which may
    /// have come too late for the home.
    pub(super) fn inherit_checkpoint(&mut self, replica: &ReplicaId, out: &mut Vec<LeadOutput>) {
        let Some(epoch) = self.mandates.get(replica).filter(|m| m.checkpoint.is_none()).map(|m| m.epoch)
        else {
            return;
        };
        // A later home has no checkpoints, because backups leave them out.
        let earlier =
            self.returns_of(replica).filter(|it| it.epoch <= epoch || it.epoch.owner == epoch.owner);
        let latest = earlier.filter(|it| it.checkpoint.is_some()).max_by_key(|it| it.epoch);
        if let Some(checkpoint) = latest.and_then(|it| it.checkpoint.clone()) {
            self.record(checkpoint.into_stale().record(replica, epoch.owner), out);
        }
    }

    /// Repeats for an adopter the hand-back that took a replica's checkpoint to another home. Backups lack it, and the
    /// next copy may go to another cluster.
    pub(super) fn pass_checkpoint_to(&self, home: MemberId, replica: &ReplicaId, out: &mut Vec<LeadOutput>) {
        let with_checkpoint = self.returns_of(replica).filter(|it| it.checkpoint.is_some());
        if let Some(last) = with_checkpoint.max_by_key(|it| it.epoch)
            && last.epoch.owner != home
            && !self.mandates.contains_key(replica)
        {
            self.send(home, self.handed_back_message(replica.clone(), last.epoch, last.mandate, None), out);
        }
    }

    /// Journals that the copy with `token` is about to receive the checkpoint. This comes first, because the
    /// copy may run and leave no checkpoint of its own.
    pub(super) fn hand_over(&mut self, replica: &ReplicaId, token: Token, out: &mut Vec<LeadOutput>) {
        let Some(m) = self.mandates.get(replica) else { return };
        if let Some(checkpoint) = m.checkpoint.clone().filter(|checkpoint| checkpoint.given_to.is_none()) {
            let checkpoint = StoredCheckpoint { given_to: Some(token), ..checkpoint };
            self.record(checkpoint.record(replica, m.epoch.owner), out);
        }
    }

    /// Builds the message that hands a mandate back to its home.
    pub(super) fn handed_back_message(
        &self,
        replica: ReplicaId,
        epoch: Epoch,
        mandate: MandateId,
        declined: Option<Refusal>,
    ) -> ControlMessage {
        let term = self.term;
        // The checkpoint is stored under the home that gave the mandate, which another may have succeeded.
        let entries = self.returns_of(&replica);
        let entry =
            entries.filter(|it| it.mandate == mandate && it.checkpoint.is_some()).max_by_key(|it| it.epoch);
        let stored = entry.and_then(|entry| entry.checkpoint.as_ref());
        let run_progress = self.returned_progress(&replica, mandate);
        let message = match (stored, declined) {
            (Some(stored), declined) => {
                let checkpoint = stored.checkpoint(None);
                ControlMessage::HandedBack { term, epoch, mandate, replica, declined, checkpoint }
            }
            (None, Some(reason)) => ControlMessage::Declined { term, epoch, mandate, replica, reason },
            (None, None) => ControlMessage::Returned { term, epoch, mandate, replica },
        };
        message.with_fields(run_progress.as_ref().map_or_default(Extensions::of))
    }
}
