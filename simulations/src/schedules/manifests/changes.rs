//! The invariants about a change: it keeps its budget, its waves and the windows, and one of settings alone
//! stops nothing. Times are in microseconds.
//!
//! Faults and other orders stop copies too. So a change is watched only in calm weather, from a service at rest
//! until the next order that may move its copies.

use std::collections::BTreeSet;

use codeco_placement::home::ServiceSpec;
use codeco_placement::ledger::Maintenance;
use codeco_protocol::api::{
    CodecoApp, Quantity as _, RolloutPhase, SOAK_DEFAULT, SiteState, WINDOW_LABEL, Wave, Window,
};
use codeco_protocol::ids::{AppUid, ReplicaId};
use codeco_protocol::token::MandateId;
use codeco_protocol::units::{Micros, WallTime};
use codeco_protocol::workload::{Workload, WorkloadSpec};

use crate::engine::invariant::{Invariant, Violation, check};
use crate::generator::sites::{CANARY, TIER_LABEL};
use crate::generator::{Habit, Sight};
use crate::operations::{Environment, Weather};
use crate::oracles::Fate;
use crate::places::{Place, Room, Scene, Spot, has_claim};
use crate::schedules::world::World;

/// Time after an order within which the moves that it causes have begun.
const MOVES_BEGIN_WITHIN: u64 = 4_000_000;

/// A service whose copies all serve its present workload.
pub(super) struct AtRest {
    pub(super) service: ServiceSpec,
    has_channels: bool,
    /// The place of each copy, with its cluster.
    pub(super) serving: Vec<(Spot, usize)>,
}

/// The limits of the change that a service is going through.
#[derive(Debug)]
pub(super) struct Watch {
    /// The places that served before the change, each with its cluster.
    serving: Vec<(Spot, usize)>,
    /// The limits; `None` if the change must stop nothing.
    limits: Option<Limits>,
}

#[derive(Debug)]
struct Limits {
    budget: usize,
    is_budget_per_cluster: bool,
    /// The number of clusters that the change may reach until `first_wave_until`.
    first_wave: usize,
    first_wave_until: u64,
    /// The clusters whose window was closed when the change was applied.
    closed: BTreeSet<usize>,
    /// The clusters whose workload a change of overrides leaves as it is.
    spared: BTreeSet<usize>,
    reached: BTreeSet<usize>,
}

impl World {
    /// Ends all watches, because an order may move any copy.
    pub(crate) fn end_watches(&mut self) {
        self.history.watches.clear();
        self.history.owed_rollbacks.clear();
        self.history.disturbed_at = Some(self.now);
    }

    /// Takes a replica out of the watch of its service, because the load does not need it.
    pub(crate) fn end_watch_of(&mut self, cluster: usize, replica: &ReplicaId) {
        if let Some(watch) = self.history.watches.get_mut(&(replica.app, replica.service.clone())) {
            let spots = [Spot::Index(replica.index), Spot::Share(cluster, replica.index)];
            watch.serving.retain(|(spot, _)| !spots.contains(spot));
        }
    }

    /// Takes a replica out of the watch of its service, because its copy has crashed after it had become ready.
    pub(crate) fn end_watch_of_crashed(&mut self, node: usize, copy: &Workload) {
        let Place { app, service, spot } = self.place_of(node, copy);
        if let Some(watch) = self.history.watches.get_mut(&(app, service)) {
            watch.serving.retain(|(other, _)| *other != spot);
        }
    }

    /// A leader may wake a spare while its recall is on the way. That copy is not missed.
    pub(super) fn note_recall_of_spare(&mut self, replica: &ReplicaId, mandate: MandateId) {
        let entry =
            self.app(replica.app).and_then(|app| app.replicas.get(&(replica.service.clone(), replica.index)));
        if self.ranges().is_some_and(|it| it.was_ever_parked(replica, mandate))
            && entry.is_some_and(|it| it.is_idle_spare())
        {
            self.shared.oracles.history.note_fates(replica, mandate, &[Fate::Unwanted]);
            (0..self.clusters.len()).for_each(|cluster| self.end_watch_of(cluster, replica));
        }
    }

    fn is_undisturbed(&self) -> bool {
        self.shared.setup.weather == Weather::Calm
            && self.history.disturbed_at.is_none_or(|at| at + MOVES_BEGIN_WITHIN < self.now)
            && self.history.drained.is_empty()
            && (0..self.nodes.len()).all(|node| self.maintenance_of(node) != Some(Maintenance::Draining))
    }

