//! Silent clusters: decides when their replicas may run elsewhere, and which of two copies stays after a
//! reconnect.
//!
//! A mandate is *lost* once its cluster has been silent beyond the mandate's silence limit (`lostAfter`), or
//! an operator has declared the cluster lost. To *recall* a mandate is to ask its cluster to end the copy and
//! return it.
//!
//! A reinstated copy keeps its assignment number, which is part of its token. A new number would restart it.

use codeco_protocol::api::OnReconnect;
use codeco_protocol::ids::{AppUid, ClusterName, MemberId, ReplicaId, ServiceName};
use codeco_protocol::messages::{ControlMessage, RunPhase};
use codeco_protocol::token::{MandateId, Term};
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::workload::PartitionPolicy;

use super::data::DataCluster;
use super::{
    App, AppSpec, Home, HomeMandate, HomeNote, HomeOutput, HomeRecord, HomeReplica, Scope, ServiceSpec,
};
use crate::rules::contact::HomeContact;

/// The allowance assumed until a cluster reports its own. An allowance is the time that the cluster's lead
/// needs to end its copies; this one covers node leases far longer than the default.
const ALLOWANCE: Micros = Micros::from_secs(5);
/// Maximum number of lost mandates for one fenced replica.
const LOST_MAX: usize = 8;

