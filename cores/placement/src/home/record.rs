//! The home's journal records, which are persisted before it acts, and their replay.
//!
//! A *snapshot* is a list of records that reproduces the current state and replaces the journal. To *recall*
//! a mandate is to ask its cluster to return it. A *pick* is a rollout's permission to replace one copy.

use codeco_protocol::checkpoint::Checkpoint;
use codeco_protocol::ids::{AppUid, ClusterName, MemberId, ReplicaId};
use codeco_protocol::token::{Epoch, MandateId, Term};
use codeco_protocol::units::{BootTime, Micros, WallTime};
use codeco_protocol::wire::Opaque;

use super::pins::Absence;
use super::{App, AppBackup, AppSpec, Home, HomeMandate, HomeReplica, Mark, Pick, Pin, ReportedCopy};
use crate::extensions::ExtensionChange;
use crate::small_map::{SmallMap, SmallSet};

/// One record of a home's journal. `compat/home.rs` has its encoding; new state goes into `Extended`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum HomeRecord {
    /// An application has a (new) specification.
    Applied {
        /// The application.
        app: AppUid,
        /// The epoch under which the home owns it.
        epoch: Epoch,
        /// Generation of the specification.
        generation: u64,
        /// The specification.
        spec: AppSpec,
        /// Time of the first apply.
        created: WallTime,
    },
    /// The deletion of an application has started.
    Deleting {
        /// The application.
        app: AppUid,
    },
    /// An application was removed after all its mandates were returned.
    Removed {
        /// The application.
        app: AppUid,
    },
    /// A cluster gets a mandate.
    Mandated {
        /// The replica.
        replica: ReplicaId,
        /// The mandate.
        mandate: MandateId,
        /// The cluster.
        cluster: ClusterName,
    },
    /// A mandate is offered to the lead of a term.
    Offered {
        /// The replica.
        replica: ReplicaId,
        /// The mandate.
        mandate: MandateId,
        /// The term.
        term: Term,
    },
    /// A mandate is being recalled.
    Recalling {
        /// The replica.
        replica: ReplicaId,
        /// The mandate.
        mandate: MandateId,
    },
    /// A mandate was returned.
    HandedBack {
        /// The replica.
        replica: ReplicaId,
        /// The mandate.
        mandate: MandateId,
    },
    /// A mandate's lead is permitted to replace the copy, or the permission has ended.
    Rolling {
        /// The replica.
        replica: ReplicaId,
        /// The mandate.
        mandate: MandateId,
        /// The permission; `None` once the new copy is serving.
        pick: Option<Pick>,
    },
    /// A cluster's drain has started or ended.
    ClusterDrained {
        /// The cluster.
        cluster: ClusterName,
        /// True if the drain has started.
        drained: bool,
    },
    /// A mandate's silence limit and stop grace period: the longest of any specification that its cluster was
    /// offered.
    Bounded {
        /// The replica.
        replica: ReplicaId,
        /// The mandate.
        mandate: MandateId,
        /// Time that the cluster may be silent; `None` means no limit.
        limit: Option<Micros>,
        /// Maximum time that a copy takes to stop.
        grace: Micros,
    },
    /// A mandate's cluster was silent too long or was declared lost, or its copy moves out of a drained
    /// cluster. The replica may go to another cluster.
    Lost {
        /// The replica.
        replica: ReplicaId,
        /// The mandate.
        mandate: MandateId,
        /// True if the mandate is recalled as soon as its cluster is reachable.
        recalled: bool,
    },
    /// One of a replica's copies in different clusters was chosen to stay; all other mandates are recalled.
    Reconciled {
        /// The replica.
        replica: ReplicaId,
        /// The mandate that stays.
        keep: MandateId,
    },
    /// A backup of another home's application was stored.
    BackupStored {
        /// The application.
        app: AppUid,
        /// The epoch under which the other home owns it.
        epoch: Epoch,
        /// The backup's revision.
        revision: u64,
        /// The application's encoded records.
        records: Opaque,
    },
    /// A stored backup was dropped.
    BackupDropped {
        /// The application.
        app: AppUid,
    },
    /// This home adopted an application from its stored backup.
    Adopted {
        /// The application.
        app: AppUid,
        /// This home's new epoch.
        epoch: Epoch,
        /// The former home.
        former: MemberId,
        /// The backup, as received.
        records: Opaque,
    },
    /// Sets or clears the former home that has yet to acknowledge being superseded.
    FormerHome {
        /// The application.
        app: AppUid,
        /// The former home; `None` once it has acknowledged.
        former: Option<MemberId>,
    },
    /// A member is sent a backup from which it may adopt the application.
    KeptBy {
        /// The application.
        app: AppUid,
        /// The keeper.
        member: MemberId,
        /// The epoch of the backup.
        epoch: Epoch,
    },
    /// Another home now owns an application; this one only recalls the mandates unknown to that home.
    Retired {
        /// The application.
        app: AppUid,
        /// Mandates known to both homes, which pass to the new one.
        common: Vec<(ReplicaId, MandateId)>,
    },
    /// A checkpoint for the next copy was returned with a mandate.
    CheckpointReturned {
        /// The replica.
        replica: ReplicaId,
        /// The mandate.
        mandate: MandateId,
        /// The checkpoint that the copy left.
        checkpoint: Checkpoint,
    },
    /// A member is sent a backup, and must be asked when the home starts. Unlike `KeptBy`, this is recorded
    /// for every application.
    GivenTo {
        /// The application.
        app: AppUid,
        /// The keeper.
        member: MemberId,
    },
    /// A keeper's backup replaces all of the journal's state for an application.
    Restored {
        /// The application.
        app: AppUid,
        /// This home's epoch; higher than the backup's in a take-over.
        epoch: Epoch,
        /// The backup.
        records: Opaque,
    },
    /// In snapshots only: marks an application that this home has taken over at an operator's command.
    TakenOver {
        /// The application.
        app: AppUid,
    },
    /// In snapshots only: an application was deleted, or its backup dropped. The record keeps a stale disk
    /// elsewhere from bringing it back.
    Tombstone {
        /// The application.
        app: AppUid,
        /// Its last epoch.
        epoch: Epoch,
    },
    /// A cluster has an electorate, or an operator declared it lost.
    Founded {
        /// The cluster.
        cluster: ClusterName,
        /// True if founded, false if declared lost.
        founded: bool,
    },
    /// In snapshots only: an earlier manifest of an application.
    EarlierManifest {
        /// The application.
        app: AppUid,
        /// The last generation with this manifest.
        generation: u64,
        /// The manifest, in JSON.
        manifest: Opaque,
    },
    /// A deletion does not wait for a mandate, because its cluster was declared lost.
    WrittenOff {
        /// The replica.
        replica: ReplicaId,
        /// The mandate.
        mandate: MandateId,
        /// The cluster.
        cluster: ClusterName,
    },
    /// A replica was pinned (tied to one node or cluster) or unpinned. Members that run a version without
    /// this record store no backup of the application.
    Pinned {
        /// The replica.
        replica: ReplicaId,
        /// The pin; `None` removes it.
        pin: Option<Pin>,
    },
    /// A job's replica has finished, and gets no further mandate under this specification.
    Finished {
        /// The replica.
        replica: ReplicaId,
        /// Generation of the specification that has finished.
        generation: u64,
    },
    /// An application has got a mark.
    Marked {
        /// The application.
        app: AppUid,
        /// The mark.
        mark: Mark,
    },
    /// A field or a kind of record of a later version; see [`crate::extensions`].
    Extended {
        /// The application whose backups hold it too; `None` for the whole home.
        app: Option<AppUid>,
        /// The change.
        change: ExtensionChange,
    },
}

