//! Services with one replica per matching node or cluster. The home *pins* a replica to each such *place*:
//! the replica runs there or nowhere.
//!
//! A place gets its replica once it is reachable and able to run it. It loses the replica only through an
//! explicit change: a drain, `node forget`, `cluster lost`, a new name, or labels that no longer match
//! (`deselection.rs`). A place that is silent, or not seen since a restart, keeps it.
//!
//! Kubernetes marks a drained node like a cordoned one. So such a node loses its replica only once the copy is
//! gone, which the lead proves by handing the mandate back.
//!
//! An override may give a cluster several replicas, or none. That is scaling, and does not wait for a rollout.
//!
//! Mandates, their count, checkpoints and finished jobs all belong to a replica's index. So a place keeps its
//! index when it loses the replica: its pin becomes *idle*. If it returns, its next copy waits for the end of
//! the last one and gets a higher token.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use bincode::{Decode, Encode};
use codeco_protocol::api::Each;
use codeco_protocol::demands::{HOSTNAME_LABEL, REGION_LABEL};
use codeco_protocol::ids::{AppUid, ClusterName, MemberId, NodeName, ReplicaId, ServiceName};
use codeco_protocol::messages::NodeFacts;
use codeco_protocol::scaling::Scaling;
use codeco_protocol::sources::SOURCES_LABEL;
use codeco_protocol::units::BootTime;
use codeco_protocol::workload::{PartitionPolicy, WorkloadSpec};

use super::{App, ClusterFacts, Home, HomeMandate, HomeOutput, HomeRecord, HomeReplica, ServiceSpec};
use crate::lead::is_eligible_for_demand;
use crate::rules::Rule;

/// Maximum number of pins per service. A scaled service may have as many again, for the minimum of further clusters.
const PINS_MAX: usize = 10_000;
/// Number of idle pins per service above which new places take the indices of places that are gone. An
/// autoscaler may name each node differently, and backups hold every idle pin.
const IDLE_PINS_MAX: usize = 256;

/// A cluster, and one of its nodes unless the whole cluster is meant.
type Place<'a> = (&'a ClusterName, Option<&'a NodeName>);
/// The number of replicas that are pinned to each place.
type Covered<'a> = BTreeMap<Place<'a>, u32>;
/// The pins to set or remove, by replica.
type PinChanges = BTreeMap<(ServiceName, u32), Option<Pin>>;

/// The cluster or node that a replica is pinned to.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Pin {
    /// The cluster.
    pub cluster: ClusterName,
    /// The node's name, and the last member with that name; `None` for a pin to a cluster.
    pub node: Option<(NodeName, MemberId)>,
}

/// The state of a place that has lost its replica, until it gets the next mandate.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Absence {
    /// The place has no replica.
    Idle {
        pin: Pin,
        /// The generation whose rollout took the replica, if one did.
        deselected_by: Option<u64>,
    },
    /// The place has its pin again. Like a new place, it waits for its wave.
    Returning,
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
    pub(super) fn target(&self) -> Place<'_> {
        (&self.cluster, self.node.as_ref().map(|(name, _)| name))
    }

    /// Returns `true` if the mandate is for another cluster or node, as can happen after restoring an old
    /// backup.
    pub(super) fn excludes(&self, held: &HomeMandate) -> bool {
        held.cluster != self.cluster
            || self.target().1.zip(held.node()).is_some_and(|(pinned, actual)| pinned != actual)
    }
}

impl HomeReplica {
    fn idle_pin(&self) -> Option<&Pin> {
        match &self.absence {
            Some(Absence::Idle { pin, .. }) => Some(pin),
            Some(Absence::Returning) | None => None,
        }
    }

    /// Returns the pin of the place that owns this index, whether or not it is idle.
    pub(super) fn place(&self) -> Option<&Pin> {
        self.pin.as_ref().or_else(|| self.idle_pin())
    }

    /// Returns `true` if the replica is wanted for a node, a cluster or a source.
    pub(super) fn has_place_in(&self, service: &ServiceSpec) -> bool {
        self.pin.is_some() || (self.active_tie().is_some() && service.is_per_source())
    }

