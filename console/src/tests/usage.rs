//! Tests of `get usage` and `recommend`, and of learned use in `describe`, `explain` and `plan`.

use codeco_protocol::api::{
    NodeUsageView, RecommendationView, ReplicaUsageView, ServiceUsageView, WeekView, load_manifests,
};
use codeco_protocol::units::Bytes;
use codeco_protocol::usage::MIB;
use serde_json::{Value, json};

use super::fixture::Fixture;
use super::fleet::{self, NOW};
use crate::failure::ExitClass;
use crate::render::recommendations::exact_memory;

fn amount(millicores: u64, mebibytes: u64) -> Value {
    json!({"cpu": millicores, "memory": mebibytes * MIB})
}

fn figures() -> Value {
    json!({
        "used": amount(180, 90), "promised": amount(40, 115), "requested": amount(1_500, 1_024), "cpuLimit": 2_000,
        "memoryPeak": 96 * MIB, "throttledShare": 0.02, "memoryKills": 1,
    })
}

fn merged<T: serde::de::DeserializeOwned>(mut names: Value, figures: &Value) -> T {
    names.as_object_mut().unwrap().extend(figures.as_object().unwrap().clone());
    serde_json::from_value(names).unwrap()
}

/// Returns a trimmed copy, and one on a node that cannot measure.
pub(super) fn replicas() -> Vec<ReplicaUsageView> {
    let names = |service: &str, index: u32, node: &str| {
        json!({"namespace": "default", "app": "media", "service": service, "index": index, "cluster": "edge-1",
               "node": node})
    };
    let unmeasured = json!({"promised": amount(100, 64), "requested": amount(100, 64)});
    vec![
        merged(names("origin", 0, "edge-1-b"), &figures()),
        merged(names("cache", 1, "edge-1-a"), &unmeasured),
    ]
}

pub(super) fn services() -> Vec<ServiceUsageView> {
    let names = json!({"namespace": "default", "app": "media", "service": "origin", "copies": 2, "copiesMeasured": 1});
    vec![merged(names, &figures())]
}

pub(super) fn nodes() -> Vec<NodeUsageView> {
    let names = json!({"cluster": "edge-1", "node": "edge-1-b", "capacity": amount(4_000, 8_192), "copies": 1,
                       "copiesMeasured": 1});
    vec![merged(names, &figures())]
}

/// Returns a week that is quiet but for Tuesday afternoon.
pub(super) fn week() -> WeekView {
    let hourly: Vec<u32> = (0..168).map(|hour| if hour == 38 { 210 } else { 30 }).collect();
    serde_json::from_value(json!({
        "hoursMeasured": 168, "hoursMissing": 0, "peak": amount(210, 100), "peakHour": 38, "p95": amount(30, 100),
        "mean": amount(32, 100), "inDoubt": false, "hourlyCpu": hourly, "hourlyMemoryMib": vec![100; 168],
    }))
    .unwrap()
}

pub(super) fn recommendations() -> Vec<RecommendationView> {
    serde_json::from_value(json!([
        {"namespace": "default", "app": "media", "service": "origin", "replicas": 2, "requested": amount(1_500, 1_024),
         "recommended": amount(250, 1_024), "frees": amount(2_500, 0), "adds": amount(0, 0), "week": week(),
         "containers": [{"name": "main", "requested": amount(1_500, 1_024), "recommended": amount(250, 1_024)}]},
        {"namespace": "default", "app": "media", "service": "cache", "replicas": 1, "requested": amount(100, 64),
         "frees": amount(0, 0), "adds": amount(0, 0), "notes": ["no advice: nothing is measured"]},
    ]))
    .unwrap()
}

pub(super) fn manifest() -> Value {
    let origin = json!({"name": "main", "image": "origin:1", "resources": {"limits": {"cpu": "1.5", "memory": "1Gi"}}});
    json!({
        "apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "CodecoApp",
        "metadata": {"name": "media", "namespace": "default"},
        "spec": {"codecoapp-msspec": [
            {"serviceName": "origin", "podspec": {"containers": [origin]}},
            {"serviceName": "cache", "podspec": {"containers": [{"name": "main", "image": "cache:1"}]}},
        ]},
    })
}

/// Returns the lines of a table with single spaces between its cells.
fn rows(text: &str) -> Vec<String> {
    text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
}

#[test]
fn usage_shows_what_is_not_measured_as_unknown_and_names_the_node() {
    let fixture = Fixture::new();
    let output = fixture.run(&["get", "usage"]);
    let expected = [
        "NAME NODE CPU PROMISE REQUEST LIMIT THROTTLED MEMORY PROMISE REQUEST LIMIT KILLS",
        "media/origin-0 edge-1/edge-1-b 180m 40m 1500m 2 2.0% 90Mi 115Mi 1Gi - 1",
        "media/cache-1 edge-1/edge-1-a unknown 100m 100m - unknown unknown 64Mi 64Mi - unknown",
    ];
    assert_eq!(rows(&output.stdout), expected);
    assert!(output.stderr.contains("warning: node edge-1/edge-1-a cannot measure"), "{}", output.stderr);
    let json: Value =
        serde_json::from_str(&fixture.run(&["get", "usage", "cache-1", "-o", "json"]).stdout).unwrap();
    assert_eq!(json["items"][0]["service"], "cache");
    assert_eq!(json["items"][0].get("used"), None);
}

