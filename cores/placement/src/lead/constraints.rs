//! Placement constraints other than resources and labels: security and compliance levels, regions, spread,
//! power and links.
//!
//! **Links.** Each node has one link to the cluster's network, and the cluster has one uplink. An ASSURED
//! channel (one with guarantees) has its bandwidth reserved at both ends, once for each copy of its two
//! services. It is reserved on the link of the copy's node as soon as a copy of the other service is on
//! another node. It is reserved on that link and on the uplink if the home allows the other service to be in
//! another cluster.
//!
//! This is the hose model (Duffield et al., «A flexible model for resource management in virtual private
//! networks», SIGCOMM 1999): the traffic between pairs of copies need not be known, and each end can be
//! checked on its own. Capacities count both directions together. A link without declared capacity accepts no
//! reservation.
//!
//! `placement.spread` is a filter, while `appFailureTolerance` is only the heaviest weight of the score: two
//! replicas on one node are better than one that stays pending.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::api::{NODE_AFFINITY, meets_affinity};
use codeco_protocol::data::DataNode;
use codeco_protocol::demands::{
    ARCH_LABEL, ClusterTraits, Level, PlaceRules, REGION_LABEL, ZONE_LABEL, architecture,
};
use codeco_protocol::ids::{NodeId, ReplicaId};
use codeco_protocol::messages::{AppContext, Demand, FilterReason, NodeFacts};
use codeco_protocol::resources::Resources;
use codeco_protocol::sources::BoundSource;
use codeco_protocol::taints::{Taint, UNSCHEDULABLE, untolerated};
use codeco_protocol::token::Token;
use codeco_protocol::units::{BitsPerSecond, MilliCpu, MilliWatts};
use codeco_protocol::workload::ChannelSpec;

use super::binding::SourceRequest;
use super::free_by_node::FreeByNode;
use super::holders::Holders;
use super::learned::UsageTerms;
use super::links::{Links, reserves_bandwidth, usage};
use super::loads::Newcomer;
use super::node_loads::{NodeLoad, NodeLoads};
use super::ports::Ports;
use super::{Lead, LeadNote, LeadOutput, LeadRecord, Mandate, Member};
use crate::ranking::delay::Delay;
use crate::ranking::score::Partner;
use crate::rules::attempt::Placement;

/// A replica that needs a node, with its requirements.
#[derive(Clone, Copy)]
pub(super) struct NodeRequest<'a> {
    pub(super) replica: &'a ReplicaId,
    pub(super) context: &'a AppContext,
    pub(super) rules: &'a PlaceRules,
    /// Labels its node must have.
    pub(super) selector: &'a [(String, String)],
    pub(super) resources: &'a Resources,
    // Nodes that it must not use.
    pub(super) refused: &'a BTreeSet<NodeId>,
    /// The other replicas of the same bid, with their tentative nodes.
    pub(super) tentative: &'a [Tentative<'a>],
    /// The bid's replicas of the same service that are in `free_by_node` instead of `tentative`, by node.
    pub(super) summed: Option<&'a BTreeMap<NodeId, u32>>,
    pub(super) terms: UsageTerms,
    /// Resources that count as free on top of the node's report, because its copy would stop first.
    pub(super) freed: Option<&'a Resources>,
    /// True if its current copy keeps serving until the new one is ready.
    pub(super) overlaps: bool,
    /// True if at most one copy may run at a time (`fence`).
    pub(super) fenced: bool,
    /// The generation of its specification, if known.
    pub(super) generation: Option<u64>,
    /// The host ports it needs exclusively. `None` in a bid, which does not list them.
    pub(super) ports: Option<&'a Ports>,
    /// The claims that its node must have.
    pub(super) claims: &'a [String],
    /// The claims from templates. Its node must have those that exist in the cluster.
    pub(super) own_claims: &'a [String],
    pub(super) sources: SourceRequest<'a>,
    /// The free resources of each node, if already computed.
    pub(super) free_by_node: Option<&'a FreeByNode>,
}