    /// Returns those services of an application whose next change can be watched.
    pub(super) fn services_at_rest(&self, seat: usize, uid: AppUid) -> Vec<AtRest> {
        let Some(home) = self.home_at(seat).filter(|_| self.is_undisturbed()) else { return Vec::new() };
        let at_rest = |service: &ServiceSpec| {
            let progress = home.progress(uid, &service.name);
            let copies = self.copies().filter(|(_, process)| {
                process.workload.replica.app == uid && process.workload.replica.service == service.name
            });
            let copies: Vec<_> = copies.collect();
            let is_at_rest = progress.moving.is_empty()
                && progress.waiting.is_empty()
                && progress.current == progress.wanted
                && copies.len() == progress.wanted as usize
                && copies.iter().all(|(_, process)| {
                    let Workload { replica, token, .. } = &process.workload;
                    process.serves(replica) && !self.is_parked_copy(replica, *token)
                });
            let serving = copies.iter().map(|(node, process)| {
                (self.place_of(*node, &process.workload).spot, self.nodes[*node].cluster)
            });
            let has_channels = home.app(uid).is_some_and(|app| !app.spec.context.channels.is_empty());
            is_at_rest.then(|| AtRest { service: service.clone(), has_channels, serving: serving.collect() })
        };
        let services =
            home.app(uid).filter(|app| !app.deleting).into_iter().flat_map(|app| &app.spec.services);
        services
            .filter(|service| !service.spec.is_job() && !service.spec.follows_carbon())
            // Sources move copies at any time.
            .filter(|service| service.spec.needs().iter().all(|need| need.preferred))
            .filter_map(at_rest)
            .collect()
    }

    /// Begins to watch the services that were at rest before `manifest` was applied.
    pub(super) fn watch_change(&mut self, uid: AppUid, manifest: &CodecoApp, at_rest: &[AtRest]) {
        self.history.watches.retain(|(app, _), _| *app != uid);
        for AtRest { service: before, has_channels, serving } in at_rest {
            let mut services = self.app(uid).into_iter().flat_map(|app| &app.spec.services);
            let Some(after) = services.find(|it| it.name == before.name && !it.spec.is_job()) else {
                continue;
            };
            // Another `each` asks for other replicas. It keeps to the waves if it replaces the last good version.
            let is_regrouped = after.spec.each() != before.spec.each();
            let is_before =
                |it: &ServiceSpec| it.name == before.name && it.spec.generation == before.spec.generation;
            if is_regrouped && !self.app(uid).is_some_and(|app| app.last_good_versions().any(is_before)) {
                continue;
            }
            let mut serving = serving.clone();
            serving.retain(|(spot, _)| !matches!(spot, Spot::Index(index) if *index >= after.replicas_max()));
            let range_of = |service: &ServiceSpec| service.spec.scaling().map_or(0, |scaling| scaling.max);
            serving
                .retain(|(spot, _)| !matches!(spot, Spot::Share(..)) || range_of(after) >= range_of(before));
            // Fewer replicas by an override are a scaling too.
            serving.retain(|(_, cluster)| self.count_in(*cluster, after) >= self.count_in(*cluster, before));
            let is_changed = after.spec.generation != before.spec.generation;
            let mut limits = is_changed.then(|| self.limits_of(manifest, before, after));
            if let Some(limits) = &mut limits
                && *has_channels
            {
                // Removing a channel replaces its senders in every cluster.
                limits.spared.clear();
            }
            if let Some(limits) = limits.as_mut().filter(|_| is_regrouped) {
                (limits.budget, limits.closed) = (usize::MAX, BTreeSet::new());
            }
            if limits.as_ref().is_some_and(|limits| limits.first_wave_until > self.now) {
                self.shared.drawn.count_sight(Sight::WaveWatched);
            }
            self.shared.drawn.count_sight(Sight::ChangeWatched);
            self.history.watches.insert((uid, before.name.clone()), Watch { serving, limits });
        }
    }

