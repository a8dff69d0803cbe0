//! Requests bids from clusters and chooses among them.
//!
//! Terms: a *pinned* replica is tied to one node or cluster. A *roll call* is a round in which a restarted
//! home asks every cluster, to find mandates that its journal lacks. A *plan* is a dry run of an apply.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::api::{REPLICAS_PER_APP_MAX, StatusReason};
use codeco_protocol::backoff::Backoff;
use codeco_protocol::demands::{PlaceRules, Priority, SpreadPreference};
use codeco_protocol::extension::Extensions;
use codeco_protocol::growth::MayGrow;
use codeco_protocol::ids::{AppUid, ClusterName, NodeName, ReplicaId, ServiceName};
use codeco_protocol::messages::{BidLine, ControlMessage, Demand, FilterReason};
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::workload::PartitionPolicy;

use super::index::include;
use super::pacing::SMALL_FLEET_MAX;
use super::ranges::SPARE_RETRY;
use super::sampling::KeysByPin;
use super::shifting::{Claims, Wait};
use super::source_bids::SOURCELESS_RETRY;
use super::unplaced::{Unplaced, obstacle_of};
use super::{
    App, ClusterFacts, Home, HomeMandate, HomeNote, HomeOutput, HomeRecord, HomeReplica, ServiceSpec,
};
use crate::ranking::feasibility;
use crate::ranking::score::{Ranking, ScoreWeights};
use crate::rules::Rule;

/// Maximum retry delay for a replica that no cluster can take.
pub(super) const RETRY_MAX: Micros = Micros::from_secs(1);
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
    /// The clusters whose leads can ask for nodes.
    pub(super) may_grow: BTreeSet<ClusterName>,
    // The replicas to place, by service and index.
    pub(super) wanted: Vec<(ServiceName, u32)>,
    pub(super) deadline: BootTime,
    /// The mandates of each service of `wanted` by cluster, while the round is being decided. A count for each replica
    /// would take quadratic time.
    pub(super) copies: BTreeMap<ServiceName, BTreeMap<ClusterName, u32>>,
}

impl Home {
    /// Starts a round of bids for each application with replicas that are due, in order of priority.
    pub(super) fn ask_for_bids(&mut self, now: BootTime, apps: &[AppUid], out: &mut Vec<HomeOutput>) {
        let is_due =
            |home: &Self, app: &App| app.bidding.is_none() && home.due_replicas(app, now).next().is_some();
        let due_here: Vec<AppUid> =
            self.among(apps).filter(|(_, app)| is_due(self, app)).map(|(uid, _)| *uid).collect();
        if due_here.is_empty() && self.agenda.held_back.is_empty() {
            return;
        }
        self.agenda.waiting.extend(due_here);
        // Higher-priority applications go first, whichever application triggered this round.
        let all_due = |home: &Self| -> BTreeSet<(Reverse<Priority>, AppUid)> {
            let waiting = home.agenda.waiting.iter().filter_map(|uid| home.apps.get_key_value(uid));
            waiting
                .filter(|(_, app)| is_due(home, app))
                .map(|(uid, app)| (Reverse(app.priority()), *uid))
                .collect()
        };
        self.agenda.held_back.clear();
        let Some((Reverse(lowest_priority), _)) = all_due(self).pop_last() else { return };
        self.pull_forward(now, lowest_priority);
        let mut highest_bidding =
            self.rounds().filter_map(|(uid, _)| Some(self.apps.get(&uid)?.priority())).max();
        let mut claims = self.claims(now);
        for (Reverse(priority), uid) in all_due(self) {
            self.agenda.wake(uid);
            // Wait while a higher-priority application is bidding, so that it gets the room if there is not
            // enough for all.
            let is_outranked = highest_bidding > Some(priority);
            let Some(app) = self.apps.get_mut(&uid) else { continue };
            let may_start =
                !is_outranked || now.since(*app.held_back_since.get_or_insert(now)) >= HELD_BACK_MAX;
            include(&mut self.agenda.held_back, uid, !may_start);
            if may_start {
                app.held_back_since = None;
                self.start_round(now, uid, &mut claims, out);
                let is_bidding = self.apps.get(&uid).is_some_and(|app| app.bidding.is_some());
                highest_bidding = highest_bidding.max(is_bidding.then_some(priority));
            }
        }
    }

