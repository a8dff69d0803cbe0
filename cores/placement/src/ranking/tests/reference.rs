//! The ranking of clusters for a reference replica, which needs 250 millicores and 256 MiB.

use codeco_protocol::ids::{ClusterName, Incarnation, MemberId, NodeName};
use codeco_protocol::messages::NodeFacts;
use codeco_protocol::token::Term;
use codeco_protocol::units::WallTime;

use super::*;
use crate::home::ClusterFacts;
use crate::ranking::reference::{ClusterState, rank_clusters};

/// Returns a cluster of one node with 1,000 millicores, 1 GiB and a round trip of 20 ms.
fn cluster(name: &str, free_millicores: u64) -> ClusterState {
    let (capacity, free) = (size(1_000, 1 << 30), size(free_millicores, 1 << 30));
    let node = NodeFacts {
        name: NodeName::new("n").unwrap(),
        incarnation: Incarnation(1),
        capacity: capacity.clone(),
        free: free.clone(),
        labels: vec![],
        power: power(2, 10),
        cordoned: false,
        round_trips: vec![],
        draining: false,
        coordinate: None,
        traits: Default::default(),
        taints: vec![],
    };
    let facts = ClusterFacts {
        carbon: None,
        taint: None,
        name: ClusterName::new(name).unwrap(),
        lead: MemberId(1),
        term: Term::default(),
        capacity,
        free,
        labels: Default::default(),
        round_trip: Some(Micros::from_millis(20)),
        coordinate: None,
        age: Micros(0),
        reachable: true,
        traits: Default::default(),
    };
    ClusterState { facts, replicas: 3, nodes: vec![node] }
}

#[test]
fn cluster_is_rejected_if_it_is_full_cordoned_or_unreachable() {
    let mut clusters =
        [cluster("open", 250), cluster("full", 249), cluster("cordoned", 900), cluster("off", 900)];
    clusters[2].nodes[0].cordoned = true;
    clusters[3].facts.reachable = false;
    let ranking = rank_clusters(&clusters, Profile::Balanced, WallTime(0));
    let accepted = ranking.candidates.iter().filter(|it| it.filter_reason.is_none());
    assert_eq!(accepted.map(|it| it.name.as_str()).collect::<Vec<_>>(), ["open"]);
}

#[test]
fn cluster_is_scored_with_the_power_and_price_of_its_best_node() {
    let mut east = cluster("east", 900);
    let mut cheap =
        NodeFacts { name: NodeName::new("cheap").unwrap(), power: power(1, 4), ..east.nodes[0].clone() };
    cheap.traits.cost = Some(40);
    east.nodes[0].traits.cost = Some(400);
    east.nodes.push(cheap);
    let ranking = rank_clusters(&[east], Profile::Cost, WallTime(0));
    assert_close(&["energy", "cost"].map(|name| part(&ranking, "east", name).unwrap().raw), &[1.0, 10.0]);
}

#[test]
fn delay_to_the_hub_counts_only_under_latency() {
    let delay_under = |profile| {
        let ranking = rank_clusters(&[cluster("east", 900)], profile, WallTime(0));
        part(&ranking, "east", "channel delay").unwrap().raw
    };
    assert_close(&[delay_under(Profile::Latency), delay_under(Profile::Balanced)], &[0.1, 0.0]);
}

#[test]
fn cluster_is_rejected_if_no_node_has_the_memory() {
    let mut east = cluster("east", 900);
    east.nodes[0].free = size(900, 255 << 20);
    assert_eq!(rank_clusters(&[east], Profile::Balanced, WallTime(0)).best(), None);
}
