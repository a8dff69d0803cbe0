//! Automatic rollbacks (`rollout.autoRollback`): when a rollout fails, the home applies the last version that was
//! complete, as `codeco rollback` would.
//!
//! A version is *complete* once its last wave has soaked, and every cluster has it that is neither off nor a
//! tolerated failure. Copies that fail later look the same to a restarted home, so completion is journalled, but
//! only for the applications that have waves. The restored manifest does not ask for one, so there is no loop.
//! `withdrawn.rs` keeps the failed manifest from coming back.

use codeco_protocol::api::{CodecoApp, FleetRules, RolledBack, RolloutPhase, SiteState, Usage};
use codeco_protocol::extension::{Extension, numbers};
use codeco_protocol::ids::{AppUid, ClusterName};
use codeco_protocol::units::BootTime;
use codeco_protocol::workload::FallbackManifest;

use super::policy::Policy;
use super::run::{Halt, Run};
use super::sites::Survey;
use crate::extensions::ExtensionChange;
use crate::home::apply::Trigger;
use crate::home::{
    App, AppSpec, Binding, ClusterFacts, Elsewhere, Home, HomeMandate, HomeNote, HomeOutput, HomeRecord,
    Mark, ServiceSpec,
};
use crate::rules::Rule;
use crate::spec::app_spec;

/// The reason why a failed rollout stays as it is, although its manifest asks for a rollback.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RollbackObstacle {
    /// The version is the first, or the one before it was not complete when `autoRollback` was set.
    #[error("no other version is known to have been complete")]
    NoCompleteVersion,
    /// The history has moved on, or stayed with a former home.
    #[error("its home no longer has the manifest of generation {0}")]
    ManifestGone(u64),
    /// The earlier manifest is invalid with the present numbers of replicas.
    #[error("the earlier version is invalid now: {0}")]
    Invalid(String),
    /// An apply of the earlier manifest would be refused.
    #[error("the fleet's rules refuse the earlier version: {0}")]
    Rules(String),
    /// The earlier version would take the data of a source out of its regions.
    #[error("residency refuses the earlier version: {0}")]
    Residency(String),
}

/// Returns `false` if the manifest surely has no waves, which saves parsing it.
fn may_have_waves(spec: &AppSpec) -> bool {
    spec.manifest_json.contains("\"waves\":[")
}

impl Run {
    fn has_passed_all_waves(&self, policy: &Policy) -> bool {
        let is_done = |state| matches!(state, SiteState::Updated | SiteState::Off | SiteState::Failed);
        self.phase == RolloutPhase::Complete
            || (self.halt.is_none()
                && !self.owes_soak()
                && self.wave + 1 == policy.waves.len()
                && self.sites.values().all(|site| is_done(site.state)))
    }
}

impl App {
    /// Updates the last complete generation for a specification that is about to replace the present one.
    pub(in crate::home) fn carry_completion(&mut self, generation: u64, next: &AppSpec) {
        if !may_have_waves(next) {
            // Later completions go unrecorded, so this one would not be the last.
            self.last_complete = None;
        } else if self.last_complete == Some(self.generation) && self.spec.manifest_json == next.manifest_json
        {
            // A restart makes no other version, and the history knows a manifest by its last generation.
            self.last_complete = Some(generation);
        }
    }

    /// Returns the generation to go back to if the service's rollout fails.
    pub(super) fn fallback_of(&self, service: &ServiceSpec) -> Option<u64> {
        self.last_complete.filter(|_| self.is_on_trial() && self.is_changed_since_completion(service))
    }

    /// Returns `true` if the service has the workload of the last complete version.
    pub(super) fn has_soaked_before(&self, service: &ServiceSpec) -> bool {
        self.last_complete.is_some_and(|complete| self.is_up_to_date(service, complete))
    }

    /// Returns `true` while the present version has waves, and is yet to be found complete.
    fn awaits_completion(&self) -> bool {
        self.policy().is_some_and(|policy| !policy.waves.is_empty())
            && self.last_complete != Some(self.generation)
            && !self.deleting
    }

