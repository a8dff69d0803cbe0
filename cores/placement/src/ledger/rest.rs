//! Rest of a node: while none of its copies needs a lease, it reports seldom.
//!
//! The lead allows it with a grant of zero duration, which is no lease. Any order or change makes the node
//! report at once. So the request for a lease travels with `Reserved`, and the grant with `Commit`.

use codeco_protocol::messages::{ControlMessage, HeldPhase, NodeFacts, RunPhase};
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::workload::PartitionPolicy;

use super::{Entry, Ledger, LedgerInput, LedgerOutput};
use crate::presence::Presence;

/// A resting node sends its latest measurements after this many intervals, however little they have changed.
const MEASUREMENTS_EVERY_INTERVALS: u64 = 3;
/// A round trip that moves by less than this, or by less than a quarter, only jitters.
const JITTER_MAX: Micros = Micros::from_millis(2);

/// The node's side of rest.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub(super) struct Rest {
    presence: Presence,
    /// True from an allowance to rest until the next change or lease.
    is_allowed: bool,
    /// True if something has happened that the latest request does not tell.
    has_news: bool,
    latest_nonce: u64,
    /// The time until which the node counts as in touch with its lead without a lease.
    in_touch_until: BootTime,
}

impl Rest {
    pub(super) fn note_news(&mut self) {
        self.has_news = true;
    }

    pub(super) fn on_request(&mut self, nonce: u64) {
        (self.latest_nonce, self.has_news) = (nonce, false);
    }

    pub(super) fn on_lease(&mut self) {
        (self.is_allowed, self.in_touch_until) = (false, BootTime(0));
    }
}

impl Entry {
    fn lets_node_rest(&self) -> bool {
        self.slot.held.is_none_or(|(_, phase)| {
            phase == HeldPhase::Committed
                && matches!(self.run, RunPhase::Ready | RunPhase::Finished)
                && self.spec.as_ref().is_some_and(|spec| spec.partition == PartitionPolicy::Autonomous)
        })
    }
}

/// Returns `true` if two reports of a node agree in all but their network measurements.
pub(crate) fn same_but_for_measurements(one: &NodeFacts, other: &NodeFacts) -> bool {
    *one == NodeFacts { round_trips: one.round_trips.clone(), coordinate: one.coordinate, ..other.clone() }
}

/// Returns `true` if `current` tells nothing that could change a decision made from `known`.
fn same_but_for_jitter(known: &NodeFacts, current: &NodeFacts) -> bool {
    let is_close = |old: Micros, new: Micros| old.0.abs_diff(new.0) <= JITTER_MAX.0.max(old.0 / 4);
    same_but_for_measurements(known, current)
        && known.coordinate.is_some() == current.coordinate.is_some()
        && current.round_trips.iter().all(|(peer, new)| {
            known.round_trips.iter().any(|(known_peer, old)| known_peer == peer && is_close(*old, *new))
        })
}

impl Ledger {
    /// Returns `true` if the node holds a lease, or rests and its lead answers.
    #[must_use]
    pub fn is_in_touch(&self, now: BootTime) -> bool {
        self.lease.is_valid(now) || now < self.rest.in_touch_until
    }

    /// Notes an input that the lead must hear of. Call it before the input is handled.
    pub(super) fn note_news(&mut self, input: &LedgerInput) {
        self.rest.has_news |= match input {
            LedgerInput::Message { message: ControlMessage::LeaseGrant { revoke, .. }, .. } => {
                !revoke.is_empty()
            }
            LedgerInput::Message { .. } | LedgerInput::Runtime { .. } => true,
            _ => false,
        };
    }

    pub(super) fn set_presence(&mut self, presence: Presence) {
        self.rest.has_news |= self.lead.is_some_and(|lead| presence.of(lead) != self.rest.presence.of(lead));
        self.rest.presence = presence;
    }

    /// Handles the allowance to rest, given in answer to the request `nonce`.
    pub(super) fn on_rest_allowed(&mut self, now: BootTime, nonce: u64) {
        self.rest.in_touch_until = self.rest.in_touch_until.max(now + self.granted_duration);
        if nonce != self.rest.latest_nonce {
            return;
        }
        self.rest.is_allowed = true;
        let sees_lead = self.lead.is_some_and(|lead| self.rest.presence.life_of(lead).is_some());
        if sees_lead && self.entries.values().all(Entry::lets_node_rest) {
            // Nodes that began to rest together drift apart, by up to a fifth of the interval each time.
            let interval = self.rest.presence.interval().0;
            let jitter = (nonce.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) % (interval / 5).max(1);
            self.next_lease_request = now + Micros(interval - jitter);
            self.rest.in_touch_until = self.next_lease_request + self.granted_duration;
        }
    }

    /// Reports at once if a resting node has anything to tell. Call it after each input.
    pub(super) fn wake_if_changed(&mut self, now: BootTime, out: &mut Vec<LedgerOutput>) {
        if !self.rest.is_allowed {
            return;
        }
        let known = self.facts_in_flight.as_ref().map(|(_, facts)| facts);
        let known = self.facts_acked.as_ref().map(|(_, _, facts)| facts).or(known);
        if self.rest.has_news || !known.is_some_and(|known| same_but_for_jitter(known, &self.facts())) {
            self.rest.is_allowed = false;
            self.request_lease(now, out);
        }
    }

    /// Limits the time in touch when a request leaves: its answer is due within a lease.
    pub(super) fn expect_answer(&mut self, now: BootTime) {
        self.rest.in_touch_until = self.rest.in_touch_until.min(now + self.granted_duration);
    }

    /// Returns `true` if a resting node may leave out `facts`, because the lead has `acked` of that `age`.
    pub(super) fn may_omit_at_rest(&self, acked: &NodeFacts, age: Micros, facts: &NodeFacts) -> bool {
        let is_recent = age.0 < self.rest.presence.interval().0.saturating_mul(MEASUREMENTS_EVERY_INTERVALS);
        self.rest.is_allowed && (acked == facts || (is_recent && same_but_for_jitter(acked, facts)))
    }
}
