//! The homes of each application, and the replicas to which [`Exemption::TwoHomes`] applies. It checks nothing.

use std::collections::{BTreeMap, BTreeSet};

use codeco_placement::home::{App, HomeNote, HomeRecord};
use codeco_protocol::ids::{AppUid, ReplicaId};

use crate::engine::exemption::Exemption;
use crate::oracles::history::{Assignment, History, MESSAGE_DELAY_MAX};
use crate::oracles::{Fate, Observation};
use crate::places::{Scene, assignment_of, mandate_of};

#[derive(Debug, Default)]
pub(crate) struct Ownership {
    /// The homes whose journal has each application.
    homes: BTreeMap<AppUid, BTreeSet<usize>>,
    /// The time of the last decision about each disputed replica.
    disputed: BTreeMap<ReplicaId, u64>,
    inherited: BTreeSet<AppUid>,
    deleted: BTreeSet<AppUid>,
    removed: BTreeSet<AppUid>,
}

impl Ownership {
    pub(super) fn observe(&mut self, scene: &impl Scene, history: &mut History, seen: Observation<'_>) {
        let (home, record) = match seen {
            Observation::HomeRecord { home, record } => (home, record),
            Observation::HomeNote(HomeNote::TookOver(app, ..)) => return self.removed.retain(|it| it != app),
            Observation::Poll => return self.end_disputes(scene, history),
            _ => return,
        };
        match record {
            HomeRecord::Applied { app, .. } => _ = self.homes.entry(*app).or_default().insert(home),
            HomeRecord::Adopted { app, .. } | HomeRecord::Restored { app, .. } => {
                self.homes.entry(*app).or_default().insert(home);
                self.inherited.insert(*app);
                if let Some(app) = scene.home_at(home).and_then(|home| home.app(*app)) {
                    self.dispute_what_backup_lacks(scene, history, app);
                }
            }
            HomeRecord::Deleting { app } => _ = self.deleted.insert(*app),
            HomeRecord::Removed { app } => {
                let homes = self.homes.entry(*app).or_default();
                homes.remove(&home);
                if homes.is_empty() && self.deleted.contains(app) {
                    self.removed.insert(*app);
                }
            }
            HomeRecord::Mandated { replica, .. }
            | HomeRecord::Recalling { replica, .. }
            | HomeRecord::HandedBack { replica, .. }
            | HomeRecord::Lost { replica, .. }
            | HomeRecord::Finished { replica, .. }
            | HomeRecord::Rolling { replica, .. }
                if self.has_two_homes(replica.app) =>
            {
                self.disputed.insert(replica.clone(), scene.now());
            }
            _ => {}
        }
    }

    fn dispute_what_backup_lacks(&mut self, scene: &impl Scene, history: &mut History, app: &App) {
        let uid = app.spec.context.uid;
        let is_outdated = history.specs(uid).last().is_some_and(|(_, newest)| *newest != app.spec);
        for replica in history.replicas_of(uid) {
            let is_open = |it: &Assignment| it.fates.is_disjoint(&[Fate::Recalled, Fate::Returned].into());
            let open = history.assignments(replica).filter(|(_, it)| is_open(it)).map(|(id, _)| *id);
            let known = assignment_of(app, replica).filter(|held| !held.recalling).map(|held| held.id);
            let has_ended = |app: &App| app.has_finished(&replica.service, replica.index);
            let lacks_end =
                scene.owned_apps().any(|(_, id, other)| id == uid && has_ended(other) && !has_ended(app));
            if is_outdated || lacks_end || open.ne(known) {
                self.disputed.insert(replica.clone(), scene.now());
            }
        }
        if !app.deleting {
            history.note_counts(uid, &app.spec.services);
        }
    }

    fn end_disputes(&mut self, scene: &impl Scene, history: &mut History) {
        for (replica, decided_at) in self.disputed.clone() {
            if self.has_two_homes(replica.app) || scene.now() < decided_at + MESSAGE_DELAY_MAX {
                continue;
            }
            let Some((_, app)) = scene.home_of(replica.app) else { continue };
            let held = assignment_of(app, &replica).filter(|held| !held.recalling);
            let is_current = |cluster, id| {
                held.is_some_and(|held| held.id == id && held.cluster == *scene.cluster_name(cluster))
            };
            let agrees = |cluster| {
                scene.lead(cluster).is_some_and(|lead| {
                    mandate_of(lead, &replica)
                        .is_none_or(|it| it.home == app.epoch && is_current(cluster, it.mandate))
                })
            };
            let is_settled = (0..scene.cluster_count()).all(agrees)
                && history
                    .processes(scene, &replica)
                    .all(|(host, it)| is_current(scene.cluster_of(host), it.workload.token.mandate));
            if is_settled {
                // The other home may have used the same numbers.
                history.restart_assignments(&replica, held.map(|held| held.id));
                self.disputed.remove(&replica);
            }
        }
    }

    pub(crate) fn note_lost_disk(&mut self, home: usize) {
        self.homes.values_mut().for_each(|homes| _ = homes.remove(&home));
    }

    pub(crate) fn has_two_homes(&self, app: AppUid) -> bool {
        self.homes.get(&app).is_some_and(|homes| homes.len() > 1)
    }

    pub(crate) fn exemption(&self, replica: &ReplicaId) -> Option<Exemption> {
        Exemption::TwoHomes.when(self.disputed.contains_key(replica))
    }

    /// Returns `true` if a home has started from a backup of the application, and so lacks its past.
    pub(crate) fn is_inherited(&self, app: AppUid) -> bool {
        self.inherited.contains(&app)
    }

    /// Returns `true` once a deletion is complete.
    pub(super) fn is_removed(&self, app: AppUid) -> bool {
        self.removed.contains(&app)
    }
}
