//! Services with one replica per matching node or cluster. The home *pins* a replica to each such *target*:
//! the replica runs there or nowhere.
//!
//! A target gets its replica once it is reachable and able to run it. It loses the replica only through an
//! explicit change: different labels, a drain, `node forget` or `cluster lost`. A target that is silent, or
//! not seen since a restart, keeps it.

use std::collections::{BTreeMap, BTreeSet};

use bincode::{Decode, Encode};
use codeco_protocol::api::Each;
use codeco_protocol::demands::{HOSTNAME_LABEL, REGION_LABEL};
use codeco_protocol::ids::{AppUid, ClusterName, MemberId, NodeName, ReplicaId, ServiceName};
use codeco_protocol::messages::{Demand, NodeFacts};

use super::{App, ClusterFacts, Home, HomeMandate, HomeOutput, HomeRecord, HomeReplica, ServiceSpec};
use crate::lead::{has_labels, is_eligible_for_demand};

/// Maximum number of pins per service.
const PINS_MAX: usize = 10_000;

/// The cluster or node that a replica is pinned to.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Pin {
    /// The cluster.
    pub cluster: ClusterName,
    /// The node's name, and the last member with that name; `None` for a pin to a cluster.
    pub node: Option<(NodeName, MemberId)>,
}

/// A node as described by its own published facts.
#[derive(Debug, Clone, PartialEq)]
pub struct ReportedNode {
    /// Its cluster.
    pub cluster: ClusterName,
    /// The member.
    pub id: MemberId,
    /// Name, labels and maintenance state.
    pub facts: NodeFacts,
}

/// The nodes that are alive.
pub(super) type Nodes = BTreeMap<(ClusterName, NodeName), ReportedNode>;

impl Pin {
    pub(super) fn target(&self) -> (&ClusterName, Option<&NodeName>) {
        (&self.cluster, self.node.as_ref().map(|(name, _)| name))
    }

    /// Returns `true` if the mandate is for another cluster or node, as can happen after restoring an old
    /// backup.
    pub(super) fn excludes(&self, held: &HomeMandate) -> bool {
        held.cluster != self.cluster
            || self.target().1.zip(held.node()).is_some_and(|(pinned, actual)| pinned != actual)
    }
}

impl App {
    /// Returns the entries of a service, by index.
    fn entries(&self, service: &ServiceName) -> impl Iterator<Item = (u32, &HomeReplica)> {
        let all = self.replicas.range((service.clone(), 0)..=(service.clone(), u32::MAX));
        all.map(|((_, index), entry)| (*index, &**entry))
    }

    /// Returns the indices of a service's desired replicas.
    pub fn wanted(&self, service: &ServiceSpec) -> impl Iterator<Item = u32> {
        // The counted replicas come first, then the pinned ones beyond that count.
        let pinned = self
            .entries(&service.name)
            .filter(|(index, entry)| entry.pin.is_some() && *index >= service.replicas);
        (0..service.replicas).chain(pinned.map(|(index, _)| index))
    }

    /// Returns the number of a service's desired replicas.
    #[must_use]
    pub fn count_wanted(&self, service: &ServiceSpec) -> u32 {
        u32::try_from(self.wanted(service).count()).unwrap_or(u32::MAX)
    }

    pub(super) fn pin(&self, key: &(ServiceName, u32)) -> Option<&Pin> {
        self.replicas.get(key)?.pin.as_ref()
    }

    /// Returns the labels that a replica's node must have, including the host name of a pinned node.
    pub(super) fn selector(&self, service: &ServiceSpec, index: u32) -> Vec<(String, String)> {
        let node = self.replica(&service.name, index).and_then(|entry| entry.pin.as_ref()?.target().1);
        let hostname = node.map(|node| (HOSTNAME_LABEL.to_owned(), node.to_string()));
        service.node_selector.iter().cloned().chain(hostname).collect()
    }