impl<'a> NodeRequest<'a> {
    /// Creates a request for a replica that is not `fence`, with all optional fields unset.
    pub(super) fn new(
        replica: &'a ReplicaId,
        context: &'a AppContext,
        rules: &'a PlaceRules,
        selector: &'a [(String, String)],
        resources: &'a Resources,
        refused: &'a BTreeSet<NodeId>,
    ) -> Self {
        let (tentative, overlaps, fenced, generation) = (&[][..], false, false, None);
        let (free_by_node, ports) = (None, None);
        Self {
            replica,
            context,
            rules,
            selector,
            resources,
            refused,
            tentative,
            overlaps,
            fenced,
            generation,
            free_by_node,
            ports,
            summed: None,
            claims: &[],
            own_claims: &[],
            sources: SourceRequest::default(),
            terms: UsageTerms::default(),
            freed: None,
        }
    }

    pub(super) fn summed_siblings(&self) -> impl Iterator<Item = (NodeId, u32)> {
        self.summed.into_iter().flatten().map(|(node, count)| (*node, *count))
    }

    /// Creates a request from a home's demand in a bid, before there is a mandate.
    pub(super) fn from_demand(
        context: &'a AppContext,
        demand: &'a Demand,
        refused: &'a BTreeSet<NodeId>,
    ) -> Self {
        let Demand { replica, resources, node_selector, rules, has_fence_policy: fenced } = demand;
        Self { fenced: *fenced, ..Self::new(replica, context, rules, node_selector, resources, refused) }
    }
}

/// Another replica of the same bid, on the node that it would get.
#[derive(Clone, Copy)]
pub(super) struct Tentative<'a> {
    pub(super) replica: &'a ReplicaId,
    pub(super) node: NodeId,
    pub(super) requested: &'a Resources,
    pub(super) promised: &'a Resources,
    pub(super) sources: &'a [BoundSource],
}

/// A copy on a node, either real or tentative.
#[derive(Clone, Copy)]
pub(super) struct Occupant<'a> {
    pub(super) replica: &'a ReplicaId,
    pub(super) node: NodeId,
    /// `None` for a tentative copy of the same bid.
    pub(super) token: Option<Token>,
    pub(super) context: &'a AppContext,
    /// Its node's promise to it.
    pub(super) resources: &'a Resources,
    pub(super) requested: &'a Resources,
    /// True if it serves only until its replacement is ready.
    pub(super) outgoing: bool,
    /// The channels it was placed with.
    pub(super) channels: &'a [ChannelSpec],
    /// True if it has bandwidth reserved on the uplink.
    pub(super) uplink: bool,
}

/// The other copies, as they affect the placement of one replica; «its» in the field comments refers to that
/// replica. Values that are the same for every node are computed here once.
pub(super) struct Occupants<'a> {
    /// Copies that their nodes may not have reported yet, in replica order. Excludes those already counted in
    /// `free_by_node`.
    recent: Vec<Occupant<'a>>,
    /// Precomputed free resources. Used only if the replica has no copy of its own that is counted in them.
    pub(super) free_by_node: Option<&'a FreeByNode>,
    /// Indexes into `recent`, sorted by node.
    by_node: Vec<(NodeId, usize)>,
    /// Copies of its service on each node.
    copies: BTreeMap<NodeId, u32>,
    /// Copies of its service in the whole cluster, excluding tentative ones.
    in_cluster: u32,
    /// Copies of its service in each zone, if there is a limit per zone.
    in_zone: BTreeMap<&'a str, u32>,
    /// The placed copies at the other ends of its channels.
    pub(super) ends: Vec<ChannelEnd<'a>>,
    /// The node of the copy being replaced.
    pub(super) replaced: Option<NodeId>,
    /// The only node that may run it, if its data ties it to one.
    pub(super) tied_to: Option<&'a DataNode>,
    /// Nodes on which another copy uses one of its host ports, with that port.
    ports_taken: BTreeMap<NodeId, &'a str>,
    /// The copies that have sources of the classes that it needs.
    pub(super) holders: Holders<'a>,
    /// Link reservations, if any of its channels reserves bandwidth.
    pub(super) links: Option<Links>,
    /// Its expected use, if profiles are in use.
    pub(super) newcomer: Option<Newcomer>,
    /// The expected load of each node, and of those with tentative copies.
    loads: Option<Cow<'a, NodeLoads>>,
    tentative_loads: NodeLoads,
}

