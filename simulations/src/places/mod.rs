//! The places that a service should have and what must run there in the end, judged without the cores.
//!
//! Schedules and fleets with drawn manifests share these judgements. Each world describes itself as a [`Scene`]. A
//! `host` is the index of a machine.

mod in_place;
mod ranges;
mod rest;
mod room;
mod sources;
mod views;

use std::collections::BTreeMap;

use codeco_placement::home::{App, Home, ServiceSpec};
use codeco_placement::lead::Lead;
use codeco_placement::ledger::{Ledger, LedgerConfig};
use codeco_protocol::api::Each;
use codeco_protocol::ids::{AppUid, ClusterName, ReplicaId, ServiceName};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::MandateId;
use codeco_protocol::workload::{Workload, WorkloadSpec};

use crate::engine::runtime::{Process, Runtime};
use crate::ranges::Ranges;
use crate::sources::Sources;

pub(crate) use in_place::check_update_replaces_nothing;
pub(crate) use rest::{Judged, is_same_version};
pub(crate) use room::{Room, beyond_promises, has_unjudged_demands};

/// The mark by which users tell a service's replicas apart: the index, or with `each` the cluster, node or source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Spot {
    Index(u32),
    Cluster(usize),
    /// The cluster and the index, for a service that has had a range in each cluster.
    Share(usize, u32),
    Node(usize),
    /// The class and the id.
    Source(&'static str, &'static str),
}

/// A replica as its users know it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    pub(crate) app: AppUid,
    pub(crate) service: ServiceName,
    pub(crate) spot: Spot,
}

/// A machine that runs copies.
pub(crate) struct SceneNode<'a> {
    pub(crate) cluster: usize,
    pub(crate) config: &'a LedgerConfig,
    pub(crate) runtime: &'a Runtime,
    pub(crate) capacity: &'a Resources,
    /// The resources that other workloads use.
    pub(crate) foreign: &'a Resources,
    /// `None` while its agent is down.
    pub(crate) ledger: Option<&'a Ledger>,
    pub(crate) has_claim: bool,
}

/// A run of a job that has ended by itself.
pub(crate) struct PastRun<'a> {
    pub(crate) place: &'a Place,
    pub(crate) index: u32,
    pub(crate) generation: u64,
    pub(crate) has_failed: bool,
}

pub(crate) fn has_claim(spec: &WorkloadSpec) -> bool {
    spec.pod_spec_json.contains("\"persistentVolumeClaim\"")
}

pub(crate) fn has_data(spec: &WorkloadSpec) -> bool {
    has_claim(spec) || spec.pod_spec_json.contains("\"hostPath\"")
}

/// The truth about a simulated world.
pub(crate) trait Scene {
    fn host_count(&self) -> usize;

    /// Returns a machine, unless it is a hub.
    fn node(&self, host: usize) -> Option<SceneNode<'_>>;

    fn cluster_count(&self) -> usize;

    fn cluster_name(&self, cluster: usize) -> &ClusterName;

    /// Returns the labels of a cluster, as the fleet's rules correct them.
    fn labels_of(&self, cluster: usize) -> BTreeMap<String, String>;

    /// Returns `true` if a cluster's drain outlasts the faults.
    fn stays_drained(&self, cluster: usize) -> bool;

    fn lead(&self, cluster: usize) -> Option<&Lead>;

    /// Returns `true` if the place's service has ever started a copy with data on `host`.
    fn has_held_data(&self, place: &Place, host: usize) -> bool;

    fn past_runs(&self) -> impl Iterator<Item = PastRun<'_>>;

    /// Returns an application with its home, unless that is down.
    fn home_of(&self, app: AppUid) -> Option<(&Home, &App)>;

    /// Returns the true sources, if the fleet has any.
    fn sources(&self) -> Option<&Sources> {
        None
    }

    /// Returns the history of the ranges, if the run scales.
    fn ranges(&self) -> Option<&Ranges>;

    fn shares_clusters(&self, app: AppUid, service: &ServiceName) -> bool {
        self.ranges().is_some_and(|ranges| ranges.shares_clusters(app, service))
    }

    /// Returns the cluster of a node.
    fn cluster_of(&self, host: usize) -> usize {
        self.node(host).map_or(0, |node| node.cluster)
    }

    fn place_of(&self, host: usize, workload: &Workload) -> Place {
        let spot = match workload.spec.each() {
            None => Spot::Index(workload.replica.index),
            Some(Each::Source) => sources::spot_of(&workload.spec),
            Some(Each::Cluster) if self.shares_clusters(workload.replica.app, &workload.replica.service) => {
                Spot::Share(self.cluster_of(host), workload.replica.index)
            }
            Some(Each::Cluster) => Spot::Cluster(self.cluster_of(host)),
            Some(Each::Node) => Spot::Node(host),
        };
        Place { app: workload.replica.app, service: workload.replica.service.clone(), spot }
    }

    /// Returns the copies that have not ended, each with its node.
    fn copies(&self) -> impl Iterator<Item = (usize, &Process)> {
        let nodes = (0..self.host_count()).filter_map(|host| Some((host, self.node(host)?.runtime)));
        let all = nodes.flat_map(|(host, runtime)| runtime.processes().map(move |process| (host, process)));
        all.filter(|(_, process)| process.exit.is_none())
    }

    /// Returns the copies of a place that have not ended, each with its node.
    fn copies_at<'a>(&'a self, place: &'a Place) -> impl Iterator<Item = (usize, &'a Process)> {
        self.copies().filter(move |(host, process)| {
            process.workload.replica.app == place.app && self.place_of(*host, &process.workload) == *place
        })
    }

    /// Returns `true` if a run of the service's newest version has failed. That may be a bad version, so the change
    /// stops there.
    fn has_failed_run(&self, app: AppUid, service: &ServiceSpec) -> bool {
        self.past_runs().any(|run| {
            (run.place.app, &run.place.service) == (app, &service.name)
                && run.generation >= service.spec.generation
                && run.has_failed
        })
    }

    /// Returns `true` for a lost mandate that stays, because no other copy of its replica serves, or because it waits
    /// for the node of the data, which its replacement does not have.
    fn awaits_survivor(&self, replica: &ReplicaId, mandate: MandateId) -> bool {
        let key = (replica.service.clone(), replica.index);
        let entry = self.home_of(replica.app).and_then(|(_, app)| app.replicas.get(&key));
        let mut lost = entry.into_iter().flat_map(|entry| &entry.lost);
        let Some(held) = lost.find(|held| held.id == mandate && !held.recalling) else { return false };
        let serving = || self.copies().filter(|(_, process)| process.serves(replica));
        let is_own = |(_, process): (usize, &Process)| process.workload.token.mandate == held.id;
        let mut at_leads =
            (0..self.cluster_count()).filter_map(|cluster| self.lead(cluster)).flat_map(Lead::mandates);
        let has_data =
            at_leads.any(|(id, it)| id == replica && it.mandate == held.id && it.data_node().is_some());
        serving().all(is_own) || (has_data && !serving().any(is_own))
    }
}
