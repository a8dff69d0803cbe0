//! Changes in waves and within maintenance windows. This module decides which clusters may be updated;
//! `rollout.rs` then picks their replicas within the disruption budget.
//!
//! The journal holds no wave. Its state follows from the copies' generations and phases, from the marks of
//! places that have lost their replica, and from the picks: a copy that has failed keeps a pick, and one that
//! is merely out of reach loses it. So a restarted home knows of a bad version even while the cluster that
//! showed it is off.

mod fallback;
mod policy;
mod run;
mod sites;
mod stability;
mod view;
mod windows;

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::api::StatusReason;
use codeco_protocol::api::{EventType, GROUP_LABEL, RolloutPhase, SiteState};
use codeco_protocol::ids::{AppName, AppUid, ClusterName, ReplicaId, ServiceName};
use codeco_protocol::messages::RunPhase;
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::workload::PartitionPolicy;

use super::pins::Absence;
use super::{
    App, Home, HomeMandate, HomeNote, HomeOutput, HomeRecord, HomeReplica, Pick, RolloutWait, Scope,
    ServiceSpec,
};
use crate::lead::is_available;
use crate::rules::Rule;
pub use fallback::RollbackObstacle;
use policy::Policy;
pub(super) use policy::has_waves;
use run::{Facts, Run};
pub(super) use stability::ReadinessHistory;
pub(super) use windows::WallClock;

/// The generation of a pick that moves a copy without updating it. A lead keeps its own specification when it
/// is offered a lower generation, and every real one is higher.
pub(crate) const KEEP_VERSION: u64 = 0;
/// Time after a change from which an unready copy of the previous rollout is broken, and not just starting.
const START_WAIT: Micros = Micros::from_secs(30);
/// Status message of a pinned replica whose cluster has not been admitted.
const AWAITS_WAVE: &str = "its cluster waits for its wave";

/// An event of a rollout in waves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WaveNote {
    /// Namespace of the application.
    pub namespace: codeco_protocol::ids::Namespace,
    /// The application.
    pub app: AppName,
    /// The phase that the rollout has entered: `Updating` for a new wave, `Stopped` or `Complete`.
    pub phase: RolloutPhase,
    /// Human-readable details.
    pub message: String,
}

impl WaveNote {
    /// Returns the severity and the reason of the event.
    #[must_use]
    pub fn event(&self) -> (EventType, &'static str) {
        match self.phase {
            RolloutPhase::Stopped => (EventType::Warning, "RolloutStopped"),
            RolloutPhase::Complete => (EventType::Normal, "RolloutComplete"),
            _ => (EventType::Normal, "WaveStarted"),
        }
    }
}

/// An application's rollout settings, and the rollout of each service if it has waves.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Waves {
    /// The generation of the application that `policy` was read for.
    generation: u64,
    /// The time at which it was read.
    since: BootTime,
    policy: Option<Box<Policy>>,
    runs: BTreeMap<ServiceName, Run>,
    /// True if this generation has failed, and an event has said why it is not rolled back.
    is_rollback_impossible: bool,
}

/// The permission to update an outdated copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Clearance {
    /// The copy may be picked.
    Given,
    /// An update that has begun goes on, and no other begins.
    Paused,
    /// The copy keeps its version, and loses a pick that its lead has not acted on.
    Withheld(RolloutWait),
}

/// Returns `true` for a copy that a rollout has left without service, if only for now.
fn is_down(held: &HomeMandate) -> bool {
    held.rolling.is_some_and(|pick| pick.generation != KEEP_VERSION)
        && held.phase.is_some_and(|phase| !is_available(phase))
}

/// Returns `true` for a pinned replica that its place has never had, or gets back.
fn is_uninstalled(entry: &HomeReplica) -> bool {
    let is_new_there =
        entry.pin.as_ref().is_some_and(|pin| entry.last_cluster.as_ref() != Some(&pin.cluster));
    entry.mandate.is_none() && (is_new_there || entry.absence == Some(Absence::Returning))
}

