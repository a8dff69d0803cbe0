//! Moves of `autonomous` copies out of a drained cluster, without a gap in service.
//!
//! A replica has one current mandate, so the old one is set aside like that of a silent cluster, and its copy
//! runs on. Once the successor serves, `contact.rs` recalls it. If the other cluster gives the replica back,
//! the old mandate becomes the current one again.

use codeco_protocol::ids::ServiceName;
use codeco_protocol::workload::PartitionPolicy;

use super::{App, Home, HomeMandate, HomeReplica};
use crate::rules::Rule;

impl Home {
    /// Returns `true` if a replica gets its mandate in another cluster before the present one is recalled.
    pub(super) fn may_start_successor_first(&self, app: &App, key: &(ServiceName, u32)) -> bool {
        let Some((service, entry)) = app.service(&key.0).zip(app.replicas.get(key)) else { return false };
        let Some(held) = &entry.mandate else { return false };
        let runs_last_good = || {
            let good = app.last_good_for(key, &held.cluster);
            good.is_some_and(|good| held.reported_generation() == Some(good.service().spec.generation))
        };
        self.drained.contains(&held.cluster)
            && service.spec.partition == PartitionPolicy::Autonomous
            && !service.spec.is_job()
            // The predecessor of a failed version may still serve.
&& (self.is_serving(held) || app.has_failed_version(service))
            // A copy of any other version may have been started as `fence`.
&& (app.running_generation(service, held) >= Some(service.spec.generation) || runs_last_good())
            && !held.follows_source()
            && !self.may_need_exclusive_source(service)
            // At most two copies run.
            && entry.lost.is_empty()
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

    /// Returns `true` for a successor whose service has become `fence` during the move. It must not start
    /// beside the old copy, so it is recalled and the move begins anew.
    pub(super) fn is_move_abandoned(&self, app: &App, key: &(ServiceName, u32), held: &HomeMandate) -> bool {
        app.replicas.get(key).is_some_and(|entry| {
            self.is_moving_out(entry)
                && entry.mandate.as_ref().is_some_and(|current| current.id == held.id)
                && app.partition(&key.0) == PartitionPolicy::Fence
        })
    }
}
