//! Tests that every intent of a manifest (a field that steers placement) has its effect, visibly in
//! `codeco explain` and `codeco plan`. They run the real cores, from manifest to node.
//!
//! `Harness::of(2, 3)` is a fleet of two clusters, `c1` and `c2`, each with three nodes of four cores.
//! `manifest` takes a name, lines of `spec`, and services as (name, CPU request, channels). `channel` takes
//! the target service, the class, the bandwidth and the delay limit. `DecidedBy` selects the choice of a
//! cluster or of a node.
#![allow(clippy::unwrap_used)]

mod harness;
mod published;
#[path = "../../../protocol/tests/samples/mod.rs"]
mod samples;

use codeco_placement::home::PlanAction;
use codeco_placement::ranking::decision::Level as DecidedBy;
use codeco_protocol::demands::Level;
use codeco_protocol::units::Micros;
use harness::{Harness, Node, channel, clusters, distinct, id, manifest};

/// The reasons of all filters of a decision.
fn filters(fleet: &Harness, service: &str, by: DecidedBy) -> String {
    let view = fleet.explained(service, by);
    view.filters.iter().map(|f| format!("{}× {}", f.count, f.reason)).collect::<Vec<_>>().join("; ")
}

fn intents_text(fleet: &Harness, service: &str, by: DecidedBy) -> String {
    fleet.explained(service, by).intents.join("; ")
}

/// Returns the raw value and the weight of the score part `name` for the chosen candidate.
fn score_part(fleet: &Harness, service: &str, by: DecidedBy, name: &str) -> (f64, f64) {
    let view = fleet.explained(service, by);
    let winner = view.candidates.iter().find(|c| Some(&c.name) == view.chosen.as_ref()).unwrap();
    let part = winner.parts.iter().find(|p| p.name == name).unwrap();
    (part.raw, part.weight)
}

#[test]
fn qos_gold_gets_freed_room_before_best_effort() {
    for gold_first in [true, false] {
        let mut fleet = Harness::of(1, 1);
        fleet.apply(&manifest("first", "", &[("s", "3500m", "")]));
        let gold = manifest("gold", "qosClass: Gold", &[("g", "3", "")]);
        let plain = manifest("plain", "", &[("p", "3", "")]);
        let order = if gold_first { [&gold, &plain] } else { [&plain, &gold] };
        for text in order {
            fleet.apply(text);
        }
        assert!(fleet.places("gold", "g").is_empty() && fleet.places("plain", "p").is_empty());
        fleet.delete("first");
        fleet.run(8_000);
        assert_eq!(fleet.places("gold", "g"), ["c1/n1"]);
        assert!(fleet.places("plain", "p").is_empty());
        assert!(
            intents_text(&fleet, "g", DecidedBy::Cluster).contains("qosClass Gold: placed before Silver")
        );
    }
}

#[test]
fn qos_gold_preempts_nothing_by_default() {
    let mut fleet = Harness::of(1, 1);
    fleet.apply(&manifest("plain", "", &[("p", "3", "")]));
    fleet.apply(&manifest("gold", "qosClass: Gold", &[("g", "3", "")]));
    assert_eq!(fleet.places("plain", "p"), ["c1/n1"]);
    assert!(fleet.waiting("gold", "g").unwrap().contains("less than 3 cpu free"));
}

fn node_declaring(level: Option<Level>) -> Node {
    Node::default().with(|node| (node.traits.security, node.traits.compliance) = (level, level))
}

#[test]
fn security_and_compliance_classes_exclude_nodes_below_them() {
    for (field, class, eligible_count) in [("securityClass", "Good", 1), ("complianceClass", "Medium", 2)] {
        let mut fleet = Harness::new();
        let cluster_nodes =
            [node_declaring(None), node_declaring(Some(Level::Medium)), node_declaring(Some(Level::High))];
        fleet.add(&cluster_nodes, |_| {});
        fleet.apply(&manifest("a", &format!("{field}: {class}"), &[("s", "100m", "")]));
        let placed = fleet.places("a", "s");
        let allowed: &[&str] = if eligible_count == 1 { &["c1/n3"] } else { &["c1/n2", "c1/n3"] };
        assert!(allowed.contains(&placed[0].as_str()), "{field}: {placed:?}");
        let reasons = filters(&fleet, "s", DecidedBy::Node);
        assert!(
            reasons.contains(&format!("{field} {class} is demanded, the node declares no level")),
            "{reasons}"
        );
        assert!(
            intents_text(&fleet, "s", DecidedBy::Node)
                .contains(&format!("{field} {class}: only nodes that declare"))
        );
    }
}

