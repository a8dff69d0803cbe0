//! The ranges of scaled services. Each has as many replicas as its maximum, and their leads park those that the load
//! does not need (`lead/ranges.rs`).
//!
//! The replicas beyond the minimum are *spares*. One that is not known to run is *idle*: rollouts, waves and counts
//! leave it out, and it asks for no room. It is given to a *host*, a cluster where the newest version serves, so that
//! no spare begins with a version that is untried. A spare that ran goes to its next cluster like any other replica.
//!
//! The first replica of a service that may go to zero is never idle. While it is parked it counts like a job between
//! its runs, so a rollout picks it in its turn, and its lead then starts the new version once.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::api::Each;
use codeco_protocol::extension::Extensions;
use codeco_protocol::ids::{AppUid, ClusterName, ReplicaId, ServiceName};
use codeco_protocol::messages::{Demand, FilterReason, RunPhase};
use codeco_protocol::scaling::{RangeReport, RangeTerms, Role, Scaling, Spares};
use codeco_protocol::token::MandateId;
use codeco_protocol::units::{BootTime, Micros};

use super::sharing::{Holding, Sharing};
use super::waves::KEEP_VERSION;
use super::{App, Home, HomeMandate, HomeOutput, HomeRecord, HomeReplica, ServiceSpec};
use crate::ranking::score::{Candidate, Ranking};

/// Time for which a spare that ran asks for room. After that it is parked, and its lead wakes it if the load persists.
const ROOM_WAIT_MAX: Micros = Micros::from_secs(60);
/// Pause before an idle spare that no host has taken asks again.
pub(super) const SPARE_RETRY: Micros = Micros::from_secs(10);
/// Pause before an offer is repeated to a lead whose terms or spares are behind.
const CATCH_UP: Micros = Micros::from_secs(1);

type Key = (ServiceName, u32);

/// The home's state of one scaled service.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Range {
    scaling: Scaling,
    /// The clusters in which the newest workload serves, as of the last pass.
    proven: BTreeSet<ClusterName>,
    /// Those of them that may be given idle spares.
    hosts: BTreeSet<ClusterName>,
    /// The clusters in which only idle spares are pinned.
    vacated: BTreeSet<ClusterName>,
    sharing: Sharing,
}

/// A replica's part in the range of its service. None of it is journalled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Part {
    is_spare: bool,
    /// True for the replica that a service without a minimum parks last.
    is_first: bool,
    /// True if the last report did not show it parked.
    is_awake: bool,
    /// The time since which it is awake and has no mandate.
    homeless_since: Option<BootTime>,
}

/// The progress of a start that the load has asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Waking {
    No,
    /// The replica was parked with this generation, and has neither served nor failed since.
    From(u64),
    /// Its copy serves. The node's word on that may come later than the lead's.
    Done,
}

/// The progress of a parked spare's move to another cluster. Its leader may have started it since the last report
/// arrived, and a recall would then stop a serving copy outside the disruption budget. So the home asks first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SpareMove {
    No,
    Asked,
    /// The leader has answered that the spare is still parked.
    Confirmed,
}

impl HomeMandate {
    /// Returns `true` if the lead has reported that the load does not need the replica.
    #[must_use]
    pub fn is_parked(&self) -> bool {
        self.range.is_some_and(|report| report.is_parked) && self.phase == Some(RunPhase::Finished)
    }

    fn asks_for_spares(&self) -> bool {
        !self.recalling && self.range.is_some_and(|report| report.asks_for_spares)
    }

    /// Follows the report that was just taken. A new version is no waking, because it has yet to prove itself.
    fn follow_waking(&mut self) {
        let generation = self.accepted.as_ref().map_or(0, |(generation, ..)| *generation);
        self.waking = match (self.waking, self.phase) {
            _ if self.is_parked() => Waking::From(generation),
            (Waking::From(parked_with), _) if parked_with != generation => Waking::No,
            (Waking::From(_), Some(RunPhase::Waiting | RunPhase::Starting)) => self.waking,
            (Waking::From(_) | Waking::Done, Some(RunPhase::Ready)) => Waking::Done,
            _ => Waking::No,
        };
    }