    fn pin_to(&mut self, pin: Pin) {
        if self.place().map(Pin::target) != Some(pin.target()) {
            self.absence = None;
            if self.mandate.is_none() {
                // The index gets another place, so drop what is left from the previous one.
                self.finished = None;
                self.failed = None;
                self.checkpoint = None;
                self.schedule_reached = None;
                self.waiting = None;
            }
        } else if self.pin.is_none() {
            let needs_new_copy = self.mandate.as_ref().is_none_or(|held| held.recalling);
            self.absence = needs_new_copy.then_some(Absence::Returning);
        }
        self.pin = Some(pin);
    }

    fn unpin(&mut self) {
        if let Some(pin) = self.pin.take().filter(|_| Rule::PlaceKeepsItsIndex.is_enabled()) {
            self.absence = Some(Absence::Idle { pin, deselected_by: None });
            self.waiting = None;
        }
    }
}

impl App {
    /// Returns the entries of a service, by index.
    pub(super) fn entries(&self, service: &ServiceName) -> impl Iterator<Item = (u32, &HomeReplica)> {
        let all = self.replicas.range((service.clone(), 0)..=(service.clone(), u32::MAX));
        all.map(|((_, index), entry)| (*index, &**entry))
    }

    /// Returns the indices of a service's desired replicas, but for its idle spares.
    pub fn wanted(&self, service: &ServiceSpec) -> impl Iterator<Item = u32> {
        self.wanted_at_most(service).filter(|index| !self.is_idle_spare(&service.name, *index))
    }

    /// Returns the indices of all replicas that a service may run.
    pub(super) fn wanted_at_most(&self, service: &ServiceSpec) -> impl Iterator<Item = u32> {
        // The counted replicas come first, then the pinned ones beyond that count.
        let counted = self.counted(service);
        let pinned = self
            .entries(&service.name)
            .filter(move |(index, entry)| entry.has_place_in(service) && *index >= counted);
        (0..counted).chain(pinned.map(|(index, _)| index))
    }

    /// Returns the reason why a pinned replica waits, if one of the `leaving` copies is in its place. That copy has
    /// another index only after a change of `each`.
    pub(super) fn occupied_reason(
        &self,
        key: &(ServiceName, u32),
        leaving: &[(&(ServiceName, u32), &HomeMandate)],
    ) -> Option<String> {
        let Some(pin) = self.pin(key) else {
            return self.taken_source_reason(key, leaving.iter().map(|(other, _)| *other));
        };
        let (cluster, node) = pin.target();
        let is_in_place =
            |held: &HomeMandate| held.cluster == *cluster && node.is_none_or(|it| held.node() == Some(it));
        let ((service, index), _) =
            leaving.iter().find(|(other, held)| other.0 == key.0 && *other != key && is_in_place(held))?;
        Some(format!("waits until {service}-{index}, an earlier replica in its place, has stopped"))
    }

    /// Returns the number of a service's desired replicas, but for the parked ones.
    #[must_use]
    pub fn count_wanted(&self, service: &ServiceSpec) -> u32 {
        let is_scaled = self.scaling(&service.name).is_some();
        let is_parked =
            |index| is_scaled && self.replica(&service.name, index).is_some_and(HomeReplica::is_parked);
        u32::try_from(self.wanted(service).filter(|index| !is_parked(*index)).count()).unwrap_or(u32::MAX)
    }

    pub(super) fn pin(&self, key: &(ServiceName, u32)) -> Option<&Pin> {
        self.replicas.get(key)?.pin.as_ref()
    }

    pub(super) fn pinned_node(&self, key: &(ServiceName, u32)) -> Option<&NodeName> {
        self.pin(key)?.target().1
    }

    /// Returns the labels that a replica's node must have, including the host name of a pinned node.
    pub(super) fn selector(&self, service: &ServiceSpec, index: u32) -> Vec<(String, String)> {
        // A job may end its run in a place that has lost its pin, and must not go on elsewhere.
        let entry = self.replica(&service.name, index);
        let pin = entry
            .and_then(|entry| if service.spec.each().is_some() { entry.place() } else { entry.pin.as_ref() });
        let node = pin.and_then(|pin| pin.target().1);
        let hostname = node.map(|node| (HOSTNAME_LABEL.to_owned(), node.to_string()));
        // An older agent states no bound, so the other ends would refuse all its channels.
        let enforcing = service.spec.bound().map(|_| (SOURCES_LABEL.to_owned(), "true".to_owned()));
        let enforcing = enforcing.filter(|label| !service.node_selector.contains(label));
        service.node_selector.iter().cloned().chain(hostname).chain(enforcing).collect()
    }

