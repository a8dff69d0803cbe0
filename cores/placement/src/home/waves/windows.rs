//! The wall clock of a home, and the state of a cluster's maintenance window.

use std::collections::BTreeSet;

use codeco_protocol::api::{SiteState, SiteView, WINDOW_LABEL, Window, rfc3339};
use codeco_protocol::ids::ClusterName;
use codeco_protocol::units::{BootTime, WallTime};

use crate::home::{App, Home, PlanAction, PlanEntry, ServiceSpec};

/// A reading that differs by no more than this from the expected time is ignored. Readings arrive with
/// varying delay, and an announced time must not change with each.
const READING_ERROR_MS: u64 = 500;

/// Wall time, continued by the boot clock from the shell's last reading.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub(in crate::home) struct WallClock {
    reading: Option<(BootTime, WallTime)>,
    /// The time of the latest pass.
    pub(super) last_pass: BootTime,
}

impl WallClock {
    pub(in crate::home) fn set(&mut self, now: BootTime, wall: WallTime) {
        if self.at(now).is_none_or(|expected| expected.0.abs_diff(wall.0) > READING_ERROR_MS) {
            self.reading = Some((now, wall));
        }
        self.last_pass = now;
    }

    /// Returns the wall time of the latest pass; `None` before the first reading.
    pub(in crate::home) fn now(&self) -> Option<WallTime> {
        self.at(self.last_pass)
    }

    /// Returns the wall time of a moment that is not before the last reading.
    pub(in crate::home) fn at(&self, moment: BootTime) -> Option<WallTime> {
        self.reading.map(|(then, wall)| WallTime(wall.0.saturating_add(moment.since(then).0 / 1_000)))
    }
}

impl Home {
    fn window_of(&self, cluster: &ClusterName) -> Option<Result<Window, String>> {
        Some(self.clusters.get(cluster)?.labels.get(WINDOW_LABEL)?.parse())
    }

    /// Returns `true` if a cluster's window forbids updating the service now. A window counts as closed if it
    /// cannot be read, or the time is unknown.
    pub(super) fn is_window_closed(&self, app: &App, service: &ServiceSpec, cluster: &ClusterName) -> bool {
        let is_open = |window: Window| self.wall.now().is_some_and(|now| window.is_open(now));
        app.policy().is_none_or(|policy| policy.emergency(service).is_none())
            && self.window_of(cluster).is_some_and(|window| !window.is_ok_and(is_open))
    }

    /// Describes the clusters whose windows would hold back the changes of a plan for `app`.
    pub(in crate::home) fn closed_sites(&self, app: &App, planned: &[PlanEntry]) -> Vec<SiteView> {
        let mut closed = BTreeSet::new();
        for entry in planned.iter().filter(|entry| entry.action == PlanAction::Change) {
            let Some((service, (cluster, _))) = app.service(&entry.replica.service).zip(entry.from.as_ref())
            else {
                continue;
            };
            if !service.spec.is_job() && self.is_window_closed(app, service, cluster) {
                closed.insert(cluster);
            }
        }
        closed.into_iter().map(|cluster| self.closed_site(cluster)).collect()
    }

    /// Describes a cluster whose window is closed.
    pub(super) fn closed_site(&self, cluster: &ClusterName) -> SiteView {
        let (state, opens_at, message) = match (self.window_of(cluster), self.wall.now()) {
            (Some(Err(expected)), _) => {
                (SiteState::WrongWindow, None, format!("label {WINDOW_LABEL}: expected {expected}"))
            }
            (Some(Ok(window)), Some(now)) => match window.next_opening(now) {
                Some(at) => (SiteState::Closed, Some(at), format!("its window opens at {}", rfc3339(at))),
                None => (SiteState::Closed, None, "its window never opens".to_owned()),
            },
            _ => (SiteState::Closed, None, "the home does not know the time yet".to_owned()),
        };
        SiteView { cluster: cluster.clone(), state, opens_at, message }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn announced_time_follows_a_set_clock_and_not_a_delayed_reading() {
        let (mut clock, soak_ends) = (WallClock::default(), BootTime(60_000_000));
        let after = [(0, 1_000_000), (1_000_000, 1_000_999), (2_000_000, 1_009_000)].map(|(now, wall)| {
            clock.set(BootTime(now), WallTime(wall));
            clock.at(soak_ends).unwrap().0
        });
        assert_eq!(after, [1_060_000, 1_060_000, 1_067_000]);
    }
}
