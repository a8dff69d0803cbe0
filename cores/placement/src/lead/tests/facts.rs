//! Tests of the summary that a leader publishes about its cluster.

use super::*;
use crate::facts::cluster_fact;

#[test]
fn summary_counts_the_capacity_of_nodes_with_a_lease_and_names_lost_ones() {
    let summary = |harness: &Harness| {
        let fact = cluster_fact(&config().cluster, &NodeName::new("n1").unwrap(), &[], &harness.lead);
        let lost: Vec<String> = fact.nodes_lost.iter().map(ToString::to_string).collect();
        (fact.nodes, fact.nodes_ready, lost, fact.capacity, fact.free, fact.mandates)
    };
    let mut harness = Harness::with_nodes();
    assert_eq!(summary(&harness), (2, 2, vec![], size(2_000), size(1_800), 0));
    harness.advance(Micros::from_secs(60), N2, &[]);
    harness.send_offer(1, 1, PartitionPolicy::Fence);
    assert_eq!(summary(&harness), (2, 1, vec!["n1".into()], size(1_000), size(800), 1));
}