    /// Returns `true` while a failure of the present version would roll it back.
    fn is_on_trial(&self) -> bool {
        self.awaits_completion()
            && self.policy().is_some_and(|policy| policy.rolls_back)
            && !self.waves.is_rollback_impossible
    }

    fn is_changed_since_completion(&self, service: &ServiceSpec) -> bool {
        self.last_complete.is_none_or(|complete| complete < service.spec.generation)
    }

    fn changed_servers(&self) -> impl Iterator<Item = &ServiceSpec> {
        let servers = self.spec.services.iter().filter(|service| !service.spec.is_job());
        servers.filter(|service| self.is_changed_since_completion(service))
    }

    /// Describes the first failed rollout of a changed service. Silent clusters are no failure: the home itself may be
    /// cut off, and a rollback could not reach them.
    fn failure(&self) -> Option<String> {
        let mut changed = self.spec.services.iter().filter(|it| self.is_changed_since_completion(it));
        changed.find_map(|service| {
            let run = self.waves.runs.get(&service.name).filter(|run| run.halt == Some(Halt::Failed))?;
            Some(format!("{} has failed in {}", service.name, run.names_in(SiteState::Failed)))
        })
    }
}

impl Home {
    /// Journals the completion of staged rollouts, and takes back the versions on trial that have failed.
    pub(in crate::home) fn judge_trials(
        &mut self,
        now: BootTime,
        apps: &[AppUid],
        out: &mut Vec<HomeOutput>,
    ) {
        for uid in apps {
            let app = self.app(*uid).filter(|app| app.awaits_completion() && !app.is_awaiting_keepers());
            let Some(app) = app else { continue };
            if app.is_on_trial()
                && Rule::FailedRolloutGoesBack.is_enabled()
                && let Some(reason) = app.failure()
            {
                self.roll_back(now, *uid, reason, out);
            } else if self.is_complete(app) {
                let mark = Mark::Complete { generation: app.generation };
                self.record(HomeRecord::Marked { app: *uid, mark }, out);
                self.share_fallback(*uid, None, out);
            }
        }
    }

    /// Journals that the present version is complete, if `next` has waves and so needs to know. A rollback's manifest is
    /// that of a complete version.
    pub(in crate::home) fn mark_fallback(&mut self, uid: AppUid, next: &AppSpec, out: &mut Vec<HomeOutput>) {
        let Some(app) = self.app(uid).filter(|_| may_have_waves(next)) else {
            return self.share_fallback(uid, None, out);
        };
        // A first version that serves everywhere is better than none, even if its soak is cut short.
        let is_only_candidate = app.last_complete.is_none() && self.serves_everywhere(app);
        let is_fallback = app.rolled_back().is_some() || is_only_candidate || self.is_complete(app);
        if is_fallback && app.last_complete != Some(app.generation) {
            let mark = Mark::Complete { generation: app.generation };
            self.record(HomeRecord::Marked { app: uid, mark }, out);
        }
        let may_be_adopted = next.context.demands.adopt_after.is_some();
        let fallback = if may_be_adopted { self.fallback_manifest(uid) } else { None };
        self.share_fallback(uid, fallback, out);
    }

    /// Returns the manifest of the last complete version, from the history or else from a former home.
    fn fallback_manifest(&self, uid: AppUid) -> Option<FallbackManifest> {
        let app = self.app(uid)?;
        let generation = app.last_complete?;
        match self.versions(uid).find(|(stored, _)| *stored == generation) {
            Some((_, json)) => Some(FallbackManifest { generation, json: json.to_vec() }),
            None => app.extensions.get("").filter(|it: &FallbackManifest| it.generation == generation),
        }
    }

