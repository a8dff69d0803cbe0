//! Shared helpers for the process runtime's tests. Each test gets its own node in a temporary folder.

#![allow(unreachable_pub)]

use std::ffi::OsString;
use std::fs;
use std::future::Future;
use std::path::Path;
use std::time::Duration;

use codeco_node_agent::guard::replica_label;
use codeco_node_agent::replica::{RuntimeEvent, RuntimeEventKind};
use codeco_node_agent::runtime::{ProcessOptions, ProcessRuntime};
use codeco_protocol::ids::{AppName, AppUid, Namespace, NodeName, ReplicaId, ServiceName};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::{Attempt, Token};
use codeco_protocol::units::Micros;
use codeco_protocol::workload::{ContainerSpec, PartitionPolicy, RestartPolicy, Workload, WorkloadSpec};
use rustix::process::{Pid, Signal, kill_process};
use tokio::sync::mpsc;

/// Timeout that is long enough for the slowest machine. It is reached only if the awaited event never
/// happens.
pub const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// A test node with its own state folder. Dropping it kills all its processes.
pub struct Node {
    pub folder: tempfile::TempDir,
}

pub type Events = mpsc::Receiver<RuntimeEvent>;

/// Connects to a guard, and keeps the link up until the runtime is dropped.
pub async fn connect(options: ProcessOptions) -> (ProcessRuntime, Events) {
    let (runtime, events) = ProcessRuntime::connect(options).await.unwrap();
    tokio::spawn(runtime.keep_linked());
    (runtime, events)
}

impl Node {
    pub fn new() -> Self {
        Self { folder: tempfile::tempdir().unwrap() }
    }

    pub fn options(&self) -> ProcessOptions {
        options(self.folder.path())
    }

    pub async fn connect(&self) -> (ProcessRuntime, Events) {
        connect(self.options()).await
    }

    /// Returns the guard processes of this node.
    pub fn guards(&self) -> Vec<Pid> {
        let folder = self.folder.path().as_os_str().as_encoded_bytes();
        processes("cmdline", |args| args.contains(&b"--state".as_slice()) && args.contains(&folder))
    }

    /// Returns all processes that carry this node's mark, the guard's uuid, in their environment. Their
    /// parent does not matter.
    pub fn processes(&self) -> Vec<Pid> {
        let Ok(mark) = fs::read_to_string(self.folder.path().join("guard.id")) else { return Vec::new() };
        let mark = format!("CODECO_GUARD={mark}");
        processes("environ", |entries| entries.contains(&mark.as_bytes()))
    }

    pub fn processes_of(&self, replica: &ReplicaId) -> Vec<Pid> {
        let entry = format!("CODECO_REPLICA={}", replica_label(replica));
        let all = processes("environ", |entries| entries.contains(&entry.as_bytes()));
        let ours = self.processes();
        all.into_iter().filter(|pid| ours.contains(pid)).collect()
    }
}

impl Drop for Node {
    /// Kills processes until two consecutive scans find none, because a process briefly has no mark during
    /// `exec`.
    fn drop(&mut self) {
        let mut clean_scans = 0;
        while clean_scans < 2 {
            let left: Vec<Pid> = self.guards().into_iter().chain(self.processes()).collect();
            clean_scans = if left.is_empty() { clean_scans + 1 } else { 0 };
            for pid in left {
                let _ = kill_process(pid, Signal::KILL);
            }
            std::thread::sleep(Duration::from_millis(2));
        }
    }
}

pub fn options(folder: &Path) -> ProcessOptions {
    let program = OsString::from(env!("CARGO_BIN_EXE_codeco-guard"));
    let mut options = ProcessOptions::new(
        folder.to_path_buf(),
        NodeName::new("edge-1").unwrap(),
        vec![program.clone()],
        vec![program, "shim".into()],
    );
    options.idle_after = Duration::from_millis(500);
    options
}

