//! A replica with data on a node stays with it.
//!
//! The lead journals the node before it sends the first Commit there, and again once a copy was ready. From then
//! on the replica is *tied*: it gets no other node, and its mandate is not handed back, however long it waits.
//! Only an owner's word unties it: `dataPolicy: leaveBehind`, the removal of the node, or, in a drain, a fresh
//! checkpoint by which the application hands over its state. A replica that is not tied still prefers the node, and
//! any other start raises an event.
//!
//! The node is a field of the specification in the record `Mandated`, which a lead repeats when the node
//! changes. Unlike `Extended`, that record is one that voters of 0.2.0 can store.

use codeco_protocol::api::{DataPolicy, Each};
use codeco_protocol::data::{DataNode, LocalData};
use codeco_protocol::ids::{NodeId, NodeName, ReplicaId};
use codeco_protocol::messages::{Demand, DrainOutlook, FilterReason, RunPhase};
use codeco_protocol::resources::PODS;
use codeco_protocol::token::Token;
use codeco_protocol::units::BootTime;
use codeco_protocol::workload::{PartitionPolicy, WorkloadSpec};

use super::offers::Offer;
use super::replace::HomeReport;
use super::{Lead, LeadNote, LeadOutput, LeadRecord, Mandate, is_available};
use crate::ranking::score::{Candidate, Ranking};
use crate::rules::Rule;
use crate::rules::attempt::Stage;

/// A lead's knowledge of one replica's data.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct ReplicaData {
    /// The volumes of the current specification.
    local: Option<LocalData>,
    /// The node that has the data. It outlasts a version without volumes, which may be rolled back.
    node: Option<DataNode>,
    /// True from the event that the replica waits for its data until its next copy.
    is_awaited: bool,
}

/// The limit that its data puts on the place of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tie {
    /// Only the node of the data may run it.
    Node,
    /// Any node of this cluster may try, since Kubernetes tells each whether it reaches the volumes.
    Cluster,
}

/// The data that an event is about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataOnNode {
    /// The volumes.
    pub volumes: LocalData,
    /// The node that has them.
    pub node: NodeName,
}

impl ReplicaData {
    /// Reads the volumes of a journalled specification, and takes the node out of it.
    pub(super) fn take_from(spec: &mut WorkloadSpec) -> Self {
        Self { node: spec.take_data_node(), local: spec.local_data(), is_awaited: false }
    }

    /// Returns what outlasts a hand-back: the node, if a copy has served there.
    pub(super) fn kept_after_hand_back(&self) -> Option<Self> {
        let node = self.node.clone().filter(|node| node.has_served)?;
        Some(Self { node: Some(node), ..Self::default() })
    }

    pub(super) fn has_node(&self) -> bool {
        self.node.is_some()
    }

    fn placed(&self) -> Option<(&LocalData, &DataNode)> {
        self.local.as_ref().zip(self.node.as_ref())
    }

    /// Returns `true` if there is data that no other node can reach.
    pub(super) fn is_on_one_node(&self) -> bool {
        self.on_one_node().is_some()
    }

    /// Returns the volumes, if no other node can reach them.
    pub(super) fn on_one_node(&self) -> Option<&LocalData> {
        let (local, node) = self.placed()?;
        (!(node.is_kubernetes && local.is_in_claims())).then_some(local)
    }

    fn describe(&self) -> Option<DataOnNode> {
        self.placed().map(|(local, node)| DataOnNode { volumes: local.clone(), node: node.name.clone() })
    }
}

impl Mandate {
    /// Returns the node that has the replica's data, if its specification keeps any.
    #[must_use]
    pub fn data_node(&self) -> Option<&DataNode> {
        self.data.placed().map(|(_, node)| node)
    }

    /// Returns the record of this mandate.
    pub(super) fn record(&self, replica: &ReplicaId) -> LeadRecord {
        self.record_with(replica, self.data.node.as_ref())
    }