#[test]
fn usage_is_summed_by_service_and_by_node() {
    let fixture = Fixture::new();
    let first_row = |by: &str| rows(&fixture.run(&["get", "usage", "--by", by]).stdout)[1].clone();
    assert!(first_row("service").starts_with("media/origin 1/2 180m 40m 1500m"));
    assert!(first_row("node").starts_with("edge-1/edge-1-b 4/8Gi 1/1 180m"));
    assert_eq!(fixture.run(&["get", "nodes", "--by", "node"]).class, ExitClass::Usage);
    assert_eq!(fixture.run(&["get", "usage", "--by", "node", "--app", "media"]).class, ExitClass::Usage);
}

#[test]
fn option_that_does_not_filter_a_kind_is_pointed_out() {
    let fixture = Fixture::new();
    let warnings = |kind: &str| fixture.run(&["get", kind, "--app", "media"]).stderr;
    assert!(warnings("nodes").contains("warning: --app does not filter nodes"));
    assert!(!warnings("usage").contains("does not filter"));
}

#[test]
fn request_is_said_to_count_only_until_the_week_is_whole() {
    let lines: Vec<_> = recommendations().iter().map(crate::render::weeks::awaited).collect();
    assert_eq!(lines[0], None);
    assert!(lines[1].as_ref().unwrap().contains("until its week is whole (hours missing: 168)"));
}

#[test]
fn recommend_shows_the_evidence_what_is_freed_and_why_a_service_has_no_advice() {
    let fixture = Fixture::new();
    let expected = [
        "SERVICE REPLICAS HOURS CPU-REQUEST PEAK PEAK-AT-UTC P95 MEMORY-REQUEST PEAK P95",
        "media/origin 2 168/168 1500m -> 250m 210m Tue 14:00 30m 1Gi 100Mi 100Mi",
        "media/cache 1 0/168 100m - - - 64Mi - -",
        "",
        "media/cache: no advice: nothing is measured",
        "The lower requests free 2500m of CPU in all.",
        "To roll them out: codeco recommend app/media -n default -o patch | codeco apply -f -",
    ];
    assert_eq!(rows(&fixture.run(&["recommend", "media"]).stdout), expected);
    assert_eq!(fixture.run(&["recommend", "app/other"]).class, ExitClass::NotFound);
}

#[test]
fn patch_is_the_whole_manifest_with_only_the_changed_requests_written() {
    let fixture = Fixture::new();
    *fixture.fleet.manifests.lock().unwrap() = vec![manifest()];
    let patch = fixture.run(&["recommend", "-o", "patch"]).stdout;
    let mut expected = manifest();
    expected["spec"]["codecoapp-msspec"][0]["podspec"]["containers"][0]["resources"]["requests"] =
        json!({"cpu": "250m"});
    assert_eq!(load_manifests("patch", &patch), load_manifests("expected", &expected.to_string()));
    assert_eq!(fixture.run_with(&["apply", "-f", "-"], &patch).class, ExitClass::Done);
}

#[test]
fn memory_in_a_patch_reads_back_exactly() {
    let texts = [1_280 * MIB, 2_048 * MIB, 1_000_000_000, 1_001].map(|bytes| exact_memory(Bytes(bytes)));
    assert_eq!(texts, ["1280Mi", "2Gi", "1G", "1001"]);
}

#[test]
fn describe_shows_the_promise_of_a_trimmed_copy_and_its_week() {
    let fixture = Fixture::new();
    let learned =
        "up to 210m of CPU on Tuesdays at 14:00 UTC and 100Mi of memory (168 of 168 hours measured)";
    let bars = "Mon ▂▂▂▂▂▂▂▂ Tue ▂▂▂▂█▂▂▂ Wed";
    let replica = fixture.run(&["describe", "replica/media/origin-0"]).stdout;
    for part in ["cpu 180m, memory 90Mi", "cpu 40m, memory 115Mi (by its learned use)", learned, bars] {
        assert!(replica.contains(part), "{part} in {replica}");
    }
    let app = fixture.run(&["describe", "app/media"]).stdout;
    for part in ["\nUsage:\n", "cannot measure", learned, bars, "cache: nothing yet"] {
        assert!(app.contains(part), "{part} in {app}");
    }
    let plan = fixture.run_with(&["plan", "-f", "-"], manifest().to_string()).stdout;
    assert!(plan.contains(&format!("learned of web: {learned}")), "{plan}");
}

#[test]
fn explain_says_what_learned_use_has_added() {
    let mut decision = fleet::node_decision();
    decision.usage = vec!["not on a: its peak meets that of db".to_owned()];
    let details = crate::render::explain::render(&decision, NOW, false);
    assert!(details.contains("\n  use at that time: not on a: its peak meets that of db\n"), "{details}");
    let state = crate::render::present::render("media", &[], &fleet::replicas(), &[decision], false);
    assert!(state.contains("\n  origin-0: not on a: its peak meets that of db\n"), "{state}");
}
