//! The candidate and leader roles. The elector, a member's part in the election, drives the lead and
//! replicates its records. It holds back the lead's other outputs until a majority of the voters has stored
//! the records before them and this member's own lease is valid. That lease is the time for which a majority
//! is bound by its votes.

use std::collections::{BTreeMap, VecDeque};

use codeco_protocol::election::{ElectionMessage, PAGE_BYTES_MAX, Position};
use codeco_protocol::extension::Extensions;
use codeco_protocol::ids::{Incarnation, MemberId};
use codeco_protocol::messages::{ControlMessage, VoteSpan};
use codeco_protocol::token::Term;
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::wire;

use super::super::electorate::{Electorate, Voter};
use super::super::quorum::QuorumTracker;
use super::backoff::CROWD_LEASES;
use super::record::{ElectionRecord, Entry};
use super::replication::FollowerProgress;
use super::rest::LeadRest;
use super::{Elector, ElectorNote, ElectorOutput, RaftRole};
use crate::lead::{Lead, LeadInput, LeadOutput};
use crate::rules::lease::LeaseConfig;

/// Number of this term's records kept for lagging voters. A voter that lags further gets a snapshot.
const LOG_MAX: usize = 1_024;
/// Minimum interval between lead ticks triggered by election messages. These are frequent, since every voter
/// acknowledges every record.
const LEAD_TICK_INTERVAL: Micros = Micros::from_millis(10);
/// Maximum number of held-back outputs. At this limit, the lead's inputs are dropped.
const HELD_BACK_MAX: usize = 16_384;
/// Number of such outputs for which room is kept after a burst.
const HELD_BACK_KEPT: usize = 32;

/// The state of a candidate and, once it is elected, of the leader for that term.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Leadership {
    pub(super) quorum: QuorumTracker,
    /// True once a majority has voted for this term.
    pub(super) elected: bool,
    /// The other voters, and the learners: future voters that already receive the records.
    pub(super) followers: BTreeMap<MemberId, FollowerProgress>,
    /// The latest records, encoded, each with its sequence number. `None` marks a record too large for one
    /// message, which needs a snapshot instead.
    pub(super) log: VecDeque<(u64, Option<Vec<u8>>)>,
    /// Held-back outputs of the lead, each with the sequence number that a majority must store first.
    held_back: VecDeque<(u64, LeadOutput)>,
    next_heartbeat: BootTime,
    candidacy_deadline: BootTime,
    pub(super) next_reconfigure: BootTime,
    next_send: BootTime,
    /// The lease assumed for a vote from a voter that lacks this term's records, and so may not know this
    /// lead's lease duration.
    pub(super) initial_lease: Micros,
    /// The position of the last record at the start of the candidacy; `initial_lease` is based on the records
    /// up to there.
    pub(super) candidacy_position: Option<Position>,
    pub(super) rest: LeadRest,
    /// The voters to which this lead wants to hand over.
    pub(super) successors: Vec<Voter>,
    /// True while votes or the lead are leaving a node, which a rest would delay.
    pub(super) is_moving: bool,
}

impl Leadership {
    pub(super) fn candidate(
        now: BootTime,
        me: Voter,
        term: Term,
        electorate: Electorate,
        first_nonce: u64,
        lease: &LeaseConfig,
    ) -> Self {
        let others = electorate.voters().filter(|(voter, _)| *voter != me);
        let followers =
            others.map(|(voter, _)| (voter.member, FollowerProgress::new(now, Some(voter.incarnation))));
        Self {
            followers: followers.collect(),
            quorum: QuorumTracker::new(term, electorate, first_nonce),
            elected: false,
            log: VecDeque::new(),
            held_back: VecDeque::new(),
            next_heartbeat: now,
            candidacy_deadline: now + lease.duration,
            next_reconfigure: now,
            next_send: now,
            initial_lease: lease.duration,
            candidacy_position: None,
            rest: LeadRest::default(),
            successors: Vec::new(),
            is_moving: false,
        }
    }

    /// Returns `true` if a majority has stored the term's snapshot and is certainly still bound by its votes.
    ///
    /// A voter learns from the records how long a vote binds. A lagging voter uses its own setting, which may
    /// be shorter than any this lead knows. Its vote counts for the election, but not for the right to act.
    pub(super) fn may_act(&self, now: BootTime) -> bool {
        // This member's own vote binds as the quorum tracker says. For a follower, `bound_until` is used,
        // which counts only votes whose duration is certain.
        let certainly_bound_until = |voter: Voter| match self.followers.get(&voter.member) {
            _ if voter.member == self.quorum.term().owner => Some(self.quorum.granted_until(voter)),
            follower => follower
                .filter(|progress| progress.incarnation == Some(voter.incarnation))
                .map(|progress| progress.bound_until),
        };
        self.quorum.may_act(now)
            && self.quorum.electorate().quorum_value(certainly_bound_until).is_some_and(|until| now < until)
    }

