//! Tests of `graph`.

use codeco_api::graph::GraphView;
use serde_json::{Value, json};

use super::fixture::Fixture;
use super::fleet::NOW;

/// An id as a topic or a device may state it.
const ODD_ID: &str = "a\"]; \\N &lt;\n";

fn camera(id: &str, state: &str, used_by: &Value) -> Value {
    json!({"class": "camera", "id": id, "cluster": "edge-1", "node": "edge-1-b", "state": state, "since": NOW,
           "staleAfterMs": 30_000, "exclusive": true, "residency": ["eu"], "usedBy": used_by, "ageMs": 0})
}

fn fixture(used_id: &str) -> Fixture {
    let user = |app: &str| json!([{"namespace": "default", "app": app, "service": "origin", "index": 0, "node": "edge-1-b"}]);
    let sources = json!([
        camera(used_id, "Fresh", &user("media")),
        camera(used_id, "Gone", &json!([])),
        camera("spare", "Gone", &json!([])),
        camera("taken", "Gone", &json!([])),
        camera("taken", "Fresh", &user("unlisted")),
    ]);
    let fixture = Fixture::new();
    *fixture.fleet.sources.lock().unwrap() = serde_json::from_value(sources).unwrap();
    fixture
}

#[test]
fn graph_leads_from_a_used_source_over_its_services_to_their_node_and_counts_the_others() {
    let fixture = fixture("front");
    let table = fixture.run(&["graph"]).stdout;
    let rows: Vec<String> =
        table.lines().map(|row| row.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
    assert_eq!(
        rows,
        [
            "NAME STATE REGIONS RELATION OTHER",
            "camera/front fresh on edge-1/edge-1-b eu feeds media/origin",
            "camera others: 1 fresh, 1 gone eu - -",
            "media/cache not listed - - -",
            "media/origin 1 of 1 ready - runs on edge-1/edge-1-b",
            "media/origin 1 of 1 ready - sends to media/cache",
        ]
    );

    let graph: GraphView = serde_json::from_str(&fixture.run(&["graph", "-o", "json"]).stdout).unwrap();
    let is_vertex = |id: &String| graph.vertices.iter().any(|vertex| vertex.id == *id);
    assert_eq!(graph.edges.iter().filter(|edge| is_vertex(&edge.from) && is_vertex(&edge.to)).count(), 3);
}

#[test]
fn id_of_a_source_stays_text_in_dot() {
    let dot = fixture(ODD_ID).run(&["graph", "-o", "dot"]).stdout;
    let label =
        r#"  v4 [label="camera/a\"]; \\N &amp;lt; \nfresh on edge-1/edge-1-b\nstays in eu", shape=ellipse];"#;
    assert!(dot.lines().any(|line| line == label), "{dot}");
    assert!(dot.contains("  v4 -> v3 [label=\"feeds\", style=solid];\n"), "{dot}");
}
