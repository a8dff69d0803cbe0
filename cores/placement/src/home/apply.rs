//! Applying and deleting applications.
//!
//! A *generation* is the version number of a specification. To *recall* a mandate is to ask its cluster to
//! return it. A `lost` mandate is one that the home has given up on a silent cluster, and that is not yet
//! returned.

use codeco_protocol::change_log::ChangeLog;
use codeco_protocol::channels::ChannelEnds;
use codeco_protocol::ids::{AppName, AppUid, MemberId, Namespace, ReplicaId, ServiceName};
use codeco_protocol::token::Epoch;
use codeco_protocol::units::{BootTime, WallTime};
use codeco_protocol::workload::ChannelSpec;

use super::constraints::leaders_of;
use super::validation::NUMBER_MAX;
use super::{
    APPS_MAX, App, AppSpec, Home, HomeMandate, HomeNote, HomeOutput, HomeRecord, HomeReplica, Scope,
    ServiceSpec,
};
use crate::rules::Rule;

/// The cause of a new specification.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Trigger {
    /// A user's apply, which restarts the services to renew.
    Apply,
    /// `codeco run`, which runs the jobs to renew.
    Run,
    /// A decision of the home, such as an automatic rollback.
    Automatic,
}

/// The result of applying a specification.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppliedSpec {
    /// The application.
    pub uid: AppUid,
    /// Generation of the specification.
    pub generation: u64,
    /// True if the application is new.
    pub created: bool,
    /// True if anything changed.
    pub changed: bool,
}

/// The reason for rejecting a specification. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ApplyError {
    /// The application is being deleted.
    #[error(
        "app {namespace}/{name} is still being deleted: not every cluster has given its replicas back; wait until \
         `codeco get apps` no longer lists it, then apply again"
    )]
    Deleting {
        /// Namespace.
        namespace: Namespace,
        /// Name.
        name: AppName,
    },
    /// The manifest was derived from an earlier generation.
    #[error("the application has been changed to generation {present} since this command read it")]
    Changed {
        /// The present generation.
        present: u64,
    },
    /// The manifest was derived from an application that has been deleted.
    #[error("the application has been deleted")]
    Deleted,
    /// The home is still checking its journal against the keepers' backups.
    #[error(
        "the member that manages this app has just restarted, and has yet to check its state with the clusters"
    )]
    InDoubt,
    /// The home keeps a backup of another home's application with this name.
    #[error("its home is {home}")]
    Elsewhere {
        /// The other home.
        home: MemberId,
    },
    /// The manifest has waves, and a change that cannot keep to them.
    #[error(
        "changing service {service} to `each: source` would replace its replicas in all clusters at once, despite the waves"
    )]
    SkipsWaves {
        /// The service.
        service: ServiceName,
    },
    /// The home has reached its maximum number of applications.
    #[error("this hub is already the home of {APPS_MAX} applications; delete some, or apply to another hub")]
    Full,
}

/// The application to delete is unknown.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("app {namespace}/{name} is not known here")]
pub struct DeleteError {
    /// Namespace.
    pub namespace: Namespace,
    /// Name.
    pub name: AppName,
}

impl Home {
    /// Applies a specification: creates an application, or a new generation of an existing one. The change is
    /// durable once the journal records in `out` are.
    ///
    /// # Errors
    /// [`ApplyError`]; in that case nothing has changed.
    pub fn apply(
        &mut self,
        now: BootTime,
        wall: WallTime,
        spec: AppSpec,
        out: &mut Vec<HomeOutput>,
    ) -> Result<AppliedSpec, ApplyError> {
        self.apply_renewing(now, wall, spec, &[], out)
    }

    /// Checks that the generation which `spec` was derived from, if any, is still the present one. Otherwise applying
    /// it would undo another change.
    ///
    /// # Errors
    /// [`ApplyError::Changed`] or [`ApplyError::Deleted`].
    pub fn check_generation(&self, spec: &AppSpec, expected: Option<u64>) -> Result<(), ApplyError> {
        let Some(expected) = expected else { return Ok(()) };
        match self.find(&spec.context.namespace, &spec.context.name) {
            Some((_, app)) if app.deleting => Err(ApplyError::Deleted),
            Some((_, app)) if app.generation == expected => Ok(()),
            Some((_, app)) => Err(ApplyError::Changed { present: app.generation }),
            None => Err(ApplyError::Deleted),
        }
    }

