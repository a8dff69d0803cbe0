//! The filter on a replica's needs, and the choice of the sources that its copy is bound to.

use std::sync::Arc;

use codeco_protocol::demands::Priority;
use codeco_protocol::extension::numbers;
use codeco_protocol::ids::{NodeId, ReplicaId};
use codeco_protocol::messages::FilterReason;
use codeco_protocol::sources::{BoundSource, BoundSources, Need, NeededSources, Reach};
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::workload::WorkloadSpec;

use super::constraints::NodeRequest;
use super::holders::{Holder, Holders};
use super::{Lead, Mandate};
use crate::ranking::delay::Delay;
use crate::ranking::nearness::{self, Nearness};
use crate::ranking::score::Ranking;
use crate::rules::Rule;
use crate::sources::{Now, Sighting, SourceBook, Verdict};

/// A replica's demands on the sources of its next copy.
#[derive(Clone, Copy, Default)]
pub(super) struct SourceRequest<'a> {
    pub(super) needs: &'a [Need],
    /// The sources that it has or had, which it keeps where it can.
    pub(super) kept: &'a [BoundSource],
    pub(super) choice: Choice,
}

/// The sources among which a copy may choose.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Choice {
    /// All that a new copy may get.
    #[default]
    Any,
    /// Only the one that it has, of each class of which it has one.
    Kept,
    /// Those that will have settled `by` that time, and been fresh for `patience`.
    Settled { by: BootTime, patience: Micros },
    /// As `Any`, and also the devices of the node whose holders a replica of this class may preempt.
    Preempting(Priority),
}

impl<'a> SourceRequest<'a> {
    pub(super) fn of(needs: &'a [Need]) -> Self {
        Self { needs, ..Self::default() }
    }

    fn kept_id(&self, need: &Need) -> Option<&'a str> {
        self.kept.iter().find(|source| source.class == need.class).map(|source| source.id.as_str())
    }

    pub(super) fn required(&self) -> impl Iterator<Item = &'a Need> + use<'a> {
        self.needs.iter().filter(|need| !need.preferred)
    }
}

impl NodeRequest<'_> {
    pub(super) fn choosing(self, choice: Choice) -> Self {
        Self { sources: SourceRequest { choice, ..self.sources }, ..self }
    }
}

/// Returns the needs of a replica in a bid request.
pub(super) fn needs_in_bid(needed: &NeededSources, replica: &ReplicaId) -> Vec<Need> {
    let of_service = needed.by_service.get(replica.service.as_str());
    let mut needs = of_service.map_or_default(|needs| needs.list.clone());
    if let Some(first) = needs.first_mut()
        && let Some(id) = needed.pins.get(&format!("{}/{}", replica.service, replica.index))
    {
        first.id = Some(id.clone());
    }
    needs
}

/// Returns the time from which a source counts as settled for a replica that waits at least `patience`.
pub(super) fn settled_at(verdict: Verdict, patience: Micros) -> Option<BootTime> {
    let Verdict::Fresh { since, settled_at } = verdict else { return None };
    Some(if Rule::SourcesSettle.is_enabled() { settled_at.max(since + patience) } else { since })
}

impl Mandate {
    /// Returns the sources of its latest copy.
    #[must_use]
    pub fn sources(&self) -> &[BoundSource] {
        &self.placed.sources
    }

    pub(super) fn source_request(&self) -> SourceRequest<'_> {
        let kept = self.search.source_plan.as_ref().map_or(&self.placed.sources, |plan| &plan.sources);
        SourceRequest { needs: &self.needs, kept, choice: Choice::Any }
    }

    /// Gives the next copy its sources.
    pub(super) fn set_sources(&mut self, sources: Vec<BoundSource>) {
        self.placed.sources = sources;
        self.placed.without_source = None;
        self.placed.loss_announced_at = None;
        self.search.has_released_sources = false;
        self.search.source_plan = None;
    }

    /// Writes the sources of the copy into its specification. The mandate's own has none, so they change no version.
    pub(super) fn add_sources_to(&self, spec: &mut WorkloadSpec) {
        spec.extensions.remove(numbers::BOUND_SOURCES);
        if !self.placed.sources.is_empty() {
            // Without room for the field the agent refuses the copy.
            let _ = spec.extensions.set(&BoundSources { list: self.placed.sources.clone() });
        }
    }
}

/// One request's view of the sources and their holders.
#[derive(Clone, Copy)]
pub(super) struct Binder<'a> {
    lead: &'a Lead,
    now: Now,
    request: &'a NodeRequest<'a>,
    holders: &'a Holders<'a>,
}