impl App {
    fn policy(&self) -> Option<&Policy> {
        self.waves.policy.as_deref().filter(|_| self.waves.generation == self.generation)
    }

    pub(super) fn has_waves(&self, service: &ServiceSpec) -> bool {
        self.waves.runs.contains_key(&service.name)
    }

    /// Like [`Self::is_in_waves`], by the records alone, which is all that another member has.
    #[must_use]
    pub fn has_unfinished_waves(&self) -> bool {
        !self.last_good.is_empty() && policy::has_waves(&self.spec)
    }

    /// Returns `true` while a rollout in waves is incomplete. Its soak, deadlines and windows then need a
    /// pass every second, also if no copy is outdated.
    #[must_use]
    pub fn is_in_waves(&self) -> bool {
        self.waves.runs.values().any(|run| run.phase != RolloutPhase::Complete)
    }

    /// Returns `true` until the last wave of a service's staged rollout has soaked.
    pub(super) fn awaits_soak(&self, service: &ServiceSpec) -> bool {
        let run = self.waves.runs.get(&service.name);
        run.is_some_and(|run| run.owes_soak() && run.phase != RolloutPhase::Complete)
    }

    /// Returns `true` if a cluster has or is getting a version whose staged rollout may still fail there.
    pub(super) fn is_under_watch(&self, service: &ServiceName, cluster: &ClusterName) -> bool {
        let Some(run) = self.waves.runs.get(service).filter(|run| run.owes_soak()) else { return false };
        let state = run.sites.get(cluster).map(|site| site.state);
        !matches!(run.phase, RolloutPhase::Complete | RolloutPhase::Stopped)
            && matches!(state, Some(SiteState::Updating | SiteState::Unready | SiteState::Updated))
    }

    /// Returns `true` if a replica has no cluster. It may yet go to one that a change concerns.
    fn has_unplaced_replica(&self, service: &ServiceSpec) -> bool {
        self.wanted(service)
            .any(|index| self.replica(&service.name, index).is_none_or(|it| it.mandate.is_none()))
    }

    /// Returns `true` if a service has waves, and none has admitted a cluster yet.
    pub(super) fn is_before_wave(&self, service: &ServiceSpec, cluster: &ClusterName) -> bool {
        if self.waves.generation != self.generation {
            return policy::may_have_section(self);
        }
        let run = self.waves.runs.get(&service.name).filter(|run| run.phase != RolloutPhase::Complete);
        run.is_some_and(|run| {
            !run.sites.get(cluster).is_some_and(|site| site.was_admitted || site.is_reached())
        })
    }

    /// Returns `true` if a wave has brought a service's newest version to a cluster, and it serves there.
    pub(super) fn has_wave_reached(&self, service: &ServiceSpec, cluster: &ClusterName) -> bool {
        let site = self.waves.runs.get(&service.name).and_then(|run| run.sites.get(cluster));
        site.is_some_and(|site| site.serves_newest)
    }

    /// Returns `true` if a broken copy has stopped a service's rollout. A cluster that is merely slow, unreachable or full
    /// says nothing about the version.
    pub(super) fn has_rollout_failed(&self, service: &ServiceSpec) -> bool {
        self.stalled(&service.name).is_some() || self.failed_clusters(service).next().is_some()
    }

    /// Returns the clusters whose broken copies have stopped a service's waves.
    pub(super) fn failed_clusters(&self, service: &ServiceSpec) -> impl Iterator<Item = &ClusterName> {
        let sites = self.waves.runs.get(&service.name).into_iter().flat_map(|run| &run.sites);
        sites.filter(|(_, site)| site.has_shown_failure).map(|(cluster, _)| cluster)
    }

