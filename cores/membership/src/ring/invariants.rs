//! Assertions on a ring's steps and changes of liveness, in debug builds only. They hold for any peer.

use codeco_protocol::gossip::{Life, Rumor};

use super::Ring;
use super::members::{counts_as_living, member_hash};
use crate::{Liveness, MembershipInput};

/// The largest cluster whose members are all scanned after a change of liveness.
const SCAN_MAX: usize = 32;

/// The state before a step.
pub(super) struct Before {
    own: Life,
    /// The member that a rumor is about, and its life.
    subject: Option<(u32, Life)>,
}

impl Ring {
    pub(super) fn before_step(&self, input: &MembershipInput) -> Before {
        let subject = match input {
            MembershipInput::Rumor { rumor: Rumor::Alive { member, .. }, .. } => self.members.find(member.id),
            MembershipInput::Rumor { rumor: Rumor::Left { member, .. }, .. } => self.members.find(*member),
            _ => None,
        };
        Before { own: self.life, subject: subject.map(|index| (index, self.members.life(index))) }
    }

    pub(super) fn check_step(&self, before: &Before) {
        if self.life != before.own {
            debug_assert!(self.life > before.own, "a member's own life never goes back");
            debug_assert_eq!(
                self.own_hash,
                member_hash(self.own.id, self.life, false),
                "the view digest follows the member's own life"
            );
        }
        debug_assert!(
            before.subject.is_none_or(|(index, life)| self.members.life(index) >= life),
            "no rumor takes a member back to an earlier life"
        );
        debug_assert!(
            self.accusing.iter().all(|index| self.own_votes.get(index).is_some_and(|vote| vote.active)),
            "a member accuses only those against which its vote is active"
        );
    }

    /// Checks a member whose liveness has just changed from `before`.
    pub(super) fn check_liveness(&self, index: u32, before: Liveness) {
        debug_assert_ne!(index, self.me, "a member never judges itself");
        let (liveness, life) = (self.members.liveness(index), self.members.life(index));
        match liveness {
            Liveness::Suspect => debug_assert!(
                before == Liveness::Alive
                    && self.votes.against(index).iter().any(|vote| vote.active && vote.life == life),
                "only an alive member with a vote against its current life becomes suspect"
            ),
            Liveness::Dead => debug_assert!(
                counts_as_living(before) && self.cut_off.is_none(),
                "only a living member is declared dead, and never by one that is cut off"
            ),
            Liveness::Alive | Liveness::Left => {}
        }
        let lives = counts_as_living(liveness);
        debug_assert_eq!(
            (
                self.members.is_living(index),
                self.members.suspects().contains(&index),
                self.members.dead().contains(&index)
            ),
            (lives, liveness == Liveness::Suspect, liveness == Liveness::Dead),
            "the sets of living, suspect and dead members agree with the list"
        );
        debug_assert_eq!(
            self.absent.contains(&index),
            !lives && self.graph.contains(index),
            "the absent members are those of the graph that are dead or have left"
        );
        let other_targets = if lives { self.votes.dead_targets() } else { self.votes.living_targets() };
        debug_assert!(!other_targets.contains(&index), "votes are filed under their target's liveness");
        debug_assert!(
            self.members.roster().len() > SCAN_MAX || self.members.sum() == self.scanned_sum(),
            "the view digest is the sum over the members"
        );
    }

    fn scanned_sum(&self) -> u64 {
        let counted = self.members.iter().filter(|(_, liveness)| *liveness != Liveness::Left);
        let hash = |(index, liveness)| {
            member_hash(self.members.id(index), self.members.life(index), liveness == Liveness::Dead)
        };
        counted.map(hash).fold(0, u64::wrapping_add)
    }
}
