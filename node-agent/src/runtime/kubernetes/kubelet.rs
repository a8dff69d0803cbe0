//! Reads the use of this node's pods from its kubelet.
//!
//! `/metrics/resource` is small, has the time of each sample in milliseconds, and needs only the right
//! `nodes/metrics`. The way through the API server would need `nodes/proxy`, which also runs commands in any pod
//! (`GetRequestAttributes` in Kubernetes' pkg/kubelet/server/auth.go).
//!
//! Many kubelets sign their own certificate, so they cannot be verified. Such a kubelet sees only the token of an account
//! that has no other right.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use codeco_fabric::clock::{boot_now, wall_now};
use codeco_fabric::kubernetes::{IN_CLUSTER, KubeletTrust, kubelet_client};
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::Token;
use codeco_protocol::usage::Reading;
use futures::AsyncReadExt as _;
use k8s_openapi::api::authentication::v1::TokenRequest;
use k8s_openapi::api::core::v1::ServiceAccount;
use kube::api::PostParams;
use kube::{Api, Client};
use tokio::time::Instant;
use tonic::codegen::http::Request;

use super::{Shared, pod_meter};
use crate::kubernetes::call::call;

/// Timeout of one request, including its connection.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);
/// Maximum size of an answer. A pod takes less than a kibibyte.
const ANSWER_LEN_MAX: u64 = 4 << 20;
/// Number of failures in a row after which the node counts as unmeasured. A kubelet may only be restarting.
const FAILURES_MAX: u32 = 3;
/// The account in the agent's namespace that may only read kubelets' metrics.
const METRICS_ACCOUNT: &str = "codeco-node-agent-metrics";
/// Time after which a client is replaced. A token lasts an hour by default, and at least ten minutes.
const CLIENT_LIFETIME: Duration = Duration::from_mins(8);

/// The way to the node's kubelet.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KubeletSettings {
    /// Its address. An agent in a pod defaults to the one that its Node reports.
    pub address: Option<SocketAddr>,
    /// A file with the authorities of its certificate.
    pub ca: Option<PathBuf>,
}

struct Connection {
    address: SocketAddr,
    client: Client,
    since: Instant,
}

/// The kubelet of this node.
pub(super) struct Kubelet {
    /// The kubeconfig whose credentials it is shown.
    credentials: String,
    settings: KubeletSettings,
    api_server: Client,
    connection: tokio::sync::Mutex<Option<Connection>>,
    /// Failures since the last answer.
    failures: AtomicU32,
}

impl Kubelet {
    pub(super) fn new(credentials: &str, api_server: Client, settings: KubeletSettings) -> Self {
        let failures = AtomicU32::new(0);
        Self {
            credentials: credentials.to_owned(),
            settings,
            api_server,
            connection: tokio::sync::Mutex::default(),
            failures,
        }
    }

    /// Returns the address to ask. `reported` is the one in the Node's status.
    fn address(&self, reported: Option<SocketAddr>) -> Result<SocketAddr, &'static str> {
        match self.settings.address {
            Some(address) => Ok(address),
            // Only a pod surely runs on its node, so that its credentials do not leave the machine.
            None if self.credentials == IN_CLUSTER => reported.ok_or("its Node has no address of a kubelet"),
            None => Err("its agent runs outside a pod, and was given no --kubelet"),
        }
    }

    async fn metrics(&self, address: SocketAddr) -> Result<String, String> {
        let answer = tokio::time::timeout(ANSWER_TIME_MAX, self.ask(address)).await.unwrap_or_else(|_| {
            Err(format!("no answer within {} s; check networkPolicy.kubeletPort", ANSWER_TIME_MAX.as_secs()))
        });
        let failures = if answer.is_ok() { 0 } else { FAILURES_MAX.min(self.failures.load(Relaxed) + 1) };
        self.failures.store(failures, Relaxed);
        answer.map_err(|problem| format!("its kubelet at {address}: {problem}"))
    }

    async fn connect(&self, address: SocketAddr) -> Result<Connection, String> {
        let trust = if let Some(file) = &self.settings.ca {
            KubeletTrust::Authorities(file)
        } else {
            let accounts = Api::<ServiceAccount>::default_namespaced(self.api_server.clone());
            let (parameters, request) = (PostParams::default(), TokenRequest::default());
            match call(accounts.create_token_request(METRICS_ACCOUNT, &parameters, &request)).await {
                Ok(answer) => KubeletTrust::Unverified(answer.status.map_or_default(|status| status.token)),
                Err(error) if error.is_refusal() => KubeletTrust::ClusterAuthority,
                Err(error) => return Err(error.to_string()),
            }
        };
        let client = kubelet_client(&self.credentials, address, trust).await?;
        Ok(Connection { address, client, since: Instant::now() })
    }

    async fn ask(&self, address: SocketAddr) -> Result<String, String> {
        let mut known = self.connection.lock().await;
        // A request that fails or times out drops its client, so that the next one reads the files anew.
        let connection =
            match known.take().filter(|it| it.address == address && it.since.elapsed() < CLIENT_LIFETIME) {
                Some(connection) => connection,
                None => self.connect(address).await?,
            };
        let request =
            Request::get("/metrics/resource").body(Vec::new()).map_err(|error| error.to_string())?;
        let answer = connection.client.request_stream(request).await.map_err(|error| match error {
            kube::Error::Api(status) if matches!(status.code, 401 | 403) => {
                "it refuses the agent, whose account needs the right to get nodes/metrics".to_owned()
            }
            error => innermost_cause(&error),
        })?;
        let mut text = String::new();
        let mut answer = std::pin::pin!(answer.take(ANSWER_LEN_MAX));
        if answer.read_to_string(&mut text).await.map_err(|error| error.to_string())? as u64 == ANSWER_LEN_MAX
        {
            return Err(format!("its answer exceeds {ANSWER_LEN_MAX} bytes"));
        }
        *known = Some(connection);
        Ok(text)
    }
}

/// The outer errors of a failed connection say only that it has failed.
fn innermost_cause(error: &(dyn std::error::Error + 'static)) -> String {
    std::iter::successors(Some(error), |error| error.source()).last().unwrap_or(error).to_string()
}

impl Shared {
    /// Returns `true` unless the kubelet is known to give no readings. Nobody asks it on a node without pods, so
    /// earlier failures do not count there.
    pub(super) fn can_measure(&self) -> bool {
        let state = self.state();
        let is_failing = self.kubelet.failures.load(Relaxed) >= FAILURES_MAX && !state.runs.is_empty();
        self.kubelet.address(state.kubelet_address).is_ok() && !is_failing
    }

    pub(super) async fn readings(&self) -> Result<Vec<(ReplicaId, Token, Reading)>, String> {
        let address = self.kubelet.address(self.state().kubelet_address)?;
        let text = self.kubelet.metrics(address).await?;
        let samples = pod_meter::samples_of(&text);
        let mut readings = Vec::new();
        for ((replica, _), run) in
            self.state().runs.iter_mut().filter(|(_, run)| !run.replica.phase.is_ended())
        {
            let workload = &run.replica.workload;
            let sample = samples.get(&(workload.spec.namespace.as_str(), run.pod.as_str()));
            let reading = sample.and_then(|sample| run.meter.read(sample, boot_now(), wall_now()));
            readings.extend(reading.map(|reading| (replica.clone(), workload.token, reading)));
        }
        Ok(readings)
    }
}