impl HomeRecord {
    /// Returns the application whose backup this record changes, if any.
    pub(super) fn app(&self) -> Option<AppUid> {
        match self {
            Self::Applied { app, .. }
            | Self::Deleting { app }
            | Self::Adopted { app, .. }
            | Self::FormerHome { app, .. }
            | Self::KeptBy { app, .. }
            | Self::Marked { app, .. }
            | Self::Retired { app, .. } => Some(*app),
            Self::Mandated { replica, .. }
            | Self::Offered { replica, .. }
            | Self::Recalling { replica, .. }
            | Self::HandedBack { replica, .. }
            | Self::Rolling { replica, .. }
            | Self::Bounded { replica, .. }
            | Self::Lost { replica, .. }
            | Self::Pinned { replica, .. }
            | Self::Finished { replica, .. }
            | Self::Reconciled { replica, .. } => Some(replica.app),
            Self::Extended { app, .. } => *app,
            // Checkpoints are left out of backups, because their references may be secrets.
            Self::Removed { .. }
            | Self::CheckpointReturned { .. }
            | Self::GivenTo { .. }
            | Self::Restored { .. }
            | Self::TakenOver { .. }
            | Self::Tombstone { .. }
            | Self::Founded { .. }
            | Self::EarlierManifest { .. }
            | Self::WrittenOff { .. }
            | Self::ClusterDrained { .. }
            | Self::BackupStored { .. }
            | Self::BackupDropped { .. } => None,
        }
    }
}

