//! The services that have replicas in this cluster, and the loop that keeps their Kubernetes objects up to
//! date. The cluster's lead runs it, because only it knows all copies, including those moving between nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use codeco_placement::lead::Lead;
use codeco_protocol::ids::{AppName, Namespace, ServiceName};
use codeco_protocol::messages::RunPhase;
use codeco_protocol::workload::WorkloadSpec;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, ListParams};
use tokio::sync::watch;

use super::drift::CHECK_INTERVAL;
use super::pods::{APP, MANAGED_BY, MANAGER, SERVICE};
use super::reports::{Reporter, Unsynced, Warnings};
use super::routing::{Presence, Router};
use super::{Shared, budgets, names, revisions};
use crate::kubernetes::call::{CallError, call};

/// Interval between the rounds of a cluster without services, and the longest wait after a round.
const RESYNC_INTERVAL: Duration = Duration::from_secs(300);
/// Retry delay after a failure.
const RETRY: Duration = Duration::from_secs(2);
/// Pause after a round, in which the changes of a burst collect.
const PAUSE: Duration = Duration::from_millis(250);

/// A service with replicas in this cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct DesiredService {
    /// The specifications of its mandates, by generation. Each has the newest in-place update of its generation.
    pub(super) specs: BTreeMap<u64, WorkloadSpec>,
    pub(super) state: ServiceState,
}

/// The figures of a service whose change calls for a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct ServiceState {
    /// The earliest epoch of its mandates. Epochs start at the time at which an application was created.
    pub(super) created: u64,
    /// Number of ready pods that evictions must leave in this cluster.
    pub(super) min_available: u32,
    /// Number of copies that have an earlier generation than the newest specification.
    pub(super) outdated: usize,
    /// Number of ready copies. It changes when pods return, as after their namespace was deleted, so their
    /// objects return too without a watch.
    pub(super) ready: usize,
    pub(super) presence: Presence,
    /// Bit N is set if the replica with the index N is to run in this cluster.
    pub(super) indexes: u64,
}

impl ServiceState {
    pub(super) fn has_replica(&self, index: u32) -> bool {
        self.indexes.checked_shr(index).is_some_and(|bits| bits & 1 == 1)
    }
}

impl DesiredService {
    pub(super) fn newest(&self) -> Option<&WorkloadSpec> {
        self.specs.values().next_back()
    }
}

/// All services with replicas in this cluster.
pub(super) type DesiredServices = BTreeMap<(Namespace, AppName, ServiceName), DesiredService>;

/// The state in which a round leaves the objects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Progress {
    /// Nothing is left to do.
    Settled,
    /// Something waits for a change of which the lead is not told, such as the end of a pod.
    Waiting,
}

/// The mandates of one service, summed up without copying a specification.
#[derive(Default)]
struct Tally<'a> {
    specs: BTreeMap<u64, &'a WorkloadSpec>,
    copies: Vec<u64>,
    created: Option<u64>,
    replicas: u32,
    ready: usize,
    presence: Presence,
    indexes: u64,
}

impl Tally<'_> {
    fn state(&self) -> ServiceState {
        let evictable = self.specs.values().map(|spec| spec.evictable()).min().unwrap_or(0);
        let newest = self.specs.keys().next_back();
        ServiceState {
            created: self.created.unwrap_or(0),
            min_available: self.replicas.saturating_sub(evictable),
            outdated: self.copies.iter().filter(|generation| Some(*generation) != newest).count(),
            ready: self.ready,
            presence: self.presence,
            indexes: self.indexes,
        }
    }
}

/// Makes `current` the services of `lead`. Returns `true` if that is a change.
pub(super) fn update(current: &mut Option<DesiredServices>, lead: Option<&Lead>) -> bool {
    let Some(lead) = lead else { return current.take().is_some() };
    let mut tallies: BTreeMap<_, Tally<'_>> = BTreeMap::new();
    for (replica, m) in lead.mandates() {
        let tally = tallies.entry((&m.context.namespace, &m.context.name, &replica.service)).or_default();
        let spec = tally.specs.entry(m.spec.generation).or_insert(&m.spec);
        if spec.in_place_version() <= m.spec.in_place_version() {
            *spec = &m.spec;
        }
        tally.copies.extend(m.generations_of_copies());
        tally.created = Some(tally.created.map_or(m.epoch.number, |known| known.min(m.epoch.number)));
        let presence = match m.placed.run {
            _ if m.is_parked() => Presence::Absent,
            _ if m.recalled => Presence::Leaving,
            RunPhase::Ready => Presence::Ready,
            _ => Presence::Unready,
        };
        tally.presence = tally.presence.max(presence);
        if !m.recalled {
            tally.indexes |= 1_u64.checked_shl(replica.index).unwrap_or(0);
        }
        // A job ends, and a replica that belongs to its node goes with it.
        tally.replicas +=
            u32::from(!m.recalled && !m.is_parked() && !m.spec.is_job() && m.spec.each().is_none());
        tally.ready += usize::from(m.placed.run == RunPhase::Ready);
    }
    // Versions are compared, to avoid cloning the specifications when nothing has changed.
    let version = |spec: &WorkloadSpec| (spec.generation, spec.in_place_version());
    let is_unchanged = current.as_ref().is_some_and(|current| {
        current.len() == tallies.len()
            && current.iter().zip(&tallies).all(|(((n, a, s), known), (key, tally))| {
                (n, a, s) == *key
                    && known.state == tally.state()
                    && known.specs.values().map(version).eq(tally.specs.values().copied().map(version))
            })
    });
    if !is_unchanged {
        let mut services = DesiredServices::new();
        for ((namespace, app, service), tally) in tallies {
            let specs = tally.specs.iter().map(|(generation, spec)| (*generation, (*spec).clone())).collect();
            let key = (namespace.clone(), app.clone(), service.clone());
            services.insert(key, DesiredService { specs, state: tally.state() });
        }
        *current = Some(services);
    }
    !is_unchanged
}

