//! Readings, weights and the order of kills, compared with the kernel's own figures.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use codeco_node_agent::replica::RuntimeEventKind;
use codeco_node_agent::runtime::{ProcessRuntime, Runtime};
use codeco_protocol::api::AdmitBy;
use codeco_protocol::units::{Bytes, Micros, MilliCpu};
use codeco_protocol::usage::{Admission, MIB, Reading, Use};
use codeco_protocol::workload::Workload;
use serde_json::{Value, json};

use super::wait_for_log;
use crate::support::*;

/// Holds 64 MiB in one process, uses CPU in another until that has had half a second, and then rests.
const WORKER: &str = "dd if=/dev/zero bs=64M count=1 | { head -c 1 >/dev/null; \
    until read ran rest </proc/self/schedstat && [ $ran -ge 500000000 ]; do :; done; echo rests; exec sleep 1000; }";

fn container(name: &str, script: &str, resources: &Value) -> Value {
    json!({"name": name, "command": ["/bin/sh", "-c", script], "resources": resources})
}

fn workload(service: &str, containers: &[Value]) -> Workload {
    of_pod(service, &json!({"terminationGracePeriodSeconds": 0, "containers": containers}))
}

/// Connects to a node that can create cgroups.
async fn connect_with_groups(node: &Node) -> (ProcessRuntime, Events) {
    let (runtime, events) = node.connect().await;
    assert!(runtime.protects() && runtime.sets_limits(), "cgroups are unavailable");
    (runtime, events)
}

async fn reading_of(runtime: &ProcessRuntime, service: &str) -> Reading {
    let readings = runtime.readings().await.unwrap();
    readings.into_iter().find(|(measured, _, _)| *measured == replica(service)).unwrap().2
}

async fn pid_of(runtime: &ProcessRuntime, service: &str) -> u32 {
    let listed = runtime.list().await.unwrap();
    listed.into_iter().find(|copy| copy.workload.replica == replica(service)).unwrap().pid.unwrap()
}

fn first_number(text: &str) -> u64 {
    text.split_whitespace().next().unwrap().parse().unwrap()
}

/// Returns the file that holds the CPU weight of a process, and the weight of one core.
fn weight_file(pid: u32) -> (PathBuf, u64) {
    let membership = fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap();
    let lines = || membership.lines().filter_map(|line| line.split_once(':')?.1.split_once(":/"));
    let root = Path::new("/sys/fs/cgroup");
    match lines().find(|(list, _)| list.split(',').any(|controller| controller == "cpu")) {
        Some((list, path)) => (root.join(list).join(path).join("cpu.shares"), 1_024),
        None => (root.join(lines().find(|(list, _)| list.is_empty()).unwrap().1).join("cpu.weight"), 100),
    }
}

fn weight_in_millicores(pid: u32) -> u64 {
    let (file, core) = weight_file(pid);
    first_number(&fs::read_to_string(file).unwrap()) * 1_000 / core
}

fn oom_score_adj(pid: impl std::fmt::Display) -> String {
    fs::read_to_string(format!("/proc/{pid}/oom_score_adj")).unwrap().trim().to_owned()
}

async fn worker_is_read_within_five_per_cent(node: &Node, runtime: &ProcessRuntime) {
    runtime.start(workload("worker", &[container("main", WORKER, &json!({}))])).await.unwrap();
    wait_for_log(runtime, "worker", "rests").await;
    let reading = reading_of(runtime, "worker").await;
    let mut cpu_nanos = 0;
    let mut memory_kib = 0;
    for pid in node.processes() {
        let read = |file: &str| fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap();
        cpu_nanos += first_number(&read("schedstat"));
        memory_kib += first_number(read("status").split_once("RssAnon:").unwrap().1);
    }
    println!("{reading:?}; the kernel has {} µs and {} B", cpu_nanos / 1_000, memory_kib * 1_024);
    // /proc rounds down each process's time in the program and in the kernel to ticks of 10 ms.
    let ticks = if reading.throttled_time.is_some() { 0 } else { 40_000 };
    assert!(reading.cpu_time.0.abs_diff(cpu_nanos / 1_000) <= ticks + cpu_nanos / 20_000);
    assert!(reading.working_set.0.abs_diff(memory_kib * 1_024) <= memory_kib * 1_024 / 20);
}

#[tokio::test]
#[ignore = "needs root: .ci/run"]
async fn copy_is_read_from_its_control_group_which_ends_with_it() {
    let node = Node::new();
    let (runtime, _events) = connect_with_groups(&node).await;
    worker_is_read_within_five_per_cent(&node, &runtime).await;
    assert!(runtime.protects());

    let (weight, _) = weight_file(pid_of(&runtime, "worker").await);
    runtime.stop(&replica("worker"), token(1)).await.unwrap();
    let node_group = weight.ancestors().nth(2).unwrap();
    assert!(!node_group.exists(), "{} is left", node_group.display());
}

#[tokio::test]
#[ignore = "needs root: .ci/run"]
async fn copy_without_a_control_group_is_read_from_proc_and_is_not_protected() {
    let node = Node::new();
    let mut options = node.options();
    if rustix::process::geteuid().is_root() {
        let hide_groups = "mount -t tmpfs none /sys/fs/cgroup && exec \"$0\" \"$@\"";
        options.guard_command.splice(..0, ["unshare", "--mount", "sh", "-c", hide_groups].map(Into::into));
    }
    let (runtime, _events) = connect(options).await;
    worker_is_read_within_five_per_cent(&node, &runtime).await;
    let is_grouped = reading_of(&runtime, "worker").await.memory_kills.is_some();
    assert!(!is_grouped || !rustix::process::geteuid().is_root());
    assert!(is_grouped || !runtime.protects());
    runtime.stop(&replica("worker"), token(1)).await.unwrap();
}

