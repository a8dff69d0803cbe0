//! Membership changes: the lead keeps the number of voters suited to the cluster's size, and replaces lost
//! voters and those on nodes that leave (`seats.rs`).
//!
//! Two voters tolerate no more failures than one, so there are one, three or, in a large cluster, five. A
//! future voter starts as a learner: it receives all records and grants its lease, so that it is useful as
//! soon as it counts. Then the electorate changes by this one voter. If the change costs the lead its
//! majority, it is reverted.
//!
//! An unreachable voter is removed after its replacement was added, if there is a free seat. A voter that
//! lost its journal is removed first. In the opposite order, one more failure would cost the quorum. A leader
//! never removes itself, so a sole voter adds its successor, which then removes it.

use std::collections::BTreeSet;

use codeco_protocol::election::{ElectionMessage, Position};
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::BootTime;

use super::super::electorate::{Electorate, VOTERS_MAX, Voter, VoterRole};
use super::record::Entry;
use super::replication::FollowerProgress;
use super::seats::{Seat, Seats, Step};
use super::{Elector, ElectorNote, ElectorOutput, RaftRole};
use crate::lead::Standing;

/// Minimum number of nodes for three voters.
const THREE_VOTERS_MIN_NODES: usize = 3;
/// Minimum number of nodes for five voters.
const FIVE_VOTERS_MIN_NODES: usize = 9;

/// Returns the target number of voters for a cluster of `nodes` nodes.
fn target_voters(nodes: usize) -> usize {
    match nodes {
        0..THREE_VOTERS_MIN_NODES => 1,
        THREE_VOTERS_MIN_NODES..FIVE_VOTERS_MIN_NODES => 3,
        _ => 5,
    }
}

/// A voter that must be replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct LostVoter {
    voter: Voter,
    /// True if the member has reported a new incarnation, so this voter can never return. False if it has
    /// only been silent for long.
    journal_lost: bool,
}

/// Returns the next step in replacing a lost voter by a ready learner: the voter, and `true` to add it or
/// `false` to remove it.
///
/// A voter that lost its journal is removed before another is added, since it can only count against the
/// majority. A silent voter still has its records and may return, which helps if another voter fails during
/// the change. So it is removed only after its replacement is added, unless the electorate is full.
fn next_replacement_step(voter_count: usize, lost: &[LostVoter], ready: &[Voter]) -> Option<(Voter, bool)> {
    let to_replace = *lost.iter().find(|lost| lost.journal_lost).or(lost.first())?;
    // An even count means that a change is half done, so the removal comes next.
    if voter_count.is_multiple_of(2) {
        return Some((to_replace.voter, false));
    }
    let replacement = *ready.first()?;
    let adds_first = !to_replace.journal_lost && voter_count < VOTERS_MAX;
    Some(if adds_first { (replacement, true) } else { (to_replace.voter, false) })
}

