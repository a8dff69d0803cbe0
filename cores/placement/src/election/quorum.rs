//! Quorum tracking: derives the lease and the commit position of a candidate or lead from the voters'
//! answers. Each vote is a lease: for its duration, the voter supports no other lead. A term's records begin
//! with a snapshot, at sequence number zero.

use std::collections::BTreeMap;

use codeco_protocol::token::Term;
use codeco_protocol::units::{BootTime, Micros};

use super::electorate::{Electorate, ElectorateError, Voter};
use super::voter::Position;
use crate::rules::lease::NodeLease;

/// The reason the electorate cannot be changed now.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
pub enum ChangeError {
    /// A majority has not yet stored this term's snapshot or the previous change.
    #[error("a quorum of voters has not yet stored the previous change; try again")]
    Uncommitted,
    /// The change itself is invalid.
    #[error(transparent)]
    Electorate(#[from] ElectorateError),
}

/// The voters' leases and stored positions for one term or candidacy. It is not persisted: a restarted
/// process uses a new term.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct QuorumTracker {
    term: Term,
    electorate: Electorate,
    // The lease that each voter has granted. `NodeLease` is reused, since the rules are the same as for a
    // node.
    leases: BTreeMap<Voter, NodeLease>,
    // The highest sequence number that each voter has stored.
    stored: BTreeMap<Voter, u64>,
    /// Sequence number of the last record; zero is the snapshot.
    last: u64,
    /// Sequence number of this term's last membership change; zero if the electorate is still that of the
    /// snapshot.
    changed_at: u64,
    /// The voter added by this term's last membership change.
    last_added: Option<Voter>,
    first_nonce: u64,
}

impl QuorumTracker {
    /// Creates the tracker for a candidate. `first_nonce` must differ between lives of the process and
    /// between terms.
    #[must_use]
    pub fn new(term: Term, electorate: Electorate, first_nonce: u64) -> Self {
        Self {
            term,
            electorate,
            leases: BTreeMap::new(),
            stored: BTreeMap::new(),
            last: 0,
            changed_at: 0,
            last_added: None,
            first_nonce,
        }
    }

    /// Records a request sent to `voter` now. Returns the nonce that its answer must carry.
    pub fn start_request(&mut self, now: BootTime, voter: Voter) -> u64 {
        self.leases.entry(voter).or_insert_with(|| NodeLease::new(self.first_nonce)).start_request(now)
    }

    /// Handles a vote or lease renewal. Returns `false` if it matches no request.
    pub fn on_granted(&mut self, voter: Voter, nonce: u64, duration: Micros) -> bool {
        self.leases.get_mut(&voter).is_some_and(|lease| lease.on_granted(nonce, duration))
    }

    /// Records the position that a voter reports as stored. Positions of other terms are ignored.
    pub fn on_stored(&mut self, voter: Voter, at: Position) {
        if at.term == self.term && at.sequence <= self.last {
            let stored = self.stored.entry(voter).or_insert(at.sequence);
            *stored = (*stored).max(at.sequence);
        }
    }

    /// Returns the end of the lease granted by a majority of the current electorate, counted from when the
    /// requests were sent.
    #[must_use]
    pub fn lease_until(&self) -> BootTime {
        self.electorate
            .quorum_value(|voter| self.leases.get(&voter).map(NodeLease::until))
            .unwrap_or(BootTime(0))
    }

    /// Returns the highest sequence number stored by a majority, or `None` until a majority has the snapshot.
    #[must_use]
    pub fn committed(&self) -> Option<u64> {
        self.electorate.quorum_value(|voter| self.stored.get(&voter).copied())
    }

    /// Returns `true` if committed records may take effect now. Call this after receiving the answer that is
    /// acted on.
    #[must_use]
    pub fn may_act(&self, now: BootTime) -> bool {
        now < self.lease_until() && self.committed().is_some()
    }

    /// Assigns the position of the next record.
    pub fn append(&mut self) -> Position {
        self.last = self.last.saturating_add(1);
        Position { term: self.term, sequence: self.last }
    }

    /// Applies a membership change, which takes effect immediately. Returns the position for its record.
    ///
    /// # Errors
    /// [`ChangeError::Uncommitted`] until a majority has stored the previous change;
    /// [`ChangeError::Electorate`] if the change is invalid.
    pub fn change(
        &mut self,
        change: impl FnOnce(&Electorate) -> Result<Electorate, ElectorateError>,
    ) -> Result<Position, ChangeError> {
        if self.committed().is_none_or(|committed| committed < self.changed_at) {
            return Err(ChangeError::Uncommitted);
        }
        let next = change(&self.electorate)?;
        Ok(self.apply_change(next))
    }

    /// Removes the voter added by this term's last membership change, if it added one.
    ///
    /// Unlike in `change`, the previous change need not be committed. The electorate before the addition was
    /// committed, so every candidate uses either that one or the enlarged one, and their majorities overlap.
    pub fn revert_addition(&mut self) -> Option<(Voter, Position)> {
        let newcomer = self.last_added?;
        let before = self.electorate.without(newcomer).ok()?;
        Some((newcomer, self.apply_change(before)))
    }

    fn apply_change(&mut self, next: Electorate) -> Position {
        debug_assert_eq!(
            next.size().abs_diff(self.electorate.size()),
            1,
            "an electorate changes by one voter"
        );
        self.last_added =
            next.voters().map(|(voter, _)| voter).find(|voter| !self.electorate.contains(*voter));
        self.electorate = next;
        let at = self.append();
        self.changed_at = at.sequence;
        at
    }

