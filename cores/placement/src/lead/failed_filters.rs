//! Every filter that a node fails. A search stops at the first, so only explanations come here: the record of a
//! decision, for a few nodes, and an operator's question.

use std::collections::BTreeSet;
use std::slice;

use bincode::{Decode, Encode};
use codeco_protocol::claims::NeededClaims;
use codeco_protocol::extension::Extensions;
use codeco_protocol::ids::{NodeId, NodeName};
use codeco_protocol::messages::{AppContext, Demand, FilterReason, NodeFacts};
use codeco_protocol::units::BootTime;
use codeco_protocol::usage::BidUsage;
use codeco_protocol::workload::WorkloadSpec;

use super::binding::{SourceRequest, needs_in_bid};
use super::constraints::{
    NodeRequest, Occupants, has_labels, level_filter, power_filter, region_filter, spread_filters,
    taint_filter,
};
use super::learned::UsageTerms;
use super::placing::no_pod_left;
use super::ports::Ports;
use super::{Lead, Member, data};
use crate::ranking::decision::FailedFilters;
use crate::ranking::feasibility::shortages;
use crate::ranking::score::Ranking;

/// Maximum number of nodes for which a decision records more than the first filter.
const RECORDED_NODES_MAX: usize = 32;

/// A question to a lead about the nodes that could take a replica now. It has what a bid request has, and the ports.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct NodeQuestion {
    context: AppContext,
    demand: Demand,
    /// The fields of a bid request.
    fields: Extensions,
    ports: Ports,
    /// The only node to judge.
    pub node: Option<NodeName>,
}

impl NodeQuestion {
    pub(crate) fn new(context: AppContext, demand: Demand, fields: Extensions, spec: &WorkloadSpec) -> Self {
        Self { context, demand, fields, ports: Ports::of(spec), node: None }
    }
}

impl Lead {
    /// Returns each node with the filters that it fails. Unlike a bid, this makes no room and leaves no hint.
    ///
    /// # Errors
    /// The reason why the lead judges no node.
    pub fn judge_nodes(
        &self,
        now: BootTime,
        question: &NodeQuestion,
    ) -> Result<Vec<(NodeName, Vec<FilterReason>)>, String> {
        let NodeQuestion { context, demand, fields, ports, node } = question;
        if !self.ready {
            return Err("it has just taken office, and waits for the reports of its nodes".to_owned());
        }
        if let Some(rule) = self.rule_against_demand(context, demand) {
            return Err(rule);
        }
        let needed: NeededClaims = fields.get().ok().flatten().unwrap_or_default();
        let usage: BidUsage = fields.get().ok().flatten().unwrap_or_default();
        let needs = needs_in_bid(&fields.get().ok().flatten().unwrap_or_default(), &demand.replica);
        let earmarked = self.earmarked_nodes(now);
        let mandate = self.mandates.get(&demand.replica);
        let refused: BTreeSet<NodeId> = match mandate {
            Some(m) => m.excluded_nodes(&earmarked),
            None => earmarked.closed_to(context.demands.priority).collect(),
        };
        let request = match mandate {
            Some(m) => m.node_request(&demand.replica, &refused),
            None => NodeRequest {
                claims: needed.by_service.get(demand.replica.service.as_str()).map_or(&[], |it| &it.names),
                sources: SourceRequest::of(&needs),
                terms: UsageTerms::in_bid(&usage, &demand.replica),
                ports: Some(ports),
                ..NodeRequest::from_demand(context, demand, &refused)
            },
        };
        let occupants = self.occupants(&request);
        let asked = self.members.iter().filter(|(_, it)| node.as_ref().is_none_or(|name| *name == it.name));
        let judge = |(id, member): (&NodeId, &Member)| {
            (member.name.clone(), self.failed_filters(now, &request, &occupants, *id, member))
        };
        Ok(asked.map(judge).collect())
    }

