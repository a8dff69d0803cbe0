//! The state of each *site*, a cluster with a replica of a service, derived from the reports of its copies.

use std::collections::BTreeMap;

use codeco_protocol::api::SiteState;
use codeco_protocol::ids::ClusterName;
use codeco_protocol::messages::RunPhase;
use codeco_protocol::units::{BootTime, Micros};

use super::policy::Policy;
use super::stability::{CrashLoopDetector, Stability};
use super::{is_down, is_uninstalled};
use crate::home::{App, Home, HomeMandate, ServiceSpec};
use crate::lead::is_available;

/// Time for which a reachable site that reports nothing holds up the others.
const REPORT_WAIT_MAX: Micros = Micros::from_secs(30);
/// Time for which an unreachable site keeps its place in a wave. A change of its leader must not bring the version to
/// a further site.
const PLACE_KEPT_FOR: Micros = Micros::from_secs(30);

/// The replicas of a service at one site, counted by state.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Survey {
    pub(super) is_reachable: bool,
    /// Copies of the newest generation that were serving at their last report.
    pub(super) serving: u32,
    /// Those of the serving copies that are parked, and so prove nothing.
    parked: u32,
    /// Copies that a rollback has left alone.
    pub(super) restored: u32,
    /// Copies of the newest generation that are starting or have failed.
    unready: u32,
    failed: u32,
    /// Those of the unready copies that have been starting for too long.
    stuck: u32,
    /// Those of the unready copies that have been ready before.
    relapsed: u32,
    /// Copies of the newest generation that wait for their node.
    waiting: u32,
    /// Copies to update or to remove.
    outdated: u32,
    /// Copies in deselected places, which stay while the newest generation serves nowhere.
    pub(super) deselected: u32,
    /// Places that this rollout has taken their replica from.
    pub(super) vacated: u32,
    /// Outdated copies that must wait for the site's window.
    awaiting_window: u32,
    /// Pinned replicas that the site has never had.
    uninstalled: u32,
    unreported: u32,
    /// Those of the unready and unreported copies whose replicas have been added and have yet to serve.
    added: u32,
    /// The most times that one copy of the newest generation has become unready after being ready.
    relapses: u32,
    /// True if a replica is picked for the newest generation.
    is_picked: bool,
    /// True if such a replica still has its old copy.
    is_replacing: bool,
    /// True if an earlier rollout has left a copy that does not serve.
    pub(super) is_down: bool,
    /// True if the newest generation has changed the site's workload.
    pub(super) is_changed: bool,
}

/// A home's memory of a site during one rollout.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Site {
    pub(super) state: SiteState,
    /// True from the site's admission to a wave until it is updated, falls silent or closes its window.
    pub(super) is_admitted: bool,
    /// True if the site was ever admitted.
    pub(super) was_admitted: bool,
    pub(super) serves_newest: bool,
    /// True if a broken copy here has stopped the rollout. Only a serving copy ends that: if draining or losing the
    /// broken one did, the rollout would go on to break the next cluster.
    pub(super) has_shown_failure: bool,
    /// The time until which the site keeps its place in a wave, while it is off.
    place_kept_until: Option<BootTime>,
    /// The start of the wait for the site, and the copies that were serving then.
    awaited: Option<(BootTime, u32)>,
    crash_loop: CrashLoopDetector,
}

impl Default for Site {
    fn default() -> Self {
        Self {
            state: SiteState::Unknown,
            is_admitted: false,
            was_admitted: false,
            serves_newest: false,
            has_shown_failure: false,
            place_kept_until: None,
            awaited: None,
            crash_loop: CrashLoopDetector::default(),
        }
    }
}

