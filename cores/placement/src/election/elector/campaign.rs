//! Running for election, and voting.
//!
//! A candidate first asks whether it would get the votes (Raft's pre-vote, Ongaro 2014, §9.6), so that a
//! member that returns from a partition neither raises the term nor deposes the lead. If two members run a
//! pre-vote at the same time, the one with the lower term withdraws.

use std::collections::BTreeSet;

use codeco_protocol::election::{ElectionMessage, Position};
use codeco_protocol::ids::MemberId;
use codeco_protocol::token::Term;
use codeco_protocol::units::{BootTime, Micros};

use super::super::electorate::{Electorate, Voter};
use super::super::voter::Refusal;
use super::backoff::CROWD_LEASES;
use super::leadership::Leadership;
use super::record::{ElectionRecord, snapshot_records};
use super::{Elector, ElectorNote, ElectorOutput, RaftRole, VOTER_LEASES_PER_NODE_LEASE, vote_lease};
use crate::rules::Rule;

/// The random election delay is at most a voter's lease (the time for which a vote binds) divided by this,
/// before back-off.
const ELECTION_DELAYS_PER_LEASE: u64 = 4;

/// A request for a vote or a pre-vote.
#[derive(Clone, Copy)]
pub(super) struct VoteRequest {
    pub(super) nonce: u64,
    pub(super) term: Term,
    // The position of the candidate's last record.
    pub(super) last: Position,
    pub(super) pre_vote: bool,
    /// The longest time for which the candidate relies on the vote, if it says so.
    pub(super) span: Option<Micros>,
}

/// The state of a pre-vote for one term.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct PreVote {
    term: Term,
    granted_by: BTreeSet<Voter>,
    pub(super) deadline: BootTime,
    pub(super) next_send: BootTime,
}

impl Elector {
    /// Returns the time at which this member starts a pre-vote, or `None` if it may not lead.
    pub(super) fn election_deadline(&self) -> Option<BootTime> {
        let electorate = self.electorate.as_ref().filter(|_| !self.is_stopping)?;
        // This member may not lead if gossip has shown a newer electorate without it, if it is a witness (a
        // voter that never leads), or if it is no voter at all.
        if self.removed_in_version.is_some_and(|version| version > electorate.version())
            || !electorate.may_lead(self.me())
        {
            return None;
        }
        let voted_for_itself = self.voter_state.promised().owner == self.me().member;
        // A vote for another member binds until its lease ends; a vote for itself does not.
        let earliest = if voted_for_itself {
            self.not_before
        } else {
            self.not_before.max(self.voter_state.bound_until())
        };
        let awaits_lead = self.presence.is_crowded()
            && !voted_for_itself
            && self.presence.life_of(self.voter_state.promised().owner).is_some();
        let lead_overdue_at =
            self.voter_state.bound_until() + Micros(self.lease().duration.0.saturating_mul(CROWD_LEASES));
        let earliest =
            earliest.max(self.rest.until()).max(if awaits_lead { lead_overdue_at } else { BootTime(0) });
        // A single voter has no competitor, so it needs no random delay.
        Some(if electorate.majority() == 1 {
            earliest
        } else {
            earliest + self.election_delay_with_backoff()
        })
    }

    /// Returns the election delay including back-off. It separates candidates that become free to run at the
    /// same time.
    fn election_delay_with_backoff(&self) -> Micros {
        let lease = self.lease().duration;
        let factor = self.backoff.factor(self.voter_state.bound_until(), lease);
        // Back-off both shifts and stretches the random delay. With a factor of 1, the fixed part is zero.
        let fixed_part = (lease.0 / ELECTION_DELAYS_PER_LEASE).saturating_mul(factor - 1);
        Micros(fixed_part.saturating_add(self.election_delay.0.saturating_mul(factor)))
    }

    /// Picks a new random election delay.
    fn randomize_election_delay(&mut self) {
        self.election_delay = self.random_below(Micros(self.lease().duration.0 / ELECTION_DELAYS_PER_LEASE));
    }

