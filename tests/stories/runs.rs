//! The runs of jobs with real processes: their list, `codeco run`, retries and the deadline.

use codeco_console::local::RuntimeKind;
use codeco_tests::{Story, story};
use serde_json::json;

use crate::stage::{Stage, scripts};

pub(crate) const STORIES: &[Story] = &[story!(runs_are_ordered_limited_and_listed_without_a_hub, members: 2)];

fn runs_are_ordered_limited_and_listed_without_a_hub() {
    let mut stage = Stage::new(1, 1, RuntimeKind::Process);
    stage.clusters_ready();
    let said = stage.folder().join("said");
    let say = |word: &str| format!("echo {word} $CODECO_RUN >> {}", said.display());
    let job = |policy: &str| json!({"podspec": {"restartPolicy": policy}});
    let late = json!({"podspec": {"restartPolicy": "OnFailure", "activeDeadlineSeconds": 1}});
    let backup = say("backup");
    let flaky = say("flaky") + "; exit 3";
    let services = [
        ("web", "exec sleep 1000", json!({})),
        ("backup", backup.as_str(), job("Never")),
        ("flaky", flaky.as_str(), job("OnFailure")),
        ("late", "exec sleep 1000", late),
    ];
    let yearly = json!({"schedule": "@yearly"});
    let placement = json!({"timeZone": "Asia/Tokyo", "services": {
        "backup": yearly, "late": yearly, "flaky": {"schedule": "@yearly", "backoffLimit": 2},
    }});
    stage.apply_and_wait(&scripts("shop", &services, &placement));
    let waiting = stage.await_output(&["get", "replicas", "backup-0", "-o", "wide"], "-12-31T15:00:00");
    assert!(waiting.contains("Scheduled"), "{waiting}");
    let server = || stage.list(&["get", "replicas"]).into_iter().find(|row| row["service"] == "web").unwrap();
    let token = server()["token"].clone();

    let run = |service: &str| stage.run(&["run", "app/shop", "--service", service, "--wait"]);
    run("backup").ok();
    let failure = run("flaky").failed_with_exit_code(1);
    assert!(failure.contains("BackoffLimitExceeded (exit 3)"), "{failure}");
    let failure = run("late").failed_with_exit_code(1);
    assert!(failure.contains("DeadlineExceeded"), "{failure}");
    let refusal = run("web").failed_with_exit_code(1);
    assert!(refusal.contains("no job"), "{refusal}");
    assert_eq!(std::fs::read_to_string(&said).unwrap(), "backup g2\nflaky g3\nflaky g3\nflaky g3\n");
    assert_eq!(server()["token"], token);
    stage.await_output(&["explain", "app/shop"], "BackoffLimitExceeded");
    // The jobs that have failed are no part of this restart.
    stage.run(&["restart", "app/shop", "--service", "backup", "--wait", "--timeout", "60s"]).ok();

    // The node keeps the list on its disk, and answers by itself.
    let listed = stage.list(&["get", "runs", "app/shop"]);
    assert_eq!(listed.iter().map(|run| run["tries"].clone()).collect::<Vec<_>>(), [1, 3, 1, 1]);
    stage.fleet.kill(None);
    stage.fleet.kill(Some(0));
    stage.fleet.start_agent(0).unwrap();
    crate::stage::until("the same runs at the node", || {
        let answer = stage.run_at(0, &["get", "runs", "app/shop", "-o", "json"]);
        let list: serde_json::Value =
            serde_json::from_str(&answer.stdout).map_err(|_| answer.stderr.clone())?;
        if list["items"] == json!(listed) { Ok(()) } else { Err(answer.stdout) }
    });
}
