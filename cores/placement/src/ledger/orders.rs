//! Handling of a lead's orders: `Fence`, lease grant, reserve, commit and close. `Fence` announces a term and
//! asks for a report; it is unrelated to the `fence` policy. A slot is the node's state for one replica, and
//! decides whether an order is obeyed.

use codeco_protocol::ids::{Incarnation, MemberId, ReplicaId};
use codeco_protocol::image_pulls::FetchImages;
use codeco_protocol::messages::{ClosedReason, ControlMessage, HeldPhase};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::{Term, Token};
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::workload::WorkloadSpec;

use super::{Entry, Ledger, LedgerNote, LedgerOutput, LedgerRecord, Maintenance, SLOTS_MAX};
use crate::node_sharing::NodeSharing;
use crate::rules::slot::OrderOutcome;

/// Lower bound on the lease duration that sets the request interval, so that a very short grant cannot cause
/// a flood of requests.
const REQUEST_LEASE_MIN: Micros = Micros::from_millis(30);

/// The term that an order is given under.
fn term_of(message: &ControlMessage) -> Option<Term> {
    match message {
        ControlMessage::Fence { term }
        | ControlMessage::LeaseGrant { term, .. }
        | ControlMessage::Close { term, .. }
        | ControlMessage::Taken { term, .. } => Some(*term),
        ControlMessage::Reserve { token, .. } | ControlMessage::Commit { token, .. } => Some(token.term),
        _ => None,
    }
}

impl Ledger {
    pub(super) fn handle_message(
        &mut self,
        now: BootTime,
        from: MemberId,
        message: ControlMessage,
        out: &mut Vec<LedgerOutput>,
    ) {
        if let Some(term) = term_of(&message)
            && !term.is_possible()
        {
            // Adopting such a high term would leave no term numbers for later leads.
            out.push(LedgerOutput::Note(LedgerNote::StaleOrder(term)));
            return;
        }
        match message {
            ControlMessage::Fence { term } => self.handle_fence(now, from, term, out),
            ControlMessage::LeaseGrant { nonce, term, duration, revoke } => {
                self.handle_grant(now, from, nonce, term, duration, revoke, out);
            }
            ControlMessage::Reserve { incarnation, replica, token, resources, ttl } => {
                if self.precheck_order(from, incarnation, &replica, token, out) {
                    self.handle_reserve(now, from, replica, token, resources, ttl, out);
                }
            }
            ControlMessage::Commit { incarnation, replica, token, spec } => {
                if self.precheck_order(from, incarnation, &replica, token, out) {
                    self.handle_commit(now, from, replica, token, spec, out);
                }
            }
            ControlMessage::Close { term, replica, token } => {
                self.handle_close(from, term, &replica, token, out);
            }
            // `Taken` acknowledges a checkpoint.
            ControlMessage::Taken { term, replica, token } => {
                self.handle_taken(now, from, term, &replica, token, out);
            }
            ControlMessage::Extension(kind) => {
                if let Some((replica, needs)) = kind.get().ok().flatten().and_then(FetchImages::read) {
                    out.push(LedgerOutput::FetchImages { lead: from, replica, needs });
                } else if let Ok(Some(update)) = kind.get() {
                    self.handle_update(from, update, out);
                }
            }
            // Other messages are not for a ledger and are ignored.
            _ => {}
        }
    }

    /// Handles a new lead's `Fence`: adopts its term, closes the reservations of older terms, and sends a
    /// report.
    fn handle_fence(&mut self, now: BootTime, from: MemberId, term: Term, out: &mut Vec<LedgerOutput>) {
        if term.owner != from {
            out.push(LedgerOutput::Note(LedgerNote::StaleOrder(term)));
            return;
        }
        if term < self.term {
            out.push(LedgerOutput::Note(LedgerNote::StaleOrder(term)));
            out.push(LedgerOutput::Send { to: from, message: ControlMessage::Stale { highest: self.term } });
            return;
        }
        self.raise_term(term, out);
        let replicas: Vec<ReplicaId> = self.entries.keys().cloned().collect();
        for replica in replicas {
            let Some(entry) = self.entries.get_mut(&replica) else { continue };
            if let Some(token) = entry.slot.fence(term) {
                *entry = Entry { slot: entry.slot, ..Entry::default() };
                out.push(LedgerOutput::Journal(LedgerRecord::Closed { replica, token }));
            }
        }
        self.prune();
        let order = self.next_report_order();
        let report =
            ControlMessage::Report { term: self.term, facts: self.facts(), held: self.held(), order };
        out.push(LedgerOutput::Send { to: from, message: report });
        // The leader's view of the promises may be outdated too. They travel with the facts of a lease request.
        self.facts_acked = None;
        if self.lead == Some(from) {
            self.request_lease(now, out);
        }
    }

