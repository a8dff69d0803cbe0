//! The places that a service should have, and the nodes that can run it.

use std::borrow::Cow;

use codeco_placement::home::{App, ServiceSpec};
use codeco_placement::lead::{Lead, Mandate};
use codeco_placement::ledger::{Entry, Ledger, Maintenance};
use codeco_protocol::api::{AdmitBy, Each};
use codeco_protocol::demands::{Level, Priority, REGION_LABEL, ZONE_LABEL};
use codeco_protocol::ids::{AppUid, ReplicaId, ServiceName};
use codeco_protocol::messages::RunPhase;
use codeco_protocol::overrides::count_in;
use codeco_protocol::resources::Resources;
use codeco_protocol::usage::Use;
use codeco_protocol::workload::{PartitionPolicy, WorkloadSpec};

use super::sources::{fresh_spots, has_sources};
use super::{Place, Scene, SceneNode, Spot, has_claim};
use crate::engine::ports::ports_on;

impl<S: Scene> Room for S {}

/// The judgements about room that follow from a scene.
pub(crate) trait Room: Scene {
    /// Returns the present specification of a service, unless its home is down.
    fn service(&self, app: AppUid, name: &ServiceName) -> Option<&ServiceSpec> {
        self.home_of(app)?.1.spec.services.iter().find(|service| service.name == *name)
    }

    fn service_of(&self, replica: &ReplicaId) -> Option<&ServiceSpec> {
        self.service(replica.app, &replica.service)
    }

    fn hosts(&self) -> impl Iterator<Item = usize> {
        (0..self.host_count()).filter(|host| self.node(*host).is_some())
    }

    /// Returns the other nodes of a node's cluster.
    fn neighbours(&self, own: usize) -> impl Iterator<Item = usize> {
        self.hosts().filter(move |host| *host != own && self.cluster_of(*host) == self.cluster_of(own))
    }

    fn maintenance_of(&self, host: usize) -> Option<Maintenance> {
        self.node(host)?.ledger.map(Ledger::maintenance)
    }

