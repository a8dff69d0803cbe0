//! Chooses a node for each replica that lacks one, and opens an attempt there. `attempts.rs` handles the answers.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use codeco_protocol::demands::{Priority, SpreadPreference};
use codeco_protocol::ids::{NodeId, ReplicaId};
use codeco_protocol::messages::{
    AppContext, ControlMessage, FilterReason, HeldBrief, ReplacePolicy, RunPhase, Shortage,
};
use codeco_protocol::resources::{PODS, Resources};
use codeco_protocol::token::{Attempt, Token};
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::workload::PartitionPolicy;

use super::constraints::{NodeRequest, Occupant, Occupants, cost_of, power_of, selected_labels};
use super::contact::RunPermission;
use super::failed_filters::missing_labels;
use super::free_by_node::FreeByNode;
use super::jobs::PlacedRun;
use super::preempt::EarmarkedNodes;
use super::{Lead, LeadOutput, Mandate, Member, data};
use crate::ranking::decision::{Decision, FailedFilters, Level, describe_intents};
use crate::ranking::score;
use crate::ranking::score::{Ranking, ScoreWeights, Site};
use crate::ranking::score_scale::ScoreScale;
use crate::ranking::usage::SiteUsage;
use crate::rules::attempt::{Placement, Stage};

/// Time before a replica that fits nowhere is tried again.
pub(super) const RETRY: Micros = Micros::from_secs(1);
/// Maximum number of times the retry delay doubles for a replica that nodes commit and then reject. Each try
/// costs a pod.
const REJECTED_RETRY_DOUBLINGS_MAX: u32 = 4;
/// Maximum number of attempts that one pass opens, because leases are not renewed meanwhile. A new lead may find
/// thousands of replicas without a node.
const ATTEMPTS_PER_PASS: u64 = 128;

/// Returns the score weights for an application.
pub(super) fn weighing(context: &AppContext) -> ScoreWeights {
    ScoreWeights { profile: context.profile, apart: context.demands.apart != SpreadPreference::Profile }
}

impl Mandate {
    /// Returns the time until the next try, which grows with each rejection.
    pub(super) fn pause_after_rejections(&self) -> Micros {
        let doublings = self.search.rejections.min(REJECTED_RETRY_DOUBLINGS_MAX);
        Micros(((1 << doublings) - 1) * RETRY.0)
    }

    /// Returns the request for a node for this mandate's replica.
    pub(super) fn node_request<'a>(
        &'a self,
        replica: &'a ReplicaId,
        refused: &'a BTreeSet<NodeId>,
    ) -> NodeRequest<'a> {
        let (rules, selector, resources) = (&self.rules, &self.node_selector, &self.spec.resources);
        NodeRequest {
            fenced: self.spec.partition == PartitionPolicy::Fence,
            generation: Some(self.spec.generation),
            ports: Some(&self.ports),
            claims: &self.claims,
            own_claims: &self.own_claims,
            sources: self.source_request(),
            terms: self.terms,
            ..NodeRequest::new(replica, &self.context, rules, selector, resources, refused)
        }
    }
}

