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
use super::record::{ElectionRecord, snapshot_records};
use super::reign::Reign;
use super::{Elector, ElectorNote, ElectorOutput, Standing, VOTES_PER_LEASE, binding};

/// The random election delay is at most a voter's lease divided by this, before back-off.
const PAUSES_PER_LEASE: u64 = 4;

/// A request for a vote or a pre-vote.
#[derive(Clone, Copy)]
pub(super) struct Ask {
    pub(super) nonce: u64,
    pub(super) term: Term,
    pub(super) last: Position,
    pub(super) canvass: bool,
}

/// The state of a pre-vote for one term.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Canvass {
    term: Term,
    willing: BTreeSet<Voter>,
    pub(super) give_up: BootTime,
    pub(super) next_send: BootTime,
}

impl Elector {
    /// Returns the time at which this member starts a pre-vote, or `None` if it may not lead.
    pub(super) fn due(&self) -> Option<BootTime> {
        let electorate = self.electorate.as_ref()?;
        if self.left_out_by.is_some_and(|version| version > electorate.version())
            || !electorate.may_lead(self.me())
        {
            return None;
        }
        let own = self.ballot.promised().owner == self.me().member;
        let free = if own { self.not_before } else { self.not_before.max(self.ballot.bound_until()) };
        Some(if electorate.majority() == 1 { free } else { free + self.whole_pause() })
    }

    /// Returns the election delay including back-off. It separates candidates that become free to run at the
    /// same time.
    fn whole_pause(&self) -> Micros {
        let lease = self.lease().duration;
        let factor = self.unrest.factor(self.ballot.bound_until(), lease);
        let least = (lease.0 / PAUSES_PER_LEASE).saturating_mul(factor - 1);
        Micros(least.saturating_add(self.pause.0.saturating_mul(factor)))
    }

    /// Picks a new random election delay.
    fn draw_pause(&mut self) {
        self.pause = self.draw(Micros(self.lease().duration.0 / PAUSES_PER_LEASE));
    }

    fn next_term(&self) -> Term {
        let next = self.ballot.promised().max(self.floor).max(self.lead.term()).next_for(self.me().member);
        // A member that has seen no lead since it started knows terms only from its disk, which may be a
        // restored snapshot or a new machine's.
        if self.warm { next } else { Term { number: next.number.max(self.config.first_term), ..next } }
    }

    pub(super) fn begin_canvass(&mut self, now: BootTime, out: &mut Vec<ElectorOutput>) {
        let term = self.next_term();
        if self.ballot.would_grant(now, term, self.ballot.last()).is_err() {
            self.give_way(now);
            return;
        }
        let (lease, me) = (self.lease(), self.me());
        self.standing = Standing::Canvassing(Canvass {
            term,
            willing: BTreeSet::from([me]),
            give_up: now + lease.duration,
            next_send: now,
        });
        self.count_the_willing(now, out);
        self.go_on_canvassing(now, out);
    }

    pub(super) fn go_on_canvassing(&mut self, now: BootTime, out: &mut Vec<ElectorOutput>) {
        let resend = self.config.lead.resend;
        let Standing::Canvassing(canvass) = &mut self.standing else { return };
        if canvass.give_up <= now {
            self.give_way(now);
            return;
        }
        if canvass.next_send > now {
            return;
        }
        canvass.next_send = now + resend;
        let (term, last) = (canvass.term, self.ballot.last());
        let Some(electorate) = self.electorate.clone() else { return };
        for (voter, _) in electorate.voters().filter(|(voter, _)| *voter != self.me()) {
            let life = voter.incarnation;
            let ask = ElectionMessage::Ask { life, nonce: 0, term, last, canvass: true };
            self.send(voter.member, ask, out);
        }
    }

    /// Becomes a follower and waits a random time before running again.
    pub(super) fn give_way(&mut self, now: BootTime) {
        self.standing = Standing::Idle;
        let lease = self.lease().duration;
        self.not_before = now + Micros(lease.0 / 8);
        self.draw_pause();
    }

    pub(super) fn handle_willing(
        &mut self,
        now: BootTime,
        voter: Voter,
        term: Term,
        out: &mut Vec<ElectorOutput>,
    ) {
        if let Standing::Canvassing(canvass) = &mut self.standing
            && canvass.term == term
        {
            canvass.willing.insert(voter);
            self.count_the_willing(now, out);
        }
    }

    fn count_the_willing(&mut self, now: BootTime, out: &mut Vec<ElectorOutput>) {
        let (Standing::Canvassing(canvass), Some(electorate)) = (&self.standing, &self.electorate) else {
            return;
        };
        if electorate.reached(|voter| canvass.willing.contains(&voter).then_some(())).is_some() {
            let (term, electorate) = (canvass.term, electorate.clone());
            self.stand(now, term, electorate, out);
        }
    }

    /// Requests the real votes, after a majority has granted the pre-vote for `term`.
    fn stand(&mut self, now: BootTime, term: Term, electorate: Electorate, out: &mut Vec<ElectorOutput>) {
        let (lease, served) = (self.lease(), self.ballot.bound_until());
        self.standing = Standing::Idle;
        if self.ballot.grant(now, term, self.ballot.last(), &lease).is_err() {
            self.give_way(now);
            return;
        }
        out.push(ElectorOutput::Journal(ElectionRecord::Promised(term)));
        self.unrest.term_begins(now, served, lease.duration);
        self.incoming = None;
        self.nonces = self.nonces.wrapping_add(1 << 20);
        let mut reign = Reign::candidate(now, self.me(), term, electorate, self.nonces, &lease);
        if let recorded @ 1.. = self.lead.recorded_lease().0 / VOTES_PER_LEASE {
            reign.first_lease = Micros(recorded).min(lease.duration);
            reign.stood_with = Some(self.ballot.last());
        }
        self.standing = Standing::Reigning(Box::new(reign));
        self.ask_all(now, out);
        self.open_if_won(now, out);
    }

