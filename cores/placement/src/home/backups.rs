//! Backups of applications on other members, so that the home's disk is not a single point of failure.
//!
//! After every change a home sends the application's records to two other members, its keepers. The
//! application is durable on a keeper once the keeper acknowledges that it is on disk. A keeper makes no
//! decisions from a backup: the backup shows that the application exists, and its desired state, while the
//! home is unreachable.
//!
//! A *revision* numbers the backups of an application, a *generation* its specifications. A home *retires*
//! from an application when it learns that another home owns it under a higher epoch.

use std::collections::BTreeSet;

use bincode::{Decode, Encode};
use codeco_protocol::ids::{AppName, AppUid, ClusterName, MemberId, Namespace, NodeName, ServiceName};
use codeco_protocol::messages::{ControlMessage, RunPhase};
use codeco_protocol::token::{Epoch, MandateId, Token};
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::wire::{Opaque, WireMessage};

use super::validation::NUMBER_MAX;
use super::{APPS_MAX, App, Home, HomeOutput, HomeRecord};
use crate::small_map::SmallMap;

/// Number of keepers per application.
pub const KEEPERS: usize = 2;
/// Maximum number of backups stored for other homes.
const BACKUPS_MAX: usize = APPS_MAX;
/// Maximum number of pending backup deletions.
const PENDING_DELETIONS_MAX: usize = APPS_MAX;
/// Interval between repeated `DropBackup` messages to a keeper.
const DROP_RESEND: Micros = Micros::from_secs(5);
/// Maximum total size of the backups stored for other homes, in bytes.
const BACKUP_BYTES_MAX: usize = 64 << 20;

/// The records that describe an application, as sent to its keepers.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub struct AppRecords(pub Vec<HomeRecord>);

impl WireMessage for AppRecords {
    // Stored state fixes this number. `ElectionRecord` has it too, but neither is ever read as the other.
    const KIND: u16 = 35;
    const MAX_LEN: usize = 512 << 10;
    codeco_protocol::codec!();
}

/// The last reported state of a copy: service, index, generation, node, token and phase.
pub type ReportedCopy = (ServiceName, u32, u64, NodeName, Token, RunPhase);

/// The progress of backing up an application to its keepers.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct BackupProgress {
    /// Increases with every record of the application, and across restarts of the home.
    pub(super) revision: u64,
    /// First revision that contains the current specification.
    pub(super) spec_revision: u64,
    /// Revision and generation that each member has on disk.
    pub(super) acked: SmallMap<MemberId, (u64, u64)>,
    pub(super) next_send: BootTime,
}

/// A backup of another home's application.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppBackup {
    /// The application's epoch, whose owner is the home.
    pub epoch: Epoch,
    /// The backup's revision.
    pub revision: u64,
    /// The encoded records, as received.
    pub records: Opaque,
    /// The adoption policy from the backup's specification.
    pub adoption: super::AdoptionPolicy,
    /// The application's name, unless it is being deleted.
    pub(super) held_name: Option<(Namespace, AppName)>,
}

impl AppBackup {
    pub(super) fn new(uid: AppUid, epoch: Epoch, revision: u64, records: Opaque) -> Self {
        let mut backup = Self { epoch, revision, records, adoption: Default::default(), held_name: None };
        if let Some(app) = backup.app(uid) {
            backup.adoption = super::AdoptionPolicy::of(&app);
            let context = app.spec.context;
            backup.held_name = (!app.deleting).then_some((context.namespace, context.name));
        }
        backup
    }

    /// Decodes the application from the backup.
    #[must_use]
    pub fn app(&self, uid: AppUid) -> Option<App> {
        App::from_backup(uid, &self.records)
    }
}

impl Home {
    /// Returns the backups stored for other homes.
    pub fn backups(&self) -> impl Iterator<Item = (AppUid, &AppBackup)> {
        self.backups.iter().map(|(uid, backup)| (*uid, backup))
    }

    /// Returns `true` if any member is available as a keeper.
    #[must_use]
    pub fn has_keepers(&self) -> bool {
        !self.keepers.is_empty()
    }

