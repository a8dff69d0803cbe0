//! Bandwidth reservations on node links, and the check whether one more copy fits. Each node has one link,
//! and the cluster has one uplink. An occupant is a copy on a node; a partner is a copy at the other end of a
//! channel.
//!
//! The check runs for every candidate node, so the values that do not depend on the node are computed once.

use std::collections::BTreeMap;

use codeco_protocol::ids::{AppUid, NodeId, ServiceName};
use codeco_protocol::messages::FilterReason;
use codeco_protocol::units::BitsPerSecond;
use codeco_protocol::workload::ChannelSpec;

use super::Lead;
use super::constraints::{NodeRequest, Occupant};

/// Link reservations, as they affect the placement of one replica.
pub(super) struct Links {
    /// The filter reason if the uplink lacks bandwidth for the replica. It applies to every node.
    uplink: Option<FilterReason>,
    /// True if its channels may leave the cluster.
    uses_uplink: bool,
    /// The bandwidth of each of its channels, and the nodes of the other end.
    channels: Vec<(BitsPerSecond, ServiceNodes)>,
    /// Nodes with partner copies whose link has no room for traffic to this replica. Each reason applies
    /// unless the replica goes to that same node.
    partner_shortages: Vec<(NodeId, FilterReason)>,
    /// The bandwidth currently reserved on each node's link.
    reserved: BTreeMap<NodeId, BitsPerSecond>,
}

/// The nodes of a service's copies, reduced to what a partner needs to know: one node or several.
#[derive(Clone, Copy, Default)]
struct ServiceNodes {
    first: Option<NodeId>,
    several: bool,
}

impl ServiceNodes {
    fn add(&mut self, node: NodeId) {
        self.several |= *self.first.get_or_insert(node) != node;
    }

    /// Returns `true` if a copy is on a node other than `node`.
    fn has_other_than(&self, node: NodeId) -> bool {
        self.several || self.first.is_some_and(|one| one != node)
    }
}

impl Lead {
    /// Returns a filter reason if a link lacks bandwidth for one more copy on `node`. Of several such node
    /// links, the first in node order is named.
    pub(super) fn link_filter(&self, node: NodeId, links: &Links) -> Option<FilterReason> {
        if links.uplink.is_some() {
            return links.uplink.clone();
        }
        let partner_shortage = links.partner_shortages.iter().find(|(partner_node, _)| *partner_node != node);
        // A partner's link is named first only if its node sorts before this one.
        if let Some((_, reason)) = partner_shortage.filter(|(partner_node, _)| *partner_node < node) {
            return Some(reason.clone());
        }
        let leaves_node =
            |(_, ends): &&(BitsPerSecond, ServiceNodes)| links.uses_uplink || ends.has_other_than(node);
        let needed = links.channels.iter().filter(leaves_node).map(|(bandwidth, _)| *bandwidth).sum();
        let own_shortage = self.link_shortage(node, &links.reserved, needed);
        own_shortage.or_else(|| partner_shortage.map(|(_, reason)| reason.clone()))
    }