    /// Returns `true` if a pinned replica's first copy must wait for its wave, because no earlier version can stand in.
    pub(super) fn awaits_wave(&self, key @ (service, _): &(ServiceName, u32), entry: &HomeReplica) -> bool {
        let Some(pin) = entry.pin.as_ref().filter(|_| is_uninstalled(entry) && !entry.is_idle_spare()) else {
            return false;
        };
        if self.last_good_for(key, &pin.cluster).is_some() && !self.may_be_fixed(key, &pin.cluster) {
            return false;
        }
        if self.waves.generation != self.generation {
            return policy::may_have_section(self);
        }
        self.waves.runs.get(service).is_some_and(|run| {
            let Some(site) = run.sites.get(&pin.cluster).filter(|site| site.is_admitted) else { return true };
            // A site may have failed because it had no room. Only its copy can end that halt.
            let keeps_trying = site.state == SiteState::Failed && Rule::FailedSiteKeepsTrying.is_enabled();
            run.halt.is_some() && !keeps_trying
        })
    }
}

impl Home {
    /// Returns `true` if the update of an outdated copy must wait for its cluster's window.
    fn awaits_window(&self, app: &App, service: &ServiceSpec, held: &HomeMandate) -> bool {
        // No window protects a broken copy, or interrupts an update.
        let is_exempt = is_down(held)
            && (held.phase == Some(RunPhase::Failed)
                || held.rolling.is_some_and(|pick| pick.generation == service.spec.generation)
                || self.wall.last_pass.since(app.waves.since) >= START_WAIT);
        let holds_up_drain = self.is_leaving(held) && held.is_broken(&service.spec);
        !is_exempt
            && !holds_up_drain
            && !service.spec.is_job()
            && self.is_window_closed(app, service, &held.cluster)
    }

    /// Returns the permission to update an outdated copy.
    pub(super) fn clearance(&self, app: &App, service: &ServiceSpec, held: &HomeMandate) -> Clearance {
        let run = app.waves.runs.get(&service.name);
        let is_admitted = |run: &Run| run.sites.get(&held.cluster).is_some_and(|site| site.is_admitted);
        let is_halted = run.is_some_and(|run| run.halt.is_some());
        let lacks_successor =
            held.phase == Some(RunPhase::Waiting) && held.rolling.is_some_and(|pick| pick.stop_first);
        if app.unconfirmed_rollback(service, held).is_some() {
            // This only takes back what the lead was permitted before.
            Clearance::Given
        } else if self.awaits_window(app, service, held) {
            Clearance::Withheld(RolloutWait::Window)
        } else if run.is_some_and(|run| run.awaits_repair)
            && (held.is_broken(&service.spec) || lacks_successor)
            && !service.has_failed(held)
        {
            Clearance::Given
        } else if run.is_some_and(|run| !is_admitted(run)) {
            Clearance::Withheld(if is_halted { RolloutWait::Halt } else { RolloutWait::Wave })
        } else if is_halted {
            Clearance::Paused
        } else {
            Clearance::Given
        }
    }

    /// Returns `true` if a copy of an admitted site may not stop, and no new copy is about to change that. The copies
    /// that an earlier version has broken then go first, whatever their wave, or each would wait for the other.
    fn awaits_repair(&self, app: &App, service: &ServiceSpec, run: &Run) -> bool {
        // With `each`, every cluster has a budget of its own.
        if service.spec.each().is_some() || service.max_unavailable == 0 {
            return false;
        }
        let mut unavailable = 0;
        let mut is_held_up = false;
        for (key, held) in app.mandates_of(&service.name) {
            let is_outdated = app.running_generation(service, held) < Some(service.spec.generation);
            let is_admitted = run.sites.get(&held.cluster).is_some_and(|site| site.is_admitted);
            if self.is_serving(held) {
                let must_stop_first = match held.rolling {
                    Some(pick) if pick.stop_first => false,
                    Some(_) => held.waits_for.is_some() || self.is_misplaced(app, key, held),
                    None => service.spec.partition == PartitionPolicy::Fence,
                };
                is_held_up |= is_outdated && is_admitted && must_stop_first;
            } else if is_outdated {
                unavailable += 1;
            } else {
                return false;
            }
        }
        is_held_up && unavailable >= service.max_unavailable
    }

