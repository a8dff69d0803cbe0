//! Scaling in schedules and fleets with drawn manifests: a load that orders any number at any time, and the invariants
//! about ranges. Times are in microseconds.
//!
//! Other invariants excuse only what is noted here: a replica that its lead has journalled as parked.

mod oracle;
mod orders;

use std::collections::{BTreeMap, BTreeSet};

use codeco_placement::home::{AppSpec, HomeRecord, ServiceSpec};
use codeco_placement::lead::LeadNote;
use codeco_protocol::api::Each;
use codeco_protocol::ids::{AppUid, ReplicaId, ServiceName};
use codeco_protocol::token::{MandateId, Token};
use codeco_protocol::workload::{Workload, WorkloadSpec};

use crate::engine::invariant::{Invariant, Violation, check};
use crate::generator::{Sizing, read_stored};
use crate::oracles::{Observation, Oracles};

pub(crate) use oracle::Moment;
pub(crate) use orders::ScaleOrder;

type ServiceKey = (AppUid, ServiceName);

/// The orders and the history of the ranges of one run.
#[derive(Debug)]
pub(crate) struct Ranges {
    rng: fastrand::Rng,
    services: BTreeMap<ServiceKey, Past>,
    /// The latest specification of each application.
    specs: BTreeMap<AppUid, AppSpec>,
    /// The workloads that have been ready, by cluster.
    served: BTreeMap<(usize, ServiceKey), Vec<WorkloadSpec>>,
    /// The mandates that each cluster's lead had after its last step.
    seen: BTreeMap<usize, oracle::Seen>,
    /// The order whose step is about to be judged.
    order_under_way: Option<ScaleOrder>,
    /// The orders since the end of the faults, by cluster.
    last_orders: BTreeMap<(usize, ServiceKey), orders::LastOrder>,
    /// The copies that leads have closed to park their replicas.
    parked_copies: BTreeSet<(ReplicaId, Token)>,
    ever_parked: BTreeSet<(ReplicaId, MandateId)>,
    /// The replicas for which a lead has waited to hear from their home.
    unconfirmed: BTreeSet<ReplicaId>,
}

/// The counts that a service has had.
#[derive(Debug, Default)]
struct Past {
    /// The most replicas that a cluster was ever allowed.
    most: u32,
    was_scaled_per_cluster: bool,
    /// True if it has changed between kinds of `each`, so that a cluster may hold replicas of both.
    was_recounted: bool,
    /// True if a replica may have ceased to be a spare: by a higher minimum, the end of scaling or a lost pin.
    may_have_promoted: bool,
}

impl Ranges {
    /// Returns the ranges of a run, if its seed scales.
    pub(crate) fn for_seed(seed: u64) -> Option<Self> {
        (Sizing::for_seed(seed) == Sizing::Scaled).then(|| Self {
            rng: fastrand::Rng::with_seed(seed.rotate_left(32)),
            services: BTreeMap::new(),
            specs: BTreeMap::new(),
            served: BTreeMap::new(),
            seen: BTreeMap::new(),
            order_under_way: None,
            last_orders: BTreeMap::new(),
            parked_copies: BTreeSet::new(),
            ever_parked: BTreeSet::new(),
            unconfirmed: BTreeSet::new(),
        })
    }

    /// Returns `true` if a service has ever had a range in each cluster. Its places there are then told apart by index.
    pub(crate) fn shares_clusters(&self, app: AppUid, service: &ServiceName) -> bool {
        self.services.get(&(app, service.clone())).is_some_and(|past| past.was_scaled_per_cluster)
    }

    /// Returns `true` for a copy that a lead has closed in order to park its replica.
    pub(crate) fn is_parked_copy(&self, replica: &ReplicaId, token: Token) -> bool {
        self.parked_copies.contains(&(replica.clone(), token))
    }

    pub(crate) fn was_ever_parked(&self, replica: &ReplicaId, mandate: MandateId) -> bool {
        self.ever_parked.contains(&(replica.clone(), mandate))
    }

    /// Notes a copy that has become ready.
    pub(crate) fn note_ready(&mut self, cluster: usize, workload: &Workload) {
        let key = (workload.replica.app, workload.replica.service.clone());
        let served = self.served.entry((cluster, key)).or_default();
        if !served.iter().any(|spec| crate::places::is_same_version(spec, &workload.spec)) {
            served.push(workload.spec.clone());
        }
    }

    /// Notes what homes and leaders decide, and checks that other limits make no new version.
    pub(crate) fn observe(&mut self, seen: Observation<'_>, oracles: &Oracles) -> Result<(), Violation> {
        if let Observation::LeadNote { note: LeadNote::AwaitsHome(replica), .. } = seen {
            self.unconfirmed.insert(replica.clone());
        }
        let Observation::HomeRecord { record, .. } = seen else { return Ok(()) };
        match record {
            HomeRecord::Pinned { replica, pin: None } => {
                self.services.entry((replica.app, replica.service.clone())).or_default().may_have_promoted =
                    true;
            }
            HomeRecord::Applied { app, spec, .. } => {
                let before = self.specs.insert(*app, spec.clone());
                for service in &spec.services {
                    let earlier =
                        before.iter().flat_map(|it| &it.services).find(|it| it.name == service.name);
                    self.note_counts(*app, earlier, service, before.is_some());
                }
                // Another home may have written the last specification.
                if let Some(before) = before
                    && !oracles.ownership.is_inherited(*app)
                {
                    check_limits_make_no_version(&before, spec)?;
                    crate::places::check_update_replaces_nothing(&before, spec)?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn note_counts(
        &mut self,
        app: AppUid,
        before: Option<&ServiceSpec>,
        after: &ServiceSpec,
        is_change: bool,
    ) {
        let past = self.services.entry((app, after.name.clone())).or_default();
        let scaling = after.spec.scaling();
        // An override may give a cluster two.
        let fixed = if after.spec.each().is_some() { 2 } else { after.replicas };
        past.most = past.most.max(scaling.as_ref().map_or(fixed, |scaling| scaling.max));
        past.was_scaled_per_cluster |= scaling.is_some() && after.spec.each() == Some(Each::Cluster);
        past.was_recounted |=
            is_change && before.is_none_or(|before| before.spec.each() != after.spec.each());
        let minima =
            before.and_then(|before| before.spec.scaling()).zip(scaling).map(|(a, b)| (a.min, b.min));
        past.may_have_promoted |= is_change && (past.was_recounted || minima.is_none_or(|(a, b)| a < b));
    }
}

fn check_limits_make_no_version(before: &AppSpec, after: &AppSpec) -> Result<(), Violation> {
    let [old, new] = [before, after].map(|spec| read_stored(spec.manifest_json.as_bytes()));
    if old == new || !old.is_same_but_for_counts(&new) {
        return Ok(());
    }
    // An apply also catches up with classes that have changed since.
    let is_renewed = |(before, after): &(&ServiceSpec, &ServiceSpec)| {
        before.spec.generation != after.spec.generation && before.spec.bound() == after.spec.bound()
    };
    let renewed = before.services.iter().zip(&after.services).find(is_renewed);
    check(renewed.is_none(), Invariant::Ranges, || {
        format!("other limits have made a new generation of {:?}", renewed.map(|(service, _)| &service.name))
    })
}