    fn limits_of(&self, manifest: &CodecoApp, before: &ServiceSpec, after: &ServiceSpec) -> Limits {
        let rollout = manifest.spec.placement.as_ref().and_then(|placement| placement.rollout.as_ref());
        let first_wave = rollout.and_then(|rollout| rollout.waves.first());
        let soak = rollout.and_then(|rollout| Micros::parse_quantity(rollout.soak.as_ref()?).ok());
        // New replicas get the new version at once, and their clusters fill waves.
        // The wave of a group is passed over if the change spares that group.
        let is_spared = |cluster| self.has_same_workload(cluster, before, after);
        let has_waves = first_wave.is_some_and(|wave| !matches!(wave, Wave::Group(_)) || !is_spared(CANARY))
            && after.replicas <= before.replicas;
        let is_only_of_overrides = before.spec.container_overrides() != after.spec.container_overrides()
            && before.node_selector == after.node_selector
            && before.cluster_selector == after.cluster_selector
            && before.regions == after.regions
            && manifest.spec.services.iter().all(|service| service.service_channels.is_empty());
        let obeys_windows =
            rollout.is_none_or(|rollout| rollout.emergency.is_none()) && !self.setting.do_clocks_jump;
        Limits {
            budget: after.max_unavailable as usize,
            is_budget_per_cluster: first_wave.is_some() && after.spec.each().is_some(),
            // The only group has one cluster.
            first_wave: first_wave.and_then(|wave| wave.size(self.clusters.len())).unwrap_or(1),
            first_wave_until: if has_waves { self.now + soak.unwrap_or(SOAK_DEFAULT).0 } else { 0 },
            closed: (0..self.clusters.len())
                .filter(|cluster| obeys_windows && self.is_closed(*cluster))
                .collect(),
            spared: (0..self.clusters.len()).filter(|it| is_only_of_overrides && is_spared(*it)).collect(),
            reached: BTreeSet::new(),
        }
    }

    /// Returns `true` if overrides are involved, and two versions give a cluster the same workload.
    fn has_same_workload(&self, cluster: usize, before: &ServiceSpec, after: &ServiceSpec) -> bool {
        let of = |service: &ServiceSpec| WorkloadSpec {
            generation: 0,
            ..service
                .spec
                .in_cluster(self.cluster_name(cluster).as_str(), &self.labels_of(cluster))
                .without_in_place_parts()
        };
        cluster < self.clusters.len()
            && (before.has_overrides() || after.has_overrides())
            && of(before) == of(after)
    }

    /// Returns `true` if a cluster's maintenance window is closed.
    fn is_closed(&self, cluster: usize) -> bool {
        self.closed_moments(cluster).iter().all(|is_closed| *is_closed)
    }

    fn may_be_closed(&self, cluster: usize) -> bool {
        self.closed_moments(cluster).contains(&true)
    }

    /// Returns, for each time that the home may take for the present, `true` if a cluster's window is closed then.
    fn closed_moments(&self, cluster: usize) -> [bool; 4] {
        let window = self.setting.cluster_labels[cluster].get(WINDOW_LABEL);
        // The home's time may lag by the age of its last reading, or be ahead by the drift that it leaves uncorrected.
        let [early, exact, late] =
            [-1_000, 0, 500].map(|ms| WallTime(self.wall().0.saturating_add_signed(ms)));
        let moments = [early, exact, late, self.wall_of(self.home_machine())];
        let window = window.and_then(|text| text.parse::<Window>().ok());
        moments.map(|moment| window.as_ref().is_some_and(|window| !window.is_open(moment)))
    }

    /// Begins to watch all services at rest, because new rules stop nothing. Only overrides follow the labels that
    /// rules give.
    pub(super) fn watch_new_rules(&mut self) {
        let mut watches = Vec::new();
        for (seat, uid, _) in self.owned_apps() {
            for AtRest { service, serving, .. } in self.services_at_rest(seat, uid) {
                let entries = [service.spec.container_overrides(), service.spec.count_overrides()].concat();
                let mut selectors = entries.iter().filter_map(|entry| entry.cluster_selector.as_ref());
                if !selectors.any(|selector| selector.contains_key(TIER_LABEL)) {
                    watches.push(((uid, service.name), Watch { serving, limits: None }));
                }
            }
        }
        self.note_disturbance();
        self.history.watches.extend(watches);
    }

    /// Checks that replicas which are added do not cancel a soak that users have been told of.
    pub(super) fn check_soak(&mut self) -> Result<(), Violation> {
        // A copy that moves, for its source, its volume claim or any other reason, must soak again.
        let may_lack_claim = self.owned_apps().any(|(.., app)| has_claim(&app.spec.services[0].spec));
        let may_move =
            self.setting.sources.is_some() || self.history.disturbed_at.is_some() || may_lack_claim;
        if self.setting.habit != Some(Habit::Growing)
            || self.shared.setup.weather != Weather::Calm
            || may_move
        {
            return Ok(());
        }
        let rollout = self.owned_apps().next().and_then(|(seat, uid, app)| {
            self.home_at(seat)?.progress(uid, &app.spec.services[0].name).rollout
        });
        let before = std::mem::replace(&mut self.history.rollout, rollout.clone());
        let Some((before, now)) = before.zip(rollout) else { return Ok(()) };
        let has_site = |state| now.sites.iter().any(|site| site.state == state);
        let was_closed = before.sites.iter().any(|site| site.state == SiteState::Closed);
        // After its last soak, a rollout waits for closed windows. One that opens adds to the last wave.
        let awaits_window = has_site(SiteState::Closed) || (was_closed && has_site(SiteState::Due));
        let is_cancelled = (before.phase, now.phase) == (RolloutPhase::Soaking, RolloutPhase::Waiting)
            && before.wave == now.wave
            && has_site(SiteState::Unready)
            && !(now.wave == now.waves && awaits_window);
        check(!is_cancelled, Invariant::Waves, || format!("{now:?} follows {before:?}"))
    }