/// Returns the processes whose NUL-separated `/proc/PID/{file}` satisfies `wanted`.
fn processes(file: &str, wanted: impl Fn(&[&[u8]]) -> bool) -> Vec<Pid> {
    let pids = fs::read_dir("/proc").unwrap().flatten();
    let pids = pids.filter_map(|entry| entry.file_name().to_str()?.parse().ok().and_then(Pid::from_raw));
    pids.filter(|pid| {
        let bytes = fs::read(format!("/proc/{pid}/{file}")).unwrap_or_default();
        wanted(&bytes.split(|byte| *byte == 0).collect::<Vec<_>>())
    })
    .collect()
}

pub fn replica(service: &str) -> ReplicaId {
    ReplicaId { app: AppUid(7), service: ServiceName::new(service).unwrap(), index: 0 }
}

pub fn token(attempt: u64) -> Token {
    Token { attempt: Attempt(attempt), ..Token::default() }
}

/// Builds a replica with one container that runs a shell script. It is autonomous, is never restarted and has
/// no grace period.
pub fn script(service: &str, text: &str) -> Workload {
    let container = ContainerSpec {
        name: "main".into(),
        image: "none".into(),
        command: vec!["/bin/sh".into(), "-c".into()],
        args: vec![text.into()],
        env: Vec::new(),
        working_dir: None,
        requests: Resources::default(),
    };
    Workload {
        replica: replica(service),
        token: token(1),
        spec: WorkloadSpec {
            namespace: Namespace::new("default").unwrap(),
            app: AppName::new("trial").unwrap(),
            generation: 1,
            containers: vec![container],
            restart: RestartPolicy::Never,
            stop_grace: Micros::ZERO,
            resources: Resources::default(),
            partition: PartitionPolicy::Autonomous,
            pod_spec_json: String::new(),
            lost_after: None,
            settings: Default::default(),
            checkpoint: None,
            extensions: Default::default(),
        },
    }
}

/// Builds a replica from a pod spec, as a home does.
pub fn of_pod(service: &str, pod: &serde_json::Value) -> Workload {
    let manifest = serde_json::json!({
        "apiVersion": codeco_protocol::api::API_VERSION, "kind": "CodecoApp", "metadata": {"name": "trial"},
        "spec": {"codecoapp-msspec": [{"serviceName": service, "podspec": pod}]},
    });
    let app = codeco_protocol::api::load_manifests("trial.json", &manifest.to_string()).unwrap().remove(0);
    // 1 is the application's generation.
    let spec = app.resolve(1).unwrap().services.remove(0).workload;
    Workload { replica: replica(service), token: token(1), spec }
}

/// A script that has a child process and runs until it is killed.
pub const FOREVER: &str = "sleep 1000 & sleep 1000";

/// Waits for the next event that matches `wanted`. Panics on timeout, or if the runtime ends.
pub async fn wait_for(events: &mut Events, wanted: impl Fn(&RuntimeEvent) -> bool) -> RuntimeEvent {
    let search = async {
        loop {
            let event = events.recv().await.expect("the runtime is still running");
            if wanted(&event) {
                return event;
            }
        }
    };
    within(search).await
}

pub async fn wait_for_kind(events: &mut Events, of: &ReplicaId, kind: &RuntimeEventKind) {
    wait_for(events, |event| event.replica == *of && event.kind == *kind).await;
}

/// Waits for the replica's next `Unready` event and returns its message.
pub async fn wait_for_unready(events: &mut Events, of: &ReplicaId) -> String {
    loop {
        if let RuntimeEventKind::Unready { message } =
            wait_for(events, |event| event.replica == *of).await.kind
        {
            return message;
        }
    }
}

/// Waits for the event after which nothing of the replica runs, and returns its kind.
pub async fn wait_for_end(events: &mut Events, of: &ReplicaId) -> RuntimeEventKind {
    wait_for(events, |event| event.replica == *of && event.kind.is_terminal()).await.kind
}

/// Awaits a future, and panics after `TEST_TIMEOUT`.
pub async fn within<T>(what: impl Future<Output = T>) -> T {
    tokio::time::timeout(TEST_TIMEOUT, what).await.expect("it happens within a minute")
}

/// Polls a condition that has no event. Panics if it is still false at the timeout.
pub async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let poll = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, poll).await.unwrap_or_else(|_| panic!("never came true: {what}"));
}