#[tokio::test]
#[ignore = "needs root: .ci/run"]
async fn weights_follow_the_promise_through_restarts_of_container_and_agent() {
    let node = Node::new();
    let (runtime, mut events) = connect_with_groups(&node).await;
    let sleeper = |name, cpu| container(name, "exec sleep 1000", &json!({"requests": {"cpu": cpu}}));
    let mut trimmed = workload("trimmed", &[sleeper("main", "3"), sleeper("side", "1")]);
    trimmed.spec.set_admission(Admission { cpu: AdmitBy::Use, memory: AdmitBy::Use }).unwrap();
    let promise = |cpu| Use { cpu: MilliCpu(cpu), memory: Bytes(32 * MIB) };
    trimmed.spec.set_promise(promise(2_000));
    for copy in [workload("kept", &[sleeper("main", "500m")]), trimmed] {
        runtime.start(copy.clone()).await.unwrap();
        wait_for_kind(&mut events, &copy.replica, &RuntimeEventKind::Ready).await;
    }
    let kept = pid_of(&runtime, "kept").await;
    let first = pid_of(&runtime, "trimmed").await;
    assert_eq!([kept, first].map(weight_in_millicores), [500, 1_500]);
    assert_eq!([kept, first].map(oom_score_adj), [oom_score_adj("self"), "1000".to_owned()]);
    let status = fs::read_to_string(format!("/proc/{first}/status")).unwrap();
    let init = first_number(status.split_once("PPid:").unwrap().1);
    assert_eq!(oom_score_adj(init), oom_score_adj("self"), "the init must outlive its program");

    runtime.resize(&replica("trimmed"), token(1), promise(1_000)).await.unwrap();
    assert_eq!(weight_in_millicores(first), 750);
    assert_eq!(runtime.list().await.unwrap()[1].workload.spec.resources.cpu, MilliCpu(1_000));

    let before = reading_of(&runtime, "trimmed").await;
    let process = rustix::process::Pid::from_raw(first.try_into().unwrap()).unwrap();
    rustix::process::kill_process(process, rustix::process::Signal::KILL).unwrap();
    wait_for_kind(&mut events, &replica("trimmed"), &RuntimeEventKind::Ready).await;
    let second = pid_of(&runtime, "trimmed").await;
    assert_eq!((weight_in_millicores(second), oom_score_adj(second).as_str()), (750, "1000"));

    drop(runtime);
    let (runtime, _events) = node.connect().await;
    assert!(reading_of(&runtime, "trimmed").await.cpu_time > before.cpu_time);
    runtime.resize(&replica("trimmed"), token(1), promise(4_000)).await.unwrap();
    assert_eq!([kept, second].map(weight_in_millicores), [500, 3_000]);
    assert!(runtime.shutdown(true).await.unwrap());
}

#[tokio::test]
#[ignore = "needs root: .ci/run"]
async fn limits_show_as_throttling_kills_and_a_peak() {
    let node = Node::new();
    let (runtime, _events) = connect_with_groups(&node).await;
    let limits = json!({"limits": {"cpu": "20m", "memory": "16Mi"}});
    // The loop outlasts several quotas of 2 ms, which the kernel enforces only at its ticks.
    let greedy = "i=0; while [ $i -lt 20000 ]; do i=$((i + 1)); done; \
                  dd if=/dev/zero of=/dev/null bs=512M count=1; echo survived; exec sleep 1000";
    runtime.start(workload("greedy", &[container("main", greedy, &limits)])).await.unwrap();
    wait_for_log(&runtime, "greedy", "survived").await;

    let reading = reading_of(&runtime, "greedy").await;
    assert!(reading.throttled_time > Some(Micros::ZERO) && reading.working_set.0 < 8 * MIB, "{reading:?}");
    // With swap the kernel need not kill, and version 2 tells no peak in a first reading.
    let has_swap = fs::read_to_string("/proc/swaps").is_ok_and(|swaps| swaps.lines().count() > 1);
    assert!(has_swap || reading.memory_kills == Some(1), "{reading:?}");
    assert!(reading.memory_peak.is_none_or(|peak| peak.0 > 12 * MIB), "{reading:?}");
    let next = reading_of(&runtime, "greedy").await;
    assert!(next.memory_peak.is_none_or(|peak| peak.0 < 8 * MIB), "{next:?}");
    runtime.stop(&replica("greedy"), token(1)).await.unwrap();
}

#[tokio::test]
async fn hurried_stop_does_not_wait_for_the_grace_period() {
    let node = Node::new();
    let (runtime, _events) = node.connect().await;
    let mut deaf = script("deaf", "trap '' TERM; setsid sleep 1000 & echo deaf; wait");
    deaf.spec.stop_grace = (TEST_TIMEOUT * 10).into();
    runtime.start(deaf).await.unwrap();
    wait_for_log(&runtime, "deaf", "deaf").await;

    within(runtime.stop_within(&replica("deaf"), token(1), Duration::from_millis(50).into())).await.unwrap();
    assert_eq!(node.processes(), vec![], "a proven stop leaves nothing");
    assert_eq!(runtime.list().await.unwrap(), vec![]);
}