    /// Checks the stop of a server's copy against the limits of its change.
    pub(crate) fn check_watched_stop(&mut self, node: usize, workload: &Workload) -> Result<(), Violation> {
        let Workload { replica, token, .. } = workload;
        let place = self.place_of(node, workload);
        let cluster = self.nodes[node].cluster;
        let key = (replica.app, replica.service.clone());
        let Some(watch) =
            self.history.watches.get(&key).filter(|watch| watch.serving.contains(&(place.spot, cluster)))
        else {
            return Ok(());
        };
        let Some(limits) = watch.limits.as_ref().filter(|limits| !limits.spared.contains(&cluster)) else {
            return Err(Violation::of(Invariant::Unchanged, format!("{replica} {token} is stopped")));
        };
        check(!limits.closed.contains(&cluster) || !self.is_closed(cluster), Invariant::Waves, || {
            format!("{replica} {token} is stopped in cluster {cluster}, whose window is closed")
        })?;
        let mut reached = limits.reached.clone();
        // A replica that the change has sent here from the first wave has brought the version with it.
        let newest = self.service_of(replica).map(|service| service.spec.generation);
        let updated =
            self.copies().map(|(node, it)| (self.nodes[node].cluster, &it.workload)).filter(|(_, it)| {
                (it.replica.app, &it.replica.service) == (replica.app, &replica.service)
                    && Some(it.spec.generation) == newest
            });
        let origin =
            |index| watch.serving.iter().find(|(spot, _)| *spot == Spot::Index(index)).map(|(_, from)| *from);
        let moves: Vec<_> =
            updated.filter_map(|(to, copy)| Some((origin(copy.replica.index)?, to))).collect();
        let has_arrival = moves.iter().any(|(from, to)| *to == cluster && *from != cluster);
        // A cluster whose window has closed leaves its place in the wave to another, also one that a move brought it.
        let has_left = |other| moves.iter().any(|(from, to)| *from == other && self.may_be_closed(*to));
        reached.retain(|other| !self.may_be_closed(*other) && !has_left(*other));
        reached.extend((!has_arrival).then_some(cluster));
        check(
            reached.len() <= limits.first_wave || self.now >= limits.first_wave_until,
            Invariant::Waves,
            || format!("{replica} {token} is stopped; the first wave has reached the clusters {reached:?}"),
        )?;
        let sharing =
            watch.serving.iter().filter(|(_, other)| !limits.is_budget_per_cluster || *other == cluster);
        let places = sharing.map(|(spot, _)| Place { spot: *spot, ..place.clone() });
        let mut down: Vec<Place> = places.filter(|other| self.is_down(other, workload)).collect();
        // A place that loses several replicas in turn is listed for each, also for those that are gone.
        down.dedup_by(|one, other| one == other && self.copies_at(one).count() == 1 && !self.is_wanted(one));
        // A place that the change takes away has no successor to wait for.
        let budget = if self.is_wanted(&place) { limits.budget } else { limits.budget.max(1) };
        check(down.len() <= budget, Invariant::Budget, || {
            format!("{replica} {token} is stopped; the budget is {budget}, and down are {down:?}")
        })?;
        if let Some(limits) = self.history.watches.get_mut(&key).and_then(|watch| watch.limits.as_mut()) {
            limits.reached = reached;
        }
        Ok(())
    }

    /// Returns `true` if a place will not serve once `stopped` stops. One that is no longer wanted counts until
    /// its copy is gone.
    fn is_down(&self, place: &Place, stopped: &Workload) -> bool {
        let serves = self.copies_at(place).any(|(_, process)| {
            let copy = &process.workload;
            process.serves(&copy.replica) && (&copy.replica, copy.token) != (&stopped.replica, stopped.token)
        });
        // A cordon may come between the end of a pinned copy and the start of the next.
        let is_cordoned =
            matches!(place.spot, Spot::Node(it) if self.maintenance_of(it) == Some(Maintenance::Cordoned));
        !serves && !is_cordoned && (self.is_wanted(place) || self.copies_at(place).next().is_some())
    }
}