    /// Like `apply`, but also replaces the copies of the services in `renew` even if they are unchanged.
    ///
    /// # Errors
    /// As [`Home::apply`].
    pub fn apply_renewing(
        &mut self,
        now: BootTime,
        wall: WallTime,
        spec: AppSpec,
        renew: &[ServiceName],
        out: &mut Vec<HomeOutput>,
    ) -> Result<AppliedSpec, ApplyError> {
        let spec = self.respect_rollback(spec);
        if let Some((_, app)) = self.find(&spec.context.namespace, &spec.context.name) {
            app.check_change(&spec)?;
        }
        self.store_spec(now, wall, spec, renew, Trigger::Apply, out)
    }

    /// Stores a specification as it is, and acts on it.
    pub(super) fn store_spec(
        &mut self,
        now: BootTime,
        wall: WallTime,
        mut spec: AppSpec,
        renew: &[ServiceName],
        trigger: Trigger,
        out: &mut Vec<HomeOutput>,
    ) -> Result<AppliedSpec, ApplyError> {
        let (namespace, name) = (spec.context.namespace.clone(), spec.context.name.clone());
        let existing = self.find(&namespace, &name).map(|(uid, app)| (uid, app.clone()));
        if existing.is_none() && self.apps.len() >= APPS_MAX {
            return Err(ApplyError::Full);
        }
        let Some((uid, app)) = existing else {
            let uid = spec.context.uid;
            for service in &mut spec.services {
                service.spec.generation = 1;
            }
            self.lay_tracks(None, &mut spec, 1, &[]);
            let epoch = self.first_epoch(wall);
            self.record(HomeRecord::Applied { app: uid, epoch, generation: 1, spec, created: wall }, out);
            self.mark_if_undated(uid, out);
            if let Some(app) = self.apps.get_mut(&uid) {
                app.new_until = now + super::name_conflicts::NEW_FOR;
            }
            self.after_apply(now, uid, 1, out);
            return Ok(AppliedSpec { uid, generation: 1, created: true, changed: true });
        };
        if app.deleting {
            return Err(ApplyError::Deleting { namespace, name });
        }
        if app.is_awaiting_keepers() {
            return Err(ApplyError::InDoubt);
        }
        spec.context.uid = uid;
        let generation = app.next_generation();
        assign_generations(&app, &mut spec, generation);
        for service in spec.services.iter_mut().filter(|service| renew.contains(&service.name)) {
            match trigger {
                Trigger::Apply | Trigger::Automatic => service.restart(generation, wall),
                Trigger::Run => service.order_run(generation),
            }
        }
        self.lay_tracks(Some(&app), &mut spec, generation, renew);
        if spec == app.spec {
            return Ok(AppliedSpec { uid, generation: app.generation, created: false, changed: false });
        }
        // A change that the home makes by itself must not outrank a user's at another home.
        let is_users_edit = trigger != Trigger::Automatic && spec.manifest_json != app.spec.manifest_json;
        // A home that has restarted has yet to note that the present version has data.
        if let Some(app) = self.apps.get_mut(&uid) {
            app.track_versions_with_data();
        }
        self.mark_fallback(uid, &spec, out);
        for record in super::last_good::records_before(&app, &spec) {
            self.record(record, out);
        }
        self.suspend_lost_after(uid, &spec, out);
        let record =
            HomeRecord::Applied { app: uid, epoch: app.epoch, generation, spec, created: app.created };
        self.record(record, out);
        let home = self.config.id;
        let update = |log: &mut ChangeLog| {
            log.note_generation(home, generation);
            if is_users_edit {
                log.note_change(home, wall);
            }
        };
        self.update_log(uid, update, out);
        self.mark_rollbacks(uid, out);
        self.owe_restarts(uid, renew);
        self.after_apply(now, uid, generation, out);
        Ok(AppliedSpec { uid, generation, created: false, changed: true })
    }

