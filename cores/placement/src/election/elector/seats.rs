//! Chooses the steps by which votes and the lead leave the nodes that are cordoned or gone.
//!
//! A vote moves only to a node of a better [`Standing`], so nothing moves among nodes that are all cordoned, and
//! nothing moves back after an uncordon. No step leaves the voters that answer without a majority.

use super::super::electorate::{VOTERS_MAX, Voter};
use crate::lead::Standing;

/// Another voter, as the lead sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Seat {
    pub(super) voter: Voter,
    pub(super) standing: Standing,
    /// True if its vote binds it now.
    pub(super) answers: bool,
    /// True if it has stored every record, also one that is not committed because too many voters have just failed.
    pub(super) is_caught_up: bool,
    /// True if its node has reported and is neither lost nor gone.
    pub(super) is_present: bool,
    /// True if it is due for replacement, for its long silence or its lost journal.
    pub(super) is_lost: bool,
}

/// A decision about the electorate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Add(Voter),
    Remove(Seat),
    /// The second of two voters is no surplus: it is about to become the lead.
    AwaitSuccessor,
}

/// The electorate, as its lead sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Seats {
    pub(super) own: Standing,
    pub(super) others: Vec<Seat>,
    /// The number of voters that suits the cluster.
    pub(super) target: usize,
}

impl Seats {
    fn count(&self) -> usize {
        self.others.len() + 1
    }

    /// Returns the voters to which the lead should hand over. While their number is even, a change is half done,
    /// and a new lead would not know which. Of two voters, though, it removes the other, as is meant.
    pub(super) fn successors(&self) -> Vec<Voter> {
        let is_settled = !self.count().is_multiple_of(2) || (self.count() == 2 && self.target == 1);
        self.best_voters(|best| is_settled && best < self.own)
    }

    /// Returns the voters to which a lead that stops should hand over: any is better than no lead.
    pub(super) fn stand_ins(&self) -> Vec<Voter> {
        self.best_voters(|_| true)
    }

    /// Returns the living voters of the best standing, if that `suffices`.
    fn best_voters(&self, suffices: impl Fn(Standing) -> bool) -> Vec<Voter> {
        let fit = self.others.iter().filter(|seat| seat.is_present && !seat.is_lost);
        let best = fit.clone().map(|seat| seat.standing).min().filter(|best| suffices(*best));
        fit.filter(|seat| Some(seat.standing) == best).map(|seat| seat.voter).collect()
    }

    /// Returns `true` if a node of this standing should take the place of a voter.
    pub(super) fn would_gain_by(&self, newcomer: Standing) -> bool {
        self.successors().is_empty()
            && (newcomer < self.own || self.others.iter().any(|seat| newcomer < seat.standing))
    }

    /// Returns `true` if a voter other than the lead is gone.
    pub(super) fn has_gone_voter(&self) -> bool {
        self.others.iter().any(|seat| seat.standing == Standing::Gone)
    }

    fn keeps_majority_without(&self, seat: &Seat) -> bool {
        // A dead voter's lease stays valid for a while, so a record that it has not stored shows its failure sooner.
        let is_alive = |other: &&Seat| other.answers && other.is_caught_up;
        let answering = 1 + self.others.iter().filter(is_alive).filter(|other| *other != seat).count();
        2 * answering > self.others.len()
    }