    #[allow(clippy::too_many_arguments)]
    fn handle_grant(
        &mut self,
        now: BootTime,
        from: MemberId,
        nonce: u64,
        term: Term,
        duration: Micros,
        revoke: Vec<(ReplicaId, Token)>,
        out: &mut Vec<LedgerOutput>,
    ) {
        // A lead grants only to nodes that have reported in its term, so a grant of another term is stale or
        // faulty.
        if term != self.term || self.lead != Some(from) {
            out.push(LedgerOutput::Note(LedgerNote::StaleOrder(term)));
            return;
        }
        // Close revoked copies first: the lead has placed them elsewhere, so they must never run under the
        // new lease.
        for (replica, token) in revoke {
            self.handle_close(from, term, &replica, token, out);
        }
        let duration = duration.min(self.config.lease.duration);
        // A grant of zero duration needs no majority behind it, so it admits no incarnation.
        let allows_rest = duration == Micros(0);
        if (allows_rest && !self.admitted) || !self.lease.on_granted(nonce, duration) {
            return;
        }
        if self.facts_in_flight.as_ref().is_some_and(|(sent_nonce, _)| *sent_nonce == nonce) {
            self.facts_acked = self.facts_in_flight.take().map(|(_, facts)| (term, now, facts));
        }
        self.lease_ended_noted = false;
        if allows_rest {
            self.on_rest_allowed(now, nonce);
            return;
        }
        self.rest.on_lease();
        self.granted_duration = duration.max(REQUEST_LEASE_MIN);
        self.next_lease_request = self.next_lease_request.min(now + self.request_interval());
        self.begin_to_wait_out(now, duration, out);
        if !self.admitted {
            self.admitted = true;
            out.push(LedgerOutput::Journal(LedgerRecord::Admitted));
        }
        out.push(LedgerOutput::LeaseUntil(self.lease.until()));
        self.start_runnable(now, out);
    }

    /// Returns `true` if a Reserve or Commit passes the checks that come before the slot's own rule.
    fn precheck_order(
        &mut self,
        from: MemberId,
        incarnation: Incarnation,
        replica: &ReplicaId,
        token: Token,
        out: &mut Vec<LedgerOutput>,
    ) -> bool {
        // Refuse an order for another incarnation, unless its token is held. After losing its journal, the
        // node may have taken that copy over, and must not report it closed.
        let held = self.entries.of_copy(replica, token).and_then(|entry| entry.slot.held);
        if incarnation != self.incarnation && held.is_none_or(|(held, _)| held != token) {
            self.send_closed(from, replica, token, ClosedReason::OtherIncarnation, out);
            return false;
        }
        if token.term.owner != from {
            // Only the lead of a term gives that term's orders.
            out.push(LedgerOutput::Note(LedgerNote::StaleOrder(token.term)));
            return false;
        }
        if !self.admitted {
            // Deliberately not answered: an answer could be wrong until a lead with a valid lease has
            // announced the term.
            return false;
        }
        if !self.entries.contains_key(replica) && self.entries.len() >= SLOTS_MAX {
            out.push(LedgerOutput::Note(LedgerNote::SlotsExhausted));
            return false;
        }
        true
    }

