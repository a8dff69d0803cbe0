//! Decides between two homes of one application, which meet when one receives the other's backup.
//!
//! Leaders obey the higher epoch, but an epoch says nothing about content: a standby may have adopted from an outdated
//! backup. So the home with the latest change prevails, and raises its epoch if it must. It already has the history
//! and the object payloads of that change, so nothing has to be transferred.
//!
//! The other home retires only once the prevailing one has *accounted for* it: a discarded change has been reported,
//! no generation number stands for two workloads, and every replica that only the other has moved is known. Until then
//! each keeps sending its backup.

use std::cmp::Ordering;

use codeco_protocol::change_log::ChangeLog;
use codeco_protocol::extension::Extension;
use codeco_protocol::ids::{AppUid, ClusterName, MemberId, ServiceName};
use codeco_protocol::in_place::InPlaceVersion;
use codeco_protocol::messages::{BackupAnswer, ControlMessage};
use codeco_protocol::token::Epoch;
use codeco_protocol::wire::Opaque;
use codeco_protocol::workload::WorkloadSpec;

use super::two_homes::{common_mandates, discarded_data, later_mandates, outranked_mandates};
use super::validation::NUMBER_MAX;
use super::{AdoptionPolicy, App, AppBackup, Home, HomeNote, HomeOutput, HomeRecord, ServiceSpec};
use crate::extensions::ExtensionChange;
use crate::rules::Rule;

/// A home's next step after it has met another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    /// Nothing is to be done here.
    Wait,
    /// This home has the latest change.
    Prevail,
    /// The manifest forbids adoption, so this home goes on whatever its adopter has changed.
    Overrule,
    Retire,
}

impl App {
    pub(super) fn change_log(&self) -> ChangeLog {
        self.extensions.get("").unwrap_or_default()
    }

    pub(super) fn may_have_other_home(&self) -> bool {
        self.taken_over || !self.possible_adopters.is_empty()
    }

    pub(super) fn note_other_home(&mut self, cluster: &ClusterName, epoch: Epoch) {
        if epoch > self.epoch && epoch.number < NUMBER_MAX {
            self.referral = Some(Box::new((cluster.clone(), epoch)));
        }
    }

    /// Returns a cluster that ignores this home, and the home that it follows instead. That lasts until the two meet.
    #[must_use]
    pub fn other_home_followed(&self) -> Option<(&ClusterName, MemberId)> {
        let (cluster, epoch) = self.referral.as_deref()?;
        (*epoch > self.epoch && !self.retired).then_some((cluster, epoch.owner))
    }

    /// Returns `true` if a take-over's backup no longer matters: the changes that it lacked were discarded, or a user
    /// has made a later one.
    pub(super) fn has_overruled_former_home(&self) -> bool {
        let log = self.change_log();
        self.taken_over && (log.ambiguous_until > 0 || log.ends_with_change_by(self.epoch.owner))
    }

    /// The deletion and the generation order what no log has: the changes of a home itself, and those made by 0.3.0.
    fn content_rank(&self) -> impl Ord + use<> {
        (self.change_log().rank(), self.deleting, self.generation)
    }
}

/// Returns `true` if `loser` has a change or a generation that `winner` has neither built on nor discarded.
fn have_diverged(winner: &App, loser: &App) -> bool {
    let (ours, theirs) = (winner.change_log(), loser.change_log());
    // A home of 0.3.0 would never take note of the other's generation.
    let logs_generations = ours.last_generation() >= Some(winner.generation);
    !ours.includes(&theirs) || (logs_generations && !ours.includes_generation(&theirs))
}