impl Home {
    /// Answers a lead's `Watch`, its check that this home is reachable. The answer lists the cluster's
    /// mandates that were declared lost and must end.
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
        contact.on_answer_sent(now, allowance);
        // Written-off mandates are those of deleted applications that did not wait for this cluster.
        let mut lost: Vec<_> = self.written_off.mandates_of(cluster).collect();
        let apps = self.index.clusters.apps_of(cluster).filter(|uid| self.index.with_lost.contains(uid));
        for (uid, app) in apps.filter_map(|uid| self.apps.get_key_value(&uid)) {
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

    /// For clusters with a mandate but no contact in this life, assumes contact just now: the previous life
    /// may have answered them.
    pub(super) fn assume_contact(&mut self, now: BootTime, apps: &[AppUid]) {
        let apps = apps.iter().filter_map(|uid| self.apps.get(uid));
        let mandates = apps.flat_map(|app| app.replicas.values()).filter_map(|r| r.mandate.as_ref());
        for held in mandates.filter(|held| held.silence_limit.is_some()) {
            if !self.contacts.contains_key(&held.cluster) {
                self.contacts.insert(held.cluster.clone(), HomeContact::assumed(now, ALLOWANCE));
            }
        }
    }

    /// Returns the time from which a replica's mandate counts as lost if its cluster stays silent, and `true`
    /// if the service has the `fence` policy.
    pub(super) fn lost_at(
        &self,
        app: &App,
        service: &ServiceName,
        replica: &HomeReplica,
    ) -> Option<(BootTime, bool)> {
        let held = replica.mandate.as_ref().filter(|_| !app.deleting && !app.is_awaiting_keepers())?;
        let (limit, spec) = (held.silence_limit?, &app.service(service)?.spec);
        let contact = self.contacts.get(&held.cluster)?;
        if spec.partition == PartitionPolicy::Fence {
            // A `fence` copy must surely have stopped.
            let grace = held.stop_grace.max(spec.stop_grace);
            let ended_at = contact.ended_at(limit, grace, self.config.contact_margins);
            return (replica.lost.len() < LOST_MAX).then_some((ended_at, true));
        }
        // A copy without a lease may keep running in its lost cluster, so allow only one lost mandate: at
        // most two copies run.
        replica.lost.is_empty().then(|| (contact.silent_at(limit), false))
    }

    /// Marks the mandates of clusters that have been silent too long as lost, so that their replicas may run
    /// elsewhere.
    pub(super) fn declare_lost(&mut self, now: BootTime, apps: &[AppUid], out: &mut Vec<HomeOutput>) {
        let mut candidates = Vec::new();
        for (uid, app) in self.among(apps) {
            for ((service, index), replica) in &app.replicas {
                let lost = self.lost_at(app, service, replica).filter(|(lost_at, _)| now >= *lost_at);
                if let Some(((_, fenced), held)) = lost.zip(replica.mandate.as_ref()) {
                    let replica = ReplicaId { app: *uid, service: service.clone(), index: *index };
                    candidates.push((replica, held.id, held.cluster.clone(), fenced));
                }
            }
        }
        let due = candidates.iter().map(|(.., cluster, _)| cluster.clone()).collect();
        let lost = self.update_brake(now, due, out);
        for (replica, mandate, cluster, fenced) in candidates {
            if !lost.contains(&cluster) {
                continue;
            }
            // A cluster has many parked spares for each copy, and no copy starts for them.
            let is_parked = self.mandate_mut(&replica, mandate).is_some_and(|held| held.is_parked());
            if !is_parked && !self.brake.rate_limit.try_step(now) {
                break;
            }
            self.mark_lost(now, replica, mandate, cluster, fenced, out);
        }
    }

    fn mark_lost(
        &mut self,
        now: BootTime,
        replica: ReplicaId,
        mandate: MandateId,
        cluster: ClusterName,
        fenced: bool,
        out: &mut Vec<HomeOutput>,
    ) {
        // A `fence` mandate is always recalled. An `autonomous` copy may stay after a reconnect, so its
        // mandate is recalled only if that had begun already.
        let was_recalled = self.mandate_mut(&replica, mandate).is_some_and(|held| held.recalling);
        let has_volumes = self.app(replica.app).is_some_and(|app| app.may_have_volumes(&replica, mandate));
        self.record(HomeRecord::Lost { replica: replica.clone(), mandate, recalled: fenced }, out);
        if was_recalled && !fenced {
            self.record(HomeRecord::Recalling { replica: replica.clone(), mandate }, out);
        }
        if let Some(entry) = self.replica_mut(&replica) {
            entry.next_try = now;
            entry.reported_waiting = None;
            if has_volumes || entry.data != DataCluster::Nowhere {
                entry.data = DataCluster::Left(cluster.clone());
            }
            entry.waiting =
                Some(super::Unplaced::other(format!("cluster {cluster} has been unreachable for too long")));
        }
        out.push(HomeOutput::Note(HomeNote::ClusterLost(replica, cluster, fenced)));
    }

    /// Lifts the silence limit of the mandates whose service changes to `fence` in `next`, the coming
    /// specification. Their copies were started without a lease and do not stop on silence. The limit returns
    /// once their clusters run the new specification.
    pub(super) fn suspend_lost_after(&mut self, uid: AppUid, next: &AppSpec, out: &mut Vec<HomeOutput>) {
        let Some(app) = self.apps.get(&uid) else { return };
        let mut records = Vec::new();
        for ((service, index), entry) in &app.replicas {
            let fenced = next
                .services
                .iter()
                .any(|s| s.name == *service && s.spec.partition == PartitionPolicy::Fence);
            let becomes_fenced = fenced && app.partition(service) == PartitionPolicy::Autonomous;
            for held in entry
                .mandate
                .iter()
                .chain(&entry.lost)
                .filter(|held| becomes_fenced && held.silence_limit.is_some())
            {
                let replica = ReplicaId { app: uid, service: service.clone(), index: *index };
                records.push(HomeRecord::Bounded {
                    replica,
                    mandate: held.id,
                    limit: None,
                    grace: held.stop_grace,
                });
            }
        }
        records.into_iter().for_each(|record| self.record(record, out));
    }

    /// Journals a cluster as *founded*, that is, as having a lead. That happens when its lead is reachable
    /// for the first time, or for the first time since the cluster was declared lost.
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

    /// Returns `true` if the cluster has had a lead and no operator has declared it lost since.
    #[must_use]
    pub fn is_founded(&self, cluster: &ClusterName) -> bool {
        self.founded.contains(cluster)
    }

    /// Returns the clusters that are founded.
    pub fn founded(&self) -> impl Iterator<Item = &ClusterName> {
        self.founded.iter()
    }

    /// Operator command: declares `cluster` lost, so any copies still running there are disregarded. All its
    /// mandates may be reassigned. Returns their number.
    pub fn cluster_lost(&mut self, now: BootTime, cluster: &ClusterName, out: &mut Vec<HomeOutput>) -> usize {
        let replicas = self.apps.values().flat_map(|app| app.replicas.values());
        let mut mandates = replicas.flat_map(|replica| replica.mandate.iter().chain(&replica.lost));
        if self.is_founded(cluster)
            || self.clusters.contains_key(cluster)
            || mandates.any(|held| held.cluster == *cluster)
        {
            self.record(HomeRecord::Founded { cluster: cluster.clone(), founded: false }, out);
        }
        let (mut current, mut unleased) = (Vec::new(), Vec::new());
        for (uid, app) in &self.apps {
            for ((service, index), replica) in &app.replicas {
                let fenced = app.partition(service) == PartitionPolicy::Fence;
                if let Some(held) = replica.mandate.as_ref().filter(|held| held.cluster == *cluster) {
                    let id = ReplicaId { app: *uid, service: service.clone(), index: *index };
                    current.push((id, held.id, fenced));
                }
                // These were lost while the service was `autonomous`, and block its `fence` copies until they
                // are recalled.
                for held in
                    replica.lost.iter().filter(|held| fenced && !held.recalling && held.cluster == *cluster)
                {
                    let replica = ReplicaId { app: *uid, service: service.clone(), index: *index };
                    unleased.push(HomeRecord::Recalling { replica, mandate: held.id });
                }
            }
        }
        let count = current.len() + unleased.len();
        unleased.into_iter().for_each(|record| self.record(record, out));
        for (replica, mandate, fenced) in current {
            self.mark_lost(now, replica, mandate, cluster.clone(), fenced, out);
        }
        self.run_full_pass(now, out);
        count
    }

    /// Returns the lost cluster that may still run a replica as `autonomous`, if the service has since changed to
    /// `fence`. A recall is no proof that the copy has ended, unless an operator has declared its cluster lost.
    pub(super) fn may_run_unleased<'a>(&self, app: &'a App, replica: &ReplicaId) -> Option<&'a ClusterName> {
        let has_ended =
            |held: &HomeMandate| held.recalling && self.written_off.clusters.contains(&held.cluster);
        let entry = app.replica(&replica.service, replica.index)?;
        let lost = entry.lost.iter().find(|held| held.may_run_on && !has_ended(held))?;
        (app.partition(&replica.service) == PartitionPolicy::Fence).then_some(&lost.cluster)
    }

    /// Resolves replicas that have two copies after a lost cluster has returned: one copy stays, and the
    /// other drains once the first is serving.
    pub(super) fn reconcile(&mut self, now: BootTime, scope: Scope, out: &mut Vec<HomeOutput>) {
        let mut decided = Vec::new();
        for (uid, app) in self.apps.range(scope) {
            for (key @ (service, index), replica) in app.replicas.iter().filter(|(_, it)| !it.lost.is_empty())
            {
                // A surplus replica may run on for as long as a rollout is stopped.
                let runs_on = |held: &HomeMandate| !self.is_unwanted(app, key, replica, held);
                let is_kept = app.wants(service, *index) || replica.mandate.as_ref().is_some_and(runs_on);
                let Some(wanted) = app.service(service).filter(|_| is_kept) else { continue };
                if let Some((keep, drop)) = self.choose_survivor(now, replica, wanted) {
                    let id = ReplicaId { app: *uid, service: service.clone(), index: *index };
                    decided.push((id, keep, drop));
                }
            }
        }
        for (replica, (keep, kept), (drop, dropped)) in decided {
            // `keep == drop` means that there is only one copy: its mandate becomes current again and nothing
            // stops.
            if keep != drop && !self.brake.rate_limit.try_step(now) {
                break;
            }
            self.record(HomeRecord::Reconciled { replica: replica.clone(), keep }, out);
            if keep != drop {
                let app = self.app(replica.app);
                out.extend(app.and_then(|app| app.discarded_data(&replica, &dropped, Some(&kept))));
                out.push(HomeOutput::Note(HomeNote::Reconciled(replica, kept, dropped)));
            }
        }
    }

    /// Returns the copy that stays and the copy that goes, or `None` until the one that stays is serving. If
    /// the lost copy was never replaced, it is returned as both.
    #[allow(clippy::type_complexity)]
    fn choose_survivor(
        &self,
        now: BootTime,
        replica: &HomeReplica,
        service: &ServiceSpec,
    ) -> Option<((MandateId, ClusterName), (MandateId, ClusterName))> {
        let original = replica.lost.iter().find(|held| !held.recalling)?;
        // The original's state is unknown until its cluster reports again.
        let (_, _, token) = original.accepted.as_ref()?;
        let id_and_cluster = |held: &HomeMandate| (held.id, held.cluster.clone());
        let Some(replacement) = replica.mandate.as_ref() else {
            return Some((id_and_cluster(original), id_and_cluster(original)));
        };
        if replacement.recalling {
            return None;
        }
        // The replacement's cluster may be silent by now. Its last report is no reason to stop the original.
        let contact = self.contacts.get(&replacement.cluster).zip(replacement.silence_limit);
        let is_replacement_silent = contact.is_some_and(|(contact, limit)| now >= contact.silent_at(limit));
        // Only the current mandate gets new versions, so an original with a bad one would never serve.
        let is_outdated = original.reported_generation() < replacement.reported_generation();
        let has_failed = |held: &HomeMandate| held.phase == Some(RunPhase::Failed);
        // The replacement may have the last good version, and the original the one that has failed.
        let is_not_newest = |held: &HomeMandate| held.reported_generation() < Some(service.spec.generation);
        let has_bad_version = original.is_stuck(&service.spec)
            && self.is_serving(replacement)
            && (original.reported_generation() > replacement.reported_generation()
                || is_not_newest(original));
        let is_original_spent =
            has_failed(original) || has_bad_version || (is_outdated && !self.is_serving(original));
        // No `fence` copy may start while there are two, so a broken one cannot wait to be replaced.
        let blocks_repair = |held: &HomeMandate| {
            service.spec.partition == PartitionPolicy::Fence && held.is_stuck(&service.spec)
        };
        // A successor in a drain may just be slow to start, and another try would be no faster.
        let is_replacement_broken = if self.drained.contains(&original.cluster) {
            has_failed(replacement)
        } else {
            replacement.is_broken(&service.spec)
        };
        let original_stays = match service.on_reconnect {
            _ if is_replacement_silent => true,
            _ if blocks_repair(original) => false,
            // Waiting for a broken replacement would keep both, and its update could not go to the original's cluster.
            _ if is_replacement_broken && self.is_serving(original) => true,
            _ if is_original_spent => false,
            _ if self.drained.contains(&original.cluster) => false,
            _ if original.is_parked() != replacement.is_parked() => replacement.is_parked(),
            OnReconnect::KeepOriginal => true,
            OnReconnect::KeepNewest => false,
            // An original that was placed again during the partition (its token changed) has lost its head
            // start.
            OnReconnect::LongestRunning => {
                original.token_before_loss.as_deref().is_none_or(|before| before == token)
            }
            OnReconnect::BestScore => {
                let share = |held: &HomeMandate| {
                    self.clusters.get(&held.cluster).map(super::ClusterFacts::free_share)
                };
                share(original) >= share(replacement)
            }
        };
        let (winner, loser) = if original_stays { (original, replacement) } else { (replacement, original) };
        // Neither will serve, and the newer version may fit only in the cluster that the loser occupies.
        let both_await_update =
            [winner, loser].into_iter().all(|held| held.is_broken(&service.spec) && is_not_newest(held));
        let is_decided = self.is_serving(winner)
            || (has_failed(winner) && has_failed(loser))
            || blocks_repair(loser)
            || both_await_update;
        is_decided.then(|| (id_and_cluster(winner), id_and_cluster(loser)))
    }
}

impl App {
    pub(super) fn partition(&self, service: &ServiceName) -> PartitionPolicy {
        let found = self.service(service);
        // A removed service is only ever recalled, so the stricter policy is a safe default.
        found.map_or(PartitionPolicy::Fence, |s| s.spec.partition)
    }
}
