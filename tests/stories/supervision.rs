//! Actors that panic in a running fleet. Their supervisors restart them, or give up and report that clearly,
//! while everything else keeps running.

use std::collections::BTreeSet;

use crate::stage::{Stage, scripts, until, workspace};
use codeco_console::local::{self, Api, LocalFleet, RuntimeKind};
use codeco_protocol::api::{ActorState, ActorView};
use codeco_tests::{Fleet, Story, story};
use serde_json::{Value, json};

pub(crate) const STORIES: &[Story] = &[
    story!(actor_that_panics_once_is_restarted_without_disturbing_replicas, members: 5).on_every_change(),
    story!(operator_restarts_every_actor_without_a_failure_or_harm_to_a_copy, members: 3),
    story!(node_without_the_link_to_its_guard_loses_its_replicas, members: 4),
    story!(crash_looping_ledger_does_not_keep_its_replicas_under_a_long_lease, members: 4),
    story!(actor_that_keeps_panicking_makes_its_process_not_ready, members: 5),
];

/// Returns a client of the hub alone. The fleet's own turns to an agent when the hub's API restarts, and stays there.
pub(crate) fn hub_api(fleet: &Fleet) -> Api {
    Api::new(&fleet.local.access().unwrap(), Vec::new()).unwrap()
}

/// Returns the actors of a member by path, once all run and `is_expected` holds for one.
fn running_actors(
    fleet: &LocalFleet,
    member: &str,
    is_expected: impl Fn(&ActorView) -> bool,
) -> Vec<ActorView> {
    let hub = Api::new(&fleet.access().unwrap(), Vec::new()).unwrap();
    until(&format!("all actors of {member} to run"), || {
        let mut actors: Vec<ActorView> = hub.list("actors")?;
        actors.retain(|actor| actor.member == member);
        actors.sort_by(|one, other| one.name.split('/').cmp(other.name.split('/')));
        let all_run = actors.iter().all(|actor| actor.state == ActorState::Running);
        if all_run && actors.iter().any(&is_expected) { Ok(actors) } else { Err(format!("{actors:#?}")) }
    })
}

/// Makes each actor of a member panic, and waits until it is back. Calls `check` after the root and after each of
/// its subtrees. A supervisor comes before its children, so that its restart hides no fault of theirs. Returns
/// the paths.
pub(crate) fn panic_at_every_actor(fleet: &Fleet, member: &str, mut check: impl FnMut(&str)) -> Vec<String> {
    let mut actors = running_actors(&fleet.local, member, |_| true);
    let paths: Vec<String> = actors.iter().map(|actor| actor.name.clone()).collect();
    let subtree_of = |path: &str| path.split('/').take(2).collect::<Vec<_>>().join("/");
    for subtree in paths.chunk_by(|one, other| subtree_of(one) == subtree_of(other)) {
        for path in subtree {
            let before = actors.iter().find(|actor| actor.name == *path).unwrap().restarts;
            fleet.codeco(&["fault", "panic", path, "--member", member]).unwrap();
            actors = running_actors(&fleet.local, member, |actor| {
                actor.name == *path && actor.restarts > before && actor.last_error.is_some()
            });
        }
        check(&subtree[0]);
    }
    // No actor has failed for another reason, such as the absence of its neighbour.
    for actor in running_actors(&fleet.local, member, |_| true) {
        assert_eq!(actor.last_error.as_deref(), Some("a fault was injected"), "{member}: {}", actor.name);
    }
    paths
}

/// An actor's row in `codeco get actors`. Fails if its member is unreachable, as it is after a restart of its
/// links until it has redialled.
fn try_actor(stage: &Stage, member: &str, name: &str) -> Result<Value, String> {
    let mut actors = stage.list(&["get", "actors"]);
    let suffix = format!("/{name}");
    let found =
        actors.iter().position(|a| a["member"] == member && a["name"].as_str().unwrap().ends_with(&suffix));
    found
        .map(|index| actors.swap_remove(index))
        .ok_or_else(|| format!("no actor {name} on {member}: {actors:#?}"))
}

/// Waits until the member is reachable and returns the actor's row.
fn actor(stage: &Stage, member: &str, name: &str) -> Value {
    until(&format!("{name} on {member} to be listed"), || try_actor(stage, member, name))
}

/// Waits until an actor is in `state` and has been restarted at least `restarts` times.
fn await_actor_state(stage: &Stage, member: &str, name: &str, state: &str, restarts: u64) -> Value {
    until(&format!("{member} {name} to be {state} after {restarts} restarts or more"), || {
        let found = try_actor(stage, member, name)?;
        let is_expected = found["state"] == state && found["restarts"].as_u64() >= Some(restarts);
        if is_expected { Ok(found) } else { Err(found.to_string()) }
    })
}

