//! The electorate: a versioned set of voters that changes by one voter at a time.
//!
//! Any majority before such a change overlaps any majority after it, so disjoint majorities cannot elect two
//! leads (Ongaro, «Consensus: Bridging Theory and Practice», 2014, §4.1).
//!
//! An operator's replacement has no such overlap, and the former voters may return and go on electing and changing
//! their set. So a replacement skips to the next million of versions, which outranks every term and change before it.

use std::collections::BTreeMap;

use bincode::{Decode, Encode};
use codeco_protocol::ids::{Incarnation, MemberId};
use codeco_protocol::token::Term;

/// Maximum number of voters in a cluster.
pub const VOTERS_MAX: usize = 5;
/// The versions from one replacement to the next. Members of 0.3.0 store and pass on a version unchanged, which they
/// would not do with a new field.
const VERSIONS_PER_REPLACEMENT: u64 = 1_000_000;

/// The order of a cluster's leaders. Members follow the highest that they know.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeaderRank {
    replacements: u64,
    /// The leader's term, whose owner it is.
    pub term: Term,
}

impl LeaderRank {
    /// Returns the rank of the leader that the electorate of `version` has elected for `term`.
    #[must_use]
    pub fn new(version: u64, term: Term) -> Self {
        Self { replacements: version / VERSIONS_PER_REPLACEMENT, term }
    }
}

/// A voter: a member with one incarnation of its journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct Voter {
    /// The member.
    pub member: MemberId,
    /// The incarnation with which it was admitted.
    pub incarnation: Incarnation,
}

/// The role of a voter in the electorate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Encode, Decode)]
pub enum VoterRole {
    /// Votes, keeps records, may lead.
    Member,
    /// Votes and keeps records, never leads.
    Witness,
}

/// The reason a change of the electorate is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
pub enum ElectorateError {
    /// The member is already a voter, perhaps with an earlier incarnation, which must be removed first.
    #[error("member {} is already a voter; remove its earlier incarnation first", .0.0)]
    AlreadyVotes(MemberId),
    /// The voter is not in the electorate.
    #[error("member {} is not a voter with that incarnation", .0.member.0)]
    NoVoter(Voter),
    /// The electorate already has the maximum number of voters.
    #[error("the cluster has {VOTERS_MAX} voters already; remove one first")]
    Full,
    /// No remaining voter could lead.
    #[error("the cluster would have no voter that may become leader; add another first")]
    NoEligibleLead,
}

/// The versioned set of a cluster's voters.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Electorate {
    version: u64,
    voters: BTreeMap<Voter, VoterRole>,
}

impl Electorate {
    /// The first version: one voter.
    #[must_use]
    pub fn of_one(voter: Voter) -> Self {
        Self { version: 1, voters: BTreeMap::from([(voter, VoterRole::Member)]) }
    }

    /// Creates an electorate of one voter that replaces the one with the version `above`. An operator imposes it when
    /// a majority is lost.
    #[must_use]
    pub fn imposed(voter: Voter, above: u64) -> Self {
        let version = (above / VERSIONS_PER_REPLACEMENT + 1).saturating_mul(VERSIONS_PER_REPLACEMENT);
        Self { version, ..Self::of_one(voter) }
    }

    /// Returns `true` if an operator's replacement lies between `other` and this electorate.
    #[must_use]
    pub fn replaces(&self, other: &Self) -> bool {
        self.version / VERSIONS_PER_REPLACEMENT > other.version / VERSIONS_PER_REPLACEMENT
    }

    /// Creates an electorate from received data, without validation: see [`Electorate::is_valid`].
    #[must_use]
    pub fn from_unchecked(version: u64, voters: impl IntoIterator<Item = (Voter, VoterRole)>) -> Self {
        Self { version, voters: voters.into_iter().collect() }
    }

