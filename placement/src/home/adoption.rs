//! Adoption: a keeper becomes the home of an application whose home has been silent for too long.
//!
//! The live keepers agree on the adopter without messages, by rendezvous hashing (Thaler and Ravishankar,
//! «Using name-based mappings to increase hit rates», IEEE/ACM Transactions on Networking 1998). If their
//! views differ, two may adopt; the one with the higher epoch stays home. Running copies are not affected:
//! mandates keep their numbers, copies keep their tokens, and leads learn the new home from the new epoch.
//!
//! A home that learns of a higher epoch retires and becomes a keeper. It first recalls the mandates that its
//! successor does not know. It also has its keepers drop their backups, because no member may adopt from a
//! superseded backup.
//!
//! Only applications without fenced services can be adopted. A home that is partitioned but alive keeps
//! giving mandates to the clusters it reaches, so a replica may run twice until the two homes reconnect.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use codeco_protocol::ids::{AppUid, MemberId, ReplicaId};
use codeco_protocol::token::{Epoch, MandateId};
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::wire;
use codeco_protocol::workload::PartitionPolicy;

use super::{App, AppRecords, Home, HomeMandate, HomeNote, HomeOutput, HomeRecord};

/// Number of mandate ids skipped at an adoption: the former home may have used them after its last backup.
const MANDATE_IDS_SKIPPED: u64 = 1_000;
/// Maximum number of dropped backups remembered.
const DROPPED_MAX: usize = 10_000;
/// Time that a deletion waits for acknowledgements before an event reports the wait.
const REPORT_WAIT_AFTER: Micros = Micros::from_secs(10);

/// This member's view of the other members.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PeerOverview {
    /// Members that are alive.
    pub alive: BTreeSet<MemberId>,
    /// For each application, the live members that own it or store a backup, each with its epoch.
    pub holders: BTreeMap<AppUid, Vec<(MemberId, Epoch)>>,
    /// Members that an operator has removed permanently.
    pub forgotten: BTreeSet<MemberId>,
    /// The live hubs. An operator can have a hub take over an application.
    pub hubs: BTreeSet<MemberId>,
    /// Applications owned by live members.
    pub claims: Vec<super::Claim>,
}

/// State for tracking other members and their backups.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct PeerTracker {
    pub(super) others: PeerOverview,
    /// Homes of stored backups that are not alive, each with the time it was first missed.
    silent: BTreeMap<MemberId, BootTime>,
    /// Applications for which a refused adoption has been reported.
    refusals_reported: BTreeSet<AppUid>,
    /// Deletions that wait only for acknowledgements: the start of the wait, and `true` once it was reported.
    waiting_deletions: BTreeMap<AppUid, (BootTime, bool)>,
    /// The backups most recently dropped at their home's request, so that a late `Keep` is ignored.
    dropped: VecDeque<(AppUid, Epoch)>,
}

/// The conditions for adopting an application from its backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct AdoptionPolicy {
    /// Time that the home may be silent before adoption; `None` disables adoption.
    pub after: Option<Micros>,
    /// True if one of the application's services is fenced.
    pub fenced: bool,
}

impl AdoptionPolicy {
    pub(super) fn of(app: &App) -> Self {
        let fenced = app.spec.services.iter().any(|s| s.spec.partition == PartitionPolicy::Fence);
        Self { after: app.spec.context.demands.adopt_after, fenced }
    }
}

/// Returns a member's rendezvous weight for an application (SplitMix64's mixing, Steele et al., OOPSLA 2014).
fn weight(app: AppUid, member: MemberId) -> u64 {
    let mut mixed = 0_u64;
    for part in [app.0, member.0] {
        for half in
            [u64::try_from(part >> 64).unwrap_or(0), u64::try_from(part & u128::from(u64::MAX)).unwrap_or(0)]
        {
            mixed = (mixed ^ half).wrapping_add(0x9e37_79b9_7f4a_7c15);
            mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
            mixed ^= mixed >> 31;
        }
    }
    mixed
}

