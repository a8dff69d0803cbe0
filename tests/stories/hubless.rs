//! The hub is killed. Running workloads are not disturbed, and agents accept new applications and place them
//! across clusters. A hub that returns with only its CA key learns the complete state. Meanwhile any agent answers
//! for every site, or says that it cannot.
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use codeco_console::local::RuntimeKind;
use codeco_tests::accounts::{audit, lost_records, mismatches};
use codeco_tests::{Fleet, FleetShape, Lease, Story, TestError, app, story, workloads};
use codeco_transport::identity::{JoinToken, MemberKey, TrustClock, write_private};
use codeco_transport::{JoinConfig, JoinError, join_fleet};
use serde_json::{Value, json};

use crate::stage::{Stage, scripts, until};

pub(crate) const STORIES: &[Story] = &[
    story!(fleet_works_without_its_hub_and_an_empty_hub_relearns_the_state, members: 5).on_every_change(),
    story!(without_a_hub_every_site_is_asked_or_shown_as_unknown, members: 5),
    story!(node_that_restarts_alone_names_its_replica_and_serves_its_log, members: 4),
];

/// The agent that answers in the hub's place. It does not lead, so it has no connection to the other cluster.
const PLAIN_AGENT: usize = 1;
const NODES: [&str; 4] = ["edge-1/node-1", "edge-1/node-2", "edge-2/node-1", "edge-2/node-2"];

/// Cluster and token of each ready replica, as known to the member that answers.
fn running(fleet: &Fleet) -> Result<BTreeMap<String, (String, String)>, String> {
    let replicas = fleet.replicas().map_err(|e| e.to_string())?;
    let ready = replicas.into_iter().filter(|row| row.ready);
    Ok(ready
        .map(|row| {
            let key = format!("{}/{}-{}", row.app, row.service, row.index);
            (key, (row.cluster.unwrap().to_string(), row.token.unwrap()))
        })
        .collect())
}

/// Waits until each listed application has that many ready replicas, and returns all ready replicas.
fn until_ready(fleet: &Fleet, expected: &[(&str, usize)]) -> BTreeMap<String, (String, String)> {
    let all = fleet.until("every replica is ready", |fleet| {
        let running = running(fleet)?;
        let count = |app: &str| running.keys().filter(|key| key.starts_with(&format!("{app}/"))).count();
        if expected.iter().all(|(app, wanted)| count(app) == *wanted) {
            Ok(running)
        } else {
            Err(format!("{running:#?}"))
        }
    });
    all.unwrap()
}

/// Tries to join the fleet with the join token in `text`.
fn try_token(fleet: &Fleet, text: &str) -> Result<(), JoinError> {
    let token: JoinToken = text.trim().parse().unwrap();
    let join = JoinConfig {
        bind: "127.0.0.1:0".parse().unwrap(),
        issuer: fleet.local.hub_udp(),
        token,
        clock: TrustClock::system(),
        deadline: Duration::from_secs(20),
    };
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(join_fleet(&join, &MemberKey::generate().unwrap())).map(|_| ())
}

