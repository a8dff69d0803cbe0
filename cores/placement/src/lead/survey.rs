//! Builds the survey: a snapshot of a cluster's nodes and copies for the planner, which optimizes all
//! replicas together.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::demands::ZONE_LABEL;
use codeco_protocol::ids::{AppUid, NodeId, ReplicaId, ServiceName};
use codeco_protocol::messages::{Demand, RunPhase};
use codeco_protocol::resources::Resources;
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::workload::ChannelSpec;

use super::binding::Choice;
use super::constraints::{NodeRequest, Occupant, is_eligible, label};
use super::holders::Holders;
use super::placing::weighing;
use super::{Lead, Mandate, is_available};
use crate::ranking::advice::Outlook;
use crate::ranking::delay::Delay;
use crate::rebalance::{Survey, SurveyChannel, SurveyNode, SurveyReplica, SurveyService, UnplacedReplica};
use crate::rules::attempt::Stage;

impl Lead {
    /// Returns the available nodes and their committed replicas. Resources of copies still being placed count
    /// as used.
    #[must_use]
    pub fn survey(&self, now: BootTime) -> Survey {
        let mut survey = Survey { stable_for: self.stable_for(now), ..Survey::default() };
        let mut node_indices: BTreeMap<NodeId, usize> = BTreeMap::new();
        for (node, member) in &self.members {
            let Some(facts) = member.facts.as_ref().filter(|_| !member.lost && member.reported.is_some())
            else {
                continue;
            };
            node_indices.insert(*node, survey.nodes.len());
            if self.learned.is_on() && member.has_failed_lately(now) {
                survey.failed_nodes.insert(survey.nodes.len());
            }
            survey.nodes.push(SurveyNode {
                id: *node,
                name: member.name.clone(),
                capacity: facts.capacity.clone(),
                free: Resources::default(),
                power: facts.power,
                price: facts.traits.cost,
                zone: label(facts, ZONE_LABEL).map(str::to_owned),
                drained: facts.draining,
                forecast: match self.advice.outlook(now, *node) {
                    Outlook::Peak(peak) => Some(peak),
                    Outlook::Off | Outlook::Unknown => None,
                },
            });
        }
        self.add_replicas(now, &node_indices, &mut survey);
        self.add_free_resources(&node_indices, &mut survey);
        self.add_expected_use(&mut survey);
        if survey.channels.is_empty() {
            // Without channels, the delays are not needed.
            return survey;
        }
        let facts_of = |id| self.members.get(&id).and_then(|member| member.facts.as_ref());
        // The delays form a matrix, row by row.
        for from in &survey.nodes {
            let delay_to = |other: &SurveyNode| {
                let delay =
                    Delay::between_nodes((from.id, facts_of(from.id)), (other.id, facts_of(other.id)));
                delay.map(|delay| delay.one_way)
            };
            survey.delays.extend(survey.nodes.iter().map(delay_to));
        }
        survey
    }

    /// Returns the time since the last node loss or the start of the term. Returns `None` if the brake is
    /// engaged, or if a replica is unavailable or being replaced. A finished job does not count, nor does a
    /// replica that waits for its data, which may take days.
    fn stable_for(&self, now: BootTime) -> Option<Micros> {
        let is_settled = |m: &Mandate| {
            matches!(m.stage, Stage::Held(_)) && is_available(m.placed.run) && m.change.outgoing.is_none()
        };
        let is_excused = |m: &Mandate| m.needs_no_copy() || m.awaited_data().is_some();
        if self.brake().is_some() || !self.mandates.awake().all(|(_, m)| is_settled(m) || is_excused(m)) {
            return None;
        }
        let lost = self.members.values().filter_map(|member| member.lost_since);
        Some(now.since(lost.fold(self.leading_since, BootTime::max)))
    }

