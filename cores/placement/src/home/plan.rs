//! A *plan* is a dry run of an apply. It uses the same bids and the same choice, but journals and reserves
//! nothing.
//!
//! As in a real apply, a random *sample* of the clusters is asked first. A *generation* is the version number
//! of a specification, and a *pin* ties a replica to one node or cluster.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::api::StatusReason;
use codeco_protocol::ids::{ClusterName, NodeName, ReplicaId, ServiceName};
use codeco_protocol::messages::{BidLine, ControlMessage, FilterReason};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::Epoch;
use codeco_protocol::units::{BootTime, Micros, WallTime};
use codeco_protocol::workload::{PartitionPolicy, WorkloadSpec};

use super::bidding::{Bidding, filter_reasons};
use super::sampling::KeysByPin;
use super::{App, AppSpec, ClusterFacts, Home, HomeMandate, HomeOutput};
use crate::ranking::decision::Decision;
use crate::ranking::feasibility;
use crate::ranking::score::Ranking;

/// Maximum number of plans in progress.
pub const PLANS_MAX: usize = 16;
/// The bit that distinguishes a plan's request id from a real placement's.
const PLAN_BIT: u64 = 1 << 63;
/// Time after which an unfetched plan is discarded.
const PLAN_EXPIRY: Micros = Micros::from_secs(30);

/// The effect that an apply would have on a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PlanAction {
    /// The replica is new.
    Create,
    /// The replica's service has changed: its copy is replaced, on the same node or another one in its
    /// cluster.
    Change,
    /// The replica is unchanged.
    Keep,
    /// The replica is removed.
    Remove,
    /// No node can run the replica now.
    Wait,
}

/// One replica of a plan.
#[derive(Debug, Clone, PartialEq)]
pub struct PlanEntry {
    /// The replica.
    pub replica: ReplicaId,
    /// The effect of the apply.
    pub action: PlanAction,
    /// Current cluster and node.
    pub from: Option<(ClusterName, Option<NodeName>)>,
    /// Planned cluster and node.
    pub to: Option<(ClusterName, Option<NodeName>)>,
    /// The decision that would choose the cluster.
    pub decision: Option<Decision>,
    /// The kind of obstacle, if the replica would wait.
    pub obstacle: Option<StatusReason>,
    /// Human-readable reason.
    pub why: String,
}

/// The result of a dry run.
#[derive(Debug, Clone, PartialEq)]
pub struct Plan {
    /// The generation after the apply; the current one if nothing would change.
    pub generation: u64,
    /// Every desired or existing replica, in order.
    pub replicas: Vec<PlanEntry>,
    /// Clusters that were asked and have not answered.
    pub silent: Vec<ClusterName>,
    /// Warnings about data that a service would not find.
    pub data_warnings: Vec<String>,
    /// The clusters in which a change would wait for a maintenance window.
    pub closed: Vec<codeco_protocol::api::SiteView>,
    /// The source of each replica of a service with `each: source`, as `CLASS/ID`.
    pub sources: BTreeMap<ReplicaId, String>,
}

/// A plan that is waiting for bids.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct PendingPlan {
    /// The application before the apply.
    before: Option<App>,
    /// The application after the apply.
    app: App,
    pub(super) bidding: Bidding,
    /// True if more clusters were asked because the sample had too little room.
    widened: bool,
}

impl PendingPlan {
    pub(super) fn has_expired(&self, now: BootTime) -> bool {
        now >= self.bidding.deadline + PLAN_EXPIRY
    }
}

