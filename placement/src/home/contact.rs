//! Clusters that are not heard: what may run elsewhere, and which of two copies stays afterwards.

use codeco_protocol::ids::{AppUid, ClusterName, MemberId, ReplicaId, ServiceName};
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::token::{MandateId, Term};
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::workload::PartitionPolicy;

use super::{
    App, AppSpec, Home, HomeMandate, HomeNote, HomeOutput, HomeRecord, HomeReplica, OnReconnect, Scope,
};
use crate::contact::HomeContact;

/// What a cluster that has said nothing yet may need: nodes' leases far longer than the default.
const ALLOWANCE: Micros = Micros::from_secs(5);
/// Most clusters that may have an older mandate for one replica that must not run twice.
const LOST_MAX: usize = 8;

impl Home {
    /// A lead asks whether this home is there.
    pub(super) fn handle_watch(
        &mut self,
        now: BootTime,
        from: MemberId,
        cluster: &ClusterName,
        (nonce, term, allowance): (u64, Term, Micros),
        out: &mut Vec<HomeOutput>,
    ) {
        let contact =
            self.contacts.entry(cluster.clone()).or_insert_with(|| HomeContact::assumed(now, ALLOWANCE));
        contact.answered(now, allowance);
        let mut lost: Vec<_> = self.written_off.of(cluster).collect();
        for (uid, app) in &self.apps {
            for ((service, index), replica) in &app.replicas {
                let recalled = replica.lost.iter().filter(|held| held.recalling && held.cluster == *cluster);
                lost.extend(
                    recalled.map(|held| {
                        (ReplicaId { app: *uid, service: service.clone(), index: *index }, held.id)
                    }),
                );
            }
        }
        out.push(HomeOutput::Send { to: from, message: ControlMessage::Watched { nonce, term, lost } });
    }

    /// A cluster with a mandate that has said nothing to this life of the home may have been answered just now.
    pub(super) fn assume_contact(&mut self, now: BootTime) {
        let held =
            self.apps.values().flat_map(|app| app.replicas.values()).filter_map(|r| r.mandate.as_ref());
        for held in held.filter(|held| held.limit.is_some()) {
            if !self.contacts.contains_key(&held.cluster) {
                self.contacts.insert(held.cluster.clone(), HomeContact::assumed(now, ALLOWANCE));
            }
        }
    }

    /// Mandates of clusters that have been silent for too long: the replica may go elsewhere.
    pub(super) fn declare_lost(&mut self, now: BootTime, out: &mut Vec<HomeOutput>) {
        let mut records = Vec::new();
        for (uid, app) in self.apps.iter().filter(|(_, app)| !app.deleting && !app.is_in_doubt()) {
            for ((service, index), replica) in &app.replicas {
                let Some(held) = &replica.mandate else { continue };
                let Some(limit) = held.limit else { continue };
                let Some(spec) = app.spec.services.iter().find(|s| s.name == *service).map(|s| &s.spec)
                else {
                    continue;
                };
                let contact = self.contacts.get(&held.cluster).copied();
                let Some(contact) = contact else { continue };
                let fenced = spec.partition == PartitionPolicy::Fence;
                let at = if fenced {
                    contact.ended_at(limit, held.grace.max(spec.stop_grace), self.config.patience)
                } else {
                    contact.silent_at(limit)
                };
                // A copy that needs no lease may run on there: there are never more than two.
                let room = if fenced { replica.lost.len() < LOST_MAX } else { replica.lost.is_empty() };
                if now >= at && room {
                    let replica = ReplicaId { app: *uid, service: service.clone(), index: *index };
                    records.push((replica, held.id, held.cluster.clone(), fenced));
                }
            }
        }
        let due = records.iter().map(|(.., cluster, _)| cluster.clone()).collect();
        let lost = self.look_at_brake(now, due, out);
        for (replica, mandate, cluster, fenced) in records {
            if !lost.contains(&cluster) {
                continue;
            }
            if !self.brake.pace.step(now) {
                break;
            }
            self.lose(now, replica, mandate, cluster, fenced, out);
        }
    }