    /// Returns the epoch for a new application. It exceeds those of deleted applications even if the clock
    /// was set back, because one of them may have had the same name.
    fn first_epoch(&self, wall: WallTime) -> Epoch {
        let from_clock = Epoch::first(wall, self.config.id);
        // A tombstone records a deleted application. Take the last one of this home.
        let last = self.tombstones.iter().rfind(|(epoch, _)| epoch.owner == from_clock.owner);
        last.map_or(from_clock, |(last, _)| {
            from_clock.max(Epoch { number: last.number.saturating_add(1), ..last })
        })
    }

    fn after_apply(&mut self, now: BootTime, uid: AppUid, generation: u64, out: &mut Vec<HomeOutput>) {
        let Some(app) = self.apps.get_mut(&uid) else { return };
        out.push(HomeOutput::Note(HomeNote::Applied(uid, app.spec.context.name.clone(), generation)));
        app.sync_replica_entries();
        app.track_versions_with_data();
        // The reason of a replica without a source names the needs, which may have changed.
        app.replicas
            .values_mut()
            .filter(|entry| entry.is_sourceless)
            .for_each(|entry| entry.retry_at_once(now));
        self.run_pass_for_user(now, uid, out);
    }

    /// Starts deleting an application by recalling all its mandates. It is removed once the last one has been
    /// returned.
    ///
    /// # Errors
    /// [`DeleteError`] if the application is unknown.
    pub fn delete(
        &mut self,
        now: BootTime,
        namespace: &Namespace,
        name: &AppName,
        out: &mut Vec<HomeOutput>,
    ) -> Result<AppUid, DeleteError> {
        let Some((uid, app)) = self.find(namespace, name) else {
            return Err(DeleteError { namespace: namespace.clone(), name: name.clone() });
        };
        if !app.deleting {
            self.record(HomeRecord::Deleting { app: uid }, out);
            if let Some(app) = self.apps.get_mut(&uid) {
                app.bidding = None;
            }
        }
        // A repeated deletion counts too, because another home may have accepted an apply since the first.
        let (home, wall) = (self.config.id, self.wall.at(now).unwrap_or(WallTime(0)));
        self.update_log(uid, |log| log.note_change(home, wall), out);
        self.run_pass_for_user(now, uid, out);
        Ok(uid)
    }

    /// Applies a record to the state, and queues it for the journal.
    pub(super) fn record(&mut self, record: HomeRecord, out: &mut Vec<HomeOutput>) {
        #[cfg(debug_assertions)]
        self.check_record(&record);
        self.replay(&record);
        self.wake_short_of_quota(&record);
        out.push(HomeOutput::Journal(record));
    }

    /// Returns `true` if the specification does not ask for a mandate's replica, or the replica's pin (its
    /// tie to one node or cluster) excludes the mandate.
    pub(super) fn is_unwanted(
        &self,
        app: &App,
        key @ (service, index): &(ServiceName, u32),
        replica: &HomeReplica,
        held: &HomeMandate,
    ) -> bool {
        let is_surplus = !app.wants(service, *index)
            && !self.lets_run_end_in_place(app, key, held)
            && !self.covers_broken_replica(app, key, held)
            && !self.awaits_wave_to_leave(app, key, held);
        is_surplus
            || replica.pin.as_ref().is_some_and(|pin| pin.excludes(held))
            || (app.source_of(key).is_some() && self.is_left_out_by_override(app, service, &held.cluster))
            // A finished job can leave a drained cluster without finding another one.
            || (self.drained.contains(&held.cluster) && app.has_finished(service, *index))
            // It has no use for a copy in a lost cluster, whose lead may never report one.
            || (app.has_finished(service, *index) && replica.lost.iter().any(|lost| lost.id == held.id))
    }

