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
use std::ops::Range;

use codeco_placement::election::elector::Elector;
use codeco_placement::home::{App, AppSpec, Home, HomeMandate};
use codeco_placement::lead::{Lead, Mandate};
use codeco_placement::ledger::{Ledger, LedgerConfig};
use codeco_protocol::api::Each;
use codeco_protocol::ids::{AppUid, ClusterName, MemberId, ReplicaId, ServiceName};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::{MandateId, Token};
use codeco_protocol::units::{BootTime, WallTime};
use codeco_protocol::workload::{Workload, WorkloadSpec};

use crate::engine::runtime::{Process, Runtime};
use crate::operations::Setup;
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

impl Place {
    /// Returns `false` if a specification takes this place away. If it is wanted again, it is a new one.
    pub(crate) fn outlasts(&self, spec: &AppSpec) -> bool {
        let service = spec.services.iter().find(|service| service.name == self.service);
        self.app != spec.context.uid
            || service.is_some_and(|service| match self.spot {
                Spot::Index(index) => index < service.replicas_max(),
                Spot::Cluster(_) | Spot::Share(..) => service.spec.each() == Some(Each::Cluster),
                Spot::Node(_) => service.spec.each() == Some(Each::Node),
                Spot::Source(..) => service.spec.each() == Some(Each::Source),
            })
    }
}

/// The facts that a home cannot know about one of its applications.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Outlook {
    /// The cluster of the home, if that is an agent. Such a home does not know the nodes of other clusters.
    pub(crate) cluster: Option<usize>,
    pub(crate) has_restarted: bool,
    /// True if a home that this one does not reach has an application of the same name.
    pub(crate) has_unheard_rival: bool,
}

pub(crate) fn mandate_of<'a>(lead: &'a Lead, replica: &ReplicaId) -> Option<&'a Mandate> {
    lead.mandates().find(|(id, _)| *id == replica).map(|(_, mandate)| mandate)
}

pub(crate) fn assignment_of<'a>(app: &'a App, replica: &ReplicaId) -> Option<&'a HomeMandate> {
    app.replicas.get(&(replica.service.clone(), replica.index))?.mandate.as_ref()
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

pub(crate) fn has_claim(spec: &WorkloadSpec) -> bool {
    spec.pod_spec_json.contains("\"persistentVolumeClaim\"")
}

pub(crate) fn has_data(spec: &WorkloadSpec) -> bool {
    has_claim(spec) || spec.pod_spec_json.contains("\"hostPath\"")
}

/// The truth about a simulated world.
pub(crate) trait Scene {
    /// True if a `fence` copy that stops leaves a checkpoint.
    const HAS_CHECKPOINTS: bool;

    /// Returns the true time in microseconds.
    fn now(&self) -> u64;
    fn clock(&self, host: usize) -> BootTime;
    /// Returns the most by which a leader's time may differ from its machine's wall clock.
    fn clock_drift_ms(&self) -> u64;
    fn are_faults_active(&self) -> bool;
    fn draws_manifests(&self) -> bool;
    fn setup(&self) -> &Setup;

    fn host_count(&self) -> usize;
    fn host_of(&self, member: MemberId) -> Option<usize>;
    fn hosts_of(&self, cluster: usize) -> Range<usize>;
    /// Returns `true` for a member whose machine is down for good.
    fn is_gone(&self, member: MemberId) -> bool;
    fn elector(&self, host: usize) -> Option<&Elector>;

    /// Returns a machine, unless it is a hub.
    fn node(&self, host: usize) -> Option<SceneNode<'_>>;

    fn cluster_count(&self) -> usize;

    fn cluster_name(&self, cluster: usize) -> &ClusterName;

    fn declared_labels(&self, cluster: usize) -> BTreeMap<String, String>;

    /// Returns the labels of a cluster, as the fleet's rules correct them.
    fn labels_of(&self, cluster: usize) -> BTreeMap<String, String> {
        let mut labels = self.declared_labels(cluster);
        if let Some(rules) = &self.setup().rules {
            rules.correct_labels(self.cluster_name(cluster), &mut labels);
        }
        labels
    }

    /// Returns `true` if a cluster's drain outlasts the faults.
    fn stays_drained(&self, cluster: usize) -> bool;