    fn terms_version(&self) -> u64 {
        self.range.map_or(0, |report| report.version)
    }
}

impl HomeReplica {
    /// Returns `true` for a replica beyond the minimum of a scaled service.
    #[must_use]
    pub fn is_spare(&self) -> bool {
        self.part.is_spare
    }

    /// Returns `true` if a start of the replica is one for the load: that of a spare, or of a service at zero.
    #[must_use]
    pub fn starts_for_load(&self) -> bool {
        let may_be_woken = |held: &HomeMandate| held.range.is_some() && held.waking != Waking::No;
        self.part.is_spare || (self.part.is_first && self.mandate.as_ref().is_some_and(may_be_woken))
    }

    /// Returns `true` for a spare that is not known to run.
    #[must_use]
    pub fn is_idle_spare(&self) -> bool {
        let may_be_replaced = |held: &HomeMandate| held.rolling.is_some() && !held.is_parked();
        self.part.is_spare && !self.part.is_awake && !self.mandate.as_ref().is_some_and(may_be_replaced)
    }

    /// Returns `true` if the replica has no copy because the load needs none.
    #[must_use]
    pub fn is_parked(&self) -> bool {
        self.is_idle_spare() || self.mandate.as_ref().is_some_and(HomeMandate::is_parked)
    }
}

impl ServiceSpec {
    /// Returns the most replicas of a service without `each`.
    #[must_use]
    pub fn replicas_max(&self) -> u32 {
        self.spec
            .scaling()
            .filter(|_| self.spec.each().is_none())
            .map_or(self.replicas, |scaling| scaling.max)
    }
}

impl App {
    /// Returns the limits and the signal of a scaled service.
    #[must_use]
    pub fn scaling(&self, service: &ServiceName) -> Option<&Scaling> {
        self.ranges.get(service).map(|range| &range.scaling)
    }

    /// Returns the number of replicas that a service has without pins, its spares included.
    pub(super) fn counted(&self, service: &ServiceSpec) -> u32 {
        let scaling = self.scaling(&service.name).filter(|_| service.spec.each().is_none());
        scaling.map_or(service.replicas, |scaling| scaling.max)
    }

    pub(super) fn is_idle_spare(&self, service: &ServiceName, index: u32) -> bool {
        !self.ranges.is_empty() && self.replica(service, index).is_some_and(HomeReplica::is_idle_spare)
    }

    /// Counts the spares that seem idle only because their leaders have not reported yet, as after a restart. The
    /// load may need them, and an update may just have stopped them.
    pub(super) fn count_unreported_spares(&self, service: &ServiceSpec) -> u32 {
        if service.spec.each().is_some() || !self.ranges.contains_key(&service.name) {
            return 0;
        }
        let spares = self.entries(&service.name).filter(|(_, entry)| entry.is_idle_spare());
        let assignments = spares.filter_map(|(_, entry)| entry.mandate.as_ref());
        assignments.map(|held| u32::from(held.phase.is_none() && !held.recalling)).sum()
    }

    /// Decodes the scaling of a specification that was just set.
    pub(super) fn read_ranges(&mut self) {
        let read = |service: &ServiceSpec| {
            let scaling = service.spec.scaling()?;
            let range = Range {
                scaling,
                proven: BTreeSet::new(),
                hosts: BTreeSet::new(),
                vacated: BTreeSet::new(),
                sharing: Sharing::default(),
            };
            Some((service.name.clone(), range))
        };
        let before =
            std::mem::replace(&mut self.ranges, self.spec.services.iter().filter_map(read).collect());
        for (key, entry) in &mut self.replicas {
            if before.contains_key(&key.0) || self.ranges.contains_key(&key.0) {
                // Only a spare that is on its way to another cluster is awake without a mandate.
                entry.part.is_awake &= entry.mandate.is_some() || entry.part.homeless_since.is_some();
                entry.part.is_spare = false;
                entry.part.is_first = false;
                // The terms have a new version.
                entry.mandate.iter_mut().for_each(|held| held.ask_again = BootTime(0));
            }
        }
        self.mark_spares();
    }