impl Lead {
    /// Opens an attempt for the mandates that have none and are due.
    pub(super) fn place_all(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        let idle = self.mandates.awake().filter(|(_, m)| m.stage == Stage::Idle);
        // A replica is due if:
        // - its retry delay is over, and so is the wait for a copy that a cloned node's original may still
        //   run;
        // - its home permits it to run;
        // - neither the brake nor an earlier copy that may run without a lease delays it; and
        // - it is neither a finished job nor parked.
        // A recalled mandate is exempt from the second and the last condition, since it is only handed back.
        //
        // The tuple sets the order:
        // - higher classes first, in case there is not room for all;
        // - then replicas with data or a node selector first, since they have fewer nodes to choose from, and
        //   others may be placed near them.
        let due: BTreeSet<(Reverse<Priority>, bool, ReplicaId)> = idle
            .filter(|(_, m)| m.search.next_try.max(m.holds.clone_wait_until) <= now)
            .filter(|(_, m)| m.recalled || self.run_permission(now, m) == RunPermission::Allowed)
            .filter(|(_, m)| self.may_place(m) && self.may_move(m) && !m.holds.unleased)
            .filter(|(_, m)| m.recalled || !m.needs_no_copy())
            .map(|(replica, m)| {
                let is_free = m.node_selector.is_empty() && m.data_node().is_none();
                (Reverse(m.context.demands.priority), is_free, replica.clone())
            })
            .collect();
        if due.is_empty() {
            return;
        }
        self.cache_loads();
        // Earmarked nodes are those whose room is set aside for a preempting replica.
        let (scale, earmarked) = (self.score_scale(std::iter::empty()), self.earmarked_nodes(now));
        // A cache of each node's free resources. It is built on first use, if several replicas are due.
        let (mut free_by_node, is_worth_caching) = (None, due.len() > 1);
        let attempts_before = self.attempts;
        for (_, _, replica) in due {
            if self.attempts - attempts_before == ATTEMPTS_PER_PASS {
                self.has_work_left = true;
                break;
            }
            if self.mandates.get(&replica).is_some_and(|m| m.recalled) {
                self.close_if_unwanted(now, &replica, out);
                // Anything but a successful placement may change free resources, so the cache is dropped.
                free_by_node = None;
                continue;
            }
            // Unless it throttles the replica, `throttle_move` charges a move off a lost node to the rate
            // limit. The limiter is saved for the refund below.
            let limiter_before = self.move_limiter;
            if !self.throttle_move(now, &replica) {
                free_by_node = free_by_node.or_else(|| is_worth_caching.then(|| self.free_by_node()));
                if self.place(now, &replica, (&scale, &earmarked), free_by_node.as_mut(), out).is_none() {
                    // The replica fits nowhere, so refund its move. Otherwise its retries could use up the
                    // rate limit of all others.
                    self.move_limiter = limiter_before;
                    free_by_node = None;
                }
            }
        }
        debug_assert!(
            free_by_node.is_none_or(|free_by_node| free_by_node == self.free_by_node()),
            "nothing else has changed"
        );
    }

    /// Returns `true`, and delays the replica, if the rate limit for moves off lost nodes is reached.
    fn throttle_move(&mut self, now: BootTime, replica: &ReplicaId) -> bool {
        let per_second = self.config.moves_per_second;
        let Some(m) = self.mandates.get_mut(replica).filter(|m| m.holds.on_missing_node) else {
            return false;
        };
        let is_throttled = !self.move_limiter.try_step_within(now, per_second);
        if is_throttled {
            m.search.next_try = now + Micros(Micros::from_secs(1).0 / per_second.max(2));
        }
        is_throttled
    }

