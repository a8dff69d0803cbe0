//! The reasons of a placement: nodes by name, and after the loss of the members that decided.

use codeco_console::local::RuntimeKind;
use codeco_tests::{Story, story};
use serde_json::{Value, json};

use crate::stage::{Stage, scripts, until};

pub(crate) const STORIES: &[Story] = &[
    story!(reason_outlives_its_lead_and_its_hub, members: 4),
    story!(every_replica_of_a_large_application_has_its_reasons, members: 2),
];

fn reason_outlives_its_lead_and_its_hub() {
    let mut stage = Stage::new(1, 3, RuntimeKind::Simulated);
    stage.clusters_ready();
    let services = [("web", "exec sleep 1000", json!({}))];
    let nowhere = scripts("big", &services, &json!({"nodeSelector": {"disk": "ssd", "gpu": "yes"}}));
    stage.run_with(&["apply", "-f", "-"], &nowhere.to_string()).ok();
    let refusal = stage.await_output(&["explain", "app/big", "--why-not", "node/edge-1/node-2"], "2 filters");
    assert!(refusal.contains("disk=ssd") && refusal.contains("gpu=yes"), "{refusal}");

    let is_lead = |node: &Value| node["lead"] == true;
    let lead = stage.list(&["get", "nodes"]).iter().position(is_lead).unwrap();
    let other = (lead + 1) % 3;
    let selector = json!({"nodeSelector": {"kubernetes.io/hostname": format!("node-{}", other + 1)}});
    stage.apply_and_wait(&scripts("shop", &services, &selector));
    let ids = |json: &str| {
        let list: Value = serde_json::from_str(json).unwrap();
        list["items"].as_array().unwrap().iter().map(|decision| decision["id"].clone()).collect::<Vec<_>>()
    };
    let kept = stage.fleet.agents()[other].state.join("reasons");
    until("the node has fetched both decisions", || {
        let files = std::fs::read_dir(&kept).map_err(|error| error.to_string())?.flatten();
        let text: String = files.filter_map(|file| std::fs::read_to_string(file.path()).ok()).collect();
        if text.contains("askedAt") && text.contains("readyAt") { Ok(()) } else { Err(text) }
    });
    let before = ids(&stage.run(&["explain", "app/shop", "-o", "json"]).ok());
    assert_eq!(before.len(), 2, "a cluster and a node");

    stage.fleet.kill(Some(lead));
    stage.fleet.kill(None);
    until("the node that runs the copy has both decisions", || {
        let output = stage.run_at(other, &["explain", "app/shop", "-o", "json"]);
        if output.stdout.starts_with('{') && ids(&output.stdout) == before {
            Ok(())
        } else {
            Err(output.stdout + &output.stderr)
        }
    });
}

/// Their reasons are about twice as long as one answer of their node.
fn every_replica_of_a_large_application_has_its_reasons() {
    let stage = Stage::new(1, 1, RuntimeKind::Simulated);
    stage.clusters_ready();
    let services = ["a", "b"].map(|name| (name, "exec sleep 1000", json!({})));
    let mut app = scripts("large", &services, &json!({"replicas": 250}));
    for service in app["spec"]["codecoapp-msspec"].as_array_mut().unwrap() {
        service["podspec"]["containers"][0]["resources"] =
            json!({"requests": {"cpu": "1m", "memory": "1Mi"}});
    }
    stage.apply_and_wait(&app);
    until("each replica has the choice of its node", || {
        let decisions = stage.list(&["explain", "app/large"]);
        let count = decisions.iter().filter(|decision| decision["level"] == "Node").count();
        if count == 500 { Ok(()) } else { Err(format!("{count} have it")) }
    });
}
