//! Bandwidth reservations on node links, and the check whether one more copy fits.
//!
//! The check runs for every candidate node, so the values that do not depend on the node are computed once.

use std::collections::BTreeMap;

use codeco_protocol::ids::{AppUid, NodeId, ServiceName};
use codeco_protocol::messages::Obstacle;
use codeco_protocol::units::BitsPerSecond;
use codeco_protocol::workload::ChannelSpec;

use super::Lead;
use super::constraints::{Occupant, Wanted};

/// Link reservations, as they affect the placement of one replica.
pub(super) struct Links {
    /// The filter reason if the uplink lacks bandwidth for the replica. It applies to every node.
    uplink: Option<Obstacle>,
    /// True if its channels may leave the cluster.
    leaves: bool,
    /// The bandwidth of each of its channels, and the nodes of the other end.
    own: Vec<(BitsPerSecond, Spots)>,
    /// Nodes with partner copies whose link has no room for traffic to this replica. Each reason applies
    /// unless the replica goes to that same node.
    others: Vec<(NodeId, Obstacle)>,
    /// The bandwidth currently reserved on each node's link.
    reserved: BTreeMap<NodeId, BitsPerSecond>,
}

/// The nodes of a service's copies, reduced to what a partner needs to know: one node or several.
#[derive(Clone, Copy, Default)]
struct Spots {
    one: Option<NodeId>,
    several: bool,
}

impl Spots {
    fn add(&mut self, node: NodeId) {
        self.several |= *self.one.get_or_insert(node) != node;
    }

    /// Returns `true` if a copy is on a node other than `node`.
    fn are_beyond(&self, node: NodeId) -> bool {
        self.several || self.one.is_some_and(|one| one != node)
    }
}

impl Lead {
    /// Returns a filter reason if a link lacks bandwidth for one more copy on `node`. Of several such node
    /// links, the first in node order is named.
    pub(super) fn link_obstacle(&self, node: NodeId, links: &Links) -> Option<Obstacle> {
        if links.uplink.is_some() {
            return links.uplink.clone();
        }
        let others = links.others.iter().find(|(at, _)| *at != node);
        if let Some((_, obstacle)) = others.filter(|(at, _)| *at < node) {
            return Some(obstacle.clone());
        }
        let talks = |(_, ends): &&(BitsPerSecond, Spots)| links.leaves || ends.are_beyond(node);
        let more = links.own.iter().filter(talks).map(|(bandwidth, _)| *bandwidth).sum();
        let here = self.lacking_link(node, &links.reserved, more);
        here.or_else(|| others.map(|(_, obstacle)| obstacle.clone()))
    }

    /// Computes the node-independent part of the link check. Returns `None` if `wanted` reserves no
    /// bandwidth.
    pub(super) fn links(&self, wanted: &Wanted<'_>, of_app: &[Occupant<'_>]) -> Option<Links> {
        let (channels, service, app) =
            (&wanted.context.channels, &wanted.replica.service, wanted.replica.app);
        if !channels.iter().any(|channel| channel.reserves().is_some()) {
            return None;
        }
        let (mut reserved, spots) = (self.mandates.reserved_without(app), spots(of_app.iter()));
        for (node, bandwidth) in usage(of_app.iter()) {
            *reserved.entry(node).or_default() += bandwidth;
        }
        let ends = |service: &ServiceName| spots.get(&(app, service)).copied().unwrap_or_default();
        let own = |channel: &ChannelSpec| Some((channel.reserves()?, ends(channel.other_end(service)?)));
        // A partner copy whose other ends were all on its own node, or not placed, now needs bandwidth on its
        // link too.
        let mut more: BTreeMap<NodeId, BitsPerSecond> = BTreeMap::new();
        for other in of_app.iter().filter(|other| !other.uplink && !ends(service).are_beyond(other.node)) {
            let talk = |channel: &&ChannelSpec| channel.other_end(&other.replica.service) == Some(service);
            for bandwidth in other.channels.iter().filter(talk).filter_map(ChannelSpec::reserves) {
                *more.entry(other.node).or_default() += bandwidth;
            }
        }
        let lacking = |(at, more)| Some((at, self.lacking_link(at, &reserved, more)?));
        let rules = wanted.rules;
        Some(Links {
            uplink: (rules.uplink.0 > 0)
                .then(|| self.uplink_obstacle(wanted.replica, rules.uplink))
                .flatten(),
            leaves: rules.uplink.0 > 0,
            own: channels.iter().filter_map(own).collect(),
            others: more.into_iter().filter_map(lacking).collect(),
            reserved,
        })
    }

    /// Returns a filter reason if the link of node `at` has no room for `more` on top of its reservations.
    pub(super) fn lacking_link(
        &self,
        at: NodeId,
        reserved: &BTreeMap<NodeId, BitsPerSecond>,
        more: BitsPerSecond,
    ) -> Option<Obstacle> {
        let known = reserved.get(&at).copied().unwrap_or_default();
        let wanted = (known + more).saturating_sub(known);
        let member = self.members.get(&at).filter(|_| wanted.0 > 0)?;
        let free = member.facts.as_ref().and_then(|facts| facts.traits.link);
        let free = free.map(|capacity| capacity.saturating_sub(known));
        let lacks = free.is_none_or(|free| wanted > free);
        lacks.then(|| Obstacle::Link { link: format!("link of {}", member.name), wanted, free })
    }
}

fn has_channels(occupant: &&Occupant<'_>) -> bool {
    occupant.channels.iter().any(|channel| channel.reserves().is_some())
}

/// Returns the nodes of each service's copies, for copies that reserve bandwidth.
fn spots<'a>(
    occupants: impl Iterator<Item = &'a Occupant<'a>>,
) -> BTreeMap<(AppUid, &'a ServiceName), Spots> {
    let mut spots: BTreeMap<_, Spots> = BTreeMap::new();
    for occupant in occupants.filter(has_channels) {
        spots.entry((occupant.replica.app, &occupant.replica.service)).or_default().add(occupant.node);
    }
    spots
}

/// Returns the bandwidth that `occupants` reserve on each node's link.
pub(super) fn usage<'a>(
    occupants: impl Iterator<Item = &'a Occupant<'a>> + Clone,
) -> BTreeMap<NodeId, BitsPerSecond> {
    let spots = spots(occupants.clone());
    let mut used: BTreeMap<NodeId, BitsPerSecond> = BTreeMap::new();
    for occupant in occupants.filter(has_channels) {
        let replica = occupant.replica;
        for channel in occupant.channels {
            let (Some(bandwidth), Some(other)) = (channel.reserves(), channel.other_end(&replica.service))
            else {
                continue;
            };
            let ends = spots.get(&(replica.app, other)).copied().unwrap_or_default();
            // Uplink bandwidth is also reserved on the node's link, even while the other end is still in this
            // cluster. That end may leave at any time, without a check here.
            if occupant.uplink || ends.are_beyond(occupant.node) {
                *used.entry(occupant.node).or_default() += bandwidth;
            }
        }
    }
    used
}
