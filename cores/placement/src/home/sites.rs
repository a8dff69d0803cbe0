//! Describes clusters as candidates for the ranking of a replica.

use std::borrow::Cow;
use std::collections::BTreeMap;

use codeco_protocol::ids::{ClusterName, ReplicaId, ServiceName};
use codeco_protocol::messages::{BidLine, FilterReason, Refusal};
use codeco_protocol::resources::Resources;
use codeco_protocol::units::BootTime;
use codeco_protocol::usage::Use;
use codeco_protocol::workload::ChannelSpec;

use super::bidding::{Bidding, score_weights};
use super::colocation::Colocation;
use super::failed_filters::{DRAINED, data_elsewhere, declined_lately, label_missing};
use super::{App, ClusterFacts, Home, HomeReplica, ServiceSpec};
use crate::ranking::decision::Absence;
use crate::ranking::delay::Delay;
use crate::ranking::score::{self, Candidate, Partner, Ranking, Site};
use crate::ranking::usage::SiteUsage;
use crate::rules::Rule;

/// The reason why a cluster was not asked: a sentence, or the label that it lacks.
type Unasked<'a> = Result<&'static str, &'a (String, String)>;

/// A cluster's unasked return of a replica.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Decline {
    /// The cluster is not offered the replica again before this time.
    pub(super) paused_until: BootTime,
    pub(super) reason: Refusal,
    /// The generation that the cluster had, or was permitted to start.
    pub(super) generation: Option<u64>,
}

impl HomeReplica {
    /// Leaves the choice to the clusters that have not given the replica back, or else to the one that did so
    /// longest ago. A bid cannot tell that a cluster lacks a claim, a secret or the program, so by their scores
    /// alone the two best clusters would be tried in turn for ever.
    fn prefer_untried_clusters(&self, ranking: &mut Ranking) {
        if self.declined.is_empty() || !Rule::DecliningClusterRanksLast.is_enabled() {
            return;
        }
        let paused_until = |candidate: &Candidate| {
            let decline = self.declined.get(&ClusterName::new(candidate.name.clone()).ok()?)?;
            // A name is taken in all clusters alike.
            (!matches!(decline.reason, Refusal::NameTaken(_))).then_some(decline.paused_until)
        };
        let feasible = ranking.candidates.iter().filter(|candidate| candidate.filter_reason.is_none());
        let Some(earliest) = feasible.map(paused_until).min() else { return };
        let reason =
            FilterReason::Other("it gave the replica back, and another cluster is tried first".into());
        ranking.prefer(|candidate| paused_until(candidate) == earliest, &reason);
    }
}

impl Home {
    /// Filters and scores the clusters for a replica.
    pub(super) fn rank_clusters(
        &self,
        now: BootTime,
        app: &App,
        key: &(ServiceName, u32),
        service: &ServiceSpec,
        replica: &ReplicaId,
        bidding: &Bidding,
    ) -> Ranking {
        let sites = self.sites(now, app, key, service, replica, bidding);
        // An idle spare needs no room until it is woken.
        let is_spare = app.is_idle_spare(&key.0, key.1);
        let has_last_good = app.last_good.contains_key(key.0.as_str());
        let wanted_in = |site: &Site| {
            let cluster = has_last_good.then(|| ClusterName::new(site.name.clone()).ok()).flatten();
            match cluster.as_ref().and_then(|name| Some((name, self.stand_in_for_bid(app, key, name)?))) {
                _ if is_spare => Cow::Owned(Resources::default()),
                Some((name, good)) => Cow::Owned(good.workload_in(name, service).resources),
                None => Cow::Borrowed(app.requests_in(service, &site.name)),
            }
        };
        let wanted: Vec<_> = sites.iter().map(wanted_in).collect();
        let wanted: Vec<_> = wanted.iter().map(Cow::as_ref).collect();
        let mut ranking = score::rank_clusters(&sites, &wanted, score_weights(app));
        if let Some(entry) = app.replicas.get(key) {
            entry.prefer_untried_clusters(&mut ranking);
        }
        app.prefer_data_cluster(key, &mut ranking);
        app.prefer_host_short_of_spares(key, &mut ranking);
        if let Some(colocation) = Colocation::of(app) {
            colocation.narrow(&mut ranking, service, bidding, |name| self.clusters.get(name));
        }
        ranking
    }

