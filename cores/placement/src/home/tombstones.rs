//! Tombstones: records of deleted applications, which keep a stale disk elsewhere from bringing one back.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::ids::AppUid;
use codeco_protocol::token::Epoch;

/// Maximum number of tombstones; those of the earliest-created applications are evicted first.
const TOMBSTONES_MAX: usize = super::APPS_MAX;

/// Tombstones of this home's deleted applications and of the backups it has dropped.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Tombstones {
    epochs: BTreeMap<AppUid, Epoch>,
    by_age: BTreeSet<(Epoch, AppUid)>,
}

impl Tombstones {
    pub(super) fn add(&mut self, app: AppUid, epoch: Epoch) {
        if let Some(before) = self.epochs.insert(app, epoch) {
            self.by_age.remove(&(before, app));
        }
        self.by_age.insert((epoch, app));
        if self.by_age.len() > TOMBSTONES_MAX
            && let Some((_, oldest)) = self.by_age.pop_first()
        {
            self.epochs.remove(&oldest);
        }
    }

    /// Returns the epoch under which an application was deleted.
    pub(super) fn of(&self, app: AppUid) -> Option<Epoch> {
        self.epochs.get(&app).copied()
    }

    /// Returns `true` if the application was surely not deleted here: a deletion would have left a tombstone,
    /// and there is none.
    ///
    /// This is certain only for an epoch taken from the clock. Versions that numbered epochs from 1 kept no
    /// tombstones.
    pub(super) fn rules_out_deletion(&self, app: AppUid, epoch: Epoch) -> bool {
        // If the set is full, tombstones older than its oldest may have been evicted.
        let oldest = self.by_age.first().filter(|_| self.by_age.len() == TOMBSTONES_MAX);
        epoch.is_clock_based() && self.of(app).is_none() && oldest.is_none_or(|(oldest, _)| *oldest < epoch)
    }

    /// Returns all tombstones in ascending order of epoch.
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = (Epoch, AppUid)> {
        self.by_age.iter().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn evicted_or_unrecorded_tombstone_does_not_rule_out_a_deletion() {
        // Numbers this high count as clock-based.
        let epoch = |number: u64| Epoch { number: (1 << 34) + number, ..Epoch::default() };
        let mut tombstones = Tombstones::default();
        assert!(tombstones.rules_out_deletion(AppUid(0), epoch(0)));
        assert!(!tombstones.rules_out_deletion(AppUid(0), Epoch { number: 1, ..Epoch::default() }));
        // Add one more than fits, which evicts that of application 0.
        (0..=TOMBSTONES_MAX as u64).for_each(|number| tombstones.add(AppUid(number.into()), epoch(number)));
        assert_eq!((tombstones.of(AppUid(0)), tombstones.of(AppUid(1))), (None, Some(epoch(1))));
        assert!(!tombstones.rules_out_deletion(AppUid(0), epoch(0)));
        assert!(tombstones.rules_out_deletion(AppUid(u128::MAX), epoch(5)));
    }
}