    /// Sends backups to the keepers, and resends them until they are acknowledged.
    pub(super) fn send_backups(&mut self, now: BootTime, apps: &[AppUid], out: &mut Vec<HomeOutput>) {
        self.drop_superseded_backups(now, apps, out);
        let is_due = |app: &App| !app.retired && !app.is_awaiting_keepers() && app.backup.next_send <= now;
        let due = self.among(apps).filter(|(_, app)| is_due(app));
        let mut due: Vec<_> =
            due.map(|(uid, app)| (app.backup.next_send, *uid, self.outdated_keepers(*uid, app))).collect();
        // The longest wait goes first, so that pacing starves none.
        due.sort_unstable();
        let resend = self.resend_interval();
        for (_, uid, outdated) in due {
            let members: Vec<_> =
                outdated.iter().copied().filter(|to| self.may_repeat_to(now, *to)).collect();
            let Some(app) = self.apps.get_mut(&uid).filter(|_| !members.is_empty()) else { continue };
            app.backup.next_send = now + resend;
            // An inherited application comes from a journal or backup that may be too old to list any keeper.
            // A keeper may still have a newer backup, so ask before overwriting it.
            let must_inquire_first =
                self.apps.get(&uid).is_some_and(|app| app.inherited && app.backup_recipients.is_empty());
            self.note_keepers(uid, &outdated, out);
            let Some(app) = self.apps.get_mut(&uid) else { continue };
            if must_inquire_first {
                app.begin_inquiry();
            }
            if app.is_awaiting_keepers() {
                continue;
            }
            let (epoch, revision) = (app.epoch, app.backup.revision);
            // An application too large to send gets no backup; it is reported as durable only on its home.
            let Ok(records) = AppRecords(self.records_of(uid)).into_backup() else { continue };
            for to in members {
                let message =
                    ControlMessage::StoreBackup { app: uid, epoch, revision, records: records.clone() };
                out.push(HomeOutput::Send { to, message });
            }
        }
    }

    /// Handles a message from another home, which may be any member.
    pub(super) fn handle_backup_message(
        &mut self,
        now: BootTime,
        from: MemberId,
        message: ControlMessage,
        out: &mut Vec<HomeOutput>,
    ) {
        use ControlMessage as M;
        match message {
            M::StoreBackup { app, epoch, revision, records } if epoch.owner == from => {
                self.meet_other_home(app, epoch, &records, out);
                if self.apps.get(&app).is_some_and(|local| !local.retired) {
                    // The next step is the other home's, once it has this home's backup.
                    self.note_former_home(app, from, out);
                    return;
                }
                if self.was_dropped(app, epoch)
                    || self.backups.get(&app).is_some_and(|stored| stored.epoch > epoch)
                    || self.defend_backup(app, epoch, &records, out)
                {
                    return self.introduce_homes(app, epoch, &records, out);
                }
                let stored_version = self.backups.get(&app).map(|backup| (backup.epoch, backup.revision));
                if stored_version.is_none_or(|version| version < (epoch, revision))
                    && self.can_store_backup(app, &records)
                {
                    out.extend(self.discarded_deletion(app, &records));
                    self.record(HomeRecord::BackupStored { app, epoch, revision, records }, out);
                }
                // Acknowledge only once the application is gone from here: a retired home must first get its
                // own mandates back.
                let is_gone_from_here = !self.apps.contains_key(&app);
                if let Some(backup) =
                    self.backups.get(&app).filter(|backup| backup.epoch == epoch && is_gone_from_here)
                {
                    let message = M::BackupStored { app, epoch, revision: backup.revision };
                    out.push(HomeOutput::Send { to: from, message });
                }
            }
            M::BackupStored { app, epoch, revision } => {
                // The revision `u64::MAX` confirms a `DropBackup`.
                if revision == u64::MAX {
                    self.pending_backup_deletions.remove(&(app, from));
                }
                // The former home acknowledges only after it has retired, so it is no longer awaited.
                if self
                    .apps
                    .get(&app)
                    .is_some_and(|local| local.epoch == epoch && local.former_home == Some(from))
                {
                    self.record(HomeRecord::FormerHome { app, former: None }, out);
                }
                let Some(app) = self.apps.get_mut(&app).filter(|app| app.epoch == epoch) else { return };
                // Ignore an implausibly high revision.
                if revision > NUMBER_MAX && revision != u64::MAX {
                    return;
                }
                // A retired home counts only confirmed drops; any other home counts only stored backups.
                if app.retired || revision == u64::MAX {
                    if app.retired && revision == u64::MAX {
                        app.backup.acked.insert(from, (revision, app.generation));
                    }
                    return;
                }
                let (generation, progress) = (app.generation, &mut app.backup);
                if revision > progress.revision {
                    // The keeper has a revision from an earlier life of this home; the next backup must
                    // exceed it.
                    progress.revision = revision + 1;
                    progress.spec_revision = progress.revision;
                    progress.next_send = now;
                } else if revision == progress.revision {
                    progress.acked.insert(from, (revision, generation));
                } else {
                    // The keeper has an older revision. It holds the current specification only from
                    // `spec_revision` on; 0 stands for an earlier generation.
                    let acked_generation = if revision >= progress.spec_revision { generation } else { 0 };
                    // `acked` is (revision, generation). Acknowledgements may arrive out of order.
                    let acked = progress.acked.get_or_default(from);
                    *acked = (acked.0.max(revision), acked.1.max(acked_generation));
                }
            }
            M::Extension(kind) => self.handle_name_message(from, &kind, out),
            M::RequestBackup { app } => self.answer_inquiry(from, app, out),
            M::BackupReply { app, answer } => self.handle_keeper_answer(from, app, answer, out),
            M::DropBackup { app, epoch } if epoch.owner == from => {
                // The backup may have an older epoch: its home may have raised the epoch since, or a hub may
                // have taken over.
                let may_drop = |stored_epoch: Epoch| {
                    stored_epoch.owner == from || self.peers.overview.hubs.contains(&from)
                };
                if self
                    .backups
                    .get(&app)
                    .is_some_and(|backup| backup.epoch <= epoch && may_drop(backup.epoch))
                {
                    self.record(HomeRecord::BackupDropped { app }, out);
                }
                self.note_dropped(app, epoch);
                self.tell_former_home(app, epoch, out);
                // The revision `u64::MAX` means that there is no backup.
                let message = M::BackupStored { app, epoch, revision: u64::MAX };
                out.push(HomeOutput::Send { to: from, message });
            }
            _ => {}
        }
    }