    /// Describes each candidate cluster for the ranking of a replica, with the reason that rules it out, if
    /// any.
    fn sites(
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
        let pinned = app.pin(key).map(|pin| &pin.cluster);
        let copies = bidding
            .copies
            .get(&key.0)
            .map_or_else(|| Cow::Owned(app.copies_by_cluster(&key.0)), Cow::Borrowed);
        let tied_to = self.tied_cluster(app, key);
        let is_admitted_by_use =
            service.spec.admission().allows_trimming() && !app.is_idle_spare(&key.0, key.1);
        let preferred_sources = self.preferred_sources(app, key);
        let (candidates, unasked) = self.candidates(pinned, service, bidding);
        candidates
            .into_iter()
            .map(|facts| {
                let bid_line = bidding
                    .answers
                    .get(&facts.name)
                    .and_then(|lines| lines.iter().find(|line| line.replica == *replica));
                let recent_decline =
                    declined.and_then(|d| d.get(&facts.name)).filter(|it| it.paused_until > now);
                let missing_label = facts.missing_label(service);
                let current_mandate = app.replicas.get(key).and_then(|r| r.mandate.as_ref());
                let because = |text: &str| Some(FilterReason::Other(text.to_owned()));
                let lack =
                    bid_line.is_none().then(|| self.lack_of_own_source(app, key, &facts.name)).flatten();
                let cluster_limit = app.cluster_limit_filter(key, service, &facts.name);
                let exclusion = match (facts.reachable, missing_label, recent_decline, bid_line) {
                    _ if self.drained.contains(&facts.name) => because(DRAINED),
                    _ if app
                        .replicas
                        .get(key)
                        .is_some_and(|r| r.lost.iter().any(|l| l.cluster == facts.name)) =>
                    {
                        because("it has an older assignment, which must be returned first")
                    }
                    _ if current_mandate
                        .is_some_and(|held| held.cluster == facts.name && held.follows_source()) =>
                    {
                        because("its source here is lost, and no other would do")
                    }
                    _ if current_mandate.is_some_and(|held| held.cluster == facts.name) => {
                        because("it must leave its present node, and no other node of this cluster fits")
                    }
                    _ if current_mandate.is_some_and(|held| self.is_not_clean_enough(now, held, facts)) => {
                        because("its electricity is not clean enough to be worth a move")
                    }
                    (false, ..) => because(Absence::Unreachable.text()),
                    (_, Some(label), ..) => because(&label_missing(label)),
                    (_, _, Some(decline), _) => because(&declined_lately(&decline.reason)),
                    _ if cluster_limit.is_some() => cluster_limit,
                    (.., None) if lack.is_some() => lack.map(FilterReason::Other),
                    (.., None) if !bidding.asked.contains(&facts.name) => because(Absence::NotAsked.text()),
                    (.., None) => because(Absence::Late.text()),
                    (.., Some(BidLine { answer: Err(reason), .. })) => because(&reason.to_string()),
                    _ if self.is_unsettled_in(now, app, key, &facts.name) => {
                        because("its source has not been fresh for the settling time")
                    }
                    (.., Some(BidLine { answer: Ok(_), .. })) => None,
                };
                let without_data = tied_to.filter(|cluster| **cluster != facts.name).map(data_elsewhere);
                // A veto, the fleet's rules and the data take precedence; the constraints on spares and uplinks
                // count only if nothing else applies.
                let barred = veto.clone().or_else(|| self.rule_against(app, service, facts)).or(without_data);
                let exclusion = barred.map(FilterReason::Other).or(exclusion);
                let exclusion =
                    exclusion.or_else(|| self.cluster_filter_reason(app, key, facts, bidding.is_plan()));
                // Only the lead knows what it would promise a replica that is admitted by use, and its bid says that this fits.
                let promise = is_admitted_by_use.then(|| {
                    Use::of(app.requests_in(service, facts.name.as_str())).min_each(Use::of(&facts.free))
                });
                Site {
                    name: facts.name.to_string(),
                    id: facts.lead,
                    capacity: facts.capacity.clone(),
                    free: facts.free.clone(),
                    labels: facts.labels.clone(),
                    power: None,
                    copies: copies.get(&facts.name).copied().unwrap_or(0),
                    partners: self
                        .partners(app, &key.0, facts)
                        .into_iter()
                        .chain(self.expected_partners(app, &key.0, facts, colocation.as_ref()))
                        .chain(
                            preferred_sources
                                .iter()
                                .map(|(need, having)| self.source_partner(facts, need, having)),
                        )
                        .collect(),
                    bid: bid_line.and_then(|line| line.answer.as_ref().ok()).map(|(total, _)| *total),
                    age: facts.age,
                    ruled_out: exclusion,
                    expected_power: bid_line.and_then(|line| line.power),
                    cost: bid_line.and_then(|line| line.cost),
                    carbon: self.intensity_of(now, facts),
                    // Bids are made without forecasts.
                    outlook: Default::default(),
                    usage: SiteUsage { promise, ..SiteUsage::default() },
                }
            })
            .chain(unasked)
            .collect()
    }

