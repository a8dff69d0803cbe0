//! Tests of probes with real processes, against servers that the tests start.

use std::io::{BufRead as _, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use codeco_fabric::clock::boot_now;
use codeco_node_agent::replica::{Exit, RuntimeEventKind};
use codeco_node_agent::runtime::Runtime;
use codeco_protocol::units::Micros;
use codeco_protocol::workload::{PartitionPolicy, Workload};
use serde_json::{Value, json};
use tokio::net::{TcpSocket, TcpStream};
use tonic::codegen::Bytes;
use tonic::codegen::http::{HeaderMap, HeaderValue, Response};

use crate::support::*;

/// Variable with two ports: that at which [`relay_part`] listens, and that of the test's server.
const RELAY: &str = "TEST_RELAY";

/// Returns a socket that may share its port, bound to loopback.
fn bound(port: u16) -> TcpSocket {
    bound_to(Ipv4Addr::LOCALHOST, port)
}

fn bound_to(address: Ipv4Addr, port: u16) -> TcpSocket {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_reuseport(true).unwrap();
    socket.bind((address, port).into()).unwrap();
    socket
}

/// Not a real test: acts as a copy that listens itself, and passes its requests on to a server of the test.
#[tokio::test]
async fn relay_part() {
    let Ok(ports) = std::env::var(RELAY) else { return };
    let (own, server) = ports.split_once(' ').unwrap();
    let server = (Ipv4Addr::LOCALHOST, server.parse::<u16>().unwrap());
    let address = std::env::var("POD_IP").map_or(Ipv4Addr::LOCALHOST, |address| address.parse().unwrap());
    let listener = bound_to(address, own.parse().unwrap()).listen(128).unwrap();
    while let Ok((mut caller, _)) = listener.accept().await {
        tokio::spawn(async move {
            // A `tcpSocket` probe sends nothing.
            if caller.peek(&mut [0]).await.is_ok_and(|len| len > 0) {
                let mut server = TcpStream::connect(server).await.unwrap();
                let _ = tokio::io::copy_bidirectional(&mut caller, &mut server).await;
            }
        });
    }
}

/// Builds a container that listens on `port` and relays to `server`. It has started once it listens.
pub(super) fn relay(port: u16, server: u16) -> Value {
    json!({
        "name": "main",
        "command": [std::env::current_exe().unwrap(), "--exact", "process_runtime::probes::relay_part"],
        "env": [{"name": RELAY, "value": format!("{port} {server}")}],
        "startupProbe": {"tcpSocket": {"port": port}, "periodSeconds": 1, "failureThreshold": 60},
    })
}

/// Returns a free port, and a socket that keeps other tests from taking it. The socket never listens.
pub(super) fn reserve_port() -> (u16, TcpSocket) {
    let socket = bound(0);
    (socket.local_addr().unwrap().port(), socket)
}

/// Builds a replica that runs `script`, with `probe` in `field`. It is probed every second, and a single
/// failure makes the probe fail.
fn probed(field: &str, mut probe: Value, script: &str) -> Workload {
    probe["periodSeconds"] = 1.into();
    probe["failureThreshold"] = 1.into();
    probe["timeoutSeconds"] = probe["timeoutSeconds"].as_u64().unwrap_or(60).into();
    let container = json!({"name": "main", "command": ["sh", "-c", script], field: probe});
    of_pod("web", &json!({"restartPolicy": "OnFailure", "containers": [container]}))
}

/// Checks that readiness goes from unready to ready and back, as `set_healthy` changes the probe's target.
/// `failure` is a text that each `Unready` message must contain.
async fn readiness_follows(probe: Value, failure: &str, set_healthy: impl Fn(bool)) {
    readiness_of_follows(probed("readinessProbe", probe, FOREVER), failure, set_healthy).await;
}

async fn readiness_of_follows(workload: Workload, failure: &str, set_healthy: impl Fn(bool)) {
    let node = Node::new();
    let (runtime, mut events) = node.connect().await;
    runtime.start(workload).await.unwrap();
    let is_readiness =
        |kind: &RuntimeEventKind| matches!(kind, RuntimeEventKind::Ready | RuntimeEventKind::Unready { .. });
    for is_healthy in [false, true, false] {
        set_healthy(is_healthy);
        match wait_for(&mut events, |event| is_readiness(&event.kind)).await.kind {
            RuntimeEventKind::Unready { message } => {
                assert!(!is_healthy && message.contains(failure), "{message}");
            }
            _ => assert!(is_healthy),
        }
    }
    assert_eq!(runtime.list().await.unwrap()[0].restarts, 0);
}

/// Returns a listener, its port, and a flag that makes the test server healthy.
fn listen() -> (TcpListener, u16, Arc<AtomicBool>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    (listener, port, Arc::default())
}

/// Serves one HTTP request: 302 if it is the expected probe and the server is healthy, otherwise 503.
fn answer(mut stream: impl Read + Write, is_healthy: &AtomicBool) {
    let lines = BufReader::new(&mut stream).lines().map_while(Result::ok);
    let head = lines.take_while(|line| !line.is_empty()).collect::<Vec<_>>().join("\n").to_lowercase();
    let passes =
        head.starts_with("get /ready?a=b ") && head.contains("x-key: 7") && is_healthy.load(Ordering::SeqCst);
    let _ = write!(stream, "HTTP/1.1 {} -\r\ncontent-length: 0\r\n\r\n", if passes { 302 } else { 503 });
}

/// The probe names its host, because the server is the test's and not the copy's.
fn http_probe(port: u16, scheme: &str) -> Value {
    let headers = json!([{"name": "X-Key", "value": "7"}]);
    json!({"httpGet": {
        "host": "127.0.0.1", "port": port, "path": "/ready?a=b", "scheme": scheme, "httpHeaders": headers,
    }})
}

#[tokio::test]
async fn readiness_follows_a_command() {
    let folder = tempfile::tempdir().unwrap();
    let flag = folder.path().join("well");
    let set =
        |is_healthy| drop(if is_healthy { std::fs::write(&flag, "") } else { std::fs::remove_file(&flag) });
    readiness_follows(
        json!({"exec": {"command": ["test", "-e", flag]}}),
        "test ended with exit status: 1",
        set,
    )
    .await;
}

#[tokio::test]
async fn failed_command_is_quoted_and_much_output_does_not_block_it() {
    let node = Node::new();
    let (runtime, mut events) = node.connect().await;
    let script = r"echo 'no  route'; printf 'to db\033\n' >&2; yes | head -c 1000000; exit 3";
    let probe = json!({"exec": {"command": ["sh", "-c", script]}});
    runtime.start(probed("readinessProbe", probe, FOREVER)).await.unwrap();
    let message = wait_for_unready(&mut events, &replica("web")).await;
    assert!(message.contains("sh ended with exit status: 3: no route to db"), "{message}");
    assert!(message.len() < 400 && !message.contains(char::is_control), "{message:?}");
}

#[tokio::test]
async fn probe_follows_a_redirect_but_not_to_another_program() {
    let node = Node::new();
    let (runtime, mut events) = node.connect().await;
    let (listener, server, _) = listen();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            let answer = match head.first().and_then(|line| line.split(' ').nth(1)) {
                Some("/inside") => "302 -\r\nlocation: /app".to_owned(),
                Some("/outside") => format!("302 -\r\nlocation: http://127.0.0.1:{server}/app"),
                _ => "503 -".to_owned(),
            };
            let _ = write!(stream, "HTTP/1.1 {answer}\r\ncontent-length: 0\r\n\r\n");
        }
    });
    for (service, failure) in [("inside", "/app: status 503"), ("outside", "but another process does")] {
        let (port, _reserved) = reserve_port();
        let mut container = relay(port, server);
        container["ports"] = json!([{"name": "web", "containerPort": port}]);
        container["readinessProbe"] =
            json!({"httpGet": {"port": "web", "path": service}, "failureThreshold": 1, "timeoutSeconds": 60});
        runtime.start(of_pod(service, &json!({"containers": [container]}))).await.unwrap();
        let message = wait_for_unready(&mut events, &replica(service)).await;
        assert!(message.contains(failure), "{message}");
    }
}