fn fleet_works_without_its_hub_and_an_empty_hub_relearns_the_state() {
    let mut fleet = Fleet::start(FleetShape { clusters: 2, nodes: 2, lease: Lease::Long }).unwrap();
    // Two fenced replicas and two autonomous ones.
    let before_file = fleet.write_manifest("before", &app("before", 2, 2)).unwrap();
    fleet.codeco(&["apply", "-f", &before_file]).unwrap();
    let before = until_ready(&fleet, &[("before", 4)]);
    // Use up a join token now; the hub must still refuse it after losing its disk.
    let spent = fleet.codeco(&["token", "create", "--cluster", "edge-1"]).unwrap();
    let spent = spent.split_whitespace().find(|word| word.parse::<JoinToken>().is_ok()).unwrap().to_owned();
    try_token(&fleet, &spent).unwrap();

    // Kill the hub.
    fleet.local.kill_hub();
    // An agent answers instead: it shows the applications that it is home of, and accepts new ones.
    let spread = "  placement:\n    spread: {maxPerCluster: 2}\n";
    let after = app("after", 1, 3).replace("  placement:\n", spread);
    let after_file = fleet.write_manifest("after", &after).unwrap();
    let printed = fleet.codeco(&["apply", "-f", &after_file]).unwrap();
    assert!(printed.contains("created"), "{printed}");
    let after = until_ready(&fleet, &[("after", 4)]);
    let clusters: BTreeSet<&str> = after.values().map(|(cluster, _)| cluster.as_str()).collect();
    assert_eq!(clusters.len(), 2, "spread over all reachable clusters: {after:#?}");

    // One application's home is the hub, whose disk still exists, and the other's is an agent. Their journals
    // together account for every process.
    let earlier = fleet.until("the accounts of both homes balance", |fleet| {
        let (journals, violations) = audit(fleet.state()).map_err(|e| e.to_string())?;
        TestError::from_violations(violations).unwrap();
        let violations = mismatches(&journals, &workloads(|guard_id| journals.node_of(guard_id).is_some()));
        if violations.is_empty() { Ok(journals) } else { Err(violations.join("; ")) }
    });
    let earlier = earlier.unwrap();
    assert_eq!(earlier.home.replicas.len(), 8);

    // The hub returns with only its CA key.
    let state = fleet.local.hub_state();
    for entry in std::fs::read_dir(&state).unwrap().flatten().filter(|entry| entry.file_name() != "ca") {
        let path = entry.path();
        if path.is_dir() {
            std::fs::remove_dir_all(path).unwrap();
        } else {
            std::fs::remove_file(path).unwrap();
        }
    }
    fleet.local.start_hub().unwrap();
    fleet.local.wait_hub().unwrap();
    fleet.write_context().unwrap();
    let began = Instant::now();
    let seen = until_ready(&fleet, &[("after", 4), ("before", 4)]);
    println!("the full picture took {:?} from when the hub was ready", began.elapsed());
    // Each replica has the same cluster and token as before.
    for (replica, violations) in before.iter().chain(&after) {
        assert_eq!(seen.get(replica), Some(violations), "{replica} was touched");
    }
    let refused = try_token(&fleet, &spent).unwrap_err();
    assert!(matches!(refused, JoinError::Refused { .. }), "{refused}");
    let (journals, violations) = audit(fleet.state()).unwrap();
    TestError::from_violations([violations, lost_records(&earlier, &journals)].concat()).unwrap();
    let left = fleet.stop().unwrap();
    assert!(left.is_empty(), "{left:#?}");
}

/// Returns the list that `get KIND` prints at the plain agent.
fn list_at_agent(stage: &Stage, kind: &str) -> Result<Value, String> {
    let output = stage.run_at(PLAIN_AGENT, &["get", kind, "-o", "json"]);
    serde_json::from_str(&output.stdout).map_err(|_| output.stderr)
}

/// Returns the items of a list for which `field` has this value.
fn with<'a>(list: &'a Value, field: &str, value: &str) -> Vec<&'a Value> {
    list["items"].as_array().unwrap().iter().filter(|item| item[field] == value).collect()
}

