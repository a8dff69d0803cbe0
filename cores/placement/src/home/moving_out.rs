//! Moves of replicas to another cluster, and the drains of clusters. `rollout.rs` decides when a replica may move.
//!
//! An `autonomous` copy leaves a drained cluster without a gap in service. A replica has one current mandate, so the
//! old one is set aside like that of a silent cluster, and its copy runs on. Once the successor serves, `contact.rs`
//! recalls it. If the other cluster gives the replica back, the old mandate becomes the current one again.

use codeco_protocol::ids::{ClusterName, ServiceName};
use codeco_protocol::messages::{DrainOutlook, RunPhase};
use codeco_protocol::units::BootTime;
use codeco_protocol::workload::PartitionPolicy;

use super::shifting::Shift;
use super::{App, Home, HomeMandate, HomeOutput, HomeRecord, HomeReplica, ServiceSpec};
use crate::rules::Rule;

impl Home {
    /// Returns `true` if a copy must leave its node or its cluster.
    pub(super) fn is_leaving(&self, held: &HomeMandate) -> bool {
        held.leaving != DrainOutlook::NotDraining || self.must_migrate(held)
    }

    /// Returns `true` if a picked copy can only go to another cluster.
    pub(super) fn must_migrate(&self, held: &HomeMandate) -> bool {
        self.must_leave_cluster(held) || held.shift == Shift::Leaves
    }

    /// Returns `true` if a drain leaves a copy no place in its cluster.
    pub(super) fn must_leave_cluster(&self, held: &HomeMandate) -> bool {
        held.leaving == DrainOutlook::MustLeaveCluster || self.drained.contains(&held.cluster)
    }

    /// Returns `true` if a copy serves, but must leave its node or cluster for a drain or a preemption.
    pub(super) fn serves_until_moved(&self, held: &HomeMandate) -> bool {
        // A copy whose update fits nowhere is reported as leaving too.
        let is_updating = held.rolling.is_some_and(|pick| Some(pick.generation) > held.reported_generation());
        let must_leave = held.leaving != DrainOutlook::NotDraining || self.must_leave_cluster(held);
        must_leave && !is_updating && self.is_serving(held)
    }

    /// Returns `true` if a replica gets its mandate in another cluster before the present one is recalled.
    pub(super) fn may_start_successor_first(&self, app: &App, key: &(ServiceName, u32)) -> bool {
        // At most two copies run.
        self.can_overlap_move(app, key) && app.replicas.get(key).is_some_and(|entry| entry.lost.is_empty())
    }

    /// Returns `true` if a replica can move without a gap as soon as an earlier copy has stopped.
    fn awaits_earlier_copy(&self, app: &App, key: &(ServiceName, u32)) -> bool {
        let is_stopping = |held: &HomeMandate| held.recalling && self.is_reachable(&held.cluster);
        app.replicas.get(key).is_some_and(|it| !it.lost.is_empty() && it.lost.iter().all(is_stopping))
            && self.can_overlap_move(app, key)
    }

    /// Returns `true` if a serving copy in a drained cluster can move without a gap as soon as its leader confirms
    /// that it starts no withdrawn version, which may be `fence`.
    pub(super) fn awaits_confirmation(&self, app: &App, service: &ServiceSpec, held: &HomeMandate) -> bool {
        self.drained.contains(&held.cluster)
            && service.spec.partition == PartitionPolicy::Autonomous
            && self.is_serving(held)
            && app.unconfirmed_rollback(service, held).is_some()
    }

    /// Returns `true` if the copy in a drained cluster may run beside its successor.
    fn can_overlap_move(&self, app: &App, key: &(ServiceName, u32)) -> bool {
        let Some((service, entry)) = app.service(&key.0).zip(app.replicas.get(key)) else { return false };
        let Some(held) = &entry.mandate else { return false };
        let runs_last_good = || {
            let good = app.last_good_for(key, &held.cluster);
            good.is_some_and(|good| held.reported_generation() == Some(good.service().spec.generation))
        };
        self.drained.contains(&held.cluster)
            && service.spec.partition == PartitionPolicy::Autonomous
            && !service.spec.is_job()
            // Until a new version has proved itself, the copy that it replaces may still serve.
            && (self.is_serving(held) || app.last_good.contains_key(key.0.as_str()))
            // A copy of any other version may have been started as `fence`.
            && (app.running_generation(service, held) >= Some(service.spec.generation) || runs_last_good())
            && !held.follows_source()
            && !self.may_need_exclusive_source(service)
            && Rule::SuccessorPrecedesRecall.is_enabled()
    }

