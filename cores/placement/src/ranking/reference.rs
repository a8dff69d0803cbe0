//! Ranks all clusters for a reference replica, from gossip alone: each cluster's bid is computed here as its lead
//! would. Open Cluster Management gets these rankings as scores.

use codeco_protocol::messages::{FilterReason, NodeFacts, Profile};
use codeco_protocol::resources::Resources;
use codeco_protocol::units::{Bytes, Micros, MilliCpu, WallTime};

use super::delay::Delay;
use super::score::{Partner, Ranking, Site, bid_of, rank, rank_nodes};
use super::score_scale::ClusterTotals;
use crate::home::ClusterFacts;
use crate::lead::{cost_of, power_of};

/// A cluster with its living nodes.
#[derive(Debug, Clone)]
pub struct ClusterState {
    /// The summary of its lead.
    pub facts: ClusterFacts,
    /// Number of replicas that it runs.
    pub replicas: u32,
    /// Its nodes.
    pub nodes: Vec<NodeFacts>,
}

fn wanted() -> Resources {
    Resources::new(MilliCpu(250), Bytes(256 << 20))
}

fn site(name: String, cluster: &ClusterFacts, capacity: &Resources, free: &Resources) -> Site {
    Site {
        name,
        id: cluster.lead,
        capacity: capacity.clone(),
        free: free.clone(),
        labels: Default::default(),
        power: None,
        copies: 0,
        partners: Vec::new(),
        bid: None,
        age: cluster.age,
        ruled_out: None,
        outlook: Default::default(),
        usage: Default::default(),
        expected_power: None,
        cost: None,
        carbon: None,
    }
}

impl ClusterState {
    /// Returns the best node's score and description.
    fn bid(&self, profile: Profile) -> Option<(f64, Site)> {
        let (wanted, mut totals) = (wanted(), ClusterTotals::default());
        self.nodes.iter().for_each(|node| totals.add_node(&node.capacity, node.power, node.traits.cost));
        let used = self.facts.capacity.cpu.saturating_sub(self.facts.free.cpu);
        totals.add_service(f64::from(self.replicas) + 1.0, (used + wanted.cpu).as_f64());
        let open = self.nodes.iter().filter(|node| !node.cordoned).map(|node| Site {
            power: node.power,
            expected_power: power_of(node, wanted.cpu),
            cost: cost_of(node, wanted.cpu),
            ..site(node.name.to_string(), &self.facts, &node.capacity, &node.free)
        });
        let sites: Vec<Site> = open.collect();
        let ranking = rank_nodes(&sites, &wanted, &[], profile, &totals.score_scale());
        let best = ranking.best()?;
        Some((bid_of(best), sites.into_iter().find(|site| site.name == best.name)?))
    }

    fn as_candidate(&self, profile: Profile, now: WallTime) -> Site {
        let facts = &self.facts;
        let mut candidate = site(facts.name.to_string(), facts, &facts.capacity, &facts.free);
        match self.bid(profile).filter(|_| facts.reachable) {
            Some((total, node)) => {
                (candidate.bid, candidate.expected_power, candidate.cost) =
                    (Some(total), node.expected_power, node.cost);
            }
            None => {
                candidate.ruled_out = Some(FilterReason::Other("it is full or cannot be reached".to_owned()));
            }
        }
        candidate.carbon = facts.carbon.as_ref().and_then(|forecast| forecast.at(now));
        // Without a channel, `Latency` would have no delay to judge.
        candidate.partners.extend((profile == Profile::Latency).then(|| Partner {
            delay: facts.round_trip.map(|trip| Delay { one_way: Micros(trip.0 / 2), estimated: false }),
            limit: None,
            assured: false,
            channel: "reference".into(),
            other: "the hub".into(),
        }));
        candidate
    }
}

/// Ranks the clusters under a profile.
#[must_use]
pub fn rank_clusters(clusters: &[ClusterState], profile: Profile, now: WallTime) -> Ranking {
    let sites: Vec<Site> = clusters.iter().map(|cluster| cluster.as_candidate(profile, now)).collect();
    rank(&sites, &wanted(), &[], profile)
}
