//! Indexes over a home's applications and backups, and the log of their changes. All are derived from the
//! journal.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use codeco_protocol::api::Each;
use codeco_protocol::ids::{AppName, AppUid, ClusterName, MemberId, Namespace};

use super::{App, AppBackup, Home, HomeRecord};
use crate::small_map::SmallSet;

/// Maximum number of changes remembered. A reader that is further behind reads everything.
const CHANGES_MAX: usize = 4_096;

/// A many-to-many relation between applications and clusters or members.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Relation<K> {
    apps: BTreeMap<K, BTreeSet<AppUid>>,
    /// Sorted.
    keys: BTreeMap<AppUid, SmallSet<K>>,
}

impl<K> Default for Relation<K> {
    fn default() -> Self {
        Self { apps: BTreeMap::new(), keys: BTreeMap::new() }
    }
}

impl<K: Ord + Clone> Relation<K> {
    fn add(&mut self, app: AppUid, key: &K) {
        if self.apps.entry(key.clone()).or_default().insert(app) {
            self.keys.entry(app).or_default().insert(key.clone());
        }
    }

    /// Relates the application to exactly these keys.
    fn set(&mut self, app: AppUid, keys: &BTreeSet<&K>) {
        if self.keys.get(&app).into_iter().flat_map(SmallSet::iter).eq(keys.iter().copied()) {
            return;
        }
        for key in self.keys.remove(&app).unwrap_or_default().iter() {
            if self.apps.get_mut(key).is_some_and(|apps| apps.remove(&app) && apps.is_empty()) {
                self.apps.remove(key);
            }
        }
        keys.iter().for_each(|key| self.add(app, key));
    }

    pub(super) fn key_count(&self) -> usize {
        self.apps.len()
    }

    pub(super) fn apps_of(&self, key: &K) -> impl Iterator<Item = AppUid> {
        self.apps.get(key).into_iter().flatten().copied()
    }
}

/// The indexes. A record adds its entries at once; those that it makes obsolete stay until the next full
/// pass.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Index {
    names: BTreeSet<(Namespace, AppName, AppUid)>,
    /// The clusters of each application's mandates and pins.
    pub(super) clusters: Relation<ClusterName>,
    /// The members that have a backup of each application, or are owed one.
    pub(super) keepers: Relation<MemberId>,
    /// Applications with lost mandates.
    pub(super) with_lost: BTreeSet<AppUid>,
    /// The applications whose former home had yet to retire at their last pass.
    pub(super) with_former_home: BTreeSet<AppUid>,
    /// The applications of which a possible adopter lacked the newest generation at their last pass.
    pub(super) with_outdated_adopter: BTreeSet<AppUid>,
    /// Applications with a service that has one replica for each cluster, node or source.
    pub(super) pinning: BTreeSet<AppUid>,
    /// Those of them with one for each node.
    pub(super) pinning_nodes: BTreeSet<AppUid>,
    /// Applications with a service that needs or prefers a source.
    pub(super) needing: BTreeSet<AppUid>,
    mandate_counts: BTreeMap<AppUid, usize>,
    /// Number of current mandates of all applications.
    pub(super) mandates: usize,
    /// The homes of the stored backups, each with the number of its backups.
    pub(super) backup_homes: BTreeMap<MemberId, usize>,
    pub(super) backup_bytes: usize,
    /// The applications and backups that changed last, oldest first.
    changes: VecDeque<AppUid>,
    /// Number of changes in this life.
    pub(super) change_count: u64,
}

/// A position in a home's log of changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChangeMark {
    life: u64,
    count: u64,
    visits: u64,
}

impl Index {
    fn note_change(&mut self, app: AppUid) {
        self.change_count += 1;
        self.changes.push_back(app);
        if self.changes.len() > CHANGES_MAX {
            self.changes.pop_front();
        }
    }

    /// Begins the log of changes, after the journal is replayed.
    pub(super) fn begin_changes(&mut self) {
        (self.changes, self.change_count) = (VecDeque::new(), 0);
    }

    /// Returns the applications of this name, in the order of their uids.
    pub(super) fn named(&self, namespace: &Namespace, name: &AppName) -> impl Iterator<Item = AppUid> {
        let key = |uid| (namespace.clone(), name.clone(), AppUid(uid));
        self.names.range(key(0)..=key(u128::MAX)).map(|(.., uid)| *uid)
    }