fn without_a_hub_every_site_is_asked_or_shown_as_unknown() {
    let mut stage = Stage::new(2, 2, RuntimeKind::Process);
    stage.clusters_ready();
    let script = "echo hello; exec sleep 1000";
    stage.apply_and_wait(&scripts("shop", &[("web", script, json!({}))], &json!({"each": "node"})));
    until("every agent to take the token, and to list all replicas", || {
        for agent in 0..NODES.len() {
            let output = stage.run_at(agent, &["get", "replicas"]);
            if output.stdout.matches(" Running ").count() != NODES.len() {
                return Err(output.stdout + &output.stderr);
            }
        }
        Ok(())
    });
    let access = stage.fleet.access().unwrap();
    let context = json!({"name": "all", "server": access.server, "ca": access.ca, "token": access.token,
                         "members": stage.fleet.apis()});
    let contexts = json!({"current": "all", "contexts": [context]});
    write_private(&stage.contexts(), contexts.to_string().as_bytes()).unwrap();
    stage.fleet.kill_hub();

    until("the plain agent to show every node and what runs there", || {
        let nodes = list_at_agent(&stage, "nodes")?;
        let replicas = list_at_agent(&stage, "replicas")?;
        let counts = [with(&nodes, "status", "Ready").len(), with(&replicas, "phase", "Running").len()];
        if counts == [NODES.len(); 2] { Ok(()) } else { Err(format!("{nodes:#}{replicas:#}")) }
    });
    // A list lacks the part of a member that answers late.
    until("the plain agent to list the actors and the events of every node", || {
        let actors = list_at_agent(&stage, "actors")?;
        let events = list_at_agent(&stage, "events")?;
        let has_actors = NODES.iter().all(|node| !with(&actors, "member", node).is_empty());
        let has_events = with(&events, "reason", "Placed").len() == NODES.len();
        if has_actors && has_events { Ok(()) } else { Err(format!("{actors:#}{events:#}")) }
    });
    // Nodes show their links only to their own cluster, so the command must ask there.
    let links = list_at_agent(&stage, "links").unwrap();
    assert!(links["warnings"].to_string().contains("cluster edge-2 is not shown"), "{links:#}");
    stage.await_output(&["get", "links", "--cluster", "edge-2"], "edge-2/node-2");

    for index in 0..NODES.len() {
        let replica = format!("shop/web-{index}");
        stage.await_output(&["logs", &replica], "hello");
        assert_eq!(stage.run(&["exec", &replica, "--", "echo", "inside"]).ok(), "inside\n");
    }
    stage.run(&["cordon", "edge-2/node-2"]).ok();
    stage.await_output(&["describe", "node/edge-2/node-2"], "Cordoned=True");
    // A user who reaches only one agent is told where the order can be given.
    let refused = stage.run_at(PLAIN_AGENT, &["uncordon", "edge-2/node-2"]).failed_with_exit_code(5);
    assert!(refused.contains(&stage.agent("edge-2/node-2").api().to_string()), "{refused}");

    stage.fleet.kill_agent(2);
    stage.fleet.kill_agent(3);
    until("the dead site to be unknown", || {
        let clusters = list_at_agent(&stage, "clusters")?;
        let replicas = list_at_agent(&stage, "replicas")?;
        let is_unknown =
            with(&clusters, "name", "edge-2").iter().any(|cluster| cluster["status"] == "Unknown")
                && clusters["warnings"].to_string().contains("cluster edge-2 is not shown")
                && with(&replicas, "phase", "Unknown").len() == 2;
        if is_unknown { Ok(()) } else { Err(format!("{clusters:#}{replicas:#}")) }
    });
    // An empty list would pass for the site's answer.
    for kind in ["sources", "endpoints"] {
        let refused =
            stage.run_at(PLAIN_AGENT, &["get", kind, "--cluster", "edge-2"]).failed_with_exit_code(5);
        assert!(
            refused.contains("cluster edge-2 is not shown") && !refused.contains("serves the API"),
            "{refused}"
        );
    }
    until("the leader that was connected to the dead one to know it as dead", || {
        let nodes = stage.list(&["get", "nodes", "--cluster", "edge-2"]);
        let is_dead = |node: &Value| node["status"] == "Unknown" && node["lead"] == false;
        if !nodes.is_empty() && nodes.iter().all(is_dead) { Ok(()) } else { Err(format!("{nodes:#?}")) }
    });
}

fn node_that_restarts_alone_names_its_replica_and_serves_its_log() {
    let mut stage = Stage::new(1, 3, RuntimeKind::Process);
    stage.clusters_ready();
    let script = "echo hello; exec sleep 1000";
    stage.apply_and_wait(&scripts("shop", &[("web", script, json!({}))], &json!({"each": "node"})));
    for agent in 0..3 {
        until("the agent to take the token", || {
            let output = stage.run_at(agent, &["get", "replicas"]);
            if output.stdout.contains(" Running ") { Ok(()) } else { Err(output.stderr) }
        });
    }
    stage.fleet.kill_hub();
    (0..3).for_each(|agent| stage.fleet.kill_agent(agent));

    // Two of the nodes are standbys, and list the application.
    let mut unlisted = Vec::new();
    for agent in 0..3 {
        stage.fleet.start_agent(agent).unwrap();
        let warning = until("the agent to mention the application", || {
            let output = stage.run_at(agent, &["get", "apps"]);
            let is_mentioned = output.stdout.contains("shop") || output.stderr.contains("shop");
            if is_mentioned { Ok(output.stderr) } else { Err(output.stdout + &output.stderr) }
        });
        if let Some((_, rest)) = warning.split_once("this node also runs ") {
            let replica = rest.split(',').next().unwrap();
            assert!(stage.run_at(agent, &["logs", replica]).ok().contains("hello"));
            assert_eq!(stage.run_at(agent, &["exec", replica, "--", "echo", "inside"]).ok(), "inside\n");
            unlisted.push(agent);
        }
        stage.fleet.kill_agent(agent);
    }
    assert!(!unlisted.is_empty());
}
