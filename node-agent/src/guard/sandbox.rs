//! The images and the network of a copy on the runtime `containers`, as the agent hands them to the copy's inits.
//!
//! They travel in one file of the agent's state folder. A manifest can write any field of a pod spec, and a guard
//! of an earlier release passes on nothing else. Inits of other releases read the file too, so a new field needs a
//! default.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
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
/// The same with a folder for each copy, which holds the files that its containers have written outside volumes.
const ROOTS_FOLDER: &str = "roots";

/// The parts of a copy that the agent prepares.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Sandbox {
    /// By the name of the container, init containers too.
    pub(crate) images: BTreeMap<String, UnpackedImage>,
    /// `None` with `hostNetwork`.
    pub(crate) network: Option<CopyNetwork>,
    /// True if containers without a seccomp profile get `RuntimeDefault`.
    pub(crate) seccomp_default: bool,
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
    /// Reads the sandboxes of all copies.
    pub(crate) fn all(node_folder: &Path) -> io::Result<Vec<Self>> {
        let entries = match fs::read_dir(node_folder.join(FOLDER)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };
        let mut all = Vec::new();
        for entry in entries {
            match fs::read(entry?.path()) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                // No copy runs from a file that is being written, or that a loss of power has left empty.
                bytes => all.extend(serde_json::from_slice::<Self>(&bytes?).ok()),
            }
        }
        Ok(all)
    }
}

/// The places of one copy in the agent's state folder: its sandbox, and the files that its containers write.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CopyFiles {
    node_folder: PathBuf,
    name: OsString,
}

impl CopyFiles {
    pub(crate) fn of(node_folder: &Path, replica: &ReplicaId, token: Token) -> Self {
        Self::named(node_folder, &replica_label(replica), &token.to_string())
    }

    /// As [`Self::of`], from the texts that an init has.
    pub(super) fn named(node_folder: &Path, replica_label: &str, token: &str) -> Self {
        let name = format!("{}-{token}", replica_label.replace('/', "-"));
        Self { node_folder: node_folder.to_owned(), name: name.into() }
    }

    /// Returns those of all copies that have any.
    pub(crate) fn all(node_folder: &Path) -> BTreeSet<Self> {
        let entries =
            [FOLDER, ROOTS_FOLDER].into_iter().flat_map(|folder| fs::read_dir(node_folder.join(folder)));
        let of_entry =
            |entry: fs::DirEntry| Self { node_folder: node_folder.to_owned(), name: entry.file_name() };
        entries.flatten().flatten().map(of_entry).collect()
    }

    fn file(&self) -> PathBuf {
        self.node_folder.join(FOLDER).join(&self.name)
    }

    fn roots(&self) -> PathBuf {
        self.node_folder.join(ROOTS_FOLDER).join(&self.name)
    }

    /// Returns the folder for the changes that a container makes to its image.
    pub(super) fn root_of(&self, container: &str) -> PathBuf {
        self.roots().join(container)
    }

    /// Hands the sandbox to the copy's inits.
    pub(crate) fn write(&self, sandbox: &Sandbox) -> io::Result<()> {
        fs::create_dir_all(self.node_folder.join(FOLDER))?;
        let bytes = serde_json::to_vec(sandbox)?;
        // After a loss of power, the copy's next start writes the file again.
        Ok(atomic_file::replace(&self.file(), &bytes, atomic_file::PRIVATE, Durability::Unsynced)?)
    }

    pub(crate) fn read(&self) -> io::Result<Sandbox> {
        Ok(serde_json::from_slice(&fs::read(self.file())?)?)
    }

    /// Removes the sandbox, and returns a folder with the containers' files for the caller to remove. The copy may
    /// start again meanwhile.
    pub(crate) fn set_aside(&self) -> Option<PathBuf> {
        // A file that stays is harmless, since it holds for this token alone.
        let _ = fs::remove_file(self.file());
        let aside = self.node_folder.join(ROOTS_FOLDER).join(uuid::Uuid::new_v4().to_string());
        fs::rename(self.roots(), &aside).ok().map(|()| aside)
    }
}
