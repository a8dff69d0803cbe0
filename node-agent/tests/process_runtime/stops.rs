//! Tests of the way in which real processes are asked to stop.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;

use codeco_fabric::clock::boot_now;
use codeco_node_agent::replica::{KillCause, RuntimeEventKind};
use codeco_node_agent::runtime::Runtime;
use codeco_protocol::units::Micros;
use codeco_protocol::workload::{PartitionPolicy, Workload};
use serde_json::{Value, json};

use super::probes::{relay, reserve_port};
use super::{log_of, wait_for_log};
use crate::support::*;

/// Builds a replica whose shell runs `prelude`, prints `armed` and waits. Its grace period is an hour.
fn waiting(service: &str, prelude: &str, lifecycle: &Value) -> Workload {
    let script = format!("{prelude}\necho armed; while :; do sleep 1000 & wait; done");
    let container = json!({"name": "main", "command": ["sh", "-c", script], "lifecycle": lifecycle});
    of_pod(service, &json!({"terminationGracePeriodSeconds": 3_600, "containers": [container]}))
}

#[tokio::test]
async fn stop_signal_follows_the_hook_even_if_that_fails() {
    let node = Node::new();
    let (runtime, _events) = node.connect().await;
    let trail = node.folder.path().join("trail").display().to_string();
    let hook = json!({"exec": {"command": ["sh", "-c", format!("sleep 0.1; echo hook >> {trail}; exit 3")]}});
    let lifecycle = json!({"stopSignal": "SIGUSR1", "preStop": hook});
    runtime
        .start(waiting("web", &format!("trap 'echo signal >> {trail}; exit' USR1"), &lifecycle))
        .await
        .unwrap();
    wait_for_log(&runtime, "web", "armed").await;
    within(runtime.stop(&replica("web"), token(1))).await.unwrap();
    assert_eq!(std::fs::read_to_string(trail).unwrap(), "hook\nsignal\n");
    wait_for_log(&runtime, "web", "its preStop hook has failed: sh ended with exit status: 3").await;
}

#[tokio::test]
async fn hook_sends_its_request_to_the_copy() {
    let node = Node::new();
    let (runtime, mut events) = node.connect().await;
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let (port, _reserved) = reserve_port();
    let mut container = relay(port, server.local_addr().unwrap().port());
    container["lifecycle"] = json!({"preStop": {"httpGet": {"port": port, "path": "/drain"}}});
    runtime.start(of_pod("web", &json!({"containers": [container]}))).await.unwrap();
    wait_for_kind(&mut events, &replica("web"), &RuntimeEventKind::Ready).await;
    let (sender, request) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        let (mut stream, _) = server.accept().unwrap();
        sender.send(BufReader::new(&stream).lines().next().unwrap().unwrap()).unwrap();
        let _ = stream.write_all(b"HTTP/1.1 200 -\r\ncontent-length: 0\r\n\r\n");
    });
    runtime.stop(&replica("web"), token(1)).await.unwrap();
    assert_eq!(request.try_recv().unwrap(), "GET /drain HTTP/1.1");
}

#[tokio::test]
async fn stop_signal_reaches_only_the_main_process() {
    let node = Node::new();
    let (runtime, _events) = node.connect().await;
    // The wrapper ends its child with another signal, which a SIGTERM to both would forestall.
    let wrapper =
        "sleep 1000 & child=$!; trap 'kill -ALRM $child; wait $child; echo child ended: $?; exit' TERM";
    runtime.start(waiting("web", wrapper, &Value::Null)).await.unwrap();
    wait_for_log(&runtime, "web", "armed").await;
    within(runtime.stop(&replica("web"), token(1))).await.unwrap();
    wait_for_log(&runtime, "web", "child ended").await;
    // 142 is 128 plus the number of SIGALRM.
    let log = log_of(&runtime, "web").await;
    assert!(log.contains("child ended: 142"), "{log}");
}

#[tokio::test]
async fn copy_without_an_agent_is_asked_to_stop_before_its_lease_ends_and_the_next_agent_hears_of_a_kill() {
    const LEASE: Micros = Micros::from_secs(5);
    let node = Node::new();
    let mut options = node.options();
    options.idle_after = TEST_TIMEOUT;
    let (runtime, events) = connect(options).await;
    let saved = node.folder.path().join("saved");
    let polite = format!("trap ': > {}; exit' TERM", saved.display());
    // The hook is far longer than the notice, and must not cost the signal.
    let slow_hook = json!({"preStop": {"sleep": {"seconds": 1_000}}});
    for mut workload in
        [waiting("polite", &polite, &slow_hook), waiting("deaf", "trap '' TERM", &Value::Null)]
    {
        let service = workload.replica.service.to_string();
        workload.spec.partition = PartitionPolicy::Fence;
        runtime.extend_lease(boot_now() + LEASE).await.unwrap();
        runtime.start(workload).await.unwrap();
        wait_for_log(&runtime, &service, "armed").await;
    }
    drop((runtime, events));
    until("both copies are gone", || node.processes().is_empty() && saved.exists()).await;

    let (_runtime, mut events) = node.connect().await;
    let killed = wait_for(&mut events, |event| matches!(event.kind, RuntimeEventKind::Killed { .. })).await;
    assert_eq!(killed.replica, replica("deaf"));
    assert!(
        matches!(killed.kind, RuntimeEventKind::Killed { cause: KillCause::LeaseEnded, .. }),
        "{killed:?}"
    );
}