/// A placed copy at the other end of a channel.
pub(super) struct ChannelEnd<'a> {
    node: NodeId,
    facts: Option<&'a NodeFacts>,
    /// Its description for scoring, without the delay, which depends on the candidate node.
    partner: Partner,
}

impl Occupants<'_> {
    pub(super) fn load_on(&self, node: NodeId) -> Option<&NodeLoad> {
        self.tentative_loads.get(&node).or_else(|| self.loads.as_ref()?.get(&node))
    }

    /// Returns the copies on `node` that the node may not have reported yet, in replica order.
    pub(super) fn on(&self, node: NodeId) -> impl Iterator<Item = &Occupant<'_>> {
        let start = self.by_node.partition_point(|(other, _)| *other < node);
        let on_node = self.by_node[start..].iter().take_while(move |(other, _)| *other == node);
        on_node.map(move |(_, index)| &self.recent[*index])
    }

    /// Returns a filter reason if another copy on `node` has one of the replica's host ports.
    pub(super) fn port_filter(&self, node: NodeId) -> Option<FilterReason> {
        Some(FilterReason::Other(format!("host port {} is taken", self.ports_taken.get(&node)?)))
    }

    /// Copies of the same service on a node.
    pub(super) fn copies_on(&self, node: NodeId) -> u32 {
        self.copies.get(&node).copied().unwrap_or(0)
    }
}

impl ChannelEnd<'_> {
    /// Returns this end as a partner for scoring, with the delay from `node`.
    pub(super) fn partner_from(&self, node: NodeId, member: &Member) -> Partner {
        let delay = Delay::between_nodes((node, member.facts.as_ref()), (self.node, self.facts));
        Partner { delay, ..self.partner.clone() }
    }

    /// Like [`Self::partner_from`], with the longer of the delays that the two nodes report, as rebalancing counts it.
    pub(super) fn slowest_partner_from(&self, node: NodeId, member: &Member) -> Partner {
        let (here, there) = ((node, member.facts.as_ref()), (self.node, self.facts));
        let delays = [Delay::between_nodes(here, there), Delay::between_nodes(there, here)];
        Partner {
            delay: delays.into_iter().flatten().max_by_key(|delay| delay.one_way),
            ..self.partner.clone()
        }
    }
}

/// Estimates a replica's power draw on a node: the node's full-load power times the replica's share of its
/// CPU. Idle power is shared the same way, so the replicas of a full node add up to its whole power.
#[must_use]
pub fn power_of(facts: &NodeFacts, cpu: MilliCpu) -> Option<MilliWatts> {
    let (_, full_load) = facts.power?;
    let cpu_capacity = u128::from(facts.capacity.cpu.0);
    let share = (u128::from(full_load.0) * u128::from(cpu.0)).checked_div(cpu_capacity)?;
    Some(MilliWatts(u64::try_from(share).unwrap_or(u64::MAX)))
}

/// Returns a replica's hourly cost on a node, in thousandths of the operator's currency unit.
pub(crate) fn cost_of(facts: &NodeFacts, cpu: MilliCpu) -> Option<u64> {
    facts.traits.cost.map(|price_per_core| price_per_core.saturating_mul(cpu.0) / 1_000)
}

/// Returns the copies of these mandates, including those being placed.
pub(super) fn copies_of<'a>(
    mandates: impl Iterator<Item = (&'a ReplicaId, &'a Mandate)>,
) -> impl Iterator<Item = Occupant<'a>> {
    mandates.flat_map(|(replica, m)| {
        let occupant = move |p: Placement, (resources, requested), channels, outgoing| Occupant {
            replica,
            node: p.node,
            token: Some(p.token),
            context: &m.context,
            resources,
            requested,
            outgoing,
            channels,
            uplink: m.rules.uplink.0 > 0,
        };
        let current = m
            .stage
            .placement()
            .filter(|_| !m.has_spent_copy())
            .map(|p| occupant(p, m.promise_and_request(), m.placed.channels.as_slice(), false));
        let outgoing = m
            .change
            .outgoing
            .as_ref()
            .map(|o| occupant(o.placement, (&o.resources, &o.requested), o.channels(), true));
        current.into_iter().chain(outgoing)
    })
}