    pub(super) fn set_pin(&mut self, key: (ServiceName, u32), pin: Option<Pin>) {
        let entry = self.replicas.entry(key).or_default();
        if entry.pin.as_ref().map(Pin::target) != pin.as_ref().map(Pin::target) && entry.mandate.is_none() {
            // The index gets another target, so drop what is left from the previous one.
            (entry.finished, entry.checkpoint, entry.waiting) = (None, None, None);
        }
        entry.pin = pin;
    }
}

impl Home {
    /// Returns `true` if any service has one replica per node.
    #[must_use]
    pub fn wants_nodes(&self) -> bool {
        !self.index.pinning_nodes.is_empty()
    }

    /// Updates the known nodes like [`HomeInput::Nodes`](super::HomeInput::Nodes), but without acting on
    /// them.
    pub fn set_nodes(&mut self, nodes: Vec<ReportedNode>) {
        let nodes: Nodes =
            nodes.into_iter().map(|node| ((node.cluster.clone(), node.facts.name.clone()), node)).collect();
        if nodes != self.nodes {
            self.nodes = nodes;
            self.agenda.wake_all(self.index.pinning_nodes.iter().copied());
        }
    }

    pub(super) fn pin_replicas(&mut self, apps: &[AppUid], out: &mut Vec<HomeOutput>) {
        let mut records = Vec::new();
        for (uid, app) in self.among(apps).filter(|(_, app)| !app.deleting && !app.is_awaiting_keepers()) {
            records.extend(self.pin_changes(app).into_iter().map(|((service, index), pin)| {
                HomeRecord::Pinned { replica: ReplicaId { app: *uid, service, index }, pin }
            }));
        }
        records.into_iter().for_each(|record| self.record(record, out));
    }

    /// Returns the pins to set or remove, by replica.
    pub(super) fn pin_changes(&self, app: &App) -> BTreeMap<(ServiceName, u32), Option<Pin>> {
        let mut changes = BTreeMap::new();
        let mut pinned: BTreeMap<&ServiceName, BTreeSet<_>> = BTreeMap::new();
        for (key, pin) in app.replicas.iter().filter_map(|(key, entry)| Some((key, entry.pin.as_ref()?))) {
            let updated = app.service(&key.0).and_then(|service| self.updated_pin(service, pin));
            if updated.is_some() {
                pinned.entry(&key.0).or_default().insert(pin.target());
            }
            if updated.as_ref() != Some(pin) {
                changes.insert(key.clone(), updated);
            }
        }
        for service in &app.spec.services {
            let Some(each) = service.spec.each() else { continue };
            let covered = pinned.remove(&service.name).unwrap_or_default();
            let mut new_pins = self.unpinned_targets(app, service, each, &covered);
            new_pins.truncate(PINS_MAX.saturating_sub(covered.len()));
            assign_indices(app, &service.name, new_pins, &mut changes);
        }
        changes
    }

    /// Returns the updated pin, or `None` if its target should lose the replica.
    fn updated_pin(&self, service: &ServiceSpec, pin: &Pin) -> Option<Pin> {
        // A cluster is closed if it is being drained, or an operator has declared it lost (written it off).
        let is_cluster_closed =
            self.drained.contains(&pin.cluster) || self.written_off.clusters.contains(&pin.cluster);
        if is_cluster_closed || self.clusters.get(&pin.cluster).is_some_and(|facts| !facts.suits(service)) {
            return None;
        }
        match (service.spec.each()?, &pin.node) {
            (Each::Cluster, None) => Some(pin.clone()),
            (Each::Node, Some((name, id))) => match self.nodes.get(&(pin.cluster.clone(), name.clone())) {
                Some(node) => (!node.facts.draining && has_labels(&service.node_selector, &node.facts))
                    .then(|| node.pin()),
                // A node that is not alive keeps its pin until an operator forgets it.
                None => (!self.peers.overview.forgotten.contains(id)).then(|| pin.clone()),
            },
            // The service has changed between one per node and one per cluster.
            _ => None,
        }
    }