    /// Returns `true` if outputs of the lead wait for a majority.
    pub(super) fn holds_back(&self) -> bool {
        !self.held_back.is_empty()
    }

    pub(super) fn holds_back_a_grant(&self) -> bool {
        let mut outputs = self.held_back.iter().map(|(_, output)| output);
        outputs.any(|output| {
            matches!(output, LeadOutput::Send { message: ControlMessage::LeaseGrant { .. }, .. })
        })
    }

    /// Makes the next heartbeat due at once, for a voter that has just caught up.
    pub(super) fn heartbeat_now(&mut self, now: BootTime) {
        self.next_heartbeat = self.next_heartbeat.min(now);
    }

    pub(super) fn next_tick(&self) -> BootTime {
        let next = self.next_heartbeat.min(self.next_send);
        if self.elected { next.min(self.next_reconfigure) } else { next.min(self.candidacy_deadline) }
    }
}

impl Elector {
    /// Runs the timers of a candidate or leader. `lead_ticked` is `true` if the lead has just checked its own
    /// timers.
    pub(super) fn tick_leadership(&mut self, now: BootTime, lead_ticked: bool, out: &mut Vec<ElectorOutput>) {
        let mut lead_ticked = lead_ticked;
        if self.is_resting() {
            if !std::mem::replace(&mut lead_ticked, true) {
                self.feed_lead(now, vec![LeadInput::Tick], out);
            }
            if self.update_rest(now) {
                return;
            }
        }
        if self.resign_if_due(now, out) {
            return;
        }
        self.revert_failed_addition(now, out);
        let RaftRole::Leader(leadership) = &self.role else { return };
        if !leadership.elected && leadership.candidacy_deadline <= now {
            self.step_down(now, "not elected", out);
            self.withdraw(now);
            return;
        }
        // After its lease has expired, this member stays leader for a grace period, but may not act. Late
        // answers may still renew its lease, if no other member runs for election. The period is half the
        // failover time, plus the back-off.
        let lease = self.lease().duration;
        let backoff = self.backoff.factor(leadership.quorum.lease_until(), lease);
        let extra_grace =
            lease.0.saturating_mul(if self.presence.is_crowded() { CROWD_LEASES } else { backoff } - 1);
        let grace = Micros((self.config.lead.pace().duration.0 / 2).saturating_add(extra_grace));
        let grace_is_over = leadership.elected && now >= leadership.decides_until() + grace;
        if grace_is_over {
            self.step_down(now, "a quorum of voters does not answer", out);
            self.withdraw(now);
            return;
        }
        if leadership.next_heartbeat <= now {
            self.request_votes(now, out);
        }
        self.become_leader_if_elected(now, out);
        if !matches!(&self.role, RaftRole::Leader(leadership) if leadership.elected) {
            return;
        }
        if !lead_ticked {
            self.feed_lead(now, vec![LeadInput::Tick], out);
        }
        self.reconfigure(now, out);
        self.replicate(now, out);
        self.release_committed_outputs(now, out);
        self.update_rest(now);
    }

    /// Requests votes or, once elected, lease renewals. It asks three times per lease, so that two lost
    /// answers do no harm.
    pub(super) fn request_votes(&mut self, now: BootTime, out: &mut Vec<ElectorOutput>) {
        let (lease, me, last) = (self.lease(), self.me(), self.voter_state.last());
        let resend = self.config.lead.resend;
        let RaftRole::Leader(leadership) = &mut self.role else { return };
        let interval = Micros(lease.duration.0 / 3);
        leadership.next_heartbeat = now + if leadership.elected { interval } else { interval.min(resend) };
        let term = leadership.quorum.term();
        // This member votes for itself, by the same rules as any other voter.
        if self.voter_state.grant(now, term, last, &lease).is_ok() {
            let nonce = leadership.quorum.start_request(now, me);
            leadership.quorum.on_granted(me, nonce, lease.duration);
        }
        let (mut messages, mut renewals) = (Vec::new(), Vec::new());
        for (member, follower) in &leadership.followers {
            let Some(incarnation) = follower.incarnation else { continue };
            let nonce = leadership.quorum.start_request(now, Self::as_voter(*member, incarnation));
            renewals.push((*member, nonce));
            messages.push((
                *member,
                ElectionMessage::Ask { life: incarnation, nonce, term, last, pre_vote: false },
            ));
        }
        let fields = if self.config.lead.fails_over_early() {
            Extensions::of(&VoteSpan::new(lease.duration))
        } else {
            Extensions::NONE
        };
        for (to, message) in messages {
            let message = ControlMessage::Election(message).with_fields(fields.clone());
            out.push(ElectorOutput::Send { to, message });
        }
        self.propose_rest(now, renewals, out);
    }

