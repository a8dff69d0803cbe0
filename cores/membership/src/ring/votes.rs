//! The latest vote of each observer, indexed by target. A vote is an observer's claim that another member,
//! its target, is silent. Members are given by their index.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::gossip::Life;
use codeco_protocol::units::BootTime;

/// The latest vote of one observer on one target.
#[derive(Debug, Clone, Copy)]
pub(super) struct Vote {
    pub(super) observer: u32,
    // False once the observer has withdrawn the vote.
    pub(super) active: bool,
    // The target's life that the vote is against.
    pub(super) life: Life,
    // Rises with each change of the vote; the highest is the latest.
    pub(super) number: u64,
    pub(super) since: BootTime,
}

/// All known votes, and the sets of targets that have active votes.
#[derive(Debug, Clone, Default)]
pub(super) struct Votes {
    /// Votes per target, sorted by observer.
    by_target: BTreeMap<u32, Vec<Vote>>,
    /// Alive or suspect targets with active votes against their current life.
    living_targets: BTreeSet<u32>,
    /// Dead or departed targets with active votes against their current life.
    dead_targets: BTreeSet<u32>,
}

impl Votes {
    pub(super) fn against(&self, target: u32) -> &[Vote] {
        self.by_target.get(&target).map_or(&[], Vec::as_slice)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (u32, &Vote)> {
        self.by_target.iter().flat_map(|(target, votes)| votes.iter().map(|vote| (*target, vote)))
    }

    /// Returns the alive or suspect targets with active votes.
    pub(super) fn living_targets(&self) -> &BTreeSet<u32> {
        &self.living_targets
    }

    /// Returns the dead or departed targets with active votes.
    pub(super) fn dead_targets(&self) -> &BTreeSet<u32> {
        &self.dead_targets
    }

    /// Replaces the observer's previous vote. `life` is the target's current life; `is_living` is true if it
    /// is alive or suspect.
    pub(super) fn put(&mut self, target: u32, vote: Vote, life: Life, is_living: bool) {
        let votes = self.by_target.entry(target).or_default();
        match votes.binary_search_by_key(&vote.observer, |vote| vote.observer) {
            Ok(position) => votes[position] = vote,
            Err(position) => votes.insert(position, vote),
        }
        let has_active_vote = votes.iter().any(|vote| vote.active && vote.life == life);
        let set = if is_living { &mut self.living_targets } else { &mut self.dead_targets };
        if has_active_vote {
            set.insert(target);
        } else {
            set.remove(&target);
        }
    }

    /// Discards all votes against `target`.
    pub(super) fn clear(&mut self, target: u32) {
        self.by_target.remove(&target);
        self.living_targets.remove(&target);
        self.dead_targets.remove(&target);
    }

    /// Moves a target between the two sets after its liveness has changed.
    pub(super) fn on_liveness_changed(&mut self, target: u32, is_living: bool) {
        let (from, to) = if is_living {
            (&mut self.dead_targets, &mut self.living_targets)
        } else {
            (&mut self.living_targets, &mut self.dead_targets)
        };
        if from.remove(&target) {
            to.insert(target);
        }
    }

    /// Discards all votes by and against `member`. `life_of` returns a member's current life.
    pub(super) fn forget(&mut self, member: u32, life_of: impl Fn(u32) -> Life) {
        self.clear(member);
        for (target, votes) in &mut self.by_target {
            votes.retain(|vote| vote.observer != member);
            let life = life_of(*target);
            if !votes.iter().any(|vote| vote.active && vote.life == life) {
                self.living_targets.remove(target);
                self.dead_targets.remove(target);
            }
        }
    }
}