impl Home {
    /// Starts a plan by requesting bids for `spec`, as an apply would. Returns the request id with which to
    /// poll [`Home::finish_plan`], or `None` if too many plans are in progress.
    pub fn begin_plan(&mut self, now: BootTime, mut spec: AppSpec, out: &mut Vec<HomeOutput>) -> Option<u64> {
        self.plans.retain(|_, plan| !plan.has_expired(now));
        if self.plans.len() >= PLANS_MAX {
            return None;
        }
        let existing = self.find(&spec.context.namespace, &spec.context.name);
        let before = existing.map(|(uid, app)| (uid, app.clone()));
        let uid = before.as_ref().map_or(spec.context.uid, |(uid, _)| *uid);
        spec.context.uid = uid;
        let mut app = match &before {
            Some((_, app)) => app.clone(),
            // A new application. Its epoch, creation time and backup revision are placeholders.
            None => App::new(Epoch { number: 1, owner: self.config.id }, spec.clone(), WallTime(0), 0),
        };
        let generation = app.generation.saturating_add(1);
        super::apply::assign_generations(&app, &mut spec, generation);
        // The placeholder for a new application has no past.
        let first = spec.services.iter_mut().filter(|_| before.is_none());
        first.for_each(|service| service.spec.generation = generation);
        self.lay_tracks(before.as_ref().map(|(_, app)| app), &mut spec, generation, &[]);
        if before.is_none() || spec != app.spec {
            app.generation = generation;
        }
        app.spec = spec;
        app.read_overrides();
        app.read_ranges();
        app.add_wanted();
        for (key, pin) in self.pin_changes(&app) {
            app.set_pin(key, pin);
        }
        app.mark_spares();
        self.sources.now = now;
        self.tie_planned_sources(&mut app);
        self.unpin_deselected(&mut app);
        let before = before.map(|(_, app)| app);
        let mandate_of = |key: &(ServiceName, u32)| before.as_ref()?.replicas.get(key)?.mandate.as_ref();
        // Unchanged replicas need no bids.
        let needs_bids = |key: &&(ServiceName, u32)| {
            let changes = || {
                before.as_ref().is_none_or(|before| before.generation_of(&key.0) != app.generation_of(&key.0))
                    && !mandate_of(key).is_some_and(|held| app.spares(&key.0, held))
            };
            app.wants(&key.0, key.1)
                && !app.has_finished(&key.0, key.1)
                && !app.is_idle_spare(&key.0, key.1)
                && (mandate_of(key).is_none() || changes())
        };
        let mut wanted: Vec<(ServiceName, u32)> = app.replicas.keys().filter(needs_bids).cloned().collect();
        // Followers, the services that are placed near other services, come last.
        wanted.sort_by_key(|key| (app.is_follower(&key.0), key.clone()));
        // Use the sample that the next real round of bids would use.
        let bidders = self.bidders(&app, &wanted, self.next_request);
        self.next_plan += 1;
        let request = PLAN_BIT | self.next_plan;
        let bidding = Bidding {
            request,
            asked: BTreeSet::new(),
            copies: BTreeMap::new(),
            answers: BTreeMap::new(),
            may_grow: BTreeSet::new(),
            wanted,
            deadline: now,
        };
        self.ask_for_plan(now, PendingPlan { before, app, bidding, widened: false }, &bidders, out);
        Some(request)
    }

    fn ask_for_plan(
        &mut self,
        now: BootTime,
        mut planning: PendingPlan,
        bidders: &[ClusterFacts],
        out: &mut Vec<HomeOutput>,
    ) {
        let PendingPlan { before, app, bidding, .. } = &mut planning;
        let mandate_of = |key: &(ServiceName, u32)| before.as_ref()?.replicas.get(key)?.mandate.as_ref();
        let request = bidding.request;
        let by_pin = KeysByPin::new(app, &bidding.wanted);
        for facts in bidders {
            let fields = self.bid_fields(app, &bidding.wanted, &facts.name);
            let context = app.spec.context.clone();
            // Ask about an existing copy only in its own cluster, where it is replaced. Any other cluster
            // would count room for it that is never used.
            let is_asked =
                |key: &&(ServiceName, u32)| mandate_of(key).is_none_or(|held| held.cluster == facts.name);
            let keys: Vec<(ServiceName, u32)> =
                by_pin.for_cluster(&facts.name).iter().filter(is_asked).cloned().collect();
            let (placed, new): (Vec<_>, Vec<_>) =
                keys.iter().cloned().partition(|key| mandate_of(key).is_some());
            let within_reach: BTreeSet<_> =
                self.keys_within_reach(app, new, &facts.name).into_iter().chain(placed).collect();
            let keys: Vec<_> = keys.into_iter().filter(|key| within_reach.contains(key)).collect();
            let demands = self.demands_of(app, context.uid, &keys, facts);
            let fields = app.with_needs(&demands, fields);
            out.push(HomeOutput::Send {
                to: facts.lead,
                message: ControlMessage::BidRequest { request, context, demands }.with_fields(fields),
            });
            bidding.asked.insert(facts.name.clone());
        }
        bidding.deadline = now + self.bid_wait(bidders.len(), bidding.wanted.len());
        self.plans.insert(request, planning);
    }