    /// Returns the term to run for: one above every term that this member knows.
    fn next_term(&self) -> Term {
        let next =
            self.voter_state.promised().max(self.term_floor).max(self.lead.term()).next_for(self.me().member);
        // A member that has neither led nor followed a lead since it started (`warm` is false) knows terms
        // only from its disk, which may be a restored backup or a new machine's. It runs for at least
        // `first_term`, which is derived from the clock.
        if self.warm { next } else { Term { number: next.number.max(self.config.first_term), ..next } }
    }

    pub(super) fn start_pre_vote(&mut self, now: BootTime, out: &mut Vec<ElectorOutput>) {
        let term = self.next_term();
        if self.voter_state.would_grant(now, term, self.voter_state.last()).is_err() {
            self.withdraw(now);
            return;
        }
        let (lease, me) = (self.lease(), self.me());
        self.role = RaftRole::PreCandidate(PreVote {
            term,
            granted_by: BTreeSet::from([me]),
            deadline: now + lease.duration,
            next_send: now,
        });
        self.tally_pre_votes(now, out);
        self.tick_pre_vote(now, out);
    }

    pub(super) fn tick_pre_vote(&mut self, now: BootTime, out: &mut Vec<ElectorOutput>) {
        let resend = self.config.lead.resend;
        let RaftRole::PreCandidate(pre_vote) = &mut self.role else { return };
        if pre_vote.deadline <= now {
            self.withdraw(now);
            return;
        }
        if pre_vote.next_send > now {
            return;
        }
        pre_vote.next_send = now + resend;
        let (term, last) = (pre_vote.term, self.voter_state.last());
        let Some(electorate) = self.electorate.clone() else { return };
        for (voter, _) in electorate.voters().filter(|(voter, _)| *voter != self.me()) {
            let incarnation = voter.incarnation;
            // A pre-vote grants no lease, so its nonce is unused.
            let ask = ElectionMessage::Ask { life: incarnation, nonce: 0, term, last, pre_vote: true };
            self.send(voter.member, ask, out);
        }
    }

    /// Becomes a follower. It runs again after an eighth of a lease plus a new random delay, at the earliest.
    pub(super) fn withdraw(&mut self, now: BootTime) {
        debug_assert!(!matches!(self.role, RaftRole::Leader(_)), "a leader steps down before it withdraws");
        self.role = RaftRole::Follower;
        let lease = self.lease().duration;
        self.not_before = now + Micros(lease.0 / 8);
        self.randomize_election_delay();
    }

    pub(super) fn handle_pre_vote_granted(
        &mut self,
        now: BootTime,
        voter: Voter,
        term: Term,
        out: &mut Vec<ElectorOutput>,
    ) {
        if let RaftRole::PreCandidate(pre_vote) = &mut self.role
            && pre_vote.term == term
        {
            pre_vote.granted_by.insert(voter);
            self.tally_pre_votes(now, out);
        }
    }

    /// Becomes a candidate if a majority has granted the pre-vote.
    fn tally_pre_votes(&mut self, now: BootTime, out: &mut Vec<ElectorOutput>) {
        let (RaftRole::PreCandidate(pre_vote), Some(electorate)) = (&self.role, &self.electorate) else {
            return;
        };
        // With `()` as the value, `quorum_value` only tests for a majority.
        if electorate.quorum_value(|voter| pre_vote.granted_by.contains(&voter).then_some(())).is_some() {
            let (term, electorate) = (pre_vote.term, electorate.clone());
            self.become_candidate(now, term, electorate, out);
        }
    }

    /// Requests the real votes, after a majority has granted the pre-vote for `term`.
    fn become_candidate(
        &mut self,
        now: BootTime,
        term: Term,
        electorate: Electorate,
        out: &mut Vec<ElectorOutput>,
    ) {
        let (lease, previous_lease_end) = (self.lease(), self.voter_state.bound_until());
        self.role = RaftRole::Follower;
        if self.voter_state.grant(now, term, self.voter_state.last(), &lease).is_err() {
            self.withdraw(now);
            return;
        }
        out.push(ElectorOutput::Journal(ElectionRecord::Promised(term)));
        self.backoff.on_term_start(now, previous_lease_end, lease.duration);
        self.incoming_snapshot = None;
        // Each candidacy has its own range of nonces, so that late answers to an earlier one match no
        // request.
        self.nonce_base = self.nonce_base.wrapping_add(1 << 20);
        let mut leadership = Leadership::candidate(now, self.me(), term, electorate, self.nonce_base, &lease);
        // If the records name a lease duration (`recorded` is not zero), a voter with the same records is
        // bound for at least that long. That duration may be shorter than this member's own setting.
        if let recorded @ 1.. = self.lead.recorded_lease().0 / VOTER_LEASES_PER_NODE_LEASE {
            leadership.initial_lease = Micros(recorded).min(lease.duration);
            leadership.candidacy_position = Some(self.voter_state.last());
        }
        self.role = RaftRole::Leader(Box::new(leadership));
        self.request_votes(now, out);
        self.become_leader_if_elected(now, out);
    }