    /// Returns the next step, if departures call for one. `ready` is the best learner that has caught up.
    pub(super) fn next_step(&self, ready: Option<(Voter, Standing)>) -> Option<Step> {
        let departing = self.others.iter().filter(|seat| seat.standing > Standing::Staying);
        let removable = departing.clone().filter(|seat| self.keeps_majority_without(seat));
        let worst = removable.max_by_key(|seat| (seat.standing, !seat.answers)).copied();
        let mut silent = self.others.iter().filter(|seat| !seat.answers).copied();
        if let Some(gone) = worst.filter(|seat| seat.standing == Standing::Gone) {
            return Some(Step::Remove(gone));
        }
        // The majority still rests on a voter that is gone, so one that is absent makes way first.
        if self.has_gone_voter() && ready.is_none() {
            return silent
                .find(|seat| !seat.is_present && self.keeps_majority_without(seat))
                .map(Step::Remove);
        }
        if self.count() < self.target || self.others.iter().any(|seat| seat.is_lost) {
            return None;
        }
        if self.count().is_multiple_of(2) {
            if !self.successors().is_empty() {
                return Some(Step::AwaitSuccessor);
            }
            let is_for_departure = self.own > Standing::Staying || departing.count() > 0;
            return worst.or_else(|| silent.find(|_| is_for_departure)).map(Step::Remove);
        }
        let (newcomer, standing) = ready.filter(|(_, standing)| self.would_gain_by(*standing))?;
        if self.count() < VOTERS_MAX {
            return Some(Step::Add(newcomer));
        }
        worst.filter(|seat| seat.standing > standing).map(Step::Remove)
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::{Incarnation, MemberId};

    use super::Standing::{Gone, Leaving, Staying};
    use super::*;

    fn seat(member: u128, standing: Standing) -> Seat {
        let voter = Voter { member: MemberId(member), incarnation: Incarnation(1) };
        Seat {
            voter,
            standing,
            answers: true,
            is_caught_up: true,
            is_present: standing != Gone,
            is_lost: false,
        }
    }

    fn seats(own: Standing, others: &[Seat]) -> Seats {
        Seats { own, others: others.to_vec(), target: 3 }
    }

    #[test]
    fn cordoned_voter_goes_only_after_a_better_one_has_come() {
        let (cordoned, other, spare) = (seat(2, Leaving), seat(3, Staying), seat(4, Staying));
        let three = seats(Staying, &[cordoned, other]);
        assert_eq!(three.next_step(None), None);
        assert_eq!(three.next_step(Some((spare.voter, Leaving))), None);
        assert_eq!(three.next_step(Some((spare.voter, Staying))), Some(Step::Add(spare.voter)));
        assert_eq!(seats(Staying, &[cordoned, other, spare]).next_step(None), Some(Step::Remove(cordoned)));
    }

    #[test]
    fn gone_voter_goes_at_once_unless_the_majority_rests_on_it() {
        let (gone, other) = (seat(2, Gone), seat(3, Staying));
        assert_eq!(seats(Staying, &[gone, other]).next_step(None), Some(Step::Remove(gone)));
        let late = Seat { answers: false, ..other };
        assert_eq!(seats(Staying, &[gone, late]).next_step(None), None);
        let absent = Seat { is_present: false, ..late };
        assert_eq!(seats(Staying, &[gone, absent]).next_step(None), Some(Step::Remove(absent)));
    }

    #[test]
    fn gone_voter_stays_while_it_alone_confirms_the_records() {
        let just_failed = Seat { is_caught_up: false, ..seat(3, Staying) };
        assert_eq!(seats(Staying, &[seat(2, Gone), just_failed]).next_step(None), None);
    }

    #[test]
    fn lead_hands_over_only_to_a_better_voter() {
        let (cordoned, open) = (seat(2, Leaving), seat(3, Staying));
        assert_eq!(seats(Leaving, &[cordoned, open]).successors(), [open.voter]);
        assert_eq!(seats(Gone, &[cordoned, open]).successors(), [open.voter]);
        assert_eq!(seats(Leaving, &[cordoned, seat(3, Leaving)]).successors(), []);
        let pair = Seats { target: 1, ..seats(Leaving, &[open]) };
        assert_eq!(pair.next_step(None), Some(Step::AwaitSuccessor));
    }

    #[test]
    fn leader_hands_over_neither_during_a_change_nor_to_an_absent_or_lost_voter() {
        let open = seat(2, Staying);
        assert_eq!(seats(Leaving, &[open]).successors(), [], "a third voter is about to be added");
        let unfit = [Seat { is_present: false, ..open }, Seat { is_lost: true, ..seat(3, Staying) }];
        assert_eq!(seats(Leaving, &unfit).successors(), []);
    }

    #[test]
    fn fourth_voter_is_removed_only_for_a_departure_and_preferably_an_unreachable_one() {
        let unreachable = |seat| Seat { answers: false, ..seat };
        let (cordoned, open, down) = (seat(2, Leaving), seat(3, Staying), unreachable(seat(4, Staying)));
        let cordoned_and_down = unreachable(seat(5, Leaving));
        for (own, others, removed) in [
            (Staying, [open, down, seat(5, Staying)], None),
            (Leaving, [open, down, seat(5, Staying)], Some(down)),
            (Staying, [cordoned, open, cordoned_and_down], Some(cordoned_and_down)),
            // The quorum needs the cordoned voter.
            (Staying, [cordoned, down, unreachable(open)], Some(down)),
        ] {
            assert_eq!(seats(own, &others).next_step(None), removed.map(Step::Remove), "{own:?} {others:?}");
        }
    }

    #[test]
    fn cordoned_voter_of_five_is_removed_before_its_replacement_is_added() {
        let five = seats(Staying, &[seat(2, Leaving), seat(3, Staying), seat(4, Staying), seat(5, Staying)]);
        assert_eq!(
            five.next_step(Some((seat(6, Staying).voter, Staying))),
            Some(Step::Remove(seat(2, Leaving)))
        );
    }
}
