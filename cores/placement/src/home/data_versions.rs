//! The generations of a service that have had volumes with data. A home keeps no earlier specifications, but a copy of
//! any of them may still become ready and write.

use std::collections::VecDeque;
use std::ops::Range;

/// Maximum number of past periods to remember. Each takes two changes: one adds volumes, and one removes them.
const PERIODS_MAX: usize = 16;

/// The periods in which a service had volumes, as seen since the home last started.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct DataVersions {
    /// The first generation of the present period; `None` if the newest version has no volumes.
    since: Option<u64>,
    /// The periods that have ended, the oldest first.
    past: VecDeque<Range<u64>>,
}

impl DataVersions {
    /// Notes that the newest version has volumes.
    pub(super) fn note_with_data(&mut self, generation: u64) {
        self.since.get_or_insert(generation);
    }

    /// Notes that the newest version has no volumes.
    pub(super) fn note_without_data(&mut self, generation: u64) {
        let Some(since) = self.since.take() else { return };
        if self.past.len() == PERIODS_MAX {
            self.past.pop_front();
        }
        self.past.push_back(since..generation);
    }

    /// Returns the generation from which all versions have had volumes.
    pub(super) fn since(&self) -> Option<u64> {
        self.since
    }

    /// Returns `true` if a generation is known to have had volumes.
    pub(super) fn contains(&self, generation: u64) -> bool {
        self.since.is_some_and(|since| generation >= since)
            || self.past.iter().any(|period| period.contains(&generation))
    }
}