impl Elector {
    /// Chooses and invites learners, and makes at most one change of the electorate.
    pub(super) fn reconfigure(&mut self, now: BootTime, out: &mut Vec<ElectorOutput>) {
        let (me, resend, lost_after) = (self.me(), self.config.lead.resend, self.config.lost_after);
        let RaftRole::Leader(leadership) = &mut self.role else { return };
        // An even number of voters is only an intermediate step and tolerates no more failures than one voter
        // less, so continue without waiting.
        let is_even = leadership.quorum.electorate().voters().count() % 2 == 0;
        if (leadership.next_reconfigure > now && !is_even) || !leadership.may_act(now) {
            return;
        }
        leadership.next_reconfigure = now + resend;
        // The nodes that have reported to this lead, and are neither lost nor gone.
        let present: BTreeSet<MemberId> = self
            .lead
            .members()
            .filter(|(_, member)| member.reported.is_some() && !member.lost)
            .map(|(node, _)| node)
            .filter(|node| self.lead.standing(*node) != Standing::Gone)
            .collect();
        let voters: Vec<Voter> = leadership.quorum.electorate().voters().map(|(voter, _)| voter).collect();
        // Another voter is lost if its journal has a new incarnation, or if it is silent: untracked, of
        // unknown incarnation, or not heard for `lost_after`.
        let as_lost = |voter: &Voter| {
            let follower = leadership.followers.get(&voter.member);
            let has_new_journal = follower
                .and_then(|f| f.incarnation)
                .is_some_and(|incarnation| incarnation != voter.incarnation);
            let is_silent =
                follower.is_none_or(|f| f.incarnation.is_none() || now.since(f.last_contact) >= lost_after);
            (*voter != me && (has_new_journal || is_silent))
                .then_some(LostVoter { voter: *voter, journal_lost: has_new_journal })
        };
        let lost_voters: Vec<LostVoter> = voters.iter().filter_map(as_lost).collect();
        let is_lost = |voter: &&Voter| lost_voters.iter().any(|lost| lost.voter == **voter);
        let healthy: Vec<Voter> = voters.iter().filter(|voter| !is_lost(voter)).copied().collect();
        let missing = target_voters(present.len()).saturating_sub(healthy.len());
        let is_healthy_voter = |member: &MemberId| healthy.iter().any(|voter| voter.member == *member);
        // Current learners stay chosen; others are added in the order of their ids.
        let tracked: Vec<MemberId> = leadership.followers.keys().copied().collect();
        let mut learners: Vec<MemberId> = tracked
            .into_iter()
            .filter(|member| present.contains(member) && !is_healthy_voter(member))
            .collect();
        learners.extend(
            present.iter().copied().filter(|member| !is_healthy_voter(member) && *member != me.member),
        );
        let mut seen = BTreeSet::new();
        learners.retain(|member| seen.insert(*member));
        learners.sort_by_cached_key(|member| self.lead.standing(*member));
        // A new lead would take the nodes that have not reported yet for absent, so at first all count as staying.
        let has_heard_nodes = self.lead.has_heard_nodes(now);
        let standing = |member| if has_heard_nodes { self.lead.standing(member) } else { Standing::Staying };
        let seat_of = |voter: &Voter| Seat {
            voter: *voter,
            standing: standing(voter.member),
            answers: leadership.followers.get(&voter.member).is_some_and(|follower| {
                follower.incarnation == Some(voter.incarnation) && follower.bound_until > now
            }),
            is_caught_up: leadership.quorum.stored_by(*voter) >= Some(leadership.quorum.last().sequence),
            is_present: present.contains(&voter.member),
            is_lost: is_lost(&voter),
        };
        let seats = Seats {
            own: if now < self.next_resignation { Standing::Staying } else { standing(me.member) },
            others: voters.iter().filter(|voter| **voter != me).map(seat_of).collect(),
            target: target_voters(present.len()),
        };
        if self.is_stopping {
            leadership.successors = seats.stand_ins();
            return;
        }
        let wants_newcomer = learners.first().is_some_and(|member| seats.would_gain_by(standing(*member)));
        learners.truncate(missing.max(usize::from(wants_newcomer)));
        let keep: BTreeSet<MemberId> =
            voters.iter().map(|voter| voter.member).chain(learners.iter().copied()).collect();
        leadership.followers.retain(|member, _| keep.contains(member));
        let mut invited = Vec::new();
        let mut ready = Vec::new();
        let last_record = leadership.quorum.last();
        for member in &learners {
            let follower =
                leadership.followers.entry(*member).or_insert_with(|| FollowerProgress::new(now, None));
            match follower.incarnation {
                None if follower.next_invite <= now => {
                    follower.next_invite = now + resend;
                    invited.push(*member);
                }
                None => {}
                Some(incarnation) => {
                    let voter = Self::as_voter(*member, incarnation);
                    // A learner is ready if it lags by at most eight records and its vote is binding.
                    let is_caught_up =
                        leadership.quorum.stored_by(voter).is_some_and(|at| at + 8 >= last_record.sequence);
                    if is_caught_up && follower.bound_until > now {
                        ready.push(voter);
                    }
                }
            }
        }
        // The change is a voter, with `true` to add it or `false` to remove it.
        let step = seats.next_step(ready.first().map(|voter| (*voter, standing(voter.member))));
        leadership.successors = seats.successors();
        leadership.is_moving = step.is_some() || seats.has_gone_voter() || !leadership.successors.is_empty();
        let change = if let Some(step) = step {
            match step {
                Step::Add(voter) => Some((voter, true)),
                Step::Remove(seat) => Some((seat.voter, false)),
                Step::AwaitSuccessor => None,
            }
        } else if !lost_voters.is_empty() {
            next_replacement_step(voters.len(), &lost_voters, &ready)
        } else if is_even && missing == 0 {
            // The extra voter was added to replace one that has since returned, or for a cluster that has
            // since shrunk.
            voters.iter().rfind(|voter| **voter != me).map(|surplus| (*surplus, false))
        } else if !is_even && present.len() >= FIVE_VOTERS_MIN_NODES && self.lead.seems_overloaded(now) {
            // Members that miss a node's lease would miss a voter's, which is shorter. The lead would fall,
            // and each new term makes all nodes report again.
            None
        } else {
            // Grow only when all missing voters are ready, so that the count is even only briefly.
            ready.first().filter(|_| (1..=ready.len()).contains(&missing)).map(|voter| (*voter, true))
        };
        for member in invited {
            self.send(member, ElectionMessage::Invite, out);
        }
        if let Some((voter, added)) = change {
            self.change_electorate(voter, added, out);
        }
        if let Some(Step::Remove(seat)) = step
            && seat.standing != Standing::Staying
            && self.electorate().is_some_and(|electorate| !electorate.contains(seat.voter))
        {
            out.push(ElectorOutput::Note(ElectorNote::VoterLeft(seat.voter, seat.standing)));
        }
    }