    /// Handles a vote or a lease renewal. `last` is the position of the voter's last record.
    pub(super) fn handle_vote_granted(
        &mut self,
        now: BootTime,
        voter: Voter,
        nonce: u64,
        term: Term,
        last: Position,
        out: &mut Vec<ElectorOutput>,
    ) {
        let duration = self.lease().duration;
        let RaftRole::Leader(leadership) = &mut self.role else { return };
        if leadership.quorum.term() != term {
            return;
        }
        // The term's first snapshot includes the record of the lease duration.
        let knows_lease = last.term == term;
        let matches_request = leadership.quorum.on_granted(
            voter,
            nonce,
            if knows_lease { duration } else { leadership.initial_lease },
        );
        // The duration of the vote is certain only if the voter has this term's records, or exactly those on
        // which `initial_lease` is based.
        if let Some(follower) = leadership.followers.get_mut(&voter.member)
            && matches_request
            && follower.incarnation == Some(voter.incarnation)
            && (knows_lease || Some(last) == leadership.candidacy_position)
        {
            follower.bound_until = leadership.quorum.granted_until(voter);
        }
        self.update_progress(now, voter, last);
        self.become_leader_if_elected(now, out);
    }

    /// Becomes leader once a majority has voted.
    pub(super) fn become_leader_if_elected(&mut self, now: BootTime, out: &mut Vec<ElectorOutput>) {
        let me = self.me();
        let RaftRole::Leader(leadership) = &mut self.role else { return };
        // Before a majority has voted, `lease_until` is zero.
        if leadership.elected || now >= leadership.quorum.lease_until() {
            return;
        }
        let snapshot_position = leadership.quorum.last();
        if self.voter_state.install(snapshot_position).is_err() {
            return;
        }
        leadership.elected = true;
        leadership.quorum.on_stored(me, snapshot_position);
        let term = snapshot_position.term;
        out.push(ElectorOutput::Journal(ElectionRecord::Elected(term)));
        out.push(ElectorOutput::Note(ElectorNote::Elected(term)));
        // After a cold start (this process has neither led nor followed a lead yet), the first term cannot
        // rely on the disks alone: see `lead::cold_start`.
        let was_warm = std::mem::replace(&mut self.warm, true);
        let input = if was_warm { LeadInput::StartTerm(term) } else { LeadInput::StartTermCold(term) };
        self.feed_lead(now, vec![input], out);
    }

    /// Returns `true` if the lead has checked its timers within `LEAD_TICK_INTERVAL`.
    pub(super) fn lead_ticked_recently(&self, now: BootTime) -> bool {
        matches!(&self.role, RaftRole::Leader(leadership) if leadership.elected)
            && now < self.lead.reconciled_at() + LEAD_TICK_INTERVAL
    }

    /// Feeds inputs to the lead. Its records are appended to the log; its other outputs are held back until a
    /// majority has stored them.
    pub(super) fn feed_lead(&mut self, now: BootTime, inputs: Vec<LeadInput>, out: &mut Vec<ElectorOutput>) {
        let RaftRole::Leader(leadership) = &mut self.role else { return };
        if !leadership.elected || leadership.held_back.len() >= HELD_BACK_MAX {
            return;
        }
        let mut outputs = Vec::new();
        self.lead.set_own_lease(leadership.decides_until());
        self.lead.set_presence(self.presence.clone());
        self.lead.set_fleet_rules(self.fleet_rules.clone());
        self.lead.set_private(self.is_private);
        self.lead.set_borders(std::sync::Arc::clone(&self.borders));
        self.lead.set_weeks(self.weeks.clone());
        self.lead.set_claims(std::sync::Arc::clone(&self.claims));
        self.lead.set_sources(&self.sources);
        self.lead.handle_all(now, inputs, &mut outputs);
        self.handle_lead_outputs(now, outputs, out);
    }

