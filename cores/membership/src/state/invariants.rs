//! Assertions on each change of a fact map, in debug builds only. They hold for any delta.

use codeco_protocol::gossip::{FactKey, MapVersion};

use super::{FACTS_MAX, Map, OwnState, REMOVALS_MAX, entry_checksum};

/// The largest map whose sum is recomputed.
const SCAN_MAX: usize = 32;
/// The sum is recomputed once in this many versions, because each entry costs a SHA-256. A wrong sum stays
/// wrong, so a later scan still finds it.
const SCAN_EVERY: u64 = 8;

impl Map {
    /// Checks a map that was at version `before`.
    pub(super) fn check_change(&self, before: MapVersion) {
        debug_assert!(self.latest >= before, "the life and version of a map never go back");
        debug_assert!(
            self.facts.len() <= FACTS_MAX && self.removals.len() <= REMOVALS_MAX,
            "facts and tombstones stay within their bounds"
        );
        if self.latest != before
            && self.facts.len() <= SCAN_MAX
            && self.latest.version.is_multiple_of(SCAN_EVERY)
        {
            let checksums = self.facts.iter().map(|(key, (version, _))| entry_checksum(key, *version));
            debug_assert_eq!(
                self.sum,
                checksums.fold(0, u64::wrapping_add),
                "the sum of a map matches its facts"
            );
            let mut fixed = [const { None }; FactKey::FIXED_COUNT];
            for (key, (_, fact)) in &*self.facts {
                FactKey::fixed_index_of(key).into_iter().for_each(|index| fixed[index] = Some(fact.clone()));
            }
            debug_assert_eq!(self.fixed, fixed, "the index of fixed keys matches the facts");
        }
    }
}

impl OwnState {
    /// Checks the map after one change by its owner.
    pub(super) fn check_change(&self) {
        let map = &self.map;
        map.check_change(MapVersion { version: map.latest.version - 1, ..map.latest });
        debug_assert_eq!(
            map.seals.len(),
            map.facts.len() + map.removals.len(),
            "each fact and each tombstone has a version and a seal of its own"
        );
    }
}