    /// Returns the rounds of bids in progress.
    pub(super) fn rounds(&self) -> impl Iterator<Item = (AppUid, &Bidding)> {
        self.agenda.rounds.values().filter_map(|uid| Some((*uid, self.apps.get(uid)?.bidding.as_deref()?)))
    }

    /// Brings forward the retries of waiting replicas with a priority above `lowest`, so that they ask first.
    /// A replica that asked within the last quarter of `RETRY_MAX` is left alone.
    fn pull_forward(&mut self, now: BootTime, lowest: Priority) {
        let recently = self.stretched(Micros(RETRY_MAX.0 / 4));
        for uid in self.agenda.waiting.clone() {
            let Some(app) = self.apps.get_mut(&uid).filter(|app| app.priority() > lowest) else { continue };
            for replica in app.replicas.values_mut() {
                // The last try was at `next_try - retry_delay`.
                let since_last_try = (now + replica.retry_delay).since(replica.next_try);
                let asked_recently = since_last_try < recently;
                let awaits_room =
                    replica.mandate.is_none() && replica.waiting.is_some() && !replica.is_sourceless;
                if awaits_room && !asked_recently {
                    replica.next_try = replica.next_try.min(now);
                    self.agenda.wake(uid);
                }
            }
        }
    }

    /// Starts one application's round of bids, or records why its replicas must wait.
    fn start_round(&mut self, now: BootTime, uid: AppUid, claims: &mut Claims, out: &mut Vec<HomeOutput>) {
        let request = self.next_request;
        let cluster_count = self.clusters.len();
        let Some(app) = self.apps.get(&uid) else { return };
        let (mut wanted, mut blocked, mut judged) = (Vec::new(), Vec::new(), Vec::new());
        let recheck = Micros(self.stretched(RETRY_MAX).0 / 10);
        let leaving = self.leaving_mandates(app);
        // A lead does not answer larger requests.
        for key in self.due_replicas(app, now).take(REPLICAS_PER_APP_MAX as usize) {
            let reason = self.wait_reason(now, app, key).or_else(|| app.occupied_reason(key, &leaving));
            let (wait, obstacle) = match reason {
                Some(reason) => (Wait::No, Some((Unplaced::other(reason), recheck))),
                None => {
                    let (wait, delay) = self.deferral(now, app, key, claims).unwrap_or_default();
                    (wait, delay.map(|(why, pause)| (Unplaced::new(StatusReason::Deferred, why), pause)))
                }
            };
            judged.extend((app.replicas[key].wait != wait).then(|| (key.clone(), wait)));
            match obstacle {
                Some((reason, pause)) => blocked.push((key.clone(), reason, pause)),
                None => wanted.push(key.clone()),
            }
        }
        // A replica that clusters keep giving back must not take the only room from one that has had no try.
        wanted.sort_by_key(|key| !app.replicas[key].declined.is_empty());
        let is_roll_call = wanted.iter().any(|key| app.asks_every_cluster(now, key));
        // In a large fleet one roll call fills what a shell has in flight, so they take turns.
        let is_wide = is_roll_call && self.is_fleet_large();
        if is_wide && self.rounds().any(|(_, round)| round.asked.len() > SMALL_FLEET_MAX) {
            let reason = "its hub or agent has just started, and first checks which applications already run";
            blocked.extend(
                wanted.drain(..).map(|key| (key, Unplaced::new(StatusReason::Scheduling, reason), recheck)),
            );
        }
        let bidders = if wanted.is_empty() {
            Vec::new()
        } else if is_roll_call {
            self.clusters.values().filter(|facts| facts.reachable).cloned().collect()
        } else {
            self.bidders(app, &wanted, request)
        };
        let bid_wait = self.bid_wait(bidders.len(), wanted.len());
        let retry_max = self.stretched(RETRY_MAX);
        let Some(app) = self.apps.get_mut(&uid) else { return };
        for (key, wait) in judged {
            app.replicas.get_mut(&key).into_iter().for_each(|replica| replica.wait = wait.clone());
        }
        for (key, reason, pause) in blocked {
            if let Some(replica) = app.replicas.get_mut(&key) {
                replica.waiting = Some(reason);
                replica.next_try = now + pause;
            }
        }
        if wanted.is_empty() {
            return;
        }
        if bidders.is_empty() {
            for key in &wanted {
                if let Some(replica) = app.replicas.get_mut(key) {
                    replica.waiting = Some(Unplaced::other(match cluster_count {
                        0 => "no cluster has joined or reconnected yet".into(),
                        1 => "the only cluster cannot be reached".into(),
                        _ => format!("none of {cluster_count} clusters can be reached"),
                    }));
                    replica.next_try = now + Micros(retry_max.0 / 4);
                }
            }
            return;
        }
        self.next_request += 1;
        self.agenda.rounds.insert(request, uid);
        let asked = bidders.iter().map(|facts| facts.name.clone()).collect();
        let keys = wanted.clone();
        let deadline = now + bid_wait;
        app.bidding = Some(Box::new(Bidding {
            request,
            asked,
            answers: BTreeMap::new(),
            may_grow: BTreeSet::new(),
            wanted,
            deadline,
            copies: BTreeMap::new(),
        }));
        let Some(app) = self.apps.get(&uid) else { return };
        let by_pin = KeysByPin::new(app, &keys);
        for facts in bidders {
            let fields = self.bid_fields(app, &keys, &facts.name);
            let demands = if is_roll_call {
                self.roll_call_demands(app, uid, &keys, &facts, out)
            } else {
                let keys = self.keys_within_reach(app, by_pin.for_cluster(&facts.name), &facts.name);
                self.demands_of(app, uid, &keys, &facts)
            };
            let fields = app.with_spares(&demands, app.with_needs(&demands, fields));
            let context = app.spec.context.clone();
            let fields = self.with_growth(now, app, &keys, &facts.name, fields);
            let message = ControlMessage::BidRequest { request, context, demands }.with_fields(fields);
            out.push(HomeOutput::Send { to: facts.lead, message });
        }
    }