    /// Chooses a node and sends it a reservation. Returns `None` if no node is chosen. Otherwise the
    /// replica's resources are subtracted from `free_by_node`, if given.
    fn place(
        &mut self,
        now: BootTime,
        replica: &ReplicaId,
        (scale, earmarked): (&ScoreScale, &EarmarkedNodes),
        free_by_node: Option<&mut FreeByNode>,
        out: &mut Vec<LeadOutput>,
    ) -> Option<()> {
        let m = self.mandates.get(replica)?;
        if self.has_placed_conflict(replica, m) || self.has_run_to_adopt(replica, m) {
            self.mandates.get_mut(replica)?.search.next_try = now + RETRY;
            return None;
        }
        let refused = m.excluded_nodes(earmarked);
        let request = m.node_request(replica, &refused);
        let occupants = self.occupants(&NodeRequest { free_by_node: free_by_node.as_deref(), ..request });
        let sites = self.sites_among(now, &request, &occupants);
        let weighing = weighing(&m.context);
        let mut ranking = score::rank_nodes(&sites, &m.spec.resources, &m.node_selector, weighing, scale);
        let binder = self.binder(now, &request, &occupants.holders);
        binder.score_preferences(&mut ranking);
        m.prefer_data_node(&mut ranking);
        if m.planned_node().is_none() {
            binder.prefer_kept(&mut ranking);
        }
        // The rebalancer's plan considers all replicas together, so its node overrides all other choices.
        let if_feasible =
            |node| ranking.candidates.iter().find(|c| c.id == node && c.filter_reason.is_none());
        let chosen = match m.planned_node() {
            Some(node) => if_feasible(node),
            None => {
                // The hint is the node that the bid chose. It holds only while that node's score has not
                // risen much since (lower is better), in the parts that a bid has.
                let hint = self.bid_hints.node(now, m.home.owner, replica);
                let hinted = hint.and_then(|(node, score_max)| {
                    if_feasible(node).filter(|c| score::bid_of(c) <= score_max)
                });
                // In order of preference: the node that its source was found on, the node that holds images which
                // cannot be pulled, the node with the last copy's files, the node that has fetched its images, the
                // hint, the best score.
                let with_source = m.search.source_plan.as_ref().and_then(|plan| if_feasible(plan.node));
                with_source
                    .or_else(|| m.image_holder().and_then(if_feasible))
                    .or_else(|| m.search.returns_to.and_then(if_feasible))
                    .or_else(|| m.node_with_images().and_then(if_feasible))
                    .or(hinted)
                    .or_else(|| ranking.best())
            }
        };
        let chosen = chosen.map(|best| (best.id, best.name.clone()));
        let usage = self.describe_usage(&request, &sites, chosen.as_ref().map(|(node, _)| *node));
        // Of the retries of a waiting replica only the first is recorded.
        let failed_filters = if chosen.is_some() || !m.search.unplaceable_reported {
            self.failed_filters_in(now, &ranking, &request, &occupants)
        } else {
            FailedFilters::new()
        };
        let sources = chosen.as_ref().map_or_default(|(node, _)| binder.bind(*node));
        drop(occupants);
        let Some((node, name)) = chosen else {
            self.cannot_place(now, replica, ranking, usage, failed_filters, out);
            return None;
        };
        if m.unsettled_copy().is_some() {
            self.awaits_lease_free(replica, out);
            self.mandates.get_mut(replica)?.search.next_try = now + RETRY;
            return None;
        }
        let member = self.members.get(&node)?;
        let incarnation = member.reported?;
        let promise = sites.iter().find(|site| site.id == node)?.promise_for(&m.spec.resources);
        if let Some(free_by_node) = free_by_node {
            self.count_in(free_by_node, &request, node, &promise);
        }
        self.bid_hints.on_placed(replica, node);
        self.attempts += 1;
        let token =
            Token { epoch: m.epoch, mandate: m.mandate, term: self.term, attempt: Attempt(self.attempts) };
        let decision =
            Decision { usage, failed_filters, ..self.decision(replica, ranking, Some(name), Some(token)) };
        out.push(LeadOutput::Decided(Box::new(decision)));
        // A link may already be overbooked, if an operator has lowered its capacity.
        let overbooked = if cfg!(debug_assertions) { self.overbooked_links().len() } else { 0 };
        let m = self.mandates.get_mut(replica)?;
        m.stage.reserve(Placement { token, node, incarnation });
        m.placed.generation = m.spec.generation;
        m.placed.fenced = m.spec.partition == PartitionPolicy::Fence;
        m.placed.lost_after = m.spec.lost_after;
        m.placed.job = PlacedRun::of(&m.spec);
        m.placed.with_data = m.spec.local_data().map(|_| token);
        m.placed.resources = promise.clone();
        m.placed.requested = m.spec.resources.clone();
        m.placed.channels = m.context.channels.clone();
        m.placed.ports = m.ports.clone();
        m.placed.sharing = m.sharing;
        m.set_sources(sources);
        m.placed.run = RunPhase::Waiting;
        m.change.replace = ReplacePolicy::Keep;
        m.search.reserve_sent_at = None;
        let order = ControlMessage::Reserve {
            incarnation,
            replica: replica.clone(),
            token,
            resources: promise,
            // Longer than the reservation timeout, because the Commit that follows the answer must arrive in
            // time too.
            ttl: Micros(self.reserve_timeout.0 * 2).min(self.config.pace().duration),
        };
        self.send(node, order, out);
        debug_assert!(
            self.overbooked_links().len() <= overbooked,
            "I7: {replica} overbooks a link: {:?}",
            self.overbooked_links()
        );
        Some(())
    }

