//! The order of users' changes to an application that has had more than one home.

use std::collections::BTreeMap;

use crate::extension::{Content, numbers};
use crate::ids::MemberId;
use crate::units::WallTime;

/// Maximum number of homes in a log. The one with the oldest change makes way.
const HOMES_MAX: usize = 16;

/// A version vector: the time of the last apply or delete at each home.
///
/// A change is dated after all changes that its home knows, so wrong clocks can only misorder concurrent ones.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ChangeLog {
    /// Wall times in milliseconds, by the home's id in hexadecimal.
    #[prost(btree_map = "string, uint64", tag = "1")]
    last_changes: BTreeMap<String, u64>,
    /// Number of take-overs, each of which overrules the changes that its home did not know.
    #[prost(uint32, tag = "2")]
    take_overs: u32,
    /// The highest generation that a superseded home may have given to another specification.
    #[prost(uint64, tag = "3")]
    pub ambiguous_until: u64,
    /// The last generation that each home has made. A restart or an automatic rollback makes one without a change.
    #[prost(btree_map = "string, uint64", tag = "4")]
    last_generations: BTreeMap<String, u64>,
}

impl Content for ChangeLog {
    const NUMBER: u16 = numbers::CHANGE_LOG;
}

/// Sets a home's entry. In a full map, the lowest makes way.
fn insert(entries: &mut BTreeMap<String, u64>, home: String, value: u64) {
    entries.remove(&home);
    if entries.len() >= HOMES_MAX {
        let lowest = entries.values().copied().min();
        entries.retain(|_, value| Some(*value) != lowest);
    }
    entries.insert(home, value);
}

/// Returns the highest value, with its home.
fn latest(entries: &BTreeMap<String, u64>) -> Option<(u64, &String)> {
    entries.iter().map(|(home, value)| (*value, home)).max()
}

/// Returns the latest entry of `other`, if `own` lacks it.
fn missing(own: &BTreeMap<String, u64>, other: &BTreeMap<String, u64>) -> Option<(u64, String)> {
    let (value, home) = latest(other)?;
    (own.get(home) < Some(&value)).then(|| (value, home.clone()))
}

impl ChangeLog {
    /// Notes a change that `home` has accepted.
    pub fn note_change(&mut self, home: MemberId, now: WallTime) {
        let earliest = latest(&self.last_changes).map_or(0, |(time, _)| time.saturating_add(1));
        insert(&mut self.last_changes, format!("{:x}", home.0), now.0.max(earliest));
    }

    /// Returns `true` if `home` has accepted the latest change.
    #[must_use]
    pub fn ends_with_change_by(&self, home: MemberId) -> bool {
        latest(&self.last_changes).is_some_and(|(_, latest)| *latest == format!("{:x}", home.0))
    }

    /// Makes this log outrank `other`, whatever changes that one gains later.
    pub fn overrule(&mut self, other: &Self) {
        self.take_overs = self.take_overs.max(other.take_overs.saturating_add(1));
    }

    /// Returns `true` if the last change in `other` is one that this log builds on, or has discarded.
    #[must_use]
    pub fn includes(&self, other: &Self) -> bool {
        missing(&self.last_changes, &other.last_changes).is_none()
    }

    /// Notes a generation that `home` has made.
    pub fn note_generation(&mut self, home: MemberId, generation: u64) {
        insert(&mut self.last_generations, format!("{:x}", home.0), generation);
    }

    /// Returns the last generation in this log. A home of 0.3.0 notes none.
    #[must_use]
    pub fn last_generation(&self) -> Option<u64> {
        latest(&self.last_generations).map(|(generation, _)| generation)
    }

    /// Like [`Self::includes`], for the last generation in `other`.
    #[must_use]
    pub fn includes_generation(&self, other: &Self) -> bool {
        missing(&self.last_generations, &other.last_generations).is_none()
    }

    /// Notes that the last change and generation in `other` have been discarded, unless they are known already.
    pub fn include(&mut self, other: &Self) {
        if let Some((time, home)) = missing(&self.last_changes, &other.last_changes) {
            insert(&mut self.last_changes, home, time);
        }
        if let Some((generation, home)) = missing(&self.last_generations, &other.last_generations) {
            insert(&mut self.last_generations, home, generation);
        }
    }

    /// Returns a key that is higher for the log whose content prevails.
    #[must_use]
    pub fn rank(&self) -> impl Ord + use<> {
        (self.take_overs, latest(&self.last_changes).map(|(time, home)| (time, home.clone())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changed(log: &ChangeLog, home: u128, time: u64) -> ChangeLog {
        let mut next = log.clone();
        next.note_change(MemberId(home), WallTime(time));
        next
    }

    #[test]
    fn change_outranks_those_it_knows_even_if_its_clock_is_behind() {
        let first = changed(&ChangeLog::default(), 2, 100);
        let second = changed(&first, 1, 5);
        assert!(second.rank() > first.rank());
        assert!(second.includes(&first) && !first.includes(&second));
    }

    #[test]
    fn full_log_stays_bounded_and_still_includes_an_old_concurrent_change() {
        let mut log = (1..40).fold(ChangeLog::default(), |log, home| changed(&log, home, 100));
        let old = changed(&ChangeLog::default(), 99, 1);
        assert!(!log.includes(&old));
        log.include(&old);
        assert!(log.includes(&old) && log.rank() > old.rank());
        assert_eq!(log.last_changes.len(), HOMES_MAX);
    }
}