    /// Returns the plan once all bids have arrived or timed out. Each plan is returned only once.
    pub fn finish_plan(&mut self, now: BootTime, request: u64, out: &mut Vec<HomeOutput>) -> Option<Plan> {
        if !self.plans.get(&request)?.bidding.is_complete(now) {
            return None;
        }
        let planning = self.plans.remove(&request)?;
        let plan = self.build_plan(now, planning.clone());
        let could_go_elsewhere = |planned: &PlanEntry| {
            let key = (planned.replica.service.clone(), planned.replica.index);
            planned.action == PlanAction::Wait && planning.app.pin(&key).is_none()
        };
        // The plan is final if it was widened already, or if no waiting replica could use another one.
        let Some(waiting) =
            plan.replicas.iter().find(|planned| !planning.widened && could_go_elsewhere(planned))
        else {
            return Some(plan);
        };
        // A real apply would keep trying new samples, so ask more clusters.
        let others = self.further_bidders(&planning.app, &waiting.replica.service, &planning.bidding);
        if others.is_empty() {
            return Some(plan);
        }
        self.ask_for_plan(now, PendingPlan { widened: true, ..planning }, &others, out);
        None
    }

    fn build_plan(&self, now: BootTime, planning: PendingPlan) -> Plan {
        let PendingPlan { before, mut app, mut bidding, .. } = planning;
        let uid = app.spec.context.uid;
        let data_warnings = before.as_ref().map_or_default(|before| before.data_warnings(&app.spec));
        let mut plan = Plan {
            generation: app.generation,
            replicas: Vec::new(),
            silent: Vec::new(),
            data_warnings,
            closed: Vec::new(),
            sources: BTreeMap::new(),
        };
        plan.silent.extend(bidding.asked.iter().filter(|name| !bidding.answers.contains_key(*name)).cloned());
        let mut keys: Vec<(ServiceName, u32)> = app.replicas.keys().cloned().collect();
        // Followers are placed after the services that they follow, as in a real apply.
        keys.sort_by_key(|key| (app.is_follower(&key.0), key.clone()));
        for key in keys {
            let replica = ReplicaId { app: uid, service: key.0.clone(), index: key.1 };
            let tie = app.source_of(&key).or_else(|| before.as_ref()?.source_of(&key));
            plan.sources.extend(tie.map(|tie| (replica.clone(), tie.name())));
            let mut planned = self.plan_replica(now, &mut app, before.as_ref(), &key, replica, &bidding);
            let present = before.as_ref().and_then(|before| before.service(&key.0));
            if let Some((planned, present)) = planned.as_mut().zip(present) {
                planned.name_data(&present.spec, app.service(&key.0).map(|next| &next.spec));
            }
            if let Some(PlanEntry { action: PlanAction::Create, to: Some((cluster, _)), replica, .. }) =
                &planned
            {
                bidding.reassign_freed_room(&app, replica, cluster);
            }
            plan.replicas.extend(planned);
        }
        plan.replicas.sort_by(|a, b| a.replica.cmp(&b.replica));
        plan.closed = self.closed_sites(&app, &plan.replicas);
        plan
    }