pub(super) fn label<'a>(facts: &'a NodeFacts, key: &str) -> Option<&'a str> {
    facts.labels.iter().find(|(name, _)| name == key).map(|(_, value)| value.as_str())
}

impl Lead {
    /// Collects all real and tentative copies other than the replica's own, and the values derived from them.
    pub(super) fn occupants<'a>(&'a self, request: &NodeRequest<'a>) -> Occupants<'a> {
        let context = request.context;
        let tentative = request.tentative.iter().map(|copy| Occupant {
            replica: copy.replica,
            node: copy.node,
            token: None,
            context,
            resources: copy.promised,
            requested: copy.requested,
            outgoing: false,
            channels: &context.channels,
            uplink: request.rules.uplink.0 > 0,
        });
        // The replica's own copy is left out, unless it keeps serving until the new one is ready. Then it
        // counts as outgoing, and keeps its link reservations.
        let count_as = |other: Occupant<'a>| {
            let is_own_copy = other.replica == request.replica && !other.outgoing;
            match (is_own_copy, request.overlaps) {
                (true, false) => None,
                (true, true) => Some(Occupant { outgoing: true, ..other }),
                (false, _) => Some(other),
            }
        };
        let has_copy = |m: &Mandate| m.stage.placement().is_some() || m.change.outgoing.is_some();
        // The cache has the replica's own copy subtracted, so it is usable only if there is none.
        let free_by_node =
            request.free_by_node.filter(|_| !self.mandates.get(request.replica).is_some_and(has_copy));
        // Without the cache, count the copies of awake mandates (those that may need work). The others are
        // already in their nodes' reports.
        let uncached = free_by_node.is_none().then(|| copies_of(self.mandates.awake()).filter_map(count_as));
        let recent: Vec<Occupant<'a>> = uncached.into_iter().flatten().chain(tentative.clone()).collect();
        let mut by_node: Vec<(NodeId, usize)> =
            recent.iter().enumerate().map(|(index, other)| (other.node, index)).collect();
        by_node.sort_unstable();
        let app = request.replica.app;
        let copies_of_app = || {
            let tentative = tentative.clone().filter(|other| other.replica.app == app);
            copies_of(self.mandates.of_app(app)).filter_map(count_as).chain(tentative)
        };
        // Only ends and links need the list, which is long in a large application.
        let uses_network = !context.channels.is_empty() || request.rules.uplink.0 > 0;
        let of_app: Vec<Occupant<'a>> = if uses_network { copies_of_app().collect() } else { Vec::new() };
        let loads = match free_by_node {
            Some(cache) => cache.loads().map(Cow::Borrowed),
            // A copy that runs on beside its successor keeps its load.
            None if request.overlaps => self.node_loads(None).map(Cow::Owned),
            None => self.node_loads(Some(request.replica)).map(Cow::Owned),
        };
        let mut occupants = Occupants {
            newcomer: loads.as_ref().map(|_| self.newcomer(request)),
            tentative_loads: loads.as_ref().map_or_default(|loads| self.tentative_loads(request, loads)),
            loads,
            by_node,
            copies: BTreeMap::new(),
            in_cluster: 0,
            in_zone: BTreeMap::new(),
            ends: self.ends(request, &of_app),
            replaced: self.outgoing_node(request.replica),
            tied_to: self.tied_node(request.replica),
            links: self.links(request, &of_app),
            ports_taken: self.ports_taken(request),
            holders: self.holders(request),
            free_by_node,
            recent,
        };
        let is_same_service =
            |other: &Occupant<'_>| other.replica.service == request.replica.service && !other.outgoing;
        occupants.copies.extend(request.summed_siblings());
        let placed = copies_of(self.mandates.of_service(request.replica)).filter_map(count_as);
        let in_bid = tentative.filter(|other| other.replica.app == app);
        placed.chain(in_bid).filter(is_same_service).for_each(|copy| {
            *occupants.copies.entry(copy.node).or_default() += 1;
            occupants.in_cluster += u32::from(copy.token.is_some());
        });
        // A sibling that waits for its data can run on no other node. Two such replicas must not bar each other.
        if occupants.tied_to.is_none() {
            let siblings = self.mandates.of_service(request.replica).filter(|(id, _)| *id != request.replica);
            for node in siblings.filter_map(|(_, m)| m.awaited_node()) {
                *occupants.copies.entry(node).or_default() += 1;
            }
        }
        if request.rules.spread.per_zone.is_some() {
            for (node, count) in &occupants.copies {
                let Some(zone) = self.zone_of(*node) else { continue };
                *occupants.in_zone.entry(zone).or_default() += count;
            }
        }
        occupants
    }

    /// The placed partners of the replica's channels.
    fn ends<'a>(&'a self, request: &NodeRequest<'_>, of_app: &[Occupant<'_>]) -> Vec<ChannelEnd<'a>> {
        let service = &request.replica.service;
        let mut ends = Vec::new();
        for channel in &request.context.channels {
            let Some(other) = channel.other_end(service) else { continue };
            for end in of_app.iter().filter(|o| o.replica.service == *other && !o.outgoing) {
                let facts = self.members.get(&end.node).and_then(|member| member.facts.as_ref());
                let partner = Partner {
                    delay: None,
                    limit: channel.delay_max,
                    assured: channel.assured && !self.will_follow(request, end.replica),
                    channel: channel.name.as_str().into(),
                    other: format!("{other} on {}", self.name_of(end.node)).into(),
                };
                ends.push(ChannelEnd { node: end.node, facts, partner });
            }
        }
        ends
    }

    /// Returns `true` if `copy` will be placed again near the requested replica, and so does not constrain
    /// its placement. The home marks whole services as such followers, but only their outdated copies move.
    fn will_follow(&self, request: &NodeRequest<'_>, copy: &ReplicaId) -> bool {
        // A change to a service's placement rules also gives its followers a new generation. A bid has no
        // generation, so there every follower counts as outdated.
        let newest = request.generation.unwrap_or(u64::MAX);
        let is_outdated = |m: &Mandate| m.placed.generation < m.reporting.newest_generation.max(newest);
        request.rules.followers.contains(&copy.service) && self.mandates.get(copy).is_some_and(is_outdated)
    }

    fn zone_of(&self, node: NodeId) -> Option<&str> {
        label(self.members.get(&node)?.facts.as_ref()?, ZONE_LABEL)
    }

    /// Returns all copies of this cluster, including those being placed.
    pub(super) fn all_copies(&self) -> impl Iterator<Item = Occupant<'_>> {
        copies_of(self.mandates.iter())
    }

    /// Returns the first constraint, other than resources and labels, that rules out the node.
    pub(super) fn constraint_filter(
        &self,
        request: &NodeRequest<'_>,
        node: NodeId,
        member: &Member,
        occupants: &Occupants<'_>,
    ) -> Option<FilterReason> {
        let facts = member.facts.as_ref()?;
        node_property_filter(request, facts)
            .or_else(|| self.class_region_filter(request, facts))
            .or_else(|| self.compliance_filters(request.context, facts).next())
            .or_else(|| self.claim_filter(request, node))
            .or_else(|| spread_filters(request, node, facts, occupants).next())
            .or_else(|| occupants.port_filter(node))
            .or_else(|| power_filter(request, facts))
            .or_else(|| self.link_filter(node, occupants.links.as_ref()?))
    }

    /// Returns a filter reason if the uplink lacks `wanted` bandwidth for `replica`.
    pub(super) fn uplink_filter(&self, replica: &ReplicaId, wanted: BitsPerSecond) -> Option<FilterReason> {
        let reserved_by_others = self.uplink_reserved(Some(replica));
        let free = self.config.uplink.map(|capacity| capacity.saturating_sub(reserved_by_others));
        let link = format!("uplink of {}", self.config.cluster);
        free.is_none_or(|free| wanted > free).then_some(FilterReason::Link { link, wanted, free })
    }

    fn uplink_reserved(&self, except: Option<&ReplicaId>) -> BitsPerSecond {
        self.mandates
            .iter()
            .filter(|(replica, m)| {
                Some(*replica) != except && (m.stage.placement().is_some() || m.change.outgoing.is_some())
            })
            .map(|(_, m)| m.rules.uplink)
            .sum()
    }

    /// Returns `rules` as far as they can be granted to a replica that already has a node. Its uplink
    /// reservation grows only if there is room on the uplink and on the node links of all its copies,
    /// including an outgoing one.
    pub(super) fn grantable_rules(&self, replica: &ReplicaId, rules: PlaceRules) -> PlaceRules {
        let Some(m) = self.mandates.get(replica) else { return rules };
        if m.current_copy().is_none() || rules.uplink <= m.rules.uplink {
            return rules;
        }
        let placed: Vec<Occupant<'_>> = self.all_copies().collect();
        // `usage` sums the reservations per node link: first as they are, then with this replica using the
        // uplink.
        let before = usage(placed.iter());
        let grown: Vec<Occupant<'_>> = placed
            .into_iter()
            .map(|other| Occupant { uplink: other.uplink || other.replica == replica, ..other })
            .collect();
        let after = usage(grown.iter());
        let increase = |node: &NodeId| {
            let reserved_before: BitsPerSecond = before.get(node).copied().unwrap_or_default();
            after.get(node).copied().unwrap_or_default().saturating_sub(reserved_before)
        };
        let fits = self.uplink_filter(replica, rules.uplink).is_none()
            && after.keys().all(|node| self.link_shortage(*node, &before, increase(node)).is_none());
        if fits { rules } else { PlaceRules { uplink: m.rules.uplink, ..rules } }
    }

    /// Lists overbooked node links and the uplink, for invariant checks: the list should be empty. If an
    /// operator lowers a capacity below the reserved amount, the link is listed until copies have moved.
    #[must_use]
    pub fn overbooked_links(&self) -> Vec<String> {
        let mut overbooked: Vec<String> = self
            .link_reservations()
            .into_iter()
            .filter_map(|(node, used)| {
                let member = self.members.get(&node)?;
                let capacity = member.facts.as_ref()?.traits.link.unwrap_or_default();
                (used > capacity).then(|| format!("link of {}: {used} of {capacity}", member.name))
            })
            .collect();
        let (used, capacity) = (self.uplink_reserved(None), self.config.uplink.unwrap_or_default());
        if used > capacity {
            overbooked.push(format!("uplink of {}: {used} of {capacity}", self.config.cluster));
        }
        overbooked
    }

    /// Restores the link reservations of an adopted copy (one that a node reported and the lead took over),
    /// unless other copies have taken the bandwidth meanwhile. The copy came back without an admission check,
    /// and a link must not be overbooked.
    pub(super) fn reserve_for_adopted(&mut self, replica: &ReplicaId, out: &mut Vec<LeadOutput>) {
        let Some(m) = self.mandates.get_mut(replica) else { return };
        // The comparison visits all copies, so a takeover with it for each would take their number squared.
        if m.rules.uplink.0 == 0 && m.context.channels.iter().all(|it| it.reserved_bandwidth().is_none()) {
            m.placed.channels.clone_from(&m.context.channels);
            return;
        }
        // Compare the overbooked links without and with this copy's reservations.
        let uplink = std::mem::take(&mut m.rules.uplink);
        m.placed.channels.clear();
        let overbooked_without = self.overbooked_links();
        let Some(m) = self.mandates.get_mut(replica) else { return };
        m.rules.uplink = uplink;
        m.placed.channels.clone_from(&m.context.channels);
        let overbooked_with = self.overbooked_links();
        let Some(newly_overbooked) =
            overbooked_with.into_iter().find(|link| !overbooked_without.contains(link))
        else {
            return;
        };
        let Some(m) = self.mandates.get_mut(replica) else { return };
        m.placed.channels.clear();
        if uplink.0 > 0 {
            let rules = PlaceRules { uplink: BitsPerSecond(0), ..m.rules.clone() };
            let context = m.context.clone();
            self.record(LeadRecord::Amended { replica: replica.clone(), context, rules }, out);
        }
        out.push(LeadOutput::Note(LeadNote::Unassured(replica.clone(), newly_overbooked)));
    }

    /// Returns the bandwidth reserved on each node's link.
    #[must_use]
    pub fn link_reservations(&self) -> BTreeMap<NodeId, BitsPerSecond> {
        let reserving: Vec<Occupant<'_>> = self.all_copies().filter(|it| reserves_bandwidth(&it)).collect();
        usage(reserving.iter())
    }

    /// Returns the cluster traits that this lead publishes.
    #[must_use]
    pub fn traits(&self) -> ClusterTraits {
        let facts = || self.members.values().filter(|m| !m.lost).filter_map(|m| m.facts.as_ref());
        let zone = |facts: &NodeFacts| Some((facts.name.clone(), label(facts, ZONE_LABEL)?.to_owned()));
        ClusterTraits {
            uplink: self.config.uplink,
            uplink_reserved: self.uplink_reserved(None),
            power: facts().filter_map(|f| f.power).map(|(_, full)| full).reduce(|sum, full| sum + full),
            zones: facts().filter_map(zone).collect(),
        }
    }
}

