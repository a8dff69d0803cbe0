//! Rebalancing: replicas crowded on one node move to better nodes on an operator's command. They stay
//! available meanwhile, the plan's numbers add up, and a second plan moves nothing.
use std::collections::{BTreeMap, BTreeSet};

use codeco_tests::history::{app, extremes, history};
use codeco_tests::{Fleet, FleetShape, Lease};
use codeco_tests::{Story, story};
use serde_json::Value;

pub(crate) const STORIES: &[Story] = &[
    story!(rebalance_spreads_crowded_replicas_without_downtime, members: 4).on_every_change(),
    story!(replicas_move_to_make_room_for_a_large_one, members: 3),
    story!(higher_class_preempts_a_lower_one_if_no_move_makes_room, members: 2),
    story!(cluster_rebalances_automatically_and_reports_why, members: 4),
];

/// Number of replicas on each node.
fn counts(fleet: &Fleet) -> BTreeMap<String, u32> {
    let mut counts = BTreeMap::new();
    for node in fleet.replicas().unwrap().into_iter().filter_map(|replica| replica.node) {
        *counts.entry(node.to_string()).or_default() += 1;
    }
    counts
}

/// Runs `codeco rebalance` and returns the cluster's plan.
fn rebalance(fleet: &Fleet, extra_args: &[&str]) -> Value {
    let json = fleet.codeco(&[&["rebalance", "edge-1", "-o", "json"], extra_args].concat()).unwrap();
    serde_json::from_str::<Value>(&json).unwrap()[0].clone()
}

fn sum(items: &Value, field: &str) -> f64 {
    items.as_array().unwrap().iter().map(|item| item[field].as_f64().unwrap()).sum()
}

/// Crowds six replicas on the first of three nodes, then uncordons the other two.
fn crowd_first_node(fleet: &Fleet, history_file: &std::path::Path) {
    for node in ["edge-1/node-2", "edge-1/node-3"] {
        fleet.codeco(&["cordon", node]).unwrap();
    }
    // The application `rolled`: three replicas each of `single` (fenced) and `free` (autonomous), which log
    // their starts and ends to `history_file`.
    let file = fleet.write_manifest("crowded", &app(history_file, 1)).unwrap();
    fleet.codeco(&["apply", "-f", &file]).unwrap();
    fleet.settle(&[("rolled".to_owned(), 6)]).unwrap();
    assert_eq!(counts(fleet), [("node-1".to_owned(), 6)].into());
    for node in ["edge-1/node-2", "edge-1/node-3"] {
        fleet.codeco(&["uncordon", node]).unwrap();
    }
}

fn rebalance_spreads_crowded_replicas_without_downtime() {
    let fleet = Fleet::start(FleetShape { clusters: 1, nodes: 3, lease: Lease::Short }).unwrap();
    let history_file = fleet.state().join("history");
    crowd_first_node(&fleet, &history_file);

    let plan = fleet
        .until("the leader to know that both other nodes are open again", |fleet| {
            let plan = rebalance(fleet, &[]);
            let places = plan["moves"].as_array().unwrap().iter().map(|step| step["to"].to_string());
            if places.collect::<BTreeSet<_>>().len() == 2 { Ok(plan) } else { Err(format!("{plan:#}")) }
        })
        .unwrap();
    let total = |field: &str| plan[field].as_f64().unwrap();
    assert!((sum(&plan["terms"], "before") - total("before")).abs() < 1e-6, "{plan:#}");
    assert!((sum(&plan["terms"], "after") - total("after")).abs() < 1e-6, "{plan:#}");
    assert!((sum(&plan["moves"], "gain") - (total("before") - total("after"))).abs() < 1e-6, "{plan:#}");
    assert!(plan["moves"].as_array().unwrap().iter().all(|step| step["service"] == "free"), "{plan:#}");
    assert_eq!(plan["applied"], false);
    assert_eq!(counts(&fleet), [("node-1".to_owned(), 6)].into(), "a plan without --apply moves nothing");

    assert_eq!(rebalance(&fleet, &["--apply"])["applied"], true);
    fleet
        .until("replicas to be spread, and nothing better to be found", |fleet| {
            // Retry, as an operator would. Under load a slow node is left out of a plan, and a new plan is
            // refused until the previous one's moves have begun.
            let (counts, output) =
                (counts(fleet), fleet.codeco(&["rebalance", "edge-1", "-o", "json", "--apply"]));
            let output = output.map_err(|e| e.to_string())?;
            let plan: Value = serde_json::from_str(&output).map_err(|e| format!("{e}: {output}"))?;
            let is_done = counts.len() == 3 && plan[0]["moves"] == serde_json::json!([]);
            if is_done { Ok(()) } else { Err(format!("{counts:?}, then {output}")) }
        })
        .unwrap();
    fleet.settle(&[("rolled".to_owned(), 6)]).unwrap();
    let lines = history(&history_file).unwrap();
    // `extremes` gives the fewest running replicas, and the most copies of one replica.
    assert_eq!(extremes(&lines, "single"), (3, 1), "what may run once only stays: {lines:#?}");
    assert_eq!(extremes(&lines, "free").0, 3, "no replica is ever unavailable: {lines:#?}");
    let again = rebalance(&fleet, &[]);
    assert_eq!(again["moves"], serde_json::json!([]), "a second plan moves nothing: {again:#}");
}

