//! The images and the network of a copy on the runtime `containers`, as the agent hands them to the copy's inits.
//!
//! They travel in one file of the agent's state folder. A manifest can write any field of a pod spec, and a guard
//! of an earlier release passes on nothing else. Inits of other releases read the file too, so a new field needs a
//! default.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::{fs, io};

use codeco_protocol::atomic_file::{self, Durability};
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::Token;
use serde::{Deserialize, Serialize};

use super::spawn::replica_label;

/// The folder in the agent's state with a file for each copy.
const FOLDER: &str = "sandboxes";

/// The parts of a copy that the agent prepares.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Sandbox {
    /// By the name of the container, init containers too.
    pub(crate) images: BTreeMap<String, UnpackedImage>,
    /// `None` with `hostNetwork`.
    pub(crate) network: Option<CopyNetwork>,
}

/// An image on this node's disk, with the defaults of its configuration (OCI image spec, config.md).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct UnpackedImage {
    /// Name and digest, as users see them.
    pub(crate) reference: String,
    /// Its layers as folders for overlayfs, the topmost first (one folder, if the snapshotter has no layers).
    pub(crate) layers: Vec<PathBuf>,
    pub(crate) entrypoint: Vec<String>,
    pub(crate) cmd: Vec<String>,
    /// As `NAME=value`.
    pub(crate) env: Vec<String>,
    pub(crate) user: String,
    pub(crate) working_dir: String,
    pub(crate) stop_signal: String,
}

/// The network that the containers of a copy share.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CopyNetwork {
    /// The bind mount that keeps the network namespace.
    pub(crate) namespace: PathBuf,
    pub(crate) addresses: Vec<IpAddr>,
    /// The file that the init mounts at /etc/hosts. The agent rewrites it in place.
    pub(crate) hosts: PathBuf,
    /// The same for /etc/resolv.conf.
    pub(crate) resolv_conf: PathBuf,
}

impl Sandbox {
    /// Hands the sandbox to the inits of a copy. `node_folder` is the agent's state folder.
    pub(crate) fn write(&self, node_folder: &Path, replica: &ReplicaId, token: Token) -> io::Result<()> {
        fs::create_dir_all(node_folder.join(FOLDER))?;
        let file = file(node_folder, &replica_label(replica), &token.to_string());
        // After a loss of power, the copy's next start writes the file again.
        Ok(atomic_file::replace(
            &file,
            &serde_json::to_vec(self)?,
            atomic_file::PRIVATE,
            Durability::Unsynced,
        )?)
    }

    /// Removes the file of a copy, if it has one.
    pub(crate) fn remove(node_folder: &Path, replica: &ReplicaId, token: Token) -> io::Result<()> {
        match fs::remove_file(file(node_folder, &replica_label(replica), &token.to_string())) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }
}

fn file(node_folder: &Path, replica_label: &str, token: &str) -> PathBuf {
    node_folder.join(FOLDER).join(format!("{}-{token}", replica_label.replace('/', "-")))
}