    /// Returns the reason why bids cannot be requested for a replica yet, if any.
    fn wait_reason(&self, now: BootTime, app: &App, key: &(ServiceName, u32)) -> Option<String> {
        if let Some(reason) = self.stranded_reason(app, key) {
            return Some(reason);
        }
        // A leader is a service whose copies determine where those of this service go.
        match app.unplaced_leader(&key.0) {
            Some(leader) => Some(format!("waits for {leader}, which it follows, to have a node")),
            None => self.roll_call_wait_reason(now, app, key, |name| self.is_reachable(name)),
        }
    }

    /// Returns the reason why a replica waits, if it is pinned to an unreachable cluster.
    pub(super) fn stranded_reason(&self, app: &App, key: &(ServiceName, u32)) -> Option<String> {
        let pin = app.pin(key).filter(|pin| !self.is_reachable(&pin.cluster))?;
        Some(format!("its cluster {} cannot be reached", pin.cluster))
    }

    /// Returns the replicas that need a cluster, or need to move to another one.
    pub(super) fn needy_replicas<'a>(
        &'a self,
        app: &'a App,
    ) -> impl Iterator<Item = (&'a (ServiceName, u32), &'a HomeReplica)> {
        app.replicas.iter().map(|(key, replica)| (key, &**replica)).filter(move |(key, replica)| {
            replica.mandate.as_ref().is_none_or(|held| {
                (held.rolling.is_some() || held.follows_source()) && self.wants_to_migrate(app, key)
            }) && app.wants(&key.0, key.1)
                && !app.has_finished(&key.0, key.1)
                && !app.awaits_wave(key, replica)
                && !app.lacks_host(&key.0, replica)
        })
    }

    /// Returns those of the needy replicas whose next try is due.
    fn due_replicas<'a>(
        &'a self,
        app: &'a App,
        now: BootTime,
    ) -> impl Iterator<Item = &'a (ServiceName, u32)> {
        self.needy_replicas(app)
            .filter(move |(_, replica)| replica.next_try <= now && !app.is_awaiting_keepers())
            .map(|(key, _)| key)
    }

    pub(super) fn handle_bid(
        &mut self,
        request: u64,
        cluster: &ClusterName,
        lines: Vec<BidLine>,
        fields: &Extensions,
    ) {
        if let Some(plan) = self.plans.get_mut(&request) {
            if plan.bidding.asked.contains(cluster) {
                plan.bidding.answers.insert(cluster.clone(), lines);
            }
            return;
        }
        let app = self.agenda.rounds.get(&request).and_then(|uid| self.apps.get_mut(uid));
        if let Some(bidding) = app.and_then(|app| app.bidding.as_mut())
            && bidding.request == request
            && bidding.asked.contains(cluster)
        {
            bidding.may_grow.extend(fields.get::<MayGrow>().ok().flatten().map(|_| cluster.clone()));
            bidding.answers.insert(cluster.clone(), lines);
        }
    }

    /// Decides every round that is complete or has timed out.
    pub(super) fn decide_bids(&mut self, now: BootTime, apps: &[AppUid], out: &mut Vec<HomeOutput>) {
        let complete: Vec<AppUid> = self
            .among(apps)
            .filter(|(_, app)| app.bidding.as_ref().is_some_and(|bidding| bidding.is_complete(now)))
            .map(|(uid, _)| *uid)
            .collect();
        for uid in complete {
            let Some(app) = self.apps.get_mut(&uid) else { continue };
            let Some(mut bidding) = app.bidding.take() else { continue };
            self.agenda.rounds.remove(&bidding.request);
            app.note_refused_name(now, &bidding);
            for (service, _) in &bidding.wanted {
                bidding.copies.entry(service.clone()).or_insert_with(|| app.copies_by_cluster(service));
            }
            // A change during the round may have given a replica a reason to wait.
            let Some(app) = self.app(uid) else { continue };
            let leaving = self.leaving_mandates(app);
            let must_wait = |key: &(ServiceName, u32)| {
                app.occupied_reason(key, &leaving).is_some()
                    || app.replicas.get(key).is_some_and(|entry| app.awaits_wave(key, entry))
            };
            let ready: Vec<_> = bidding.wanted.iter().filter(|key| !must_wait(key)).cloned().collect();
            for key in ready {
                let before = self.app(uid).and_then(|app| app.cluster_of(&key)).cloned();
                self.note_bids_for_move(now, uid, &key, &bidding);
                self.decide_replica(now, uid, &key, &bidding, out);
                if let Some(app) = self.app(uid) {
                    bidding.keep_clusters_open(app, &key);
                    bidding.count_move(&key.0, before.as_ref(), app.cluster_of(&key));
                }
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
        let ranking = self.rank_clusters(now, app, key, service, &demand.replica, bidding);
        let chosen = ranking.best().map(|best| best.name.clone());
        if chosen.is_none() && self.give_up_shift(now, uid, key) {
            return;
        }
        let Some(app) = self.apps.get(&uid) else { return };
        let own_node = app.pinned_node(key);
        let reasons = match chosen {
            Some(_) => Vec::new(),
            None => filter_reasons(&ranking, &demand.replica, own_node, bidding),
        };
        // A lead's report of a drain may outrun the node's own facts, which end the pin and with it the replica.
        let ends_with_drain = own_node.is_some()
            && current_mandate.is_some()
            && matches!(reasons[..], [(_, FilterReason::Cordoned)]);
        let requests = app.service(&key.0).map_or_default(|it| app.requests_of(it, key.1).clone());
        let is_spare = app.is_idle_spare(&key.0, key.1);
        let growth =
            (chosen.is_none() && !is_spare).then(|| self.next_growth(now, app, &demand, bidding)).flatten();
        let could_grow = chosen.is_none() && !bidding.may_grow.is_empty();
        let growth_obstacle = could_grow.then(|| app.growth_obstacle(&demand)).flatten();
        let retry_max = self.stretched(RETRY_MAX);
        let starts_successor_first = self.may_start_successor_first(app, key);
        let moves_for_update = self.update_that_moves(app, key);
        let mandate = app.next_mandate_id(key);
        // Only the kinds of reasons are compared, so that changing ages and amounts cause no new event.
        let mut kinds = feasibility::reason_kinds(&reasons);
        let with_needs = app.service(&key.0).filter(|service| service.has_needs());
        if with_needs.is_some() {
            // A lead gives the age of a source in words.
            kinds.retain(|c| !c.is_ascii_digit());
        }
        let is_sourceless = chosen.is_none()
            && current_mandate.is_none()
            && with_needs.is_some_and(|service| self.has_no_source_anywhere(app, service, key));
        let was_refused_with_needs = with_needs.is_some() && !bidding.answers.is_empty();
        let is_reported = |entry: &HomeReplica| entry.reported_waiting.as_ref() == Some(&kinds);
        // A lead that is busy with a burst bids late, so silence is no event in the first, quick tries.
        let may_be_late = |entry: &HomeReplica| bidding.answers.is_empty() && entry.retry_delay < RETRY_MAX;
        let is_news = chosen.is_some()
            || !app.replicas.get(key).is_some_and(|entry| is_reported(entry) || may_be_late(entry));
        let decided = is_news.then(|| {
            HomeOutput::Decided(Box::new(self.decision(
                app,
                &demand.replica,
                ranking,
                chosen.clone(),
                bidding,
            )))
        });
        // A round that asked every cluster ends the roll call, unless it has a veto: a cluster was silent or
        // reported a conflict.
        let ends_roll_call =
            app.asks_every_cluster(now, key) && self.veto(now, app, &demand.replica, bidding).is_none();
        let may_ask_in_last_good = self.may_ask_in_last_good(app, key);
        match chosen {
            Some(_) => self.clear_uplink_requests(key, uid),
            None => self.ask_for_uplinks(key, uid),
        }
        let Some(app) = self.apps.get_mut(&uid) else { return };
        let Some(entry) = app.replicas.get_mut(key) else { return };
        entry.roll_call_done |= ends_roll_call;
        if chosen.is_none() && std::mem::take(&mut entry.asks_in_last_good) {
            // Users are still shown why the newest version has no place.
            entry.next_try = now + entry.retry_delay;
            return;
        }
        entry.growth = growth.map(Box::new);
        entry.is_sourceless = is_sourceless;
        entry.note_missing_label(&reasons);
        let Some(cluster) = chosen.and_then(|name| ClusterName::new(name).ok()) else {
            let mut reason = feasibility::explain(&requests, &reasons);
            if let Some(cluster) = entry.growing_cluster(now) {
                reason = format!(
                    "{reason}; cluster {cluster} keeps a placeholder pod in case it has a node autoscaler"
                );
            } else if let Some(obstacle) = growth_obstacle {
                reason = format!("{reason}; no autoscaler is asked for a node, because {obstacle}");
            }
            entry.retry_delay = Backoff { first: RETRY_FIRST, max: retry_max }.after(entry.retry_delay);
            if is_sourceless {
                entry.retry_delay = SOURCELESS_RETRY.max(retry_max);
            }
            if is_spare {
                entry.retry_delay = SPARE_RETRY.max(retry_max);
            }
            entry.asks_in_last_good = may_ask_in_last_good && !is_sourceless;
            entry.next_try = now + if entry.asks_in_last_good { RETRY_FIRST } else { entry.retry_delay };
            let obstacle = obstacle_of(entry, &reasons, was_refused_with_needs);
            // A round in which every bid is late says nothing about the cause that an earlier one has found.
            let is_unanswered = bidding.answers.is_empty() && !bidding.asked.is_empty();
            let earlier = entry.waiting.take().filter(|_| is_unanswered);
            entry.waiting = earlier.or_else(|| Some(Unplaced::new(obstacle, reason.clone())));
            if is_news {
                entry.reported_waiting = Some(kinds);
                out.extend(decided);
                let note =
                    if current_mandate.is_some() { HomeNote::CannotMigrate } else { HomeNote::Unplaceable };
                let is_trouble = !is_spare && !ends_with_drain;
                out.extend(is_trouble.then(|| HomeOutput::Note(note(demand.replica, reason))));
            }
            return;
        };
        entry.waiting = None;
        entry.reported_waiting = None;
        entry.retry_delay = Micros(0);
        out.extend(decided);
        entry.end_source_move();
        if let Some(old) = current_mandate {
            entry.moves_for_update = moves_for_update;
            entry.next_try = now;
            let replica = demand.replica.clone();
            if !starts_successor_first {
                // Another cluster would take the replica: recall the mandate, and reassign it once it is
                // returned.
                self.begin_source_move(now, &replica, &cluster, out);
                return self.record(HomeRecord::Recalling { replica, mandate: old }, out);
            }
            self.record(HomeRecord::Lost { replica, mandate: old, recalled: false }, out);
        }
        self.before_mandate(&demand.replica, &cluster, out);
        self.record(HomeRecord::Mandated { replica: demand.replica, mandate, cluster }, out);
    }

    /// Returns a reason that rules out every cluster in this round, if any.
    pub(super) fn veto(
        &self,
        now: BootTime,
        app: &App,
        replica: &ReplicaId,
        bidding: &Bidding,
    ) -> Option<String> {
        if let Some(cluster) = self.may_run_unleased(app, replica) {
            return Some(format!(
                "cluster {cluster} may still run a copy that needs no lease; if it does not: `codeco cluster lost {cluster}`"
            ));
        }
        let key = (replica.service.clone(), replica.index);
        let has_answered = |name: &ClusterName| bidding.is_plan() || bidding.answers.contains_key(name);
        app.veto(now, replica, bidding).or_else(|| self.roll_call_wait_reason(now, app, &key, has_answered))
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
            // A demand takes capacity from the later ones in its bid and may cause preemption, so do not send it to a
            // cluster that the selector, the data or `maxPerCluster` excludes.
            let is_selected = self.is_selected(app, service, facts)
                && self.tied_cluster(app, key).is_none_or(|cluster| *cluster == facts.name)
                && app.cluster_limit_filter(key, service, &facts.name).is_none();
            is_selected.then(|| self.demand_in(app, key, service, facts, demand))
        };
        keys.iter().filter_map(demand).collect()
    }

    /// Completes a replica's demand with its requests and its rules in one cluster.
    pub(super) fn demand_in(
        &self,
        app: &App,
        key: &(ServiceName, u32),
        service: &ServiceSpec,
        facts: &ClusterFacts,
        demand: Demand,
    ) -> Demand {
        // The newest version may fit nowhere, or only where the one in the offer does not.
        let (version, resources) = match self.stand_in_for_bid(app, key, &facts.name) {
            Some(good) => (good.service(), good.workload_in(&facts.name, service).resources),
            None => (service, app.requests_in(service, facts.name.as_str()).clone()),
        };
        let rules = PlaceRules { spread: service.spread, ..self.rules_for(app, key, version, facts) };
        Demand { resources, node_selector: app.selector(version, key.1), rules, ..demand }
    }
}

