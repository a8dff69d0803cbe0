//! Everyday commands (plan, history, rollback, restart, exec and logs), service discovery by name, resource
//! limits, and forgetting a lost cluster.

pub(crate) mod logs;
pub(crate) mod tunnels;

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use codeco_console::local::RuntimeKind;
use codeco_tests::story::Need;
use codeco_tests::{Story, program, story};
use serde_json::{Value, json};

use crate::stage::{Stage, scripts, until};

pub(crate) const STORIES: &[Story] = &[
    story!(change_is_planned_followed_in_logs_and_rolled_back, members: 3),
    story!(replica_allows_exec_resolves_its_peer_and_obeys_limits, members: 3).needs(&ROOT),
    story!(copy_keeps_a_process_while_any_of_its_containers_runs, members: 2),
    story!(forgetting_a_lost_cluster_completes_a_deletion, members: 3),
];

static ROOT: Need = Need::without_preparation(|| {
    (!rustix::process::geteuid().is_root()).then(|| "mounts and cgroups need root".into())
});

/// The application `shop`, whose only replica prints `line` three times and then sleeps.
fn shop(line: &str) -> Value {
    let script = format!("for i in 1 2 3; do echo {line}; sleep 0.3; done; exec sleep 1000");
    scripts("shop", &[("web", &script, json!({}))], &json!({}))
}

