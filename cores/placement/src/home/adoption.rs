//! Adoption: a keeper becomes the home of an application whose home has been silent for too long.
//!
//! The live keepers agree on the adopter without messages, by rendezvous hashing (Thaler and Ravishankar,
//! «Using name-based mappings to increase hit rates», IEEE/ACM Transactions on Networking 1998). If their
//! views differ, two may adopt, and `ownership.rs` decides between them. Running copies are not affected:
//! mandates keep their numbers, copies keep their tokens, and leads learn the new home from the new epoch.
//!
//! A home that another has superseded *retires*: it gives the application up and becomes a keeper. It first
//! recalls (takes back) the mandates that its successor does not know. It also tells its keepers to drop
//! their backups, because no member may adopt from a superseded backup.
//!
//! Only applications without `fence` services can be adopted. A home that is partitioned but alive keeps
//! giving mandates to the clusters it reaches, so a replica may run twice until the two homes reconnect.
//!
//! A home forgets a deleted application only once its standbys and its predecessor know, since an old backup
//! could revive it. `codeco node forget` ends the wait for a member that is gone.
//!
//! A leader cannot check who may adopt, so a lying member can take over applications that set `adoptAfter`.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::ids::{AppUid, MemberId, ReplicaId};
use codeco_protocol::splitmix;
use codeco_protocol::token::{Epoch, MandateId};
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::workload::PartitionPolicy;

use super::{App, AppBackup, AppRecords, Home, HomeNote, HomeOutput, HomeRecord};
use crate::rules::Rule;

/// Number of mandate ids skipped at an adoption: the former home may have used them after its last backup.
const MANDATE_IDS_SKIPPED: u64 = 1_000;
/// Maximum number of dropped backups remembered.
const DROPPED_MAX: usize = super::APPS_MAX;
/// Time that a deletion waits for acknowledgements before an event reports the wait.
const REPORT_WAIT_AFTER: Micros = Micros::from_secs(10);

/// The conditions for adopting an application from its backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct AdoptionPolicy {
    /// Time that the home may be silent before adoption; `None` disables adoption.
    pub after: Option<Micros>,
    /// True if one of the application's services has the `fence` policy.
    pub fenced: bool,
}

impl AdoptionPolicy {
    pub(super) fn of(app: &App) -> Self {
        let fenced = app.spec.services.iter().any(|s| s.spec.partition == PartitionPolicy::Fence);
        Self { after: app.spec.context.demands.adopt_after, fenced }
    }

    pub(super) fn allows_adoption(self) -> bool {
        self.after.is_some() && !self.fenced
    }
}

/// Returns a member's rendezvous weight for an application.
pub(super) fn weight(app: AppUid, member: MemberId) -> u64 {
    let mut mixed = 0_u64;
    for part in [app.0, member.0] {
        for half in
            [u64::try_from(part >> 64).unwrap_or(0), u64::try_from(part & u128::from(u64::MAX)).unwrap_or(0)]
        {
            mixed = splitmix::mix(mixed ^ half);
        }
    }
    mixed
}

impl App {
    /// Returns the members that could adopt the application, and are not known to have its newest generation.
    pub(super) fn outdated_adopters(&self) -> impl Iterator<Item = MemberId> {
        self.possible_adopters.keys().copied().filter(|member| !self.keepers().any(|it| it == *member))
    }
}

impl Home {
    /// Adopts the applications whose home has been silent long enough, if this member is next in line.
    pub(super) fn adopt_orphans(&mut self, now: BootTime, out: &mut Vec<HomeOutput>) {
        if self.peers.silent_homes.is_empty() {
            return;
        }
        let mut due = Vec::new();
        let mut refused = Vec::new();
        for (uid, backup) in &self.backups {
            let Some(after) = backup.adoption.after else { continue };
            let silent_since = self.peers.silent_homes.get(&backup.epoch.owner);
            if self.apps.contains_key(uid) || silent_since.is_none_or(|since| now.since(*since) < after) {
                continue;
            }
            if backup.adoption.fenced {
                refused.push(*uid);
            } else if self.is_next_home(*uid, backup.epoch) {
                due.push(*uid);
            }
        }
        for uid in due {
            self.adopt(uid, out);
        }
        for uid in refused {
            if self.peers.refusals_reported.insert(uid)
                && let Some(app) = self.backups.get(&uid).and_then(|backup| backup.app(uid))
            {
                out.push(HomeOutput::Note(HomeNote::NotAdopted(uid, app.spec.context.name)));
            }
        }
    }

    fn adopt(&mut self, uid: AppUid, out: &mut Vec<HomeOutput>) {
        let Some(AppBackup { epoch: former, records, .. }) = self.backups.get(&uid).cloned() else { return };
        let epoch = Epoch { number: former.number.saturating_add(1), owner: self.config.id };
        self.record(HomeRecord::Adopted { app: uid, epoch, former: former.owner, records }, out);
        if let Some(app) = self.apps.get_mut(&uid) {
            app.sync_replica_entries();
            out.push(HomeOutput::Note(HomeNote::AdoptedApp(uid, app.spec.context.name.clone(), former)));
        }
    }