/// Returns the score weights for an application's choice of cluster.
pub(super) fn score_weights(app: &App) -> ScoreWeights {
    let context = &app.spec.context;
    ScoreWeights { profile: context.profile, apart: context.demands.apart == SpreadPreference::Clusters }
}

/// Returns the filter reasons for a replica: per node if a cluster's bid lists them, otherwise per cluster. For one
/// that is pinned to `own_node`, the other nodes are left out, because no change of theirs would help.
pub(super) fn filter_reasons(
    ranking: &Ranking,
    replica: &ReplicaId,
    own_node: Option<&NodeName>,
    bidding: &Bidding,
) -> Vec<(String, FilterReason)> {
    let mut reasons = Vec::new();
    for candidate in &ranking.candidates {
        let Some(cluster_reason) = &candidate.filter_reason else { continue };
        // A candidate that stands for many clusters has no valid name.
        let Ok(name) = ClusterName::new(candidate.name.clone()) else {
            reasons.push((candidate.name.clone(), cluster_reason.clone()));
            continue;
        };
        let line =
            bidding.answers.get(&name).and_then(|lines| lines.iter().find(|line| line.replica == *replica));
        match line {
            Some(BidLine { answer: Err(_), filter_reasons: node_reasons, .. })
                if !node_reasons.is_empty() =>
            {
                let named = |(node, why): &(NodeName, FilterReason)| {
                    (format!("{}/{node}", candidate.name), why.clone())
                };
                match node_reasons.iter().find(|(node, _)| Some(node) == own_node) {
                    Some(own) => reasons.push(named(own)),
                    None => reasons.extend(node_reasons.iter().map(named)),
                }
            }
            _ => reasons.push((format!("cluster {}", candidate.name), cluster_reason.clone())),
        }
    }
    reasons
}

