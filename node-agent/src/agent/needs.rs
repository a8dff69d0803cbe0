//! The checks of `doctor` for the runtime `containers`, for a machine on which no agent runs yet.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use codeco_protocol::api::{CheckView, Verdict};

use super::AgentConfig;
pub use crate::guard::image::Missing;
use crate::guard::image::{check_machine, missing_on_machine};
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
pub fn missing_for_containers(config: &AgentConfig) -> Vec<Missing> {
    let programs = ["/usr/bin/containerd", "/usr/local/bin/containerd"].map(Path::new);
    let has_containerd = config.images.socket.exists() || programs.iter().any(|program| program.exists());
    let mut missing = missing_on_machine();
    if !has_containerd {
        missing.push(Missing { what: "containerd is not installed".to_owned(), package: Some("containerd") });
    }
    if let Some(what) = network(config).missing_plugins() {
        missing.push(Missing { what, package: Some("containernetworking-plugins") });
    }
    missing.extend(Missing::program("iptables"));
    missing
}

/// Checks the installed parts without changing the machine, and returns the first check that fails.
pub async fn fault_of_containers(config: &AgentConfig) -> Option<CheckView> {
    let mut containerd = check_containerd(&config.images.socket).await;
    for _ in 1..TRIES_MAX {
        if containerd.verdict == Verdict::Failed {
            tokio::time::sleep(PAUSE).await;
            containerd = check_containerd(&config.images.socket).await;
        }
    }
    if containerd.verdict == Verdict::Failed {
        return Some(containerd);
    }
    network(config).check_settings().err().map(|check| *check)
}

/// Tries limits and forwarding as a container would use them. This adds the agent's firewall rules.
pub async fn try_out_containers(config: &AgentConfig) -> [CheckView; 2] {
    [check_machine(), network(config).check().await]
}