fn actor_that_panics_once_is_restarted_without_disturbing_replicas() {
    // Two clusters of two nodes.
    let stage = Stage::new(2, 2, RuntimeKind::Simulated);
    stage.apply(&workspace("deploy/examples/media-streaming.yaml"));
    let tokens = stage.tokens();
    // Each pair: a member, and one of its actors. `netma` monitors the network, and `mdm` collects metadata.
    for (member, name) in [
        ("edge-1/node-2", "ledger"),
        ("edge-1/node-2", "workloads"),
        ("edge-1/node-2", "netma"),
        ("edge-2/node-2", "mdm"),
        ("edge-2/node-1", "elector"),
        ("edge-1/node-1", "links"),
        ("hub", "home"),
        ("hub", "links"),
        ("hub", "clusters"),
    ] {
        let before = actor(&stage, member, name);
        assert_eq!(before["restarts"], 0, "{before}");
        let printed = stage.run(&["fault", "panic", &format!("actor/{name}"), "--member", member]).ok();
        assert!(printed.contains(&format!("actor/{name} of {member} panics once")), "{printed}");

        let after = await_actor_state(&stage, member, name, "Running", 1);
        assert!(after["lastError"].as_str().unwrap().contains("a fault was injected"), "{after}");
        let path = after["name"].as_str().unwrap();
        let failed = stage.event(member, "ActorFailed", "a fault was injected", 1);
        assert_eq!((&failed["type"], &failed["object"]["kind"]), (&"Warning".into(), &"Actor".into()));
        stage.event(member, "ActorRestarting", path, 1);
        stage.assert_undisturbed(&tokens, path);
    }
    // The actors that have failed lead the fleet's worst, and each tells its time and cause.
    let worst = &stage.list(&["get", "actors", "--worst"])[0];
    assert!(worst["finding"].as_str().is_some_and(|finding| finding.starts_with("failed ")), "{worst}");
    let ledger = stage.run(&["describe", "actor/ledger", "--member", "edge-1/node-2"]).ok();
    assert!(ledger.contains("ago   a fault was injected") && ledger.contains("promises: "), "{ledger}");
    // The restarted actors work: a new application is placed.
    let text = std::fs::read_to_string(workspace("deploy/examples/media-streaming.yaml")).unwrap();
    let second = text
        .replace("name: media-streaming", "name: second")
        .replace("appName: media-streaming", "appName: second");
    stage.run_with(&["apply", "-f", "-"], &second).ok();
    assert_eq!(stage.replicas_ready().len(), 2 * tokens.len());
}

fn operator_restarts_every_actor_without_a_failure_or_harm_to_a_copy() {
    let stage = Stage::new(1, 2, RuntimeKind::Process);
    let placement = json!({ "replicas": 2, "partitionPolicy": "fence", "spread": { "maxPerNode": 1 } });
    let manifest = scripts("db", &[("db", "sleep 600", json!({}))], &placement);
    stage.run_with(&["apply", "--wait", "-f", "-"], &manifest.to_string()).ok();
    let tokens = stage.replicas_ready();
    for member in ["hub", "edge-1/node-1"] {
        for ActorView { name, .. } in running_actors(&stage.fleet, member, |_| true) {
            let restart = || stage.run(&["restart", &format!("actor/{name}"), "--member", member]);
            if name.ends_with("/session-server") {
                assert!(restart().failed_with_exit_code(1).contains("starts only with the process"));
                continue;
            }
            let actors = running_actors(&stage.fleet, member, |_| true);
            let before = actors.iter().find(|actor| actor.name == name).unwrap().restarts;
            // An actor that is still starting with its supervisor is listed as running, and refuses.
            until(&format!("{name} of {member} to take the order"), || {
                let output = restart();
                if output.stdout.contains("restarts") { Ok(()) } else { Err(output.stderr) }
            });
            running_actors(&stage.fleet, member, |actor| actor.name == name && actor.restarts > before);
        }
        for actor in running_actors(&stage.fleet, member, |_| true) {
            assert_eq!((actor.failures, actor.last_error), (0, None), "{member}: {}", actor.name);
        }
        stage.event(member, "ActorRestartOrdered", "acm/home", 1);
    }
    assert_eq!(stage.replicas_ready(), tokens);
    assert!(stage.run(&["audit"]).ok().contains("actor/agent/swm/node/ledger"));
}

