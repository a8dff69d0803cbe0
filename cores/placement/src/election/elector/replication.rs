//! Replication of the lead's records to the voters: both the sending and the receiving side. A voter gets
//! single records or, if it lags too far, a snapshot in pages of one message each. In the messages, the field
//! `life` holds the incarnation of the voter's journal.

use codeco_protocol::election::{ElectionMessage, PAGE_BYTES_MAX, PAGES_MAX, Position};
use codeco_protocol::ids::{Incarnation, MemberId};
use codeco_protocol::units::BootTime;
use codeco_protocol::wire::{self, Opaque};

use super::super::electorate::Voter;
use super::record::{ElectionRecord, Entry, from_pages, to_pages};
use super::{Elector, ElectorNote, ElectorOutput, RaftRole};
use crate::cores::Intake;
use crate::lead::Lead;

/// Maximum number of records in flight to one voter.
const IN_FLIGHT_MAX: u64 = 256;

/// A snapshot being received.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct IncomingSnapshot {
    // The position of the snapshot's last record.
    at: Position,
    pages: Vec<Opaque>,
}

/// One page of a snapshot.
pub(super) struct Page {
    pub(super) at: Position,
    pub(super) number: u32,
    // The number of pages in the whole snapshot.
    pub(super) pages: u32,
    pub(super) bytes: Opaque,
}

/// A snapshot being sent to a voter.
#[derive(Debug, Clone, PartialEq)]
struct OutgoingSnapshot {
    at: Position,
    pages: Vec<Opaque>,
    /// Number of pages the voter has acknowledged.
    acked_pages: usize,
}

/// The lead's replication state for another voter, or for a learner (a member that is about to become a
/// voter).
#[derive(Debug, Clone, PartialEq)]
pub(super) struct FollowerProgress {
    /// The incarnation of its journal, once known.
    pub(super) incarnation: Option<Incarnation>,
    /// The position of its last record, as last reported.
    pub(super) last: Option<Position>,
    /// The time of its last message, or the time the lead began to track it.
    pub(super) last_contact: BootTime,
    pub(super) next_invite: BootTime,
    /// It is guaranteed not to vote for another lead before this time.
    pub(super) bound_until: BootTime,
    /// Sequence number of the last record sent.
    sent: u64,
    snapshot: Option<OutgoingSnapshot>,
    next_send: BootTime,
}

impl FollowerProgress {
    pub(super) fn new(now: BootTime, incarnation: Option<Incarnation>) -> Self {
        Self {
            incarnation,
            last: None,
            last_contact: now,
            next_invite: now,
            bound_until: BootTime(0),
            sent: 0,
            snapshot: None,
            next_send: now,
        }
    }
}

impl Elector {
    /// Returns the messages that this member takes now. A grant to a node waits until the voters have renewed the lead's
    /// lease and stored its records, so a lead that ran far ahead of them would let the leases of its nodes end.
    #[must_use]
    pub fn intake(&self, now: BootTime) -> Intake {
        let RaftRole::Leader(leadership) = &self.role else { return Intake::All };
        let stored = leadership.quorum.committed().unwrap_or_default();
        let unstored = leadership.quorum.last().sequence.saturating_sub(stored);
        if !leadership.elected || self.is_resting() {
            Intake::All
        } else if now >= leadership.decides_until() {
            Intake::OnlyVotes
        } else if unstored > IN_FLIGHT_MAX / 2 || leadership.holds_back_a_grant() {
            Intake::NoNewWork
        } else {
            Intake::All
        }
    }

    /// Updates a voter's progress with the position it reports.
    pub(super) fn update_progress(&mut self, now: BootTime, voter: Voter, last: Position) {
        let RaftRole::Leader(leadership) = &mut self.role else { return };
        let Some(follower) = leadership.followers.get_mut(&voter.member) else { return };
        if follower.incarnation != Some(voter.incarnation) {
            return;
        }
        leadership.quorum.on_stored(voter, last);
        follower.last_contact = now;
        let term = leadership.quorum.term();
        let just_joined_term =
            last.term == term && follower.last.is_none_or(|previous| previous.term != term);
        // Ignore a delayed report of an earlier position, once the voter is known to be in this term.
        if follower.last.is_none_or(|previous| previous.term != term || last > previous) {
            follower.last = Some(last);
        }
        // The voter has installed the snapshot that was being sent.
        if follower.snapshot.as_ref().is_some_and(|snapshot| last >= snapshot.at) {
            follower.snapshot = None;
            follower.sent = last.sequence;
        }
        // The voter now knows this term's lease, so its next vote certainly binds: ask for it at once.
        if just_joined_term && follower.bound_until <= now {
            leadership.heartbeat_now(now);
        }
    }