/// Returns the services of `winner` that would mistake a copy of the loser's version for an up-to-date one.
fn ambiguous_services(winner: &App, loser: &App) -> Vec<ServiceName> {
    let have_diverged = have_diverged(winner, loser);
    let is_ambiguous = |ours: &&ServiceSpec| {
        let Some(theirs) = loser.service(&ours.name) else { return false };
        // A copy may run any of the loser's generations, not only its last.
        let accepts_earlier =
            have_diverged && (winner.has_tracks(ours) || !winner.restored_generations(ours).is_empty());
        match theirs.spec.generation.cmp(&ours.spec.generation) {
            Ordering::Greater => true,
            Ordering::Equal => {
                accepts_earlier
                    || !theirs.spec.has_same_template(&ours.spec)
                    || !theirs.has_selectors_of(ours)
            }
            Ordering::Less => {
                // A home of 0.3.0 logs nothing, so only the workloads show a difference.
                let is_mistaken = |cluster: &ClusterName| {
                    let expected = winner.workload_in(ours, cluster);
                    let actual = WorkloadSpec {
                        generation: expected.generation,
                        ..loser.workload_in(theirs, cluster)
                    };
                    winner.is_up_to_date_in(ours, cluster, theirs.spec.generation)
                        && !actual.has_same_template(&expected)
                };
                accepts_earlier || loser.holders(&ours.name).into_iter().any(is_mistaken)
            }
        }
    };
    winner.spec.services.iter().filter(is_ambiguous).map(|service| service.name.clone()).collect()
}

/// Returns `true` if leaders may have a version from `loser` that the offers of `winner` would not replace.
fn needs_new_generation(winner: &App, loser: &App) -> bool {
    !winner.deleting
        && (loser.generation > winner.generation
            || loser.spec.in_place_version() > winner.spec.in_place_version()
            || !ambiguous_services(winner, loser).is_empty())
}

fn has_accounted_for(winner: &App, loser: &App) -> bool {
    winner.epoch > loser.epoch
        && !have_diverged(winner, loser)
        && !needs_new_generation(winner, loser)
        && later_mandates(winner, loser).is_empty()
}

/// Returns the event for a change that is lost when `winner` replaces `loser`.
fn conflict(winner: &App, loser: &App) -> Option<HomeOutput> {
    let agree = winner.deleting == loser.deleting
        && (winner.deleting || winner.spec.manifest_json == loser.spec.manifest_json);
    if agree || winner.change_log().includes(&loser.change_log()) {
        return None;
    }
    Some(HomeOutput::Note(HomeNote::ChangeConflict {
        app: winner.spec.context.uid,
        name: winner.spec.context.name.clone(),
        kept: winner.epoch.owner,
        discarded: loser.epoch.owner,
    }))
}

impl Home {
    /// Journals an update of an application's change log.
    pub(super) fn update_log(
        &mut self,
        uid: AppUid,
        update: impl FnOnce(&mut ChangeLog),
        out: &mut Vec<HomeOutput>,
    ) {
        let Some(mut log) = self.app(uid).map(App::change_log) else { return };
        update(&mut log);
        self.record(log_record(uid, &log), out);
    }

    /// Returns the members that may act as the home of one of this home's applications.
    ///
    /// Neither source is enough alone. An adopter knows only its direct predecessor, and an agent hears few members of
    /// other clusters, so it may never learn that this predecessor is back.
    pub(super) fn other_homes(&self) -> impl Iterator<Item = MemberId> {
        let members = &self.peers.overview;
        let former = self.index.with_former_home.iter().filter_map(|uid| {
            let app = self.app(*uid)?;
            // An operator takes over from a home that is not expected to return.
            let may_return = |home: &MemberId| !app.taken_over && !members.forgotten.contains(home);
            app.former_home.filter(|home| members.alive.contains(home) || may_return(home))
        });
        let claims = self.peers.contested.iter().flat_map(|(_, claims)| claims);
        let shared = claims.filter(|claim| self.app(claim.uid).is_some_and(|app| !app.retired));
        former.chain(shared.map(|claim| claim.epoch.owner))
    }

    /// Handles a backup that another member has sent as the home of one of this home's applications.
    pub(super) fn meet_other_home(
        &mut self,
        uid: AppUid,
        epoch: Epoch,
        records: &[u8],
        out: &mut Vec<HomeOutput>,
    ) {
        let Some(mut other) = self.app(uid).and_then(|_| App::from_backup(uid, records)) else { return };
        other.epoch = epoch;
        self.meet(uid, &other, self.peers.overview.hubs.contains(&epoch.owner), out);
    }

    /// Passes the backups of two homes to each other, as a standby that keeps only one of them. Hubs do not connect to
    /// each other, and agents of different clusters need not, so they might never meet.
    pub(super) fn introduce_homes(
        &self,
        app: AppUid,
        epoch: Epoch,
        records: &Opaque,
        out: &mut Vec<HomeOutput>,
    ) {
        if let Some(stored) = self.backup_of_unconnected_home(app, epoch.owner) {
            out.push(backup_reply(epoch.owner, app, &stored.records));
            out.push(backup_reply(stored.epoch.owner, app, records));
        }
    }

