//! Builds a snapshot of a cluster's nodes and copies for the planner, which optimizes all replicas together.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::demands::ZONE_LABEL;
use codeco_protocol::ids::{AppUid, NodeId, ServiceName};
use codeco_protocol::messages::{Demand, RunPhase};
use codeco_protocol::resources::Resources;
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::workload::ChannelSpec;

use super::constraints::{NodeRequest, Occupant, is_eligible, label};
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
        let mut nodes: BTreeMap<NodeId, usize> = BTreeMap::new();
        for (node, member) in &self.members {
            let Some(facts) = member.facts.as_ref().filter(|_| !member.lost && member.reported.is_some())
            else {
                continue;
            };
            nodes.insert(*node, survey.nodes.len());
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
        self.add_replicas(now, &nodes, &mut survey);
        self.add_free_resources(&nodes, &mut survey);
        if survey.channels.is_empty() {
            // Without channels, the delays are not needed.
            return survey;
        }
        let facts_of = |id| self.members.get(&id).and_then(|member| member.facts.as_ref());
        for one in &survey.nodes {
            let to = |other: &SurveyNode| {
                let delay = Delay::between_nodes((one.id, facts_of(one.id)), (other.id, facts_of(other.id)));
                delay.map(|delay| delay.one_way)
            };
            survey.delays.extend(survey.nodes.iter().map(to));
        }
        survey
    }

    /// Returns the time since the last node loss or the start of the term, or `None` unless every replica is
    /// available and the brake is off.
    fn stable_for(&self, now: BootTime) -> Option<Micros> {
        let is_settled = |m: &Mandate| {
            matches!(m.stage, Stage::Held(_)) && is_available(m.placed.run) && m.change.outgoing.is_none()
        };
        if self.brake().is_some()
            || !self.mandates.awake().all(|(_, m)| is_settled(m) || m.holds.finished.is_some())
        {
            return None;
        }
        let lost = self.members.values().filter_map(|member| member.lost_since);
        Some(now.since(lost.fold(self.leading_since, BootTime::max)))
    }

    fn add_replicas(&self, now: BootTime, nodes: &BTreeMap<NodeId, usize>, survey: &mut Survey) {
        let mut groups: BTreeMap<(AppUid, &ServiceName), usize> = BTreeMap::new();
        let mut channels: BTreeMap<(AppUid, &str), &ChannelSpec> = BTreeMap::new();
        let refused = BTreeSet::new();
        let held = self.mandates.iter().filter_map(|(replica, m)| match m.stage {
            Stage::Held(p) if m.holds.finished.is_none() => Some((replica, m, p, *nodes.get(&p.node)?)),
            _ => None,
        });
        for (replica, m, p, at) in held {
            let group = *groups.entry((replica.app, &replica.service)).or_insert_with(|| {
                survey.services.push(self.group(&m.node_request(replica, &refused), nodes));
                survey.services.len() - 1
            });
            survey.running.push(SurveyReplica {
                replica: replica.clone(),
                token: p.token,
                service: group,
                at,
                resources: m.placed.resources.clone(),
                may_move: m.may_transfer() && m.placed.run != RunPhase::Leaving,
            });
            let inside = m.context.channels.iter().filter(|channel| channel.to_app.is_none());
            channels.extend(inside.map(|channel| ((replica.app, channel.name.as_str()), channel)));
        }
        for wish in self.unmet.due(now) {
            let Demand { replica, resources, .. } = &wish.demand;
            let group = *groups.entry((replica.app, &replica.service)).or_insert_with(|| {
                survey.services.push(self.group(&wish.node_request(&refused), nodes));
                survey.services.len() - 1
            });
            survey.waiting.push(UnplacedReplica {
                replica: replica.clone(),
                service: group,
                resources: resources.clone(),
            });
        }
        for ((app, _), channel) in channels {
            let group = |service| groups.get(&(app, service)).copied();
            let ends = group(&channel.from).zip(group(&channel.to)).filter(|(one, other)| one != other);
            let Some((one, other)) = ends else { continue };
            survey.channels.push(SurveyChannel {
                one,
                other,
                limit: channel.delay_max,
                assured: channel.assured,
            });
        }
    }

    fn group(&self, wanted: &NodeRequest<'_>, nodes: &BTreeMap<NodeId, usize>) -> SurveyService {
        let may = |node: &NodeId| {
            let facts = self.members.get(node).and_then(|member| member.facts.as_ref());
            facts.is_some_and(|facts| !facts.cordoned && is_eligible(wanted, facts))
        };
        let (context, rules) = (wanted.context, wanted.rules);
        let elsewhere = rules.zones_elsewhere.iter().map(|(_, copies)| *copies).max().unwrap_or(0);
        SurveyService {
            app: (context.namespace.clone(), context.name.clone()),
            weighing: weighing(context),
            nodes: nodes.keys().map(may).collect(),
            per_node: rules.spread.per_node,
            per_zone: rules.spread.per_zone.map(|most| most.saturating_sub(elsewhere)),
        }
    }

    /// Fills in the free resources of each node, after subtracting the copies placed there.
    fn add_free_resources(&self, nodes: &BTreeMap<NodeId, usize>, survey: &mut Survey) {
        let mut placed: BTreeMap<NodeId, Vec<Occupant<'_>>> = BTreeMap::new();
        self.placed().for_each(|occupant| placed.entry(occupant.node).or_default().push(occupant));
        for (node, at) in nodes {
            let Some(member) = self.members.get(node) else { continue };
            let there = placed.get(node).map(Vec::as_slice).unwrap_or_default();
            survey.nodes[*at].free = self.free_of(member, there.iter());
        }
    }
}
