//! Answers a home's bid request: the best node for each replica, and its cost.

use std::collections::BTreeMap;

use codeco_protocol::api::REPLICAS_PER_APP_MAX;
use codeco_protocol::claims::NeededClaims;
use codeco_protocol::growth::GrowFor;
use codeco_protocol::ids::{MemberId, NodeId, ReplicaId, ServiceName};
use codeco_protocol::messages::{
    AppContext, BidLine, ControlMessage, Demand, FILTER_REASONS_MAX, FilterReason, Refusal,
};
use codeco_protocol::resources::Resources;
use codeco_protocol::scaling::Spares;
use codeco_protocol::sources::{BoundSource, Need, NeededSources};
use codeco_protocol::units::BootTime;
use codeco_protocol::usage::BidUsage;

use super::binding::{Choice, SourceRequest, needs_in_bid};
use super::constraints::{NodeRequest, Tentative, cost_of, power_of};
use super::learned::UsageTerms;
use super::placing::weighing;
use super::ports::Ports;
use super::{Lead, LeadOutput};
use crate::ranking::joint_placement::place_jointly;
use crate::ranking::score;
use crate::ranking::score_scale::ScoreScale;

/// Work limit for placing a bid's replicas jointly, which takes several rounds over them. Rounds after the
/// first run only if one round visits at most this many nodes, mandates and other replicas. That takes some
/// hundredths of a second; a home does not wait long for a bid.
const JOINT_PLACEMENT_WORK_MAX: usize = 50_000;

/// The fields of a home's bid request.
pub(super) struct BidRequest {
    pub(super) request: u64,
    pub(super) context: AppContext,
    pub(super) demands: Vec<Demand>,
    pub(super) grow_for: GrowFor,
    pub(super) claims: NeededClaims,
    pub(super) ports: BTreeMap<String, Ports>,
    pub(super) sources: NeededSources,
    pub(super) usage: BidUsage,
    pub(super) spares: Spares,
}

/// The node that a bid gives to a replica.
struct BidPlace {
    node: NodeId,
    promise: Resources,
    sources: Vec<BoundSource>,
    /// The score by learned use, which the bid of a private cluster does not tell.
    score: f64,
}

impl BidRequest {
    fn claims_of(&self, demand: &Demand) -> &[String] {
        self.claims.by_service.get(demand.replica.service.as_str()).map_or(&[], |claims| &claims.names)
    }
}

fn refused_line(replica: &ReplicaId, reason: String) -> BidLine {
    BidLine {
        replica: replica.clone(),
        answer: Err(Refusal::Other(reason)),
        filter_reasons: Vec::new(),
        power: None,
        cost: None,
    }
}

/// Returns the line for a replica that would arrive parked. It gets its node when it is woken.
fn spare_line(replica: &ReplicaId) -> BidLine {
    BidLine { answer: Ok((0.0, super::unknown_node())), ..refused_line(replica, String::new()) }
}