impl Bidding {
    fn count_move(&mut self, service: &ServiceName, from: Option<&ClusterName>, to: Option<&ClusterName>) {
        let Some(copies) = self.copies.get_mut(service) else { return };
        if let Some(count) = from.and_then(|cluster| copies.get_mut(cluster)) {
            *count = count.saturating_sub(1);
        }
        if let Some(cluster) = to {
            *copies.entry(cluster.clone()).or_default() += 1;
        }
    }

    /// Keeps a cluster in the choice for later replicas of an application whose copies belong in different clusters.
    /// Each lead has bid as if it got all replicas, so a small cluster has refused the second for the sake of the
    /// first, which may have gone elsewhere.
    fn keep_clusters_open(&mut self, app: &App, key: &(ServiceName, u32)) {
        let held = app.replicas.get(key).and_then(|entry| entry.mandate.as_ref());
        let is_new = |held: &&HomeMandate| held.offers.may_go_elsewhere();
        let keeps_apart = score_weights(app).apart && Rule::UnusedBidFreesItsRoom.is_enabled();
        if let Some(held) = held.filter(is_new).filter(|_| keeps_apart) {
            let replica = ReplicaId { app: app.spec.context.uid, service: key.0.clone(), index: key.1 };
            self.reassign_freed_room(app, &replica, &held.cluster);
        }
    }
}