    /// Returns `true` if this member ranks first among the live keepers and no member has adopted the
    /// application yet.
    fn is_next_home(&self, app: AppUid, epoch: Epoch) -> bool {
        let holders = self.peers.overview.holders.get(&app).map_or(&[][..], Vec::as_slice);
        let own_weight = weight(app, self.config.id);
        // A holder with a higher epoch has adopted the application already. One with a lower epoch has an
        // outdated backup and does not compete. Among those with this epoch, the highest weight wins.
        holders.iter().all(|(member, their_epoch)| {
            *their_epoch <= epoch
                && (*their_epoch < epoch || (own_weight, self.config.id) >= (weight(app, *member), *member))
        })
    }

    /// Returns `true` if the stored backup has a change that another home's backup lacks, and so must stay. If its own home
    /// is unreachable, nobody else may know that change, so this member adopts the application and meets the sender.
    pub(super) fn defend_backup(
        &mut self,
        uid: AppUid,
        epoch: Epoch,
        records: &[u8],
        out: &mut Vec<HomeOutput>,
    ) -> bool {
        let stored = self.backups.get(&uid).filter(|it| it.epoch.owner != epoch.owner && it.epoch < epoch);
        let Some(stored) = stored else { return false };
        let Some((ours, theirs)) = stored.app(uid).zip(App::from_backup(uid, records)) else { return false };
        let is_newer = ours.change_log().rank() > theirs.change_log().rank();
        if ours.possible_adopters.is_empty() || !is_newer || !Rule::NewestBackupPrevails.is_enabled() {
            return false;
        }
        let is_orphan =
            self.peers.silent_homes.contains_key(&stored.epoch.owner) && !self.apps.contains_key(&uid);
        if is_orphan && stored.adoption.allows_adoption() {
            self.adopt(uid, out);
        }
        true
    }

    /// Returns `true` if every possible adopter has acknowledged the deletion or retirement. A
    /// keeper that missed it could adopt an application that is deleted or has another home. The former home
    /// is awaited too, because it must notify its own keepers. Members that an operator has removed are not
    /// awaited.
    pub(super) fn is_end_acknowledged(&self, app: &App) -> bool {
        self.unacknowledged_members(app).next().is_none()
    }

    /// Returns the members that have yet to acknowledge the application's deletion or retirement.
    pub(super) fn unacknowledged_members<'a>(&'a self, app: &'a App) -> impl Iterator<Item = MemberId> + 'a {
        let (forgotten, own_id) = (&self.peers.overview.forgotten, self.config.id);
        // A retired home waits until the backup is dropped, which a keeper acknowledges with the revision
        // `u64::MAX`. A deletion needs only the backup's current revision.
        let required_revision = if app.retired { u64::MAX } else { app.backup.revision };
        // The standbys of earlier homes could revive a deleted application too. After a take-over they
        // may be gone for good.
        let awaits_all = !app.retired && !app.taken_over;
        let keepers = app
            .possible_adopters
            .iter()
            .filter(move |(_, epoch)| awaits_all || epoch.owner == own_id)
            .map(|(member, _)| *member);
        let is_awaited = move |member: &MemberId| {
            let acked = app.backup.acked.get(member).map(|(revision, _)| *revision);
            *member != own_id
                && acked.is_none_or(|revision| revision < required_revision)
                && !forgotten.contains(member)
        };
        // The former home is awaited after an adoption, but not after an operator's take-over: it may never
        // return.
        keepers
            .filter(is_awaited)
            .chain(app.former_home.filter(|member| !app.taken_over && !forgotten.contains(member)))
    }

    /// Returns the members for whose acknowledgement a deletion or retirement waits, those that still keep a
    /// deleted application or could adopt an outdated one, the other homes of this one's applications, and the
    /// unreachable homes whose applications this one may adopt. The shell must
    /// open a session to each: one that is not a leader opens none.
    #[must_use]
    pub fn awaited_members(&self) -> BTreeSet<MemberId> {
        let waiting =
            self.peers.waiting_deletions.keys().filter(|_| Rule::DeletionCallsItsKeepers.is_enabled());
        let keepers =
            waiting.filter_map(|uid| self.app(*uid)).flat_map(|app| self.unacknowledged_members(app));
        let strays = self
            .peers
            .stray_holders()
            .flat_map(|(app, holders)| holders.iter().map(|(member, _)| (*app, *member)));
        let undropped = strays
            .filter(|stray| self.pending_backup_deletions.contains_key(stray))
            .map(|(_, member)| member);
        // An agent hears few members of other clusters, so gossip may never tell it that a standby or a home is back.
        let changed = self.index.with_outdated_adopter.iter().filter_map(|uid| self.app(*uid));
        let outdated = changed
            .filter(|app| !app.deleting && Rule::NewestBackupPrevails.is_enabled())
            .flat_map(App::outdated_adopters)
            .filter(|member| *member != self.config.id && !self.peers.overview.forgotten.contains(member));
        let backups = self.backups.values().take_while(|_| !self.peers.silent_homes.is_empty());
        let adoptable = backups.filter(|backup| backup.adoption.after.is_some());
        let missed = adoptable.map(|backup| backup.epoch.owner).filter(|home| {
            self.peers.silent_homes.contains_key(home) && !self.peers.overview.forgotten.contains(home)
        });
        keepers.chain(self.other_homes()).chain(undropped).chain(outdated).chain(missed).collect()
    }

