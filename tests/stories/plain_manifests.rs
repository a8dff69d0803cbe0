//! Plain Kubernetes manifests, applied directly to nodes without Kubernetes.

use codeco_console::local::RuntimeKind;
use codeco_tests::{Story, story};
use serde_json::json;

use crate::stage::Stage;

pub(crate) const STORIES: &[Story] = &[story!(stateful_replicas_keep_their_names_and_their_data, members: 5)];

fn stateful_replicas_keep_their_names_and_their_data() {
    let stage = Stage::new(2, 2, RuntimeKind::Process);
    stage.clusters_ready();
    let mut container = json!({
        "name": "db",
        "command": ["sh", "-c", "echo >>$POD; echo $HOSTNAME $(wc -l <$POD) $(uname -n) $(ls).; exec sleep 1000"],
        "env": [{"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}],
        "workingDir": stage.folder(),
    });
    // Mounts and host names need `CAP_SYS_ADMIN`.
    let is_privileged = codeco_node_agent::guard::probe_namespaces().is_ok();
    if is_privileged {
        container["workingDir"] = json!(stage.folder().join("data"));
        container["volumeMounts"] = json!([{"name": "data", "mountPath": container["workingDir"]}]);
    }
    let input = json!({
        "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db"},
        "spec": {
            "replicas": 3,
            "podManagementPolicy": "Parallel",
            "template": {"spec": {"containers": [container]}},
            "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": {}}],
        },
    });
    let run = |arguments: &[&str]| {
        stage
            .run_with(&[arguments, &["-f", "-", "--name", "shop", "--wait"]].concat(), &input.to_string())
            .ok()
    };
    let await_starts = |count: u32| {
        for name in ["db-0", "db-1", "db-2"] {
            let isolated = if is_privileged { format!("{name} {name}.") } else { String::new() };
            stage.await_output(&["logs", &format!("shop/{name}")], &format!("{name} {count} {isolated}"));
        }
    };
    run(&["apply", "--cluster", "edge-2"]);
    await_starts(1);
    assert!(stage.list(&["get", "replicas"]).iter().all(|replica| replica["cluster"] == "edge-2"));
    assert!(run(&["apply", "--cluster", "edge-2"]).contains("unchanged"));
    stage.run(&["restart", "app/shop", "--wait"]).ok();
    await_starts(2);

    run(&["delete"]);
    for claim in ["data-db-0", "data-db-1", "data-db-2"] {
        stage.await_output(&["get", "nodes", "-o", "json"], claim);
    }
    run(&["apply", "--cluster", "edge-2"]);
    await_starts(3);
}