    /// Recalls the mandates of replicas that are no longer desired. Scaling down is rate-limited, so that a
    /// user can still correct a wrong replica count. A deletion cannot be undone, so it is not rate-limited.
    pub(super) fn recall_unwanted(&mut self, now: BootTime, scope: Scope, out: &mut Vec<HomeOutput>) {
        let mut unwanted = Vec::new();
        for (uid, app) in self.apps.range(scope) {
            for (key @ (service, index), replica) in &app.replicas {
                let mandates = replica.mandate.iter().chain(&replica.lost);
                let is_unwanted = |held: &&HomeMandate| self.is_unwanted(app, key, replica, held);
                for held in mandates.filter(|held| !held.recalling).filter(is_unwanted) {
                    let id = ReplicaId { app: *uid, service: service.clone(), index: *index };
                    // A parked replica has no copy to lose.
                    let is_unlimited = app.deleting || held.is_parked();
                    unwanted.push((is_unlimited, id, held.id));
                }
            }
        }
        for (is_unlimited, replica, mandate) in unwanted {
            if is_unlimited || self.brake.rate_limit.try_step(now) {
                self.before_recall(&replica, mandate, out);
                self.record(HomeRecord::Recalling { replica, mandate }, out);
            }
        }
    }

    /// Removes each deleted or retired application once its mandates are returned and its keepers have
    /// acknowledged.
    pub(super) fn complete_deletions(&mut self, now: BootTime, apps: &[AppUid], out: &mut Vec<HomeOutput>) {
        let completed: Vec<AppUid> = self
            .among(apps)
            .filter(|(_, app)| {
                app.deleting
                    && !app.is_awaiting_keepers()
                    && app.replicas.values().all(|r| r.mandate.is_none() && r.lost.is_empty())
                    && self.is_end_acknowledged(app)
            })
            .map(|(uid, _)| *uid)
            .collect();
        for app in completed {
            let Some(context) = self.apps.get(&app).map(|a| a.spec.context.clone()) else { continue };
            let retired = self.apps.get(&app).is_some_and(|app| app.retired);
            let drops = if retired { Vec::new() } else { self.drop_backups(now, app) };
            // A standby takes no backup after a drop, so the deletion must not be left unfinished by a crash.
            self.record(HomeRecord::Removed { app }, out);
            out.extend(drops);
            if !retired {
                out.push(HomeOutput::Note(HomeNote::Removed(app, context.namespace, context.name)));
            }
        }
    }
}

impl App {
    /// Checks that a user may replace the specification with `next`.
    ///
    /// # Errors
    /// [`ApplyError::Deleting`] or [`ApplyError::SkipsWaves`].
    pub fn check_change(&self, next: &AppSpec) -> Result<(), ApplyError> {
        let context = &self.spec.context;
        if self.deleting {
            return Err(ApplyError::Deleting {
                namespace: context.namespace.clone(),
                name: context.name.clone(),
            });
        }
        // Sources get replicas of their own, so there are no copies for a wave to update. A rollback is never refused.
        for service in next.services.iter().filter(|it| it.is_per_source() && !it.spec.is_job()) {
            let mut versions = self.spec.services.iter().chain(self.last_good_versions());
            let was_per_source = versions.any(|it| it.name == service.name && it.is_per_source());
            if !was_per_source
                && self.copies_by_cluster(&service.name).len() > 1
                && super::waves::has_waves(next)
                && Rule::PerSourceChangeKeepsToWaves.is_enabled()
            {
                return Err(ApplyError::SkipsWaves { service: service.name.clone() });
            }
        }
        Ok(())
    }

    /// Returns the number for a new generation. It must exceed those that clusters report, because a journal
    /// restored from an old copy may be behind them. Implausibly high numbers are ignored.
    pub(super) fn next_generation(&self) -> u64 {
        let highest_reported =
            self.reported_copies().into_iter().map(|(_, _, generation, ..)| generation).max();
        let plausible = highest_reported.filter(|number| *number < NUMBER_MAX);
        let updated = self.reported_in_place_version().map(|version| version.generation);
        self.generation.max(plausible.max(updated).unwrap_or(0)).saturating_add(1)
    }

    /// Adds an entry for every desired replica. If the application is being deleted, removes the entries
    /// without a mandate.
    pub(super) fn sync_replica_entries(&mut self) {
        if self.deleting {
            self.replicas.retain(|_, replica| replica.mandate.is_some() || !replica.lost.is_empty());
            self.mark_spares();
        } else {
            self.add_wanted();
        }
    }

