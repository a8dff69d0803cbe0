//! The candidate and leader roles. The elector drives the lead and replicates its records. It holds back the
//! lead's other outputs until a majority of the voters has stored the records before them and this member's
//! own lease is valid.

use std::collections::{BTreeMap, VecDeque};

use codeco_protocol::election::{ElectionMessage, PAGE_BYTES_MAX, Position};
use codeco_protocol::ids::{Incarnation, MemberId};
use codeco_protocol::token::Term;
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::wire;

use super::super::electorate::{Electorate, Voter};
use super::super::office::Office;
use super::copies::Follower;
use super::record::{ElectionRecord, Entry};
use super::{Elector, ElectorNote, ElectorOutput, Standing};
use crate::lead::{Lead, LeadInput, LeadOutput};
use crate::lease::LeaseConfig;

/// Number of this term's records kept for lagging voters. A voter that lags further gets a snapshot.
const LOG_MAX: usize = 1_024;
/// Minimum interval between lead ticks triggered by election messages. These are frequent, since every voter
/// acknowledges every record.
const LOOK_EVERY: Micros = Micros::from_millis(10);
/// Maximum number of held-back outputs. At this limit, the lead's inputs are dropped.
const WAITING_MAX: usize = 16_384;

/// The state of a candidate and, once it is elected, of the leader for that term.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Reign {
    pub(super) office: Office,
    /// True once a majority has voted for this term.
    pub(super) open: bool,
    /// The other voters, and the learners.
    pub(super) followers: BTreeMap<MemberId, Follower>,
    /// The latest records, encoded. `None` marks a record too large for one message, which needs a snapshot
    /// instead.
    pub(super) log: VecDeque<(u64, Option<Vec<u8>>)>,
    /// Held-back outputs of the lead, each with the sequence number that a majority must store first.
    waiting: VecDeque<(u64, LeadOutput)>,
    next_ask: BootTime,
    give_up: BootTime,
    pub(super) next_tend: BootTime,
    next_send: BootTime,
    /// The minimum time for which a vote binds a voter that lacks this term's records. Such a vote grants a
    /// lease of this length.
    pub(super) first_lease: Micros,
    /// The position of the last record at the start of the candidacy; `initial_lease` is based on the records
    /// up to there.
    pub(super) stood_with: Option<Position>,
}

impl Reign {
    pub(super) fn candidate(
        now: BootTime,
        me: Voter,
        term: Term,
        electorate: Electorate,
        first_nonce: u64,
        lease: &LeaseConfig,
    ) -> Self {
        let others = electorate.voters().filter(|(voter, _)| *voter != me);
        let followers = others.map(|(voter, _)| (voter.member, Follower::of(now, Some(voter.incarnation))));
        Self {
            followers: followers.collect(),
            office: Office::new(term, electorate, first_nonce),
            open: false,
            log: VecDeque::new(),
            waiting: VecDeque::new(),
            next_ask: now,
            give_up: now + lease.duration,
            next_tend: now,
            next_send: now,
            first_lease: lease.duration,
            stood_with: None,
        }
    }

    /// Returns `true` if a majority has stored the term's snapshot and is certainly still bound by its votes.
    ///
    /// A voter learns from the records how long a vote binds. A lagging voter uses its own setting, which may
    /// be shorter than any this lead knows. Its vote counts for the election, but not for the right to act.
    pub(super) fn may_act(&self, now: BootTime) -> bool {
        let bound = |voter: Voter| match self.followers.get(&voter.member) {
            _ if voter.member == self.office.term().owner => Some(self.office.granted_until(voter)),
            follower => follower.filter(|of| of.life == Some(voter.incarnation)).map(|of| of.bound_until),
        };
        self.office.may_act(now) && self.office.electorate().reached(bound).is_some_and(|until| now < until)
    }

    /// Makes the next heartbeat due at once, for a voter that has just caught up.
    pub(super) fn ask_soon(&mut self, now: BootTime) {
        self.next_ask = self.next_ask.min(now);
    }

    pub(super) fn next_tick(&self) -> BootTime {
        let next = self.next_ask.min(self.next_send);
        if self.open { next.min(self.next_tend) } else { next.min(self.give_up) }
    }
}