    /// Appends the lead's records to the log and holds back its other outputs. Runs for election again if the
    /// lead needs a higher term.
    fn handle_lead_outputs(&mut self, now: BootTime, outputs: Vec<LeadOutput>, out: &mut Vec<ElectorOutput>) {
        let mut term_to_exceed = None;
        for output in outputs {
            let allows_rest = output.allows_rest();
            match output {
                LeadOutput::Journal(record) => self.append(Entry::Lead(record), out),
                LeadOutput::NeedsTerm(above) => term_to_exceed = Some(above),
                LeadOutput::Send { to, message } if allows_rest => {
                    out.push(ElectorOutput::Send { to, message });
                }
                other => {
                    if let RaftRole::Leader(leadership) = &mut self.role {
                        leadership.held_back.push_back((leadership.quorum.last().sequence, other));
                    }
                }
            }
        }
        if let Some(above) = term_to_exceed {
            self.term_floor = self.term_floor.max(above);
            self.step_down(now, "a higher term is known", out);
            self.start_pre_vote(now, out);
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
        if !self.is_in_charge(now) {
            return None;
        }
        self.excuse_rest(now);
        if let RaftRole::Leader(leadership) = &self.role {
            self.lead.set_own_lease(leadership.decides_until());
        }
        #[cfg(debug_assertions)]
        let before = self.before_step(out);
        let mut outputs = Vec::new();
        let answer = command(&mut self.lead, now, &mut outputs);
        self.handle_lead_outputs(now, outputs, out);
        self.tick_role(now, false, out);
        #[cfg(debug_assertions)]
        self.check_step(now, &before, out);
        Some(answer)
    }

    /// Appends an entry to the log. [`Elector::replicate`] sends it to the voters.
    fn append(&mut self, entry: Entry, out: &mut Vec<ElectorOutput>) {
        let RaftRole::Leader(leadership) = &mut self.role else { return };
        let at = leadership.quorum.append();
        self.store(at, entry, out);
    }

    /// Journals an entry whose position is already assigned.
    pub(super) fn store(&mut self, at: Position, entry: Entry, out: &mut Vec<ElectorOutput>) {
        let me = self.me();
        let RaftRole::Leader(leadership) = &mut self.role else { return };
        let accepted = self.voter_state.accept(at);
        debug_assert_eq!(accepted, Ok(at), "a leader's own records are in order");
        leadership.quorum.on_stored(me, at);
        let bytes = wire::encode(&entry).ok().filter(|bytes| bytes.len() <= PAGE_BYTES_MAX);
        leadership.log.push_back((at.sequence, bytes));
        if leadership.log.len() > LOG_MAX {
            leadership.log.pop_front();
        }
        out.push(ElectorOutput::Journal(ElectionRecord::Appended { at, entry }));
    }

    /// Releases the held-back outputs whose records a majority has now stored. The lease is checked here,
    /// after the acknowledgements have arrived.
    fn release_committed_outputs(&mut self, now: BootTime, out: &mut Vec<ElectorOutput>) {
        let RaftRole::Leader(leadership) = &mut self.role else { return };
        if !leadership.may_act(now) {
            return;
        }
        let Some(committed) = leadership.quorum.committed() else { return };
        while let Some((_, output)) =
            leadership.held_back.pop_front_if(|(sequence, _)| *sequence <= committed)
        {
            match output {
                // An order (a message of the lead to a node) may have become obsolete while it was held back.
                LeadOutput::Send { message, .. } if !self.lead.is_order_current(now, &message) => {}
                LeadOutput::Send { to, message } => out.push(ElectorOutput::Send { to, message }),
                other => out.push(ElectorOutput::Lead(other)),
            }
        }
        if leadership.held_back.is_empty() {
            leadership.held_back.shrink_to(HELD_BACK_KEPT);
        }
    }

    /// Ends the leadership or candidacy, and reports the reason if this member was elected.
    pub(super) fn step_down(&mut self, now: BootTime, why: &'static str, out: &mut Vec<ElectorOutput>) {
        if let Some(term) = self.end_term(now) {
            out.push(ElectorOutput::Note(ElectorNote::SteppedDown(term, why)));
        }
    }

    /// Ends the leadership or candidacy and drops all held-back outputs. This member's vote for itself is
    /// released, because it applied only to the term that is now over. Returns that term if it was won.
    pub(super) fn end_term(&mut self, now: BootTime) -> Option<Term> {
        self.not_before = self.not_before.max(now);
        let RaftRole::Leader(leadership) = std::mem::replace(&mut self.role, RaftRole::Follower) else {
            return None;
        };
        self.backoff.on_term_end(leadership.quorum.lease_until(), self.config.lease.duration);
        self.electorate = Some(leadership.quorum.electorate().clone());
        self.voter_state.release(self.config.lead.id);
        if leadership.elected {
            self.lead.step_down();
        }
        leadership.elected.then(|| leadership.quorum.term())
    }

    pub(super) fn set_next_send(&mut self, at: BootTime) {
        if let RaftRole::Leader(leadership) = &mut self.role {
            leadership.next_send = at;
        }
    }

    /// Handles a member's report of its journal's incarnation.
    pub(super) fn handle_incarnation(&mut self, now: BootTime, from: MemberId, incarnation: Incarnation) {
        let RaftRole::Leader(leadership) = &mut self.role else { return };
        // A first or new incarnation: nothing known about the old journal applies to this one.
        if let Some(follower) = leadership.followers.get_mut(&from)
            && follower.incarnation != Some(incarnation)
        {
            if let Some(old) = follower.incarnation {
                leadership.quorum.forget(Self::as_voter(from, old));
            }
            *follower = FollowerProgress::new(now, Some(incarnation));
            leadership.next_heartbeat = now;
        }
    }
}
