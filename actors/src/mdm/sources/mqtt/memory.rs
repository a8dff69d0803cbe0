//! The topics that a watcher has listed, on its disk. After the restart of a site nobody else knows them, and a sensor
//! that has died meanwhile would stay unknown for ever.

use std::io;
use std::path::{Path, PathBuf};

use codeco_protocol::atomic_file::{self, Durability};
use codeco_protocol::text;
use codeco_protocol::units::{BootTime, Micros};

/// Maximum size of the file, in bytes.
const FILE_BYTES_MAX: usize = 256 << 10;
/// Least time between two writes.
const WRITE_GAP_MIN: Micros = Micros::from_secs(10);

/// The file of one class. It is written only when a topic comes or goes.
#[derive(Debug)]
pub(super) struct Memory {
    path: PathBuf,
    saved: Vec<String>,
    /// Topics that wait to be written.
    pending: Option<Vec<String>>,
    next_write: BootTime,
}

impl Memory {
    /// Reads the file in the state folder. Its loss only costs what a first start does, so a damaged one counts as empty.
    pub(super) async fn open(state: &Path, class: &str) -> Self {
        let path = state.join("topics").join(format!("{class}.json"));
        let file = path.clone();
        let text = tokio::task::spawn_blocking(move || text::read_file(&file, FILE_BYTES_MAX)).await;
        let saved = text.ok().and_then(Result::ok).and_then(|text| serde_json::from_str(&text).ok());
        Self { path, saved: saved.unwrap_or_default(), pending: None, next_write: BootTime::default() }
    }

    pub(super) fn saved(&self) -> &[String] {
        &self.saved
    }

    pub(super) fn note(&mut self, topics: Vec<String>) {
        self.pending = (topics != self.saved).then_some(topics);
    }

    pub(super) fn next_write(&self) -> Option<BootTime> {
        self.pending.as_ref().map(|_| self.next_write)
    }

    /// Begins a write that is due. The watcher does not wait for the disk.
    pub(super) fn write(&mut self, now: BootTime) {
        let is_due = self.next_write <= now;
        let Some(topics) = self.pending.take_if(|_| is_due) else { return };
        self.next_write = now + WRITE_GAP_MIN;
        self.saved.clone_from(&topics);
        let path = self.path.clone();
        tokio::task::spawn_blocking(move || {
            if let Err(error) = replace(&path, &topics) {
                tracing::warn!("the topics of a class are not saved in {}: {error}", path.display());
            }
        });
    }
}

fn replace(path: &Path, topics: &[String]) -> io::Result<()> {
    if topics.is_empty() {
        return std::fs::remove_file(path);
    }
    if let Some(folder) = path.parent() {
        std::fs::create_dir_all(folder)?;
    }
    let content = serde_json::to_vec(topics)?;
    Ok(atomic_file::replace(path, &content, atomic_file::ORDINARY, Durability::Unsynced)?)
}