    pub(super) fn handle_ask(&mut self, now: BootTime, ask: Ask, out: &mut Vec<ElectorOutput>) {
        let Ask { nonce, term, last, canvass } = ask;
        let (from, lease, life) = (term.owner, self.lease(), self.life);
        let lapsed = matches!(&self.standing, Standing::Reigning(reign) if reign.open && now >= reign.office.lease_until());
        if lapsed && from != self.me().member {
            self.resign(now, "a majority of the voters did not answer, and another member stands", out);
        }
        let (before, served) = (self.ballot.promised(), self.ballot.bound_until());
        let verdict = if !term.is_possible() {
            Err(Refusal::OldTerm(before))
        } else if canvass {
            self.ballot.would_grant(now, term, last)
        } else {
            self.ballot.grant(now, term, last, &binding(&self.config, &self.lead))
        };
        if verdict.is_err() {
            self.send(from, ElectionMessage::Refused { life, promised: self.ballot.promised() }, out);
            return;
        }
        if canvass {
            // Give the member that wins this pre-vote time to run for election.
            if matches!(&self.standing, Standing::Canvassing(own) if own.term < term) {
                self.give_way(now);
            } else if matches!(self.standing, Standing::Idle) {
                self.not_before = self.not_before.max(now + Micros(lease.duration.0 / 8));
            }
        } else if before != term {
            out.push(ElectorOutput::Journal(ElectionRecord::Promised(term)));
            self.resign(now, "voted for another lead", out);
            self.unrest.term_begins(now, served, lease.duration);
            self.draw_pause();
        }
        self.warm |= !canvass && self.ballot.last().term == term;
        let answer = ElectionMessage::Granted { life, nonce, term, canvass, last: self.ballot.last() };
        self.send(from, answer, out);
    }

    pub(super) fn handle_refused(
        &mut self,
        now: BootTime,
        voter: Voter,
        promised: Term,
        out: &mut Vec<ElectorOutput>,
    ) {
        // A learner's refusal matters too: it has to vote for this term before it can become a voter.
        let prepared = matches!(&self.standing, Standing::Reigning(reign)
            if reign.followers.get(&voter.member).is_some_and(|of| of.life == Some(voter.incarnation)));
        let votes = self.electorate().is_some_and(|known| known.contains(voter));
        if !promised.is_believed() || !(votes || prepared) {
            return;
        }
        self.floor = self.floor.max(promised);
        if let Standing::Canvassing(canvass) = &self.standing
            && canvass.term.number <= promised.number
        {
            // That term number is already taken, so start a pre-vote for the next one at once.
            self.begin_canvass(now, out);
            return;
        }
        let Standing::Reigning(reign) = &self.standing else { return };
        let term = reign.office.term();
        if promised == term || promised.number < term.number {
            return;
        }
        // This voter has promised a later term, or the same number, to another candidate, so it can never
        // vote for this term. If this lead still has its majority, a higher term wins the voter back. If not,
        // another member may be leading by now. Of two candidates with the same number, only one continues.
        let goes_on = (reign.open && now < reign.office.lease_until()) || promised < term;
        self.resign(now, "a voter has promised another term", out);
        if goes_on {
            self.begin_canvass(now, out);
        } else {
            self.give_way(now);
        }
    }

    /// Handles an electorate learned by gossip. If it belongs to a later term and excludes this member, this
    /// member stops running for election and leading.
    pub(super) fn handle_heard(
        &mut self,
        now: BootTime,
        term: Term,
        electorate: &Electorate,
        out: &mut Vec<ElectorOutput>,
    ) {
        let Some(own) = self.electorate() else { return };
        let later = term > self.ballot.promised() && electorate.version() > own.version();
        if later && electorate.is_sound() && !electorate.contains(self.me()) && own.contains(self.me()) {
            self.left_out_by = Some(electorate.version());
            self.resign(now, "another electorate has taken over", out);
        }
    }

    /// Makes this member the only voter, at an operator's request.
    pub(super) fn impose(&mut self, now: BootTime, version: u64, term: Term, out: &mut Vec<ElectorOutput>) {
        self.resign(now, "an operator has replaced the electorate", out);
        let known =
            self.electorate.as_ref().map_or(0, Electorate::version).max(self.left_out_by.unwrap_or(0));
        let electorate = Electorate::imposed(self.me(), version.max(known));
        if term.is_believed() {
            self.floor = self.floor.max(term);
        }
        self.left_out_by = None;
        // The operator has declared the majority gone, so the brake must not wait for it either.
        self.lead.count_only_itself();
        let records = snapshot_records(self.ballot.last(), &electorate, self.lead.snapshot());
        out.extend(records.into_iter().map(ElectorOutput::Journal));
        out.push(ElectorOutput::Note(ElectorNote::Imposed(electorate.clone())));
        self.electorate = Some(electorate);
        self.not_before = now;
    }

    /// Returns the voter for a member and an incarnation of its journal.
    pub(super) fn as_voter(member: MemberId, life: codeco_protocol::ids::Incarnation) -> Voter {
        Voter { member, incarnation: life }
    }
}