    /// Works out which replicas are spares: those beyond the base, in the order of the indices of each place.
    pub(super) fn mark_spares(&mut self) {
        for service in &self.spec.services {
            let Some(range) = self.ranges.get(&service.name) else { continue };
            let is_per_cluster = service.spec.each() == Some(Each::Cluster);
            let mut ranks: BTreeMap<ClusterName, u32> = BTreeMap::new();
            let all = (service.name.clone(), 0)..=(service.name.clone(), u32::MAX);
            for ((_, index), entry) in self.replicas.range_mut(all) {
                // A replica that the rollout has taken keeps its rank, or a spare would start in its stead.
                let is_ranked = entry.pin.is_some() || entry.was_deselected(service);
                let rank = match entry.place().filter(|_| is_ranked) {
                    _ if !is_per_cluster => Some(*index).filter(|index| *index < range.scaling.max),
                    Some(pin) => {
                        let next = ranks.entry(pin.cluster.clone()).or_default();
                        Some(std::mem::replace(next, *next + 1))
                    }
                    None => None,
                };
                let is_spare = rank.is_some_and(|rank| rank >= range.scaling.base());
                entry.part.is_first = rank == Some(0) && range.scaling.min == 0;
                if std::mem::replace(&mut entry.part.is_spare, is_spare) != is_spare {
                    entry.mandate.iter_mut().for_each(|held| held.ask_again = BootTime(0));
                }
                // A spare that is pinned, or no longer wanted, has no load to take to another cluster.
                entry.part.is_awake &= entry.mandate.is_some() || (rank.is_some() && !is_per_cluster);
            }
        }
    }

    /// Returns `true` for a parked spare whose cluster has lost all other replicas of the service.
    pub(super) fn is_left_behind(&self, service: &ServiceName, entry: &HomeReplica) -> bool {
        let held = entry.mandate.as_ref().filter(|held| held.is_parked());
        held.zip(self.ranges.get(service)).is_some_and(|(held, range)| range.vacated.contains(&held.cluster))
    }

    /// Returns the time at which parked spares are to move next.
    pub(super) fn next_sharing(&self) -> Option<BootTime> {
        self.ranges.values().filter_map(|range| range.sharing.due_at).min()
    }

    /// Returns `true` for an idle spare that no cluster may be given now.
    pub(super) fn lacks_host(&self, service: &ServiceName, entry: &HomeReplica) -> bool {
        let has_host = |range: &Range| match &entry.pin {
            Some(pin) => range.hosts.contains(&pin.cluster),
            None => !range.hosts.is_empty(),
        };
        entry.is_idle_spare() && !self.ranges.get(service).is_some_and(has_host)
    }

    /// Returns the clusters to ask about the idle spares among `keys` that have no pin.
    pub(super) fn hosts_for(&self, keys: &[Key]) -> BTreeSet<&ClusterName> {
        let spares = keys.iter().filter(|key| self.is_idle_spare(&key.0, key.1) && self.pin(key).is_none());
        let services: BTreeSet<&ServiceName> = spares.map(|key| &key.0).collect();
        services.into_iter().filter_map(|service| self.ranges.get(service)).flat_map(|it| &it.hosts).collect()
    }

    /// Returns the reason that keeps an idle spare out of a cluster.
    pub(super) fn reason_against_spare(&self, key: &Key, cluster: &ClusterName) -> Option<FilterReason> {
        let is_host = self.ranges.get(&key.0)?.hosts.contains(cluster);
        let reason = "a spare goes only where the newest version of its service serves";
        (self.is_idle_spare(&key.0, key.1) && !is_host).then(|| FilterReason::Other(reason.to_owned()))
    }

