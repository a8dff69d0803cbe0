//! A voter's promises: it supports one lead at a time, rejects candidates with older records, and rejects
//! records of older terms. Each vote is a lease: it binds the voter to that lead until the lease is waited
//! out.
//!
//! Contract for the shell: [`VoterState::promised`] and [`VoterState::last`] must be on disk before any
//! answer that depends on them is sent. [`VoterState::bound_until`] is not persisted: a voter that restarts
//! waits out one lease instead.

pub use codeco_protocol::election::Position;
use codeco_protocol::ids::MemberId;
use codeco_protocol::token::Term;
use codeco_protocol::units::BootTime;

use crate::rules::lease::LeaseConfig;

/// The reason a voter refuses a vote or a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Refusal {
    /// It has promised a later term.
    OldTerm(Term),
    /// Its records are newer than the candidate's.
    Behind(Position),
    /// The lease granted to another lead may still be valid.
    Bound {
        /// The lead that holds the lease.
        to: MemberId,
        /// The end of the lease, on the voter's clock.
        until: BootTime,
    },
    /// The record before this one is missing.
    Gap(Position),
}

/// A voter's state: the term it voted for, the position of its last record, and the lease it has granted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct VoterState {
    promised: Term,
    last: Position,
    bound_until: BootTime,
}

impl VoterState {
    /// A voter that was just admitted and never promised anything.
    #[must_use]
    pub fn admitted() -> Self {
        Self { promised: Term::default(), last: Position::default(), bound_until: BootTime(0) }
    }

    /// Restores a voter from its journal. The time of its last vote is unknown, so it assumes that it has
    /// just voted.
    #[must_use]
    pub fn recovered(promised: Term, last: Position, now: BootTime, lease: &LeaseConfig) -> Self {
        let bound_until = if promised == Term::default() { BootTime(0) } else { now + lease.wait_out() };
        Self { promised, last, bound_until }
    }

    /// Checks whether this voter would grant a vote (Raft's pre-vote). A candidate asks before it raises its
    /// term, so that a member returning from a partition does not depose a healthy lead.
    ///
    /// # Errors
    /// The reason the vote would be refused.
    pub fn would_grant(&self, now: BootTime, term: Term, last: Position) -> Result<(), Refusal> {
        // Only one lead per term number, regardless of the term's owner (its candidate). The fencing tokens
        // given to workloads omit the owner, so two copies could otherwise get the same token.
        if term != self.promised && term.number <= self.promised.number {
            return Err(Refusal::OldTerm(self.promised));
        }
        if last < self.last {
            return Err(Refusal::Behind(self.last));
        }
        // The lead that holds the lease may start a new term at once, because its previous term has ended.
        if now < self.bound_until && term.owner != self.promised.owner {
            return Err(Refusal::Bound { to: self.promised.owner, until: self.bound_until });
        }
        Ok(())
    }

    /// Votes for a term, or renews its lease.
    ///
    /// # Errors
    /// As for [`VoterState::would_grant`]. The state is unchanged on error.
    pub fn grant(
        &mut self,
        now: BootTime,
        term: Term,
        last: Position,
        lease: &LeaseConfig,
    ) -> Result<(), Refusal> {
        self.would_grant(now, term, last)?;
        debug_assert!(
            now >= self.bound_until || term.owner == self.promised.owner,
            "a bound voter votes for no other member"
        );
        self.promised = term;
        self.bound_until = self.bound_until.max(now + lease.wait_out());
        Ok(())
    }

    /// Releases the lease if this voter granted it to itself. Call this after it has permanently stepped down
    /// from that term.
    pub fn release(&mut self, own_id: MemberId) {
        if self.promised.owner == own_id {
            self.bound_until = BootTime(0);
        }
    }

    /// Ends the lease of the promised lead, which has said that it will never act in `term` again. Returns `true` if
    /// that frees this voter. The word about any other term frees nobody: the same member may lead a later one.
    pub fn on_resigned(&mut self, now: BootTime, term: Term) -> bool {
        let is_freed = term == self.promised && now < self.bound_until;
        if is_freed {
            self.bound_until = now;
        }
        is_freed
    }

    /// Accepts the position of a record from the promised lead; sequence zero is the snapshot. A duplicate
    /// succeeds like the original.
    ///
    /// # Errors
    /// [`Refusal::OldTerm`] if the record is not of the promised term; [`Refusal::Gap`] if the previous
    /// record is missing.
    pub fn accept(&mut self, at: Position) -> Result<Position, Refusal> {
        if at.term != self.promised {
            return Err(Refusal::OldTerm(self.promised));
        }
        // Within a term: the next record, or a duplicate. A new term must begin with its snapshot.
        let has_no_gap = if self.last.term == at.term {
            at.sequence <= self.last.sequence.saturating_add(1)
        } else {
            at.sequence == 0
        };
        if !has_no_gap {
            return Err(Refusal::Gap(self.last));
        }
        self.last = self.last.max(at);
        Ok(self.last)
    }