    /// Returns `true` for a mandate in a drained cluster that can be reached.
    fn is_left_behind(&self, held: &HomeMandate) -> bool {
        self.drained.contains(&held.cluster) && self.is_reachable(&held.cluster)
    }

    /// Returns `true` while a replica's copy in a drained cluster waits for its successor.
    pub(super) fn is_moving_out(&self, entry: &HomeReplica) -> bool {
        entry.lost.iter().any(|held| !held.recalling && self.is_left_behind(held))
    }

    /// Returns `true` for a picked replica that must move to another cluster, or one that follows its source. Bids are
    /// requested before its mandate is recalled.
    pub(super) fn wants_to_migrate(&self, app: &App, key: &(ServiceName, u32)) -> bool {
        app.replicas.get(key).and_then(|r| r.mandate.as_ref()).is_some_and(|held| {
            let lets_run_end = app.service(&key.0).is_some_and(|service| service.lets_run_end(held));
            if held.follows_source() {
                return !lets_run_end;
            }
            // Stopping a broken copy costs nothing, and only its successor can free the budget.
            let is_broken = app.service(&key.0).is_some_and(|service| held.is_broken(&service.spec));
            held.rolling.is_some_and(|pick| {
                pick.stop_first
                    || is_broken
                    || self.may_start_successor_first(app, key)
                    || self.tied_cluster(app, key) == Some(&held.cluster)
            }) && !held.recalling
                && !lets_run_end
                && !self.awaits_earlier_copy(app, key)
                && !app.service(&key.0).is_some_and(|service| self.awaits_confirmation(app, service, held))
                && (self.must_migrate(held) || self.is_misplaced(app, key, held))
        })
    }

    /// Returns the newest generation, if a replica leaves its cluster in the course of its update.
    pub(super) fn update_that_moves(&self, app: &App, key: &(ServiceName, u32)) -> Option<u64> {
        let service = app.service(&key.0)?;
        let held = app.replicas.get(key)?.mandate.as_ref()?;
        let newest = service.spec.generation;
        let is_updating =
            held.rolling?.generation == newest && app.running_generation(service, held) < Some(newest);
        is_updating.then_some(newest)
    }

    /// Starts or ends a cluster's drain, which keeps new replicas out and moves existing ones away. Returns
    /// `false` if nothing changed.
    pub fn drain_cluster(
        &mut self,
        now: BootTime,
        cluster: &ClusterName,
        drained: bool,
        out: &mut Vec<HomeOutput>,
    ) -> bool {
        if self.drained.contains(cluster) == drained {
            return false;
        }
        self.record(HomeRecord::ClusterDrained { cluster: cluster.clone(), drained }, out);
        self.run_full_pass(now, out);
        true
    }

    /// Returns the clusters that are being drained.
    pub fn drained(&self) -> impl Iterator<Item = &ClusterName> {
        self.drained.iter()
    }
}

impl HomeReplica {
    /// Returns `true` from the end of the assignment that an update has picked until its next copy starts.
    /// No pick holds the replica's slot in that time.
    pub(super) fn is_between_clusters_for_update(&self, service: &ServiceSpec) -> bool {
        let has_yet_to_start = |held: &HomeMandate| {
            held.rolling.is_none()
                && !held.readiness.has_served()
                && matches!(held.phase, None | Some(RunPhase::Waiting))
        };
        [self.moves_for_update, self.declined_update].contains(&Some(service.spec.generation))
            && !service.spec.is_job()
            && !self.is_idle_spare()
            && self.mandate.as_ref().is_none_or(has_yet_to_start)
    }
}
