//! Classes of sources on their way through a fleet, and the three values of an application.

use codeco_console::local::RuntimeKind;
use codeco_tests::{Story, story};
use serde_json::json;

use crate::rules::apply_rules;
use crate::stage::{Stage, scripts, until};

pub(crate) const STORIES: &[Story] =
    &[story!(classes_hold_without_the_hub_and_values_are_computed, members: 3)];

fn class(name: &str, spec: &str) -> String {
    format!(
        "apiVersion: codeco.he-codeco.eu/v1alpha1\nkind: SourceClass\nmetadata: {{name: {name}}}\nspec: {spec}\n"
    )
}

fn await_classes_at(stage: &Stage, agent: usize, expected: &[&str]) {
    until(&format!("agent {agent} has the classes {expected:?}"), || {
        let shown = stage.run_at(agent, &["get", "sourceclasses"]);
        let names: Vec<&str> =
            shown.stdout.lines().skip(1).filter_map(|line| line.split(' ').next()).collect();
        if names == expected { Ok(()) } else { Err(format!("{shown:?}")) }
    });
}

fn classes_hold_without_the_hub_and_values_are_computed() {
    let mut stage = Stage::with(2, 1, RuntimeKind::Simulated, Vec::new(), |fleet| {
        fleet.add_agent_args(1, ["--label", "patched=yes"]);
    });
    stage.clusters_ready();
    let apply = |stage: &Stage, text: &str| stage.run_with(&["apply", "-f", "-"], text).ok();
    assert_eq!(apply(&stage, &class("meter", "{labels: fact/os}")), "sourceclass/meter created\n");
    assert!(stage.run(&["audit"]).ok().contains("sourceclass/meter"));

    // Both nodes declare the level High, and only that of edge-2 keeps it.
    let rules = "clusters: [{names: ['*'], compliance: High}]\n\
                 compliance: [{name: patched, require: 'patched!=no,fact/cores>0', level: Low}]";
    apply_rules(&stage, rules);
    stage.event("edge-1/node-1", "NotCompliant", "patched", 1);
    let node = stage.run(&["describe", "node/edge-1/node-1"]).ok();
    assert!(node.contains("Compliance: Low, lowered from High\n  fails patched"), "{node}");
    assert_eq!(stage.metric("edge-1/node-1", r#"codeco_compliance_rule_failed{rule="patched"}"#), 1.0);
    let mut reader =
        scripts("reader", &[("main", "sleep 1000", json!({}))], &json!({"needs": [{"source": "meter"}]}));
    reader["spec"]["complianceClass"] = "High".into();
    stage.apply_and_wait(&reader);
    let why_not = stage.run(&["explain", "app/reader", "--why-not", "cluster/edge-1"]).ok();
    assert!(why_not.contains("it fails the rule patched"), "{why_not}");
    let described = stage.await_output(&["describe", "app/reader"], "Freshness: 1 of 1 sources fresh");
    let portability = "Portability: 1 of 2 clusters could run it\n      edge-1: complianceClass High";
    assert!(described.contains("High demanded, met") && described.contains(portability), "{described}");
    let refused = stage.run(&["delete", "sourceclass", "meter"]).failed_with_exit_code(1);
    assert!(refused.contains("needed by app default/reader"), "{refused}");
    stage.run(&["delete", "sourceclass/other"]).failed_with_exit_code(3);

    // An agent that is away during a change gets it from another site, and keeps it over a restart.
    stage.fleet.kill_agent(0);
    apply(&stage, &class("camera", "{folder: {}}"));
    await_classes_at(&stage, 1, &["camera", "meter"]);
    stage.fleet.kill_hub();
    stage.fleet.start_agent(0).unwrap();
    await_classes_at(&stage, 0, &["camera", "meter"]);
    stage.fleet.kill_agent(1);
    stage.fleet.kill_agent(0);
    stage.fleet.start_agent(0).unwrap();
    await_classes_at(&stage, 0, &["camera", "meter"]);

    // A hub that has never heard of these classes adds its own to them.
    std::fs::remove_file(stage.fleet.hub_state().join("classes.bin")).unwrap();
    let file = stage.folder().join("classes.yaml");
    std::fs::write(&file, class("press", "{folder: {}}")).unwrap();
    stage.fleet.add_hub_arg(format!("--source-classes={}", file.display()).into());
    stage.fleet.start_hub().unwrap();
    stage.fleet.wait_hub().unwrap();
    await_classes_at(&stage, 0, &["camera", "meter", "press"]);
    stage.run(&["delete", "sourceclass/camera"]).ok();
    await_classes_at(&stage, 0, &["meter", "press"]);
}