impl Home {
    /// Returns `true` if a replica leaves its cluster for another, has yet to ask for one, or has just arrived.
    pub(super) fn is_placing(&self, app: &App, service: &ServiceSpec) -> bool {
        let wanted = app.wanted(service).filter_map(|index| app.replica(&service.name, index));
        let mut counted = wanted.filter(|entry| entry.pin.is_none());
        counted.any(|entry| match &entry.mandate {
            Some(held) => {
                let brings_version = self.has_just_arrived(held)
                    && held.reported_generation() >= Some(service.spec.generation);
                (held.recalling || brings_version) && self.is_reachable(&held.cluster)
            }
            None => entry.waiting.is_none(),
        })
    }

    /// Returns `true` if the first copy under an assignment is about to start.
    fn has_just_arrived(&self, held: &HomeMandate) -> bool {
        held.unstarted_since.is_some_and(|since| self.wall.last_pass.since(since) < REPORT_WAIT_MAX)
    }

    /// Counts the replicas of a service by site.
    pub(super) fn survey<'a>(
        &self,
        app: &'a App,
        service: &ServiceSpec,
    ) -> BTreeMap<&'a ClusterName, Survey> {
        let mut sites: BTreeMap<&ClusterName, Survey> = BTreeMap::new();
        let may_remove = self.serves_somewhere(app, service);
        for (_, entry) in app.entries(&service.name).filter(|(_, entry)| entry.was_deselected(service)) {
            if let Some(pin) = entry.place() {
                sites.entry(&pin.cluster).or_default().vacated += 1;
            }
        }
        for index in app.wanted(service) {
            let Some(entry) = app.replica(&service.name, index) else { continue };
            let held = entry.mandate.as_ref().filter(|held| !held.recalling);
            let pinned = entry.pin.as_ref().map(|pin| &pin.cluster);
            let Some(cluster) = held.map(|held| &held.cluster).or(pinned) else { continue };
            let site = sites.entry(cluster).or_default();
            let Some(held) = held else {
                site.uninstalled += u32::from(is_uninstalled(entry));
                continue;
            };
            let outdated_before = site.outdated;
            let is_outdated = held
                .accepted
                .as_ref()
                .is_some_and(|(it, ..)| !app.is_up_to_date_in(service, &held.cluster, *it));
            if self.awaits_removal(app, service, entry) {
                site.outdated += u32::from(may_remove);
                site.deselected += u32::from(!may_remove);
            } else if !(is_outdated && self.is_pinned_to_cordon(service, entry)
                || entry.is_held_up_by_source(is_outdated))
            {
                site.count(app, service, held, entry.has_place_in(service));
            }
            if site.outdated > outdated_before && self.awaits_window(app, service, held) {
                site.awaiting_window += 1;
            }
        }
        for (cluster, site) in &mut sites {
            site.is_changed = !app.is_spared(service, cluster);
            site.is_reachable = self.clusters.get(*cluster).is_some_and(|facts| facts.reachable);
        }
        sites
    }
}

impl Survey {
    /// Returns the survey of a site whose replicas have all left.
    pub(super) fn of_deserted_site() -> Self {
        Self { is_changed: true, ..Self::default() }
    }

    fn count(&mut self, app: &App, service: &ServiceSpec, held: &HomeMandate, is_pinned: bool) {
        let newest = service.spec.generation;
        // With overrides, a site may have had its newest workload since an earlier generation.
        let first = app.unchanged_since(service, &held.cluster);
        let is_picked = held.rolling.is_some_and(|pick| (first..=newest).contains(&pick.generation));
        let is_added = !is_picked && held.readiness.is_added();
        let (Some((generation, ..)), Some(phase)) = (&held.accepted, held.phase) else {
            self.unreported += 1;
            if is_added {
                self.added += 1;
            }
            self.is_picked |= is_picked;
            return;
        };
        if *generation < first && app.is_up_to_date_in(service, &held.cluster, *generation) {
            self.restored += 1;
            self.serving += u32::from(is_available(phase));
            return;
        }
        self.is_picked |= is_picked;
        let is_node_silent = phase == RunPhase::Waiting && held.rolling.is_none();
        if *generation < first {
            // A pinned replica cannot be updated while its node is silent.
            self.outdated += u32::from(!(is_pinned && is_node_silent));
            self.is_replacing |= is_picked;
            self.is_down |= is_down(held);
            return;
        }
        self.relapses = self.relapses.max(held.readiness.relapses());
        // A woken replica that has yet to start says no more about the version than it did while it was parked.
        let is_waking = phase == RunPhase::Waiting && !is_picked && held.readiness.was_parked();
        if is_available(phase) || is_waking {
            self.serving += 1;
            if held.readiness.was_parked() {
                self.parked += 1;
            }
        } else if is_node_silent {
            self.waiting += 1;
        } else {
            self.unready += 1;
            self.failed += u32::from(phase == RunPhase::Failed);
            if held.is_stuck(&service.spec) {
                self.stuck += 1;
            }
            if held.readiness.relapses() > 0 {
                self.relapsed += 1;
            }
            if is_added {
                self.added += 1;
            }
        }
    }