    fn record_with(&self, replica: &ReplicaId, data_node: Option<&DataNode>) -> LeadRecord {
        let mut spec = self.spec.clone();
        if let Some(node) = data_node {
            // No version gives a specification so many extensions that there is no room for this one.
            let _ = spec.set_data_node(node);
        }
        spec.set_range_state(self.range.as_deref());
        if let Some(copy) = self.lease_free {
            let _ = spec.set_lease_free(copy);
        }
        if self.is_unfenced {
            // Without room for the note, a new lead only waits longer.
            let _ = spec.set_unfenced();
        }
        LeadRecord::Mandated {
            replica: replica.clone(),
            epoch: self.epoch,
            mandate: self.mandate,
            spec,
            node_selector: self.node_selector.clone(),
            context: self.context.clone(),
            rules: self.rules.clone(),
        }
    }

    /// Returns `true` if `other` can differ from this mandate's record only in what the lead has added to the specification.
    pub(super) fn is_repeated_by(&self, other: &Self) -> bool {
        (self.epoch, self.mandate, &self.spec) == (other.epoch, other.mandate, &other.spec)
    }

    fn awaits_data(&self) -> bool {
        self.data.is_awaited && self.stage == Stage::Idle
    }

    /// Returns the node with the data that the replica waits for, if it does.
    #[must_use]
    pub fn awaited_node(&self) -> Option<NodeId> {
        if self.awaits_data() { self.data_node().map(|node| node.id) } else { None }
    }

    /// Returns the data that the replica waits for, if it does.
    pub(super) fn awaited_data(&self) -> Option<DataOnNode> {
        if self.awaits_data() { self.data.describe() } else { None }
    }

    /// Returns the report to the home for a replica that waits for its data. Its token names no copy. Without it
    /// the home would go on counting the last copy, of which a new lead knows nothing.
    pub(super) fn awaited_data_report(&self) -> Option<HomeReport> {
        let node = self.awaited_data()?.node;
        let last_report = self.reporting.last_report.as_ref();
        Some(HomeReport {
            token: Token { epoch: self.epoch, mandate: self.mandate, ..Token::default() },
            node,
            generation: last_report.map_or(self.spec.generation, |report| report.generation),
            run: RunPhase::Waiting,
            leaving: DrainOutlook::NotDraining,
        })
    }

    /// Ends the wait for the data, since the replica has a copy again.
    pub(super) fn end_wait_for_data(&mut self) {
        if std::mem::take(&mut self.data.is_awaited) {
            self.search.unplaceable_reported = false;
        }
    }

    /// Rules out all other nodes, if the node of the data can take the replica.
    pub(super) fn prefer_data_node(&self, ranking: &mut Ranking) {
        if let Some(node) = self.data_node().filter(|_| self.planned_node().is_none()) {
            // A machine that was installed anew has another id, and may have kept its disk.
            let is_same =
                |candidate: &Candidate| candidate.id == node.id || candidate.name == node.name.as_str();
            ranking.prefer(is_same, &elsewhere(node));
        }
    }
}

/// Returns the reason that rules out the nodes other than `node`.
pub(super) fn elsewhere(node: &DataNode) -> FilterReason {
    FilterReason::Other(format!("its data is on node {}", node.name))
}

impl Lead {
    /// Returns the limit that its data puts on a replica's place, if any.
    pub(super) fn tie(&self, m: &Mandate) -> Option<Tie> {
        let (local, node) = m.data.placed()?;
        let member = self.members.get(&node.id)?;
        // The copy on the drained node is stopped in any case, since only then can it leave a checkpoint.
        // A checkpoint that is not fresh may be older than the data.
        let copy = m.stage.placement();
        let has_handed_over = member.is_draining()
            && copy.is_none_or(|p| p.node != node.id)
            && m.checkpoint.as_ref().is_some_and(|stored| stored.is_fresh_for(copy.map(|p| p.token)));
        if local.policy == DataPolicy::LeaveBehind || !node.has_served || has_handed_over {
            return None;
        }
        Some(if m.data.is_on_one_node() { Tie::Node } else { Tie::Cluster })
    }