#[test]
fn security_class_that_no_node_meets_makes_the_plan_wait_with_a_hint() {
    let mut fleet = Harness::of(2, 2);
    let plan = fleet.plan(&manifest("a", "securityClass: High", &[("s", "100m", "")]));
    assert_eq!(plan.replicas[0].action, PlanAction::Wait);
    let why = &plan.replicas[0].why;
    assert!(why.starts_with("4 candidates: 4 ("), "{why}");
    assert!(why.contains("it would fit on a node that declares High (agent option --security)"), "{why}");
    let plan = fleet.plan(&manifest("a", "securityClass: Low", &[("s", "100m", "")]));
    assert_eq!(plan.replicas[0].action, PlanAction::Create, "Low demands nothing");
}

#[test]
fn failure_tolerance_spreads_copies_despite_greenness() {
    let spec = |class: &str| format!("performanceProfile: Greenness\n{class}\nplacement: {{replicas: 3}}");
    let placed = |class: &str| {
        let mut fleet = Harness::of(3, 3);
        fleet.apply(&manifest("a", &spec(class), &[("s", "100m", "")]));
        (
            fleet.places("a", "s"),
            intents_text(&fleet, "s", DecidedBy::Cluster),
            score_part(&fleet, "s", DecidedBy::Node, "spread"),
        )
    };
    // `placed` yields the places, the intents' text, and the raw value and weight of the score part `spread`.
    let (low, _, (_, weight)) = placed("appFailureTolerance: Low");
    assert_eq!((low.len(), weight), (3, 0.5), "{low:?}");
    let (medium, intents, (copies, weight)) = placed("appFailureTolerance: Medium");
    assert_eq!(distinct(&medium), 3, "{medium:?}");
    assert_eq!((copies, weight), (0.0, 10.0));
    assert!(intents.contains("appFailureTolerance Medium: the part spread weighs 10"), "{intents}");
    let (high, ..) = placed("appFailureTolerance: High");
    assert_eq!(clusters(&high).len(), 3, "{high:?}");
}

#[test]
fn failure_tolerance_is_a_preference_but_spread_is_a_limit() {
    let mut fleet = Harness::of(1, 2);
    fleet.apply(&manifest("a", "appFailureTolerance: High\nplacement: {replicas: 4}", &[("s", "100m", "")]));
    assert_eq!(fleet.places("a", "s").len(), 4);
    fleet.apply(&manifest("b", "placement: {replicas: 4, spread: {maxPerNode: 1}}", &[("t", "100m", "")]));
    assert_eq!(fleet.places("b", "t").len(), 2);
    let why = fleet.waiting("b", "t").unwrap();
    assert!(why.contains("spread: node has 1 of at most 1 copies"), "{why}");
    assert!(why.contains("it would fit if `placement.spread` allowed more than 1 replica"), "{why}");
}

#[test]
fn spread_per_cluster_and_per_zone_limits_copies_there() {
    let mut fleet = Harness::of(2, 3);
    fleet.apply(&manifest("a", "placement: {replicas: 4, spread: {maxPerCluster: 1}}", &[("s", "100m", "")]));
    let placed = fleet.places("a", "s");
    assert_eq!((placed.len(), clusters(&placed).len()), (2, 2), "{placed:?}");
    let why = fleet.waiting("a", "s").unwrap();
    assert!(why.contains("cluster has 1 of at most 1 copies"), "{why}");

    let plan = fleet.plan(&manifest(
        "b",
        "placement: {replicas: 2, spread: {maxPerCluster: 1}}",
        &[("s", "1m", "")],
    ));
    assert!(plan.replicas.iter().all(|r| r.action == PlanAction::Create), "{plan:#?}");

    let zone = |name: &str| Node::default().label("topology.kubernetes.io/zone", name);
    let mut fleet = Harness::new();
    fleet.add(&[zone("z1"), zone("z1"), zone("z2"), Node::default()], |_| {});
    fleet.add(&[zone("z2"), zone("z3")], |_| {});
    fleet.apply(&manifest("a", "placement: {replicas: 6, spread: {maxPerZone: 1}}", &[("s", "100m", "")]));
    let placed = fleet.places("a", "s");
    assert_eq!(placed.len(), 3, "one in each zone: {placed:?}");
    assert!(!placed.contains(&"c1/n4".to_owned()), "a node without a zone may be in any: {placed:?}");
    let both = placed.contains(&"c1/n3".to_owned()) && placed.contains(&"c2/n1".to_owned());
    assert!(!both, "zone z2 has nodes in both clusters: {placed:?}");
}