    /// Accepts a snapshot from the promised lead, which replaces all records up to `at`. A snapshot that ends
    /// before the stored records changes nothing.
    ///
    /// # Errors
    /// [`Refusal::OldTerm`] if the snapshot is not of the promised term.
    pub fn install(&mut self, at: Position) -> Result<Position, Refusal> {
        if at.term != self.promised {
            return Err(Refusal::OldTerm(self.promised));
        }
        self.last = self.last.max(at);
        Ok(self.last)
    }

    /// The latest term voted for.
    #[must_use]
    pub fn promised(&self) -> Term {
        self.promised
    }

    /// The position of the last stored record.
    #[must_use]
    pub fn last(&self) -> Position {
        self.last
    }

    /// The time until which this voter votes only for the owner of the promised term.
    #[must_use]
    pub fn bound_until(&self) -> BootTime {
        self.bound_until
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::units::Micros;

    use super::*;

    /// Waiting out this lease takes 110: its duration, 1 % of drift and the margin.
    const LEASE: LeaseConfig = LeaseConfig { duration: Micros(100), drift_ppm: 10_000, margin: Micros(9) };

    fn term(number: u64, owner: u128) -> Term {
        Term { number, owner: MemberId(owner) }
    }

    #[test]
    fn bound_voter_refuses_other_candidates_until_the_lease_is_waited_out() {
        let mut voter = VoterState::admitted();
        voter.grant(BootTime(1_000), term(1, 1), Position::default(), &LEASE).unwrap();
        let other = term(2, 2);
        let refusal = Refusal::Bound { to: MemberId(1), until: BootTime(1_110) };
        assert_eq!(voter.would_grant(BootTime(1_109), other, Position::default()), Err(refusal));
        assert_eq!(voter.promised(), term(1, 1), "a pre-vote changes nothing");
        assert_eq!(voter.grant(BootTime(1_110), other, Position::default(), &LEASE), Ok(()));
        let renewal = voter.grant(BootTime(1_111), term(1, 1), Position::default(), &LEASE);
        assert_eq!(renewal, Err(Refusal::OldTerm(other)));
    }

    #[test]
    fn voter_supports_one_lead_per_term_number() {
        let mut voter = VoterState::admitted();
        voter.grant(BootTime(0), term(3, 1), Position::default(), &LEASE).unwrap();
        let (lease_end, last) = (voter.bound_until(), Position::default());
        assert_eq!(voter.would_grant(lease_end, term(3, 2), last), Err(Refusal::OldTerm(term(3, 1))));
        assert_eq!(voter.would_grant(lease_end, term(4, 2), last), Ok(()));
    }

    #[test]
    fn recovered_voter_waits_out_a_lease_except_for_its_own_lead() {
        let mut voter = VoterState::recovered(term(1, 1), Position::default(), BootTime(0), &LEASE);
        assert!(voter.would_grant(BootTime(109), term(2, 2), Position::default()).is_err());
        assert_eq!(voter.grant(BootTime(1), term(2, 1), Position::default(), &LEASE), Ok(()));
        let empty = VoterState::recovered(Term::default(), Position::default(), BootTime(0), &LEASE);
        assert_eq!(empty.bound_until(), BootTime(0), "what promised nothing has nothing to sit out");
    }

    #[test]
    fn voter_accepts_only_the_promised_terms_records_in_order() {
        let mut voter = VoterState::admitted();
        // The position `sequence` in the term `number` of member 1.
        let at = |number, sequence| Position { term: term(number, 1), sequence };
        assert_eq!(voter.accept(at(1, 0)), Err(Refusal::OldTerm(Term::default())), "not voted for");
        voter.grant(BootTime(1), term(1, 1), Position::default(), &LEASE).unwrap();
        assert_eq!(voter.accept(at(1, 1)), Err(Refusal::Gap(Position::default())), "no snapshot yet");
        assert_eq!(voter.accept(at(1, 0)), Ok(at(1, 0)));
        assert_eq!(voter.accept(at(1, 2)), Err(Refusal::Gap(at(1, 0))));
        assert_eq!(voter.accept(at(1, 1)), Ok(at(1, 1)));
        assert_eq!(voter.accept(at(1, 0)), Ok(at(1, 1)), "a repeated one takes nothing back");
        let behind = voter.would_grant(BootTime(1), term(2, 1), at(1, 0));
        assert_eq!(behind, Err(Refusal::Behind(at(1, 1))));
    }

    #[test]
    fn vote_is_released_early_only_by_its_own_leader_for_its_own_term() {
        let (mut bound, now) = (VoterState::admitted(), BootTime(10));
        bound.grant(now, term(2, 1), Position::default(), &LEASE).unwrap();
        let is_free = |voter: VoterState| voter.would_grant(now, term(3, 2), Position::default()).is_ok();
        for (number, member, frees) in [(2, 1, true), (1, 2, false)] {
            let (mut stepped_down, mut told) = (bound, bound);
            stepped_down.release(MemberId(member));
            assert_eq!(told.on_resigned(now, term(number, 1)), frees);
            assert_eq!((is_free(stepped_down), is_free(told)), (frees, frees));
            assert!(!told.on_resigned(now, term(number, 1)), "a repeated message changes nothing");
        }
    }
}
