//! Nodes that come when the token of the installation is gone. They join with the standing token of their cluster.

use codeco_tests::until;
use codeco_transport::identity::JoinToken;
use serde_json::Value;

use super::life::NODES;
use super::pods::{Program, object};
use super::stage::{Stage, node};

/// The ids of the hub's open join tokens.
fn open_tokens(stage: &Stage) -> Vec<String> {
    let listed: Value =
        serde_json::from_str(&stage.codeco(&["token", "list", "-o", "json"]).unwrap()).unwrap();
    let of_nodes = listed["items"].as_array().unwrap().iter().filter(|token| token["kind"] == "join");
    of_nodes.map(|token| token["name"].as_str().unwrap().to_owned()).collect()
}

/// Waits until the Secret holds an open token, and returns its id.
fn standing_token(stage: &Stage) -> String {
    let template = "go-template={{.data.token | base64decode}}";
    let found = until("the leader has stored an open token", || {
        let text = stage
            .cluster
            .kubectl(&["-n", "codeco", "get", "secret", "codeco-standing-token", "-o", template], "");
        let token = text.map_err(|error| error.to_string())?.parse::<JoinToken>();
        let id = token.map_err(|error| error.to_string())?.id.to_string();
        if open_tokens(stage).contains(&id) { Ok(id) } else { Err(id) }
    });
    found.unwrap()
}

/// Adds a fourth node with the empty disk `disk`, and waits until its agent has a lease.
fn add_machine(stage: &Stage, disk: &str) -> Program {
    let added = node(NODES + 1);
    let on_node = format!("--field-selector=spec.nodeName={}", added.name);
    stage.cluster.add_nodes(&[added]).unwrap();
    let pod = until("the node has an agent's pod", || {
        let pods = object(
            &stage.cluster,
            &["-n", "codeco", "pods", "-l", "app.kubernetes.io/name=codeco-node-agent", &on_node],
        );
        pods["items"].get(0).cloned().ok_or_else(String::new)
    });
    let folder = stage.folder.path().join(disk);
    let mut agent =
        Program::for_pod(&stage.cluster, pod.unwrap(), "agent", stage.addresses.for_pod(4), &folder);
    agent.start();
    agent.wait();
    agent
}

/// Continues an installation in the namespace `codeco`, whose cluster is `edge`.
pub(super) fn join_with_the_standing_token(stage: &Stage) {
    let kubectl = |arguments: &[&str], input: &str| stage.cluster.kubectl(arguments, input).unwrap();
    let brief = stage.codeco(&["token", "create", "--cluster", "edge", "--ttl", "10s"]).unwrap();
    let brief_id = brief.trim().parse::<JoinToken>().unwrap().id.to_string();
    let first = standing_token(stage);
    for other in open_tokens(stage).iter().filter(|id| ![&first, &brief_id].contains(id)) {
        stage.codeco(&["token", "revoke", other]).unwrap();
    }
    kubectl(&["-n", "codeco", "delete", "secret", "codeco-join"], "");
    let mut agent = add_machine(stage, "first-disk");
    let trail = stage.codeco(&["audit", "-o", "json"]).unwrap();
    assert!(trail.contains("standing join token") && trail.contains(&format!("token/{first}")), "{trail}");

    // The machine is replaced by one of the same name, and the user's Secret holds a token that has expired.
    agent.stop();
    let name = node(NODES + 1).name;
    kubectl(&["delete", "node", &name], "");
    kubectl(
        &["-n", "codeco", "delete", "pods", "--force", &format!("--field-selector=spec.nodeName={name}")],
        "",
    );
    kubectl(
        &["-n", "codeco", "create", "secret", "generic", "codeco-join", "--from-file=token=/dev/stdin"],
        &brief,
    );
    let expired = until("only the standing token is open", || {
        let open = open_tokens(stage);
        if open == [first.clone()] { Ok(()) } else { Err(format!("{open:?}")) }
    });
    expired.unwrap();
    let _agent = add_machine(stage, "second-disk");

    // A revoked member may have read the token, so the cluster gets another.
    let nodes: Value = serde_json::from_str(&stage.codeco(&["get", "nodes", "-o", "json"]).unwrap()).unwrap();
    let replaced =
        nodes["items"].as_array().unwrap().iter().find(|node| node["name"] == name.as_str()).unwrap();
    stage.codeco(&["cert", "revoke", replaced["id"].as_str().unwrap()]).unwrap();
    let second = standing_token(stage);
    assert_ne!(second, first);
    assert_eq!(open_tokens(stage), [second]);
}
