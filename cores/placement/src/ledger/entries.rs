//! The entries of a ledger, with a log of those that may have changed. A node holds hundreds of copies, and most steps
//! change one, so readers of the ledger visit only what the log names.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;

use codeco_protocol::ids::ReplicaId;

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

    /// Returns the whole map, after which readers read all of it.
    pub(super) fn all_mut(&mut self) -> &mut BTreeMap<ReplicaId, Entry> {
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
        self.by_replica == other.by_replica
    }
}

impl Eq for Entries {}

impl Hash for Entries {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.by_replica.hash(state);
    }
}

impl fmt::Debug for Entries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.by_replica.fmt(f)
    }
}

impl Ledger {
    /// The entry of one replica, held or closed.
    #[must_use]
    pub fn entry(&self, replica: &ReplicaId) -> Option<&Entry> {
        self.entries.get(replica)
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
