//! Container logs: a current and an older file per container. Rotation discards the older one.
//!
//! The files hold the bare output, as in every release. Times and runs are in files of `marks` beside them, which
//! a guard of an earlier release does not write.

mod journald;
mod marks;
mod pages;
mod settings;
mod writer;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, PipeWriter, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::{Duration, SystemTime};

use codeco_protocol::ids::{ReplicaId, ServiceName};
use codeco_protocol::workload::Workload;

pub(crate) use journald::dropped_lines;
pub(crate) use pages::page;
pub use settings::LogSettings;
use writer::{Beginning, Writer};

/// Maximum number of log folders kept, not counting those of running replicas.
const FOLDER_COUNT_MAX: usize = 128;
/// Stack size of the threads that copy or move files. They need very little.
pub(super) const STACK_LEN: usize = 64 * 1024;
/// The longest wait for the last output of the run before. A process outside the container may hold its pipe.
const HAND_OVER_TIME_MAX: Duration = Duration::from_secs(2);

/// Name of the folder with a replica's logs.
pub(super) fn folder_name(replica: &ReplicaId) -> String {
    format!("{}.{}-{}", replica.app, replica.service, replica.index)
}

fn logs_folder(state_folder: &Path) -> PathBuf {
    state_folder.join("logs")
}

/// Returns the folder with the logs of a replica's containers.
pub(super) fn folder_of(state_folder: &Path, replica: &ReplicaId) -> PathBuf {
    logs_folder(state_folder).join(folder_name(replica))
}

/// Returns the current and the older file, or `None` if the container name is invalid.
fn files(state_folder: &Path, replica: &ReplicaId, container: &str) -> Option<(PathBuf, PathBuf)> {
    let container = ServiceName::new(container).ok()?;
    let folder = folder_of(state_folder, replica);
    Some((folder.join(format!("{container}.log")), folder.join(format!("{container}.log.1"))))
}

/// Returns the last `len` bytes of a container's log, or `None` if it has no log.
pub(crate) fn tail(
    state_folder: &Path,
    replica: &ReplicaId,
    container: &str,
    len: usize,
) -> io::Result<Option<Vec<u8>>> {
    let Some((current, older)) = files(state_folder, replica, container) else { return Ok(None) };
    // The current file must exist. The older one may be missing.
    let (Some(mut current_bytes), older_bytes) = (tail_of(&current, len)?, tail_of(&older, len)?) else {
        return Ok(None);
    };
    let mut bytes = older_bytes.unwrap_or_default();
    bytes.append(&mut current_bytes);
    bytes.drain(..bytes.len().saturating_sub(len));
    Ok(Some(bytes))
}

fn tail_of(file: &Path, len: usize) -> io::Result<Option<Vec<u8>>> {
    let mut file = match File::open(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file?,
    };
    let len = u64::try_from(len).unwrap_or(u64::MAX);
    let size = file.metadata()?.len();
    file.seek(SeekFrom::Start(size.saturating_sub(len)))?;
    let mut bytes = Vec::new();
    file.take(len).read_to_end(&mut bytes)?;
    Ok(Some(bytes))
}

/// The output of one container of one copy, over all its runs.
#[derive(Debug, Default)]
pub(super) struct Output {
    /// Disconnected once the last run's output is in the log.
    copied: Option<mpsc::Receiver<()>>,
    container: String,
    log: writer::SharedLog,
}

impl Output {
    /// Returns the output of a new copy's container. It shares its log with the same container of the old copy.
    pub(super) fn beside<'a>(mut others: impl Iterator<Item = &'a Self>, container: &str) -> Self {
        let log = others.find(|other| other.container == container).map(|other| other.log.clone());
        Self { copied: None, container: container.to_owned(), log: log.unwrap_or_default() }
    }

    /// Returns the pipe for a new run. A thread of its own copies it into the log, so that a slow disk cannot block
    /// the guard. `running` names the log folders that must not be pruned.
    pub(super) fn begin_run(
        &mut self,
        state_folder: &Path,
        workload: &Workload,
        container: &str,
        running: BTreeSet<String>,
    ) -> io::Result<PipeWriter> {
        let invalid =
            || io::Error::new(io::ErrorKind::InvalidInput, "the container's name is not an RFC 1123 label");
        let files = files(state_folder, &workload.replica, container).ok_or_else(invalid)?;
        let (from, pipe) = io::pipe()?;
        let writer = Writer::new(state_folder, files, journald::Forwarder::new(workload, container))
            .sharing(self.log.clone());
        let logs_folder = logs_folder(state_folder);
        let (copying, copied) = mpsc::channel();
        let earlier_run = self.copied.replace(copied);
        let work = move || {
            let _copying: mpsc::Sender<()> = copying;
            let beginning = if let Some(earlier_run) = earlier_run {
                // Both outcomes end the wait.
                let _ = earlier_run.recv_timeout(HAND_OVER_TIME_MAX);
                Beginning::Restart
            } else {
                prune(&logs_folder, &running);
                Beginning::NewCopy
            };
            writer.copy(beginning, from);
        };
        std::thread::Builder::new().name("log".into()).stack_size(STACK_LEN).spawn(work)?;
        Ok(pipe)
    }
}

/// Returns the container of a replica's log, if only one has a log.
pub(crate) fn only_container(state_folder: &Path, replica: &ReplicaId) -> Option<String> {
    let entries = fs::read_dir(folder_of(state_folder, replica)).ok()?.flatten();
    let mut names =
        entries.filter_map(|entry| Some(entry.file_name().to_str()?.strip_suffix(".log")?.to_owned()));
    names.next().filter(|_| names.next().is_none())
}

/// Removes the oldest log folders beyond the limit.
fn prune(folder: &Path, running: &BTreeSet<String>) {
    let modified = |entry: &fs::DirEntry| entry.metadata().and_then(|data| data.modified());
    // All folders except those of running replicas, each with its modification time.
    let mut folders: Vec<(SystemTime, PathBuf)> = fs::read_dir(folder)
        .into_iter()
        .flatten()
        .flatten()
        .filter(|entry| !entry.file_name().to_str().is_some_and(|name| running.contains(name)))
        .map(|entry| (modified(&entry).unwrap_or(SystemTime::UNIX_EPOCH), entry.path()))
        .collect();
    folders.sort();
    let surplus = folders.len().saturating_sub(FOLDER_COUNT_MAX);
    for (_, path) in folders.into_iter().take(surplus) {
        if let Err(error) = fs::remove_dir_all(&path) {
            guard_log!("the old log {} cannot be removed: {error}", path.display());
        }
    }
}