    /// Returns the only node that may run a replica, if it is tied to one.
    pub(super) fn tied_node(&self, replica: &ReplicaId) -> Option<&DataNode> {
        self.mandates.get(replica).filter(|m| self.tie(m) == Some(Tie::Node))?.data_node()
    }

    /// Returns `true` if a replica's only node is being drained. Its copy stops although no other will follow, so
    /// that the machine can be switched off without harm.
    pub(super) fn stops_for_drain(&self, replica: &ReplicaId) -> bool {
        let member = self.tied_node(replica).and_then(|node| self.members.get(&node.id));
        member.is_some_and(super::Member::is_draining)
    }

    /// Returns the node with the data of the replica that another home ran in this cluster. An adopter whose backup
    /// lacked that replica offers its successor under another index.
    pub(super) fn data_of_predecessor(&self, offer: &Offer) -> Option<&DataNode> {
        if offer.spec.each() != Some(Each::Cluster) || self.returned.contains_key(&offer.replica) {
            return None;
        }
        let held = self.mandates.of_service(&offer.replica);
        let in_use: Vec<NodeId> = held.filter_map(|(_, m)| Some(m.data_node()?.id)).collect();
        let with_index = |index| ReplicaId { index, ..offer.replica.clone() };
        let returned = self.returned.range(with_index(0)..=with_index(u32::MAX));
        let left = returned.filter(|(_, m)| m.epoch.owner != offer.epoch.owner);
        left.filter_map(|(_, m)| m.data.node.as_ref()).find(|node| !in_use.contains(&node.id))
    }

    /// Replays the data of a record `Mandated`, from which `mandate` was built. Returns the mandate, unless the
    /// record has changed nothing else.
    pub(super) fn replay_data(&mut self, replica: &ReplicaId, mut mandate: Mandate) -> Option<Mandate> {
        let returned = self.returned.remove(replica);
        let earlier_node = match self.mandates.get_mut(replica) {
            Some(known) if known.is_repeated_by(&mandate) => {
                known.data.node = mandate.data.node;
                known.is_unfenced = mandate.is_unfenced;
                known.lease_free = mandate.lease_free;
                known.range = mandate.range;
                return None;
            }
            Some(known) => {
                mandate.lease_free = mandate.lease_free.or(known.lease_free);
                known.data.node.clone()
            }
            None => returned.and_then(|returned| returned.data.node),
        };
        mandate.data.node = mandate.data.node.or(earlier_node);
        Some(mandate)
    }

    /// Journals the nodes of the copies that have become ready, or were adopted.
    pub(super) fn track_data(&mut self, out: &mut Vec<LeadOutput>) {
        let changed = self.mandates.awake().filter_map(|(replica, m)| {
            self.changed_data_node(m).map(|node| m.record_with(replica, Some(&node)))
        });
        for record in changed.collect::<Vec<_>>() {
            self.record(record, out);
        }
    }

    /// Returns the node to journal for a mandate's copy, if it differs from the known one.
    fn changed_data_node(&self, m: &Mandate) -> Option<DataNode> {
        let copy =
            m.stage.placement().filter(|_| m.stage.may_run() && Rule::DataHoldsItsNode.is_enabled())?;
        let id = copy.node;
        // An outdated copy may write data although the newest version keeps none, and that one may yet be undone.
        let may_write_data = m.data.local.is_some()
            || (m.is_outdated() && m.data.node.as_ref().is_some_and(|known| known.id == id));
        if !may_write_data {
            return None;
        }
        let member = self.members.get(&id)?;
        let has_served_before = m.data.node.as_ref().is_some_and(|known| known.id == id && known.has_served);
        // The version of an outdated copy may have had no volumes.
        let has_volumes = !m.is_outdated() || m.placed.with_data == Some(copy.token);
        let has_served = has_served_before || (has_volumes && is_available(m.placed.run));
        let is_news = match &m.data.node {
            Some(known) if known.id == id => has_served != known.has_served || known.name != member.name,
            _ if !has_volumes => false,
            // A copy that has not served may yet fail, and the replica then goes back to its data.
            Some(known) => has_served || !known.has_served,
            None => true,
        };
        // Only a kubelet limits the number of pods.
        let is_kubernetes = member.facts.as_ref()?.capacity.extended.contains_key(PODS);
        is_news.then(|| DataNode { id, name: member.name.clone(), is_kubernetes, has_served })
    }

