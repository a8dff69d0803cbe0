//! Ports as resources of a node: no two copies on it use the same one.
//!
//! A pod has a network of its own, and takes only its host ports from the node. A process shares the node's
//! network, so there every `containerPort` counts too. A node says so with [`HOST_NETWORK_LABEL`].

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::demands::HOST_NETWORK_LABEL;
use codeco_protocol::host_ports::{HostPorts, NeededPorts};
use codeco_protocol::ids::{NodeId, ReplicaId};
use codeco_protocol::messages::{HeldBrief, HeldPhase, HeldReplica, RunPhase};
use codeco_protocol::token::Token;
use codeco_protocol::workload::WorkloadSpec;

use super::constraints::{NodeRequest, label};
use super::{Lead, Mandate, Member};
use crate::rules::Rule;

/// The network in which a node runs its copies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Network {
    /// Each copy has its own.
    Own,
    /// All share that of the node.
    Host,
}

/// The ports that a copy needs for itself, each like `8080/TCP`.
#[derive(Debug, Clone, PartialEq, Eq, Default, bincode::Encode, bincode::Decode)]
pub(super) struct Ports {
    on_any_node: BTreeSet<String>,
    in_host_network: BTreeSet<String>,
}

impl Ports {
    pub(super) fn of(spec: &WorkloadSpec) -> Self {
        Self { on_any_node: spec.host_ports(), in_host_network: spec.ports_in_host_network() }
    }

    /// Returns the ports that a bid request names, by service.
    pub(super) fn in_bid(needed: NeededPorts) -> BTreeMap<String, Self> {
        let of = |ports: HostPorts| Self {
            on_any_node: BTreeSet::from_iter(ports.on_any_node),
            in_host_network: BTreeSet::from_iter(ports.in_host_network),
        };
        needed.by_service.into_iter().map(|(service, ports)| (service, of(ports))).collect()
    }

    fn taken_in(&self, network: Network) -> impl Iterator<Item = &String> {
        let further = (network == Network::Host).then_some(&self.in_host_network);
        self.on_any_node.iter().chain(further.into_iter().flatten())
    }

    /// Returns a port that both need in this network.
    fn shared_with(&self, other: &Self, network: Network) -> Option<&str> {
        let is_taken = |port: &&String| other.taken_in(network).any(|taken| taken == *port);
        self.taken_in(network).find(is_taken).map(String::as_str)
    }
}

impl Member {
    fn network(&self) -> Network {
        match self.facts.as_ref().and_then(|facts| label(facts, HOST_NETWORK_LABEL)) {
            Some("true") => Network::Host,
            _ => Network::Own,
        }
    }
}

impl Mandate {
    /// Returns the node and the ports of each copy. An outdated copy has those that it was placed with.
    fn ports_of_copies(&self) -> impl Iterator<Item = (NodeId, &Ports)> {
        let current = self.stage.placement().filter(|_| !self.has_spent_copy());
        let current = current.map(|placement| (placement.node, &self.placed.ports));
        let outgoing = self.change.outgoing.as_ref().map(|copy| (copy.placement.node, &copy.ports));
        current.into_iter().chain(outgoing)
    }
}

impl Lead {
    /// Returns the nodes on which another replica uses one of the requested ports, each with one such port.
    pub(super) fn ports_taken<'a>(&'a self, request: &NodeRequest<'a>) -> BTreeMap<NodeId, &'a str> {
        // Most requests can meet no conflict, and are spared a visit to every mandate.
        let may_conflict = |wanted: &&Ports| {
            let has_host_network = || self.members.values().any(|member| member.network() == Network::Host);
            !wanted.on_any_node.is_empty() || (!wanted.in_host_network.is_empty() && has_host_network())
        };
        let wanted = request.ports.filter(|_| Rule::PortsAreResources.is_enabled());
        let Some(wanted) = wanted.filter(may_conflict) else { return BTreeMap::new() };
        let others = self.mandates.iter().filter(|(replica, _)| *replica != request.replica);
        let placed = others.flat_map(|(_, mandate)| mandate.ports_of_copies());
        let tentative = request.tentative.iter().filter(|copy| is_sibling(copy.replica, request.replica));
        let conflict = |(node, ports): (NodeId, &Ports)| {
            Some((node, wanted.shared_with(ports, self.members.get(&node)?.network())?))
        };
        // A stray may be of any version, so one whose ports are unknown counts as having the wanted ones.
        let strays = self.members.iter().flat_map(|(node, member)| {
            let strays =
                member.listed().filter(|copy| copy.replica != *request.replica && self.is_stray(copy));
            strays.map(|copy| (*node, member.ports.get(&copy.token).unwrap_or(wanted)))
        });
        let in_bid = tentative.map(|copy| copy.node).chain(request.summed_siblings().map(|(node, _)| node));
        strays.chain(in_bid.map(|node| (node, wanted))).chain(placed).filter_map(conflict).collect()
    }

    pub(super) fn note_reported_ports(&mut self, node: NodeId, held: &[HeldReplica]) {
        if let Some(member) = self.members.get_mut(&node) {
            member.ports = held.iter().map(|copy| (copy.brief.token, Ports::of(&copy.spec))).collect();
        }
    }

    /// Notes the ports of a copy that is given up on an unreachable node. It may come back, and then runs until its
    /// replacement is ready.
    pub(super) fn keep_ports_of_lost_copy(&mut self, node: NodeId, replica: &ReplicaId, token: Token) {
        if let Some((mandate, member)) = self.mandates.get(replica).zip(self.members.get_mut(&node)) {
            member.ports.retain(|known, _| member.held.values().any(|copy| copy.token == *known));
            member.ports.insert(token, mandate.placed.ports.clone());
        }
    }

    /// Returns `true` for a copy that was given up and may still run, such as one on a node that has just returned.
    fn is_stray(&self, copy: &HeldBrief) -> bool {
        let is_given_up = match self.mandates.get(&copy.replica) {
            Some(mandate) => {
                let outgoing = mandate.change.outgoing.as_ref().map(|outgoing| outgoing.placement);
                mandate.stage.placement().into_iter().chain(outgoing).all(|placed| placed.token != copy.token)
            }
            None => copy.phase == HeldPhase::Stopping || self.was_handed_back(&copy.replica, copy.token),
        };
        is_given_up
            && copy.phase != HeldPhase::Reserved
            && !matches!(copy.run, RunPhase::Finished | RunPhase::Failed)
            && Rule::StrayKeepsItsPorts.is_enabled()
    }
}

/// Returns `true` for two different replicas of one service.
fn is_sibling(one: &ReplicaId, other: &ReplicaId) -> bool {
    one.app == other.app && one.service == other.service && one.index != other.index
}