impl Home {
    /// Applies a record to the state. Only `replay`, which keeps the indexes, calls this.
    pub(super) fn change_state(&mut self, record: &HomeRecord) {
        if let Some(app) = record.app().and_then(|uid| self.apps.get_mut(&uid)) {
            app.backup.revision = app.backup.revision.saturating_add(1);
        }
        match record {
            HomeRecord::Applied { app, epoch, generation, spec, created } => {
                let entry = self.apps.entry(*app).or_insert_with(|| {
                    Box::new(App::new(*epoch, spec.clone(), *created, self.config.first_revision))
                });
                if entry.spec.manifest_json != spec.manifest_json {
                    self.history.add(
                        *app,
                        entry.generation,
                        Opaque(entry.spec.manifest_json.clone().into_bytes()),
                    );
                }
                if entry.spec.in_place_version() != spec.in_place_version() {
                    entry.begin_in_place_update();
                }
                entry.carry_completion(*generation, spec);
                // Time zero means at once.
                entry.backup.next_send = BootTime(0);
                entry.backup.spec_revision = entry.backup.revision;
                entry.epoch = *epoch;
                entry.generation = *generation;
                entry.spec = spec.clone();
                entry.read_overrides();
                entry.read_ranges();
                entry.drop_outdated_rollbacks();
                entry.poll_reverted_overrides();
            }
            HomeRecord::Deleting { app } => {
                if let Some(app) = self.apps.get_mut(app) {
                    app.deleting = true;
                }
            }
            HomeRecord::EarlierManifest { app, generation, manifest } => {
                self.history.add(*app, *generation, manifest.clone());
            }
            HomeRecord::Pinned { replica, pin } => {
                if let Some(app) = self.apps.get_mut(&replica.app) {
                    app.set_pin((replica.service.clone(), replica.index), pin.clone());
                }
            }
            HomeRecord::Marked { app, mark } => {
                if let Some(app) = self.apps.get_mut(app) {
                    app.replay_mark(mark);
                }
            }
            HomeRecord::Removed { app } => {
                self.history.forget(*app);
                // A retired application lives on at its new home, so it gets no tombstone.
                if let Some(gone) = self.apps.remove(app).filter(|gone| !gone.retired) {
                    self.tombstones.add(*app, gone.epoch);
                }
            }
            HomeRecord::Tombstone { app, epoch } => self.tombstones.add(*app, *epoch),
            HomeRecord::Restored { app, epoch, records } => self.replay_restored(*app, *epoch, records),
            HomeRecord::GivenTo { app, member } => {
                if let Some(app) = self.apps.get_mut(app) {
                    app.backup_recipients.insert(*member);
                }
            }
            HomeRecord::TakenOver { app } => {
                if let Some(app) = self.apps.get_mut(app) {
                    app.taken_over = true;
                }
            }
            HomeRecord::Founded { cluster, founded: true } => {
                self.founded.insert(cluster.clone());
                self.written_off.clusters.remove(cluster);
            }
            HomeRecord::Founded { cluster, founded: false } => {
                self.founded.remove(cluster);
                self.written_off.clusters.insert(cluster.clone());
            }
            HomeRecord::Mandated { replica, mandate, cluster } => {
                let Some(app) = self.apps.get_mut(&replica.app) else { return };
                let entry = app.replicas.get_or_default((replica.service.clone(), replica.index));
                entry.next_mandate = entry.next_mandate.max(mandate.0.saturating_add(1));
                entry.last_cluster = Some(cluster.clone());
                entry.absence = None;
                entry.mandate = Some(HomeMandate::new(*mandate, cluster.clone()));
            }
            HomeRecord::Offered { replica, mandate, term } => {
                if let Some(held) = self.mandate_mut(replica, *mandate) {
                    held.offers.offer(*term);
                }
            }
            HomeRecord::Recalling { replica, mandate } => {
                if let Some(held) = self.mandate_mut(replica, *mandate) {
                    held.recalling = true;
                    held.next_send = BootTime(0);
                }
            }
            HomeRecord::Extended { app: None, change } => self.extensions.apply(change),
            HomeRecord::Extended { app: Some(app), change } => {
                if let Some(app) = self.apps.get_mut(app) {
                    app.replay_extension(change);
                }
            }
            HomeRecord::Finished { replica, generation } => {
                if let Some(app) = self.apps.get_mut(&replica.app) {
                    let entry = app.replicas.get_or_default((replica.service.clone(), replica.index));
                    entry.finished = Some(*generation);
                }
            }
            HomeRecord::Rolling { replica, mandate, pick } => {
                if let Some(held) = self.mandate_mut(replica, *mandate) {
                    held.rolling = *pick;
                    held.next_send = BootTime(0);
                    held.ask_again = BootTime(0);
                }
            }
            HomeRecord::ClusterDrained { cluster, drained: true } => {
                self.drained.insert(cluster.clone());
            }
            HomeRecord::ClusterDrained { cluster, drained: false } => {
                self.drained.remove(cluster);
            }
            HomeRecord::Bounded { replica, mandate, limit, grace } => {
                if let Some(held) = self.mandate_mut(replica, *mandate) {
                    held.silence_limit = *limit;
                    held.stop_grace = *grace;
                }
            }
            HomeRecord::Lost { replica, mandate, recalled } => {
                let Some(entry) = self.replica_mut(replica) else { return };
                if let Some(mut held) = entry.mandate.take_if(|held| held.id == *mandate) {
                    held.recalling = *recalled;
                    held.may_run_on = !recalled;
                    held.token_before_loss = held.accepted.take().map(|(.., token)| Box::new(token));
                    held.phase = None;
                    held.loss = None;
                    held.rolling = None;
                    held.next_send = BootTime(0);
                    entry.lost.push(held);
                }
                entry.update_last_cluster();
            }
            HomeRecord::Reconciled { replica, keep } => {
                let Some(entry) = self.replica_mut(replica) else { return };
                // If a lost mandate stays, it swaps places with the current one.
                if let Some(position) = entry.lost.iter().position(|held| held.id == *keep) {
                    let kept = HomeMandate { may_run_on: false, ..entry.lost.remove(position) };
                    entry.absence.take_if(|absence| *absence == Absence::Returning);
                    entry.lost.extend(
                        entry.mandate.replace(kept).map(|held| HomeMandate { may_run_on: true, ..held }),
                    );
                }
                for held in &mut entry.lost {
                    held.recalling = true;
                    // A recalled mandate has no pick, as after replaying a snapshot.
                    held.rolling = None;
                    held.next_send = BootTime(0);
                }
                entry.update_last_cluster();
                entry.forget_data_elsewhere();
            }
            HomeRecord::BackupStored { app, epoch, revision, records } => {
                self.set_backup(*app, Some(AppBackup::new(*app, *epoch, *revision, records.clone())));
            }
            HomeRecord::Adopted { app, epoch, former, records } => {
                self.replay_adoption(*app, *epoch, *former, records);
            }
            HomeRecord::FormerHome { app, former } => {
                if let Some(app) = self.apps.get_mut(app) {
                    app.former_home = *former;
                }
            }
            HomeRecord::KeptBy { app, member, epoch } => {
                if let Some(app) = self.apps.get_mut(app) {
                    app.possible_adopters.insert(*member, *epoch);
                }
            }
            HomeRecord::Retired { app, common } => self.replay_retirement(*app, common),
            HomeRecord::BackupDropped { app } => {
                if let Some(dropped) = self.set_backup(*app, None) {
                    self.tombstones.add(*app, dropped.epoch);
                }
            }
            HomeRecord::CheckpointReturned { replica, mandate, checkpoint } => {
                if let Some(entry) = self.replica_mut(replica) {
                    entry.checkpoint = Some((*mandate, checkpoint.clone()));
                }
            }
            HomeRecord::HandedBack { replica, mandate } => self.drop_mandate(replica, *mandate),
            HomeRecord::WrittenOff { replica, mandate, cluster } => {
                self.drop_mandate(replica, *mandate);
                self.written_off.add(replica, *mandate, cluster);
            }
        }
    }

