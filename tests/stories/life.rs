//! An application's life after its first `apply`: waiting, a version that never becomes ready, scaling, a
//! node that lacks a secret, and the status that an operator sees meanwhile.

use std::path::Path;

use codeco_console::local::RuntimeKind;
use codeco_tests::{Story, story};
use serde_json::{Value, json};

use crate::stage::{Stage, until};

pub(crate) const STORIES: &[Story] = &[
    story!(version_with_a_failing_probe_replaces_nothing_and_commands_can_wait, members: 3),
    story!(replica_moves_off_a_node_without_its_secret_and_maintenance_is_shown, members: 4),
];

fn manifest(container: &Value, placement: &Value) -> String {
    let mut container = container.clone();
    container["name"] = "main".into();
    container["command"] =
        json!(["sh", "-c", "trap 'sleep 1; exit' TERM; echo \"has $KEY\"; sleep 1000 & wait"]);
    let app = json!({
        "apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "CodecoApp", "metadata": {"name": "shop"},
        "spec": {"codecoapp-msspec": [{"serviceName": "web", "podspec": {"containers": [container]}}], "placement": placement},
    });
    app.to_string()
}

/// A manifest with three replicas that are ready if the path `flag` exists.
fn probed_by(flag: &Path) -> String {
    let probe =
        json!({"exec": {"command": ["test", "-e", flag]}, "failureThreshold": 1, "timeoutSeconds": 60});
    let arch = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    manifest(
        &json!({"readinessProbe": probe}),
        &json!({"replicas": 3, "nodeSelector": {"kubernetes.io/arch": arch}}),
    )
}

/// Tokens of the copies that are ready.
fn serving(stage: &Stage) -> Vec<String> {
    let replicas = stage.list(&["get", "replicas"]);
    let mut tokens: Vec<String> =
        replicas.iter().filter(|r| r["ready"] == true).map(|r| r["token"].to_string()).collect();
    tokens.sort();
    tokens
}

fn version_with_a_failing_probe_replaces_nothing_and_commands_can_wait() {
    // One cluster of two nodes.
    let stage = Stage::new(1, 2, RuntimeKind::Process);
    // The good version probes a folder that exists, the bad one a path that never does.
    let (good, bad) = (probed_by(stage.folder()), probed_by(&stage.folder().join("never")));
    let apply = ["apply", "-f", "-", "--wait"];
    assert!(stage.run_with(&apply, &good).ok().ends_with("app/shop ready\n"));
    let first = serving(&stage);
    assert_eq!(first.len(), 3);

    until("the failing probe to be reported", || {
        let printed =
            stage.run_with(&[&apply[..], &["--timeout", "2s"]].concat(), &bad).failed_with_exit_code(7);
        if printed.contains("its readinessProbe fails: test ended with exit status: 1") {
            Ok(())
        } else {
            Err(printed)
        }
    });
    assert_eq!(serving(&stage), first, "every healthy copy runs on");
    // For three minutes, a failing probe may be a slow start.
    assert_eq!(stage.list(&["get", "apps"])[0]["health"], "Changing");
    stage.await_output(&["describe", "app/shop"], "its readinessProbe fails");
    stage.run_with(&apply, &good).ok();

    stage.run(&["scale", "app/shop", "--replicas", "4", "--wait"]).ok();
    assert_eq!(serving(&stage).len(), 4);
    let exported = stage.run(&["get", "app", "shop", "-o", "manifest"]).ok();
    assert!(stage.run_with(&apply, &exported).ok().starts_with("app/shop unchanged"), "{exported}");

    stage.run(&["delete", "app/shop"]).ok();
    assert!(stage.run_with(&apply, &exported).ok().starts_with("app/shop created"));
    assert!(stage.run(&["delete", "app/shop", "--wait"]).ok().ends_with("app/shop deleted\n"));
    assert_eq!(stage.list(&["get", "apps"]), [Value::Null; 0]);
}

fn replica_moves_off_a_node_without_its_secret_and_maintenance_is_shown() {
    let stage = Stage::new(1, 3, RuntimeKind::Process);
    stage.clusters_ready();
    // Only node-2 has the secret `db`.
    let secret = stage.folder().join("fleet/agents/edge-1-node-2/secrets/default/db");
    std::fs::create_dir_all(&secret).unwrap();
    std::fs::write(secret.join("KEY"), "it\n").unwrap();
    stage.run(&["cordon", "edge-1/node-2"]).ok();
    stage.run(&["drain", "edge-1/node-3"]).ok();
    stage.await_output(&["get", "nodes"], "Ready,Cordoned");
    stage.await_output(&["get", "nodes"], "Ready,Draining");
    assert!(stage.run(&["doctor"]).stdout.contains("codeco uncordon edge-1/node-2"));

    let container = json!({"envFrom": [{"secretRef": {"name": "db"}}], "lifecycle": {"postStart": {"sleep": {"seconds": 1}}}});
    let applied = stage.run_with(&["apply", "-f", "-"], &manifest(&container, &json!({})));
    assert!(applied.stderr.contains("containers[0].lifecycle.postStart has no effect"), "{applied:?}");
    // With the other nodes closed, the replica lands on node-1, which lacks the secret.
    stage.event("edge-1/node-1", "Unhealthy", "was not found; add it to the app's manifest file", 1);
    stage.run(&["uncordon", "edge-1/node-2"]).ok();
    assert!(stage.replicas_ready()["shop/web-0"].starts_with("edge-1/node-2 "));
    until("its log to have the secret", || {
        let log = stage.run(&["logs", "shop"]).stdout;
        if log == "has it\n" { Ok(()) } else { Err(log) }
    });
    stage.run(&["delete", "app/shop", "--wait"]).ok();
    stage.run(&["drain", "cluster/edge-1"]).ok();
    stage.await_output(&["get", "clusters"], "Ready,Draining");
}