    /// Builds the decision record that `explain` prints.
    pub(super) fn decision(
        &self,
        replica: &ReplicaId,
        ranking: Ranking,
        chosen: Option<String>,
        token: Option<Token>,
    ) -> Decision {
        let mandate = self.mandates.get(replica);
        Decision {
            level: Level::Node,
            replica: replica.clone(),
            namespace: mandate.map_or_else(default_namespace, |m| m.context.namespace.clone()),
            app: mandate.map_or_else(default_app, |m| m.context.name.clone()),
            profile: mandate.map_or_default(|m| m.context.profile),
            resources: mandate.map_or_default(|m| m.spec.resources.clone()),
            ranking,
            chosen,
            cause: mandate.map_or_default(|m| self.describe_cause(replica, m)),
            token,
            intents: mandate.map_or_default(|m| describe_intents(&m.context, &m.rules)),
            usage: Vec::new(),
            failed_filters: FailedFilters::new(),
            round: None,
            model: (!self.advice.model.is_empty()).then(|| self.advice.model.clone()),
        }
    }

    /// Returns all nodes as sites, which are candidates for the ranking. Their free resources are their last
    /// reports minus reservations made since.
    pub(super) fn sites(&self, now: BootTime, request: &NodeRequest<'_>) -> Vec<Site> {
        self.sites_among(now, request, &self.occupants(request))
    }

    pub(super) fn sites_among(
        &self,
        now: BootTime,
        request: &NodeRequest<'_>,
        occupants: &Occupants<'_>,
    ) -> Vec<Site> {
        self.members
            .iter()
            .map(|(node, member)| self.site_of(now, request, occupants, *node, member))
            .collect()
    }

    /// Returns the resources of a node that the other copies leave free.
    pub(super) fn free_beside(&self, occupants: &Occupants<'_>, node: NodeId, member: &Member) -> Resources {
        match occupants.free_by_node {
            Some(cache) => cache.left_on(node, member, occupants.on(node)),
            None => self.free_of(member, occupants.on(node)),
        }
    }

    /// Returns one node as a candidate, if it is a member.
    pub(super) fn site(&self, now: BootTime, request: &NodeRequest<'_>, node: NodeId) -> Option<Site> {
        let member = self.members.get(&node)?;
        Some(self.site_of(now, request, &self.occupants(request), node, member))
    }

    fn site_of(
        &self,
        now: BootTime,
        request: &NodeRequest<'_>,
        occupants: &Occupants<'_>,
        node: NodeId,
        member: &Member,
    ) -> Site {
        let free = self.free_beside(occupants, node, member);
        // A cordon is the reason only if ending it could help.
        let unavailable =
            || match (self.availability_filter(now, node, member, request.refused)?, &member.facts) {
                (FilterReason::Cordoned, Some(facts)) => {
                    missing_labels(request, facts).next().or(Some(FilterReason::Cordoned))
                }
                (reason, _) => Some(reason),
            };
        let ruled_out = occupants
            .tied_to
            .filter(|tied_to| tied_to.id != node)
            .map(data::elsewhere)
            .or_else(unavailable)
            .or_else(|| (occupants.replaced == Some(node)).then_some(FilterReason::Replaced))
            .or_else(|| no_pod_left(&free))
            .or_else(|| self.constraint_filter(request, node, member, occupants))
            .or_else(|| self.binder(now, request, &occupants.holders).filters(node).next());
        let free = match request.freed {
            Some(freed) => free.plus(freed),
            None => free,
        };
        let by_use = || self.site_usage(now, request, occupants, (node, member), &free);
        let (usage, ruled_out) = match ruled_out.map_or_else(by_use, Err) {
            Ok(usage) => (usage, None),
            Err(reason) => (SiteUsage::default(), Some(reason)),
        };
        // Skip the remaining data for a node that is already filtered out.
        let facts = member.facts.as_ref().filter(|_| ruled_out.is_none());
        // The placed copies at the other ends of the replica's channels.
        let ends = occupants.ends.iter().filter(|_| ruled_out.is_none());
        Site {
            name: member.name.to_string(),
            id: node,
            // The score uses only the CPU and memory capacity.
            capacity: facts.map_or_default(|f| Resources::new(f.capacity.cpu, f.capacity.memory)),
            labels: facts.map_or_default(|f| selected_labels(request, f)),
            power: facts.and_then(|f| f.power),
            copies: occupants.copies_on(node),
            partners: ends.map(|end| end.partner_from(node, member)).collect(),
            bid: None,
            // A resting node reports each change at once, so its last report is current.
            age: match member.last_report {
                Some(_) if member.is_resting() => Micros(0),
                reported_at => reported_at.map_or(Micros(u64::MAX), |reported_at| now.since(reported_at)),
            },
            free,
            expected_power: facts.and_then(|f| power_of(f, request.resources.cpu)),
            cost: facts.and_then(|f| cost_of(f, request.resources.cpu)),
            outlook: self.advice.outlook(now, node),
            usage,
            carbon: None,
            ruled_out,
        }
    }

