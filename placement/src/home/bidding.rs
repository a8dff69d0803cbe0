//! Requests bids from clusters and chooses among them.
//!
//! Cluster summaries are stale, so they only select the clusters to ask, and live bids decide. The selection
//! is a random sample weighted by each cluster's share of free CPU: if every home asked the cluster that
//! looks best, most would be refused (Mitzenmacher, «How useful is old information?», 2000).
//!
//! Terms: a *pinned* replica is tied to one node or cluster. A *roll call* is a round in which a restarted
//! home asks every cluster, to find mandates that its journal lacks. A *plan* is a dry run of an apply.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::api::REPLICAS_PER_APP_MAX;
use codeco_protocol::demands::{Priority, SpreadPreference};
use codeco_protocol::ids::{AppUid, ClusterName, NodeName, ReplicaId, ServiceName};
use codeco_protocol::messages::{BidLine, ControlMessage, Demand, FilterReason};
use codeco_protocol::token::MandateId;
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::workload::{ChannelSpec, PartitionPolicy};

use super::{App, ClusterFacts, Home, HomeNote, HomeOutput, HomeRecord, Scope, ServiceSpec};
use crate::ranking::decision::{Decision, Level, describe_intents};
use crate::ranking::delay::Delay;
use crate::ranking::score::{Partner, Ranking, ScoreWeights, Site};
use crate::ranking::{feasibility, score};

/// Maximum retry delay for a replica that no cluster can take.
const RETRY_MAX: Micros = Micros::from_secs(1);
/// Initial retry delay; doubles with each try. It is short because the replica often waits for something
/// imminent, such as the placement of its peers or the first measurement of a link.
const RETRY_FIRST: Micros = Micros(RETRY_MAX.0 / 20);
/// Maximum time that higher-priority applications may delay others; they may find no room and retry
/// indefinitely.
const HELD_BACK_MAX: Micros = Micros::from_secs(5);

/// One round of bids for an application.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Bidding {
    pub(super) request: u64,
    pub(super) asked: BTreeSet<ClusterName>,
    pub(super) answers: BTreeMap<ClusterName, Vec<BidLine>>,
    // The replicas to place, by service and index.
    pub(super) wanted: Vec<(ServiceName, u32)>,
    pub(super) deadline: BootTime,
}

impl Home {
    /// Starts a round of bids for each application with replicas that are due, in order of priority.
    pub(super) fn ask_for_bids(&mut self, now: BootTime, scope: Scope, out: &mut Vec<HomeOutput>) {
        let is_due = |app: &App| {
            !app.deleting && app.bidding.is_none() && self.due_replicas(app, now).next().is_some()
        };
        let is_held_back = |app: &App| app.held_back_since.is_some();
        if !self.apps.range(scope).any(|(_, app)| is_due(app)) && !self.apps.values().any(is_held_back) {
            return;
        }
        // Higher-priority applications go first, whichever application triggered this round.
        let Some(lowest_priority) = self.apps.values().filter(|app| is_due(app)).map(App::priority).min()
        else {
            return;
        };
        self.pull_forward(now, lowest_priority);
        let mut due: Vec<(Reverse<Priority>, AppUid)> = self
            .apps
            .iter()
            .filter(|(_, app)| {
                !app.deleting && app.bidding.is_none() && self.due_replicas(app, now).next().is_some()
            })
            .map(|(uid, app)| (Reverse(app.priority()), *uid))
            .collect();
        due.sort_unstable();
        for (priority, uid) in due {
            // Wait while a higher-priority application is bidding, so that it gets the room if there is not
            // enough for all.
            let is_outranked =
                self.apps.values().any(|app| app.bidding.is_some() && app.priority() > priority.0);
            let Some(app) = self.apps.get_mut(&uid) else { continue };
            if !is_outranked || now.since(*app.held_back_since.get_or_insert(now)) >= HELD_BACK_MAX {
                app.held_back_since = None;
                self.start_round(now, uid, out);
            }
        }
    }

    /// Brings forward the retries of waiting replicas with a priority above `lowest`, so that they ask first.
    /// A replica that asked within the last quarter of `RETRY_MAX` is left alone.
    fn pull_forward(&mut self, now: BootTime, lowest: Priority) {
        for app in self.apps.values_mut().filter(|app| app.priority() > lowest) {
            for replica in app.replicas.values_mut() {
                // The last try was at `next_try - retry_delay`.
                let since_last_try = (now + replica.retry_delay).since(replica.next_try);
                let asked_recently = since_last_try.0 < RETRY_MAX.0 / 4;
                if replica.mandate.is_none() && replica.waiting.is_some() && !asked_recently {
                    replica.next_try = replica.next_try.min(now);
                }
            }
        }
    }

