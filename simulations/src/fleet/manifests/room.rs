//! The places that a service should have and the nodes that can run it, judged without the cores. A `host` is the
//! index of a machine.

use codeco_placement::home::{App, ServiceSpec};
use codeco_placement::ledger::Ledger;
use codeco_protocol::api::Each;
use codeco_protocol::demands::{Level, REGION_LABEL};
use codeco_protocol::ids::ReplicaId;

use super::super::world::World;
use crate::engine::ports::ports_on;
use crate::schedules::manifests::{Place, Spot, has_claim, has_data};

impl World {
    /// Returns the present specification of a replica, unless its home is down.
    pub(super) fn service_of(&self, replica: &ReplicaId) -> Option<&ServiceSpec> {
        let (_, app) = *self.apps().get(&replica.app)?;
        app.spec.services.iter().find(|service| service.name == replica.service)
    }

    fn is_cluster_selected(&self, cluster: usize, service: &ServiceSpec) -> bool {
        let mut labels = self.cluster_labels(cluster);
        if let Some(rules) = &self.setting.rules {
            rules.correct_labels(&self.clusters[cluster], &mut labels);
        }
        let region = labels.get(REGION_LABEL);
        service.cluster_selector.iter().all(|(label, value)| labels.get(label) == Some(value))
            && (service.regions.is_empty() || region.is_some_and(|region| service.regions.contains(region)))
    }

    /// Returns `true` if a node and its cluster have the labels that a service asks for.
    pub(super) fn is_selected(&self, host: usize, service: &ServiceSpec) -> bool {
        self.machines[host].node.as_ref().is_some_and(|node| {
            service.node_selector.iter().all(|label| node.ledger.labels.contains(label))
                && self.is_cluster_selected(node.cluster, service)
        })
    }

    /// Returns the spots at which a service should have a replica.
    pub(super) fn wanted_spots(&self, service: &ServiceSpec) -> Vec<Spot> {
        let open = (0..self.clusters.len()).filter(|cluster| !self.is_drained(*cluster));
        match service.spec.each() {
            None => (0..service.replicas).map(Spot::Index).collect(),
            Some(Each::Cluster) => open
                .filter(|cluster| self.is_cluster_selected(*cluster, service))
                .map(Spot::Cluster)
                .collect(),
            Some(Each::Node) => {
                let hosts = open.flat_map(|cluster| self.nodes_of(cluster));
                hosts.filter(|host| self.is_selected(*host, service)).map(Spot::Node).collect()
            }
        }
    }

    /// Returns `true` if a copy on `host` would belong to `spot`.
    fn covers(&self, spot: Spot, host: usize) -> bool {
        match spot {
            Spot::Index(_) => true,
            Spot::Cluster(cluster) => self.cluster_of(host) == cluster,
            Spot::Node(pinned) => pinned == host,
        }
    }

    /// Returns `true` if a node could run a place's next copy, once its present one is gone.
    pub(super) fn can_run(&self, host: usize, app: &App, service: &ServiceSpec, place: &Place) -> bool {
        let machine = &self.machines[host];
        let Some(node) = machine.node.as_ref().filter(|_| self.covers(place.spot, host)) else {
            return false;
        };
        let ledger = machine.process.as_ref().and_then(|process| process.ledger.as_ref());
        let own = self.copies_at(place).filter(|(other, _)| *other == host);
        let free = own.fold(ledger.map(Ledger::free).unwrap_or_default(), |free, (_, process)| {
            free.plus(&process.workload.spec.resources)
        });
        let demands = &app.spec.context.demands;
        let meets =
            |declared: Option<Level>, demanded| declared.unwrap_or_default().max(Level::Low) >= demanded;
        !self.is_drained(node.cluster)
            && self.is_selected(host, service)
            && service.spec.resources.fits_in(&free)
            && meets(node.ledger.traits.security, demands.security)
            && meets(node.ledger.traits.compliance, demands.compliance)
            && (!has_claim(&service.spec) || self.setting.claims.contains(&host))
            && self.suits_other_copies(host, service, place)
    }

    /// Returns `true` if a place may wait for a node that has its service's data.
    pub(super) fn may_await_data(&self, app: &App, service: &ServiceSpec, place: &Place) -> bool {
        let has_data_of =
            |host: &usize| self.history.data_hosts.contains(&(place.app, place.service.clone(), *host));
        let mut hosts =
            (0..self.machines.len()).filter(has_data_of).filter(|host| self.covers(place.spot, *host));
        // A copy that stays with its data cannot overlap with its successor.
        has_data(&service.spec)
            && hosts.any(|host| service.max_unavailable == 0 || !self.can_run(host, app, service, place))
    }

    /// Returns `true` if a copy on `host` would keep the limits of spread, and find its ports free.
    fn suits_other_copies(&self, host: usize, service: &ServiceSpec, place: &Place) -> bool {
        let Some(node) = &self.machines[host].node else { return false };
        let ports = ports_on(&node.ledger, &service.spec);
        let mut on_node = 0;
        let mut in_cluster = 0;
        for (other_host, process) in self.copies() {
            let other = self.place_of(other_host, &process.workload);
            if other == *place {
                continue;
            }
            if other_host == host && !ports.is_disjoint(&ports_on(&node.ledger, &process.workload.spec)) {
                return false;
            }
            if other.app == place.app && other.service == place.service {
                on_node += u32::from(other_host == host);
                in_cluster += u32::from(self.cluster_of(other_host) == node.cluster);
            }
        }
        service.spread.per_node.is_none_or(|limit| on_node < limit)
            && service.spread.per_cluster.is_none_or(|limit| in_cluster < limit)
    }
}
