//! Requests bids from clusters and chooses among them.
//!
//! Cluster summaries are stale, so they only select the clusters to ask, and live bids decide. The selection
//! is a random sample weighted by free share: if every home asked the cluster that looks best, refusals would
//! explode (Mitzenmacher, «How useful is old information?», 2000).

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
const RETRY: Micros = Micros::from_secs(1);
/// Initial retry delay; doubles with each try. It is short because the replica often waits for something
/// imminent, such as the placement of its peers or the first measurement of a link.
const RETRY_FIRST: Micros = Micros(RETRY.0 / 20);
/// Maximum time that higher-priority applications may delay others; they may find no room and retry
/// indefinitely.
const HELD_BACK_MAX: Micros = Micros::from_secs(5);

/// One round of bids for an application.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Bidding {
    pub(super) request: u64,
    pub(super) asked: BTreeSet<ClusterName>,
    pub(super) answers: BTreeMap<ClusterName, Vec<BidLine>>,
    pub(super) wanted: Vec<(ServiceName, u32)>,
    pub(super) until: BootTime,
}

impl Home {
    pub(super) fn ask_for_bids(&mut self, now: BootTime, scope: Scope, out: &mut Vec<HomeOutput>) {
        let is_due = |app: &App| {
            !app.deleting && app.bidding.is_none() && self.due_replicas(app, now).next().is_some()
        };
        let waits = |app: &App| app.held_back.is_some();
        if !self.apps.range(scope).any(|(_, app)| is_due(app)) && !self.apps.values().any(waits) {
            return;
        }
        // Higher-priority applications go first, whichever application triggered this round.
        let Some(lowest) = self.apps.values().filter(|app| is_due(app)).map(App::priority).min() else {
            return;
        };
        self.pull_forward(now, lowest);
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
            // If there is not enough room for all, higher-priority applications get it.
            let first = self.apps.values().any(|app| app.bidding.is_some() && app.priority() > priority.0);
            let Some(app) = self.apps.get_mut(&uid) else { continue };
            if !first || now.since(*app.held_back.get_or_insert(now)) >= HELD_BACK_MAX {
                app.held_back = None;
                self.ask_for(now, uid, out);
            }
        }
    }

    /// Brings forward the retries of waiting replicas with a priority above `lowest`, so that they ask first.
    /// A replica asks at most four times per `RETRY`.
    fn pull_forward(&mut self, now: BootTime, lowest: Priority) {
        for app in self.apps.values_mut().filter(|app| app.priority() > lowest) {
            for replica in app.replicas.values_mut() {
                let since = (now + replica.pause).since(replica.next_try);
                let asked_lately = since.0 < RETRY.0 / 4;
                if replica.mandate.is_none() && replica.waiting.is_some() && !asked_lately {
                    replica.next_try = replica.next_try.min(now);
                }
            }
        }
    }

    fn ask_for(&mut self, now: BootTime, uid: AppUid, out: &mut Vec<HomeOutput>) {
        let request = self.next_request;
        let known = self.clusters.len();
        let Some(app) = self.apps.get(&uid) else { return };
        let (mut wanted, mut early) = (Vec::new(), Vec::new());
        // A lead does not answer larger requests.
        for key in self.due_replicas(app, now).take(REPLICAS_PER_APP_MAX as usize) {
            match self.wait_reason(now, app, key) {
                Some(why) => early.push((key.clone(), why)),
                None => wanted.push(key.clone()),
            }
        }
        let asks_all = wanted.iter().any(|key| app.asks_all(now, key));
        let bidders = if asks_all {
            self.clusters.values().filter(|facts| facts.reachable).cloned().collect()
        } else {
            self.bidders(app, &wanted, request)
        };
        let (bid_wait, bidders_none) = (self.config.bid_wait, bidders.is_empty());
        let Some(app) = self.apps.get_mut(&uid) else { return };
        for (key, why) in early {
            if let Some(replica) = app.replicas.get_mut(&key) {
                replica.waiting = Some(why);
                replica.next_try = now + Micros(RETRY.0 / 10);
            }
        }
        if wanted.is_empty() {
            return;
        }
        if bidders_none {
            for key in &wanted {
                if let Some(replica) = app.replicas.get_mut(key) {
                    replica.waiting = Some(if known == 0 {
                        "no cluster has joined yet".into()
                    } else {
                        format!("none of {known} clusters can be reached")
                    });
                    replica.next_try = now + Micros(RETRY.0 / 4);
                }
            }
            return;
        }
        self.next_request += 1;
        let asked = bidders.iter().map(|facts| facts.name.clone()).collect();
        let keys = wanted.clone();
        app.bidding =
            Some(Bidding { request, asked, answers: BTreeMap::new(), wanted, until: now + bid_wait });
        let Some(app) = self.apps.get(&uid) else { return };
        for facts in bidders {
            let demands = if asks_all {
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

    /// Up to `bidders_max` reachable clusters, drawn without replacement with weights by free share.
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
            let weights: Vec<f64> = pool.iter().map(|facts| 0.05 + facts.free_share()).collect();
            let mut at = rng.f64() * weights.iter().sum::<f64>();
            let chosen = weights.iter().position(|w| {
                at -= w;
                at <= 0.0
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
        let ripe: Vec<AppUid> = self
            .apps
            .range(scope)
            .filter(|(_, app)| app.bidding.as_ref().is_some_and(|bidding| bidding.is_complete(now)))
            .map(|(uid, _)| *uid)
            .collect();
        for uid in ripe {
            let Some(app) = self.apps.get_mut(&uid) else { continue };
            let Some(bidding) = app.bidding.take() else { continue };
            app.note_refused_name(now, &bidding);
            for key in &bidding.wanted {
                self.decide_replica(now, uid, key, &bidding, out);
            }
        }
    }

    fn decide_replica(
        &mut self,
        now: BootTime,
        uid: AppUid,
        key: &(ServiceName, u32),
        bidding: &Bidding,
        out: &mut Vec<HomeOutput>,
    ) {
        let Some(app) = self.apps.get(&uid) else { return };
        let Some(holder) = app.replicas.get(key).map(|r| r.mandate.as_ref().map(|held| held.id)) else {
            return;
        };
        if !app.wants(&key.0, key.1)
            || app.has_finished(&key.0, key.1)
            || (holder.is_some() && !self.wants_to_migrate(app, key))
        {
            return;
        }
        let Some((demand, service)) = app.demand(uid, key) else { return };
        let sites = self.sites(now, app, key, service, &demand.replica, bidding);
        let ranking = score::rank(&sites, &demand.resources, &[], weighing(app));
        let chosen = ranking.best().map(|best| best.name.clone());
        let decision = self.decision(app, &demand.replica, ranking, chosen.clone());
        let ends_roll_call =
            app.asks_all(now, key) && self.veto(now, app, &demand.replica, bidding).is_none();
        match chosen {
            Some(_) => self.clear_uplink_requests(key, uid),
            None => self.ask_for_uplinks(key, uid),
        }
        let Some(app) = self.apps.get_mut(&uid) else { return };
        let Some(entry) = app.replicas.get_mut(key) else { return };
        entry.roll_call_done |= ends_roll_call;
        let Some(cluster) = chosen.and_then(|name| ClusterName::new(name).ok()) else {
            let found = filter_reasons(&decision.ranking, &demand.replica, bidding);
            let reason = feasibility::explain(&demand.resources, &found);
            entry.pause = Micros(entry.pause.0 * 2).clamp(RETRY_FIRST, RETRY);
            entry.next_try = now + entry.pause;
            // Compare only the kinds of reasons, so that changing ages and amounts cause no new event.
            let kinds = feasibility::reason_kinds(&found);
            entry.waiting = Some(reason.clone());
            if entry.reported_waiting.as_ref() != Some(&kinds) {
                entry.reported_waiting = Some(kinds);
                out.push(HomeOutput::Decided(Box::new(decision)));
                let told = if holder.is_some() { HomeNote::CannotMigrate } else { HomeNote::Unplaceable };
                out.push(HomeOutput::Note(told(demand.replica, reason)));
            }
            return;
        };
        entry.waiting = None;
        entry.reported_waiting = None;
        entry.pause = Micros(0);
        out.push(HomeOutput::Decided(Box::new(decision)));
        if let Some(mandate) = holder {
            // Another cluster would take the replica: recall the mandate, and reassign it once it is
            // returned.
            entry.next_try = now;
            self.record(HomeRecord::Recalling { replica: demand.replica, mandate }, out);
            return;
        }
        let mandate = MandateId(entry.next_mandate.max(1));
        self.record(HomeRecord::Mandated { replica: demand.replica, mandate, cluster }, out);
    }

    /// Returns a reason that rules out every cluster in this round, if any.
    fn veto(&self, now: BootTime, app: &App, replica: &ReplicaId, bidding: &Bidding) -> Option<String> {
        let key = (replica.service.clone(), replica.index);
        let has_answered = |name: &ClusterName| bidding.is_plan() || bidding.answers.contains_key(name);
        app.veto(now, replica, bidding).or_else(|| self.roll_call_wait_reason(now, app, &key, has_answered))
    }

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
        let together = app.colocation_cluster(&key.0, bidding);
        let veto = self.veto(now, app, replica, bidding);
        let candidates = match app.pin(key) {
            Some(pin) => self.clusters.range::<ClusterName, _>(&pin.cluster..=&pin.cluster),
            None => self.clusters.range::<ClusterName, _>(..),
        };
        candidates
            .map(|(_, facts)| {
                let line = bidding
                    .answers
                    .get(&facts.name)
                    .and_then(|lines| lines.iter().find(|line| line.replica == *replica));
                let pause = declined.and_then(|d| d.get(&facts.name)).filter(|(until, _)| *until > now);
                let missing =
                    service.cluster_selector.iter().find(|(key, value)| facts.labels.get(key) != Some(value));
                let holds = app.replicas.get(key).and_then(|r| r.mandate.as_ref());
                let other = |text: &str| Some(FilterReason::Other(text.to_owned()));
                let barred = match (facts.reachable, missing, pause, line) {
                    _ if self.drained.contains(&facts.name) => other("cluster is being drained"),
                    _ if app
                        .replicas
                        .get(key)
                        .is_some_and(|r| r.lost.iter().any(|l| l.cluster == facts.name)) =>
                    {
                        other("it has an older mandate, which must come back first")
                    }
                    _ if holds.is_some_and(|held| held.cluster == facts.name) => {
                        other("it is to leave its node here, and no other node would do")
                    }
                    (false, ..) => other("its lead cannot be reached"),
                    (_, Some((key, value)), ..) => other(&format!("cluster label {key}={value} is missing")),
                    (_, _, Some((_, why)), _) => other(&format!("declined a moment ago: {why}")),
                    (.., None) if !bidding.asked.contains(&facts.name) => other("not in this round's sample"),
                    (.., None) => other("did not bid in time"),
                    (.., Some(BidLine { answer: Err(why), .. })) => other(why),
                    (.., Some(BidLine { answer: Ok(_), .. })) => None,
                };
                let barred = veto.clone().map(FilterReason::Other).or(barred);
                let barred = barred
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
                        .chain(self.expected_partners(app, &key.0, facts, together.as_ref()))
                        .collect(),
                    bid: line.and_then(|line| line.answer.as_ref().ok()).map(|(total, _)| *total),
                    age: facts.age,
                    barred,
                    draws: line.and_then(|line| line.power),
                    cost: line.and_then(|line| line.cost),
                    // Bids are made without forecasts.
                    outlook: Default::default(),
                }
            })
            .collect()
    }

    /// Returns the delay from a cluster to the cluster of each placed channel partner. It is estimated from
    /// the leads' network coordinates, or else as half the sum of both measured round trips to this home.
    pub(super) fn partners(&self, app: &App, service: &ServiceName, facts: &ClusterFacts) -> Vec<Partner> {
        let mut partners = Vec::new();
        for channel in &app.spec.context.channels {
            let Some(other) = channel.other_end(service) else { continue };
            let placed = app.replicas.iter().filter(|((name, _), _)| name == other);
            for (key, held) in placed.filter_map(|(key, replica)| Some((key, replica.mandate.as_ref()?))) {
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
        let there = self.clusters.get(other);
        Delay::estimated(facts.coordinate, there.and_then(|there| there.coordinate))
            .or_else(|| Delay::through(facts.round_trip, there.and_then(|there| there.round_trip)))
    }

    /// Returns the unplaced ends of ASSURED channels as if they were in the cluster `together`. This affects
    /// only the score. Without it the first replicas would be spread apart, and later ones would find no
    /// valid cluster.
    fn expected_partners<'a>(
        &'a self,
        app: &'a App,
        service: &'a ServiceName,
        facts: &'a ClusterFacts,
        together: Option<&'a ClusterName>,
    ) -> impl Iterator<Item = Partner> + 'a {
        let expected = move |channel: &'a ChannelSpec| {
            let (other, there) = (channel.other_end(service)?, together?);
            let waits = channel.assured && app.mandates_of(other).next().is_none();
            waits.then(|| Partner {
                delay: self.delay_between(facts, there),
                limit: channel.delay_max,
                assured: false,
                channel: channel.name.as_str().into(),
                other: format!("{other}, expected in {there}").into(),
            })
        };
        app.spec.context.channels.iter().filter_map(expected)
    }

    /// Returns the demands to send to a cluster in a bid request.
    pub(super) fn demands_of(
        &self,
        app: &App,
        uid: AppUid,
        keys: &[(ServiceName, u32)],
        facts: &ClusterFacts,
    ) -> Vec<Demand> {
        let demand = |key| {
            let (demand, service) =
                app.pin(key).is_none_or(|pin| pin.cluster == facts.name).then(|| app.demand(uid, key))??;
            // A demand may cause preemption, so do not send it to a cluster that the selector excludes.
            let has = |(key, value): &(String, String)| facts.labels.get(key) == Some(value);
            let may_go = service.cluster_selector.iter().all(has);
            may_go.then(|| Demand { rules: self.rules_for(app, key, service, facts), ..demand })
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
        let is_held = app.replicas.get(&key).is_some_and(|entry| entry.mandate.is_some());
        Decision {
            level: Level::Cluster,
            replica: replica.clone(),
            namespace: app.spec.context.namespace.clone(),
            app: app.spec.context.name.clone(),
            profile: app.spec.context.profile,
            resources: service.map(|service| service.spec.resources.clone()).unwrap_or_default(),
            ranking,
            chosen,
            cause: if is_held { "replica to leave its cluster" } else { "replica without mandate" }.into(),
            token: None,
            // Bids are made without forecasts.
            model: None,
            intents: describe_intents(&app.spec.context, &rules.unwrap_or_default()),
        }
    }
}

/// Returns the score weights for an application's choice of cluster.
pub(super) fn weighing(app: &App) -> ScoreWeights {
    let context = &app.spec.context;
    ScoreWeights { profile: context.profile, apart: context.demands.apart == SpreadPreference::Clusters }
}

/// Returns the filter reasons for a replica: per node if a cluster's bid lists them, otherwise per cluster.
pub(super) fn filter_reasons(
    ranking: &Ranking,
    replica: &ReplicaId,
    bidding: &Bidding,
) -> Vec<(String, FilterReason)> {
    let mut found = Vec::new();
    for candidate in &ranking.candidates {
        let Some(obstacle) = &candidate.filter_reason else { continue };
        let line = ClusterName::new(candidate.name.clone())
            .ok()
            .and_then(|name| bidding.answers.get(&name))
            .and_then(|lines| lines.iter().find(|line| line.replica == *replica));
        match line {
            Some(BidLine { answer: Err(_), filter_reasons: obstacles, .. }) if !obstacles.is_empty() => {
                let named = |(node, why): &(NodeName, FilterReason)| {
                    (format!("{}/{node}", candidate.name), why.clone())
                };
                found.extend(obstacles.iter().map(named));
            }
            _ => found.push((format!("cluster {}", candidate.name), obstacle.clone())),
        }
    }
    found
}

impl ClusterFacts {
    pub(super) fn free_share(&self) -> f64 {
        let all = self.capacity.cpu.as_f64();
        if all > 0.0 { self.free.cpu.as_f64() / all } else { 0.0 }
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
            once: service.spec.partition == PartitionPolicy::Fence,
        };
        Some((demand, service))
    }

    fn copies_in(&self, service: &ServiceName, cluster: &ClusterName) -> u32 {
        let there = self
            .replicas
            .iter()
            .filter(|((name, _), r)| {
                name == service && r.mandate.as_ref().is_some_and(|m| m.cluster == *cluster)
            })
            .count();
        u32::try_from(there).unwrap_or(u32::MAX)
    }
}