    fn drop_mandate(&mut self, replica: &ReplicaId, mandate: MandateId) {
        self.written_off.mandates.remove(&(replica.clone(), mandate));
        if let Some(entry) = self.replica_mut(replica) {
            entry.mandate = entry.mandate.take().filter(|held| held.id != mandate);
            entry.lost.retain(|held| held.id != mandate);
            entry.update_last_cluster();
        }
    }

    pub(super) fn mandate_mut(
        &mut self,
        replica: &ReplicaId,
        mandate: MandateId,
    ) -> Option<&mut HomeMandate> {
        let entry = self.replica_mut(replica)?;
        entry.mandate.iter_mut().chain(&mut entry.lost).find(|held| held.id == mandate)
    }

    /// Returns records that reproduce the current state, for compacting the journal.
    #[must_use]
    pub fn snapshot(&self) -> Vec<HomeRecord> {
        let drained =
            |cluster: &ClusterName| HomeRecord::ClusterDrained { cluster: cluster.clone(), drained: true };
        let mut records: Vec<HomeRecord> = self.drained.iter().map(drained).collect();
        records.extend(
            self.founded.iter().cloned().map(|cluster| HomeRecord::Founded { cluster, founded: true }),
        );
        records.extend(self.tombstones.iter().map(|(epoch, app)| HomeRecord::Tombstone { app, epoch }));
        for (uid, app) in &self.apps {
            records.extend(self.records_of(*uid));
            records.extend(self.history.records(*uid));
            records.extend(
                app.backup_recipients.iter().map(|member| HomeRecord::GivenTo { app: *uid, member: *member }),
            );
            records.extend(app.taken_over.then_some(HomeRecord::TakenOver { app: *uid }));
            records.extend(app.replicas.iter().filter_map(|((service, index), entry)| {
                let replica = ReplicaId { app: *uid, service: service.clone(), index: *index };
                let (mandate, checkpoint) = entry.checkpoint.clone()?;
                Some(HomeRecord::CheckpointReturned { replica, mandate, checkpoint })
            }));
        }
        records.extend(self.written_off.records());
        records.extend(self.extensions.changes().map(|change| HomeRecord::Extended { app: None, change }));
        for (app, backup) in &self.backups {
            let (epoch, revision, bytes) = (backup.epoch, backup.revision, backup.records.clone());
            records.push(HomeRecord::BackupStored { app: *app, epoch, revision, records: bytes });
        }
        records
    }

