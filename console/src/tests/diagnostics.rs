//! Tests of the diagnostic and operational commands: links, `doctor`, selectors, faults and node removal.
//!
//! `fixture.fleet` is a fake with fixed data that records each call as a line of text.

use super::fixture::{CommandOutput, Fixture};
use super::fleet::{self, NOW};
use crate::failure::ExitClass;
use crate::render::{Row, TableOptions, table};

/// Runs a command and asserts that it succeeds.
fn run_ok(fixture: &Fixture, arguments: &[&str]) -> CommandOutput {
    let output = fixture.run(arguments);
    assert_eq!(output.class, ExitClass::Done, "{arguments:?}: {}", output.stderr);
    output
}

/// Renders `rows` as a wide table.
fn wide<R: Row>(rows: &[R]) -> String {
    table(rows, NOW).render(TableOptions { wide: true, all_namespaces: true, paint: false })
}

#[test]
fn links_show_measured_estimated_and_unknown_values() {
    insta::assert_snapshot!(wide(&fleet::links()), @r"
    FROM              TO                STATE        RTT       JITTER    LOSS   SOURCE      AGE     LEAST     ERROR   MTU
    edge-1/edge-1-a   edge-1/edge-1-b   up           1.23 ms   0.09 ms   0.4%   measured    600ms   0.90 ms   -       1452
    edge-1/edge-1-b   edge-1/edge-1-a   down         -         -         -      measured    9s      -         -       -
    edge-1/edge-1-a   edge-2/edge-2-a   unmeasured   24.6 ms   -         -      estimated   700ms   -         ±12%    -
    ");
    let mut relayed = fleet::links();
    relayed[0].via = Some("hub-1".into());
    assert!(wide(&relayed).contains("measured via hub-1   600ms"), "{}", wide(&relayed));
    let fixture = Fixture::new();
    // The line counts include the header.
    assert_eq!(run_ok(&fixture, &["get", "links"]).stdout.lines().count(), 4);
    assert_eq!(run_ok(&fixture, &["get", "ln", "edge-2/edge-2-a"]).stdout.lines().count(), 2);
    let json = run_ok(&fixture, &["get", "links", "-o", "json"]).stdout;
    let list: codeco_protocol::api::List<codeco_protocol::api::LinkView> =
        serde_json::from_str(&json).unwrap();
    assert_eq!(list.items, fleet::links());
    assert!(json.contains("\"rttUs\": 1234") && !json.contains("null"), "unknown values are omitted: {json}");
}

#[test]
fn doctor_lists_failures_first_with_advice_and_exits_with_code_1() {
    let fixture = Fixture::new();
    let output = fixture.run(&["doctor"]);
    assert_eq!((output.class, output.class.code(), output.stderr.as_str()), (ExitClass::Unhealthy, 1, ""));
    let lines: Vec<&str> = output.stdout.lines().collect();
    assert!(lines[1].starts_with("FAILED") && lines[1].contains("has expired"), "{}", output.stdout);
    assert!(output.stdout.contains("next: edge-1/edge-1-b certificate: reach a hub"), "{}", output.stdout);
    assert!(output.stdout.ends_with("4 checks: 1 failed, 0 warnings\n"), "{}", output.stdout);
    let healthy = run_ok(&fixture, &["doctor", "--node", "edge-1-a", "-o", "wide"]).stdout;
    assert!(
        healthy.contains("DID") && healthy.contains("agrees") && !healthy.contains("next: "),
        "{healthy}"
    );
    let json = run_ok(&fixture, &["doctor", "--node", "edge-1-a", "-o", "json"]).stdout;
    let view: codeco_protocol::api::DoctorView = serde_json::from_str(&json).unwrap();
    assert_eq!(view.checks.len(), 3);
}

#[test]
fn doctor_detects_unreachable_udp_without_a_context() {
    let silent = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap().to_string();
    let fixture = Fixture::new();
    std::fs::remove_file(fixture.contexts()).unwrap();
    let output = fixture.run(&["doctor", "--hub", &address]);
    assert_eq!(output.class, ExitClass::Unhealthy, "{}", output.stderr);
    assert!(output.stdout.contains(&format!("hub {address}")), "{}", output.stdout);
    assert!(output.stdout.contains("3 datagrams were sent and none was answered"), "{}", output.stdout);
    assert!(output.stdout.contains("allow UDP to"), "{}", output.stdout);
    drop(silent);
    let closed = fixture.run(&["doctor", "--hub", &address]).stdout;
    assert!(closed.contains("nobody listens there"), "{closed}");
    assert_ne!(fixture.run(&["doctor"]).class, ExitClass::Done, "without a hub there is nothing to ask");
}

#[test]
fn node_is_described_with_every_fact_its_source_and_its_age() {
    let text = run_ok(&Fixture::new(), &["describe", "node", "edge-1-a"]).stdout;
    assert!(text.contains("os                   Debian 13 (discovered, at most 30s old)"), "{text}");
    assert!(text.contains("data-source/camera   rtsp://c (declared, at most 120ms old)"), "{text}");
}

#[test]
fn selector_is_normalised_and_validated_before_the_request() {
    let fixture = Fixture::new();
    run_ok(&fixture, &["get", "nodes", "-l", "zone=a, tier != test,disk in (ssd, nvme),!old"]);
    assert_eq!(fixture.fleet.calls(), ["nodes zone=a,tier!=test,disk in (nvme,ssd),!old"]);
    let wrong = fixture.run(&["get", "nodes", "-l", "zone=a,disk in ssd"]);
    assert_eq!(wrong.class, ExitClass::Usage);
    assert!(wrong.stderr.contains("found \"disk in ssd\", expected KEY=VALUE"), "{}", wrong.stderr);
    let misplaced = fixture.run(&["get", "links", "-l", "a=b"]);
    assert!(misplaced.stderr.contains("--selector is not for links, but for "), "{}", misplaced.stderr);
    // Only the first, valid selector has reached the hub.
    assert_eq!(fixture.fleet.calls().len(), 1);
}

#[test]
fn decision_filters_are_passed_to_the_hub() {
    let fixture = Fixture::new();
    let arguments = [
        "get",
        "decisions",
        "--app",
        "media",
        "--replica",
        "origin-0",
        "--cluster",
        "edge-1",
        "--since",
        "1h",
    ];
    run_ok(&fixture, &arguments);
    let call = fixture.fleet.calls().remove(0);
    for part in ["media", "origin-0", "edge-1", "since: Some("] {
        assert!(call.contains(part), "{part} in {call}");
    }
    assert_eq!(fixture.run(&["get", "decisions", "--since", "yesterday"]).class, ExitClass::Usage);
    assert_eq!(fixture.run(&["get", "nodes", "--since", "1h"]).class, ExitClass::Usage);
}

#[test]
fn every_fault_kind_reaches_its_target_members() {
    let fixture = Fixture::new();
    let stdout = run_ok(&fixture, &["fault", "partition", "cluster/edge-1", "--for", "30s"]).stdout;
    assert_eq!(stdout, "edge-1/edge-1-a is cut off for 30 s\nedge-1/edge-1-b is cut off for 30 s\n");
    run_ok(
        &fixture,
        &["fault", "delay", "edge-1/a", "--by", "50ms", "--jitter", "5ms", "--from", "edge-1/b,hub"],
    );
    run_ok(&fixture, &["fault", "loss", "hub", "--share", "2.5%"]);
    run_ok(&fixture, &["fault", "pause", "node/edge-1/a", "--for", "10s"]);
    run_ok(&fixture, &["fault", "kill", "edge-1/a"]);
    run_ok(&fixture, &["fault", "heal", "hub"]);
    let calls = fixture.fleet.calls();
    let expected = [
        "fault edge-1/edge-1-a Network { from: OtherClusters, inbound: true, outbound: true",
        "fault edge-1/edge-1-b Network { from: OtherClusters",
        "fault edge-1/a Network { from: Members([\"edge-1/b\", \"hub\"]), inbound: false, outbound: false, \
         loss_per_million: 0, delay_us: 50000, jitter_us: 5000, seconds: 60 }",
        "fault hub Network { from: Everybody, inbound: false, outbound: false, loss_per_million: 25000",
        "fault edge-1/a Pause { seconds: 10 }",
        "fault edge-1/a Kill",
        "fault hub Heal",
    ];
    let calls: Vec<&String> = calls.iter().filter(|call| call.starts_with("fault")).collect();
    assert_eq!(calls.len(), expected.len(), "{calls:#?}");
    for (call, expected) in calls.iter().zip(expected) {
        assert!(call.starts_with(expected), "{call}\n{expected}");
    }
    let as_operator = fixture.run(&["--context", "operator", "fault", "kill", "edge-1/a"]);
    assert_eq!(as_operator.class, ExitClass::Refused, "faults are for admins");
    assert_eq!(fixture.run(&["fault", "kill", "cluster/nowhere"]).class, ExitClass::NotFound);
}

#[test]
fn name_of_a_machine_that_was_installed_anew_means_the_node_that_lives() {
    let fixture = Fixture::new();
    let mut predecessor = fleet::nodes().remove(0);
    predecessor.status = codeco_protocol::api::NodeStatus::Unknown;
    predecessor.version = "earlier".to_owned();
    // A view of a node that has just died may be younger than that of one that rests.
    predecessor.age_ms = 1;
    fixture.fleet.more_nodes.lock().unwrap().push(predecessor);
    assert!(!run_ok(&fixture, &["describe", "node/edge-1-a"]).stdout.contains("earlier"));
    run_ok(&fixture, &["cordon", "edge-1/edge-1-a"]);
    run_ok(&fixture, &["drain", "edge-1-a"]);
    run_ok(&fixture, &["node", "leave", "edge-1/edge-1-a"]);
    let forgotten = fixture.fleet.calls().into_iter().filter(|call| call.starts_with("forget "));
    assert_eq!(forgotten.count(), 2, "the node that has left is forgotten too, not only its predecessor");
}

#[test]
fn node_leave_needs_an_admin_and_also_forgets_the_node() {
    let fixture = Fixture::new();
    let output = run_ok(&fixture, &["node", "leave", "edge-1/b"]);
    assert_eq!(output.stdout, "node/edge-1/b left\n");
    assert_eq!(output.stderr, "warning: node edge-1/c is not connected\n");
    // The last word of a `forget` call is its `force` flag.
    assert_eq!(fixture.fleet.calls(), ["leave edge-1/b", "forget edge-1/b false"]);
    let refused = fixture.run(&["--context", "operator", "node", "leave", "edge-1/b"]);
    assert_eq!(refused.class, ExitClass::Refused, "like draining, it needs an admin");
    assert_eq!(fixture.run(&["node", "leave", "b"]).class, ExitClass::Usage);
}

#[test]
fn node_forget_needs_a_full_name_and_an_operator() {
    let fixture = Fixture::new();
    let output = run_ok(&fixture, &["--context", "operator", "node", "forget", "node/edge-1/b"]);
    assert_eq!(output.stdout, "node/edge-1/b forgotten\n");
    assert_eq!(output.stderr, "warning: node edge-1/c is not connected\n");
    run_ok(&fixture, &["node", "forget", "edge-1/b", "--force"]);
    assert_eq!(fixture.fleet.calls(), ["forget edge-1/b false", "forget edge-1/b true"]);
    assert_eq!(fixture.run(&["node", "forget", "b"]).class, ExitClass::Usage);
    assert_eq!(fixture.run(&["--context", "viewer", "node", "forget", "edge-1/b"]).class, ExitClass::Refused);
}

#[test]
fn rebalance_shows_its_score_terms_and_moves_only_with_apply() {
    let fixture = Fixture::new();
    let preview = run_ok(&fixture, &["--context", "viewer", "rebalance", "edge-1", "--moves", "5"]);
    insta::assert_snapshot!(preview.stdout, @r"
    cluster/edge-1: 1 of 4 replicas would be better placed elsewhere

    NAMESPACE   REPLICA      FROM   TO   GAIN
    default     shop/web-1   a      b    0.7500

    NAMESPACE   REPLICA     STAYS-ON   WITH
    default     shop/db-0   a          claim books

    TERM     NOW      AFTER
    load     1.0000   1.0000
    spread   1.0000   0.0000
    moves    0.0000   0.2500
    total    2.0000   1.2500

    Nothing was moved: `codeco rebalance edge-1 --apply` does it.
    ");
    let stdout = run_ok(&fixture, &["--context", "operator", "rebalance", "--apply", "-o", "json"]).stdout;
    let json: serde_json::Value = serde_json::from_str(&stdout).unwrap();
    assert_eq!(json[0]["applied"], true);
    // A call lists the cluster, the limit on moves (20 by default) and the `apply` flag.
    assert_eq!(fixture.fleet.calls(), ["rebalance edge-1 5 false", "rebalance edge-1 20 true"]);
    let refused = fixture.run(&["--context", "viewer", "rebalance", "edge-1", "--apply"]);
    assert_eq!(refused.class, ExitClass::Refused);
    assert_eq!(fixture.run(&["rebalance", "--apply", "--dry-run"]).class, ExitClass::Usage);
}

#[test]
fn brake_is_released_by_an_operator_and_shown_beside_the_status_of_its_cluster() {
    let fixture = Fixture::new();
    let output = run_ok(&fixture, &["--context", "operator", "brake", "release", "cluster/edge-1"]);
    assert_eq!(
        output.stdout,
        "cluster/edge-1: circuit breaker closed, 4 replicas are rescheduled\n\
         cluster/edge-1 counts as lost: its replicas may start elsewhere by the rules of their applications\n"
    );
    let stdout = run_ok(&fixture, &["brake", "release", "edge-1", "--output", "json"]).stdout;
    let json: serde_json::Value = serde_json::from_str(&stdout).unwrap();
    assert_eq!(json, serde_json::json!({"cluster": "edge-1", "replicas": 4, "home": true}));
    assert_eq!(fixture.fleet.calls(), ["brake edge-1", "brake edge-1"]);
    let refused = fixture.run(&["--context", "viewer", "brake", "release", "edge-1"]);
    assert_eq!(refused.class, ExitClass::Refused);

    let mut cluster = super::fleet::cluster();
    assert_eq!(crate::render::clusters::status(&cluster), "Degraded");
    cluster.conditions = serde_json::from_value(serde_json::json!([
        {"type": "Braked", "status": "True", "reason": "MostNodesMissing", "message": "m", "lastTransitionTime": 0}
    ]))
    .unwrap();
    assert_eq!(crate::render::clusters::status(&cluster), "Degraded,Braked");
}