    pub(super) fn availability_filter(
        &self,
        now: BootTime,
        node: NodeId,
        member: &Member,
        refused: &BTreeSet<NodeId>,
    ) -> Option<FilterReason> {
        if member.lost {
            return Some(FilterReason::Silent(member.last_report.map(|reported_at| now.since(reported_at))));
        }
        if member.reported.is_none() {
            return Some(FilterReason::NotReported);
        }
        if member.facts.as_ref().is_some_and(|facts| facts.cordoned) {
            return Some(FilterReason::Cordoned);
        }
        refused.contains(&node).then_some(FilterReason::Refused)
    }

    /// Returns the free resources of a node: its last report minus reservations made since. `placed` must be
    /// in replica order, with the tentative copies of a bid last.
    pub(super) fn free_of<'a>(
        &self,
        member: &Member,
        placed: impl Iterator<Item = &'a Occupant<'a>>,
    ) -> Resources {
        let Some(facts) = &member.facts else { return Resources::default() };
        let mut free = member.free_at_refusal.clone().unwrap_or_else(|| facts.free.clone());
        let mut reported = member.held.iter().peekable();
        // The node's report already accounts for outgoing copies, which serve until their replacements are
        // ready.
        for other in placed.filter(|other| !other.outgoing) {
            // Both lists are in replica order, so walk them together. First skip the reported copies of
            // earlier replicas.
            while reported.next_if(|(replica, _)| *replica < other.replica).is_some() {}
            let is_same_copy = |(replica, held): &&(&ReplicaId, &HeldBrief)| {
                *replica == other.replica && Some(held.token) == other.token
            };
            // If the next reported copy is not `other`, the report lacks it, so subtract it.
            if reported.peek().filter(is_same_copy).is_none() {
                free = free.minus(&other.resources.as_replica_of(&facts.capacity));
            }
        }
        free
    }

    /// Returns `true` if the replica needs a lease to run.
    #[must_use]
    pub fn is_fenced(&self, replica: &ReplicaId) -> bool {
        self.mandates.get(replica).is_some_and(|m| m.spec.partition == PartitionPolicy::Fence)
    }
}

/// Returns a filter reason if the node has a pod limit and has reached it.
pub(super) fn no_pod_left(free: &Resources) -> Option<FilterReason> {
    let left = *free.extended.get(PODS)?;
    let short = || Shortage { resource: PODS.to_owned(), wanted: 1, free: left };
    (left == 0).then(|| FilterReason::Insufficient(vec![short()]))
}

fn default_namespace() -> codeco_protocol::ids::Namespace {
    codeco_protocol::ids::Namespace::new("default")
        .unwrap_or_else(|_| unreachable!("a literal RFC 1123 label"))
}

fn default_app() -> codeco_protocol::ids::AppName {
    codeco_protocol::ids::AppName::new("unknown").unwrap_or_else(|_| unreachable!("a literal RFC 1123 label"))
}