impl Home {
    /// Updates the view of the other members, and tracks which homes are silent.
    pub(super) fn handle_peers(&mut self, now: BootTime, others: PeerOverview) {
        let homes: BTreeSet<MemberId> = self.backups.values().map(|copy| copy.epoch.owner).collect();
        let silent = &mut self.peers.silent;
        silent.retain(|home, _| homes.contains(home) && !others.alive.contains(home));
        for home in homes.into_iter().filter(|home| !others.alive.contains(home)) {
            silent.entry(home).or_insert(now);
        }
        // Report the refusal again if a home returns and then falls silent again.
        let silent =
            |uid: &AppUid| self.backups.get(uid).is_some_and(|copy| silent.contains_key(&copy.epoch.owner));
        self.peers.refusals_reported.retain(silent);
        self.peers.others = others;
    }

    /// Adopts the applications whose home has been silent long enough, if this member is next in line.
    pub(super) fn adopt_orphans(&mut self, now: BootTime, out: &mut Vec<HomeOutput>) {
        let mut due = Vec::new();
        let mut refused = Vec::new();
        for (uid, copy) in &self.backups {
            let Some(after) = copy.adoption.after else { continue };
            let since = self.peers.silent.get(&copy.epoch.owner);
            if self.apps.contains_key(uid) || since.is_none_or(|since| now.since(*since) < after) {
                continue;
            }
            if copy.adoption.fenced {
                refused.push(*uid);
            } else if self.is_next_home(*uid, copy.epoch) {
                due.push((*uid, copy.epoch, copy.records.clone()));
            }
        }
        for (app, before, records) in due {
            let epoch = Epoch { number: before.number.saturating_add(1), owner: self.config.id };
            self.record(HomeRecord::Adopted { app, epoch, former: before.owner, records }, out);
            self.sync_replica_entries();
            let name = self.apps.get(&app).map(|app| app.spec.context.name.clone());
            out.extend(name.map(|name| HomeOutput::Note(HomeNote::AdoptedApp(app, name, before))));
        }
        for uid in refused {
            if self.peers.refusals_reported.insert(uid)
                && let Some(app) = self.backups.get(&uid).and_then(|copy| copy.app(uid))
            {
                out.push(HomeOutput::Note(HomeNote::NotAdopted(uid, app.spec.context.name)));
            }
        }
    }

    /// Returns `true` if this member ranks first among the live keepers and no member has adopted the
    /// application yet.
    fn is_next_home(&self, app: AppUid, epoch: Epoch) -> bool {
        let keep = self.peers.others.holders.get(&app).map_or(&[][..], Vec::as_slice);
        let own = weight(app, self.config.id);
        keep.iter().all(|(member, known)| {
            *known <= epoch && (*known < epoch || (own, self.config.id) >= (weight(app, *member), *member))
        })
    }

    /// Retires an own application if a backup shows that another home owns it under a higher epoch.
    pub(super) fn retire_if_superseded(
        &mut self,
        app: AppUid,
        epoch: Epoch,
        records: &[u8],
        out: &mut Vec<HomeOutput>,
    ) {
        // Only a keeper can adopt an application, and only a hub can take it over.
        let may = |own: &&App| {
            let adoptable = AdoptionPolicy::of(own);
            let known =
                own.kept_by.contains_key(&epoch.owner) && adoptable.after.is_some() && !adoptable.fenced;
            (known || self.peers.others.hubs.contains(&epoch.owner)) && own.epoch < epoch && !own.retired
        };
        let Some(own) = self.apps.get(&app).filter(may) else { return };
        let Ok(AppRecords(records)) = wire::decode(records) else { return };
        let Some(theirs) = Home::app_of(app, &records, &[]) else { return };
        let name = own.spec.context.name.clone();
        let mut common: Vec<(ReplicaId, MandateId)> = Vec::new();
        for ((service, index), entry) in &theirs.replicas {
            let replica = ReplicaId { app, service: service.clone(), index: *index };
            // Both homes may have given a replica's first mandate, each to a different cluster.
            let own = own.replica(service, *index);
            let is_own = |held: &&HomeMandate| {
                let mut all = own.into_iter().flat_map(|own| own.mandate.iter().chain(&own.lost));
                all.any(|known| (known.id, &known.cluster) == (held.id, &held.cluster))
            };
            let known = entry.mandate.iter().chain(&entry.lost).filter(is_own);
            common.extend(known.map(|held| (replica.clone(), held.id)));
        }
        self.record(HomeRecord::Retired { app, common }, out);
        out.push(HomeOutput::Note(HomeNote::Superseded(app, name, epoch)));
    }

