//! The record of a home's decision: every filter that a cluster fails, and the course of its round of bids.
//! Only explanations come here.

use codeco_protocol::api::CandidateCounts;
use codeco_protocol::ids::{ClusterName, ReplicaId, ServiceName};
use codeco_protocol::messages::{FilterReason, Refusal};
use codeco_protocol::units::BootTime;
use codeco_protocol::usage::{BidUsage, ServiceUsage};

use super::bidding::Bidding;
use super::pacing::SMALL_FLEET_MAX;
use super::shifting::{Shift, Wait};
use super::{App, ClusterFacts, Home, ServiceSpec};
use crate::lead::{NodeQuestion, cause_words};
use crate::ranking::decision::{Absence, Decision, FailedFilters, Level, Round, describe_intents};
use crate::ranking::score::{Candidate, Ranking};

type Key = (ServiceName, u32);

pub(super) const DRAINED: &str = "cluster is being drained";
pub(super) const LEFT_OUT: &str = "an override gives this cluster 0 replicas";

pub(super) fn label_missing((key, value): &(String, String)) -> String {
    format!("the manifest's clusterSelector asks for {key}={value}")
}

pub(super) fn data_elsewhere(cluster: &ClusterName) -> String {
    format!("its data is in cluster {cluster}, and `dataPolicy: leaveBehind` is not set")
}

pub(super) fn declined_lately(reason: &Refusal) -> String {
    format!("declined a moment ago: {reason}")
}

/// The filters of a home that keep a replica out of a cluster now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterLimits {
    /// The cluster.
    pub cluster: ClusterName,
    /// Those that rule it out before any bid: labels, rules, a drain, a pin, and the replica's data.
    pub barred_by: Vec<FilterReason>,
    /// Those that depend on other copies, or pass with time.
    pub held_off_by: Vec<FilterReason>,
}

impl Home {
    /// Returns the filters that each known cluster fails for a replica of `app`, which may be another home's.
    #[must_use]
    pub fn cluster_limits(&self, now: BootTime, app: &App, key: &(ServiceName, u32)) -> Vec<ClusterLimits> {
        let Some(service) = app.service(&key.0) else { return Vec::new() };
        let limits_of = |facts: &ClusterFacts| {
            let declined = app.replicas.get(key).and_then(|entry| entry.declined.get(&facts.name));
            let declined = declined.filter(|it| it.paused_until > now);
            let declined = declined.map(|it| FilterReason::Other(declined_lately(&it.reason)));
            let crowded = app
                .cluster_limit_filter(key, service, &facts.name)
                .or_else(|| self.cluster_filter_reason(app, key, facts, false));
            let partners = self.partners(app, &key.0, facts);
            let too_far = partners.iter().find_map(crate::ranking::score::Partner::delay_filter);
            ClusterLimits {
                cluster: facts.name.clone(),
                barred_by: self.bars(app, key, service, facts),
                held_off_by: [crowded, too_far, declined].into_iter().flatten().collect(),
            }
        };
        self.clusters.values().map(limits_of).collect()
    }

    /// Returns the question about a replica for the lead of `cluster`. A cluster that the rules close to the
    /// application must not learn of it, and gets none.
    #[must_use]
    pub fn node_question(
        &self,
        app: &App,
        key: &(ServiceName, u32),
        cluster: &ClusterName,
    ) -> Option<NodeQuestion> {
        let facts = self.clusters.get(cluster)?;
        let (demand, service) = app.demand(app.spec.context.uid, key)?;
        if self.rule_against(app, service, facts).is_some() {
            return None;
        }
        let demand = self.demand_in(app, key, service, facts, demand);
        let mut workload = app.workload_in(service, cluster);
        app.pin_to_source(key, &mut workload);
        // The lead has the profile from the bid requests, and it would not fit into a question.
        let mut usage = BidUsage::default();
        usage.by_service.insert(service.name.to_string(), ServiceUsage::new(&workload, None));
        let mut fields = app.claim_fields();
        fields.set(&usage).ok()?;
        let fields = app.with_needs(std::slice::from_ref(&demand), fields);
        Some(NodeQuestion::new(app.spec.context.clone(), demand, fields, &workload))
    }

    fn bars(&self, app: &App, key: &Key, service: &ServiceSpec, facts: &ClusterFacts) -> Vec<FilterReason> {
        let mut bars = Vec::from_iter(self.rule_against(app, service, facts));
        bars.extend(self.tied_cluster(app, key).filter(|tied| **tied != facts.name).map(data_elsewhere));
        let pin = app.pin(key).filter(|pin| pin.cluster != facts.name);
        bars.extend(pin.map(|pin| format!("this replica belongs to cluster {}", pin.cluster)));
        let is_left_out = app.count_in(service, facts) == 0 && !service.is_per_source();
        bars.extend(is_left_out.then(|| LEFT_OUT.to_owned()));
        bars.extend(self.drained.contains(&facts.name).then(|| DRAINED.to_owned()));
        let missing =
            service.cluster_selector.iter().filter(|(key, value)| facts.labels.get(key) != Some(value));
        bars.extend(missing.map(label_missing));
        bars.into_iter().map(FilterReason::Other).collect()
    }

