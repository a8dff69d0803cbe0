//! Guards of pods as real processes, started as the chart starts them, beside a played container runtime.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use codeco_fabric::clock::boot_now;
use codeco_node_agent::replica::{KillCause, RuntimeEventKind};
use codeco_node_agent::runtime::{GuardOrigin, ProcessOptions, ProcessRuntime, Runtime as _};
use codeco_protocol::ids::{AppUid, ReplicaId};
use codeco_protocol::units::Micros;
use rustix::process::{Pid, Signal, kill_process};
use tokio::net::UnixListener;
use tonic::codegen::Bytes;
use tonic::codegen::http::{HeaderMap, HeaderValue, Response};

use crate::support::*;

const OWN_POD: &str = "uid-of-the-guard";
/// A span that outlasts every test.
const LONG: Micros = Micros::from_secs(3_600);

/// Encodes a field of protobuf that has a length, which must be below 128.
fn field(number: u8, content: &[u8]) -> Vec<u8> {
    [&[(number << 3) | 2, u8::try_from(content.len()).unwrap()], content].concat()
}

/// Answers a call of CRI as a runtime with one `fence` pod, `default/main`, and with the guard's own pod.
fn answer(method: &str, request: &[u8], runs: &AtomicBool) -> Vec<u8> {
    if method.ends_with("/StopPodSandbox") {
        runs.store(false, Ordering::SeqCst);
    }
    let is_listed = String::from_utf8_lossy(request).contains(OWN_POD) || runs.load(Ordering::SeqCst);
    if !(method.ends_with("/ListPodSandbox") && is_listed) {
        return Vec::new();
    }
    let metadata = [field(1, b"main"), field(3, b"default")].concat();
    field(1, &[field(1, b"sandbox"), field(2, &metadata)].concat())
}

/// Serves CRI at `socket`.
fn play_runtime(socket: &Path, answer: impl Fn(&str, &[u8]) -> Vec<u8> + Clone + Send + 'static) {
    let listener = UnixListener::bind(socket).unwrap();
    let serve = async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve_connection(stream, answer.clone()));
        }
    };
    tokio::spawn(serve);
}

async fn serve_connection(
    stream: tokio::net::UnixStream,
    answer: impl Fn(&str, &[u8]) -> Vec<u8> + Clone + Send + 'static,
) {
    let Ok(mut connection) = h2::server::handshake(stream).await else { return };
    while let Some(Ok((request, mut respond))) = connection.accept().await {
        let answer = answer.clone();
        tokio::spawn(async move {
            let (head, mut body) = request.into_parts();
            let mut bytes = Vec::new();
            while let Some(Ok(more)) = body.data().await {
                bytes.extend(more);
            }
            let message = answer(head.uri.path(), &bytes);
            // A gRPC frame is a flag byte, a four-byte length and the message.
            let frame = [vec![0, 0, 0, 0, u8::try_from(message.len()).unwrap()], message].concat();
            let head = Response::builder().header("content-type", "application/grpc").body(()).unwrap();
            let trailers = [("grpc-status".try_into().unwrap(), HeaderValue::from_static("0"))];
            // The guard may have exited meanwhile.
            let _ = respond.send_response(head, false).and_then(|mut stream| {
                stream.send_data(Bytes::from(frame), false)?;
                stream.send_trailers(HeaderMap::from_iter(trailers))
            });
        });
    }
}

struct PodNode {
    node: Node,
    /// True while the `fence` pod runs.
    runs: Arc<AtomicBool>,
}

impl PodNode {
    /// Plays the kubelet's runtime at `right.sock`, and one without pods at `other.sock`.
    fn new() -> Self {
        let (node, runs) = (Node::new(), Arc::new(AtomicBool::new(false)));
        let shared = Arc::clone(&runs);
        play_runtime(&node.folder.path().join("right.sock"), move |method, request| {
            answer(method, request, &shared)
        });
        play_runtime(&node.folder.path().join("other.sock"), |_, _| Vec::new());
        Self { node, runs }
    }

    fn start_guard(&self, sockets: &[&str], leave_within: Micros) -> Child {
        let folder = self.node.folder.path();
        let mut command = Command::new(env!("CARGO_BIN_EXE_codeco-guard"));
        command.args(["--standby", "--node", "edge-1", "--pod-uid", OWN_POD, "--state"]).arg(folder);
        command.arg("--leave-millis").arg(leave_within.to_duration().as_millis().to_string());
        for socket in sockets {
            command.arg("--cri").arg(folder.join(socket));
        }
        command.stdout(Stdio::null()).spawn().unwrap()
    }

    fn options(&self) -> ProcessOptions {
        ProcessOptions { origin: GuardOrigin::External, ..self.node.options() }
    }

    /// Has the guard allow the pod under a lease of this length, and starts it.
    async fn start_pod(&self, runtime: &ProcessRuntime, lease: Micros) -> ReplicaId {
        let mut workload = super::fenced("pod", "");
        // A guard kills all processes of the machine that carry the marks of its pod.
        workload.replica.app = AppUid(fastrand::u128(..));
        let replica = workload.replica.clone();
        runtime.extend_lease(boot_now() + lease).await.unwrap();
        runtime.start(workload).await.unwrap();
        self.runs.store(true, Ordering::SeqCst);
        replica
    }