    fn lose(
        &mut self,
        now: BootTime,
        replica: ReplicaId,
        mandate: MandateId,
        cluster: ClusterName,
        fenced: bool,
        out: &mut Vec<HomeOutput>,
    ) {
        // What was wanted back still is.
        let recalled = fenced || self.mandate_mut(&replica, mandate).is_some_and(|held| held.recalling);
        self.record(HomeRecord::Lost { replica: replica.clone(), mandate, recalled }, out);
        if let Some(entry) = self.replica_mut(&replica) {
            entry.next_try = now;
            entry.told_waiting = None;
            entry.waiting = Some(format!("cluster {cluster} has been silent for too long"));
        }
        out.push(HomeOutput::Note(HomeNote::ClusterLost(replica, cluster, fenced)));
    }

    /// Called before `next` becomes the specification. Silence does not end a copy that was started without a lease, so a
    /// service that becomes `fence` has no `lostAfter` until its cluster runs it as such.
    pub(super) fn unbound_the_unleased(&mut self, uid: AppUid, next: &AppSpec, out: &mut Vec<HomeOutput>) {
        let Some(app) = self.apps.get(&uid) else { return };
        let mut records = Vec::new();
        for ((service, index), entry) in &app.replicas {
            let fenced = next
                .services
                .iter()
                .any(|s| s.name == *service && s.spec.partition == PartitionPolicy::Fence);
            let turns = fenced && app.partition(service) == PartitionPolicy::Autonomous;
            for held in entry.mandate.iter().chain(&entry.lost).filter(|held| turns && held.limit.is_some()) {
                let replica = ReplicaId { app: uid, service: service.clone(), index: *index };
                records.push(HomeRecord::Bounded {
                    replica,
                    mandate: held.id,
                    limit: None,
                    grace: held.grace,
                });
            }
        }
        records.into_iter().for_each(|record| self.record(record, out));
    }

    /// Writes down clusters whose lead is heard for the first time, or again after they were declared lost.
    pub(super) fn note_founded(&mut self, out: &mut Vec<HomeOutput>) {
        let is_new = |name| {
            self.written_off.clusters.contains(name)
                || (self.config.remembers_clusters && !self.founded.contains(name))
        };
        let new = self.clusters.values().filter(|facts| facts.reachable && is_new(&facts.name));
        for cluster in new.map(|facts| facts.name.clone()).collect::<Vec<_>>() {
            self.record(HomeRecord::Founded { cluster, founded: true }, out);
        }
    }

    /// A cluster has had a lead, and no operator has declared it lost since.
    #[must_use]
    pub fn is_founded(&self, cluster: &ClusterName) -> bool {
        self.founded.contains(cluster)
    }

    /// An operator's word: nothing runs in `cluster` any more, or what runs there does not count. Every mandate it has may
    /// be given to others. Returns how many there were.
    pub fn cluster_lost(&mut self, now: BootTime, cluster: &ClusterName, out: &mut Vec<HomeOutput>) -> usize {
        let replicas = self.apps.values().flat_map(|app| app.replicas.values());
        let mut held = replicas.flat_map(|replica| replica.mandate.iter().chain(&replica.lost));
        if self.is_founded(cluster)
            || self.clusters.contains_key(cluster)
            || held.any(|held| held.cluster == *cluster)
        {
            self.record(HomeRecord::Founded { cluster: cluster.clone(), founded: false }, out);
        }
        let (mut found, mut unleased) = (Vec::new(), Vec::new());
        for (uid, app) in &self.apps {
            for ((service, index), replica) in &app.replicas {
                let fenced = app.partition(service) == PartitionPolicy::Fence;
                if let Some(held) = replica.mandate.as_ref().filter(|held| held.cluster == *cluster) {
                    let id = ReplicaId { app: *uid, service: service.clone(), index: *index };
                    found.push((id, held.id, fenced));
                }
                for held in
                    replica.lost.iter().filter(|held| fenced && !held.recalling && held.cluster == *cluster)
                {
                    let replica = ReplicaId { app: *uid, service: service.clone(), index: *index };
                    unleased.push(HomeRecord::Recalling { replica, mandate: held.id });
                }
            }
        }
        let count = found.len() + unleased.len();
        unleased.into_iter().for_each(|record| self.record(record, out));
        for (replica, mandate, fenced) in found {
            self.lose(now, replica, mandate, cluster.clone(), fenced, out);
        }
        self.work(now, out);
        count
    }

