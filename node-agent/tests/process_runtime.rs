//! The process runtime with real processes: start, logs, stop, restart.

mod pod_spec;
mod probes;
mod schema;
mod sources;
mod stops;
mod usage;
mod walls;

use codeco_fabric::clock::boot_now;
use codeco_node_agent::replica::{Exit, LogsError, ReplicaPhase, RuntimeEventKind, StartError, StopError};
use codeco_node_agent::runtime::Runtime;
use codeco_protocol::checkpoint::{Checkpoint, Reference};
use codeco_protocol::units::Micros;
use codeco_protocol::workload::{PartitionPolicy, RestartPolicy};

use crate::support::*;

async fn log_of(runtime: &dyn Runtime, service: &str) -> String {
    match runtime.logs(&replica(service), "main", 1 << 20).await {
        Ok(bytes) => String::from_utf8(bytes).unwrap(),
        Err(LogsError::NotFound { .. }) => String::new(),
        Err(error) => panic!("{error}"),
    }
}

async fn wait_for_log(runtime: &dyn Runtime, service: &str, text: &str) {
    within(async {
        while !log_of(runtime, service).await.contains(text) {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    })
    .await;
}

#[tokio::test]
async fn replica_runs_with_its_environment_logs_and_stops() {
    let node = Node::new();
    let (runtime, mut events) = node.connect().await;
    let mut workload = script("web", "env; echo to-stderr >&2; exec sleep 1000");
    workload.spec.containers[0].env =
        vec![("COLOUR".into(), "green".into()), ("CODECO_NODE".into(), "forged".into())];
    runtime.start(workload.clone()).await.unwrap();
    wait_for_kind(&mut events, &replica("web"), &RuntimeEventKind::Ready).await;
    wait_for_log(&runtime, "web", "to-stderr").await;

    let log = log_of(&runtime, "web").await;
    let names: Vec<&str> =
        log.lines().filter_map(|line| line.split_once('=')).map(|(name, _)| name).collect();
    for expected in [
        "COLOUR=green",
        "CODECO_NODE=edge-1",
        "CODECO_INDEX=0",
        "CODECO_FENCING_TOKEN=0.0.0.1",
        "PATH=/usr/local/sbin",
    ] {
        assert!(log.contains(expected), "{expected} in {log}");
    }
    assert!(!names.contains(&"CARGO"), "nothing of the agent's own: {names:?}");
    assert!(names.contains(&"HOME"), "{names:?}");

    let listed = runtime.list().await.unwrap();
    assert_eq!(listed.len(), 1);
    assert_eq!((&listed[0].workload, &listed[0].phase), (&workload, &ReplicaPhase::Running));
    let pid = i32::try_from(listed[0].pid.unwrap()).unwrap();
    let only = [rustix::process::Pid::from_raw(pid).unwrap()];
    // Processes are found by their environment, which reads as empty in the middle of an `exec`.
    until("the listed process is the only one", || node.processes() == only).await;

    runtime.stop(&replica("web"), token(1)).await.unwrap();
    assert_eq!(node.processes(), vec![], "a proven stop leaves nothing");
    assert_eq!(runtime.list().await.unwrap(), vec![]);
    wait_for_kind(&mut events, &replica("web"), &RuntimeEventKind::Stopped).await;
    // `false` stops no replicas. The guard exits because none is left.
    assert!(runtime.shutdown(false).await.unwrap());
    until("the guard ends", || node.guards().is_empty()).await;
}

#[tokio::test]
async fn stop_kills_children_outside_the_process_group() {
    let node = Node::new();
    let (runtime, mut events) = node.connect().await;
    runtime.start(script("tree", "setsid sleep 1000 & (sleep 1000 &) ; sleep 1000 & wait")).await.unwrap();
    wait_for_kind(&mut events, &replica("tree"), &RuntimeEventKind::Ready).await;
    until("the shell and its three children run", || node.processes_of(&replica("tree")).len() == 4).await;

    runtime.stop(&replica("tree"), token(1)).await.unwrap();
    assert_eq!(node.processes(), vec![]);
}

#[tokio::test]
async fn container_that_crashes_is_started_again_after_growing_pauses() {
    let node = Node::new();
    let (runtime, mut events) = node.connect().await;
    let mut workload = script("crash", "sleep 1000 & exit 3");
    workload.spec.restart = RestartPolicy::OnFailure;
    runtime.start(workload).await.unwrap();
    // The pauses, in milliseconds.
    for expected in [100, 200, 400] {
        let event =
            wait_for(&mut events, |event| matches!(event.kind, RuntimeEventKind::Exited { .. })).await;
        let exit = Exit::Code(3);
        assert_eq!(event.kind, RuntimeEventKind::Exited { container: "main".into(), exit });
        let event =
            wait_for(&mut events, |event| matches!(event.kind, RuntimeEventKind::Restarting { .. })).await;
        let delay = Micros::from_millis(expected);
        assert_eq!(event.kind, RuntimeEventKind::Restarting { container: "main".into(), delay });
    }
    let listed = runtime.list().await.unwrap();
    assert!(listed[0].restarts >= 3, "{listed:?}");
    runtime.stop(&replica("crash"), token(1)).await.unwrap();
    assert_eq!(node.processes(), vec![], "no process of the current or a crashed run is left");
}

#[tokio::test]
async fn container_that_ignores_sigterm_is_killed_after_its_grace_and_not_before() {
    let node = Node::new();
    let (runtime, mut events) = node.connect().await;
    // Each script prints `armed` once its signal handler is installed.
    let mut stubborn =
        script("stubborn", "trap 'echo heard' TERM; echo armed; while true; do sleep 0.02; done");
    stubborn.spec.stop_grace = Micros::from_millis(400);
    let mut polite = script("polite", "trap 'exit 0' TERM; echo armed; while true; do sleep 0.02; done");
    polite.spec.stop_grace = Micros::from_secs(3_600);
    runtime.start(stubborn).await.unwrap();
    runtime.start(polite).await.unwrap();
    wait_for_log(&runtime, "stubborn", "armed").await;
    wait_for_log(&runtime, "polite", "armed").await;

    let started = std::time::Instant::now();
    runtime.stop(&replica("stubborn"), token(1)).await.unwrap();
    assert!(started.elapsed() >= Micros::from_millis(400).to_duration(), "it had its grace");
    wait_for_log(&runtime, "stubborn", "heard").await;
    let killed = RuntimeEventKind::Exited { container: "main".into(), exit: Exit::Signal(9) };
    wait_for_kind(&mut events, &replica("stubborn"), &killed).await;
    // A container that obeys SIGTERM does not use up its one-hour grace period.
    within(runtime.stop(&replica("polite"), token(1))).await.unwrap();
    assert_eq!(node.processes(), vec![]);
}

#[tokio::test]
async fn unrunnable_command_reports_its_reason() {
    let node = Node::new();
    let (runtime, mut events) = node.connect().await;
    let mut unknown = script("unknown", "");
    unknown.spec.containers[0].command = vec!["no-such-program".into()];
    let mut image_only = script("image-only", "");
    image_only.spec.containers[0].command = Vec::new();
    image_only.spec.containers[0].image = "registry/web:1".into();
    let mut bad_directory = script("lost", "true");
    bad_directory.spec.containers[0].working_dir = Some("/no/such/folder".into());
    let mut bad_second_container = script("second", FOREVER);
    bad_second_container.spec.containers.push(unknown.spec.containers[0].clone());
    bad_second_container.spec.containers[1].name = "other".into();
    // The node lacks something, so these starts are retried and the replica is only unready.
    for (workload, expected) in
        [(unknown, "no-such-program was not found"), (bad_directory, "\"/no/such/folder\" is no directory")]
    {
        let id = workload.replica.clone();
        runtime.start(workload).await.unwrap();
        let message = wait_for_unready(&mut events, &id).await;
        assert!(message.contains(expected), "{message}");
        runtime.stop(&id, token(1)).await.unwrap();
    }
    // These fail permanently: no command at all, or a missing program beside another container that is never
    // restarted.
    for (workload, expected) in [
        (image_only, "does not pull images (found image \"registry/web:1\")"),
        (bad_second_container, "container \"other\" (RunContainerError): command no-such-program"),
    ] {
        let id = workload.replica.clone();
        runtime.start(workload).await.unwrap();
        let RuntimeEventKind::Failed { message } = wait_for_end(&mut events, &id).await else {
            panic!("{id} did not fail")
        };
        assert!(message.contains(expected), "{message}");
        let listed = runtime.list().await.unwrap();
        let phase = listed.iter().find(|listed| listed.workload.replica == id).map(|listed| &listed.phase);
        assert_eq!(phase, Some(&ReplicaPhase::Failed { message }));
    }
    assert_eq!(node.processes(), vec![], "a failed replica has no process, not even of its other containers");
}

#[tokio::test]
async fn log_rotates_within_two_files_and_keeps_the_newest_output() {
    let node = Node::new();
    let (runtime, mut events) = node.connect().await;
    runtime.start(script("chatty", "head -c 5000000 /dev/zero | tr '\\0' 'x'; echo the-end")).await.unwrap();
    assert_eq!(wait_for_end(&mut events, &replica("chatty")).await, RuntimeEventKind::Finished);
    wait_for_log(&runtime, "chatty", "the-end").await;

    let logs = std::fs::read_dir(node.folder.path().join("logs")).unwrap().next().unwrap().unwrap().path();
    let sizes: Vec<u64> =
        std::fs::read_dir(logs).unwrap().map(|file| file.unwrap().metadata().unwrap().len()).collect();
    // Each of the two has a file of marks, which counts towards its size.
    assert_eq!(sizes.len(), 4);
    assert!(sizes.iter().sum::<u64>() <= 512 * 1024, "{sizes:?}");
    assert!(sizes.iter().all(|size| *size <= 256 * 1024), "{sizes:?}");
    assert!(log_of(&runtime, "chatty").await.ends_with("the-end\n"));
    // The last four bytes.
    let tail = runtime.logs(&replica("chatty"), "main", 4).await.unwrap();
    assert_eq!(tail, b"end\n");
    let other = runtime.logs(&replica("chatty"), "../main", 4).await;
    assert!(matches!(other, Err(LogsError::NotFound { .. })), "{other:?}");
}

#[tokio::test]
async fn start_and_stop_are_idempotent_and_obey_the_newest_token() {
    let node = Node::new();
    let (runtime, mut events) = node.connect().await;
    let id = replica("web");
    let mut second = script("web", FOREVER);
    second.token = token(2);
    runtime.start(second.clone()).await.unwrap();
    wait_for_kind(&mut events, &id, &RuntimeEventKind::Ready).await;
    let before = runtime.list().await.unwrap();
    runtime.start(second.clone()).await.unwrap();
    assert_eq!(runtime.list().await.unwrap(), before, "the same order again starts nothing");

    let newer = codeco_protocol::workload::Workload { token: token(3), ..second.clone() };
    let older = codeco_protocol::workload::Workload { token: token(1), ..second.clone() };
    let running = Box::new(token(2));
    let expected = StartError::StillRunning { replica: id.clone(), running: running.clone() };
    assert_eq!(runtime.start(newer.clone()).await, Err(expected));
    let expected = StartError::Stale { replica: id.clone(), known: running.clone() };
    assert_eq!(runtime.start(older).await, Err(expected));
    let expected = StopError::Stale { replica: id.clone(), running };
    assert_eq!(runtime.stop(&id, token(1)).await, Err(expected));
    assert_eq!(runtime.list().await.unwrap(), before, "refused orders change nothing");

    runtime.stop(&id, token(3)).await.unwrap();
    runtime.stop(&id, token(3)).await.unwrap();
    runtime.start(newer).await.unwrap();
    assert_eq!(runtime.list().await.unwrap()[0].workload.token, token(3));
}

#[tokio::test]
async fn fence_copy_leaves_a_checkpoint_and_a_restart_makes_its_own_stale() {
    /// The first run writes `early` and fails. After the restart, the script prints `armed` and writes the
    /// checkpoint `8` on SIGTERM.
    const TEXT: &str = r#"
        echo "told $CODECO_CHECKPOINT $CODECO_CHECKPOINT_FRESH"
        if [ ! -e "$CODECO_CHECKPOINT_FILE.once" ]; then
            : > "$CODECO_CHECKPOINT_FILE.once"
            echo early > "$CODECO_CHECKPOINT_FILE"
            exit 1
        fi
        trap 'echo 8 > "$CODECO_CHECKPOINT_FILE"; exit 0' TERM
        echo armed
        while :; do sleep 0.02; done"#;
    let node = Node::new();
    let (runtime, _events) = node.connect().await;
    runtime.extend_lease(boot_now() + Micros::from_secs(600)).await.unwrap();
    let mut workload = script("heir", TEXT);
    let reference = |text: &str| Reference::read(text.as_bytes()).unwrap();
    workload.spec.checkpoint = Some(Checkpoint { reference: reference("7"), fresh: true });
    workload.spec.partition = PartitionPolicy::Fence;
    workload.spec.restart = RestartPolicy::OnFailure;
    workload.spec.stop_grace = Micros::from_secs(60);
    runtime.start(workload).await.unwrap();
    // Each run prints the checkpoint that it received, and whether it is fresh.
    wait_for_log(&runtime, "heir", "told 7 true\ntold 7 false\narmed\n").await;
    let checkpoint = async |attempt| runtime.checkpoint(&replica("heir"), token(attempt)).await;
    assert_eq!(checkpoint(1).await, Ok(None), "what it has left before it was started again is gone");
    runtime.stop(&replica("heir"), token(1)).await.unwrap();
    assert_eq!(checkpoint(1).await, Ok(Some(reference("8"))));
    assert_eq!(checkpoint(1).await, Ok(Some(reference("8"))), "as often as it is asked");
    assert_eq!(checkpoint(2).await, Ok(None));
}

#[tokio::test]
async fn killed_copy_leaves_no_checkpoint() {
    let node = Node::new();
    let (runtime, _events) = node.connect().await;
    runtime.extend_lease(boot_now() + Micros::from_secs(600)).await.unwrap();
    let text = r#"trap '' TERM; printf 's3://half-of' > "$CODECO_CHECKPOINT_FILE"; echo armed; sleep 1000"#;
    let mut workload = script("heir", text);
    workload.spec.partition = PartitionPolicy::Fence;
    runtime.start(workload).await.unwrap();
    wait_for_log(&runtime, "heir", "armed\n").await;
    runtime.stop(&replica("heir"), token(1)).await.unwrap();
    assert_eq!(runtime.checkpoint(&replica("heir"), token(1)).await, Ok(None));
}

#[tokio::test]
async fn checkpoint_follows_a_moved_state_folder() {
    let node = Node::new();
    let (before, after) = (node.folder.path().join("before"), node.folder.path().join("after"));
    let (older, _events) = connect(options(&before)).await;
    older.start(script("web", FOREVER)).await.unwrap();
    std::fs::rename(&before, &after).unwrap();

    let (runtime, _events) = connect(options(&after)).await;
    assert_eq!(runtime.list().await.unwrap().len(), 1, "the guard that runs is taken over");
    runtime.extend_lease(boot_now() + Micros::from_secs(600)).await.unwrap();
    let text =
        r#"trap 'echo 8 > "$CODECO_CHECKPOINT_FILE"; exit 0' TERM; echo armed; while :; do sleep 0.02; done"#;
    let mut workload = script("heir", text);
    workload.spec.partition = PartitionPolicy::Fence;
    workload.spec.stop_grace = Micros::from_secs(60);
    runtime.start(workload).await.unwrap();
    wait_for_log(&runtime, "heir", "armed\n").await;
    runtime.stop(&replica("heir"), token(1)).await.unwrap();
    let checkpoint = runtime.checkpoint(&replica("heir"), token(1)).await;
    assert!(runtime.shutdown(true).await.unwrap());
    assert_eq!(checkpoint, Ok(Some(Reference::read(b"8").unwrap())));
}
