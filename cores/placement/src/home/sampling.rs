//! Selects the clusters to ask for bids.
//!
//! Cluster summaries are stale, so they only select the clusters to ask, and live bids decide. The selection
//! is a random sample weighted by each cluster's share of free CPU: if every home asked the cluster that
//! looks best, most would be refused (Mitzenmacher, «How useful is old information?», 2000).

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::api::REPLICAS_PER_APP_MAX;
use codeco_protocol::ids::{ClusterName, ServiceName};
use codeco_protocol::units::Micros;

use super::bidding::Bidding;
use super::colocation::Colocation;
use super::pacing::SMALL_FLEET_MAX;
use super::{App, ClusterFacts, Home, ServiceSpec};

/// Factor by which a round waits longer if it asks more clusters than a small fleet has.
const WIDE_ROUND_STRETCH: u64 = 4;
/// Number of replicas for whose bid the configured wait is meant.
const REPLICAS_PER_BID_WAIT: usize = 200;

type Key = (ServiceName, u32);

/// The replicas of a round, by the cluster that they are pinned to, each with its position in the round.
pub(super) struct KeysByPin(BTreeMap<Option<ClusterName>, Vec<(usize, Key)>>);

impl KeysByPin {
    pub(super) fn new(app: &App, keys: &[Key]) -> Self {
        let mut by_pin = BTreeMap::<_, Vec<_>>::new();
        for (position, key) in keys.iter().enumerate() {
            by_pin
                .entry(app.pin(key).map(|pin| pin.cluster.clone()))
                .or_default()
                .push((position, key.clone()));
        }
        Self(by_pin)
    }

    /// Returns the replicas that are not pinned to another cluster, in their order.
    pub(super) fn for_cluster(&self, cluster: &ClusterName) -> Vec<Key> {
        let lists = [self.0.get(&None), self.0.get(&Some(cluster.clone()))];
        let mut keys: Vec<_> = lists.into_iter().flatten().flatten().collect();
        keys.sort_unstable_by_key(|(position, _)| *position);
        keys.into_iter().map(|(_, key)| key.clone()).collect()
    }
}

impl Home {
    /// Returns the clusters to ask: those that replicas are pinned to or have data or sources in, and the hosts of spares, plus a sample for each kind of
    /// selector among the unpinned replicas.
    pub(super) fn bidders(&self, app: &App, keys: &[Key], request: u64) -> Vec<ClusterFacts> {
        let mut rng =
            fastrand::Rng::with_seed(self.config.seed ^ request.wrapping_mul(0x9E37_79B9_7F4A_7C15));
        // For each kind of selector, a service that has it and the number of clusters that it needs.
        let mut kinds = BTreeMap::<_, (&ServiceSpec, usize)>::new();
        for service in &app.spec.services {
            let count = keys.iter().filter(|key| key.0 == service.name && app.pin(key).is_none()).count();
            if count > 0 {
                let spread = service.spread.per_cluster.map_or(1, |max| count.div_ceil(max.max(1) as usize));
                let kind = kinds.entry((&service.cluster_selector, &service.regions)).or_insert((service, 1));
                kind.1 = kind.1.max(spread.min(SMALL_FLEET_MAX));
            }
        }
        let mut bidders = Vec::new();
        for (service, needed) in kinds.into_values() {
            bidders.extend(self.sample_for(app, service, needed.max(self.config.bidders_max), &mut rng));
            bidders.extend(self.cleanest(app, service));
        }
        bidders.extend(self.clusters_with_sources(app, keys, request));
        let pinned: BTreeSet<_> = keys.iter().filter_map(|key| Some(&app.pin(key)?.cluster)).collect();
        let with_data: BTreeSet<_> = keys.iter().filter_map(|key| Some(app.data_of(key)?.0)).collect();
        let growing: BTreeSet<_> =
            keys.iter().filter_map(|key| app.replicas.get(key)?.chosen_to_grow()).collect();
        let pinned = pinned
            .into_iter()
            .chain(with_data)
            .chain(growing)
            .chain(Colocation::of(app).into_iter().flat_map(Colocation::clusters))
            .chain(app.hosts_for(keys))
            .filter_map(|name| self.clusters.get(name));
        bidders.extend(pinned.filter(|facts| facts.reachable));
        let mut seen = BTreeSet::new();
        bidders.into_iter().filter(|facts| seen.insert(&facts.name)).cloned().collect()
    }