    /// Gives an idle spare to a host that has the fewest, and among those to one that asks for more.
    pub(super) fn prefer_host_short_of_spares(&self, key: &Key, ranking: &mut Ranking) {
        if !self.is_idle_spare(&key.0, key.1) || self.pin(key).is_some() {
            return;
        }
        let mut spares: BTreeMap<&str, u32> = BTreeMap::new();
        for (_, entry) in self.entries(&key.0).filter(|(_, entry)| entry.is_idle_spare()) {
            if let Some(held) = entry.mandate.as_ref().filter(|held| !held.recalling) {
                *spares.entry(held.cluster.as_str()).or_default() += 1;
            }
        }
        let asking = self.mandates_of(&key.0).filter(|(_, held)| held.asks_for_spares());
        let asking: BTreeSet<&str> = asking.map(|(_, held)| held.cluster.as_str()).collect();
        let turn = |candidate: &Candidate| {
            let name = candidate.name.as_str();
            (spares.get(name).copied().unwrap_or(0), !asking.contains(name))
        };
        let first = ranking.candidates.iter().filter(|it| it.filter_reason.is_none()).map(turn).min();
        let reason = FilterReason::Other("another cluster is shorter of spares".to_owned());
        ranking.prefer(|candidate| Some(turn(candidate)) == first, &reason);
    }

    /// Adds the idle spares among `demands` to the fields of their bid request.
    pub(super) fn with_spares(&self, demands: &[Demand], mut fields: Extensions) -> Extensions {
        let replicas = demands.iter().map(|demand| &demand.replica);
        let spares = Spares::of(replicas.filter(|it| self.is_idle_spare(&it.service, it.index)));
        if !spares.is_empty() {
            // A request has far fewer fields than a list can hold.
            let _ = fields.set(&spares);
        }
        fields
    }

    /// Returns the terms for the offer of a mandate and a generation, if the service is scaled.
    pub(super) fn range_terms(&self, key: &Key, mandate: MandateId, generation: u64) -> Option<RangeTerms> {
        let range = self.ranges.get(&key.0)?;
        let entry = self.replicas.get(key)?;
        let held = entry.mandate.iter().chain(&entry.lost).find(|held| held.id == mandate)?;
        // The recall of a replica that is no longer wanted may have to wait, and nothing must wake it meanwhile.
        let is_wanted = self.wants(&key.0, key.1);
        let role = match range.scaling.min {
            _ if entry.part.is_spare || !is_wanted => Role::Spare,
            0 => Role::First,
            _ => Role::Floor,
        };
        let may_be_last_copy = role != Role::Floor && is_wanted && !entry.is_idle_spare();
        Some(RangeTerms {
            // A journal that was restored, or a backup that was adopted, may be behind the lead.
            version: self.generation.max(held.terms_version()),
            scaling: range.scaling.clone(),
            role: role.into(),
            arrives_parked: entry.is_idle_spare() || !is_wanted,
            is_workload_proven: generation != KEEP_VERSION && range.proven.contains(&held.cluster),
            is_soaking: may_be_last_copy && self.is_under_watch(&key.0, &held.cluster),
        })
    }

    /// Reads from the phases that another home has reported which replicas are parked.
    pub(super) fn assume_range_reports(&mut self) {
        let version = self.generation;
        for (_, entry) in self.replicas.iter_mut().filter(|(key, _)| self.ranges.contains_key(&key.0)) {
            let Some(held) = entry.mandate.as_mut().filter(|held| held.phase.is_some()) else { continue };
            let is_parked = held.phase == Some(RunPhase::Finished);
            held.range = Some(RangeReport { version, is_parked, ..RangeReport::default() });
            held.follow_waking();
            entry.part.is_awake = !is_parked;
        }
    }
}