    /// Journals the node to which the first Commit of an attempt is about to go, and reports the data that the
    /// copy will not find there.
    pub(super) fn before_commit(&mut self, replica: &ReplicaId, to: NodeId, out: &mut Vec<LeadOutput>) {
        let Some(m) = self.mandates.get_mut(replica) else { return };
        if m.data.is_awaited {
            self.unmet.remove(replica);
        }
        m.end_wait_for_data();
        if m.data_node().is_some_and(|node| node.id != to) && m.data.is_on_one_node() {
            let left = m.data.describe();
            let note = |data| LeadNote::DataLeft(replica.clone(), data, Some(self.name_of(to)));
            out.extend(left.map(note).map(LeadOutput::Note));
        }
        let Some(m) = self.mandates.get(replica) else { return };
        if let Some(node) = self.changed_data_node(m) {
            self.record(m.record_with(replica, Some(&node)), out);
        }
    }

    /// Forgets a node that has rejected the replica before it ever served there.
    pub(super) fn on_rejected(&mut self, replica: &ReplicaId, by: NodeId, out: &mut Vec<LeadOutput>) {
        let was_only_tried =
            |m: &&Mandate| m.data_node().is_some_and(|node| node.id == by && !node.has_served);
        if let Some(m) = self.mandates.get(replica).filter(was_only_tried) {
            self.record(m.record_with(replica, None), out);
        }
    }

    /// Reports, once, that a tied replica has found no node.
    pub(super) fn await_data(&mut self, replica: &ReplicaId, out: &mut Vec<LeadOutput>) {
        let Some(m) = self.mandates.get_mut(replica).filter(|m| !m.data.is_awaited) else { return };
        m.data.is_awaited = true;
        out.extend(
            m.data.describe().map(|data| LeadOutput::Note(LeadNote::AwaitsData(replica.clone(), data))),
        );
    }

    /// Has room made for a tied replica, if a node that may run it lacks only that. Its home asks for no bids,
    /// which do this for other replicas.
    pub(super) fn ask_for_room(&mut self, now: BootTime, replica: &ReplicaId, ranking: &Ranking) {
        let Some(m) = self.mandates.get(replica) else { return };
        let lacks_room = |node: &Candidate| matches!(node.filter_reason, Some(FilterReason::Insufficient(_)));
        if ranking.candidates.iter().any(lacks_room) && Rule::TiedReplicaGetsRoom.is_enabled() {
            let demand = Demand {
                replica: replica.clone(),
                resources: m.spec.resources.clone(),
                node_selector: m.node_selector.clone(),
                rules: m.rules.clone(),
                has_fence_policy: m.spec.partition == PartitionPolicy::Fence,
            };
            self.unmet.record(now, &m.context, &demand, &m.needs, Some(&m.ports));
            // A new node is of no use to a replica whose data is on another.
            if self.tie(m) != Some(Tie::Node) {
                let context = m.context.clone();
                let needs_source = m.needs.iter().any(|need| !need.preferred);
                self.await_room(now, &context, &demand, needs_source, super::growth::RETRY_VALID_FOR);
            }
        }
    }

    /// Reports the data of a replica that this cluster is about to give up.
    pub(super) fn report_data_left(&self, replica: &ReplicaId, out: &mut Vec<LeadOutput>) {
        let left = self.mandates.get(replica).and_then(|m| m.data.describe());
        out.extend(left.map(|data| LeadOutput::Note(LeadNote::DataLeft(replica.clone(), data, None))));
    }
}
