//! The agent's options for logs, as it hands them to the guard. A guard outlives its agent, so they are in a file of
//! its folder, and not among its arguments.

use std::path::{Path, PathBuf};
use std::{fs, io};

use codeco_protocol::atomic_file::{self, Durability};
use serde::{Deserialize, Serialize};

const FILE: &str = "log-settings.json";

/// The treatment of containers' output.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct LogSettings {
    /// Maximum size of one container's log on the disk, in bytes.
    pub size_bytes: u64,
    /// The socket of journald, if it gets each line too.
    pub journald: Option<PathBuf>,
}

/// The settings under an agent of an earlier release, which names none.
impl Default for LogSettings {
    fn default() -> Self {
        Self { size_bytes: 512 << 10, journald: None }
    }
}

impl LogSettings {
    /// Hands the settings to the guard of a folder.
    pub(crate) fn write(&self, state_folder: &Path) -> io::Result<()> {
        // An agent must be able to start on a full disk.
        if Self::read(state_folder) == *self {
            return Ok(());
        }
        let content = serde_json::to_vec(self)?;
        Ok(atomic_file::replace(
            &state_folder.join(FILE),
            &content,
            atomic_file::PRIVATE,
            Durability::Unsynced,
        )?)
    }

    pub(super) fn read(state_folder: &Path) -> Self {
        let content = fs::read(state_folder.join(FILE)).unwrap_or_default();
        serde_json::from_slice(&content).unwrap_or_default()
    }
}
