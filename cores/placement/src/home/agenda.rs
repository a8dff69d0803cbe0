//! The agenda: which applications a pass must visit, so that a home's work follows what changes and not what
//! exists.
//!
//! An application is *awake* from any record, message or change of a cluster or keeper that concerns it. A
//! full pass visits only those, and lets each one sleep that is at rest (`rest.rs`), until a given time at
//! the latest.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use codeco_protocol::ids::AppUid;
use codeco_protocol::units::{BootTime, Micros};

/// Number of awake applications up to which a full pass is cheap enough to follow any input.
const AWAKE_CHEAP_MAX: usize = 256;
/// Pause between full passes for each awake application; several times what a visit takes.
const PAUSE_PER_APP: Micros = Micros(50);
/// Maximum number of visits remembered. A reader that is further behind reads every application.
const VISITED_MAX: usize = 1_024;

/// The awake applications, and the times at which the others wake.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Agenda {
    awake: BTreeSet<AppUid>,
    /// Applications woken since the last full pass began. A step of that pass may have missed their change.
    woken: BTreeSet<AppUid>,
    alarms: BTreeSet<(BootTime, AppUid)>,
    alarm_of: BTreeMap<AppUid, BootTime>,
    /// The rounds of bids in progress, by request. An entry may outlive its round until the next full pass.
    pub(super) rounds: BTreeMap<u64, AppUid>,
    /// Applications with a replica that needs a cluster, as of their last pass.
    pub(super) waiting: BTreeSet<AppUid>,
    /// Applications whose round of bids waits for one of a higher priority.
    pub(super) held_back: BTreeSet<AppUid>,
    /// Applications that have left sources out for their quota, as of their last pass.
    pub(super) short_of_quota: BTreeSet<AppUid>,
    /// Number of visits to applications, by all passes.
    pub(super) visits: u64,
    /// The applications of the latest visits, oldest first.
    visited: VecDeque<AppUid>,
}

impl Agenda {
    pub(super) fn note_visits(&mut self, apps: &[AppUid]) {
        self.visits += apps.len() as u64;
        let latest = &apps[apps.len().saturating_sub(VISITED_MAX)..];
        self.visited.drain(..(self.visited.len() + latest.len()).saturating_sub(VISITED_MAX));
        self.visited.extend(latest);
    }

    /// Returns the applications of the visits after the first `count`, unless some are forgotten.
    pub(super) fn visited_after(&self, count: u64) -> Option<impl Iterator<Item = AppUid>> {
        let behind = usize::try_from(self.visits.checked_sub(count)?).ok()?;
        Some(self.visited.range(self.visited.len().checked_sub(behind)?..).copied())
    }

    pub(super) fn wake(&mut self, app: AppUid) {
        self.woken.insert(app);
        if self.awake.insert(app)
            && let Some(at) = self.alarm_of.remove(&app)
        {
            self.alarms.remove(&(at, app));
        }
    }

    pub(super) fn wake_all(&mut self, apps: impl IntoIterator<Item = AppUid>) {
        apps.into_iter().for_each(|app| self.wake(app));
    }

    /// Begins a full pass: wakes the applications whose time has come, and returns all that are awake.
    pub(super) fn begin_pass(&mut self, now: BootTime) -> Vec<AppUid> {
        while let Some((at, app)) = self.alarms.first().copied().filter(|(at, _)| *at <= now) {
            self.alarms.remove(&(at, app));
            self.wake(app);
        }
        self.woken.clear();
        self.awake.iter().copied().collect()
    }

    /// Lets an application sleep until `alarm`, unless it has changed during the pass.
    pub(super) fn sleep(&mut self, app: AppUid, alarm: Option<BootTime>) {
        if !self.woken.contains(&app)
            && self.awake.remove(&app)
            && let Some(at) = alarm
        {
            self.alarms.insert((at, app));
            self.alarm_of.insert(app, at);
        }
    }

    /// Drops an application that is gone.
    pub(super) fn forget(&mut self, app: AppUid) {
        self.wake(app);
        for set in [
            &mut self.awake,
            &mut self.woken,
            &mut self.waiting,
            &mut self.held_back,
            &mut self.short_of_quota,
        ] {
            set.remove(&app);
        }
    }

    #[cfg(any(test, debug_assertions))]
    pub(super) fn is_awake(&self, app: AppUid) -> bool {
        self.awake.contains(&app)
    }

    /// Returns the earliest time at which any application needs a pass; time zero means at once.
    pub(super) fn next_due(&self) -> Option<BootTime> {
        if self.awake.is_empty() { self.alarms.first().map(|(at, _)| *at) } else { Some(BootTime(0)) }
    }

    pub(super) fn is_pass_cheap(&self) -> bool {
        self.awake.len() <= AWAKE_CHEAP_MAX
    }

    /// Returns the pause after a full pass that leaves the home time for its messages.
    pub(super) fn pause(&self) -> Micros {
        Micros(PAUSE_PER_APP.0.saturating_mul(self.awake.len() as u64))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_latest_visits_are_remembered() {
        let apps: Vec<AppUid> = (0..).map(AppUid).take(VISITED_MAX + 2).collect();
        let mut agenda = Agenda::default();
        apps.chunks(100).for_each(|pass| agenda.note_visits(pass));
        assert!(agenda.visited_after(1).is_none());
        assert!(agenda.visited_after(2).unwrap().eq(apps[2..].iter().copied()));
    }

    #[test]
    fn forgotten_application_leaves_no_alarm() {
        let mut agenda = Agenda::default();
        agenda.wake(AppUid(1));
        agenda.begin_pass(BootTime(1));
        agenda.sleep(AppUid(1), Some(BootTime(9)));
        assert_eq!(agenda.next_due(), Some(BootTime(9)));
        agenda.forget(AppUid(1));
        assert_eq!(agenda.next_due(), None);
    }
}