    /// Returns the filters that the first rejected nodes of a ranking fail.
    pub(super) fn failed_filters_in(
        &self,
        now: BootTime,
        ranking: &Ranking,
        request: &NodeRequest<'_>,
        occupants: &Occupants<'_>,
    ) -> FailedFilters {
        let first = ranking.candidates.partition_point(|candidate| candidate.filter_reason.is_none());
        let rejected = ranking.candidates.iter().enumerate().skip(first).take(RECORDED_NODES_MAX);
        rejected
            .filter_map(|(position, candidate)| {
                let member = self.members.get(&candidate.id)?;
                Some((position, self.failed_filters(now, request, occupants, candidate.id, member)))
            })
            .collect()
    }

    fn failed_filters(
        &self,
        now: BootTime,
        request: &NodeRequest<'_>,
        occupants: &Occupants<'_>,
        node: NodeId,
        member: &Member,
    ) -> Vec<FilterReason> {
        let mut failed = Vec::from_iter(self.availability_filter(now, node, member, request.refused));
        failed.extend(occupants.tied_to.filter(|tied_to| tied_to.id != node).map(data::elsewhere));
        failed.extend((occupants.replaced == Some(node)).then_some(FilterReason::Replaced));
        let Some(facts) = &member.facts else { return failed };
        failed.extend(property_filters(request, facts));
        failed.extend(self.class_region_filter(request, facts));
        failed.extend(self.compliance_filters(request.context, facts));
        let of_claim = |claim| {
            self.claim_filter(
                &NodeRequest { claims: slice::from_ref(claim), own_claims: &[], ..*request },
                node,
            )
        };
        failed.extend(request.claims.iter().filter_map(of_claim));
        failed.extend(self.claim_filter(&NodeRequest { claims: &[], ..*request }, node));
        failed.extend(self.binder(now, request, &occupants.holders).filters(node));
        // The room and the links of a silent node are unknown.
        if member.lost || member.reported.is_none() {
            return failed;
        }
        let free = self.free_beside(occupants, node, member);
        let usage = self.site_usage(now, request, occupants, (node, member), &free);
        let promise =
            usage.as_ref().ok().and_then(|usage| usage.promise).map(|it| it.within(request.resources));
        match usage {
            // The node has room for the promise, or learned use would not be what rules it out.
            Err(reason) => failed.push(reason),
            Ok(_) => {
                let short = shortages(promise.as_ref().unwrap_or(request.resources), &free);
                failed.extend(short.into_iter().map(|shortage| FilterReason::Insufficient(vec![shortage])));
            }
        }
        failed.extend(no_pod_left(&free));
        failed.extend(spread_filters(request, node, facts, occupants));
        failed.extend(occupants.port_filter(node));
        failed.extend(occupants.links.as_ref().and_then(|links| self.link_filter(node, links)));
        failed.extend(occupants.ends.iter().filter_map(|end| end.partner_from(node, member).delay_filter()));
        failed
    }
}

/// Returns a reason for each label of the replica's selector that a node lacks.
pub(super) fn missing_labels<'a>(
    request: &'a NodeRequest<'_>,
    facts: &'a NodeFacts,
) -> impl Iterator<Item = FilterReason> + 'a {
    let missing = request.selector.iter().filter(|label| !has_labels(slice::from_ref(label), facts));
    missing.map(|(key, value)| FilterReason::Label { key: key.clone(), value: value.clone() })
}

/// Returns the filters that the node's own properties fail, regardless of other copies.
fn property_filters(request: &NodeRequest<'_>, facts: &NodeFacts) -> Vec<FilterReason> {
    let demands = &request.context.demands;
    let mut failed: Vec<FilterReason> = missing_labels(request, facts).collect();
    failed.extend(facts.cordoned.then_some(FilterReason::Cordoned));
    failed.extend((request.fenced && facts.traits.unfenced).then_some(FilterReason::Unfenced));
    failed
        .extend(facts.taints.iter().filter_map(|taint| taint_filter(slice::from_ref(taint), request.rules)));
    failed.extend(level_filter("securityClass", demands.security, facts.traits.security));
    failed.extend(level_filter("complianceClass", demands.compliance, facts.traits.compliance));
    failed.extend(region_filter(facts, request.rules));
    failed.extend(power_filter(request, facts));
    failed
}