/// Returns a filter reason for each of the service's spread limits that one more copy on `node` would exceed.
pub(super) fn spread_filters(
    request: &NodeRequest<'_>,
    node: NodeId,
    facts: &NodeFacts,
    occupants: &Occupants<'_>,
) -> impl Iterator<Item = FilterReason> {
    let limits = &request.rules.spread;
    let limit_reached = |place: &str, name: &str, present: u32, max: Option<u32>| {
        let max = max.filter(|max| present >= *max)?;
        Some(FilterReason::Spread { place: format!("{place}{name}"), present, max })
    };
    let in_zone = move |max| {
        // A node without a zone label could be in any zone, so it does not count as a zone of its own.
        let Some(zone) = label(facts, ZONE_LABEL) else {
            return Some(FilterReason::Label { key: ZONE_LABEL.into(), value: "(any)".into() });
        };
        let inside = occupants.in_zone.get(zone).copied().unwrap_or(0);
        let elsewhere =
            request.rules.zones_elsewhere.iter().find(|(name, _)| name == zone).map_or(0, |(_, n)| *n);
        limit_reached("zone ", zone, inside.saturating_add(elsewhere), Some(max))
    };
    limit_reached("node", "", occupants.copies_on(node), limits.per_node)
        .into_iter()
        // Other replicas of the same bid may go to other clusters; the home decides how many come here.
        .chain(limit_reached("cluster", "", occupants.in_cluster, limits.per_cluster))
        .chain(limits.per_zone.and_then(in_zone))
}