#[test]
fn residency_uses_the_region_of_the_node_or_else_its_cluster() {
    let region = |name: &str| Node::default().label("topology.kubernetes.io/region", name);
    let mut fleet = Harness::new();
    fleet.add(&[Node::default()], |_| {});
    fleet.add(&[region("us"), Node::default()], |options| {
        options.labels.insert("topology.kubernetes.io/region".into(), "eu".into());
    });
    fleet.apply(&manifest("a", "placement: {replicas: 3, residency: [eu, uk]}", &[("s", "100m", "")]));
    assert_eq!(fleet.places("a", "s"), ["c2/n2"; 3]);
    let reasons = filters(&fleet, "s", DecidedBy::Cluster);
    assert!(reasons.contains("residency: its region is not declared, allowed is eu, uk"), "{reasons}");
    let reasons = filters(&fleet, "s", DecidedBy::Node);
    assert!(reasons.contains("residency: it is in us, allowed is eu, uk"), "{reasons}");
}

#[test]
fn selectors_filter_and_name_the_missing_label() {
    let mut fleet = Harness::of(1, 1);
    fleet.add(&[Node::default(), Node::default().label("disk", "ssd")], |options| {
        options.labels.insert("site".into(), "b".into());
    });
    let spec = "placement: {clusterSelector: {site: b}, nodeSelector: {disk: ssd}}";
    fleet.apply(&manifest("a", spec, &[("s", "100m", "")]));
    assert_eq!(fleet.places("a", "s"), ["c2/n2"]);
    assert!(
        filters(&fleet, "s", DecidedBy::Cluster).contains("the manifest's clusterSelector asks for site=b")
    );
    assert!(filters(&fleet, "s", DecidedBy::Node).contains("label disk=ssd is missing"));
}

#[test]
fn energy_limit_excludes_nodes_above_the_share_of_a_copy() {
    let power = |idle_and_full| Node::default().with(|node| node.power = idle_and_full);
    let mut fleet = Harness::new();
    // The nodes draw 25 W per core, 100 W per core and an unknown amount; the fleet totals 500 W.
    fleet.add(&[power(Some((10, 100))), power(Some((10, 400))), power(None)], |_| {});
    // 5 % of that is 25 W for half a core, or 50 W per core.
    fleet.apply(&manifest("a", "appEnergyLimit: \"5\"\nplacement: {replicas: 2}", &[("s", "250m", "")]));
    assert_eq!(fleet.places("a", "s"), ["c1/n1", "c1/n1"]);
    let reasons = filters(&fleet, "s", DecidedBy::Node);
    assert!(reasons.contains("appEnergyLimit: would draw 25.0 W, may draw 12.5 W"), "{reasons}");
    assert!(reasons.contains("may draw 12.5 W, the node's power is not declared"), "{reasons}");
    assert!(intents_text(&fleet, "s", DecidedBy::Node).contains("appEnergyLimit 5 %: this copy's share"));
    let plan = fleet.plan(&manifest("b", "appEnergyLimit: 1", &[("s", "2", "")]));
    assert_eq!(plan.replicas[0].action, PlanAction::Wait);
    let why = &plan.replicas[0].why;
    assert!(why.contains("an appEnergyLimit that gives it 50.0 W (now 5.0 W)"), "{why}");
}