    /// Adds the running and the waiting replicas, their services and their channels. `nodes` maps each node
    /// to its index in the survey.
    fn add_replicas(&self, now: BootTime, nodes: &BTreeMap<NodeId, usize>, survey: &mut Survey) {
        let mut service_indices: BTreeMap<(AppUid, &ServiceName), usize> = BTreeMap::new();
        let mut channels: BTreeMap<(AppUid, &str), &ChannelSpec> = BTreeMap::new();
        let refused = BTreeSet::new();
        let held = self.mandates.iter().filter_map(|(replica, m)| match m.stage {
            Stage::Held(p) if !m.needs_no_copy() => Some((replica, m, p, *nodes.get(&p.node)?)),
            _ => None,
        });
        for (replica, m, p, node_index) in held {
            let service_index =
                *service_indices.entry((replica.app, &replica.service)).or_insert_with(|| {
                    survey.services.push(self.survey_service(now, &m.node_request(replica, &refused), nodes));
                    survey.services.len() - 1
                });
            let allowed = nodes.keys().zip(&survey.services[service_index].nodes);
            let allowed = allowed.filter(|(_, is_allowed)| **is_allowed).map(|(node, _)| *node);
            let may_move = m.may_transfer()
                && m.placed.run != RunPhase::Leaving
                && self.keeps_sources_on(now, replica, m, allowed.chain([p.node]));
            survey.running.push(SurveyReplica {
                replica: replica.clone(),
                token: p.token,
                service: service_index,
                node: node_index,
                resources: m.placed.resources.clone(),
                may_move,
            });
            survey.with_data.extend(m.data.on_one_node().map(|volumes| (replica.clone(), volumes.clone())));
            let internal = m.context.channels.iter().filter(|channel| channel.to_app.is_none());
            channels.extend(internal.map(|channel| ((replica.app, channel.name.as_str()), channel)));
        }
        // The waiting replicas are those that fit nowhere in recent bids, and for which a search for room is
        // due: the home keeps asking, and the retry delay is over.
        for unmet in self.unmet.due(now) {
            let Demand { replica, resources, .. } = &unmet.demand;
            let mut service_index =
                *service_indices.entry((replica.app, &replica.service)).or_insert_with(|| {
                    survey.services.push(self.survey_service(now, &unmet.node_request(&refused), nodes));
                    survey.services.len() - 1
                });
            // The planner allows nodes by service, so a replica with a node of its own counts as another service.
            let request = unmet.node_request(&refused);
            if !request.sources.needs.is_empty() {
                let service = self.survey_service(now, &request, nodes);
                if service.nodes != survey.services[service_index].nodes {
                    service_index = survey.services.len();
                    survey.services.push(service);
                }
            }
            if let Some(tied_to) = self.tied_node(replica) {
                let mut service = survey.services[service_index].clone();
                service
                    .nodes
                    .iter_mut()
                    .zip(nodes.keys())
                    .for_each(|(is_allowed, node)| *is_allowed &= *node == tied_to.id);
                service_index = survey.services.len();
                survey.services.push(service);
            }
            survey.waiting.push(UnplacedReplica {
                replica: replica.clone(),
                service: service_index,
                resources: resources.clone(),
            });
        }
        for ((app, _), channel) in channels {
            let index_of = |service| service_indices.get(&(app, service)).copied();
            // Skip a channel if one end is not in this cluster, or both ends are the same service.
            let ends = index_of(&channel.from).zip(index_of(&channel.to)).filter(|(one, other)| one != other);
            let Some((one, other)) = ends else { continue };
            survey.channels.push(SurveyChannel {
                one,
                other,
                limit: channel.delay_max,
                assured: channel.assured,
            });
        }
    }

    /// Returns `true` if a copy has its present sources on each of `nodes`. The planner allows nodes by service and
    /// knows no preferred needs, so it may move no other copy.
    fn keeps_sources_on(
        &self,
        now: BootTime,
        replica: &ReplicaId,
        m: &Mandate,
        mut nodes: impl Iterator<Item = NodeId>,
    ) -> bool {
        if m.needs.is_empty() {
            return true;
        }
        let refused = BTreeSet::new();
        let request = m.node_request(replica, &refused).choosing(Choice::Kept);
        // A copy with an exclusive source does not come here, so holders do not count.
        let holders = Holders::default();
        let binder = self.binder(now, &request, &holders);
        m.needs.iter().all(|need| !need.preferred) && nodes.all(|node| binder.admits(node))
    }

    /// Describes the service of a replica for the planner: its eligible nodes, weights and spread limits.
    fn survey_service(
        &self,
        now: BootTime,
        request: &NodeRequest<'_>,
        nodes: &BTreeMap<NodeId, usize>,
    ) -> SurveyService {
        let holders = self.holders(request);
        let binder = self.binder(now, request, &holders);
        let is_allowed = |node: &NodeId| {
            let facts = self.members.get(node).and_then(|member| member.facts.as_ref());
            facts.is_some_and(|facts| !facts.cordoned && is_eligible(request, facts))
                && facts.is_some_and(|facts| self.compliance_filters(request.context, facts).next().is_none())
                && self.claim_filter(request, *node).is_none()
                && binder.admits(*node)
        };
        let (context, rules) = (request.context, request.rules);
        // The planner has one limit for all zones, so subtract the highest count that other clusters have in
        // any zone.
        let elsewhere = rules.zones_elsewhere.iter().map(|(_, copies)| *copies).max().unwrap_or(0);
        SurveyService {
            app: (context.namespace.clone(), context.name.clone()),
            weights: weighing(context),
            nodes: nodes.keys().map(is_allowed).collect(),
            per_node: rules.spread.per_node,
            per_zone: rules.spread.per_zone.map(|max| max.saturating_sub(elsewhere)),
        }
    }

    /// Fills in the expected use of the running replicas, if any of them has a week that counts.
    fn add_expected_use(&self, survey: &mut Survey) {
        if !self.learned.has_weeks() {
            return;
        }
        let expected = survey.running.iter().filter_map(|running| {
            let m = self.mandates.get(&running.replica)?;
            Some((running.replica.clone(), self.expected(&running.replica, &m.context, &m.placed.requested)))
        });
        let expected: BTreeMap<_, _> = expected.collect();
        if expected.values().any(|expected| expected.week().is_some()) {
            survey.expected = expected;
        }
    }

    /// Fills in the free resources of each node, after subtracting the copies placed there.
    fn add_free_resources(&self, nodes: &BTreeMap<NodeId, usize>, survey: &mut Survey) {
        let mut placed: BTreeMap<NodeId, Vec<Occupant<'_>>> = BTreeMap::new();
        self.all_copies().for_each(|occupant| placed.entry(occupant.node).or_default().push(occupant));
        for (node, index) in nodes {
            let Some(member) = self.members.get(node) else { continue };
            let occupants = placed.get(node).map_or_default(Vec::as_slice);
            survey.nodes[*index].free = self.free_of(member, occupants.iter());
        }
    }
}