fn change_is_planned_followed_in_logs_and_rolled_back() {
    // One cluster of two nodes.
    let stage = Stage::new(1, 2, RuntimeKind::Process);
    stage.apply_and_wait(&shop("one"));
    assert!(
        stage
            .run(&["rollback", "app/shop"])
            .failed_with_exit_code(3)
            .contains("present version is the only one")
    );
    // `logs -f` keeps following the replica through all the changes below.
    let mut follower = Command::new(program());
    follower.args(["logs", "-f", "shop"]).env("CODECO_CONFIG", stage.contexts()).stdout(Stdio::piped());
    let mut follower = follower.spawn().unwrap();
    let mut log = BufReader::new(follower.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(log.by_ref().take(3).collect::<Vec<_>>(), ["one"; 3]);

    let plan = stage.run_with(&["plan", "-f", "-"], &shop("two").to_string()).ok();
    assert!(plan.contains("~ spec.codecoapp-msspec[web].podspec.containers[main].command: ["), "{plan}");
    stage.apply_and_wait(&shop("two"));
    assert_eq!(log.by_ref().take(3).collect::<Vec<_>>(), ["two"; 3], "from the node that it has moved to");

    let (mut labelled, tokens) = (shop("two"), stage.replicas_ready());
    labelled["metadata"]["labels"] = json!({"team": "a"});
    stage.apply_and_wait(&labelled);
    assert_eq!(stage.replicas_ready(), tokens, "a label replaces no copy");
    let history = stage.run(&["history", "app/shop"]).ok();
    assert!(
        history.ends_with("generation 3 (present)\n  + metadata.labels: {\"team\":\"a\"}\n"),
        "{history}"
    );

    stage.run(&["restart", "app/shop", "--service", "db"]).failed_with_exit_code(3);
    stage.run(&["restart", "app/shop", "--wait"]).ok();
    assert_ne!(stage.replicas_ready(), tokens);
    stage.run(&["rollback", "app/shop", "--to", "1", "--wait"]).ok();
    assert!(stage.run_with(&["apply", "-f", "-"], &shop("one").to_string()).ok().contains("unchanged"));
    let explanation = stage.await_output(&["explain", "app/shop"], "1 of 1 replicas are ready now");
    assert!(explanation.lines().count() == 5 && explanation.contains("web-0"), "{explanation}");

    stage.run(&["delete", "app/shop", "--wait"]).ok();
    log.for_each(drop);
    assert!(follower.wait().unwrap().success());
    stage.run(&["explain", "app/shop"]).failed_with_exit_code(3);
}

fn replica_allows_exec_resolves_its_peer_and_obeys_limits() {
    let stage = Stage::new(1, 2, RuntimeKind::Process);
    let web = json!({
        "podspec": {"securityContext": {"runAsUser": 4321}},
        "serviceChannels": [{"otherService": {"serviceName": "my-db", "port": 5432}}],
    });
    stage.apply_and_wait(&scripts(
        "shop",
        &[("web", "exec sleep 1000", web), ("my-db", "exec sleep 1000", json!({}))],
        &json!({}),
    ));
    let exec = |script: &'static str| ["exec", "shop/web", "--", "sh", "-c", script];
    // The command runs as the pod's user, sees its peer's port, and passes on its error output and exit code.
    let result = stage.run(&exec("id -u; echo $MY_DB_SERVICE_PORT; echo no >&2; exit 9"));
    assert_eq!((result.code, result.stdout.as_str(), result.stderr.as_str()), (9, "4321\n5432\n", "no\n"));
    assert_eq!(stage.run(&exec("seq 200000")).ok().lines().count(), 200_000);
    assert!(
        stage
            .run(&["exec", "shop/web", "--", "no-such"])
            .failed_with_exit_code(127)
            .contains("no-such was not found")
    );
    stage.await_output(
        &exec("getent hosts $MY_DB_SERVICE_HOST"),
        &stage.udp("edge-1/node-1").ip().to_string(),
    );

    // A program that needs 150 MB, under a memory limit of 32 MiB.
    let mut greedy = scripts(
        "greedy",
        &[("eats", "sleep 1; exec dd if=/dev/zero of=/dev/null bs=150M", json!({}))],
        &json!({}),
    );
    greedy["spec"]["codecoapp-msspec"][0]["podspec"]["containers"][0]["resources"] =
        json!({"limits": {"memory": "32Mi", "cpu": "500m"}});
    let applied = stage.run_with(&["apply", "-f", "-"], &greedy.to_string());
    if applied.stderr.contains("resources.limits.cpu, containers[0].resources.limits.memory has no effect") {
        return println!("cgroups are unavailable here, and `apply` has warned of it");
    }
    stage.await_output(&["get", "replicas", "--app", "greedy", "-o", "wide"], "ended with signal 9");
}

fn copy_keeps_a_process_while_any_of_its_containers_runs() {
    let stage = Stage::new(1, 1, RuntimeKind::Process);
    let mut pair =
        scripts("pair", &[("job", "", json!({"podspec": {"restartPolicy": "OnFailure"}}))], &json!({}));
    let mark = stage.folder().join("mark");
    pair["spec"]["codecoapp-msspec"][0]["podspec"]["containers"] = json!([
        {"name": "short", "command": ["sh", "-c", "until [ -e $0 ]; do sleep 0.1; done", mark]},
        {"name": "long", "command": ["sleep", "1000"]},
    ]);
    stage.run_with(&["apply", "-f", "-"], &pair.to_string()).ok();
    stage.replicas_ready();
    std::fs::write(&mark, "").unwrap();
    let copy = until("the first container has ended", || {
        let copy = stage.list(&["get", "replicas"]).pop().ok_or("no replica")?;
        if copy["message"].to_string().contains("short ended") { Ok(copy) } else { Err(copy.to_string()) }
    });
    let command_line = std::fs::read_to_string(format!("/proc/{}/cmdline", copy["pid"]));
    assert!(command_line.is_ok_and(|line| line.contains("1000")), "{copy}");
}

fn forgetting_a_lost_cluster_completes_a_deletion() {
    // Two clusters of one node.
    let mut stage = Stage::new(2, 1, RuntimeKind::Simulated);
    stage.clusters_ready();
    stage.apply_and_wait(&shop("one"));
    let cluster = stage.list(&["get", "replicas"])[0]["cluster"].as_str().unwrap().to_owned();
    assert!(stage.run(&["cluster", "forget", &cluster]).failed_with_exit_code(1).contains("still answers"));
    // Kill the cluster's only agent: 0 is in `edge-1`, 1 in `edge-2`.
    stage.fleet.kill(Some(usize::from(cluster == "edge-2")));
    stage.run(&["delete", "app/shop"]).ok();
    until("the silent cluster can be forgotten", || {
        let result = stage.run(&["cluster", "forget", &cluster]);
        if result.code == 0 { Ok(()) } else { Err(result.stderr) }
    });
    stage.apply_and_wait(&shop("one"));
    assert!(!stage.run(&["get", "clusters"]).ok().contains(&cluster));
}
