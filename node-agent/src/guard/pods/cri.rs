//! A minimal client for the container runtime interface (CRI), `runtime.v1`, with only the calls that a guard
//! needs.
//!
//! Messages hold only the fields that are read or written here, under their numbers in `k8s.io/cri-api`.

use std::collections::HashMap;
use std::path::Path;
use std::time::Duration;

use prost::{Enumeration, Message};

use crate::grpc::{Empty, GrpcSocket};

/// Timeout of one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for stopping a pod, which includes tearing down its network.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Clone, PartialEq, Message)]
pub(super) struct SandboxFilter {
    #[prost(map = "string, string", tag = "3")]
    pub(super) label_selector: HashMap<String, String>,
}

#[derive(Clone, PartialEq, Message)]
struct ListPodSandboxRequest {
    #[prost(message, optional, tag = "1")]
    filter: Option<SandboxFilter>,
}

#[derive(Clone, PartialEq, Message)]
struct ListPodSandboxResponse {
    #[prost(message, repeated, tag = "1")]
    items: Vec<Sandbox>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct SandboxMetadata {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(string, tag = "3")]
    pub(super) namespace: String,
}

/// The environment shared by a pod's containers. A pod may have had several sandboxes; at most one is ready.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Sandbox {
    #[prost(string, tag = "1")]
    pub(super) id: String,
    #[prost(message, optional, tag = "2")]
    pub(super) metadata: Option<SandboxMetadata>,
    #[prost(enumeration = "SandboxState", tag = "3")]
    pub(super) state: i32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub(super) enum SandboxState {
    Ready = 0,
    NotReady = 1,
}

#[derive(Clone, PartialEq, Message)]
struct ContainerFilter {
    #[prost(string, tag = "3")]
    pod_sandbox_id: String,
}

#[derive(Clone, PartialEq, Message)]
struct ListContainersRequest {
    #[prost(message, optional, tag = "1")]
    filter: Option<ContainerFilter>,
}

#[derive(Clone, PartialEq, Message)]
struct ListContainersResponse {
    #[prost(message, repeated, tag = "1")]
    containers: Vec<Container>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Container {
    #[prost(string, tag = "1")]
    pub(super) id: String,
    #[prost(enumeration = "ContainerState", tag = "6")]
    pub(super) state: i32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub(super) enum ContainerState {
    Created = 0,
    Running = 1,
    Exited = 2,
    Unknown = 3,
}

/// Status request for both sandboxes and containers; each has the id as its first field.
#[derive(Clone, PartialEq, Message)]
struct StatusRequest {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(bool, tag = "2")]
    verbose: bool,
}

#[derive(Clone, PartialEq, Message)]
struct StatusResponse {
    #[prost(map = "string, string", tag = "2")]
    info: HashMap<String, String>,
}

#[derive(Clone, PartialEq, Message)]
struct StopPodSandboxRequest {
    #[prost(string, tag = "1")]
    pod_sandbox_id: String,
}

/// The field `timeout` is left at 0, which kills the container at once.
#[derive(Clone, PartialEq, Message)]
struct StopContainerRequest {
    #[prost(string, tag = "1")]
    container_id: String,
}

/// A CRI client. It connects on the first request and reconnects after failures.
#[derive(Debug, Clone)]
pub(super) struct Cri(GrpcSocket);

impl Cri {
    /// Must be called within an asynchronous runtime.
    pub(super) fn new(socket: &Path) -> Result<Self, String> {
        GrpcSocket::new(socket).map(Self)
    }

    /// Sends the gRPC request `Q` to `method`, and waits at most `time_max` for the answer `A`.
    async fn call<Q, A>(&self, method: &'static str, request: Q, time_max: Duration) -> Result<A, String>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let answer = self.0.call(method, tonic::Request::new(request), time_max).await;
        answer.map_err(|status| status.message().to_owned())
    }

    /// Lists the sandboxes with this label (key and value), including those of finished pods.
    pub(super) async fn sandboxes(&self, label: (&str, &str)) -> Result<Vec<Sandbox>, String> {
        let label_selector = HashMap::from([(label.0.to_owned(), label.1.to_owned())]);
        let request = ListPodSandboxRequest { filter: Some(SandboxFilter { label_selector }) };
        let method = "/runtime.v1.RuntimeService/ListPodSandbox";
        self.call(method, request, REQUEST_TIMEOUT).await.map(|answer: ListPodSandboxResponse| answer.items)
    }

    /// Lists the containers of a sandbox.
    pub(super) async fn containers(&self, sandbox: &str) -> Result<Vec<Container>, String> {
        let filter = Some(ContainerFilter { pod_sandbox_id: sandbox.to_owned() });
        let method = "/runtime.v1.RuntimeService/ListContainers";
        let answer = self.call(method, ListContainersRequest { filter }, REQUEST_TIMEOUT).await;
        answer.map(|answer: ListContainersResponse| answer.containers)
    }

    /// Returns the pid of a container's main process. This is not part of CRI: containerd and CRI-O report it
    /// in the verbose info.
    pub(super) async fn pid_of_container(&self, id: &str) -> Option<i32> {
        self.pid("/runtime.v1.RuntimeService/ContainerStatus", id).await
    }

    /// Returns the pid of a sandbox's main process, also from the verbose info.
    pub(super) async fn pid_of_sandbox(&self, id: &str) -> Option<i32> {
        self.pid("/runtime.v1.RuntimeService/PodSandboxStatus", id).await
    }

    async fn pid(&self, method: &'static str, id: &str) -> Option<i32> {
        let request = StatusRequest { id: id.to_owned(), verbose: true };
        let answer: StatusResponse = self.call(method, request, REQUEST_TIMEOUT).await.ok()?;
        let info: serde_json::Value = serde_json::from_str(answer.info.get("info")?).ok()?;
        info.get("pid")?.as_i64()?.try_into().ok().filter(|pid| *pid > 0)
    }

    /// Kills a sandbox and all its containers. Nothing can be started in it afterwards.
    ///
    /// The containers are killed first, because CRI-O would tear down the network for up to a minute and then
    /// grant them a grace period (`stopPodSandbox` in its server/sandbox_stop_linux.go).
    pub(super) async fn stop_sandbox(&self, sandbox: &str) -> Result<(), String> {
        let kills = self.containers(sandbox).await.unwrap_or_default().into_iter().map(|container| {
            let request = StopContainerRequest { container_id: container.id };
            self.call::<_, Empty>("/runtime.v1.RuntimeService/StopContainer", request, REQUEST_TIMEOUT)
        });
        // Their errors do not matter: stopping the sandbox ends what is left, or fails too.
        futures::future::join_all(kills).await;
        let request = StopPodSandboxRequest { pod_sandbox_id: sandbox.to_owned() };
        let method = "/runtime.v1.RuntimeService/StopPodSandbox";
        self.call(method, request, STOP_TIMEOUT).await.map(|_: Empty| ())
    }
}