impl Lead {
    pub(crate) fn set_sources(&mut self, sources: &Arc<SourceBook>) {
        if !Arc::ptr_eq(&self.sources, sources) {
            self.sources = Arc::clone(sources);
            self.following.look_soon();
        }
    }

    pub(super) fn clocks(&self, now: BootTime) -> Now {
        Now { boot: now, wall: self.wall(now) }
    }

    pub(super) fn binder<'a>(
        &'a self,
        now: BootTime,
        request: &'a NodeRequest<'a>,
        holders: &'a Holders<'a>,
    ) -> Binder<'a> {
        Binder { lead: self, now: self.clocks(now), request, holders }
    }
}

impl<'a> Binder<'a> {
    fn sightings(self, node: NodeId, need: &'a Need) -> impl Iterator<Item = Sighting<'a>> {
        self.lead.sources.sightings(self.now, node, need)
    }

    /// Returns `true` if the source's state suits the request, whoever holds it.
    fn suits(self, need: &Need, sighting: &Sighting<'_>) -> bool {
        let sources = &self.request.sources;
        match sources.choice {
            Choice::Settled { by, patience } if !need.preferred => {
                settled_at(sighting.verdict, patience).is_some_and(|at| at <= by)
            }
            Choice::Kept if sources.kept_id(need).is_some_and(|id| id != sighting.source.id) => false,
            _ => sighting.verdict.admits_new_copy(),
        }
    }

    /// Returns the holders that the copy could not share the source with.
    fn rivals(self, need: &Need, sighting: &Sighting<'_>) -> impl Iterator<Item = &'a Holder<'a>> + use<'a> {
        let is_exclusive = sighting.report.exclusive;
        let holders = self.holders.of(&need.class, &sighting.source.id).iter();
        holders.filter(move |holder| {
            (is_exclusive || holder.is_exclusive) && Rule::ExclusiveSourceIsGivenOnce.is_enabled()
        })
    }

    /// Returns `true` if the request may have the holder's copy stopped. Only a device of `node` qualifies: the node is
    /// set aside for the preempting class, whereas the holder could take a stream along to another node.
    fn may_preempt(self, node: NodeId, sighting: &Sighting<'_>, holder: &Holder<'_>) -> bool {
        let Choice::Preempting(class) = self.request.sources.choice else { return false };
        sighting.report.reach() == Reach::Node
            && holder.mandate.is_some_and(|m| {
                m.class() < class && m.is_preemptible() && m.stage.placement().is_some_and(|p| p.node == node)
            })
    }

    fn is_open(self, node: NodeId, need: &Need, sighting: &Sighting<'_>) -> bool {
        // A node that has not reported to a new lead may run a copy with the source.
        let are_holders_known = self.lead.ready || !sighting.report.exclusive;
        self.suits(need, sighting)
            && are_holders_known
            && self.rivals(need, sighting).all(|holder| self.may_preempt(node, sighting, holder))
    }

    fn open(self, node: NodeId, need: &'a Need) -> impl Iterator<Item = Sighting<'a>> {
        self.sightings(node, need).filter(move |sighting| self.is_open(node, need, sighting))
    }

    /// Chooses a source: the one that the replica has, else the steadiest, else one that its service uses least.
    fn choose(self, node: NodeId, need: &'a Need) -> Option<Sighting<'a>> {
        let own = self.request.replica;
        let is_sibling =
            |holder: &&Holder<'_>| (holder.replica.app, &holder.replica.service) == (own.app, &own.service);
        self.open(node, need).min_by_key(|sighting| {
            let id = sighting.source.id.as_str();
            let settled_at = sighting.verdict.settled_at();
            (
                self.rivals(need, sighting).count(),
                self.request.sources.kept_id(need) != Some(id),
                settled_at.is_none(),
                settled_at.is_some_and(|at| self.now.boot < at),
                self.holders.of(&need.class, id).iter().filter(is_sibling).count(),
            )
        })
    }

    /// Returns the sources for a copy on `node`: one for each need that the node meets.
    pub(super) fn bind(self, node: NodeId) -> Vec<BoundSource> {
        let bind = |need: &'a Need| {
            let Sighting { source, report, .. } = self.choose(node, need)?;
            Some(BoundSource {
                class: need.class.clone(),
                id: source.id.clone(),
                exclusive: report.exclusive,
            })
        };
        self.request.sources.needs.iter().filter_map(bind).collect()
    }

    /// Returns the replicas that must give way for a copy on `node` to get its sources.
    pub(super) fn victims(self, node: NodeId) -> Vec<&'a ReplicaId> {
        let mut victims = Vec::new();
        for need in self.request.sources.required() {
            if let Some(sighting) = self.choose(node, need) {
                victims.extend(self.rivals(need, &sighting).map(|holder| holder.replica));
            }
        }
        victims
    }

    /// Returns `true` if the node has an open source for each need that is not a mere preference.
    pub(super) fn admits(self, node: NodeId) -> bool {
        self.request.sources.required().all(|need| self.open(node, need).next().is_some())
    }

    /// Returns a filter reason for each need that rules out the node.
    pub(super) fn filters(self, node: NodeId) -> impl Iterator<Item = FilterReason> {
        let unmet =
            self.request.sources.required().filter(move |need| self.open(node, need).next().is_none());
        unmet.map(move |need| FilterReason::Other(self.describe_lack(node, need)))
    }

    fn describe_lack(self, node: NodeId, need: &'a Need) -> String {
        let class = &need.class;
        if let Some(obstacle) = self.lead.sources.obstacle(self.now, node, need) {
            return obstacle.about(need, self.lead.name_of(node));
        }
        let mut suited = self.sightings(node, need).filter(|sighting| self.suits(need, sighting));
        let Some(first) = suited.next() else {
            return match (self.request.sources.choice, self.request.sources.kept_id(need)) {
                (Choice::Kept, Some(id)) => format!("node does not reach its source {class}/{id}"),
                _ => format!("no source of the class {class} has been fresh there for long enough"),
            };
        };
        let id = &first.source.id;
        let Some(holder) = self.rivals(need, &first).next() else {
            return format!("{class}/{id} may be held on a node that has not reported to this leader yet");
        };
        let holder = self.name_holder(holder);
        match suited.count() {
            0 => format!("{class}/{id} is held by {holder}"),
            others => format!("{class}/{id} is held by {holder}, and {others} more by others"),
        }
    }

    fn name_holder(self, holder: &Holder<'_>) -> String {
        let ReplicaId { app, service, index } = holder.replica;
        let own = self.request.context;
        let is_own_app = *app == self.request.replica.app;
        match holder.mandate.map(|m| &m.context).or(is_own_app.then_some(own)) {
            Some(context) if context.namespace == own.namespace => {
                format!("{}/{service}-{index}", context.name)
            }
            // A token that is confined to one namespace reads this reason.
            Some(_) => "a replica of another namespace".to_owned(),
            None => "a copy that is being stopped".to_owned(),
        }
    }

    /// Adds the part of the score for the preferred needs, if there are any.
    pub(super) fn score_preferences(self, ranking: &mut Ranking) {
        let preferred = self.request.sources.needs.iter().filter(|need| need.preferred);
        let with_nodes: Vec<(&Need, Vec<NodeId>)> = preferred
            .map(|need| {
                let nodes = self.lead.members.keys().copied();
                (need, nodes.filter(|node| self.open(*node, need).next().is_some()).collect())
            })
            .collect();
        if !with_nodes.is_empty() {
            nearness::add(ranking, |node| {
                with_nodes.iter().map(|(need, nodes)| self.nearness(node, need, nodes)).collect()
            });
        }
    }

    /// Returns how near `node` is to a source that the nodes `with_source` have, in ascending order.
    fn nearness(self, node: NodeId, need: &Need, with_source: &[NodeId]) -> Nearness {
        let last_leg = |from: NodeId| {
            let round_trip =
                self.lead.sources.report(from, &need.class).and_then(|report| report.round_trip_us);
            Micros(round_trip.unwrap_or(0) / 2)
        };
        if with_source.binary_search(&node).is_ok() {
            return Nearness::Reaches(last_leg(node));
        }
        let end =
            |node: NodeId| (node, self.lead.members.get(&node).and_then(|member| member.facts.as_ref()));
        let through = |other: &NodeId| {
            Some(Delay::between_nodes(end(node), end(*other))?.one_way.saturating_add(last_leg(*other)))
        };
        with_source.iter().filter_map(through).min().map_or(Nearness::Unknown, Nearness::Beside)
    }

    /// Rules out the nodes on which the replica would change a source, if some node lets it keep all.
    pub(super) fn prefer_kept(self, ranking: &mut Ranking) {
        let sources = &self.request.sources;
        let kept = || sources.required().filter_map(|need| Some((need, sources.kept_id(need)?)));
        let Some((first, first_id)) = kept().next() else { return };
        let reason = format!("another node lets it keep its source {}/{first_id}", first.class);
        let keeps_all =
            |node| kept().all(|(need, id)| self.open(node, need).any(|sighting| sighting.source.id == id));
        ranking.prefer(|candidate| keeps_all(candidate.id), &FilterReason::Other(reason));
    }
}