    /// Returns the workload that a cluster should have, by its true labels.
    fn workload_in<'a>(&self, cluster: usize, service: &'a ServiceSpec) -> Cow<'a, WorkloadSpec> {
        if service.has_overrides() {
            Cow::Owned(service.spec.in_cluster(self.cluster_name(cluster).as_str(), &self.labels_of(cluster)))
        } else {
            Cow::Borrowed(&service.spec)
        }
    }

    /// Returns the number of replicas that a service with `each` should have in each of a cluster's places.
    fn count_in(&self, cluster: usize, service: &ServiceSpec) -> u32 {
        let entries = service.spec.count_overrides();
        if entries.is_empty() {
            1
        } else {
            count_in(&entries, self.cluster_name(cluster).as_str(), &self.labels_of(cluster))
        }
    }

    fn is_cluster_selected(&self, cluster: usize, service: &ServiceSpec) -> bool {
        let labels = self.labels_of(cluster);
        let region = labels.get(REGION_LABEL);
        self.count_in(cluster, service) > 0
            && service.cluster_selector.iter().all(|(label, value)| labels.get(label) == Some(value))
            && (service.regions.is_empty() || region.is_some_and(|region| service.regions.contains(region)))
    }

    /// Returns `true` if a node and its cluster have the labels that a service asks for.
    fn is_selected(&self, host: usize, service: &ServiceSpec) -> bool {
        self.node(host).is_some_and(|node| {
            service.node_selector.iter().all(|label| node.config.labels.contains(label))
                && self.is_cluster_selected(node.cluster, service)
        })
    }

    /// Returns the spots of a service with `each: cluster` in a cluster that it selects. Only its home knows the
    /// indices, and the cluster as a whole stands for those that the home lacks.
    fn spots_in(&self, cluster: usize, app: AppUid, service: &ServiceSpec) -> Vec<Spot> {
        let Some((_, app)) = self.home_of(app).filter(|_| self.shares_clusters(app, &service.name)) else {
            return vec![Spot::Cluster(cluster)];
        };
        let count =
            service.spec.scaling().map_or_else(|| self.count_in(cluster, service), |it| it.max) as usize;
        let pinned = app.replicas.iter().filter(|((name, _), entry)| {
            *name == service.name
                && entry.pin.as_ref().is_some_and(|pin| pin.cluster == *self.cluster_name(cluster))
        });
        let mut spots: Vec<Spot> =
            pinned.map(|((_, index), _)| Spot::Share(cluster, *index)).take(count).collect();
        spots.extend((spots.len() < count).then_some(Spot::Cluster(cluster)));
        spots
    }

    /// Returns the spots at which a service should have a replica, which may be parked.
    fn wanted_spots(&self, app: AppUid, service: &ServiceSpec) -> Vec<Spot> {
        match service.spec.each() {
            None => (0..service.replicas_max()).map(Spot::Index).collect(),
            Some(Each::Source) => {
                let is_open = |host: &usize| {
                    !self.stays_drained(self.cluster_of(*host)) && self.is_selected(*host, service)
                };
                fresh_spots(self, &self.hosts().filter(is_open).collect::<Vec<_>>(), &service.spec)
            }
            Some(Each::Cluster) => (0..self.cluster_count())
                .filter(|cluster| {
                    !self.stays_drained(*cluster) && self.is_cluster_selected(*cluster, service)
                })
                .flat_map(|cluster| self.spots_in(cluster, app, service))
                .collect(),
            Some(Each::Node) => self
                .hosts()
                .filter(|host| {
                    !self.stays_drained(self.cluster_of(*host)) && self.is_selected(*host, service)
                })
                .map(Spot::Node)
                .collect(),
        }
    }

    fn is_wanted(&self, place: &Place) -> bool {
        self.service(place.app, &place.service)
            .is_some_and(|service| self.wanted_spots(place.app, service).contains(&place.spot))
    }

    /// Returns `true` if a copy on `host` would belong to `spot`.
    fn covers(&self, spot: Spot, host: usize) -> bool {
        match spot {
            Spot::Index(_) | Spot::Source(..) => true,
            Spot::Cluster(cluster) | Spot::Share(cluster, _) => self.cluster_of(host) == cluster,
            Spot::Node(pinned) => pinned == host,
        }
    }

    /// Returns `true` if a node could run a place's next copy, once its present one is gone.
    fn can_run(&self, host: usize, app: &App, service: &ServiceSpec, place: &Place) -> bool {
        let Some(node) = self.node(host).filter(|_| self.covers(place.spot, host)) else { return false };
        // The ledger's own figure would hide capacity that it holds for nothing.
        let others = node
            .runtime
            .processes()
            .filter(|it| it.exit.is_none() && self.place_of(host, &it.workload) != *place);
        let used = Resources::of_replicas(others.map(|it| &it.workload.spec.resources), node.capacity);
        let mut free = node.capacity.minus(node.foreign).minus(&used);
        let demands = &app.spec.context.demands;
        // The peaks of trimmed neighbours may keep such a replica off a node, unless it fits by the requests of all.
        if service.spec.admission().cpu == AdmitBy::Use && demands.priority == Priority::BestEffort {
            let is_own = |id: &ReplicaId| {
                self.copies_at(place).any(|(other, process)| other == host && process.workload.replica == *id)
            };
            let others = node.ledger.into_iter().flat_map(Ledger::entries).filter(|(id, _)| !is_own(id));
            free.cpu = free.cpu.saturating_sub(beyond_promises(others.map(|(_, entry)| entry)).cpu);
        }
        let runs_once = service.spec.is_job() && service.spec.schedule().is_none();
        let meets =
            |declared: Option<Level>, demanded| declared.unwrap_or_default().max(Level::Low) >= demanded;
        self.maintenance_of(host) == Some(Maintenance::Open)
            && !self.stays_drained(node.cluster)
            && self.is_selected(host, service)
            && self.workload_in(node.cluster, service).resources.fits_in(&free)
            // A job that runs once keeps the overrides that it has begun with in a cluster.
            && (!runs_once || app.requests_in(service, self.cluster_name(node.cluster).as_str()).fits_in(&free))
            && meets(node.config.traits.security, demands.security)
            && meets(node.config.traits.compliance, demands.compliance)
            && (!has_claim(&service.spec) || node.has_claim)
            && self.meets_energy_limit(&node, app)
            && has_sources(self, host, &service.spec, place)
            && self.suits_other_copies(host, service, place)
    }

    /// Returns `true` if an application would keep its energy limit with all its replicas on nodes like this one.
    fn meets_energy_limit(&self, node: &SceneNode<'_>, app: &App) -> bool {
        let Some(percent) = app.spec.context.demands.energy_limit_percent else { return true };
        let full_load = |node: &SceneNode<'_>| node.config.power.map_or(0, |(_, full)| full.0);
        let running = self.hosts().filter_map(|host| self.node(host)).filter(|it| it.ledger.is_some());
        let fleet_power: u64 = running.map(|it| full_load(&it)).sum();
        let requested = |service: &ServiceSpec| {
            let overridden = (0..self.cluster_count()).map(|it| self.workload_in(it, service).resources.cpu);
            let listed = app.replicas.keys().filter(|(name, _)| *name == service.name).count();
            let replicas = listed.max(self.wanted_spots(app.spec.context.uid, service).len());
            overridden.fold(service.spec.resources.cpu, Ord::max).0 * replicas as u64
        };
        let cpu: u64 = app.spec.services.iter().map(requested).sum();
        100 * full_load(node) * cpu <= u64::from(percent) * fleet_power * node.capacity.cpu.0
    }

    /// Returns `true` if the other nodes of a copy's cluster try its successor, and all lack the claim. Nodes of
    /// Kubernetes do not say so beforehand. The copy then stays, because the claim may exist nowhere.
    fn is_successor_rejected(&self, own: usize, app: &App, service: &ServiceSpec, place: &Place) -> bool {
        let lacks_claim = |host| self.node(host).is_some_and(|node| !node.has_claim);
        has_claim(&service.spec)
            && service.spec.partition == PartitionPolicy::Autonomous
            && self.neighbours(own).any(|host| self.is_selected(host, service) && lacks_claim(host))
            && !self.neighbours(own).any(|host| self.can_run(host, app, service, place))
    }

    /// Returns the node that a replica is assigned to, if that lacks its claim.
    fn host_without_claim(&self, replica: &ReplicaId, held: &Mandate) -> Option<usize> {
        let name = self.assignment(replica)?.node().filter(|_| has_claim(&held.spec) && !held.is_parked())?;
        self.hosts().find(|host| self.node(*host).is_some_and(|it| it.config.name == *name && !it.has_claim))
    }

    /// Returns `true` if a copy on `host` would keep the limits of spread, and find its ports free.
    fn suits_other_copies(&self, host: usize, service: &ServiceSpec, place: &Place) -> bool {
        let Some(node) = self.node(host) else { return false };
        let ports = ports_on(node.config, &service.spec);
        let mut on_node = 0;
        let mut in_cluster = 0;
        let mut in_zone = 0;
        let zone_of = |host| self.node(host)?.config.labels.iter().find(|(label, _)| label == ZONE_LABEL);
        for (other_host, process) in self.copies() {
            let other = self.place_of(other_host, &process.workload);
            if other == *place {
                continue;
            }
            if other_host == host && !ports.is_disjoint(&ports_on(node.config, &process.workload.spec)) {
                return false;
            }
            if other.app == place.app && other.service == place.service {
                on_node += u32::from(other_host == host);
                in_cluster += u32::from(self.cluster_of(other_host) == node.cluster);
                in_zone += u32::from(zone_of(other_host) == zone_of(host));
            }
        }
        // A replica that waits for its data or claim keeps its share. It would exceed the limit when it starts again.
        let leads = (0..self.cluster_count()).filter_map(|cluster| self.lead(cluster));
        for (id, held) in leads.flat_map(Lead::mandates) {
            let awaited = held.awaited_node().and_then(|node| self.host_of(node));
            let Some(data_host) = awaited.or_else(|| self.host_without_claim(id, held)) else { continue };
            let other = self.place_on(data_host, id, &held.spec);
            if other != *place && other.app == place.app && other.service == place.service {
                on_node += u32::from(data_host == host);
                in_cluster += u32::from(self.cluster_of(data_host) == node.cluster);
                in_zone += u32::from(zone_of(data_host) == zone_of(host));
            }
        }
        // A job that has ended keeps its share of a cluster, although it has no copy.
        if let Some((_, lead)) =
            self.lead_of(node.cluster).filter(|_| service.spec.is_job() && service.spec.each().is_none())
        {
            let assigned =
                lead.mandates().filter(|(it, _)| (it.app, &it.service) == (place.app, &place.service));
            let siblings = assigned.filter(|(it, _)| place.spot != Spot::Index(it.index));
            in_cluster = in_cluster.max(u32::try_from(siblings.count()).unwrap_or(u32::MAX));
        }
        service.spread.per_node.is_none_or(|limit| on_node < limit)
            && service.spread.per_cluster.is_none_or(|limit| in_cluster < limit)
            && service.spread.per_zone.is_none_or(|limit| in_zone < limit)
    }
}