#[test]
fn delay_limit_filters_if_assured_and_scores_if_best_effort() {
    for class in ["ASSURED", "BESTEFFORT"] {
        let mut fleet = Harness::new();
        fleet.add(&[Node::default().label("end", "a"), Node::default(), Node::default()], |_| {});
        // `id(1, 2)` is node 2 of cluster 1. From n1, n2 is 15 ms away one way, and n3 was never measured.
        fleet.set_round_trip(id(1, 1), id(1, 2), Some(Micros::from_millis(30)));
        fleet.set_round_trip(id(1, 1), id(1, 3), None);
        // The node of the service `fixed` has no room for the other service.
        let spec = "placement: {services: {fixed: {nodeSelector: {end: a}}}}";
        let link = channel("free", class, "1M", "10ms");
        let text = manifest("a", spec, &[("fixed", "3", &link), ("free", "2", "")]);
        fleet.apply(&text);
        assert_eq!(fleet.places("a", "fixed"), ["c1/n1"]);
        let placed = fleet.places("a", "free");
        if class == "ASSURED" {
            assert_eq!(placed, Vec::<String>::new());
            let why = fleet.waiting("a", "free").unwrap();
            assert!(
                why.contains("channel link: 15.0 ms to fixed on n1, at most 10.0 ms is assured"),
                "{why}"
            );
            assert!(why.contains("the delay to fixed on n1 is not measured"), "{why}");
            assert!(why.contains("a maxDelay of channel link of 15.0 ms (on c1/n2)"), "{why}");
        } else {
            assert_eq!(placed.len(), 1);
            // The raw value is relative to the limit: 15 ms one way against 10 ms.
            assert!(score_part(&fleet, "free", DecidedBy::Node, "channel delay").0 >= 1.5);
        }
    }
}

#[test]
fn assured_bandwidth_is_reserved_up_to_the_link_capacity() {
    let mut fleet = Harness::new();
    fleet.add(&[Node::default().label("kind", "a"), Node::default().label("kind", "b")], |_| {});
    // A pair does not fit on one node; each pair takes 40 of 100 Mbit/s at both ends.
    let pair = |name: &str| {
        let link = channel("back", "ASSURED", "40M", "1");
        manifest(name, "", &[("front", "10m", &link), ("back", "10m", "")]).replace(
            "  codecoapp-msspec:",
            "  placement: {services: {front: {nodeSelector: {kind: a}}, back: {nodeSelector: {kind: b}}}}\n  \
             codecoapp-msspec:",
        )
    };
    for name in ["one", "two", "three"] {
        fleet.apply(&pair(name));
    }
    let reserved: Vec<u64> = fleet.lead(1).link_reservations().values().map(|b| b.0).collect();
    assert_eq!(reserved, [80_000_000, 80_000_000]);
    // The number of placed ends of each pair: the link has no room for the third channel.
    for (app, ends) in [("one", 2), ("two", 2), ("three", 1)] {
        assert_eq!(fleet.places(app, "front").len() + fleet.places(app, "back").len(), ends, "{app}");
    }
    let why = fleet.waiting("three", "back").or_else(|| fleet.waiting("three", "front")).unwrap();
    assert!(why.contains("ASSURED channels need 40 Mbit/s more, 20 Mbit/s left"), "{why}");
    fleet.delete("one");
    fleet.run(8_000);
    let both = (fleet.places("three", "front").len(), fleet.places("three", "back").len());
    assert_eq!(both, (1, 1), "what was reserved is free again");
}

#[test]
fn assured_channel_needs_a_declared_link_unless_within_one_node() {
    let mut fleet = Harness::new();
    let unknown = Node::default().with(|node| node.traits.link = None);
    fleet.add(&[unknown.clone(), unknown], |_| {});
    let link = channel("back", "ASSURED", "1M", "1");
    fleet.apply(&manifest("near", "", &[("front", "100m", &link), ("back", "100m", "")]));
    assert_eq!(fleet.places("near", "front"), fleet.places("near", "back"));
    fleet.apply(&manifest("wide", "", &[("front", "3", &link), ("back", "3", "")]));
    let why = fleet.waiting("wide", "back").or_else(|| fleet.waiting("wide", "front")).unwrap();
    assert!(why.contains("its capacity is not declared"), "{why}");
    assert!(why.contains("(agent option --link)"), "{why}");
}

/// Two clusters, one service bound to each, with an ASSURED channel between.
fn two_sites(uplinks: [Option<u64>; 2]) -> (Harness, String) {
    let mut fleet = Harness::new();
    for (site, uplink) in ["a", "b"].into_iter().zip(uplinks) {
        fleet.add(&[Node::default()], |options| {
            options.labels.insert("site".into(), site.into());
            options.uplink = uplink;
        });
    }
    let link = channel("back", "ASSURED", "30M", "1");
    let spec =
        "placement: {services: {front: {clusterSelector: {site: a}}, back: {clusterSelector: {site: b}}}}";
    (fleet, manifest("app", spec, &[("front", "100m", &link), ("back", "100m", "")]))
}