#[tokio::test]
async fn readiness_follows_an_http_probe() {
    let (listener, port, is_healthy) = listen();
    let served = Arc::clone(&is_healthy);
    std::thread::spawn(move || listener.incoming().flatten().for_each(|stream| answer(stream, &served)));
    readiness_follows(http_probe(port, "HTTP"), "status 503", |healthy| {
        is_healthy.store(healthy, Ordering::SeqCst);
    })
    .await;
}

#[tokio::test]
async fn readiness_follows_an_https_probe_with_any_certificate() {
    let (listener, port, is_healthy) = listen();
    let certified = rcgen::generate_simple_self_signed(["other.example".to_owned()]).unwrap();
    let key = rustls::pki_types::PrivatePkcs8KeyDer::from(certified.signing_key.serialize_der());
    let config =
        rustls::ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
    let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let config = Arc::new(config.with_single_cert(vec![certified.cert.der().clone()], key.into()).unwrap());
    let served = Arc::clone(&is_healthy);
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            answer(
                rustls::StreamOwned::new(rustls::ServerConnection::new(Arc::clone(&config)).unwrap(), stream),
                &served,
            );
        }
    });
    readiness_follows(http_probe(port, "HTTPS"), "status 503", |healthy| {
        is_healthy.store(healthy, Ordering::SeqCst);
    })
    .await;
}