impl Elector {
    /// Runs the timers of a candidate or leader.
    pub(super) fn reign(&mut self, now: BootTime, looked: bool, out: &mut Vec<ElectorOutput>) {
        self.take_back_newcomer(now, out);
        let Standing::Reigning(reign) = &self.standing else { return };
        if !reign.open && reign.give_up <= now {
            self.resign(now, "not elected", out);
            self.give_way(now);
            return;
        }
        // During the grace period this member stays leader but may not act. Late answers may still renew its
        // lease, if no other member runs for election.
        let lease = self.lease().duration;
        let more = lease.0.saturating_mul(self.unrest.factor(reign.office.lease_until(), lease) - 1);
        let grace = Micros((self.config.lead.lease.duration.0 / 2).saturating_add(more));
        let lapsed = reign.open && now >= reign.office.lease_until() + grace;
        if lapsed {
            self.resign(now, "a majority of the voters does not answer", out);
            self.give_way(now);
            return;
        }
        if reign.next_ask <= now {
            self.ask_all(now, out);
        }
        self.open_if_won(now, out);
        if !matches!(&self.standing, Standing::Reigning(reign) if reign.open) {
            return;
        }
        if !looked {
            self.feed_lead(now, vec![LeadInput::Tick], out);
        }
        self.tend_electorate(now, out);
        self.send_copies(now, out);
        self.release(now, out);
    }

    /// Requests votes or, once elected, lease renewals. It asks three times per lease, so that two lost
    /// answers do no harm.
    pub(super) fn ask_all(&mut self, now: BootTime, out: &mut Vec<ElectorOutput>) {
        let (lease, me, last) = (self.lease(), self.me(), self.ballot.last());
        let resend = self.config.lead.resend;
        let Standing::Reigning(reign) = &mut self.standing else { return };
        let every = Micros(lease.duration.0 / 3);
        reign.next_ask = now + if reign.open { every } else { every.min(resend) };
        let term = reign.office.term();
        if self.ballot.grant(now, term, last, &lease).is_ok() {
            let nonce = reign.office.ask(now, me);
            reign.office.granted(me, nonce, lease.duration);
        }
        let mut letters = Vec::new();
        for (member, follower) in &reign.followers {
            let Some(life) = follower.life else { continue };
            let nonce = reign.office.ask(now, Self::as_voter(*member, life));
            letters.push((*member, ElectionMessage::Ask { life, nonce, term, last, canvass: false }));
        }
        for (to, letter) in letters {
            self.send(to, letter, out);
        }
    }

    pub(super) fn handle_granted(
        &mut self,
        now: BootTime,
        voter: Voter,
        nonce: u64,
        term: Term,
        last: Position,
        out: &mut Vec<ElectorOutput>,
    ) {
        let duration = self.lease().duration;
        let Standing::Reigning(reign) = &mut self.standing else { return };
        if reign.office.term() != term {
            return;
        }
        // The term's first snapshot includes the record of the lease duration.
        let knows_lease = last.term == term;
        let is_new =
            reign.office.granted(voter, nonce, if knows_lease { duration } else { reign.first_lease });
        if let Some(follower) = reign.followers.get_mut(&voter.member)
            && is_new
            && follower.life == Some(voter.incarnation)
            && (knows_lease || Some(last) == reign.stood_with)
        {
            follower.bound_until = reign.office.granted_until(voter);
        }
        self.note_stored(now, voter, last);
        self.open_if_won(now, out);
    }

    /// Becomes leader once a majority has voted.
    pub(super) fn open_if_won(&mut self, now: BootTime, out: &mut Vec<ElectorOutput>) {
        let me = self.me();
        let Standing::Reigning(reign) = &mut self.standing else { return };
        if reign.open || now >= reign.office.lease_until() {
            return;
        }
        let at = reign.office.last();
        if self.ballot.install(at).is_err() {
            return;
        }
        reign.open = true;
        reign.office.stored(me, at);
        let term = at.term;
        out.push(ElectorOutput::Journal(ElectionRecord::Opened(term)));
        out.push(ElectorOutput::Note(ElectorNote::Elected(term)));
        let was_warm = std::mem::replace(&mut self.warm, true);
        let input = if was_warm { LeadInput::TakeOffice(term) } else { LeadInput::TakeOfficeCold(term) };
        self.feed_lead(now, vec![input], out);
    }

    /// Returns `true` if the lead has checked its timers within `LEAD_TICK_INTERVAL`.
    pub(super) fn looked_lately(&self, now: BootTime) -> bool {
        matches!(&self.standing, Standing::Reigning(reign) if reign.open)
            && now < self.lead.looked_at() + LOOK_EVERY
    }

    /// Feeds inputs to the lead. Its records are appended to the log; its other outputs are held back until a
    /// majority has stored them.
    pub(super) fn feed_lead(&mut self, now: BootTime, inputs: Vec<LeadInput>, out: &mut Vec<ElectorOutput>) {
        let Standing::Reigning(reign) = &mut self.standing else { return };
        if !reign.open || reign.waiting.len() >= WAITING_MAX {
            return;
        }
        let mut decided = Vec::new();
        self.lead.set_own_lease(reign.office.lease_until());
        self.lead.handle_all(now, inputs, &mut decided);
        self.take_decisions(now, decided, out);
    }

