//! The brake on following. Most sources of a class seldom fail together unless they share a cause, such as a switch
//! or a power supply. They will then return one by one, and all work would crowd on the first.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use codeco_protocol::sources::SourceState;
use codeco_protocol::units::{BootTime, Micros};

use super::history::Histories;

/// The time for which the brake holds. Sources that have not returned by then count as lost one by one.
const HOLDS_FOR: Micros = Micros::from_secs(300);
/// Devices that vanish within this time vanish together. Streams do if they turn stale within `stale_after`.
const TOGETHER_WITHIN: Micros = Micros::from_secs(3);
/// The fewest sources whose loss engages the brake. The only camera of a site may just have been replugged.
const LOST_MIN: usize = 2;

/// An engaged brake on one class in one cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SourceBrake {
    /// The number of sources that were lost together.
    pub lost: usize,
    /// The number of sources that were fresh before.
    pub total: usize,
    /// The time at which it ends by itself.
    pub until: BootTime,
}

impl fmt::Display for SourceBrake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} sources were lost at once", self.lost, self.total)
    }
}

/// The brake of one class, with the sources that it awaits.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct ClassBrake {
    engaged: Option<SourceBrake>,
    awaited: BTreeSet<String>,
}

impl ClassBrake {
    pub(super) fn at(&self, now: BootTime) -> Option<SourceBrake> {
        self.engaged.filter(|brake| now < brake.until && !self.awaited.is_empty())
    }

    pub(super) fn awaits(&self, id: &str) -> bool {
        self.awaited.contains(id)
    }

    /// Judges the histories after a change at `now`. A source that is fresh on any node is not lost.
    pub(super) fn update(&mut self, now: BootTime, histories: &Histories, stale_after: Micros) {
        let entries = || histories.values().flat_map(|history| &history.entries);
        let fresh: BTreeSet<&String> =
            entries().filter(|(_, entry)| entry.state == SourceState::Fresh).map(|(id, _)| id).collect();
        if self.at(now).is_none() {
            self.awaited.clear();
        }
        self.awaited.retain(|id| !fresh.contains(id));
        let mut lost: BTreeMap<&String, BootTime> = BTreeMap::new();
        for (id, entry) in entries().filter(|(id, _)| !fresh.contains(id)) {
            let within = if entry.state == SourceState::Stale { stale_after } else { TOGETHER_WITHIN };
            if let Some(lost_at) = entry.lost_at.filter(|at| now.since(*at) <= within.max(TOGETHER_WITHIN)) {
                let latest = lost.entry(id).or_default();
                *latest = lost_at.max(*latest);
            }
        }
        let has_new_loss = lost.values().any(|lost_at| *lost_at == now);
        if has_new_loss && lost.len() >= LOST_MIN && lost.len() > fresh.len() {
            let total = lost.len() + fresh.len();
            self.engaged = Some(SourceBrake { lost: lost.len(), total, until: now + HOLDS_FOR });
            self.awaited = lost.into_keys().cloned().collect();
        }
    }
}
