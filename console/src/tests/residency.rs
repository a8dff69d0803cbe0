//! Channels that residency forbids, in `status`, `graph`, `describe` and `explain`.

use serde_json::{Value, json};

use super::fixture::Fixture;

const REASON: &str = "residency: media/origin is in \"eu\", and the data must stay in us";

fn channel(namespace: &str, name: &str, node: &str, forbidden: Option<&str>) -> Value {
    json!({"namespace": namespace, "app": "media", "name": name, "from": "origin", "node": node, "to": "media/cache:80",
           "status": "Down", "receivers": [], "connections": 0, "failed": 0, "sent": 0, "received": 0,
           "forbidden": forbidden})
}

fn fixture(residency: &str, channels: Vec<Value>) -> Fixture {
    let fixture = Fixture::new();
    let class = format!(
        "{{apiVersion: codeco.he-codeco.eu/v1alpha1, kind: SourceClass, metadata: {{name: press}}, \
         spec: {{folder: {{}}{residency}}}}}"
    );
    assert_eq!(fixture.run_with(&["apply", "-f", "-"], class).stdout, "sourceclass/press created\n");
    *fixture.fleet.channels.lock().unwrap() = serde_json::from_value(Value::Array(channels)).unwrap();
    fixture
}

fn forbidden_lines(fixture: &Fixture, arguments: &[&str]) -> Vec<String> {
    let stdout = fixture.run(arguments).stdout;
    let lines = stdout.lines().filter(|line| line.contains("forbidden"));
    lines.map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
}

#[test]
fn status_names_a_forbidden_channel_once_and_only_to_its_namespace() {
    let channels = vec![
        channel("default", "source", "edge-1/a", None),
        channel("default", "source", "edge-1/b", Some(REASON)),
        channel("default", "source", "edge-1/c", Some(REASON)),
        channel("own", "sums", "edge-1/a", Some("why")),
    ];
    let fixture = fixture(", residency: [us]", channels);
    let of_default = format!("channel source of app default/media is forbidden on edge-1/b: {REASON}");
    let of_own = "channel sums of app own/media is forbidden on edge-1/a: why";
    assert_eq!(forbidden_lines(&fixture, &["status"]), [of_default.as_str(), of_own]);
    assert!(fixture.run(&["status", "-o", "json"]).stdout.contains("ChannelsForbidden"));
    assert_eq!(forbidden_lines(&fixture, &["status", "--at", "1m"]), [""; 0]);

    let token = fixture.run(&["token", "create", "--api", "viewer", "--name", "team", "-n", "own"]).stdout;
    fixture.add_context("team", token.trim());
    assert_eq!(forbidden_lines(&fixture, &["status"]), [of_own]);
}

#[test]
fn status_counts_the_forbidden_channels_beyond_five() {
    let channels = (0..8).map(|number| channel("default", &format!("c{number}"), "edge-1/a", Some(REASON)));
    let lines = forbidden_lines(&fixture(", residency: [us]", channels.collect()), &["status"]);
    assert_eq!(lines[5..], ["3 more channels are forbidden"]);
}

#[test]
fn graph_marks_a_forbidden_channel_with_its_reason_in_every_format() {
    let fixture = fixture(", residency: [us]", vec![channel("default", "source", "edge-1/b", Some(REASON))]);
    assert_eq!(
        forbidden_lines(&fixture, &["graph"]),
        [format!("media/origin 1 of 1 ready - is forbidden to send to media/cache {REASON}")]
    );
    let label =
        r#"is forbidden to send to\nresidency: media/origin is in \"eu\", and the data must stay in us"#;
    assert_eq!(
        forbidden_lines(&fixture, &["graph", "-o", "dot"]),
        [format!("v2 -> v1 [label=\"{label}\", style=solid, color=red];")]
    );
    assert_eq!(
        forbidden_lines(&fixture, &["graph", "-o", "json"]),
        [format!("\"forbidden\": {}", json!(REASON))]
    );
}

#[test]
fn describe_and_explain_of_the_sender_name_its_forbidden_channel() {
    let channels = vec![
        channel("default", "source", "edge-1/b", Some(REASON)),
        channel("own", "sums", "edge-1/a", Some("why")),
    ];
    let fixture = fixture(", residency: [us]", channels);
    let expected =
        format!("Forbidden channels:\n  source of origin to media/cache:80, on edge-1/b: {REASON}\n");
    for command in ["describe", "explain"] {
        let shown = fixture.run(&[command, "app/media"]).stdout;
        assert!(shown.contains(&expected) && !shown.contains("sums"), "{shown}");
    }
}

#[test]
fn agents_are_not_asked_while_no_class_has_a_residency() {
    let fixture = fixture("", vec![channel("default", "source", "edge-1/b", Some(REASON))]);
    for command in ["status", "graph"] {
        assert_eq!(forbidden_lines(&fixture, &[command]), [""; 0]);
    }
}