/// Returns a filter reason if the node's own properties rule it out, regardless of other copies.
fn node_property_filter(request: &NodeRequest<'_>, facts: &NodeFacts) -> Option<FilterReason> {
    if request.fenced && facts.traits.unfenced {
        return Some(FilterReason::Unfenced);
    }
    let demands = &request.context.demands;
    taint_filter(&facts.taints, request.rules)
        .or_else(|| level_filter("securityClass", demands.security, facts.traits.security))
        .or_else(|| level_filter("complianceClass", demands.compliance, facts.traits.compliance))
        .or_else(|| region_filter(facts, request.rules))
}

/// Returns the node's labels that the selector refers to, in a form that plain string comparison can check: a
/// matching label takes the selector's spelling, and a satisfied affinity appears as a label.
pub(super) fn selected_labels(wanted: &NodeRequest<'_>, facts: &NodeFacts) -> BTreeMap<String, String> {
    let selected = |(key, actual): &(String, String)| {
        let (_, value) = wanted.selector.iter().find(|(selector_key, _)| selector_key == key)?;
        Some((key.clone(), if label_matches(key, actual, value) { value } else { actual }.clone()))
    };
    // A node affinity travels as a selector entry with the key `NODE_AFFINITY`.
    let satisfied_affinity = wanted
        .selector
        .iter()
        .filter(|wanted| wanted.0 == NODE_AFFINITY && has_labels(std::slice::from_ref(wanted), facts));
    facts.labels.iter().filter_map(selected).chain(satisfied_affinity.cloned()).collect()
}