    /// Starts one application's round of bids, or records why its replicas must wait.
    fn start_round(&mut self, now: BootTime, uid: AppUid, out: &mut Vec<HomeOutput>) {
        let request = self.next_request;
        let cluster_count = self.clusters.len();
        let Some(app) = self.apps.get(&uid) else { return };
        let (mut wanted, mut blocked) = (Vec::new(), Vec::new());
        // A lead does not answer larger requests.
        for key in self.due_replicas(app, now).take(REPLICAS_PER_APP_MAX as usize) {
            match self.wait_reason(now, app, key) {
                Some(reason) => blocked.push((key.clone(), reason)),
                None => wanted.push(key.clone()),
            }
        }
        let is_roll_call = wanted.iter().any(|key| app.asks_every_cluster(now, key));
        let bidders = if is_roll_call {
            self.clusters.values().filter(|facts| facts.reachable).cloned().collect()
        } else {
            self.bidders(app, &wanted, request)
        };
        let (bid_wait, has_no_bidders) = (self.config.bid_wait, bidders.is_empty());
        let Some(app) = self.apps.get_mut(&uid) else { return };
        for (key, reason) in blocked {
            if let Some(replica) = app.replicas.get_mut(&key) {
                replica.waiting = Some(reason);
                replica.next_try = now + Micros(RETRY_MAX.0 / 10);
            }
        }
        if wanted.is_empty() {
            return;
        }
        if has_no_bidders {
            for key in &wanted {
                if let Some(replica) = app.replicas.get_mut(key) {
                    replica.waiting = Some(if cluster_count == 0 {
                        "no cluster has joined yet".into()
                    } else {
                        format!("none of {cluster_count} clusters can be reached")
                    });
                    replica.next_try = now + Micros(RETRY_MAX.0 / 4);
                }
            }
            return;
        }
        self.next_request += 1;
        let asked = bidders.iter().map(|facts| facts.name.clone()).collect();
        let keys = wanted.clone();
        app.bidding =
            Some(Bidding { request, asked, answers: BTreeMap::new(), wanted, deadline: now + bid_wait });
        let Some(app) = self.apps.get(&uid) else { return };
        for facts in bidders {
            let demands = if is_roll_call {
                self.roll_call_demands(app, uid, &keys, &facts, out)
            } else {
                self.demands_of(app, uid, &keys, &facts)
            };
            let context = app.spec.context.clone();
            let message = ControlMessage::BidRequest { request, context, demands };
            out.push(HomeOutput::Send { to: facts.lead, message });
        }
    }

    /// Returns the reason why bids cannot be requested for a replica yet, if any.
    fn wait_reason(&self, now: BootTime, app: &App, key: &(ServiceName, u32)) -> Option<String> {
        let is_reachable = |name: &ClusterName| self.clusters.get(name).is_some_and(|facts| facts.reachable);
        if let Some(pin) = app.pin(key).filter(|pin| !is_reachable(&pin.cluster)) {
            return Some(format!("its cluster {} cannot be reached", pin.cluster));
        }
        // A leader is a service whose copies determine where those of this service go.
        match app.unplaced_leader(&key.0) {
            Some(leader) => Some(format!("waits for {leader}, which it follows, to have a node")),
            None => self.roll_call_wait_reason(now, app, key, is_reachable),
        }
    }

