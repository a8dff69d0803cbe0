//! The summary of a fleet, its past and its stream, while an agent dies, the hub restarts, and the hub is dead.

use codeco_console::local::{Api, RuntimeKind};
use codeco_hub::api::feed::{
    AttentionCause, ChangeView, ChangesView, ClusterHealth, NodeRow, ReplicaRow, SummaryView,
};
use codeco_protocol::api::{List, NodeStatus, NodeView, ReplicaPhase};
use codeco_protocol::units::WallTime;
use codeco_tests::{Story, story};
use serde_json::json;

use crate::stage::{Stage, scripts, until};
use crate::watching::Watch;

pub(crate) const STORIES: &[Story] =
    &[story!(summary_keeps_true_times_and_the_past_across_the_hubs_death, members: 5)];

/// Starts `codeco get changes --watch` with a confined token.
fn watch_changes(stage: &Stage, token: &str) -> Watch {
    let access = stage.fleet.access().unwrap();
    let context = json!({
        "current": "team",
        "contexts": [{"name": "team", "server": access.server, "ca": access.ca, "token": token}],
    });
    let contexts = stage.folder().join("team.yaml");
    codeco_transport::identity::write_private(&contexts, context.to_string().as_bytes()).unwrap();
    Watch::start(&contexts, "changes")
}

/// Applies an application with one replica on each node.
fn apply(stage: &Stage, namespace: &str, name: &str) {
    let mut manifest = scripts(name, &[("web", "sleep 999", json!({}))], &json!({"each": "node"}));
    manifest["metadata"]["namespace"] = namespace.into();
    stage.run_with(&["apply", "-f", "-"], &manifest.to_string()).ok();
}

fn summary_where(api: &Api, what: &str, holds: impl Fn(&SummaryView) -> bool) -> SummaryView {
    until(what, || {
        let summary: SummaryView = api.request("summary", None)?;
        if holds(&summary) { Ok(summary) } else { Err(format!("{summary:#?}")) }
    })
}

fn has(summary: &SummaryView, cause: AttentionCause) -> bool {
    summary.attention.iter().any(|entry| entry.cause == cause)
}

/// Asserts that the second node of the second cluster was ready at a time, with a replica of each application.
fn assert_ran(api: &Api, at: WallTime) {
    let query = format!("at={}&cluster=edge-2&node=node-2", at.0);
    let nodes: List<NodeRow> = api.request(&format!("summary/nodes?{query}"), None).unwrap();
    assert!(matches!(&nodes.items[..], [node] if node.status == NodeStatus::Ready), "{nodes:#?}");
    let replicas: List<ReplicaRow> = api.request(&format!("summary/replicas?{query}"), None).unwrap();
    let phases: Vec<_> = replicas.items.iter().map(|replica| replica.phase).collect();
    assert_eq!(phases, [ReplicaPhase::Running; 2], "{replicas:#?}");
}

fn summary_keeps_true_times_and_the_past_across_the_hubs_death() {
    let mut stage = Stage::new(2, 2, RuntimeKind::Simulated);
    stage.clusters_ready();
    let hub = Api::new(&stage.fleet.access().unwrap(), Vec::new()).unwrap();
    let token = stage.run(&["token", "create", "--api", "viewer", "--name", "team", "-n", "team"]).ok();
    let watch = watch_changes(&stage, token.trim());
    apply(&stage, "default", "secret");
    apply(&stage, "team", "shop");
    let is_well = |summary: &SummaryView| summary.counts.replicas_ready == 8 && summary.attention.is_empty();
    summary_where(&hub, "all replicas to be ready", is_well);
    // The lead's own log is asked later, so it must have the replicas too.
    let mut access = stage.fleet.access().unwrap();
    let no_hub = codeco_tests::ClosedPort::bind();
    access.server.clone_from(&no_hub.url);
    let at_agent =
        |name: &str| Api::new(&access, vec![format!("https://{}", stage.agent(name).api())]).unwrap();
    let lead = at_agent("edge-2/node-1");
    let bystander = at_agent("edge-1/node-2");
    let victim = stage.agent("edge-2/node-2").api();
    let victim = stage.fleet.agents().iter().position(|agent| agent.api() == victim).unwrap();
    until("the leader to have its cluster's replicas", || {
        let rows: List<ReplicaRow> = lead.request("summary/replicas?cluster=edge-2&state=running", None)?;
        if rows.items.len() == 4 { Ok(()) } else { Err(format!("{rows:#?}")) }
    });
    let before = summary_where(&hub, "the fleet to be well", is_well).at;

    stage.fleet.kill_agent(victim);
    let summary = summary_where(&hub, "the death to need attention", |it| has(it, AttentionCause::NodesDown));
    let down: List<NodeView> = hub.request("nodes?state=down", None).unwrap();
    let last_heard = down.items[0].conditions[0].last_transition_time;
    assert!(before <= last_heard && last_heard <= summary.at, "{last_heard:?} is not from {before:?} on");
    assert_ran(&hub, before);

    stage.fleet.kill_hub();
    let is_told = |it: &SummaryView| has(it, AttentionCause::HubSilent) && has(it, AttentionCause::NodesDown);
    summary_where(&bystander, "an agent to tell of the hub and of the other cluster", is_told);
    assert_ran(&bystander, before);

    stage.fleet.start_hub().unwrap();
    stage.fleet.wait_hub().unwrap();
    let is_heard = |it: &SummaryView| it.clusters[0].health == ClusterHealth::Well && it.warnings.is_empty();
    summary_where(&hub, "the hub to hear its sites again", is_heard);
    let down: List<NodeRow> = hub.request("summary/nodes?state=down", None).unwrap();
    assert_eq!(down.items.iter().map(|node| node.since).collect::<Vec<_>>(), [Some(last_heard)]);
    assert_ran(&hub, before);
    let changes: ChangesView =
        hub.request(&format!("changes?since={}&cluster=edge-1", before.0), None).unwrap();
    assert_eq!(changes.gaps.len(), 1, "{changes:#?}");
    let is_of_replica = |change: &ChangeView| change.subject.app.is_some();
    assert!(
        changes.items.iter().all(is_of_replica),
        "a cluster that was well all along has changed: {changes:#?}"
    );

    apply(&stage, "team", "later");
    let created = "app team/later is created";
    let told = watch.until(created, |change: &ChangeView| change.message.contains(created));
    let created: Vec<_> = told.iter().filter(|change| change.message == "app team/shop is created").collect();
    assert!(matches!(created[..], [change] if change.by.is_some()), "{told:#?}");
    assert!(told.iter().all(|change| !change.message.contains("secret")), "{told:#?}");

    // The restarted hub has never heard the dead node, and learns of it from the lead.
    stage.await_output(&["describe", "node/edge-2/node-2"], "Unknown");
    stage.await_output(&["node", "forget", "edge-2/node-2"], "forgotten");
    summary_where(&hub, "the three applications to be ready on the three other nodes", |it| {
        it.counts.replicas_ready == 9 && it.attention.is_empty()
    });
    stage.run(&["node", "forget", "edge-2/node-2"]).failed_with_exit_code(3);
}