    /// Makes the entries of an application exact; `None` removes them.
    pub(super) fn update(&mut self, uid: AppUid, app: Option<&App>) {
        let replicas = || app.into_iter().flat_map(|app| app.replicas.values());
        let held = replicas().flat_map(|replica| replica.mandate.iter().chain(&replica.lost));
        let pinned = replicas().filter_map(|replica| Some(&replica.pin.as_ref()?.cluster));
        self.clusters.set(uid, &held.map(|held| &held.cluster).chain(pinned).collect());
        let keepers = app.into_iter().flat_map(|app| {
            let sent = app.backup_recipients.iter().chain(app.backup.acked.keys());
            sent.chain(app.possible_adopters.keys()).chain(&app.former_home)
        });
        self.keepers.set(uid, &keepers.collect());
        let kinds = || app.into_iter().flat_map(|app| &app.spec.services).filter_map(|s| s.spec.each());
        include(&mut self.pinning, uid, kinds().next().is_some());
        include(&mut self.pinning_nodes, uid, kinds().any(|each| each == Each::Node));
        include(&mut self.needing, uid, app.is_some_and(App::has_needs));
        include(&mut self.with_former_home, uid, app.is_some_and(|app| app.former_home.is_some()));
        let has_outdated_adopter = app.is_some_and(|app| app.outdated_adopters().next().is_some());
        include(&mut self.with_outdated_adopter, uid, has_outdated_adopter);
        include(&mut self.with_lost, uid, replicas().any(|replica| !replica.lost.is_empty()));
        let count = replicas().filter(|replica| replica.mandate.is_some()).count();
        let before = match count {
            0 => self.mandate_counts.remove(&uid),
            _ => self.mandate_counts.insert(uid, count),
        };
        self.mandates = self.mandates + count - before.unwrap_or(0);
    }
}

/// Adds an application to a set, or removes it.
pub(super) fn include(set: &mut BTreeSet<AppUid>, app: AppUid, is_included: bool) {
    if is_included {
        set.insert(app);
    } else {
        set.remove(&app);
    }
}

impl Home {
    /// Applies a record to the state, both when it is first written and during recovery, and wakes the
    /// applications that it concerns.
    pub(super) fn replay(&mut self, record: &HomeRecord) {
        use HomeRecord as R;
        let name_of = |home: &Self, uid| {
            let context = &home.apps.get(&uid)?.spec.context;
            Some((context.namespace.clone(), context.name.clone(), uid))
        };
        if let R::Applied { app, .. }
        | R::Removed { app }
        | R::Restored { app, .. }
        | R::Adopted { app, .. }
        | R::Deleting { app }
        | R::Retired { app, .. } = record
        {
            name_of(self, *app).inspect(|name| _ = self.index.names.remove(name));
            self.change_state(record);
            self.index.names.extend(name_of(self, *app));
            self.index.update(*app, self.apps.get(app).map(Box::as_ref));
            self.index.note_change(*app);
            if self.apps.contains_key(app) {
                self.agenda.wake(*app);
            } else {
                self.agenda.forget(*app);
                self.peers.note_removed(*app);
            }
            return;
        }
        self.change_state(record);
        let app = match record {
            R::GivenTo { app, .. } | R::TakenOver { app } => Some(*app),
            R::WrittenOff { replica, .. } => Some(replica.app),
            R::ClusterDrained { cluster, .. } | R::Founded { cluster, .. } => {
                self.wake_for_cluster(cluster);
                None
            }
            other => other.app(),
        };
        let Some(app) = app.filter(|app| self.apps.contains_key(app)) else { return };
        self.agenda.wake(app);
        match record {
            R::Mandated { cluster, .. } => self.index.clusters.add(app, cluster),
            R::Pinned { pin: Some(pin), .. } => self.index.clusters.add(app, &pin.cluster),
            R::GivenTo { member, .. } => self.index.keepers.add(app, member),
            R::Lost { .. } | R::Reconciled { .. } => _ = self.index.with_lost.insert(app),
            _ => {}
        }
    }

    /// Wakes the applications that have a mandate or pin in a cluster, or may get a pin or a source there.
    pub(super) fn wake_for_cluster(&mut self, cluster: &ClusterName) {
        self.agenda.wake_all(self.index.needing.iter().copied());
        self.agenda.wake_all(self.index.clusters.apps_of(cluster).chain(self.index.pinning.iter().copied()));
    }

    /// Stores, replaces or removes a backup. Returns the one that was there.
    pub(super) fn set_backup(&mut self, app: AppUid, backup: Option<AppBackup>) -> Option<AppBackup> {
        let (index, before) = (&mut self.index, self.backups.remove(&app));
        if let Some(before) = &before {
            index.backup_bytes -= before.records.len();
            let count = index.backup_homes.remove(&before.epoch.owner).unwrap_or(0);
            index.backup_homes.extend((count > 1).then(|| (before.epoch.owner, count - 1)));
        }
        if let Some(backup) = backup {
            index.backup_bytes += backup.records.len();
            *index.backup_homes.entry(backup.epoch.owner).or_default() += 1;
            self.backups.insert(app, backup);
        }
        index.note_change(app);
        before
    }