/// Returns what the copies of these entries request beyond their promises. A job that has ended holds nothing.
pub(crate) fn beyond_promises<'a>(entries: impl Iterator<Item = &'a Entry>) -> Use {
    let specs = entries
        .filter(|entry| !matches!(entry.run, RunPhase::Finished | RunPhase::Failed))
        .filter_map(|entry| entry.spec.as_ref());
    Use::of(&specs.fold(Resources::default(), |sum, spec| sum.plus(&spec.requested().minus(&spec.resources))))
}

/// Returns `true` if a service has a demand that [`Room::can_run`] does not judge, and may thus wait anywhere.
pub(crate) fn has_unjudged_demands(app: &App, service: &ServiceSpec) -> bool {
    let has_rival_places = match service.spec.each() {
        None => false,
        Some(Each::Cluster) => !service.spec.count_overrides().is_empty(),
        Some(Each::Node | Each::Source) => true,
    };
    has_unjudged_needs(app, service)
        || (service.spec.is_job() && service.spread.per_cluster.is_some() && has_rival_places)
}

/// Like [`has_unjudged_demands`], for a replica that a cluster has accepted.
pub(super) fn has_unjudged_needs(app: &App, service: &ServiceSpec) -> bool {
    let context = &app.spec.context;
    let exceeds = |limit: u32| app.wanted(service).count() > limit as usize;
    context.channels.iter().any(|channel| channel.assured && channel.other_end(&service.name).is_some())
        || (service.spec.is_job() && service.spread.per_zone.is_some_and(exceeds))
}
