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
}

impl Content for ChangeLog {
    const NUMBER: u16 = numbers::CHANGE_LOG;
}

impl ChangeLog {
    fn latest(&self) -> Option<(u64, &String)> {
        self.last_changes.iter().map(|(home, time)| (*time, home)).max()
    }

    fn insert(&mut self, home: String, time: u64) {
        self.last_changes.remove(&home);
        if self.last_changes.len() >= HOMES_MAX {
            let oldest = self.last_changes.values().copied().min();
            self.last_changes.retain(|_, time| Some(*time) != oldest);
        }
        self.last_changes.insert(home, time);
    }

    /// Notes a change that `home` has accepted.
    pub fn note_change(&mut self, home: MemberId, now: WallTime) {
        let earliest = self.latest().map_or(0, |(time, _)| time.saturating_add(1));
        self.insert(format!("{:x}", home.0), now.0.max(earliest));
    }

    /// Returns `true` if `home` has accepted the latest change.
    #[must_use]
    pub fn ends_with_change_by(&self, home: MemberId) -> bool {
        self.latest().is_some_and(|(_, latest)| *latest == format!("{:x}", home.0))
    }

    /// Makes this log outrank `other`, whatever changes that one gains later.
    pub fn overrule(&mut self, other: &Self) {
        self.take_overs = self.take_overs.max(other.take_overs.saturating_add(1));
    }

    /// Returns `true` if the last change in `other` is one that this log builds on, or has discarded.
    #[must_use]
    pub fn includes(&self, other: &Self) -> bool {
        other.latest().is_none_or(|(time, home)| self.last_changes.get(home) >= Some(&time))
    }

    /// Notes that the last change in `other` has been discarded, unless it is known already.
    pub fn include(&mut self, other: &Self) {
        if !self.includes(other)
            && let Some((time, home)) = other.latest()
        {
            self.insert(home.clone(), time);
        }
    }

    /// Returns a key that is higher for the log whose content prevails.
    #[must_use]
    pub fn rank(&self) -> impl Ord + use<> {
        (self.take_overs, self.latest().map(|(time, home)| (time, home.clone())))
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