    /// Returns `true` if valid changes could have produced this electorate. One read from disk or the network
    /// may be invalid.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let mut members: Vec<MemberId> = self.voters.keys().map(|voter| voter.member).collect();
        // The keys are sorted by member, so two incarnations of one member are adjacent.
        members.dedup();
        members.len() == self.voters.len()
            && self.voters.len() <= VOTERS_MAX
            && self.voters.values().any(|role| *role == VoterRole::Member)
    }

    /// The number of voters.
    #[must_use]
    pub fn size(&self) -> usize {
        self.voters.len()
    }

    /// Returns the next version, with `voter` added.
    ///
    /// # Errors
    /// [`ElectorateError::AlreadyVotes`], [`ElectorateError::Full`].
    pub fn with(&self, voter: Voter, role: VoterRole) -> Result<Self, ElectorateError> {
        if self.voters.keys().any(|known| known.member == voter.member) {
            return Err(ElectorateError::AlreadyVotes(voter.member));
        }
        if self.voters.len() >= VOTERS_MAX {
            return Err(ElectorateError::Full);
        }
        let mut next = self.next();
        next.voters.insert(voter, role);
        Ok(next)
    }

    /// Returns the next version, with `voter` removed.
    ///
    /// # Errors
    /// [`ElectorateError::NoVoter`], [`ElectorateError::NoEligibleLead`].
    pub fn without(&self, voter: Voter) -> Result<Self, ElectorateError> {
        let mut next = self.next();
        if next.voters.remove(&voter).is_none() {
            return Err(ElectorateError::NoVoter(voter));
        }
        if !next.voters.values().any(|role| *role == VoterRole::Member) {
            return Err(ElectorateError::NoEligibleLead);
        }
        Ok(next)
    }

    /// Returns the same voters under the next version.
    fn next(&self) -> Self {
        Self { version: self.version.saturating_add(1), voters: self.voters.clone() }
    }

    /// The version, which increases with every change.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.version
    }

    /// The voters, in the order of their ids.
    pub fn voters(&self) -> impl Iterator<Item = (Voter, VoterRole)> {
        self.voters.iter().map(|(voter, role)| (*voter, *role))
    }

    /// Returns `true` if this incarnation of the member is a voter.
    #[must_use]
    pub fn contains(&self, voter: Voter) -> bool {
        self.voters.contains_key(&voter)
    }

    /// Returns `true` if `voter` may become the lead.
    #[must_use]
    pub fn may_lead(&self, voter: Voter) -> bool {
        self.voters.get(&voter) == Some(&VoterRole::Member)
    }

    /// The number of voters in a majority. With two voters, both are needed.
    #[must_use]
    pub fn majority(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    /// Returns the highest value that a majority has reached, or `None` if too few voters have a value. For
    /// three voters with the values 9, 7 and 2, that is 7.
    pub fn quorum_value<T: Ord>(&self, value: impl Fn(Voter) -> Option<T>) -> Option<T> {
        let mut values: Vec<T> = self.voters.keys().filter_map(|voter| value(*voter)).collect();
        values.sort_unstable_by(|a, b| b.cmp(a));
        values.into_iter().nth(self.majority() - 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voter(n: u32) -> Voter {
        Voter { member: MemberId(u128::from(n)), incarnation: Incarnation(1) }
    }

    /// Returns the electorate whose voters are the set bits of `mask`.
    fn from_mask(mask: u32) -> Electorate {
        let voters = (0..6).filter(|n| mask & (1 << n) != 0).map(|n| (voter(n), VoterRole::Member)).collect();
        Electorate { version: 1, voters }
    }

    /// Returns `true` if some majority of `a` shares no voter with some majority of `b`.
    fn can_be_disjoint(a: &Electorate, b: &Electorate) -> bool {
        let wins = |electorate: &Electorate, votes: u32| {
            electorate.quorum_value(|v| (votes & (1 << v.member.0) != 0).then_some(())).is_some()
        };
        // Try every split of the six members into two sets: `votes` has one bit per member, and `63 & !votes`
        // is the rest.
        (0..64).any(|votes| wins(a, votes) && wins(b, 63 & !votes))
    }

    /// Returns all electorates that are one addition or removal away.
    fn changes(electorate: &Electorate) -> Vec<Electorate> {
        let added = (0..6).filter_map(|n| electorate.with(voter(n), VoterRole::Member).ok());
        let removed = (0..6).filter_map(|n| electorate.without(voter(n)).ok());
        added.chain(removed).collect()
    }

    #[test]
    fn single_change_never_allows_disjoint_majorities() {
        let mut pairs = 0;
        // Every set of one to five voters out of six members.
        for mask in (1u32..64).filter(|mask| mask.count_ones() <= 5) {
            let before = from_mask(mask);
            for after in changes(&before) {
                pairs += 1;
                assert!(!can_be_disjoint(&before, &after), "{before:?} {after:?}");
                assert_eq!(after.version(), 2);
            }
        }
        assert!(pairs > 300, "{pairs}");
    }

    #[test]
    fn two_changes_at_once_can_allow_disjoint_majorities() {
        // Every non-empty set of voters out of five members.
        let found = (1u32..32).any(|mask| {
            let before = from_mask(mask);
            changes(&before).iter().flat_map(changes).any(|after| can_be_disjoint(&before, &after))
        });
        assert!(found, "the check above finds what it looks for");
    }

    #[test]
    fn witness_counts_for_the_majority_but_cannot_lead() {
        let two = Electorate::of_one(voter(0)).with(voter(1), VoterRole::Member).unwrap();
        assert_eq!(two.majority(), 2);
        let three = two.with(voter(2), VoterRole::Witness).unwrap();
        assert_eq!(three.majority(), 2);
        assert!(!three.may_lead(voter(2)) && three.contains(voter(2)));
        let witness_alone = three.without(voter(0)).unwrap().without(voter(1));
        assert_eq!(witness_alone, Err(ElectorateError::NoEligibleLead));
    }

    #[test]
    fn new_incarnation_is_admitted_only_after_the_old_one_is_removed() {
        let old = Electorate::of_one(voter(0)).with(voter(1), VoterRole::Member).unwrap();
        let new_incarnation = Voter { incarnation: Incarnation(2), ..voter(1) };
        assert!(!old.contains(new_incarnation));
        assert_eq!(
            old.with(new_incarnation, VoterRole::Member),
            Err(ElectorateError::AlreadyVotes(new_incarnation.member))
        );
        assert!(
            old.without(voter(1))
                .unwrap()
                .with(new_incarnation, VoterRole::Member)
                .unwrap()
                .contains(new_incarnation)
        );
    }
}
