//! The progress of a rollout as operators see it: its counts, what each replica waits for, and stalls.

use std::collections::BTreeMap;
use std::fmt;

use codeco_protocol::api::{RolloutPhase, RolloutView};
use codeco_protocol::ids::{AppUid, ReplicaId, ServiceName};
use codeco_protocol::units::{BootTime, Micros};

use super::{App, Home, HomeNote, ServiceSpec};

/// Time that a new copy may take to become ready before an event reports the rollout as stalled.
const STALLED_AFTER: Micros = Micros::from_secs(10);

/// A copy of the newest generation that a rollout is waiting for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct AwaitedCopy {
    pub(super) generation: u64,
    pub(super) index: u32,
}

/// The wait for a new copy.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Stall {
    copy: AwaitedCopy,
    since: BootTime,
    is_reported: bool,
}

/// The reason why a copy is not replaced, moved or removed yet. It prints as the rest of a sentence that
/// begins with «waits».
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RolloutWait {
    /// A service that this one is placed near has not finished its rollout.
    Leader,
    /// Its cluster is not in the present wave.
    Wave,
    /// The rollout admits no cluster.
    Halt,
    /// Its cluster's window is closed.
    Window,
    /// Its cluster cannot be reached.
    Cluster,
    /// It is pinned, and its cluster runs no copy of it.
    Node,
    /// It is pinned to a cordoned node.
    Cordon,
    /// It is starting in the last good version, and the newest one is unproven.
    Start,
    /// Other replicas have all slots.
    Slot,
    /// A copy of the newest generation was ready and no longer is.
    Relapse,
    /// It must stop first, and the disruption budget is used up.
    Budget,
    /// It is picked, and may stop only once its successor is ready.
    Successor,
    /// It must stop first, and the service has no disruption budget at all.
    NoBudget,
    /// It is picked, and no node of its cluster can take its successor.
    Room,
    /// Its place is deselected, and the newest generation serves nowhere.
    Proof,
    /// It is picked, and its lead may have a specification that a rollback has withdrawn.
    Confirmation,
    /// It is a job whose run is left to end by itself.
    Run,
    /// It should leave its cluster, and its data holds it there.
    Data,
    /// Its cluster has no source with which the next copy could start.
    Source,
    /// The newest version has stalled before, and could only be tried again by stopping this copy.
    Retry,
}

impl fmt::Display for RolloutWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Leader => "until the services that it follows are up to date",
            Self::Wave => "for its cluster's wave",
            Self::Halt => "until the rollout goes on",
            Self::Window => "for its cluster's maintenance window",
            Self::Cluster => "until its cluster can be reached",
            Self::Node => "for its node",
            Self::Cordon => "until its node is uncordoned",
            Self::Source => "until its source is back",
            Self::Start => "until it has started in its present version",
            Self::Slot => "until the replicas that are being replaced are ready",
            Self::Relapse => "until the copies of the new version are ready again",
            Self::Budget => "until maxUnavailable allows it to stop",
            Self::NoBudget => "because the old copy must stop first, which `maxUnavailable: 0` forbids",
            Self::Successor => {
                "for a ready successor, because maxUnavailable forbids stopping first"
            }
            Self::Retry => "because the new version did not become ready; roll back, or retry with `codeco restart`",
            Self::Room => "until a node can run the new copy",
            Self::Proof => "until the new version serves somewhere, because its selectors exclude this place",
            Self::Confirmation => "until its cluster confirms the rollback",
            Self::Run => "until its run has ended; `codeco restart` stops the run",
            Self::Data => "because its data holds it in its cluster; `dataPolicy: leaveBehind` lets it go without the data",
        })
    }
}

/// The progress of a service's rollout.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Progress {
    /// Desired number of replicas.
    pub wanted: u32,
    /// Replicas known to be serving the newest specification, on a node that they need not leave.
    pub current: u32,
    /// Replicas known to be serving any specification.
    pub available: u32,
    /// Replicas being replaced now.
    pub moving: Vec<u32>,
    /// Replicas whose replacement has not begun.
    pub waiting: Vec<u32>,
    /// The reason for each replica whose replacement does not go on now, by index.
    pub waits: BTreeMap<u32, RolloutWait>,
    /// The state of its waves and windows, if it has waves or waits for a window.
    pub rollout: Option<RolloutView>,
    /// True if the change is done, and all that remains are moves for which no other cluster is found or allowed.
    pub has_only_blocked_moves: bool,
    /// True until the last wave of a staged rollout has soaked.
    pub awaits_soak: bool,
}