    /// Returns `true` if every keeper under this home's epoch has acknowledged the deletion or retirement. A
    /// keeper that missed it could adopt an application that is deleted or has another home. The former home
    /// is awaited too, because it must notify its own keepers. Members that an operator has removed are not
    /// awaited.
    pub(super) fn is_end_acknowledged(&self, app: &App) -> bool {
        self.unacknowledged_members(app).next().is_none()
    }

    pub(super) fn unacknowledged_members<'a>(&'a self, app: &'a App) -> impl Iterator<Item = MemberId> + 'a {
        let (forgotten, own) = (&self.peers.others.forgotten, self.config.id);
        // A retired home waits until its keepers have dropped their backups; see `handle_backup_message`.
        let least = if app.retired { u64::MAX } else { app.backup.revision };
        let given = app.kept_by.iter().filter(|(_, epoch)| **epoch == app.epoch).map(|(member, _)| *member);
        let missing = move |member: &MemberId| {
            let acked = app.backup.acked.get(member).map(|(revision, _)| *revision);
            *member != own && acked.is_none_or(|revision| revision < least) && !forgotten.contains(member)
        };
        given
            .filter(missing)
            .chain(app.former.filter(|member| !app.taken_over && !forgotten.contains(member)))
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

    pub(super) fn was_dropped(&self, app: AppUid, epoch: Epoch) -> bool {
        self.peers.dropped.iter().any(|(known, dropped)| *known == app && *dropped >= epoch)
    }

    /// Reports, once per deletion, the members whose acknowledgement it waits for.
    pub(super) fn report_waiting_deletions(&mut self, now: BootTime, out: &mut Vec<HomeOutput>) {
        let mut waiting = BTreeMap::new();
        for (uid, app) in self.apps.iter().filter(|(_, app)| app.deleting && !app.retired) {
            let back = app.replicas.values().all(|r| r.mandate.is_none() && r.lost.is_empty());
            let missing: Vec<MemberId> = self.unacknowledged_members(app).collect();
            if !back || missing.is_empty() {
                continue;
            }
            let (since, told) = self.peers.waiting_deletions.get(uid).copied().unwrap_or((now, false));
            let due = now.since(since) >= REPORT_WAIT_AFTER;
            if due && !told {
                let name = app.spec.context.name.clone();
                out.push(HomeOutput::Note(HomeNote::DeletionWaits(*uid, name, missing)));
            }
            waiting.insert(*uid, (since, told || due));
        }
        self.peers.waiting_deletions = waiting;
    }

    pub(super) fn replay_adoption(&mut self, app: AppUid, epoch: Epoch, former: MemberId, records: &[u8]) {
        let Ok(AppRecords(records)) = wire::decode(records) else { return };
        // The records come from another member, so check that they concern only this application.
        if !super::validation::are_valid_for(app, &records) {
            return;
        }
        for record in records {
            self.replay(&record);
        }
        self.backups.remove(&app);
        if let Some(app) = self.apps.get_mut(&app) {
            app.epoch = epoch;
            app.former = Some(former);
            for entry in app.replicas.values_mut() {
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
        app.former = None;
        app.backup.acked.clear();
        app.bidding = None;
        for (replica, mandate) in common {
            if let Some(entry) = app.replicas.get_mut(&(replica.service.clone(), replica.index)) {
                entry.mandate = entry.mandate.take().filter(|held| held.id != *mandate);
                entry.lost.retain(|held| held.id != *mandate);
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
        let mut first = [0; 3];
        for app in 0..3_000_u128 {
            let best = (0..3).max_by_key(|at| weight(AppUid(app << 60), members[*at])).unwrap_or(0);
            first[best] += 1;
        }
        assert!(first.iter().all(|count| (850..1_150).contains(count)), "{first:?}");
    }
}