/// A manifest whose replicas request `cpu` cores each, and only sleep.
fn sleeper(name: &str, replicas: u32, cpu: u32) -> String {
    format!(
        "apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {{name: {name}}}
spec:
  codecoapp-msspec:
    - serviceName: work
      podspec:
        containers:
          - name: work
            command: [sleep, infinity]
            resources: {{requests: {{cpu: {cpu}, memory: 1Mi}}}}
  placement: {{replicas: {replicas}}}
"
    )
}

fn replicas_move_to_make_room_for_a_large_one() {
    // Two nodes of four cores; the small application takes two cores on each.
    let fleet = Fleet::start(FleetShape { clusters: 1, nodes: 2, lease: Lease::Short }).unwrap();
    let apply = |name: &str, replicas, cpu| {
        let file = fleet.write_manifest(name, &sleeper(name, replicas, cpu)).unwrap();
        fleet.spawn_codeco(&["apply", "-f", &file]).unwrap().wait_with_output().unwrap();
    };
    apply("small", 4, 1);
    fleet.settle(&[("small".to_owned(), 4)]).unwrap();
    assert_eq!(counts(&fleet), [("node-1".to_owned(), 2), ("node-2".to_owned(), 2)].into());
    // One replica of three cores, which fits only after a small one has moved.
    apply("large", 1, 3);
    fleet.settle(&[("large".to_owned(), 1), ("small".to_owned(), 4)]).unwrap();
    let events = fleet.codeco(&["get", "events", "-o", "json"]).unwrap();
    assert!(events.contains("replicas that move to free capacity for default/large/work-0: 1\""), "{events}");
}

fn higher_class_preempts_a_lower_one_if_no_move_makes_room() {
    let fleet = Fleet::start(FleetShape { clusters: 1, nodes: 1, lease: Lease::Short }).unwrap();
    let apply = |name: &str, class: &str, cpu| {
        let text = sleeper(name, 1, cpu)
            .replace("spec:\n  codeco", &format!("spec:\n  qosClass: {class}\n  codeco"));
        let file = fleet.write_manifest(name, &text).unwrap();
        fleet.spawn_codeco(&["apply", "-f", &file]).unwrap().wait_with_output().unwrap();
    };
    // Three and two cores do not fit together on the node's four.
    apply("low", "BestEffort", 3);
    fleet.settle(&[("low".to_owned(), 1)]).unwrap();
    apply("high", "Gold", 2);
    fleet
        .until("the lower class to have given way", |fleet| {
            let placed = fleet.replicas().unwrap().into_iter().filter(|replica| replica.node.is_some());
            let apps: Vec<String> = placed.map(|replica| replica.app.to_string()).collect();
            if apps == ["high"] { Ok(()) } else { Err(format!("{apps:?}")) }
        })
        .unwrap();
    let events = fleet.codeco(&["get", "events", "-o", "json"]).unwrap();
    assert!(events.contains("is to give way to default/high/work-0"), "{events}");
}

fn cluster_rebalances_automatically_and_reports_why() {
    let automatic = ["--rebalance-ms", "300", "--moves-per-hour", "100000"];
    let fleet =
        Fleet::start_placed(FleetShape { clusters: 1, nodes: 3, lease: Lease::Short }, false, |local| {
            (0..3).for_each(|agent| local.add_agent_args(agent, automatic));
        })
        .unwrap();
    let history_file = fleet.state().join("history");
    crowd_first_node(&fleet, &history_file);
    fleet
        .until("replicas to be spread", |fleet| {
            let counts = counts(fleet);
            if counts.len() == 3 { Ok(()) } else { Err(format!("{counts:?}")) }
        })
        .unwrap();
    fleet.settle(&[("rolled".to_owned(), 6)]).unwrap();
    let lines = history(&history_file).unwrap();
    // `extremes` gives the fewest running replicas, and the most copies of one replica.
    assert_eq!(extremes(&lines, "single"), (3, 1), "what may run once only stays: {lines:#?}");
    assert_eq!(extremes(&lines, "free").0, 3, "no replica is ever unavailable: {lines:#?}");
    let events = fleet.codeco(&["get", "events", "-o", "json"]).unwrap();
    assert!(events.contains("\"Rebalancing\"") && events.contains("better places"), "{events}");
}