    /// Advances the waves of the applications in `scope`.
    pub(super) fn advance_waves(&mut self, now: BootTime, scope: Scope, out: &mut Vec<HomeOutput>) {
        self.wall.last_pass = now;
        let is_concerned = |app: &App| !app.waves.runs.is_empty() || app.waves.generation != app.generation;
        let apps = self.apps.range(scope).filter(|(_, app)| !app.deleting && is_concerned(app));
        for uid in apps.map(|(uid, _)| *uid).collect::<Vec<_>>() {
            self.refresh_policy(now, uid, out);
            let Some(app) = self.apps.get_mut(&uid) else { continue };
            let mut runs = std::mem::take(&mut app.waves.runs);
            let Some(app) = self.apps.get(&uid) else { continue };
            let mut records = Vec::new();
            for (name, run) in &mut runs {
                let Some((service, policy)) = app.service(name).zip(app.policy()) else { continue };
                let note = self.advance_run(now, app, service, policy, run);
                out.extend(note.map(|note| HomeOutput::Note(HomeNote::Wave(note))));
                records.extend(self.failure_marks(uid, app, service, run));
            }
            if let Some(app) = self.apps.get_mut(&uid) {
                app.waves.runs = runs;
                app.explain_waiting_pins();
            }
            for record in records {
                if let HomeRecord::Rolling { replica, pick: None, .. } = &record {
                    self.note_withdrawn(now, replica);
                }
                self.record(record, out);
            }
        }
    }

    /// Reads the settings of a new generation, and starts a rollout for each service that has changed.
    fn refresh_policy(&mut self, now: BootTime, uid: AppUid, out: &mut Vec<HomeOutput>) {
        let Some(app) = self.apps.get(&uid).filter(|app| app.waves.generation != app.generation) else {
            return;
        };
        let mut policy = self.read_policy(uid, app).map(Box::new);
        for mark in policy.iter_mut().flat_map(|policy| std::mem::take(&mut policy.new_marks)) {
            self.record(HomeRecord::Marked { app: uid, mark }, out);
        }
        let Some(app) = self.apps.get_mut(&uid) else { return };
        let mut before = std::mem::take(&mut app.waves);
        let waves = policy.as_ref().map_or(&[][..], |policy| &policy.waves);
        let are_waves_new = before.policy.as_ref().is_none_or(|policy| policy.waves != waves);
        // A lead starts a job's next run in the newest version, without a pick.
        for service in app.spec.services.iter().filter(|s| !waves.is_empty() && !s.spec.is_job()) {
            let generation = service.spec.generation;
            let going_on = before.runs.remove(&service.name).filter(|run| run.generation == generation);
            let mut run = going_on.unwrap_or_else(|| {
                let failed = app.failed_rollout(service).into_iter().flat_map(|it| it.clusters);
                let sites =
                    failed.filter_map(|name| Some((ClusterName::new(name).ok()?, sites::Site::failed())));
                Run { generation, sites: sites.collect(), ..Run::default() }
            });
            if are_waves_new {
                (run.wave, run.announced, run.soaking_since) = (0, None, None);
            }
            app.waves.runs.insert(service.name.clone(), run);
        }
        app.waves.generation = app.generation;
        app.waves.since = now;
        app.waves.policy = policy;
    }