#[tokio::test]
async fn readiness_follows_a_port() {
    let (port, _reserved) = reserve_port();
    // A second socket listens on the same port while this cell owns it. Emptying the cell closes that socket,
    // and connections are then refused.
    let listener = std::cell::Cell::new(None);
    let set = |is_healthy: bool| listener.set(is_healthy.then(|| bound(port).listen(128).unwrap()));
    readiness_follows(json!({"tcpSocket": {"host": "127.0.0.1", "port": port}}), "refused", set).await;
}

#[tokio::test]
async fn probe_is_answered_by_a_container_of_its_copy_and_by_no_other_copy() {
    let node = Node::new();
    let (runtime, mut events) = node.connect().await;
    let (port, _reserved) = reserve_port();
    let silent = |check: &str, failures: u32| {
        let probe = json!({check: {"port": port}, "failureThreshold": failures, "timeoutSeconds": 60});
        json!({"name": "silent", "command": ["sleep", "1000"], "readinessProbe": probe})
    };
    // No request is relayed, so the port of the server does not matter.
    runtime
        .start(of_pod("old", &json!({"containers": [relay(port, port), silent("tcpSocket", 60)]})))
        .await
        .unwrap();
    wait_for_kind(&mut events, &replica("old"), &RuntimeEventKind::Ready).await;
    for (service, check) in [("tcp", "tcpSocket"), ("http", "httpGet"), ("grpc", "grpc")] {
        runtime.start(of_pod(service, &json!({"containers": [silent(check, 1)]}))).await.unwrap();
        let message = wait_for_unready(&mut events, &replica(service)).await;
        assert!(message.contains("but another process does"), "{message}");
    }
}

