//! The runtime `containers`: the [process runtime](super::process), with an image for each container and a network
//! for each copy. The agent prepares both here, and hands them to the copy's inits as a [`Sandbox`].

mod copy_files;
pub(crate) mod images;
pub(crate) mod network;

use std::path::Path;
use std::sync::Arc;

use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::Token;
use codeco_protocol::units::BootTime;
use codeco_protocol::workload::Workload;

use crate::agent::{AgentConfig, AgentError};
use crate::guard::sandbox::{CopyFiles, Sandbox};
use crate::replica::RunningReplica;
use crate::runtime::entrances::Listeners;
use crate::runtime::process::is_guard_present;
use copy_files::AllCopyFiles;

/// The part of a [`ProcessRuntime`](super::ProcessRuntime) that makes it run images.
#[derive(Debug)]
pub(crate) struct Containers {
    files: AllCopyFiles,
    seccomp_default: bool,
    pub(crate) images: Arc<images::Images>,
    pub(crate) network: Arc<network::Network>,
}

impl Containers {
    /// Opens the node's images and networks.
    pub(crate) fn open(config: &AgentConfig, listeners: Arc<Listeners>) -> Result<Self, AgentError> {
        let state = std::path::absolute(&config.state).map_err(|error| AgentError::State {
            path: config.state.display().to_string(),
            detail: error.to_string(),
        })?;
        let network =
            network::Network::open(&state, config.container_subnet, config.cni_plugins.clone(), listeners);
        let images = images::Images::open(&state, &config.images).map_err(|detail| AgentError::State {
            path: config.images.socket.display().to_string(),
            detail,
        })?;
        Ok(Self {
            files: AllCopyFiles::open(&state),
            seccomp_default: config.seccomp_default,
            images,
            network: Arc::new(network),
        })
    }

    /// Prepares the sandbox of a copy that is about to start. Idempotent.
    ///
    /// # Errors
    /// The reason why the copy cannot start now.
    pub(super) async fn prepare(&self, workload: &Workload) -> Result<(), String> {
        let images = self.images.unpacked(workload)?;

        let network = self.network.add(workload).await?;

        let sandbox = Sandbox { images, network, seccomp_default: self.seccomp_default };
        let written = self.files.write(&workload.replica, workload.token, sandbox);
        written.await.map_err(|error| format!("its images and network cannot be noted: {error}"))
    }

    /// Removes the sandbox of a copy of which no process is left.
    pub(super) async fn release(&self, replica: &ReplicaId, token: Token) {
        self.network.remove(replica, token).await;
        self.files.remove(replica, token).await;
    }

    /// Removes the sandboxes of the copies that are missing in a listing that was asked for at `asked_at`.
    pub(super) async fn keep_only(&self, listed: &[RunningReplica], asked_at: BootTime) {
        self.network.keep_only(listed).await;
        self.files.keep_only(listed, asked_at).await;
    }
}

/// Removes the files of earlier containers for an agent with the runtime `process`.
///
/// # Errors
/// If containers still run. They would count as ready while no channel reached them, and keep their networks for good.
pub(crate) async fn leave(state: &Path, guard_folder: &Path) -> Result<(), AgentError> {
    let count = Sandbox::all(state).map_or(0, |all| all.len());
    if count > 0 && is_guard_present(guard_folder).await {
        return Err(AgentError::RunningContainers { count });
    }
    for folder in CopyFiles::all(state).iter().filter_map(CopyFiles::set_aside) {
        if let Err(error) = tokio::fs::remove_dir_all(&folder).await {
            tracing::warn!(folder = %folder.display(), %error, "a container's files cannot be removed");
        }
    }
    Ok(())
}