#[test]
fn assured_channel_between_clusters_needs_both_uplinks() {
    let (mut fleet, text) = two_sites([Some(100_000_000), Some(100_000_000)]);
    fleet.apply(&text);
    fleet.run(5_000);
    assert_eq!(
        (fleet.places("app", "front"), fleet.places("app", "back")),
        (vec!["c1/n1".into()], vec!["c2/n1".into()])
    );
    for cluster in [1, 2] {
        assert_eq!(fleet.lead(cluster).traits().uplink_reserved.0, 30_000_000, "c{cluster}");
    }
    fleet.delete("app");
    fleet.run(5_000);
    assert_eq!(fleet.lead(1).traits().uplink_reserved.0, 0);

    for (uplinks, expected) in [
        ([Some(100_000_000), None], "its capacity is not declared"),
        ([None, Some(100_000_000)], "its capacity is not declared"),
        ([Some(20_000_000), Some(100_000_000)], "ASSURED channels need 30 Mbit/s more, 20 Mbit/s left"),
    ] {
        let (mut fleet, text) = two_sites(uplinks);
        fleet.apply(&text);
        let placed = fleet.places("app", "front").len() + fleet.places("app", "back").len();
        assert_eq!(placed, 1, "{uplinks:?}");
        let why = fleet.waiting("app", "back").or_else(|| fleet.waiting("app", "front")).unwrap();
        assert!(why.contains(expected), "{uplinks:?}: {why}");
    }
}

#[test]
fn cost_profile_chooses_the_cheapest_cluster() {
    let priced = |cost| Node::default().with(|node| node.traits.cost = Some(cost));
    let mut fleet = Harness::new();
    fleet.add(&[priced(90)], |_| {});
    fleet.add(&[priced(20)], |_| {});
    fleet.add(&[priced(60)], |_| {});
    fleet.apply(&manifest("a", "performanceProfile: Cost", &[("s", "1", "")]));
    assert_eq!(fleet.places("a", "s"), ["c2/n1"]);
    // The raw value is the cheapest node's cost; 3 is the weight of cost in this profile.
    assert_eq!(score_part(&fleet, "s", DecidedBy::Cluster, "cost"), (20.0, 3.0));
}

#[test]
fn service_bound_by_an_assured_channel_follows_the_one_that_moves() {
    let at = |place: &str| Node::default().label("position", place);
    let mut fleet = Harness::new();
    fleet.add(&[at("p1"), at("p2"), at("p3")], |_| {});
    for pair in [(1, 2), (1, 3), (2, 3)] {
        fleet.set_round_trip(id(1, pair.0), id(1, pair.1), Some(Micros::from_millis(50)));
    }
    let text = |position: &str| {
        let spec = format!(
            "placement: {{partitionPolicy: fence, services: {{end: {{nodeSelector: {{position: {position}}}}}}}}}"
        );
        manifest(
            "a",
            &spec,
            &[("end", "100m", &channel("twin", "ASSURED", "1M", "10ms")), ("twin", "100m", "")],
        )
    };
    fleet.apply(&text("p1"));
    assert_eq!(
        (fleet.places("a", "end"), fleet.places("a", "twin")),
        (vec!["c1/n1".into()], vec!["c1/n1".into()])
    );
    fleet.apply(&text("p3"));
    fleet.run(10_000);
    assert_eq!(
        (fleet.places("a", "end"), fleet.places("a", "twin")),
        (vec!["c1/n3".into()], vec!["c1/n3".into()])
    );
}

#[test]
fn service_bound_by_an_assured_channel_follows_into_another_cluster() {
    let mut fleet = Harness::new();
    for site in ["a", "b"] {
        fleet.add(&[Node::default()], |options| {
            options.labels.insert("site".into(), site.into());
            options.round_trip = Some(Micros::from_millis(60));
        });
    }
    // The service that has to follow sorts first by name.
    let text = |site: &str| {
        let spec = format!(
            "placement: {{partitionPolicy: fence, services: {{vehicle: {{clusterSelector: {{site: {site}}}}}}}}}"
        );
        let link = channel("controller", "ASSURED", "1M", "10ms");
        manifest("agv", &spec, &[("controller", "100m", ""), ("vehicle", "100m", &link)])
    };
    for (site, place) in [("a", "c1/n1"), ("b", "c2/n1"), ("a", "c1/n1")] {
        let plan = fleet.plan(&text(site));
        assert_eq!(plan.replicas.len(), 2);
        fleet.apply(&text(site));
        fleet.run(15_000);
        assert_eq!(fleet.places("agv", "vehicle"), [place]);
        assert_eq!(fleet.places("agv", "controller"), [place]);
    }
}