impl Progress {
    /// Returns `true` if any replica remains to be replaced, or the change may still fail its last wave.
    #[must_use]
    pub fn is_under_way(&self) -> bool {
        !self.moving.is_empty() || !self.waiting.is_empty() || self.awaits_soak
    }

    /// Returns the indices of the waiting replicas, grouped by their reason.
    #[must_use]
    pub fn waits_by_reason(&self) -> BTreeMap<RolloutWait, Vec<u32>> {
        let mut groups: BTreeMap<RolloutWait, Vec<u32>> = BTreeMap::new();
        for (index, reason) in &self.waits {
            groups.entry(*reason).or_default().push(*index);
        }
        groups
    }

    /// Returns a sentence for each reason for which replicas of `service` wait.
    #[must_use]
    pub fn describe_waits(&self, service: &ServiceName) -> Vec<String> {
        let describe = |(reason, indices): (RolloutWait, Vec<u32>)| match indices.as_slice() {
            [] => None,
            [only] => Some(format!("{service}-{only} waits {reason}")),
            [first, others @ ..] => {
                Some(format!("{service}-{first} (and {} more) waits {reason}", others.len()))
            }
        };
        self.waits_by_reason().into_iter().filter_map(describe).collect()
    }

    fn unsettled(&self) -> impl Iterator<Item = u32> {
        self.moving.iter().chain(&self.waiting).copied()
    }

    /// Says why replicas are left although the waves are complete. Those pass over cordoned and silent nodes, and
    /// ignore moves.
    fn qualify_completion(&mut self, service: &ServiceName) {
        let waits = self.describe_waits(service);
        let rest = if waits.is_empty() {
            "some copies are still being replaced".to_owned()
        } else {
            waits.join("; ")
        };
        if let Some(rollout) = self.rollout.as_mut().filter(|rollout| rollout.phase == RolloutPhase::Complete)
        {
            rollout.message = format!("{}, but {rest}", rollout.message);
        }
    }
}

impl Home {
    /// Returns the progress of a service's rollout.
    #[must_use]
    pub fn progress(&self, uid: AppUid, service: &ServiceName) -> Progress {
        let Some(app) = self.apps.get(&uid) else { return Progress::default() };
        let Some(service) = app.service(service) else { return Progress::default() };
        let mut progress = self.count_progress(app, service);
        progress.rollout = self.rollout_view(app, service);
        progress.awaits_soak = app.awaits_soak(service) && !app.deleting;
        if progress.is_under_way() && !app.deleting {
            progress.waits = self.next_rollout_step(app, service).waits;
            let held: Vec<u32> =
                progress.unsettled().filter(|index| self.is_held_by_data(app, service, *index)).collect();
            progress.waits.extend(held.into_iter().map(|index| (index, RolloutWait::Data)));
            progress.has_only_blocked_moves = self.has_only_blocked_moves(app, service, &progress);
            progress.qualify_completion(&service.name);
        }
        progress
    }

    /// Returns `true` if a replica should leave its cluster now, and its data rules out all others.
    pub(super) fn is_held_by_data(&self, app: &App, service: &ServiceSpec, index: u32) -> bool {
        let key = (service.name.clone(), index);
        let Some(held) = app.replicas.get(&key).and_then(|entry| entry.mandate.as_ref()) else {
            return false;
        };
        // An outdated copy without a pick waits for its update first.
        let is_due =
            held.rolling.is_some() || app.running_generation(service, held) >= Some(service.spec.generation);
        is_due
            && self.is_serving(held)
            && (self.must_leave_cluster(held) || self.is_misplaced(app, &key, held))
            && self.tied_cluster(app, &key) == Some(&held.cluster)
    }

