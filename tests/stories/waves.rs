//! Changes in waves on real processes.

use codeco_console::local::RuntimeKind;
use codeco_protocol::api::WINDOW_LABEL;
use codeco_tests::{Story, story};
use serde_json::{Value, json};

use crate::stage::{Stage, scripts};

pub(crate) const STORIES: &[Story] = &[
    story!(bad_version_stops_at_one_cluster_and_good_one_waits_for_a_window, members: 4),
    story!(failed_version_is_rolled_back_and_stays_out, members: 2),
];

/// The application `shop`, with a replica in each cluster that runs `script`.
fn shop(script: &str) -> Value {
    let rollout = json!({"waves": [1, "100%"], "soak": "2s", "progressDeadline": "30s"});
    scripts("shop", &[("web", script, json!({}))], &json!({"each": "cluster", "rollout": rollout}))
}

fn bad_version_stops_at_one_cluster_and_good_one_waits_for_a_window() {
    let stage = Stage::with(3, 1, RuntimeKind::Process, Vec::new(), |fleet| {
        fleet.add_agent_args(2, ["--cluster-label", &format!("{WINDOW_LABEL}=never")]);
    });
    stage.clusters_ready();
    let status = ["rollout", "status", "app/shop"];
    stage.apply_and_wait(&shop("exec sleep 1000"));
    stage.await_output(&status, "generation 1 is in 3 of 3 clusters");
    let before = stage.replicas_ready();

    let bad =
        stage.run_with(&["apply", "-f", "-", "--wait", "--timeout", "90s"], &shop("exit 1").to_string());
    assert!(bad.code != 0 && bad.stderr.contains("stopped in wave 1 of 2"), "{bad:?}");
    stage.event("hub", "RolloutStopped", "generation 2 of web", 1);
    stage.run(&["rollback", "app/shop", "--wait"]).ok();
    let after = stage.replicas_ready();
    assert_eq!(
        after.iter().filter(|(name, token)| before[*name] != **token).count(),
        1,
        "{before:?} {after:?}"
    );

    let good = shop("exec sleep 2000").to_string();
    let plan = stage.run_with(&["plan", "-f", "-"], &good);
    assert!(plan.stderr.contains("would wait in cluster edge-3: its window never opens"), "{plan:?}");
    stage.run_with(&["apply", "-f", "-"], &good).ok();
    let waiting = stage.await_output(&status, "generation 4 is in 2 of 3 clusters");
    assert!(waiting.contains("its window never opens"), "{waiting}");
    stage.run_with(&["apply", "-f", "-", "--emergency", "leak", "--wait"], &good).ok();
    stage.await_output(&status, "generation 4 is in 3 of 3 clusters");

    let agents = stage.run(&["rollout", "agents", "--to", "99.0.0"]).ok();
    assert!(agents.starts_with("wave 1 of 3: upgrade ") && agents.contains("never opens"), "{agents}");
}

fn failed_version_is_rolled_back_and_stays_out() {
    let stage = Stage::with(1, 1, RuntimeKind::Process, Vec::new(), |_| {});
    stage.clusters_ready();
    stage.apply_and_wait(&shop("exec sleep 1000"));
    let mut bad = shop("exit 1");
    bad["spec"]["placement"]["rollout"] =
        json!({"waves": [1], "progressDeadline": "3s", "autoRollback": true});
    let said = "generation 2 was rolled back to generation 1: web has failed in edge-1";
    for printed in ["configured (generation 2", "unchanged (generation 3"] {
        let applied = stage.run_with(&["apply", "-f", "-", "--wait"], &bad.to_string());
        assert!(applied.code != 0 && applied.stderr.contains(said), "{applied:?}");
        assert!(applied.stdout.contains(printed), "{applied:?}");
    }
    stage.event("hub", "RolledBack", said, 1);
    stage.await_output(&["rollout", "status", "app/shop"], "generation 3 is in 1 of 1 cluster");
    for (command, code) in
        [(&["rollout", "status"][..], 1), (&["history"], 0), (&["explain"], 0), (&["describe"], 0)]
    {
        let output = stage.run(&[command, &["app/shop"]].concat());
        assert!(output.code == code && output.stdout.contains(said), "{command:?}: {output:?}");
    }
    let again = stage.run(&["rollback", "app/shop"]).failed_with_exit_code(3);
    assert!(again.contains("an earlier version"), "the failed and the restored one are passed over: {again}");
}