impl Shared {
    /// Lists the pods of a service on all nodes.
    pub(super) async fn pods_of(
        &self,
        namespace: &str,
        app: &str,
        service: &str,
    ) -> Result<Vec<Pod>, CallError> {
        let of_service =
            ListParams::default().labels(&format!("{MANAGED_BY}={MANAGER},{APP}={app},{SERVICE}={service}"));
        Ok(call(Api::<Pod>::namespaced(self.client.clone(), namespace).list(&of_service)).await?.items)
    }

    /// Lists the pods of an application on all nodes.
    pub(super) async fn pods_of_app(&self, namespace: &str, app: &str) -> Result<Vec<Pod>, CallError> {
        let of_app = ListParams::default().labels(&format!("{MANAGED_BY}={MANAGER},{APP}={app}"));
        Ok(call(Api::<Pod>::namespaced(self.client.clone(), namespace).list(&of_app)).await?.items)
    }
}

/// The time until a loop's next round.
#[derive(Debug, Default)]
pub(super) struct Pace {
    /// Number of rounds in a row that have waited.
    waits: u32,
}

impl Pace {
    /// Waits after a round with this result, or until `wanted` changes. Returns `false` once its sender is gone.
    /// `has_objects` makes the rounds frequent enough to find drift.
    pub(super) async fn wait<T>(
        &mut self,
        round: Option<Result<Progress, CallError>>,
        has_objects: bool,
        wanted: &mut watch::Receiver<T>,
    ) -> bool {
        let is_waiting = matches!(round, Some(Ok(Progress::Waiting)));
        let longest = if has_objects { CHECK_INTERVAL } else { RESYNC_INTERVAL };
        let wait = match round {
            None => Duration::MAX,
            Some(Ok(Progress::Settled)) => longest,
            Some(Ok(Progress::Waiting)) => {
                RETRY.saturating_mul(2_u32.saturating_pow(self.waits)).min(longest)
            }
            Some(Err(error)) => {
                tracing::debug!(%error, "not all objects of the leader are up to date; trying again");
                RETRY
            }
        };
        if wait != Duration::MAX {
            tokio::time::sleep(PAUSE).await;
        }
        let changed = tokio::time::timeout(wait, wanted.changed()).await;
        self.waits = if is_waiting && changed.is_err() { self.waits.saturating_add(1) } else { 0 };
        !matches!(changed, Ok(Err(_)))
    }
}

/// Reconciles the objects with `wanted` until its sender is dropped. `None` means that this agent is not the
/// lead.
pub(super) async fn maintain(shared: Arc<Shared>, mut wanted: watch::Receiver<Option<DesiredServices>>) {
    let (mut warnings, mut pace) = (Warnings::default(), Pace::default());
    let (mut holders, mut sweep) = (names::Holders::new(), revisions::Sweep::default());
    let mut router = Router::default();
    loop {
        let services = wanted.borrow_and_update().clone();
        let has_objects = services.as_ref().is_some_and(|services| !services.is_empty());
        let round = if let Some(services) = services {
            let called = router.decide(&shared, &services);
            let named = names::reconcile(&shared, &services, &called, &mut holders, &mut warnings).await;
            let budgeted = budgets::reconcile(&shared.client, &services, &mut warnings).await;
            let swept = sweep.run(&shared, &services, &mut warnings).await;
            // This comes last, because an update of a listed Service may reset its routing.
            let routed = router.reconcile(&shared, &called).await;
            Some(budgeted.and(named).and_then(|named| Ok(named.max(swept?).max(routed?))))
        } else {
            sweep = revisions::Sweep::default();
            router = Router::default();
            None
        };
        let unsynced = warnings.take_unsynced();
        match round {
            None => shared.publish_unsynced(Reporter::Services, Unsynced::new()),
            // A round that has failed may have missed an object that is still wrong.
            Some(Err(_)) if unsynced.is_empty() => {}
            Some(_) => shared.publish_unsynced(Reporter::Services, unsynced),
        }
        let backends_changed = async {
            tokio::time::sleep(PAUSE).await;
            router.changed().await;
        };
        tokio::select! {
            is_wanted = pace.wait(round, has_objects, &mut wanted) => if !is_wanted { return },
            () = backends_changed => {}
        }
    }
}
