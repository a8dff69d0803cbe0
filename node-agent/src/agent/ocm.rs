//! The agent's part in the add-on of Open Cluster Management (OCM): fetching a join token, and the hook that runs
//! before the add-on is deleted.
//!
//! OCM applies no registry mirror to the hook's image, and a forced detach skips the hook.

use std::path::PathBuf;
use std::time::Duration;

use codeco_fabric::kubernetes::{client, client_behind_proxy};
use codeco_protocol::ocm::JOIN_SECRET;
use codeco_transport::identity::JoinToken;
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::ResourceExt as _;
use kube::api::{Api, ListParams};

use super::options::JOIN_DEADLINE;
use crate::guard::pods::LABEL as FENCE_LABEL;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause between two requests.
const PAUSE: Duration = Duration::from_secs(1);

/// The agent's access to the hub of Open Cluster Management.
#[derive(Debug, Clone)]
pub struct OcmHub {
    /// Path of the kubeconfig.
    pub kubeconfig: String,
    /// Name of this cluster there.
    pub cluster: String,
    /// Authorities of a proxy on the way.
    pub proxy_ca: Option<PathBuf>,
}

async fn in_time<T>(request: impl Future<Output = kube::Result<T>>) -> Result<T, String> {
    let answer = tokio::time::timeout(REQUEST_TIMEOUT, request).await.map_err(|_| "no answer in time")?;
    answer.map_err(|error| error.to_string())
}

async fn read_token(hub: &OcmHub) -> Result<JoinToken, String> {
    // The kubeconfig is read each time, because OCM fills it in only after the registration.
    let client = client_behind_proxy(&hub.kubeconfig, hub.proxy_ca.as_deref()).await?;
    let secret = in_time(Api::<Secret>::namespaced(client, &hub.cluster).get(JOIN_SECRET)).await?;
    let bytes = secret.data.unwrap_or_default().remove("token").ok_or("it has no key `token`")?.0;
    String::from_utf8_lossy(&bytes).parse().map_err(|error| format!("{error}"))
}

/// Fetches the cluster's join token from OCM's hub.
pub(super) async fn join_token(hub: &OcmHub) -> Result<JoinToken, String> {
    let deadline = tokio::time::Instant::now() + JOIN_DEADLINE;
    loop {
        match read_token(hub).await {
            Ok(token) => return Ok(token),
            Err(why) if tokio::time::Instant::now() > deadline => {
                return Err(format!("{}/{JOIN_SECRET}: {why}", hub.cluster));
            }
            Err(why) => tracing::warn!(why, "no join token yet; trying again"),
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn fence_pods(kubeconfig: &str) -> Result<Vec<String>, String> {
    let running =
        ListParams::default().labels(FENCE_LABEL).fields("status.phase!=Succeeded,status.phase!=Failed");
    let pods = in_time(Api::<Pod>::all(client(kubeconfig).await?).list(&running.limit(20))).await?;
    Ok(pods.iter().map(|pod| format!("{}/{}", pod.namespace().unwrap_or_default(), pod.name_any())).collect())
}

/// Waits until no `fence` replica runs in the cluster. Such a replica needs its agent's lease, so removing the agents
/// would stop it.
pub(super) async fn await_no_fence_pods(kubeconfig: &str) {
    let mut reported = String::new();
    loop {
        let obstacle = match fence_pods(kubeconfig).await {
            Ok(pods) if pods.is_empty() => return,
            Ok(pods) => format!(
                "these fence replicas need their agents: {}; move them with `codeco drain`",
                pods.join(", ")
            ),
            Err(why) => format!("pods cannot be listed: {why}"),
        };
        if std::mem::replace(&mut reported, obstacle.clone()) != obstacle {
            tracing::warn!("the add-on stays, because {obstacle}");
        }
        tokio::time::sleep(2 * PAUSE).await;
    }
}
