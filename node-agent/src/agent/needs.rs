//! The checks of `doctor` for the runtime `containers`, for a machine on which no agent runs yet.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use codeco_protocol::api::{CheckView, Verdict};

use super::AgentConfig;
use crate::guard::image::missing_on_machine;
use crate::runtime::check_containerd;
use crate::runtime::containers::network::Network;

/// Number of tries for containerd, which may have just started, and the pause between them.
const TRIES_MAX: u32 = 10;
const PAUSE: Duration = Duration::from_millis(500);

fn network(config: &AgentConfig) -> Network {
    Network::open(&config.state, config.container_subnet, config.cni_plugins.clone(), Arc::default())
}

/// Describes each part of the runtime `containers` that is not installed.
#[must_use]
pub fn missing_for_containers(config: &AgentConfig) -> Vec<String> {
    let programs = ["/usr/bin/containerd", "/usr/local/bin/containerd"].map(Path::new);
    let has_containerd = config.images.socket.exists() || programs.iter().any(|program| program.exists());
    let mut missing = missing_on_machine();
    missing.extend((!has_containerd).then(|| "containerd is not installed".to_owned()));
    missing.extend(network(config).missing_plugins());
    missing
}

/// Tries out the installed parts, and returns the first check that fails.
pub async fn fault_of_containers(config: &AgentConfig) -> Option<CheckView> {
    let mut containerd = check_containerd(&config.images.socket).await;
    for _ in 1..TRIES_MAX {
        if containerd.verdict == Verdict::Failed {
            tokio::time::sleep(PAUSE).await;
            containerd = check_containerd(&config.images.socket).await;
        }
    }
    [containerd, network(config).check().await].into_iter().find(|check| check.verdict == Verdict::Failed)
}
