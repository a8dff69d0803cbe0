//! Assertions on each step of a ledger, in debug builds only. They judge the step's own change, so a damaged
//! journal or a faulty lead cannot trip them.

use codeco_protocol::ids::ReplicaId;
use codeco_protocol::messages::{ControlMessage, HeldPhase};
use codeco_protocol::token::{Term, Token};
use codeco_protocol::units::BootTime;

use super::{Ledger, LedgerInput, LedgerOutput, LedgerRecord, SLOTS_MAX};
use crate::rules::slot::Slot;

/// The state before a step.
pub(super) struct Before {
    term: Term,
    lease_until: BootTime,
    slots: usize,
    outputs: usize,
    /// The replica that the input names, and its slot.
    touched: Option<(ReplicaId, Slot)>,
    /// The old copy of that replica, which takes the slot back if the new one ends.
    predecessor: Option<Token>,
}

impl Ledger {
    pub(super) fn before_step(&self, input: &LedgerInput, out: &[LedgerOutput]) -> Before {
        use ControlMessage as M;
        let touched = match input {
            LedgerInput::Runtime { replica, .. }
            | LedgerInput::Message {
                message:
                    M::Reserve { replica, .. }
                    | M::Commit { replica, .. }
                    | M::Close { replica, .. }
                    | M::Taken { replica, .. },
                ..
            } => Some((replica.clone(), self.slot(replica))),
            _ => None,
        };
        let predecessor =
            touched.as_ref().and_then(|(replica, _)| Some(self.predecessor(replica)?.slot.held?.0));
        let slots = self.entries.len();
        Before {
            term: self.term,
            lease_until: self.lease.until(),
            slots,
            outputs: out.len(),
            touched,
            predecessor,
        }
    }

    pub(super) fn check_step(&self, now: BootTime, before: &Before, out: &[LedgerOutput]) {
        let out = &out[before.outputs..];
        if self.term != before.term {
            let is_reopened = records(out).any(|record| matches!(record, LedgerRecord::Opened { .. }));
            debug_assert!(
                self.term > before.term || is_reopened,
                "the term of an incarnation never goes back"
            );
            debug_assert!(
                is_reopened || records(out).any(|record| *record == LedgerRecord::Term(self.term)),
                "a new term is journalled"
            );
        }
        debug_assert!(
            self.lease.until() <= before.lease_until.max(now + self.config.lease.duration),
            "a grant never lasts longer than the node's own lease setting"
        );
        debug_assert!(
            self.entries.len() <= before.slots.max(SLOTS_MAX),
            "no step adds slots beyond the bound"
        );
        if let Some((replica, slot)) = &before.touched
            && before
                .predecessor
                .is_none_or(|old| self.slot(replica).held.is_none_or(|(held, _)| held != old))
        {
            self.check_slot(replica, *slot, out);
        }
        out.iter().for_each(|output| self.check_output(now, output));
    }

    fn check_slot(&self, replica: &ReplicaId, before: Slot, out: &[LedgerOutput]) {
        let held = self.slot(replica).held;
        if held == before.held {
            return;
        }
        debug_assert!(records(out).next().is_some(), "each change of a held token is journalled");
        let Some((token, phase)) = held else { return };
        debug_assert!(!before.is_closed(token), "a closed token is never held again");
        let from = before.held.filter(|(held, _)| *held == token).map(|(_, phase)| phase);
        let expected = match phase {
            HeldPhase::Reserved => None,
            HeldPhase::Committed => Some(HeldPhase::Reserved),
            HeldPhase::Stopping => Some(HeldPhase::Committed),
        };
        debug_assert_eq!(from, expected, "a token is reserved, then committed, then stopped");
        let entry = &self.entries[replica];
        debug_assert!(
            phase != HeldPhase::Committed
                || entry.spec.as_ref().is_some_and(|spec| spec.resources.fits_in(&entry.resources)),
            "a commit takes no more than was reserved"
        );
    }

    fn check_output(&self, now: BootTime, output: &LedgerOutput) {
        match output {
            LedgerOutput::Start(workload) => {
                let phase = self.phase(&workload.replica, workload.token);
                debug_assert_eq!(phase, Some(HeldPhase::Committed), "only a committed copy starts");
                debug_assert!(
                    !workload.needs_lease() || now < self.lease.until(),
                    "a fence copy starts only under a valid lease"
                );
                debug_assert!(!self.entries[&workload.replica].vanished, "a vanished copy never restarts");
            }
            LedgerOutput::Stop { replica, token } => debug_assert!(
                self.phase(replica, *token) != Some(HeldPhase::Committed),
                "a copy that is told to stop no longer counts as committed"
            ),
            LedgerOutput::Send { message: ControlMessage::Committed { replica, token }, .. } => {
                debug_assert!(
                    self.phase(replica, *token) >= Some(HeldPhase::Committed),
                    "a node confirms only a commit that it holds"
                );
            }
            LedgerOutput::Send { message: ControlMessage::Closed { replica, token, .. }, .. } => {
                debug_assert_eq!(self.phase(replica, *token), None, "a token reported closed is not held");
            }
            _ => {}
        }
    }

    fn slot(&self, replica: &ReplicaId) -> Slot {
        self.entries.get(replica).map_or_default(|entry| entry.slot)
    }

    /// Returns the phase of `token`, if it is held.
    fn phase(&self, replica: &ReplicaId, token: Token) -> Option<HeldPhase> {
        self.entries
            .of_copy(replica, token)?
            .slot
            .held
            .filter(|(held, _)| *held == token)
            .map(|(_, phase)| phase)
    }
}

fn records(out: &[LedgerOutput]) -> impl Iterator<Item = &LedgerRecord> {
    out.iter().filter_map(|output| match output {
        LedgerOutput::Journal(record) => Some(record),
        _ => None,
    })
}
