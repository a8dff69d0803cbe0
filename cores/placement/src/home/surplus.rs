//! Scaling down during a rollout. For each remaining replica that the rollout has broken, one replica beyond the new
//! count keeps running as its *cover*. Otherwise scaling down could keep only the broken ones.
//!
//! A change of `each` also leaves surplus replicas. They run until the waves reach their cluster.

use codeco_protocol::ids::ServiceName;
use codeco_protocol::messages::{DrainOutlook, RunPhase};
use codeco_protocol::workload::PartitionPolicy;

use super::{App, Home, HomeMandate, HomeReplica, ServiceSpec};
use crate::rules::Rule;

/// The fitness of a surplus replica as a cover, the best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Cover {
    /// It serves, or has yet to be reported to a home that has just started.
    Serving,
    /// It serves on a node or in a cluster that is being drained. The drain waits unless its leader can move it.
    Leaving,
    /// It has an earlier version and is restarting, as after the loss of its node.
    Recovering,
    /// Its update has yet to serve, so its old copy may still run beside the new one.
    Overlapping,
}

impl App {
    fn is_updated(&self, service: &ServiceSpec, held: &HomeMandate) -> bool {
        self.running_generation(service, held) >= Some(service.spec.generation)
    }

    /// Returns `true` if a rollout has taken a replica out of service, or may do so at any moment.
    fn is_broken_by_rollout(&self, service: &ServiceSpec, held: &HomeMandate) -> bool {
        let is_updated = self.is_updated(service, held);
        match held.phase {
            // A home that has just started has no report, and a copy in a crash loop is ready now and then.
            None if self.has_failed_version(service) => true,
            Some(RunPhase::Ready) if is_updated && held.readiness.relapses() > 0 => {
                self.has_failed_version(service)
            }
            Some(RunPhase::Starting | RunPhase::Failed) => is_updated || held.rolling.is_some(),
            // An update that waits may need the capacity that scaling down frees.
            _ if held.waits_for.is_some() || held.leaving == DrainOutlook::MustLeaveCluster => false,
            Some(RunPhase::Waiting | RunPhase::Leaving) if is_updated => true,
            _ => held.rolling.is_some_and(|pick| pick.stop_first),
        }
    }
}

impl Home {
    fn as_cover(&self, app: &App, service: &ServiceSpec, held: &HomeMandate) -> Option<Cover> {
        if held.recalling {
            return None;
        }
        if let Some(pick) = held.rolling {
            let may_overlap = service.spec.partition == PartitionPolicy::Autonomous
                && held.phase == Some(RunPhase::Starting)
                && held.reported_generation() >= Some(pick.generation)
                && !self.is_leaving(held);
            return may_overlap.then_some(Cover::Overlapping);
        }
        match held.phase {
            // After a rollback, the good copies count as updated.
            None | Some(RunPhase::Ready)
                if app.last_good.contains_key(service.name.as_str()) || !app.is_updated(service, held) =>
            {
                Some(if self.is_leaving(held) { Cover::Leaving } else { Cover::Serving })
            }
            Some(RunPhase::Waiting | RunPhase::Starting | RunPhase::Leaving)
                if held.reported_generation() < Some(service.spec.generation) =>
            {
                Some(Cover::Recovering)
            }
            _ => None,
        }
    }

    /// Returns `true` if a change of `each` has made a replica surplus, and no wave has admitted its cluster yet.
    pub(super) fn awaits_wave_to_leave(
        &self,
        app: &App,
        (name, _): &(ServiceName, u32),
        held: &HomeMandate,
    ) -> bool {
        let Some((service, good)) = app.service(name).zip(app.last_good.get(name.as_str())) else {
            return false;
        };
        // The replicas of sources begin at once, and may need the sources that this copy holds.
        let is_regrouped = good.service().spec.each() != service.spec.each() && !service.is_per_source();
        // A home that has just started has no report.
        let may_serve = held.phase.is_none_or(|phase| phase == RunPhase::Ready);
        is_regrouped
            && may_serve
            && !app.deleting
            && !app.is_updated(service, held)
            && !self.is_leaving(held)
            && app.is_before_wave(service, &held.cluster)
    }

    /// Returns `true` if a replica beyond the service's count must go on running as a cover.
    pub(super) fn covers_broken_replica(
        &self,
        app: &App,
        (name, index): &(ServiceName, u32),
        held: &HomeMandate,
    ) -> bool {
        let Some(service) = app.service(name).filter(|it| it.spec.each().is_none() && !it.spec.is_job())
        else {
            return false;
        };
        if app.deleting || !Rule::SurplusCoversBrokenReplicas.is_enabled() {
            return false;
        }
        let Some(fitness) = self.as_cover(app, service, held) else { return false };
        let count = app.counted(service);
        let remaining = app.entries(name).take_while(|(index, _)| *index < count);
        let is_broken = |(index, entry): &(u32, &HomeReplica)| {
            let held = entry.mandate.as_ref();
            // A rejected replica passes from cluster to cluster, so no assignment shows all that.
            let is_rejected = app.rejection_of(&(name.clone(), *index)).is_some();
            (is_rejected && held.is_none_or(|held| !self.is_serving(held)))
                || held.is_some_and(|held| app.is_broken_by_rollout(service, held))
        };
        let broken = remaining.filter(is_broken).count();
        let surplus = app.mandates_of(name).skip_while(|(key, _)| key.1 < count);
        let covers = surplus.filter_map(|(key, held)| Some((self.as_cover(app, service, held)?, key.1)));
        covers.filter(|other| *other < (fitness, *index)).take(broken).count() < broken
    }
}