    #[allow(clippy::too_many_arguments)]
    fn handle_reserve(
        &mut self,
        now: BootTime,
        from: MemberId,
        replica: ReplicaId,
        token: Token,
        resources: Resources,
        ttl: Micros,
        out: &mut Vec<LedgerOutput>,
    ) {
        let present = self.entries.get(&replica).and_then(Entry::copy);
        if present.is_some_and(|(held, phase, spec)| {
            (held.epoch, held.mandate, phase) == (token.epoch, token.mandate, HeldPhase::Committed)
                && NodeSharing::of(spec).allows(&self.config.labels)
        }) {
            self.entries.make_way_for(&replica, token);
        }
        let before = self.entries.of_copy(&replica, token).cloned().unwrap_or_default();
        let as_replica = |resources: &Resources| resources.as_replica_of(&self.capacity);
        // A newer attempt takes over the replica's old reservation, so that counts as free.
        let replaced_reservation = before.slot.held.map_or_default(|_| as_replica(&before.resources));
        let shortage = as_replica(&resources).shortage_in(&self.free().plus(&replaced_reservation));
        let is_cordoned = self.maintenance != Maintenance::Open;
        // The slot may raise this copy of the term; `raise_term` then adopts and journals it.
        let mut term = self.term;
        let entry = self.entries.of_copy_or_default(&replica, token);
        let verdict = entry.slot.reserve(&mut term, token, shortage.is_none() && !is_cordoned);
        match verdict {
            OrderOutcome::Done => {
                *entry = Entry {
                    slot: entry.slot,
                    resources: resources.clone(),
                    expires: now + ttl.min(self.config.lease.duration),
                    ..Entry::default()
                };
                self.raise_term(term, out);
                // The attempt that this one replaces is closed permanently, so journal that too.
                if let Some((replaced, _)) = before.slot.held {
                    let record = LedgerRecord::Closed { replica: replica.clone(), token: replaced };
                    out.push(LedgerOutput::Journal(record));
                }
                out.push(LedgerOutput::Journal(LedgerRecord::Reserved {
                    replica: replica.clone(),
                    token,
                    resources,
                }));
                out.push(LedgerOutput::Send {
                    to: from,
                    message: ControlMessage::Reserved { replica, token },
                });
            }
            OrderOutcome::Duplicate => {
                out.push(LedgerOutput::Send {
                    to: from,
                    message: ControlMessage::Reserved { replica, token },
                });
            }
            OrderOutcome::Closed(slot_changed) => {
                let reason = match (shortage, before.slot.held) {
                    (_, Some(_)) => ClosedReason::Occupied,
                    (_, None) if is_cordoned => ClosedReason::Cordoned,
                    (Some(missing), None) => ClosedReason::NoRoom(missing),
                    (None, None) => ClosedReason::AlreadyClosed,
                };
                if entry.slot.held.is_none() {
                    *entry = Entry { slot: entry.slot, ..Entry::default() };
                }
                self.answer_closed(from, &replica, token, slot_changed, term, reason, out);
            }
            OrderOutcome::Stale(highest) => {
                out.push(LedgerOutput::Send { to: from, message: ControlMessage::Stale { highest } });
            }
        }
    }

    fn handle_commit(
        &mut self,
        now: BootTime,
        from: MemberId,
        replica: ReplicaId,
        token: Token,
        mut spec: WorkloadSpec,
        out: &mut Vec<LedgerOutput>,
    ) {
        // A lead of 0.2.0 passes the failure of an earlier copy on to the next.
        super::jobs::take_failure(&mut spec);
        let held = self.entries.of_copy(&replica, token).and_then(|entry| entry.slot.held);
        let is_reserved = held == Some((token, HeldPhase::Reserved));
        if is_reserved
            && let Some((.., old)) = self.predecessor(&replica).and_then(Entry::copy)
            && !(old.generation < spec.generation && NodeSharing::of(&spec).allows(&self.config.labels))
        {
            self.close_token(&replica, token, out);
            self.send_closed(from, &replica, token, ClosedReason::Occupied, out);
            return;
        }
        if is_reserved && let Some(shortage) = self.source_shortage(&replica, &spec) {
            self.close_token(&replica, token, out);
            self.send_closed(from, &replica, token, ClosedReason::NoRoom(shortage), out);
            return;
        }
        let mut term = self.term;
        let entry = self.entries.of_copy_or_default(&replica, token);
        if is_reserved && !spec.resources.fits_in(&entry.resources) {
            // A Commit for more than was reserved would allocate unchecked resources. That is a fault and is
            // not answered. An already committed token is still answered, because a lead that rechecks it
            // sends its current specification.
            out.push(LedgerOutput::Note(LedgerNote::StaleOrder(token.term)));
            return;
        }
        match entry.slot.commit(&mut term, token) {
            OrderOutcome::Done => {
                entry.spec = Some(spec.clone());
                entry.run = codeco_protocol::messages::RunPhase::Waiting;
                self.raise_term(term, out);
                out.push(LedgerOutput::Journal(LedgerRecord::Committed {
                    replica: replica.clone(),
                    token,
                    spec,
                }));
                out.push(LedgerOutput::Send {
                    to: from,
                    message: ControlMessage::Committed { replica: replica.clone(), token },
                });
                self.start(now, &replica, token, out);
            }
            OrderOutcome::Duplicate => {
                out.push(LedgerOutput::Send {
                    to: from,
                    message: ControlMessage::Committed { replica, token },
                });
            }
            OrderOutcome::Closed(slot_changed) => {
                self.answer_closed(from, &replica, token, slot_changed, term, ClosedReason::Expired, out);
            }
            OrderOutcome::Stale(highest) => {
                out.push(LedgerOutput::Send { to: from, message: ControlMessage::Stale { highest } });
            }
        }
    }