    /// Returns the records that describe one application; empty if it is unknown.
    #[must_use]
    pub fn records_of(&self, uid: AppUid) -> Vec<HomeRecord> {
        self.apps.get(&uid).map_or_default(|app| app.records(uid))
    }

    /// Rebuilds another home's application from its records and the reported state of its copies. Returns
    /// `None` if the records are not valid for a single application.
    #[must_use]
    pub fn app_of(uid: AppUid, records: &[HomeRecord], reported: &[ReportedCopy]) -> Option<App> {
        if !super::validation::are_valid_for(uid, records) {
            return None;
        }
        // Replay the records in a throwaway home, whose id and seed do not matter.
        let scratch = super::HomeConfig::new(codeco_protocol::ids::MemberId(0), 0);
        let mut home = Home::recover(scratch, records);
        let mut app = home.apps.remove(&uid)?;
        for (service, index, generation, node, token, run) in reported {
            let replica = app.replicas.get_mut(&(service.clone(), *index));
            if let Some(held) = replica.and_then(|replica| replica.mandate.as_mut()) {
                held.accepted = Some((*generation, node.clone(), *token));
                held.phase = Some(*run);
            }
        }
        app.assume_range_reports();
        Some(*app)
    }
}

impl App {
    pub(super) fn new(epoch: Epoch, spec: AppSpec, created: WallTime, revision: u64) -> Self {
        Self {
            epoch,
            generation: 0,
            spec,
            created,
            deleting: false,
            replicas: SmallMap::default(),
            bidding: None,
            held_back_since: None,
            former_home: None,
            possible_adopters: std::collections::BTreeMap::new(),
            retired: false,
            backup_recipients: SmallSet::default(),
            inquiry: None,
            inherited: false,
            roll_call_since: None,
            taken_over: false,
            referral: None,
            rival: None,
            name_refused: None,
            new_until: BootTime(0),
            stalls: std::collections::BTreeMap::new(),
            restored: std::collections::BTreeMap::new(),
            overrides: std::collections::BTreeMap::new(),
            ranges: std::collections::BTreeMap::new(),
            data_versions: std::collections::BTreeMap::new(),
            is_undated: false,
            outranked: std::collections::BTreeSet::new(),
            last_complete: None,
            last_good: std::collections::BTreeMap::new(),
            waves: super::waves::Waves::default(),
            left_out: None,
            extensions: Default::default(),
            backup: super::backups::BackupProgress { revision, ..Default::default() },
        }
    }

