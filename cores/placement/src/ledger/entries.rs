//! The entries of a ledger, with a log of those that may have changed. A node holds hundreds of copies, and most steps
//! change one, so readers of the ledger visit only what the log names.
//!
//! A replica has one entry. While an update overlaps on this node, its old copy has a second one, the *predecessor*, so
//! that each slot still holds one token.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;

use codeco_protocol::ids::ReplicaId;
use codeco_protocol::messages::{HeldPhase, RunPhase};
use codeco_protocol::token::Token;

use super::{Entry, Ledger};

/// Length of the log. A reader that is further behind reads all entries.
const TOUCHES_MAX: usize = 128;

/// A position in a ledger's log of changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TouchMark {
    life: u64,
    count: u64,
}

/// A map that notes each access for writing. The log is no part of its value.
#[derive(Clone, Default)]
pub(super) struct Entries {
    by_replica: BTreeMap<ReplicaId, Entry>,
    predecessors: BTreeMap<ReplicaId, Entry>,
    touches: VecDeque<ReplicaId>,
    touch_count: u64,
}

impl Entries {
    pub(super) fn get_mut(&mut self, replica: &ReplicaId) -> Option<&mut Entry> {
        self.touch(replica);
        self.by_replica.get_mut(replica)
    }

    pub(super) fn get_or_default(&mut self, replica: &ReplicaId) -> &mut Entry {
        self.touch(replica);
        self.by_replica.entry(replica.clone()).or_default()
    }

    /// Returns the entry that answers for `token`.
    pub(super) fn of_copy(&self, replica: &ReplicaId, token: Token) -> Option<&Entry> {
        self.predecessors.get(replica).filter(|old| old.holds(token)).or_else(|| self.by_replica.get(replica))
    }

    pub(super) fn of_copy_mut(&mut self, replica: &ReplicaId, token: Token) -> Option<&mut Entry> {
        self.by_replica.contains_key(replica).then(|| self.of_copy_or_default(replica, token))
    }

    pub(super) fn of_copy_or_default(&mut self, replica: &ReplicaId, token: Token) -> &mut Entry {
        self.touch(replica);
        let predecessor = self.predecessors.get_mut(replica).filter(|old| old.holds(token));
        predecessor.unwrap_or_else(|| self.by_replica.entry(replica.clone()).or_default())
    }

    /// Returns all entries, each predecessor before its successor. A leader of 0.3.0 keeps the last one that a node lists.
    pub(super) fn with_predecessors(&self) -> impl Iterator<Item = (&ReplicaId, &Entry)> {
        self.by_replica
            .iter()
            .flat_map(|pair| self.predecessors.get_key_value(pair.0).into_iter().chain([pair]))
    }

    /// Frees a replica's entry for `successor`, if it holds an earlier copy and has no predecessor.
    pub(super) fn make_way_for(&mut self, replica: &ReplicaId, successor: Token) {
        if let Some(entry) = self.by_replica.get_mut(replica)
            && entry.copy().is_some_and(|(token, ..)| token < successor)
            && !self.predecessors.contains_key(replica)
        {
            let mut old = std::mem::take(entry);
            entry.slot.closed = old.slot.closed.take();
            self.predecessors.insert(replica.clone(), old);
        }
    }

    /// Joins the two entries of each replica that has only one token left.
    pub(super) fn end_overlaps(&mut self) {
        self.predecessors.retain(|replica, old| {
            let Some(entry) = self.by_replica.get_mut(replica) else { return false };
            if entry.slot.held.is_some() && old.slot.held.is_some() {
                return true;
            }
            let closed = entry.slot.closed.max(old.slot.closed);
            if entry.slot.held.is_none() {
                *entry = std::mem::take(old);
            }
            entry.slot.closed = closed;
            false
        });
    }

    /// Returns the whole map, after which readers read all of it.
    pub(super) fn all_mut(&mut self) -> &mut BTreeMap<ReplicaId, Entry> {
        self.end_overlaps();
        self.touches.clear();
        self.touch_count += 1;
        &mut self.by_replica
    }

    fn touch(&mut self, replica: &ReplicaId) {
        if self.touches.len() == TOUCHES_MAX {
            self.touches.pop_front();
        }
        self.touches.push_back(replica.clone());
        self.touch_count += 1;
    }
}

impl Deref for Entries {
    type Target = BTreeMap<ReplicaId, Entry>;

    fn deref(&self) -> &Self::Target {
        &self.by_replica
    }
}

impl PartialEq for Entries {
    fn eq(&self, other: &Self) -> bool {
        self.by_replica == other.by_replica && self.predecessors == other.predecessors
    }
}

impl Eq for Entries {}

impl Hash for Entries {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.by_replica.hash(state);
        self.predecessors.hash(state);
    }
}

impl fmt::Debug for Entries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.with_predecessors()).finish()
    }
}

impl Ledger {
    /// The entry of one replica, held or closed.
    #[must_use]
    pub fn entry(&self, replica: &ReplicaId) -> Option<&Entry> {
        self.entries.get(replica)
    }

    /// The entry of a replica's old copy, while its new one is on this node too.
    #[must_use]
    pub fn predecessor(&self, replica: &ReplicaId) -> Option<&Entry> {
        self.entries.predecessors.get(replica)
    }

    /// The entry of the copy that gets a replica's traffic: the old one until the new one is ready.
    #[must_use]
    pub fn serving_entry(&self, replica: &ReplicaId) -> Option<&Entry> {
        let is_committed = |entry: &Entry| matches!(entry.slot.held, Some((_, HeldPhase::Committed)));
        let entry = self.entry(replica)?;
        let is_ready = is_committed(entry) && entry.run == RunPhase::Ready;
        match self.predecessor(replica) {
            Some(old) if entry.copy().is_none() || (is_committed(old) && !is_ready) => Some(old),
            _ => Some(entry),
        }
    }

    pub(crate) fn touch_mark(&self) -> TouchMark {
        TouchMark { life: self.config.first_nonce, count: self.entries.touch_count }
    }

    /// Returns the replicas whose entries may have changed since `mark`, or `None` if any may have.
    pub(crate) fn touched_since(&self, mark: TouchMark) -> Option<BTreeSet<ReplicaId>> {
        let Entries { touches, touch_count, .. } = &self.entries;
        let behind = usize::try_from(touch_count.checked_sub(mark.count)?).ok()?;
        let first = touches.len().checked_sub(behind)?;
        (mark.life == self.config.first_nonce).then(|| touches.range(first..).cloned().collect())
    }
}
