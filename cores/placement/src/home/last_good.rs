//! The *last good version* of a service: the one that served before its unfinished rollout. It makes a stopped rollout a
//! safe state, because a replica that is added, moved or failed over outside the admitted waves starts in that version.
//! The rollout then updates it like any other.
//!
//! Bids and safety rules follow the newest specification, so the last good version stands in only if they suit both.

use std::collections::BTreeSet;
use std::ops::Bound;

use codeco_protocol::extension::{Extension, numbers};
use codeco_protocol::ids::{AppUid, ClusterName, ServiceName};
use codeco_protocol::units::BootTime;
use codeco_protocol::workload::{
    FailedRollout, FallbackVersion, LastGoodVersion, PartitionPolicy, WorkloadSpec,
};

use super::overrides::Overrides;
use super::{App, AppSpec, Home, HomeMandate, HomeOutput, HomeRecord, KEEP_VERSION, ServiceSpec};
use crate::extensions::{EXTENSION_BYTES_MAX, ExtensionChange};
use crate::rules::Rule;

type Key = (ServiceName, u32);

/// Maximum number of clusters in the record of a failed rollout.
const FAILED_CLUSTERS_MAX: usize = 100;

/// The last good version of one service.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct LastGood {
    service: ServiceSpec,
    overrides: Option<Overrides>,
}

impl LastGood {
    pub(super) fn decode(extension: &Extension) -> Option<Self> {
        let LastGoodVersion { service } = extension.get().ok()??;
        let config = bincode::config::standard().with_limit::<EXTENSION_BYTES_MAX>();
        let (service, _): (ServiceSpec, _) = bincode::decode_from_slice(&service, config).ok()?;
        Some(Self { overrides: Overrides::of(&service.spec), service })
    }

    pub(super) fn service(&self) -> &ServiceSpec {
        &self.service
    }

    /// Returns the workload for a cluster. The in-place parts belong to no version, and are those of `newest`.
    pub(super) fn workload_in(&self, cluster: &ClusterName, newest: &ServiceSpec) -> WorkloadSpec {
        let overrides = self.overrides.iter().flat_map(|it| it.matching(cluster.as_str()));
        let mut workload = self.service.spec.overridden_by(overrides);
        workload.set_in_place_parts(newest.spec.in_place_parts());
        workload
    }

    fn can_stand_in_for(&self, newest: &ServiceSpec) -> bool {
        let (old, new) = (&self.service.spec, &newest.spec);
        !new.is_job()
            && old.partition == new.partition
            && old.lost_after == new.lost_after
            && old.each() == new.each()
            && old.needs() == new.needs()
            && old.bound() == new.bound()
            && old.local_data() == new.local_data()
            && self.service.regions == newest.regions
            && Rule::LastGoodVersionStandsIn.is_enabled()
    }

    fn has_places_of(&self, newest: &ServiceSpec) -> bool {
        self.service.has_selectors_of(newest)
            && self.service.spec.count_overrides() == newest.spec.count_overrides()
    }
}

fn keep_record(app: AppUid, service: &ServiceSpec) -> Option<HomeRecord> {
    let bare = ServiceSpec { spec: service.spec.clone().without_in_place_parts(), ..service.clone() };
    let version =
        LastGoodVersion { service: bincode::encode_to_vec(bare, bincode::config::standard()).ok()? };
    let change = ExtensionChange::Set { key: service.name.to_string(), extension: Extension::of(&version) };
    Some(HomeRecord::Extended { app: Some(app), change })
}

/// Returns `true` if a record holds an earlier version.
pub(super) fn is_kept_by(record: &HomeRecord) -> bool {
    let HomeRecord::Extended { change: ExtensionChange::Set { extension, .. }, .. } = record else {
        return false;
    };
    [numbers::LAST_GOOD_VERSION, numbers::FALLBACK_MANIFEST].contains(&extension.number)
}

fn removal(app: &App, service: &str, number: u16) -> HomeRecord {
    let change = ExtensionChange::Remove { key: service.to_owned(), number };
    HomeRecord::Extended { app: Some(app.spec.context.uid), change }
}