    /// Sends each follower the records it lacks: new ones at once, unacknowledged ones again after the resend
    /// interval.
    pub(super) fn replicate(&mut self, now: BootTime, out: &mut Vec<ElectorOutput>) {
        let resend = self.config.lead.resend;
        let mut messages = Vec::new();
        let mut next_wakeup = now + self.lease().duration;
        let RaftRole::Leader(leadership) = &mut self.role else { return };
        let last_record = leadership.quorum.last();
        for (member, follower) in &mut leadership.followers {
            let (Some(incarnation), Some(last)) = (follower.incarnation, follower.last) else { continue };
            if last == last_record {
                follower.snapshot = None;
                continue;
            }
            let resend_due = follower.next_send <= now;
            // The position comes from the voter and may be any number.
            let first_missing = last.sequence.saturating_add(1);
            let first_in_log = leadership
                .log
                .front()
                .map_or(last_record.sequence.saturating_add(1), |(sequence, _)| *sequence);
            // Single records help only a voter that has this term's snapshot, and whose next record is still
            // in the log.
            let log_suffices = last.term == last_record.term && first_missing >= first_in_log;
            if follower.snapshot.is_none() && log_suffices {
                // A resend starts at the first unacknowledged record; otherwise continue after the last one
                // sent.
                let from = if resend_due {
                    first_missing
                } else {
                    follower.sent.saturating_add(1).max(first_missing)
                };
                let to = last_record.sequence.min(last.sequence.saturating_add(IN_FLIGHT_MAX));
                let log = &leadership.log;
                let records_from =
                    |first| log.range(log.partition_point(|(sequence, _)| *sequence < first)..);
                for (sequence, record) in records_from(from).take_while(|(sequence, _)| *sequence <= to) {
                    let Some(record) = record.clone().map(Opaque) else { break };
                    let at = Position { sequence: *sequence, ..last_record };
                    follower.sent = *sequence;
                    follower.next_send = now + resend;
                    messages.push((*member, ElectionMessage::Append { life: incarnation, at, record }));
                }
                // A snapshot is needed after all if the next record is too large for one message, which
                // `None` in the log marks.
                let needs_snapshot =
                    records_from(first_missing).next().is_some_and(|(_, record)| record.is_none());
                if !needs_snapshot {
                    next_wakeup = next_wakeup.min(follower.next_send);
                    continue;
                }
            }
            if follower.snapshot.is_none() {
                let pages = to_pages(leadership.quorum.electorate(), self.lead.snapshot());
                follower.snapshot = Some(OutgoingSnapshot { at: last_record, pages, acked_pages: 0 });
                follower.next_send = now;
            }
            if let Some(snapshot) = &follower.snapshot
                && follower.next_send <= now
            {
                follower.next_send = now + resend;
                messages.extend(snapshot.page(incarnation).map(|page| (*member, page)));
            }
            next_wakeup = next_wakeup.min(follower.next_send);
        }
        for (to, message) in messages {
            self.send(to, message, out);
        }
        self.set_next_send(next_wakeup);
    }

    /// Handles a voter's acknowledgement of `acked` pages of the snapshot at `at`, and sends the next page.
    pub(super) fn handle_page_ack(
        &mut self,
        now: BootTime,
        from: MemberId,
        incarnation: Incarnation,
        at: Position,
        acked: u32,
        out: &mut Vec<ElectorOutput>,
    ) {
        let resend = self.config.lead.resend;
        let RaftRole::Leader(leadership) = &mut self.role else { return };
        let Some(follower) =
            leadership.followers.get_mut(&from).filter(|f| f.incarnation == Some(incarnation))
        else {
            return;
        };
        let Some(snapshot) = follower.snapshot.as_mut().filter(|snapshot| snapshot.at == at) else { return };
        follower.last_contact = now;
        let acked = acked as usize;
        // Zero means that the voter has lost its pages, so start over. Any other count without progress is a
        // duplicate.
        if acked > snapshot.acked_pages || acked == 0 {
            snapshot.acked_pages = acked;
            follower.next_send = now + resend;
            if let Some(page) = snapshot.page(incarnation) {
                self.send(from, page, out);
            }
        }
    }

    pub(super) fn handle_stored(
        &mut self,
        now: BootTime,
        from: MemberId,
        incarnation: Incarnation,
        last: Position,
        _out: &mut Vec<ElectorOutput>,
    ) {
        self.update_progress(now, Self::as_voter(from, incarnation), last);
    }

