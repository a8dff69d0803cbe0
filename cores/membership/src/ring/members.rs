//! The membership list. Entries are small because there is one per member; other modules store state that
//! only a few members need.

use std::collections::BTreeSet;
use std::sync::Arc;

use codeco_protocol::gossip::Life;
use codeco_protocol::ids::MemberId;
use codeco_protocol::splitmix::mix;

use super::graph::halves;
use super::roster::{BitSet, Roster};
use crate::Liveness;

/// One member. `started` and `refutations` are the fields of its `Life`.
#[derive(Debug, Clone, Copy)]
struct Entry {
    started: u64,
    refutations: u32,
    /// `None` for this member itself and for unused indices.
    liveness: Option<Liveness>,
}

const VACANT: Entry = Entry { started: 0, refutations: 0, liveness: None };
/// The entry of an unmet member: one that is known by id, but whose life has not been reported yet. It counts
/// as departed, so that it is never taken for alive.
const UNMET: Entry = Entry { started: 0, refutations: 0, liveness: Some(Liveness::Left) };

/// The members of our cluster, by index. Counts and sets are maintained incrementally to avoid full scans.
#[derive(Debug, Clone)]
pub(super) struct Members {
    roster: Arc<Roster>,
    entries: Vec<Entry>,
    known: usize,
    vacant: Vec<u32>,
    /// Members that are alive or suspect, including this one.
    living: BitSet,
    living_count: usize,
    suspects: BTreeSet<u32>,
    dead: BTreeSet<u32>,
    unmet: BTreeSet<u32>,
    /// Sum of the hashes of all alive, suspect and dead members. It is the basis of the digest by which
    /// members compare their lists, and can be updated per member.
    sum: u64,
}

pub(super) fn counts_as_living(liveness: Liveness) -> bool {
    matches!(liveness, Liveness::Alive | Liveness::Suspect)
}

/// Returns one member's contribution to the view digest.
pub(super) fn member_hash(member: MemberId, life: Life, dead: bool) -> u64 {
    let [high, low] = halves(member);
    let life_hash = mix(life.started ^ (u64::from(life.refutations) << 1) ^ u64::from(dead));
    mix(high ^ mix(low ^ life_hash))
}

impl Members {
    /// Creates a list that contains only this member, at index 0.
    pub(super) fn with_only(own: MemberId) -> Self {
        Self::empty(Arc::new(Roster::new(vec![own])), 0)
    }

    /// Creates a list of all members of `roster`, with unknown lives. `me` is this member's index.
    pub(super) fn from_roster(roster: Arc<Roster>, me: u32) -> Self {
        let mut members = Self::empty(roster, me);
        members.entries.fill(UNMET);
        members.entries[me as usize] = VACANT;
        members.known = members.entries.len() - 1;
        members.unmet = (0..).take(members.entries.len()).filter(|at| *at != me).collect();
        members
    }

    fn empty(roster: Arc<Roster>, me: u32) -> Self {
        let len = roster.len();
        let mut living = BitSet::with_capacity(len);
        living.set(me as usize, true);
        Self {
            roster,
            entries: vec![VACANT; len],
            known: 0,
            vacant: Vec::new(),
            living,
            living_count: 1,
            suspects: BTreeSet::new(),
            dead: BTreeSet::new(),
            unmet: BTreeSet::new(),
            sum: 0,
        }
    }

    pub(super) fn roster(&self) -> &Arc<Roster> {
        &self.roster
    }

    /// Returns the number of other members known.
    pub(super) fn known_count(&self) -> usize {
        self.known
    }

    /// Returns the index of another member.
    pub(super) fn find(&self, id: MemberId) -> Option<u32> {
        self.roster.find(id).filter(|index| self.entries[*index as usize].liveness.is_some())
    }

    /// Like `find`, but faster if the member's index follows `previous`, as is usual in lists.
    pub(super) fn find_after(&self, previous: u32, id: MemberId) -> Option<u32> {
        let next = previous as usize + 1;
        let is_next = next < self.entries.len() && self.roster.id(previous + 1) == id;
        if is_next { self.entries[next].liveness.map(|_| previous + 1) } else { self.find(id) }
    }

    pub(super) fn id(&self, index: u32) -> MemberId {
        self.roster.id(index)
    }

    pub(super) fn life(&self, index: u32) -> Life {
        let Entry { started, refutations, .. } = self.entries[index as usize];
        Life { started, refutations }
    }

    pub(super) fn liveness(&self, index: u32) -> Liveness {
        self.entries[index as usize].liveness.unwrap_or(Liveness::Left)
    }

    /// Returns `true` if the member is alive or suspect.
    pub(super) fn is_living(&self, index: u32) -> bool {
        self.living.contains(index as usize)
    }