    /// Remembers that a backup was dropped at its home's request.
    pub(super) fn note_dropped(&mut self, app: AppUid, epoch: Epoch) {
        if self.was_dropped(app, epoch) {
            return;
        }
        let dropped = &mut self.peers.dropped;
        dropped.push_back((app, epoch));
        if dropped.len() > DROPPED_MAX {
            dropped.pop_front();
        }
    }

    /// Returns `true` if the application's backup was dropped under `epoch` or a later one.
    pub(super) fn was_dropped(&self, app: AppUid, epoch: Epoch) -> bool {
        self.peers.dropped.iter().any(|(uid, dropped_epoch)| *uid == app && *dropped_epoch >= epoch)
    }

    /// Notes the deletions and retirements that wait only for acknowledgements, and reports each such deletion once.
    pub(super) fn report_waiting_deletions(
        &mut self,
        now: BootTime,
        apps: &[AppUid],
        out: &mut Vec<HomeOutput>,
    ) {
        let mut waiting = BTreeMap::new();
        for (uid, app) in self.among(apps).filter(|(_, app)| app.deleting) {
            // `all_returned`: the clusters have given back every mandate.
            let all_returned = app.replicas.values().all(|r| r.mandate.is_none() && r.lost.is_empty());
            let missing = Vec::from_iter(self.unacknowledged_members(app).collect::<BTreeSet<_>>());
            if !all_returned || missing.is_empty() {
                continue;
            }
            let (since, was_reported) =
                self.peers.waiting_deletions.get(uid).copied().unwrap_or((now, false));
            let is_due = now.since(since) >= REPORT_WAIT_AFTER;
            if is_due && !was_reported && !app.retired {
                let name = app.spec.context.name.clone();
                out.push(HomeOutput::Note(HomeNote::DeletionWaits(*uid, name, missing)));
            }
            waiting.insert(*uid, (since, was_reported || is_due));
        }
        self.peers.waiting_deletions = waiting;
    }

    pub(super) fn replay_adoption(&mut self, app: AppUid, epoch: Epoch, former: MemberId, records: &[u8]) {
        let Ok(AppRecords(records)) = AppRecords::from_backup(records) else { return };
        // The records come from another member, so check that they concern only this application.
        if !super::validation::are_valid_for(app, &records) {
            return;
        }
        self.written_off.forget_app(app);
        for record in records {
            self.replay(&record);
        }
        self.set_backup(app, None);
        if let Some(app) = self.apps.get_mut(&app) {
            app.epoch = epoch;
            app.former_home = Some(former);
            app.renumber_recalls(MANDATE_IDS_SKIPPED);
            for entry in app.replicas.values_mut() {
                // `last_cluster` is set if the replica has ever had a mandate.
                if entry.last_cluster.is_some() {
                    entry.next_mandate = entry.next_mandate.saturating_add(MANDATE_IDS_SKIPPED);
                }
            }
        }
    }

    pub(super) fn replay_retirement(&mut self, app: AppUid, common: &[(ReplicaId, MandateId)]) {
        let Some(app) = self.apps.get_mut(&app) else { return };
        app.deleting = true;
        app.retired = true;
        app.former_home = None;
        app.backup.acked.clear();
        app.bidding = None;
        // Forget the mandates that pass to the successor, so that the deletion recalls only the others.
        for (replica, mandate) in common {
            if let Some(entry) = app.replicas.get_mut(&(replica.service.clone(), replica.index)) {
                // A leader that has not heard of the successor still asks this home whether the copy may run.
                let mut all = entry.mandate.iter().chain(&entry.lost);
                if let Some(held) = all.find(|held| held.id == *mandate && held.silence_limit.is_some()) {
                    self.written_off.add(replica, MandateId::DISOWNED, &held.cluster);
                }
                entry.mandate = entry.mandate.take().filter(|held| held.id != *mandate);
                entry.lost.retain(|held| held.id != *mandate);
                entry.update_last_cluster();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weight_gives_each_of_three_members_about_a_third_of_the_applications() {
        let members = [MemberId(1), MemberId(2), MemberId(3)];
        let mut wins = [0; 3];
        for app in 0..3_000_u128 {
            let best = (0..3).max_by_key(|index| weight(AppUid(app << 60), members[*index])).unwrap_or(0);
            wins[best] += 1;
        }
        assert!(wins.iter().all(|count| (850..1_150).contains(count)), "{wins:?}");
    }
}