    /// Answers a request for a pre-vote, a vote or a lease renewal.
    pub(super) fn handle_vote_request(
        &mut self,
        now: BootTime,
        request: VoteRequest,
        out: &mut Vec<ElectorOutput>,
    ) {
        let VoteRequest { nonce, term, last, pre_vote: is_pre_vote, span } = request;
        let (from, lease, incarnation) = (term.owner, self.lease(), self.incarnation);
        if is_pre_vote && self.defends_rest(now, from) {
            let promised = self.voter_state.promised();
            self.send(from, ElectionMessage::Refused { life: incarnation, promised }, out);
            return;
        }
        // A leader whose lease has expired normally waits a grace period for late answers. It yields to
        // another candidate at once.
        let own_lease_expired = matches!(&self.role, RaftRole::Leader(leadership) if leadership.elected && now >= leadership.quorum.lease_until());
        if own_lease_expired && from != self.me().member {
            self.step_down(
                now,
                "a quorum of voters did not answer, and another member runs for election",
                out,
            );
        }
        let (previously_promised, previous_lease_end) =
            (self.voter_state.promised(), self.voter_state.bound_until());
        let verdict = if !term.is_possible() {
            Err(Refusal::OldTerm(previously_promised))
        } else if is_pre_vote {
            self.voter_state.would_grant(now, term, last)
        } else {
            let binding =
                vote_lease(&self.config, &self.lead).at_most(span.map(|span| span.max(lease.duration)));
            self.voter_state.grant(now, term, last, &binding)
        };
        if verdict.is_err() {
            self.send(
                from,
                ElectionMessage::Refused { life: incarnation, promised: self.voter_state.promised() },
                out,
            );
            return;
        }
        if is_pre_vote {
            // Give the member that wins this pre-vote time to run for election.
            if matches!(&self.role, RaftRole::PreCandidate(own) if own.term < term) {
                self.withdraw(now);
            } else if matches!(self.role, RaftRole::Follower) {
                self.not_before = self.not_before.max(now + Micros(lease.duration.0 / 8));
            }
        } else if previously_promised != term {
            // A vote for a new term, not a renewal.
            out.push(ElectorOutput::Journal(ElectionRecord::Promised(term)));
            self.step_down(now, "voted for another leader", out);
            self.backoff.on_term_start(now, previous_lease_end, lease.duration);
            self.randomize_election_delay();
        }
        if !is_pre_vote {
            self.rest.on_granted(term, nonce);
        }
        // This member becomes `warm` once it follows a lead and has records of that lead's term.
        self.warm |= !is_pre_vote && self.voter_state.last().term == term;
        let answer = ElectionMessage::Granted {
            life: incarnation,
            nonce,
            term,
            pre_vote: is_pre_vote,
            last: self.voter_state.last(),
        };
        self.send(from, answer, out);
    }