    /// Journals the manifest that the application's backups must carry for an automatic rollback, if any.
    fn share_fallback(&mut self, uid: AppUid, fallback: Option<FallbackManifest>, out: &mut Vec<HomeOutput>) {
        if self.app(uid).is_none_or(|app| app.extensions.get("") == fallback) {
            return;
        }
        let change = match fallback {
            Some(manifest) => {
                ExtensionChange::Set { key: String::new(), extension: Extension::of(&manifest) }
            }
            None => ExtensionChange::Remove { key: String::new(), number: numbers::FALLBACK_MANIFEST },
        };
        self.record(HomeRecord::Extended { app: Some(uid), change }, out);
    }

    fn is_complete(&self, app: &App) -> bool {
        app.changed_servers().all(|service| match app.policy().zip(app.waves.runs.get(&service.name)) {
            Some((policy, run)) => run.has_passed_all_waves(policy) && self.has_serving_copy(app, service),
            None => self.is_updated_everywhere(app, service),
        })
    }

    /// Returns `true` if a service's newest version serves, and no update that could still fail is under way.
    pub(in crate::home) fn is_rolled_out(&self, app: &App, service: &ServiceSpec) -> bool {
        let has_ended = if let Some((policy, run)) = app.policy().zip(app.waves.runs.get(&service.name)) {
            // Its cluster counts as updated, but the leader may be about to start the withdrawn version.
            let is_in_doubt = |held: &HomeMandate| {
                held.rolling.is_some()
                    && app.unconfirmed_rollback(service, held).is_some()
                    && self.is_reachable(&held.cluster)
            };
            run.has_passed_all_waves(policy)
                && !app.mandates_of(&service.name).any(|(_, held)| is_in_doubt(held))
        } else {
            let is_settled = |held: &HomeMandate| {
                held.rolling.is_none() && (held.accepted.is_some() || !self.is_reachable(&held.cluster))
            };
            !app.stalls.contains_key(&service.name)
                && app.mandates_of(&service.name).all(|(_, held)| is_settled(held))
        };
        has_ended && self.has_serving_copy(app, service)
    }

    fn serves_everywhere(&self, app: &App) -> bool {
        app.changed_servers().all(|service| self.is_updated_everywhere(app, service))
    }

    fn is_updated_everywhere(&self, app: &App, service: &ServiceSpec) -> bool {
        self.has_serving_copy(app, service)
            && self.survey(app, service).values().all(|site| !site.is_reachable || site.is_updated())
    }

    /// Returns `true` if the newest generation serves somewhere, or no replica is wanted.
    fn has_serving_copy(&self, app: &App, service: &ServiceSpec) -> bool {
        // Copies of a version that only a former home had prove nothing about this one.
        if app.mandates_of(&service.name).any(|(_, held)| held.reported_generation() > Some(app.generation)) {
            return false;
        }
        // Scaling down to nothing, or to clusters whose overrides spare them, proves nothing about a version.
        let has_last_good = app.last_good.contains_key(service.name.as_str());
        let is_interrupted = has_last_good && app.generation > service.spec.generation;
        let sites = self.survey(app, service);
        let needs_proof =
            has_last_good || sites.values().any(Survey::has_work) || app.has_unplaced_replica(service);
        let is_proof = |(cluster, site): (&&ClusterName, &Survey)| {
            let is_spared = app.is_spared(service, cluster);
            site.serving > 0 && (site.is_changed || !is_interrupted) && !(is_spared && needs_proof)
        };
        sites.iter().any(is_proof) || (app.count_wanted(service) == 0 && !is_interrupted)
    }

    fn roll_back(&mut self, now: BootTime, uid: AppUid, reason: String, out: &mut Vec<HomeOutput>) {
        let Some(app) = self.app(uid) else { return };
        let name = app.spec.context.name.clone();
        let generation = app.generation;
        // Only the creation of an application and a restart read the wall time.
        let wall = app.created;
        match self.fallback_spec(uid, app, reason) {
            Ok((Binding { spec, others, .. }, rollback)) => {
                if self.store_spec(now, wall, spec, &[], Trigger::Automatic, out).is_ok() {
                    self.rebind(now, &others, out);
                    out.push(HomeOutput::Note(HomeNote::RolledBack(uid, name, rollback)));
                }
            }
            Err(obstacle) => {
                if let Some(app) = self.apps.get_mut(&uid) {
                    app.waves.is_rollback_impossible = true;
                }
                out.push(HomeOutput::Note(HomeNote::NotRolledBack(uid, name, generation, obstacle)));
            }
        }
    }