    fn plan_replica(
        &self,
        now: BootTime,
        app: &mut App,
        before: Option<&App>,
        key: &(ServiceName, u32),
        replica: ReplicaId,
        bidding: &Bidding,
    ) -> Option<PlanEntry> {
        let held = before.and_then(|app| app.replicas.get(key)).and_then(|r| r.mandate.as_ref());
        let location = |held: &HomeMandate| (held.cluster.clone(), held.node().cloned());
        let from = held.map(location);
        // A spare has no copy that could change.
        if app.is_idle_spare(&key.0, key.1)
            || (held.is_some_and(HomeMandate::is_parked) && !app.wants(&key.0, key.1))
        {
            return None;
        }
        if !app.wants(&key.0, key.1) {
            let (action, why) = (PlanAction::Remove, "no longer wanted".to_owned());
            return held.map(|_| PlanEntry {
                replica,
                action,
                from,
                to: None,
                decision: None,
                obstacle: None,
                why,
            });
        }
        if app.has_finished(&key.0, key.1) {
            let (action, why) = (PlanAction::Keep, "it has finished".to_owned());
            return Some(PlanEntry {
                replica,
                action,
                to: from.clone(),
                from,
                decision: None,
                obstacle: None,
                why,
            });
        }
        if self.awaits_removal(app, app.service(&key.0)?, app.replicas.get(key)?) {
            let why = "its selectors match no place, so its copies keep their version".to_owned();
            return Some(PlanEntry {
                replica,
                action: PlanAction::Wait,
                from,
                to: None,
                decision: None,
                obstacle: Some(StatusReason::NoMatchingNode),
                why,
            });
        }
        let service = app.service(&key.0)?;
        if let (Some(held), Some(before)) = (held, before) {
            let is_unchanged = before.generation_of(&key.0) == Some(service.spec.generation);
            let mut planned = if is_unchanged || app.spares(&key.0, held) {
                let why =
                    if is_unchanged { "" } else { "its workload is the same in this cluster" }.to_owned();
                PlanEntry {
                    replica,
                    action: PlanAction::Keep,
                    to: from.clone(),
                    from,
                    decision: None,
                    obstacle: None,
                    why,
                }
            } else {
                plan_change(held, replica, &app.workload_in(service, &held.cluster), from, bidding)
            };
            let facts = self.clusters.get(&held.cluster);
            for sentence in facts.into_iter().flat_map(|facts| app.describe_overrides(service, facts)) {
                planned.why += if planned.why.is_empty() { "" } else { "; " };
                planned.why += &sentence;
            }
            return Some(planned);
        }
        let requests = app.requests_of(service, key.1).clone();
        let ranking = self.rank_clusters(now, app, key, service, &replica, bidding);
        Some(self.plan_new(app, key, replica, ranking, bidding, &requests))
    }

    /// Plans a replica that has no mandate, from the ranking of the clusters.
    fn plan_new(
        &self,
        app: &mut App,
        key: &(ServiceName, u32),
        replica: ReplicaId,
        ranking: Ranking,
        bidding: &Bidding,
        resources: &Resources,
    ) -> PlanEntry {
        let reasons = filter_reasons(&ranking, &replica, app.pinned_node(key), bidding);
        let chosen = ranking.best().map(|best| best.name.clone());
        let decision = self.decision(app, &replica, ranking, chosen.clone(), bidding);
        let Some(cluster) = chosen.and_then(|name| ClusterName::new(name).ok()) else {
            let why = feasibility::explain(resources, &reasons);
            let action = PlanAction::Wait;
            let is_bid_missing = bidding.asked.iter().any(|name| !bidding.answers.contains_key(name));
            let obstacle = match feasibility::main_obstacle(&reasons, None) {
                // A cluster whose bid is late may well have a node.
                obstacle if is_bid_missing && obstacle != StatusReason::LinkFull => {
                    Some(StatusReason::Scheduling)
                }
                obstacle => Some(obstacle),
            };
            return PlanEntry {
                replica,
                action,
                from: None,
                to: None,
                decision: Some(decision),
                obstacle,
                why,
            };
        };
        let node =
            bidding.line(&cluster, &replica).and_then(|l| l.answer.as_ref().ok()).map(|(_, n)| n.clone());
        let id = app.next_mandate_id(key);
        if let Some(entry) = app.replicas.get_mut(key) {
            // Record the planned mandate so that later replicas take it into account, as in a real apply.
            entry.mandate = Some(HomeMandate::new(id, cluster.clone()));
        }
        let why = decision.cause.clone();
        let to = Some((cluster, node));
        PlanEntry {
            replica,
            action: PlanAction::Create,
            from: None,
            to,
            decision: Some(decision),
            obstacle: None,
            why,
        }
    }
}

impl App {
    /// Returns `true` if a planned specification gives a copy's cluster the workload that the copy runs.
    fn spares(&self, service: &ServiceName, held: &HomeMandate) -> bool {
        self.service(service).is_some_and(|service| {
            // A copy whose turn has come may be replaced already.
            let running = held.reported_generation().filter(|_| held.rolling.is_none());
            running
                .zip(self.track(service, &held.cluster))
                .is_some_and(|(it, track)| track.has_workload_of(it))
        })
    }
}