    /// Computes the node-independent part of the link check. Returns `None` if the replica reserves no
    /// bandwidth.
    pub(super) fn links(&self, request: &NodeRequest<'_>, of_app: &[Occupant<'_>]) -> Option<Links> {
        let (channels, service, app) =
            (&request.context.channels, &request.replica.service, request.replica.app);
        // The uplink may be asked for by a home whose channels this lead has yet to take.
        if request.rules.uplink.0 == 0
            && !channels.iter().any(|channel| channel.reserved_bandwidth().is_some())
        {
            return None;
        }
        // Start with the other applications' reservations, and add this one's as `of_app` gives them.
        let (mut reserved, nodes_by_service) =
            (self.mandates.reserved_without(app), service_nodes(of_app.iter()));
        for (node, bandwidth) in usage(of_app.iter()) {
            *reserved.entry(node).or_default() += bandwidth;
        }
        let nodes_of =
            |service: &ServiceName| nodes_by_service.get(&(app, service)).copied().unwrap_or_default();
        let own_channel = |channel: &ChannelSpec| {
            Some((channel.reserved_bandwidth()?, nodes_of(channel.other_end(service)?)))
        };
        // Look at partners that reserve nothing on their link for this service yet: they do not use the
        // uplink, and no copy of the service is on another node. A new copy elsewhere makes them need that
        // bandwidth.
        let mut needed_by_partners: BTreeMap<NodeId, BitsPerSecond> = BTreeMap::new();
        for other in
            of_app.iter().filter(|other| !other.uplink && !nodes_of(service).has_other_than(other.node))
        {
            let connects_to_service =
                |channel: &&ChannelSpec| channel.other_end(&other.replica.service) == Some(service);
            for bandwidth in
                other.channels.iter().filter(connects_to_service).filter_map(ChannelSpec::reserved_bandwidth)
            {
                *needed_by_partners.entry(other.node).or_default() += bandwidth;
            }
        }
        let shortage = |(node, needed)| Some((node, self.link_shortage(node, &reserved, needed)?));
        let rules = request.rules;
        Some(Links {
            uplink: (rules.uplink.0 > 0).then(|| self.uplink_filter(request.replica, rules.uplink)).flatten(),
            uses_uplink: rules.uplink.0 > 0,
            channels: channels.iter().filter_map(own_channel).collect(),
            partner_shortages: needed_by_partners.into_iter().filter_map(shortage).collect(),
            reserved,
        })
    }

    /// Returns a filter reason if the link of `node` has no room for `extra` on top of its reservations.
    pub(super) fn link_shortage(
        &self,
        node: NodeId,
        reserved: &BTreeMap<NodeId, BitsPerSecond>,
        extra: BitsPerSecond,
    ) -> Option<FilterReason> {
        let already_reserved = reserved.get(&node).copied().unwrap_or_default();
        // Equal to `extra`, unless the sum saturates.
        let wanted = (already_reserved + extra).saturating_sub(already_reserved);
        let member = self.members.get(&node).filter(|_| wanted.0 > 0)?;
        let link_capacity = member.facts.as_ref().and_then(|facts| facts.traits.link);
        let free = link_capacity.map(|capacity| capacity.saturating_sub(already_reserved));
        let is_short = free.is_none_or(|free| wanted > free);
        is_short.then(|| FilterReason::Link { link: format!("link of {}", member.name), wanted, free })
    }
}

pub(super) fn reserves_bandwidth(occupant: &&Occupant<'_>) -> bool {
    occupant.channels.iter().any(|channel| channel.reserved_bandwidth().is_some())
}

/// Returns the nodes of each service's copies, for copies that reserve bandwidth.
fn service_nodes<'a>(
    occupants: impl Iterator<Item = &'a Occupant<'a>>,
) -> BTreeMap<(AppUid, &'a ServiceName), ServiceNodes> {
    let mut nodes_by_service: BTreeMap<_, ServiceNodes> = BTreeMap::new();
    for occupant in occupants.filter(reserves_bandwidth) {
        nodes_by_service
            .entry((occupant.replica.app, &occupant.replica.service))
            .or_default()
            .add(occupant.node);
    }
    nodes_by_service
}

/// Returns the bandwidth that `occupants` reserve on each node's link.
pub(super) fn usage<'a>(
    occupants: impl Iterator<Item = &'a Occupant<'a>> + Clone,
) -> BTreeMap<NodeId, BitsPerSecond> {
    let nodes_by_service = service_nodes(occupants.clone());
    let mut used: BTreeMap<NodeId, BitsPerSecond> = BTreeMap::new();
    for occupant in occupants.filter(reserves_bandwidth) {
        let replica = occupant.replica;
        for channel in occupant.channels {
            let (Some(bandwidth), Some(other)) =
                (channel.reserved_bandwidth(), channel.other_end(&replica.service))
            else {
                continue;
            };
            let ends = nodes_by_service.get(&(replica.app, other)).copied().unwrap_or_default();
            // Uplink bandwidth is also reserved on the node's link, even while the other end is still in this
            // cluster. That end may leave at any time, without a check here.
            if occupant.uplink || ends.has_other_than(occupant.node) {
                *used.entry(occupant.node).or_default() += bandwidth;
            }
        }
    }
    used
}
