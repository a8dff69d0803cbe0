//! Rollbacks, which leave alone the copies that never left the earlier version.
//!
//! A rollback makes a new generation with the workload of earlier ones. The home journals those as
//! *restored*, and counts their copies as current. A service with overrides has that in its tracks (`tracks.rs`),
//! by cluster, and a change that leaves a cluster's workload as it is counts there as a rollback.
//!
//! The lead of such a copy may have taken a withdrawn specification that it could not start yet. So offers
//! carry the field [`Rollback`] until the lead confirms that it has gone back (`lead/rollback.rs`). Until
//! then the replica keeps its pick, and the mandate keeps the longest silence limit that it was offered with.
//! A lead of 0.2.0 confirms nothing; it uses the pick to replace the copy.

use std::ops::RangeInclusive;

use codeco_protocol::ids::{ClusterName, ReplicaId, ServiceName};
use codeco_protocol::messages::Rollback;
use codeco_protocol::units::BootTime;

use super::marks::Mark;
use super::validation::NUMBER_MAX;
use super::waves::KEEP_VERSION;
use super::{App, Home, HomeMandate, Pick, ServiceSpec};
use crate::rules::Rule;

/// The earlier generations of a service that have the same workload as `newest`.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Restored {
    newest: u64,
    generations: Vec<RangeInclusive<u64>>,
}

impl HomeMandate {
    /// Returns the generation that the lead last reported for the copy.
    pub(super) fn reported_generation(&self) -> Option<u64> {
        self.accepted.as_ref().map(|(generation, ..)| *generation)
    }
}

impl App {
    pub(super) fn restored_generations(&self, service: &ServiceSpec) -> &[RangeInclusive<u64>] {
        let restored = self.restored.get(&service.name).filter(|it| it.newest == service.spec.generation);
        restored.map_or(&[], |restored| restored.generations.as_slice())
    }

    /// Returns `true` if a rollback has restored the workload of the earlier `generation`.
    pub(super) fn is_restored(&self, service: &ServiceSpec, generation: u64) -> bool {
        self.restored_generations(service).iter().any(|range| range.contains(&generation))
            && (Rule::RollbackIsJournalled.is_enabled() || self.has_waves(service))
    }

    /// Returns `true` if the earlier `generation` has given a cluster the workload that the newest one gives it.
    fn is_left_alone(&self, service: &ServiceSpec, cluster: &ClusterName, generation: u64) -> bool {
        match self.track(service, cluster) {
            Some(track) => generation < service.spec.generation && track.has_workload_of(generation),
            None => self.is_restored(service, generation),
        }
    }

    /// Returns `true` if a copy of `generation` runs the newest workload of its cluster.
    #[must_use]
    pub fn is_up_to_date_in(&self, service: &ServiceSpec, cluster: &ClusterName, generation: u64) -> bool {
        generation >= service.spec.generation || self.is_left_alone(service, cluster, generation)
    }

    /// Returns `true` if a copy of `generation` runs the service's newest workload, whatever its cluster is. After a
    /// rollback that includes the copies that never left it. To judge one copy, use [`Self::is_up_to_date_in`].
    #[must_use]
    pub fn is_up_to_date(&self, service: &ServiceSpec, generation: u64) -> bool {
        generation >= service.spec.generation || self.is_restored(service, generation)
    }

    /// Returns the rollback that a mandate's lead has yet to confirm.
    pub(super) fn unconfirmed_rollback(&self, service: &ServiceSpec, held: &HomeMandate) -> Option<Rollback> {
        let rollback = Rollback { restored: held.reported_generation()?, newest: service.spec.generation };
        let is_unconfirmed = self.is_left_alone(service, &held.cluster, rollback.restored)
            && held.confirmed_rollback != Some(rollback)
            && Rule::RollbackReachesLead.is_enabled();
        is_unconfirmed.then_some(rollback)
    }

    /// Returns the generation of a copy. One that a rollback has left alone counts as the newest, unless its
    /// lead was permitted to replace it and has not confirmed the rollback.
    pub(super) fn running_generation(&self, service: &ServiceSpec, held: &HomeMandate) -> Option<u64> {
        let reported = held.reported_generation()?;
        let is_in_doubt = held.rolling.is_some_and(|pick| pick.generation > reported)
            && self.unconfirmed_rollback(service, held).is_some();
        let counts_as_newest = self.is_left_alone(service, &held.cluster, reported) && !is_in_doubt;
        Some(if counts_as_newest { reported.max(service.spec.generation) } else { reported })
    }

