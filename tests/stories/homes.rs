//! Homes: an operator's orders reach all of them, they hold a team to its class and quota, and one that cannot
//! start says why.

use codeco_console::local::RuntimeKind;
use codeco_tests::{Story, story};
use serde_json::{Value, json};

use crate::rules::{apply_rules, await_token};
use crate::stage::{Stage, scripts, until};

pub(crate) const STORIES: &[Story] = &[
    story!(orders_about_a_cluster_reach_a_home_on_an_agent, members: 4),
    story!(home_holds_a_team_to_its_class_and_quota_and_names_its_damaged_journal, members: 2),
];

fn app(name: &str, placement: &Value) -> Value {
    scripts(name, &[("main", "sleep 1000", json!({}))], placement)
}

fn apply_at_first_agent(stage: &Stage, manifest: &Value) {
    let file = stage.folder().join("app.json");
    std::fs::write(&file, manifest.to_string()).unwrap();
    stage.run_at(0, &["apply", "--wait", "-f", file.to_str().unwrap()]).ok();
}

/// Waits until the three replicas of `web` are ready, and none is in `cluster`.
fn await_web_outside(stage: &Stage, cluster: &str) {
    until(&format!("web has left {cluster}"), || {
        let replicas = stage.list(&["get", "replicas"]);
        let moved = replicas
            .iter()
            .filter(|row| row["app"] == "web" && row["ready"] == true && row["cluster"] != cluster);
        if moved.count() == 3 { Ok(()) } else { Err(format!("{replicas:#?}")) }
    });
}

fn orders_about_a_cluster_reach_a_home_on_an_agent() {
    let mut stage = Stage::new(3, 1, RuntimeKind::Simulated);
    stage.clusters_ready();
    (0..3).for_each(|agent| await_token(&stage, agent, "bootstrap-admin"));
    // One replica in each cluster, which may then share one.
    apply_at_first_agent(&stage, &app("web", &json!({"replicas": 3, "spread": {"maxPerCluster": 1}})));
    apply_at_first_agent(&stage, &app("web", &json!({"replicas": 3})));
    stage.await_output(&["get", "apps"], "3/3");

    // A home that is away is named, and follows a drain when it returns.
    stage.fleet.kill_agent(0);
    let drain = stage.run(&["drain", "cluster/edge-3", "--timeout", "0"]);
    assert!(drain.stderr.contains("home edge-1/node-1 was not reached"), "{drain:?}");
    stage.fleet.start_agent(0).unwrap();
    stage.clusters_ready();
    await_web_outside(&stage, "edge-3");
    assert_eq!(stage.run(&["uncordon", "cluster/edge-3"]).stderr, "");
    apply_at_first_agent(&stage, &app("back", &json!({"replicas": 3, "spread": {"maxPerCluster": 1}})));

    stage.fleet.kill_agent(1);
    stage.await_output(&["get", "clusters"], " 0/1 ");
    let lost = stage.run(&["cluster", "lost", "edge-2"]);
    assert!(lost.stderr.is_empty() && !lost.stdout.contains(": 0 replicas"), "{lost:?}");
    await_web_outside(&stage, "edge-2");
    stage.await_output(&["cluster", "forget", "edge-2"], "forgotten");
    stage.run(&["brake", "release", "nowhere"]).failed_with_exit_code(3);

    // Without the hub an agent passes the order on, in its person's name.
    stage.fleet.kill_hub();
    let lost = stage.run_at(2, &["cluster", "lost", "edge-2"]);
    assert!(lost.stderr.contains("edge-3/node-1 is no hub") && !lost.stderr.contains("edge-1"), "{lost:?}");
    let trail = stage.run_at(0, &["audit"]).ok();
    assert!(trail.contains("forget node"), "{trail}");
    assert!(
        trail.lines().any(|line| line.contains("bootstrap-admin") && line.contains("cluster lost")),
        "{trail}"
    );

    // The hub does not follow a drain that it has missed, but warns of it until it is repeated or undone.
    stage.run_at(2, &["drain", "cluster/edge-3", "--timeout", "0"]);
    stage.fleet.start_hub().unwrap();
    let await_warning = |is_expected: bool| {
        until(&format!("the warning about the drain is shown: {is_expected}"), || {
            let listed = stage.run(&["get", "clusters"]);
            let is_shown = listed.stderr.contains("cluster edge-3 is drained at agent");
            if listed.stdout.contains("edge-3") && is_shown == is_expected {
                Ok(())
            } else {
                Err(format!("{listed:?}"))
            }
        });
    };
    await_warning(true);
    stage.run(&["uncordon", "cluster/edge-3"]).ok();
    await_warning(false);
}

fn home_holds_a_team_to_its_class_and_quota_and_names_its_damaged_journal() {
    let mut stage = Stage::new(1, 1, RuntimeKind::Simulated);
    stage.clusters_ready();
    let apply = |manifest: &Value| stage.run_with(&["apply", "-f", "-"], &manifest.to_string());
    apply(&app("old", &json!({"replicas": 5}))).ok();
    let warnings =
        apply_rules(&stage, "namespaces: [{names: ['*'], maxQosClass: Silver, quota: {replicas: 3}}]");
    assert!(warnings.contains("default runs on, but cannot grow"), "{warnings}");
    for replicas in ["4", "2"] {
        stage.run(&["scale", "app/old", "--replicas", replicas]).ok();
    }
    let mut each = app("each", &json!({"each": "node"}));
    each["spec"]["qosClass"] = "Gold".into();
    assert!(apply(&each).failed_with_exit_code(4).contains("no qosClass above Silver"));
    each["spec"]["qosClass"] = "Silver".into();
    apply(&each).ok();
    let mut more = app("more", &json!({}));
    assert!(apply(&more).failed_with_exit_code(4).contains("replicas: 4 of 3"));
    more["metadata"]["namespace"] = "other".into();
    apply(&more).ok();

    for kind in ["actors", "certs", "models"] {
        assert_eq!(stage.list(&["get", kind, "--limit", "1"]).len(), 1, "{kind}");
    }

    stage.fleet.kill_hub();
    let journal = stage.fleet.hub_state().join("home.journal");
    let mut bytes = std::fs::read(&journal).unwrap();
    // The third byte of the first batch's length.
    bytes[codeco_protocol::journal::HEADER_LEN + 2] ^= 1;
    std::fs::write(&journal, bytes).unwrap();
    stage.fleet.start_hub().unwrap();
    until("the answer names the journal", || {
        let listed = stage.run(&["get", "apps"]);
        if listed.stderr.contains("home.journal.damaged-") { Ok(()) } else { Err(format!("{listed:?}")) }
    });
}