    /// The position of the last record.
    #[must_use]
    pub fn last(&self) -> Position {
        Position { term: self.term, sequence: self.last }
    }

    /// Returns the end of the lease granted by one voter or learner (a future voter).
    #[must_use]
    pub fn granted_until(&self, voter: Voter) -> BootTime {
        self.leases.get(&voter).map_or(BootTime(0), NodeLease::until)
    }

    /// Returns the sequence number up to which one voter or learner has stored this term's records.
    #[must_use]
    pub fn stored_by(&self, voter: Voter) -> Option<u64> {
        self.stored.get(&voter).copied()
    }

    /// Drops the state kept for `voter`, unless it is in the electorate.
    pub fn forget(&mut self, voter: Voter) {
        if !self.electorate.contains(voter) {
            self.leases.remove(&voter);
            self.stored.remove(&voter);
        }
    }

    /// The term.
    #[must_use]
    pub fn term(&self) -> Term {
        self.term
    }

    /// The current electorate.
    #[must_use]
    pub fn electorate(&self) -> &Electorate {
        &self.electorate
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::{Incarnation, MemberId};

    use super::super::electorate::VoterRole;
    use super::*;

    fn voter(n: u128) -> Voter {
        Voter { member: MemberId(n), incarnation: Incarnation(1) }
    }

    /// Returns a tracker for the voters 1 to `voters`, with 7 as its first nonce.
    fn quorum(voters: u128) -> QuorumTracker {
        let first = Electorate::of_one(voter(1));
        let electorate = (2..=voters).fold(first, |e, n| e.with(voter(n), VoterRole::Member).unwrap());
        QuorumTracker::new(Term { number: 1, owner: MemberId(1) }, electorate, 7)
    }

    fn store(tracker: &mut QuorumTracker, voter: Voter, sequence: u64) {
        tracker.on_stored(voter, Position { term: tracker.term(), sequence });
    }

    #[test]
    fn quorum_lease_counts_from_when_a_majority_was_asked() {
        let mut tracker = quorum(3);
        let first = tracker.start_request(BootTime(10), voter(1));
        let second = tracker.start_request(BootTime(4), voter(2));
        tracker.on_granted(voter(1), first, Micros(100));
        assert_eq!(tracker.lease_until(), BootTime(0), "one of three is none");
        assert!(tracker.on_granted(voter(2), second, Micros(100)));
        // The two leases end at 110 and 104; a majority needs both, so the earlier end counts.
        assert_eq!(tracker.lease_until(), BootTime(104), "what the later of two has");
        assert!(!tracker.on_granted(voter(3), 7, Micros(100)), "never asked");
        assert!(!tracker.may_act(BootTime(50)), "its snapshot is on no majority");
        store(&mut tracker, voter(1), 0);
        store(&mut tracker, voter(3), 0);
        assert!(tracker.may_act(BootTime(103)) && !tracker.may_act(BootTime(104)));
    }

    #[test]
    fn electorate_changes_only_after_the_previous_change_is_committed() {
        let mut tracker = quorum(1);
        let add = |n| move |e: &Electorate| e.with(voter(n), VoterRole::Member);
        assert_eq!(tracker.change(add(2)), Err(ChangeError::Uncommitted), "the snapshot is not stored");
        store(&mut tracker, voter(1), 0);
        let at = tracker.change(add(2)).unwrap();
        store(&mut tracker, voter(1), at.sequence);
        assert_eq!(tracker.change(add(3)), Err(ChangeError::Uncommitted), "the new voter counts at once");
        store(&mut tracker, voter(2), at.sequence);
        assert!(tracker.change(add(3)).is_ok());
        assert_eq!(tracker.electorate().version(), 3);
    }

    #[test]
    fn only_the_last_addition_of_this_term_can_be_reverted() {
        let mut tracker = quorum(3);
        store(&mut tracker, voter(1), 0);
        store(&mut tracker, voter(2), 0);
        assert_eq!(tracker.revert_addition(), None, "an earlier term has added these");
        let add = |e: &Electorate| e.with(voter(4), VoterRole::Member);
        tracker.change(add).unwrap();
        let (newcomer, at) = tracker.revert_addition().unwrap();
        // The addition was record 1 and its reversal is record 2, which leaves three voters.
        assert_eq!((newcomer, at.sequence, tracker.electorate().size()), (voter(4), 2, 3));
        assert_eq!(tracker.revert_addition(), None, "once");
        store(&mut tracker, voter(1), 2);
        store(&mut tracker, voter(2), 1);
        assert_eq!(tracker.change(add), Err(ChangeError::Uncommitted), "voter 2 still goes by four");
        store(&mut tracker, voter(2), 2);
        tracker.change(|e| e.without(voter(3))).unwrap();
        assert_eq!(tracker.revert_addition(), None, "a removal cannot be reverted");
    }

    #[test]
    fn quorum_ignores_unwritten_positions_and_other_terms() {
        let mut tracker = quorum(1);
        store(&mut tracker, voter(1), 1);
        tracker.on_stored(voter(1), Position { term: Term { number: 2, owner: MemberId(1) }, sequence: 0 });
        assert_eq!(tracker.committed(), None);
    }
}
