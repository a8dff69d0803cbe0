//! Bandwidth reservations on node links, and the check whether one more copy fits.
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
    own: Vec<(BitsPerSecond, ServiceNodes)>,
    /// Nodes with partner copies whose link has no room for traffic to this replica. Each reason applies
    /// unless the replica goes to that same node.
    others: Vec<(NodeId, FilterReason)>,
    /// The bandwidth currently reserved on each node's link.
    reserved: BTreeMap<NodeId, BitsPerSecond>,
}

/// The nodes of a service's copies, reduced to what a partner needs to know: one node or several.
#[derive(Clone, Copy, Default)]
struct ServiceNodes {
    one: Option<NodeId>,
    several: bool,
}

impl ServiceNodes {
    fn add(&mut self, node: NodeId) {
        self.several |= *self.one.get_or_insert(node) != node;
    }

    /// Returns `true` if a copy is on a node other than `node`.
    fn has_other_than(&self, node: NodeId) -> bool {
        self.several || self.one.is_some_and(|one| one != node)
    }
}

impl Lead {
    /// Returns a filter reason if a link lacks bandwidth for one more copy on `node`. Of several such node
    /// links, the first in node order is named.
    pub(super) fn link_filter(&self, node: NodeId, links: &Links) -> Option<FilterReason> {
        if links.uplink.is_some() {
            return links.uplink.clone();
        }
        let others = links.others.iter().find(|(at, _)| *at != node);
        if let Some((_, obstacle)) = others.filter(|(at, _)| *at < node) {
            return Some(obstacle.clone());
        }
        let talks =
            |(_, ends): &&(BitsPerSecond, ServiceNodes)| links.uses_uplink || ends.has_other_than(node);
        let more = links.own.iter().filter(talks).map(|(bandwidth, _)| *bandwidth).sum();
        let here = self.link_shortage(node, &links.reserved, more);
        here.or_else(|| others.map(|(_, obstacle)| obstacle.clone()))
    }

    /// Computes the node-independent part of the link check. Returns `None` if `wanted` reserves no
    /// bandwidth.
    pub(super) fn links(&self, wanted: &NodeRequest<'_>, of_app: &[Occupant<'_>]) -> Option<Links> {
        let (channels, service, app) =
            (&wanted.context.channels, &wanted.replica.service, wanted.replica.app);
        if !channels.iter().any(|channel| channel.reserved_bandwidth().is_some()) {
            return None;
        }
        let (mut reserved, spots) = (self.mandates.reserved_without(app), service_nodes(of_app.iter()));
        for (node, bandwidth) in usage(of_app.iter()) {
            *reserved.entry(node).or_default() += bandwidth;
        }
        let ends = |service: &ServiceName| spots.get(&(app, service)).copied().unwrap_or_default();
        let own =
            |channel: &ChannelSpec| Some((channel.reserved_bandwidth()?, ends(channel.other_end(service)?)));
        // A partner copy whose other ends were all on its own node, or not placed, now needs bandwidth on its
        // link too.
        let mut more: BTreeMap<NodeId, BitsPerSecond> = BTreeMap::new();
        for other in of_app.iter().filter(|other| !other.uplink && !ends(service).has_other_than(other.node))
        {
            let talk = |channel: &&ChannelSpec| channel.other_end(&other.replica.service) == Some(service);
            for bandwidth in other.channels.iter().filter(talk).filter_map(ChannelSpec::reserved_bandwidth) {
                *more.entry(other.node).or_default() += bandwidth;
            }
        }
        let lacking = |(at, more)| Some((at, self.link_shortage(at, &reserved, more)?));
        let rules = wanted.rules;
        Some(Links {
            uplink: (rules.uplink.0 > 0).then(|| self.uplink_filter(wanted.replica, rules.uplink)).flatten(),
            uses_uplink: rules.uplink.0 > 0,
            own: channels.iter().filter_map(own).collect(),
            others: more.into_iter().filter_map(lacking).collect(),
            reserved,
        })
    }

    /// Returns a filter reason if the link of node `at` has no room for `more` on top of its reservations.
    pub(super) fn link_shortage(
        &self,
        at: NodeId,
        reserved: &BTreeMap<NodeId, BitsPerSecond>,
        more: BitsPerSecond,
    ) -> Option<FilterReason> {
        let known = reserved.get(&at).copied().unwrap_or_default();
        let wanted = (known + more).saturating_sub(known);
        let member = self.members.get(&at).filter(|_| wanted.0 > 0)?;
        let free = member.facts.as_ref().and_then(|facts| facts.traits.link);
        let free = free.map(|capacity| capacity.saturating_sub(known));
        let lacks = free.is_none_or(|free| wanted > free);
        lacks.then(|| FilterReason::Link { link: format!("link of {}", member.name), wanted, free })
    }
}

fn has_channels(occupant: &&Occupant<'_>) -> bool {
    occupant.channels.iter().any(|channel| channel.reserved_bandwidth().is_some())
}

/// Returns the nodes of each service's copies, for copies that reserve bandwidth.
fn service_nodes<'a>(
    occupants: impl Iterator<Item = &'a Occupant<'a>>,
) -> BTreeMap<(AppUid, &'a ServiceName), ServiceNodes> {
    let mut spots: BTreeMap<_, ServiceNodes> = BTreeMap::new();
    for occupant in occupants.filter(has_channels) {
        spots.entry((occupant.replica.app, &occupant.replica.service)).or_default().add(occupant.node);
    }
    spots
}

/// Returns the bandwidth that `occupants` reserve on each node's link.
pub(super) fn usage<'a>(
    occupants: impl Iterator<Item = &'a Occupant<'a>> + Clone,
) -> BTreeMap<NodeId, BitsPerSecond> {
    let spots = service_nodes(occupants.clone());
    let mut used: BTreeMap<NodeId, BitsPerSecond> = BTreeMap::new();
    for occupant in occupants.filter(has_channels) {
        let replica = occupant.replica;
        for channel in occupant.channels {
            let (Some(bandwidth), Some(other)) =
                (channel.reserved_bandwidth(), channel.other_end(&replica.service))
            else {
                continue;
            };
            let ends = spots.get(&(replica.app, other)).copied().unwrap_or_default();
            // Uplink bandwidth is also reserved on the node's link, even while the other end is still in this
            // cluster. That end may leave at any time, without a check here.
            if occupant.uplink || ends.has_other_than(occupant.node) {
                *used.entry(occupant.node).or_default() += bandwidth;
            }
        }
    }
    used
}