    fn has_only_blocked_moves(&self, app: &App, service: &ServiceSpec, progress: &Progress) -> bool {
        let serves_newest = |index| {
            let held = app.replica(&service.name, index).and_then(|entry| entry.mandate.as_ref());
            held.is_some_and(|held| {
                self.is_serving(held)
                    && app.running_generation(service, held) >= Some(service.spec.generation)
            })
        };
        progress.waits.values().any(|reason| matches!(reason, RolloutWait::Data | RolloutWait::Room))
            && progress.unsettled().all(|index| progress.waits.contains_key(&index) && serves_newest(index))
    }

    pub(super) fn count_progress(&self, app: &App, service: &ServiceSpec) -> Progress {
        let mut progress = Progress::default();
        for index in app.wanted(service) {
            progress.wanted += 1;
            if app.has_finished(&service.name, index) {
                progress.available += 1;
                progress.current += 1;
                continue;
            }
            let Some(entry) = app.replica(&service.name, index) else { continue };
            let Some(held) = &entry.mandate else { continue };
            let is_newest = app.running_generation(service, held) >= Some(service.spec.generation);
            let is_settled = is_newest && !self.is_leaving(held);
            let is_serving = self.is_serving(held);
            progress.available += u32::from(is_serving);
            progress.current += u32::from(is_serving && is_settled);
            if held.rolling.is_some() || self.is_moving_out(entry) {
                progress.moving.push(index);
            } else if held.accepted.is_some() && !is_settled {
                progress.waiting.push(index);
            }
        }
        progress
    }
}

impl App {
    /// Tracks the copy that a service's rollout is waiting for. Returns an event, once, if the wait is too
    /// long.
    pub(super) fn note_stall(
        &mut self,
        now: BootTime,
        service: ServiceName,
        copy: Option<AwaitedCopy>,
    ) -> Option<HomeNote> {
        let previous = self.stalls.remove(&service);
        let copy = copy?;
        let going_on = previous.filter(|stall| stall.copy == copy);
        let mut stall = going_on.unwrap_or(Stall { copy, since: now, is_reported: false });
        let waited = now.since(stall.since);
        // A copy counts as serving only after it has been ready for `min_ready`, so add that to the limit.
        let should_report = !stall.is_reported
            && waited >= STALLED_AFTER
            && waited.0 - STALLED_AFTER.0 >= self.service(&service)?.spec.min_ready(Micros::ZERO).0;
        stall.is_reported |= should_report;
        self.stalls.insert(service.clone(), stall);
        let replica = ReplicaId { app: self.spec.context.uid, service, index: copy.index };
        should_report.then_some(HomeNote::Stalled(replica, copy.generation, waited))
    }

    /// Returns the index of the replica on which a service's rollout has stalled.
    #[must_use]
    pub fn stalled(&self, service: &ServiceName) -> Option<u32> {
        self.stalls.get(service).filter(|stall| stall.is_reported).map(|stall| stall.copy.index)
    }

    /// Returns `true` if the newest version has stalled or failed. A replica that has served in that version and
    /// stalls on its way to another node is a blocked drain instead.
    #[must_use]
    pub fn has_stopped_rollout(&self, service: &ServiceSpec) -> bool {
        let stalled = self.stalled(&service.name).and_then(|index| self.replica(&service.name, index));
        self.has_failed_version(service) || stalled.is_some_and(|it| !self.is_up_to_date(service, it.served))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn complete_rollout_names_the_replica_that_it_has_passed_over() {
        let service = ServiceName::new("web").unwrap();
        let rollout = serde_json::json!({
            "service": "web", "generation": 2, "phase": RolloutPhase::Complete, "wave": 1, "waves": 1, "clusters": 2,
            "clustersUpdated": 2, "message": "every cluster has it", "sites": [],
        });
        let mut progress = Progress {
            waits: BTreeMap::from([(3, RolloutWait::Cordon)]),
            rollout: Some(serde_json::from_value(rollout).unwrap()),
            ..Progress::default()
        };
        progress.qualify_completion(&service);
        let expected = "every cluster has it, but web-3 waits until its node is uncordoned";
        assert_eq!(progress.rollout.unwrap().message, expected);
    }
}
