//! The invariants about rollbacks, and about the changes that wait at a lead. Times are in microseconds.

use std::collections::BTreeMap;

use codeco_placement::home::{AppSpec, ServiceSpec};
use codeco_placement::lead::Mandate;
use codeco_protocol::api::{RolledBack, RolloutPhase};
use codeco_protocol::ids::{AppUid, ReplicaId};
use codeco_protocol::scaling::Role;

use super::changes::AtRest;
use crate::engine::exemption::Exemption;
use crate::engine::invariant::{Invariant, Violation, check, check_unless};
use crate::generator::{Sight, is_broken};
use crate::operations::Weather;
use crate::places::{Room, Scene, is_same_version};
use crate::schedules::world::World;

/// Time within which a lead has its home's version, once the home calls a service up to date.
const AGREES_WITHIN: u64 = 2_000_000;
/// Time after its `lostAfter` within which a copy has ended: a lease that is waited out, and the stop.
const STOPS_WITHIN: u64 = 6_000_000;

fn asks_for_rollback(spec: &AppSpec) -> bool {
    spec.manifest_json.contains("\"autoRollback\":true")
}

/// Returns `true` for a server that is broken in every cluster.
fn is_broken_server(service: &ServiceSpec) -> bool {
    let entries = service.spec.container_overrides();
    is_broken(&service.spec)
        && entries.iter().all(|entry| is_broken(&service.spec.overridden_by([entry])))
        && !service.spec.is_job()
}

impl World {
    /// Returns the specifications of an application before `generation`, the latest first.
    fn specs_before(&self, app: AppUid, generation: u64) -> impl Iterator<Item = &(u64, AppSpec)> {
        self.shared.oracles.history.specs(app).iter().rev().filter(move |(it, _)| *it < generation)
    }

    /// Checks a specification if the home has gone back to it by itself.
    pub(super) fn check_automatic_rollback(
        &mut self,
        app: AppUid,
        generation: u64,
        spec: &AppSpec,
    ) -> Result<(), Violation> {
        let Some(rollback) = RolledBack::noted_in(&spec.manifest_json) else { return Ok(()) };
        let before = self.specs_before(app, generation).next();
        let Some((_, failed)) = before.filter(|(before, _)| *before == rollback.failed_generation) else {
            return Ok(());
        };
        let keeps_count = |service: &ServiceSpec| {
            let mut counted = failed.services.iter().filter(|it| it.spec.each().is_none());
            let before = counted.find(|it| it.name == service.name && service.spec.each().is_none());
            // The earlier version may be one that cannot be scaled.
            let is_unscalable = |before: &ServiceSpec| {
                before.spec.scaling().is_some()
                    && (service.spec.is_job() || service.spread.per_cluster.is_some())
            };
            let count = |it: &ServiceSpec| (it.replicas, it.spec.scaling());
            before.is_none_or(|before| count(before) == count(service) || is_unscalable(before))
        };
        // A service without replicas is complete whatever its version is, and so may be one without places.
        let was_ever_empty = |service: &ServiceSpec| {
            let mut earlier = self.specs_before(app, generation).flat_map(|(_, spec)| &spec.services);
            earlier.any(|it| it.name == service.name && it.replicas == 0)
        };
        let problem = if !asks_for_rollback(failed) {
            Some("the manifest did not ask for it")
        } else if RolledBack::noted_in(&failed.manifest_json).is_some() {
            Some("that was a rollback itself")
        } else if !spec.services.iter().all(keeps_count) {
            Some("a number of replicas has changed")
        } else if spec.services.iter().any(|service| is_broken_server(service) && !was_ever_empty(service)) {
            Some("the restored version has never served")
        } else {
            None
        };
        self.shared.drawn.count_sight(Sight::RolledBackAutomatically);
        self.history.watches.retain(|(watched, _), _| *watched != app);
        let exemption = Exemption::TwoHomes.when(self.shared.oracles.ownership.has_two_homes(app));
        check_unless(exemption, problem.is_none(), Invariant::RolledBack, || {
            format!("{app:?}: {rollback}, but {}", problem.unwrap_or_default())
        })
    }

    /// Notes a bad version that asks for a rollback, if all servers of its application were `at_rest` before it.
    pub(super) fn note_owed_rollback(&mut self, uid: AppUid, at_rest: &[AtRest]) {
        let Some(app) = self.app(uid).filter(|app| asks_for_rollback(&app.spec)) else { return };
        let Some((_, before)) = self.specs_before(uid, app.generation).next() else { return };
        let was_complete = before.services.iter().filter(|it| !it.spec.is_job()).all(|service| {
            at_rest.iter().any(|rested| rested.service == *service && !rested.serving.is_empty())
        });
        let is_counted = |service: &&ServiceSpec| service.replicas > 0;
        let had_places = |service: &&ServiceSpec| {
            let mut earlier = before.services.iter().filter(|it| it.spec.each().is_some());
            earlier.any(|it| it.name == service.name && it.spec.each() == service.spec.each())
        };
        let mut bad = app.spec.services.iter().filter(|service| is_broken_server(service));
        let owed = bad.find(|it| was_complete && !at_rest.is_empty() && (is_counted(it) || had_places(it)));
        let owed = owed.map(|service| ((uid, app.generation), service.name.clone()));
        self.history.owed_rollbacks.extend(owed);
    }

