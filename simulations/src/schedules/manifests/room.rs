//! The places that a service should have and the nodes that can run it, judged without the cores.

use codeco_placement::home::{App, ServiceSpec};
use codeco_placement::ledger::{Ledger, Maintenance};
use codeco_protocol::api::Each;
use codeco_protocol::demands::{Level, REGION_LABEL};
use codeco_protocol::ids::{AppUid, ReplicaId, ServiceName};

use super::copies::{has_claim, has_data};
use super::history::{Place, Spot};
use crate::engine::ports::ports_on;
use crate::schedules::world::World;

impl World {
    pub(super) fn service_of(&self, replica: &ReplicaId) -> Option<&ServiceSpec> {
        self.service(replica.app, &replica.service)
    }

    fn service(&self, app: AppUid, name: &ServiceName) -> Option<&ServiceSpec> {
        self.app(app)?.spec.services.iter().find(|service| service.name == *name)
    }

    fn is_cluster_selected(&self, cluster: usize, service: &ServiceSpec) -> bool {
        let mut labels = self.setting.cluster_labels[cluster].clone();
        if let Some(rules) = &self.setting.rules {
            rules.correct_labels(&self.clusters[cluster].name, &mut labels);
        }
        let region = labels.get(REGION_LABEL);
        service.cluster_selector.iter().all(|(label, value)| labels.get(label) == Some(value))
            && (service.regions.is_empty() || region.is_some_and(|region| service.regions.contains(region)))
    }

    /// Returns `true` if a node and its cluster have the labels that a service asks for.
    pub(super) fn is_selected(&self, node: usize, service: &ServiceSpec) -> bool {
        let host = &self.nodes[node];
        self.is_cluster_selected(host.cluster, service)
            && service.node_selector.iter().all(|label| host.config.labels.contains(label))
    }

    /// Returns the spots at which a service should have a replica.
    pub(super) fn wanted_spots(&self, service: &ServiceSpec) -> Vec<Spot> {
        match service.spec.each() {
            None => (0..service.replicas).map(Spot::Index).collect(),
            Some(Each::Cluster) => {
                let clusters = 0..self.clusters.len();
                clusters
                    .filter(|cluster| self.is_cluster_selected(*cluster, service))
                    .map(Spot::Cluster)
                    .collect()
            }
            Some(Each::Node) => (0..self.nodes.len())
                .filter(|node| self.is_selected(*node, service))
                .map(Spot::Node)
                .collect(),
        }
    }

    pub(super) fn is_wanted(&self, place: &Place) -> bool {
        self.service(place.app, &place.service)
            .is_some_and(|service| self.wanted_spots(service).contains(&place.spot))
    }

    /// Returns `true` if a node could run a place's next copy, once its present one is gone.
    pub(super) fn can_run(&self, node: usize, app: &App, service: &ServiceSpec, place: &Place) -> bool {
        let host = &self.nodes[node];
        let own = self
            .copies_at(place)
            .find(|(other, _)| *other == node)
            .map(|(_, process)| &process.workload.spec);
        let is_open = self.maintenance_of(node) == Some(Maintenance::Open);
        let is_possible = match place.spot {
            Spot::Index(_) => is_open,
            Spot::Cluster(cluster) => is_open && cluster == host.cluster,
            Spot::Node(pinned) => is_open && pinned == node,
        };
        let free = host.ledger.as_ref().map(Ledger::free).unwrap_or_default();
        let free = own.map_or_else(|| free.clone(), |spec| free.plus(&spec.resources));
        let demands = &app.spec.context.demands;
        let meets =
            |declared: Option<Level>, demanded| declared.unwrap_or_default().max(Level::Low) >= demanded;
        is_possible
            && self.is_selected(node, service)
            && service.spec.resources.fits_in(&free)
            && meets(host.config.traits.security, demands.security)
            && meets(host.config.traits.compliance, demands.compliance)
            && (!has_claim(&service.spec) || self.setting.claims.contains(&node))
            && self.suits_other_copies(node, service, place)
    }

    /// Returns `true` if a place may wait for a node that has its service's data.
    pub(super) fn may_await_data(&self, app: &App, service: &ServiceSpec, place: &Place) -> bool {
        let has_data_of =
            |node: &usize| self.history.data_hosts.contains(&(place.app, place.service.clone(), *node));
        let is_possible = |node: &usize| match place.spot {
            Spot::Index(_) => true,
            Spot::Cluster(cluster) => self.nodes[*node].cluster == cluster,
            Spot::Node(pinned) => pinned == *node,
        };
        let mut hosts = (0..self.nodes.len()).filter(has_data_of).filter(is_possible);
        // A copy that stays with its data cannot overlap with its successor.
        has_data(&service.spec)
            && hosts.any(|node| service.max_unavailable == 0 || !self.can_run(node, app, service, place))
    }

    /// Returns `true` if a copy on `node` would keep the limits of spread, and find its host ports free.
    fn suits_other_copies(&self, node: usize, service: &ServiceSpec, place: &Place) -> bool {
        let config = &self.nodes[node].config;
        let ports = ports_on(config, &service.spec);
        let mut on_node = 0;
        let mut in_cluster = 0;
        for (other_node, process) in self.copies() {
            let other = self.place_of(other_node, &process.workload);
            if other == *place {
                continue;
            }
            if other_node == node && !ports.is_disjoint(&ports_on(config, &process.workload.spec)) {
                return false;
            }
            if other.app == place.app && other.service == place.service {
                on_node += u32::from(other_node == node);
                in_cluster += u32::from(self.nodes[other_node].cluster == self.nodes[node].cluster);
            }
        }
        service.spread.per_node.is_none_or(|limit| on_node < limit)
            && service.spread.per_cluster.is_none_or(|limit| in_cluster < limit)
    }
}

/// Returns `true` if a service has a demand that [`World::can_run`] does not judge, and may thus wait anywhere.
pub(crate) fn has_unjudged_demands(app: &App, service: &ServiceSpec) -> bool {
    let context = &app.spec.context;
    context.channels.iter().any(|channel| channel.assured)
        || context.demands.energy_limit_percent.is_some()
        || service.spread.per_zone.is_some()
        // A replica that has finished keeps its share of a cluster, although it has no copy.
        || (service.spec.is_job() && service.spread.per_cluster.is_some())
}