    pub(super) fn set_pin(&mut self, key: (ServiceName, u32), pin: Option<Pin>) {
        let has_copy = self.replicas.get(&key).is_some_and(|entry| entry.mandate.is_some());
        let shares_places = self.service(&key.0).is_some_and(|service| self.has_counts_by_cluster(service));
        if let Some(pin) = pin.as_ref().filter(|_| has_copy && !shares_places) {
            // A copy that is in a place already brings its own index, which takes that place over from an idle one.
            let entries = self.replicas.range_mut((key.0.clone(), 0)..=(key.0.clone(), u32::MAX));
            let others = entries
                .filter(|(other, entry)| **other != key && entry.next_mandate > 0)
                .map(|(_, entry)| entry);
            others
                .filter(|entry| entry.idle_pin().is_some_and(|idle| idle.target() == pin.target()))
                .for_each(|entry| entry.absence = None);
        }
        let entry = self.replicas.get_or_default(key);
        match pin {
            Some(pin) => entry.pin_to(pin),
            None => entry.unpin(),
        }
    }
}

impl Home {
    /// Returns the mandates that are on their way out, of the services that never run twice in one place. Lost ones
    /// count once their cluster is back, because their copies may not have stopped yet.
    pub(super) fn leaving_mandates<'a>(
        &self,
        app: &'a App,
    ) -> Vec<(&'a (ServiceName, u32), &'a HomeMandate)> {
        let is_exclusive = |spec: &WorkloadSpec| {
            (spec.partition == PartitionPolicy::Fence || spec.is_job())
                && Rule::PlaceAwaitsItsCopy.is_enabled()
        };
        let mut leaving = Vec::new();
        for service in
            app.spec.services.iter().filter(|it| it.spec.each().is_some() && is_exclusive(&it.spec))
        {
            let name = &service.name;
            for (key, entry) in app.replicas.range((name.clone(), 0)..=(name.clone(), u32::MAX)) {
                let is_wanted = app.wants(name, key.1);
                let current = entry.mandate.iter().filter(|held| held.recalling || !is_wanted);
                let lost = entry.lost.iter().filter(|held| self.is_reachable(&held.cluster));
                leaving.extend(current.chain(lost).map(|held| (key, held)));
            }
        }
        leaving
    }

    /// Returns `true` if any service has one replica per node, or has needs.
    #[must_use]
    pub fn wants_nodes(&self) -> bool {
        !self.index.pinning_nodes.is_empty() || self.wants_sources()
    }

    /// Updates the known nodes like [`HomeInput::Nodes`](super::HomeInput::Nodes), but without acting on
    /// them.
    pub fn set_nodes(&mut self, nodes: Vec<ReportedNode>) {
        let nodes: Nodes =
            nodes.into_iter().map(|node| ((node.cluster.clone(), node.facts.name.clone()), node)).collect();
        if nodes != self.nodes {
            // Round trips change often, and decide nothing about sources.
            let course = |node: &ReportedNode| (node.id, node.facts.cordoned, node.facts.draining);
            let is_alike = |(one, other): (&ReportedNode, &ReportedNode)| {
                course(one) == course(other) && one.facts.labels == other.facts.labels
            };
            if !(nodes.keys().eq(self.nodes.keys()) && nodes.values().zip(self.nodes.values()).all(is_alike))
            {
                self.sources.node_names =
                    nodes.values().map(|node| (node.id, node.facts.name.clone())).collect();
                self.agenda.wake_all(self.index.needing.iter().copied());
            }
            self.nodes = nodes;
            self.agenda.wake_all(self.index.pinning_nodes.iter().copied());
        }
    }

    /// Returns the nodes to which replicas are pinned, each with its cluster.
    #[must_use]
    pub fn pinned_nodes(&self) -> BTreeSet<(ClusterName, MemberId)> {
        let apps = self.index.pinning_nodes.iter().filter_map(|uid| self.app(*uid));
        let pins = apps.flat_map(|app| app.replicas.values()).filter_map(|entry| entry.pin.as_ref());
        pins.filter_map(|pin| Some((pin.cluster.clone(), pin.node.as_ref()?.1))).collect()
    }

    /// Updates the pins and the ties to sources, and ends the waits for sources that have appeared.
    pub(super) fn pin_replicas(&mut self, now: BootTime, apps: &[AppUid], out: &mut Vec<HomeOutput>) {
        self.sources.now = now;
        let mut records = Vec::new();
        for (uid, app) in self.among(apps).filter(|(_, app)| !app.deleting && !app.is_awaiting_keepers()) {
            records.extend(self.pin_changes(app).into_iter().map(|((service, index), pin)| {
                HomeRecord::Pinned { replica: ReplicaId { app: *uid, service, index }, pin }
            }));
        }
        records.into_iter().for_each(|record| self.record(record, out));
        for uid in apps {
            self.tie_sources(*uid, out);
            self.retry_sourceless(now, *uid);
        }
    }

    /// Returns the pins to set or remove.
    pub(super) fn pin_changes(&self, app: &App) -> PinChanges {
        let has_node_pins = app.spec.services.iter().any(|service| service.spec.each() == Some(Each::Node));
        let alive: BTreeSet<MemberId> =
            if has_node_pins { self.nodes.values().map(|node| node.id).collect() } else { BTreeSet::new() };
        let mut changes = PinChanges::new();
        let mut pinned: BTreeMap<&ServiceName, Covered<'_>> = BTreeMap::new();
        for (key, entry) in &app.replicas {
            let Some(pin) = &entry.pin else { continue };
            let service = app.service(&key.0).filter(|service| !self.loses_pin(app, service, entry));
            let present = pinned.entry(&key.0).or_default().entry(pin.target()).or_default();
            // A cluster that is not in sight keeps its replicas, because its labels are unknown.
            let facts = self.clusters.get(&pin.cluster);
            let service = service.filter(|it| facts.is_none_or(|facts| *present < app.count_in(it, facts)));
            let updated = service.and_then(|service| self.updated_pin(service, pin, &alive));
            *present += u32::from(updated.is_some());
            if updated.as_ref() != Some(pin) {
                changes.insert(key.clone(), updated);
            }
        }
        for service in &app.spec.services {
            let Some(each) = service.spec.each().filter(|each| *each != Each::Source) else { continue };
            let covered = pinned.remove(&service.name).unwrap_or_default();
            let mut new_pins = self.unpinned_targets(app, service, each, &covered);
            let pins_max = if app.scaling(&service.name).is_some() { 2 * PINS_MAX } else { PINS_MAX };
            new_pins.truncate(pins_max.saturating_sub(covered.values().sum::<u32>() as usize));
            if !new_pins.is_empty() {
                self.assign_indices(app, &service.name, new_pins, &mut changes);
            }
        }
        changes
    }

    /// Returns `true` if a replica loses its pin now, because of its place's labels or a drain by Kubernetes.
    pub(super) fn loses_pin(&self, app: &App, service: &ServiceSpec, entry: &HomeReplica) -> bool {
        self.must_unpin_at_once(app, service, entry) || self.is_drained_by_kubernetes(app, service, entry)
    }

    /// Returns `true` if a replica has no copy, and a cordon of Kubernetes keeps the next one off its node.
    fn is_drained_by_kubernetes(&self, app: &App, service: &ServiceSpec, entry: &HomeReplica) -> bool {
        // A journal may lack a mandate whose copy runs. The roll call rules that out, and so does a hand-back.
        let is_journal_current = !app.inherited || entry.roll_call_done || !entry.declined.is_empty();
        let has_no_copy = entry.newest_held().is_none() && is_journal_current;
        // A job that has ended needs no node, and its result must stay in sight.
        let needs_copy = entry.finished.max(entry.failed) < Some(service.spec.generation);
        let node = entry.pin.as_ref().filter(|_| has_no_copy && needs_copy).and_then(|pin| self.node_of(pin));
        node.is_some_and(|node| node.facts.is_cordoned_against(&service.spec.pod_spec_json))
    }

    /// Returns the updated pin, or `None` if its place is closed or gone. `alive` has the ids of all live
    /// nodes.
    fn updated_pin(&self, service: &ServiceSpec, pin: &Pin, alive: &BTreeSet<MemberId>) -> Option<Pin> {
        // A cluster is closed if it is being drained, or an operator has declared it lost (written it off).
        if self.drained.contains(&pin.cluster) || self.written_off.clusters.contains(&pin.cluster) {
            return None;
        }
        match (service.spec.each()?, &pin.node, self.node_of(pin)) {
            (Each::Cluster, None, _) => Some(pin.clone()),
            (Each::Node, Some(_), Some(node)) => (!node.facts.draining).then(|| node.pin()),
            // A node that is not alive keeps its pin until an operator forgets it.
            (Each::Node, Some((_, id)), None) => {
                let is_renamed = alive.contains(id) && Rule::PinEndsWithItsName.is_enabled();
                (!is_renamed && !self.peers.overview.forgotten.contains(id)).then(|| pin.clone())
            }
            // The service has changed between one per node and one per cluster.
            _ => None,
        }
    }

    /// Returns the live node with the name in a pin. It is another member after its machine was installed
    /// anew.
    pub(super) fn node_of(&self, pin: &Pin) -> Option<&ReportedNode> {
        let (name, _) = pin.node.as_ref()?;
        self.nodes.get(&(pin.cluster.clone(), name.clone()))
    }

    /// Returns `true` if a replica is pinned to a cordoned node, which starts no copy.
    pub(super) fn is_pinned_to_cordon(&self, service: &ServiceSpec, entry: &HomeReplica) -> bool {
        let node = entry.pin.as_ref().and_then(|pin| self.node_of(pin));
        node.is_some_and(|node| {
            node.facts.cordoned || node.facts.is_cordoned_against(&service.spec.pod_spec_json)
        }) && Rule::CordonTakesNoSlot.is_enabled()
    }

    /// Returns a pin for each replica that a place could run and lacks.
    fn unpinned_targets(
        &self,
        app: &App,
        service: &ServiceSpec,
        each: Each,
        covered: &Covered<'_>,
    ) -> Vec<Pin> {
        let is_open = |facts: &&ClusterFacts| {
            facts.reachable
                && facts.suits(service)
                && self.rule_against(app, service, facts).is_none()
                && !self.drained.contains(&facts.name)
                && !self.written_off.clusters.contains(&facts.name)
        };
        if each == Each::Cluster {
            let base = app.scaling(&service.name).map(Scaling::base);
            let mut total = covered.values().sum::<u32>() as usize;
            let lacking = |facts: &ClusterFacts| {
                let present = covered.get(&(&facts.name, None)).copied().unwrap_or(0);
                // The spares of some clusters must not cost others their minimum.
                let most = base.filter(|_| total >= PINS_MAX).unwrap_or(u32::MAX);
                let count = app.count_in(service, facts).min(most).saturating_sub(present);
                total += count as usize;
                std::iter::repeat_n(Pin { cluster: facts.name.clone(), node: None }, count as usize)
            };
            return self.clusters.values().filter(is_open).flat_map(lacking).take(2 * PINS_MAX).collect();
        }
        // The index `u32::MAX` stands for a new replica that has no pin.
        let key = (service.name.clone(), u32::MAX);
        let Some((demand, _)) = app.demand(app.spec.context.uid, &key) else { return Vec::new() };
        // A node qualifies if it is not cordoned, has no replica yet, is in an open cluster and meets the
        // replica's rules.
        let can_run = |node: &&ReportedNode| {
            let present = covered.get(&(&node.cluster, Some(&node.facts.name))).copied().unwrap_or(0);
            let is_candidate = !node.facts.cordoned && present == 0;
            self.clusters.get(&node.cluster).filter(|facts| is_candidate && is_open(facts)).is_some_and(
                |facts| {
                    let demand = self.demand_in(app, &key, service, facts, demand.clone());
                    app.count_in(service, facts) > 0
                        && self.is_compliant(app, &node.facts)
                        && is_eligible_for_demand(&app.spec.context, &demand, &node.facts)
                },
            )
        };
        self.nodes.values().filter(can_run).map(ReportedNode::pin).collect()
    }

    /// Assigns each new pin an index. In order of preference: that of a copy already in the place, so that it
    /// keeps running; the one that the place had before; a free one.
    fn assign_indices(&self, app: &App, service: &ServiceName, new_pins: Vec<Pin>, changes: &mut PinChanges) {
        // A pending change takes precedence over the entry's current pin.
        let mut unpinned: BTreeMap<u32, &HomeReplica> = app
            .entries(service)
            .filter(|(index, entry)| changes.get(&(service.clone(), *index)).unwrap_or(&entry.pin).is_none())
            .collect();
        let mut assign = |index: u32, pin: Pin| changes.insert((service.clone(), index), Some(pin));

        let mut copies: Vec<(u32, &HomeMandate)> = unpinned
            .iter()
            .filter_map(|(index, entry)| Some((*index, entry.mandate.as_ref()?)))
            .filter(|(_, held)| !held.recalling)
            .collect();
        // A place's last copy may still be stopping, and only its own index waits for that.
        let stopping = unpinned.values().filter(|it| it.mandate.as_ref().is_some_and(|held| held.recalling));
        let occupied: BTreeSet<Place<'_>> =
            stopping.filter_map(|entry| Some(HomeReplica::idle_pin(entry)?.target())).collect();
        let mut without_copy = Vec::new();
        for pin in new_pins {
            let is_occupied = occupied.contains(&pin.target());
            // The replica that had the place before has its data, even if it has no copy now.
            let had_place =
                |index: &u32| unpinned[index].idle_pin().is_some_and(|idle| idle.target() == pin.target());
            let in_place = copies.iter().enumerate().filter(|(_, (index, held))| {
                (held.node().is_some() || had_place(index)) && !pin.excludes(held) && !is_occupied
            });
            if let Some((position, _)) = in_place.min_by_key(|(_, (index, _))| !had_place(index)) {
                let (index, _) = copies.remove(position);
                unpinned.remove(&index);
                assign(index, pin);
            } else {
                without_copy.push(pin);
            }
        }

        let mut idle: Vec<(u32, &HomeReplica)> =
            unpinned.into_iter().filter(|(_, entry)| entry.idle_pin().is_some()).collect();
        // A journal of 0.2.0 may show a place under several indices. The one with the highest tokens is first.
        idle.sort_by_key(|(_, entry)| entry.next_mandate);
        // The replicas of one cluster come in the order of their indices and go in reverse, so that scaling down
        // keeps the one with the oldest data.
        let shares_places = app.service(service).is_some_and(|service| app.has_counts_by_cluster(service));
        let mut highest: BTreeMap<Place<'_>, u32> = BTreeMap::new();
        if shares_places {
            idle.sort_by_key(|(index, _)| Reverse(*index));
            highest.extend(
                app.entries(service).filter_map(|(index, entry)| Some((entry.place()?.target(), index))),
            );
        }
        let mut earlier_indices: BTreeMap<Place<'_>, Vec<u32>> = BTreeMap::new();
        for (index, pin) in idle.iter().filter_map(|(index, entry)| Some((*index, entry.idle_pin()?))) {
            earlier_indices.entry(pin.target()).or_default().push(index);
        }
        let is_free = |index: &u32| {
            app.replica(service, *index)
                .is_none_or(|entry| entry.place().is_none() && entry.newest_held().is_none())
        };
        let abandoned = idle.iter().filter(|(_, entry)| self.is_abandoned(entry)).map(|(index, _)| *index);
        let mut free =
            abandoned.take(idle.len().saturating_sub(IDLE_PINS_MAX)).chain((0..u32::MAX).filter(is_free));
        let mut taken = BTreeSet::new();
        for pin in &without_copy {
            let earlier = earlier_indices.get_mut(&pin.target()).and_then(Vec::pop);
            let index = earlier.or_else(|| match highest.get(&pin.target()).filter(|_| shares_places) {
                Some(last) => (*last..u32::MAX).find(|index| is_free(index) && !taken.contains(index)),
                None => free.find(|index| !taken.contains(index)),
            });
            let Some(index) = index else { continue };
            taken.insert(index);
            let last = highest.entry(pin.target()).or_default();
            *last = index.max(*last);
            assign(index, pin.clone());
        }
    }

    /// Returns `true` for an idle pin whose place is not in sight and holds no mandate.
    fn is_abandoned(&self, entry: &HomeReplica) -> bool {
        let is_in_sight = |pin: &Pin| match pin.node {
            Some(_) => self.node_of(pin).is_some(),
            None => self.clusters.contains_key(&pin.cluster),
        };
        entry.newest_held().is_none() && !entry.idle_pin().is_some_and(is_in_sight)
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
        self.unmet_labels(service).next().is_none()
    }

    /// Returns the keys of the labels that keep a service out of the cluster.
    pub(super) fn unmet_labels<'a>(&'a self, service: &'a ServiceSpec) -> impl Iterator<Item = &'a str> {
        let missing =
            service.cluster_selector.iter().filter(|(key, value)| self.labels.get(key) != Some(value));
        // The region matters only if the cluster has one and the service restricts its regions.
        let region = self.labels.get(REGION_LABEL).filter(|_| !service.regions.is_empty());
        let is_elsewhere = region.is_some_and(|region| !service.regions.contains(region));
        missing.map(|(key, _)| key.as_str()).chain(is_elsewhere.then_some(REGION_LABEL))
    }
}