    /// Adds an entry for every replica that the specification counts.
    pub(super) fn add_wanted(&mut self) {
        for service in &self.spec.services {
            for index in 0..self.counted(service) {
                self.replicas.get_or_default((service.name.clone(), index));
            }
        }
        self.mark_spares();
    }

    /// Returns `true` if the specification asks for this replica.
    #[must_use]
    pub fn wants(&self, service: &ServiceName, index: u32) -> bool {
        let has_place = |spec| self.replica(service, index).is_some_and(|entry| entry.has_place_in(spec));
        // A service with `each` wants all replicas that are pinned to a place or tied to a source.
        !self.deleting
            && self.service(service).is_some_and(|spec| index < self.counted(spec) || has_place(spec))
    }

    pub(super) fn service(&self, name: &ServiceName) -> Option<&ServiceSpec> {
        self.spec.services.iter().find(|service| service.name == *name)
    }

    /// Returns the generation of a service's specification.
    pub(super) fn generation_of(&self, service: &ServiceName) -> Option<u64> {
        self.service(service).map(|service| service.spec.generation)
    }
}

/// Assigns each service its generation. An unchanged service keeps the old one, so that its copies keep
/// running.
pub(super) fn assign_generations(app: &App, spec: &mut AppSpec, generation: u64) {
    let services = spec.services.clone();
    let in_place_version = app.in_place_version_for(spec, generation);
    for service in &mut spec.services {
        service.spec.generation = generation;
        service.spec.set_in_place_version(in_place_version);
        let before = app.spec.services.iter().find(|s| s.name == service.name);
        if let Some(before) = before {
            // Assume the old generation for now, so that the comparison below ignores that field.
            service.spec.generation = before.spec.generation;
            service.inherit_run_orders(&before.spec, generation);
            service.spec.set_tracks(before.spec.tracks());
            let has_new_selectors =
                |s: &ServiceSpec| app.service(&s.name).is_some_and(|before| !before.has_selectors_of(s));
            // A service that is placed near other services, its leaders, must be placed again if one of them
            // may move.
            let leader_moves = leaders_of(&services, &spec.context.channels, service).any(has_new_selectors);
            let channels_changed = reservations(&spec.context.channels, &service.name)
                != reservations(&app.spec.context.channels, &service.name)
                || receivers(&spec.context.channels, &service.name)
                    != receivers(&app.spec.context.channels, &service.name)
                || opens_a_port(service, &app.spec.context.channels, &spec.context.channels);
            // The regions of a service with `each` select its places, and only a rollout takes places away.
            let has_new_places = service.spec.each().is_some() && service.regions != before.regions;
            let may_move = has_new_selectors(service) || leader_moves || has_new_places;
            if !service.spec.has_same_template(&before.spec) || may_move || channels_changed {
                service.spec.generation = generation;
            }
        }
    }
}

/// Returns a service's channels of the class `ASSURED`, which determine the reservations made when its copies
/// are placed.
fn reservations<'a>(channels: &'a [ChannelSpec], service: &'a ServiceName) -> Vec<&'a ChannelSpec> {
    channels.iter().filter(|c| c.assured && (c.from == *service || c.to == *service)).collect()
}

/// Returns `true` if a channel now ends at a port of the service that its running copies keep closed.
fn opens_a_port(service: &ServiceSpec, before: &[ChannelSpec], after: &[ChannelSpec]) -> bool {
    let ports = |channels| ChannelEnds::of(&service.name, channels).ports;
    !(&ports(after) - &ports(before)).is_subset(&service.spec.container_ports())
}

/// Returns the receivers of a service's channels, which a copy is given at its start.
fn receivers<'a>(
    channels: &'a [ChannelSpec],
    service: &ServiceName,
) -> Vec<(Option<&'a AppName>, &'a ServiceName, Option<u16>)> {
    channels
        .iter()
        .filter(|channel| channel.from == *service)
        .map(|channel| (channel.to_app.as_ref(), &channel.to, channel.port))
        .collect()
}