    /// Returns the placed copies at the other ends of the service's channels, each with its delay from the
    /// cluster `facts`. The delay is estimated from the leads' network coordinates, or else as half the sum
    /// of both leads' round trips to this home.
    pub(super) fn partners(&self, app: &App, service: &ServiceName, facts: &ClusterFacts) -> Vec<Partner> {
        let mut partners = Vec::new();
        for channel in &app.spec.context.channels {
            let Some(other) = channel.other_end(service) else { continue };
            for (key, held) in app.mandates_of(other) {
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

    pub(super) fn delay_between(&self, facts: &ClusterFacts, other: &ClusterName) -> Option<Delay> {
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

    /// Returns the clusters to rank. In a large fleet these are the ones that were asked, and the others are
    /// summed up as one ruled-out candidate for each reason.
    fn candidates(
        &self,
        pinned: Option<&ClusterName>,
        service: &ServiceSpec,
        bidding: &Bidding,
    ) -> (Vec<&ClusterFacts>, Vec<Site>) {
        if let Some(cluster) = pinned {
            return (self.clusters.get(cluster).into_iter().collect(), Vec::new());
        }
        if !self.is_fleet_large() {
            return (self.clusters.values().collect(), Vec::new());
        }
        let (mut asked, mut unasked) = (Vec::new(), BTreeMap::<_, (usize, &ClusterFacts)>::new());
        // Both are in the order of names, which saves a search for each of a thousand clusters.
        let mut bidders = bidding.asked.iter().filter_map(|name| self.clusters.get(name)).peekable();
        for facts in self.clusters.values() {
            let is_asked =
                bidders.next_if(|bidder| bidder.lead == facts.lead && bidder.name == facts.name).is_some();
            let reason = match facts.missing_label(service) {
                _ if is_asked => {
                    asked.push(facts);
                    continue;
                }
                _ if self.drained.contains(&facts.name) => Ok(DRAINED),
                _ if !facts.reachable => Ok(Absence::Unreachable.text()),
                Some(label) => Err(label),
                None => Ok(Absence::NotAsked.text()),
            };
            unasked.entry(reason).or_insert((0, facts)).0 += 1;
        }
        let summary = |(reason, (count, first)): (Unasked<'_>, (usize, &ClusterFacts))| Site {
            name: if count == 1 { first.name.to_string() } else { format!("{count} other clusters") },
            id: first.lead,
            capacity: first.capacity.clone(),
            free: first.free.clone(),
            labels: BTreeMap::new(),
            power: None,
            copies: 0,
            partners: Vec::new(),
            bid: None,
            age: first.age,
            ruled_out: Some(FilterReason::Other(reason.map_or_else(label_missing, str::to_owned))),
            expected_power: None,
            cost: None,
            carbon: None,
            outlook: Default::default(),
            usage: Default::default(),
        };
        (asked, unasked.into_iter().map(summary).collect())
    }
}