    /// Returns `true` if added replicas are starting, and every other copy is known to be as it was.
    pub(super) fn is_scaling_up(&self) -> bool {
        self.added > 0 && self.added == self.unready + self.unreported
    }

    /// Returns `true` if the change is none of the site's, so that it must fill no wave. A copy that has failed in
    /// an earlier rollout keeps its pick, and so still holds this one up.
    pub(super) fn is_spared(&self) -> bool {
        !self.is_changed && !self.is_picked && !self.has_work() && self.deselected + self.vacated == 0
    }

    /// Returns `true` if the site has a replica to update or to install.
    pub(super) fn has_work(&self) -> bool {
        self.outdated + self.uninstalled > 0
    }

    /// Returns `true` if the site is known to have no replica left to update.
    pub(super) fn is_updated(&self) -> bool {
        self.serving + self.restored + self.vacated > 0
            && self.unready + self.outdated + self.deselected + self.uninstalled + self.unreported == 0
    }
}

impl Site {
    /// Returns a site whose broken copies have stopped the rollout.
    pub(super) fn failed() -> Self {
        Self { state: SiteState::Failed, has_shown_failure: true, ..Self::default() }
    }

    /// Returns `true` if the site must count as failed once its new copies are gone.
    pub(super) fn tells_against_version(&self) -> bool {
        self.has_shown_failure || self.crash_loop.is_relapsing()
    }

    /// Returns `true` if the site has the version or is getting it.
    pub(super) fn is_reached(&self) -> bool {
        use SiteState::{Failed, Unready, Updated, Updating};
        matches!(self.state, Failed | Unready | Updating | Updated)
    }

    /// Returns `true` if no other site may be admitted in this one's place.
    pub(super) fn takes_a_place(&self) -> bool {
        self.is_reached() || self.place_kept_until.is_some()
    }

    /// Brings the site's state up to date.
    pub(super) fn observe(&mut self, now: BootTime, policy: &Policy, survey: &Survey) {
        // Copies that were crashing when they left will never reach the deadline.
        if self.crash_loop.is_relapsing() && survey.serving + survey.unready == 0 {
            *self = Self { was_admitted: self.was_admitted, ..Self::failed() };
        }
        let was_reached = self.was_admitted && self.takes_a_place();
        self.state =
            if survey.is_reachable { self.judge(now, policy, survey) } else { self.judge_off(survey) };
        if was_reached && matches!(self.state, SiteState::Off | SiteState::Unknown) {
            self.place_kept_until.get_or_insert(now + PLACE_KEPT_FOR);
            self.place_kept_until.take_if(|until| *until <= now);
        } else {
            self.place_kept_until = None;
        }
        if !survey.is_reachable {
            self.awaited = None;
        }
        self.is_admitted &=
            survey.is_reachable && !matches!(self.state, SiteState::Updated | SiteState::Closed);
        self.was_admitted |= self.is_admitted;
        self.serves_newest = survey.serving > 0;
    }