    /// Returns one application.
    #[must_use]
    pub fn app(&self, uid: AppUid) -> Option<&App> {
        self.apps.get(&uid).map(Box::as_ref)
    }

    /// Returns the stored backup of one application.
    #[must_use]
    pub fn backup(&self, uid: AppUid) -> Option<&AppBackup> {
        self.backups.get(&uid)
    }

    /// Returns the uids above `after` of all applications and backups, in order.
    pub fn uids_after(&self, after: Option<AppUid>) -> impl Iterator<Item = AppUid> {
        let next = |after: Option<AppUid>| {
            let range =
                (after.map_or(super::Bound::Unbounded, super::Bound::Excluded), super::Bound::Unbounded);
            let own = self.apps.range(range).next().map(|(uid, _)| *uid);
            own.into_iter().chain(self.backups.range(range).next().map(|(uid, _)| *uid)).min()
        };
        std::iter::successors(next(after), move |uid| next(Some(*uid)))
    }

    /// Returns the applications of one name, including those that are being deleted or retired.
    pub fn named(&self, namespace: &Namespace, name: &AppName) -> impl Iterator<Item = (AppUid, &App)> {
        self.index.named(namespace, name).filter_map(|uid| Some((uid, self.app(uid)?)))
    }

    /// Finds an application by name, preferring one that is not being deleted.
    #[must_use]
    pub fn find(&self, namespace: &Namespace, name: &AppName) -> Option<(AppUid, &App)> {
        self.named(namespace, name).filter(|(_, app)| !app.retired).min_by_key(|(_, app)| app.deleting)
    }

    /// Returns the present end of the log of changes.
    #[must_use]
    pub fn change_mark(&self) -> ChangeMark {
        ChangeMark {
            life: self.config.first_revision,
            count: self.index.change_count,
            visits: self.agenda.visits,
        }
    }

    /// Returns the applications and backups that were created, changed or removed since `mark`, or `None` if
    /// any may have been. Changes of replicas do not count.
    #[must_use]
    pub fn changed_since(&self, mark: ChangeMark) -> Option<BTreeSet<AppUid>> {
        let behind = usize::try_from(self.index.change_count.checked_sub(mark.count)?).ok()?;
        let first = self.index.changes.len().checked_sub(behind)?;
        (mark.life == self.config.first_revision)
            .then(|| self.index.changes.range(first..).copied().collect())
    }

    /// Like [`Self::changed_since`], and with each application that a pass has visited, so whose replicas may have
    /// changed.
    #[must_use]
    pub fn touched_since(&self, mark: ChangeMark) -> Option<BTreeSet<AppUid>> {
        let mut touched = self.changed_since(mark)?;
        touched.extend(self.agenda.visited_after(mark.visits)?);
        Some(touched)
    }

    /// Returns `true` if leads must be able to reach this home. A cluster that was written off may return, and then
    /// asks whether its mandates still hold.
    #[must_use]
    pub fn is_needed_by_leads(&self) -> bool {
        !self.apps.is_empty() || !self.written_off.mandates.is_empty()
    }

    /// Returns the clusters that hold a current or lost mandate, or a pin.
    pub fn needed_clusters(&self) -> impl Iterator<Item = &ClusterName> {
        self.index.clusters.apps.keys()
    }

    /// Returns the keepers of this home's applications, the homes of the backups that it stores, and those to
    /// which it offers a name.
    #[must_use]
    pub fn needed_members(&self) -> BTreeSet<MemberId> {
        let dropping = self.pending_backup_deletions.keys().map(|(_, member)| member);
        let rivals = self.peers.rivalled.iter().filter_map(|uid| self.app(*uid)?.rival_to_yield_to());
        self.index
            .keepers
            .apps
            .keys()
            .chain(self.index.backup_homes.keys())
            .chain(dropping)
            .chain(rivals.map(|rival| &rival.epoch.owner))
            .copied()
            .collect()
    }

    /// Returns `true` if the home may need any cluster: a replica waits for one, a roll call or plan is open,
    /// or a service has one replica for each cluster or node.
    #[must_use]
    pub fn is_searching(&self) -> bool {
        // A roll call is held only for a replica that waits.
        !(self.agenda.waiting.is_empty() && self.plans.is_empty() && self.index.pinning.is_empty())
    }
}