impl Home {
    /// Notes what a lead's report, which the home has just taken, says about a range.
    pub(super) fn note_range_report(
        &mut self,
        now: BootTime,
        replica: &ReplicaId,
        mandate: MandateId,
        report: Option<RangeReport>,
    ) {
        let app = self.app(replica.app);
        let version = app.and_then(|app| app.scaling(&replica.service).map(|_| app.generation));
        let Some(held) = self.mandate_mut(replica, mandate) else { return };
        let had_terms = std::mem::replace(&mut held.range, report).is_some();
        let is_behind = match report {
            Some(report) => version.is_none_or(|version| report.version < version),
            // A late offer has ended the terms. A lead that never had any may be of an earlier release.
            None => had_terms && version.is_some(),
        };
        held.follow_waking();
        let is_parked = held.is_parked();
        if held.spare_move != SpareMove::No {
            held.spare_move = if is_parked { SpareMove::Confirmed } else { SpareMove::No };
        }
        let cluster = held.cluster.clone();
        let Some(entry) = self.replica_mut(replica) else { return };
        let Some(held) = entry.mandate.as_mut().filter(|held| held.id == mandate) else { return };
        if is_behind {
            held.ask_again = held.ask_again.min(now + CATCH_UP);
        }
        entry.part.is_awake = !is_parked;
        if is_parked {
            entry.note_data_of_parked(cluster, report.is_some_and(|report| report.has_data));
        }
    }

    /// Returns the parked spares that must leave drained clusters. They have no copies, so they need no rollout. After
    /// any other change they follow the replicas that run.
    fn drained_spares(&self, app: &App, service: &ServiceName) -> Vec<(u32, MandateId)> {
        let spares = app.entries(service).filter(|(_, entry)| entry.is_idle_spare() && entry.pin.is_none());
        let assigned = spares.filter_map(|(index, entry)| Some((index, entry.mandate.as_ref()?)));
        let drained = assigned.filter(|(index, held)| {
            held.is_parked()
                && self.drained.contains(&held.cluster)
                && self.tied_cluster(app, &(service.clone(), *index)).is_none()
        });
        drained.map(|(index, held)| (index, held.id)).collect()
    }

    /// Brings the ranges up to date, and moves parked spares to the clusters that can use them.
    pub(super) fn tend_ranges(&mut self, now: BootTime, apps: &[AppUid], out: &mut Vec<HomeOutput>) {
        for uid in apps {
            let Some(app) = self.apps.get_mut(uid).filter(|app| !app.ranges.is_empty()) else { continue };
            app.mark_spares();
            for service in app.ranges.keys().cloned().collect::<Vec<_>>() {
                self.tend_range(now, *uid, &service, out);
            }
        }
    }