    /// Judges a site that cannot be reached. A version may have cut it off, so its failure still counts.
    fn judge_off(&self, survey: &Survey) -> SiteState {
        match self.state {
            SiteState::Failed => SiteState::Failed,
            // Only a failed site keeps its picks while it is off, so a restarted home must fear a failure.
            _ if survey.is_picked && survey.unreported > 0 => SiteState::Unready,
            _ => SiteState::Off,
        }
    }

    fn judge(&mut self, now: BootTime, policy: &Policy, survey: &Survey) -> SiteState {
        let is_idle = survey.parked + survey.added > 0 && survey.serving == survey.parked;
        let is_in_doubt = is_idle && self.crash_loop.pause(now);
        let stability = self.crash_loop.observe(now, policy, survey.relapses, survey.relapsed);
        let has_broken_copy = survey.failed + survey.stuck > 0 || stability == Stability::CrashLooping;
        if self.state == SiteState::Failed && has_broken_copy {
            self.has_shown_failure = true;
        } else if survey.serving > survey.parked {
            self.has_shown_failure = false;
        }
        if survey.is_updated() && !self.has_shown_failure {
            self.awaited = None;
            return match stability {
                Stability::Steady if !is_in_doubt => SiteState::Updated,
                Stability::Steady | Stability::Relapsed => SiteState::Unready,
                Stability::CrashLooping => SiteState::Failed,
            };
        }
        // A pick from the journal shows that an earlier life of this home admitted the site.
        self.is_admitted |= survey.is_replacing;
        let is_installing = survey.uninstalled > 0 || (survey.waiting > 0 && survey.serving == 0);
        // An admitted site whose nodes fall silent leaves its place to another.
        self.is_admitted &= survey.has_work() || survey.unready + survey.unreported + survey.waiting > 0;
        // A site that only waits for the disruption budget has no deadline.
        let is_awaited =
            survey.is_picked || survey.unready + survey.unreported > 0 || (self.is_admitted && is_installing);
        let earlier = self.awaited.filter(|(_, serving)| *serving >= survey.serving);
        self.awaited = is_awaited.then(|| earlier.unwrap_or((now, survey.serving)));
        let waited = self.awaited.map_or(Micros::ZERO, |(since, _)| now.since(since));
        let has_new_copy = self.is_admitted || survey.unready > 0 || survey.is_picked;
        let has_failed = survey.failed > 0
            || self.has_shown_failure
            || stability == Stability::CrashLooping
            || (has_new_copy && waited >= policy.progress_deadline)
            || (is_awaited && self.state == SiteState::Failed);
        let awaits_report = survey.unreported > 0 && waited < REPORT_WAIT_MAX;
        // A replica that has moved here may bring the version, whatever the window.
        let may_be_starting = survey.unready > 0 || awaits_report;
        if has_failed {
            SiteState::Failed
        } else if survey.outdated > 0 && survey.awaiting_window == survey.outdated && !may_be_starting {
            SiteState::Closed
        } else if self.is_admitted {
            SiteState::Updating
        } else if has_new_copy {
            SiteState::Unready
        } else if awaits_report {
            SiteState::Unknown
        } else if survey.has_work() || survey.deselected > 0 {
            SiteState::Due
        } else {
            SiteState::Off
        }
    }
}

#[cfg(test)]
mod tests {
    use SiteState::{Closed, Due, Failed, Off, Unknown, Unready, Updated, Updating};

    use super::*;

    /// Returns the state of a cluster after each survey. Surveys are 30 s apart, and the deadline is 60 s.
    fn states<const N: usize>(mut site: Site, surveys: [Survey; N]) -> [SiteState; N] {
        let mut policy = Policy::default();
        policy.progress_deadline = Micros::from_secs(60);
        policy.soak = Micros::from_secs(60);
        let mut now = BootTime(0);
        surveys.map(|survey| {
            now = now + Micros::from_secs(30);
            site.observe(now, &policy, &survey);
            site.state
        })
    }

    fn admitted() -> Site {
        Site { is_admitted: true, ..Site::default() }
    }

