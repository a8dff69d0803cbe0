//! Assertions on a lead's steps, orders and records, in debug builds only. They judge the lead's own
//! decisions, so a damaged journal or a faulty peer cannot trip them.

use codeco_protocol::ids::{NodeId, ReplicaId};
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::token::{Term, Token};
use codeco_protocol::units::BootTime;

use super::{Lead, LeadOutput, LeadRecord};
use crate::rules::attempt::Stage;

/// The state before a step.
pub(super) struct Before {
    /// The term, and the number of attempts in it.
    progress: (Term, u64),
    own_lease: BootTime,
    outputs: usize,
}

impl Lead {
    /// Returns `true` from the start of a term until the lead steps down.
    pub(crate) fn is_in_office(&self) -> bool {
        self.is_leader
    }

    pub(super) fn before_step(&self, out: &[LeadOutput]) -> Before {
        Before { progress: (self.term, self.attempts), own_lease: self.own_lease, outputs: out.len() }
    }

    pub(super) fn check_step(&self, now: BootTime, before: &Before, out: &[LeadOutput]) {
        debug_assert!(
            (self.term, self.attempts) >= before.progress,
            "the term never goes back, nor do the attempts within a term"
        );
        debug_assert!(!self.ready || self.takeover.is_complete(), "a lead is ready only after its takeover");
        for output in &out[before.outputs..] {
            let LeadOutput::Send { to, message } = output else { continue };
            debug_assert!(
                now < self.own_lease.max(before.own_lease),
                "a lead sends only under its own lease"
            );
            debug_assert!(
                !matches!(message, ControlMessage::LeaseGrant { .. })
                    || self.members.get(to).is_some_and(|member| member.lease.last_answer() >= now),
                "each grant restarts the wait for its node"
            );
        }
    }

    /// Checks a message at the moment that it is queued.
    pub(super) fn check_message(&self, to: NodeId, message: &ControlMessage) {
        use ControlMessage as M;
        if let M::Fence { term }
        | M::LeaseGrant { term, .. }
        | M::Close { term, .. }
        | M::Taken { term, .. }
        | M::Reserve { token: Token { term, .. }, .. } = message
        {
            debug_assert_eq!(*term, self.term, "a lead gives orders only under its own term");
        }
        match message {
            M::Reserve { replica, token, incarnation, .. } => {
                debug_assert!(
                    self.mandates.get(replica).is_some_and(|m| self.may_place(m))
                        && self.awaits_only_leases(),
                    "nothing that may have a `fence` copy is placed before the takeover is complete"
                );
                debug_assert!(
                    matches!(self.stage(replica), Stage::Reserving(p) if (p.node, p.token) == (to, *token)),
                    "no node is asked while another copy may run"
                );
                debug_assert!(
                    self.mandates.get(replica).is_some_and(|mandate| {
                        !mandate.recalled
                            && !mandate.is_parked()
                            && (mandate.epoch, mandate.mandate) == (token.epoch, token.mandate)
                    }),
                    "an attempt belongs to a mandate that is neither recalled nor parked"
                );
                debug_assert!(
                    self.members
                        .get(&to)
                        .is_some_and(|node| !node.lost && node.reported == Some(*incarnation)),
                    "a replica goes only to a node that has reported and is not lost"
                );
            }
            M::Commit { replica, token, .. } => debug_assert!(
                matches!(self.stage(replica), Stage::Committing(p) if (p.node, p.token) == (to, *token)),
                "a Commit goes only to the node of the open attempt, which then counts as running"
            ),
            M::LeaseGrant { .. } => debug_assert!(
                self.takeover.has_reported(to) && self.members.get(&to).is_some_and(|node| !node.lost),
                "a lease goes only to a node that has reported in this term and is not lost"
            ),
            _ => {}
        }
    }

    /// Checks a new record against the state before it.
    pub(super) fn check_record(&self, record: &LeadRecord) {
        if let LeadRecord::Mandated { replica, epoch, mandate, spec, .. } = record
            && let Some(known) = self.mandates.get(replica)
        {
            debug_assert_eq!(
                (known.epoch, known.mandate),
                (*epoch, *mandate),
                "a mandate is handed back before another takes its place"
            );
            let is_restored = known.reporting.rollback.is_some_and(|it| it.restored == spec.generation);
            let mut spec = spec.clone();
            spec.take_data_node();
            spec.take_unfenced();
            spec.take_lease_free();
            spec.take_range_state();
            spec.set_run(known.spec.run());
            debug_assert!(
                spec.generation > known.spec.generation || is_restored || spec == known.spec,
                "the specification of a mandate changes only with a higher generation, or by a rollback"
            );
        }
    }

    fn stage(&self, replica: &ReplicaId) -> Stage {
        self.mandates.get(replica).map_or_default(|mandate| mandate.stage)
    }
}