    /// Handles one page of a snapshot, on the voter's side.
    pub(super) fn handle_page(&mut self, from: MemberId, page: Page, out: &mut Vec<ElectorOutput>) {
        let Page { at, number, pages, bytes } = page;
        let incarnation = self.incarnation;
        if at.term != self.voter_state.promised() {
            self.send(
                from,
                ElectionMessage::Refused { life: incarnation, promised: self.voter_state.promised() },
                out,
            );
            return;
        }
        // This voter already has everything in the snapshot.
        if at <= self.voter_state.last() {
            self.send(
                from,
                ElectionMessage::Stored { life: incarnation, last: self.voter_state.last() },
                out,
            );
            return;
        }
        if pages > PAGES_MAX || number >= pages || bytes.len() > PAGE_BYTES_MAX {
            return;
        }
        if self.incoming_snapshot.as_ref().is_none_or(|incoming| incoming.at != at) {
            self.incoming_snapshot = Some(IncomingSnapshot { at, pages: Vec::new() });
        }
        let Some(incoming) = &mut self.incoming_snapshot else { return };
        // Only the next page in order is stored; the answer tells the lead where to continue.
        if incoming.pages.len() == number as usize {
            incoming.pages.push(bytes.clone());
            out.push(ElectorOutput::Journal(ElectionRecord::Page { at, number, bytes }));
        }
        let received = u32::try_from(incoming.pages.len()).unwrap_or(u32::MAX);
        if received < pages {
            self.send(from, ElectionMessage::Taken { life: incarnation, at, pages: received }, out);
            return;
        }
        let decoded = from_pages(&incoming.pages);
        self.incoming_snapshot = None;
        match decoded {
            Ok((electorate, _)) if self.is_replaced(&electorate) => {}
            Ok((electorate, records)) => {
                if let Ok(last) = self.voter_state.install(at) {
                    out.push(ElectorOutput::Journal(ElectionRecord::Installed { at, pages }));
                    self.electorate = Some(electorate);
                    self.removed_in_version = None;
                    self.warm = true;
                    self.lead = Lead::recover(self.config.lead.clone(), &records);
                    self.send(from, ElectionMessage::Stored { life: incarnation, last }, out);
                }
            }
            Err(error) => out.push(ElectorOutput::Note(ElectorNote::BadSnapshot(error.to_string()))),
        }
    }

    /// Handles the next record, on the voter's side.
    pub(super) fn handle_append(
        &mut self,
        from: MemberId,
        at: Position,
        record: &[u8],
        out: &mut Vec<ElectorOutput>,
    ) {
        let incarnation = self.incarnation;
        if matches!(self.role, RaftRole::Leader(_)) {
            return;
        }
        let Ok(entry) = wire::decode::<Entry>(record) else { return };
        if matches!(&entry, Entry::Electorate(electorate) if !electorate.is_valid() || self.is_replaced(electorate))
        {
            return;
        }
        let before = self.voter_state.last();
        if self.voter_state.accept(at).is_ok() {
            // A duplicate is accepted too, but must not be applied twice.
            if at > before {
                self.apply_entry(at, entry, out);
                self.apply_buffered(at, out);
            }
        } else if at.term == self.voter_state.promised() {
            // The term is right, but an earlier record is missing.
            self.buffer_out_of_order(at, entry);
        } else {
            self.send(
                from,
                ElectionMessage::Refused { life: incarnation, promised: self.voter_state.promised() },
                out,
            );
            return;
        }
        self.send(from, ElectionMessage::Stored { life: incarnation, last: self.voter_state.last() }, out);
    }

    /// Applies and journals an entry whose position has been accepted.
    fn apply_entry(&mut self, at: Position, entry: Entry, out: &mut Vec<ElectorOutput>) {
        match &entry {
            Entry::Lead(record) => self.lead.apply_replicated(record),
            Entry::Electorate(electorate) => self.electorate = Some(electorate.clone()),
        }
        out.push(ElectorOutput::Journal(ElectionRecord::Appended { at, entry }));
    }

    /// Buffers a record that arrived before its predecessor, since messages can be reordered. Otherwise each
    /// such record would be resent only after its own resend interval, and a burst of records would delay all
    /// of the lead's outputs by that many intervals.
    fn buffer_out_of_order(&mut self, at: Position, entry: Entry) {
        let last = self.voter_state.last();
        self.out_of_order.retain(|buffered, _| buffered.term == at.term && buffered.sequence > last.sequence);
        if last.term == at.term && at.sequence <= last.sequence.saturating_add(IN_FLIGHT_MAX) {
            self.out_of_order.insert(at, entry);
        }
    }

    /// Applies the buffered records that follow the one at `at`.
    fn apply_buffered(&mut self, mut at: Position, out: &mut Vec<ElectorOutput>) {
        loop {
            at.sequence = at.sequence.saturating_add(1);
            let Some(entry) = self.out_of_order.remove(&at) else { return };
            if self.voter_state.accept(at).is_err() {
                return;
            }
            self.apply_entry(at, entry, out);
        }
    }
}

impl OutgoingSnapshot {
    /// Returns the next page to send.
    fn page(&self, incarnation: Incarnation) -> Option<ElectionMessage> {
        let bytes = self.pages.get(self.acked_pages)?.clone();
        let (number, pages) = (u32::try_from(self.acked_pages).ok()?, u32::try_from(self.pages.len()).ok()?);
        Some(ElectionMessage::Page { life: incarnation, at: self.at, number, pages, bytes })
    }
}