/// The channel asks for no bandwidth, so that only the delay limit makes the service move.
#[test]
fn service_follows_its_peer_when_only_the_delay_limit_requires_it() {
    for (delay, follows) in [("10ms", true), ("200ms", false)] {
        let mut fleet = Harness::new();
        for site in ["a", "b"] {
            fleet.add(&[Node::default()], |options| {
                options.labels.insert("site".into(), site.into());
                options.round_trip = Some(Micros::from_millis(60));
            });
        }
        let text = |site: &str| {
            let spec = format!("placement: {{services: {{vehicle: {{clusterSelector: {{site: {site}}}}}}}}}");
            let link = format!(
                "{{serviceClass: ASSURED, otherService: {{serviceName: controller}}, advancedChannelSettings: \
                 {{maxDelay: {delay}}}}}"
            );
            manifest("agv", &spec, &[("controller", "100m", ""), ("vehicle", "100m", &link)])
        };
        fleet.apply(&text("a"));
        assert_eq!(fleet.places("agv", "vehicle"), ["c1/n1"]);
        let before = fleet.places("agv", "controller");
        fleet.apply(&text("b"));
        fleet.run(15_000);
        assert_eq!(fleet.places("agv", "vehicle"), ["c2/n1"]);
        let wanted = if follows { vec!["c2/n1".to_owned()] } else { before };
        assert_eq!(fleet.places("agv", "controller"), wanted, "at most {delay}");
    }
}

/// For manifests that no node can satisfy, the answer names each constraint, the number of nodes it removed,
/// and a change that would fit.
#[test]
fn infeasible_manifests_are_explained() {
    let node = |security, region: &str| {
        Node::default()
            .label("topology.kubernetes.io/region", region)
            .with(|node| node.traits.security = security)
    };
    let mut fleet = Harness::new();
    fleet.add(&[node(Some(Level::Low), "eu"), node(None, "eu"), node(Some(Level::Medium), "us")], |_| {});
    // Each case is the lines of `spec`, the CPU request, and a part of the expected explanation.
    let cases = [
        (
            "",
            "9",
            "3 candidates: 3 have less than 9 cpu free (largest free: 4 on c1/n1); it would fit with cpu: 4",
        ),
        (
            "placement: {nodeSelector: {gpu: a100}}",
            "1",
            "3 lack label gpu=a100; it would fit on another node with label",
        ),
        (
            "placement: {clusterSelector: {tier: cloud}}",
            "1",
            "1 candidate: 1 (cluster c1): the manifest's clusterSelector asks for tier=cloud",
        ),
        ("placement: {residency: [jp]}", "1", "it is in eu, allowed is jp; it would fit in region jp"),
        (
            "securityClass: Good",
            "1",
            "it would fit on a node that declares Good (agent option --security), or with a lower",
        ),
        (
            "complianceClass: Medium",
            "1",
            "the node declares no level; it would fit on a node that declares Medium (agent option --compliance)",
        ),
        (
            "appEnergyLimit: 1",
            "4",
            "would draw 100.0 W, may draw 3.0 W; it would fit with an appEnergyLimit that gives it 100.0 W",
        ),
        (
            "securityClass: Medium\nplacement: {residency: [eu]}",
            "1",
            "1 (c1/n3): residency: it is in us, allowed is eu",
        ),
        (
            "placement: {replicas: 5, spread: {maxPerNode: 1}}",
            "100m",
            "spread: node has 1 of at most 1 copies; it would fit if `placement.spread` allowed more than 1 replica",
        ),
        (
            "placement: {replicas: 2, spread: {maxPerZone: 1}}",
            "100m",
            "3 lack label topology.kubernetes.io/zone=(any)",
        ),
        (
            "placement: {replicas: 3, spread: {maxPerCluster: 2}}",
            "100m",
            "cluster has 2 of at most 2 copies; it would fit if `placement.spread` allowed more than 2 replicas",
        ),
    ];
    for (spec, cpu, expected) in cases {
        let plan = fleet.plan(&manifest("a", spec, &[("s", cpu, "")]));
        let waits = plan.replicas.iter().find(|r| r.action == PlanAction::Wait);
        let why = &waits.unwrap_or_else(|| panic!("{spec}: {plan:#?}")).why;
        assert!(why.contains(expected), "{spec}:\n{why}\nexpected\n{expected}");
    }
}