/// Returns the records that forget a service's unfinished rollout.
fn forget_records(app: &App, service: &str) -> impl Iterator<Item = HomeRecord> {
    let failure = app.extensions.get::<FailedRollout>(service);
    let failure = failure.map(|_| removal(app, service, numbers::FAILED_ROLLOUT));
    failure.into_iter().chain([removal(app, service, numbers::LAST_GOOD_VERSION)])
}

/// Returns `true` if overrides leave the workload of each of `clusters` as it was before the service's generation.
fn spares_all(service: &ServiceSpec, clusters: BTreeSet<&ClusterName>) -> bool {
    let Some(overrides) = Overrides::of(&service.spec) else { return false };
    let mut tracks = clusters.into_iter().map(|cluster| overrides.track(cluster.as_str()));
    tracks.all(|track| track.is_some_and(|track| track.since < service.spec.generation))
}

/// Returns the records that must precede the specification `next`.
pub(super) fn records_before(app: &App, next: &AppSpec) -> Vec<HomeRecord> {
    let uid = app.spec.context.uid;
    let mut records = Vec::new();
    for present in &app.spec.services {
        let changed = next
            .services
            .iter()
            .find(|it| it.name == present.name && it.spec.generation != present.spec.generation);
        let Some(changed) = changed else { continue };
        let is_kept = app.last_good.contains_key(present.name.as_str());
        // An offer has only the newest channels, which an earlier version may not work with.
        if app.spec.context.channels != next.context.channels {
            if is_kept {
                records.extend(forget_records(app, present.name.as_str()));
            }
            continue;
        }
        let renumbered = WorkloadSpec { generation: present.spec.generation, ..changed.spec.clone() };
        let is_restart = renumbered.has_same_template(&present.spec) && changed.has_selectors_of(present);
        // A home that has just started has no reports, but would have journalled an unfinished rollout.
        let may_have_served =
            app.mandates_of(&present.name).any(|(_, held)| match held.reported_generation() {
                Some(generation) => {
                    held.readiness.has_served()
                        && generation <= app.generation
                        && held.rolling.is_none()
                        && app.is_up_to_date_in(present, &held.cluster, generation)
                }
                None => app.inherited,
            });
        let has_rollout = !is_restart && !spares_all(changed, app.holders(&present.name));
        if may_have_served && !is_kept && has_rollout && !present.spec.is_job() {
            records.extend(keep_record(uid, present));
        }
    }
    records
}

impl App {
    /// Returns the last good version of each service whose rollout is unfinished.
    pub fn last_good_versions(&self) -> impl Iterator<Item = &ServiceSpec> {
        self.last_good.values().map(LastGood::service)
    }

    pub(super) fn is_last_good(&self, service: &ServiceSpec, generation: u64) -> bool {
        self.last_good
            .get(service.name.as_str())
            .is_some_and(|good| good.service.spec.generation == generation)
    }

    /// Returns `true` if the rollout of the service's newest version has stalled or failed.
    #[must_use]
    pub fn has_failed_version(&self, service: &ServiceSpec) -> bool {
        self.failed_rollout(service).is_some()
    }

    /// Returns the failure of the newest version. It outlasts the copy that showed it, until that version serves.
    pub(super) fn failed_rollout(&self, service: &ServiceSpec) -> Option<FailedRollout> {
        self.last_good.get(service.name.as_str())?;
        let failure: FailedRollout = self.extensions.get(service.name.as_str())?;
        (failure.generation == service.spec.generation).then_some(failure)
    }

    /// Returns `true` if the newest version may be the fix for whatever made `cluster` decline an earlier one.
    pub(super) fn may_be_fixed(&self, key: &Key, cluster: &ClusterName) -> bool {
        let Some((newest, entry)) = self.service(&key.0).zip(self.replicas.get(key)) else { return false };
        entry.declined.get(cluster).is_some_and(|it| it.generation < Some(newest.spec.generation))
            && !self.has_failed_version(newest)
    }

    /// Returns `true` if a replica could move in the last good version, should the newest one fit nowhere.
    #[must_use]
    pub fn may_move_in_last_good(&self, key: &Key) -> bool {
        let held = self.replicas.get(key).and_then(|entry| entry.mandate.as_ref());
        held.is_some_and(|held| self.last_good_for(key, &held.cluster).is_some())
    }