    /// Returns the replicas that now need a cluster, or need to move to another one.
    fn due_replicas<'a>(
        &'a self,
        app: &'a App,
        now: BootTime,
    ) -> impl Iterator<Item = &'a (ServiceName, u32)> {
        app.replicas
            .iter()
            .filter(move |(key, replica)| {
                replica.next_try <= now
                    && !app.is_awaiting_keepers()
                    && app.wants(&key.0, key.1)
                    && (replica.mandate.is_none() || self.wants_to_migrate(app, key))
                    && !app.has_finished(&key.0, key.1)
                    && !app.awaits_wave(&key.0, replica)
            })
            .map(|(key, _)| key)
    }

    /// Returns the clusters to ask: those that replicas are pinned to, plus a sample for the unpinned
    /// replicas.
    pub(super) fn bidders(&self, app: &App, keys: &[(ServiceName, u32)], request: u64) -> Vec<ClusterFacts> {
        let mut pinned: BTreeSet<&ClusterName> =
            keys.iter().filter_map(|key| Some(&app.pin(key)?.cluster)).collect();
        let mut bidders = if keys.iter().all(|key| app.pin(key).is_some()) {
            Vec::new()
        } else {
            self.sample_bidders(request)
        };
        for facts in &bidders {
            pinned.remove(&facts.name);
        }
        bidders.extend(
            pinned
                .into_iter()
                .filter_map(|name| self.clusters.get(name))
                .filter(|facts| facts.reachable)
                .cloned(),
        );
        bidders
    }

    /// Draws up to `bidders_max` reachable clusters without replacement, weighted by their share of free CPU.
    fn sample_bidders(&self, request: u64) -> Vec<ClusterFacts> {
        let mut rng =
            fastrand::Rng::with_seed(self.config.seed ^ request.wrapping_mul(0x9E37_79B9_7F4A_7C15));
        let mut pool: Vec<&ClusterFacts> = self
            .clusters
            .values()
            .filter(|facts| facts.reachable && !self.drained.contains(&facts.name))
            .collect();
        let mut drawn = Vec::new();
        while drawn.len() < self.config.bidders_max && !pool.is_empty() {
            // The constant gives a full cluster a small chance too.
            let weights: Vec<f64> = pool.iter().map(|facts| 0.05 + facts.free_share()).collect();
            let mut remaining = rng.f64() * weights.iter().sum::<f64>();
            let chosen = weights.iter().position(|w| {
                remaining -= w;
                remaining <= 0.0
            });
            drawn.push(pool.swap_remove(chosen.unwrap_or(0)).clone());
        }
        drawn
    }

    pub(super) fn handle_bid(&mut self, request: u64, cluster: &ClusterName, lines: Vec<BidLine>) {
        if let Some(plan) = self.plans.get_mut(&request) {
            if plan.bidding.asked.contains(cluster) {
                plan.bidding.answers.insert(cluster.clone(), lines);
            }
            return;
        }
        for app in self.apps.values_mut() {
            if let Some(bidding) = &mut app.bidding
                && bidding.request == request
                && bidding.asked.contains(cluster)
            {
                bidding.answers.insert(cluster.clone(), lines);
                return;
            }
        }
    }

    /// Decides every round that is complete or has timed out.
    pub(super) fn decide_bids(&mut self, now: BootTime, scope: Scope, out: &mut Vec<HomeOutput>) {
        let complete: Vec<AppUid> = self
            .apps
            .range(scope)
            .filter(|(_, app)| app.bidding.as_ref().is_some_and(|bidding| bidding.is_complete(now)))
            .map(|(uid, _)| *uid)
            .collect();
        for uid in complete {
            let Some(app) = self.apps.get_mut(&uid) else { continue };
            let Some(bidding) = app.bidding.take() else { continue };
            app.note_refused_name(now, &bidding);
            for key in &bidding.wanted {
                self.decide_replica(now, uid, key, &bidding, out);
            }
        }
    }

    /// Chooses a replica's cluster from the bids and gives it the mandate, or schedules a retry.
    fn decide_replica(
        &mut self,
        now: BootTime,
        uid: AppUid,
        key: &(ServiceName, u32),
        bidding: &Bidding,
        out: &mut Vec<HomeOutput>,
    ) {
        let Some(app) = self.apps.get(&uid) else { return };
        let Some(current_mandate) = app.replicas.get(key).map(|r| r.mandate.as_ref().map(|held| held.id))
        else {
            return;
        };
        // The replica may have been removed, finished or placed while the bids were collected.
        if !app.wants(&key.0, key.1)
            || app.has_finished(&key.0, key.1)
            || (current_mandate.is_some() && !self.wants_to_migrate(app, key))
        {
            return;
        }
        let Some((demand, service)) = app.demand(uid, key) else { return };
        let sites = self.sites(now, app, key, service, &demand.replica, bidding);
        let ranking = score::rank(&sites, &demand.resources, &[], score_weights(app));
        let chosen = ranking.best().map(|best| best.name.clone());
        let decision = self.decision(app, &demand.replica, ranking, chosen.clone());
        // A round that asked every cluster ends the roll call, unless it has a veto: a cluster was silent or
        // reported a conflict.
        let ends_roll_call =
            app.asks_every_cluster(now, key) && self.veto(now, app, &demand.replica, bidding).is_none();
        match chosen {
            Some(_) => self.clear_uplink_requests(key, uid),
            None => self.ask_for_uplinks(key, uid),
        }
        let Some(app) = self.apps.get_mut(&uid) else { return };
        let Some(entry) = app.replicas.get_mut(key) else { return };
        entry.roll_call_done |= ends_roll_call;
        let Some(cluster) = chosen.and_then(|name| ClusterName::new(name).ok()) else {
            let reasons = filter_reasons(&decision.ranking, &demand.replica, bidding);
            let reason = feasibility::explain(&demand.resources, &reasons);
            entry.retry_delay = Micros(entry.retry_delay.0 * 2).clamp(RETRY_FIRST, RETRY_MAX);
            entry.next_try = now + entry.retry_delay;
            // Compare only the kinds of reasons, so that changing ages and amounts cause no new event.
            let kinds = feasibility::reason_kinds(&reasons);
            entry.waiting = Some(reason.clone());
            if entry.reported_waiting.as_ref() != Some(&kinds) {
                entry.reported_waiting = Some(kinds);
                out.push(HomeOutput::Decided(Box::new(decision)));
                let note =
                    if current_mandate.is_some() { HomeNote::CannotMigrate } else { HomeNote::Unplaceable };
                out.push(HomeOutput::Note(note(demand.replica, reason)));
            }
            return;
        };
        entry.waiting = None;
        entry.reported_waiting = None;
        entry.retry_delay = Micros(0);
        out.push(HomeOutput::Decided(Box::new(decision)));
        if let Some(mandate) = current_mandate {
            // Another cluster would take the replica: recall the mandate, and reassign it once it is
            // returned.
            entry.next_try = now;
            self.record(HomeRecord::Recalling { replica: demand.replica, mandate }, out);
            return;
        }
        // Mandate ids start at 1.
        let mandate = MandateId(entry.next_mandate.max(1));
        self.record(HomeRecord::Mandated { replica: demand.replica, mandate, cluster }, out);
    }

    /// Returns a reason that rules out every cluster in this round, if any.
    fn veto(&self, now: BootTime, app: &App, replica: &ReplicaId, bidding: &Bidding) -> Option<String> {
        let key = (replica.service.clone(), replica.index);
        let has_answered = |name: &ClusterName| bidding.is_plan() || bidding.answers.contains_key(name);
        app.veto(now, replica, bidding).or_else(|| self.roll_call_wait_reason(now, app, &key, has_answered))
    }

    /// Describes each candidate cluster for the ranking of a replica, with the reason that rules it out, if
    /// any.
    pub(super) fn sites(
        &self,
        now: BootTime,
        app: &App,
        key: &(ServiceName, u32),
        service: &ServiceSpec,
        replica: &ReplicaId,
        bidding: &Bidding,
    ) -> Vec<Site> {
        let declined = app.replicas.get(key).map(|r| &r.declined);
        let colocation = app.colocation_cluster(&key.0, bidding);
        let veto = self.veto(now, app, replica, bidding);
        let candidates = match app.pin(key) {
            Some(pin) => self.clusters.range::<ClusterName, _>(&pin.cluster..=&pin.cluster),
            None => self.clusters.range::<ClusterName, _>(..),
        };
        candidates
            .map(|(_, facts)| {
                let bid_line = bidding
                    .answers
                    .get(&facts.name)
                    .and_then(|lines| lines.iter().find(|line| line.replica == *replica));
                let recent_decline =
                    declined.and_then(|d| d.get(&facts.name)).filter(|(until, _)| *until > now);
                let missing_label =
                    service.cluster_selector.iter().find(|(key, value)| facts.labels.get(key) != Some(value));
                let current_mandate = app.replicas.get(key).and_then(|r| r.mandate.as_ref());
                let because = |text: &str| Some(FilterReason::Other(text.to_owned()));
                let exclusion = match (facts.reachable, missing_label, recent_decline, bid_line) {
                    _ if self.drained.contains(&facts.name) => because("cluster is being drained"),
                    _ if app
                        .replicas
                        .get(key)
                        .is_some_and(|r| r.lost.iter().any(|l| l.cluster == facts.name)) =>
                    {
                        because("it has an older mandate, which must be returned first")
                    }
                    _ if current_mandate.is_some_and(|held| held.cluster == facts.name) => {
                        because("it is to leave its node here, and no other node would do")
                    }
                    (false, ..) => because("its lead cannot be reached"),
                    (_, Some((key, value)), ..) => {
                        because(&format!("cluster label {key}={value} is missing"))
                    }
                    (_, _, Some((_, reason)), _) => because(&format!("declined a moment ago: {reason}")),
                    (.., None) if !bidding.asked.contains(&facts.name) => {
                        because("not in this round's sample")
                    }
                    (.., None) => because("did not bid in time"),
                    (.., Some(BidLine { answer: Err(reason), .. })) => because(reason),
                    (.., Some(BidLine { answer: Ok(_), .. })) => None,
                };
                // A veto takes precedence; the constraints on spread and uplinks count only if nothing else
                // applies.
                let exclusion = veto.clone().map(FilterReason::Other).or(exclusion);
                let exclusion = exclusion
                    .or_else(|| self.cluster_filter_reason(app, key, service, facts, bidding.is_plan()));
                Site {
                    name: facts.name.to_string(),
                    id: facts.lead,
                    capacity: facts.capacity.clone(),
                    free: facts.free.clone(),
                    labels: facts.labels.clone(),
                    power: None,
                    copies: app.copies_in(&key.0, &facts.name),
                    partners: self
                        .partners(app, &key.0, facts)
                        .into_iter()
                        .chain(self.expected_partners(app, &key.0, facts, colocation.as_ref()))
                        .collect(),
                    bid: bid_line.and_then(|line| line.answer.as_ref().ok()).map(|(total, _)| *total),
                    age: facts.age,
                    ruled_out: exclusion,
                    expected_power: bid_line.and_then(|line| line.power),
                    cost: bid_line.and_then(|line| line.cost),
                    // Bids are made without forecasts.
                    outlook: Default::default(),
                }
            })
            .collect()
    }

    /// Returns the placed copies at the other ends of the service's channels, each with its delay from the
    /// cluster `facts`. The delay is estimated from the leads' network coordinates, or else as half the sum
    /// of both leads' round trips to this home.
    pub(super) fn partners(&self, app: &App, service: &ServiceName, facts: &ClusterFacts) -> Vec<Partner> {
        let mut partners = Vec::new();
        for channel in &app.spec.context.channels {
            let Some(other) = channel.other_end(service) else { continue };
            let placed = app.replicas.iter().filter(|((name, _), _)| name == other);
            for (key, held) in placed.filter_map(|(key, replica)| Some((key, replica.mandate.as_ref()?))) {
                // A partner that will follow this service moves with it, so its present cluster rules nothing
                // out.
                let follows = app.will_follow(service, key, held);
                partners.push(Partner {
                    delay: self.delay_between(facts, &held.cluster),
                    limit: channel.delay_max,
                    assured: channel.assured && !follows,
                    channel: channel.name.as_str().into(),
                    other: format!("{other} in {}", held.cluster).into(),
                });
            }
        }
        partners
    }

    fn delay_between(&self, facts: &ClusterFacts, other: &ClusterName) -> Option<Delay> {
        if *other == facts.name {
            return Some(Delay::NONE);
        }
        let other_facts = self.clusters.get(other);
        Delay::estimated(facts.coordinate, other_facts.and_then(|there| there.coordinate))
            .or_else(|| Delay::through(facts.round_trip, other_facts.and_then(|there| there.round_trip)))
    }

    /// Returns the unplaced ends of `ASSURED` channels as if they were in `colocation`, the cluster preferred
    /// for the connected services. This affects only the score. Without it the first replicas would be spread
    /// apart, and later ones would find no valid cluster.
    fn expected_partners<'a>(
        &'a self,
        app: &'a App,
        service: &'a ServiceName,
        facts: &'a ClusterFacts,
        colocation: Option<&'a ClusterName>,
    ) -> impl Iterator<Item = Partner> + 'a {
        let expected = move |channel: &'a ChannelSpec| {
            let (other, cluster) = (channel.other_end(service)?, colocation?);
            let is_unplaced = channel.assured && app.mandates_of(other).next().is_none();
            is_unplaced.then(|| Partner {
                delay: self.delay_between(facts, cluster),
                limit: channel.delay_max,
                assured: false,
                channel: channel.name.as_str().into(),
                other: format!("{other}, expected in {cluster}").into(),
            })
        };
        app.spec.context.channels.iter().filter_map(expected)
    }

    /// Returns the demands for a bid request to the cluster `facts`: one for each replica that may run there,
    /// with its resources and rules.
    pub(super) fn demands_of(
        &self,
        app: &App,
        uid: AppUid,
        keys: &[(ServiceName, u32)],
        facts: &ClusterFacts,
    ) -> Vec<Demand> {
        let demand = |key| {
            // Leave out a replica that is pinned to another cluster.
            let (demand, service) =
                app.pin(key).is_none_or(|pin| pin.cluster == facts.name).then(|| app.demand(uid, key))??;
            // A demand may cause preemption, so do not send it to a cluster that the selector excludes.
            let has_label = |(key, value): &(String, String)| facts.labels.get(key) == Some(value);
            let is_selected = service.cluster_selector.iter().all(has_label);
            is_selected.then(|| Demand { rules: self.rules_for(app, key, service, facts), ..demand })
        };
        keys.iter().filter_map(demand).collect()
    }

    pub(super) fn decision(
        &self,
        app: &App,
        replica: &ReplicaId,
        ranking: Ranking,
        chosen: Option<String>,
    ) -> Decision {
        let key = (replica.service.clone(), replica.index);
        let service = app.spec.services.iter().find(|s| s.name == replica.service);
        // Without a winner any cluster will do: the decision does not show the rules that differ between
        // clusters.
        let facts = self.clusters.values().find(|facts| chosen.as_deref() == Some(facts.name.as_str()));
        let facts = facts.or_else(|| self.clusters.values().next());
        let rules = service.zip(facts).map(|(service, facts)| self.rules_for(app, &key, service, facts));
        let has_mandate = app.replicas.get(&key).is_some_and(|entry| entry.mandate.is_some());
        Decision {
            level: Level::Cluster,
            replica: replica.clone(),
            namespace: app.spec.context.namespace.clone(),
            app: app.spec.context.name.clone(),
            profile: app.spec.context.profile,
            resources: service.map(|service| service.spec.resources.clone()).unwrap_or_default(),
            ranking,
            chosen,
            cause: if has_mandate { "replica to leave its cluster" } else { "replica without mandate" }
                .into(),
            token: None,
            // Bids are made without forecasts.
            model: None,
            intents: describe_intents(&app.spec.context, &rules.unwrap_or_default()),
        }
    }
}