    /// Advances one service's rollout. Returns an event if a wave has started, or it has stopped or ended.
    fn advance_run(
        &self,
        now: BootTime,
        app: &App,
        service: &ServiceSpec,
        policy: &Policy,
        run: &mut Run,
    ) -> Option<WaveNote> {
        let failed = run.sites.iter().filter(|(_, site)| site.tells_against_version());
        let failed: Vec<ClusterName> = failed.map(|(cluster, _)| cluster.clone()).collect();
        let group = |cluster| self.clusters.get(cluster).and_then(|facts| facts.labels.get(GROUP_LABEL));
        let mut surveys = self.survey(app, service);
        for cluster in &failed {
            surveys.entry(cluster).or_insert_with(sites::Survey::of_deserted_site);
        }
        let all = surveys.into_iter().map(|(cluster, survey)| (cluster, (survey, group(cluster))));
        let (spared, facts): (Facts<'_>, Facts<'_>) = all.partition(|(_, (survey, _))| survey.is_spared());
        let groups_of = |sites: &Facts<'_>| -> BTreeSet<String> {
            sites.values().filter_map(|(_, group)| group.cloned()).collect()
        };
        run.spared_groups = groups_of(&spared);
        if !run.spared_groups.is_empty() {
            run.spared_groups = &run.spared_groups - &groups_of(&facts);
        }
        let before = run.phase;
        // A rollout whose replicas lack a cluster, or are spared, has nothing to update, but has proven nothing.
        let has_placed_none = facts.is_empty() && app.has_unplaced_replica(service);
        run.awaits_placement = has_placed_none || self.is_placing(app, service);
        run.has_soaked_before = app.has_soaked_before(service);
        let admitted = run.advance(now, policy, &facts);
        run.awaits_repair = self.awaits_repair(app, service, run);
        let wave = format!("wave {} of {}", run.wave + 1, policy.waves.len());
        let (phase, text) = match run.phase {
            _ if !admitted.is_empty() && run.announced != Some(run.wave) => {
                run.announced = Some(run.wave);
                let emergency =
                    policy.emergency(service).map(|reason| format!("; windows are ignored: {reason}"));
                let names = view::names(admitted.iter());
                (
                    RolloutPhase::Updating,
                    format!("{wave} starts with {names}{}", emergency.unwrap_or_default()),
                )
            }
            phase if phase == before => return None,
            RolloutPhase::Stopped => (run.phase, format!("stopped in {wave}: {}", run.explain(policy, None))),
            RolloutPhase::Complete if run.announced.take().is_some() => {
                (run.phase, run.explain(policy, None))
            }
            _ => return None,
        };
        let message = format!("generation {} of {}: {text}", run.generation, service.name);
        let context = &app.spec.context;
        Some(WaveNote { namespace: context.namespace.clone(), app: context.name.clone(), phase, message })
    }

    /// Returns the records that give a pick to each failed new copy, and take theirs from sites that are off.
    /// A pick permits nothing for a copy that already has its generation.
    fn failure_marks(&self, uid: AppUid, app: &App, service: &ServiceSpec, run: &Run) -> Vec<HomeRecord> {
        let (newest, mut records) = (service.spec.generation, Vec::new());
        for ((_, index), held) in app.mandates_of(&service.name).filter(|(_, held)| !held.recalling) {
            let Some(((running, ..), site)) = held.accepted.as_ref().zip(run.sites.get(&held.cluster)) else {
                continue;
            };
            let is_unready = *running >= app.unchanged_since(service, &held.cluster)
                && !held.phase.is_some_and(is_available);
            // The rollout clears the pick of a copy without its source, so the two would undo each other in every pass.
            let lacks_source =
                || app.replica(&service.name, *index).is_some_and(|entry| entry.is_held_up_by_source(false));
            let pick = match (site.state, held.rolling) {
                (SiteState::Failed, None)
                    if is_unready && run.phase != RolloutPhase::Complete && !lacks_source() =>
                {
                    Some(Pick { generation: newest.min(*running), stop_first: false })
                }
                (SiteState::Off, Some(pick))
                    if pick.generation == newest
                        && !self.clusters.get(&held.cluster).is_some_and(|facts| facts.reachable) =>
                {
                    None
                }
                _ => continue,
            };
            let replica = ReplicaId { app: uid, service: service.name.clone(), index: *index };
            records.push(HomeRecord::Rolling { replica, mandate: held.id, pick });
        }
        records
    }
}

impl App {
    /// Gives the replicas that wait for their wave a status message.
    fn explain_waiting_pins(&mut self) {
        let unexplained = self.replicas.iter().filter(|(key, entry)| {
            entry.waiting.as_ref().is_none_or(|it| it.reason != StatusReason::WaitingForWave)
                && self.awaits_wave(key, entry)
        });
        for key in unexplained.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            self.replicas.get_or_default(key).waiting =
                Some(super::Unplaced::new(StatusReason::WaitingForWave, AWAITS_WAVE));
        }
    }
}