impl Lead {
    /// Answers a bid request with the cost of a whole application in this cluster, by placing its replicas
    /// tentatively.
    pub(super) fn handle_bid_request(
        &mut self,
        now: BootTime,
        from: MemberId,
        asked: &BidRequest,
        out: &mut Vec<LeadOutput>,
    ) {
        let BidRequest { request, context, demands, .. } = asked;
        if !self.ready || demands.len() > REPLICAS_PER_APP_MAX as usize {
            return;
        }
        for demand in demands {
            self.pass_checkpoint_to(from, &demand.replica, out);
        }
        self.cache_loads();
        // Nodes whose room is set aside for a preempting replica of a higher class are not offered.
        let refused = self.earmarked_nodes(now).closed_to(context.demands.priority).collect();
        // Replicas that already have a mandate here are counted on their current nodes, and spares nowhere.
        let is_new = |replica| !self.mandates.contains_key(replica) && !asked.spares.names(replica);
        let lacks_mandate: Vec<bool> = demands.iter().map(|demand| is_new(&demand.replica)).collect();
        let new_demands = demands.iter().zip(&lacks_mandate).filter(|(_, is_new)| **is_new);
        let scale =
            self.score_scale(new_demands.map(|(demand, _)| (&demand.replica, context, &demand.resources)));
        let mut free_by_node = (demands.len() > 1).then(|| self.free_by_node());
        let work_per_round =
            demands.len() * (self.mandates.awake().count() + self.members.len() + demands.len());
        let is_placed_jointly = |index: usize| {
            let service = &demands[index].replica.service;
            lacks_mandate[index]
                && demands.len() > 1
                && work_per_round <= JOINT_PLACEMENT_WORK_MAX
                && context.channels.iter().any(|channel| channel.other_end(service).is_some())
        };
        // Each demand's latest result: its line in the bid, and `true` if it fits nowhere for lack of
        // resources.
        let mut bids: Vec<Option<(BidLine, bool)>> = vec![None; demands.len()];
        let mut reason_count = 0;
        let mut promises: Vec<Resources> = demands.iter().map(|demand| demand.resources.clone()).collect();
        let needs: Vec<Vec<Need>> =
            demands.iter().map(|demand| needs_in_bid(&asked.sources, &demand.replica)).collect();
        let mut bound: Vec<Vec<BoundSource>> = vec![Vec::new(); demands.len()];
        let mut scores = vec![0.0; demands.len()];
        // A list of the earlier replicas makes a bid quadratic. Sums will do, unless something depends on each one.
        let may_sum = !self.is_private
            && context.channels.is_empty()
            && needs.iter().all(Vec::is_empty)
            && lacks_mandate.iter().all(|is_new| *is_new)
            && demands.iter().all(|demand| demand.rules.uplink.0 == 0);
        let listed = if may_sum { 0 } else { demands.len() };
        let mut summed: BTreeMap<&ServiceName, BTreeMap<NodeId, u32>> = BTreeMap::new();
        let nodes = place_jointly(demands.len(), is_placed_jointly, |index, nodes: &[Option<NodeId>]| {
            let tentative = (0..listed).filter(|other| lacks_mandate[*other]).filter_map(|other| {
                let Demand { replica, resources: requested, .. } = &demands[other];
                let (promised, sources) = (&promises[other], bound[other].as_slice());
                Some(Tentative { replica, node: nodes[other]?, requested, promised, sources })
            });
            let tentative: Vec<_> = tentative.collect();
            let service = &demands[index].replica.service;
            let alone = NodeRequest::from_demand(context, &demands[index], &refused);
            let node_request = NodeRequest {
                tentative: &tentative,
                summed: summed.get(service),
                claims: asked.claims_of(&demands[index]),
                ports: asked.ports.get(service.as_str()),
                sources: SourceRequest::of(&needs[index]),
                terms: UsageTerms::in_bid(&asked.usage, &demands[index].replica),
                free_by_node: free_by_node.as_ref(),
                ..alone
            };
            let (place, mut line, is_short) = match self.rule_against_demand(context, &demands[index]) {
                Some(rule) => (None, refused_line(&demands[index].replica, rule), false),
                None if asked.spares.names(&demands[index].replica) => {
                    (None, spare_line(&demands[index].replica), false)
                }
                None => self.bid(now, &node_request, &scale),
            };
            // The whole bid carries at most `FILTER_REASONS_MAX` reasons. A demand that is placed again first
            // gives back its share.
            reason_count -= bids[index].take().map_or(0, |(before, _)| before.filter_reasons.len());
            line.filter_reasons.truncate(FILTER_REASONS_MAX - reason_count);
            reason_count += line.filter_reasons.len();
            bids[index] = Some((line, is_short));
            let BidPlace { node, promise, sources, score } = place?;
            if let Some(cache) = free_by_node.as_mut().filter(|_| may_sum) {
                self.count_in(cache, &alone, node, &promise);
                *summed.entry(service).or_default().entry(node).or_default() += 1;
            }
            scores[index] = score;
            promises[index] = promise;
            bound[index] = sources;
            Some(node)
        });
        self.bid_hints.remove_expired(now);
        for (index, node) in nodes.into_iter().enumerate() {
            let hint = node.map(|node| (node, scores[index])).filter(|_| is_placed_jointly(index));
            self.bid_hints.set(now, from, &demands[index].replica, hint);
        }
        let (mut met, mut unmet, mut lines) = (Vec::new(), Vec::new(), Vec::with_capacity(demands.len()));
        for (wanted, (line, is_short)) in demands.iter().zip(&needs).zip(bids.into_iter().flatten()) {
            let list = if is_short { &mut unmet } else { &mut met };
            list.push(wanted);
            lines.push(line);
        }
        met.into_iter().for_each(|(demand, _)| self.unmet.forget(now, &demand.replica));
        for (demand, needs) in unmet {
            self.unmet.record(now, context, demand, needs, asked.ports.get(demand.replica.service.as_str()));
        }
        self.compare_with_mandates(now, from, context, demands, &mut lines, out);
        let cluster = self.config.cluster.clone();
        let fields = self.note_growth(now, asked, &lines);
        let bid = ControlMessage::Bid { request: *request, term: self.term, cluster, lines };
        self.send(from, bid.with_fields(fields), out);
    }

