//! The runtime `containers`: the [process runtime](super::process), with an image for each container and a network
//! for each copy. The agent prepares both here, and hands them to the copy's inits as a [`Sandbox`].

pub(crate) mod network;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::Token;
use codeco_protocol::workload::Workload;

use crate::agent::{AgentConfig, AgentError};
use crate::guard::sandbox::Sandbox;

/// The part of a [`ProcessRuntime`](super::ProcessRuntime) that makes it run images.
#[derive(Debug)]
pub(crate) struct Containers {
    /// The agent's state folder, as an absolute path.
    state: PathBuf,
    pub(crate) network: Arc<network::Network>,
}

impl Containers {
    /// Opens the node's images and networks.
    pub(crate) fn open(config: &AgentConfig) -> Result<Self, AgentError> {
        let state = std::path::absolute(&config.state).map_err(|error| AgentError::State {
            path: config.state.display().to_string(),
            detail: error.to_string(),
        })?;
        let network = network::Network::open(&state, config.container_subnet, config.cni_plugins.clone());
        Ok(Self { state, network: Arc::new(network) })
    }

    /// Prepares the sandbox of a copy that is about to start. Idempotent.
    ///
    /// # Errors
    /// The reason why the copy cannot start now.
    pub(super) async fn prepare(&self, workload: &Workload) -> Result<(), String> {
        let images = std::collections::BTreeMap::new();

        let network = self.network.add(workload).await?;

        let sandbox = Sandbox { images, network };
        let (replica, token) = (workload.replica.clone(), workload.token);
        let written = self.change_files(move |state| sandbox.write(state, &replica, token));
        written.await.map_err(|error| format!("its images and network cannot be noted: {error}"))
    }

    /// Removes the sandbox of a copy of which no process is left.
    pub(super) async fn release(&self, replica: &ReplicaId, token: Token) {
        self.network.remove(replica, token).await;
        let stopped = replica.clone();
        // A file that stays is harmless, since it holds for this token alone.
        let _ = self.change_files(move |state| Sandbox::remove(state, &stopped, token)).await;
    }

    async fn change_files(
        &self,
        change: impl FnOnce(&Path) -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        let state = self.state.clone();
        tokio::task::spawn_blocking(move || change(&state)).await?
    }
}