/// Compares label values. Released agents label their architecture with Rust's name for it and existing
/// manifests select by that, so both names match.
fn label_matches(key: &str, actual: &str, wanted: &str) -> bool {
    actual == wanted || (key == ARCH_LABEL && architecture(actual) == architecture(wanted))
}

/// Returns `true` if the node meets the selector and all constraints that do not depend on other replicas.
pub(super) fn is_eligible(request: &NodeRequest<'_>, facts: &NodeFacts) -> bool {
    has_labels(request.selector, facts)
        && node_property_filter(request, facts).is_none()
        && power_filter(request, facts).is_none()
}

/// Like `is_eligible`, for a home's demand.
pub(crate) fn is_eligible_for_demand(context: &AppContext, demand: &Demand, facts: &NodeFacts) -> bool {
    is_eligible(&NodeRequest::from_demand(context, demand, &BTreeSet::new()), facts)
}

/// Checks a node against the labels and the affinity of a selector.
pub(crate) fn has_labels(selector: &[(String, String)], facts: &NodeFacts) -> bool {
    let read_label = |key: &str| {
        label(facts, key).map(|actual| if key == ARCH_LABEL { architecture(actual) } else { actual })
    };
    selector.iter().all(|(key, value)| match key.as_str() {
        NODE_AFFINITY => meets_affinity(value, read_label),
        _ => label(facts, key).is_some_and(|has| label_matches(key, has, value)),
    })
}