    /// Returns the records that describe the application. Keepers of the previous version must be able to
    /// read them.
    pub(super) fn records(&self, uid: AppUid) -> Vec<HomeRecord> {
        let mut records = Vec::new();
        records.push(HomeRecord::Applied {
            app: uid,
            epoch: self.epoch,
            generation: self.generation,
            spec: self.spec.clone(),
            created: self.created,
        });
        records
            .extend(self.extensions.changes().map(|change| HomeRecord::Extended { app: Some(uid), change }));
        for ((service, index), entry) in &self.replicas {
            let replica = ReplicaId { app: uid, service: service.clone(), index: *index };
            snapshot_replica(&replica, entry, &mut records);
        }
        self.snapshot_marks(uid, &mut records);
        let kept_by = self.possible_adopters.iter();
        records.extend(kept_by.map(|(member, epoch)| HomeRecord::KeptBy {
            app: uid,
            member: *member,
            epoch: *epoch,
        }));
        if self.former_home.is_some() {
            records.push(HomeRecord::FormerHome { app: uid, former: self.former_home });
        }
        if self.retired {
            records.push(HomeRecord::Retired { app: uid, common: Vec::new() });
        } else if self.deleting {
            records.push(HomeRecord::Deleting { app: uid });
        }
        records
    }
}

/// Appends the records that reproduce a replica. The current mandate comes last, because each `Mandated`
/// record replaces it.
fn snapshot_replica(replica: &ReplicaId, entry: &HomeReplica, records: &mut Vec<HomeRecord>) {
    let replica = || replica.clone();
    records
        .extend(entry.place().cloned().map(|pin| HomeRecord::Pinned { replica: replica(), pin: Some(pin) }));
    records.extend(entry.finished.map(|generation| HomeRecord::Finished { replica: replica(), generation }));
    for held in &entry.lost {
        snapshot_mandate(&replica(), held, records);
        records.push(HomeRecord::Lost { replica: replica(), mandate: held.id, recalled: !held.may_run_on });
        if held.may_run_on && held.recalling {
            records.push(HomeRecord::Recalling { replica: replica(), mandate: held.id });
        }
    }
    if entry.next_mandate > 0 && entry.newest_held() != Some(MandateId(entry.next_mandate - 1)) {
        // Mandate ids are never reused, so record the last one even if no cluster holds it.
        let mandate = MandateId(entry.next_mandate - 1);
        if let Some(cluster) = entry.last_cluster.clone() {
            records.push(HomeRecord::Mandated { replica: replica(), mandate, cluster });
            records.push(HomeRecord::HandedBack { replica: replica(), mandate });
        }
    }
    if let Some(held) = &entry.mandate {
        snapshot_mandate(&replica(), held, records);
        if held.recalling {
            records.push(HomeRecord::Recalling { replica: replica(), mandate: held.id });
        }
    }
}

pub(super) fn snapshot_mandate(replica: &ReplicaId, held: &HomeMandate, records: &mut Vec<HomeRecord>) {
    let replica = || replica.clone();
    let (mandate, cluster) = (held.id, held.cluster.clone());
    records.push(HomeRecord::Mandated { replica: replica(), mandate, cluster });
    if held.silence_limit.is_some() || held.stop_grace.0 > 0 {
        let (limit, grace) = (held.silence_limit, held.stop_grace);
        records.push(HomeRecord::Bounded { replica: replica(), mandate, limit, grace });
    }
    if let Some(term) = held.offers.offered_to {
        records.push(HomeRecord::Offered { replica: replica(), mandate, term });
    }
    if held.rolling.is_some() {
        let pick = held.rolling;
        records.push(HomeRecord::Rolling { replica: replica(), mandate, pick });
    }
}
