//! Tests of placement constraints: node properties, spread limits and the traits that a cluster publishes.

use codeco_protocol::api::NODE_AFFINITY;
use codeco_protocol::demands::{ARCH_LABEL, Level, REGION_LABEL, SpreadLimits, ZONE_LABEL};
use codeco_protocol::extension::Extensions;
use codeco_protocol::messages::FilterReason;
use codeco_protocol::taints::{Taint, TaintEffect, UNSCHEDULABLE};
use codeco_protocol::units::MilliWatts;

use super::workloads::*;
use super::*;

/// Returns the reason that rules out a node. A bid, an operator's question and an offer must agree on it.
fn filter_reason(workload: &Workload, adjust: impl FnOnce(&mut NodeFacts)) -> Option<FilterReason> {
    let mut harness = cluster_of(&[1_000]);
    adjust(facts_of(&mut harness, N1));
    let line = bid_for(&mut harness, std::slice::from_ref(workload), Extensions::NONE).remove(0);
    let mut reasons: Vec<_> = line.filter_reasons.into_iter().map(|(_, reason)| reason).collect();
    let question =
        NodeQuestion::new(workload.context.clone(), workload.demand(), Extensions::NONE, &workload.spec);
    assert_eq!(harness.lead.judge_nodes(harness.now, &question).unwrap()[0].1, reasons);
    assert_eq!(workload.run(&mut harness).is_some(), reasons.is_empty(), "{reasons:?}");
    reasons.pop()
}

#[test]
fn node_that_cannot_fence_takes_only_autonomous_replicas() {
    let autonomous = Workload::of_app(1);
    let fenced = autonomous.with(|it| it.spec.partition = PartitionPolicy::Fence);
    assert_eq!(filter_reason(&fenced, |node| node.traits.unfenced = true), Some(FilterReason::Unfenced));
    assert_eq!(filter_reason(&autonomous, |node| node.traits.unfenced = true), None);
    assert_eq!(filter_reason(&fenced, |_| {}), None);
}

#[test]
fn node_must_declare_at_least_the_demanded_security_class() {
    let workload = Workload::of_app(1).with(|it| it.context.demands.security = Level::Good);
    for (declared, fits) in [(None, false), (Some(Level::Medium), false), (Some(Level::Good), true)] {
        assert_eq!(filter_reason(&workload, |node| node.traits.security = declared).is_none(), fits);
    }
}

#[test]
fn node_must_be_in_an_allowed_region() {
    let workload = Workload::of_app(1).with(|it| it.rules.regions = vec!["eu".into()]);
    for (labels, fits) in
        [(label(REGION_LABEL, "eu"), true), (label(REGION_LABEL, "us"), false), (vec![], false)]
    {
        assert_eq!(filter_reason(&workload, |node| node.labels = labels).is_none(), fits);
    }
}

#[test]
fn power_limit_applies_to_the_replicas_share_of_the_nodes_full_load() {
    // The replica requests a tenth of the node's CPU.
    let workload = Workload::of_app(1).with(|it| it.rules.power_max = Some(MilliWatts(1_000)));
    for (full_load, fits) in [(Some(9_000), true), (Some(10_000), true), (Some(11_000), false), (None, false)]
    {
        let power = full_load.map(|full_load| (MilliWatts(2_000), MilliWatts(full_load)));
        assert_eq!(filter_reason(&workload, |node| node.power = power).is_none(), fits, "{full_load:?}");
    }
}

#[test]
fn node_affinity_matches_either_name_of_an_architecture() {
    let affinity = label(NODE_AFFINITY, &format!("{ARCH_LABEL} in (amd64)"));
    let workload = Workload::of_app(1).with(|it| it.node_selector = affinity);
    for (arch, fits) in [("amd64", true), ("x86_64", true), ("arm64", false)] {
        assert_eq!(
            filter_reason(&workload, |node| node.labels = label(ARCH_LABEL, arch)).is_none(),
            fits,
            "{arch}"
        );
    }
}

#[test]
fn reason_for_a_taint_names_it_unless_it_is_a_kubernetes_cordon() {
    for (key, words) in [("gpu", "the taint gpu:NoSchedule"), (UNSCHEDULABLE, "kubectl uncordon")] {
        let taint = Taint { key: key.into(), value: String::new(), effect: TaintEffect::NoSchedule };
        let reason = filter_reason(&Workload::of_app(1), |node| node.taints = vec![taint]).unwrap();
        assert!(reason.to_string().contains(words), "{reason}");
    }
}

/// Starts five nodes: two in zone `a`, one each in `b` and `c`, and one without a zone.
fn cluster_with_zones() -> Harness {
    let mut harness = cluster_of(&[1_000; 5]);
    for (node, zone) in (1..).zip(["a", "a", "b", "c"]) {
        facts_of(&mut harness, MemberId(node)).labels = label(ZONE_LABEL, zone);
    }
    harness
}

#[test]
fn spread_limits_cap_the_replicas_of_a_service() {
    let unlimited = SpreadLimits::default();
    for (spread, zones_elsewhere, placed) in [
        (SpreadLimits { per_node: Some(1), ..unlimited }, vec![], 5),
        (SpreadLimits { per_cluster: Some(2), ..unlimited }, vec![], 2),
        (SpreadLimits { per_zone: Some(1), ..unlimited }, vec![], 3),
        (SpreadLimits { per_zone: Some(1), ..unlimited }, vec![("b".to_owned(), 1)], 2),
    ] {
        let mut harness = cluster_with_zones();
        let rules = PlaceRules { spread, zones_elsewhere, ..PlaceRules::default() };
        let service = Workload::of_app(1).with(|it| it.rules = rules);
        let running = (0..6).filter_map(|index| service.sibling("s", index).run(&mut harness));
        assert_eq!(running.count(), placed, "{:?}", service.rules);
    }
}

#[test]
fn copy_that_is_being_replaced_does_not_count_against_a_spread_limit() {
    let mut harness = Harness::with_nodes();
    let workload = Workload::of_app(1).with(|it| it.rules.spread.per_cluster = Some(1));
    workload.run(&mut harness).unwrap();
    assert_eq!(workload.next_version(ReplacePolicy::Overlap).run(&mut harness).unwrap().0, N2);
}

#[test]
fn cluster_traits_have_the_power_and_zones_of_reachable_nodes() {
    let mut harness = cluster_with_zones();
    for (node, full_load) in [(1, 7_000), (2, 9_000), (3, 5_000)] {
        facts_of(&mut harness, MemberId(node)).power = Some((MilliWatts(1_000), MilliWatts(full_load)));
    }
    pass_time(&mut harness, 4_000, &[N2]);
    let traits = harness.lead.traits();
    assert_eq!(traits.power, Some(MilliWatts(12_000)));
    let zones: Vec<_> = traits.zones.iter().map(|(node, zone)| format!("{node} in {zone}")).collect();
    assert_eq!(zones, ["n1 in a", "n3 in b", "n4 in c"]);
}