    /// Passes a successor's backup to a former home that asks for its own to be dropped, as the standby of both.
    pub(super) fn tell_former_home(&self, app: AppUid, epoch: Epoch, out: &mut Vec<HomeOutput>) {
        if let Some(stored) = self.backup_of_unconnected_home(app, epoch.owner).filter(|it| it.epoch > epoch)
        {
            out.push(backup_reply(epoch.owner, app, &stored.records));
        }
    }

    /// Returns the stored backup if it is from a home that `home` may have no connection to.
    fn backup_of_unconnected_home(&self, app: AppUid, home: MemberId) -> Option<&AppBackup> {
        let is_hub = |member| self.peers.overview.hubs.contains(&member);
        self.backups.get(&app).filter(|it| it.epoch.owner != home && is_hub(it.epoch.owner) == is_hub(home))
    }

    /// Returns the event for a deletion that this home has completed, if another home's backup shows that the
    /// application lives on. A take-over may start from a backup that lacks the deletion.
    pub(super) fn discarded_deletion(&self, app: AppUid, records: &[u8]) -> Option<HomeOutput> {
        let deleted = self.tombstones.of(app).filter(|epoch| epoch.owner == self.config.id)?;
        // With a stored backup, the event has already been reported.
        if self.apps.contains_key(&app) || self.backups.contains_key(&app) {
            return None;
        }
        let other = App::from_backup(app, records).filter(|it| !it.deleting && it.epoch > deleted)?;
        let (name, kept) = (other.spec.context.name, other.epoch.owner);
        Some(HomeOutput::Note(HomeNote::ChangeConflict { app, name, kept, discarded: deleted.owner }))
    }

    /// Handles another home's backup that a standby has passed on.
    pub(super) fn meet_through(&mut self, standby: MemberId, other: &App, out: &mut Vec<HomeOutput>) {
        let uid = other.spec.context.uid;
        let Some(local) = self.app(uid).filter(|app| app.backup_recipients.contains(&standby)) else {
            return;
        };
        let home = other.epoch.owner;
        if local.possible_adopters.contains_key(&home) {
            self.meet(uid, other, self.peers.overview.hubs.contains(&home), out);
        } else if other.former_home == Some(self.config.id) || local.former_home == Some(home) {
            // Without an adoption, one of the two is a hub that has taken over from the other.
            self.meet(uid, other, true, out);
        }
    }

    fn meet(&mut self, uid: AppUid, other: &App, is_hub: bool, out: &mut Vec<HomeOutput>) {
        let Some(local) = self.app(uid) else { return };
        let epoch = other.epoch;
        if local.retired {
            // The successor may since have given an assignment of the same number, whose leader ignores this home.
            let common = common_mandates(local, other);
            if !common.is_empty() && self.backups.get(&uid).is_some_and(|backup| backup.epoch == epoch) {
                self.record(HomeRecord::Retired { app: uid, common }, out);
            }
            return;
        }
        let mut log = local.change_log();
        match self.verdict(local, other, is_hub) {
            Verdict::Wait => {}
            Verdict::Prevail => self.prevail(uid, other, log, out),
            Verdict::Overrule => {
                log.overrule(&other.change_log());
                self.prevail(uid, other, log, out);
            }
            Verdict::Retire => {
                let name = local.spec.context.name.clone();
                out.extend(conflict(other, local));
                out.extend(discarded_data(other, local));
                self.record(HomeRecord::Retired { app: uid, common: common_mandates(local, other) }, out);
                out.push(HomeOutput::Note(HomeNote::Superseded(uid, name, epoch)));
            }
        }
    }