    /// Returns the targets that could run a replica of the service and have none.
    fn unpinned_targets(
        &self,
        app: &App,
        service: &ServiceSpec,
        each: Each,
        covered: &BTreeSet<(&ClusterName, Option<&NodeName>)>,
    ) -> Vec<Pin> {
        let is_open = |facts: &&ClusterFacts| {
            facts.reachable
                && facts.suits(service)
                && self.rule_against(app, service, &facts.name).is_none()
                && !self.drained.contains(&facts.name)
                && !self.written_off.clusters.contains(&facts.name)
        };
        if each == Each::Cluster {
            let open = self
                .clusters
                .values()
                .filter(is_open)
                .filter(|facts| !covered.contains(&(&facts.name, None)));
            return open.map(|facts| Pin { cluster: facts.name.clone(), node: None }).collect();
        }
        // The index `u32::MAX` stands for a new replica that has no pin.
        let key = (service.name.clone(), u32::MAX);
        let Some((demand, _)) = app.demand(app.spec.context.uid, &key) else { return Vec::new() };
        // A node qualifies if it is not cordoned, has no replica yet, is in an open cluster and meets the
        // replica's rules.
        let can_run = |node: &&ReportedNode| {
            let is_candidate =
                !node.facts.cordoned && !covered.contains(&(&node.cluster, Some(&node.facts.name)));
            self.clusters.get(&node.cluster).filter(|facts| is_candidate && is_open(facts)).is_some_and(
                |facts| {
                    let demand =
                        Demand { rules: self.rules_for(app, &key, service, facts), ..demand.clone() };
                    is_eligible_for_demand(&app.spec.context, &demand, &node.facts)
                },
            )
        };
        self.nodes.values().filter(can_run).map(ReportedNode::pin).collect()
    }
}

/// Assigns each new pin an index: that of a copy already on the target, so that it keeps running, or else the
/// lowest free one.
fn assign_indices(
    app: &App,
    service: &ServiceName,
    new_pins: Vec<Pin>,
    changes: &mut BTreeMap<(ServiceName, u32), Option<Pin>>,
) {
    // A pending change takes precedence over the entry's current pin.
    let is_unpinned = |index: u32, entry: &HomeReplica| {
        changes.get(&(service.clone(), index)).unwrap_or(&entry.pin).is_none()
    };
    // The copies whose replica has no pin and whose mandate is not being taken back.
    let mut unpinned_copies: Vec<(u32, &HomeMandate)> = app
        .entries(service)
        .filter(|(index, entry)| is_unpinned(*index, entry))
        .filter_map(|(index, entry)| Some((index, entry.mandate.as_ref().filter(|held| !held.recalling)?)))
        .collect();
    let is_free = |index: &u32| {
        app.replica(service, *index).is_none_or(|entry| entry.pin.is_none() && entry.newest_held().is_none())
    };
    let mut free = (0..u32::MAX).filter(is_free);
    for pin in new_pins {
        let on_target =
            unpinned_copies.iter().position(|(_, held)| held.node().is_some() && !pin.excludes(held));
        if let Some(index) =
            on_target.map(|position| unpinned_copies.remove(position).0).or_else(|| free.next())
        {
            changes.insert((service.clone(), index), Some(pin));
        }
    }
}

impl ReportedNode {
    fn pin(&self) -> Pin {
        Pin { cluster: self.cluster.clone(), node: Some((self.facts.name.clone(), self.id)) }
    }
}

impl ClusterFacts {
    /// Returns the first label that the service requires of a cluster and this one lacks.
    pub(super) fn missing_label<'a>(&self, service: &'a ServiceSpec) -> Option<&'a (String, String)> {
        service.cluster_selector.iter().find(|(key, value)| self.labels.get(key) != Some(value))
    }

    /// Returns `true` if the cluster has the labels that the service requires and is not in an excluded
    /// region.
    pub(super) fn suits(&self, service: &ServiceSpec) -> bool {
        // The region matters only if the cluster has one and the service restricts its regions.
        let region = self.labels.get(REGION_LABEL).filter(|_| !service.regions.is_empty());
        self.missing_label(service).is_none() && region.is_none_or(|region| service.regions.contains(region))
    }
}