    /// For retired applications, asks this home's keepers to drop their backups.
    fn drop_superseded_backups(&mut self, now: BootTime, apps: &[AppUid], out: &mut Vec<HomeOutput>) {
        let mut due = Vec::new();
        for (uid, app) in self.among(apps).filter(|(_, app)| app.retired && app.backup.next_send <= now) {
            due.push((*uid, app.epoch, self.unacknowledged_members(app).collect::<Vec<_>>()));
        }
        for (app, epoch, members) in due {
            if let Some(app) = self.apps.get_mut(&app) {
                app.backup.next_send = now + self.config.resend;
            }
            for to in members {
                out.push(HomeOutput::Send { to, message: ControlMessage::DropBackup { app, epoch } });
            }
        }
    }

    /// Journals the keepers of an application before they are sent a backup.
    fn note_keepers(&mut self, uid: AppUid, members: &[MemberId], out: &mut Vec<HomeOutput>) {
        for member in members {
            let Some(app) = self.apps.get(&uid) else { return };
            let (epoch, is_new) = (app.epoch, !app.backup_recipients.contains(member));
            if app.spec.context.demands.adopt_after.is_some()
                && app.possible_adopters.get(member) != Some(&epoch)
            {
                self.record(HomeRecord::KeptBy { app: uid, member: *member, epoch }, out);
            }
            if is_new {
                self.record(HomeRecord::GivenTo { app: uid, member: *member }, out);
            }
        }
    }

    /// Records that `from` claims an application of this home, so that it is sent a backup.
    fn note_former_home(&mut self, app: AppUid, from: MemberId, out: &mut Vec<HomeOutput>) {
        let Some(local) = self.apps.get(&app) else { return };
        // A possible adopter gets the backup anyway while it is connected. If it displaced an unreachable former home,
        // nothing would open a session to that home on its return, and both homes would go on.
        let must_keep_former = local.former_home.is_some() && local.possible_adopters.contains_key(&from);
        if local.former_home != Some(from) && !must_keep_former {
            self.record(HomeRecord::FormerHome { app, former: Some(from) }, out);
        }
    }

    /// Returns `true` if a backup is valid and there is room to store it.
    fn can_store_backup(&self, app: AppUid, records: &[u8]) -> bool {
        let replaced_bytes = self.backups.get(&app).map_or(0, |backup| backup.records.len());
        let bytes = self.index.backup_bytes;
        let has_room = (replaced_bytes > 0 || self.backups.len() < BACKUPS_MAX)
            && bytes - replaced_bytes + records.len() <= BACKUP_BYTES_MAX;
        has_room && App::from_backup(app, records).is_some()
    }