    fn pod_runs(&self) -> bool {
        self.runs.load(Ordering::SeqCst)
    }

    /// Waits until the kernel lists `guard` among those that wait for the folder's lock.
    async fn await_standby(&self, guard: &Child) {
        let inode = std::fs::metadata(self.node.folder.path().join("guard.lock")).unwrap().ino();
        let parts = ["->".to_owned(), format!(" {} ", guard.id()), format!(":{inode} ")];
        until("the guard waits", || {
            let locks = std::fs::read_to_string("/proc/locks").unwrap();
            locks.lines().any(|line| parts.iter().all(|part| line.contains(part)))
        })
        .await;
    }
}

fn signal(guard: &Child, signal: Signal) {
    kill_process(Pid::from_child(guard), signal).unwrap();
}

async fn await_success(mut guard: Child) {
    until("the guard exits", || guard.try_wait().unwrap().is_some()).await;
    assert!(guard.wait().unwrap().success());
}

#[tokio::test]
async fn guards_hand_a_pod_over_and_the_last_ends_it_with_the_lease_that_the_first_was_given() {
    let stage = PodNode::new();
    let first = stage.start_guard(&["missing.sock", "other.sock", "right.sock"], LONG);
    let (runtime, mut events) = connect(stage.options()).await;
    let replica = stage.start_pod(&runtime, LONG).await;

    // An update: the successor waits before the guard is told to stop.
    let second = stage.start_guard(&["right.sock"], LONG);
    stage.await_standby(&second).await;
    signal(&first, Signal::TERM);
    await_success(first).await;
    // A deleted pod: the successor comes afterwards.
    signal(&second, Signal::TERM);
    let third = stage.start_guard(&["right.sock"], LONG);
    await_success(second).await;
    let listed = runtime.list().await.unwrap();
    assert!(listed.len() == 1 && !listed[0].phase.is_ended() && stage.pod_runs(), "{listed:?}");
    runtime.stop(&replica, token(1)).await.unwrap();
    assert_eq!(wait_for_end(&mut events, &replica).await, RuntimeEventKind::Stopped);
    assert!(!stage.pod_runs());
    signal(&third, Signal::TERM);
    await_success(third).await;

    // Without an agent, only the former guard can have told the lease.
    let stage = PodNode::new();
    let first = stage.start_guard(&["right.sock"], LONG);
    let (runtime, _events) = connect(stage.options()).await;
    let second = stage.start_guard(&["right.sock"], LONG);
    stage.await_standby(&second).await;
    let (began, lease) = (boot_now(), Micros::from_secs(5));
    stage.start_pod(&runtime, lease).await;
    drop(runtime);
    signal(&first, Signal::TERM);
    await_success(first).await;
    until("the pod ends", || !stage.pod_runs()).await;
    assert!(boot_now() >= began + lease, "the pod has had its whole lease");
    signal(&second, Signal::TERM);
    await_success(second).await;
}

#[tokio::test]
async fn guard_without_a_working_successor_ends_its_pod_before_it_exits_and_says_why() {
    let stage = PodNode::new();
    let guard = stage.start_guard(&["right.sock"], Micros::from_millis(300));
    let (runtime, mut events) = connect(stage.options()).await;
    let replica = stage.start_pod(&runtime, LONG).await;
    // One successor hangs, and another has only the wrong runtime.
    let mut successors = ["right.sock", "other.sock"].map(|socket| stage.start_guard(&[socket], LONG));
    stage.await_standby(&successors[0]).await;
    signal(&successors[0], Signal::STOP);
    let status = format!("/proc/{}/status", successors[0].id());
    until("it hangs", || std::fs::read_to_string(&status).unwrap().contains("(stopped)")).await;

    signal(&guard, Signal::TERM);
    wait_for(&mut events, |event| {
        matches!(event.kind, RuntimeEventKind::Killed { cause: KillCause::GuardLeft, .. })
    })
    .await;
    assert_eq!(wait_for_end(&mut events, &replica).await, RuntimeEventKind::LeaseExpired);
    await_success(guard).await;
    assert!(!stage.pod_runs());
    for successor in &mut successors {
        successor.kill().unwrap();
        successor.wait().unwrap();
    }
}

#[tokio::test]
async fn guard_without_the_kubelets_runtime_stays_and_tells_the_agent_why() {
    let stage = PodNode::new();
    let guard = stage.start_guard(&["late.sock", "other.sock"], LONG);
    let note = stage.node.folder.path().join("no-runtime");
    until("the guard has looked", || note.exists()).await;
    let why = ProcessRuntime::connect(stage.options()).await.unwrap_err().to_string();
    assert!(
        why.contains("late.sock: entity not found") && why.contains("other.sock: it does not run"),
        "{why}"
    );

    let folder = stage.node.folder.path();
    std::fs::rename(folder.join("right.sock"), folder.join("late.sock")).unwrap();
    until("the guard has found it", || !note.exists()).await;
    connect(stage.options()).await.0.list().await.unwrap();
    signal(&guard, Signal::TERM);
    await_success(guard).await;
}