    fn tend_range(&mut self, now: BootTime, uid: AppUid, name: &ServiceName, out: &mut Vec<HomeOutput>) {
        let Some(app) = self.app(uid).filter(|app| !app.deleting && !app.is_awaiting_keepers()) else {
            return;
        };
        let Some((service, range)) = app.service(name).zip(app.ranges.get(name)) else { return };
        let holdings = self.holdings(app, service);
        let proven: BTreeSet<ClusterName> = holdings
            .iter()
            .filter(|(_, it)| it.anchors > it.unsettled)
            .map(|(name, _)| (*name).clone())
            .collect();
        let is_open = |cluster: &&ClusterName| {
            !self.drained.contains(*cluster)
                && self.clusters.get(*cluster).is_some_and(|facts| facts.suits(service))
        };
        let hosts: BTreeSet<ClusterName> = proven.iter().filter(is_open).cloned().collect();
        let vacated = vacated_clusters(app, name);
        let mut sharing = range.sharing.clone();
        let mut moving = BTreeSet::from_iter(self.drained_spares(app, name));
        if service.spec.each().is_none() {
            moving.extend(sharing.next_moves(now, &holdings, &hosts));
        }
        let is_behind = |held: &HomeMandate| {
            held.is_parked()
                && proven.contains(&held.cluster)
                && app.running_generation(service, held) < Some(service.spec.generation)
        };
        let behind: BTreeSet<u32> =
            app.mandates_of(name).filter(|(_, held)| is_behind(held)).map(|(key, _)| key.1).collect();

        let id = |index| ReplicaId { app: uid, service: name.clone(), index };
        let mut records = Vec::new();
        let Some(app) = self.apps.get_mut(&uid) else { return };
        for ((_, index), entry) in app.replicas.range_mut((name.clone(), 0)..=(name.clone(), u32::MAX)) {
            entry.end_long_wait_for_room(now);
            let is_idle = entry.is_idle_spare();
            // A restarted home hears nothing more of a spare that it moves, and knows it only by its pick.
            entry.part.is_awake |= entry.part.is_spare && !is_idle;
            let Some(held) = entry.mandate.as_mut().filter(|_| is_idle) else { continue };
            if held.rolling.is_some() {
                records.push(HomeRecord::Rolling { replica: id(*index), mandate: held.id, pick: None });
            }
            match held.spare_move {
                _ if held.recalling => {}
                SpareMove::No if moving.contains(&(*index, held.id)) => {
                    held.spare_move = SpareMove::Asked;
                    held.ask_again = BootTime(0);
                }
                SpareMove::No | SpareMove::Asked => {}
                SpareMove::Confirmed => {
                    held.spare_move = SpareMove::No;
                    records.push(HomeRecord::Recalling { replica: id(*index), mandate: held.id });
                }
            }
            if behind.contains(index) {
                held.ask_again = held.ask_again.min(held.next_send + CATCH_UP);
            }
        }
        if let Some(range) = app.ranges.get_mut(name) {
            range.proven = proven;
            range.hosts = hosts;
            range.vacated = vacated;
            range.sharing = sharing;
        }
        records.into_iter().for_each(|record| self.record(record, out));
    }

    fn holdings<'a>(&self, app: &'a App, service: &ServiceSpec) -> BTreeMap<&'a ClusterName, Holding> {
        let mut holdings: BTreeMap<&ClusterName, Holding> = BTreeMap::new();
        for (index, entry) in app.entries(&service.name).filter(|(index, _)| app.wants(&service.name, *index))
        {
            let Some(held) = &entry.mandate else { continue };
            let holding = holdings.entry(&held.cluster).or_default();
            holding.mandates += 1;
            holding.is_scaling |= held.range.is_some();
            holding.asks_for_spares |= held.asks_for_spares();
            if held.recalling {
                continue;
            }
            if !entry.is_idle_spare() {
                let is_newest = app.running_generation(service, held) >= Some(service.spec.generation);
                holding.anchors += 1;
                holding.unsettled += u32::from(!(is_newest && self.is_serving(held)));
            } else if entry.pin.is_none()
                && held.is_parked()
                && self.is_reachable(&held.cluster)
                && self.tied_cluster(app, &(service.name.clone(), index)).is_none()
            {
                holding.parked_spares.push((index, held.id));
            }
        }
        holdings
    }
}

/// Returns the clusters in which only idle spares of a service are pinned.
fn vacated_clusters(app: &App, service: &ServiceName) -> BTreeSet<ClusterName> {
    let mut is_vacated: BTreeMap<&ClusterName, bool> = BTreeMap::new();
    for (pin, entry) in app.entries(service).filter_map(|(_, entry)| Some((entry.pin.as_ref()?, entry))) {
        *is_vacated.entry(&pin.cluster).or_insert(true) &= entry.is_idle_spare();
    }
    is_vacated.into_iter().filter(|(_, it)| *it).map(|(cluster, _)| cluster.clone()).collect()
}

impl HomeReplica {
    fn end_long_wait_for_room(&mut self, now: BootTime) {
        let is_homeless = self.part.is_spare && self.part.is_awake && self.mandate.is_none();
        let since = self.part.homeless_since.unwrap_or(now);
        self.part.homeless_since = is_homeless.then_some(since);
        if is_homeless && now.since(since) >= ROOM_WAIT_MAX {
            self.part.is_awake = false;
            self.growth = None;
        }
    }
}