/// Returns the score weights for an application's choice of cluster.
pub(super) fn score_weights(app: &App) -> ScoreWeights {
    let context = &app.spec.context;
    ScoreWeights { profile: context.profile, apart: context.demands.apart == SpreadPreference::Clusters }
}

/// Returns the filter reasons for a replica: per node if a cluster's bid lists them, otherwise per cluster.
pub(super) fn filter_reasons(
    ranking: &Ranking,
    replica: &ReplicaId,
    bidding: &Bidding,
) -> Vec<(String, FilterReason)> {
    let mut reasons = Vec::new();
    for candidate in &ranking.candidates {
        let Some(cluster_reason) = &candidate.filter_reason else { continue };
        let line = ClusterName::new(candidate.name.clone())
            .ok()
            .and_then(|name| bidding.answers.get(&name))
            .and_then(|lines| lines.iter().find(|line| line.replica == *replica));
        match line {
            Some(BidLine { answer: Err(_), filter_reasons: node_reasons, .. })
                if !node_reasons.is_empty() =>
            {
                let named = |(node, why): &(NodeName, FilterReason)| {
                    (format!("{}/{node}", candidate.name), why.clone())
                };
                reasons.extend(node_reasons.iter().map(named));
            }
            _ => reasons.push((format!("cluster {}", candidate.name), cluster_reason.clone())),
        }
    }
    reasons
}

impl ClusterFacts {
    pub(super) fn free_share(&self) -> f64 {
        let capacity = self.capacity.cpu.as_f64();
        if capacity > 0.0 { self.free.cpu.as_f64() / capacity } else { 0.0 }
    }
}

impl App {
    pub(super) fn demand(&self, uid: AppUid, key: &(ServiceName, u32)) -> Option<(Demand, &ServiceSpec)> {
        let service = self.spec.services.iter().find(|s| s.name == key.0)?;
        let replica = ReplicaId { app: uid, service: key.0.clone(), index: key.1 };
        let demand = Demand {
            replica,
            resources: service.spec.resources.clone(),
            node_selector: self.selector(service, key.1),
            rules: Default::default(),
            has_fence_policy: service.spec.partition == PartitionPolicy::Fence,
        };
        Some((demand, service))
    }

    fn copies_in(&self, service: &ServiceName, cluster: &ClusterName) -> u32 {
        let count = self
            .replicas
            .iter()
            .filter(|((name, _), r)| {
                name == service && r.mandate.as_ref().is_some_and(|m| m.cluster == *cluster)
            })
            .count();
        u32::try_from(count).unwrap_or(u32::MAX)
    }
}