    fn verdict(&self, local: &App, other: &App, is_hub: bool) -> Verdict {
        let sender = other.epoch.owner;
        let was_taken_from =
            local.taken_over && local.former_home == Some(sender) && other.epoch < local.epoch;
        let may_be_home = is_hub || was_taken_from || local.possible_adopters.contains_key(&sender);
        let is_settled = has_accounted_for(local, other) && local.content_rank() >= other.content_rank();
        if !may_be_home || is_settled || other.epoch.number >= NUMBER_MAX {
            return Verdict::Wait;
        }
        if !Rule::LatestChangePrevails.is_enabled() {
            return if other.epoch > local.epoch { Verdict::Retire } else { Verdict::Wait };
        }
        // If an adopter could overrule too, two homes would take the application from each other for ever.
        let is_adopter = local.possible_adopters.contains_key(&self.config.id);
        if !AdoptionPolicy::of(local).allows_adoption() && !is_hub && !is_adopter {
            return Verdict::Overrule;
        }
        let prevails = match local.content_rank().cmp(&other.content_rank()) {
            Ordering::Greater => true,
            Ordering::Equal => local.epoch < other.epoch && !has_accounted_for(other, local),
            Ordering::Less => false,
        };
        // A hub of 0.3.0 does not log its take-over, but nothing else gives such an application another home.
        let is_taken_over = local.possible_adopters.is_empty() && other.epoch > local.epoch;
        if prevails && !is_taken_over {
            Verdict::Prevail
        } else if prevails || has_accounted_for(other, local) {
            Verdict::Retire
        } else {
            Verdict::Wait
        }
    }

    /// Accounts for the other home, which retires when it gets the next backup.
    fn prevail(&mut self, uid: AppUid, other: &App, mut log: ChangeLog, out: &mut Vec<HomeOutput>) {
        let Some(local) = self.app(uid) else { return };
        out.extend(conflict(local, other));
        let App { mut epoch, mut generation, created, .. } = *local;
        if epoch < other.epoch {
            epoch.number = other.epoch.number + 1;
        }
        if needs_new_generation(local, other) || have_diverged(local, other) {
            log.ambiguous_until = log.ambiguous_until.max(other.generation);
        }
        let mut spec = local.spec.clone();
        if needs_new_generation(local, other) {
            generation = local.next_generation().max(other.generation + 1);
            log.note_generation(self.config.id, generation);
            let renewed = ambiguous_services(local, other);
            for service in &mut spec.services {
                if renewed.contains(&service.name) {
                    service.spec.generation = generation;
                }
                if other.spec.in_place_version() > local.spec.in_place_version() {
                    service
                        .spec
                        .set_in_place_version(Some(InPlaceVersion { epoch: epoch.number, generation }));
                }
            }
            self.lay_tracks(Some(local), &mut spec, generation, &renewed);
        }
        let mut taken_on = Vec::new();
        for (replica, held) in later_mandates(local, other) {
            // This home's own copy may still run. Then one of the two stays, as after any reconnect.
            let own = local.replica(&replica.service, replica.index).and_then(|it| it.mandate.as_ref());
            taken_on.extend(own.map(|own| HomeRecord::Lost {
                replica: replica.clone(),
                mandate: own.id,
                recalled: false,
            }));
            super::record::snapshot_mandate(&replica, held, &mut taken_on);
        }
        // The other home's permission to update was for its own version.
        taken_on.retain(|record| !matches!(record, HomeRecord::Rolling { .. }));
        for (replica, mandate) in outranked_mandates(local, other) {
            self.before_recall(&replica, mandate, out);
            self.record(HomeRecord::Recalling { replica, mandate }, out);
        }
        self.record(HomeRecord::Applied { app: uid, epoch, generation, spec, created }, out);
        taken_on.into_iter().for_each(|record| self.record(record, out));
        // The log comes last, so that a home that crashes in between repeats this step.
        log.include(&other.change_log());
        self.record(log_record(uid, &log), out);
        if let Some(app) = self.apps.get_mut(&uid) {
            app.forget_confirmed_rollbacks();
        }
        self.announce_epoch(uid, epoch, out);
    }
}

fn backup_reply(to: MemberId, app: AppUid, records: &Opaque) -> HomeOutput {
    let answer = BackupAnswer::Stored(records.clone());
    HomeOutput::Send { to, message: ControlMessage::BackupReply { app, answer } }
}

pub(super) fn log_record(app: AppUid, log: &ChangeLog) -> HomeRecord {
    let change = ExtensionChange::Set { key: String::new(), extension: Extension::of(log) };
    HomeRecord::Extended { app: Some(app), change }
}