    /// Handles a refusal by a voter that has promised the term `promised`.
    pub(super) fn handle_refused(
        &mut self,
        now: BootTime,
        voter: Voter,
        promised: Term,
        out: &mut Vec<ElectorOutput>,
    ) {
        // The refusal of a learner (a future voter that already receives the records) matters too: it has to
        // vote for this term before it can become a voter.
        let is_follower = matches!(&self.role, RaftRole::Leader(leadership)
            if leadership.followers.get(&voter.member).is_some_and(|follower| follower.incarnation == Some(voter.incarnation)));
        let is_voter = self.electorate().is_some_and(|electorate| electorate.contains(voter));
        if !promised.is_plausible_report() || !(is_voter || is_follower) {
            return;
        }
        self.term_floor = self.term_floor.max(promised);
        if let RaftRole::PreCandidate(pre_vote) = &self.role
            && pre_vote.term.number <= promised.number
        {
            // That term number is already taken, so start a pre-vote for the next one at once.
            self.start_pre_vote(now, out);
            return;
        }
        let RaftRole::Leader(leadership) = &self.role else { return };
        let term = leadership.quorum.term();
        // The voter's promise is no obstacle: it is this very term, or has a lower number.
        if promised == term || promised.number < term.number {
            return;
        }
        // This voter has promised another candidate a term with the same or a higher number, so it can never
        // vote for this term. This member steps down. It runs again at once if it still has its majority,
        // since a higher term wins the voter back. It also does so if the numbers are equal and its own term
        // ranks higher, so that only one of the two candidates continues. Otherwise it waits: another member
        // may be leading by now.
        let runs_again = (leadership.elected && now < leadership.quorum.lease_until()) || promised < term;
        self.step_down(now, "a voter has promised another term", out);
        if runs_again {
            self.start_pre_vote(now, out);
        } else {
            self.withdraw(now);
        }
    }

    /// Handles an electorate learned by gossip. If it is newer and excludes this member, this member stops running for
    /// election and leading.
    pub(super) fn handle_gossiped_electorate(
        &mut self,
        now: BootTime,
        term: Term,
        electorate: &Electorate,
        out: &mut Vec<ElectorOutput>,
    ) {
        let Some(own_electorate) = self.electorate() else { return };
        if !electorate.is_valid() || electorate.contains(self.me()) {
            return;
        }
        let is_newer = term > self.voter_state.promised() && electorate.version() > own_electorate.version();
        if electorate.replaces(own_electorate) && Rule::ReplacedVotersStayReplaced.is_enabled() {
            self.step_down(now, "an operator has replaced the voters", out);
            self.store_replacement(electorate.clone(), out);
        } else if is_newer && own_electorate.contains(self.me()) {
            // An ordinary change may never be committed, so it is not journalled.
            self.removed_in_version = Some(electorate.version());
            self.step_down(now, "another set of voters has taken over", out);
        }
    }

    /// Makes this member the only voter, at an operator's request.
    pub(super) fn impose(&mut self, now: BootTime, version: u64, term: Term, out: &mut Vec<ElectorOutput>) {
        self.step_down(now, "an operator has replaced the voters", out);
        let known_version =
            self.electorate.as_ref().map_or(0, Electorate::version).max(self.removed_in_version.unwrap_or(0));
        let electorate = Electorate::imposed(self.me(), version.max(known_version));
        if term.is_plausible_report() {
            self.term_floor = self.term_floor.max(term);
        }
        // The operator has declared the majority gone, so the brake must not wait for it either.
        self.lead.exclude_others_from_brake();
        self.store_replacement(electorate.clone(), out);
        out.push(ElectorOutput::Note(ElectorNote::Imposed(electorate)));
        // This journal may lack any of the last leader's decisions. So homes must confirm its assignments, as after a
        // cold start, and the leases of the copies that it lacks must end before it declines one.
        self.warm = false;
        self.not_before = now + self.lead.effective_lease().wait_out();
    }

    /// Journals an electorate that replaces this member's, so that a restart without a network does not undo that.
    fn store_replacement(&mut self, electorate: Electorate, out: &mut Vec<ElectorOutput>) {
        let records = snapshot_records(self.voter_state.last(), &electorate, self.lead.snapshot());
        out.extend(records.into_iter().map(ElectorOutput::Journal));
        self.incoming_snapshot = None;
        self.out_of_order.clear();
        self.removed_in_version = None;
        self.electorate = Some(electorate);
    }

    /// Returns `true` if this member knows that an operator has replaced `electorate`. A leader that has not heard of
    /// that yet may still send it.
    pub(super) fn is_replaced(&self, electorate: &Electorate) -> bool {
        self.electorate().is_some_and(|own| own.replaces(electorate))
    }

    /// Returns the voter for a member and an incarnation of its journal.
    pub(super) fn as_voter(member: MemberId, incarnation: codeco_protocol::ids::Incarnation) -> Voter {
        Voter { member, incarnation }
    }
}
