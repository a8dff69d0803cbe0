//! Services other than a fixed number of replicas: jobs, schedules, and one replica per node or cluster. Also
//! affinity and host ports.

use std::path::Path;

use codeco_console::local::RuntimeKind;
use codeco_tests::{Story, story};
use serde_json::json;

use crate::stage::{Stage, scripts, until};

pub(crate) const STORIES: &[Story] = &[
    story!(finished_jobs_free_their_resources_and_schedules_need_no_hub, members: 4),
    story!(per_node_and_per_cluster_replicas_honour_values_affinity_and_ports, members: 5),
];

fn line_count(file: &Path) -> usize {
    std::fs::read_to_string(file).unwrap_or_default().lines().count()
}

fn finished_jobs_free_their_resources_and_schedules_need_no_hub() {
    // One cluster of three nodes.
    let mut stage = Stage::new(1, 3, RuntimeKind::Process);
    stage.clusters_ready();
    let (sent, ticks) = (stage.folder().join("sent"), stage.folder().join("ticks"));
    // A job whose replicas each append one line to `file`.
    let job = |name: &str, file: &Path, placement| {
        let script = format!("echo done >> {}; echo said", file.display());
        scripts(name, &[("run", &script, json!({"podspec": {"restartPolicy": "OnFailure"}}))], &placement)
    };
    // Each replica takes a whole node, so the last three fit only after others have finished.
    let mut invoices = job("invoices", &sent, json!({"replicas": 6}));
    let cpu = format!("{}m", stage.list(&["get", "nodes"])[0]["free"]["cpu"]);
    invoices["spec"]["codecoapp-msspec"][0]["podspec"]["containers"][0]["resources"] =
        json!({"requests": {"cpu": cpu}});
    stage.apply_and_wait(&invoices);
    stage.await_output(&["get", "apps"], "Finished   6/6");
    stage.await_output(&["logs", "invoices/run-0"], "said");
    // Following the log of a finished job ends.
    stage.run(&["logs", "-f", "invoices/run-0"]).ok();
    stage.run(&["drain", "edge-1/node-3"]).ok();

    stage.apply_and_wait(&job("report", &ticks, json!({"schedule": "@every 2s"})));
    stage.await_output(&["explain", "app/report"], "its next run is at ");
    // Kill the hub, and restart the lead.
    stage.fleet.kill(None);
    stage.fleet.kill(Some(0));
    stage.fleet.start_agent(0).unwrap();
    let enough = line_count(&ticks) + 3;
    until("three runs without a hub, under another leader", || {
        if line_count(&ticks) >= enough { Ok(()) } else { Err(line_count(&ticks).to_string()) }
    });
    stage.fleet.start_hub().unwrap();
    stage.await_output(&["get", "apps", "invoices"], "Finished   6/6");
    assert_eq!(line_count(&sent), 6);

    stage.run(&["restart", "app/invoices", "--wait"]).ok();
    assert_eq!(line_count(&sent), 12);
}

fn per_node_and_per_cluster_replicas_honour_values_affinity_and_ports() {
    let stage = Stage::new(2, 2, RuntimeKind::Process);
    stage.clusters_ready();
    // Waits until the ready replicas of `app` are on the `wanted` places, given as sorted prefixes of
    // `CLUSTER/NODE`.
    let await_places = |app: &str, wanted: &[&str]| {
        until(&format!("{app} on {wanted:?}"), || {
            let replicas = stage.list(&["get", "replicas", "--app", app]);
            let place = |r: &serde_json::Value| format!("{}/{}", r["cluster"], r["node"]).replace('"', "");
            let mut found: Vec<String> = replicas.iter().filter(|r| r["ready"] == true).map(place).collect();
            found.sort();
            let fits = found.len() == wanted.len()
                && found.iter().zip(wanted).all(|(found, wanted)| found.starts_with(wanted));
            if fits { Ok(replicas) } else { Err(format!("{replicas:#?}")) }
        })
    };
    // A service: its name, its script, and further settings.
    let reader = ("read", "echo $CAMERA; exec sleep 1000", json!({}));
    // Environment values by cluster or node; the more specific entry wins.
    let values = json!({"edge-2": {"CAMERA": "hall"}, "edge-2/node-2": {"CAMERA": "gate"}});
    stage.run(&["cordon", "edge-1/node-2"]).ok();
    stage.await_output(&["get", "nodes"], "Cordoned");
    stage.apply_and_wait(&scripts(
        "reader",
        std::slice::from_ref(&reader),
        &json!({"each": "node", "values": values}),
    ));
    // The three replicas print no value, the cluster's, and the node's.
    for (replica, value) in await_places("reader", &["edge-1/node-1", "edge-2/node-1", "edge-2/node-2"])
        .iter()
        .zip(["\n", "hall\n", "gate\n"])
    {
        assert_eq!(stage.await_output(&["logs", &format!("reader/read-{}", replica["index"])], "\n"), value);
    }
    stage.run(&["uncordon", "edge-1/node-2"]).ok();
    stage.run(&["drain", "edge-2/node-2"]).ok();
    stage.run(&["restart", "app/reader", "--wait"]).ok();
    assert_eq!(await_places("reader", &["edge-1/node-1", "edge-1/node-2", "edge-2/node-1"]).len(), 3);
    stage.apply_and_wait(&scripts("site", std::slice::from_ref(&reader), &json!({"each": "cluster"})));
    await_places("site", &["edge-1/", "edge-2/"]);

    let term = json!({"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "NotIn", "values": ["node-1"]}]});
    // An application that needs host port 8080 and avoids nodes named `node-1`.
    let door = |name: &str| {
        let affinity = json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}});
        let mut app = scripts(
            name,
            &[("door", "exec sleep 1000", json!({"podspec": {"affinity": affinity}}))],
            &json!({}),
        );
        app["spec"]["codecoapp-msspec"][0]["podspec"]["containers"][0]["ports"] =
            json!([{"containerPort": 80, "hostPort": 8080}]);
        app
    };
    stage.apply_and_wait(&door("first"));
    await_places("first", &["edge-1/node-2"]);
    stage.run_with(&["apply", "-f", "-"], &door("second").to_string()).ok();
    stage.await_output(&["explain", "app/second"], "host port 8080/TCP is taken");
    stage.run(&["uncordon", "edge-2/node-2"]).ok();
    await_places("second", &["edge-2/node-2"]);
}