    #[test]
    fn state_of_a_cluster_follows_from_its_replicas_its_admission_and_the_time() {
        let empty = Survey { is_reachable: true, ..Survey::default() };
        let serving = Survey { serving: 1, ..empty };
        let outdated = Survey { outdated: 1, ..serving };
        let (unready, overdue) = ([Unready, Unready, Failed], [Updating, Updating, Failed]);
        for (survey, outside_its_wave, in_its_wave) in [
            (empty, [Off; 3], [Off; 3]),
            (serving, [Updated; 3], [Updated; 3]),
            (Survey { vacated: 1, ..empty }, [Updated; 3], [Updated; 3]),
            (Survey { restored: 1, ..empty }, [Updated; 3], [Updated; 3]),
            (outdated, [Due; 3], [Updating; 3]),
            (Survey { waiting: 1, ..outdated }, [Due; 3], [Updating; 3]),
            (Survey { outdated: 1, ..empty }, [Due; 3], [Updating; 3]),
            (Survey { is_picked: true, ..outdated }, unready, overdue),
            (Survey { is_picked: true, is_replacing: true, ..outdated }, overdue, overdue),
            (Survey { unready: 1, ..serving }, unready, overdue),
            (Survey { unready: 1, failed: 1, ..serving }, [Failed; 3], [Failed; 3]),
            (Survey { unreported: 1, ..serving }, [Unknown, Off, Off], overdue),
            (Survey { uninstalled: 1, ..serving }, [Due; 3], overdue),
            (Survey { waiting: 1, ..empty }, [Off; 3], overdue),
            (Survey { deselected: 1, ..serving }, [Due; 3], [Due; 3]),
            (Survey { awaiting_window: 1, ..outdated }, [Closed; 3], [Closed; 3]),
            (Survey { awaiting_window: 1, unready: 1, ..outdated }, unready, overdue),
            (
                Survey { awaiting_window: 1, unreported: 1, ..outdated },
                [Unknown, Closed, Closed],
                [Updating, Closed, Closed],
            ),
            (Survey { is_reachable: false, is_picked: true, ..outdated }, [Off; 3], [Off; 3]),
        ] {
            assert_eq!(states(Site::default(), [survey; 3]), outside_its_wave, "{survey:?}");
            assert_eq!(states(admitted(), [survey; 3]), in_its_wave, "{survey:?}");
        }
    }

    #[test]
    fn failure_outlasts_the_parking_of_its_replicas() {
        let serving = Survey { is_reachable: true, serving: 1, ..Survey::default() };
        assert_eq!(states(Site::failed(), [Survey { parked: 1, ..serving }, serving]), [Failed, Updated]);
    }

    #[test]
    fn time_without_running_copies_does_not_end_a_crash_loop() {
        let serving = Survey { is_reachable: true, serving: 1, ..Survey::default() };
        let [once, twice] = [1, 2].map(|relapses| Survey { relapses, ..serving });
        let parked = Survey { parked: 1, ..serving };
        let surveys = [once, twice, parked, parked, parked, serving, serving];
        assert_eq!(states(admitted(), surveys)[4..], [Unready, Updated, Updated]);
        assert_eq!(states(admitted(), [once, twice, parked, parked, parked, once])[5], Failed);
        assert_eq!(states(admitted(), [once, parked]), [Unready, Updated], "one restart is no crash loop");
    }

    #[test]
    fn start_of_another_replica_does_not_make_one_restart_a_failure() {
        let empty = Survey { is_reachable: true, ..Survey::default() };
        let recovered = Survey { serving: 1, relapses: 1, ..empty };
        let starting = Survey { unready: 1, ..recovered };
        assert_eq!(states(admitted(), [recovered, starting, empty])[2], Off);
    }

    #[test]
    fn deadline_starts_over_with_each_further_replica_that_serves() {
        let serving = |serving| Survey { is_reachable: true, unready: 1, serving, ..Survey::default() };
        assert_eq!(states(admitted(), [0, 1, 1, 1].map(serving)), [Updating, Updating, Updating, Failed]);
    }
}