    /// Draws about `count` clusters among those that may run a service.
    fn sample_for(
        &self,
        app: &App,
        service: &ServiceSpec,
        count: usize,
        rng: &mut fastrand::Rng,
    ) -> Vec<&ClusterFacts> {
        let open: Vec<_> = self.open_clusters().collect();
        let selected: Vec<_> =
            open.iter().copied().filter(|facts| self.is_selected(app, service, facts)).collect();
        // If no cluster matches, a round still runs, so that its decision explains the mismatch.
        if open.len() <= count || selected.is_empty() {
            return draw(open, count, rng);
        }
        let (in_region, elsewhere): (Vec<_>, Vec<_>) =
            selected.into_iter().partition(|facts| facts.suits(service));
        let mut drawn = draw(in_region, count, rng);
        // A node may be in another region than its cluster, so such clusters keep a chance.
        drawn.extend(draw(elsewhere, (count - drawn.len()).max(1), rng));
        drawn
    }

    /// Returns the clusters that a plan asks if its sample had no room for a replica of `service`: all
    /// others, or in a large fleet a larger sample.
    pub(super) fn further_bidders(
        &self,
        app: &App,
        service: &ServiceName,
        bidding: &Bidding,
    ) -> Vec<ClusterFacts> {
        let unasked = self.open_clusters().filter(|facts| !bidding.asked.contains(&facts.name));
        let Some(service) = app.service(service).filter(|_| self.is_fleet_large()) else {
            return unasked.cloned().collect();
        };
        let selected = unasked.filter(|facts| self.is_selected(app, service, facts)).collect();
        let mut rng = fastrand::Rng::with_seed(self.config.seed ^ bidding.request);
        draw(selected, SMALL_FLEET_MAX, &mut rng).into_iter().cloned().collect()
    }

    pub(super) fn open_clusters(&self) -> impl Iterator<Item = &ClusterFacts> {
        self.clusters.values().filter(|facts| facts.reachable && !self.drained.contains(&facts.name))
    }

    /// Returns the time to wait for the bids of this many clusters. A lead needs longer for many replicas, and with
    /// a fixed time a slow one would never get them.
    pub(super) fn bid_wait(&self, asked: usize, replicas: usize) -> Micros {
        let for_clusters = if asked > SMALL_FLEET_MAX { WIDE_ROUND_STRETCH } else { 1 };
        let for_replicas = replicas.min(REPLICAS_PER_APP_MAX as usize).div_ceil(REPLICAS_PER_BID_WAIT);
        Micros(self.config.bid_wait.0 * for_clusters.max(for_replicas as u64))
    }
}

/// Draws up to `count` clusters without replacement, weighted by their share of free CPU.
fn draw<'a>(mut pool: Vec<&'a ClusterFacts>, count: usize, rng: &mut fastrand::Rng) -> Vec<&'a ClusterFacts> {
    // The constant gives a full cluster a small chance too.
    let mut weights: Vec<f64> = pool.iter().map(|facts| 0.05 + facts.free_share()).collect();
    let mut drawn = Vec::new();
    while drawn.len() < count && !pool.is_empty() {
        let mut remaining = rng.f64() * weights.iter().sum::<f64>();
        let chosen = weights.iter().position(|weight| {
            remaining -= weight;
            remaining <= 0.0
        });
        weights.swap_remove(chosen.unwrap_or(0));
        drawn.push(pool.swap_remove(chosen.unwrap_or(0)));
    }
    drawn
}