    /// Makes a resting lead look at its voters again.
    pub(super) fn review_electorate(&mut self, now: BootTime) {
        if let RaftRole::Leader(leadership) = &mut self.role {
            leadership.is_moving = true;
            leadership.next_reconfigure = now;
        }
    }

    /// Reverts the last addition if it made the number of voters even and the lead can no longer act. Such an
    /// addition raises the majority. If the new voter dies just then, the lead may lack that majority but
    /// still have the previous one.
    pub(super) fn revert_failed_addition(&mut self, now: BootTime, out: &mut Vec<ElectorOutput>) {
        let RaftRole::Leader(leadership) = &mut self.role else { return };
        if leadership.quorum.electorate().size().is_multiple_of(2)
            && !leadership.may_act(now)
            && let Some((newcomer, at)) = leadership.quorum.revert_addition()
        {
            // `false`: the change is a removal.
            self.store_change(at, newcomer, false, out);
        }
    }

    /// Adds `voter` if `add` is `true`, and removes it otherwise.
    pub(super) fn change_electorate(&mut self, voter: Voter, add: bool, out: &mut Vec<ElectorOutput>) {
        let RaftRole::Leader(leadership) = &mut self.role else { return };
        let step = |electorate: &Electorate| {
            if add { electorate.with(voter, VoterRole::Member) } else { electorate.without(voter) }
        };
        // Refused while the previous change is uncommitted; it is retried soon.
        let Ok(at) = leadership.quorum.change(step) else { return };
        self.store_change(at, voter, add, out);
    }

    /// Reports and journals a change that the quorum tracker has already applied.
    fn store_change(&mut self, at: Position, voter: Voter, add: bool, out: &mut Vec<ElectorOutput>) {
        let RaftRole::Leader(leadership) = &self.role else { return };
        let electorate = leadership.quorum.electorate().clone();
        self.electorate = Some(electorate.clone());
        out.push(ElectorOutput::Note(ElectorNote::ElectorateChanged {
            electorate: electorate.clone(),
            added: add.then_some(voter),
            removed: (!add).then_some(voter),
        }));
        self.store(at, Entry::Electorate(electorate), out);
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::Incarnation;

    use super::*;

    fn voter(member: u128, incarnation: u128) -> Voter {
        Voter { member: MemberId(member), incarnation: Incarnation(incarnation) }
    }

    #[test]
    fn silent_voter_is_removed_after_its_replacement_is_added() {
        let silent = LostVoter { voter: voter(3, 1), journal_lost: false };
        let next = voter(4, 1);
        // The arguments are the number of voters, the lost voters and the ready learners. In the result,
        // `true` means add.
        assert_eq!(next_replacement_step(3, &[silent], &[next]), Some((next, true)));
        assert_eq!(next_replacement_step(4, &[silent], &[]), Some((silent.voter, false)));
        assert_eq!(next_replacement_step(3, &[silent], &[]), None, "nobody is there to replace it");
        assert_eq!(
            next_replacement_step(5, &[silent], &[next]),
            Some((silent.voter, false)),
            "there is no place left"
        );
    }

    #[test]
    fn voter_without_its_journal_is_removed_first() {
        let silent = LostVoter { voter: voter(2, 1), journal_lost: false };
        let lost = LostVoter { voter: voter(3, 1), journal_lost: true };
        // Of three voters, member 3 has lost its journal and is a ready learner again. `false` means remove.
        assert_eq!(
            next_replacement_step(3, &[lost], &[voter(3, 2)]),
            Some((lost.voter, false)),
            "replaced by its own new incarnation"
        );
        assert_eq!(next_replacement_step(5, &[silent, lost], &[voter(6, 1)]), Some((lost.voter, false)));
        assert_eq!(next_replacement_step(4, &[silent, lost], &[]), Some((lost.voter, false)));
    }
}