impl ClusterFacts {
    pub(super) fn free_share(&self) -> f64 {
        let capacity = self.capacity.cpu.as_f64();
        if capacity > 0.0 { self.free.cpu.as_f64() / capacity } else { 0.0 }
    }
}

impl App {
    fn cluster_of(&self, key: &(ServiceName, u32)) -> Option<&ClusterName> {
        Some(&self.replicas.get(key)?.mandate.as_ref()?.cluster)
    }

    /// Returns a filter reason if other replicas of the service fill its `maxPerCluster` in `cluster`.
    pub(super) fn cluster_limit_filter(
        &self,
        key: &(ServiceName, u32),
        service: &ServiceSpec,
        cluster: &ClusterName,
    ) -> Option<FilterReason> {
        let max = service.spread.per_cluster?;
        let others =
            self.mandates_of(&key.0).filter(|(other, held)| *other != key && held.cluster == *cluster);
        let present = u32::try_from(others.count()).unwrap_or(u32::MAX);
        (present >= max).then(|| FilterReason::Spread { place: "cluster".into(), present, max })
    }

    /// Counts the mandates of a service in each cluster.
    pub(super) fn copies_by_cluster(&self, service: &ServiceName) -> BTreeMap<ClusterName, u32> {
        let mut copies = BTreeMap::<&ClusterName, u32>::new();
        for (_, held) in self.mandates_of(service) {
            *copies.entry(&held.cluster).or_default() += 1;
        }
        copies.into_iter().map(|(cluster, count)| (cluster.clone(), count)).collect()
    }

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
}