    /// Returns the record of a choice of cluster, or of the failure to find one.
    pub(super) fn decision(
        &self,
        app: &App,
        replica: &ReplicaId,
        mut ranking: Ranking,
        chosen: Option<String>,
        bidding: &Bidding,
    ) -> Decision {
        let key = (replica.service.clone(), replica.index);
        let service = app.spec.services.iter().find(|s| s.name == replica.service);
        // Without a winner any cluster will do: the decision does not show the rules that differ between
        // clusters.
        let facts = chosen.as_ref().and_then(|name| self.clusters.get(&ClusterName::new(name.clone()).ok()?));
        let destination = facts.or_else(|| self.clusters.get(&app.pin(&key)?.cluster));
        let overrides =
            service.zip(destination).map(|(service, facts)| app.describe_overrides(service, facts));
        let resources = service.map(|service| {
            destination.map_or(&service.spec.resources, |facts| app.requests_in(service, facts.name.as_str()))
        });
        let facts = facts.or_else(|| self.clusters.values().next());
        let rules = service.zip(facts).map(|(service, facts)| self.rules_for(app, &key, service, facts));
        let entry = app.replicas.get(&key);
        let cause = match entry.and_then(|entry| entry.mandate.as_ref()) {
            Some(held) if held.follows_source() => cause_words::SOURCE_ELSEWHERE,
            None if entry.is_some_and(|entry| entry.left_source().is_some()) => cause_words::SOURCE_ELSEWHERE,
            Some(held) if held.shift == Shift::Leaves => cause_words::CLEANER_ELECTRICITY,
            Some(_) => cause_words::LEAVES_CLUSTER,
            None if entry.is_some_and(|entry| entry.wait == Wait::Crowded) => {
                "job that does not wait for cleaner electricity, since others have claimed the capacity"
            }
            None if entry.is_some_and(|entry| entry.is_idle_spare()) => {
                "spare, which starts when the load needs it"
            }
            None => "it needs a cluster",
        };
        let fit = ranking.candidates.iter().filter(|candidate| candidate.filter_reason.is_none()).count();
        // The best come first. A round that asked a large fleet would fill the log with the others.
        ranking.candidates.truncate(SMALL_FLEET_MAX);
        let round = service.map(|service| self.round_of(app, &key, service, &ranking, bidding, fit));
        let failed_filters = service.map(|service| self.failed_filters_in(app, &key, service, &ranking));
        let mut intents = describe_intents(&app.spec.context, &rules.unwrap_or_default());
        intents.extend(overrides.into_iter().flatten());
        intents.extend(app.describe_needs(&key));
        Decision {
            level: Level::Cluster,
            replica: replica.clone(),
            namespace: app.spec.context.namespace.clone(),
            app: app.spec.context.name.clone(),
            profile: app.spec.context.profile,
            resources: resources.cloned().unwrap_or_default(),
            ranking,
            chosen,
            cause: cause.into(),
            token: None,
            usage: Vec::new(),
            failed_filters: failed_filters.unwrap_or_default(),
            round,
            // Bids are made without forecasts.
            model: None,
            intents,
        }
    }

    /// Returns the home's filters that the rejected clusters of a ranking fail. A candidate that sums up many has
    /// only the filter that they share.
    pub(super) fn failed_filters_in(
        &self,
        app: &App,
        key: &Key,
        service: &ServiceSpec,
        ranking: &Ranking,
    ) -> FailedFilters {
        let rejected = ranking.candidates.iter().enumerate().filter(|(_, it)| it.filter_reason.is_some());
        rejected
            .map(|(position, candidate)| {
                let facts = self.cluster_named(candidate);
                (position, facts.map_or_default(|facts| self.bars(app, key, service, facts)))
            })
            .collect()
    }

    fn cluster_named(&self, candidate: &Candidate) -> Option<&ClusterFacts> {
        self.clusters.get(&ClusterName::new(candidate.name.clone()).ok()?)
    }

    /// Describes the round of bids behind a ranking, in which `fit` clusters passed every filter.
    pub(super) fn round_of(
        &self,
        app: &App,
        key: &Key,
        service: &ServiceSpec,
        ranking: &Ranking,
        bidding: &Bidding,
        fit: usize,
    ) -> Round {
        let is_allowed = |facts: &&ClusterFacts| {
            !self.drained.contains(&facts.name) && self.is_selected(app, service, facts)
        };
        let only = app.pin(key).map(|pin| &pin.cluster).or_else(|| self.tied_cluster(app, key));
        let (allowed, asked) = match only {
            Some(cluster) => {
                let allowed = self.clusters.get(cluster).filter(is_allowed).is_some();
                (usize::from(allowed), usize::from(allowed && bidding.asked.contains(cluster)))
            }
            None => {
                let asked = bidding.asked.iter().filter_map(|name| self.clusters.get(name));
                (self.clusters.values().filter(is_allowed).count(), asked.filter(is_allowed).count())
            }
        };
        // Any other filter takes precedence over an absence in the ranking, so its reason tells them apart.
        let absence_of = |candidate: &Candidate| {
            let Some(FilterReason::Other(reason)) = &candidate.filter_reason else { return None };
            [Absence::Unreachable, Absence::NotAsked, Absence::Late]
                .into_iter()
                .find(|it| it.text() == reason)
        };
        let offer_of = |candidate: &Candidate| {
            let facts = self.cluster_named(candidate).filter(|_| candidate.filter_reason.is_none())?;
            let mut lines = bidding.answers.get(&facts.name)?.iter();
            let line = lines.find(|line| line.replica.index == key.1 && line.replica.service == key.0)?;
            line.answer.as_ref().ok().map(|(_, node)| node.clone())
        };
        let candidates = ranking.candidates.iter().enumerate();
        let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
        Round {
            began: BootTime(
                bidding.deadline.0.saturating_sub(self.bid_wait(bidding.asked.len(), bidding.wanted.len()).0),
            ),
            counts: CandidateCounts {
                known: count(self.clusters.len()),
                allowed: count(allowed),
                asked: count(asked),
                fit: count(fit),
            },
            offered: candidates
                .clone()
                .filter_map(|(position, it)| Some((position, offer_of(it)?)))
                .collect(),
            absences: candidates.filter_map(|(position, it)| Some((position, absence_of(it)?))).collect(),
        }
    }
}