    fn take_decisions(&mut self, now: BootTime, decided: Vec<LeadOutput>, out: &mut Vec<ElectorOutput>) {
        let mut needs = None;
        for output in decided {
            match output {
                LeadOutput::Journal(record) => self.append(Entry::Lead(record), out),
                LeadOutput::NeedsTerm(above) => needs = Some(above),
                other => {
                    if let Standing::Reigning(reign) = &mut self.standing {
                        reign.waiting.push_back((reign.office.last().sequence, other));
                    }
                }
            }
        }
        if let Some(above) = needs {
            self.floor = self.floor.max(above);
            self.resign(now, "a higher term is known", out);
            self.begin_canvass(now, out);
        }
    }

    /// Runs an operator's command on the lead. Returns `None` if this member does not lead.
    ///
    /// The resulting records and outputs are replicated and held back as usual, but the result is returned
    /// before a majority has stored them.
    pub fn command<T>(
        &mut self,
        now: BootTime,
        out: &mut Vec<ElectorOutput>,
        command: impl FnOnce(&mut Lead, BootTime, &mut Vec<LeadOutput>) -> T,
    ) -> Option<T> {
        if !self.leads(now) {
            return None;
        }
        let mut decided = Vec::new();
        let answer = command(&mut self.lead, now, &mut decided);
        self.take_decisions(now, decided, out);
        self.work(now, false, out);
        Some(answer)
    }

    /// Appends an entry to the log. [`Elector::send_copies`] sends it to the voters.
    fn append(&mut self, entry: Entry, out: &mut Vec<ElectorOutput>) {
        let Standing::Reigning(reign) = &mut self.standing else { return };
        let at = reign.office.append();
        self.store(at, entry, out);
    }

    /// Journals an entry whose position is already assigned.
    pub(super) fn store(&mut self, at: Position, entry: Entry, out: &mut Vec<ElectorOutput>) {
        let me = self.me();
        let Standing::Reigning(reign) = &mut self.standing else { return };
        let taken = self.ballot.take(at);
        debug_assert_eq!(taken, Ok(at), "a lead's own records are in order");
        reign.office.stored(me, at);
        let bytes = wire::encode(&entry).ok().filter(|bytes| bytes.len() <= PAGE_BYTES_MAX);
        reign.log.push_back((at.sequence, bytes));
        if reign.log.len() > LOG_MAX {
            reign.log.pop_front();
        }
        out.push(ElectorOutput::Journal(ElectionRecord::Appended { at, entry }));
    }

    /// Releases the held-back outputs whose records a majority has now stored. The lease is checked here,
    /// after the acknowledgements have arrived.
    fn release(&mut self, now: BootTime, out: &mut Vec<ElectorOutput>) {
        let Standing::Reigning(reign) = &mut self.standing else { return };
        if !reign.may_act(now) {
            return;
        }
        let Some(committed) = reign.office.committed() else { return };
        while let Some((_, output)) = reign.waiting.pop_front_if(|(after, _)| *after <= committed) {
            match output {
                LeadOutput::Send { message, .. } if !self.lead.still_means(now, &message) => {}
                LeadOutput::Send { to, message } => out.push(ElectorOutput::Send { to, message }),
                other => out.push(ElectorOutput::Lead(other)),
            }
        }
    }

    /// Ends the leadership or candidacy and drops all held-back outputs. This member's vote for itself is
    /// released, because it applied only to the term that is now over.
    pub(super) fn resign(&mut self, now: BootTime, why: &'static str, out: &mut Vec<ElectorOutput>) {
        if let Standing::Reigning(reign) = std::mem::replace(&mut self.standing, Standing::Idle) {
            self.unrest.term_ends(reign.office.lease_until(), self.config.lease.duration);
            self.electorate = Some(reign.office.electorate().clone());
            self.ballot.release(self.config.lead.id);
            if reign.open {
                self.lead.leave_office();
                out.push(ElectorOutput::Note(ElectorNote::Resigned(reign.office.term(), why)));
            }
        }
        self.not_before = self.not_before.max(now);
    }

    pub(super) fn set_next_send(&mut self, at: BootTime) {
        if let Standing::Reigning(reign) = &mut self.standing {
            reign.next_send = at;
        }
    }

    /// Handles a member's report of its journal's incarnation.
    pub(super) fn handle_life(&mut self, now: BootTime, from: MemberId, life: Incarnation) {
        let Standing::Reigning(reign) = &mut self.standing else { return };
        if let Some(follower) = reign.followers.get_mut(&from)
            && follower.life != Some(life)
        {
            if let Some(old) = follower.life {
                reign.office.forget(Self::as_voter(from, old));
            }
            *follower = Follower::of(now, Some(life));
            reign.next_ask = now;
        }
    }
}