fn actor_that_keeps_panicking_makes_its_process_not_ready() {
    let stage = Stage::new(2, 2, RuntimeKind::Simulated);
    // Drop the spread limit: with a copy on each of two nodes, a displaced replica would have no node left.
    let text = std::fs::read_to_string(workspace("deploy/examples/media-streaming.yaml")).unwrap();
    let text = text.replace("        spread: {maxPerNode: 1}\n", "");
    // Services connected by ASSURED channels would all be placed in one cluster.
    let text = text.replace("ASSURED", "BESTEFFORT");
    stage.run_with(&["apply", "-f", "-"], &text).ok();
    stage.replicas_ready();
    let before = stage.tokens();
    // Each value of `before` is `CLUSTER/NODE TOKEN`.
    let nodes: BTreeSet<&str> = before.values().map(|place| place.split_once(' ').unwrap().0).collect();
    let (without_netma, without_ledger) = (*nodes.first().unwrap(), *nodes.last().unwrap());
    assert_ne!(without_netma, without_ledger, "replicas run on several nodes: {before:#?}");

    // A monitoring actor fails: the node keeps its replicas and reports the problem.
    panic_until_given_up(&stage, without_netma, "netma");
    assert_eq!(stage.replicas_ready(), before, "a node without NetMA goes on");
    assert_eq!(actor(&stage, without_netma, "ledger")["state"], "Running");

    // The ledger fails: the node can make no promises, so its replicas move.
    panic_until_given_up(&stage, without_ledger, "ledger");
    until("what the node said last to be shown as the past", || {
        let rows = stage.list(&["get", "replicas"]);
        let (cluster, node) = without_ledger.split_once('/').unwrap();
        let is_on_node = |row: &&Value| row["cluster"] == cluster && row["node"] == node;
        let not_stale: Vec<&Value> = rows
            .iter()
            .filter(is_on_node)
            .filter(|row| row["ready"] == true || row["stale"] != true)
            .collect();
        if not_stale.is_empty() { Ok(()) } else { Err(format!("{not_stale:#?}")) }
    });
    until(&format!("replicas to leave {without_ledger}"), || {
        let tokens = stage.replicas_ready();
        let stayed = tokens.values().filter(|place| place.starts_with(&format!("{without_ledger} "))).count();
        if stayed == 0 && tokens.len() == before.len() { Ok(()) } else { Err(format!("{tokens:#?}")) }
    });

    // The other actors of both processes, and the rest of the fleet, keep running.
    for member in [without_netma, without_ledger] {
        assert_eq!(local::get(stage.http(member), "/healthz").unwrap().0, 200);
        assert_eq!(actor(&stage, member, "links")["state"], "Running");
    }
    let members = ["edge-1/node-1", "edge-1/node-2", "edge-2/node-1", "edge-2/node-2", "hub"];
    for member in members.into_iter().filter(|member| ![without_netma, without_ledger].contains(member)) {
        assert_eq!(local::get(stage.http(member), "/readyz").unwrap(), (200, "ok\n".into()));
    }
}

fn node_without_the_link_to_its_guard_loses_its_replicas() {
    fence_replica_leaves_the_node_whose_actor_fails(&Stage::new(1, 3, RuntimeKind::Process), "guard");
}

/// Each retry of the ledger asks for a lease, and the chart's lease outlasts the usual pause between retries.
fn crash_looping_ledger_does_not_keep_its_replicas_under_a_long_lease() {
    let stage = Stage::with(1, 3, RuntimeKind::Process, vec!["--lease-ms".into(), "30000".into()], |_| {});
    fence_replica_leaves_the_node_whose_actor_fails(&stage, "ledger");
}

fn fence_replica_leaves_the_node_whose_actor_fails(stage: &Stage, actor: &str) {
    let manifest = "
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {name: db}
spec:
  codecoapp-msspec:
    - serviceName: db
      podspec: {terminationGracePeriodSeconds: 1, containers: [{name: db, image: none, command: [sleep, '600']}]}
  placement: {replicas: 1, partitionPolicy: fence}
";
    stage.run_with(&["apply", "-f", "-"], manifest).ok();
    // Each value is `CLUSTER/NODE TOKEN`.
    let node = || stage.replicas_ready().values().next().unwrap().split_once(' ').unwrap().0.to_owned();
    let before = node();
    panic_until_given_up(stage, &before, actor);
    until(&format!("the replica to leave {before}"), || {
        let now = node();
        if now == before { Err(now) } else { Ok(()) }
    });
}

/// Makes an actor panic until its supervisor gives up, and checks how that is reported.
fn panic_until_given_up(stage: &Stage, member: &str, name: &str) {
    let object = format!("actor/{name}");
    stage.run(&["fault", "panic", &object, "--member", member, "--times", "1000"]).ok();
    // The supervisor restarts the actor five times, and gives up at the sixth failure.
    let found = await_actor_state(stage, member, name, "GivenUp", 5);
    let path = found["name"].as_str().unwrap();
    let event = stage.event(member, "ActorGivenUp", path, 1);
    let message = event["message"].as_str().unwrap();
    assert!(message.contains("failed 6 times within 60s, last: a fault was injected"), "{message}");

    let (status, body) = local::get(stage.http(member), "/readyz").unwrap();
    assert_eq!(status, 503, "{body}");
    assert!(body.contains(&format!("actor {path} is given up on")), "{body}");
    until(&format!("{member} to be shown as not ready"), || {
        let nodes = stage.list(&["get", "nodes"]);
        let full_name = |node: &Value| {
            format!("{}/{}", node["cluster"].as_str().unwrap(), node["name"].as_str().unwrap())
        };
        let node = nodes.iter().find(|node| full_name(node) == member).unwrap();
        let conditions = node["conditions"].to_string();
        let is_shown = node["status"] == "NotReady" && conditions.contains(path);
        if is_shown { Ok(()) } else { Err(node.to_string()) }
    });
    let described = stage.run(&["describe", &format!("node/{member}")]).ok();
    assert!(described.contains(&format!("actor {path} is given up on")), "{described}");
    let doctor = stage.run(&["doctor"]).stdout;
    assert!(doctor.contains(&format!("actor {path}")), "{doctor}");
}