pub(super) fn level_filter(field: &str, wanted: Level, declared: Option<Level>) -> Option<FilterReason> {
    // The levels None and Low need no declaration by the node.
    if wanted <= Level::Low || declared.is_some_and(|declared| declared >= wanted) {
        return None;
    }
    Some(FilterReason::Level { field: field.to_owned(), wanted, declared })
}

pub(super) fn taint_filter(taints: &[Taint], rules: &PlaceRules) -> Option<FilterReason> {
    let taint = untolerated(taints, &rules.tolerations)?;
    Some(if taint.key == UNSCHEDULABLE {
        // The advice for `FilterReason::Cordoned` is `codeco uncordon`, which does not end this cordon.
        FilterReason::Other("node is cordoned until `kubectl uncordon`".to_owned())
    } else {
        FilterReason::Other(format!("node has the taint {taint}, which its pod spec does not tolerate"))
    })
}

/// Returns the region that a node declares, or else that of its cluster.
pub(super) fn region_of<'a>(facts: &'a NodeFacts, rules: &'a PlaceRules) -> Option<&'a str> {
    label(facts, REGION_LABEL).or(rules.cluster_region.as_deref())
}

pub(super) fn region_filter(facts: &NodeFacts, rules: &PlaceRules) -> Option<FilterReason> {
    let allowed = &rules.regions;
    if allowed.is_empty() {
        return None;
    }
    let region = region_of(facts, rules);
    if region.is_some_and(|region| allowed.iter().any(|one| one == region)) {
        return None;
    }
    Some(FilterReason::Region { region: region.map(str::to_owned), allowed: allowed.clone() })
}

pub(super) fn power_filter(request: &NodeRequest<'_>, facts: &NodeFacts) -> Option<FilterReason> {
    let max = request.rules.power_max?;
    let draws = power_of(facts, request.resources.cpu);
    draws.is_none_or(|draws| draws > max).then_some(FilterReason::Power { draws, max })
}