/// Plans a replica whose service has changed. It stays in its cluster, on a node with room for the new copy.
fn plan_change(
    held: &HomeMandate,
    replica: ReplicaId,
    newest: &WorkloadSpec,
    from: Option<(ClusterName, Option<NodeName>)>,
    bidding: &Bidding,
) -> PlanEntry {
    let line = bidding.line(&held.cluster, &replica);
    // Two copies never use the same data, so one that stays with it stops first.
    let overlaps = |node: &NodeName| {
        newest.partition == PartitionPolicy::Autonomous
            && (newest.local_data().is_none() || held.node() != Some(node))
    };
    let (node, why) = match line.map(|line| &line.answer) {
        Some(Ok((_, node))) if newest.is_job() => (
            Some(node.clone()),
            "specification changed: a run under way ends before the new copy starts".to_owned(),
        ),
        Some(Ok((_, node))) if overlaps(node) => (
            Some(node.clone()),
            "specification changed: the new copy is ready before the old one stops".to_owned(),
        ),
        Some(Ok((_, node))) => (
            Some(node.clone()),
            "specification changed: the old copy stops before the new one starts".to_owned(),
        ),
        Some(Err(_)) => {
            let BidLine { filter_reasons: node_reasons, .. } =
                line.cloned().unwrap_or_else(|| empty_refusal(&replica));
            let reasons: Vec<_> = node_reasons
                .into_iter()
                .map(|(node, why)| (format!("{}/{node}", held.cluster), why))
                .collect();
            let explanation = feasibility::explain(&newest.resources, &reasons);
            (
                None,
                format!(
                    "specification changed: replaced in place if it then fits, otherwise it stays; {explanation}"
                ),
            )
        }
        None => {
            (None, "specification changed; its cluster has not said where the new copy would go".to_owned())
        }
    };
    let to = Some((held.cluster.clone(), node));
    PlanEntry { replica, action: PlanAction::Change, from, to, decision: None, obstacle: None, why }
}

fn empty_refusal(replica: &ReplicaId) -> BidLine {
    BidLine {
        replica: replica.clone(),
        answer: Err(String::new().into()),
        filter_reasons: Vec::new(),
        power: None,
        cost: None,
    }
}

impl Bidding {
    fn line(&self, cluster: &ClusterName, replica: &ReplicaId) -> Option<&BidLine> {
        self.answers.get(cluster)?.iter().find(|line| line.replica == *replica)
    }

    /// Corrects the other clusters' bids after `replica` has gone to `chosen`. Each cluster bid as if it got
    /// all replicas, so the room that it counted for this one is free. That room goes to a later replica that
    /// the cluster refused.
    pub(super) fn reassign_freed_room(&mut self, app: &App, replica: &ReplicaId, chosen: &ClusterName) {
        let Some(placed_service) = app.service(&replica.service) else { return };
        for (cluster, lines) in self.answers.iter_mut().filter(|(cluster, _)| *cluster != chosen) {
            let Some(position) = lines.iter().position(|line| line.replica == *replica) else { continue };
            let freed = lines[position].clone();
            let Ok((_, node)) = &freed.answer else { continue };
            let can_use_room = |line: &&mut BidLine| {
                let fits_in_its_place = |other: &&super::ServiceSpec| {
                    (&other.node_selector, &other.regions)
                        == (&placed_service.node_selector, &placed_service.regions)
                        && other.spec.needs() == placed_service.spec.needs()
                        && app
                            .requests_in(other, cluster.as_str())
                            .fits_in(app.requests_in(placed_service, cluster.as_str()))
                };
                let lacks_room = |(name, why): &(NodeName, FilterReason)| {
                    name == node && matches!(why, FilterReason::Insufficient(_))
                };
                // The replica must have been refused, and have no mandate, pin or tie. It must also be either of
                // the same service, or of one that lacked room on that node, has the same constraints and is
                // no larger.
                line.answer.is_err()
                    && app
                        .replica(&line.replica.service, line.replica.index)
                        .is_some_and(|r| r.mandate.is_none() && r.pin.is_none() && r.active_tie().is_none())
                    && (line.replica.service == placed_service.name
                        || (line.filter_reasons.iter().any(lacks_room)
                            && app.service(&line.replica.service).filter(fits_in_its_place).is_some()))
            };
            if let Some(line) = lines[position..].iter_mut().find(can_use_room) {
                *line = BidLine { replica: line.replica.clone(), ..freed };
            }
        }
    }

    /// Returns `true` if this round belongs to a dry run.
    pub(super) fn is_plan(&self) -> bool {
        self.request & PLAN_BIT != 0
    }

    pub(super) fn is_complete(&self, now: BootTime) -> bool {
        self.deadline <= now || self.answers.len() == self.asked.len()
    }
}