    /// Checks that no rollout stays stopped that must be rolled back.
    pub(super) fn check_owed_rollbacks(&self) -> Result<(), Violation> {
        for (seat, uid, app) in self.owned_apps() {
            let Some(service) = self.history.owed_rollbacks.get(&(uid, app.generation)) else { continue };
            let rollout = self.home_at(seat).and_then(|home| home.progress(uid, service).rollout);
            let is_stopped = rollout.as_ref().is_some_and(|it| it.phase == RolloutPhase::Stopped);
            check(!is_stopped || app.deleting, Invariant::RolledBack, || {
                format!("{uid:?} is not rolled back: {rollout:?}")
            })?;
        }
        Ok(())
    }

    /// Checks that no lead keeps a withdrawn version of a service that its home calls up to date. The check at the end
    /// of a run sees only the last rollback, because the next change overwrites the lead's specification.
    pub(super) fn check_specs_of_leads(&mut self) -> Result<(), Violation> {
        if self.shared.setup.weather != Weather::Calm {
            return Ok(());
        }
        let mut disagreeing = BTreeMap::new();
        for (cluster, lead) in (0..self.clusters.len()).filter_map(|it| Some((it, self.lead_of(it)?.1))) {
            for (replica, mandate) in lead.mandates() {
                let service = self.service_of(replica).filter(|it| !it.spec.is_job());
                let Some(service) =
                    service.filter(|it| !is_same_version(&mandate.spec, &self.workload_in(cluster, it)))
                else {
                    continue;
                };
                // A spare keeps its version in a cluster where no other has served.
                let is_in_use = |(other, m): (&ReplicaId, &Mandate)| {
                    (other.app, &other.service) == (replica.app, &replica.service)
                        && !(m.is_parked() && m.role() == Some(Role::Spare))
                };
                // A leader refuses a version that newer rules forbid, and its home does not wait for a spare.
                let may_be_refused = mandate.is_parked() && self.shared.setup.rules.is_some();
                if !self.counts_as_up_to_date(replica) || !lead.mandates().any(is_in_use) || may_be_refused {
                    continue;
                }
                let key = (replica.clone(), service.spec.generation);
                let since = self.history.disagreeing_since.get(&key).copied().unwrap_or(self.now);
                check(self.now < since + AGREES_WITHIN, Invariant::Agreement, || {
                    format!(
                        "the lead of {replica} has generation {}, unlike {}",
                        mandate.spec.generation, key.1
                    )
                })?;
                disagreeing.insert(key, since);
            }
        }
        self.history.disagreeing_since = disagreeing;
        Ok(())
    }

    /// Returns `true` if a replica's home has only one mandate for it, and sees nothing left to do for its service.
    fn counts_as_up_to_date(&self, replica: &ReplicaId) -> bool {
        let Some((seat, uid, app)) = self.owned_apps().find(|(_, uid, _)| *uid == replica.app) else {
            return false;
        };
        let entry = app.replicas.get(&(replica.service.clone(), replica.index));
        let progress = self.home_at(seat).map(|home| home.progress(uid, &replica.service));
        app.wants(&replica.service, replica.index)
            && entry.is_some_and(|entry| entry.lost.is_empty())
            && progress.is_some_and(|it| !it.is_under_way() && it.current == it.wanted)
    }

    /// Checks that no `fence` copy outlives the `lostAfter` that it started with, in a cluster that is cut off.
    pub(super) fn check_silence_limits(&self) -> Result<(), Violation> {
        if self.shared.setup.weather != Weather::Outages {
            return Ok(());
        }
        for (node, process) in self.copies().filter(|(_, it)| it.runs() && it.is_fence()) {
            let copy = &process.workload;
            let cut_at = self.history.cut_off_at.get(&self.nodes[node].cluster);
            let Some((cut_at, limit)) = cut_at.zip(copy.spec.lost_after) else { continue };
            let is_overdue =
                self.network.is_cut(node, self.home_machine()) && self.now > cut_at + limit.0 + STOPS_WITHIN;
            check(!is_overdue, Invariant::LostAfter, || {
                format!(
                    "{} {} still runs on node {node}, which was cut off at {cut_at}",
                    copy.replica, copy.token
                )
            })?;
        }
        Ok(())
    }
}