    /// Returns the best node for a replica with its promise, its line in the bid, and `true` if it fits nowhere and some node
    /// lacks resources, or has a device whose holder it may preempt.
    fn bid(
        &self,
        now: BootTime,
        request: &NodeRequest<'_>,
        scale: &ScoreScale,
    ) -> (Option<BidPlace>, BidLine, bool) {
        let occupants = self.occupants(request);
        let sites = self.sites_among(now, request, &occupants);
        let binder = self.binder(now, request, &occupants.holders);
        let rank = |sites: &[score::Site]| {
            let mut ranking = score::rank_nodes(
                sites,
                request.resources,
                request.selector,
                weighing(request.context),
                scale,
            );
            binder.score_preferences(&mut ranking);
            if let Some(m) = self.mandates.get(request.replica) {
                m.prefer_data_node(&mut ranking);
            }
            ranking
        };
        let ranking = rank(&sites);
        let best = ranking.best();
        let facts = best.and_then(|best| self.members.get(&best.id)?.facts.as_ref());
        let mut line = BidLine {
            replica: request.replica.clone(),
            answer: match best {
                Some(best) => Ok((score::bid_of(best), self.name_of(best.id))),
                None => Err(Refusal::Other(ranking.reasons())),
            },
            filter_reasons: Vec::new(),
            power: facts.and_then(|facts| power_of(facts, request.resources.cpu)),
            cost: facts.and_then(|facts| cost_of(facts, request.resources.cpu)),
        };
        if let Some(site) = best.and_then(|best| sites.iter().find(|site| site.id == best.id)) {
            let promise = site.promise_for(request.resources);
            let score = best.map_or(0.0, score::bid_of);
            if self.is_private {
                let told = rank(&[self.unlearned(site, request)]).best().map_or(0.0, score::bid_of);
                line.answer = Ok((told, self.name_of(site.id)));
            }
            return (
                Some(BidPlace { node: site.id, promise, sources: binder.bind(site.id), score }),
                line,
                false,
            );
        }
        let lacks_resources = |candidate: &score::Candidate| {
            matches!(candidate.filter_reason, Some(FilterReason::Insufficient(_)))
        };
        let preempting = request.choosing(Choice::Preempting(request.context.demands.priority));
        let by_force = self.binder(now, &preempting, &occupants.holders);
        let may_take_device = |node: &score::Candidate| !binder.admits(node.id) && by_force.admits(node.id);
        let is_short = ranking.candidates.iter().any(|node| lacks_resources(node) || may_take_device(node));
        let reasons =
            ranking.candidates.into_iter().filter_map(|c| Some((self.name_of(c.id), c.filter_reason?)));
        line.filter_reasons.extend(reasons.take(FILTER_REASONS_MAX));
        (None, line, is_short)
    }
}