    /// Returns the last good version, if a replica could run it in `cluster` in place of the newest one.
    pub(super) fn last_good_for(&self, key: &Key, cluster: &ClusterName) -> Option<&LastGood> {
        let good = self.last_good.get(key.0.as_str())?;
        let (newest, entry) = self.service(&key.0).zip(self.replicas.get(key))?;
        // The newest version may have migrated the data.
        let may_find_data = match entry.pin {
            Some(_) => newest.spec.local_data().is_some(),
            None => self.data_of(key).is_some_and(|(with_data, _)| with_data == cluster),
        };
        let is_usable = good.can_stand_in_for(newest)
            && !self.is_up_to_date_in(newest, cluster, good.service.spec.generation)
            && (newest.spec.each().is_none() || good.has_places_of(newest))
            && !may_find_data
            && !entry.is_idle_spare();
        is_usable.then_some(good)
    }
}

impl Home {
    /// Returns the version to offer under an assignment in place of the newest one, if any.
    pub(super) fn stand_in<'a>(&self, app: &'a App, key: &Key, held: &HomeMandate) -> Option<&'a LastGood> {
        let newest = app.service(&key.0)?;
        let was_asked_for = held.accepted.is_none() && app.replicas.get(key)?.asks_in_last_good;
        let is_due = match (held.reported_generation(), held.rolling) {
            _ if was_asked_for => true,
            (None, None) => {
                app.last_good.contains_key(key.0.as_str()) && !self.may_start_newest(app, key, newest, held)
            }
            // The rollout has abandoned this update for the sake of a drain.
            (Some(running), Some(pick)) => {
                let is_after_last_good = app
                    .last_good
                    .get(key.0.as_str())
                    .is_some_and(|good| running > good.service.spec.generation);
                let is_given_up = running >= newest.spec.generation
                    || (is_after_last_good && held.is_broken(&newest.spec))
                    || (app.is_last_good(newest, running) && app.rejection_of(key).is_some());
                pick.generation == KEEP_VERSION && is_given_up
            }
            (None, Some(_)) | (Some(_), None) => false,
        };
        if !is_due || !app.wants(&key.0, key.1) {
            return None;
        }
        if !was_asked_for && app.may_be_fixed(key, &held.cluster) && !self.is_updating(app, newest) {
            return None;
        }
        let facts = self.clusters.get(&held.cluster)?;
        app.last_good_for(key, &held.cluster).filter(|good| facts.suits(&good.service))
    }

    /// Returns the version with which a leader replaces the old copy of a stalled update if that copy is lost.
    pub(super) fn fallback(&self, app: &App, key: &Key, held: &HomeMandate) -> Option<FallbackVersion> {
        let (last_good, newest) = app.last_good.get(key.0.as_str()).zip(app.service(&key.0))?;
        let (generation, running) = (newest.spec.generation, held.reported_generation());
        let is_picked = held.rolling.is_some_and(|pick| pick.generation == generation);
        // A `fence` copy never serves beside its successor.
        let has_failed = app.has_failed_version(newest)
            && newest.spec.partition != PartitionPolicy::Fence
            && (is_picked || running == Some(generation) || app.rejection_of(key).is_some());
        // After a rollback, a copy has the last good version under an earlier generation.
        let may_lack_room = is_picked
            && running.is_some_and(|running| running <= last_good.service.spec.generation)
            && (held.waits_for.is_some() || !self.is_serving(held));
        if !has_failed && !may_lack_room {
            return None;
        }
        let facts = self.clusters.get(&held.cluster)?;
        let good = app.last_good_for(key, &held.cluster).filter(|good| facts.suits(&good.service))?;
        let spec = app.spec_for_offer(newest, key, &held.cluster, good.workload_in(&held.cluster, newest));
        let fallback = FallbackVersion::new(generation, spec, &app.selector(&good.service, key.1));
        Some(if has_failed { fallback } else { fallback.awaiting_room() })
    }

    /// Returns the version for which a replica asks a cluster, in place of the newest one. While
    /// the newest may be tried after a decline, the bid is for that.
    pub(super) fn stand_in_for_bid<'a>(
        &self,
        app: &'a App,
        key: &Key,
        cluster: &ClusterName,
    ) -> Option<&'a LastGood> {
        app.last_good.get(key.0.as_str())?;
        let (newest, entry) = app.service(&key.0).zip(app.replicas.get(key))?;
        let is_sure = entry.asks_in_last_good
            || (entry.mandate.is_none() && (app.has_failed_version(newest) || self.is_updating(app, newest)));
        let next = is_sure.then(|| HomeMandate::new(app.next_mandate_id(key), cluster.clone()))?;
        self.stand_in(app, key, &next)
    }

    /// Returns `true` if a replica that has lost its place, or must leave it for a drain, may look for one in the last
    /// good version after bids for the newest one have failed.
    pub(super) fn may_ask_in_last_good(&self, app: &App, key: &Key) -> bool {
        let Some(entry) = app.replicas.get(key) else { return false };
        let is_drained = |held: &HomeMandate| {
            self.drained.contains(&held.cluster)
                || held.waits_for.as_ref().is_some_and(|it| it.must_leave_node)
        };
        entry.mandate.as_ref().is_none_or(is_drained)
            && entry.last_cluster.as_ref().is_some_and(|cluster| {
                app.last_good_for(key, cluster).is_some()
                    && self.stand_in_for_bid(app, key, cluster).is_none()
            })
    }

    /// Returns `true` while a replica is being updated to the newest version, and nothing holds that up.
    fn is_updating(&self, app: &App, service: &ServiceSpec) -> bool {
        app.mandates_of(&service.name).any(|(key, held)| {
            let Some(pick) = held.rolling else { return false };
            let awaits_budget = !pick.stop_first && self.is_misplaced(app, key, held);
            pick.generation == service.spec.generation && held.waits_for.is_none() && !awaits_budget
        })
    }

    fn may_start_newest(&self, app: &App, key: &Key, newest: &ServiceSpec, held: &HomeMandate) -> bool {
        let generation = newest.spec.generation;
        if app.has_failed_version(newest) {
            false
        } else if app.replicas.get(key).is_some_and(|entry| entry.moves_for_update == Some(generation)) {
            true
        } else if app.has_waves(newest) {
            app.has_wave_reached(newest, &held.cluster)
        } else {
            let is_added_by_the_change = held.id.0 == 1 && app.generation == generation;
            is_added_by_the_change || self.is_change_serving(app, newest)
        }
    }

    /// Returns `true` if the newest version serves in a cluster whose workload it has changed.
    pub(super) fn is_change_serving(&self, app: &App, service: &ServiceSpec) -> bool {
        let newest = service.spec.generation;
        app.mandates_of(&service.name).any(|(_, held)| {
            self.is_serving(held)
                && app.running_generation(service, held) >= Some(newest)
                && !app.is_spared(service, &held.cluster)
        })
    }

    /// Notes the rollouts that have failed, and forgets the last good version of those that are finished.
    pub(super) fn review_last_good(&mut self, now: BootTime, uid: AppUid, out: &mut Vec<HomeOutput>) {
        let Some(app) = self.app(uid).filter(|app| !app.deleting && !app.is_awaiting_keepers()) else {
            return;
        };
        let mut records = Vec::new();
        for (name, good) in &app.last_good {
            match app.service(&good.service.name).filter(|it| !it.spec.is_job()) {
                Some(service) if !self.is_rolled_out(app, service) => {
                    records.extend(self.verdict_record(app, service));
                }
                _ => records.extend(forget_records(app, name)),
            }
        }
        let has_news = !records.is_empty();
        for record in records {
            self.record(record, out);
        }
        if has_news {
            // The rollout has just been planned without this knowledge.
            self.advance_rollouts(now, (Bound::Included(uid), Bound::Included(uid)), out);
        }
    }

    /// Returns the record of a rollout's failure or recovery, if the journal lacks it.
    fn verdict_record(&self, app: &App, service: &ServiceSpec) -> Option<HomeRecord> {
        let (name, known) = (service.name.as_str(), app.failed_rollout(service));
        if !app.has_rollout_failed(service) && (known.is_none() || self.is_change_serving(app, service)) {
            return known.map(|_| removal(app, name, numbers::FAILED_ROLLOUT));
        }
        let clusters = app.failed_clusters(service).take(FAILED_CLUSTERS_MAX).map(ToString::to_string);
        let failure = FailedRollout { generation: service.spec.generation, clusters: clusters.collect() };
        let change = ExtensionChange::Set { key: name.to_owned(), extension: Extension::of(&failure) };
        (known != Some(failure)).then_some(HomeRecord::Extended { app: Some(app.spec.context.uid), change })
    }
}