#[tokio::test]
async fn readiness_follows_the_health_protocol_of_grpc() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (port, is_healthy) = (listener.local_addr().unwrap().port(), Arc::new(AtomicBool::new(false)));
    let served = Arc::clone(&is_healthy);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let mut connection = h2::server::handshake(stream).await.unwrap();
            while let Some(Ok((request, mut respond))) = connection.accept().await {
                // 1 is SERVING, 2 is NOT_SERVING.
                let status = if served.load(Ordering::SeqCst) { 1 } else { 2 };
                tokio::spawn(async move {
                    assert_eq!(request.uri().path(), "/grpc.health.v1.Health/Check");
                    let mut request_body = request.into_body();
                    // A gRPC frame is a flag byte, a four-byte length and the protobuf message. Here field 1,
                    // the service, is `db`.
                    assert_eq!(request_body.data().await.unwrap().unwrap(), b"\0\0\0\0\x04\x0a\x02db"[..]);
                    let head =
                        Response::builder().header("content-type", "application/grpc").body(()).unwrap();
                    let mut body = respond.send_response(head, false).unwrap();
                    // A frame of two bytes: the tag of field 1 (8), and the status.
                    body.send_data(Bytes::from(vec![0, 0, 0, 0, 2, 8, status]), false).unwrap();
                    let trailers = [("grpc-status".try_into().unwrap(), HeaderValue::from_static("0"))];
                    body.send_trailers(HeaderMap::from_iter(trailers)).unwrap();
                    while request_body.data().await.is_some_and(|more| more.is_ok()) {}
                });
            }
        }
    });
    // A gRPC probe cannot name a host, so the copy must listen itself.
    let (own_port, _reserved) = reserve_port();
    let mut container = relay(own_port, port);
    container["readinessProbe"] = json!({
        "grpc": {"port": own_port, "service": "db"}, "periodSeconds": 1, "failureThreshold": 1, "timeoutSeconds": 60,
    });
    let set = |healthy| is_healthy.store(healthy, Ordering::SeqCst);
    readiness_of_follows(of_pod("web", &json!({"containers": [container]})), "not serving (status 2)", set)
        .await;
}

#[tokio::test]
async fn hanging_liveness_probe_restarts_the_container_despite_exit_code_0() {
    let node = Node::new();
    let (runtime, mut events) = node.connect().await;
    let probe = json!({"exec": {"command": ["sleep", "1000"]}, "timeoutSeconds": 1});
    let polite = "trap 'exit 0' TERM; while :; do sleep 0.02; done";
    runtime.start(probed("livenessProbe", probe, polite)).await.unwrap();
    let message = wait_for_unready(&mut events, &replica("web")).await;
    assert!(message.contains("its livenessProbe fails: sleep: no answer within 1 s"), "{message}");
    // The script exits with 0, but the exit is reported as SIGTERM (15).
    let ended = RuntimeEventKind::Exited { container: "main".into(), exit: Exit::Signal(15) };
    wait_for_kind(&mut events, &replica("web"), &ended).await;
    // The last report is the one that users see during the back-off.
    let message = wait_for_unready(&mut events, &replica("web")).await;
    assert!(message.contains("stopped because its livenessProbe fails"), "{message}");
    wait_for_kind(&mut events, &replica("web"), &RuntimeEventKind::Ready).await;
    runtime.stop(&replica("web"), token(1)).await.unwrap();
    assert_eq!(node.processes(), vec![]);
}

#[tokio::test]
async fn running_probe_neither_delays_nor_survives_lease_expiry() {
    for shares_pids in [false, true] {
        let node = Node::new();
        let (runtime, mut events) = node.connect().await;
        let probe = json!({"exec": {"command": ["sleep", "1000"]}, "timeoutSeconds": 1000});
        let mut workload = probed("startupProbe", probe, FOREVER);
        workload.spec.partition = PartitionPolicy::Fence;
        // Insert `hostPID` as the first field of the JSON object.
        workload.spec.pod_spec_json.replace_range(..1, &format!("{{\"hostPID\": {shares_pids},"));
        // On a slow machine the short lease may expire before the start, so retry.
        within(async {
            loop {
                runtime.extend_lease(boot_now() + Micros::from_secs(1)).await.unwrap();
                if runtime.start(workload.clone()).await.is_ok() {
                    break;
                }
            }
        })
        .await;
        assert_eq!(wait_for_end(&mut events, &replica("web")).await, RuntimeEventKind::LeaseExpired);
        assert_eq!(node.processes(), vec![]);
    }
}
