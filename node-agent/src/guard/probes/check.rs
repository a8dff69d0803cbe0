//! Runs one check of a Kubernetes probe (startup, readiness or liveness), or one hook, with a timeout.

use std::net::{SocketAddr, TcpStream, ToSocketAddrs as _};
use std::time::{Duration, Instant};

use codeco_protocol::api::ProbeAction;
use serde_json::Value;
use tonic::codegen::http::uri::PathAndQuery;

use super::http::Statuses;
use super::location::{Location, Scheme};
use super::{OwnPorts, Purpose, command, http};
use crate::guard::setup::ProcessEnvironment;

const MESSAGE_LEN_MAX: usize = 300;
/// Time that a program gets to open the port of its `postStart` hook, and the interval between the tries.
const LISTEN_TIME_MAX: Duration = Duration::from_secs(10);
const LISTEN_PAUSE: Duration = Duration::from_millis(100);

type HttpGet =
    fn(Location, &[(String, String)], Statuses, Duration, http::CheckPort<'_>) -> Result<(), String>;

/// The clients that checks use. A program that never names [`Self::ALL`] links neither them nor TLS, whose tables
/// are almost half of an init's memory.
#[derive(Debug, Clone, Copy)]
pub(in crate::guard) struct Clients {
    http: HttpGet,
    grpc: fn(SocketAddr, &str, Duration) -> Result<(), String>,
}

impl Clients {
    pub(in crate::guard) const ALL: Self = Self { http: http::get, grpc };
    pub(in crate::guard) const NONE: Self = Self {
        http: |_, _, _, _, _| Err("its init has no HTTP client".to_owned()),
        grpc: |_, _, _| Err("its init has no gRPC client".to_owned()),
    };

    /// Returns `true` if a probe or hook in this part of a pod spec may need a client.
    pub(in crate::guard) fn are_needed_in(spec: &Value) -> bool {
        match spec {
            Value::Object(fields) => fields
                .iter()
                .any(|(name, value)| name == "httpGet" || name == "grpc" || Self::are_needed_in(value)),
            Value::Array(items) => items.iter().any(Self::are_needed_in),
            _ => false,
        }
    }
}

/// Runs the check on a thread of its own; the error is the reason for its failure.
pub(super) fn run(
    purpose: Purpose,
    action: &ProbeAction,
    timeout: Duration,
    environment: &ProcessEnvironment,
    own_ports: &OwnPorts,
    clients: Clients,
) -> Result<(), String> {
    let own = |port: u16| {
        let address = SocketAddr::new(own_ports.address_for(port), port);
        own_ports.check(address).map(|()| address)
    };
    let at_port = |port: u16| move |why: String| format!("port {port}: {why}");
    // A check that names a host means whatever listens there. Any other means the copy.
    if let ProbeAction::Http { host: None, .. }
    | ProbeAction::Tcp { host: None, .. }
    | ProbeAction::Grpc { .. } = action
    {
        own_ports.join_network()?;
    }
    let outcome = match action {
        ProbeAction::Exec(words) => command::run(words, environment, timeout),
        ProbeAction::Http { tls, host, port, path, headers } => {
            let scheme = if *tls { Scheme::Https } else { Scheme::Http };
            let at = |host: String| Location::new(scheme, host, *port, path);
            let statuses = if purpose == Purpose::PostStart { Statuses::Any } else { Statuses::Good };
            if let Some(host) = host {
                (clients.http)(at(host.clone()), headers, statuses, timeout, &|_| Ok(()))
            } else {
                if purpose == Purpose::PostStart {
                    await_listener(|| tcp(own(*port)?, LISTEN_TIME_MAX));
                }
                let address = own_ports.address_for(*port);
                (clients.http)(at(address.to_string()), headers, statuses, timeout, &|port| {
                    own_ports.check((address, port).into())
                })
            }
        }
        ProbeAction::Tcp { host, port } => {
            let address = host.as_deref().map_or_else(|| own(*port), |host| look_up(host, *port));
            address.and_then(|address| tcp(address, timeout)).map_err(at_port(*port))
        }
        ProbeAction::Grpc { port, service } => {
            own(*port).and_then(|address| (clients.grpc)(address, service, timeout)).map_err(at_port(*port))
        }
    };
    outcome.map_err(|why| why[..why.floor_char_boundary(MESSAGE_LEN_MAX)].to_owned())
}

/// Waits until `connect` succeeds, or its time is over. The hook begins sooner after the program than with a kubelet.
fn await_listener(connect: impl Fn() -> Result<(), String>) {
    let began = Instant::now();
    while connect().is_err() && began.elapsed() < LISTEN_TIME_MAX {
        std::thread::sleep(LISTEN_PAUSE);
    }
}

pub(super) fn timeout_message(timeout: Duration) -> String {
    format!("no answer within {} s", timeout.as_secs())
}

fn look_up(host: &str, port: u16) -> Result<SocketAddr, String> {
    let address = (host, port).to_socket_addrs().map_err(|error| format!("{host}: {error}"))?.next();
    address.ok_or_else(|| format!("{host} has no address"))
}

fn tcp(address: SocketAddr, timeout: Duration) -> Result<(), String> {
    TcpStream::connect_timeout(&address, timeout).map(drop).map_err(|error| error.to_string())
}

/// Messages of `grpc.health.v1` (github.com/grpc/grpc, doc/health-checking.md).
#[derive(Clone, PartialEq, prost::Message)]
struct HealthCheckRequest {
    #[prost(string, tag = "1")]
    service: String,
}

#[derive(Clone, PartialEq, prost::Message)]
struct HealthCheckResponse {
    #[prost(int32, tag = "1")]
    status: i32,
}

const SERVING: i32 = 1;

fn grpc(address: SocketAddr, service: &str, timeout: Duration) -> Result<(), String> {
    let check = async {
        let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{address}"));
        let channel = endpoint.map_err(|error| error.to_string())?.connect().await;
        let mut client =
            tonic::client::Grpc::new(channel.map_err(|error| format!("no connection: {error}"))?);
        client.ready().await.map_err(|error| error.to_string())?;
        let request = tonic::Request::new(HealthCheckRequest { service: service.to_owned() });
        let path = PathAndQuery::from_static("/grpc.health.v1.Health/Check");
        let codec = tonic_prost::ProstCodec::<HealthCheckRequest, HealthCheckResponse>::default();
        match client.unary(request, path, codec).await.map(|answer| answer.into_inner().status) {
            Ok(SERVING) => Ok(()),
            Ok(status) => Err(format!("it is not serving (status {status})")),
            Err(status) => Err(format!("{:?}: {}", status.code(), status.message())),
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| error.to_string())?;
    runtime
        .block_on(async { tokio::time::timeout(timeout, check).await })
        .unwrap_or_else(|_| Err(timeout_message(timeout)))
}