    pub(super) fn add_restored(&mut self, service: &ServiceName, generations: RangeInclusive<u64>) {
        let Some(newest) = self.generation_of(service) else { return };
        let restored = self.restored.entry(service.clone()).or_default();
        if restored.newest != newest {
            *restored = Restored { newest, generations: Vec::new() };
        }
        restored.generations.push(generations);
        // Leads must learn of the rollback now, and not at their next poll.
        let entries = self.replicas.range_mut((service.clone(), 0)..=(service.clone(), u32::MAX));
        for held in entries.filter_map(|(_, entry)| entry.mandate.as_mut()) {
            held.ask_again = BootTime(0);
        }
    }

    /// Makes the polls due of the copies whose cluster has just got their workload back, so that its leader learns of
    /// that now.
    pub(super) fn poll_reverted_overrides(&mut self) {
        let mut due = Vec::new();
        for service in self.spec.services.iter().filter(|service| self.has_tracks(service)) {
            let reverted = self.mandates_of(&service.name).filter(|(_, held)| {
                !self.is_spared(service, &held.cluster) && self.unconfirmed_rollback(service, held).is_some()
            });
            due.extend(reverted.map(|(key, _)| key.clone()));
        }
        for key in due {
            if let Some(held) = self.replicas.get_mut(&key).and_then(|entry| entry.mandate.as_mut()) {
                held.ask_again = BootTime(0);
            }
        }
    }

    /// Asks leaders to confirm rollbacks again, because another home may have offered them a withdrawn version.
    pub(super) fn forget_confirmed_rollbacks(&mut self) {
        for held in self.replicas.values_mut().filter_map(|entry| entry.mandate.as_mut()) {
            if held.confirmed_rollback.take().is_some() {
                held.ask_again = BootTime(0);
            }
        }
    }

    /// Forgets the rollbacks of the services that have changed since, as a snapshot does.
    pub(super) fn drop_outdated_rollbacks(&mut self) {
        let services = &self.spec.services;
        self.restored.retain(|name, restored| {
            services.iter().any(|it| it.name == *name && it.spec.generation == restored.newest)
        });
    }

    pub(super) fn restored_marks(&self) -> impl Iterator<Item = Mark> {
        self.spec.services.iter().flat_map(|service| {
            let mark = |generations| Mark::Restored { service: service.name.clone(), generations };
            self.restored_generations(service).iter().cloned().map(mark)
        })
    }
}

impl Home {
    /// Returns the generation to name in an offer.
    pub(super) fn offered_generation(&self, app: &App, service: &ServiceSpec, replica: &ReplicaId) -> u64 {
        let newest = service.spec.generation;
        let Some(entry) = app.replica(&replica.service, replica.index) else { return newest };
        // The newest specification is not meant for this place.
        if self.is_deselected(service, entry) || !app.wants(&replica.service, replica.index) {
            return KEEP_VERSION;
        }
        // A lead without a copy takes a new version unasked, and would start a `fence` copy beside the lost one.
        if self.may_run_unleased(app, replica).is_some() {
            return KEEP_VERSION;
        }
        let Some(held) = &entry.mandate else { return newest };
        match (held.reported_generation(), held.rolling) {
            (Some(_), Some(Pick { generation: KEEP_VERSION, .. })) => KEEP_VERSION,
            // A lead accepts new rules only under the generation that it runs.
            (Some(running), None) if app.is_up_to_date_in(service, &held.cluster, running) => {
                running.min(newest)
            }
            // A newer generation would replace the copy even if the reason for the pick had ended.
            (Some(running), Some(_))
                if app.is_left_alone(service, &held.cluster, running)
                    && app.unconfirmed_rollback(service, held).is_none() =>
            {
                running
            }
            // A leader whose replica fits nowhere would take the failed version without permission.
            (Some(_), None) if app.has_failed_version(service) => KEEP_VERSION,
            _ => newest,
        }
    }

    /// Returns the generation of a rollback that a lead reports and this home's journal lacks. The copy
    /// counts as having it, so that the next change gets a number that the lead does not take for withdrawn.
    pub(super) fn forgotten_rollback(&self, replica: &ReplicaId, rollback: Option<Rollback>) -> Option<u64> {
        let known = self.apps.get(&replica.app)?.generation;
        rollback.map(|rollback| rollback.newest).filter(|newest| known < *newest && *newest < NUMBER_MAX)
    }
}