    fn home_count(&self) -> usize;
    /// Returns a home that is up.
    fn home_at(&self, home: usize) -> Option<&Home>;
    fn outlook(&self, home: usize, app: &App) -> Outlook;
    /// Returns `false` if a home may place an application without asking the clusters that run its namesake.
    fn do_homes_reach_all_clusters(&self) -> bool;

    /// Returns the machine that leads a cluster now, and its leader.
    fn lead_of(&self, cluster: usize) -> Option<(usize, &Lead)> {
        let in_charge = |host| self.elector(host).filter(|elector| elector.is_in_charge(self.clock(host)));
        let leading =
            self.hosts_of(cluster).filter_map(|host| Some((host, in_charge(host)?.elected_lead()?)));
        leading.max_by_key(|(_, lead)| lead.term())
    }

    fn lead(&self, cluster: usize) -> Option<&Lead> {
        self.lead_of(cluster).map(|(_, lead)| lead)
    }

    fn mandate_on(&self, host: usize, replica: &ReplicaId) -> Option<&Mandate> {
        mandate_of(self.elector(host)?.lead(), replica)
    }

    /// Returns the applications of the homes that are up, without those that they have given up.
    fn owned_apps(&self) -> impl Iterator<Item = (usize, AppUid, &App)> {
        (0..self.home_count()).flat_map(move |home| {
            let apps = self.home_at(home).into_iter().flat_map(Home::apps);
            apps.filter(|(_, app)| !app.retired).map(move |(uid, app)| (home, uid, app))
        })
    }

    /// Returns each application with the home of the highest epoch.
    fn apps(&self) -> BTreeMap<AppUid, (usize, &App)> {
        let mut apps = BTreeMap::new();
        for (home, uid, app) in self.owned_apps() {
            let newest = apps.entry(uid).or_insert((home, app));
            if newest.1.epoch < app.epoch {
                *newest = (home, app);
            }
        }
        apps
    }

    /// Returns an application with its home, unless that is down.
    fn home_of(&self, uid: AppUid) -> Option<(&Home, &App)> {
        let homes = (0..self.home_count()).filter_map(|home| self.home_at(home));
        let owners = homes.filter_map(|home| Some((home, home.app(uid).filter(|app| !app.retired)?)));
        owners.max_by_key(|(_, app)| app.epoch)
    }

    fn assignment(&self, replica: &ReplicaId) -> Option<&HomeMandate> {
        assignment_of(self.home_of(replica.app)?.1, replica)
    }

    /// Returns the time that a right wall clock shows.
    fn wall(&self) -> WallTime {
        WallTime(self.setup().started_at.0 + self.now() / 1_000)
    }

    /// Returns the time that a machine's wall clock shows.
    fn wall_of(&self, host: usize) -> WallTime {
        let error = self.setup().clock_errors_ms.get(&host).copied().unwrap_or(0);
        WallTime(self.wall().0.saturating_add_signed(error))
    }

    /// Returns the true sources, if the fleet has any.
    fn sources(&self) -> Option<&Sources> {
        None
    }

    /// Returns the history of the ranges, if the run scales.
    fn ranges(&self) -> Option<&Ranges> {
        self.setup().ranges.as_ref()
    }

    /// Returns `true` for a copy that a leader has closed in order to park its replica.
    fn is_parked_copy(&self, replica: &ReplicaId, token: Token) -> bool {
        self.ranges().is_some_and(|ranges| ranges.is_parked_copy(replica, token))
    }

    fn shares_clusters(&self, app: AppUid, service: &ServiceName) -> bool {
        self.ranges().is_some_and(|ranges| ranges.shares_clusters(app, service))
    }

    /// Returns the cluster of a node.
    fn cluster_of(&self, host: usize) -> usize {
        self.node(host).map_or(0, |node| node.cluster)
    }

    fn place_of(&self, host: usize, workload: &Workload) -> Place {
        self.place_on(host, &workload.replica, &workload.spec)
    }

    fn place_on(&self, host: usize, replica: &ReplicaId, spec: &WorkloadSpec) -> Place {
        let spot = match spec.each() {
            None => Spot::Index(replica.index),
            Some(Each::Source) => sources::spot_of(spec),
            Some(Each::Cluster) if self.shares_clusters(replica.app, &replica.service) => {
                Spot::Share(self.cluster_of(host), replica.index)
            }
            Some(Each::Cluster) => Spot::Cluster(self.cluster_of(host)),
            Some(Each::Node) => Spot::Node(host),
        };
        Place { app: replica.app, service: replica.service.clone(), spot }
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
