//! The fake fleet's log of changes, and the tests of the summary, the stream and the filters.

use std::io::{BufRead as _, BufReader, Write as _};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use codeco_api::ApiRole;
use codeco_api::feed::{
    AppRow, ChangesQuery, ChangesView, Feed, MemberTraits, NodeRow, ReplicaRow, RowQuery, SummaryView,
    UpdateView,
};
use codeco_api::fleet::ApiError;
use codeco_protocol::api::List;
use codeco_protocol::ids::Namespace;
use serde_json::json;
use tokio::sync::Semaphore;

use super::fake_fleet::FakeFleet;
use super::fixture::Fixture;
use super::fleet::NOW;
use super::roles::{request, status};

pub(crate) fn summary() -> SummaryView {
    let shop = json!({"kind": "App", "namespace": "default", "app": "shop"});
    serde_json::from_value(json!({
        "at": NOW, "member": "hub", "isHub": true, "cursor": "a-1", "historySince": NOW.0 - 3_600_000,
        "counts": {
            "clusters": 2, "clustersWell": 1, "clustersDegraded": 0, "clustersSilent": 1, "clustersUnknown": 0,
            "nodes": 4, "nodesReady": 2, "apps": 3, "appsWell": 2, "appsChanging": 0, "appsShort": 1,
            "appsUnknown": 0, "replicasWanted": 6, "replicasReady": 5,
        },
        "clusters": [{"name": "edge-1", "health": "Well", "nodes": 2, "nodesReady": 2, "replicas": 5}],
        "attention": [{
            "cause": "AppsShort", "message": "app shop is short of replicas", "since": NOW.0 - 90_000, "count": 1,
            "subjects": [shop], "next": "look at its log", "command": "codeco logs replica/shop/web-0",
        }],
        "changes": [{
            "at": NOW.0 - 95_000, "subject": shop, "type": "Normal", "from": "Well", "to": "Changing",
            "message": "app shop is applied, as generation 2", "by": "shop-ci",
        }],
        "warnings": [],
    }))
    .unwrap()
}

#[async_trait]
impl Feed for FakeFleet {
    fn traits(&self) -> MemberTraits {
        MemberTraits { is_hub: true, takes_faults: false }
    }

    fn stream_places(&self) -> Arc<Semaphore> {
        Arc::clone(self.stream_places.get_or_init(|| Arc::new(Semaphore::new(0))))
    }

    async fn summary(&self, _: &[Namespace], _: Option<u64>) -> SummaryView {
        summary()
    }

    async fn changes(&self, _: &[Namespace], query: &ChangesQuery) -> ChangesView {
        let mut items = summary().changes;
        items.retain(|change| query.selects(&change.subject));
        ChangesView { items, ..ChangesView::default() }
    }

    async fn app_rows(&self, _: &[Namespace], _: &RowQuery) -> Result<List<AppRow>, ApiError> {
        Ok(List::new("AppRow", Vec::new()))
    }

    async fn node_rows(&self, _: &[Namespace], _: &RowQuery) -> Result<List<NodeRow>, ApiError> {
        Ok(List::new("NodeRow", Vec::new()))
    }

    async fn replica_rows(&self, _: &[Namespace], _: &RowQuery) -> Result<List<ReplicaRow>, ApiError> {
        Ok(List::new("ReplicaRow", Vec::new()))
    }

    /// Every second cursor brings a change. The others bring nothing, as a change in another namespace does.
    async fn update(&self, _: &[Namespace], after: Option<&str>, _: Duration) -> UpdateView {
        let summary = summary();
        let Some(version) = after.and_then(|after| after.strip_prefix("a-")?.parse::<u64>().ok()) else {
            return UpdateView {
                cursor: summary.cursor.clone(),
                summary: Some(summary),
                ..UpdateView::default()
            };
        };
        UpdateView {
            from: after.map(str::to_owned),
            cursor: format!("a-{}", version + 1),
            counts: Some(summary.counts),
            changes: if version.is_multiple_of(2) { summary.changes } else { Vec::new() },
            ..UpdateView::default()
        }
    }
}

/// Opens a stream as a viewer, and returns its updates.
fn watch(fixture: &Fixture, token: &str) -> impl Iterator<Item = UpdateView> + use<> {
    let mut stream = fixture.tls();
    stream.write_all(request("GET", "watch", "", Some(token)).as_bytes()).unwrap();
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    lines.filter_map(|line| Some(serde_json::from_str(line.strip_prefix("data: ")?).unwrap()))
}

#[test]
fn stream_continues_its_last_message_repeats_nothing_and_ends_with_its_token() {
    let fixture = Fixture::new();
    fixture.fleet.stream_places().add_permits(1);
    let viewer = fixture.token_of(ApiRole::Viewer);
    let mut updates = watch(&fixture, &viewer);
    assert_eq!(updates.next().unwrap().summary, Some(summary()));
    let next = updates.next().unwrap();
    assert_eq!((next.from.as_deref(), next.cursor.as_str()), (Some("a-1"), "a-3"));
    assert_eq!((next.counts, next.changes.len()), (None, 1));

    let second = fixture.raw(request("GET", "watch", "", Some(&viewer)).as_bytes());
    assert!(status(&second) == 503 && second.contains("too-many-streams"), "{second}");

    fixture.tokens.revoke("viewer").unwrap();
    // A stream that stays open goes on with updates, so this ends either way.
    assert!(updates.take(50).count() < 50);
}

#[test]
fn confined_token_is_refused_the_rows_and_changes_of_another_namespace() {
    let fixture = Fixture::new();
    let token = fixture.run(&["token", "create", "--api", "viewer", "--name", "team", "-n", "own"]).stdout;
    let get = |path: &str| fixture.raw(request("GET", path, "", Some(token.trim())).as_bytes());
    for path in ["summary/apps", "summary/replicas", "changes"] {
        let statuses =
            ["own", "other"].map(|namespace| status(&get(&format!("{path}?namespace={namespace}"))));
        assert_eq!(statuses, [200, 403], "{path}");
    }
    assert!(get("whoami").contains(r#""name":"team","role":"viewer","namespaces":["own"]"#));
}

#[test]
fn lists_are_filtered_by_state_and_text() {
    let fixture = Fixture::new();
    assert!(fixture.run(&["get", "apps", "--state", "running", "--search", "MED"]).stdout.contains("media"));
    for filter in [["--state", "degraded"], ["--search", "shop"]] {
        assert_eq!(fixture.run(&["get", "apps", filter[0], filter[1]]).stdout, "");
    }
    let refused = fixture.run(&["get", "apps", "--state", "ill"]).stderr;
    assert!(refused.contains("Pending, Placing, Progressing, Running"), "{refused}");
    let misplaced = fixture.run(&["get", "links", "--state", "up"]).stderr;
    assert!(misplaced.contains("--state is not for links"), "{misplaced}");
}

#[test]
fn status_names_the_trouble_its_next_step_and_the_last_changes() {
    let fixture = Fixture::new();
    assert_eq!(
        fixture.run(&["status"]).stdout,
        "\
Clusters  1 of 2 healthy, 1 unreachable
Nodes     2 of 4 ready
Apps      2 of 3 healthy, 1 degraded
Replicas  5 of 6 ready

Needs attention
  app shop is short of replicas (for 90s)
    Next: look at its log
    Run:  codeco logs replica/shop/web-0

Last changes
  95s ago  app shop is applied, as generation 2, by shop-ci
"
    );
    assert!(fixture.run(&["get", "changes"]).stdout.contains("shop-ci"));
    assert_eq!(fixture.run(&["get", "changes", "--app", "media"]).stdout, "");
}
