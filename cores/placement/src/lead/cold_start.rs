//! Confirmation of mandates that a cluster knows only from its disks.
//!
//! A cold start is a term whose lead has seen no other since its process started. The whole site may have
//! been off: it may have been declared lost meanwhile, and its disks may have been restored from a snapshot.
//! So after a cold start, a `fence` replica waits until its home offers it to the new term, unless its copy
//! still runs or it has `coldStart: alone`. The lead also reminds homes of mandates that they no longer
//! offer, so that they recall the void ones.

use codeco_protocol::ids::ReplicaId;
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::units::{BootTime, Micros};

use super::record::{Hold, LeadRecord};
use super::{Lead, LeadNote, LeadOutput, Mandate};
use crate::rules::Rule;

/// Pause between two rounds of reminders.
const REMIND_PAUSE: Micros = Micros::from_secs(3);
/// A mandate not offered for this long gets a reminder. A small home repeats its offers three times in this
/// period, and a large one far more seldom.
const REMIND_AFTER: Micros = Micros::from_secs(30);
/// Maximum pause between rounds after a member has come or restarted. It may be a home with an old journal,
/// whose roll call counts on a reminder soon (`home/roll_call.rs`).
const REMIND_PAUSE_MAX: Micros = Micros::from_secs(30);
/// Maximum pause among members that stay the same, so that a thousand leads do not keep their hub busy.
const REMIND_PAUSE_AT_REST_MAX: Micros = Micros::from_secs(600);
/// Maximum number of mandates checked per round, since their home may be away for months.
const ROUND_MAX: usize = 256;

/// The schedule of reminders.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub(super) struct Reminders {
    next_round: BootTime,
    /// Number of mandates that earlier rounds have covered.
    checked: usize,
    /// The members' lives as last seen, and the time at which they changed.
    lives: (Option<u64>, BootTime),
}

impl Reminders {
    pub(super) fn of_new_term(now: BootTime) -> Self {
        Self { next_round: now + REMIND_PAUSE, checked: 0, lives: (None, now) }
    }
}

/// Returns the longest pause between reminders, once the members have been the same for `unchanged_for`.
#[must_use]
pub fn remind_pause_max(unchanged_for: Micros) -> Micros {
    unchanged_for.clamp(REMIND_PAUSE_MAX, REMIND_PAUSE_AT_REST_MAX)
}

impl Lead {
    /// Marks as unconfirmed every mandate that needs its home's confirmation after a cold start.
    pub(super) fn mark_all_unconfirmed(&mut self, out: &mut Vec<LeadOutput>) {
        let all: Vec<ReplicaId> = self.mandates.iter().map(|(replica, _)| replica.clone()).collect();
        all.iter().for_each(|replica| self.mark_unconfirmed(replica, out));
    }

    pub(super) fn mark_unconfirmed(&mut self, replica: &ReplicaId, out: &mut Vec<LeadOutput>) {
        let needs_hold = |m: &Mandate| !m.holds.unconfirmed && m.spec.asks_after_cold_start();
        if self.mandates.get(replica).is_some_and(needs_hold) && Rule::ColdStartAsks.is_enabled() {
            self.record(LeadRecord::Held { replica: replica.clone(), hold: Hold::Unconfirmed }, out);
        }
    }

    /// Records that the mandate still belongs to this cluster.
    pub(super) fn confirm(&mut self, now: BootTime, replica: &ReplicaId, out: &mut Vec<LeadOutput>) {
        if !self.mandates.get(replica).is_some_and(|m| m.holds.unconfirmed) {
            return;
        }
        self.record(LeadRecord::Released { replica: replica.clone(), hold: Hold::Unconfirmed }, out);
        // A replica that was stopped for lack of confirmation may be placed again at once.
        if let Some(m) = self.mandates.get_mut(replica).filter(|m| m.holds.suspended) {
            (m.holds.suspended, m.search.next_try) = (false, now);
            out.push(LeadOutput::Note(LeadNote::HomeBack(replica.clone())));
        }
    }

    /// Reminds homes of mandates that they have not offered in this term, or not recently.
    pub(super) fn remind_homes(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        let lives = self.presence.lives();
        if lives.is_none() || lives != self.reminders.lives.0 {
            self.reminders.lives = (lives, now);
            self.reminders.next_round = self.reminders.next_round.min(now + REMIND_PAUSE_MAX);
        }
        let Reminders { next_round, checked, .. } = self.reminders;
        if now < next_round {
            return;
        }
        for (replica, m) in self.mandates.iter().skip(checked).take(ROUND_MAX) {
            if !m.recalled
                && (m.reporting.offered_at < self.leading_since
                    || now.since(m.reporting.offered_at) > REMIND_AFTER)
            {
                self.send(m.home.owner, self.holds_message(replica, m), out);
            }
        }
        let checked_after_round = checked + ROUND_MAX;
        self.reminders.next_round = now + self.remind_pause(now);
        self.reminders.checked =
            if checked_after_round < self.mandates.len() { checked_after_round } else { 0 };
    }

    /// Returns the pause after a round. It is short until every mandate was offered in this term, and if one
    /// round does not cover all.
    fn remind_pause(&self, now: BootTime) -> Micros {
        let open = self.mandates.iter().take(ROUND_MAX).filter(|(_, m)| !m.recalled);
        let oldest = open.map(|(_, m)| m.reporting.offered_at).min();
        let oldest = oldest.filter(|at| *at >= self.leading_since && self.mandates.len() <= ROUND_MAX);
        let pause_max = remind_pause_max(now.since(self.reminders.lives.1));
        oldest.map_or(REMIND_PAUSE, |at| now.since(at + REMIND_AFTER).clamp(REMIND_PAUSE, pause_max))
    }

    /// Builds the reminder that this cluster holds the mandate.
    pub(super) fn holds_message(&self, replica: &ReplicaId, m: &Mandate) -> ControlMessage {
        ControlMessage::Holds { term: self.term, epoch: m.home, mandate: m.mandate, replica: replica.clone() }
    }
}
