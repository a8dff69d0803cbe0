//! The facts about an application's versions and rollouts that its home has and its API view lacks.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::BTreeSet;

use codeco_placement::home::{App, Progress, RolloutWait, ServiceSpec};
use codeco_protocol::api::ReplicaView;
use codeco_protocol::ids::{ClusterName, MemberId, ServiceName};

/// Number of earlier generations among which the one that a rollback has restored is sought.
const RESTORED_AMONG: u64 = 32;

#[derive(Debug, Default)]
pub(in crate::acm) struct Lineage {
    /// True if the newest generation has changed no workload.
    pub(super) keeps_workloads: bool,
    /// The generation that a rollback has restored.
    pub(super) restored: Option<u64>,
    /// The services whose newest version has stalled or failed. Backups have this too.
    pub(super) failed_versions: Vec<ServiceName>,
    /// True if a staged rollout is incomplete, even if every copy is up to date.
    pub(super) has_unfinished_waves: bool,
    /// The services whose replicas may wait for cleaner electricity.
    pub(super) may_wait: Vec<ServiceName>,
    /// The jobs whose runs end with a failure.
    pub(super) jobs: Vec<ServiceName>,
    /// The services and generations of the copies that do not run the newest workload.
    pub(super) outdated: BTreeSet<(ServiceName, u64)>,
    /// A cluster that ignores this home, and the name of the home that it follows, if that is known.
    pub(super) other_home: Option<(ClusterName, Option<String>)>,
    /// The replicas for whose replacement the home finds no place, or none in which it becomes ready.
    pub(super) blocked: BTreeSet<(ServiceName, u32)>,
    /// Those of them whose next copy fits on no node.
    pub(super) unplaceable: BTreeSet<(ServiceName, u32)>,
    /// Those of them that would have to stop first, which `maxUnavailable` forbids.
    pub(super) must_stop_first: BTreeSet<(ServiceName, u32)>,
    /// The replicas with `each` that are being taken from their places outside a rollout, as in a drain.
    pub(super) displaced: BTreeSet<(ServiceName, u32)>,
    /// The autoscaled services without any replica, each with the clusters that may start one.
    pub(super) scaled_to_zero: BTreeSet<(ServiceName, ClusterName)>,
}

impl Lineage {
    /// `repeated` is the earlier generation with the same manifest. The application itself names a restored one only
    /// if copies of that still ran.
    pub(in crate::acm) fn of(
        app: &App,
        changes: &[(ServiceName, Progress)],
        rows: &[ReplicaView],
        repeated: Option<u64>,
        name_of: impl Fn(MemberId) -> String,
    ) -> Self {
        let outdated = |row: &ReplicaView| {
            let service = app.spec.services.iter().find(|service| service.name == row.service)?;
            let generation = row.generation.filter(|generation| match &row.cluster {
                Some(cluster) => !app.is_up_to_date_in(service, cluster, *generation),
                None => !app.is_up_to_date(service, *generation),
            })?;
            Some((row.service.clone(), generation))
        };
        let services = || app.spec.services.iter();
        let changed = || services().filter(|service| service.spec.generation == app.generation);
        let is_restored = |earlier: &u64| changed().all(|service| app.is_up_to_date(service, *earlier));
        let keeps_workloads = changed().next().is_none();
        let mut earlier = (app.generation.saturating_sub(RESTORED_AMONG).max(1)..app.generation).rev();
        let names = |is_wanted: &dyn Fn(&ServiceSpec) -> bool| {
            services().filter(|service| is_wanted(service)).map(|service| service.name.clone()).collect()
        };
        let must_stop_first: BTreeSet<_> =
            app.replicas.keys().filter(|key| app.forbidden_stop(key).is_some()).cloned().collect();
        let mut blocked = must_stop_first.clone();
        let mut unplaceable = BTreeSet::new();
        for (service, progress) in changes {
            let waiting = |reason: RolloutWait| {
                let waits = progress.waits.iter().filter(move |(_, wait)| **wait == reason);
                waits.map(|(index, _)| (service.clone(), *index))
            };
            unplaceable.extend(waiting(RolloutWait::Room));
            blocked.extend(waiting(RolloutWait::Room).chain(waiting(RolloutWait::Data)));
            blocked.extend(app.stalled(service).map(|index| (service.clone(), index)));
        }
        let displaced = app.replicas.iter().filter(|((name, _), replica)| {
            replica.mandate.is_some()
                && replica.is_displaced()
                && services().any(|service| service.name == *name && service.spec.each().is_some())
        });
        let mut scaled_to_zero = BTreeSet::new();
        for ((service, _), replica) in &app.replicas {
            if let Some(mandate) = &replica.mandate
                && app.scaling(service).is_some()
                && rows.iter().all(|row| row.service != *service)
            {
                scaled_to_zero.insert((service.clone(), mandate.cluster.clone()));
            }
        }
        Self {
            keeps_workloads,
            scaled_to_zero,
            restored: if keeps_workloads { None } else { repeated.or_else(|| earlier.find(is_restored)) },
            failed_versions: names(&|service| app.has_stopped_rollout(service)),
            has_unfinished_waves: app.has_unfinished_waves(),
            may_wait: names(&|service| service.spec.start_within().is_some()),
            jobs: names(&|service| service.spec.is_job() && service.spec.ends_run_on_failure()),
            outdated: rows.iter().filter_map(outdated).collect(),
            other_home: app.other_home_followed().map(|(cluster, home)| {
                (cluster.clone(), Some(name_of(home)).filter(|name| *name != home.to_string()))
            }),
            blocked,
            unplaceable,
            must_stop_first,
            displaced: displaced.map(|(key, _)| key.clone()).collect(),
        }
    }

    pub(in crate::acm) fn is_outdated(&self, row: &ReplicaView) -> bool {
        row.generation.is_some_and(|generation| self.outdated.contains(&(row.service.clone(), generation)))
    }
}
