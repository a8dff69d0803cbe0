//! Replication of the lead's records to the voters: both the sending and the receiving side.

use codeco_protocol::election::{ElectionMessage, PAGE_BYTES_MAX, PAGES_MAX, Position};
use codeco_protocol::ids::{Incarnation, MemberId};
use codeco_protocol::units::BootTime;
use codeco_protocol::wire::{self, Opaque};

use super::super::electorate::Voter;
use super::record::{ElectionRecord, Entry, from_pages, to_pages};
use super::{Elector, ElectorNote, ElectorOutput, RaftRole};
use crate::lead::Lead;

/// Maximum number of records in flight to one voter.
const IN_FLIGHT_MAX: u64 = 64;

/// A snapshot being received.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct IncomingSnapshot {
    at: Position,
    pages: Vec<Opaque>,
}

/// One page of a snapshot.
pub(super) struct Page {
    pub(super) at: Position,
    pub(super) number: u32,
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
    pub(super) fn new(now: BootTime, life: Option<Incarnation>) -> Self {
        Self {
            incarnation: life,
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
        let has_caught_up = last.term == term && follower.last.is_none_or(|known| known.term != term);
        // Ignore a delayed report of an earlier position.
        if follower.last.is_none_or(|known| known.term != term || last > known) {
            follower.last = Some(last);
        }
        if follower.snapshot.as_ref().is_some_and(|snapshot| last >= snapshot.at) {
            follower.snapshot = None;
            follower.sent = last.sequence;
        }
        if has_caught_up && follower.bound_until <= now {
            leadership.heartbeat_now(now);
        }
    }

    /// Sends each follower the records it lacks: new ones at once, unacknowledged ones again after the resend
    /// interval.
    pub(super) fn replicate(&mut self, now: BootTime, out: &mut Vec<ElectorOutput>) {
        let resend = self.config.lead.resend;
        let mut messages = Vec::new();
        let mut next = now + self.lease().duration;
        let RaftRole::Leader(leadership) = &mut self.role else { return };
        let end = leadership.quorum.last();
        for (member, follower) in &mut leadership.followers {
            let (Some(life), Some(last)) = (follower.incarnation, follower.last) else { continue };
            if last == end {
                follower.snapshot = None;
                continue;
            }
            let due = follower.next_send <= now;
            // The position comes from the voter and may be any number.
            let lacks = last.sequence.saturating_add(1);
            let first =
                leadership.log.front().map_or(end.sequence.saturating_add(1), |(sequence, _)| *sequence);
            let follows = last.term == end.term && lacks >= first;
            if follower.snapshot.is_none() && follows {
                let from = if due { lacks } else { follower.sent.saturating_add(1).max(lacks) };
                let to = end.sequence.min(last.sequence.saturating_add(IN_FLIGHT_MAX));
                let records = leadership.log.iter().filter(|(sequence, _)| (from..=to).contains(sequence));
                for (sequence, record) in records {
                    let Some(record) = record.clone().map(Opaque) else { break };
                    let at = Position { sequence: *sequence, ..end };
                    follower.sent = *sequence;
                    follower.next_send = now + resend;
                    messages.push((*member, ElectionMessage::Append { life, at, record }));
                }
                let stuck =
                    leadership.log.iter().any(|(sequence, record)| *sequence == lacks && record.is_none());
                if !stuck {
                    next = next.min(follower.next_send);
                    continue;
                }
            }
            if follower.snapshot.is_none() {
                let pages = to_pages(leadership.quorum.electorate(), self.lead.snapshot());
                follower.snapshot = Some(OutgoingSnapshot { at: end, pages, acked_pages: 0 });
                follower.next_send = now;
            }
            if let Some(snapshot) = &follower.snapshot
                && follower.next_send <= now
            {
                follower.next_send = now + resend;
                messages.extend(snapshot.page(life).map(|page| (*member, page)));
            }
            next = next.min(follower.next_send);
        }
        for (to, message) in messages {
            self.send(to, message, out);
        }
        self.set_next_send(next);
    }

    pub(super) fn handle_page_ack(
        &mut self,
        now: BootTime,
        from: MemberId,
        life: Incarnation,
        at: Position,
        taken: u32,
        out: &mut Vec<ElectorOutput>,
    ) {
        let resend = self.config.lead.resend;
        let RaftRole::Leader(leadership) = &mut self.role else { return };
        let Some(follower) = leadership.followers.get_mut(&from).filter(|f| f.incarnation == Some(life))
        else {
            return;
        };
        let Some(snapshot) = follower.snapshot.as_mut().filter(|snapshot| snapshot.at == at) else { return };
        follower.last_contact = now;
        let taken = taken as usize;
        if taken > snapshot.acked_pages || taken == 0 {
            snapshot.acked_pages = taken;
            follower.next_send = now + resend;
            if let Some(page) = snapshot.page(life) {
                self.send(from, page, out);
            }
        }
    }

    pub(super) fn handle_stored(
        &mut self,
        now: BootTime,
        from: MemberId,
        life: Incarnation,
        last: Position,
        _out: &mut Vec<ElectorOutput>,
    ) {
        self.update_progress(now, Self::as_voter(from, life), last);
    }

    /// Handles one page of a snapshot, on the voter's side.
    pub(super) fn handle_page(&mut self, from: MemberId, page: Page, out: &mut Vec<ElectorOutput>) {
        let Page { at, number, pages, bytes } = page;
        let life = self.incarnation;
        if at.term != self.voter_state.promised() {
            self.send(from, ElectionMessage::Refused { life, promised: self.voter_state.promised() }, out);
            return;
        }
        if at <= self.voter_state.last() {
            self.send(from, ElectionMessage::Stored { life, last: self.voter_state.last() }, out);
            return;
        }
        if pages > PAGES_MAX || number >= pages || bytes.len() > PAGE_BYTES_MAX {
            return;
        }
        if self.incoming_snapshot.as_ref().is_none_or(|incoming| incoming.at != at) {
            self.incoming_snapshot = Some(IncomingSnapshot { at, pages: Vec::new() });
        }
        let Some(incoming) = &mut self.incoming_snapshot else { return };
        if incoming.pages.len() == number as usize {
            incoming.pages.push(bytes.clone());
            out.push(ElectorOutput::Journal(ElectionRecord::Page { at, number, bytes }));
        }
        let taken = u32::try_from(incoming.pages.len()).unwrap_or(u32::MAX);
        if taken < pages {
            self.send(from, ElectionMessage::Taken { life, at, pages: taken }, out);
            return;
        }
        let whole = from_pages(&incoming.pages);
        self.incoming_snapshot = None;
        match whole {
            Ok((electorate, records)) => {
                if let Ok(last) = self.voter_state.install(at) {
                    out.push(ElectorOutput::Journal(ElectionRecord::Installed { at, pages }));
                    self.electorate = Some(electorate);
                    self.removed_in_version = None;
                    self.warm = true;
                    self.lead = Lead::recover(self.config.lead.clone(), &records);
                    self.send(from, ElectionMessage::Stored { life, last }, out);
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
        let life = self.incarnation;
        if matches!(self.role, RaftRole::Leader(_)) {
            return;
        }
        let Ok(entry) = wire::decode::<Entry>(record) else { return };
        if matches!(&entry, Entry::Electorate(electorate) if !electorate.is_valid()) {
            return;
        }
        let before = self.voter_state.last();
        if self.voter_state.accept(at).is_ok() {
            if at > before {
                self.apply_entry(at, entry, out);
                self.apply_buffered(at, out);
            }
        } else if at.term == self.voter_state.promised() {
            self.buffer_out_of_order(at, entry);
        } else {
            self.send(from, ElectionMessage::Refused { life, promised: self.voter_state.promised() }, out);
            return;
        }
        self.send(from, ElectionMessage::Stored { life, last: self.voter_state.last() }, out);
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
        self.out_of_order.retain(|known, _| known.term == at.term && known.sequence > last.sequence);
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
    fn page(&self, life: Incarnation) -> Option<ElectionMessage> {
        let bytes = self.pages.get(self.acked_pages)?.clone();
        let (number, pages) = (u32::try_from(self.acked_pages).ok()?, u32::try_from(self.pages.len()).ok()?);
        Some(ElectionMessage::Page { life, at: self.at, number, pages, bytes })
    }
}