    pub(super) fn handle_close(
        &mut self,
        from: MemberId,
        order_term: Term,
        replica: &ReplicaId,
        token: Token,
        out: &mut Vec<LedgerOutput>,
    ) {
        if order_term.owner != from {
            out.push(LedgerOutput::Note(LedgerNote::StaleOrder(order_term)));
            return;
        }
        if !self.entries.contains_key(replica) && self.entries.len() >= SLOTS_MAX {
            out.push(LedgerOutput::Note(LedgerNote::SlotsExhausted));
            return;
        }
        let mut term = self.term;
        let entry = self.entries.of_copy_or_default(replica, token);
        // A vanished copy (not found at startup, and perhaps running on a clone's original) is stopped only
        // after a wait: see `close_vanished`.
        let stop = (!entry.vanished).then(|| LedgerOutput::Stop { replica: replica.clone(), token });
        // A node confirms the end only of a copy that it holds, because its disk may be an older clone of the
        // node that runs the copy.
        let holds_token = entry.slot.held.is_some_and(|(held, _)| held == token);
        let reason = if holds_token { ClosedReason::Stopped } else { ClosedReason::AlreadyClosed };
        match entry.slot.order_close(&mut term, order_term, token) {
            OrderOutcome::Done => {
                self.raise_term(term, out);
                let record = LedgerRecord::Stopping { replica: replica.clone(), token };
                out.push(LedgerOutput::Journal(record));
                out.extend(stop);
            }
            OrderOutcome::Duplicate if entry.checkpoint.is_some() => {
                self.send_checkpoints(from, Some(replica), out);
            }
            OrderOutcome::Duplicate => out.extend(stop),
            OrderOutcome::Closed(slot_changed) => {
                if entry.slot.held.is_none() {
                    *entry = Entry { slot: entry.slot, ..Entry::default() };
                }
                self.answer_closed(from, replica, token, slot_changed, term, reason, out);
            }
            OrderOutcome::Stale(highest) => {
                out.push(LedgerOutput::Send { to: from, message: ControlMessage::Stale { highest } });
            }
        }
    }

    /// Journals the term and, if `slot_changed`, the closed token. Then answers `Closed`.
    #[allow(clippy::too_many_arguments)]
    fn answer_closed(
        &mut self,
        to: MemberId,
        replica: &ReplicaId,
        token: Token,
        slot_changed: bool,
        term: Term,
        reason: ClosedReason,
        out: &mut Vec<LedgerOutput>,
    ) {
        self.raise_term(term, out);
        if slot_changed {
            out.push(LedgerOutput::Journal(LedgerRecord::Closed { replica: replica.clone(), token }));
        }
        self.send_closed(to, replica, token, reason, out);
    }

    pub(super) fn send_closed(
        &self,
        to: MemberId,
        replica: &ReplicaId,
        token: Token,
        reason: ClosedReason,
        out: &mut Vec<LedgerOutput>,
    ) {
        let message = ControlMessage::Closed { replica: replica.clone(), token, reason, free: self.free() };
        out.push(LedgerOutput::Send { to, message });
    }
}