    /// Replicas of which a cluster that was lost has a copy again: one of both stays, and the other drains once that one
    /// is there.
    pub(super) fn reconcile(&mut self, now: BootTime, scope: Scope, out: &mut Vec<HomeOutput>) {
        let mut decided = Vec::new();
        for (uid, app) in self.apps.range(scope) {
            for ((service, index), replica) in &app.replicas {
                let rule = app.spec.services.iter().find(|s| s.name == *service).map(|s| s.on_reconnect);
                let Some(rule) = rule.filter(|_| app.wants(service, *index)) else { continue };
                let id = ReplicaId { app: *uid, service: service.clone(), index: *index };
                if let Some((keep, drop)) = self.judge(now, replica, rule) {
                    decided.push((id, keep, drop));
                }
            }
        }
        for (replica, (keep, kept), (drop, dropped)) in decided {
            if keep != drop && !self.brake.pace.step(now) {
                break;
            }
            self.record(HomeRecord::Reconciled { replica: replica.clone(), keep }, out);
            if keep != drop {
                out.push(HomeOutput::Note(HomeNote::Reconciled(replica, kept, dropped)));
            }
        }
    }

    /// Which of two copies stays and which goes, once that can be said: the one that stays is there.
    #[allow(clippy::type_complexity)]
    fn judge(
        &self,
        now: BootTime,
        replica: &HomeReplica,
        rule: OnReconnect,
    ) -> Option<((MandateId, ClusterName), (MandateId, ClusterName))> {
        let original = replica.lost.iter().find(|held| !held.recalling)?;
        // Until it is heard again nothing is known of the original.
        let (_, _, token) = original.accepted.as_ref()?;
        let name = |held: &HomeMandate| (held.id, held.cluster.clone());
        let Some(present) = replica.mandate.as_ref() else { return Some((name(original), name(original))) };
        if present.recalling {
            return None;
        }
        // The present one may be the silent one by now. What it last said of itself is no reason to stop the other.
        let contact = self.contacts.get(&present.cluster).zip(present.limit);
        let is_gone = contact.is_some_and(|(contact, limit)| now >= contact.silent_at(limit));
        let original_stays = match rule {
            _ if is_gone => true,
            OnReconnect::KeepOriginal => true,
            OnReconnect::KeepNewest => false,
            // A copy placed anew while it was cut off has run for less long than the one it was.
            OnReconnect::LongestRunning => original.before.is_none_or(|before| before == *token),
            OnReconnect::BestScore => {
                let share = |held: &HomeMandate| {
                    self.clusters.get(&held.cluster).map(super::ClusterFacts::free_share)
                };
                share(original) >= share(present)
            }
        };
        let (winner, loser) = if original_stays { (original, present) } else { (present, original) };
        self.serves(winner).then(|| (name(winner), name(loser)))
    }
}

impl App {
    /// The lost cluster that may run a replica as `autonomous`, if its service has become `fence` since.
    pub(super) fn may_run_unleased(&self, service: &ServiceName, index: u32) -> Option<&ClusterName> {
        let lost = self.replica(service, index)?.lost.iter().find(|held| !held.recalling)?;
        (self.partition(service) == PartitionPolicy::Fence).then_some(&lost.cluster)
    }

    pub(super) fn partition(&self, service: &ServiceName) -> PartitionPolicy {
        let found = self.service(service);
        // What is not wanted any more is only ever taken back.
        found.map_or(PartitionPolicy::Fence, |s| s.spec.partition)
    }
}