    /// Iterates over the other members and their liveness.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u32, Liveness)> {
        let entries = (0_u32..).zip(&self.entries);
        entries.filter_map(|(index, entry)| entry.liveness.map(|liveness| (index, liveness)))
    }

    pub(super) fn living(&self) -> &BitSet {
        &self.living
    }

    pub(super) fn living_count(&self) -> usize {
        self.living_count
    }

    pub(super) fn suspects(&self) -> &BTreeSet<u32> {
        &self.suspects
    }

    pub(super) fn dead(&self) -> &BTreeSet<u32> {
        &self.dead
    }

    /// Returns the members whose life has not been reported yet.
    pub(super) fn unmet(&self) -> &BTreeSet<u32> {
        &self.unmet
    }

    /// Returns the sum of [`member_hash`] over the other members.
    pub(super) fn sum(&self) -> u64 {
        self.sum
    }

    /// Adds a member whose life is unknown.
    pub(super) fn add(&mut self, id: MemberId) {
        // Reuse the index that the roster still has for this id, else a vacant index, else append.
        let index = self.roster.find(id).or_else(|| {
            let index = self.vacant.last().copied()?;
            Arc::make_mut(&mut self.roster).replace(index, id);
            Some(index)
        });
        let index = index.unwrap_or_else(|| {
            self.entries.push(VACANT);
            Arc::make_mut(&mut self.roster).add(id)
        });
        self.vacant.retain(|vacant| *vacant != index);
        self.entries[index as usize] = UNMET;
        self.unmet.insert(index);
        self.known += 1;
    }

    /// Removes a member and frees its index.
    pub(super) fn remove(&mut self, index: u32) {
        self.replace_entry(index, VACANT);
        self.vacant.push(index);
        self.known -= 1;
    }

    pub(super) fn set_life(&mut self, index: u32, life: Life) {
        let Life { started, refutations } = life;
        self.replace_entry(index, Entry { started, refutations, ..self.entries[index as usize] });
    }

    pub(super) fn set_liveness(&mut self, index: u32, liveness: Liveness) {
        self.replace_entry(index, Entry { liveness: Some(liveness), ..self.entries[index as usize] });
    }

    fn entry_hash(&self, index: u32, entry: Entry) -> u64 {
        let life = Life { started: entry.started, refutations: entry.refutations };
        match entry.liveness {
            None | Some(Liveness::Left) => 0,
            Some(liveness) => member_hash(self.id(index), life, liveness == Liveness::Dead),
        }
    }

    /// Replaces an entry, and updates the digest, the counts and the sets to match.
    fn replace_entry(&mut self, index: u32, after: Entry) {
        let before = std::mem::replace(&mut self.entries[index as usize], after);
        let (old_hash, new_hash) = (self.entry_hash(index, before), self.entry_hash(index, after));
        self.sum = self.sum.wrapping_sub(old_hash).wrapping_add(new_hash);
        let was_living = before.liveness.is_some_and(counts_as_living);
        let is_living = after.liveness.is_some_and(counts_as_living);
        if was_living != is_living {
            self.living.set(index as usize, is_living);
            self.living_count = self.living_count + usize::from(is_living) - usize::from(was_living);
        }
        let update_set = |set: &mut BTreeSet<u32>, was: bool, is: bool| match (was, is) {
            (true, false) => drop(set.remove(&index)),
            (false, true) => drop(set.insert(index)),
            _ => {}
        };
        let has = |entry: Entry, liveness| entry.liveness == Some(liveness);
        let is_unmet =
            |entry: Entry| entry.liveness.is_some() && (entry.started, entry.refutations) == (0, 0);
        update_set(&mut self.suspects, has(before, Liveness::Suspect), has(after, Liveness::Suspect));
        update_set(&mut self.dead, has(before, Liveness::Dead), has(after, Liveness::Dead));
        update_set(&mut self.unmet, is_unmet(before), is_unmet(after));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_entry_takes_sixteen_bytes() {
        assert_eq!(size_of::<Entry>(), 16);
    }

    #[test]
    fn incremental_sets_and_digest_match_a_full_scan() {
        let mut rng = fastrand::Rng::with_seed(3);
        let mut members = Members::with_only(MemberId(1));
        for _ in 0..5_000 {
            let id = MemberId(rng.u128(2..40));
            // An unknown member is added. A known one is removed, or gets a random life or liveness.
            match (members.find(id), rng.u8(..8)) {
                (None, _) => members.add(id),
                (Some(index), 0) => members.remove(index),
                (Some(index), 1..4) => {
                    let life = Life { started: rng.u64(..3), refutations: rng.u32(..2) };
                    members.set_life(index, life);
                }
                (Some(index), _) => {
                    let all = [Liveness::Alive, Liveness::Suspect, Liveness::Dead, Liveness::Left];
                    members.set_liveness(index, all[rng.usize(..4)]);
                }
            }
            let with = |liveness| -> BTreeSet<u32> {
                members.iter().filter(|(_, l)| *l == liveness).map(|(index, _)| index).collect()
            };
            assert_eq!(*members.suspects(), with(Liveness::Suspect));
            assert_eq!(*members.dead(), with(Liveness::Dead));
            // Index 0 is this member itself, which is always living.
            let living: BTreeSet<u32> =
                with(Liveness::Alive).into_iter().chain(with(Liveness::Suspect)).chain([0]).collect();
            assert_eq!(members.living().iter().collect::<BTreeSet<u32>>(), living);
            assert_eq!(members.living_count(), living.len());
            let unmet = members
                .iter()
                .filter(|(index, _)| members.life(*index) == Life::default())
                .map(|(index, _)| index);
            assert_eq!(*members.unmet(), unmet.collect::<BTreeSet<u32>>());
            assert_eq!(members.known_count(), members.iter().count());
            let sum = members.iter().filter(|(_, l)| *l != Liveness::Left).fold(0_u64, |sum, (index, l)| {
                sum.wrapping_add(member_hash(members.id(index), members.life(index), l == Liveness::Dead))
            });
            assert_eq!(members.sum(), sum);
            assert!(members.iter().all(|(index, _)| members.find(members.id(index)) == Some(index)));
        }
        assert!(members.roster().len() <= 40, "indices are reused");
    }
}