    /// Returns the messages that ask the standbys of an application to drop their backups, and arranges to repeat them.
    pub(super) fn drop_backups(&mut self, now: BootTime, app: AppUid) -> Vec<HomeOutput> {
        let mut out = Vec::new();
        let Some(removed) = self.apps.get(&app) else { return out };
        let epoch = removed.epoch;
        for to in removed.backup.acked.keys().chain(removed.backup_recipients.iter()).collect::<BTreeSet<_>>()
        {
            out.push(HomeOutput::Send { to: *to, message: ControlMessage::DropBackup { app, epoch } });
            if self.pending_backup_deletions.len() < PENDING_DELETIONS_MAX {
                self.pending_backup_deletions.insert((app, *to), (epoch, now + DROP_RESEND));
            }
        }
        out
    }

    /// Resends `DropBackup` to the reachable keepers that have not confirmed it.
    pub(super) fn resend_drops(&mut self, now: BootTime, out: &mut Vec<HomeOutput>) {
        // Pending deletions are lost on restart, and a keeper's disk may be rolled back. So look for members
        // that still report a backup of an application that this home has deleted, as its tombstone shows.
        for (app, holders) in self.peers.stray_holders().filter(|(app, _)| !self.apps.contains_key(app)) {
            let Some(deleted_epoch) = self.tombstones.of(*app).filter(|gone| gone.owner == self.config.id)
            else {
                continue;
            };
            for (to, _) in holders.iter().filter(|(_, epoch)| *epoch == deleted_epoch) {
                if self.pending_backup_deletions.len() < PENDING_DELETIONS_MAX {
                    self.pending_backup_deletions
                        .entry((*app, *to))
                        .or_insert((deleted_epoch, now + DROP_RESEND));
                }
            }
        }
        let forgotten = &self.peers.overview.forgotten;
        self.pending_backup_deletions.retain(|(_, member), _| !forgotten.contains(member));
        for ((app, to), (epoch, next)) in &mut self.pending_backup_deletions {
            if *next <= now && self.keepers.contains(to) {
                *next = now + DROP_RESEND;
                let message = ControlMessage::DropBackup { app: *app, epoch: *epoch };
                out.push(HomeOutput::Send { to: *to, message });
            }
        }
    }
}

impl App {
    /// Decodes a backup; `None` if it is invalid.
    pub(super) fn from_backup(uid: AppUid, bytes: &[u8]) -> Option<Self> {
        let AppRecords(records) = AppRecords::from_backup(bytes).ok()?;
        Home::app_of(uid, &records, &[])
    }

    /// Returns the other members that have the current specification on disk.
    pub fn keepers(&self) -> impl Iterator<Item = MemberId> {
        let newest = self.generation;
        self.backup.acked.iter().filter(move |(_, (_, generation))| *generation >= newest).map(|(id, _)| *id)
    }

    /// Records that `members` have the current specification on disk, as reported by the application's home.
    pub fn set_keepers(&mut self, members: &[MemberId]) {
        let newest = self.generation;
        self.backup.acked = members.iter().map(|id| (*id, (self.backup.revision, newest))).collect();
    }

    /// Notes in a backup that a cluster's leader holds a scheduled job, which waits for its next time.
    pub fn note_awaited_schedule(
        &mut self,
        key: &(ServiceName, u32),
        cluster: &ClusterName,
        mandate: MandateId,
        generation: u64,
    ) {
        let held = self.replicas.get_mut(key).and_then(|replica| replica.mandate.as_mut());
        if let Some(held) = held.filter(|held| held.id == mandate && held.cluster == *cluster) {
            let no_copy = Token { epoch: self.epoch, mandate, ..Token::default() };
            held.accepted = Some((generation, crate::lead::unknown_node(), no_copy));
            held.phase = Some(RunPhase::Finished);
        }
    }

    /// Returns the last reported state of each copy.
    #[must_use]
    pub fn reported_copies(&self) -> Vec<ReportedCopy> {
        let mandates =
            self.replicas.iter().filter_map(|(key, replica)| Some((key, replica.mandate.as_ref()?)));
        mandates
            .filter_map(|((service, index), held)| {
                let (generation, node, token) = held.accepted.clone()?;
                Some((service.clone(), *index, generation, node, token, held.phase?))
            })
            .collect()
    }
}
