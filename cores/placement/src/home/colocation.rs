//! Keeps the workloads of an application with `openServices` in one cluster. Any of them may call any other, and a
//! call between clusters is slower and fails in a partition.
//!
//! This only chooses among the clusters that pass all filters, so selectors, spread, data and capacity still split
//! an application.

use std::collections::BTreeSet;

use codeco_protocol::ids::ClusterName;
use codeco_protocol::messages::FilterReason;

use super::bidding::Bidding;
use super::{App, ClusterFacts, ServiceSpec};
use crate::ranking::score::Ranking;

/// The workloads of an application that belong together.
pub(super) struct Colocation<'a> {
    /// Each with the clusters in which it has replicas that will stay.
    workloads: Vec<(&'a ServiceSpec, BTreeSet<&'a ClusterName>)>,
}

/// A workload with `each` runs everywhere, and one that follows carbon has asked to choose its own cluster.
fn takes_part(service: &ServiceSpec) -> bool {
    service.spec.each().is_none() && !service.spec.follows_carbon() && service.spec.start_within().is_none()
}

impl<'a> Colocation<'a> {
    /// Returns `None` if the application's workloads are placed independently.
    pub(super) fn of(app: &'a App) -> Option<Self> {
        let catalog = app.spec.services.first()?.spec.catalog();
        if !catalog.is_open || catalog.services.is_empty() {
            return None;
        }
        let with_clusters = |service: &'a ServiceSpec| {
            let staying = app.mandates_of(&service.name).filter(|(_, held)| !held.recalling);
            (service, staying.map(|(_, held)| &held.cluster).collect())
        };
        Some(Self {
            workloads: app.spec.services.iter().filter(|it| takes_part(it)).map(with_clusters).collect(),
        })
    }

    /// Returns the clusters that run any of them.
    pub(super) fn clusters(self) -> impl Iterator<Item = &'a ClusterName> {
        self.workloads.into_iter().flat_map(|(_, clusters)| clusters)
    }

    /// Narrows a ranking for `service` to the clusters in which most workloads can end up together.
    pub(super) fn narrow<'f>(
        &self,
        ranking: &mut Ranking,
        service: &ServiceSpec,
        bidding: &Bidding,
        facts_of: impl Fn(&ClusterName) -> Option<&'f ClusterFacts>,
    ) {
        if !takes_part(service) {
            return;
        }
        let affinity = |name: &str| Some(self.affinity(facts_of(&name.parse().ok()?)?, bidding));
        let feasible = ranking.candidates.iter().filter(|candidate| candidate.filter_reason.is_none());
        let best = feasible.filter_map(|candidate| affinity(&candidate.name)).max();
        let reason = FilterReason::Other("another cluster keeps more of the application together".into());
        ranking.prefer(|candidate| affinity(&candidate.name) == best, &reason);
    }

    /// Returns the number of workloads that a cluster runs or has bid for, and then the number that it runs.
    fn affinity(&self, cluster: &ClusterFacts, bidding: &Bidding) -> (usize, usize) {
        let lines = bidding.answers.get(&cluster.name).into_iter().flatten();
        let bid_for: BTreeSet<_> =
            lines.filter(|line| line.answer.is_ok()).map(|line| &line.replica.service).collect();
        let (mut running, mut possible) = (0, 0);
        for (service, clusters) in &self.workloads {
            if cluster.missing_label(service).is_some() {
                continue;
            }
            if clusters.contains(&cluster.name) {
                running += 1;
            } else if clusters.is_empty() && bid_for.contains(&service.name) {
                possible += 1;
            }
        }
        (running + possible, running)
    }
}
