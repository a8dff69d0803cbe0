//! Keeps what hubs have told a node about other clusters on its disk. Sites that all restart while no hub is
//! reachable, as after a wide power cut, would otherwise have no address of each other.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use codeco_fabric::peers::SharedState;
use codeco_fabric::supervision::{ChildSpec, loop_child};
use codeco_protocol::atomic_file::{self, Durability};
use codeco_protocol::gossip::Hint;
use codeco_protocol::ids::Identity;
use serde::{Deserialize, Serialize};

use super::channels::{KnownHosts, KnownService};

const FILE: &str = "sites.json";
/// Time that a hub has to connect before the saved addresses are dialled. It knows better which clusters still exist.
const HUB_PATIENCE: Duration = Duration::from_secs(3);
/// The shortest time between two writes.
const SAVE_PAUSE: Duration = Duration::from_secs(2);

/// The content of the file.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Saved {
    /// Members of the nearest clusters.
    members: Vec<SavedMember>,
    /// The nodes in other clusters at the far ends of this node's channels.
    services: Vec<KnownService>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct SavedMember {
    identity: Identity,
    address: SocketAddr,
}

/// Returns the actor `recall`, which keeps its file in the folder `state`.
#[must_use]
pub fn recall_child(shared_state: &Arc<SharedState>, state: &Path) -> ChildSpec {
    let (shared_state, path) = (Arc::clone(shared_state), state.join(FILE));
    loop_child("recall", move || run(Arc::clone(&shared_state), path.clone()))
}

async fn run(shared_state: Arc<SharedState>, path: PathBuf) {
    let mut saved = read(&path);
    let hosts = shared_state.components.get::<KnownHosts>();
    hosts.restore(saved.services.clone());
    shared_state.copy_changes.notify_one();

    tokio::time::sleep(HUB_PATIENCE).await;
    if !shared_state.links().values().any(|linked| linked.connection.identity().is_hub()) {
        let hint = |SavedMember { identity, address }| Hint { identity, address };
        shared_state.recall_sites(saved.members.iter().cloned().map(hint).collect());
    }
    let mut addresses = shared_state.subscribe_address_changes();
    loop {
        addresses.mark_unchanged();
        let member = |Hint { identity, address }| SavedMember { identity, address };
        let members = shared_state.nearest_site_members().into_iter().map(member).collect();
        let known = Saved { members, services: hosts.services() };
        if known != saved {
            saved = known;
            write(path.clone(), &saved).await;
        }
        tokio::time::sleep(SAVE_PAUSE).await;
        // The sender lives as long as the shared state, so `changed` never fails.
        tokio::select! {
            _ = addresses.changed() => {}
            () = hosts.changed() => {}
        }
    }
}

fn read(path: &Path) -> Saved {
    let Ok(text) = std::fs::read(path) else { return Saved::default() };
    serde_json::from_slice(&text).unwrap_or_else(|error| {
        tracing::warn!(%error, path = %path.display(), "the saved addresses of other clusters are unreadable");
        Saved::default()
    })
}

async fn write(path: PathBuf, saved: &Saved) {
    let Ok(text) = serde_json::to_vec(saved) else { return };
    let replace = move || atomic_file::replace(&path, &text, atomic_file::ORDINARY, Durability::Synced);
    if let Ok(Err(error)) = tokio::task::spawn_blocking(replace).await {
        tracing::warn!(%error, "after a restart this node needs a hub to find other clusters");
    }
}
