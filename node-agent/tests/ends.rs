//! Tests that a confirmed stop leaves no process of a copy behind, even one that has changed its session,
//! user or environment.

use std::fs::File;

use codeco_fabric::clock::boot_now;
use codeco_node_agent::guard::probe_namespaces;
use codeco_node_agent::replica::RuntimeEventKind;
use codeco_node_agent::runtime::{ProcessRuntime, Runtime};
use codeco_protocol::units::Micros;
use codeco_protocol::workload::PartitionPolicy;
use rustix::process::{Pid, Signal, geteuid, kill_process};

use crate::support::*;

/// Pod specs with a PID namespace (if the machine allows one) and without.
const POD_SPECS: [&str; 2] = ["{}", r#"{"hostPID": true}"#];

/// A copy with a runaway: a grandchild that has detached from its parent, session and environment and, when
/// run as root, its user. The grandchild holds a file lock.
struct Runaway {
    runtime: ProcessRuntime,
    events: Events,
    // The guard's helper process that is the parent of the copy's program.
    init: Pid,
    node: Node,
}

impl Runaway {
    async fn start(pod_spec: &str, lease: Micros) -> Self {
        let node = Node::new();
        let (runtime, mut events) = node.connect().await;
        let shell = if geteuid().is_root() { "su -l nobody -s /bin/sh" } else { "env -i /bin/sh" };
        let lock = node.folder.path().join("lock");
        // The grandchild locks the file, which is open as descriptor 9, and then writes to it.
        let text = format!(
            "(setsid {shell} -c 'flock 9; echo held >&9; sleep 100' 9>{} &); exec sleep 100",
            lock.display()
        );
        let mut workload = script("web", &text);
        (workload.spec.partition, workload.spec.pod_spec_json) = (PartitionPolicy::Fence, pod_spec.into());
        runtime.extend_lease(boot_now() + lease).await.unwrap();
        runtime.start(workload).await.unwrap();
        wait_for_kind(&mut events, &replica("web"), &RuntimeEventKind::Ready).await;
        // Keeps the lease alive until the grandchild holds the lock.
        within(async {
            while !lock.metadata().is_ok_and(|file| file.len() > 0) {
                runtime.extend_lease(boot_now() + lease).await.unwrap();
            }
        })
        .await;
        let main = runtime.list().await.unwrap()[0].pid.unwrap();
        let status = std::fs::read_to_string(format!("/proc/{main}/status")).unwrap();
        let init =
            status.lines().find_map(|line| Pid::from_raw(line.strip_prefix("PPid:")?.trim().parse().ok()?));
        let runaway = Self { runtime, events, init: init.unwrap(), node };
        assert!(!runaway.is_gone());
        runaway
    }

    /// Returns `true` once the grandchild has released its file lock.
    fn is_gone(&self) -> bool {
        File::open(self.node.folder.path().join("lock")).unwrap().try_lock_shared().is_ok()
    }
}

const LONG_LEASE: Micros = Micros::from_secs(600);

#[tokio::test]
async fn stop_also_ends_a_runaway() {
    for pod_spec in POD_SPECS {
        let copy = Runaway::start(pod_spec, LONG_LEASE).await;
        copy.runtime.stop(&replica("web"), token(1)).await.unwrap();
        assert!(copy.is_gone(), "{pod_spec}");
    }
}

#[tokio::test]
async fn runaway_ends_before_the_loss_of_guard_or_init_is_reported() {
    for (pod_spec, kills_guard) in POD_SPECS.into_iter().flat_map(|spec| [(spec, true), (spec, false)]) {
        let mut copy = Runaway::start(pod_spec, LONG_LEASE).await;
        kill_process(if kills_guard { copy.node.guards()[0] } else { copy.init }, Signal::KILL).unwrap();
        wait_for_end(&mut copy.events, &replica("web")).await;
        assert!(copy.is_gone(), "{pod_spec}, guard: {kills_guard}");
    }
}

#[tokio::test]
async fn runaway_ends_with_the_lease_while_its_guard_hangs() {
    let check = async |pod_spec| {
        let mut copy = Runaway::start(pod_spec, Micros::from_secs(3)).await;
        let guard = copy.node.guards()[0];
        kill_process(guard, Signal::STOP).unwrap();
        until("it ends", || copy.is_gone()).await;
        kill_process(guard, Signal::CONT).unwrap();
        assert_eq!(wait_for_end(&mut copy.events, &replica("web")).await, RuntimeEventKind::LeaseExpired);
    };
    tokio::join!(check(POD_SPECS[0]), check(POD_SPECS[1]));
}

#[ignore = "needs root: .ci/run"]
#[tokio::test]
async fn runaway_in_a_namespace_ends_without_guard_and_init() {
    probe_namespaces().unwrap();
    let copy = Runaway::start(POD_SPECS[0], LONG_LEASE).await;
    kill_process(copy.node.guards()[0], Signal::STOP).unwrap();
    kill_process(copy.init, Signal::KILL).unwrap();
    until("the kernel ends it", || copy.is_gone()).await;
}