    /// Returns the specification that takes a failed version back.
    fn fallback_spec(
        &self,
        uid: AppUid,
        app: &App,
        reason: String,
    ) -> Result<(Binding, RolledBack), RollbackObstacle> {
        let complete = app.last_complete.ok_or(RollbackObstacle::NoCompleteVersion)?;
        let failed: CodecoApp = serde_json::from_str(&app.spec.manifest_json)
            .map_err(|_| RollbackObstacle::ManifestGone(app.generation))?;
        let earlier = self.fallback_manifest(uid).and_then(|it| serde_json::from_slice(&it.json).ok());
        let earlier: CodecoApp = earlier.ok_or(RollbackObstacle::ManifestGone(complete))?;
        if earlier.is_same_but_for_counts(&failed) {
            return Err(RollbackObstacle::NoCompleteVersion);
        }
        let rollback = RolledBack {
            failed_generation: app.generation,
            restored_generation: complete,
            reason,
            failed_manifest: failed.version_hash(),
        };
        let mut restored = earlier.restored_over(&failed);
        restored.note_rollback(&rollback);
        let resolved = restored.resolve(0).map_err(|errors| {
            RollbackObstacle::Invalid(errors.first().map_or_default(ToString::to_string))
        })?;
        let spec = app_spec(resolved, &restored, uid);
        if let Some(rules) = &self.fleet_rules {
            self.check_fallback(rules, app, &spec).map_err(RollbackObstacle::Rules)?;
        }
        // The home cannot ask other homes here.
        let binding = self.bind_as_it_is(spec, &Elsewhere::default());
        Ok((binding.map_err(|why| RollbackObstacle::Residency(why.to_string()))?, rollback))
    }

    /// Holds a rollback to the rules as an apply is. The quota counts the applications of this home only.
    fn check_fallback(&self, rules: &FleetRules, app: &App, restored: &AppSpec) -> Result<(), String> {
        let namespace = &restored.context.namespace;
        rules.check_class(namespace, restored.context.demands.priority)?;
        restored.services.iter().try_for_each(|service| rules.check_workload(&service.spec))?;
        let Some(quota) = rules.quota_of(namespace) else { return Ok(()) };
        let mut before = Usage::default();
        for (uid, other) in
            self.apps().filter(|(_, it)| !it.deleting && it.spec.context.namespace == *namespace)
        {
            if uid != restored.context.uid {
                self.add_usage(&mut before, other, &other.spec);
            }
        }
        let mut after = before;
        self.add_usage(&mut before, app, &app.spec);
        self.add_usage(&mut after, app, restored);
        quota.check_change(before, after).map_err(|excess| format!("it exceeds the quota, with {excess}"))
    }

    /// Adds the requests of `app` under `spec`. A service with `each` counts every place that it has had, and one
    /// with overrides is counted as an apply counts it.
    fn add_usage(&self, usage: &mut Usage, app: &App, spec: &AppSpec) {
        for service in &spec.services {
            let places = match service.spec.each() {
                Some(_) => app.entries(&service.name).count() as u64,
                None => service.replicas_max().into(),
            };
            if service.has_overrides() {
                let clusters = self.clusters.values().filter(|facts| self.is_selected(app, service, facts));
                let nodes = |facts: &ClusterFacts| {
                    let places = app.entries(&service.name).filter_map(|(_, entry)| entry.place());
                    let tied = app.entries(&service.name).filter(|(_, entry)| entry.tie().is_some());
                    let tied = tied.filter_map(|(_, entry)| entry.last_cluster.as_ref());
                    places.map(|pin| &pin.cluster).chain(tied).filter(|it| **it == facts.name).count() as u64
                };
                service.add_usage(usage, clusters, nodes);
            } else {
                usage.add(&service.spec.resources, places);
            }
        }
    }
}
